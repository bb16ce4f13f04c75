//! `counter`: `add` and `read`. An absent counter reads as 0.

use super::resumable::Resumable;
use super::shape::{unknown_operation, wrong_answer, wrong_input};
use crate::history::{Operation, Outcome};
use crate::model::{Call, Effect, Model, ModelError, ModelKind};
use crate::value::Value;

/// The counter of one key. Sums are taken in 128 bits, which no history can overflow.
#[derive(Clone, Debug)]
pub(crate) struct Counter {
    initial: i128,
    /// Whether no add is negative, and whether none is positive.
    only_grows: bool,
    only_shrinks: bool,
    /// Prefix sums of the adds, by invocation.
    sums: Vec<Sums>,
}

/// The totals of the positive and the negative adds invoked up to a position.
#[derive(Clone, Copy, Debug)]
struct Sums {
    invoked: u32,
    up: i128,
    down: i128,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum CounterOp {
    Add(i64),
    Read(i64),
}

impl Counter {
    pub(crate) fn new(init: Option<&Value>) -> Result<Counter, ModelError> {
        let from =
            |initial| Counter { initial, only_grows: false, only_shrinks: false, sums: Vec::new() };
        match init {
            None => Ok(from(0)),
            Some(Value::Int(number)) => Ok(from(i128::from(*number))),
            Some(other) => Err(ModelError::WrongInit {
                model: "counter",
                found: other.clone(),
                expected: "it is an integer",
            }),
        }
    }
}

impl Model for Counter {
    type State = i128;
    type Op = CounterOp;

    fn name(&self) -> &'static str {
        "counter"
    }

    fn initial(&self) -> i128 {
        self.initial
    }

    fn encode(&mut self, operation: &Operation) -> Result<Option<CounterOp>, ModelError> {
        match (&*operation.f, &operation.outcome) {
            ("add" | "read", Outcome::Failed(_)) | ("read", Outcome::Unknown) => Ok(None),
            ("add", Outcome::Ok(_) | Outcome::Unknown) => {
                let expected = "a counter is given an integer";
                let number =
                    operation.input.as_int().ok_or_else(|| wrong_input(operation, expected))?;
                Ok(Some(CounterOp::Add(number)))
            }
            ("read", Outcome::Ok(value)) => {
                let expected = "a counter holds an integer";
                let number =
                    value.as_count().ok_or_else(|| wrong_answer(operation, value, expected))?;
                Ok(Some(CounterOp::Read(number)))
            }
            _ => Err(unknown_operation(operation, ModelKind::Counter)),
        }
    }

    fn step(&self, state: &i128, op: &CounterOp) -> Option<i128> {
        match op {
            CounterOp::Add(number) => Some(state + i128::from(*number)),
            CounterOp::Read(number) => (*state == i128::from(*number)).then_some(*state),
        }
    }

    fn state_after(&self, op: &CounterOp) -> Option<i128> {
        match *op {
            CounterOp::Read(seen) => Some(i128::from(seen)),
            CounterOp::Add(_) => None,
        }
    }

    fn effect(&self, op: &CounterOp) -> Effect {
        match op {
            CounterOp::Read(_) | CounterOp::Add(0) => Effect::Observe,
            CounterOp::Add(_) => Effect::Blind,
        }
    }

    fn some_commute(&self) -> bool {
        true
    }

    fn commutes(&self, one: &CounterOp, other: &CounterOp) -> bool {
        match (one, other) {
            (CounterOp::Add(_), CounterOp::Add(_)) | (CounterOp::Read(_), CounterOp::Read(_)) => {
                true
            }
            (CounterOp::Add(number), CounterOp::Read(_))
            | (CounterOp::Read(_), CounterOp::Add(number)) => *number == 0,
        }
    }

    fn can_need(&self, other: &CounterOp) -> bool {
        matches!(other, CounterOp::Read(_))
    }

    fn needs(&self, other: &CounterOp, state: &i128, optional: &CounterOp) -> bool {
        let (CounterOp::Read(seen), CounterOp::Add(number)) = (other, optional) else {
            return false;
        };
        let (seen, after) = (i128::from(*seen), state + i128::from(*number));
        !(self.only_grows && after > seen || self.only_shrinks && after < seen)
    }

    /// A read can no longer obtain its result if that result is outside the range that the
    /// remaining adds can reach.
    fn is_lost<'a>(
        &self,
        call: &Call<CounterOp>,
        state: &i128,
        now: u32,
        left: impl Iterator<Item = &'a CounterOp>,
    ) -> bool {
        let CounterOp::Read(seen) = call.op else { return false };
        let seen = i128::from(seen);
        if *state == seen {
            return false;
        }
        let (mut highest, mut lowest) = (*state, *state);
        for op in left {
            if let CounterOp::Add(number) = op {
                *(if *number > 0 { &mut highest } else { &mut lowest }) += i128::from(*number);
            }
        }
        // Fast path: the open adds alone can nearly always reach the result, so the future adds
        // need not be looked up.
        if lowest <= seen && seen <= highest {
            return false;
        }
        let sums = |position| {
            let next = self.sums.partition_point(|sums| sums.invoked <= position);
            next.checked_sub(1).map_or((0, 0), |last| (self.sums[last].up, self.sums[last].down))
        };
        let ((up_before, down_before), (up, down)) = (sums(now), sums(call.until.max(now)));
        highest += up - up_before;
        lowest += down - down_before;
        seen > highest || seen < lowest
    }

    fn refine(&mut self, calls: &mut Vec<Call<CounterOp>>) {
        let (mut up, mut down) = (0, 0);
        self.sums.clear();
        for call in calls.iter() {
            if let CounterOp::Add(number) = call.op {
                *(if number > 0 { &mut up } else { &mut down }) += i128::from(number);
                self.sums.push(Sums { invoked: call.invoked, up, down });
            }
        }
        self.only_grows = down == 0;
        self.only_shrinks = up == 0;
    }

    fn describe(&self, state: &i128) -> String {
        state.to_string()
    }
}

impl Resumable for Counter {
    fn as_initial(&self, state: &i128) -> Option<Value> {
        i64::try_from(*state).ok().map(Value::Int)
    }

    fn state_of(&mut self, init: &Value) -> i128 {
        init.as_int().map_or(0, i128::from)
    }
}

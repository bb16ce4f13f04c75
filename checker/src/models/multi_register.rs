//! `multi-register`: atomic transactions of reads and writes on several registers.
//!
//! Steps run in order, so a transaction reads its own writes. An unwritten register reads as null.

use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::future_calls::FutureCalls;
use super::resumable::Resumable;
use super::shape::{Interner, unknown_operation, wrong_answer, wrong_input};
use crate::history::{Operation, Outcome};
use crate::model::{Call, Effect, Model, ModelError, ModelKind};
use crate::value::Value;

/// All registers, with interned names and values.
#[derive(Clone, Debug)]
pub(crate) struct MultiRegister {
    values: Interner,
    registers: Interner,
    initial: Vec<(u32, u32)>,
    absent: u32,
    /// When each value is written to each register.
    writes: Arc<FutureCalls<(u32, u32)>>,
}

/// One step of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Step {
    Read { register: u32, value: u32 },
    Write { register: u32, value: u32 },
}

impl Step {
    fn register(self) -> u32 {
        match self {
            Step::Read { register, .. } | Step::Write { register, .. } => register,
        }
    }

    fn writes(self) -> bool {
        matches!(self, Step::Write { .. })
    }
}

/// Whether some step writes a register.
fn writes(steps: &[Step], about: u32) -> bool {
    steps.iter().any(|step| step.writes() && step.register() == about)
}

const TXN_SHAPE: &str =
    "a txn is a list of [\"read\", register, value or null] and [\"write\", register, value]";
const ANSWER_SHAPE: &str = "a txn answers the steps it was invoked with, reads filled in";
const INIT_SHAPE: &str = "it is an object of registers and their values";

impl MultiRegister {
    pub(crate) fn new(init: Option<&Value>) -> Result<MultiRegister, ModelError> {
        let (mut values, mut registers) = (Interner::default(), Interner::default());
        let absent = values.number(&Value::Null);
        let wrong = |found: &Value| ModelError::WrongInit {
            model: "multi-register",
            found: found.clone(),
            expected: INIT_SHAPE,
        };
        let pairs: Vec<(Value, Value)> = match init {
            None | Some(Value::Null) => Vec::new(),
            Some(given @ Value::Other(_)) => given.entries().ok_or_else(|| wrong(given))?,
            Some(given @ Value::List(items)) => {
                let pair = |item: &Value| match item.as_list() {
                    Some([register, value]) => Ok((register.clone(), value.clone())),
                    _ => Err(wrong(given)),
                };
                items.iter().map(pair).collect::<Result<_, _>>()?
            }
            Some(given) => return Err(wrong(given)),
        };
        let initial = pairs
            .iter()
            .map(|(register, value)| (registers.number(register), values.number(value)))
            .collect();
        Ok(MultiRegister { values, registers, initial, absent, writes: Arc::default() })
    }

    /// The state in which these registers hold these values.
    fn holding(&self, pairs: &[(u32, u32)]) -> Arc<[u32]> {
        let mut state = vec![self.absent; self.registers.len()];
        for &(register, value) in pairs {
            state[register as usize] = value;
        }
        state.into()
    }

    /// Parses a step as `(is_write, register, value)`.
    fn step_parts(step: &Value) -> Option<(bool, &Value, &Value)> {
        let [kind, register, value] = step.as_list()? else { return None };
        match kind.as_name()? {
            "read" | "r" => Some((false, register, value)),
            "write" | "w" => Some((true, register, value)),
            _ => None,
        }
    }
}

impl Model for MultiRegister {
    type State = Arc<[u32]>;
    type Op = Arc<[Step]>;

    fn name(&self) -> &'static str {
        "multi-register"
    }

    fn splits_by_key(&self) -> bool {
        false
    }

    fn initial(&self) -> Arc<[u32]> {
        self.holding(&self.initial)
    }

    fn encode(&mut self, operation: &Operation) -> Result<Option<Arc<[Step]>>, ModelError> {
        if &*operation.f != "txn" {
            return Err(unknown_operation(operation, ModelKind::MultiRegister));
        }

        let given = operation.input.as_list().ok_or_else(|| wrong_input(operation, TXN_SHAPE))?;
        let answer = match &operation.outcome {
            Outcome::Failed(_) => return Ok(None),
            Outcome::Unknown => None,
            Outcome::Ok(value) => match value.as_list() {
                Some(steps) if steps.len() == given.len() => Some((value, steps)),
                _ => return Err(wrong_answer(operation, value, ANSWER_SHAPE)),
            },
        };

        let mut steps = Vec::with_capacity(given.len());
        for (place, step) in given.iter().enumerate() {
            let (writes, register, given) =
                Self::step_parts(step).ok_or_else(|| wrong_input(operation, TXN_SHAPE))?;
            let register_number = self.registers.number(register);
            let value = match answer {
                None if writes => given,
                None => continue,
                Some((whole, answers)) => {
                    let wrong = || wrong_answer(operation, whole, ANSWER_SHAPE);
                    let (_, _, answered) = Self::step_parts(&answers[place])
                        .filter(|it| (it.0, it.1) == (writes, register))
                        .ok_or_else(wrong)?;
                    // The server may choose the value of a write that was invoked with null.
                    match writes && *given != Value::Null {
                        false => answered,
                        true if answered == given || answered.is_acknowledgement() => given,
                        true => return Err(wrong()),
                    }
                }
            };

            let (register, value) = (register_number, self.values.number(value));
            steps.push(match writes {
                true => Step::Write { register, value },
                false => Step::Read { register, value },
            });
        }

        Ok((!steps.is_empty()).then(|| steps.into()))
    }

    fn step(&self, state: &Arc<[u32]>, op: &Arc<[Step]>) -> Option<Arc<[u32]>> {
        let mut changed: Option<Arc<[u32]>> = None;
        for step in op.iter() {
            match *step {
                Step::Read { register, value } => {
                    let now = changed.as_deref().unwrap_or(state);
                    if now[register as usize] != value {
                        return None;
                    }
                }
                Step::Write { register, value } => {
                    let changed = changed.get_or_insert_with(|| state.clone());
                    Arc::make_mut(changed)[register as usize] = value;
                }
            }
        }
        Some(changed.unwrap_or_else(|| state.clone()))
    }

    fn effect(&self, op: &Arc<[Step]>) -> Effect {
        let writes = op.iter().filter(|step| step.writes()).count();
        if writes == 0 {
            Effect::Observe
        } else if writes < op.len() {
            Effect::Conditional
        } else {
            let covers = |register| op.iter().any(|step| step.register() == register);
            if (0..self.registers.len() as u32).all(covers) {
                Effect::Overwrite
            } else {
                Effect::Blind
            }
        }
    }

    fn some_commute(&self) -> bool {
        true
    }

    fn commutes(&self, one: &Arc<[Step]>, other: &Arc<[Step]>) -> bool {
        one.iter().all(|step| {
            other
                .iter()
                .all(|peer| step.register() != peer.register() || !(step.writes() || peer.writes()))
        })
    }

    fn is_idle(&self, op: &Arc<[Step]>, state: &Arc<[u32]>) -> bool {
        op.iter().rev().enumerate().all(|(later, step)| match *step {
            Step::Write { register, value } => {
                state[register as usize] == value || writes(&op[op.len() - later..], register)
            }
            Step::Read { .. } => false,
        })
    }

    /// `op` hides a write-only transaction if, for each register that `hidden` writes, the first
    /// access by `op` is a write.
    fn hides(&self, op: &Arc<[Step]>, hidden: &Arc<[Step]>) -> bool {
        hidden.iter().all(|step| {
            let about = step.register();
            step.writes()
                && op.iter().find(|step| step.register() == about).is_some_and(|step| step.writes())
        })
    }

    /// `other` can depend on `optional` if it reads a value that `optional` writes, or overwrites
    /// some but not all of the registers that `optional` writes.
    fn needs(&self, other: &Arc<[Step]>, state: &Arc<[u32]>, optional: &Arc<[Step]>) -> bool {
        let left_by = |steps: &[Step], about: u32| {
            steps.iter().rev().find_map(|step| match *step {
                Step::Write { register, value } if register == about => Some(value),
                _ => None,
            })
        };
        let written = optional.iter().filter(|step| step.writes()).map(|step| step.register());
        let (mut some, mut all) = (false, true);
        for register in written {
            let is_overwritten = left_by(other, register).is_some();
            (some, all) = (some | is_overwritten, all & is_overwritten);
        }
        some && !all
            || other.iter().any(|step| match *step {
                Step::Read { register, value } => {
                    state[register as usize] != value && left_by(optional, register) == Some(value)
                }
                Step::Write { .. } => false,
            })
    }

    /// A transaction can no longer obtain its result if it reads a value that is neither present
    /// nor still to be written.
    fn is_lost<'a>(
        &self,
        call: &Call<Arc<[Step]>>,
        state: &Arc<[u32]>,
        now: u32,
        left: impl Iterator<Item = &'a Arc<[Step]>>,
    ) -> bool {
        let mut missing = call.op.iter().enumerate().filter_map(|(place, step)| match *step {
            Step::Read { register, value }
                if state[register as usize] != value && !writes(&call.op[..place], register) =>
            {
                Some((register, value))
            }
            _ => None,
        });
        // Testing only the first mismatch is sound, and cheaper.
        let Some((register, value)) = missing.next() else { return false };
        let mut left = left.flat_map(|op| op.iter());
        !left.any(|step| *step == Step::Write { register, value })
            && !self.writes.any(&(register, value), now, call.until)
    }

    /// An indeterminate transaction is encoded as its writes. It expires after the last read of any
    /// value that it writes, since no later operation can observe it.
    fn refine(&mut self, calls: &mut Vec<Call<Arc<[Step]>>>) {
        let mut written = FutureCalls::default();
        for call in calls.iter() {
            for step in call.op.iter() {
                if let Step::Write { register, value } = *step {
                    written.add((register, value), call.invoked);
                }
            }
        }
        self.writes = Arc::new(written);
        if calls.iter().all(|call| call.required) {
            return;
        }
        let mut read_until: FxHashMap<(u32, u32), u32> = FxHashMap::default();
        // Optional calls can have reads too, during counterexample minimisation.
        for call in calls.iter() {
            for step in call.op.iter() {
                if let Step::Read { register, value } = *step {
                    let until = read_until.entry((register, value)).or_default();
                    *until = call.until.max(*until);
                }
            }
        }
        calls.retain_mut(|call| {
            if !call.required {
                let until = call.op.iter().filter_map(|step| match *step {
                    Step::Write { register, value } => read_until.get(&(register, value)).copied(),
                    Step::Read { .. } => None,
                });
                call.until = until.max().unwrap_or(0);
            }
            call.until > call.invoked
        });
    }

    fn state_bytes(&self, state: &Arc<[u32]>) -> u64 {
        size_of_val(&state[..]) as u64 + 16
    }

    fn describe(&self, state: &Arc<[u32]>) -> String {
        let parts: Vec<String> = state
            .iter()
            .enumerate()
            .filter_map(|(register, value)| {
                let register = self.registers.value(register as u32)?;
                Some(format!("{register}: {}", self.values.value(*value)?))
            })
            .collect();
        format!("{{{}}}", parts.join(", "))
    }
}

impl Resumable for MultiRegister {
    fn as_initial(&self, state: &Arc<[u32]>) -> Option<Value> {
        let (registers, values) = (self.registers.values(), self.values.values());
        let pairs = registers.iter().zip(state.iter()).filter(|(_, value)| **value != self.absent);
        let pair = |(register, &value): (&Value, &u32)| {
            Value::list([register.clone(), values[value as usize].clone()])
        };
        Some(Value::list(pairs.map(pair).collect::<Vec<_>>()))
    }

    fn state_of(&mut self, init: &Value) -> Arc<[u32]> {
        let pairs = init.as_list().unwrap_or_default().iter().filter_map(Value::as_list);
        let pairs: Vec<(u32, u32)> = pairs
            .map(|pair| (self.registers.number(&pair[0]), self.values.number(&pair[1])))
            .collect();
        self.holding(&pairs)
    }
}

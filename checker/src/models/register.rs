//! `cas-register`: `read`, `write` and `cas` on one value.
//!
//! Null represents absence, which a `cas` also observes if it fails with `key-does-not-exist`. A
//! `cas` that fails its precondition observes that the value differs from the expected one. Other
//! failures reveal nothing.

use rustc_hash::{FxHashMap, FxHashSet};

use super::resumable::Resumable;
use super::shape::{Interner, unknown_operation, wrong_input};
use crate::history::{Failure, Name, Operation, Outcome};
use crate::model::{Call, Effect, Model, ModelError, ModelKind};
use crate::value::Value;

/// The register of one key, with interned values.
#[derive(Clone, Debug)]
pub(crate) struct Register {
    values: Interner,
    initial: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum RegisterOp {
    Read(u32),
    /// A failed cas: the register held another value.
    NotEqual(u32),
    Write(u32),
    /// The expected and the new value.
    Cas(u32, u32),
}

/// Represents all values that are never observed, and are therefore indistinguishable.
pub(crate) const UNOBSERVED: u32 = u32::MAX;

const CAS_SHAPE: &str = "a cas takes a list of two values: [expected, new]";

impl Register {
    pub(crate) fn new(initial: &Value) -> Register {
        let mut values = Interner::default();
        let initial = values.number(initial);
        Register { values, initial }
    }

    /// A register whose initial value no operation mentions.
    pub(crate) fn anonymous() -> Register {
        let mut values = Interner::default();
        let initial = values.reserve();
        Register { values, initial }
    }

    /// The interned value with this number, if any.
    pub(crate) fn value(&self, number: u32) -> Option<Value> {
        self.values.value(number)
    }

    /// The number of the initial value.
    pub(crate) fn initial_number(&self) -> u32 {
        self.initial
    }

    /// The number of interned values.
    pub(crate) fn values(&self) -> usize {
        self.values.len()
    }

    fn encode_cas(&mut self, operation: &Operation) -> Result<Option<RegisterOp>, ModelError> {
        let Some([expected, new]) = operation.input.as_list() else {
            return Err(wrong_input(operation, CAS_SHAPE));
        };
        let (expected, new) = match &operation.outcome {
            Outcome::Failed(None) => return Ok(None),
            Outcome::Failed(Some(Failure::PreconditionFailed)) => {
                return Ok(Some(RegisterOp::NotEqual(self.values.number(expected))));
            }
            Outcome::Failed(Some(Failure::KeyDoesNotExist)) => {
                return Ok(Some(RegisterOp::Read(self.values.number(&Value::Null))));
            }
            Outcome::Ok(_) | Outcome::Unknown => {
                (self.values.number(expected), self.values.number(new))
            }
        };
        Ok(match (expected == new, &operation.outcome) {
            // A successful cas that changes nothing is a read.
            (true, Outcome::Ok(_)) => Some(RegisterOp::Read(expected)),
            (true, _) => None,
            (false, _) => Some(RegisterOp::Cas(expected, new)),
        })
    }

    /// An interned value, for messages.
    pub(crate) fn value_text(&self, number: u32) -> String {
        self.values
            .value(number)
            .map_or_else(|| "an unobserved value".to_owned(), |value| value.to_string())
    }
}

/// Which *interferers* to keep: indeterminate calls whose only remaining use is to explain a failed
/// cas. Omitting them leaves far fewer open calls. A linearization found without them is still
/// valid, but a failed search proves nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interferers {
    /// Keep none.
    Omitted,
    /// Keep those whose value is never observed; they are interchangeable.
    Unobserved,
    /// Keep all, so that a failed search proves a violation.
    All,
}

impl Register {
    /// [`Model::refine`], with a choice of interferers.
    pub(crate) fn refine_for(
        calls: &mut Vec<Call<RegisterOp>>,
        initial: u32,
        interferers: Interferers,
    ) {
        expire_indeterminate(calls, interferers);
        merge_unobserved(calls, initial);
    }
}

impl Model for Register {
    type State = u32;
    type Op = RegisterOp;

    fn name(&self) -> &'static str {
        "cas-register"
    }

    fn initial(&self) -> u32 {
        self.initial
    }

    #[inline]
    fn encode(&mut self, operation: &Operation) -> Result<Option<RegisterOp>, ModelError> {
        let (f, outcome) = (&operation.f, &operation.outcome);
        if *f == Name::READ {
            Ok(match outcome {
                Outcome::Ok(value) => Some(RegisterOp::Read(self.values.number(value))),
                Outcome::Failed(_) | Outcome::Unknown => None,
            })
        } else if *f == Name::WRITE {
            Ok(match outcome {
                Outcome::Failed(_) => None,
                Outcome::Ok(_) | Outcome::Unknown => {
                    Some(RegisterOp::Write(self.values.number(&operation.input)))
                }
            })
        } else if *f == Name::CAS {
            self.encode_cas(operation)
        } else {
            Err(unknown_operation(operation, ModelKind::CasRegister))
        }
    }

    fn step(&self, state: &u32, op: &RegisterOp) -> Option<u32> {
        match *op {
            RegisterOp::Read(value) => (*state == value).then_some(value),
            RegisterOp::NotEqual(value) => (*state != value).then_some(*state),
            RegisterOp::Write(value) => Some(value),
            RegisterOp::Cas(expected, new) => (*state == expected).then_some(new),
        }
    }

    fn state_after(&self, op: &RegisterOp) -> Option<u32> {
        match *op {
            RegisterOp::Read(value) | RegisterOp::Write(value) | RegisterOp::Cas(_, value) => {
                Some(value)
            }
            RegisterOp::NotEqual(_) => None,
        }
    }

    fn effect(&self, op: &RegisterOp) -> Effect {
        match op {
            RegisterOp::Read(_) | RegisterOp::NotEqual(_) => Effect::Observe,
            RegisterOp::Write(_) => Effect::Overwrite,
            RegisterOp::Cas(..) => Effect::Conditional,
        }
    }

    fn can_need(&self, other: &RegisterOp) -> bool {
        !matches!(other, RegisterOp::Write(_))
    }

    fn needs(&self, other: &RegisterOp, state: &u32, optional: &RegisterOp) -> bool {
        let (RegisterOp::Write(put) | RegisterOp::Cas(_, put)) = *optional else { return false };
        put != *state
            && match *other {
                RegisterOp::Read(value) | RegisterOp::Cas(value, _) => value == put,
                RegisterOp::NotEqual(value) => value == *state,
                RegisterOp::Write(_) => false,
            }
    }

    fn refine(&mut self, calls: &mut Vec<Call<RegisterOp>>) {
        Register::refine_for(calls, self.initial, Interferers::All);
    }

    fn describe(&self, state: &u32) -> String {
        self.value_text(*state)
    }
}

/// Makes each indeterminate call expire after the last observation that can depend on it.
///
/// Suppose that an indeterminate call changes the value from u to v in a linearization. The call
/// can be omitted unless some call between it and the next write is legal with v but not with u: a
/// read of v, a cas from v, or a failed cas that expects u. For an indeterminate cas, u is its
/// expected value; for an indeterminate write, u is any value but v.
fn expire_indeterminate(calls: &mut Vec<Call<RegisterOp>>, interferers: Interferers) {
    if calls.iter().all(|call| call.required) {
        return;
    }

    let failed = match interferers {
        Interferers::Unobserved | Interferers::All => FailedCas::gather(calls),
        Interferers::Omitted => FailedCas::default(),
    };

    // The last completion of an observation of each value. An observation can take effect at any
    // time up to its completion.
    let mut seen_until: FxHashMap<u32, u32> = FxHashMap::default();
    for call in calls.iter().filter(|call| call.required) {
        if let RegisterOp::Read(value) | RegisterOp::Cas(value, _) = call.op {
            let until = seen_until.entry(value).or_default();
            *until = call.until.max(*until);
        }
    }

    let last_need = |seen_until: &FxHashMap<u32, u32>, op: RegisterOp| {
        let (value, failed) = match op {
            RegisterOp::Write(value) => (value, failed.last_on_other_than(value)),
            RegisterOp::Cas(expected, value) => (value, failed.last_on(expected)),
            RegisterOp::Read(_) | RegisterOp::NotEqual(_) => return 0,
        };
        match seen_until.get(&value) {
            Some(&seen) if interferers == Interferers::Unobserved => seen,
            Some(&seen) => seen.max(failed),
            None => failed,
        }
    };

    // An indeterminate cas is itself an observer of its expected value until it expires, so iterate
    // to a fixed point.
    loop {
        let mut changed = false;
        for call in calls.iter().filter(|call| !call.required) {
            if let RegisterOp::Cas(expected, _) = call.op {
                let need = last_need(&seen_until, call.op);
                let until = seen_until.entry(expected).or_default();
                if need > call.invoked && need > *until {
                    *until = need;
                    changed = true;
                }
            }
        }
        if !changed {
            break;
        }
    }

    calls.retain_mut(|call| {
        if !call.required {
            call.until = last_need(&seen_until, call.op);
        }
        call.until > call.invoked
    });
}

/// The last completions of failed cas operations.
#[derive(Default)]
struct FailedCas {
    /// By expected value.
    last: FxHashMap<u32, u32>,
    /// The latest completion overall, and its expected value.
    latest: (u32, u32),
    /// The latest completion with a different expected value.
    latest_other: u32,
}

impl FailedCas {
    fn gather(calls: &[Call<RegisterOp>]) -> FailedCas {
        let mut failed = FailedCas::default();
        for call in calls {
            if let RegisterOp::NotEqual(value) = call.op {
                let last = failed.last.entry(value).or_default();
                *last = call.until.max(*last);
            }
        }
        let latest = failed.last.iter().map(|(&value, &until)| (until, value)).max();
        failed.latest = latest.unwrap_or_default();
        let others = failed.last.iter().filter(|(value, _)| **value != failed.latest.1);
        failed.latest_other = others.map(|(_, &until)| until).max().unwrap_or(0);
        failed
    }

    fn last_on(&self, value: u32) -> u32 {
        self.last.get(&value).copied().unwrap_or(0)
    }

    fn last_on_other_than(&self, value: u32) -> u32 {
        if self.latest.1 == value { self.latest_other } else { self.latest.0 }
    }
}

/// Replaces all unobserved values by [`UNOBSERVED`], so that their writes become equal calls.
fn merge_unobserved(calls: &mut [Call<RegisterOp>], initial: u32) {
    let mut seen: FxHashSet<u32> = FxHashSet::default();
    seen.insert(initial);
    for call in calls.iter() {
        match call.op {
            RegisterOp::Read(value) | RegisterOp::NotEqual(value) | RegisterOp::Cas(value, _) => {
                seen.insert(value);
            }
            RegisterOp::Write(_) => {}
        }
    }
    for call in calls {
        if let RegisterOp::Write(value) | RegisterOp::Cas(_, value) = &mut call.op
            && !seen.contains(value)
        {
            *value = UNOBSERVED;
        }
    }
}

impl Resumable for Register {
    fn as_initial(&self, state: &u32) -> Option<Value> {
        self.value(*state)
    }

    fn state_of(&mut self, init: &Value) -> u32 {
        self.values.number(init)
    }

    /// An anonymous initial value cannot be saved.
    fn is_exact(&self, state: &u32) -> bool {
        *state != self.initial || self.value(*state).is_some()
    }
}

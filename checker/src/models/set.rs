//! `set`: `add`, `remove` (which may return whether the element was present), `contains` and
//! `read`.

use std::sync::Arc;

use super::future_calls::FutureCalls;
use super::resumable::Resumable;
use super::shape::{Interner, listed, unknown_operation, wrong_answer};
use crate::history::{Operation, Outcome};
use crate::model::{Call, Effect, Model, ModelError, ModelKind};
use crate::value::Value;

/// The set of one key. A state is a bit set of interned elements.
#[derive(Clone, Debug)]
pub(crate) struct Set {
    values: Interner,
    initial: Vec<u32>,
    /// The invocations of each element's adds and removals.
    changes: Arc<FutureCalls<(u32, bool)>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum SetOp {
    Add(u32),
    /// The element, and whether it was present.
    Remove(u32, bool),
    /// A removal that does not reveal whether the element was present.
    RemoveUnknown(u32),
    Contains(u32, bool),
    /// The result as a bit set, possibly shorter than a state. `None` if it has duplicates, which
    /// is never legal.
    Read(Option<Arc<[u64]>>),
}

impl SetOp {
    /// The element of a single-element call.
    pub(crate) fn value(&self) -> Option<u32> {
        match self {
            SetOp::Add(value)
            | SetOp::Remove(value, _)
            | SetOp::RemoveUnknown(value)
            | SetOp::Contains(value, _) => Some(*value),
            SetOp::Read(_) => None,
        }
    }

    /// The element that a call may change, and whether it is present afterwards.
    pub(crate) fn change(&self) -> Option<(u32, bool)> {
        match self {
            SetOp::Add(value) => Some((*value, true)),
            SetOp::Remove(value, true) | SetOp::RemoveUnknown(value) => Some((*value, false)),
            SetOp::Remove(_, false) | SetOp::Contains(..) | SetOp::Read(_) => None,
        }
    }

    /// Removes elements from a read's result.
    pub(crate) fn ignore(&mut self, values: &[u32]) {
        if let SetOp::Read(Some(seen)) = self {
            let mut words = seen.to_vec();
            for &value in values {
                if let Some(word) = words.get_mut(value as usize / 64) {
                    *word &= !(1 << (value % 64));
                }
            }
            *seen = words.into();
        }
    }
}

impl Set {
    pub(crate) fn new(init: Option<&Value>) -> Result<Set, ModelError> {
        let mut values = Interner::default();
        let initial = match init {
            None | Some(Value::Null) => Vec::new(),
            Some(given) => match given.items() {
                Some(items) => items.iter().map(|item| values.number(item)).collect(),
                None => {
                    return Err(ModelError::WrongInit {
                        model: "set",
                        found: given.clone(),
                        expected: "it is a list of the values in it",
                    });
                }
            },
        };
        Ok(Set { values, initial, changes: Arc::default() })
    }

    /// A set whose only possible element has the number 0.
    pub(crate) fn of_one(is_present: bool) -> Set {
        let mut values = Interner::default();
        let initial = is_present.then_some(values.reserve()).into_iter().collect();
        Set { values, initial, changes: Arc::default() }
    }

    /// The number of interned elements.
    pub(crate) fn elements(&self) -> usize {
        self.values.len()
    }

    /// Formats an element for messages.
    pub(crate) fn text(&self, element: u32) -> String {
        self.values.value(element).map_or(String::new(), |value| value.to_string())
    }

    /// The state with exactly these elements.
    fn holding(&self, values: &[u32]) -> Arc<[u64]> {
        let mut words = vec![0_u64; self.values.len().div_ceil(64)];
        for &value in values {
            words[value as usize / 64] |= 1 << (value % 64);
        }
        words.into()
    }
}

/// Whether a state contains a value.
pub(crate) fn has(state: &[u64], value: u32) -> bool {
    state.get(value as usize / 64).is_some_and(|word| word >> (value % 64) & 1 == 1)
}

/// The bit set of `values`, and whether they are distinct.
fn set_of(values: &[u32]) -> (Arc<[u64]>, bool) {
    let length = values.iter().max().map_or(0, |&last| last as usize / 64 + 1);
    let mut words = vec![0_u64; length];
    let mut once = true;
    for &value in values {
        let (word, bit) = (&mut words[value as usize / 64], 1 << (value % 64));
        once &= *word & bit == 0;
        *word |= bit;
    }
    (words.into(), once)
}

fn with(state: &Arc<[u64]>, value: u32, present: bool) -> Arc<[u64]> {
    if has(state, value) == present {
        return state.clone();
    }
    let mut changed: Arc<[u64]> = state[..].into();
    if let Some(words) = Arc::get_mut(&mut changed) {
        words[value as usize / 64] ^= 1 << (value % 64);
    }
    changed
}

impl Model for Set {
    type State = Arc<[u64]>;
    type Op = SetOp;

    fn name(&self) -> &'static str {
        "set"
    }

    fn initial(&self) -> Arc<[u64]> {
        self.holding(&self.initial)
    }

    fn encode(&mut self, operation: &Operation) -> Result<Option<SetOp>, ModelError> {
        let truth = |value: &Value, expected: &'static str| match value {
            Value::Bool(truth) => Ok(*truth),
            other => Err(wrong_answer(operation, other, expected)),
        };
        Ok(match (&*operation.f, &operation.outcome) {
            ("add" | "remove" | "contains" | "read", Outcome::Failed(_))
            | ("contains" | "read", Outcome::Unknown) => None,
            ("add", _) => Some(SetOp::Add(self.values.number(&operation.input))),
            ("remove", Outcome::Unknown) => {
                Some(SetOp::RemoveUnknown(self.values.number(&operation.input)))
            }
            // Some clients return the removed element instead of a boolean.
            ("remove", Outcome::Ok(value))
                if !matches!(value, Value::Bool(_))
                    && (*value == Value::Null || *value == operation.input) =>
            {
                Some(SetOp::RemoveUnknown(self.values.number(&operation.input)))
            }
            ("remove", Outcome::Ok(value)) => {
                let present = truth(value, "a remove answers whether the value was there")?;
                Some(SetOp::Remove(self.values.number(&operation.input), present))
            }
            ("contains", Outcome::Ok(value)) => {
                let present = truth(value, "a contains answers true or false")?;
                Some(SetOp::Contains(self.values.number(&operation.input), present))
            }
            ("read", Outcome::Ok(value)) => {
                let items = listed(value)
                    .ok_or_else(|| wrong_answer(operation, value, "a read answers a list"))?;
                let numbers: Vec<u32> = items.iter().map(|item| self.values.number(item)).collect();
                let (set, once) = set_of(&numbers);
                Some(SetOp::Read(once.then_some(set)))
            }
            _ => return Err(unknown_operation(operation, ModelKind::Set)),
        })
    }

    fn step(&self, state: &Arc<[u64]>, op: &SetOp) -> Option<Arc<[u64]>> {
        match op {
            SetOp::Add(value) => Some(with(state, *value, true)),
            SetOp::Remove(value, present) => {
                (has(state, *value) == *present).then(|| with(state, *value, false))
            }
            SetOp::RemoveUnknown(value) => Some(with(state, *value, false)),
            SetOp::Contains(value, present) => {
                (has(state, *value) == *present).then(|| state.clone())
            }
            SetOp::Read(None) => None,
            SetOp::Read(Some(seen)) => {
                let (shown, rest) = state.split_at(seen.len());
                (*shown == **seen && rest.iter().all(|&word| word == 0)).then(|| state.clone())
            }
        }
    }

    fn state_after(&self, op: &SetOp) -> Option<Arc<[u64]>> {
        let SetOp::Read(Some(seen)) = op else { return None };
        let mut words = seen.to_vec();
        words.resize(self.values.len().div_ceil(64), 0);
        Some(words.into())
    }

    fn effect(&self, op: &SetOp) -> Effect {
        match op {
            SetOp::Add(_) | SetOp::RemoveUnknown(_) => Effect::Blind,
            SetOp::Remove(_, true) => Effect::Conditional,
            // A removal that found nothing changed nothing.
            SetOp::Remove(_, false) | SetOp::Contains(..) | SetOp::Read(_) => Effect::Observe,
        }
    }

    fn some_commute(&self) -> bool {
        true
    }

    fn commutes(&self, one: &SetOp, other: &SetOp) -> bool {
        if self.effect(one) == Effect::Observe && self.effect(other) == Effect::Observe {
            return true;
        }
        match (one.value(), other.value()) {
            (Some(one), Some(other)) => one != other,
            _ => false,
        }
    }

    fn is_idle(&self, op: &SetOp, state: &Arc<[u64]>) -> bool {
        matches!(op, SetOp::Add(value) if has(state, *value))
    }

    fn can_need(&self, other: &SetOp) -> bool {
        !matches!(other, SetOp::Add(_) | SetOp::RemoveUnknown(_))
    }

    fn needs(&self, other: &SetOp, state: &Arc<[u64]>, optional: &SetOp) -> bool {
        let Some((value, present)) = optional.change() else { return false };
        has(state, value) != present
            && match other {
                SetOp::Remove(about, found) | SetOp::Contains(about, found) => {
                    (*about, *found) == (value, present)
                }
                SetOp::Read(Some(seen)) => has(seen, value) == present,
                SetOp::Add(_) | SetOp::RemoveUnknown(_) | SetOp::Read(None) => false,
            }
    }

    /// A call can no longer obtain its result if that result disagrees with the state about some
    /// element, and no remaining call can change that element.
    fn is_lost<'a>(
        &self,
        call: &Call<SetOp>,
        state: &Arc<[u64]>,
        now: u32,
        left: impl Iterator<Item = &'a SetOp>,
    ) -> bool {
        /// With more differences than this, assume that the call can still obtain its result.
        const WRONG_MAX: usize = 8;

        let mut wrong = [(0, false); WRONG_MAX];
        let mut count = 0;
        match &call.op {
            SetOp::Remove(value, found) | SetOp::Contains(value, found) => {
                if has(state, *value) != *found {
                    wrong[0] = (*value, *found);
                    count = 1;
                }
            }
            SetOp::Read(Some(seen)) => {
                for (word, &present) in state.iter().enumerate() {
                    let mut differ = present ^ seen.get(word).copied().unwrap_or(0);
                    while differ != 0 {
                        if count == WRONG_MAX {
                            return false;
                        }
                        let value = word as u32 * 64 + differ.trailing_zeros();
                        wrong[count] = (value, !has(state, value));
                        count += 1;
                        differ &= differ - 1;
                    }
                }
            }
            SetOp::Add(_) | SetOp::RemoveUnknown(_) | SetOp::Read(None) => return false,
        }

        let mut is_fixable = [false; WRONG_MAX];
        if count > 0 {
            for change in left.filter_map(SetOp::change) {
                if let Some(place) = wrong[..count].iter().position(|wrong| *wrong == change) {
                    is_fixable[place] = true;
                }
            }
        }

        wrong[..count]
            .iter()
            .zip(is_fixable)
            .any(|(wrong, is_fixable)| !is_fixable && !self.changes.any(wrong, now, call.until))
    }

    fn refine(&mut self, calls: &mut Vec<Call<SetOp>>) {
        let mut changes = FutureCalls::default();
        for call in calls.iter() {
            if let Some(change) = call.op.change() {
                changes.add(change, call.invoked);
            }
        }
        self.changes = Arc::new(changes);
    }

    fn state_bytes(&self, state: &Arc<[u64]>) -> u64 {
        size_of_val(&state[..]) as u64 + 16
    }

    fn describe(&self, state: &Arc<[u64]>) -> String {
        const ITEMS_SHOWN: usize = 8;
        let present = (0..self.values.len() as u32).filter(|&value| has(state, value));
        let mut text = "{".to_owned();
        for (place, item) in present.enumerate() {
            if place > 0 {
                text.push(',');
            }
            if place == ITEMS_SHOWN {
                text.push('…');
                break;
            }
            text.push_str(&self.text(item));
        }
        text.push('}');
        text
    }
}

impl Resumable for Set {
    fn as_initial(&self, state: &Arc<[u64]>) -> Option<Value> {
        let values = (0_u32..).zip(self.values.values());
        let present = values.filter(|(number, _)| has(state, *number));
        Some(Value::list(present.map(|(_, value)| value).collect::<Vec<_>>()))
    }

    fn state_of(&mut self, init: &Value) -> Arc<[u64]> {
        let items = init.items().unwrap_or_default().iter();
        let items: Vec<u32> = items.map(|item| self.values.number(item)).collect();
        self.holding(&items)
    }
}

//! Checks a lock with fencing tokens: mutual exclusion, increasing tokens, and no spurious refusal.
//!
//! A client definitely holds the lock from the completion of its `acquire` to the invocation of its
//! `release`. These intervals must be disjoint, and tokens must increase in the order of `acquire`
//! completions. A client possibly holds the lock from the invocation of its `acquire` to the
//! completion of its `release`. An `acquire` refused because the lock is held must overlap such an
//! interval. Locks that expire are not modelled.
//!
//! Two sorted sweeps, O(n log n).

use rustc_hash::{FxHashMap, FxHashSet};

use super::{Anomalies, Anomaly, Checker, Coverage, HasSettled};
use crate::history::{Operation, Outcome};
use crate::value::Value;

#[derive(Default)]
pub(super) struct Lock {
    acquired: Vec<Operation>,
    /// The invocation positions of indeterminate acquires.
    indeterminate: Vec<u64>,
    /// By token: the earliest completion of a release that left the lock free.
    free: FxHashMap<Value, u64>,
    refused: Vec<Operation>,
    /// By token: the earliest invocation of a release.
    released: FxHashMap<Value, u64>,
    /// The last token of each process, for releases that name none.
    tokens: FxHashMap<i64, Value>,
    malformed: Option<String>,
}

impl Lock {
    /// The first `acquire` that was refused while no client can have held the lock.
    fn spurious_refusal(&self) -> Option<Operation> {
        // The earliest release of a token says nothing about a later holder of the same token.
        let mut tokens = FxHashSet::default();
        let mut token = |operation: &Operation| match &operation.outcome {
            Outcome::Ok(token) if tokens.insert(token.clone()) => {
                self.free.get(token).copied().unwrap_or(u64::MAX)
            }
            _ => u64::MAX,
        };
        // The intervals in which the lock was possibly held.
        let mut holds: Vec<(u64, u64)> =
            self.acquired.iter().map(|it| (it.invoked.position, token(it))).collect();
        holds.extend(self.indeterminate.iter().map(|began| (*began, u64::MAX)));
        holds.sort_unstable();
        let mut latest = 0;
        for (_, end) in &mut holds {
            latest = latest.max(*end);
            *end = latest;
        }
        let is_wrong = |refused: &&Operation| {
            let end = refused.completed.map_or(u64::MAX, |end| end.position);
            let begun = holds.partition_point(|(began, _)| *began <= end);
            let held_until = begun.checked_sub(1).map(|last| holds[last].1);
            held_until.is_none_or(|until| until < refused.invoked.position)
        };
        self.refused.iter().filter(is_wrong).min_by_key(|it| it.invoked).cloned()
    }
}

impl Checker for Lock {
    fn observe(&mut self, mut operation: Operation) {
        let f = if matches!(&*operation.f, "release" | "unlock") { "release" } else { "acquire" };
        if f == "release" && operation.input == Value::Null {
            let holds = self.tokens.contains_key(&operation.process);
            match operation.outcome {
                Outcome::Failed(_) | Outcome::Ok(Value::Bool(false)) => return,
                Outcome::Unknown if !holds => return,
                _ => {}
            }
            operation.input = self.tokens.remove(&operation.process).unwrap_or(Value::Null);
        }

        match (f, &operation.outcome) {
            ("acquire", Outcome::Ok(token @ Value::Int(_))) => {
                self.tokens.insert(operation.process, token.clone());
                self.acquired.push(operation);
            }
            ("acquire", Outcome::Ok(Value::Bool(false))) => self.refused.push(operation),
            ("acquire", Outcome::Ok(other)) => {
                let line = operation.invoked.line;
                self.malformed
                    .get_or_insert_with(|| format!("line {line}: {other} is not an integer token"));
            }
            ("acquire", Outcome::Unknown) => self.indeterminate.push(operation.invoked.position),
            ("acquire", Outcome::Failed(Some(_))) => self.refused.push(operation),
            ("release", _) if operation.input.as_int().is_none() => {
                let (line, input) = (operation.invoked.line, &operation.input);
                self.malformed.get_or_insert_with(|| {
                    format!("line {line}: a release needs an integer token, not {input}")
                });
            }
            // A release refused as "not held" may be the retry of one that succeeded. A release
            // refused for another reason had no effect.
            ("release", Outcome::Ok(_) | Outcome::Unknown | Outcome::Failed(Some(_))) => {
                if let (Some(end), true) =
                    (operation.completed, operation.outcome != Outcome::Unknown)
                {
                    let free = self.free.entry(operation.input.clone()).or_insert(u64::MAX);
                    *free = end.position.min(*free);
                }
                let began = self.released.entry(operation.input).or_insert(u64::MAX);
                *began = operation.invoked.position.min(*began);
            }
            _ => {}
        }
    }

    fn finish(self: Box<Self>, _: HasSettled<'_>, found: &mut Anomalies) -> Coverage {
        let spurious_refusal = self.spurious_refusal();
        let Lock { mut acquired, released, malformed, .. } = *self;
        if let Some(malformed) = malformed {
            return Err(malformed);
        }

        let token = |operation: &Operation| match &operation.outcome {
            Outcome::Ok(Value::Int(token)) => *token,
            _ => unreachable!("`acquired` has only integer tokens"),
        };
        let ended =
            |operation: &Operation| operation.completed.map_or(u64::MAX, |end| end.position);
        acquired.sort_by_key(ended);
        let count = acquired.len();

        // The holder whose release is invoked last, and the holder of the greatest token.
        let mut longest: Option<(u64, Operation)> = None;
        let mut greatest: Option<Operation> = None;
        for operation in acquired {
            if let Some((until, holder)) = &longest
                && *until > ended(&operation)
            {
                let why = format!(
                    "mutual exclusion violated: the holder of token {} had not invoked its release when \
                     another client acquired token {}",
                    token(holder),
                    token(&operation)
                );
                found.push(Anomaly::new("two-holders", why, vec![holder.clone(), operation]));
                // Concurrent holders have no order that their tokens could contradict.
                continue;
            }

            if let Some(before) = &greatest
                && token(before) >= token(&operation)
            {
                let why = format!(
                    "fencing tokens do not increase: {} was followed by {}",
                    token(before),
                    token(&operation)
                );
                let operations = vec![before.clone(), operation.clone()];
                found.push(Anomaly::new("token-order", why, operations));
            }

            let until = released.get(&Value::Int(token(&operation))).copied().unwrap_or(u64::MAX);
            if longest.as_ref().is_none_or(|(longest, _)| *longest < until) {
                longest = Some((until, operation.clone()));
            }
            if greatest.as_ref().is_none_or(|greatest| token(greatest) < token(&operation)) {
                greatest = Some(operation);
            }
        }

        if let Some(refused) = spurious_refusal {
            let why = "an acquire was refused although no client can have held the lock".to_owned();
            found.push(Anomaly::new("refusal", why, vec![refused]));
        }

        match count {
            0 => Ok("the lock was never acquired".to_owned()),
            _ => Ok(format!("{count} holders, none concurrent")),
        }
    }
}

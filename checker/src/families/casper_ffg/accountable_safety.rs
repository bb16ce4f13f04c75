//! Accountable safety: if conflicting checkpoints are finalised, validators with a third of the
//! stake have broken a slashing condition.
//!
//! Source: Theorem 1 of the Casper FFG paper.
//!
//! The property holds with any number of Byzantine validators. A twin and its original count as one
//! validator. A conflict with less than a third of the stake slashable is a violation only if the
//! traces are complete.
//!
//! Cost: the same as `checkpoint-agreement`.

use std::fmt::Write as _;

use protocol::NodeId;

use super::slashing_conditions::{Offence, offences};
use super::tree::{Conflict, conflict};
use super::votes::Votes;
use crate::families::{Found, Malformed, Property, Traces, Violation};

pub(super) const PROPERTY: Property = Property {
    name: "accountable-safety",
    statement: "if conflicting checkpoints are finalised, validators with a third of the stake broke \
                a slashing condition",
    violated: "Accountable safety violated: conflicting checkpoints were finalised, and less than a \
               third of the stake can be slashed for it.",
    needs: &["genesis", "propose", "attest", "finalise"],
    find,
};

/// The validators that broke a slashing condition.
pub(super) struct Conviction<'a> {
    culprits: Vec<(&'a NodeId, Offence<'a>)>,
    stake: u64,
    total: u64,
}

fn find<'a>(traces: &'a Traces, found: &mut Found<'a>) -> Result<(), Malformed> {
    if !traces.is_complete() || !traces.has("attest") {
        return Ok(());
    }
    let Some(conflict) = conflict(traces)? else { return Ok(()) };
    let conviction = Conviction::of(traces)?;
    if conviction.stake < conviction.total.div_ceil(3) {
        found.add(conviction.report(conflict));
    }
    Ok(())
}

impl<'a> Conviction<'a> {
    pub fn of(traces: &'a Traces) -> Result<Conviction<'a>, Malformed> {
        let votes = Votes::of(traces)?;
        let mut culprits = Vec::new();
        for member in traces.members() {
            let own = traces.of_all("attest").filter(|it| traces.identity(&it.head.node) == member);
            culprits.extend(offences(own)?.into_iter().next().map(|offence| (member, offence)));
        }
        let stake = votes.stake(culprits.iter().map(|it| it.0));
        Ok(Conviction { culprits, stake, total: votes.total })
    }

    /// Reports the conflict, and each slashable validator with its two votes.
    pub fn report(&self, [(one, first), (other, second)]: Conflict<'a>) -> Violation<'a> {
        let mut why = format!(
            "{} finalised {one}, and {} the conflicting {other}; {} of {} stake can be slashed",
            first.head.node, second.head.node, self.stake, self.total,
        );
        for (validator, offence) in &self.culprits {
            let _ = write!(why, "; {validator} cast {offence}");
        }
        let votes = self.culprits.iter().flat_map(|it| it.1.events);
        Violation::new(why, [first, second].into_iter().chain(votes))
    }
}

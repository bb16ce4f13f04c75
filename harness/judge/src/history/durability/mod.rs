//! The check `durability`: after the last heal, every node that serves reads shows each
//! write that was acknowledged or that a committed read returned, and the nodes agree.
//!
//! If reads may be stale, no other check can tell a lost write from a late one. Clients repeat a
//! final read that lacks a write or contradicts another node until a deadline, so the last read of
//! each key at each node decides.

mod key;
mod ledger;
#[cfg(test)]
mod tests;
mod verdict;

use std::sync::Arc;

use checker::history::EventKind;
use cluster::manifest::NodeReads;
use results::history::HistorySource;
use results::{Check, CheckVerdict, Span};

use super::accesses::{self, Servers};
use super::events;
use super::tally::Origin;
use super::transactions::Kind;
use crate::finding::Checked;
use crate::watch::Watch;
use crate::{HistoryJudged, JudgeError};
use ledger::Ledger;

/// The name of the check.
pub const DURABILITY: &str = "durability";

/// The name of the model that has only this check.
pub const WRITE_VERIFY: &str = "write-verify";

#[derive(Clone, Copy)]
pub struct Deadline {
    /// The time of the last heal; `None` if the recovery was cut short or the host was overloaded.
    pub healed_ns: Option<u64>,
    /// How long after that heal and the last write a read may lack a write.
    pub within: Span,
}

/// Checks the transactions of a run. Without `node_reads`, the last read at any node decides.
///
/// # Errors
/// The history cannot be read.
pub fn of_transactions(
    source: &HistorySource,
    kind: Kind,
    has_dirty_reads: bool,
    deadline: Deadline,
    node_reads: Option<&NodeReads>,
    watch: &Arc<Watch>,
) -> Result<Vec<Checked>, JudgeError> {
    let nodes = node_reads.iter().flat_map(|it| &it.nodes).map(ToString::to_string).collect();
    let mut ledger =
        Ledger { has_lists: kind != Kind::Registers, has_dirty_reads, nodes, ..Ledger::default() };
    let mut servers = Servers::open(source.name());
    let stopped = accesses::scan(DURABILITY, source, watch, |event, operation| {
        let is_pinned = node_reads.is_some_and(|it| operation.invoked_ns >= it.since);
        let node =
            if is_pinned && event.kind == EventKind::Ok { servers.of(operation) } else { None };
        ledger.observe_transaction(event, operation, node.as_deref(), deadline.healed_ns);
    })?;
    if let Some(check) = stopped {
        return Ok(vec![check.into()]);
    }

    ledger.add_observed();
    let mut limits = ledger.not_covered();
    if kind == Kind::Registers {
        limits.push("an overwrite of a register that every node has lost".to_owned());
    }
    Ok([verdict::of(&ledger, deadline)]
        .into_iter()
        .chain(Check::not_covered(&limits).map(Checked::from))
        .collect())
}

/// Judges a history of `write-verify`. Without its run's deadline, the repeated reads show it.
///
/// # Errors
/// The history cannot be read.
pub fn judge(
    source: &HistorySource,
    deadline: Option<Deadline>,
    origin: Origin,
    watch: &Arc<Watch>,
) -> Result<HistoryJudged, JudgeError> {
    let (tally, extent) = events::count(source, origin, watch)?;
    let mut ledger = Ledger::default();
    let stopped = accesses::scan(DURABILITY, source, watch, |event, operation| {
        ledger.observe_register(event, operation)
    })?;

    let checks = if let Some(check) = stopped {
        vec![check.into()]
    } else if ledger.written().next().is_none() {
        let advice = "Read the writes' errors in the history. If a command line exits with 0 but its outcome is unknown, its output varies: give `write.ok` a pattern for success.";
        vec![
            Check::new(DURABILITY, CheckVerdict::Unknown, "no write was acknowledged")
                .with_advice(advice)
                .into(),
        ]
    } else {
        let check = verdict::of(&ledger, deadline.unwrap_or_else(|| ledger.evident_deadline()));
        [check]
            .into_iter()
            .chain(Check::not_covered(&ledger.not_covered()).map(Checked::from))
            .collect()
    };

    let mut stats = tally.stats();
    stats.extend(deadline.is_none().then(|| ("model".to_owned(), WRITE_VERIFY.into())));
    Ok(HistoryJudged { checks, failures: Vec::new(), tally, extent, stats })
}

/// Tells the user of a store that is not linearizable how to select this check alone.
pub fn mention_eventual_reads(check: &mut Checked) {
    const ADVICE: &str = "If the store allows stale reads, set `promises.reads = \"eventual\"`, \
                          which checks only durability and convergence";

    let Some(first) = check.findings_mut().first_mut() else { return };
    if first.check.name == "linearizable" && first.signature.anomaly() == "stale-read" {
        first.check.reason += &format!(". {ADVICE}");
        first.evidence.to_do = Some(format!("{ADVICE}."));
    }
}

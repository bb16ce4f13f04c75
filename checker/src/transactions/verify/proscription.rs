//! Decides from a cycle's edges whether a level proscribes it.

use super::cycle::check_cycle_under;
use super::steps;
use crate::transactions::findings::{Finding, Shown};
use crate::transactions::graph::Kind::{self, Process, RealTime, Rw, Wr, Ww};
use crate::transactions::levels::isolation::Isolation;
use crate::transactions::levels::level::{Dependencies, Level, Order};
use crate::transactions::reason::Reason;

/// Like [`super::check_cycle`], but also checks that `level` proscribes the cycle, and that the
/// version order rests on no process or real-time order that the level lacks.
///
/// # Errors
/// A description of the first claim that the transactions or the level do not support.
pub fn check_violation(finding: &Finding, level: Isolation) -> Result<(), String> {
    check_cycle_under(finding, order_of(level))?;

    for cycle in [finding].into_iter().chain(finding.otherwise.as_deref()) {
        if !Isolation::all().any(|weaker| level.implies(weaker) && proscribes(weaker, cycle)) {
            let labels = Vec::from_iter(cycle.reasons.iter().map(Reason::label));
            return Err(format!("{level} allows the cycle {}", labels.join(", ")));
        }
    }
    Ok(())
}

/// The strongest order that a level refers to.
fn order_of(level: Isolation) -> Order {
    use Isolation::{MonotonicReads, MonotonicWrites, ReadYourWrites, WritesFollowReads};
    let guarantees = [ReadYourWrites, MonotonicReads, MonotonicWrites, WritesFollowReads];
    match level {
        Isolation::Level(level) => {
            let (_, order) = level.acyclic();
            order
        }
        _ if guarantees.into_iter().any(|it| level.implies(it)) => Order::Session,
        _ => Order::Any,
    }
}

fn kind(reason: &Reason) -> Kind {
    match reason {
        Reason::Wrote { .. } | Reason::IsOlder { .. } | Reason::CameFirst { .. } => Ww,
        Reason::WasRead { .. } => Wr,
        Reason::DidNotSee { .. } | Reason::ReadOlder { .. } => Rw,
        Reason::SameProcess => Process,
        Reason::EndedBefore => RealTime,
    }
}

/// Whether the level itself proscribes the cycle, apart from the levels that it implies.
fn proscribes(level: Isolation, cycle: &Finding) -> bool {
    // Start at an rw edge, so that the other edges lead from the missed write to its reader.
    let mut edges = Vec::from_iter(cycle.reasons.iter().map(kind));
    let first_rw = edges.iter().position(|it| *it == Rw);
    edges.rotate_left(first_rw.unwrap_or(0));
    let path = &edges[1..];

    let lacks = |order, kind| order_of(level) < order && edges.contains(&kind);
    if lacks(Order::Session, Process) || lacks(Order::RealTime, RealTime) {
        return false;
    }
    if first_rw.is_none() {
        return proscribes_without_rw(level, cycle, &edges);
    }

    let pairs = edges.iter().zip(edges.iter().cycle().skip(1));
    let mut before_rw = pairs.filter(|(_, next)| **next == Rw).map(|(kind, _)| *kind);
    let consists_of = |kinds: &[Kind]| path.iter().all(|it| kinds.contains(it));
    let is_subsequence_of = |hops: &[Kind]| {
        let mut hops = hops.iter();
        path.iter().all(|kind| hops.any(|hop| hop == kind))
    };

    match level {
        Isolation::Level(level) => match level.acyclic() {
            (Dependencies::All, _) => true,
            (Dependencies::Snapshots, _) => before_rw.all(|it| it != Rw),
            _ => false,
        },
        Isolation::MonotonicAtomicView => path == [Wr],
        Isolation::MonotonicView => consists_of(&[Ww, Wr]),
        Isolation::UpdateAtomic => consists_of(&[Ww]),
        Isolation::Causal | Isolation::CausalCerone => consists_of(&[Wr, Process]),
        Isolation::Prefix => before_rw.all(|it| it == Wr),
        Isolation::UpdateSerializable => {
            let is_read_only = |one: &&Shown| steps(one).iter().all(|(is_write, ..)| !is_write);
            cycle.transactions.iter().take(edges.len()).filter(is_read_only).count() <= 1
        }
        Isolation::ReadYourWrites => path == [Process],
        Isolation::MonotonicReads => path == [Wr, Process],
        Isolation::MonotonicWrites => is_subsequence_of(&[Process, Wr, Process]),
        Isolation::WritesFollowReads => is_subsequence_of(&[Wr, Process, Wr, Process]),
        _ => false,
    }
}

fn proscribes_without_rw(level: Isolation, cycle: &Finding, edges: &[Kind]) -> bool {
    // The ww edges of any other anomaly may assume that reads are not stale.
    let is_certain = cycle.name.starts_with("G0") || cycle.name.starts_with("G1c");
    match level {
        Isolation::Level(level) if is_certain => {
            level.implies(Level::ReadCommitted) || !edges.contains(&Wr)
        }
        _ if is_certain => false,
        Isolation::Level(_) => level.implies(Isolation::MonotonicAtomicView),
        _ => level == Isolation::MonotonicAtomicView || order_of(level) == Order::Session,
    }
}

//! Decides from a run's records whether it reached a situation, without assuming that its script
//! had the intended effect.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use protocol::trace::{Entry, Head, TraceEvent, TraceKind};
use results::fault_group::Group;
use results::link::Link;
use results::{FaultEvent, FaultOp};

use super::record::{Record, conflict, replay};
use super::script::LATENCY;

/// A node that installs one snapshot `LOOP_INSTALLS` times, spread over `LOOP_NS`, is livelocked:
/// retransmissions cannot explain that many installs.
const LOOP_INSTALLS: usize = 20;
const LOOP_NS: u64 = 1_000_000_000;

/// The situation that a run reached, or the unmet precondition.
pub type Reached = Result<Situation, &'static str>;

/// A situation that a run reached.
#[derive(Debug)]
pub struct Situation {
    pub evidence: String,
    /// Whether the run breaks an expectation that the ordinary checks do not cover.
    pub is_violation: bool,
}

fn reached(evidence: String) -> Reached {
    Ok(Situation { evidence, is_violation: false })
}

pub fn figure_7(record: &Record) -> Reached {
    for Head { node: leader, term, .. } in record.leaders() {
        let own = record.log_before(leader, *term);
        let (mut missing, mut extra, mut conflicting) = (None, None, None);
        for node in &record.nodes {
            let log = record.log_before(node, *term);
            match log.keys().next_back().cmp(&own.keys().next_back()) {
                _ if conflict(&log, &own).is_some() => conflicting = Some(node),
                Ordering::Less => missing = Some(node),
                Ordering::Greater => extra = Some(node),
                Ordering::Equal => {}
            }
        }
        if let (Some(missing), Some(extra), Some(conflicting)) = (missing, extra, conflicting) {
            return reached(format!(
                "{leader} won term {term} with entries missing on {missing}, extra on {extra} and conflicting on {conflicting}"
            ));
        }
    }
    Err("no new leader found missing, extra and conflicting entries at once")
}

pub fn figure_8(record: &Record) -> Reached {
    for Head { node: leader, term, .. } in record.leaders() {
        let own = record.log_before(leader, *term);
        let mut copies: BTreeMap<(u64, u64), usize> = BTreeMap::new();
        for entry in record.nodes.iter().flat_map(|node| record.log_before(node, *term)) {
            *copies.entry(entry).or_default() += 1;
        }
        for ((index, old), count) in copies {
            let replaces = |(head, entry): (&Head, &Entry)| {
                head.term >= *term && entry.0 == index && entry.1 != old
            };
            if 2 * count > record.nodes.len()
                && own.get(&index).is_some_and(|new| *new > old)
                && record.appended().any(replaces)
            {
                return reached(format!(
                    "entry {index} of term {old} was on {count} nodes when {leader} won term {term}, and was replaced"
                ));
            }
        }
    }
    Err("no leader replaced an entry that a majority stored")
}

pub fn split_vote(record: &Record) -> Reached {
    let mut terms: BTreeMap<u64, BTreeMap<&NodeId, BTreeSet<&NodeId>>> = BTreeMap::new();
    for (head, candidate) in record.votes() {
        let voters = terms.entry(head.term).or_default().entry(candidate).or_default();
        voters.extend([candidate, &head.node]);
    }
    for (term, tally) in &terms {
        let mut supported = tally.iter().filter(|(_, voters)| voters.len() > 1);
        if let (Some((one, _)), Some((other, _))) = (supported.next(), supported.next())
            && tally.values().all(|voters| 2 * voters.len() <= record.nodes.len())
        {
            return reached(format!("{one} and {other} each had two votes in term {term}"));
        }
    }
    Err(match terms.values().any(|tally| tally.len() > 1) {
        true => "no term had two candidates with two votes each and none with a majority",
        false => "no term had two candidates; none can if terms include the candidate's id",
    })
}

pub fn vote_restart(record: &Record) -> Reached {
    for (vote, candidate) in record.votes().filter(|(head, candidate)| head.node != **candidate) {
        let Head { node, term, .. } = vote;
        let precedes_reply = |fault: &FaultEvent| {
            fault.op == FaultOp::Inject
                && fault.fault == "kill-one"
                && fault.targets.contains(node)
                && u128::from((fault.time as i64).abs_diff(vote.t_ns)) < LATENCY.as_nanos()
        };
        let restarted = || record.of(node).filter(|event| event.head.inc > vote.inc);
        if record.faults.iter().any(precedes_reply) && restarted().next().is_some() {
            let rival = restarted().find_map(|event| match &event.kind {
                TraceKind::Vote(it)
                    if event.head.term == *term && !it.pre && it.cand != *candidate =>
                {
                    Some(format!("; then {} asked for its vote", it.cand))
                }
                _ => None,
            });
            return reached(format!(
                "{node} voted for {candidate} in term {term}, and was killed before the reply could arrive{}",
                rival.unwrap_or_default()
            ));
        }
    }
    Err("no voter was killed between its vote and the arrival of the reply")
}

pub fn deposed_read(record: &Record) -> Reached {
    let operations = |phase: &'static str, f: &'static str| {
        record.history.iter().filter(move |it| it.phase == phase && it.f == f)
    };
    for read in operations("invoke", "read") {
        let is_asked =
            |old: &&Head| read.node.as_ref() == Some(&old.node) && record.leads_at(old, read.time);
        let Some(old) = record.leaders().find(is_asked) else { continue };
        let has_written = |new: &&Head| {
            new.term > old.term
                && operations("ok", "write").any(|write| {
                    write.node != read.node && (new.t_ns..read.time).contains(&write.time)
                })
        };
        if let Some(new) = record.leaders().find(has_written) {
            return reached(format!(
                "a read was sent to {}, still the leader of term {}, after a write succeeded in term {}",
                old.node, old.term, new.term
            ));
        }
    }
    Err("no read was sent to a leader after its successor had acknowledged a write")
}

pub fn snapshot_conflict(record: &Record) -> Reached {
    let mut missing = "no node installed a snapshot";
    for node in &record.nodes {
        let trace: Vec<&TraceEvent> = record.of(node).collect();
        for (at, event) in trace.iter().enumerate() {
            let snap = match &event.kind {
                TraceKind::Snap(snap) if snap.op == "install" => snap,
                _ => continue,
            };
            missing = "no snapshot was installed over conflicting entries";
            // Ignore `trunc` events, because the install itself may begin by truncating the log.
            let log = replay(
                trace[..at].iter().copied().filter(|it| !matches!(it.kind, TraceKind::Trunc(_))),
            );
            let Some(author) = record.leaders().find(|it| it.term == snap.snap_term) else {
                continue;
            };
            let included = record.log_before(&author.node, author.term.saturating_add(1));
            if let Some(index) = conflict(&log, &included).filter(|index| *index <= snap.idx) {
                let last = log.keys().next_back().unwrap_or(&index);
                let mut evidence = format!(
                    "{node} installed a snapshot at index {} over its conflicting entries {index} to {last}",
                    snap.idx
                );
                let repeats = install_loop(&trace[at..], snap.idx);
                if let Some(count) = repeats {
                    evidence += &format!(", {count} times in a row without accepting an entry");
                }
                return Ok(Situation { evidence, is_violation: repeats.is_some() });
            }
        }
    }
    Err(missing)
}

/// How often a node installed one snapshot before its next append, if that amounts to a livelock.
fn install_loop(trace: &[&TraceEvent], index: u64) -> Option<usize> {
    let stuck = trace.iter().take_while(|it| !matches!(it.kind, TraceKind::Append(_)));
    let is_install = |kind: &TraceKind| matches!(kind, TraceKind::Snap(it) if it.op == "install" && it.idx == index);
    let times: Vec<i64> = stuck.filter(|it| is_install(&it.kind)).map(|it| it.head.t_ns).collect();
    let bursts = times.chunk_by(|a, b| u128::from(a.abs_diff(*b)) < LATENCY.as_nanos()).count();
    (bursts >= LOOP_INSTALLS && times.last()?.abs_diff(times[0]) >= LOOP_NS).then_some(times.len())
}

pub fn membership_overlap(record: &Record) -> Reached {
    let is_change = |(head, entry): &(&Head, &Entry)| {
        entry.2 == "cfg" && record.leaders().any(|it| it.node == head.node && it.term == entry.1)
    };
    let changes: Vec<_> = record.appended().filter(is_change).collect();
    for &(first, &Entry(index, term, ..)) in &changes {
        for &(second, &Entry(_, later, ..)) in changes.iter().filter(|(_, entry)| entry.1 > term) {
            let log = record.log_before(&second.node, later);
            let is_compacted = log.keys().next().is_some_and(|first| *first > index);
            if !is_compacted
                && log.get(&index) != Some(&term)
                && record.log_before(&first.node, later).get(&index) == Some(&term)
            {
                return reached(format!(
                    "{} started a change in term {later}, unaware of the one that {} started in term {term}",
                    second.node, first.node
                ));
            }
        }
    }
    Err("no leader appended a `cfg` entry while it lacked that of an earlier leader")
}

/// The node that the last partition isolated, and the start and end time of the isolation.
fn last_isolation(record: &Record) -> Option<(&NodeId, i64, i64)> {
    let partitions = || record.faults.iter().filter(|it| it.group() == Some(Group::Partition));
    let inject = partitions().rfind(|it| it.op == FaultOp::Inject)?;
    let heal = partitions().find(|it| it.op == FaultOp::Heal && it.id == inject.id)?;
    let links = inject.link_params().links?;
    let is_isolated = |node: &&NodeId| {
        let inbound = links.iter().filter_map(|it| Link::parse(it)).filter(|it| it.to == **node);
        inbound.count() + 1 == record.nodes.len()
    };
    Some((record.nodes.iter().find(is_isolated)?, inject.time as i64, heal.time as i64))
}

pub fn disruptive_rejoin(record: &Record) -> Reached {
    let (node, from, until) = last_isolation(record).ok_or("no node was isolated")?;
    let leaders = record.leaders().filter(|it| it.node != *node && record.leads_at(it, until));
    let leader = leaders.max_by_key(|it| it.term).ok_or("the majority had no leader")?;

    let before = |time| record.of(node).filter(move |event| event.head.t_ns < time);
    let campaigns = before(until).filter_map(|event| match &event.kind {
        TraceKind::Step(step) if step.role.contains("candidate") => Some(true),
        TraceKind::Vote(vote) if vote.cand == *node => Some(true),
        TraceKind::Append(_) => Some(false),
        _ => None,
    });
    if campaigns.last() != Some(true) {
        return Err("the isolated node traced no campaign");
    }

    let term_at = |time| before(time).map(|event| event.head.term).max().unwrap_or(0);
    let term = term_at(until);
    let is_deposed = term > leader.term && record.of(&leader.node).any(|it| it.head.term >= term);
    let creates_entries = record.of(&leader.node).any(|event| {
matches!(&event.kind, TraceKind::Append(it) if it.src == leader.node && it.ents.iter().any(|entry| entry.1 == term))
});
    let was_elected = record.leaders().any(|it| it.term == term)
        || record.votes().any(|(it, candidate)| it.term == term && *candidate == leader.node);
    if is_deposed && creates_entries && !was_elected {
        let evidence = format!(
            "{node} rejoined in term {term}, which {} then led without an election",
            leader.node
        );
        return Ok(Situation { evidence, is_violation: true });
    }

    // Tolerate one election during the isolation: the node may have won its pre-vote just before.
    let elections: BTreeSet<u64> = before(until).map(|it| it.head.term).collect();
    let is_inflated = elections.range(term_at(from)..).count() > 2;
    let is_violation = is_deposed && is_inflated && record.has_pre_vote();

    let effect = match (is_deposed, is_inflated) {
        _ if is_violation => "which it had raised in isolation despite PreVote, and deposed",
        (true, true) => "and, as Raft without PreVote allows, deposed",
        (true, false) => "and deposed",
        (false, _) => "without deposing",
    };
    let evidence =
        format!("{node} rejoined in term {term}, {effect} the leader of term {}", leader.term);
    Ok(Situation { evidence, is_violation })
}

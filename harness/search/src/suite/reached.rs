//! Decides from a run's records whether it reached the situation of its staged case, such
//! as figure 8 of the Raft paper.
//!
//! A script may miss its intended effect, and a run that missed the situation must not count as a
//! pass. Some cases also check an expectation that the ordinary checks do not cover.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use cluster::manifest::CaseOutcome as Outcome;
use protocol::NodeId;
use protocol::trace::{Entry, Head, TraceEvent, TraceKind};
use results::fault_group::Group;
use results::link::Link;
use results::{FaultEvent, FaultOp};

use super::elections;
use super::record::{Period, Record, View, conflict, replay};
use super::script::{ALL, EXPECTATIONS, LATENCY, Node};

/// A node that installs one snapshot `LOOP_INSTALLS` times, spread over `LOOP_NS`, is livelocked:
/// retransmissions cannot explain that many installs.
const LOOP_INSTALLS: usize = 20;
const LOOP_NS: u64 = 1_000_000_000;

/// A free voter that refuses an equal log this often is not merely waiting for a lease to end.
const REFUSALS_MIN: usize = 3;

/// The situation that a run reached, or the unmet precondition.
pub type Reached = Result<Situation, &'static str>;

/// A situation that a run reached.
#[derive(Debug)]
pub struct Situation {
    pub evidence: String,
    pub outcome: Outcome,
}

pub fn reached(evidence: String) -> Reached {
    violated_if(false, evidence)
}

fn violated_if(is_violation: bool, evidence: String) -> Reached {
    Ok(Situation {
        evidence,
        outcome: if is_violation { Outcome::Violated } else { Outcome::Held },
    })
}

/// A lack of progress, which is a failure only under the promise with this key.
pub(crate) fn stalled_if_promised(is_promised: bool, key: &str, evidence: &str) -> Reached {
    Ok(match is_promised {
        true => Situation { evidence: evidence.to_owned(), outcome: Outcome::Stalled },
        false => Situation {
            evidence: format!("{evidence}; `promises.{key}` would forbid that"),
            outcome: Outcome::Avoided,
        },
    })
}

pub fn require(holds: bool, otherwise: &'static str) -> Result<(), &'static str> {
    holds.ok_or(otherwise)
}

/// The first `Script::expect` whose nodes elected no leader, or left one behind.
pub fn stall(record: &Record, patience: Duration) -> Option<String> {
    let periods = (EXPECTATIONS..).map_while(|id| Some((id, record.period(id)?)));
    let mut expired =
        periods.filter(|(_, it)| u128::from(it.end().abs_diff(*it.start())) >= patience.as_nanos());

    expired.find_map(|(id, period)| {
        let stage = record.faults.iter().find(|it| it.id == u64::from(id))?;
        let nodes = Vec::from_iter(ALL.into_iter().filter(|it| !is_isolated(record, stage, record.id(*it))));
        let names = Vec::from_iter(nodes.iter().map(|it| record.id(*it).as_str())).join(", ");
        let (from, until) = (*period.start(), *period.end());
        let has_leader = nodes.iter().any(|it| record.leading(*it, from).is_some())
            || record.leaders().any(|it| period.contains(&it.t_ns));
        if !has_leader {
            let account = elections::account(record, &nodes, &period);
            return Some(format!("{names} were connected for {patience:?}, and elected no leader: {account}"));
        }

        let ahead = nodes.iter().map(|it| record.at(*it, from)).max_by_key(|it| it.commit)?;
        let (index, term) = ahead.log.get_key_value(&ahead.commit)?;
        let lacks = |it: View| it.snapshot < *index && it.log.get(index) != Some(term);
        let behind = record.id(nodes.into_iter().find(|it| lacks(record.at(*it, until)))?);
        Some(format!("{names} were connected for {patience:?}, and {behind} still lacks the committed entry {index}"))
    })
}

/// Whether a partition cuts all links to a node.
fn is_isolated(record: &Record, partition: &FaultEvent, node: &NodeId) -> bool {
    let links = partition.link_params().links.unwrap_or_default();
    let inbound = links.iter().filter_map(|it| Link::parse(it)).filter(|it| it.to == *node);
    inbound.count() + 1 == record.nodes.len()
}

/// Whether a voter refused the centre of a star, although it had not voted in the term.
fn refused(record: &Record, voter: Node, candidate: Node, period: &Period) -> bool {
    let mut events = record.of(record.id(voter)).filter(|it| period.contains(&it.head.t_ns));
    let (before, after) =
        (record.at(candidate, *period.start()), record.at(candidate, *period.end()));

    // A pre-vote changes no state. The candidate just keeps asking, without raising its term.
    let lost_pre_votes = after.role.contains("candidate")
        && after.term <= before.term.max(record.at(voter, *period.start()).term);
    lost_pre_votes || events.any(|TraceEvent { head, kind }| match kind {
        TraceKind::Vote(vote) if vote.pre => !vote.granted && vote.cand == *record.id(candidate),
        _ => {
            let has_asked = record.vote(candidate, head.term) == Some(record.id(candidate));
            let is_refusal = matches!(kind, TraceKind::Vote(it) if !it.granted && it.cand == *record.id(candidate));
            (has_asked || is_refusal) && record.vote(voter, head.term).is_none()
        }
    })
}

pub fn figure_7(record: &Record) -> Reached {
    let loses =
        |nth, candidate, voters: [Node; 2], is_behind: fn((u64, u64), (u64, u64)) -> bool| {
            let period = record.mark(nth)?;
            let end = |node| record.at(node, *period.start()).end();
            Ok::<_, &str>(voters.into_iter().any(|it| {
                is_behind(end(candidate), end(it)) && refused(record, it, candidate, &period)
            }))
        };
    require(
        loses(0, 5, [2, 3], |a, b| a.0 < b.0 && a.1 > b.1)?,
        "no free voter refused a longer log of an older term",
    )?;
    require(
        loses(1, 3, [1, 2], |a, b| a.0 == b.0 && a.1 < b.1)?,
        "no free voter refused a shorter log of the same term",
    )?;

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
                "two outdated candidates lost, and {leader} won term {term} with entries missing on {missing}, extra on {extra} and conflicting on {conflicting}"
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

pub(crate) fn split_vote(record: &Record) -> Reached {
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

pub(crate) fn vote_restart(record: &Record) -> Reached {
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

/// Whether node 4 asked for the term in which node 1 was killed, while node 1 was still in it.
fn rival_after_restart(record: &Record, role: &str) -> Reached {
    let (killed, asked) = (*record.mark(0)?.start(), *record.mark(1)?.end());
    let (node, rival, term) = (record.id(1), record.id(4), record.at(1, killed).term);
    let has_role = match record.leading(1, killed) {
        Some(_) => role == "leader",
        None => role == "candidate" && record.vote(1, term) == Some(node),
    };
    require(has_role, "the node was not killed in that role")?;

    require(record.has_restarted(node, &(killed..=asked)), "the node did not restart in time")?;

    let has_rival = record.vote(4, term) == Some(rival) && record.at(1, asked).term <= term;
    require(has_rival, "no other candidate asked for a vote in that term")?;
    reached(format!(
        "{node} was killed as {role} of term {term}, and restarted while {rival} needed its vote in that term"
    ))
}

pub(crate) fn candidate_restart(record: &Record) -> Reached {
    rival_after_restart(record, "candidate")
}

pub(crate) fn leader_restart(record: &Record) -> Reached {
    rival_after_restart(record, "leader")
}

pub(crate) fn deposed_read(record: &Record) -> Reached {
    for read in record.history.iter().filter(|it| it.f == "read") {
        let (node, asked) = (&read.first_node, read.invoked.cast_signed());
        let is_asked =
            |old: &&Head| node.as_ref() == Some(&old.node) && record.leads_at(old, asked);
        let Some(old) = record.leaders().find(is_asked) else { continue };
        let has_written = |new: &&Head| {
            new.term > old.term
                && record.served("write", &(new.t_ns..=asked - 1)).any(|it| it.op.node != *node)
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

pub(crate) fn snapshot_conflict(record: &Record) -> Reached {
    let mut missing = "no node installed a snapshot";
    for node in &record.nodes {
        let trace: Vec<&TraceEvent> = record.of(node).collect();
        for (at, event) in trace.iter().enumerate() {
            let snap = match &event.kind {
                TraceKind::Snap(snap) if snap.op == "install" => snap,
                _ => continue,
            };
            missing = "no snapshot was installed over conflicting entries";
            // The install itself may begin by truncating the log.
            let is_its_trunc = |it: &TraceEvent| {
                matches!(it.kind, TraceKind::Trunc(_))
                    && u128::from(it.head.t_ns.abs_diff(event.head.t_ns)) < LATENCY.as_nanos()
            };
            let log = replay(trace[..at].iter().copied().filter(|it| !is_its_trunc(it)));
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
                return violated_if(repeats.is_some(), evidence);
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

pub(crate) fn membership_overlap(record: &Record) -> Reached {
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
    Some((
        record.nodes.iter().find(|it| is_isolated(record, inject, it))?,
        inject.time as i64,
        heal.time as i64,
    ))
}

/// Whether a node has campaigned before a time, and has appended nothing since.
fn is_campaigning(record: &Record, node: &NodeId, time: i64) -> bool {
    let before = record.of(node).filter(|event| event.head.t_ns < time);
    let campaigns = before.filter_map(|event| match &event.kind {
        TraceKind::Step(step) if step.role.contains("candidate") => Some(true),
        TraceKind::Vote(vote) if vote.cand == *node => Some(true),
        TraceKind::Append(_) => Some(false),
        _ => None,
    });
    campaigns.last() == Some(true)
}

pub(crate) fn disruptive_rejoin(record: &Record) -> Reached {
    let (node, from, until) = last_isolation(record).ok_or("no node was isolated")?;
    let leaders = record.leaders().filter(|it| it.node != *node && record.leads_at(it, until));
    let leader = leaders.max_by_key(|it| it.term).ok_or("the majority had no leader")?;

    let before = |time| record.of(node).filter(move |event| event.head.t_ns < time);
    require(is_campaigning(record, node, until), "the isolated node logged no campaign")?;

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
        return violated_if(true, evidence);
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
    violated_if(is_violation, evidence)
}

pub(crate) fn restart_roles(record: &Record) -> Reached {
    let killed = *record.mark(0)?.start();
    let before = record.leaders().filter(|it| it.t_ns < killed).max_by_key(|it| it.term);
    let before =
        before.filter(|it| it.node == *record.id(2)).ok_or("the first leader was not replaced")?;
    require(
        record.at(5, killed).term > before.term || record.leads_at(before, killed),
        "neither a candidate nor a leader was killed",
    )?;
    let has_restarted = |node| record.has_restarted(node, &(killed..=i64::MAX));
    require(record.nodes.iter().all(has_restarted), "some node did not restart")?;

    let after =
        record.leaders().find(|it| it.t_ns > killed).ok_or("no node won after the restart")?;
    reached(format!(
        "all nodes were killed after {} had won term {}, and {} won term {}",
        before.node, before.term, after.node, after.term
    ))
}

pub(crate) fn idle_leader(record: &Record) -> Reached {
    let period = record.mark(0)?;
    let served = record.served("write", &period).next().ok_or("no write succeeded")?.time;
    match record.leaders().find(|it| (served..=*period.end()).contains(&it.t_ns)) {
        None => reached("no election took place in 10 election timeouts".to_owned()),
        Some(Head { node, term, .. }) => Ok(Situation {
            evidence: format!(
                "{node} won term {term}, although the idle leader could reach every running node"
            ),
            outcome: Outcome::Stalled,
        }),
    }
}

pub(crate) fn idle_link(record: &Record) -> Reached {
    let period = record.mark(0)?;
    let leader =
        record.leading(1, *period.start()).ok_or("the link was not one of the leader's")?;
    let [own, other] = [1, 2].map(|it| record.at(it, *period.start()).end());
    require(own == other, "the follower's log was behind")?;

    let what = format!("{} could not reach {}", leader.node, record.id(2));
    if record.leads_at(leader, *period.end()) {
        return reached(format!("{what}, and led for 10 more election timeouts"));
    }
    let evidence = format!("{what}, and was deposed although it had a majority");
    stalled_if_promised(record.promises.partial_partitions, "partial_partitions", &evidence)
}

pub(crate) fn stale_append(record: &Record) -> Reached {
    let held = record.mark(0)?;
    let old = record.leading(1, *held.start()).ok_or("the messages were not a leader's")?;
    let has_entries = record.at(1, *held.end()).end() > record.at(1, *held.start()).end();
    require(has_entries, "the old leader had no new entry to send")?;

    let new = record.leaders().find(|it| it.term > old.term && held.contains(&it.t_ns));
    let new = new.filter(|_| record.served("write", &held).next().is_some());
    let term = new.ok_or("no later leader committed a write in time")?.term;
    reached(format!(
        "messages of {}, leader of term {}, arrived after a write in term {term}",
        old.node, old.term
    ))
}

/// The time at which withheld messages arrive, and the term in which a candidate then is.
fn candidacy(record: &Record, candidate: Node) -> Result<(i64, u64), &'static str> {
    let released = *record.mark(0)?.end();
    let term = record.at(candidate, released).term;
    require(
        record.vote(candidate, term) == Some(record.id(candidate)),
        "the node did not campaign",
    )?;
    Ok((released, term))
}

pub(crate) fn late_request(record: &Record) -> Reached {
    let (released, term) = candidacy(record, 3)?;
    let mut leaders = [1, 2, 4].into_iter().filter_map(|it| record.leading(it, released));
    let leader = &leaders
        .find(|it| it.term == term)
        .ok_or("no other node led the other candidate's term")?
        .node;
    reached(format!("the requests of {} arrived after {leader} had won term {term}", record.id(3)))
}

pub(crate) fn stale_request(record: &Record) -> Reached {
    let (released, old) = candidacy(record, 3)?;
    let (voter, candidate, term) = (record.id(5), record.id(3), record.at(5, released).term);
    let is_granted =
        record.vote(5, term) == Some(candidate) && record.vote(3, term) != Some(candidate);
    require(
        term > old && (is_granted || record.vote(5, term).is_none()),
        "no free voter was in a later term",
    )?;

    let verb = if is_granted { "granted" } else { "refused" };
    violated_if(
        is_granted,
        format!("{voter}, in term {term}, {verb} a request that {candidate} sent in term {old}"),
    )
}

pub(crate) fn stale_votes(record: &Record) -> Reached {
    let ((released, term), candidate) = (candidacy(record, 1)?, record.id(1));
    let votes =
        |term| ALL[1..].iter().filter(|it| record.vote(**it, term) == Some(candidate)).count();
    let since = record.at(1, *record.mark(0)?.start()).term;
    let old =
        record.votes().map(|it| it.0.term).find(|it| (since..term).contains(it) && votes(*it) > 1);
    let old = old
        .filter(|_| votes(term) < 2)
        .ok_or("the withheld votes would not have decided the next election")?;

    let wins =
        record.leaders().any(|it| (&it.node, it.term) == (candidate, term) && it.t_ns >= released);
    let verb = if wins { "won" } else { "did not win" };
    violated_if(wins, format!("{candidate} {verb} term {term} with two votes of term {old}"))
}

pub(crate) fn stale_ack(record: &Record) -> Reached {
    let released = *record.mark(0)?.end();
    let Head { node, term, .. } =
        record.leading(1, released).ok_or("the old leader did not win again")?;
    let (old, index) = record.at(2, released).end();
    let is_replaced = old < *term && record.at(4, released).log.get(&index) == Some(term);
    require(is_replaced, "the acknowledged index was not one replica short of a commit")?;
    reached(format!(
        "{node}, leader of term {term}, got an acknowledgement of index {index} from term {old}"
    ))
}

pub(crate) fn late_ack(record: &Record) -> Reached {
    let (from, released) = record.mark(0)?.into_inner();
    let leader = &record.leading(1, released).ok_or("the leader stepped down too early")?.node;
    let [own, acknowledged, other] = [1, 2, 3].map(|it| record.at(it, released).end().1);
    let is_between = record.at(2, from).end().1 < acknowledged && acknowledged.max(other) < own;
    require(is_between, "the followers did not get exactly the first of two entries")?;
    reached(format!(
        "{leader} got the acknowledgements of index {acknowledged} after it had appended index {own}"
    ))
}

pub(crate) fn late_copies(record: &Record) -> Reached {
    let writes = record.served("write", &record.mark(0)?).count();
    require(writes > 1, "too few writes succeeded")?;
    reached(format!(
        "the messages of the first {writes} writes were spread over 8 election timeouts"
    ))
}

/// The index of the first snapshot that node 5 installed in a period.
fn installed(record: &Record, period: &Period) -> Result<u64, &'static str> {
    let mut events = record.of(record.id(5)).filter(|it| period.contains(&it.head.t_ns));
    let index = events.find_map(|event| match &event.kind {
        TraceKind::Snap(snap) if snap.op == "install" => Some(snap.idx),
        _ => None,
    });
    index.ok_or("the lagging node installed no snapshot")
}

pub(crate) fn late_snapshot(record: &Record) -> Reached {
    let period = record.mark(0)?;
    let (index, commit) =
        (installed(record, &period)?, record.at(5, *record.mark(1)?.end()).commit);
    require(commit > index, "the node committed nothing after its snapshot")?;
    reached(format!(
        "{} committed index {commit} while messages with the snapshot at {index} were spread over 10 election timeouts",
        record.id(5)
    ))
}

pub(crate) fn snapshot_prefix(record: &Record) -> Reached {
    let (from, until) = record.mark(1)?.into_inner();
    let (index, follower) = (record.at(1, from).snapshot, record.at(5, from));
    require(
        follower.commit < index && index < follower.end().1,
        "the leader compacted no uncommitted prefix of the follower's log",
    )?;

    // AppendEntries would have brought the leader's commit index.
    let commit = record.at(5, until).commit;
    if commit > index {
        let evidence =
            "pipelined entries reached the follower before the leader needed a snapshot".to_owned();
        return Ok(Situation { evidence, outcome: Outcome::Avoided });
    }
    require(
        index < record.at(1, from).commit && record.leading(1, until).is_some(),
        "the leader committed nothing after its snapshot",
    )?;
    if commit < index {
        let evidence =
            "the follower shows no effect of a snapshot; the leader may await its replies"
                .to_owned();
        return Ok(Situation { evidence, outcome: Outcome::Avoided });
    }

    reached(format!(
        "{} got the snapshot at index {index} while it held {}",
        record.id(5),
        follower.end().1
    ))
}

pub(crate) fn snapshot_boundary(record: &Record) -> Reached {
    let (from, until) = (*record.mark(0)?.start(), *record.mark(1)?.end());
    let (leader, node) = (record.at(2, from), record.id(1));
    let index = conflict(&record.at(1, from).log, &leader.log).filter(|it| *it == leader.snapshot);
    let index =
        index.ok_or("no log first conflicted at the last entry of the leader's snapshot")?;
    require(
        record.at(1, until).log.get(&index) != record.at(1, from).log.get(&index),
        "the conflict was not repaired in time",
    )?;
    reached(format!(
        "{node} rejoined with a conflict at index {index}, where the leader's snapshot ended"
    ))
}

pub(crate) fn compacted_vote(record: &Record) -> Reached {
    let period = record.mark(0)?;
    let voter = record.at(3, *period.start());
    // Only an installed snapshot is known to leave no entry in the log.
    let is_last = |it: &TraceEvent| matches!(&it.kind, TraceKind::Snap(snap) if snap.op == "install" && snap.idx == voter.end().1);
    require(
        record.of(record.id(3)).any(is_last),
        "no voter installed a snapshot that replaced its whole log",
    )?;
    require(refused(record, 3, 5, &period), "that voter was not free, or was not asked")?;

    // The voter then campaigns with its empty log, and no other node can win.
    let period = record.mark(1)?;
    let (own, index) = (record.id(3), voter.snapshot);
    if let Some(won) = record.leaders().find(|it| it.node == *own && period.contains(&it.t_ns)) {
        let refused = record.id(5);
        return reached(format!(
            "{own} had only the snapshot at index {index}, refused {refused}, and won term {}",
            won.term
        ));
    }

    let end = |node| record.at(node, *period.end()).end();
    let is_up_to_date = [2, 5].into_iter().all(|node| end(node) <= end(3));
    // A voter with an equal log may prefer itself, as with election priorities.
    let refuses =
        |node| end(node) < end(3) && elections::refusals(record, node, 3, &period) >= REFUSALS_MIN;
    require(
        is_up_to_date && [2, 5].into_iter().any(refuses),
        "the node with the empty log did not win",
    )?;
    let account = elections::account(record, &[3, 2, 5], &period);
    let evidence = format!(
        "{own} had only the snapshot at index {index}, and lost to no newer log: {account}"
    );
    Ok(Situation { evidence, outcome: Outcome::Stalled })
}

pub(crate) fn snapshot_serves(record: &Record) -> Reached {
    let period = record.mark(0)?;
    let index = installed(record, &record.period(EXPECTATIONS).ok_or("the script was cut short")?)?;
    let serves = record.leading(5, *period.start()).is_some()
        && record.served("read", &period).any(|it| it.op.node.as_ref() == Some(record.id(5)));
    require(serves, "the node served no read as the leader")?;
    reached(format!(
        "{} served a read from the snapshot that it had installed at index {index}",
        record.id(5)
    ))
}

pub fn first_read(record: &Record) -> Reached {
    let period = record.mark(0)?;
    let reads = record.history.iter().filter(|it| it.f == "read");
    let invoked = reads.map(|it| it.invoked).min().ok_or("no read was sent")?;
    let asked = invoked.cast_signed();
    let Head { node, term, .. } = record.leading(2, asked).ok_or("no new leader got the read")?;
    let (known, committed) = (record.at(2, asked).commit, record.at(1, asked).commit);
    require(known < committed, "the new leader already knew of the last commit")?;

    // A read may miss a write whose outcome is unknown.
    let writes = record.history.iter().filter(|it| it.f == "write" && it.invoked < invoked);
    let last_write = writes.max_by_key(|it| it.line);
    let is_acknowledged = last_write.is_some_and(|it| it.is_ok() && it.end() < invoked);
    require(is_acknowledged, "the last write was not acknowledged")?;

    let what = format!(
        "{node} got a read in term {term} while it knew of {known} of {committed} committed entries"
    );
    if record.served("read", &period).next().is_some() {
        return reached(format!("{what}, and served it"));
    }

    // A client must retry anyway, so Raft itself promises no answer.
    let is_stable = record.leading(2, *period.end()).is_some_and(|it| it.term == *term);
    if is_stable && record.unanswered().any(|it| it.time > asked && it.op.f == "read") {
        let evidence = format!("{what}, and never answered it");
        return stalled_if_promised(record.promises.replies, "replies", &evidence);
    }
    reached(format!("{what}, and did not serve it"))
}

pub(crate) fn overlapping_appends(record: &Record) -> Reached {
    let (released, node) = (*record.mark(0)?.end(), record.id(5));
    let Head { term, .. } = record.leading(2, released).ok_or("no second leader was elected")?;

    let late = record.appended().filter(|(head, _)| head.node == *node && head.t_ns >= released);
    let late = Vec::from_iter(late.map(|(_, entry)| (entry.0, entry.1)));
    let is_replaced = |(index, old): &&(u64, u64)| old < term && late.contains(&(*index, *term));
    let (index, old) =
        late.iter().find(is_replaced).ok_or("the follower replaced no entry that arrived late")?;
    reached(format!(
        "{node} resumed, got entry {index} of term {old}, and then that of term {term}"
    ))
}

pub(crate) fn outdated_term(record: &Record) -> Reached {
    let connected = *record.period(EXPECTATIONS).ok_or("the script was cut short")?.start();
    let (longest, latest) = (record.at(1, connected), record.at(2, connected));
    require(
        longest.end() > latest.end() && longest.term < latest.term,
        "the node with the longest log was not in an earlier term",
    )?;

    let leader = record.leaders().find(|it| it.t_ns >= connected).ok_or("no node won")?;
    reached(format!(
        "{} had the longest log in term {}, {} was in term {}, and {} won term {}",
        record.id(1),
        longest.term,
        record.id(2),
        latest.term,
        leader.node,
        leader.term
    ))
}

pub(crate) fn removed_node(record: &Record) -> Reached {
    let (period, removed) = (record.mark(0)?, record.id(5));
    record.mark(1).map_err(|_| "the node was not removed")?;
    let leader = record.leading(1, *period.start()).ok_or("the leader changed too early")?;
    let knows = record.at(5, *period.end()).end() >= record.at(1, *period.start()).end();
    require(!knows, "the node did not miss the entry that removed it")?;
    require(is_campaigning(record, removed, *period.end()), "the removed node logged no campaign")?;

    let what = format!("{removed} was removed without its knowledge, and {}", leader.node);
    if record.leads_at(leader, *period.end()) {
        return reached(format!("{what} led for 10 more election timeouts"));
    }
    let evidence = format!("{what} was deposed when it returned");
    stalled_if_promised(record.promises.partial_partitions, "partial_partitions", &evidence)
}

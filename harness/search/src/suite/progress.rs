//! Decides from a run's records whether it reached the situation of a case of `load`, and describes
//! the progress that the cluster made.
//!
//! The check `availability` judges that progress. Raft itself promises none under a partition that
//! is one-way or not transitive, or with a blocked disk. Without the system's own promise, such a
//! case only reports.

use protocol::NodeId;
use results::fault_log::FaultEvidence;
use results::link::Link;
use results::{FaultEvent, FaultOp};

use super::load::{STEPS, TRANSFERS};
use super::reached::{Outcome, Reached, Situation, reached, require, stalled_if_promised};
use super::record::{Period, Record};
use super::script::MARKS;

/// This many writes fill the window of appends of common libraries.
const PIPELINE_MIN: usize = 300;
/// This many writes are more than a run with random faults usually gives to one leader.
const MISSED_MIN: usize = 100;

/// The decisive fault of a run.
struct Fault<'a> {
    period: Period,
    links: Vec<Link>,
    /// The leader of the highest term when the fault began.
    leader: &'a NodeId,
}

impl<'a> Fault<'a> {
    fn of(record: &'a Record) -> Result<Fault<'a>, &'static str> {
        let period = record.mark(0)?;
        let leaders = record.leaders().filter(|head| record.leads_at(head, *period.start()));
        let leader = leaders.max_by_key(|head| head.term).ok_or("no node led before the fault")?;

        let links = injection(record, 0).and_then(|event| event.link_params().links);
        let links = links.iter().flatten().filter_map(|link| Link::parse(link)).collect();
        Ok(Fault { period, links, leader: &leader.node })
    }

    /// The number of nodes whose messages to the leader it affects.
    fn links_to_leader(&self) -> usize {
        self.links.iter().filter(|link| link.to == *self.leader).count()
    }

    /// Its first target, with the role that the node had.
    fn describe_target(&self, record: &Record) -> Result<String, &'static str> {
        let node = injection(record, 0).and_then(|event| event.targets.first());
        let node = node.ok_or("the fault hit no node")?;
        Ok(format!("the {} {node}", if node == self.leader { "leader" } else { "follower" }))
    }

    /// The times at which writes succeeded during it. A leader may serve reads while it refuses those.
    fn writes(&self, record: &Record) -> Vec<i64> {
        let writes = record.history.iter().filter(|it| it.is_ok() && it.writes);
        writes
            .map(|write| write.end().cast_signed())
            .filter(|time| self.period.contains(time))
            .collect()
    }

    fn describe_progress(&self, record: &Record) -> String {
        let (start, end) = (*self.period.start(), *self.period.end());
        let (mut longest, mut last) = (0, start);
        for time in self.writes(record).into_iter().chain([end]) {
            longest = longest.max(time - last);
            last = time;
        }

        let timeouts = |ns: i64| ns as f64 / record.election_timeout_ns as f64;
        format!(
            "the longest gap between writes was {:.1} election timeouts, in a fault that lasted {:.0}",
            timeouts(longest),
            timeouts(end - start)
        )
    }
}

fn injection(record: &Record, nth: u32) -> Option<&FaultEvent> {
    let id = u64::from(MARKS + nth);
    record.faults.iter().find(|event| event.id == id && event.op == FaultOp::Inject)
}

/// The check `availability` has judged the progress only under the promise with this key.
fn if_promised(is_promised: bool, key: &str, evidence: String) -> Reached {
    if is_promised {
        return reached(evidence);
    }

    let evidence = format!("{evidence}; not judged, but `promises.{key}` would demand progress");
    Ok(Situation { evidence, outcome: Outcome::Avoided })
}

fn under_partial_partition(record: &Record, fault: &Fault<'_>, what: String) -> Reached {
    let evidence = format!("{what}, {}", fault.describe_progress(record));
    if_promised(record.promises.partial_partitions, "partial_partitions", evidence)
}

pub fn deposed_leader(record: &Record) -> Reached {
    let (fault, paused) = (Fault::of(record)?, record.mark(1)?);
    require(fault.links_to_leader() + 1 == record.nodes.len(), "the fault missed the leader")?;

    let written = *fault.writes(record).last().ok_or("no other leader acknowledged a write")?;
    let successor = record.leaders().find(|it| paused.contains(&it.t_ns) && it.t_ns < written);
    let successor = successor.ok_or("no successor was elected during the pause")?;
    reached(format!(
        "{} resumed after {} had won term {}",
        fault.leader, successor.node, successor.term
    ))
}

pub fn absent_follower(record: &Record) -> Reached {
    let fault = Fault::of(record)?;
    let follower = injection(record, 0).and_then(|event| event.targets.first());
    let follower =
        follower.filter(|node| *node != fault.leader).ok_or("the fault hit the leader")?;

    let count = fault.writes(record).len();
    require(count >= MISSED_MIN, "too few writes succeeded meanwhile")?;
    reached(format!("{follower} missed {count} writes"))
}

pub fn large_values(record: &Record) -> Reached {
    let count = Fault::of(record)?.writes(record).len();
    require(count > 1, "too few large writes succeeded")?;
    reached(format!("{count} large writes succeeded while one follower was cut off"))
}

pub fn stable_leader(record: &Record) -> Reached {
    let writes = Vec::from_iter(record.served("write", &(0..=i64::MAX)).map(|it| it.time));
    require(writes.len() >= MISSED_MIN, "too few writes succeeded")?;
    let period = writes[0]..=writes[writes.len() - 1];

    // A system may move its leader by design, or lose it to a blocking sync.
    let has_election = record.leaders().any(|it| period.contains(&it.t_ns));
    require(!has_election, "the leader changed, although there was no fault")?;

    // A request that precedes the first write may have found no leader.
    let settled = writes[0] + record.op_timeout_ns as i64;
    if let Some(timeout) = record.unanswered().find(|it| it.time > settled) {
        let evidence = format!("a {} got no reply, although the leader was stable", timeout.op.f);
        return stalled_if_promised(record.promises.replies, "replies", &evidence);
    }
    reached(format!(
        "one leader acknowledged {} writes, and each request got a reply",
        writes.len()
    ))
}

/// The number of requests of the `nth` fault that were granted before its end.
fn granted(record: &Record, nth: u32) -> Result<usize, &'static str> {
    let period = record.period_of_mark(nth).ok_or("the request was not sent")?;
    let events = record.faults.iter().filter(|event| event.id == u64::from(MARKS + nth));
    Ok(events.filter(|it| it.shows_effect() && period.contains(&(it.time as i64))).count())
}

pub fn transfers(record: &Record) -> Reached {
    for nth in 0..TRANSFERS {
        if granted(record, nth)? == 0 {
            let evidence = format!("transfer {} took more than an election timeout", nth + 1);
            return stalled_if_promised(
                record.promises.admin_requests,
                "admin_requests",
                &evidence,
            );
        }
    }
    reached(format!("each of {TRANSFERS} transfers took about an election timeout at most"))
}

pub fn membership_steps(record: &Record) -> Reached {
    let count = granted(record, 0)?;
    if count < STEPS.len() {
        let evidence = format!("change {} of {} never took effect", count + 1, STEPS.len());
        return stalled_if_promised(record.promises.admin_requests, "admin_requests", &evidence);
    }
    reached(format!("all {} changes took effect", STEPS.len()))
}

pub fn leader_sends_only(record: &Record) -> Reached {
    let fault = Fault::of(record)?;
    require(fault.links_to_leader() == fault.links.len(), "the fault missed the leader")?;
    let is_deaf = fault.links.len() + 1 == record.nodes.len();
    let heard = if is_deaf { "received nothing" } else { "heard only one follower" };
    let what = format!("while the leader {} {heard}", fault.leader);
    under_partial_partition(record, &fault, what)
}

pub fn follower_sends_only(record: &Record) -> Reached {
    let fault = Fault::of(record)?;
    let follower = fault.links.first().map(|link| &link.to).filter(|node| *node != fault.leader);
    let what = format!("while {} received nothing", follower.ok_or("the fault hit the leader")?);
    under_partial_partition(record, &fault, what)
}

pub fn one_link(record: &Record) -> Reached {
    let fault = Fault::of(record)?;
    require(fault.links_to_leader() == 1, "the link was not one of the leader's")?;
    let what = format!("while the leader {} could not reach one follower", fault.leader);
    under_partial_partition(record, &fault, what)
}

pub fn absent_successor(record: &Record) -> Reached {
    let fault = Fault::of(record)?;
    let successor = injection(record, 1).and_then(|event| event.targets.first());
    let successor = successor.ok_or("no transfer was requested")?;
    let cut_off = fault.links.iter().filter(|link| link.to == *successor).count();
    let is_absent = cut_off + 1 == record.nodes.len() && successor != fault.leader;
    require(is_absent, "the successor was not an isolated follower")?;
    require(record.mark(2).is_ok(), "a later transfer to a connected node had no effect either")?;

    let progress = fault.describe_progress(record);
    reached(format!("after a request for a transfer to {successor}, {progress}"))
}

pub fn nine_nodes(record: &Record) -> Reached {
    let fault = Fault::of(record)?;
    require(fault.links_to_leader() == 5, "the leader was not in the minority")?;
    let progress = fault.describe_progress(record);
    reached(format!("with {} and three others cut off, {progress}", fault.leader))
}

pub fn full_pipeline(record: &Record) -> Reached {
    let fault = Fault::of(record)?;
    require(fault.links_to_leader() == 1, "the fault missed the replies to the leader")?;
    let count = fault.writes(record).len();
    require(count >= PIPELINE_MIN, "too few writes succeeded to fill a window of appends")?;
    reached(format!("{count} writes succeeded while one follower's replies were late"))
}

pub fn disk_error(record: &Record) -> Reached {
    let node = Fault::of(record)?.describe_target(record)?;
    let mut events = record.faults.iter().filter(|event| event.id == u64::from(MARKS));
    if events.any(|it| matches!(it.observed(), FaultEvidence::Refused { .. })) {
        return reached(format!("{node} stopped on a disk error, and was restarted"));
    }

    let evidence = format!("{node} kept running after a disk error");
    if_promised(record.promises.disk_errors, "disk_errors", evidence)
}

pub fn blocked_disk(record: &Record) -> Reached {
    let fault = Fault::of(record)?;
    let (node, progress) = (fault.describe_target(record)?, fault.describe_progress(record));
    let evidence = format!("while the disk of {node} blocked, {progress}");
    if_promised(record.promises.disk_stalls, "disk_stalls", evidence)
}

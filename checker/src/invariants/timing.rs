//! Raft's timing requirement: broadcastTime ≪ electionTimeout ≪ MTBF.
//!
//! Source: section 5.6 of the Raft paper. This is not a safety property, so it is only measured. A
//! cluster that does not meet the requirement makes no progress, which `liveness` detects.
//!
//! Each duration is measured within one incarnation, so clocks of different nodes are never
//! compared. Negative durations are discarded.
//!
//! Cost: amortised O(1) per event, and a bounded queue per node.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use protocol::NodeId;
use protocol::trace::{TraceEvent, TraceKind};

/// Maximum number of uncommitted batches that are timed per node.
const WAITING_MAX: usize = 1 << 16;

/// Measures [`Timing`] from a stream of events. Each node's events must be in order.
#[derive(Debug, Default)]
pub struct TimingMeter {
    nodes: BTreeMap<NodeId, Node>,
    broadcasts: Histogram,
    leaderships: u64,
    led: Duration,
}

#[derive(Debug, Default)]
struct Node {
    incarnation: u32,
    /// The term that the node leads, and the time of its election.
    leads: Option<(u64, i64)>,
    last_ns: i64,
    /// The last index and the time of each uncommitted batch that the node appended as leader.
    appended: VecDeque<(u64, i64)>,
}

/// Broadcast times and leadership durations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The number of measured broadcasts. Each lasts from a leader's `append` to its `commit`, and
    /// so includes a quorum's fsyncs.
    pub broadcasts: u64,
    /// Their median, rounded up to a power of two of microseconds.
    pub broadcast_p50: Duration,
    /// Their 99th percentile, rounded likewise.
    pub broadcast_p99: Duration,
    /// The number of leaderships.
    pub leaderships: u64,
    /// Their mean duration.
    pub leadership_mean: Duration,
}

/// A histogram of durations in microseconds, with one bucket per power of two.
#[derive(Debug)]
struct Histogram([u64; 64]);

impl Default for Histogram {
    fn default() -> Self {
        Histogram([0; 64])
    }
}

impl Histogram {
    fn add(&mut self, took: Duration) {
        let micros = u64::try_from(took.as_micros()).unwrap_or(u64::MAX).max(1);
        self.0[(64 - (micros - 1).leading_zeros() as usize).min(63)] += 1;
    }

    fn count(&self) -> u64 {
        self.0.iter().sum()
    }

    fn percentile(&self, percent: u64) -> Duration {
        let wanted = self.count().saturating_mul(percent).div_ceil(100).max(1);
        let mut seen = 0;
        let at = self.0.iter().position(|count| {
            seen += count;
            seen >= wanted
        });
        at.map_or(Duration::ZERO, |at| Duration::from_micros(1 << at))
    }
}

impl TimingMeter {
    /// Adds a node's next event.
    pub fn push(&mut self, event: &TraceEvent) {
        let head = &event.head;
        let node = match self.nodes.get_mut(&head.node) {
            Some(node) => node,
            None => self.nodes.entry(head.node.clone()).or_default(),
        };

        let is_over = |(term, _): &(u64, i64)| {
            *term != head.term
                || node.incarnation != head.inc
                || matches!(&event.kind, TraceKind::Step(step) if step.role != "leader")
        };
        if node.leads.as_ref().is_some_and(is_over) {
            let until = if node.incarnation == head.inc { head.t_ns } else { node.last_ns };
            let since = node.leads.take().map_or(until, |(_, since)| since);
            self.leaderships += 1;
            self.led += between(since, until).unwrap_or_default();
            node.appended.clear();
        }

        (node.incarnation, node.last_ns) = (head.inc, head.t_ns);
        match &event.kind {
            TraceKind::Leader(_) => node.leads = Some((head.term, head.t_ns)),
            TraceKind::Append(append) if node.leads.is_some() => {
                if let Some(last) = append.ents.last()
                    && node.appended.len() < WAITING_MAX
                {
                    node.appended.push_back((last.0, head.t_ns));
                }
            }
            TraceKind::Commit(commit) if node.leads.is_some() => {
                while let Some(&(idx, since)) = node.appended.front()
                    && idx <= commit.idx
                {
                    node.appended.pop_front();
                    if let Some(took) = between(since, head.t_ns) {
                        self.broadcasts.add(took);
                    }
                }
            }
            _ => {}
        }
    }

    /// The measurements; `None` if there was no leader.
    pub fn finish(mut self) -> Option<Timing> {
        for node in self.nodes.values() {
            if let Some((_, since)) = node.leads {
                self.leaderships += 1;
                self.led += between(since, node.last_ns).unwrap_or_default();
            }
        }
        let leadership_mean = self.led.checked_div(u32::try_from(self.leaderships).ok()?)?;
        Some(Timing {
            broadcasts: self.broadcasts.count(),
            broadcast_p50: self.broadcasts.percentile(50),
            broadcast_p99: self.broadcasts.percentile(99),
            leaderships: self.leaderships,
            leadership_mean,
        })
    }
}

fn between(since: i64, until: i64) -> Option<Duration> {
    let span = until.checked_sub(since)?;
    u64::try_from(span).ok().map(Duration::from_nanos)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::TraceItem;
    use crate::invariants::tests::testing::{Nodes, concatenated};

    /// n1 leads term 1 for 40 ms and restarts; n2 leads term 2 and has committed nothing.
    fn nodes() -> Nodes {
        let mut nodes = Nodes::new(2);
        nodes.start_all().leader(1, 1).append(1, 1, &[1]).append(1, 1, &[1]);
        nodes.commit(1, 1, 1, &[]).commit(1, 1, 2, &[]).restart(1).leader(2, 2).append(2, 2, &[2]);
        nodes
    }

    fn measure(t_ns: impl Fn(usize) -> i64) -> Option<Timing> {
        let mut meter = TimingMeter::default();
        for (at, item) in concatenated(&nodes()).into_iter().enumerate() {
            let TraceItem::Event(mut event) = item else { continue };
            event.head.t_ns = t_ns(at);
            meter.push(&event);
        }
        meter.finish()
    }

    #[test]
    fn a_batch_is_followed_from_its_append_to_its_commit() {
        let timing = measure(|at| at as i64 * 10_000_000).unwrap();
        assert_eq!((timing.broadcasts, timing.leaderships), (2, 2));
        // Each broadcast takes 20 ms, which is rounded up to a power of two of microseconds.
        assert_eq!(timing.broadcast_p50, Duration::from_micros(32_768));
        assert_eq!(timing.broadcast_p99, Duration::from_micros(32_768));
        // The leaderships last 40 ms and 10 ms.
        assert_eq!(timing.leadership_mean, Duration::from_millis(25));
    }

    #[test]
    fn backward_and_extreme_clocks_are_tolerated() {
        let timing = measure(|at| i64::MAX - (at as i64 * 5)).unwrap();
        assert_eq!((timing.broadcasts, timing.leadership_mean), (0, Duration::ZERO));
        assert!(measure(|at| if at % 2 == 0 { i64::MIN } else { i64::MAX }).is_some());
        assert_eq!(TimingMeter::default().finish(), None);
    }
}

//! The work budget of a lockstep run, which tells a storm from a busy system.
//!
//! Each directed link has an *allowance* of messages, which grows with virtual time and with the
//! clients' requests. Each node has one of wake-ups. Whatever exceeds an allowance draws on one
//! *reserve*, which absorbs bursts. A run that has used up the reserve is in a storm.
//!
//! Only counts and virtual time enter, so a replay ends at the same point. The copies that a fault
//! makes of a message do not count, because no node sent them.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::num::NonZeroU32;

use cluster::manifest::{Flow, Storm, Traffic};
use protocol::NodeId;

use crate::coordinator::event::Nanos;

const RESERVE: u64 = 100_000;
/// Per link and virtual second: twice the rate of a ping-pong at the network's latency. A token
/// ring or a chained BFT protocol may run that fast by design.
const MESSAGES_PER_SECOND: u64 = 2_000;
/// Per link and request. It grows with the cluster, as the relays of a reliable broadcast do.
const MESSAGES_PER_REQUEST: u64 = 50;
const MESSAGES_PER_REQUEST_AND_NODE: u64 = 10;
/// While faults last, each request since their onset may be retransmitted this often per second.
const RETRANSMISSIONS_PER_SECOND: u64 = 20;
/// Per node and virtual second, besides the allowance of a link: twice the rate of a 100 µs timer.
const WAKE_UPS_PER_SECOND: u64 = 20_000;
/// The unused allowance that is kept, besides that for retransmissions: enough for a catch-up. Without
/// a limit, a storm late in a long run would cost millions of messages.
const UNUSED_MAX: u64 = 20_000;
const UNUSED_MAX_PER_REQUEST: u64 = 10;
/// A run may be on its way to a storm once it has this fraction of the budget on one link.
const SUSPECT_DIVISOR: u64 = 10;
/// The most flows that a storm lists.
const FLOWS_MAX: usize = 4;
const SECOND: u128 = 1_000_000_000;

pub(super) struct Budget {
    nodes: Vec<NodeId>,
    /// `model.work_budget`.
    factor: u64,
    now: Nanos,
    requests: u64,
    /// The requests since no fault was active, and the integral of that number over time.
    backlog: u64,
    backlog_ns: u128,
    /// By sender and receiver. All clients and services are one receiver, which follows the nodes.
    messages: Vec<Vec<Account>>,
    /// By node.
    wake_ups: Vec<Account>,
    /// The draws on the reserve by traffic, sender and receiver, and their sum.
    excess: BTreeMap<(Traffic, NodeId, NodeId), u64>,
    drawn: u64,
}

/// What a link or a node may do.
#[derive(Clone, Copy)]
struct Allowance {
    /// Since the start of the run.
    total: u64,
    unused_max: u64,
}

#[derive(Clone, Copy, Default)]
struct Account {
    count: u64,
    /// The allowance that was used, or has expired.
    spent: u64,
}

impl Account {
    fn left(self, allowance: Allowance) -> u64 {
        allowance.total.saturating_sub(self.spent).min(allowance.unused_max)
    }

    /// Returns the part of `count` that exceeds the allowance.
    fn spend(&mut self, count: u64, allowance: Allowance) -> u64 {
        let left = self.left(allowance);
        self.count += count;
        self.spent = allowance.total - left.saturating_sub(count);
        count.saturating_sub(left)
    }
}

impl Budget {
    pub fn new(nodes: &[NodeId], factor: Option<NonZeroU32>) -> Budget {
        Budget {
            nodes: nodes.to_vec(),
            factor: factor.map_or(1, |it| it.get().into()),
            now: 0,
            requests: 0,
            backlog: 0,
            backlog_ns: 0,
            messages: vec![vec![Account::default(); nodes.len() + 1]; nodes.len()],
            wake_ups: vec![Account::default(); nodes.len()],
            excess: BTreeMap::new(),
            drawn: 0,
        }
    }

    pub fn advance(&mut self, now: Nanos, has_active_fault: bool) {
        self.backlog_ns += u128::from(self.backlog) * u128::from(now.saturating_sub(self.now));
        self.now = self.now.max(now);
        if !has_active_fault {
            self.backlog = 0;
        }
    }

    pub fn add_requests(&mut self, count: u64) {
        self.requests += count;
        self.backlog += count;
    }

    /// Counts messages, if a node sent them. `traffic` is called only if they exceed the allowance.
    pub fn send(
        &mut self,
        from: &NodeId,
        to: &NodeId,
        count: u64,
        traffic: impl FnOnce() -> Traffic,
    ) {
        let Some((sender, receiver)) = self.link(from, to) else { return };
        let allowance = self.allowance();
        let excess = self.messages[sender][receiver].spend(count, allowance);
        if excess > 0 {
            self.draw(from, to, excess, traffic());
        }
    }

    /// Whether that many further messages on a link would exceed its allowance.
    pub fn would_exceed(&self, from: &NodeId, to: &NodeId, count: u64) -> bool {
        let Some((sender, receiver)) = self.link(from, to) else { return false };
        count > self.messages[sender][receiver].left(self.allowance())
    }

    pub fn wake(&mut self, at: usize) {
        let allowance = self.wake_up_allowance();
        if self.wake_ups[at].spend(1, allowance) > 0 {
            let node = self.nodes[at].clone();
            self.draw(&node, &node, 1, Traffic::WakeUps);
        }
    }

    /// Charges work to the reserve, whatever is left of its allowance.
    pub fn draw(&mut self, from: &NodeId, to: &NodeId, count: u64, traffic: Traffic) {
        *self.excess.entry((traffic, from.clone(), to.clone())).or_default() += count;
        self.drawn += count;
    }

    /// The used part of the reserve.
    pub fn drawn(&self) -> u64 {
        self.drawn
    }

    /// Forgets a burst that has ended.
    pub fn refill(&mut self) {
        self.drawn = 0;
        self.excess.clear();
    }

    pub fn reserve(&self) -> u64 {
        RESERVE * self.factor
    }

    /// More messages than this from one node exceed the budget, however they are spread over its links.
    pub fn node_messages_max(&self) -> u64 {
        let links = self.nodes.len() as u64 + 1;
        self.allowance().unused_max.saturating_mul(links).saturating_add(self.reserve())
    }

    /// Whether a link is so busy that the run may end in a storm.
    pub fn suspects_storm(&self) -> bool {
        self.busiest_link()
            > self.allowance().total.saturating_add(self.reserve()) / SUSPECT_DIVISOR
    }

    /// The storm, if the reserve is used up.
    pub fn storm(&self) -> Option<Storm> {
        if self.drawn <= self.reserve() {
            return None;
        }

        // A request and its reply are about equally frequent, and a broadcast has several links.
        // Choosing among those by name, and not by count, gives the same kinds under every seed.
        let most = self.excess.values().copied().max()?;
        let major = self.excess.iter().filter(|(_, excess)| **excess * 5 >= most * 2);
        let mut flows = Vec::from_iter(major.take(FLOWS_MAX).map(|(key, &excess)| {
            let (traffic, from, to) = key.clone();
            Flow { traffic, from, to, excess, stack: Vec::new() }
        }));
        flows.sort_by_key(|it| Reverse(it.excess));
        Some(Storm { time: self.now, requests: self.requests, flows })
    }

    /// Logs the use of the budget, by which its margin is measured.
    pub fn log_use(&self) {
        tracing::debug!(
            busiest_link = self.busiest_link(),
            link_allowance = self.allowance().total,
            most_wake_ups = self.wake_ups.iter().map(|it| it.count).max(),
            wake_up_allowance = self.wake_up_allowance().total,
            reserve_used = self.drawn,
            "work budget"
        );
    }

    fn busiest_link(&self) -> u64 {
        self.messages.iter().flatten().map(|it| it.count).max().unwrap_or(0)
    }

    fn link(&self, from: &NodeId, to: &NodeId) -> Option<(usize, usize)> {
        let index = |id| self.nodes.iter().position(|it| it == id);
        Some((index(from)?, index(to).unwrap_or(self.nodes.len())))
    }

    /// The allowance of a link.
    fn allowance(&self) -> Allowance {
        let per_request =
            MESSAGES_PER_REQUEST + MESSAGES_PER_REQUEST_AND_NODE * self.nodes.len() as u64;
        let by_requests = u128::from(per_request) * u128::from(self.requests);
        let by_time = u128::from(MESSAGES_PER_SECOND) * u128::from(self.now) / SECOND;
        let by_faults = u128::from(RETRANSMISSIONS_PER_SECOND) * self.backlog_ns / SECOND;
        let unused_max = u128::from(UNUSED_MAX + UNUSED_MAX_PER_REQUEST * self.requests);
        Allowance {
            total: self.scaled(by_requests + by_time + by_faults),
            unused_max: self.scaled(unused_max + by_faults),
        }
    }

    fn wake_up_allowance(&self) -> Allowance {
        let by_time = u128::from(WAKE_UPS_PER_SECOND) * u128::from(self.now) / SECOND;
        let of_link = self.allowance();
        Allowance { total: of_link.total.saturating_add(self.scaled(by_time)), ..of_link }
    }

    fn scaled(&self, count: u128) -> u64 {
        u64::try_from(count * u128::from(self.factor)).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Nanos = 1_000_000;

    fn budget(factor: u32) -> Budget {
        Budget::new(&["n1", "n2", "n3"].map(NodeId::new), NonZeroU32::new(factor))
    }

    fn send(budget: &mut Budget, [from, to, kind]: [&str; 3], count: u64) {
        budget.send(&from.into(), &to.into(), count, || Traffic::of_kind(Some(kind)));
    }

    #[test]
    fn a_growing_ping_pong_is_a_storm_of_both_directions_and_of_nothing_else() {
        let mut budget = budget(1);
        let storm = (1..5_000).find_map(|ms| {
            budget.advance(ms * MS, false);
            send(&mut budget, ["n1", "n2", "append"], ms / 50);
            send(&mut budget, ["n2", "n1", "refusal"], ms / 50);
            send(&mut budget, ["n1", "n2", "heartbeat"], 1);
            budget.storm()
        });

        let flows = storm.unwrap().flows.into_iter();
        let mut kinds = Vec::from_iter(flows.map(|it| it.traffic));
        kinds.sort();
        assert_eq!(kinds, ["append", "refusal"].map(|it| Traffic::Typed(it.into())));
    }

    #[test]
    fn a_burst_is_no_storm_and_the_system_file_can_allow_a_larger_one() {
        for (factor, burst, is_storm) in
            [(1, RESERVE, false), (1, RESERVE + 1, true), (3, 3 * RESERVE, false)]
        {
            let mut budget = budget(factor);
            send(&mut budget, ["n1", "n2", "append"], burst);
            send(&mut budget, ["c1", "n1", "write"], 10 * RESERVE);
            assert_eq!(budget.storm().is_some(), is_storm, "{factor} {burst}");
        }
    }

    #[test]
    fn a_long_run_saves_enough_for_a_catch_up_and_not_for_a_storm() {
        let requests = 360_000;
        for (per_request, is_storm) in [(10, false), (11, true)] {
            let mut budget = budget(1);
            budget.advance(3_600_000 * MS, false);
            budget.add_requests(requests);
            send(&mut budget, ["n1", "n2", "append"], per_request * requests);
            assert_eq!(budget.storm().is_some(), is_storm);
        }
    }

    #[test]
    fn retransmissions_during_a_long_partition_are_no_storm_but_after_it_they_are() {
        let mut budget = budget(1);
        let mut retransmit = |ticks: std::ops::Range<u64>, is_partitioned| {
            for tick in ticks {
                budget.advance(tick * 100 * MS, is_partitioned);
                budget.add_requests(10);
                send(&mut budget, ["n1", "n2", "broadcast"], 10 * tick);
            }
            budget.storm()
        };
        assert_eq!(retransmit(0..3_000, true), None);
        assert!(retransmit(3_000..6_000, false).is_some());
    }

    #[test]
    fn a_fast_timer_is_no_storm_but_one_that_lets_no_time_pass_is() {
        let traffic = |period: Nanos| {
            let mut budget = budget(1);
            for step in 0..2 * RESERVE {
                budget.advance(step * period, false);
                budget.wake(0);
            }
            budget.storm().map(|it| it.flows[0].traffic.clone())
        };
        assert_eq!([100_000, 1_000].map(traffic), [None, Some(Traffic::WakeUps)]);
    }
}

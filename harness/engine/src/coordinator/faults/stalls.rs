//! Arms random stalls, and injects each one when a thread reaches its code location (its *site*).
//!
//! A stall holds one thread while the rest of its node runs, which exposes races whose window has
//! no syscall.
//!
//! A stall and its *rivals* (the events injected during it) are recorded with the trigger of the
//! stall's site. In a script made from the records, the rivals therefore stay inside the stall when
//! other faults are removed.

use std::time::Duration;

use cluster::nemesis::FaultKind;
use cluster::nemesis::kinds::stall::{self, Rival, Stalls, Trap};
use cluster::nemesis::schedule::moments::{Seen, SiteVisit};
use protocol::NodeId;
use results::Span;
use results::fault_log::SkipReason;
use results::script::{EventTrigger, ScriptedFault};
use tracer::SiteWatch;

use super::Faults;
use super::records::skip;
use crate::coordinator::event::{Action, Nanos, Note, nanos};
use crate::coordinator::faults::pending_fault::PendingFault;

/// A stall is not injected if less than this remains until the time limit.
const SHORTEST: Duration = Duration::from_millis(10);

/// The drawn stalls that wait for their time or their site.
#[derive(Default)]
pub(super) struct Traps {
    /// `None` if the run draws no stalls.
    stalls: Option<Stalls>,
    seed: u64,
    /// When the workload began.
    began: Nanos,
    waiting: Vec<Trap>,
    armed: Vec<Trap>,
    /// When the clients send a burst to a stalled node.
    pub(super) bursts: Vec<(Nanos, NodeId)>,
}

impl Traps {
    pub(super) fn new(stalls: Option<Stalls>, seed: u64) -> Traps {
        let mut traps = Traps { stalls, ..Traps::default() };
        traps.reseed(0, seed);
        traps
    }

    pub(super) fn begin(&mut self, now: Nanos) {
        self.began = now;
    }

    fn elapsed(&self, now: Nanos) -> Duration {
        Duration::from_nanos(now.saturating_sub(self.began))
    }

    pub(super) fn reseed(&mut self, now: Nanos, seed: u64) {
        let (after, Some(stalls)) = (self.elapsed(now), &self.stalls) else { return };
        let first = [stalls.at_new_site(seed, after), stalls.at_counted_site(seed, after)];
        (self.seed, self.waiting) = (seed, first.into_iter().flatten().collect());
        self.armed.clear();
    }

    pub(super) fn next_wakeup(&self) -> Option<Nanos> {
        let times = self.waiting.iter().map(|it| it.at).chain(self.armed.iter().map(|it| it.until));
        let times = times.map(|at| self.began.saturating_add(nanos(at)));
        times.chain(self.bursts.iter().map(|it| it.0)).min()
    }
}

impl Faults {
    /// Makes the run `unknown`, if a scripted fault waited for a site that was never reached.
    pub(super) fn unreached(&self, kind: &FaultKind, site: Option<&str>) -> Option<Action> {
        let why = format!("no thread reached `{}` while fault {} waited", site?, kind.name);
        (!self.plan.optional_sites).then_some(Action::Note(Note::Unfired(why)))
    }

    /// The watches of the drawn stalls and of the armed triggers.
    pub fn watches(&self, nodes: &[NodeId]) -> impl Iterator<Item = SiteWatch> {
        let drawn = self.traps.armed.iter().map(|it| it.watch.clone());
        drawn.chain(self.conditions().filter_map(|it| it.watch(nodes)))
    }

    /// Arms the stalls whose time has come, and skips those whose site was not reached.
    pub(super) fn advance_traps(&mut self, now: Nanos, out: &mut Vec<Action>) {
        let elapsed = self.traps.elapsed(now);
        let Traps { stalls: Some(stalls), seed, waiting, armed, .. } = &mut self.traps else {
            return;
        };
        while let Some(at) = waiting.iter().position(|it| it.at <= elapsed) {
            let trap = waiting.remove(at);
            if let SiteWatch::Counted { .. } = trap.watch {
                waiting.extend(stalls.at_counted_site(*seed, trap.at));
            }
            armed.push(Trap { at: elapsed, ..trap });
        }
        for _ in 0..armed.extract_if(.., |it| it.until <= elapsed).count() {
            self.skip_stall(now, stall::UNREACHED, out);
        }
    }

    /// Stops drawing stalls. If any stall was armed, records a single skipped fault.
    pub fn close_traps(&mut self, now: Nanos, why: &str, out: &mut Vec<Action>) {
        if !std::mem::take(&mut self.traps).armed.is_empty() {
            self.skip_stall(now, why, out);
        }
    }

    fn skip_stall(&mut self, now: Nanos, why: &str, out: &mut Vec<Action>) {
        let mut fault = PendingFault::unscripted(ScriptedFault::default(), stall::KIND);
        (fault.id, fault.targets) = (self.queue.take_id(), Vec::new());
        out.push(skip(fault, now, SkipReason::Other(why.to_owned())));
    }

    /// Schedules a stall and its rivals, if a drawn stall waits for this visit.
    pub(super) fn on_trap_hit(&mut self, now: Nanos, visit: &SiteVisit) {
        let elapsed = self.traps.elapsed(now);
        let Traps { stalls: Some(stalls), seed, waiting, armed, .. } = &mut self.traps else {
            return;
        };
        let Some(at) = armed.iter().position(|it| it.watch == visit.watch) else { return };
        let trap = armed.remove(at);
        let (lasts, params, rivals) = stalls.episode(trap.seed);
        let is_new = matches!(trap.watch, SiteWatch::New { .. });
        // Leave a gap before the next stall at a new site. Otherwise successive stalls would follow
        // one thread along a rare code path, and keep its node down.
        waiting.extend(stalls.at_new_site(*seed, elapsed + lasts * 2).filter(|_| is_new));
        if elapsed + SHORTEST > stalls.pace.length {
            return;
        }
        // A new site was never hit before on this node, so the recorded trigger can be armed from
        // the start of the workload.
        let armed_ns = if is_new { 0 } else { nanos(trap.at) };
        let mut add = |kind: &'static FaultKind, after: Duration, is_aimed: bool, params| {
            let when = EventTrigger {
                site: Some(visit.site.clone()),
                node: Some(visit.node.clone()),
                after: Some(Span(after)).filter(|it| !it.0.is_zero()),
                ..EventTrigger::default()
            };
            let lasts = Some(Span(lasts.saturating_sub(after)));
            let script = ScriptedFault { lasts, params, ..ScriptedFault::default() };
            let mut fault = PendingFault::unscripted(script, kind);
            fault.cause = Seen::Site(visit).fired(when, armed_ns, 0);
            fault.resolve_targets(&Seen::Site(visit));
            fault.actor = is_aimed.then(|| visit.node.clone());
            self.queue.add(now.saturating_add(nanos(after)), fault);
        };
        add(stall::KIND, Duration::ZERO, true, params);
        for Rival { kind, after, is_aimed } in rivals {
            add(kind, after, is_aimed, Default::default());
        }
    }

    /// The nodes to which the clients must send a burst now.
    pub fn take_bursts(&mut self, now: Nanos) -> Vec<NodeId> {
        self.traps.bursts.extract_if(.., |it| it.0 <= now).map(|it| it.1).collect()
    }
}

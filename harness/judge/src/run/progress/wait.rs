//! Decides whether a lack of progress proves anything about the system.
//!
//! No finite wait proves that a system is stuck, and a correct one also stalls on an overloaded host.
//! So a liveness violation needs a wait of many election timeouts, on a host whose probes were on
//! time, with no other known reason for the outage. Otherwise the verdict is `unknown`.

use std::time::Duration;

use cluster::host::suspensions;
use cluster::manifest::Manifest;
use results::manifest::{Recovery, RunOutcome};
use results::scenario::Mode;

/// With a higher percentage of late probes, the host was too busy to prove a lack of progress.
pub(super) const LATE_PERCENT_MAX: u64 = 5;
/// If the harness was suspended for longer after the last heal, its final observations may be
/// incomplete.
const SUSPENSION_MAX_NS: u64 = 1_000_000_000;

/// The fewest probes that show whether the host was responsive.
const PROBES_MIN: u64 = 20;

/// A lack of progress is a violation only if the wait was at least this many election timeouts
/// long.
pub const ELECTIONS_MIN: u32 = 20;

/// The wait must also span this many operation timeouts, because requests from before the heal may
/// block clients for that long.
pub const OP_TIMEOUTS_MIN: u32 = 2;

/// A wait that outlasted the recovery, with all probes of the host since the last heal.
pub(super) fn later_wait(manifest: &Manifest, recovery: &Recovery, waited_ns: u64) -> Recovery {
    let mut wait = Recovery { waited_ns, ..recovery.clone() };
    if let Some(all) = manifest.internal.silences.as_ref().filter(|it| it.probes > 0) {
        (wait.probes, wait.late_probes) = (all.probes, all.late_probes);
    }
    wait
}

/// Whether the run completed its recovery phase on a responsive host.
pub fn is_settled(manifest: &Manifest) -> bool {
    let is_virtual = manifest.scenario.mode == Mode::Lockstep;
    let was_overloaded = !is_virtual && manifest.recovery.as_ref().is_some_and(has_late_probes);
    let was_suspended = suspensions::of(manifest).healed_ns > SUSPENSION_MAX_NS;
    manifest.outcome == RunOutcome::Completed && !was_overloaded && !was_suspended
}

/// Whether the host, the test's own faults or a declaration explain a lack of progress at the end.
pub fn is_outage_excused(manifest: &Manifest) -> bool {
    let has_no_majority =
        manifest.internal.needs_majority && manifest.internal.majority_lost_at.is_some();
    !is_settled(manifest) || has_no_majority || manifest.byzantine_leader.is_some()
}

fn has_late_probes(recovery: &Recovery) -> bool {
    recovery.late_probes.saturating_mul(100) > recovery.probes.saturating_mul(LATE_PERCENT_MAX)
}

/// The reason, if any, why a lack of progress may not be the system's fault.
pub(super) fn why_undecided(manifest: &Manifest, recovery: &Recovery) -> Option<String> {
    if let Some(exit) = manifest.exits.iter().find(|exit| exit.excuse.is_some()) {
        return Some(format!("node {} was down because of the harness or the host", exit.node));
    }
    if manifest.internal.unclear_outputs.iter().any(|it| it.while_calm > 0) {
        return Some("some reads could not be understood: see node-contract".into());
    }
    let lost_at = manifest.internal.majority_lost_at.filter(|_| manifest.internal.needs_majority);
    if lost_at.is_some_and(|at| manifest.hung_before(at).next().is_none()) {
        return Some("the requested faults left no majority, which the system needs (`model.needs_majority`)".into());
    }
    if let Some(breach) = manifest.breaches.first() {
        return Some(format!(
            "replies of node {} could not be parsed: see node-contract",
            breach.node
        ));
    }
    if let Some(leader) = manifest.byzantine_leader.clone() {
        return Some(format!(
            "correct nodes leave clients to the leader {leader}, which is Byzantine, and whose \
             replies clients do not trust"
        ));
    }

    let scenario = &manifest.scenario;
    let timeout = Duration::from_millis(manifest.election_timeout_ms_max());
    let least = timeout
        .saturating_mul(ELECTIONS_MIN)
        .max(scenario.op_timeout.0.saturating_mul(OP_TIMEOUTS_MIN));
    if Duration::from_nanos(recovery.waited_ns) < least {
        return Some(format!(
            "a wait of less than {:.1} s ({ELECTIONS_MIN} election timeouts, {OP_TIMEOUTS_MIN} \
             operation timeouts) is inconclusive",
            least.as_secs_f64()
        ));
    }

    let suspended_ns = suspensions::of(manifest).healed_ns;
    if suspended_ns.saturating_mul(100) > recovery.waited_ns.saturating_mul(LATE_PERCENT_MAX) {
        let suspended_s = suspended_ns as f64 / 1e9;
        return Some(format!("the harness or the machine was suspended for {suspended_s:.1} s"));
    }

    // Virtual time does not depend on the machine's speed.
    let is_virtual = scenario.mode == Mode::Lockstep;
    if !is_virtual && (recovery.probes < PROBES_MIN || has_late_probes(recovery)) {
        return Some(format!(
            "the machine may have been too busy ({} of {} probes were late; at least \
             {PROBES_MIN} probes are needed)",
            recovery.late_probes, recovery.probes
        ));
    }
    None
}

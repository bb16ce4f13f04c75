//! Chooses the heuristics that suit a kind of system, and the settings that its seeds may draw.
//!
//! The default faults suit election timeouts of some 100 ms, but many products suspect a peer only
//! after 5 to 30 s. Which of the two a server does is often unknown, so its seeds try both.

use std::time::Duration;

use cluster::nemesis::schedule::final_faults::REREAD_KIND;
use cluster::nemesis::schedule::heuristics::Heuristic;
use cluster::system::{Backend, System};
use results::scenario::Mode;
use results::{PartialSettings, Settings};

use super::availability::has_quiet_times;

/// A run of this length holds long faults without an extension.
pub(super) const ROOMY: Duration = Duration::from_mins(1);

/// Adds the heuristics that suit the system and the open settings. `given` holds the settings of
/// the user and the system file.
pub fn add_heuristics(system: &System, given: &PartialSettings, run: &mut Settings) {
    // A scenario with a seed or a script describes one particular run.
    let is_random =
        given.seed.is_none() && run.fault.is_empty() && run.op.is_empty() && run.branch.is_empty();
    let has_own_schedule = has_quiet_times(run, system) || run.upgrade_to.is_some();
    if !is_random
        || has_own_schedule
        || !cluster::nemesis::are_requested(run)
        || given.fault_interval.is_some()
    {
        return;
    }

    let is_open = given.fault_duration.is_none();
    let is_maelstrom =
        system.backend(run.mode) == Backend::TracedStdio && system.is_opaque_maelstrom();
    let mut added = Vec::from_iter((!is_maelstrom).then_some(Heuristic::DrawnStart));
    if is_maelstrom {
        added.extend(is_open.then_some(Heuristic::LongOutage));
        let has_registers = workloads::catalogue::named(&run.workload)
            .is_some_and(|it| it.description.model == "cas-register");
        let may_partition = cluster::nemesis::select(&run.faults)
            .is_ok_and(|all| all.iter().any(|it| it.name == REREAD_KIND));
        if has_registers && may_partition && run.nodes > 2 && given.time_limit.is_none() {
            run.time_limit.0 += run.time_limit.0 / 2;
            added.push(Heuristic::Reread);
        }
    } else if system.is_opaque_product() {
        added.push(Heuristic::Recover);
        let nodes = system.nodes(run.nodes);
        let has_peers = nodes.len() - system.spared(&nodes) > 1;
        let has_time = given.time_limit.is_none_or(|it| it.0 >= ROOMY);
        if system.timing.is_none() && is_open && has_peers && has_time {
            added.push(Heuristic::LongFaults);
            added.extend(given.rate.is_none().then_some(Heuristic::LightLoad));
            added.extend(given.recovery_limit.is_none().then_some(Heuristic::LongRecovery));
            added.extend(given.faults.is_none().then_some(Heuristic::PlainFaults));
        }
    } else if run.mode == Mode::Lockstep && given.rate.is_none() {
        added.push(Heuristic::DrawnLoad);
    }

    let has_disks = system.backend(run.mode).is_traced();
    let is_listed = run.heuristics().iter().any(|it| it == Heuristic::SlowSyncs.name());
    if has_disks && system.promises.may_survive_power_loss() && !is_listed {
        added.push(Heuristic::SlowSyncs);
    }

    // The user's changes come last, so they can switch these off.
    let names = run.heuristics.get_or_insert_default();
    added.retain(|it| {
        !matches!(it, Heuristic::DrawnStart | Heuristic::DrawnLoad)
            || !names.iter().any(|name| name == it.name())
    });
    names.splice(..0, added.iter().map(|it| it.name().to_owned()));
}

//! Varies the start, the load and the length of faults from seed to seed.
//!
//! The default faults suit election timeouts of some 100 ms, but many products suspect a peer only
//! after 5 to 30 s. When a scenario is resolved, markers in its list of heuristics record which
//! settings were left unset. Each seed then chooses those at random, and its run records the
//! result.

use std::time::Duration;

use cluster::nemesis::FaultKind;
use cluster::nemesis::schedule::final_faults::REREAD_KIND;
use cluster::nemesis::schedule::heuristics::{Heuristic, Heuristics};
use cluster::system::{Backend, System};
use results::scenario::Mode;
use results::{PartialSettings, Settings, Span};
use workloads::random::Stream;

use super::availability::has_quiet_times;

/// The share of seeds with long faults.
const LONG_SHARE: f64 = 0.5;
/// The mean durations of long faults in seconds. A fault lasts up to 1.75 times the mean. Real time
/// omits the last one.
const MEANS: [u64; 3] = [8, 20, 50];
/// A run of this length holds long faults without an extension.
const ROOMY: Duration = Duration::from_mins(1);
/// After a long fault, a node may need a state transfer.
const RECOVERY_LIMIT: Duration = Duration::from_mins(2);
/// The faults that a failure detector notices, and that leave some nodes running.
const PLAIN_KINDS: [&str; 5] =
    ["partition-one", "partition-minority", "partition-halves", "kill-one", "pause-one"];

/// Each marker, the heuristic that may replace it, and the share of such seeds. One draw decides
/// all rows of a marker, so an early start implies an opening fault.
const VARIATIONS: [(Heuristic, Heuristic, f64); 3] = [
    (Heuristic::DrawnStart, Heuristic::OpeningFault, 0.3),
    (Heuristic::DrawnStart, Heuristic::EarlyStart, 0.15),
    (Heuristic::DrawnLoad, Heuristic::Trickle, 0.2),
];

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
        !VARIATIONS.iter().any(|row| row.0 == *it) || !names.iter().any(|name| name == it.name())
    });
    names.splice(..0, added.iter().map(|it| it.name().to_owned()));
}

/// The settings of this seed, if its start or its load is to be drawn.
pub fn vary(scenario: &Settings, heuristics: Heuristics, seed: u64) -> Option<Settings> {
    let is_marker = |name: &String| VARIATIONS.iter().any(|it| it.0.name() == name);
    scenario.heuristics().iter().find(|name| is_marker(name))?;

    let is_random =
        scenario.episode.is_none() && scenario.fault.is_empty() && scenario.op.is_empty();
    let drawn = VARIATIONS.iter().filter(|(marker, _, share)| {
        is_random
            && heuristics.has(*marker)
            && Stream::new(seed, marker.name()).at(0).chance(*share)
    });
    let kept = scenario.heuristics().iter().filter(|name| !is_marker(name)).cloned();
    let names = Vec::from_iter(drawn.map(|it| it.1.name().to_owned()).chain(kept));
    Some(Settings { heuristics: Some(names).filter(|it| !it.is_empty()), ..scenario.clone() })
}

/// The settings of this seed, if the heuristic `long-faults` leaves some to be drawn.
pub fn draw(scenario: &Settings, heuristics: Heuristics, seed: u64) -> Option<Settings> {
    use Heuristic::{LightLoad, LongFaults, LongRecovery, PlainFaults};
    scenario.heuristics().iter().find(|it| *it == LongFaults.name())?;
    let (mut run, mut draw) = (scenario.clone(), Stream::new(seed, "long-faults").at(0));
    let is_long = draw.chance(LONG_SHARE) && heuristics.has(LongFaults);
    let mut settled = vec![LongFaults, LightLoad, LongRecovery];
    settled.extend((!is_long).then_some(PlainFaults));
    run.heuristics
        .get_or_insert_default()
        .retain(|name| settled.iter().all(|it| it.name() != name));
    if !is_long {
        return Some(run);
    }
    let means = if run.mode == Mode::Lockstep { &MEANS[..] } else { &MEANS[..2] };
    let mean = Duration::from_secs(*draw.pick(means)?);
    if run.time_limit.0 < ROOMY {
        run.time_limit = Span(mean * 5 / 2 + Duration::from_secs(10));
    }
    run.fault_duration = Span(mean.min(Duration::from_secs(run.time_limit.0.as_secs() * 2 / 5)));
    run.fault_interval = Span(run.fault_duration.0 / 4);
    if heuristics.has(LightLoad) {
        run.rate = cluster::system::spread_rate(run.rate, scenario.time_limit, run.time_limit);
    }
    if heuristics.has(LongRecovery) {
        allow_state_transfer(&mut run);
    }
    Some(run)
}

/// Applies the heuristic `long-recovery`.
pub fn allow_state_transfer(run: &mut Settings) {
    run.recovery_limit = Span(RECOVERY_LIMIT.max(run.recovery_limit.0));
}

/// Applies the heuristic `plain-faults`.
pub fn keep_plain(kinds: &mut Vec<&'static FaultKind>) {
    let is_plain = |it: &&FaultKind| PLAIN_KINDS.contains(&it.name);
    if kinds.iter().any(is_plain) {
        kinds.retain(is_plain);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The settings of the seeds 0 to 39, for two nodes without `timing`.
    fn drawn(system_keys: &str, keys: &str) -> Vec<Settings> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.toml");
        let model = "model = { family = 'none', durable = true, retry_safe = false, peer_delivery = 'fifo' }";
        let text = format!(
            "name = 'x'\ncommand = ['x']\nports.client = 1\ncommands.during = ['x']\n{model}\n{system_keys}"
        );
        std::fs::write(&path, text).unwrap();
        let text = format!("system = {path:?}\nmode = 'lockstep'\nnodes = 2\n{keys}");
        let scenario = crate::run::resolve(toml::from_str(&text).unwrap()).unwrap();
        let of_seed = |scenario: &Settings, seed| {
            draw(scenario, Heuristics::parse(scenario.heuristics()).unwrap(), seed)
        };
        let settle = |seed| {
            let run = of_seed(&scenario, seed).unwrap_or(scenario.clone());
            assert_eq!(of_seed(&run, seed), None, "a replay must not draw again");
            run
        };
        (0..40).map(settle).collect()
    }

    #[test]
    fn some_seeds_get_long_faults_with_the_same_number_of_operations() {
        let all = drawn("", "");
        let seconds = std::collections::BTreeSet::from_iter(
            all.iter().map(|it| it.fault_duration.0.as_secs()),
        );
        assert_eq!(Vec::from_iter(seconds), [0, 8, 20, 50]);
        for run in all {
            let operations = run.rate.unwrap() * run.time_limit.0.as_secs_f64();
            assert!((75.0..150.0).contains(&operations), "{operations}");
        }
    }

    #[test]
    fn explicit_settings_are_kept() {
        for keys in [
            "fault_duration = '800ms'",
            "fault_interval = '1s'",
            "time_limit = '20s'",
            "seed = 1",
            "heuristics = ['no-long-faults']",
        ] {
            assert!(
                drawn("", keys).iter().all(|it| it.fault_duration.0.as_millis() == 800),
                "{keys}"
            );
        }
        let all = drawn("defaults.rate = 7", "time_limit = '1m'");
        assert!(all.iter().all(|it| it.rate == Some(7.0) && it.time_limit.0 == ROOMY));
        assert!(all.iter().any(|it| it.fault_duration.0.as_secs() == 24));
        assert!(
            drawn("", "recovery_limit = '30s'")
                .iter()
                .all(|it| it.recovery_limit.0.as_secs() == 30)
        );
        assert!(drawn("", "rate = 7").iter().all(|it| it.rate == Some(7.0)));
    }

    #[test]
    fn declared_timing_sets_the_lengths_of_every_seed() {
        let timing = "timing = { election_timeout_ms_min = 5000, election_timeout_ms_max = 10000 }";
        assert!(drawn(timing, "").iter().all(|it| it.fault_duration.0.as_secs() == 20));
    }

    #[test]
    fn a_maelstrom_node_draws_no_opening_fault() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.toml");
        let system = "name = 'x'\ncommand = ['x']\nmodes = ['stdio']\nmaelstrom = true\n\
            model = { family = 'none', durable = false, retry_safe = false, peer_delivery = 'lossy' }";
        std::fs::write(&path, system).unwrap();

        let text =
            format!("system = {path:?}\nmode = 'lockstep'\nnodes = 2\nworkload = 'unique-ids'");
        let scenario = crate::run::resolve(toml::from_str(&text).unwrap()).unwrap();
        assert_eq!(scenario.heuristics().join(","), "long-outage");
    }
}

//! Draws a seed's *profile*: the number of nodes, the start, the timing and kinds of faults, the rate
//! and the length of its run.
//!
//! Different bugs need different settings, so one fixed choice would miss some. [`suggest`] and a
//! search say which of them are [`Open`]. [`draw`] chooses those, and the run records the result.

use std::time::Duration;

use cluster::nemesis::schedule::final_faults::REREAD_KIND;
use cluster::nemesis::{self, FaultKind};
use cluster::system::{self, Backend, System};
use results::scenario::Mode;
use results::scenario::heuristics::{Change, Changes, Drawn, Heuristic, Heuristics, Open};
use results::{PartialSettings, Settings, Span};
use workloads::random::{Draw, Stream};

use super::Prepared;
use super::availability::has_quiet_times;

/// The position of each setting in the random stream. Another number changes what each seed does.
const SIZE_DRAW: u64 = 26;
const PACE_DRAW: u64 = 27;
const RATE_DRAW: u64 = 28;
const LENGTH_DRAW: u64 = 29;
const FAULTS_DRAW: u64 = 30;

/// The shares of seeds with a fault before the first election, with a workload that begins before
/// it too, and with mostly idle clients.
const OPENING_FAULT_SHARE: f64 = 0.3;
const EARLY_START_SHARE: f64 = 0.15;
const TRICKLE_SHARE: f64 = 0.2;

/// A run of this length holds long faults without an extension.
const ROOMY: Duration = Duration::from_mins(1);
/// The share of seeds with long faults.
const LONG_SHARE: f64 = 0.5;
/// The mean durations of long faults in seconds. A fault lasts up to 1.75 times the mean. Real time
/// omits the last one.
const LONG_MEANS: [u64; 3] = [8, 20, 50];
/// After a long fault, a node may need a state transfer.
const LONG_RECOVERY: Duration = Duration::from_mins(2);
/// The faults that a failure detector notices, and that leave some nodes running.
const PLAIN_KINDS: [&str; 5] =
    ["partition-one", "partition-minority", "partition-halves", "kill-one", "pause-one"];

/// The factors of the default settings, in eighths.
const INTERVALS: [u32; 6] = [1, 2, 4, 8, 8, 16];
const DURATIONS: [u32; 4] = [2, 4, 8, 8];
const RATES: [u32; 5] = [2, 2, 4, 8, 16];
const LENGTHS: [u32; 3] = [3, 4, 8];
/// Episodes end the workload themselves, so the time limit is only a bound.
const EPISODES_LENGTH_FACTOR: u32 = 4;
/// A run invokes at least this multiple of `min_ok` operations, and has time for this many faults.
const MIN_OK_MARGIN: f64 = 8.0;
const FAULTS_MIN: u32 = 3;
/// The shares of runs that get these heuristics.
const TACTICS: [(&[Heuristic], f64); 2] =
    [(&[Heuristic::Recover], 0.4), (&[Heuristic::Aim, Heuristic::FollowUps], 0.3)];
const NARROW_SHARE: f64 = 0.4;
/// A narrow run has one of these groups, and with this probability one other fault or group.
const MAIN_GROUPS: [&str; 6] = ["kill", "kill", "partition", "transfer", "pause", "membership"];
const SECOND_SHARE: f64 = 0.6;
/// The groups that affect a cluster of one node.
const LOCAL_GROUPS: [&str; 7] = ["kill", "pause", "restart", "disk", "stall", "process", "action"];

/// The groups that make a node load its state, from its disk or from a peer.
const RECOVERY_GROUPS: [&str; 3] = ["kill", "restart", "action"];

/// A scenario file under these flags. The seed does not draw a setting that a flag fixes.
pub fn overlaid(mut file: PartialSettings, flags: PartialSettings) -> PartialSettings {
    let fixed = Open::fixed_by(&flags.keys());
    if let Some(changes) = &mut file.heuristics {
        changes.close(fixed);
        if fixed.has(Drawn::Load) {
            changes.forget(Heuristic::Trickle);
        }
    }
    file.overlaid_by(flags)
}

/// Whether a scenario prescribes faults or operations, which a search must then leave alone.
pub fn is_scripted(scenario: &Settings) -> bool {
    !scenario.fault.is_empty()
        || !scenario.op.is_empty()
        || !scenario.branch.is_empty()
        || scenario.episode.is_some()
        || scenario.situation.is_some()
        || scenario.case.is_some()
        || scenario.upgrade_to.is_some()
}

/// Whether these keys of the user fix the number of nodes. A workload may name particular ones.
pub(super) fn fixes_size(given: &[&str]) -> bool {
    Open::fixed_by(given).has(Drawn::Size) || given.contains(&"workload")
}

/// Suggests the heuristics that suit the system, and the settings that its seeds may draw. `given`
/// holds the settings of the user and the system file.
pub(super) fn suggest(system: &System, given: &PartialSettings, run: &mut Settings) {
    // A scenario with a seed or a script describes one particular run.
    let is_random =
        given.seed.is_none() && run.fault.is_empty() && run.op.is_empty() && run.branch.is_empty();
    let has_own_schedule = has_quiet_times(run, system) || run.upgrade_to.is_some();
    if !is_random
        || has_own_schedule
        || !nemesis::are_requested(run)
        || given.fault_interval.is_some()
    {
        return;
    }

    let is_open = given.fault_duration.is_none();
    let is_maelstrom =
        system.backend(run.mode) == Backend::TracedStdio && system.is_opaque_maelstrom();
    run.suggest((!is_maelstrom).then_some(Drawn::Start));
    if is_maelstrom {
        run.suggest(is_open.then_some(Heuristic::LongOutage));
        let has_registers = workloads::catalogue::named(&run.workload)
            .is_some_and(|it| it.description.model == "cas-register");
        let may_partition = nemesis::select(&run.faults)
            .is_ok_and(|all| all.iter().any(|it| it.name == REREAD_KIND));
        if has_registers && may_partition && run.nodes > 2 && given.time_limit.is_none() {
            run.time_limit.0 += run.time_limit.0 / 2;
            run.suggest([Heuristic::Reread]);
        }
    } else if system.is_opaque_product() {
        run.suggest([Heuristic::Recover]);
        // The default faults suit election timeouts of some 100 ms, but many products suspect a peer
        // only after 5 to 30 s. Without `timing`, the seeds try both.
        let nodes = system.nodes(run.nodes);
        let has_peers = nodes.len() - system.spared(&nodes) > 1;
        let has_time = given.time_limit.is_none_or(|it| it.0 >= ROOMY);
        if system.timing.is_none() && is_open && has_peers && has_time {
            run.suggest([Drawn::LongFaults]);
            run.suggest(given.rate.is_none().then_some(Drawn::LightLoad));
            run.suggest(given.recovery_limit.is_none().then_some(Drawn::LongRecovery));
            let may_be_long = run.heuristics().open().has(Drawn::LongFaults);
            run.suggest((may_be_long && given.faults.is_none()).then_some(Heuristic::PlainFaults));
        }
    } else if run.mode == Mode::Lockstep && given.rate.is_none() {
        run.suggest([Drawn::Load]);
    }

    let has_disks = system.backend(run.mode).is_traced();
    let syncs = has_disks && system.promises.may_survive_power_loss();
    run.suggest(syncs.then_some(Heuristic::SlowSyncs));
}

/// The heuristics of a scenario. With faults, the backend `traced-stdio` also gets those of the
/// guided search.
pub(super) fn heuristics(scenario: &Settings, system: &System) -> Heuristics {
    let mut changes = scenario.heuristics();
    let has_faults = !scenario.fault.is_empty() || scenario.faults.iter().any(|it| it != "none");
    if has_faults && system.backend(scenario.mode) == Backend::TracedStdio {
        changes.suggest(Changes::from_iter([
            Heuristic::Aim,
            Heuristic::FollowUps,
            Heuristic::Lulls,
        ]));
    }
    changes.resolved()
}

impl Prepared {
    /// The heuristics of a search, with the settings that it may draw. `given` has the keys that
    /// the user set. Only the runs of an unmodified server vary in more than their size.
    pub(crate) fn open_profile(&self, given: &[&str], is_guided: bool) -> Changes {
        let system = &self.built.system;
        let files = [&system.defaults, &system.search_defaults].into_iter().flatten();
        let of_file = files.filter(|_| !self.is_built_in()).flat_map(|it| it.keys());
        let fixed = Open::fixed_by(&Vec::from_iter(of_file.chain(given.iter().copied())));

        let is_product = self.backend() == Backend::TracedLockstep && !is_guided;
        let open = Open::of(|drawn| match drawn {
            Drawn::Size => !system.sizes.is_empty() && !fixes_size(given),
            Drawn::Pace | Drawn::Rate | Drawn::Length | Drawn::Faults => {
                is_product && !fixed.has(drawn)
            }
            _ => false,
        });

        let tactics = [Heuristic::CalmActions, Heuristic::BackOff].map(Change::from);
        open.iter().map(Change::from).chain(tactics.into_iter().filter(|_| is_product)).collect()
    }

    pub(super) fn is_built_in(&self) -> bool {
        system::built_in_names().contains(&system::without_version(&self.scenario.system))
    }
}

/// The settings of this seed, if the scenario leaves any open. `sizes` are those of the system file.
pub(super) fn draw(scenario: &Settings, sizes: &[u32], seed: u64) -> Option<Settings> {
    let mut run = scenario.clone();
    let open = run.take_open();
    if open.is_empty() {
        return None;
    }

    let mut added = Vec::new();
    let has_long_faults = open.has(Drawn::LongFaults) && lengthen_faults(&mut run, open, seed);
    let wants_plain = scenario.heuristics().resolved().has(Heuristic::PlainFaults);
    added.extend((has_long_faults && wants_plain).then_some(Heuristic::PlainFaults));

    if run.episode.is_none() && run.fault.is_empty() && run.op.is_empty() {
        // One draw decides on both kinds of start, so an early start implies an opening fault.
        let chance = |of: Drawn, share| Stream::new(seed, of.name()).at(0).chance(share);
        let starts = |share| open.has(Drawn::Start) && chance(Drawn::Start, share);
        added.extend(starts(OPENING_FAULT_SHARE).then_some(Heuristic::OpeningFault));
        added.extend(starts(EARLY_START_SHARE).then_some(Heuristic::EarlyStart));
        let trickles = open.has(Drawn::Load) && chance(Drawn::Load, TRICKLE_SHARE);
        added.extend(trickles.then_some(Heuristic::Trickle));
    }

    if run.mode == Mode::Lockstep {
        let stream = Stream::new(seed, "profile");
        if open.has(Drawn::Size) {
            // The faults that a user has selected may need peers.
            let fits = |size: &&u32| **size > 2 || nemesis::are_all(&run.faults);
            let sizes = Vec::from_iter(sizes.iter().filter(fits));
            run.nodes = stream.at(SIZE_DRAW).pick(&sizes).map_or(run.nodes, |it| **it);
        }

        if run.episode.is_some() && open.has(Drawn::Length) {
            run.time_limit.0 = run.time_limit.0.saturating_mul(EPISODES_LENGTH_FACTOR);
        } else if run.episode.is_none() && !has_long_faults {
            added.extend(scale(&mut run, open, &stream));
        }
        let is_local =
            run.nodes == 1 && (open.has(Drawn::Size) || added.contains(&Heuristic::NarrowFaults));
        added.extend(is_local.then_some(Heuristic::LocalFaults));
    }

    run.suggest(added);
    run.heuristics.take_if(|it| it.is_empty());
    Some(run)
}

/// Gives some seeds long faults, and returns whether this is one.
fn lengthen_faults(run: &mut Settings, open: Open, seed: u64) -> bool {
    let mut draw = Stream::new(seed, "long-faults").at(0);
    if !draw.chance(LONG_SHARE) {
        return false;
    }

    let means = if run.mode == Mode::Lockstep { &LONG_MEANS[..] } else { &LONG_MEANS[..2] };
    let mean = Duration::from_secs(*draw.pick(means).expect("there are means"));
    let usual_length = run.time_limit;
    if run.time_limit.0 < ROOMY {
        run.time_limit = Span(mean * 5 / 2 + Duration::from_secs(10));
    }
    run.fault_duration = Span(mean.min(Duration::from_secs(run.time_limit.0.as_secs() * 2 / 5)));
    run.fault_interval = Span(run.fault_duration.0 / 4);

    if open.has(Drawn::LightLoad) {
        run.rate = system::spread_rate(run.rate, usual_length, run.time_limit);
    }
    if open.has(Drawn::LongRecovery) {
        allow_state_transfer(run);
    }
    true
}

/// Applies the heuristic `long-recovery`.
pub(super) fn allow_state_transfer(run: &mut Settings) {
    run.recovery_limit = Span(LONG_RECOVERY.max(run.recovery_limit.0));
}

/// Scales the pace, the length and the rate, and returns the heuristics that the seed adds.
fn scale(run: &mut Settings, open: Open, stream: &Stream) -> Vec<Heuristic> {
    let eighths = |all: &[u32], draw: &mut Draw| draw.pick(all).copied().unwrap_or(8);
    let scaled =
        |span: Span, by| Span(Duration::from_millis((span.0 / 8 * by).as_millis().max(1) as u64));
    let mut added = Vec::new();

    if open.has(Drawn::Pace) {
        let draw = &mut stream.at(PACE_DRAW);
        run.fault_interval = scaled(run.fault_interval, eighths(&INTERVALS, draw));
        run.fault_duration = scaled(run.fault_duration, eighths(&DURATIONS, draw));
        added.extend(TACTICS.iter().filter(|it| draw.chance(it.1)).flat_map(|it| it.0));
        // Every fault stops a single node, so overlapping ones would leave it no time to serve.
        if run.nodes == 1 && run.fault_duration > run.fault_interval {
            run.fault_duration = run.fault_interval;
        }
    }

    if open.has(Drawn::Length) {
        let least = run.fault_interval.0.max(run.fault_duration.0).saturating_mul(FAULTS_MIN);
        let drawn = scaled(run.time_limit, eighths(&LENGTHS, &mut stream.at(LENGTH_DRAW)));
        run.time_limit = drawn.max(Span(least)).min(run.time_limit);
    }

    if let Some(rate) = run.rate.filter(|_| open.has(Drawn::Rate)) {
        let least = MIN_OK_MARGIN * run.min_ok as f64 / run.time_limit.0.as_secs_f64();
        let drawn = rate * f64::from(eighths(&RATES, &mut stream.at(RATE_DRAW))) / 8.0;
        run.rate = Some(drawn.max(least.ceil().min(rate * 2.0)));
    }

    let is_narrow = open.has(Drawn::Faults) && stream.at(FAULTS_DRAW).chance(NARROW_SHARE);
    added.extend(is_narrow.then_some(Heuristic::NarrowFaults));
    added
}

/// Applies the heuristic `plain-faults`.
pub fn keep_plain(kinds: &mut Vec<&'static FaultKind>) {
    let is_plain = |it: &&FaultKind| PLAIN_KINDS.contains(&it.name);
    if kinds.iter().any(is_plain) {
        kinds.retain(is_plain);
    }
}

/// Applies the heuristics `recoveries`, `local-faults` and `narrow-faults`.
pub fn narrow(kinds: &mut Vec<&'static FaultKind>, heuristics: Heuristics, seed: u64) {
    let recovers = |it: &&FaultKind| RECOVERY_GROUPS.contains(&it.group_name());
    if heuristics.has(Heuristic::Recoveries) && kinds.iter().any(recovers) {
        kinds.retain(recovers);
    }
    if heuristics.has(Heuristic::LocalFaults) {
        kinds.retain(|it| LOCAL_GROUPS.contains(&it.group_name()));
    }
    let mut draw = Stream::new(seed, "narrow-faults").at(0);
    let is_offered = |group: &&str| kinds.iter().any(|it| it.group_name() == *group);
    let groups = Vec::from_iter(MAIN_GROUPS.into_iter().filter(is_offered));
    let Some(main) = draw.pick(&groups).filter(|_| heuristics.has(Heuristic::NarrowFaults)) else {
        return;
    };
    // Each operator action counts as a group of its own.
    let actions = kinds.iter().filter(|it| it.group.is_none()).map(|it| it.name);
    let others = Vec::from_iter(actions.chain(groups.iter().copied()));
    let second = draw.pick(&others).filter(|_| draw.chance(SECOND_SHARE)).unwrap_or(main);
    kinds
        .retain(|it| [*main, *second].iter().any(|name| [it.group_name(), it.name].contains(name)));
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn drawn(open: Drawn, change: fn(&mut Settings)) -> Vec<Settings> {
        let mut run = Settings::of_mode(Mode::Lockstep);
        run.suggest([open]);
        change(&mut run);
        (0..200).map(|seed| draw(&run, &[1, 3, 5], seed).unwrap()).collect()
    }

    #[test]
    fn a_seed_draws_only_the_open_setting_which_is_then_closed() {
        let settings: [fn(&Settings) -> String; 5] = [
            |it| format!("{}", it.nodes),
            |it| format!("{:?}", (it.fault_interval, it.fault_duration)),
            |it| format!("{:?}", it.rate),
            |it| format!("{:?}", it.time_limit),
            |it| format!("{}", it.heuristics().resolved().has(Heuristic::NarrowFaults)),
        ];
        for (at, open) in
            [Drawn::Size, Drawn::Pace, Drawn::Rate, Drawn::Length, Drawn::Faults].iter().enumerate()
        {
            let runs = drawn(*open, |_| {});
            let varies = settings.map(|of| BTreeSet::from_iter(runs.iter().map(of)).len() > 1);
            assert_eq!(varies, std::array::from_fn(|it| it == at), "{open:?}");
            assert!(runs.iter().all(|it| it.heuristics().open().is_empty()));
        }
    }

    #[test]
    fn a_flag_fixes_a_setting_that_the_file_leaves_to_the_seed() {
        let heuristics = Some(Changes::from_iter([Drawn::Size, Drawn::Rate]));
        let file = PartialSettings { heuristics, ..PartialSettings::default() };
        let flags = PartialSettings { nodes: Some(3), ..PartialSettings::default() };
        assert_eq!(overlaid(file, flags).heuristics.unwrap(), Changes::from_iter([Drawn::Rate]));
    }

    #[test]
    fn one_node_gets_local_faults_and_is_not_drawn_with_selected_ones() {
        for run in drawn(Drawn::Size, |_| {}) {
            assert_eq!(
                run.nodes == 1,
                run.heuristics() == Changes::from_iter([Heuristic::LocalFaults])
            );
        }
        let runs = drawn(Drawn::Size, |it| it.faults = vec!["partition".into()]);
        assert_eq!(BTreeSet::from_iter(runs.iter().map(|it| it.nodes)), [3, 5].into());
    }

    #[test]
    fn a_narrow_run_keeps_one_or_two_groups() {
        let all = ["kill-one", "kill-all", "partition-one", "pause-one", "clock-jump"];
        let heuristics = Heuristics::from_iter([Heuristic::NarrowFaults]);
        let groups = |seed| {
            let mut kinds = Vec::from_iter(all.into_iter().filter_map(nemesis::by_name));
            narrow(&mut kinds, heuristics, seed);
            BTreeSet::from_iter(kinds.iter().map(|it| it.group_name())).len()
        };
        assert_eq!(BTreeSet::from_iter((0..50).map(groups)), [1, 2].into());
    }

    /// The settings of the seeds 0 to 39, for two nodes without `timing`.
    fn resolved(system_keys: &str, keys: &str) -> Vec<Settings> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("x.toml");
        let model = "model = { family = 'none', durable = true, retry_safe = false, peer_delivery = 'fifo' }";
        let text = format!(
            "name = 'x'\ncommand = ['x']\nports.client = 1\ncommands.during = ['x']\n{model}\n{system_keys}"
        );
        std::fs::write(&path, text).unwrap();
        let text = format!("system = {path:?}\nmode = 'lockstep'\nnodes = 2\n{keys}");
        let scenario = crate::run::resolve(toml::from_str(&text).unwrap()).unwrap();
        let of_seed = |scenario: &Settings, seed| draw(scenario, &[], seed);
        let settle = |seed| {
            let run = of_seed(&scenario, seed).unwrap_or(scenario.clone());
            assert_eq!(of_seed(&run, seed), None, "a replay must not draw again");
            run
        };
        (0..40).map(settle).collect()
    }

    #[test]
    fn some_seeds_get_long_faults_with_the_same_number_of_operations() {
        let all = resolved("", "");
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
                resolved("", keys).iter().all(|it| it.fault_duration.0.as_millis() == 800),
                "{keys}"
            );
        }
        let all = resolved("defaults.rate = 7", "time_limit = '1m'");
        assert!(all.iter().all(|it| it.rate == Some(7.0) && it.time_limit.0 == ROOMY));
        assert!(all.iter().any(|it| it.fault_duration.0.as_secs() == 24));
        assert!(
            resolved("", "recovery_limit = '30s'")
                .iter()
                .all(|it| it.recovery_limit.0.as_secs() == 30)
        );
        assert!(resolved("", "rate = 7").iter().all(|it| it.rate == Some(7.0)));
    }

    #[test]
    fn declared_timing_sets_the_lengths_of_every_seed() {
        let timing = "timing = { election_timeout_ms_min = 5000, election_timeout_ms_max = 10000 }";
        assert!(resolved(timing, "").iter().all(|it| it.fault_duration.0.as_secs() == 20));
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
        assert_eq!(scenario.heuristics(), Changes::from_iter([Heuristic::LongOutage]));
    }
}

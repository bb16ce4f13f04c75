//! Varies the runs of a search by seed: their number of nodes, timing of faults, rate, length and
//! kinds of faults. These settings are a run's profile.
//!
//! Different bugs need different settings, so one fixed choice would miss some. A search marks the
//! settings that the user left unset with the heuristics `drawn-*`. Each seed then chooses those at
//! random, and its run records the result.

use std::time::Duration;

use cluster::nemesis::schedule::heuristics::Heuristic::{
    self, DrawnFaults, DrawnLength, DrawnPace, DrawnRate, DrawnSize,
};
use cluster::nemesis::schedule::heuristics::{self, Heuristics};
use cluster::nemesis::{self, FaultKind};
use cluster::system::{self, Backend};
use results::scenario::Mode;
use results::{PartialSettings, Settings, Span};
use workloads::random::{Draw, Stream};

use super::Prepared;

/// Each marker, with the scenario keys that fix its setting.
const MARKERS: [(Heuristic, &[&str]); 5] = [
    (DrawnSize, &["nodes", "byzantine"]),
    (DrawnPace, &["fault_interval", "fault_duration"]),
    (DrawnRate, &["rate"]),
    (DrawnLength, &["time_limit"]),
    (DrawnFaults, &["faults"]),
];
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
    let given = flags.keys();
    for (marker, _) in MARKERS.iter().filter(|it| it.1.iter().any(|key| given.contains(key))) {
        file.heuristics.iter_mut().for_each(|all| all.retain(|name| name != marker.name()));
    }
    if given.contains(&"rate") {
        let lowers_rate = |name: &str| {
            [Heuristic::DrawnLoad, Heuristic::Trickle].iter().any(|it| it.name() == name)
        };
        file.heuristics.iter_mut().for_each(|all| all.retain(|name| !lowers_rate(name)));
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
        || scenario.upgrade_to.is_some()
}

/// Whether these keys of the user fix the number of nodes. A workload may name particular ones.
pub(super) fn fixes_size(given: &[&str]) -> bool {
    ["nodes", "byzantine", "workload"].iter().any(|key| given.contains(key))
}

/// Removes the markers of all settings that the seed would draw.
pub(super) fn forget_markers(run: &mut Settings) {
    run.heuristics.iter_mut().for_each(|all| all.retain(|name| !heuristics::is_marker(name)));
}

impl Prepared {
    /// The heuristics of a search, and the markers of the settings that it may draw. `given` has the
    /// keys that the user set.
    /// The guided search branches at recorded times, so it draws only the size.
    pub(crate) fn open_profile(&self, given: &[&str], is_guided: bool) -> Vec<String> {
        let is_product = self.backend() == Backend::TracedLockstep && !is_guided;
        let is_open = |(marker, keys): &&(Heuristic, &[&str])| match marker {
            DrawnSize => !self.built.system.sizes.is_empty() && !fixes_size(given),
            _ => is_product && self.is_open(keys, given),
        };

        let tactics =
            [Heuristic::CalmActions, Heuristic::BackOff].into_iter().filter(|_| is_product);
        let all = MARKERS.iter().filter(is_open).map(|it| it.0).chain(tactics);
        all.map(|it| it.name().to_owned()).collect()
    }

    /// Whether a search may change these keys: neither the user nor the user's system file sets one.
    pub(super) fn is_open(&self, keys: &[&str], given: &[&str]) -> bool {
        let system = &self.built.system;
        let files = [&system.defaults, &system.search_defaults].into_iter().flatten();
        let kept = Vec::from_iter(files.filter(|_| !self.is_built_in()).flat_map(|it| it.keys()));
        !keys.iter().any(|key| given.contains(key) || kept.contains(key))
    }

    pub(super) fn is_built_in(&self) -> bool {
        system::built_in_names().contains(&system::without_version(&self.scenario.system))
    }

    /// The settings of this seed, if the scenario leaves some to be drawn.
    pub(super) fn drawn_settings(&self, seed: u64) -> Option<Settings> {
        if let Ok(Some(case)) = self.situation() {
            return Some(self.variation(case, seed));
        }

        let varied = super::pace::vary(&self.scenario, self.heuristics, seed);
        let slow =
            super::pace::draw(varied.as_ref().unwrap_or(&self.scenario), self.heuristics, seed)
                .or(varied);
        if !MARKERS.iter().any(|it| self.heuristics.has(it.0))
            || self.scenario.mode != Mode::Lockstep
        {
            return slow;
        }
        let run = slow.unwrap_or_else(|| self.scenario.clone());
        let has_long_faults = run.fault_duration != self.scenario.fault_duration;
        Some(draw(run, self.heuristics, &self.built.system.sizes, has_long_faults, seed))
    }
}

fn draw(
    mut run: Settings,
    open: Heuristics,
    sizes: &[u32],
    has_long_faults: bool,
    seed: u64,
) -> Settings {
    let stream = Stream::new(seed, "profile");
    let of = |marker: Heuristic| open.has(marker).then(|| stream.at(marker as u64));
    let eighths = |all: &[u32], draw: &mut Draw| draw.pick(all).copied().unwrap_or(8);
    let mut added = Vec::new();

    if let Some(mut draw) = of(DrawnSize) {
        // The faults that a user has selected may need peers.
        let fits = |size: &&u32| **size > 2 || nemesis::are_all(&run.faults);
        run.nodes =
            draw.pick(&Vec::from_iter(sizes.iter().filter(fits))).map_or(run.nodes, |it| **it);
        added.extend((run.nodes == 1).then_some(Heuristic::LocalFaults));
    }

    if run.episode.is_some() {
        if open.has(DrawnLength) {
            run.time_limit.0 = run.time_limit.0.saturating_mul(EPISODES_LENGTH_FACTOR);
        }
    } else if !has_long_faults {
        let scaled = |span: Span, by| {
            Span(Duration::from_millis((span.0 / 8 * by).as_millis().max(1) as u64))
        };
        let Settings { rate, time_limit, .. } = run;

        if let Some(mut draw) = of(DrawnPace) {
            run.fault_interval = scaled(run.fault_interval, eighths(&INTERVALS, &mut draw));
            run.fault_duration = scaled(run.fault_duration, eighths(&DURATIONS, &mut draw));
            added.extend(TACTICS.iter().filter(|it| draw.chance(it.1)).flat_map(|it| it.0));
            // Every fault stops a single node, so overlapping ones would leave it no time to serve.
            if run.nodes == 1 && run.fault_duration > run.fault_interval {
                run.fault_duration = run.fault_interval;
            }
        }

        if let Some(mut draw) = of(DrawnLength) {
            let least = run.fault_interval.0.max(run.fault_duration.0).saturating_mul(FAULTS_MIN);
            run.time_limit =
                scaled(time_limit, eighths(&LENGTHS, &mut draw)).max(Span(least)).min(time_limit);
        }

        if let Some((mut draw, rate)) = of(DrawnRate).zip(rate) {
            let least = MIN_OK_MARGIN * run.min_ok as f64 / run.time_limit.0.as_secs_f64();
            run.rate = Some(
                (rate * f64::from(eighths(&RATES, &mut draw)) / 8.0)
                    .max(least.ceil().min(rate * 2.0)),
            );
        }

        if of(DrawnFaults).is_some_and(|mut draw| draw.chance(NARROW_SHARE)) {
            added.push(Heuristic::NarrowFaults);
            if run.nodes == 1 && !added.contains(&Heuristic::LocalFaults) {
                added.push(Heuristic::LocalFaults);
            }
        }
    }

    let names = run.heuristics.get_or_insert_default();
    names.retain(|name| MARKERS.iter().all(|it| it.0.name() != name));
    // The user's changes come last, so they can switch these off.
    names.splice(..0, added.iter().map(|it| it.name().to_owned()));
    run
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

    fn drawn(markers: &[Heuristic], change: fn(&mut Settings)) -> Vec<Settings> {
        let names = Vec::from_iter(markers.iter().map(|it| it.name().to_owned()));
        let open = Heuristics::parse(&names).unwrap();
        let mut run = Settings::of_mode(Mode::Lockstep);
        run.heuristics = Some(names);
        change(&mut run);
        (0..200).map(|seed| draw(run.clone(), open, &[1, 3, 5], false, seed)).collect()
    }

    #[test]
    fn each_marker_draws_only_its_own_setting_and_is_then_gone() {
        let settings: [fn(&Settings) -> String; 5] = [
            |it| format!("{}", it.nodes),
            |it| format!("{:?}", (it.fault_interval, it.fault_duration)),
            |it| format!("{:?}", it.rate),
            |it| format!("{:?}", it.time_limit),
            |it| format!("{}", it.heuristics().contains(&"narrow-faults".to_owned())),
        ];
        for (at, (marker, _)) in MARKERS.iter().enumerate() {
            let runs = drawn(&[*marker], |_| {});
            let varies = settings.map(|of| BTreeSet::from_iter(runs.iter().map(of)).len() > 1);
            assert_eq!(varies, std::array::from_fn(|it| it == at), "{marker:?}");
            assert!(runs.iter().flat_map(Settings::heuristics).all(|it| it != marker.name()));
        }
    }

    #[test]
    fn a_flag_fixes_a_setting_that_the_file_leaves_to_the_seed() {
        let heuristics = Some(vec!["drawn-size".to_owned(), "drawn-rate".to_owned()]);
        let file = PartialSettings { heuristics, ..PartialSettings::default() };
        let flags = PartialSettings { nodes: Some(3), ..PartialSettings::default() };
        assert_eq!(overlaid(file, flags).heuristics.unwrap(), ["drawn-rate"]);
    }

    #[test]
    fn one_node_gets_local_faults_and_is_not_drawn_with_selected_ones() {
        for run in drawn(&[DrawnSize], |_| {}) {
            assert_eq!(run.nodes == 1, run.heuristics() == ["local-faults"]);
        }
        let runs = drawn(&[DrawnSize], |it| it.faults = vec!["partition".into()]);
        assert_eq!(BTreeSet::from_iter(runs.iter().map(|it| it.nodes)), [3, 5].into());
    }

    #[test]
    fn a_narrow_run_keeps_one_or_two_groups() {
        let all = ["kill-one", "kill-all", "partition-one", "pause-one", "clock-jump"];
        let heuristics = Heuristics::parse(&["narrow-faults".into()]).unwrap();
        let groups = |seed| {
            let mut kinds = Vec::from_iter(all.into_iter().filter_map(nemesis::by_name));
            narrow(&mut kinds, heuristics, seed);
            BTreeSet::from_iter(kinds.iter().map(|it| it.group_name())).len()
        };
        assert_eq!(BTreeSet::from_iter((0..50).map(groups)), [1, 2].into());
    }
}

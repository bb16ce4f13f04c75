use super::super::known::Known;
use super::super::night::{CellSetting, Run, RunKind};
use super::super::origin::Origin;
use super::super::trial::Observation;
use super::*;
use crate::testing::{entries, finding};

const STALE: &str = "linearizable: stale-read";
const ACCEPTED: &str = "signature = 'linearizable: stale-read'";

impl Night {
    /// The soak with this number, which tests a build and seeds of its own.
    pub fn numbered(number: u64, known: Known, earlier: Option<Memory>) -> Night {
        let mut night =
            Night { known, earlier, current: vec![number.to_string()], ..Night::default() };
        let checks =
            ["linearizable", "stream", "unexpected-exit", LOG_ALARMS].map(str::to_owned).into();
        night.setting.cells = vec![CellSetting { checks, ..CellSetting::default() }];
        (night.setting.began_unix_ms, night.setting.first_seed) = (number, number << 20);
        night
    }

    /// Adds a run with the next seed, or with this one.
    pub fn add_run(&mut self, source: Source, seed: Option<u64>, findings: &[StoredFinding]) {
        let findings = Vec::from_iter(findings.iter().map(|it| (self.known.identify(it, ""), it)));
        let failures = findings.iter().map(|(it, _)| it.clone()).collect();
        let observation = Observation { failures, ..Observation::default() };

        let kind = RunKind {
            cell: 0,
            build: self.current[0].clone(),
            source,
            is_decided: true,
            observation,
        };
        let origin = Origin::fresh(seed.unwrap_or(self.setting.first_seed + self.seeds));
        self.add(Run { number: self.seeds, origin, kind }, findings);
    }

    fn next(&self, keys: &[&str]) -> Night {
        let memory = serde_json::to_string(&self.compare().memory).unwrap();
        Night::numbered(
            self.setting.began_unix_ms + 1,
            entries(keys),
            serde_json::from_str(&memory).unwrap(),
        )
    }

    fn with(mut self, signature: &str, failed: usize, runs: usize) -> Night {
        let found = [finding(signature, "")];
        (0..runs).for_each(|run| {
            self.add_run(Source::Random, None, &found[..usize::from(run < failed)])
        });
        self
    }

    /// The status of each row.
    fn statuses(&self) -> Vec<Status> {
        let comparison = self.compare();
        let seen = self.examples.keys().filter_map(|it| {
            comparison.status(&it.signature, it.is_known(), self.objection(&it.signature))
        });
        seen.chain(comparison.absent.iter().map(Absence::status)).collect()
    }
}

fn first(signature: &str, failed: usize, runs: usize) -> Night {
    Night::numbered(0, Known::default(), None).with(signature, failed, runs)
}

/// The nights of ten passes until a failure of 5 in 50 runs is gone or forgotten, and its last status.
fn ending(change: impl Fn(&mut Night)) -> (usize, Status) {
    let nights = std::iter::successors(Some(first(STALE, 5, 50)), |last| {
        let mut night = last.next(&[]);
        change(&mut night);
        Some(night.with("", 0, 10))
    });
    nights
        .enumerate()
        .skip(1)
        .map_while(|(at, it)| Some((at, *it.statuses().first()?)))
        .last()
        .unwrap()
}

#[test]
fn passes_add_up_only_under_fresh_seeds_on_other_builds_with_the_same_search() {
    let forgotten = (UNSEEN_MAX as usize, Status::NotSeen);
    assert_eq!(ending(|_| {}), (8, Status::Gone));
    assert_eq!(ending(|it| it.setting.first_seed = 7), forgotten);
    assert_eq!(ending(|it| it.current = vec!["0".to_owned()]), forgotten);
    assert_eq!(
        ending(|it| it.setting.cells[0].heuristics.apply("all".parse().unwrap())),
        forgotten
    );
    assert_eq!(ending(|it| it.setting.cells[0].checks.clear()), forgotten);
    assert_eq!(
        ending(|it| (0..99).for_each(|_| it.add_run(Source::Steered, None, &[]))),
        (8, Status::Gone)
    );
}

#[test]
fn the_rates_of_another_schedule_neither_end_a_failure_early_nor_make_it_worse() {
    let upgraded = |mut night: Night| {
        let memory = night.earlier.as_mut().unwrap();
        memory.soaks = memory.soaks.iter().map(|it| Soak { schedule: Some(4), ..*it }).collect();
        memory.baselines.iter_mut().for_each(|it| it.schedule = Some(4));
        night
    };

    let after_constant = || first(STALE, 12, 12).next(&[]);
    assert_eq!(after_constant().with("", 0, 10).statuses(), [Status::Gone]);
    assert_eq!(upgraded(after_constant()).with("", 0, 10).statuses(), [Status::NotSeen]);
    assert_eq!(upgraded(after_constant()).with("", 0, 20).statuses(), [Status::Gone]);

    let after_rare = upgraded(first(STALE, 6, 36).next(&[ACCEPTED]));
    assert_eq!(after_rare.with(STALE, 18, 20).statuses(), [Status::Recurring]);
}

#[test]
fn an_accepted_failure_is_worse_until_its_rate_returns_or_is_stated() {
    let usual = first(STALE, 6, 36);
    assert_eq!(usual.next(&[ACCEPTED]).with(STALE, 8, 20).statuses(), [Status::Recurring]);

    let mut night = usual;
    for _ in 0..40 {
        night = night.next(&[ACCEPTED]).with(STALE, 18, 20);
        assert_eq!(night.statuses(), [Status::Worse]);
    }
    let stated = format!("{ACCEPTED}\nrate = 0.9");
    assert_eq!(night.next(&[&stated]).with(STALE, 20, 20).statuses(), [Status::Recurring]);

    let mut searched = night.next(&[ACCEPTED]);
    searched.setting.cells[0].heuristics.apply("all".parse().unwrap());
    assert_eq!(searched.with(STALE, 20, 20).statuses(), [Status::Recurring]);
}

#[test]
fn neither_short_soaks_nor_a_withdrawn_rate_make_a_rise_usual() {
    let mut night = first(STALE, 3, 16).next(&[ACCEPTED]).with(STALE, 12, 12);
    for _ in 0..9 {
        night = night.next(&[&format!("{ACCEPTED}\nrate = 1")]).with(STALE, 12, 12);
        night = night.next(&[ACCEPTED]).with(STALE, 3, 3);
        assert_eq!(night.statuses(), [Status::Worse]);
    }

    let fixed = night.next(&[ACCEPTED]).with(STALE, 2, 12);
    assert_eq!(fixed.next(&[ACCEPTED]).with(STALE, 3, 3).statuses(), [Status::Recurring]);
}

#[test]
fn an_accepted_failure_that_no_earlier_soak_had_can_be_worse() {
    assert_eq!(first("", 0, 40).next(&[ACCEPTED]).with(STALE, 10, 20).statuses(), [Status::Worse]);
}

#[test]
fn a_failure_that_the_entry_rejects_is_new() {
    let entry = "signature = 'log-alarms: error 28'\ncontains = 'error 28'";
    let night =
        first("log-alarms: error 28", 2, 2).next(&[entry]).with("log-alarms: error 5", 20, 20);
    assert_eq!(night.statuses(), [Status::New, Status::NotSeen]);
}

#[test]
fn a_crash_keeps_its_identity_and_its_entry_when_its_line_moves() {
    let at = |line| format!("crash: unwrap of None [line {line}]");
    let (earlier, entry) = (first(&at(40), 10, 20), format!("signature = '{}'", at(40)));
    assert_eq!(earlier.next(&[]).with(&at(400), 2, 2).statuses(), [Status::Recurring]);

    let moved = earlier.next(&[&entry]).with(&at(41), 10, 20);
    assert!(moved.examples.keys().all(Failure::is_known));
    assert_eq!(moved.statuses(), [Status::Recurring]);

    let both = moved.with(&at(40), 1, 1);
    assert_eq!(
        [40, 41].map(|it| both.objection(&at(it).into())),
        [None, Some(Objection::OtherLine)]
    );
    assert_eq!(both.statuses(), [Status::Recurring, Status::New]);
}

#[test]
fn a_line_does_not_move_within_one_build() {
    let at = |line| format!("crash: unwrap of None [line {line}]");
    let mut night = first(&at(40), 1, 20).next(&[&format!("signature = '{}'", at(40))]);
    night.current = vec!["0".to_owned()];
    assert_eq!(night.with(&at(50), 1, 20).objection(&at(50).into()), Some(Objection::OtherLine));
}

#[test]
fn a_frequent_anomaly_of_the_same_check_does_not_inflate_the_baseline() {
    let fill = |mut night: Night, percent| {
        for run in 0..200 {
            let own = (run < 2 * percent).then(|| finding(STALE, ""));
            let other = (run % 10 < 7).then(|| finding("linearizable: lost-write", ""));
            night.add_run(Source::Random, None, &Vec::from_iter(own.into_iter().chain(other)));
        }
        night
    };
    let night = fill(fill(first("", 0, 0), 10).next(&[ACCEPTED]), 35);
    assert!(night.objection(&STALE.into()).is_some());
}

#[test]
fn a_race_is_gone_only_on_a_build_with_a_detector() {
    let status = |alarm: &str| {
        let mut night = first("log-alarms: data race between a and b", 9, 9).next(&[]);
        night.setting.alarms.insert(alarm.to_owned());
        night.with("", 0, 20).statuses()
    };
    assert_eq!([RACE, "panic"].map(status), [[Status::Gone], [Status::NotSeen]]);
}

#[test]
fn a_signature_that_this_version_refines_is_neither_gone_nor_worse() {
    let before = Night::numbered(1, entries(&[ACCEPTED]), None).with(STALE, 100, 200);
    let mut night = before.next(&[ACCEPTED]);
    let examined = Some(results::evidence::Examined::Whole);
    let found = [StoredFinding { examined, ..finding(&format!("{STALE} (by a lease)"), "") }];
    (0..200).for_each(|run| night.add_run(Source::Random, None, &found[..run % 2]));

    assert_eq!(night.statuses(), [Status::Recurring]);
}

#[test]
fn a_gone_failure_that_returns_is_red_until_its_entry_says_so() {
    let renewed = format!("{ACCEPTED}\nreturns = 1");
    let mut night = first(STALE, 10, 20);
    for _ in 0..2 * UNSEEN_MAX {
        night = night.next(&[ACCEPTED]).with("", 0, 20);
        assert_eq!(night.statuses(), [Status::Gone]);
    }
    assert_eq!(night.next(&[]).with("", 0, 1).statuses(), []);

    for (entry, failed, runs, returns) in [
        (ACCEPTED, 1, 1, Some(1)),
        (ACCEPTED, 1, 2, Some(1)),
        (&renewed, 1, 20, None),
        (&renewed, 0, 999, None),
        (&renewed, 1, 999, Some(2)),
    ] {
        night = night.next(&[entry]).with(STALE, failed, runs);
        let objection =
            night.objection(&STALE.into()).filter(|it| matches!(it, Objection::Back { .. }));
        assert_eq!(
            objection,
            returns.map(|returns| Objection::Back { returns }),
            "{entry} {failed} {runs}"
        );
    }
}

#[test]
fn a_signature_has_one_rate_whichever_entries_match() {
    let narrow = format!("{ACCEPTED}\nneeds.faults = ['any restart']");
    let mut night = Night::numbered(0, entries(&[ACCEPTED, &narrow]), None).with(STALE, 1, 1);
    (0..15).for_each(|_| night.add_run(Source::Random, None, &[finding(STALE, "kill-one")]));
    assert_eq!(night.next(&[&narrow]).with(STALE, 1, 1).statuses(), [Status::Recurring]);

    let mut fixed = night.next(&[ACCEPTED, &narrow]).with("", 0, 8);
    assert_eq!(fixed.statuses(), [Status::Gone]);
    let memory = fixed.compare().memory;
    assert_eq!(
        memory.recent(memory.failures.first()),
        [Rate { failed: 16, runs: 16 }, Rate { failed: 0, runs: 8 }]
    );

    fixed.known.failure[0].reason = "another bug".to_owned();
    assert_eq!(fixed.statuses(), [Status::NotSeen]);
}

#[test]
fn a_failure_that_an_experiment_found_is_not_worse_when_random_runs_first_show_it() {
    let mut night =
        Night::numbered(0, entries(&[]), None).with("", 0, 2_000).next(&[]).with("", 0, 200);
    night.add_run(Source::Experiment, None, &[finding(STALE, "")]);
    assert_eq!(night.next(&[ACCEPTED]).with(STALE, 5, 200).objection(&STALE.into()), None);
}

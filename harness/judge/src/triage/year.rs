//! Tests triage on a simulated year of a team's nightly soaks, with ground truth. `TEAMS` sets the
//! number of teams, and `--nocapture` shows the figures.
//!
//! Bugs arrive with a rate and with needs (the faults and operations that trigger them), share few
//! signatures, and crashes mask the others. The team learns of a bug only from a soak that fails.
//! It then fixes the bug at once, or accepts it for a while.

use std::collections::{BTreeMap, BTreeSet};

use cluster::nemesis::needs::Steps;
use cluster::testing::steps;
use workloads::random::{Draw, Stream};

use super::comparison::{Objection, Status};
use super::experiment::removal;
use super::finding::StoredFinding;
use super::known::{Known, KnownFailure};
use super::memory::Memory;
use super::night::{Night, Source};
use super::statistics::Rate;
use crate::signature::Signature;
use crate::testing::entries;

const NIGHTS: u64 = 365;
const RUNS: usize = 200;
const EXPERIMENTS: usize = RUNS / 5;
const BUGS_PER_NIGHT: f64 = 0.1;
const SIGNATURES: [&str; 14] = [
    "crash: gap",
    "crash: nil pointer",
    "crash: bad term",
    "crash: closed twice",
    "log-alarms: corrupt page",
    "log-alarms: slow apply",
    "linearizable: stale-read",
    "linearizable: lost-write",
    "linearizable: lost-update",
    "stream: lost-message",
    "stream: duplicate",
    "stream: stuck-consumer",
    "stream: skipped-message",
    "stream: aborted-read",
];
const STEPS: &str = "kill-one, stall, action-scale, transfer-leader, purge, delete";
/// The chance of a bug in a run that has its needs.
const RATES: [f64; 5] = [0.003, 0.01, 0.03, 0.1, 0.3];
/// A fix in the last nights has had no time to show.
const NIGHTS_TO_SHOW: u64 = 70;

struct Bug {
    signature: Signature,
    needs: Steps,
    rate: f64,
    /// The night of its fix; `None` until the team knows of it.
    fixed_at: Option<u64>,
    entry: Option<KnownFailure>,
    /// The nights in which it occurred before the team knew of it.
    unknown_nights: BTreeSet<u64>,
    is_wrongly_gone: bool,
    /// Whether it was gone after its fix, or another bug kept its row in the table.
    is_gone: bool,
    is_shadowed: bool,
}

impl Bug {
    fn drawn(draw: &mut Draw) -> Bug {
        Bug {
            signature: SIGNATURES[draw.below(SIGNATURES.len() as u64) as usize].into(),
            needs: some_steps(0.25, draw).as_needs(),
            rate: RATES[draw.below(RATES.len() as u64) as usize],
            fixed_at: None,
            entry: None,
            unknown_nights: BTreeSet::new(),
            is_wrongly_gone: false,
            is_gone: false,
            is_shadowed: false,
        }
    }

    fn exists(&self, night: u64) -> bool {
        self.fixed_at.is_none_or(|it| night < it)
    }

    /// One failure in five cannot be shrunk, and is accepted by its symptom.
    fn discover(&mut self, night: u64, draw: &mut Draw) {
        let is_accepted = draw.chance(0.7);
        self.fixed_at = Some(night + if is_accepted { 10 + draw.below(200) } else { 1 });

        let mut entry = entries(&[&format!("signature = '{}'", self.signature)]).failure.remove(0);
        entry.needs = if draw.chance(0.8) { self.needs.clone() } else { Steps::default() };
        entry.reason = format!("{night} {} {}", self.needs, self.rate);
        self.entry = is_accepted.then_some(entry);
    }
}

fn some_steps(chance: f64, draw: &mut Draw) -> Steps {
    static ALL: std::sync::LazyLock<Steps> = std::sync::LazyLock::new(|| steps(STEPS));
    ALL.iter().filter(|_| draw.chance(chance)).collect()
}

#[derive(Debug, Default)]
struct Score {
    /// Among the nights in which a bug that the team does not know occurred.
    wrongly_green: Rate,
    /// The same, if entries had only signatures.
    green_by_symptom: Rate,
    /// Among the nights in which only accepted bugs occurred.
    wrongly_red: Rate,
    /// Among the bugs that occurred: those that did so in seven nights without the team learning of them.
    hidden: Rate,
    /// Among the accepted bugs.
    wrongly_gone: Rate,
    /// Among the fixed bugs whose row no other bug kept.
    never_gone: Rate,
}

struct Team {
    bugs: Vec<Bug>,
    memory: Option<Memory>,
    draw: Draw,
}

/// A bug's index, and its finding.
struct Hit {
    bug: usize,
    finding: StoredFinding,
}

impl Team {
    /// A run in which each bug has a chance, and a crash may mask each of the others.
    fn run(&mut self, steps: &Steps, chances: &[f64]) -> Vec<Hit> {
        let Team { bugs, draw, .. } = self;
        let possible = (0..bugs.len()).filter(|it| chances[*it] > 0.0);
        let mut hit = Vec::from_iter(
            possible.filter(|it| draw.chance(chances[*it]) && steps.meet(&bugs[*it].needs)),
        );
        if let Some(crash) =
            hit.iter().copied().rfind(|it| bugs[*it].signature.is_of("unexpected-exit"))
        {
            hit.retain(|it| *it == crash || draw.chance(0.3));
        }

        let finding = |bug: &Bug| StoredFinding {
            signature: bug.signature.clone(),
            steps: steps.clone(),
            ..StoredFinding::default()
        };
        hit.into_iter().map(|bug| Hit { bug, finding: finding(&bugs[bug]) }).collect()
    }

    fn soak(&mut self, night: &mut Night, chances: &[f64]) -> Vec<Hit> {
        let findings = |hits: &[Hit]| Vec::from_iter(hits.iter().map(|it| it.finding.clone()));
        let (mut all, mut experiments) = (Vec::new(), 0);
        for _ in 0..RUNS {
            let mut steps = some_steps(0.7, &mut self.draw);
            steps.operations.insert(0, "publish".to_owned());
            let hits = self.run(&steps, chances);
            night.add_run(Source::Random, None, &findings(&hits));

            let sample = hits.last().filter(|_| experiments < EXPERIMENTS);
            if let Some(repeated) =
                sample.and_then(|it| self.experiment(it, &night.known, experiments, chances))
            {
                night.add_run(Source::Experiment, None, &findings(&repeated));
                all.extend(repeated);
                experiments += 1;
            }
            all.extend(hits);
        }

        for (failure, track) in night.tracks() {
            if !night.has_row(&failure) && !track.course.is_gone {
                let hits = self.run(&track.finding.steps, chances);
                night.add_run(Source::Retry, Some(track.seen.origin.seed), &findings(&hits));
                all.extend(hits);
            }
        }
        all
    }

    /// The rejected findings of an experiment. Its bug survives the moved schedule in one of three.
    fn experiment(
        &mut self,
        hit: &Hit,
        known: &Known,
        turn: usize,
        chances: &[f64],
    ) -> Option<Vec<Hit>> {
        let (steps, entries) = (&hit.finding.steps, known.identify(&hit.finding, "").entries);
        let explanations =
            Vec::from_iter(entries.iter().map(|it| known.failure[*it].needs.clone()));
        let without =
            removal(&[steps], &explanations, turn, turn == 0).filter(|it| !it.is_empty())?;
        let rest =
            steps.iter().filter(|it| without.iter().all(|need| !Steps::from_iter([*it]).has(need)));

        let mut chances = chances.to_vec();
        chances[hit.bug] = 1.0 / 3.0;
        let mut hits = self.run(&rest.collect(), &chances);
        hits.retain(|it| !known.identify(&it.finding, "").is_known());
        Some(hits)
    }

    fn night(&mut self, number: u64, score: &mut Score) {
        let Team { bugs, draw, .. } = self;
        bugs.extend(draw.chance(BUGS_PER_NIGHT).then(|| Bug::drawn(draw)));
        // Each build changes each rate by up to a fifth.
        let chances =
            Vec::from_iter(bugs.iter().map(|it| {
                if it.exists(number) { it.rate * (0.8 + 0.4 * draw.unit()) } else { 0.0 }
            }));
        // An entry outlives its bug by a few nights.
        let listed = bugs.iter().filter(|it| it.exists(number.saturating_sub(3)));
        let known = Known {
            failure: listed.filter_map(|it| it.entry.clone()).collect(),
            ..Known::default()
        };

        let mut night = Night::numbered(number, known, self.memory.take());
        let hits = self.soak(&mut night, &chances);
        let comparison = night.compare();
        for bug in self.bugs.iter_mut().filter(|it| it.fixed_at.is_some() && !it.is_gone) {
            let mut gone = comparison
                .absent
                .iter()
                .filter(|it| it.status() == Status::Gone && it.failure.signature == bug.signature);
            if bug.exists(number) {
                bug.is_wrongly_gone |= gone.any(|it| it.failure.is_known());
            } else {
                bug.is_gone = gone.next().is_some();
                bug.is_shadowed |= bug.exists(number.saturating_sub(NIGHTS_TO_SHOW))
                    && hits.iter().any(|it| it.finding.signature == bug.signature);
            }
        }

        self.memory = Some(comparison.memory);
        self.morning(number, &night, &hits, score);
    }

    fn morning(&mut self, number: u64, night: &Night, hits: &[Hit], score: &mut Score) {
        let accepted = night.examples.keys().filter(|it| it.is_known()).map(|it| &it.signature);
        let worse = BTreeMap::from_iter(accepted.filter_map(|it| Some((it, night.objection(it)?))));
        let is_red = |it: &Hit| {
            worse.contains_key(&it.finding.signature)
                || !night.known.identify(&it.finding, "").is_known()
        };

        let unknown = Vec::from_iter(hits.iter().filter(|it| self.bugs[it.bug].fixed_at.is_none()));
        if unknown.is_empty() {
            score.wrongly_red.add(hits.iter().any(is_red));
        } else {
            score.wrongly_green.add(!hits.iter().any(is_red));
            score
                .green_by_symptom
                .add(unknown.iter().all(|it| night.known.naming(&it.finding, "").next().is_some()));
        }

        unknown.iter().for_each(|it| _ = self.bugs[it.bug].unknown_nights.insert(number));
        for hit in unknown.into_iter().filter(|it| is_red(it)) {
            let bug = &mut self.bugs[hit.bug];
            if bug.fixed_at.is_none() {
                bug.discover(number, &mut self.draw);
            }
            if let (Some(entry), Some(Objection::Worse { unmasked, .. })) =
                (&mut bug.entry, worse.get(&bug.signature))
            {
                entry.rate = Some(unmasked.share());
            }
        }

        // The team accepts the return of a bug that it has not fixed.
        for bug in self.bugs.iter_mut().filter(|it| it.exists(number)) {
            if let (Some(entry), Some(Objection::Back { returns })) =
                (&mut bug.entry, worse.get(&bug.signature))
            {
                entry.returns = *returns;
            }
        }
    }
}

#[test]
#[ignore = "second tier"]
fn nights_are_rarely_red_and_bugs_rarely_gone_without_cause() {
    let teams = std::env::var("TEAMS").map_or(6, |it| it.parse().unwrap());
    let mut score = Score::default();
    for seed in 0..teams {
        let mut team =
            Team { bugs: Vec::new(), memory: None, draw: Stream::new(seed, "year").at(0) };
        (0..NIGHTS).for_each(|number| team.night(number, &mut score));

        for bug in team.bugs.iter().filter(|it| !it.unknown_nights.is_empty()) {
            score.hidden.add(bug.unknown_nights.len() > 7);
            bug.entry.iter().for_each(|_| score.wrongly_gone.add(bug.is_wrongly_gone));
            if !bug.exists(NIGHTS - NIGHTS_TO_SHOW) && !bug.is_shadowed {
                score.never_gone.add(!bug.is_gone);
            }
        }
    }

    for (name, Rate { failed, runs }) in [
        ("nights wrongly green", score.wrongly_green),
        ("nights wrongly green by symptom", score.green_by_symptom),
        ("nights wrongly red", score.wrongly_red),
        ("bugs hidden for a week", score.hidden),
        ("bugs wrongly gone", score.wrongly_gone),
        ("bugs never gone", score.never_gone),
    ] {
        println!("{name}: {failed} of {runs}");
    }
    assert!(score.wrongly_red.share() <= 0.02 && score.wrongly_gone.share() <= 0.01);
    assert!(
        score.never_gone.share() <= 0.3
            && score.wrongly_green.failed < score.green_by_symptom.failed
    );
}

//! Chooses the episodes of a run from the combinations that earlier runs have not covered.
//!
//! An *episode* holds an operation or a recovery (the *subject*) at a code location (the *point*),
//! runs other operations or a fault (the *rivals*), and ends with a step that exposes damage (the
//! *aftermath*). Uncovered pairs of these parts come first, and then uncovered triples.
//!
//! The choice among those is random, so that shards need not coordinate. It is weighted, because a
//! soak rarely covers everything: each subject gets a similar share, and rare points come first.

use std::collections::{BTreeMap, BTreeSet};

use cluster::nemesis::episode::{
    IDLE, Menu, OPERATIONS_WEIGHT, RIVALS, SURVEY, is_reply_point, rival_row,
};
use results::scenario::{Aftermath, Episode};
use workloads::random::{Draw, Stream};

use super::{Ledger, Point};

/// The number of episodes in a run. They share its startup and its final checks.
const EPISODES: usize = 56;
/// The share of episodes that stay calm, to learn the points of other arguments and options.
const CALM_SHARE: f64 = 0.03;
/// The share of episodes that may repeat a combination, since arguments and options differ too.
const REPEATED_SHARE: f64 = 0.25;
/// The share of runs that survey the idle cluster again.
const IDLE_SHARE: f64 = 0.05;
/// A run uses each kind of operation and each other subject with this probability, so that a
/// frequent failure does not mask the others in every run (swarm testing).
const KEPT_SHARE: f64 = 0.6;
/// The weight of a recovery among the subjects, against a fault and against operations. It costs
/// many times as much as an operation does.
const RECOVERY_WEIGHTS: [f64; 2] = [0.7, 0.2];
/// The weight of reading among the aftermaths, after a fault and after operations. The others cost
/// more than an episode of operations does.
const READ_WEIGHTS: [f64; 2] = [8.0, 50.0];
/// The number of combinations that are drawn in search of an uncovered pair, and then of a triple.
const ATTEMPTS: usize = 12;
/// The most kinds of operation among the rivals.
const OPERATIONS_MAX: u64 = 3;

/// What the subjects that reach a point have in common.
#[derive(Default)]
struct Shared<'a> {
    subjects: u32,
    /// The rivals that any of them has tried there.
    tried: BTreeSet<&'a String>,
}

struct Planner<'a> {
    ledger: &'a Ledger,
    points: BTreeMap<&'a String, Shared<'a>>,
    /// This run's subjects, and the kinds of operation among them.
    subjects: Vec<&'a String>,
    operations: Vec<&'a String>,
    /// The subjects that already have a calm episode in this run.
    surveyed: BTreeSet<&'a String>,
    draw: Draw,
}

fn calm(subject: &str) -> Episode {
    Episode { subject: subject.to_owned(), ..Episode::default() }
}

impl Ledger {
    /// The episodes of the run with this seed, until no sequence is left to try. The first run finds
    /// out what the system offers.
    pub fn plan_sequences(&self, seed: u64) -> Vec<Episode> {
        match self.is_current || self.sequences.is_barren() {
            true => self.sequences.plan(&self.menu, &mut Stream::new(seed, "sequences").at(0)),
            false => vec![calm(SURVEY)],
        }
    }

    /// The episodes of the run with this seed. The first runs of a search only survey.
    pub fn plan(&self, seed: u64) -> Vec<Episode> {
        if !self.is_current {
            return vec![calm(SURVEY)];
        }
        let mut draw = Stream::new(seed, "episodes").at(0);
        let mut points = BTreeMap::<_, Shared<'_>>::new();
        for (name, point) in self.subject_names().flat_map(|it| self.points_of(it)) {
            let shared = points.entry(name).or_default();
            shared.subjects += 1;
            shared.tried.extend(point.rivals.iter().chain(&point.vain));
        }
        let is_small = self.subject_names().count() < 8;
        let subjects =
            Vec::from_iter(self.subject_names().filter(|_| is_small || draw.chance(KEPT_SHARE)));
        let operations =
            subjects.iter().copied().filter(|it| self.menu.operations.contains(*it)).collect();
        let idle = (self.idle.is_none() || draw.chance(IDLE_SHARE)).then(|| calm(IDLE));
        let mut planner =
            Planner { ledger: self, points, subjects, operations, surveyed: BTreeSet::new(), draw };
        idle.into_iter().chain((0..EPISODES).filter_map(|_| planner.episode())).collect()
    }
}

impl<'a> Planner<'a> {
    fn subject(&mut self, rival: &str) -> Option<&'a String> {
        let Menu { operations, faults, .. } = &self.ledger.menu;
        let of_recovery = RECOVERY_WEIGHTS[usize::from(operations.contains(rival))];
        let weight = |name: &&&String| match operations.contains(**name) {
            true => 1.0,
            false if faults.contains(**name) => of_recovery.sqrt(),
            false => of_recovery,
        };
        self.draw.weighted(self.subjects.iter(), weight).copied()
    }

    /// A fault, or a kind of operation. The members of a row of `RIVALS` share its weight.
    fn rival(&mut self) -> Option<&'a String> {
        let faults = &self.ledger.menu.faults;
        let weight = |name: &&String| match rival_row(name).filter(|_| faults.contains(*name)) {
            Some(row) => {
                let (_, row_weight) = RIVALS[row];
                row_weight / faults.iter().filter(|it| rival_row(it) == Some(row)).count() as f64
            }
            None => OPERATIONS_WEIGHT / self.operations.len() as f64,
        };
        self.draw.weighted(faults.iter().chain(self.operations.iter().copied()), weight)
    }

    fn episode(&mut self) -> Option<Episode> {
        let (ledger, mut chosen) = (self.ledger, None);
        let first = if self.draw.chance(REPEATED_SHARE) { 2 * ATTEMPTS } else { 0 };
        for attempt in first..3 * ATTEMPTS {
            let rival = self.rival()?;
            let subject = self.subject(rival)?;
            let surveys = ledger.subjects.get(subject).map_or(0, |it| it.surveys);
            let calm_share = CALM_SHARE.max(0.5_f64.powi(surveys.min(8) as i32 * 2));
            if attempt == first && self.draw.chance(calm_share) && self.surveyed.insert(subject) {
                return Some(calm(subject));
            }

            let weight = |(name, point): &(&String, &Point)| {
                let shared = &self.points[name];
                let is_open = match attempt / ATTEMPTS {
                    0 => !shared.tried.contains(rival),
                    1 => !point.rivals.contains(rival) && !point.vain.contains(rival),
                    _ => true,
                };
                let reach = f64::from(point.surveys.max(1)) / f64::from(1 + point.misses).powi(2);
                f64::from(is_open) * reach * promise(name, rival)
                    / f64::from(shared.subjects + 2).powi(2)
            };
            chosen = self
                .draw
                .weighted(ledger.points_of(subject), weight)
                .map(|(point, _)| (subject, point, rival));
            if chosen.is_some() {
                break;
            }
        }
        let (subject, point, rival) = chosen?;

        let mut others = self.operations.clone();
        self.draw.shuffle(&mut others);
        others.sort_by_key(|it| self.points[point].tried.contains(it));
        // The subject's own kind is the likeliest to use the same state, and clients retry it after
        // a fault.
        let repeats = self.draw.chance(if self.operations.contains(&rival) { 0.4 } else { 0.8 });
        others.splice(..0, ledger.menu.operations.get(subject).filter(|_| repeats));

        let mut rivals = vec![rival.clone()];
        for other in others.into_iter().take(self.draw.range(1..OPERATIONS_MAX + 1) as usize) {
            rivals.extend((!rivals.contains(other)).then(|| other.clone()));
        }

        let followed = ledger.subjects.get(subject).and_then(|it| it.aftermaths.get(rival));
        let weight = |it: &&Aftermath| match followed.is_some_and(|all| all.contains(it)) {
            _ if **it == Aftermath::Read => {
                READ_WEIGHTS[usize::from(self.operations.contains(&rival))]
            }
            true => 1.0,
            false => 1.5,
        };
        let aftermath = *self.draw.weighted(ledger.menu.aftermaths.iter(), weight)?;
        Some(Episode { point: Some(point.clone()), rivals, aftermath, ..calm(subject) })
    }
}

/// How likely a rival is to do damage at a point, relative to a function's entry. A race needs a
/// released lock, and a crash a half-written state or an early acknowledgement.
fn promise(point: &str, rival: &str) -> f64 {
    let hits_files = rival.starts_with("kill-") || rival.starts_with("disk-");
    match point.rsplit_once('+').map(|(_, kind)| kind) {
        _ if tracer::is_file_site(point) && hits_files => 24.0,
        _ if is_reply_point(point) && rival.starts_with("kill-") => 12.0,
        Some(kind) if kind.starts_with("unlock") => 4.0,
        Some(_) => 3.0,
        None => 1.0,
    }
}

//! The *ledger*: the combinations that the search of episodes has tried, so that later runs can
//! prefer the others.
//!
//! An *episode* starts an operation or a recovery (the *subject*), and holds its thread at a code
//! location (the *point*). Other operations or a fault (the *rivals*) run meanwhile, and a last
//! step (the *aftermath*), such as a restart, exposes any damage. Random faults rarely hit one such
//! combination.
//!
//! The ledger also has the points that each subject reaches. It holds only names, so it stays valid
//! when the product is rebuilt, and merging is a union.

mod planner;
pub mod sequences;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use cluster::nemesis::episode::{IDLE, Log, Menu, OUTAGE, Played};
use cluster::words::plural;
use results::scenario::Aftermath;
use serde::{Deserialize, Serialize};

use sequences::{SequenceCoverage, Sequences};

/// The maximum number of points per subject. Further ones are ignored.
const POINTS_MAX: usize = 20_000;
/// A point is set aside once this many episodes in a row have not reached it.
const MISSES_MAX: u32 = 3;
/// The number of uncovered pairs that a headline names.
const NAMED_MAX: usize = 3;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ledger {
    menu: Menu,
    /// Whether a run of this process has reported the menu. A stored one may be outdated.
    #[serde(skip)]
    is_current: bool,
    /// The points that every survey of an idle cluster reached.
    idle: Option<BTreeSet<String>>,
    subjects: BTreeMap<String, Subject>,
    #[serde(skip_serializing_if = "Sequences::is_empty")]
    sequences: Sequences,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Subject {
    /// The number of its calm episodes.
    surveys: u32,
    points: BTreeMap<String, Point>,
    /// The aftermaths that have followed each rival.
    aftermaths: BTreeMap<String, BTreeSet<Aftermath>>,
}

/// A point of one subject.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Point {
    /// The rivals that happened there.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    rivals: BTreeSet<String>,
    /// The rivals that were tried there without an effect.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    vain: BTreeSet<String>,
    /// The calm episodes that reached it, and the other episodes in a row that did not.
    surveys: u32,
    #[serde(skip_serializing_if = "is_zero")]
    misses: u32,
}

fn is_zero(count: &u32) -> bool {
    *count == 0
}

/// The field `episodes` of `summary.json`: the coverage of one cell, or the sum of several.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Coverage {
    /// The points that surveys have found.
    pub points: u64,
    /// The covered pairs, and all pairs.
    pub pairs: [u64; 2],
    /// The same for the triples of a subject, a point and a rival.
    pub triples: [u64; 2],
    /// The pairs of a subject and a rival that never happened.
    pub never: BTreeSet<(String, String)>,
    /// By subject: its points at which a rival happened, and all its points.
    pub subjects: BTreeMap<String, [u64; 2]>,
}

impl Coverage {
    #[must_use]
    pub fn and(mut self, other: Coverage) -> Coverage {
        let sum = |a: [u64; 2], b: [u64; 2]| [a[0] + b[0], a[1] + b[1]];
        (self.pairs, self.triples) =
            (sum(self.pairs, other.pairs), sum(self.triples, other.triples));
        self.points += other.points;
        self.never.extend(other.never);
        for (name, points) in other.subjects {
            let own = self.subjects.entry(name).or_default();
            *own = sum(*own, points);
        }
        self
    }

    pub fn headline(&self) -> String {
        let ([pairs, all_pairs], [triples, all_triples]) = (self.pairs, self.triples);
        let points = plural(self.points, "point");
        let mut text = format!(
            "{pairs} of {all_pairs} pairs and {triples} of {all_triples} triples, with {points} known"
        );
        let step = self.never.len().div_ceil(NAMED_MAX).max(1);
        let named =
            Vec::from_iter(self.never.iter().step_by(step).map(|(a, b)| format!("{a} with {b}")));
        if !named.is_empty() {
            text += &format!("; never: {}", named.join(", "));
        }
        if let more @ 1.. = self.never.len() - named.len() {
            text += &format!(" and {more} more");
        }
        text
    }
}

impl Ledger {
    pub fn is_empty(&self) -> bool {
        self.subjects.is_empty()
    }

    /// Adds what a run's episodes did. `counts_misses` is false if the run was too small to reach
    /// some points.
    pub fn add(&mut self, log: &Log, counts_misses: bool) {
        // A single node says nothing about the recoveries of a cluster.
        self.sequences.add(&log.menu, if counts_misses { &log.played } else { &[] });
        if log.played.is_empty() {
            return;
        }

        if !std::mem::replace(&mut self.is_current, true) {
            self.menu = Menu::default();
        }
        self.add_menu(log.menu.clone());

        for Played { episode, is_reached, rivals, aftermath, points, .. } in &log.played {
            if episode.subject == IDLE {
                self.add_idle(counts_misses.then(|| points.clone()));
                continue;
            }

            if episode.point.as_deref() == Some(OUTAGE) {
                continue;
            }

            let subject = self.subjects.entry(episode.subject.clone()).or_default();
            let Some(point) = &episode.point else {
                subject.surveys = subject.surveys.saturating_add(1);
                for name in points.iter().take(POINTS_MAX.saturating_sub(subject.points.len())) {
                    let point = subject.points.entry(name.clone()).or_default();
                    (point.surveys, point.misses) =
                        (point.surveys.saturating_add(1), point.misses.min(1));
                }
                continue;
            };

            let point = subject.points.entry(point.clone()).or_default();
            if !is_reached {
                point.misses = point.misses.saturating_add(counts_misses.into());
                continue;
            }

            // A fault may end the race before the operations matter, so they count only alone.
            let fault = episode.rivals.iter().find(|it| !self.menu.operations.contains(*it));
            for rival in episode.rivals.iter().filter(|it| fault.is_none_or(|fault| fault == *it)) {
                if rivals.contains(rival) {
                    point.rivals.insert(rival.clone());
                    subject.aftermaths.entry(rival.clone()).or_default().extend(*aftermath);
                } else {
                    point.vain.insert(rival.clone());
                }
            }
            point.misses = 0;
        }
    }

    fn add_menu(&mut self, menu: Menu) {
        self.menu.operations.extend(menu.operations);
        self.menu.unsupported.extend(menu.unsupported);
        self.menu.subjects.extend(menu.subjects);
        self.menu.faults.extend(menu.faults);
        self.menu.aftermaths.extend(menu.aftermaths);
    }

    fn add_idle(&mut self, points: Option<BTreeSet<String>>) {
        self.idle = [self.idle.take(), points].into_iter().flatten().reduce(|a, b| &a & &b);
    }

    /// Merges the ledger of another shard or night.
    pub fn merge(&mut self, other: Ledger) {
        self.add_menu(other.menu);
        self.add_idle(other.idle);
        self.sequences.merge(other.sequences);
        for (name, theirs) in other.subjects {
            let own = self.subjects.entry(name).or_default();
            own.surveys = own.surveys.max(theirs.surveys);
            for (rival, aftermaths) in theirs.aftermaths {
                own.aftermaths.entry(rival).or_default().extend(aftermaths);
            }
            for (name, theirs) in theirs.points {
                let own = own.points.entry(name).or_default();
                (own.surveys, own.misses) =
                    (own.surveys.max(theirs.surveys), own.misses.max(theirs.misses));
                own.rivals.extend(theirs.rivals);
                own.vain.extend(theirs.vain);
            }
        }
    }

    fn subject_names(&self) -> impl Iterator<Item = &String> + Clone {
        self.menu.operations.iter().chain(&self.menu.subjects)
    }

    fn rival_names(&self) -> impl Iterator<Item = &String> + Clone {
        self.menu.operations.iter().chain(&self.menu.faults)
    }

    /// The points of a subject that an idle cluster does not reach, and that were not set aside.
    fn points_of(&self, subject: &str) -> impl Iterator<Item = (&String, &Point)> + Clone {
        let all = self.subjects.get(subject).into_iter().flat_map(|it| &it.points);
        all.filter(|(name, point)| {
            let is_idle = self.idle.as_ref().is_some_and(|it| it.contains(*name));
            point.misses < MISSES_MAX && (!is_idle || tracer::is_file_site(name))
        })
    }

    pub(crate) fn sequence_coverage(&self) -> SequenceCoverage {
        self.sequences.coverage(&self.menu)
    }

    /// Counts the pairs of subject and point, subject and rival, point and rival, subject and
    /// aftermath, and rival and aftermath.
    pub fn coverage(&self) -> Coverage {
        let mut report = Coverage::default();
        let (rivals, aftermaths) = (self.rival_names().count(), self.menu.aftermaths.len());
        let offered =
            |all: &'_ BTreeSet<String>| self.rival_names().filter(|it| all.contains(*it)).count();
        let mut pairs = |covered: usize, all: usize| {
            report.pairs =
                [report.pairs[0] + covered.min(all) as u64, report.pairs[1] + all as u64];
        };

        let mut at_point = BTreeMap::<&String, BTreeSet<String>>::new();
        let mut after_rival = BTreeMap::<&String, BTreeSet<Aftermath>>::new();
        let none = BTreeMap::new();
        for subject in self.subject_names() {
            let disturbed =
                self.points_of(subject).filter(|(_, point)| !point.rivals.is_empty()).count();
            let points = [disturbed, self.points_of(subject).count()].map(|it| it as u64);
            report.subjects.insert(subject.clone(), points);
            for (name, point) in self.points_of(subject) {
                pairs(point.rivals.len(), 1);
                at_point.entry(name).or_default().extend(point.rivals.iter().cloned());
                let [covered, all] = &mut report.triples;
                (*covered, *all) = (*covered + offered(&point.rivals) as u64, *all + rivals as u64);
            }
            let met = self.subjects.get(subject).map_or(&none, |it| &it.aftermaths);
            pairs(BTreeSet::from_iter(met.values().flatten()).len(), aftermaths);
            for rival in self.rival_names() {
                pairs(met.contains_key(rival).into(), 1);
                after_rival.entry(rival).or_default().extend(met.get(rival).into_iter().flatten());
                report
                    .never
                    .extend((!met.contains_key(rival)).then(|| (subject.clone(), rival.clone())));
            }
        }

        at_point.values().for_each(|it| pairs(offered(it), rivals));
        after_rival.values().for_each(|it| pairs(it.len(), aftermaths));
        Coverage { points: at_point.len() as u64, ..report }
    }
}

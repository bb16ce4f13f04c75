//! Plans and records *sequences*: each kind of operation and each operator action, followed by each
//! kind of restart, change of leader and catch-up.
//!
//! Many bugs need no thread to be held at a particular code location, only a request whose effect a
//! recovery then mishandles. There are few such sequences, so the search tries them before any code
//! location. Each is tried as an *episode*, a short experiment on a healthy cluster.

use std::collections::{BTreeMap, BTreeSet};

use cluster::nemesis::episode::{Menu, OUTAGE, Played, TRANSFER, reply_point};
use results::scenario::Episode;
use serde::{Deserialize, Serialize};
use workloads::random::Draw;

use crate::files::stored::serde_as_array;

/// The faults that follow the reply to a request.
pub const FAULTS: [&str; 5] =
    ["kill-one", "kill-all", "restart-graceful", TRANSFER, "partition-leader"];
/// The recoveries of a node that has missed a request, and their names in reports.
const CATCH_UPS: [CatchUp; 2] = [
    CatchUp { subject: "catch-up", name: "catch-up after a partition" },
    CatchUp { subject: "restart", name: "catch-up after a kill" },
];
/// A sequence is set aside once it has failed to happen this often.
const TRIES_MAX: u32 = 2;
/// All are set aside once this many runs in a row have tried none.
const BARREN_MAX: u32 = 5;
/// The number of episodes in a run. Each may include an election.
const EPISODES: usize = 12;

struct CatchUp {
    subject: &'static str,
    name: &'static str,
}

/// A request, and the fault or recovery that follows it.
#[derive(Clone, Copy)]
struct Sequence<'a> {
    request: &'a str,
    later: &'static str,
}

/// The attempts at one sequence. A merge keeps the greater, so the order of fields matters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Attempts {
    is_covered: bool,
    tries: u32,
}

serde_as_array!(Attempts { is_covered, tries });

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Sequences {
    /// By request, and by what follows it.
    tried: BTreeMap<String, BTreeMap<String, Attempts>>,
    /// The latest runs of this process that tried none.
    #[serde(skip)]
    barren: u32,
}

/// The field `sequences` of `summary.json`.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct SequenceCoverage {
    pub covered: u64,
    pub all: u64,
    /// By request: what has never followed it.
    pub missing: BTreeMap<String, BTreeSet<String>>,
}

impl SequenceCoverage {
    #[must_use]
    pub fn and(mut self, other: SequenceCoverage) -> SequenceCoverage {
        (self.covered, self.all) = (self.covered + other.covered, self.all + other.all);
        for (request, later) in other.missing {
            self.missing.entry(request).or_default().extend(later);
        }
        self
    }

    pub fn headline(&self) -> String {
        let SequenceCoverage { covered, all, .. } = self;
        format!(
            "{covered} of {all} sequences in which a kind of request is followed by a restart, a change of leader or a catch-up"
        )
    }
}

/// Each request of a menu, with each fault or recovery that may follow it.
fn all(menu: &Menu) -> impl Iterator<Item = Sequence<'_>> {
    let faults = FAULTS.into_iter().filter(|it| menu.faults.contains(*it));
    // A catch-up needs a peer, as a partition does.
    let has_peers = menu.subjects.contains(CATCH_UPS[0].subject) || menu.faults.contains(TRANSFER);
    let catch_ups = CATCH_UPS.iter().map(|it| it.subject);
    let later = faults.chain(catch_ups.filter(move |it| has_peers && menu.subjects.contains(*it)));

    let actions = menu.faults.iter().filter(|it| it.starts_with("action-"));
    let requests = menu.operations.difference(&menu.unsupported).chain(actions);
    requests.flat_map(move |request| later.clone().map(move |later| Sequence { request, later }))
}

fn episode(Sequence { request, later }: Sequence<'_>) -> Episode {
    let (subject, point, rival) = match FAULTS.contains(&later) {
        true => (request, reply_point(request), later),
        false => (later, OUTAGE.to_owned(), request),
    };
    let (subject, point, rivals) = (subject.to_owned(), Some(point), vec![rival.to_owned()]);
    Episode { subject, point, rivals, ..Episode::default() }
}

impl Sequences {
    pub fn is_empty(&self) -> bool {
        self.tried.is_empty()
    }

    fn attempts(&self, Sequence { request, later }: Sequence<'_>) -> Attempts {
        self.tried.get(request).and_then(|it| it.get(later)).copied().unwrap_or_default()
    }

    /// The episodes of a run, the least tried first; none once nothing is left to try.
    pub fn plan(&self, menu: &Menu, draw: &mut Draw) -> Vec<Episode> {
        let is_open = |it: &Sequence<'_>| {
            let attempts = self.attempts(*it);
            !attempts.is_covered && attempts.tries < TRIES_MAX
        };
        let mut open = Vec::from_iter(all(menu).filter(|it| is_open(it) && !self.is_barren()));
        draw.shuffle(&mut open);
        open.sort_by_key(|it| self.attempts(*it).tries);
        open.into_iter().take(EPISODES).map(episode).collect()
    }

    pub(crate) fn is_barren(&self) -> bool {
        self.barren >= BARREN_MAX
    }

    /// Adds what a run's episodes did.
    pub fn add(&mut self, menu: &Menu, played: &[Played]) {
        // Parallel jobs may all begin with a survey.
        let is_survey = played.first().is_some_and(|it| it.episode.point.is_none());
        self.barren = self.barren.saturating_add((!is_survey).into());

        for sequence @ Sequence { request, later } in all(menu) {
            let wanted = episode(sequence);
            for played in played.iter().filter(|it| it.episode == wanted) {
                let of_request = self.tried.entry(request.to_owned()).or_default();
                let Attempts { is_covered, tries } =
                    of_request.entry(later.to_owned()).or_default();
                *is_covered |= played.is_reached && played.rivals.contains(&wanted.rivals[0]);
                (*tries, self.barren) = (tries.saturating_add(1), 0);
            }
        }
    }

    pub fn merge(&mut self, other: Sequences) {
        for (request, theirs) in other.tried {
            let of_request = self.tried.entry(request).or_default();
            for (later, theirs) in theirs {
                let own = of_request.entry(later).or_default();
                *own = theirs.max(*own);
            }
        }
    }

    pub fn coverage(&self, menu: &Menu) -> SequenceCoverage {
        let mut report = SequenceCoverage::default();
        for sequence @ Sequence { request, later } in all(menu) {
            report.all += 1;
            if self.attempts(sequence).is_covered {
                report.covered += 1;
            } else {
                let name =
                    CATCH_UPS.iter().find(|it| it.subject == later).map_or(later, |it| it.name);
                report.missing.entry(request.to_owned()).or_default().insert(name.to_owned());
            }
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use workloads::random::Stream;

    use super::*;

    /// The coverage and the number of runs, if `play` gives each episode's result.
    fn search(play: fn(&Episode) -> Option<bool>) -> (SequenceCoverage, usize) {
        let names = |all: &str| all.split(' ').map(str::to_owned).collect();
        let menu = Menu {
            operations: names("get put delete cas"),
            unsupported: names("cas"),
            subjects: names("catch-up restart action-compact"),
            faults: names("kill-one kill-all action-compact disk-stall"),
            ..Menu::default()
        };

        let (mut sequences, mut draw) = (Sequences::default(), Stream::new(1, "test").at(0));
        for runs in 0..100 {
            let episodes = sequences.plan(&menu, &mut draw);
            if episodes.is_empty() {
                return (sequences.coverage(&menu), runs);
            }

            let played = episodes.into_iter().filter_map(|episode| {
                let (is_reached, rivals) =
                    (play(&episode)?, episode.rivals.iter().cloned().collect());
                Some(Played { episode, is_reached, rivals, ..Played::default() })
            });
            sequences.add(&menu, &Vec::from_iter(played));
        }
        panic!("the search does not end");
    }

    #[test]
    fn each_sequence_is_covered_once_or_is_reported_as_missing() {
        let (all, runs) = search(|_| Some(true));
        assert_eq!((all.covered, all.all, runs), (16, 16, 2));

        let (refused, _) = search(|it| Some(it.rivals != ["action-compact"]));
        assert_eq!((refused.covered, refused.missing["action-compact"].len()), (14, 2));

        let (unoffered, _) = search(|it| (it.subject != "delete").then_some(true));
        assert_eq!(Vec::from_iter(&unoffered.missing["delete"]), ["kill-all", "kill-one"]);
    }
}

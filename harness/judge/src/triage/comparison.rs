//! Compares a soak with the earlier ones: which failures are new, recurring, worse, gone or back.
//!
//! One soak (a `Night`) can miss a rare failure by chance. So each failure is tracked across soaks,
//! even if a rebuild moves its source line, and passes accumulate until it counts as gone. The
//! result includes the `Memory` for the next soak.

mod baseline;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use cluster::host::release::SCHEDULE;
use serde::Serialize;

use super::finding::{Failure, StoredFinding};
use super::memory::{Count, Course, Memory, Sighting, Since, Soak, Track};
use super::night::{Example, Night, RunKind, Source};
use super::recurrence::{Measurement, Presence, Recurrence};
use super::statistics::Rate;
use super::trial::{Role, Sample, Wanted};
use crate::LOG_ALARMS;
use crate::signature::{RACE, Signature};
pub use baseline::Objection;

/// A failure is forgotten after this many soaks without it. One that occurred once needs the passes
/// of about 40 equal soaks.
const UNSEEN_MAX: u32 = 60;
/// If several bugs share a signature, its rate is that of the most frequent. The others get this many
/// soaks to show before it is gone.
const SEVERAL_BUGS_SOAKS: u32 = 14;
const FAILURES_MAX: usize = 500;
const BUILDS_MAX: usize = 100;
/// Two rates of a failure are pooled, unless they differ at this significance.
const POOLING: f64 = 0.01;

/// In the order of the table of causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(into = "&str")]
pub enum Status {
    New,
    Back,
    Worse,
    Recurring,
    NotSeen,
    Gone,
}

impl From<Status> for &'static str {
    fn from(status: Status) -> &'static str {
        match status {
            Status::New => "new",
            Status::Back => "back",
            Status::Worse => "worse",
            Status::Recurring => "recurring",
            Status::NotSeen => "not seen",
            Status::Gone => "gone",
        }
    }
}

/// An earlier failure that this soak did not have.
#[derive(Clone, Debug)]
pub struct Absence {
    pub failure: Failure,
    /// It includes this soak's runs.
    pub track: Track,
    /// `None` if it was gone before, or if no run of this soak is comparable.
    pub recurrence: Option<Recurrence>,
}

impl Absence {
    pub fn status(&self) -> Status {
        if self.track.course.is_gone { Status::Gone } else { Status::NotSeen }
    }
}

pub struct Comparison<'a> {
    night: &'a Night,
    earlier: BTreeMap<Failure, Track>,
    /// One for each row that this soak lacks: the failure that is furthest from being gone.
    pub absent: Vec<Absence>,
    /// For the next soak.
    pub memory: Memory,
}

impl Comparison<'_> {
    /// The earlier failure that a row continues.
    pub fn precedent(&self, signature: &Signature, is_known: bool) -> Option<&Track> {
        self.earlier.get(&self.night.of_row(signature, is_known)?)
    }

    /// The status of a row that this soak has; `None` without an earlier soak.
    pub fn status(
        &self,
        signature: &Signature,
        is_known: bool,
        objection: Option<Objection>,
    ) -> Option<Status> {
        match (objection, self.precedent(signature, is_known)) {
            (Some(Objection::Worse { .. }), _) => Some(Status::Worse),
            (Some(Objection::Back { .. }), _) => Some(Status::Back),
            (_, Some(track)) if track.course.is_gone => Some(Status::Back),
            (_, Some(_)) => Some(Status::Recurring),
            (_, None) => self.night.earlier.as_ref().map(|_| Status::New),
        }
    }
}

impl Night {
    pub fn compare(&self) -> Comparison<'_> {
        let earlier = self.tracks();
        let tonight = BTreeSet::from_iter(self.examples.values().map(|it| self.tracked(it)));
        let unseen = earlier.iter().filter(|(it, _)| !tonight.contains(it));
        let mut absent =
            Vec::from_iter(unseen.map(|(failure, track)| self.absence(failure, track)));

        // An entry that outlives its bug would accept its return, however late.
        let has_stale_entry = |it: &Absence| it.status() == Status::Gone && it.failure.is_known();
        let seen = tonight.iter().filter_map(|it| self.sighted(it, earlier.get(it)));
        let kept =
            absent.iter().filter(|it| it.track.since.soaks < UNSEEN_MAX || has_stale_entry(it));
        let memory = self.remember(seen.chain(kept.map(|it| it.track.clone())));

        absent.retain(|it| !earlier[&it.failure].course.is_gone || has_stale_entry(it));
        absent.retain(|it| !self.has_row(&it.failure));
        absent.sort_by_key(|it| (it.failure.signature.clone(), it.failure.is_known(), it.status()));
        absent.dedup_by(|later, first| later.failure.shares_row(&first.failure));
        Comparison { night: self, earlier, absent, memory }
    }

    /// Whether this soak had a tracked failure, or one that reports do not tell from it.
    pub fn has_row(&self, failure: &Failure) -> bool {
        let mut named =
            self.examples.values().filter(|it| it.finding.signature == failure.signature);
        named.any(|it| self.tracked(it).shares_row(failure))
    }

    /// The earlier failures, under today's entries and source lines.
    pub fn tracks(&self) -> BTreeMap<Failure, Track> {
        let (moves, mut all) = (self.moves(), BTreeMap::<Failure, Track>::new());
        for track in self.earlier.iter().flat_map(|it| &it.failures) {
            let Some(cell) = self.setting.cells.get(track.seen.cell) else { continue };
            let mut track = track.clone();
            if let Some(moved) = moves.get(&track.finding.signature) {
                track.finding.signature.clone_from(moved);
            } else if let Some(renamed) = self.renamed(&track.finding).next() {
                track.finding = StoredFinding { steps: track.finding.steps, ..renamed.clone() };
            }

            let failure = self.known.track(&track.finding, &cell.name);
            let merged = all.remove(&failure).into_iter().fold(track, merge);
            all.insert(failure, merged);
        }
        all
    }

    /// Pairs the earlier signatures that this soak lacks with new ones that differ only in their source
    /// line or offset. On a build that had the earlier one, nothing has moved.
    fn moves(&self) -> BTreeMap<&Signature, &Signature> {
        let tracks = self.earlier.iter().flat_map(|it| &it.failures);
        let earlier =
            BTreeMap::from_iter(tracks.map(|it| (&it.finding.signature, &it.seen.systems)));
        let today = BTreeMap::from_iter(
            self.examples.iter().map(|(it, first)| (&it.signature, &first.run.kind.build)),
        );
        let lacking = earlier.keys().filter(|it| !today.contains_key(**it));
        let lacking = Vec::from_iter(lacking.map(|it| (*it, it.in_any_build())));

        let mut moves = BTreeMap::new();
        for (new, build) in today.into_iter().filter(|(it, _)| !earlier.contains_key(it)) {
            let pattern = new.in_any_build();
            let similar = lacking.iter().filter(|(_, it)| *it == pattern).map(|(old, _)| *old);
            let free =
                similar.filter(|old| !moves.contains_key(old) && !earlier[old].contains(build));
            let nearest =
                free.min_by_key(|old| old.line().zip(new.line()).map(|(a, b)| a.abs_diff(b)));
            moves.extend(nearest.map(|old| (old, new)));
        }
        moves
    }

    /// This soak's findings that an earlier version would have given the signature of this one.
    fn renamed<'a>(
        &'a self,
        old: &StoredFinding,
    ) -> impl Iterator<Item = &'a StoredFinding> + use<'a> {
        let is_current = self.examples.keys().any(|it| it.signature == old.signature);
        // Versions that recorded `examined` differ only in the places of crashes.
        let (pattern, is_recent) = (old.signature.clone(), old.examined.is_some());
        let is_former = move |name: &Signature| match is_recent {
            true => pattern.is_message() && *name == pattern,
            false => pattern.matches(name),
        };
        let findings = self.examples.values().map(|it| &it.finding);
        findings
            .filter(move |it| !is_current && it.examined.is_some() && it.names().any(&is_former))
    }

    /// Adds this soak's runs to the evidence on an earlier failure.
    pub fn absence(&self, failure: &Failure, track: &Track) -> Absence {
        let mut track = track.clone();
        track.since.soaks = track.since.soaks.saturating_add(1);
        let is_open = !track.course.is_gone && self.is_comparable(&track);
        let mut recurrence = is_open.then(|| self.add_passes(failure, &mut track));

        if let Some(it) = recurrence.as_mut().filter(|it| it.presence == Presence::Gone) {
            let has_several_bugs =
                track.course.has_several_bugs || self.known.has_several_bugs(failure);
            match has_several_bugs && track.since.soaks < SEVERAL_BUGS_SOAKS {
                true => it.presence = Presence::Undecided,
                false => track.course.is_gone = true,
            }
        }
        Absence { failure: failure.clone(), track, recurrence }
    }

    /// Whether this soak looks for the failure as those did that measured its rate.
    fn is_comparable(&self, Track { finding, seen, .. }: &Track) -> bool {
        let (cell, signature) = (&self.setting.cells[seen.cell], &finding.signature);
        let has_rate = !seen.is_searched && seen.failed > 0 && seen.heuristics == cell.heuristics;
        let has_alarms =
            !signature.is_of(LOG_ALARMS) || seen.alarms.is_subset(&self.setting.alarms);
        let has_check = match signature.is_race() {
            true => self.setting.alarms.contains(RACE),
            false => cell.checks.iter().any(|it| signature.is_of(it)),
        };
        has_rate && has_alarms && has_check
    }

    fn add_passes(
        &self,
        failure: &Failure,
        Track { seen, looks, since, .. }: &mut Track,
    ) -> Recurrence {
        let older = self.earlier.iter().flat_map(|it| &it.first_seen);
        let older =
            older.filter(|(_, time)| **time <= seen.began_unix_ms).map(|(it, _)| it.clone());
        let wanted = Wanted { companions: older.collect(), ..Wanted::exactly(failure.clone()) };
        let tonight = wanted.sample(&self.runs(|kind, run| match (kind.source, run) {
            _ if kind.cell != seen.cell => None,
            (_, Some(run)) if run.origin == seen.origin => Some(Role::OwnSeed),
            (Source::Retry, Some(run)) if run.origin.is_fresh() => Some(Role::Independent),
            (Source::Random, _) => Some(Role::Independent),
            _ => Some(Role::Biased),
        }));

        since.runs = since.runs.saturating_add(self.rate_of(failure, seen.cell).runs);
        let alone = Recurrence::of_sample(Some(self.measurement(seen)), tonight, *looks);
        let tests_faulty_build = self.kinds().any(|(it, _)| {
            it.cell == seen.cell
                && self.is_current(it.cell, &it.build)
                && seen.systems.contains(&it.build)
        });
        if tests_faulty_build {
            return alone.on_the_same_build();
        }

        since.lookalikes = since.lookalikes.saturating_add(tonight.lookalikes);
        if alone.has_lookalike {
            return alone;
        }

        let fresh = tonight.decided.runs.saturating_sub(self.repeated_seeds(seen.began_unix_ms));
        since.passes = since.passes.saturating_add(fresh).max(tonight.decided.runs);
        let decided = Rate { failed: 0, runs: since.passes };
        let all = Sample { decided, lookalikes: since.lookalikes, suspects: 0 };
        Recurrence::of_sample(Some(self.measurement(seen)), all, *looks)
    }

    /// An earlier rate, with the schedule of the soak that measured it last.
    fn measurement(&self, seen: &Sighting) -> Measurement {
        let mut soaks = self.earlier.iter().flat_map(|it| &it.soaks);
        let soak = soaks.find(|it| it.began_unix_ms == seen.began_unix_ms);
        Measurement { rate: seen.rate(), schedule: soak.and_then(|it| it.schedule) }
    }

    /// At most this many of the runs repeat one of a soak after that time, and add no evidence. A
    /// retry has its own range of seeds, or the seed of an earlier failure.
    fn repeated_seeds(&self, after_unix_ms: u64) -> u32 {
        let soaks = self
            .earlier
            .iter()
            .flat_map(|it| &it.soaks)
            .filter(|it| it.began_unix_ms > after_unix_ms);
        let shared = soaks.map(|it| it.overlap(self.soak())).fold(0, u64::saturating_add);
        let is_recalled = |it: &&super::night::Run| {
            it.origin.seed != self.setting.first_seed.wrapping_add(it.number)
        };
        let recalled = self.repeated.iter().filter(is_recalled).count() as u64;
        u32::try_from(shared.saturating_mul(2).saturating_add(recalled)).unwrap_or(u32::MAX)
    }

    fn soak(&self) -> Soak {
        let last = self.earlier.iter().flat_map(|it| &it.soaks).map(|it| it.number).max();
        Soak {
            began_unix_ms: self.setting.began_unix_ms,
            first_seed: self.setting.first_seed,
            seeds: self.seeds,
            number: last.unwrap_or(0).saturating_add(1),
            runs: self.counts.iter().filter(|(it, _)| is_planned(it)).map(|(_, runs)| runs).sum(),
            schedule: Some(SCHEDULE),
        }
    }

    /// Its rate in a cell's random runs. Undecided runs count as passes, which errs towards more passes
    /// being needed.
    fn rate_of(&self, failure: &Failure, cell: usize) -> Rate {
        self.rate_among(failure, |it| it.cell == cell && it.source == Source::Random)
    }

    fn rate_among(&self, failure: &Failure, is_counted: impl Fn(&RunKind) -> bool) -> Rate {
        let parts = self.parts(failure);
        let rates = self.counts.iter().filter(|(it, _)| is_counted(it)).map(|(it, &runs)| {
            let has_failed = it.observation.failures.iter().any(|it| parts.contains_key(it));
            Rate { failed: runs * u32::from(has_failed), runs }
        });
        rates.fold(Rate::default(), Rate::and)
    }

    /// The track of a failure that this soak had.
    fn sighted(&self, failure: &Failure, earlier: Option<&Track>) -> Option<Track> {
        let parts = self.parts(failure);
        let Example { finding, run } =
            parts.values().min_by_key(|it| (it.run.kind.source, it.run.number))?;

        // The passes after a fix say nothing about the rate of a failure that is back.
        let cell = run.kind.cell;
        let tonight = self.rate_of(failure, cell);
        let rate = match earlier
            .filter(|it| it.seen.cell == cell && !it.course.is_gone && self.is_comparable(it))
            .filter(|it| self.measurement(&it.seen).known_rate().is_some())
        {
            Some(Track { seen, since, .. }) => {
                pooled(seen.rate(), tonight.and(Rate { failed: 0, runs: since.runs }))
            }
            None => tonight,
        };

        let failed = self
            .kinds()
            .filter(|(it, _)| it.observation.failures.iter().any(|it| parts.contains_key(it)));
        let older = earlier.into_iter().flat_map(|it| &it.seen.systems).take(BUILDS_MAX);
        let seen = Sighting {
            began_unix_ms: self.setting.began_unix_ms,
            failed: rate.failed,
            runs: rate.runs,
            systems: failed.map(|(it, _)| &it.build).chain(older).cloned().collect(),
            is_searched: false,
            heuristics: self.setting.cells.get(cell).map_or_default(|it| it.heuristics),
            alarms: self.setting.alarms.clone(),
            cell,
            origin: run.origin.clone(),
        };

        let finding = StoredFinding {
            reason: finding.shown_reason().clone(),
            masked_reason: None,
            ..finding.clone()
        };
        let looks = earlier.map_or(1, |it| it.looks.saturating_add(1));
        Some(Track {
            finding,
            seen,
            looks,
            since: Since::default(),
            course: self.course(failure, earlier),
        })
    }

    fn course(&self, failure: &Failure, earlier: Option<&Track>) -> Course {
        let failed = self.rate_among(failure, is_planned).failed;
        let tonight = Count { began_unix_ms: self.setting.began_unix_ms, failed };
        let counts =
            earlier.into_iter().flat_map(|it| &it.course.counts).rev().take(Memory::RECENT);
        Course {
            is_gone: false,
            returns: self.next_returns(failure, earlier),
            has_several_bugs: self.known.has_several_bugs(failure),
            counts: counts.copied().chain([tonight]).collect(),
        }
    }

    fn remember(&self, tracks: impl Iterator<Item = Track>) -> Memory {
        let failures = Vec::from_iter(tracks.take(FAILURES_MAX));
        let signatures = BTreeSet::from_iter(failures.iter().map(|it| &it.finding.signature));
        let formerly = self.former_names();
        let first_seen = signatures.iter().map(|&it| {
            let earlier = self.earlier.as_ref().and_then(|all| all.first_seen.get(formerly(it)));
            (it.clone(), earlier.copied().unwrap_or(self.setting.began_unix_ms))
        });

        let soaks =
            self.earlier.iter().flat_map(|it| it.soaks.iter().rev().take(UNSEEN_MAX as usize));
        let memory = Memory {
            soaks: soaks.copied().chain([self.soak()]).collect(),
            first_seen: first_seen.collect(),
            baselines: self.baselines(&signatures),
            ..Memory::default()
        };
        drop(formerly);
        Memory { failures, ..memory }
    }

    /// Maps a signature to the one under which earlier soaks had its failure.
    fn former_names<'a>(&'a self) -> impl Fn(&'a Signature) -> &'a Signature {
        let mut former = BTreeMap::from_iter(self.moves().into_iter().map(|(old, new)| (new, old)));
        for Track { finding, .. } in self.earlier.iter().flat_map(|it| &it.failures) {
            former.extend(self.renamed(finding).map(|new| (&new.signature, &finding.signature)));
        }
        move |it| former.get(it).copied().unwrap_or(it)
    }
}

fn is_planned(kind: &RunKind) -> bool {
    kind.source != Source::Experiment
}

/// Both rates together, or the lower one if they clearly differ: a frequent bug may have joined or
/// left a rare one that looks the same.
fn pooled(one: Rate, other: Rate) -> Rate {
    let (low, high) = if one.share() < other.share() { (one, other) } else { (other, one) };
    if high.chance_above(low) <= POOLING {
        Rate { failed: low.failed.max(1), ..low }
    } else {
        low.and(high)
    }
}

/// Two tracks that today's entries do not tell apart. The later sighting and the lower rate count.
fn merge(one: Track, other: Track) -> Track {
    let is_later = one.seen.began_unix_ms > other.seen.began_unix_ms;
    let (mut later, earlier) = if is_later { (one, other) } else { (other, one) };

    let (own, rival) = (later.seen.rate(), earlier.seen.rate());
    if rival.failed > 0 && rival.share() < own.share() {
        (later.seen.failed, later.seen.runs) = (rival.failed, rival.runs);
    }
    later.seen.systems.extend(earlier.seen.systems);
    later.course.is_gone &= earlier.course.is_gone;
    later.course.returns = later.course.returns.max(earlier.course.returns);
    later.course.counts.extend(earlier.course.counts);
    later.looks = later.looks.max(earlier.looks);
    later
}

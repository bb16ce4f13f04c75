//! Divides the time of a soak with `--base` between new runs and *attributions*: repeated runs that
//! decide whether the change introduced a failure.
//!
//! A *suspicion* is a finding that the base build lacked under the same seed. It is a *lead* if the
//! evidence points to the change but is not yet significant, and a *doubt* if nothing else points
//! to it.
//!
//! The soak opens with plain seeds on both builds. From then on, leads and unexamined signatures
//! precede new runs, and all other suspicions get the spare time.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use judge::triage::attribution::{Attribution, Open, Score, Standing};
use results::PartialSettings;

use crate::change::attribute::{Attributor, Conclusion, Progress, Visit};
use crate::change::pairs::{Builds, Compared};
use crate::soak::reports::io;
use crate::soak::tally::suspicions::{LISTED_MAX, Suspicion, Suspicions, scenario_of};

/// The opening ends after this many runs, after this share of `--for`, or with the first lead.
const OPENING_RUNS: u64 = 40;
const OPENING_SHARE: f64 = 0.2;
/// Time is spare while runs have taken this many times as long as attributions.
const RUNS_FACTOR: u32 = 2;
/// Shrinking takes at most this share of the soak's remaining time.
const SHRINKING_SHARE: f64 = 0.25;
/// The time for the trials of one visit, unless `--shrink` is longer.
const TRIALS: Duration = Duration::from_mins(3);
/// The further time of a lead, in a soak without a deadline.
const OVERTIME: Duration = Duration::from_mins(10);
/// The suspicions of one signature that are urgent if it is a lead, and the doubts that are revisited.
const PER_SIGNATURE: usize = 3;
/// The suspicions whose runs stay on the disk. Further ones are repeated from their scenarios.
const HELD_MAX: usize = 64;

/// How far a soak has got.
#[derive(Clone, Copy)]
pub struct Clock {
    pub runs: u64,
    pub has_runs: bool,
    /// `--for`, and what is left of it.
    pub length: Option<Duration>,
    pub left: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Opening,
    Search,
    /// No new run starts, because its suspicions could not be examined.
    Closing,
}

/// A suspicion, and what its attribution has so far.
pub struct AttributionJob {
    pub suspicion: Suspicion,
    compared: Option<Arc<Compared>>,
    progress: Option<Progress>,
    /// The result of the latest visit.
    score: Score,
    visits: u32,
    ordinal: u32,
    may_shrink: bool,
    is_hurried: bool,
    workers: usize,
}

#[derive(Default)]
pub struct AttributionQueue {
    waiting: Vec<AttributionJob>,
    /// The workers of each attribution in progress.
    active: BTreeMap<Suspicion, usize>,
    /// The suspicions that have had a visit.
    begun: u32,
    visits: u32,
    of_visits: Duration,
    pub of_runs: Duration,
    /// The workers of the whole soak.
    workers: usize,
    has_deadline: bool,
}

/// The claim of a waiting suspicion. The highest goes first.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
struct Claim {
    is_urgent: bool,
    is_lead: bool,
    /// Its evidence for blame, less the visits that it and its signature have had.
    promise: f64,
}

impl AttributionQueue {
    pub fn resume(
        suspicions: Option<&Suspicions>,
        workers: usize,
        has_deadline: bool,
    ) -> AttributionQueue {
        let cases = || suspicions.into_iter().flat_map(Suspicions::cases);
        let open = cases().flat_map(|it| it.unsettled().take(LISTED_MAX));
        AttributionQueue {
            waiting: open.map(|it| AttributionJob::new(it.clone(), None)).collect(),
            begun: cases().map(|it| it.concluded.len() as u32).sum(),
            workers,
            has_deadline,
            ..AttributionQueue::default()
        }
    }

    /// Queues the open suspicions of a run.
    pub fn offer(&mut self, run: u64, compared: Compared, suspicions: &Suspicions) {
        let compared = Arc::new(compared);
        let held = (self.waiting.len() < HELD_MAX).then_some(&compared);
        for symptom in compared.pair.suspects() {
            let (case, suspicion) = (suspicions.of(&symptom.signature), Suspicion { run, symptom });
            if case.open.iter().take(LISTED_MAX).any(|it| *it == suspicion) {
                self.waiting.push(AttributionJob::new(suspicion, held.cloned()));
            }
        }
    }

    /// The workers in use.
    pub fn busy(&self) -> usize {
        self.active.values().sum()
    }

    pub fn phase(&self, suspicions: &Suspicions, clock: Clock) -> Phase {
        if !clock.has_runs {
            return Phase::Closing;
        }
        // More seeds are evidence on a lead, up to the end.
        if suspicions.has(Standing::Lead) {
            return Phase::Search;
        }

        let mut is_early = clock.runs < OPENING_RUNS && self.begun == 0;
        if let Some((length, left)) = clock.length.zip(clock.left) {
            let visit = self.of_visits.checked_div(self.visits).unwrap_or(TRIALS).min(length / 8);
            if left < (visit * (1 + self.waiting.len() as u32)).min(length / 3) {
                return Phase::Closing;
            }
            is_early &= left > length.mul_f64(1.0 - OPENING_SHARE);
        }
        if is_early { Phase::Opening } else { Phase::Search }
    }

    /// The next attribution, unless a run is of more use. There are `free` workers.
    pub fn next(
        &mut self,
        suspicions: &Suspicions,
        free: usize,
        phase: Phase,
    ) -> Option<AttributionJob> {
        let standings =
            BTreeMap::from_iter(suspicions.signatures().map(|it| (it, suspicions.standing(it))));
        let standing = |job: &AttributionJob| standings[&job.suspicion.symptom.signature];
        self.waiting.retain(|it| standing(it) != Standing::Introduced);
        if phase == Phase::Closing && !self.has_deadline {
            self.waiting.retain(|it| it.visits > 0 || !is_fruitless(&it.suspicion, suspicions));
        }

        let claims =
            self.waiting.iter().map(|it| self.claim(it, suspicions, standing(it))).enumerate();
        let (at, claim) = claims.reduce(
            |best @ (_, highest), next @ (_, claim)| if claim > highest { next } else { best },
        )?;
        let is_spare = match phase {
            Phase::Opening => return None,
            Phase::Search => self.active.is_empty() && self.of_visits * RUNS_FACTOR <= self.of_runs,
            Phase::Closing => true,
        };
        if !claim.is_urgent && !is_spare {
            return None;
        }

        // Runs in progress end soon, and leave their workers to a lead.
        let share = if phase == Phase::Closing { free / self.waiting.len() } else { 0 };
        let of_lead = if claim.is_lead { self.workers.saturating_sub(self.busy()) / 2 } else { 0 };
        let workers = share.max(of_lead).max(1);
        let mut job = AttributionJob { workers, ..self.waiting.remove(at) };
        job.is_hurried = job.visits == 0 && !claim.is_lead;
        // A shrunk script can depend on its seed. If a lead's first one did, its second run is tried whole.
        let earlier = suspicions.of(&job.suspicion.symptom.signature).concluded.values();
        job.may_shrink =
            !(claim.is_lead && earlier.map(|it| it.open).eq([Some(Open::NoRecurrence)]));
        if job.visits == 0 {
            self.begun += 1;
            job.ordinal = self.begun;
        }
        self.active.insert(job.suspicion.clone(), workers);
        Some(job)
    }

    fn claim(&self, job: &AttributionJob, suspicions: &Suspicions, standing: Standing) -> Claim {
        let (signature, is_lead) = (&job.suspicion.symptom.signature, standing == Standing::Lead);
        let (case, seeds) = (suspicions.of(signature), suspicions.seeds(signature));
        let examined = case.concluded.len()
            + self.active.keys().filter(|it| it.symptom.signature == *signature).count();

        let is_urgent = if job.visits > 0 {
            is_lead && job.score.evidence() > 0.0
        } else if is_lead {
            examined < PER_SIGNATURE
        } else {
            // Even `--allow-doubts` does not pass an unexamined signature.
            examined == 0 && !case.is_accepted()
        };

        // A frequent open bug must not sink below every doubt that has had its trials.
        let evidence = seeds.evidence().max(-1.0) + job.score.evidence();
        Claim {
            is_urgent,
            is_lead,
            promise: evidence - f64::from(job.visits) - (examined as f64).ln_1p(),
        }
    }

    /// Ends a visit, and queues the next if that may decide more.
    pub fn end(&mut self, job: AttributionJob, conclusion: Option<&Conclusion>, took: Duration) {
        self.active.remove(&job.suspicion);
        (self.visits, self.of_visits) = (self.visits + 1, self.of_visits + took);

        let signature = &job.suspicion.symptom.signature;
        let doubts = self
            .waiting
            .iter()
            .filter(|it| it.visits > 0 && it.suspicion.symptom.signature == *signature);
        let is_promising =
            job.score.candidate > job.score.base || conclusion.is_some_and(|it| it.trials == 0);
        if job.progress.is_some() && (is_promising || doubts.count() < PER_SIGNATURE) {
            self.waiting.push(job);
        }
    }
}

/// Whether a suspicion is unexamined, and the attributions into its signature rarely decide anything.
fn is_fruitless(suspicion: &Suspicion, all: &Suspicions) -> bool {
    let case = all.of(&suspicion.symptom.signature);
    let decided =
        case.concluded.values().filter(|it| it.attribution != Attribution::Undecided).count();
    case.open.contains(suspicion) && case.concluded.len() - decided >= PER_SIGNATURE * (1 + decided)
}

/// Writes the scenario of a run with suspicions, from which they can be settled later.
///
/// # Errors
/// [`results::Error::Io`].
pub fn save(
    soak: &Path,
    run: u64,
    compared: &Compared,
    all: &Suspicions,
) -> Result<(), results::Error> {
    if compared.pair.suspects().iter().all(|it| all.of(&it.signature).open.len() >= LISTED_MAX) {
        return Ok(());
    }

    let path = soak.join(scenario_of(run));
    let folder = path.parent().unwrap_or(soak);
    std::fs::create_dir_all(folder).map_err(io("create the directory", folder))?;

    let comments = [format!("Run {run} of a soak, which has a finding that the base lacks.")];
    let text = compared.scenario.to_toml_for(&comments, &crate::run::resolve);
    results::write_atomically(&path, text.as_bytes())
}

impl AttributionJob {
    fn new(suspicion: Suspicion, compared: Option<Arc<Compared>>) -> AttributionJob {
        AttributionJob {
            suspicion,
            compared,
            progress: None,
            score: Score::default(),
            visits: 0,
            ordinal: 0,
            may_shrink: true,
            is_hurried: false,
            workers: 1,
        }
    }

    /// `shrinking` is `--shrink`, and `left` is the time until the soak's deadline.
    ///
    /// # Errors
    /// A scenario file cannot be written.
    pub fn run(
        &mut self,
        builds: Builds<'_>,
        soak: &Path,
        shrinking: Duration,
        left: Option<Duration>,
    ) -> anyhow::Result<Conclusion> {
        let (symptom, original) =
            (&self.suspicion.symptom, soak.join(scenario_of(self.suspicion.run)));
        let repeat = || {
            let scenario = PartialSettings::read(&original).and_then(crate::run::resolve).ok()?;
            builds.run(&scenario).map(Arc::new)
        };
        let Some(compared) = self.compared.clone().or_else(repeat) else {
            return Ok(Conclusion::undecided(symptom, Open::Unexamined));
        };

        let number = compared.pair.suspects().iter().take_while(|it| *it != symptom).count() + 1;
        let allowed = left.map_or(shrinking, |it| it.mul_f64(SHRINKING_SHARE).min(shrinking));
        let attributor = Attributor {
            builds,
            symptom,
            ordinal: self.ordinal,
            shrinking: if self.may_shrink { allowed } else { Duration::ZERO },
            budget: shrinking + TRIALS.max(shrinking),
            overtime: left.unwrap_or(OVERTIME),
            is_hurried: self.is_hurried,
            workers: self.workers,
            out: &original.with_extension(format!("{number}.toml")),
        };
        let Visit { mut conclusion, progress } =
            attributor.visit(&compared, self.progress.take())?;
        (self.compared, self.progress) = (Some(compared), progress);
        (self.score, self.visits) = (conclusion.score, self.visits + 1);

        conclusion.scenario =
            conclusion.scenario.and_then(|it| Some(it.strip_prefix(soak).ok()?.into()));
        Ok(conclusion)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::soak::tally::suspicions::tests::add;

    const MINUTE: Duration = Duration::from_mins(1);

    #[test]
    fn the_most_one_sided_failure_goes_first_and_every_signature_is_examined() {
        let mut all = Suspicions::default();
        add(&mut all, "a: open", 0..5, 4, false);
        add(&mut all, "b: rare", 5..6, 0, false);
        add(&mut all, "c: new", 6..8, 0, false);

        let mut attributions = AttributionQueue::resume(Some(&all), 1, true);
        let mut next = |minutes_left: u32| {
            let clock = Clock {
                runs: 20,
                has_runs: true,
                length: Some(MINUTE * 10),
                left: Some(MINUTE * minutes_left),
            };
            let job = attributions.next(&all, 1, attributions.phase(&all, clock))?;
            let Suspicion { run, symptom } = job.suspicion.clone();
            let conclusion = Conclusion::undecided(&symptom, Open::NoRecurrence);
            attributions.end(job, Some(&conclusion), MINUTE);
            all.conclude(run, conclusion);
            Some(run)
        };
        assert_eq!(
            [9, 7, 6, 5, 3, 2].map(&mut next),
            [None, Some(6), Some(5), Some(0), Some(7), Some(1)]
        );
    }
}

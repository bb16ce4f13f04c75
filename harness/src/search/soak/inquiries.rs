//! Schedules the inquiries of a soak with `--base`. They precede new runs, because each open
//! suspicion leaves the soak undecided.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use results::PartialSettings;

use super::reports::io;
use super::suspicions::{LISTED_MAX, Suspicion, Suspicions, scenario_of};
use crate::search::change::inquiry::{Conclusion, Inquiry};
use crate::search::change::pairs::{Builds, Compared};
use crate::triage::attribution::Attribution;

/// The time for the trials of one suspicion, unless `--shrink` is longer.
const TRIALS: Duration = Duration::from_mins(3);
const OVERTIME: Duration = Duration::from_mins(10);
/// Shrinking takes at most this share of the soak's remaining time.
const SHRINKING_SHARE: f64 = 0.55;
/// A signature gets no more inquiries once this many are undecided for each one that is settled.
const UNDECIDED_MAX: usize = 3;

/// The end of a soak in which no new run starts, so that the last suspicion can be settled.
pub fn reserve(suspicions: &Suspicions, length: Duration, shrinking: Duration) -> Duration {
    let divisor = if suspicions.cases().next().is_some() { 3 } else { 6 };
    (length / divisor).min(shrinking + TRIALS.max(shrinking))
}

struct Waiting {
    suspicion: Suspicion,
    /// `None` after the soak was resumed.
    compared: Option<Arc<Compared>>,
}

pub struct InquiryJob {
    pub suspicion: Suspicion,
    compared: Option<Arc<Compared>>,
    ordinal: u32,
    workers: usize,
}

#[derive(Default)]
pub struct Inquiries {
    waiting: Vec<Waiting>,
    /// The workers of each inquiry in progress.
    active: BTreeMap<Suspicion, usize>,
    /// The runs with a suspicion that was not excused. Their others are mostly its consequences, and
    /// wait until the search is over.
    deferred: BTreeSet<u64>,
}

impl Inquiries {
    pub fn resume(suspicions: Option<&Suspicions>) -> Inquiries {
        let open = suspicions
            .into_iter()
            .flat_map(Suspicions::cases)
            .flat_map(|it| it.open.iter().take(LISTED_MAX))
            .cloned();
        let waiting = open.map(|suspicion| Waiting { suspicion, compared: None }).collect();
        Inquiries { waiting, ..Inquiries::default() }
    }

    /// Queues the open suspicions of a run.
    pub fn offer(&mut self, run: u64, compared: Compared, suspicions: &Suspicions) {
        let compared = Arc::new(compared);
        for symptom in compared.pair.suspects() {
            let suspicion = Suspicion { run, symptom };
            if suspicions.of(&suspicion.symptom.signature).open.contains(&suspicion) {
                self.waiting.push(Waiting { suspicion, compared: Some(Arc::clone(&compared)) });
            }
        }
    }

    /// The workers in use.
    pub fn busy(&self) -> usize {
        self.active.values().sum()
    }

    /// The next inquiry. Once the search is over, it gets its share of the `free` workers.
    pub fn next(
        &mut self,
        suspicions: &Suspicions,
        free: usize,
        is_searching: bool,
    ) -> Option<InquiryJob> {
        self.waiting.retain(|it| {
            let case = suspicions.of(&it.suspicion.symptom.signature);
            case.count(Attribution::Introduced) == 0
                && case.count(Attribution::Undecided)
                    < UNDECIDED_MAX * (1 + case.count(Attribution::InBase))
        });

        // A signature that has had fewer inquiries is more likely to be a regression.
        let is_deferred = |it: &Waiting| self.deferred.contains(&it.suspicion.run);
        let due =
            self.waiting.iter().enumerate().filter(|(_, it)| !(is_searching && is_deferred(it)));
        let (at, _) = due.min_by_key(|(_, it)| {
            let signature = &it.suspicion.symptom.signature;
            let active = self.active.keys().filter(|it| it.symptom.signature == *signature).count();
            (is_deferred(it), active + suspicions.of(signature).concluded.len())
        })?;

        let workers = if is_searching { 1 } else { (free / self.waiting.len()).max(1) };
        let Waiting { suspicion, compared } = self.waiting.remove(at);
        self.active.insert(suspicion.clone(), workers);
        let concluded: usize = suspicions.cases().map(|it| it.concluded.len()).sum();
        let ordinal = (concluded + self.active.len()) as u32;
        Some(InquiryJob { suspicion, compared, ordinal, workers })
    }

    pub fn end(&mut self, suspicion: &Suspicion, conclusion: Option<&Conclusion>) {
        self.active.remove(suspicion);
        if conclusion.is_none_or(|it| it.attribution != Attribution::InBase) {
            self.deferred.insert(suspicion.run);
        }
    }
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

impl InquiryJob {
    /// `shrinking` is `--shrink`, and `left` is the time until the soak's deadline.
    ///
    /// # Errors
    /// A scenario file cannot be written.
    pub fn run(
        &self,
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
            return Ok(Conclusion::undecided(symptom, "its run could not be repeated"));
        };

        let number = compared.pair.suspects().iter().take_while(|it| *it != symptom).count() + 1;
        let inquiry = Inquiry {
            builds,
            symptom,
            ordinal: self.ordinal,
            shrinking: left.map_or(shrinking, |it| it.mul_f64(SHRINKING_SHARE).min(shrinking)),
            budget: shrinking + TRIALS.max(shrinking),
            overtime: OVERTIME,
            workers: self.workers,
            out: &original.with_extension(format!("{number}.toml")),
        };
        let mut conclusion = inquiry.settle(&compared)?;
        conclusion.scenario =
            conclusion.scenario.and_then(|it| Some(it.strip_prefix(soak).ok()?.into()));
        Ok(conclusion)
    }
}

//! Schedules the inquiries of a soak with `--base`. They precede new runs, because each open
//! suspicion leaves the soak undecided.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use results::PartialSettings;

use super::reports::io;
use super::suspicions::{FOLDER, Suspicion, Suspicions};
use crate::judge::signature::Signature;
use crate::search::change::inquiry::{Conclusion, Inquiry};
use crate::search::change::pairs::{Builds, Compared};
use crate::triage::attribution::Attribution;
use crate::triage::pair::Symptom;

/// The time for the trials of one suspicion, unless `--shrink` is longer.
const TRIALS: Duration = Duration::from_mins(3);
/// Shrinking takes at most this share of the soak's remaining time.
const SHRINKING_SHARE: f64 = 0.55;
/// A signature gets no more inquiries once this many are undecided for each one that is settled.
const UNDECIDED_MAX: usize = 3;

/// The end of a soak in which no new run starts, so that the last suspicion can be settled.
pub fn reserve(length: Duration, shrinking: Duration) -> Duration {
    (length / 3).min(shrinking + TRIALS.max(shrinking))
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
}

impl Inquiries {
    pub fn resume(suspicions: Option<&Suspicions>) -> Inquiries {
        let open = suspicions.into_iter().flat_map(Suspicions::open).cloned();
        let waiting = open.map(|suspicion| Waiting { suspicion, compared: None }).collect();
        Inquiries { waiting, active: BTreeMap::new() }
    }

    /// Queues the open suspicions of a run.
    pub fn offer(&mut self, run: u64, compared: Compared, suspicions: &Suspicions) {
        let (compared, open) = (Arc::new(compared), BTreeSet::from_iter(suspicions.open()));
        for symptom in compared.pair.suspects() {
            let suspicion = Suspicion { run, symptom };
            if open.contains(&suspicion) {
                self.waiting.push(Waiting { suspicion, compared: Some(Arc::clone(&compared)) });
            }
        }
    }

    /// The workers in use.
    pub fn busy(&self) -> usize {
        self.active.values().sum()
    }

    /// The next inquiry, which gets its share of the `free` workers.
    pub fn next(&mut self, suspicions: &Suspicions, free: usize) -> Option<InquiryJob> {
        let count = |signature: &Signature, wanted| {
            let all = suspicions.of(signature).filter_map(|(_, conclusion)| conclusion);
            all.filter(|it| it.attribution == wanted).count()
        };
        self.waiting.retain(|it| {
            let count = |wanted| count(&it.suspicion.symptom.signature, wanted);
            count(Attribution::Introduced) == 0
                && count(Attribution::Undecided) < UNDECIDED_MAX * (1 + count(Attribution::InBase))
        });

        // A signature that has had fewer inquiries is more likely to be a regression.
        let (at, _) = self.waiting.iter().enumerate().min_by_key(|(_, it)| {
            let signature = &it.suspicion.symptom.signature;
            let active = self.active.keys().filter(|it| it.symptom.signature == *signature).count();
            active
                + count(signature, Attribution::Undecided)
                + count(signature, Attribution::InBase)
        })?;

        let workers = (free / self.waiting.len()).max(1);
        let Waiting { suspicion, compared } = self.waiting.remove(at);
        self.active.insert(suspicion.clone(), workers);
        let ordinal = (suspicions.concluded() + self.active.len()) as u32;
        Some(InquiryJob { suspicion, compared, ordinal, workers })
    }

    pub fn end(&mut self, suspicion: &Suspicion) {
        self.active.remove(suspicion);
    }
}

/// Writes the scenario of a run with suspicions, from which they can be settled later.
///
/// # Errors
/// [`results::Error::Io`].
pub fn save(soak: &Path, run: u64, compared: &Compared) -> Result<(), results::Error> {
    let folder = soak.join(FOLDER);
    std::fs::create_dir_all(&folder).map_err(io("create the directory", &folder))?;

    let comments = [format!("Run {run} of a soak, which has a finding that the base lacks.")];
    let text = compared.scenario.to_toml_for(&comments, &crate::run::resolve);
    let path = Suspicion { run, symptom: Symptom::default() }.scenario();
    results::write_atomically(&soak.join(path), text.as_bytes())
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
        let (symptom, original) = (&self.suspicion.symptom, soak.join(self.suspicion.scenario()));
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
            workers: self.workers,
            out: &original.with_extension(format!("{number}.toml")),
        };
        let mut conclusion = inquiry.settle(&compared)?;
        conclusion.scenario =
            conclusion.scenario.and_then(|it| Some(it.strip_prefix(soak).ok()?.into()));
        Ok(conclusion)
    }
}

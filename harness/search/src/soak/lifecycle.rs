//! Starts or resumes a soak, and concludes the interrupted soaks before it.
//!
//! A soak that was killed may have found a failure that no exit code has reported. If that soak is
//! not resumed, it is summarised here, and its failure fails the new soak, except with `--fresh`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Error};
use cluster::host::machine;
use cluster::words::{plural, shown};
use engine::driver::storage;
use judge::signature::RACE;
use judge::triage::known::{Known, PlannedBug};
use results::exit_code;
use tokio::runtime::Handle;

use super::criteria::Criteria;
use super::plan::{Cell, Plan, PlannedBase};
use super::reports::markdown;
use super::reports::summary::{Problem, State, Summary};
use super::schedule::guides::Guides;
use super::schedule::jobs::Setup;
use super::schedule::shrinker::Shrinker;
use super::schedule::strategy;
use super::store::{Interrupted, Progress, Store};
use super::tally::Tally;
use crate::change::base::Base;
use crate::change::functions::Functions;
use crate::executor::frontend::Frontend;
use crate::executor::interrupts::Interrupts;
use crate::run::Prepared;

/// A soak that is ready to start. The fields from `out` on are the flags of the same names.
pub struct Soak {
    pub requested: Plan,
    /// The built system of each cell.
    pub prepared: Vec<Prepared>,
    /// The base of each cell; empty without `--base`.
    pub bases: Vec<Arc<Base>>,
    pub known: Known,
    pub criteria: Criteria,
    pub out: PathBuf,
    pub corpus: Vec<PathBuf>,
    pub earlier: Vec<PathBuf>,
    pub fresh: bool,
    pub keep: u64,
    pub pack: crate::pack::Scope,
    pub jobs: Option<u32>,
    pub shrink: Option<Duration>,
}

/// Builds each system once.
pub fn systems(cells: &[Cell], frontend: &dyn Frontend) -> Result<Vec<Prepared>, String> {
    let mut prepared: Vec<Prepared> = Vec::new();
    for cell in cells {
        let scenario = cell.scenario.clone();
        let same = prepared.iter().find(|other| {
            other.system_name() == scenario.system && other.has_overrides_of(&scenario)
        });
        let next = match same {
            Some(same) => same.for_scenario(scenario).and_then(|next| {
                // Privileges depend on the system and the mode alone.
                let is_probed = cells[..prepared.len()].iter().any(|other| {
                    (&other.scenario.system, other.scenario.mode)
                        == (&cell.scenario.system, cell.scenario.mode)
                });
                if !is_probed {
                    crate::executor::launcher::require_privileges(&next)?;
                }
                Ok(next)
            }),
            None => frontend.prepare(scenario),
        };
        let mut next = next.map_err(|error| match cells.len() {
            1 => error.to_string(),
            _ => format!("{}: {error}", cell.name),
        })?;
        next.link_first_run_only();
        prepared.push(next);
    }

    let warnings: BTreeSet<String> = prepared.iter().flat_map(Prepared::warnings).collect();
    warnings.iter().for_each(|warning| frontend.note(warning));
    Ok(prepared)
}

/// The builds of `--base`, and their entry in the plan.
pub struct Bases {
    pub by_cell: Vec<Arc<Base>>,
    pub planned: PlannedBase,
}

/// Builds the base of each cell, and compares the binaries.
pub fn bases(name: &str, prepared: &[Prepared], frontend: &dyn Frontend) -> Result<Bases, String> {
    let mut planned = PlannedBase {
        name: name.to_owned(),
        versions: Vec::new(),
        functions: Functions::default(),
    };
    let mut bases: Vec<Arc<Base>> = Vec::new();
    for candidate in prepared {
        let is_same = |it: &Prepared| {
            (it.system_name(), it.backend()) == (candidate.system_name(), candidate.backend())
                && it.has_overrides_of(candidate.scenario())
        };
        if let Some(same) = prepared[..bases.len()].iter().position(is_same) {
            bases.push(Arc::clone(&bases[same]));
            continue;
        }

        let base = Base::prepare(name, candidate, frontend).map_err(|it| it.to_string())?;
        planned.versions.extend([candidate, &base.prepared].map(Prepared::system_version));
        planned.functions.add(&base.prepared, candidate);
        bases.push(base.into());
    }
    Ok(Bases { by_cell: bases, planned })
}

/// What the runs look for in the logs: the systems' alarms, and races if a build can report them.
pub fn alarms(prepared: &[Prepared]) -> BTreeSet<String> {
    let builds =
        BTreeMap::from_iter(prepared.iter().map(|it| ((it.system_name(), it.binary()), it)));
    let races = builds.into_values().any(Prepared::detects_races).then(|| RACE.to_owned());
    prepared.iter().flat_map(Prepared::alarms).cloned().chain(races).collect()
}

/// The open bugs of the systems that these cells test.
pub fn known_bugs(cells: &[Cell], prepared: &[Prepared]) -> Vec<PlannedBug> {
    let mut all: Vec<PlannedBug> = Vec::new();
    for (cell, prepared) in cells.iter().zip(prepared) {
        for bug in prepared.known_bugs() {
            let is_of_other_build = prepared.is_other_build();
            match all
                .iter_mut()
                .find(|it| it.bug == *bug && it.is_of_other_build == is_of_other_build)
            {
                Some(planned) => planned.cells.push(cell.name.clone()),
                None => all.push(PlannedBug {
                    bug: bug.clone(),
                    cells: vec![cell.name.clone()],
                    is_of_other_build,
                }),
            }
        }
    }
    all
}

impl Soak {
    /// Runs the soak and returns its exit code. `display` creates the progress display from the
    /// deadline and the number of runs already done; `publish` receives the result.
    pub fn run<D: FnMut(&Store)>(
        self,
        runtime: &Handle,
        frontend: &'static dyn Frontend,
        display: impl FnOnce(Option<Instant>, u64) -> D,
        publish: impl FnOnce(&Summary, &Path),
    ) -> anyhow::Result<u8> {
        let Soak {
            requested,
            prepared,
            bases,
            known,
            criteria,
            out,
            mut corpus,
            earlier: mut nights,
            fresh,
            keep,
            pack,
            jobs,
            shrink,
        } = self;

        let is_real_time = prepared.iter().any(|it| !it.backend().is_deterministic());
        let could_use_lockstep = is_real_time && prepared.iter().any(Prepared::offers_lockstep);
        if could_use_lockstep && requested.cells.len() == 1 {
            frontend.note(
                "this system supports --mode lockstep, which is deterministic and usually faster",
            );
        }

        let tally = Tally::of(&requested, known);
        let mut interrupted = Store::interrupted(&out, &requested, &tally)
            .map_err(Error::msg)
            .context("cannot read earlier soaks")?;
        let next = interrupted.iter().position(|it| !it.is_over && !fresh);
        let next = next.map(|next| interrupted.remove(next));
        if let Some(Interrupted { store, .. }) = interrupted.first().filter(|_| next.is_none())
            && let Some(keys) = changed_keys(store.plan(), &requested).filter(|_| !fresh)
        {
            frontend
                .note(&format!("{} cannot continue: it differs in {keys}", shown(store.folder())));
        }

        // The other interrupted soaks are not resumed, but their results must still be reported.
        let unreported = interrupted.into_iter().filter(|it| !it.is_reported);
        let earlier: Vec<Concluded> =
            unreported.map(|it| conclude(it, criteria, frontend)).collect();
        let inherited = inherited_failure(&earlier).filter(|_| !fresh);

        let Opened { store, finished } = open(next, &out, requested, tally, frontend)
            .map_err(Error::msg)
            .context("cannot start the soak")?;
        // Leave half of the free space for runs in progress, the log, and other users of the disk.
        let free = storage::free_bytes(store.folder()).unwrap_or(u64::MAX);
        let disk_max = store.kept_bytes().saturating_add(free / 2);
        let mut store = store.with_quotas(keep, disk_max).with_packs(pack);
        let has_nights = !nights.is_empty();
        nights.extend((!fresh).then(|| out.clone()));
        if let Err(error) = store.log_earlier(&nights) {
            frontend.note(&storage::explain(&error));
        } else if has_nights && !bases.is_empty() {
            frontend.note("--earlier has no effect with --base, which supplies the rates");
        } else if has_nights && store.tally().night.earlier.is_none() {
            frontend.note("--earlier has no soak with this system and these settings");
        }

        corpus.extend((!fresh).then_some(out));
        let guides = Guides::load(store.plan(), store.tally(), &corpus, frontend);
        let interrupts = Interrupts::listen(runtime, frontend);
        let plan = store.plan();
        let as_planned = |(prepared, cell): (&Prepared, &Cell)| {
            let mut prepared = prepared.for_scenario(cell.scenario.clone())?;
            prepared.link_first_run_only();
            anyhow::Ok(prepared)
        };
        let prepared: Vec<Prepared> =
            prepared.iter().zip(&plan.cells).map(as_planned).collect::<Result<_, _>>()?;

        let now = machine::unix_ns() / 1_000_000;
        let left = plan.ends_unix_ms().zip(plan.length).map(|(end, length)| {
            // The clock may have been set back since the soak began.
            Duration::from_millis(end.saturating_sub(now)).min(length.0)
        });
        let setup = Setup {
            prepared: &prepared,
            bases: &bases,
            runtime,
            interrupts: &interrupts,
            criteria,
            inherited,
            deadline: left.map(|left| Instant::now() + left),
            jobs: jobs.map(|jobs| jobs as usize),
            shrinker: Shrinker::new(shrink),
            frontend,
            storage_problem: OnceLock::new(),
        };

        let (folder, display) =
            (store.folder().to_owned(), display(setup.deadline, finished.count));
        let summary = strategy::run(&setup, store, finished, guides, display);
        publish(&summary, &folder);

        // Mark the earlier soaks as reported only now. Otherwise a kill of this soak would lose
        // their failures.
        for Concluded { store, summary } in &earlier {
            if let Err(error) = store.report(summary) {
                frontend.note(&storage::explain(&error));
            }
        }
        Ok(summary.exit_code)
    }
}

/// A new or resumed soak.
struct Opened {
    store: Store,
    finished: Progress,
}

/// Resumes the interrupted soak, if there is one, or else creates a new soak.
fn open(
    interrupted: Option<Interrupted>,
    out: &Path,
    requested: Plan,
    tally: Tally,
    frontend: &dyn Frontend,
) -> Result<Opened, String> {
    if let Some(Interrupted { store, finished, .. }) = interrupted {
        let runs = plural(finished.count, "run");
        let folder = shown(store.folder());
        let text = format!(
            "resuming {folder}, which was interrupted after {runs}; --fresh starts a new soak"
        );
        frontend.note(&text);
        if let Some(keys) = changed_keys(store.plan(), &requested) {
            frontend
                .note(&format!("the soak keeps its own {keys}, in place of the current defaults"));
        }
        store.link().map_err(|error| storage::explain(&error))?;
        return Ok(Opened { store, finished });
    }
    let store = Store::create(out, machine::entropy() as u32, requested, tally);
    let store = store.map_err(|error| storage::explain(&error))?;
    Ok(Opened { store, finished: Progress { missing: Vec::new(), next: 0, count: 0 } })
}

/// The settings in which the cells of two plans differ, if any.
fn changed_keys(earlier: &Plan, requested: &Plan) -> Option<String> {
    let cells = earlier.cells.iter().zip(&requested.cells);
    let mut keys = BTreeSet::from_iter(cells.flat_map(|(then, now)| now.differences(then)));
    if earlier.schedule != requested.schedule {
        keys.insert("the version of the schedule".into());
    }
    (!keys.is_empty()).then(|| Vec::from_iter(keys).join(", "))
}

/// An interrupted soak that is not resumed.
struct Concluded {
    store: Store,
    summary: Summary,
}

/// Summarises an interrupted soak that is not resumed.
fn conclude(interrupted: Interrupted, criteria: Criteria, frontend: &dyn Frontend) -> Concluded {
    let store = interrupted.store;
    let ended = store.tally().last_unix_ms.max(store.plan().began_unix_ms);
    let summary = store.summary(State::Interrupted, ended, criteria);
    if interrupted.finished.count > 0 {
        let headline = markdown::headline(&summary);
        frontend.note(&format!("earlier soak {}: {headline}", shown(store.folder())));
    }
    Concluded { store, summary }
}

/// The failure of a killed soak, if no exit code has reported that failure yet.
fn inherited_failure(earlier: &[Concluded]) -> Option<Problem> {
    let Concluded { store, .. } =
        earlier.iter().find(|it| it.summary.exit_code == exit_code::VIOLATION)?;
    let text = format!("the interrupted soak {} had failed", shown(store.folder()));
    Some(Problem { exit_code: exit_code::VIOLATION, text })
}

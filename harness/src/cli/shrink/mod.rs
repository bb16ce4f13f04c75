//! `whitewater shrink`: minimises a failing run or scenario, and writes a scenario file that still
//! has the same failure.
//!
//! This folder has the flags and the output. The algorithm is in `search::shrink`.

mod conclude;
mod display;
mod settle;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Mutex, OnceLock};
use std::time::Instant;

use anyhow::Context as _;
use clap::Args;
use cluster::host::scratch::Scratch;
use cluster::words::shown;
use judge::signature::Signature;
use results::scenario::{Mark, Seeds};
use results::{Settings, Span, derived};
use search::executor::frontend::{Frontend as _, usage};
use search::executor::launcher::Launcher;
use search::replay::{extracted, filled_in, locate, restore_host};
use search::shrink::job::{Job, RecordedRun, Stopwatch, target};
use search::shrink::minimize;
use search::shrink::outcome::{Shrunk, Unsaved};

use super::scenario_flags::OverrideFlags;
use super::terminal::{Terminal, listen};
use super::{Format, help, output, runtime};

const SEEDS: &str = "1..2001";

/// Flags of `shrink`.
#[derive(Args)]
#[command(after_long_help = help::shrink())]
pub struct Arguments {
    /// The directory of a failing run, or a scenario file that fails with some seed.
    target: PathBuf,
    /// The signature of the failure to preserve, or a check for any of its failures [default: the
    /// signature of the seeded bug's check, else of the first finding].
    #[arg(long)]
    check: Option<Signature>,
    /// Decide whether the failure is new since OLD: a binary, a release or a system file.
    #[arg(long, value_name = "OLD", conflicts_with_all = ["trust_embedded", "mark"])]
    base: Option<String>,
    /// Seeds to search if there is no failing lockstep run yet.
    #[arg(long, default_value = SEEDS)]
    seed: Seeds,
    /// Time budget, including reproduction [default: 1m; 10m for unmodified binaries and real-time
    /// runs].
    #[arg(long)]
    budget: Option<Span>,
    /// For soaks: count --budget in CPU time, and end within this time.
    #[arg(long, hide = true, requires = "budget")]
    within: Option<Span>,
    /// For soaks: the system is built, and other runs are using its files.
    #[arg(long, hide = true)]
    built: bool,
    /// Parallel runs [default: the number of CPUs; in real time, based on measured load].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    jobs: Option<u32>,
    /// The scenario file to write [default: shrunk.toml in the run's directory, NAME-shrunk.toml
    /// beside a scenario file].
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Expected result as a regression test (`run --regressions`): `must-fail` until the bug is fixed,
    /// then `must-stay-fixed` [default: must-fail; none for a seeded bug].
    #[arg(long)]
    mark: Option<Mark>,
    /// Override the recorded system, for example if its file has moved.
    #[arg(long)]
    #[arg(alias = "compose")]
    system: Option<String>,
    #[command(flatten)]
    overrides: OverrideFlags,
    /// Also print the whole timeline of the smallest scenario.
    #[arg(long)]
    verbose: bool,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// Returns 0 if a failing scenario was written, and 3 if the failure was not reproduced.
pub fn main(arguments: &Arguments) -> anyhow::Result<u8> {
    shrink(arguments, |shrunk, met| {
        conclude::conclude(shrunk, met, arguments.format, arguments.verbose)
    })
}

/// Shrinks a run that another command has found, and returns the scenario and its path. It prints
/// the result only as text.
pub fn found_run(
    run: &Path,
    check: Option<Signature>,
    (budget, jobs): (Span, Option<u32>),
    format: Format,
) -> anyhow::Result<Option<(Settings, PathBuf)>> {
    let arguments = Arguments {
        target: run.to_owned(),
        check,
        base: None,
        seed: SEEDS.parse()?,
        budget: Some(budget),
        within: None,
        built: false,
        jobs,
        out: None,
        mark: None,
        system: None,
        overrides: OverrideFlags::default(),
        verbose: false,
        format,
    };

    let mut result = None;
    shrink(&arguments, |shrunk, met| {
        result = Some((shrunk.scenario.clone(), shrunk.path.clone()));
        if format == Format::Text { conclude::conclude(shrunk, met, format, false) } else { 0 }
    })?;
    Ok(result)
}

/// `conclude` gets the result and the signatures of all runs, and returns the exit code.
fn shrink(
    arguments: &Arguments,
    conclude: impl FnOnce(&Shrunk, &BTreeSet<Signature>) -> u8,
) -> anyhow::Result<u8> {
    // Resolve symlinks now, because `latest` may soon link to another run.
    let path = arguments.target.canonicalize().unwrap_or_else(|_| arguments.target.clone());
    let out = arguments.out.clone().unwrap_or_else(|| default_out(&path));

    let (system, overrides) = (arguments.system.as_deref(), arguments.overrides.get());
    let extracted = extracted(&path, &overrides)?;
    // The target's signature must be masked like those of the trials.
    results::RunDir::open(&extracted).iter().for_each(cluster::secrets::seen::add_run);
    let mut target = target(&extracted).map_err(usage)?;
    if let Some(RecordedRun { run, manifest, .. }) = &mut target.run {
        manifest.scenario = locate(run, manifest, system, &overrides, &Terminal)?;
        target.scenario =
            Settings { seed: Some(manifest.seed), case: None, ..manifest.scenario.clone() };
    } else if overrides.trust_embedded {
        return Err(usage("--trust-embedded needs a run directory").into());
    } else {
        if let Some(system) = system {
            system.clone_into(&mut target.scenario.system);
        }
        target.scenario.apply(&overrides);
    }
    if let Some(note) = target.run.as_ref().and_then(|it| filled_in(&it.run)) {
        output::print_note(&note);
    }

    if arguments.built {
        cluster::system::assume_built();
    }
    let mut prepared = Terminal.prepare(target.scenario.clone())?;
    if let Some(RecordedRun { manifest, .. }) = &target.run {
        prepared = prepared.with_draws_of(manifest);
        restore_host(manifest, &mut prepared, system, &overrides, &Terminal)?;
    }

    // Create the directory before the search, so that a failure to create it cannot lose the
    // search's result.
    if let Some(directory) = out.parent() {
        std::fs::create_dir_all(directory)
            .map_err(|error| usage(format!("cannot create {}: {error}", directory.display())))?;
    }

    let runtime = runtime()?;
    let scratch = Scratch::new("shrink").context("cannot create a temporary directory")?;
    let stop = listen(&runtime);
    let (storage_problem, signatures) = (OnceLock::new(), Mutex::default());
    let earlier = keep_earlier(&out)?;
    let job = Job {
        frontend: &Terminal,
        display: |check, began, budget| {
            let display = display::Display::new(check, began, budget);
            Box::new(move |progress| display.show(progress))
        },
        check: arguments.check.as_ref(),
        seeds: &arguments.seed.0,
        jobs: arguments.jobs,
        target: &target,
        prepared: &prepared,
        launcher: Launcher {
            storage_problem: Some(&storage_problem),
            signatures: Some(&signatures),
            ..Launcher::new(&prepared, scratch.path(), runtime.handle())
        },
        out: &out,
        mark: arguments.mark,
        began: match arguments.budget.zip(arguments.within) {
            Some((budget, within)) => Stopwatch::of_cpu(budget.0, within.0),
            None => Stopwatch::since(Instant::now()),
        },
        budget: arguments.budget.map(|budget| budget.0),
        is_interrupted: &|| stop.load(Ordering::Relaxed) || storage_problem.get().is_some(),
    };

    if let Some(base) = &arguments.base {
        let conclusion = settle::settle(&job, base);
        earlier.iter().for_each(|it| {
            output::print_note(&format!("the earlier file is kept as {}", shown(it)))
        });
        if let Some(problem) = storage_problem.get() {
            anyhow::bail!("{problem}");
        }
        return Ok(settle::print(&conclusion?, base, arguments.format));
    }

    let found = minimize(&job);
    let is_confirmed = found.as_ref().is_ok_and(|it| it.confirmation.violated.is_some());
    match earlier {
        Some(copy)
            if is_confirmed && storage_problem.get().is_none()
                || std::fs::read(&copy).ok() == std::fs::read(&out).ok() =>
        {
            _ = std::fs::remove_file(copy)
        }
        Some(copy) => output::print_note(&format!("the earlier file is kept as {}", shown(&copy))),
        None => {}
    }
    if let Some(unsaved) = found.as_ref().err().and_then(|it| it.downcast_ref::<Unsaved>()) {
        anstream::eprintln!("{}", unsaved.text);
    }

    // Report a storage problem as an error: a run that could not be recorded is no evidence that
    // its scenario passes.
    if let Some(problem) = storage_problem.get() {
        found
            .inspect(|_| output::print_note(&format!("the result so far is in {}", shown(&out))))
            .ok();
        anyhow::bail!("{problem}");
    }
    Ok(conclude(&found?, &signatures.into_inner().unwrap_or_default()))
}

/// Copies the file at `out`, which the first intermediate result would replace.
fn keep_earlier(out: &Path) -> anyhow::Result<Option<PathBuf>> {
    let mut names =
        (1..u32::MAX).map(|number| PathBuf::from(format!("{}.~{number}~", out.display())));
    let Some(copy) = names.find(|it| derived::is_free(it, |_| false)).filter(|_| out.is_file())
    else {
        return Ok(None);
    };
    results::write_atomically(&copy, &std::fs::read(out)?)?;
    Ok(Some(copy))
}

/// The default of `--out`.
fn default_out(target: &Path) -> PathBuf {
    let stem = target.file_stem().unwrap_or_default().to_string_lossy();
    let usual = match target.is_dir() {
        true => target.join("shrunk.toml"),
        false => target.with_file_name(format!("{stem}-shrunk.toml")),
    };
    derived::free_name(&usual, derived::marked("# Violates "))
}

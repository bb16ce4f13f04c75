//! Builds the base, and mounts it where the candidate is.
//!
//! A program copies its path and environment to its heap, so they move its schedule. But a base at
//! the candidate's path may load the candidate's libraries, and would then share its regressions.
//! A placement is therefore used only while its runs open no other files than the base does at home.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use results::{Settings, Span};

use crate::manifest::{Entry, Listing, Manifest};
use crate::run::{FileStamps, Finished, Prepared, RunResult, UsageError, make_absolute};
use crate::search::frontend::{Frontend, usage};
use crate::search::launcher::Launcher;
use crate::system::{built_in_names, is_compose, split_version};

const PROBE_LENGTH: Span = Span(Duration::from_millis(500));
const SAME_BUILD: &str = "--base names the build under test, so no failure can count as introduced";
const FORMS: &str = "expected a built binary, a system file, or a release such as etcd@3.6.1";
const OWN_PATH: &str = "the base does not work at the candidate's path, so it ran at its own, which may move its schedule";

/// Paths of the base, and where its programs see them.
type Placement = Vec<(PathBuf, PathBuf)>;

pub struct Base {
    pub prepared: Prepared,
    pub detects_races: bool,
    /// The options that the two system files declare differently. The base draws its own.
    own_options: BTreeSet<String>,
    /// The stamps of the candidate and of the base.
    stamps: [FileStamps; 2],
    /// Chosen before the first run; `None` inside if no placement works.
    placement: OnceLock<Option<Placement>>,
    /// The digests of the files that the base has opened at its own path.
    own_files: Mutex<BTreeSet<String>>,
    /// [`Manifest::fragility`] of the first run.
    fragility: OnceLock<Option<String>>,
}

impl Base {
    /// Builds `--base NAME`: a binary, a release of a built-in system, or a system file.
    pub fn prepare(
        name: &str,
        candidate: &Prepared,
        frontend: &dyn Frontend,
    ) -> Result<Base, UsageError> {
        if !candidate.backend().is_deterministic() {
            return Err(usage("--base needs --mode lockstep"));
        }

        frontend.step(&format!("preparing the base {name}"));
        let prepared = build(name, candidate, frontend).map_err(|UsageError(why)| {
            match why.strip_prefix("--binary ") {
                Some(rest) => usage(format!("--base {rest}; {FORMS}")),
                None => usage(format!("--base {name}: {why}")),
            }
        })?;

        let [own, its] = [&prepared, candidate].map(|it| {
            let (system, _version) = split_version(it.system_name());
            (system, it.product())
        });
        let is_same = own == its && prepared.place("cache_dir") == candidate.place("cache_dir");
        match candidate.binary() {
            None if is_same => {
                return Err(usage(format!("{SAME_BUILD}: name the change's build with --binary")));
            }
            Some(_) if is_same => frontend.note(SAME_BUILD),
            _ => {}
        }

        let is_shared = |option: &_| prepared.nodes_options().iter().any(|it| it == *option);
        let differing = candidate.nodes_options().iter().filter(|it| !is_shared(it));
        let drawn = differing.filter(|(name, _)| !prepared.scenario().options.contains_key(*name));
        Ok(Base {
            own_options: drawn.map(|(name, _)| name.clone()).collect(),
            detects_races: prepared.detects_races(),
            stamps: [candidate, &prepared].map(Prepared::system_stamps),
            placement: OnceLock::new(),
            own_files: Mutex::default(),
            fragility: OnceLock::new(),
            prepared,
        })
    }

    /// Runs a scenario of the launcher's system on the base.
    ///
    /// # Errors
    /// Why the run could not start.
    pub fn run(&self, launcher: &Launcher<'_>, scenario: &Settings) -> Result<Finished, String> {
        let own = self.prepared.scenario();
        let (system, binary) = (own.system.clone(), own.binary.clone());
        let mut scenario = update!(Settings { system, binary, ..scenario.clone() });
        scenario.options.retain(|name, _| !self.own_options.contains(name));

        let placement = self.placement.get_or_init(|| self.place(launcher, &scenario));
        let Some(placement) = placement.clone().filter(|it| !it.is_empty()) else {
            return self.run_at(Placement::new(), launcher, &scenario);
        };

        let placed = self.run_at(placement, launcher, &scenario)?;
        let opened = opened_files(&placed).unwrap_or_default();
        if opened.is_subset(&self.own_files()) {
            return Ok(placed);
        }

        // Some files, such as plugins, are opened only after a fault.
        let at_home = self.run_at(Placement::new(), launcher, &scenario)?;
        self.own_files().extend(opened_files(&at_home).unwrap_or_default());
        let (used, unused) =
            if opened.is_subset(&self.own_files()) { (placed, at_home) } else { (at_home, placed) };
        let _ = std::fs::remove_dir_all(unused.run_dir.path());
        Ok(used)
    }

    fn own_files(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.own_files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn was_either_replaced(&self, candidate: &Prepared) -> bool {
        self.stamps != [candidate, &self.prepared].map(Prepared::system_stamps)
    }

    pub fn caveats(&self) -> impl Iterator<Item = &str> {
        let own_path = (self.placement.get() == Some(&None)).then_some(OWN_PATH);
        own_path.into_iter().chain(self.fragility.get().and_then(Option::as_deref))
    }

    fn run_at(
        &self,
        placement: Placement,
        launcher: &Launcher<'_>,
        scenario: &Settings,
    ) -> Result<Finished, String> {
        let prepared = self.prepared.for_scenario(scenario.clone()).map_err(|it| it.to_string())?;
        let prepared = &prepared.in_place_of(launcher.prepared, placement);
        let finished = Launcher { prepared, signatures: None, ..*launcher }.run(scenario);
        let finished = finished.ok_or("its run could not be started")?;
        self.fragility
            .get_or_init(|| Manifest::read(&finished.run_dir.manifest()).ok()?.fragility());
        Ok(finished)
    }

    fn place(&self, launcher: &Launcher<'_>, scenario: &Settings) -> Option<Placement> {
        let mut placements = placements(&self.prepared, launcher.prepared);
        placements.dedup();
        if !self.prepared.backend().is_traced() || placements.iter().all(Vec::is_empty) {
            return Some(Placement::new());
        }

        let probe = update!(Settings {
            faults: vec!["none".into()],
            fault: Vec::new(),
            op: Vec::new(),
            episode: None,
            time_limit: PROBE_LENGTH,
            ..scenario.clone().unbranched()
        });
        let opened = |placement| {
            let finished = self.run_at(placement, launcher, &probe).ok()?;
            let files = opened_files(&finished);
            let _ = std::fs::remove_dir_all(finished.run_dir.path());
            files
        };

        let Some(own) = opened(Placement::new()) else { return Some(Placement::new()) };
        self.own_files().clone_from(&own);
        placements.into_iter().find(|it| opened(it.clone()).as_ref() == Some(&own))
    }
}

fn build(
    name: &str,
    candidate: &Prepared,
    frontend: &dyn Frontend,
) -> Result<Prepared, UsageError> {
    let scenario = candidate.scenario().clone();
    let (file, _) = split_version(name);
    let is_built_in = built_in_names().contains(&file) && !Path::new(name).is_file();
    if !(is_built_in || file.ends_with(".toml") || is_compose(file.as_ref())) {
        let mut binary = Some(name.to_owned());
        make_absolute(&mut binary, &mut None);
        return frontend.prepare(update!(Settings { binary, ..scenario }));
    }

    let before = candidate.system_version();
    let scenario = update!(Settings { system: name.to_owned(), binary: None, ..scenario });
    let base = frontend.prepare(scenario.clone())?;
    if candidate.system_version() != before || !is_built_in && base.shares_output_with(candidate) {
        return Err(usage(
            "both systems build to the same path: give each its own `version`, or build below {system_dir}",
        ));
    }

    // A release draws other faults than a user's binary does, unless it runs as such a binary.
    match base.product().filter(|_| is_built_in && candidate.binary().is_some()) {
        Some(path) => frontend
            .prepare(update!(Settings { binary: Some(path.display().to_string()), ..scenario })),
        None => Ok(base),
    }
}

/// The placements to try: the base's whole tree, and then only its program.
fn placements(base: &Prepared, candidate: &Prepared) -> Vec<Placement> {
    let places = |name| base.place(name).filter(|it| it.exists()).zip(candidate.place(name));
    let product = base.product().zip(candidate.product());
    let trees = [product.clone(), places("system_dir")].map(|it| it.map(trees_of));

    let complete = |paths: &[Option<(PathBuf, PathBuf)>]| {
        let all = paths.iter().flatten().cloned().chain(places("cache_dir"));
        let mut all = Vec::from_iter(all.filter(|(own, seen)| own != seen));
        all.dedup();
        all
    };
    vec![complete(&trees), complete(&[product])]
}

/// Two paths without their common suffix, such as the roots of two checkouts.
fn trees_of((mut own, mut seen): (PathBuf, PathBuf)) -> (PathBuf, PathBuf) {
    let is_nested = |path: &Path| path.iter().count() > 2;
    while own.file_name() == seen.file_name() && is_nested(&own) && is_nested(&seen) {
        own.pop();
        seen.pop();
    }
    (own, seen)
}

/// The digests of the files that a run opened; `None` if it did not start.
fn opened_files(Finished { run_dir, result, .. }: &Finished) -> Option<BTreeSet<String>> {
    let listing = Listing::read(&run_dir.path().join(Listing::RECORDED));
    let identity = |(path, entry): (PathBuf, Entry)| match entry {
        Entry::Omitted(_) => results::manifest::file_digest(&path).ok(),
        entry => entry.digest().map(str::to_owned),
    };
    let has_run = matches!(result, RunResult::Judged(it) if it.harness_failures.is_empty());
    Some(listing.ok().filter(|_| has_run)?.files.into_iter().filter_map(identity).collect())
}

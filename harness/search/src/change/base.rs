//! Builds the *base* of `--base`, the version before a change, and mounts it at the path of the
//! changed build, the *candidate*. One seed should give the same execution on both.
//!
//! A program copies its path and environment to its heap, so they move its schedule. But a base at
//! the candidate's path may load the candidate's libraries, and would then share its regressions. A
//! placement is therefore used only while its runs open no other files than the base does at its
//! own path (*at home*). Even at home, a variable such as `LD_LIBRARY_PATH` can lead it into the
//! candidate's tree. It must then see its own tree there, or its runs do not count.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use cluster::manifest::{Entry, Listing, Manifest};
use cluster::system::{
    Places, SYSTEM_FILE, System, built_in_names, cache, file_of, fill, is_compose, is_solution,
    split_version,
};
use results::{Settings, Span};
use tracer::origin::Runtime;

use crate::executor::frontend::{Frontend, usage};
use crate::executor::launcher::Launcher;
use crate::run::inputs::{digest, trees::is_library};
use crate::run::{FileStamps, Finished, Prepared, RunResult, UsageError, make_absolute};

const PROBE_LENGTH: Span = Span(Duration::from_millis(500));
const SAME_BUILD: &str = "--base names the build under test, so no failure can count as introduced";
/// The start of a caveat.
pub(crate) const UNCOMPARED: &str =
    "a regression counts as the base's if it is in what both builds use:";
const FORMS: &str = "expected a built binary, a system file, or a release such as etcd@3.6.1";
const OWN_PATH: &str = "the base does not work at the new build's path, so it ran at its own, which may move its schedule";

const SHELLS: [&str; 5] = ["sh", "bash", "dash", "ash", "zsh"];
/// The extensions of the files that interpreters and virtual machines run.
const CODE: [&str; 14] = [
    "jar", "class", "py", "pyc", "js", "mjs", "ts", "rb", "pl", "php", "lua", "beam", "exs", "dll",
];

/// Paths of the base, and where its programs see them.
type Placement = Vec<(PathBuf, PathBuf)>;

/// The digest of each file that a run opened.
type Opened = BTreeMap<PathBuf, String>;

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
    /// The roots of the two checkouts, as far as the builds' paths tell them.
    trees: Placement,
    /// The digests of the candidate's libraries of which the base has another version, with their paths.
    foreign: Mutex<BTreeMap<String, PathBuf>>,
    /// The caveat about an image that both builds name, or a library of which the base has no copy.
    common_code: OnceLock<String>,
    /// [`Manifest::fragility`] of the first run.
    fragility: OnceLock<Option<String>>,
}

impl Base {
    /// Builds `--base NAME`: a binary, a release of a built-in system, or a system file or its directory.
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
            (Path::new(system).canonicalize().unwrap_or(system.into()), it.product())
        });
        let is_same = own == its && prepared.place("cache_dir") == candidate.place("cache_dir");
        match candidate.binary() {
            None if is_same => {
                return Err(usage(format!("{SAME_BUILD}: name the change's build with --binary")));
            }
            Some(_) if is_same => frontend.note(SAME_BUILD),
            _ => {}
        }

        if let Some(image) = candidate.only_image_with(&prepared) {
            return Err(usage(format!(
                "{SAME_BUILD}: both systems run the image {}, so give each build its own tag or path",
                results::shown(&image)
            )));
        }

        let images =
            Vec::from_iter(candidate.common_images(&prepared).iter().map(|it| results::shown(it)))
                .join(", ");
        let common_code = match images.is_empty() {
            true => OnceLock::new(),
            false => format!("{UNCOMPARED} the image {images}").into(),
        };

        let is_shared = |option: &_| prepared.nodes_options().iter().any(|it| it == *option);
        let differing = candidate.nodes_options().iter().filter(|it| !is_shared(it));
        let drawn = differing.filter(|(name, _)| !prepared.scenario().options.contains_key(*name));
        Ok(Base {
            own_options: drawn.map(|(name, _)| name.clone()).collect(),
            detects_races: prepared.detects_races(),
            stamps: [candidate, &prepared].map(Prepared::system_stamps),
            placement: OnceLock::new(),
            own_files: Mutex::default(),
            trees: checkouts(&prepared, candidate),
            foreign: Mutex::default(),
            common_code,
            fragility: OnceLock::new(),
            prepared,
        })
    }

    /// Runs a scenario of the launcher's system on the base.
    ///
    /// # Errors
    /// The run could not start, or it ran the candidate's code.
    pub fn run(&self, launcher: &Launcher<'_>, scenario: &Settings) -> Result<Finished, String> {
        let own = self.prepared.scenario();
        let (system, binary) = (own.system.clone(), own.binary.clone());
        let mut scenario = Settings { system, binary, ..scenario.clone() };
        scenario.options.retain(|name, _| !self.own_options.contains(name));

        let finished = self.run_placed(launcher, &scenario)?;
        let Some(path) = self.borrowed_library(&finished, launcher.prepared) else {
            return Ok(finished);
        };
        let _ = std::fs::remove_dir_all(finished.run_dir.path());
        Err(format!(
            "it loads the new build's {}: give --base the system file of a whole checkout, which names its libraries below {{system_dir}}",
            results::shown(&path)
        ))
    }

    fn run_placed(&self, launcher: &Launcher<'_>, scenario: &Settings) -> Result<Finished, String> {
        let placement = self.placement.get_or_init(|| self.place(launcher, scenario));
        let Some(placement) = placement.clone().filter(|it| !it.is_empty()) else {
            return self.run_at_home(launcher, scenario);
        };

        let placed = self.run_at(placement, launcher, scenario)?;
        let opened = BTreeSet::from_iter(opened_files(&placed).unwrap_or_default().into_values());
        if opened.is_subset(&self.own_files()) {
            return Ok(placed);
        }

        // Some files, such as plugins, are opened only after a fault.
        let at_home = self.run_at_home(launcher, scenario)?;
        let (used, unused) =
            if opened.is_subset(&self.own_files()) { (placed, at_home) } else { (at_home, placed) };
        let _ = std::fs::remove_dir_all(unused.run_dir.path());
        Ok(used)
    }

    /// Runs the base at its own path, and learns which files it should open.
    fn run_at_home(
        &self,
        launcher: &Launcher<'_>,
        scenario: &Settings,
    ) -> Result<Finished, String> {
        let finished = self.run_at(Placement::new(), launcher, scenario)?;
        let opened = opened_files(&finished).unwrap_or_default();
        for (path, found) in &opened {
            let own = self.own_version(path, &opened).filter(|it| it != found);
            if own.is_some() && is_library(path) {
                self.foreign().insert(found.clone(), path.clone());
            } else {
                self.own_files().insert(found.clone());
            }
            self.own_files().extend(own);
        }
        Ok(finished)
    }

    /// For a file of the candidate's checkout: the digest of the base's, unless the run opened that too.
    fn own_version(&self, path: &Path, opened: &Opened) -> Option<String> {
        self.trees.iter().find_map(|(own, seen)| {
            let is_own = path.starts_with(own) && !seen.starts_with(own);
            let copy = own.join(path.strip_prefix(seen).ok().filter(|_| !is_own)?);
            // The name of a library ends with its version, which the change may have raised.
            let names = std::iter::successors(Some(copy), |it| {
                it.to_string_lossy().contains(".so.").then(|| it.with_extension(""))
            });
            let copy = names.take(4).find_map(|it| it.canonicalize().ok())?;
            digest(&copy).filter(|_| !opened.contains_key(&copy))
        })
    }

    /// A library of the candidate that a run of the base has loaded, and that may hold the change.
    fn borrowed_library(&self, finished: &Finished, candidate: &Prepared) -> Option<PathBuf> {
        let opened = opened_files(finished)?;
        if let Some(path) = opened.values().find_map(|it| self.foreign().get(it).cloned()) {
            return Some(path);
        }

        // Without a copy to compare, it may be a dependency. But if the programs are equal, nothing
        // else can hold the change.
        let [own, its] = [&self.prepared, candidate].map(|it| it.product()?.canonicalize().ok());
        let (own, its) = own.zip(its)?;
        let is_lent = |path: &&PathBuf| {
            let is_in_checkout = self.trees.iter().any(|(own, seen)| {
                path.starts_with(seen) && (own == seen || !path.starts_with(own))
            });
            let has_copy = self.own_version(path, &opened).is_some();
            is_in_checkout && !has_copy && is_linked(path, &own)
        };
        let path = opened.keys().find(is_lent)?;
        if digest(&own) == digest(&its) {
            return Some(path.clone());
        }
        self.common_code
            .get_or_init(|| format!("{UNCOMPARED} the library {}", results::shown(path)));
        None
    }

    /// Whether both builds are shell scripts that ran only the same programs, none from a checkout.
    pub(crate) fn has_same_server(
        &self,
        own: &Finished,
        its: &Finished,
        candidate: &Prepared,
    ) -> bool {
        let is_script = |it: &Prepared| it.product().is_some_and(|path| is_shell(&path));
        if !is_script(&self.prepared) || !is_script(candidate) {
            return false;
        }

        let programs = |run: &Finished| {
            let mut opened = opened_files(run).unwrap_or_default();
            opened.retain(|path, _| is_program(path));
            opened
        };
        // The directory of a shell is no checkout.
        let trees = self.trees.iter().flat_map(|(own, seen)| [own, seen]);
        let trees = Vec::from_iter(trees.filter(|it| !it.join("sh").exists()));
        let (own, its) = (programs(own), programs(its));
        let is_built = own
            .keys()
            .chain(its.keys())
            .any(|path| trees.iter().any(|tree| path.starts_with(tree)));
        // One script may run further utilities.
        let has_all =
            |one: &Opened, other: &Opened| other.iter().all(|(path, it)| one.get(path) == Some(it));
        !own.is_empty()
            && !its.is_empty()
            && (has_all(&own, &its) || has_all(&its, &own))
            && !is_built
    }

    fn foreign(&self) -> MutexGuard<'_, BTreeMap<String, PathBuf>> {
        self.foreign.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn own_files(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.own_files.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn was_either_replaced(&self, candidate: &Prepared) -> bool {
        self.stamps != [candidate, &self.prepared].map(Prepared::system_stamps)
    }

    pub fn caveats(&self) -> impl Iterator<Item = &str> {
        let own_path = (self.placement.get() == Some(&None)).then_some(OWN_PATH);
        own_path
            .into_iter()
            .chain(self.common_code.get().map(String::as_str))
            .chain(self.fragility.get().and_then(Option::as_deref))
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

        let probe = Settings {
            faults: vec!["none".into()],
            fault: Vec::new(),
            op: Vec::new(),
            episode: None,
            time_limit: PROBE_LENGTH,
            ..scenario.clone().unforked()
        };
        let opened = |finished: Result<Finished, String>| {
            let finished = finished.ok()?;
            let files = opened_files(&finished);
            let _ = std::fs::remove_dir_all(finished.run_dir.path());
            Some(BTreeSet::from_iter(files?.into_values()))
        };
        let Some(at_home) = opened(self.run_at_home(launcher, &probe)) else {
            return Some(Placement::new());
        };

        // It must open each of those files, or its own version of that file.
        let is_whole = |files: BTreeSet<String>| {
            files.len() == at_home.len() && files.is_subset(&self.own_files())
        };
        placements
            .into_iter()
            .find(|it| opened(self.run_at(it.clone(), launcher, &probe)).is_some_and(is_whole))
    }
}

/// The first bytes of a file, up to the end of its first line.
fn first_line(path: &Path) -> String {
    let mut start = Vec::new();
    let _ = File::open(path).and_then(|it| it.take(80).read_to_end(&mut start));
    String::from_utf8_lossy(&start).lines().next().unwrap_or_default().to_owned()
}

/// Whether it is a shell, or a script of one.
fn is_shell(path: &Path) -> bool {
    let first_line = first_line(path);
    let program = first_line.strip_prefix("#!").or(path.to_str()).unwrap_or_default();

    // The name decides for what `env` looks up, and for a link to BusyBox.
    program.split_whitespace().map(Path::new).any(|word| {
        match word.is_absolute().then(|| Runtime::of_file(word)).flatten() {
            Some(Runtime::Utility) | None => SHELLS.iter().any(|it| word.ends_with(it)),
            Some(runtime) => runtime == Runtime::Shell,
        }
    })
}

/// Whether a file has code, other than that of a shell.
fn is_program(path: &Path) -> bool {
    let has_magic = ["\x7fELF", "#!"].iter().any(|it| first_line(path).starts_with(it));
    let has_extension = path.extension().is_some_and(|own| CODE.iter().any(|it| own == *it));
    (has_magic || has_extension) && !is_shell(path)
}

/// Whether a program names this shared library, which is none of the system's.
fn is_linked(library: &Path, program: &Path) -> bool {
    let name = library.file_name().unwrap_or_default().to_string_lossy();
    let Some((stem, _)) = name.split_once(".so").filter(|_| !library.starts_with("/usr")) else {
        return false;
    };
    std::fs::read(program)
        .is_ok_and(|it| memchr::memmem::find(&it, format!("{stem}.so").as_bytes()).is_some())
}

/// The directories of the base, each with that of the candidate.
fn checkouts(base: &Prepared, candidate: &Prepared) -> Placement {
    let program = |it: &Prepared| Some(it.product()?.canonicalize().ok()?.parent()?.to_owned());
    let system = |it: &Prepared| it.place("system_dir")?.canonicalize().ok();
    let pairs = [program(base).zip(program(candidate)), system(base).zip(system(candidate))];
    pairs
        .into_iter()
        .flatten()
        .map(|(own, seen)| if own == seen { (own, seen) } else { trees_of((own, seen)) })
        .collect()
}

fn build(
    name: &str,
    candidate: &Prepared,
    frontend: &dyn Frontend,
) -> Result<Prepared, UsageError> {
    let scenario = candidate.scenario().clone();
    // A directory stands for its system, unless the build is a directory too, such as a class path.
    let is_checkout = Path::new(name).join(SYSTEM_FILE).is_file()
        && !candidate.product().is_some_and(|it| it.is_dir());
    let file = (is_checkout || is_solution(name)).then(|| file_of(name));
    let file = file.transpose().map_err(usage)?;
    let name = file.as_deref().unwrap_or(name);
    let (file, _) = split_version(name);
    let is_built_in = built_in_names().contains(&file) && !Path::new(name).is_file();
    if !(is_built_in || file.ends_with(".toml") || is_compose(file.as_ref())) {
        let mut binary = Some(name.to_owned());
        make_absolute(&mut binary, &mut None);
        return frontend.prepare(Settings { binary, ..scenario });
    }

    let before = candidate.system_version();
    let scenario = Settings { system: name.to_owned(), binary: None, ..scenario };
    if candidate.binary().is_some() && would_replace(&scenario.system, candidate) {
        return Err(usage("its build would replace the --binary: copy that elsewhere first"));
    }
    let base = frontend.prepare(scenario.clone())?;
    if candidate.system_version() != before || !is_built_in && base.shares_output_with(candidate) {
        return Err(usage(
            "both systems build to the same path: give each its own `version`, or build below {system_dir}",
        ));
    }

    // A release sees other paths and variables than a user's binary does, unless it runs as such a binary.
    match base.product().filter(|_| is_built_in && candidate.binary().is_some()) {
        Some(path) => {
            frontend.prepare(Settings { binary: Some(path.display().to_string()), ..scenario })
        }
        None => Ok(base),
    }
}

/// Whether a system has a build, whose product is the candidate's file.
fn would_replace(name: &str, candidate: &Prepared) -> bool {
    let product = || {
        let system = System::load(name).ok().filter(|it| !it.build.is_empty())?;
        let places = Places::of_this_binary().ok()?.of_system(name, &system).ok()?;
        Path::new(&fill(&system.product(&places)?, &places).ok()?).canonicalize().ok()
    };
    // A release in the cache is not built again.
    let is_users = |it: &PathBuf| !it.starts_with(cache::root());
    product()
        .filter(is_users)
        .is_some_and(|it| candidate.product().and_then(|it| it.canonicalize().ok()) == Some(it))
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

/// The files that a run opened; `None` if it did not start.
fn opened_files(Finished { run_dir, result, .. }: &Finished) -> Option<Opened> {
    let listing = Listing::read(&run_dir.path().join(Listing::RECORDED));
    let identity = |(path, entry): (PathBuf, Entry)| {
        let digest = match entry {
            Entry::Omitted(_) => results::manifest::file_digest(&path).ok(),
            entry => entry.digest().map(str::to_owned),
        };
        Some((path, digest?))
    };
    let has_run = matches!(result, RunResult::Judged(it) if it.harness_failures.is_empty());
    Some(listing.ok().filter(|_| has_run)?.files.into_iter().filter_map(identity).collect())
}

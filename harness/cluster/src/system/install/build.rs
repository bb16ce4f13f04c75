//! Brings a system's program up to date before a run.
//!
//! It runs the `build` commands of the system file, for the nodes, the client program and the
//! decoder. Cached outputs are shared between processes, so a lock keeps one from rebuilding a
//! program that another is running.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use results::shown;

use crate::host::command::{Watch, finish_watched};
use crate::system::install::reads::{self, Reads, Watcher};
use crate::system::install::stamp::{self, Stamp, record_of};
use crate::system::{Places, System, SystemError, cache, fill};

/// Whether `--rebuild` was given.
static REBUILD: AtomicBool = AtomicBool::new(false);
/// The cached outputs that this process has used.
static SEEN: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

/// A shared lock on each cached output that this process may run, which keeps others from
/// rebuilding it.
static IN_USE: Mutex<BTreeMap<PathBuf, File>> = Mutex::new(BTreeMap::new());

/// Makes this process rebuild each cached build once.
pub fn force_rebuilds() {
    REBUILD.store(true, Ordering::Relaxed);
}

static IS_BUILT: AtomicBool = AtomicBool::new(false);

/// Makes this process skip all builds, because its parent has made them. Even a build that changes
/// nothing may touch the files of runs in progress, which their packs would then omit.
pub fn assume_built() {
    IS_BUILT.store(true, Ordering::Relaxed);
}

fn is_built(places: &Places) -> bool {
    places.relocation.pack.is_some() || IS_BUILT.load(Ordering::Relaxed)
}

/// Runs the system's `build` command, if any, and reports progress to `watch`. The command is
/// skipped if `builds` is up to date, or if it needs the harness's source tree and there is none;
/// the program must then exist already.
///
/// # Errors
/// The command cannot be run, fails, or exceeds `build_limit`. The error quotes its stderr.
pub fn build(system: &System, places: &Places, watch: Watch) -> Result<(), SystemError> {
    let needs_source = system.build.iter().any(|part| part.contains("{source_dir}"));
    if system.build.is_empty() || is_built(places) || (needs_source && !places.has_source()) {
        return Ok(());
    }
    if !system.builds.is_empty() {
        return build_cached(system, places, watch);
    }
    let argv = places.fill_all(&system.build)?;
    run(system, places, &argv, None, watch)
}

/// Runs the `build` command of the system's decoder, if it has one.
///
/// # Errors
/// As for [`build`]; also an unknown placeholder in the decoder's command.
pub fn build_decoder(system: &System, places: &Places, watch: Watch) -> Result<(), SystemError> {
    let Some(decoder) = &system.observer.decoder else { return Ok(()) };
    places.fill_all(&decoder.command)?;
    match decoder.build.is_empty() || is_built(places) {
        true => Ok(()),
        false => run(system, places, &places.fill_all(&decoder.build)?, None, watch),
    }
}

/// Runs the `build` command of the system's client program, if it has one.
///
/// # Errors
/// As for [`build`].
pub fn build_client(system: &System, places: &Places, watch: Watch) -> Result<(), SystemError> {
    match system.client.as_ref().filter(|client| !client.build.is_empty() && !is_built(places)) {
        Some(client) => run(system, places, &places.fill_all(&client.build)?, None, watch),
        None => Ok(()),
    }
}

/// Runs a build command. That of a `cached` output runs in the output's directory.
fn run(
    system: &System,
    places: &Places,
    argv: &[String],
    cached: Option<&Path>,
    watch: Watch,
) -> Result<(), SystemError> {
    let mut command = Command::new(&argv[0]);
    let mut env = BTreeMap::new();
    system.extend_path(&mut env, places);
    command.args(&argv[1..]).envs(env).stdin(Stdio::null());
    if let Some(output) = cached {
        let depfile = std::path::absolute(record_of(output, stamp::DEPFILE)).unwrap_or_default();
        command.current_dir(directory_of(output)).env(reads::DEPFILE, depfile);
    }
    let output = finish_watched(command, system.build_limit.0, watch);
    let failed = |why: String| SystemError::Command {
        role: "build",
        system: system.name.clone(),
        command: argv.join(" "),
        why,
    };
    let output = output.map_err(failed)?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(failed(format!("{}\n{}", output.status, stderr.trim_end())));
    }
    Ok(())
}

/// Produces the output that the key `builds` names, unless it is up to date. The build runs in the
/// output's parent directory.
fn build_cached(system: &System, places: &Places, watch: Watch) -> Result<(), SystemError> {
    let output = PathBuf::from(fill(&system.builds, places)?);
    let folder = directory_of(&output);
    let is_first = SEEN.lock().unwrap_or_else(PoisonError::into_inner).insert(output.clone());
    let is_forced = is_first && REBUILD.load(Ordering::Relaxed);
    let stamp = Stamp::new(system, places, &output)?;
    let reason = || if is_forced { Some("--rebuild") } else { stamp.why_outdated(is_first) };
    let cannot = |source| SystemError::Cache { path: folder.to_owned(), source };

    mark_in_use(&output, true);
    let is_outdated = reason().is_some();
    mark_in_use(&output, !is_outdated);
    // Hold the lock during the build: a concurrent run may need the same output.
    let lock = is_outdated.then(|| lock(&output)).transpose().map_err(cannot)?;
    let Some(reason) = lock.as_ref().and_then(|_| reason()) else {
        mark_in_use(&output, true);
        stamp.adopt();
        if is_first {
            anstream::eprintln!("using the cached build {}; --rebuild renews it", shown(&output));
        }
        return Ok(());
    };

    let argv = places.fill_all(&system.build)?;
    let name = [&system.name].into_iter().chain(&system.version).map(String::as_str);
    let name = name.collect::<Vec<_>>().join(" ");
    let exclusive = await_users(&output, system.build_limit.0).map_err(cannot)?;
    anstream::eprintln!("building {name} in {} ({reason})", shown(folder));

    // An incremental build reads only what has changed.
    let earlier_reads = stamp.reads();
    stamp.invalidate().map_err(cannot)?;
    // Delete the old output, because a build may expect it to be missing. Never delete files
    // outside the cache.
    if cache::holds(&output) {
        let remove = if output.is_dir() { fs::remove_dir_all } else { fs::remove_file };
        output.exists().then(|| remove(output.as_path())).transpose().map_err(cannot)?;
    }

    let (reads, is_outdated) = run_observed(system, places, &argv, &output, watch)?;
    drop(exclusive);
    mark_in_use(&output, true);
    match output.exists() {
        true => stamp.record(&(&reads | &earlier_reads), is_outdated).map_err(cannot),
        false => Err(SystemError::Command {
            role: "build",
            system: system.name.clone(),
            command: argv.join(" "),
            why: format!("it exited without creating {}", output.display()),
        }),
    }
}

/// Runs the build of a cached output, and returns what it has read, and whether one of those files was
/// edited meanwhile.
fn run_observed(
    system: &System,
    places: &Places,
    argv: &[String],
    output: &Path,
    watch: Watch,
) -> Result<(Reads, bool), SystemError> {
    let depfile = record_of(output, stamp::DEPFILE);
    let _ = fs::remove_file(&depfile);
    // The files of a built-in system never change.
    let system_dir = PathBuf::from(fill("{system_dir}", places).unwrap_or_default());
    let project = Some(&system_dir).filter(|it| it.is_dir() && !it.starts_with(cache::root()));
    let watcher = project.map(|it| Watcher::start(it)).transpose().unwrap_or_else(|error| {
        anstream::eprintln!(
            "note: inotify failed, so only `build_inputs` renew this build: {error}"
        );
        None
    });

    let began = SystemTime::now();
    run(system, places, argv, Some(output), watch)?;
    let (seen, ended) = (watcher.map_or_default(Watcher::finish), SystemTime::now());

    let listed = reads::listed(&depfile, directory_of(output));
    let is_edited = |file: PathBuf| {
        let is_generated = seen.written.contains(&file) || file.starts_with(cache::root());
        let modified = file.metadata().and_then(|it| it.modified());
        !is_generated && modified.is_ok_and(|it| (began..ended).contains(&it))
    };
    let is_outdated =
        seen.is_outdated || listed.iter().flat_map(|it| reads::files(it)).any(is_edited);

    let real_output = output.canonicalize().unwrap_or(output.to_owned());
    let is_input = |it: &PathBuf| !it.canonicalize().is_ok_and(|it| it.starts_with(&real_output));
    let relative = |it: PathBuf| it.strip_prefix(&system_dir).map_or(it.clone(), Path::to_owned);
    Ok((seen.reads.into_iter().filter(is_input).chain(listed).map(relative).collect(), is_outdated))
}

fn directory_of(output: &Path) -> &Path {
    output.parent().filter(|it| !it.is_empty()).unwrap_or(Path::new("."))
}

/// Builds in one directory may share files, so they have one lock.
fn lock(output: &Path) -> std::io::Result<File> {
    let path = record_of(output, "lock").with_file_name(".whitewater-lock");
    fs::create_dir_all(directory_of(output))?;
    fs::create_dir_all(directory_of(&path))?;

    let lock = File::create(path)?;
    if lock.try_lock().is_err() {
        anstream::eprintln!("waiting for another run to build {}", shown(output));
        lock.lock()?;
    }
    Ok(lock)
}

/// The file that the users of an output lock; `None` outside the cache, or if it is read-only.
fn users_file(output: &Path) -> Option<File> {
    cache::holds(output).then(|| File::create(record_of(output, "users")).ok())?
}

/// Takes or releases this process's entry in [`IN_USE`]. Taking it waits for a running build.
fn mark_in_use(output: &Path, is_used: bool) {
    let mut in_use = IN_USE.lock().unwrap_or_else(PoisonError::into_inner);
    if !is_used {
        in_use.remove(output);
    } else if !in_use.contains_key(output)
        && let Some(file) = users_file(output)
    {
        drop(in_use);
        if file.try_lock_shared().is_err() {
            anstream::eprintln!("waiting for another run to build {}", shown(output));
            let _ = file.lock_shared();
        }
        IN_USE.lock().unwrap_or_else(PoisonError::into_inner).insert(output.to_owned(), file);
    }
}

/// Waits until no other process uses the output. Returns a lock that keeps new users out.
fn await_users(output: &Path, limit: Duration) -> std::io::Result<Option<File>> {
    let (Some(file), began) = (users_file(output), Instant::now()) else { return Ok(None) };
    let is_free = || !matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock));
    if !is_free() {
        anstream::eprintln!("waiting for the runs that use {} to end", shown(output));
    }
    while !is_free() {
        if began.elapsed() > limit {
            let why = "another whitewater still runs this build; set WHITEWATER_CACHE to use another cache";
            return Err(std::io::Error::other(why));
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    Ok(Some(file))
}

//! Runs a new script on the recorded build.
//!
//! A shell differs from lockstep in more ways than any list could name. So a script may exit with
//! 0 only if it was seen to fail reliably, and otherwise that result would say nothing about a fix.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use cluster::host::command::kill_on_parent_death;
use cluster::host::environment;
use cluster::words::truncate;
use results::Span;

use crate::executor;
use crate::run::{Provenance, inputs};

/// The script must fail in each of so many tries.
pub const TRIES: usize = 5;
/// The time for all of them.
pub const TIME_LIMIT: Duration = Duration::from_mins(3);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const MESSAGE_CHARS: usize = 200;

/// What is needed to run a script.
#[derive(Debug)]
pub struct Confirmation {
    pub provenance: Provenance,
    /// By name: the programs and files that the script looks for, and where the run had them.
    pub needed: BTreeMap<String, String>,
    /// The values of its secrets.
    pub variables: BTreeMap<String, String>,
    /// Whether a try mostly waits, so that the tries can overlap without disturbing each other.
    pub is_idle: bool,
    /// The pauses between its steps.
    pub least_time: Duration,
}

type ShouldStop<'a> = &'a (dyn Fn() -> bool + Sync);

impl Confirmation {
    /// Why the tries cannot end within their limit, if they cannot.
    pub fn obstacle(&self) -> Option<String> {
        let rounds = if self.is_idle { 1 } else { TRIES as u32 };
        let (each, limit) =
            (Span(Duration::from_secs(self.least_time.as_secs())), Span(TIME_LIMIT));
        (self.least_time * rounds > TIME_LIMIT).then(|| {
            format!("its {TRIES} tries of {each} do not fit into {limit}: shrink the run first")
        })
    }

    /// # Errors
    /// Why the script stays unconfirmed.
    pub fn run(&self, script: &str, should_stop: ShouldStop<'_>) -> Result<(), String> {
        let failed = |error: std::io::Error| format!("it could not be run: {error}");
        let scratch =
            cluster::host::scratch::Scratch::new_unless("script", |_| true).map_err(failed)?;

        let (programs, mut directories) = (scratch.path().join("programs"), BTreeSet::new());
        for (name, original) in &self.needed {
            let Some(file) = self.recorded_file(name, original)? else { continue };
            let link = programs.join(name);
            std::fs::create_dir_all(link.with_file_name("")).map_err(failed)?;
            std::os::unix::fs::symlink(&file, link).map_err(failed)?;
            directories.extend(file.parent().map(Path::to_owned));
        }
        std::fs::create_dir_all(&programs).map_err(failed)?;
        std::fs::write(scratch.path().join("script.sh"), script).map_err(failed)?;

        // A product's tools are often beside its server.
        let inherited = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths(std::env::split_paths(&inherited).chain(directories));
        let path = path.unwrap_or(inherited.clone());

        let (began, has_missed) = (Instant::now(), AtomicBool::new(false));
        let results = executor::map(1..=TRIES, if self.is_idle { TRIES } else { 1 }, |number| {
            let is_over = || {
                has_missed.load(Ordering::Relaxed) || should_stop() || began.elapsed() > TIME_LIMIT
            };
            let mut bash = environment::command("bash");
            bash.arg("../script.sh").current_dir(&programs).envs(&self.variables);
            bash.env("PATH", &path).env("TRIES", "1").env("TMPDIR", scratch.path());

            let log = scratch.path().join(format!("{number}.log"));
            let result = try_once(bash, &log, &is_over);
            has_missed.fetch_or(!matches!(result, Ok(Some(1))), Ordering::Relaxed);
            match result.map_err(failed)? {
                Some(1) => Ok(true),
                None => Ok(false),
                Some(code) => Err(format!(
                    "on the recorded build, try {number} of {TRIES} exited with {code} ({})",
                    conclusion(&log)
                )),
            }
        });

        match results.into_iter().collect::<Result<Vec<bool>, String>>()?.contains(&false) {
            false => Ok(()),
            true if should_stop() => Err("whitewater was interrupted".to_owned()),
            true => Err(format!("its {TRIES} tries did not end within {}", Span(TIME_LIMIT))),
        }
    }

    /// The file that the run had under a name. `None` leaves it to the script's own search.
    fn recorded_file(&self, name: &str, original: &str) -> Result<Option<PathBuf>, String> {
        let Provenance { files, build } = &self.provenance;
        let original = Path::new(original);
        let named = || files.iter().find(|(path, _)| path.ends_with(name));

        match files.get_key_value(original).or_else(named) {
            Some((path, digest)) if inputs::digest(path).as_ref() == Some(digest) => {
                Ok(Some(path.clone()))
            }
            Some(_) => Err(format!("{name} has changed since the run")),
            None => {
                let built = build.iter().map(|it| it.join(name));
                Ok([original.to_owned()].into_iter().chain(built).find(|it| it.exists()))
            }
        }
    }
}

/// The exit code of one try, or `None` if it was cut short. Its servers end with it.
fn try_once(
    mut bash: Command,
    log: &Path,
    is_over: &dyn Fn() -> bool,
) -> std::io::Result<Option<i32>> {
    if is_over() {
        return Ok(None);
    }

    kill_on_parent_death(&mut bash);
    bash.env_remove("RUN_ON_HOST").stdin(Stdio::null()).stderr(Stdio::null()).process_group(0);
    let mut child = tracer::spawn(bash.stdout(std::fs::File::create(log)?))?;

    while child.try_wait()?.is_none() && !is_over() {
        std::thread::sleep(POLL_INTERVAL);
    }
    child.kill()?;
    Ok(child.wait()?.code())
}

/// The line with which a try ended, without its heading.
fn conclusion(log: &Path) -> String {
    let text = String::from_utf8_lossy_owned(std::fs::read(log).unwrap_or_default());
    let headings = ["UNDECIDED: ", "SETUP FAILED: "];
    let lines = text.lines().rev();
    let mut said = lines.filter_map(|line| headings.iter().find_map(|it| line.strip_prefix(it)));
    truncate(said.next().unwrap_or("it did not say why"), MESSAGE_CHARS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn confirmation(files: BTreeMap<PathBuf, String>) -> Confirmation {
        Confirmation {
            provenance: Provenance { files, build: None },
            needed: [("server".to_owned(), String::new())].into(),
            variables: BTreeMap::new(),
            is_idle: false,
            least_time: Duration::ZERO,
        }
    }

    #[test]
    fn every_try_must_fail() {
        let run = |script: &str| confirmation(BTreeMap::new()).run(script, &|| false);
        assert_eq!(run("[ $TRIES = 1 ] && exit 1"), Ok(()));

        let flaky =
            "echo >>count; [ $(wc -l <count) = 5 ] || exit 1; echo UNDECIDED: a race; exit 3";
        assert!(run(flaky).unwrap_err().ends_with("try 5 of 5 exited with 3 (a race)"));
        assert!(confirmation(BTreeMap::new()).run("exit 1", &|| true).is_err());
    }

    #[test]
    fn tries_that_cannot_end_in_time_are_not_begun() {
        let lasting = |seconds, is_idle| {
            let least_time = Duration::from_secs(seconds);
            Confirmation { least_time, is_idle, ..confirmation(BTreeMap::new()) }.obstacle()
        };
        assert!(lasting(40, false).unwrap().contains("5 tries of 40s"));
        assert_eq!([lasting(30, false), lasting(40, true)], [None, None]);
    }

    #[test]
    fn only_the_recorded_build_counts() {
        let directory = tempfile::tempdir().unwrap();
        let server = directory.path().join("server");
        std::fs::write(&server, "exit 1").unwrap();
        let recorded = confirmation([(server.clone(), inputs::digest(&server).unwrap())].into());
        assert_eq!(recorded.run("bash server", &|| false), Ok(()));

        std::fs::write(&server, "exit 1 # rebuilt").unwrap();
        assert!(recorded.run("bash server", &|| false).unwrap_err().contains("has changed"));
    }
}

//! Runs the `whitewater` binary in a temporary directory, and finds the processes that it leaks.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use cluster::host::guardian::{NODE_VARIABLE, Process, process_table};
use results::exit_code::{HARNESS_FAILURE, UNKNOWN, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::support::{MARK, example, marked, wait_until, whitewater};

/// The values of `WHITEWATER_GUARDIAN`.
pub const GUARDIAN_MODES: [&str; 2] = ["subreaper", "namespace"];

/// The retry limit for a real-time run that is undecided because of machine load.
const RETRIES_MAX: u32 = 3;

/// A test's temporary directory, and the processes started in it.
pub struct Scene {
    dir: tempfile::TempDir,
    mark: String,
    started: AtomicU32,
    allows_harness_failure: bool,
}

/// A running command.
pub struct Running {
    child: Child,
    stdout: PathBuf,
    stderr: PathBuf,
    args: String,
    allows_harness_failure: bool,
}

/// The result of a command.
#[derive(Debug)]
pub struct Outcome {
    /// `None` if a signal killed the process.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
    /// The arguments, for failure messages.
    pub args: String,
}

impl Scene {
    pub fn new(name: &str) -> Scene {
        // Concurrent scenes may share a name, and must not kill each other's processes.
        static SCENES: AtomicU32 = AtomicU32::new(0);
        let number = SCENES.fetch_add(1, Ordering::Relaxed);
        Scene {
            dir: tempfile::Builder::new().prefix("whitewater-e2e-").tempdir().unwrap(),
            // Traced programs inherit it, and another length could move their heap.
            mark: format!("{name}-{:07}-{number:04}", std::process::id()),
            started: AtomicU32::new(0),
            allows_harness_failure: false,
        }
    }

    /// Allows a harness failure in this scene, for tests that provoke one. By default, a harness
    /// failure fails the test.
    pub fn allowing_harness_failure(mut self) -> Scene {
        self.allows_harness_failure = true;
        self
    }

    /// The value of [`MARK`] in the environment of this scene's processes.
    pub fn mark(&self) -> &str {
        &self.mark
    }

    /// A path in the scene's directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes a file and returns its path.
    pub fn file(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        let path = self.path(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, content).unwrap();
        path.display().to_string()
    }

    /// Writes a system file for one behaviour of `misbehaving-node`. That node keeps its state in
    /// memory, so the file declares no durability.
    pub fn misbehaving(&self, behaviour: &str) -> String {
        let program = example("misbehaving-node").display().to_string();
        self.system("misbehaving", &program, &[behaviour, "{config}"])
    }

    /// Writes a system file for this program.
    pub fn system(&self, name: &str, program: &str, args: &[&str]) -> String {
        let command: Vec<&str> = [&[program], args].concat();
        let text = format!(
            "name = {name:?}\ncommand = {command:?}\n[env]\n{MARK} = {:?}\n[model]\n\
             family = \"raft\"\ndurable = false\nretry_safe = false\npeer_delivery = \"fifo\"\n",
            self.mark
        );
        self.file(&format!("{name}.toml"), text)
    }

    /// Starts `whitewater`. `args` is split at whitespace.
    pub fn start_with(&self, args: &str, env: &[(&str, &str)]) -> Running {
        let mut command = Command::new(whitewater());
        command.args(args.split_whitespace());
        self.spawn(command, args, env)
    }

    /// Starts any command, such as a wrapper around `whitewater`. `args` is only for messages.
    pub fn spawn(&self, mut command: Command, args: &str, env: &[(&str, &str)]) -> Running {
        let number = self.started.fetch_add(1, Ordering::Relaxed);
        let stdout = self.path(&format!("stdout.{number}"));
        let stderr = self.path(&format!("stderr.{number}"));
        let child = command
            .current_dir(self.dir.path())
            .env(MARK, &self.mark)
            .env("WHITEWATER_PASS_ENV", MARK)
            .env("WHITEWATER_DEFAULT_SEED", "1")
            .env_remove("RUST_BACKTRACE")
            .envs(env.iter().copied())
            .stdin(Stdio::null())
            .stdout(File::create(&stdout).unwrap())
            .stderr(File::create(&stderr).unwrap())
            .spawn()
            .unwrap();
        let allows_harness_failure = self.allows_harness_failure;
        Running { child, stdout, stderr, args: args.to_owned(), allows_harness_failure }
    }

    /// Runs `whitewater` and waits for its exit.
    pub fn whitewater(&self, args: &str) -> Outcome {
        self.start_with(args, &[]).finish()
    }

    /// Runs a test in real time. If machine load explains every undecided check, removes the run,
    /// reports a retry and runs it again.
    pub fn decided(&self, args: &str) -> Outcome {
        let out = args.split_whitespace().skip_while(|word| *word != "--out").nth(1);
        let is_load = |check: &results::Check| {
            matches!(&*check.name, "liveness" | "vacuity") || check.reason.contains("busy")
        };
        let mut done = self.whitewater(args);
        for _ in 0..RETRIES_MAX {
            if done.code != Some(UNKNOWN.into()) {
                break;
            }
            let run = self.runs(out.unwrap_or("results/runs")).pop().expect("an undecided run");
            let mut checks = results::RunVerdict::read(&run.join("verdict.json")).unwrap().checks;
            checks.retain(|it| it.verdict == results::CheckVerdict::Unknown);
            if checks.is_empty() || !checks.iter().all(is_load) {
                break;
            }
            let reasons = checks.iter().map(|it| format!("{} is unknown: {}", it.name, it.reason));
            done.report_retry(&Vec::from_iter(reasons).join("; "));
            std::fs::remove_dir_all(run).unwrap();
            done = self.whitewater(args);
        }
        done
    }

    /// The run directories under `out`, oldest first.
    pub fn runs(&self, out: &str) -> Vec<PathBuf> {
        let Ok(entries) = std::fs::read_dir(self.path(out)) else { return Vec::new() };
        let mut runs: Vec<PathBuf> = entries
            .filter_map(Result::ok)
            .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
            .map(|entry| entry.path())
            .filter(|path| path.join("run.json").exists())
            .collect();
        runs.sort();
        runs
    }

    /// The only run under `out`.
    pub fn only_run(&self, out: &str) -> PathBuf {
        let runs = self.runs(out);
        assert_eq!(runs.len(), 1, "{runs:?}");
        runs[0].clone()
    }

    /// The live processes of this scene, identified by their mark, by a run id in their node
    /// variable, or by the scene's directory in their arguments.
    pub fn living(&self) -> Vec<Process> {
        let ours = self.dir.path().display().to_string();
        let run_ids: Vec<String> = std::fs::read_dir(self.path("out")).map_or_default(|entries| {
            let names = entries.filter_map(Result::ok);
            names.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
        });
        let mut living = marked(&self.mark);
        living.extend(process_table().into_iter().filter(|process| {
            let args = std::fs::read(format!("/proc/{}/cmdline", process.pid)).unwrap_or_default();
            let node = process.variable(NODE_VARIABLE).unwrap_or_default();
            process.is_alive()
                && (String::from_utf8_lossy(&args).contains(&ours)
                    || run_ids.iter().any(|id| id != "latest" && node.contains(id.as_str())))
        }));
        living
    }

    /// Waits until no process belongs to this scene.
    pub fn wait_nothing_left(&self) {
        wait_until("nothing of the run is left", || self.living().is_empty());
    }
}

impl Drop for Scene {
    /// Kills the processes that a failed test would leak.
    fn drop(&mut self) {
        for process in self.living() {
            let _ = process.signal(rustix::process::Signal::KILL);
        }
    }
}

impl Running {
    pub fn pid(&self) -> nix::unistd::Pid {
        nix::unistd::Pid::from_raw(self.child.id().cast_signed())
    }

    /// The command's stdout so far.
    pub fn printed(&self) -> String {
        std::fs::read_to_string(&self.stdout).unwrap()
    }

    pub fn has_exited(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// Waits for the exit. Panics on a harness failure, unless the scene allows it.
    pub fn finish(mut self) -> Outcome {
        wait_until(&format!("`whitewater {}` exits", self.args), || self.has_exited());
        let status = self.child.wait().unwrap();
        let read = |path: &Path| {
            let bytes = std::fs::read(path).unwrap();
            String::from_utf8_lossy(&bytes).into_owned()
        };
        let outcome = Outcome {
            code: status.code(),
            stdout: read(&self.stdout),
            stderr: read(&self.stderr),
            args: self.args,
        };
        assert!(
            self.allows_harness_failure || !outcome.has_harness_failure(),
            "the harness failed: {outcome}"
        );
        outcome
    }
}

impl Outcome {
    /// Checks the verdicts as well as the exit code: in a series of runs, a violation in one run
    /// determines the exit code and hides a harness failure in another.
    fn has_harness_failure(&self) -> bool {
        let is_verdict = |line: &str| {
            line.starts_with("harness-failure ") || line.contains(r#""verdict": "harness-failure""#)
        };
        self.code == Some(HARNESS_FAILURE.into()) || self.stdout.lines().any(is_verdict)
    }

    /// Prints a line that makes CI's summary list a retry of this command.
    pub fn report_retry(&self, reason: &str) {
        let thread = std::thread::current();
        let test = thread.name().unwrap_or("a test");
        let line = format!("RETRIED {test}: `whitewater {}`: {reason}", self.args);
        // libtest captures only the print macros, and may have left its own line unfinished.
        let _ = writeln!(std::io::stdout(), "\n{}", line.replace('\n', " "));
    }

    /// Whether one attempt of a search found a violation. Panics if it gave no verdict.
    pub fn is_violation(&self) -> bool {
        let is = |code: u8| self.code == Some(code.into());
        assert!(is(VALID) || is(UNKNOWN) || is(VIOLATION), "{self}");
        is(VIOLATION)
    }

    /// Asserts the exit code.
    #[track_caller]
    pub fn expect(self, code: u8) -> Outcome {
        assert_eq!(self.code, Some(code.into()), "{self}");
        self
    }

    /// Stdout and stderr with whitespace collapsed, which undoes line wrapping.
    pub fn words(&self) -> String {
        let words = self.stdout.split_whitespace().chain(self.stderr.split_whitespace());
        words.collect::<Vec<_>>().join(" ")
    }

    /// The `error:` messages on stderr, each unwrapped into one line.
    pub fn errors(&self) -> Vec<String> {
        let mut errors: Vec<String> = Vec::new();
        let mut is_error = false;
        for line in self.stderr.lines() {
            if let Some(error) = line.strip_prefix("error: ") {
                errors.push(error.to_owned());
                is_error = true;
            } else if let (true, Some(rest)) = (is_error, line.strip_prefix("       ")) {
                let error = errors.last_mut().expect("one has begun");
                error.push(' ');
                error.push_str(rest);
            } else {
                is_error = false;
            }
        }
        errors
    }

    /// Standard output as JSON.
    #[track_caller]
    pub fn json(&self) -> Json {
        serde_json::from_str(&self.stdout).unwrap_or_else(|error| panic!("{error}: {self}"))
    }
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        writeln!(f, "`whitewater {}` exited with {:?}", self.args, self.code)?;
        writeln!(f, "--- stdout\n{}--- stderr\n{}", self.stdout, self.stderr)
    }
}

pub fn read_json(path: &Path) -> Json {
    let text = std::fs::read(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    serde_json::from_slice(&text).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The check of this name in a verdict.
pub fn check<'a>(verdict: &'a Json, name: &str) -> &'a Json {
    let checks = verdict["checks"].as_array().expect("a verdict has checks");
    checks
        .iter()
        .find(|check| check["name"] == name)
        .unwrap_or_else(|| panic!("no check {name} in {verdict}"))
}

/// Each check of a verdict, as `name verdict`.
pub fn judged(verdict: &Json) -> Vec<String> {
    let checks = verdict["checks"].as_array().expect("a verdict has checks");
    let text = |value: &Json| value.as_str().expect("a name").to_owned();
    checks.iter().map(|c| format!("{} {}", text(&c["name"]), text(&c["verdict"]))).collect()
}

/// Prints a line that makes CI's summary list a check as skipped on this machine.
pub fn report_skip(reason: &str) {
    let thread = std::thread::current();
    // libtest captures only the print macros, and may have left its own line unfinished.
    let line = format!("\nSKIPPED {}: {reason}\n", thread.name().unwrap_or("a test"));
    // stderr is unbuffered, so only a single write keeps other tests' output out of the line.
    let _ = std::io::stderr().write_all(line.as_bytes());
}

//! Shrinks the first failure of each group while the soak continues.
//!
//! `whitewater shrink` runs as a child process. That isolates its memory, threads and signal
//! handlers from the soak, and lets the soak kill it.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use cluster::host::command::kill_on_parent_death;
use cluster::host::cpu_meter;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use results::exit_code;
use serde_json::Value as Json;

use crate::issue::SCRIPT_TIME_LIMIT;
use crate::soak::store::FirstFailure;
use crate::soak::store::log::ShrinkResult;

/// A busy machine may stretch the default budget by this factor.
const STRETCH_MAX: u32 = 10;
/// The default budget in lockstep, in CPU time.
const BUDGET: Duration = Duration::from_mins(2);
const BUDGET_IN_REAL_TIME: Duration = Duration::from_mins(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time that the child gets beyond its budget, for its confirmation runs.
const CONFIRMATION_GRACE: Duration = Duration::from_secs(30);
/// The time between SIGINT and SIGKILL.
const SIGINT_GRACE: Duration = Duration::from_secs(5);

pub struct Shrinker {
    budget: Option<Duration>,
}

impl Shrinker {
    /// `budget` applies to each failure. Zero disables shrinking, and `None` selects the default.
    pub fn new(budget: Option<Duration>) -> Shrinker {
        Shrinker { budget }
    }

    pub fn is_enabled(&self) -> bool {
        self.budget != Some(Duration::ZERO)
    }

    pub fn budget(&self, is_deterministic: bool) -> Duration {
        self.budget.unwrap_or(if is_deterministic { BUDGET } else { BUDGET_IN_REAL_TIME })
    }

    /// Shrinks a failure until `is_over`. Returns `None` if it was interrupted without a result.
    /// `earlier` counts the signatures of the same run that were already shrunk into its directory.
    pub fn shrink(
        &self,
        failure: &FirstFailure,
        earlier: usize,
        soak: &Path,
        is_deterministic: bool,
        left: Option<Duration>,
        is_over: impl Fn() -> bool,
    ) -> Option<ShrinkResult> {
        let budget = self.budget(is_deterministic);
        let stretched = (self.budget.is_none() && is_deterministic).then_some(budget * STRETCH_MAX);
        let within = stretched.map(|it| it.min(left.unwrap_or(it)));

        let unshrunk = |problem: String| ShrinkResult {
            run: failure.run,
            violated: failure.violated.clone(),
            signature: failure.signature.clone(),
            problem,
            ..ShrinkResult::default()
        };

        let folder = failure.record.parent()?;
        let number = if earlier == 0 { String::new() } else { format!(".{}", earlier + 1) };
        let scenario = folder.join(format!("shrunk{number}.toml"));
        let (report, log) = (scenario.with_extension("json"), format!("shrink{number}.log"));
        let mut child = match start(failure, budget, within, &scenario, &report, &folder.join(&log))
        {
            Ok(child) => child,
            Err(error) => return Some(unshrunk(format!("it could not be started: {error}"))),
        };
        let timeout = stretched.unwrap_or(budget) + CONFIRMATION_GRACE + SCRIPT_TIME_LIMIT;
        let Exit { code, was_interrupted } = wait(&mut child, timeout, is_over);

        let text = std::fs::read(&report).unwrap_or_default();
        let report: Json = serde_json::from_slice(&text).unwrap_or_default();
        let number = |name: &str| report.get(name).and_then(Json::as_u64).unwrap_or(0);
        cpu_meter::add_traced_ms(number("traced_cpu_ms"));
        let described = |problem| ShrinkResult {
            runs: number("confirmations"),
            failed: number("failed"),
            last_fault: report["last_fault"].as_str().map(str::to_owned),
            steps: serde_json::from_value(report["steps"].clone()).unwrap_or_default(),
            is_minimal: report["is_least"] == true,
            ..unshrunk(problem)
        };
        if report["is_smaller"] == false {
            return Some(described("nothing could be removed within the budget".to_owned()));
        }

        if scenario.exists() && report.is_object() {
            let relative = scenario.trim_prefix(soak);
            return Some(ShrinkResult {
                shrunk: Some(relative.to_owned()),
                fault_events: number("fault_events"),
                operations: number("operations"),
                episodes: number("episodes"),
                needs: report["needs"].as_str().map(str::to_owned),
                ..described(String::new())
            });
        }

        match code {
            _ if was_interrupted => None,
            Some(code) if code == i32::from(exit_code::UNKNOWN) => {
                let problem = "the failure was not reproduced".to_owned();
                Some(ShrinkResult { runs: 1, ..unshrunk(problem) })
            }
            _ => Some(unshrunk(format!("it could not be shrunk: its log is {log}"))),
        }
    }
}

fn start(
    failure: &FirstFailure,
    budget: Duration,
    within: Option<Duration>,
    scenario: &Path,
    report: &Path,
    log: &Path,
) -> std::io::Result<Child> {
    // A soak that was killed while shrinking may have left this file.
    let _ = std::fs::remove_file(scenario);
    let log = std::fs::File::create(log)?;
    let mut command = Command::new(std::env::current_exe()?);
    // If the soak is killed, the child must exit too, or a resumed soak would shrink the same
    // failure concurrently. The child's guardian then kills its nodes.
    kill_on_parent_death(&mut command);
    command
        .arg("shrink")
        .arg(&failure.record)
        .args(["--built", "--format", "json", "--jobs", "1", "--budget"])
        .arg(results::Span(budget).to_string())
        .arg(format!("--check={}", failure.signature.recurrence()))
        .args(within.map(|it| format!("--within={}s", it.as_secs().max(1))))
        .arg("--out")
        .arg(scenario)
        .stdin(Stdio::null())
        .stdout(std::fs::File::create(report)?)
        .stderr(log)
        // Keep the terminal's SIGINT from the child: the soak decides when to stop it.
        .process_group(0);
    tracer::spawn(&mut command)
}

struct Exit {
    code: Option<i32>,
    /// Whether the child was sent a signal.
    was_interrupted: bool,
}

/// Waits for the child. Once `is_over` or after `timeout`, sends SIGINT, and later SIGKILL.
fn wait(child: &mut Child, timeout: Duration, is_over: impl Fn() -> bool) -> Exit {
    let began = Instant::now();
    let mut interrupted_at: Option<Instant> = None;
    loop {
        let was_interrupted = interrupted_at.is_some();
        match child.try_wait() {
            Ok(Some(status)) => return Exit { code: status.code(), was_interrupted },
            Ok(None) => {}
            Err(_) => return Exit { code: None, was_interrupted },
        }
        if interrupted_at.is_none() && (is_over() || began.elapsed() >= timeout) {
            interrupted_at = Some(Instant::now());
            // The child has not been reaped, so its PID cannot have been reused.
            let _ = kill(Pid::from_raw(child.id() as i32), Signal::SIGINT);
        }
        if interrupted_at.is_some_and(|interrupted_at| interrupted_at.elapsed() >= SIGINT_GRACE) {
            let _ = child.kill();
            let _ = child.wait();
            return Exit { code: None, was_interrupted: true };
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

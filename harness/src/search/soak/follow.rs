//! Looks into the first failure of each kind while the soak goes on: repeats it and makes it small.
//!
//! `whitewater shrink` does that, as a program of its own: whatever it does to memory, threads and
//! signals is its own affair, and it is ended without a trace.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use results::exit_code;
use serde_json::Value as Json;

use crate::host::command::end_with_us;
use crate::search::soak::log::Followed;
use crate::search::soak::store::FirstFailure;

/// How long it may take, unless the user says so. The runs of the soak go on beside it, so that it takes twice as
/// long as alone.
const BUDGET: Duration = Duration::from_mins(2);
const BUDGET_IN_REAL_TIME: Duration = Duration::from_mins(10);
/// How often it is looked whether it has ended.
const LOOK: Duration = Duration::from_millis(100);
/// How long it may take beyond its budget: it runs the result once more before it reports.
const CONFIRMING_MAX: Duration = Duration::from_secs(30);
/// The same, once the soak is to end.
const ENDING_MAX: Duration = Duration::from_secs(5);

/// Shrinks failures.
pub struct Follower {
    budget: Option<Duration>,
}

impl Follower {
    /// Each for so long; not at all if that is no time. `None`: as long as such failures mostly need.
    pub fn new(budget: Option<Duration>) -> Follower {
        Follower { budget }
    }

    /// Whether failures are looked into at all.
    pub fn is_on(&self) -> bool {
        self.budget != Some(Duration::ZERO)
    }

    /// Looks into a failure until `is_over`; `None` if it came to nothing because of that.
    /// `earlier` counts the signatures of the same run that have files in its folder already.
    pub fn follow(
        &self,
        failure: &FirstFailure,
        earlier: usize,
        soak: &Path,
        is_deterministic: bool,
        is_over: impl Fn() -> bool,
    ) -> Option<Followed> {
        let budget = self.budget.unwrap_or(match is_deterministic {
            true => BUDGET,
            false => BUDGET_IN_REAL_TIME,
        });
        let nothing = |problem: String| Followed {
            run: failure.run,
            violated: failure.violated.clone(),
            signature: failure.signature.clone(),
            runs: 0,
            failed: 0,
            shrunk: None,
            fault_events: 0,
            operations: 0,
            problem,
        };
        let folder = failure.record.parent()?;
        let number = if earlier == 0 { String::new() } else { format!(".{}", earlier + 1) };
        let scenario = folder.join(format!("shrunk{number}.toml"));
        let (account, log) = (scenario.with_extension("json"), format!("shrink{number}.log"));
        let mut child = match start(failure, budget, &scenario, &account, &folder.join(&log)) {
            Ok(child) => child,
            Err(error) => return Some(nothing(format!("it could not be started: {error}"))),
        };
        let (code, was_ended) = wait(&mut child, budget + CONFIRMING_MAX, is_over);
        let text = std::fs::read(&account).unwrap_or_default();
        let account: Json = serde_json::from_slice(&text).unwrap_or_default();
        let number = |name: &str| account.get(name).and_then(Json::as_u64).unwrap_or(0);
        if scenario.exists() && account.is_object() {
            let within = scenario.strip_prefix(soak).unwrap_or(&scenario);
            return Some(Followed {
                runs: number("confirmations"),
                failed: number("failed"),
                shrunk: Some(within.to_owned()),
                fault_events: number("fault_events"),
                operations: number("operations"),
                ..nothing(String::new())
            });
        }
        match code {
            _ if was_ended => None,
            Some(code) if code == i32::from(exit_code::UNKNOWN) => {
                let problem = "the failure was not reproduced".to_owned();
                Some(Followed { runs: 1, ..nothing(problem) })
            }
            _ => Some(nothing(format!("it could not be shrunk: its log is {log}"))),
        }
    }
}

fn start(
    failure: &FirstFailure,
    budget: Duration,
    scenario: &Path,
    account: &Path,
    log: &Path,
) -> std::io::Result<Child> {
    // Of an earlier try, which the harness did not survive.
    let _ = std::fs::remove_file(scenario);
    let log = std::fs::File::create(log)?;
    let mut command = Command::new(std::env::current_exe()?);
    // Two programs must not shrink one failure. Its own guardian then ends its nodes.
    end_with_us(&mut command);
    command
        .arg("shrink")
        .arg(&failure.record)
        .args(["--format", "json", "--jobs", "1", "--budget"])
        .arg(results::Span(budget).to_string())
        .args(failure.signature.iter().map(|it| format!("--check={}", it.recurrence())))
        .arg("--out")
        .arg(scenario)
        .stdin(Stdio::null())
        .stdout(std::fs::File::create(account)?)
        .stderr(log)
        // Ctrl-C on a terminal is meant for the soak, which says when this is to end.
        .process_group(0);
    tracer::spawn(&mut command)
}

/// Waits for a program, and asks it to end when `is_over` or after so long; then it is killed. Gives its
/// exit code, and whether it was asked.
fn wait(child: &mut Child, most: Duration, is_over: impl Fn() -> bool) -> (Option<i32>, bool) {
    let began = Instant::now();
    let mut asked: Option<Instant> = None;
    loop {
        match child.try_wait() {
            Ok(Some(status)) => return (status.code(), asked.is_some()),
            Ok(None) => {}
            Err(_) => return (None, asked.is_some()),
        }
        if asked.is_none() && (is_over() || began.elapsed() >= most) {
            asked = Some(Instant::now());
            // It was not waited for yet, so its process id cannot have been given to another process.
            let _ = kill(Pid::from_raw(child.id() as i32), Signal::SIGINT);
        }
        if asked.is_some_and(|asked| asked.elapsed() >= ENDING_MAX) {
            let _ = child.kill();
            let _ = child.wait();
            return (None, true);
        }
        std::thread::sleep(LOOK);
    }
}

//! Finds the time just before a finding's wrong step or first symptom, and the node to inspect there.
//!
//! `debug` stops a replay at this `Moment` by default, and reports print the command that does so.
//! Only lockstep runs have one, because other runs do not replay exactly.

use cluster::host::shell::quoted;
use judge::causes::causes;
use judge::{LIVENESS, UNEXPECTED_EXIT};
use nix::sys::signal::Signal::{self, SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV};
use protocol::NodeId;
use results::evidence::{Evidence, event_times};
use results::ops::Op;
use results::scenario::Mode;
use results::timeline::Subject;
use results::{Check, RunDir, RunManifest, RunVerdict};

pub use judge::causes::EXIT_DELAY_NS;

/// Records other than exits get the time at which their thread blocked. Moments are also multiples of this.
const MARGIN_NS: u64 = 1_000_000;
/// Each finding takes a pass over the history.
pub(super) const FINDINGS_MAX: usize = 16;

const FAULTS: [Signal; 5] = [SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV];

/// Introduces [`Moment::command`].
pub const DEBUG_ADVICE: &str = "Stop just before the first symptom:";

pub struct Moment {
    pub check: String,
    /// The time of the step or symptom.
    pub onset: u64,
    /// The time at which to stop.
    pub at: u64,
    pub node: Option<NodeId>,
    /// Whether the node broke a rule then, which a later finding of another node may show.
    is_wrong_step: bool,
    /// For a crash: the text of the syscall or signal after `at` that ends the node.
    pub exit: Option<String>,
}

impl Moment {
    /// The moments of a verdict's causes, the earliest symptom first.
    pub fn all(run: &RunDir, verdict: &RunVerdict) -> Vec<Moment> {
        let causes = causes(verdict).into_iter().take(FINDINGS_MAX);
        let mut all = Vec::from_iter(causes.filter_map(|it| Moment::of(run, &it.check)));
        all.sort_by_key(|it| it.onset);
        all
    }

    /// `None` unless the run can be replayed exactly.
    pub fn of(run: &RunDir, check: &Check) -> Option<Moment> {
        RunManifest::read(&run.manifest()).ok().filter(|it| it.scenario.mode == Mode::Lockstep)?;
        let (onset, evidence) = (Subject::origin_of(run, check)?, Evidence::of(check));

        // A server computes a wrong reply at any time after the request.
        let replied = || Op::all(run).find(|it| it.completed == Some(onset));
        let op = (!evidence.lines.is_empty()).then(replied).flatten();
        let server = op.as_ref().and_then(|it| it.node.clone());

        let witness = evidence.wrong_step.clone().map(|it| it.node).or_else(|| {
            let events = event_times(&evidence.traces_in(run), &evidence.places).into_iter();
            events.max_by_key(|(_, time)| *time).map(|(place, _)| place.node)
        });
        let mut records = evidence.records().iter().chain(&evidence.failures);
        let record = records.find(|it| it.time == Some(onset));
        let named = record.and_then(|it| it.node.as_ref()).or(evidence.nodes.first()).cloned();

        let is_crash = check.name == UNEXPECTED_EXIT && tracer::check_architecture().is_ok();
        let exit = record.filter(|_| is_crash).and_then(|it| ending(&it.status));
        let margin = if exit.is_some() { EXIT_DELAY_NS } else { MARGIN_NS };
        let at = op.map_or(onset.saturating_sub(margin), |it| it.invoked) / MARGIN_NS * MARGIN_NS;
        Some(Moment {
            check: check.name.clone(),
            onset,
            at,
            node: witness.or(server).or(named),
            is_wrong_step: evidence.wrong_step.is_some(),
            exit,
        })
    }

    /// The command that starts gdb here. `run` is the run's path, quoted.
    pub fn command(&self, run: &str) -> String {
        let mut line = format!("whitewater debug {run} --gdb --at {:.3}s", self.at as f64 / 1e9);
        if let Some((node, exit)) = self.node.as_ref().zip(self.exit.as_ref()) {
            line += &format!(" --node {} --before={}", quoted(node.as_str()), quoted(exit));
        } else if let Some(node) =
            self.node.as_ref().filter(|_| self.is_wrong_step || self.check == LIVENESS)
        {
            line += &format!(" --node {}", quoted(node.as_str()));
        }
        line
    }
}

/// The syscall or signal that gives this exit status, in strace's notation.
fn ending(status: &str) -> Option<String> {
    let mut words = status.split_whitespace();
    match words.next()? {
        "exit" => Some(match words.nth(1)?.parse::<i32>().ok()? {
            // This may come from `exit(-1)`.
            255 => "exit_group(".to_owned(),
            // A wrapper script reports the signal of its child.
            code if let Some(it) = FAULTS.iter().find(|it| 128 + **it as i32 == code) => {
                format!("--- {it} ---")
            }
            code => format!("exit_group({code}"),
        }),
        "SIGKILL" | "signal" => None,
        signal => Some(format!("--- {signal} ---")),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_crash_is_not_confused_with_the_exit_of_a_child_or_of_a_wrapper() {
        for (status, text) in [
            ("exit code 7", "exit_group(7"),
            ("exit code 134", "--- SIGABRT ---"),
            ("SIGSEGV (core dumped)", "--- SIGSEGV ---"),
        ] {
            assert_eq!(super::ending(status).unwrap(), text);
        }
    }
}

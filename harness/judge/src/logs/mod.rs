//! Raft's invariants, judged on the state lines in logs that were written without whitewater.
//!
//! A state line is `whitewater_state` and a JSON object with a node's term, vote, role and log,
//! which the node prints after each change (see `PROTOCOL.md`). With them, the output of a
//! project's own tests or deployment can be checked.
//!
//! The [`Collector`] reads each file once, and sorts its lines into `segments`. Those form
//! `clusters`, whose `replay` feeds the same deriver and checker as a run's observer. Timestamps
//! and the order of different nodes' lines are never used.
//!
//! The standard lines of a Raft `library` take the place of state lines if the user names it.

mod citations;
mod clusters;
mod collector;
mod envelopes;
mod file;
mod invariants;
mod library;
mod limits;
mod names;
mod replay;
mod sections;
mod segments;
mod spool;
#[cfg(test)]
mod tests;
mod verdict;

use std::sync::OnceLock;
use std::time::Duration;

use cluster::system::observer::Library;
use protocol::state::MARKER;
use report::logs::Picture;
use results::history::HistorySource;
use results::{BudgetLimits, RunVerdict};

pub use collector::Collector;
pub use library::LEADERS;
pub use verdict::{CLUSTERS, LINES, VIOLATED};

use super::watch::Watch;
use super::{JudgeError, Options};

/// The default budget. A pipe lasts as long as its tests, and the check itself is linear.
const TIME_MAX: Duration = Duration::from_hours(24);

/// The user's known failures. A cluster has labels such as `test=TestVote cluster=a`.
pub trait Excuses: Sync {
    /// Whether the cluster is not to be judged.
    fn skips(&self, labels: &str) -> bool;
    /// Whether each violation in its verdict is known.
    fn accepts(&self, labels: &str, verdict: &RunVerdict) -> bool;
}

impl Excuses for () {
    fn skips(&self, _: &str) -> bool {
        false
    }

    fn accepts(&self, _: &str, _: &RunVerdict) -> bool {
        false
    }
}

/// Logs that are judged together.
#[derive(Default)]
pub struct Logs {
    pub files: Vec<HistorySource>,
    /// The library whose standard lines are judged.
    pub library: Option<Library>,
    /// Whether logs without a violation need a picture too.
    pub is_drawn: bool,
    /// Set by [`Logs::judge`].
    pub pictures: OnceLock<Vec<Picture>>,
}

impl Logs {
    pub(crate) fn default_budget() -> BudgetLimits {
        BudgetLimits { time: TIME_MAX, ..BudgetLimits::default() }
    }

    /// # Errors
    /// A file cannot be read, or none has a state line.
    pub fn judge(&self, options: Options, known: &dyn Excuses) -> Result<RunVerdict, JudgeError> {
        let limits = options.limits.unwrap_or_else(Logs::default_budget);
        let (watch, mut collector) =
            (Watch::start(limits, options.at_once), Collector::of(self.library));
        for file in &self.files {
            collector.begin(file.name());
            match (
                file.read_text(&watch.for_reader(), &mut |bytes| collector.write(false, bytes)),
                watch.ended(),
            ) {
                (_, Some(ended)) => collector.failure = Some(ended.words().to_owned()),
                (read, None) => {
                    collector.files.last_mut().expect("one has begun").is_truncated = !read?
                }
            }
        }

        collector.end_file();
        let found = collector.recognised;
        let judged = collector.judge(self.is_drawn, known, &|| watch.should_stop());
        let (mut verdict, pictures) = judged.ok_or_else(|| JudgeError::History {
            path: self.files[0].name().to_owned(),
            problem: match (found, self.library) {
(Some(found), _) => format!("a log of the library {0}: to check the elections of one cluster, pass all its logs with --library {0}", found.name()),
(None, Some(library)) => format!("no line of {}, which must log at the level `info`, with all keys in each line", library.name()),
(None, None) => format!("neither a history nor a log with state lines, `{MARKER} {{…}}`"),
},
        })?;
        self.pictures.get_or_init(|| pictures);
        super::add_duration(&mut verdict.stats, watch.began().elapsed());
        Ok(verdict)
    }
}

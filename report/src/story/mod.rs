//! The story of a finding: its own words, and the few events that led to it. The terminal, the page
//! and the bug report all tell this one.
//!
//! It begins with the evidence, and adds an event only for a reason that links it to that evidence.
//! One run cannot prove that a fault was needed; `shrink` does. Routine events stay in `logs`.

mod faults;
mod leaders;
pub mod log_lines;
mod messages;
mod operations;
mod outage;
mod traces;

use std::collections::BTreeSet;

use results::evidence::{Evidence, Wording};
use results::marks::RunTimes;
use results::timeline::Subject;
use results::{Check, RunDir, RunManifest};
use serde::Serialize;

pub(crate) use self::messages::Received;
use crate::activity::{self, Activity};
use crate::meaning::{headline, meaning};
use crate::shown::truncate;

/// An event that ended this long before the evidence may still have led to it. That is a few
/// election timeouts of most systems.
const CLOSE_NS: u64 = 1_000_000_000;
pub(crate) const SENTENCE_CHARS: usize = 320;
/// The last lines of a log that stand in for a stack.
const LOG_TAIL_LINES: usize = 8;

/// The story of a finding.
#[derive(Debug, Default)]
pub struct Story {
    /// What went wrong.
    pub wording: Wording,
    /// The broken rule and its source, or else what such a violation means in general.
    pub rule: Option<String>,
    /// What to do about it.
    pub advice: Option<String>,
    /// What led to it, in time order.
    pub steps: Vec<Step>,
    /// The number of earlier faults that the steps omit, if it is known.
    pub other_faults: Option<usize>,
    /// When it first showed, in nanoseconds of the run.
    pub time: Option<u64>,
    /// Whether the run's fault log is missing or truncated.
    are_faults_unknown: bool,
    /// For a crash, the node's last message.
    pub(crate) before_exit: Option<Received>,
}

/// One sentence of a story.
#[derive(Debug, Serialize)]
pub struct Step {
    /// In nanoseconds of the run.
    pub time: u64,
    /// The nodes at which it happened.
    pub nodes: Vec<String>,
    /// The id of the fault that it describes.
    pub fault: Option<u64>,
    /// The sentence, without its time.
    #[serde(skip)]
    pub text: String,
    /// Whether the finding's summary says more about it, such as the line that a node logged.
    #[serde(skip)]
    pub is_summarised: bool,
    /// Whether it shows the violation, and did not only lead to it.
    #[serde(skip)]
    pub is_evidence: bool,
    /// The operation that it describes.
    #[serde(skip)]
    pub call: Option<Call>,
}

/// A request and its result.
#[derive(Debug)]
pub struct Call {
    /// When it was sent.
    pub time: u64,
    /// When its result arrived; `None` if the outcome is unknown.
    pub answered: Option<u64>,
    /// Its sender.
    pub client: String,
    /// Its type, key and argument.
    pub request: String,
    /// Its result, or why it has none.
    pub outcome: String,
}

impl Step {
    fn new(time: u64, nodes: impl IntoIterator<Item = impl ToString>, text: &str) -> Step {
        let nodes = nodes.into_iter().map(|it| it.to_string()).collect();
        let text = truncate(text, SENTENCE_CHARS).into_owned();
        Step {
            time,
            nodes,
            fault: None,
            text,
            is_summarised: false,
            is_evidence: false,
            call: None,
        }
    }

    fn evidence(self) -> Step {
        Step { is_evidence: true, ..self }
    }

    fn start(&self) -> u64 {
        self.call.as_ref().map_or(self.time, |call| call.time)
    }
}

/// The records of a run from which a story's steps are chosen.
struct Records<'a> {
    /// The run, with the traces of the finding's Raft group.
    run: &'a RunDir,
    manifest: &'a RunManifest,
    activity: &'a Activity,
    clock: RunTimes,
    check: &'a Check,
    evidence: Evidence,
    subject: Subject,
}

/// The nodes and the interval in which a finding's evidence arose.
struct Scope {
    /// Empty if the finding is about the whole cluster.
    nodes: BTreeSet<String>,
    begin: u64,
    end: u64,
    /// The times of the steps that show the violation, and `end`.
    moments: Vec<u64>,
}

impl Scope {
    fn has(&self, node: &str) -> bool {
        self.nodes.is_empty() || self.nodes.contains(node)
    }
}

impl Story {
    /// The story of a violated check's first finding.
    pub fn of(run: &RunDir, manifest: &RunManifest, check: &Check) -> Story {
        let (run, _) = results::trace_file::shown_group(run, [check]);
        let activity = activity::of_run(&run, manifest, manifest.times.end.unwrap_or(0) / 1_000);
        Story::with_activity(&run, manifest, check, &activity)
    }

    /// The same without steps, for a finding that has no run.
    pub fn without_run(check: &Check) -> Story {
        let (wording, evidence) = (Wording::of(check), Evidence::of(check));

        // Any other finding that has chosen its own summary needs no general sentence.
        let is_invariant = !evidence.places.is_empty() || wording.citation.is_some();
        let source = wording.citation.as_ref().map_or_default(|it| format!(" See {it}."));
        let rule = match is_invariant {
            true => meaning(&check.name).map(|it| format!("Expected: {}.{source}", it.expected)),
            false => headline(check).filter(|_| wording.summary == check.reason).map(str::to_owned),
        };
        Story { wording, rule, advice: evidence.to_do, ..Story::default() }
    }

    pub(crate) fn with_activity(
        run: &RunDir,
        manifest: &RunManifest,
        check: &Check,
        activity: &Activity,
    ) -> Story {
        let (evidence, subject) = (Evidence::of(check), Subject::of(run, check));
        let clock = RunTimes::read(run);
        let records = Records { run, manifest, activity, clock, check, evidence, subject };

        let named = manifest.name_check(check);
        let mut story = Story::without_run(&named);
        if story.wording.quotation.is_empty() {
            story.wording.quotation = quotation(&named);
        }

        let last_message;
        (story.before_exit, last_message) = messages::before_exit(&records).unzip();
        (story.steps, story.other_faults, story.time) = records.steps(last_message);
        story.are_faults_unknown = faults::are_unknown(&records);
        let quotes = Vec::from_iter(records.evidence.records().iter().map(|it| it.text.as_str()));
        for step in story.steps.iter_mut().filter(|_| !manifest.services.is_empty()) {
            step.text = manifest.name_services(&step.text, &quotes);
        }
        story
    }

    /// The number of faults that the steps omit, as a sentence.
    pub fn omission(&self) -> Option<String> {
        if self.are_faults_unknown {
            return Some(
                "The faults are unknown, because faults.jsonl is not complete.".to_owned(),
            );
        }
        let other = if self.steps.iter().any(|it| it.fault.is_some()) { " other" } else { "" };
        match self.other_faults? {
            0 if other.is_empty() => Some("No fault had taken effect.".to_owned()),
            0 => None,
            1 => Some(format!("One{other} fault preceded the finding.")),
            count => Some(format!("{count}{other} faults preceded the finding.")),
        }
    }
}

/// The evidence that has no time, such as the stacks of a hang.
fn quotation(check: &Check) -> Vec<String> {
    let evidence = Evidence::of(check);
    if let Some(record) = evidence.records().first() {
        // A finding that has a wording has chosen its own lines.
        let has_wording = Wording::of(check).summary != check.reason;
        let tail = &record.log_tail[record.log_tail.len().saturating_sub(LOG_TAIL_LINES)..];
        return if has_wording { Vec::new() } else { tail.to_vec() };
    }

    let is_new = |line: &String| evidence.places.is_empty() && !check.reason.contains(line);
    evidence.events.iter().filter(|it| is_new(it)).cloned().collect()
}

impl Records<'_> {
    /// The steps, the number of faults that they omit, and the time of the wrong step or first symptom.
    fn steps(&self, last_message: Option<Step>) -> (Vec<Step>, Option<usize>, Option<u64>) {
        let cited = traces::Cited::read(self);
        let mut steps = cited.steps(self);
        steps.extend(self.record());
        steps.extend(operations::cited(self));

        // A lack of progress cites nothing, so its evidence is where the progress ended.
        let mut onset = Some(self.subject.onset).filter(|it| *it != u64::MAX);
        let mut nodes = BTreeSet::from_iter(self.subject.nodes.iter().map(ToString::to_string));
        let mut restart = None;
        if steps.is_empty() {
            let outage = outage::of(self, onset);
            (onset, steps, restart) = (outage.onset, outage.steps, outage.restart);
            nodes.extend(outage.stuck);
        }
        let Some(onset) = onset.or(steps.iter().map(Step::start).min()) else {
            return (steps, None, None);
        };

        // Later evidence only witnesses the anomaly, so nothing after the onset has led to it.
        let end = onset.max(restart.unwrap_or(0));
        let origin = self.evidence.wrong_step.as_ref().map_or(onset, |it| it.time_ns);
        let begin = steps.iter().map(Step::start).fold(onset, u64::min);
        let moments = steps.iter().filter(|it| it.is_evidence).map(|it| it.time);
        let mut scope = Scope { nodes, begin, end, moments: moments.chain([end]).collect() };

        let entries = cited.lead_up(self, &scope);
        scope.begin = entries.iter().map(Step::start).fold(begin, u64::min);
        steps.extend(entries.into_iter().chain(last_message));
        steps.extend(operations::lead_up(self, &scope, &steps));
        steps.extend(log_lines::before(self, &scope));

        let all = leaders::elections(self);
        let (faults, other_faults) = faults::chosen(self, &scope, origin, &all, &cited);
        let since = faults.iter().map(|it| it.time).fold(scope.begin, u64::min);
        let elections = leaders::steps(&all, since..=scope.end, &cited);

        // A fault that is simultaneous with a step was triggered by it.
        let mut steps = Vec::from_iter(elections.into_iter().chain(steps).chain(faults));
        steps.sort_by_key(|it| (it.time, it.fault.is_some(), it.is_evidence));
        (steps, Some(other_faults), Some(origin))
    }

    /// The exit, the alarm or the failed assertion that is the finding.
    fn record(&self) -> Option<Step> {
        let record = self.evidence.records().first().or(self.evidence.failures.first())?;
        let time = record.time?;
        let Some(node) = &record.node else {
            let text = format!("the command {} ends ({})", record.message, record.status);
            return (!record.status.is_empty()).then(|| Step::new(time, [""; 0], &text).evidence());
        };
        let text = match (&*record.status, &*record.text) {
            ("", "") => format!("{node} fails this assertion"),
            ("", _) => format!("{node} logs this line"),
            (status, _) => format!("{node} exits ({status})"),
        };
        Some(Step { is_summarised: true, ..Step::new(time, [node], &text).evidence() })
    }

    /// Whether the leaders' terms are worth telling. Other protocols have views or rounds, a
    /// Byzantine node shares its term with a twin, and a single node always leads.
    fn has_terms(&self) -> bool {
        let is_raft = self.evidence.family.as_ref().is_none_or(|it| it == "raft");
        is_raft && self.manifest.byzantine.is_empty() && self.manifest.nodes.len() > 1
    }

    /// Whether a script chose the faults, as in a shrunk run or a case of a suite. It has none
    /// without a purpose.
    fn is_scripted(&self) -> bool {
        let scenario = &self.manifest.scenario;
        scenario.faults.iter().all(|it| it == "none") && !scenario.fault.is_empty()
    }
}

/// A time of the run, to the millisecond.
pub fn seconds(ns: u64) -> String {
    format!("{:.3} s", ns as f64 / 1e9)
}

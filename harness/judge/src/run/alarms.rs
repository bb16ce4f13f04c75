//! `log-alarms`: no node logs a line that the system file forbids, reports a data race, or survives an
//! uncaught error, such as the panic of a thread. The same scan lists the exceptions that nodes caught.

mod excuses;

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::fs::File;
use std::hash::BuildHasher as _;
use std::io::{BufRead as _, BufReader, Read as _};

use cluster::host::crash_log::{self, Opening, Race, Uncaught, UncaughtReader, java};
use cluster::manifest::Manifest;
use cluster::system::test_commands::ENTRYPOINT;
use protocol::NodeId;
use results::assertions::CLIENT_PROGRAM;
use results::evidence::Repeats;
use results::evidence::Wording;
use results::fault_log::FaultEvent;
use results::marks::RunTimes;
use results::{Check, CheckVerdict, RunDir};
use rustc_hash::{FxBuildHasher, FxHashMap};
use serde::Serialize;
use serde_json::json;

use self::excuses::Excuses;
use super::integrity::FileDamage;
use super::run_checks::LOG_ALARMS;
use crate::finding::{Checked, Examined, Finding, Findings};
use crate::signature::{Signature, detail};

/// Longer lines are read in chunks of this many bytes.
const LINE_MAX: u64 = 64 << 10;
/// Beyond this many alarms, an alarm is listed only if its node has not logged that text before.
const SHOWN_MAX: usize = 20;
/// The maximum number of signatures that are listed for one log.
const SIGNATURES_MAX: usize = 120;
/// The maximum number of further texts of one log, which known failures may have to match.
const REPEATS_MAX: usize = 220;
/// Lines of an alarm and its stack trace that are read for its signature.
const REPORT_LINES: usize = 300;
const REPORT_CHARS: usize = 4_096;
/// The longest line that is quoted, in characters.
const SHOWN_CHARS: usize = 400;

/// The number of uncaught exceptions that are named.
const EXCEPTIONS_MAX: usize = 3;

/// A line with an alarm.
#[derive(Serialize)]
struct Alarm {
    node: NodeId,
    line: u64,
    /// The offset of the end of that line.
    #[serde(skip)]
    offset: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    time: Option<u64>,
    text: String,
    signature: Signature,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    stacks: Vec<String>,
    /// Whether later alarms with its signature and other texts are not listed.
    #[serde(skip)]
    has_repeats: bool,
    /// The message of its crash report, which may be on a later line.
    #[serde(skip)]
    cause: String,
}

impl Alarm {
    /// The result of the check, if this report is all that it found.
    fn undecided(&self) -> Check {
        let Alarm { node, line, text, signature, .. } = self;
        let reason = format!("{node} logged in line {line} what may be a bug: {text}");
        let mut check = Check::new(LOG_ALARMS, CheckVerdict::Unknown, reason).with_advice(
            "If it is harmless, put a part of that message into `allow_uncaught`. To fail on it, put it into `alarms`.",
        );
        check.add_evidence(|it| it.circumstance = Some(signature.cause().to_owned()));
        check
    }

    /// The first alarm of a run also counts the `others`.
    fn finding(&self, others: Option<usize>) -> Finding {
        let Alarm { node, line, text, .. } = self;
        let reason = match others {
            None => format!("{node} logged: {text}"),
            Some(0) => format!("{node} logged in line {line}: {text}"),
            Some(others) => {
                format!("{node} logged in line {line} (and {others} other lines): {text}")
            }
        };

        Finding {
            repeats: self.has_repeats.then(Repeats::default),
            wording: Some(Wording {
                quotation: self.stacks.clone(),
                ..Wording::new(format!("{node} logged: {text}"))
            }),
            ..Finding::of_record(LOG_ALARMS, self.signature.clone(), reason, json!([self]))
                .at(Some(&self.node), self.time)
        }
    }
}

/// The alarms of one log. Each log has its own limits, so that the late alarms of one node cannot
/// crowd out an early one of another.
#[derive(Default)]
struct Collector<'a> {
    count: usize,
    shown: Vec<Alarm>,
    /// How many of those are not the first of their signature.
    repeats: usize,
    /// Whether alarms of any signature may be missing.
    is_full: bool,
    /// The signatures by a hash of their message without its digits, which is much cheaper.
    seen: FxHashMap<u64, Signature>,
    /// The latest alarm, and its lines so far.
    open: Option<(Alarm, Vec<String>)>,
    /// That alarm is the report of an uncaught error, which may have an excuse.
    uncaught: Option<Opening>,
    /// `None` if the log is not searched for uncaught errors.
    excuses: Option<Excuses<'a>>,
    /// Whether an uncaught error has been listed.
    has_error: bool,
    /// The first report that proves no error.
    undecided: Option<Alarm>,
}

impl Collector<'_> {
    fn alarm(
        &mut self,
        node: &NodeId,
        line: u64,
        offset: u64,
        text: &str,
        uncaught: Option<Opening>,
    ) {
        // An alarm may continue the previous crash report, such as `Caused by: …Exception`, or a
        // second panic in a deferred function.
        let is_open =
            |report: &[String]| report.len() < REPORT_LINES && crash_log::continues(report, text);
        if self.open.as_ref().is_some_and(|(_, report)| is_open(report))
            && Race::start(text).is_none()
            && (uncaught.is_none() || self.uncaught.is_none())
        {
            if self.uncaught.is_none() {
                self.count += 1;
                return self.follow(text);
            }
            // The system file forbids a line of this report, and one finding is enough.
            self.open = None;
        }
        self.close();
        let alarm = Alarm {
            node: node.clone(),
            line,
            offset,
            time: None,
            text: text.chars().take(SHOWN_CHARS).collect(),
            signature: Signature::default(),
            stacks: Vec::new(),
            has_repeats: false,
            cause: String::new(),
        };
        self.open = Some((alarm, vec![text.to_owned()]));
        self.uncaught = uncaught;
    }

    /// Appends a line to the crash report of the latest alarm.
    fn follow(&mut self, text: &str) {
        if let Some((_, report)) = self.open.as_mut().filter(|it| it.1.len() < REPORT_LINES) {
            report.push(text.chars().take(REPORT_CHARS).collect());
        }
    }

    fn close(&mut self) {
        let Some((mut alarm, report)) = self.open.take() else { return };
        let uncaught = self.uncaught.take();
        let (kind, report) = match uncaught.as_ref().map(|it| it.conclude(&report)) {
            Some(Some((kind, report))) => (Some(kind), report),
            Some(None) => return,
            None => (None, report),
        };
        let report = &report[..];
        if let Some((kind, excuses)) = kind.zip(self.excuses.as_ref()) {
            let message = crash_log::identify_first(report).unwrap_or_else(|| report[0].clone());
            let Some(kind) = excuses.apply(kind, alarm.offset, report, &message) else { return };
            if self.has_error && crash_log::is_secondary(&message) {
                return;
            }
            self.has_error |= kind == Uncaught::Error;
            // Python and Rust give the error in a later line.
            if alarm.text.ends_with(':') {
                alarm.text = message.chars().take(SHOWN_CHARS).collect();
            }
            if kind != Uncaught::Error {
                alarm.signature = Signature::of_alarm(report);
                self.undecided.get_or_insert(alarm);
                return;
            }
        }

        self.count += 1;
        if self.shown.len() - self.repeats >= SIGNATURES_MAX {
            self.is_full = true;
            return;
        }

        match Race::of(report) {
            Some(race) => {
                alarm.text = format!("{} {race}", alarm.text);
                (alarm.signature, alarm.stacks) = (Signature::of_race(&race), race.stacks);
            }
            None => self.identify(&mut alarm, report),
        }
        if uncaught.is_some() {
            alarm.signature = alarm.signature.into_crash();
        }

        let is_same = |it: &Alarm| it.text == alarm.text && it.signature == alarm.signature;
        let is_listed = self.count > SHOWN_MAX && self.shown.iter().any(is_same);
        match self.shown.iter_mut().find(|it| it.signature == alarm.signature) {
            None => self.shown.push(alarm),
            // The reports of one race differ only in addresses and ids.
            Some(_) if is_listed || !alarm.stacks.is_empty() => {}
            Some(first) if self.repeats >= REPEATS_MAX => first.has_repeats = true,
            Some(_) => {
                self.shown.push(alarm);
                self.repeats += 1;
            }
        }
    }

    fn identify(&mut self, alarm: &mut Alarm, report: &[String]) {
        let mut message = crash_log::identify_first(report).unwrap_or_else(|| report[0].clone());
        alarm.cause = message.chars().take(SHOWN_CHARS).collect();
        // A bracket at the end may hold a source line or a signal number, whose digits must be
        // kept.
        let place = message.split_off(
            message.rfind(" [").filter(|_| message.ends_with(']')).unwrap_or(message.len()),
        );
        let codes = detail::codes(&message).concat();
        message.retain(|char| !char.is_ascii_digit());

        let hash = FxBuildHasher.hash_one((message, place, codes, crash_log::first_place(report)));
        alarm.signature = match self.count <= SHOWN_MAX {
            true => Signature::of_alarm(report),
            false => self.seen.entry(hash).or_insert_with(|| Signature::of_alarm(report)).clone(),
        };
    }
}

/// Scans the logs of the correct nodes, and the output of the tests' entrypoint. `None` if the
/// system file has no `alarms`, and nothing was found.
pub fn check(
    run: &RunDir,
    manifest: &Manifest,
    faults: &[FaultEvent],
    damage: &FileDamage,
) -> Option<Checked> {
    let alarms = |text: &str| {
        manifest.alarms.iter().find_map(|alarm| text.find(alarm)).or_else(|| Race::start(text))
    };
    let (mut logs, mut unread) = (Vec::new(), None);
    let clock = LazyCell::new(|| RunTimes::read(run));
    let time_of = |node: &NodeId, offset| clock.of_log(node, offset);
    let mut scan = |node: &NodeId, label: &str, find: Find<'_>, excuses| {
        if let Some(why) = damage.of_file(&run.node_log(node)) {
            unread.get_or_insert(why.to_owned());
        }
        let mut collector = Collector { excuses, ..Collector::default() };
        if let Err(error) = scan_log(run, manifest, (node, label), find, &mut collector) {
            unread.get_or_insert(format!("the log of {node} cannot be read: {error}"));
        }
        logs.push(collector);
    };
    for node in &manifest.correct_nodes() {
        scan(node, "", &alarms, Some(Excuses::of(run, manifest, faults, node, &time_of)));
    }

    // Scan only the entrypoint's lines. Test commands quote the errors of nodes in their output,
    // and are judged by their exit status instead.
    if manifest.internal.commands.is_some() {
        let find = |text: &str| alarms(text).or(crash_log::is_panic(text).then_some(0));
        scan(&CLIENT_PROGRAM.into(), &format!("{ENTRYPOINT}#0: "), &find, None);
    }
    let undecided = logs.iter().find_map(|it| it.undecided.as_ref()).map(Alarm::undecided);
    if manifest.alarms.is_empty() && undecided.is_none() && logs.iter().all(|it| it.count == 0) {
        return None;
    }

    let examined = match &unread {
        Some(why) => Examined::Partial { rest: format!("a part of the logs, because {why}") },
        None if logs.iter().any(|it| it.is_full) => {
            Examined::Partial { rest: format!("the alarms after {SIGNATURES_MAX} signatures") }
        }
        None => Examined::Whole,
    };
    let found = Findings { all: findings(logs, &time_of), examined };
    let unread = unread.filter(|_| found.all.is_empty());
    let unread = unread.map(|why| Check::new(LOG_ALARMS, CheckVerdict::Unknown, why));
    Some(found.conclude(LOG_ALARMS, undecided.or(unread)))
}

/// The alarms of all logs, the earliest first.
fn findings(logs: Vec<Collector<'_>>, time_of: Clock<'_>) -> Vec<Finding> {
    let count: usize = logs.iter().map(|it| it.count).sum();
    let mut alarms = Vec::from_iter(logs.into_iter().flat_map(|it| it.shown));
    alarms.iter_mut().for_each(|it| it.time = time_of(&it.node, it.offset));
    alarms.sort_by_key(|it| it.time.unwrap_or(u64::MAX));

    let (mut all, mut texts, mut races) = (Vec::new(), BTreeSet::new(), BTreeSet::new());
    for (at, alarm) in alarms.iter().enumerate() {
        let is_listed = match alarm.stacks.is_empty() {
            true => texts.insert((&alarm.node, &alarm.signature, &alarm.text)) || at < SHOWN_MAX,
            false => races.insert(&alarm.signature),
        };
        all.extend(is_listed.then(|| alarm.finding((at == 0).then(|| count - 1))));
    }
    all
}

/// A sentence for each distinct exception that a node survived, also if it was caught or is allowed.
pub fn exceptions(run: &RunDir, manifest: &Manifest) -> Vec<String> {
    let mut collector = Collector::default();
    let find = |text: &str| {
        // An executor catches an error, so that its thread lives on.
        let class = java::exception(text).and_then(|it| it.split(':').next());
        let is_of_java = class.is_some_and(|it| it.contains('.') && it.ends_with("Error"));
        (crash_log::is_uncaught(text) || is_of_java || Race::is_suggested(text)).then_some(0)
    };
    let has_crashed = |node: &&NodeId| {
        let mut children = manifest.internal.child_crashes.iter().filter(|it| it.excuse.is_none());
        manifest.exits.iter().any(|it| it.node == **node)
            || children.any(|it| it.crash.node == **node)
    };
    for node in manifest.correct_nodes().iter().filter(|node| !has_crashed(node)) {
        // `log-alarms` and `completed` report an unreadable log.
        let _ = scan_log(run, manifest, (node, ""), &find, &mut collector);
    }
    let mut seen = BTreeSet::new();
    let distinct = collector.shown.iter().filter(|it| seen.insert(it.signature.to_string()));
    let sentence = |it: &Alarm| format!("{} logged in line {}: {}", it.node, it.line, it.cause);
    distinct.take(EXCEPTIONS_MAX).map(sentence).collect()
}

/// Returns the offset of an alarm in a line.
type Find<'a> = &'a dyn Fn(&str) -> Option<usize>;

/// Returns the time of an offset in a node's log.
type Clock<'a> = &'a dyn Fn(&NodeId, u64) -> Option<u64>;

/// Collects the alarms in those lines of a node's log that begin with `label`.
fn scan_log(
    run: &RunDir,
    manifest: &Manifest,
    (node, label): (&NodeId, &str),
    find: Find<'_>,
    collector: &mut Collector<'_>,
) -> std::io::Result<()> {
    let service = (node.as_str() == CLIENT_PROGRAM).then_some(&manifest.internal.service);
    let before_dump = manifest.internal.log_bytes_before_dump.get(node).copied();
    let length = service.and_then(|it| it.client_log_bytes).or(before_dump).unwrap_or(u64::MAX);
    let mut log = match File::open(run.node_log(node)) {
        Ok(log) => BufReader::new(log.take(length)),
        // The node never started, or `FileDamage` reports the file.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };

    let overlap = manifest.alarms.iter().map(String::len).max().unwrap_or(0);
    let (mut line, mut number, mut reported) = (Vec::new(), 1, 0);
    let (mut end, mut reader) = (0, collector.excuses.is_some().then(UncaughtReader::default));
    while let read @ 1.. = (&mut log).take(LINE_MAX).read_until(b'\n', &mut line)? {
        end += read as u64;
        let text = String::from_utf8_lossy(&line);
        if let Some(text) = text.strip_prefix(label) {
            let is_suppressed =
                || manifest.suppressed_output.iter().any(|it| it.covers(node, end - 1));
            let found = find(text).filter(|_| !is_suppressed());
            let opening = reader.as_mut().and_then(|it| it.read(text)).filter(|_| found.is_none());

            let is_new = reported < number && (found.is_some() || opening.is_some());
            if !is_new {
                collector.follow(text.trim_end());
            } else if let Some(mut opening) = opening {
                let trace = std::mem::take(&mut opening.text);
                let mut lines = trace.lines().map(str::trim_end);
                collector.alarm(node, number, end - 1, lines.next().unwrap_or(""), Some(opening));
                lines.for_each(|it| collector.follow(it));
            } else {
                let from = found.filter(|at| *at >= SHOWN_CHARS).unwrap_or(0);
                collector.alarm(node, number, end - 1, text[from..].trim_end(), None);
            }

            reported = if is_new { number } else { reported };
        }

        if line.ends_with(b"\n") {
            line.clear();
            number += 1;
        } else {
            // Keep the end of this chunk, because an alarm may span two chunks.
            line.drain(..line.len().saturating_sub(overlap));
        }
    }

    collector.close();
    Ok(())
}

#[cfg(test)]
mod tests {
    use results::evidence::Evidence;
    use results::suppressed_output::SuppressedOutput;

    use super::*;

    fn signatures(check: &Check) -> Vec<String> {
        Evidence::of(check).records().iter().map(|alarm| alarm.signature.clone().unwrap()).collect()
    }

    /// The verdict on a one-node run that recorded no file lengths.
    fn verdict(log: Option<&str>) -> CheckVerdict {
        verdict_with(log, None)
    }

    fn verdict_with(log: Option<&str>, excused: Option<(u64, u64)>) -> CheckVerdict {
        check_of(log, excused).verdict
    }

    fn check_of(log: Option<&str>, excused: Option<(u64, u64)>) -> Check {
        check_with(log, |manifest| {
            if let Some((from, to)) = excused {
                let mut excused = SuppressedOutput::new(manifest.nodes[0].clone(), 0, from, [0; 2]);
                excused.log_to = Some(to);
                manifest.suppressed_output = vec![excused];
            }
        })
    }

    pub fn check_with(log: Option<&str>, change: impl FnOnce(&mut Manifest)) -> Check {
        check_with_history(log, "", change)
    }

    pub fn check_with_history(
        log: Option<&str>,
        history: &str,
        change: impl FnOnce(&mut Manifest),
    ) -> Check {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let mut manifest = cluster::testing::manifest();
        manifest.nodes.truncate(1);
        manifest.times.ready = Some(1);
        manifest.alarms = vec!["ALARM".to_owned()];
        change(&mut manifest);
        std::fs::write(run.history(), history).unwrap();
        run.create_node_dir(&manifest.nodes[0]).unwrap();
        if let Some(log) = log {
            std::fs::write(run.node_log(&manifest.nodes[0]), log).unwrap();
        }
        check(&run, &manifest, &[], &FileDamage::of(&run, &manifest)).unwrap().store()
    }

    #[test]
    fn an_alarm_within_a_stack_trace_is_not_a_separate_crash() {
        let check = check_of(Some("panic: ALARM gap [recovered]\n\tpanic: ALARM again\n"), None);
        assert_eq!(signatures(&check), ["crash: ALARM gap"]);
    }

    #[test]
    fn a_frequent_alarm_does_not_crowd_out_a_rare_one() {
        let log =
            (0..500).map(|at| format!("ALARM slow {at}\n")).collect::<String>() + "ALARM gap\n";
        let check = check_of(Some(&log), None);
        assert!(check.reason.contains("(and 500 other lines)"), "{}", check.reason);
        assert_eq!(signatures(&check).last().unwrap(), "log-alarms: ALARM gap");
    }

    #[test]
    fn every_text_is_a_finding_and_a_limit_leaves_a_mark() {
        let findings = |lines: Vec<String>| {
            let Findings { all, examined } =
                Findings::of(&check_of(Some(&lines.concat()), None)).unwrap();
            (all.len(), all[0].repeats.is_some(), examined == Examined::Whole)
        };
        let numbered = |count| (0..count).map(|at| format!("ALARM {at}\n")).collect();
        let distinct = (1..150).map(|at| format!("ALARM {}\n", "x".repeat(at))).collect();

        assert_eq!(findings(numbered(100)), (100, false, true));
        assert_eq!(findings(numbered(500)), (221, true, true));
        assert_eq!(findings(distinct), (120, false, false));
    }

    #[test]
    fn each_race_is_a_finding() {
        let report = |[first, second]: [&str; 2]| {
            format!(
                "WARNING: DATA RACE\nRead at 0x1 by goroutine 8:\n  main.{first}()\n\n\
                 Previous write at 0x1 by goroutine 7:\n  main.{second}()\n\n"
            )
        };
        let log = [["get", "put"], ["put", "get"], ["get", "trim"]].map(report).concat();
        let verdict = results::RunVerdict::new("x", vec![check_of(Some(&log), None)], vec![]);

        let named = |it| format!("log-alarms: data race between main.get and main.{it}");
        assert_eq!(signatures(&verdict.checks[0]), ["put", "trim"].map(named));
    }

    #[test]
    fn only_alarms_under_a_storage_fault_are_excused() {
        let verdict = |range| verdict_with(Some("ALARM\nALARM\n"), Some(range));
        assert_eq!(verdict((0, 12)), CheckVerdict::Valid);
        assert_eq!([(0, 6), (6, 12)].map(verdict), [CheckVerdict::Violation; 2]);
    }

    #[test]
    fn without_recorded_lengths_an_empty_log_is_complete_and_a_missing_one_is_not() {
        assert_eq!(verdict(Some("")), CheckVerdict::Valid);
        assert_eq!(verdict(None), CheckVerdict::Unknown);
    }

    #[test]
    fn an_alarm_is_found_anywhere_in_a_long_line() {
        for before in [0, LINE_MAX - 2, 3 * LINE_MAX] {
            let log = "x".repeat(before as usize) + "ALARM\n";
            assert_eq!(verdict(Some(&log)), CheckVerdict::Violation, "{before}");
        }
    }

    #[test]
    fn races_in_anonymous_functions_differ() {
        let report = |number| {
            format!(
                "WARNING: DATA RACE\nRead at 0x1 by goroutine 8:\n  main.get.func{number}()\n\n\
                 Previous write at 0x1 by goroutine 7:\n  main.put()\n\n"
            )
        };
        let check = check_of(Some(&[1, 2].map(report).concat()), None);
        let verdict = results::RunVerdict::new("x", vec![check], vec![]);
        let found = crate::causes::causes(&verdict);

        for (number, count) in [("@1", 1), ("@3", 0), ("@*", 2), ("#", 0)] {
            let pattern = Signature::from(format!(
                "log-alarms: data race between main.get.func{number} and main.put"
            ));
            assert_eq!(found.iter().filter(|it| it.matches(&pattern)).count(), count, "{pattern}");
        }
    }
}

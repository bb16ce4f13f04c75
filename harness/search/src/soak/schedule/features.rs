//! Reads the *features* of one run, such as its options, faults and kinds of log line, and when
//! each of its failures began.
//!
//! [`crate::soak::tally::contrast`] counts them over a soak, to find what sets the runs of a
//! failure apart from the others.

use std::collections::BTreeMap;

use cluster::host::crash_log;
use cluster::manifest::Manifest;
use cluster::secrets::seen;
use cluster::words::truncate;
use judge::causes::causes;
use judge::finding::Finding;
use judge::signature::Signature;
use results::code_coverage::CodeCoverage;
use results::evidence::Evidence;
use results::marks::RunTimes;
use results::scenario::heuristics::{Heuristic, Heuristics};
use results::timeline::{self, Subject};
use results::{FaultOp, RunDir, RunVerdict, Settings, window};
use serde::{Deserialize, Serialize};

use crate::issue::{OF_ALL_NODES, fault_name};

/// The most features of a run, and of a soak.
pub const FEATURES_MAX: usize = 100_000;
/// The most failures of a run, and of a soak, that are compared.
pub const SIGNATURES_MAX: usize = 64;
const OF_ANY_KIND: &str = " of any kind";
const TEXT_CHARS: usize = 300;
/// The words that identify a kind of log line.
const WORDS_MAX: usize = 24;
/// The time in which a process writes its crash report.
const REPORT_NS: u64 = 100_000_000;
/// Few passing runs last this long after the last heal. A failing one waits on, and then reaches the
/// functions of every slow timer.
const RECOVERY_NS: u64 = 20_000_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    Log,
    Function,
    Fault,
    Option,
}

/// The first occurrence of a feature in a run.
#[derive(Debug)]
pub struct Feature {
    pub kind: Kind,
    /// 0 for options.
    pub time: u64,
    /// Empty in a run without failures.
    pub text: String,
}

#[derive(Debug)]
pub struct Symptom {
    pub signature: Signature,
    /// When its evidence was complete.
    pub time: u64,
    /// Its first symptom. A node may log the cause later, but the functions that it reaches from then
    /// on mostly handle the retries.
    pub onset: u64,
}

#[derive(Debug, Default)]
pub struct Features {
    pub by_hash: BTreeMap<u64, Feature>,
    pub symptoms: Vec<Symptom>,
    /// Runs are compared only if this is equal.
    pub profile: String,
}

/// The words of a log line, without numbers and identifiers.
pub fn words(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    let is_constant = |word: &&[u8]| {
        let capitals = word.iter().skip(1).filter(|it| it.is_ascii_uppercase()).count();
        let is_random = capitals * 3 > word.len() && word.iter().any(u8::is_ascii_lowercase);
        word.len() > 1 && !is_random && !word.iter().any(u8::is_ascii_digit)
    };
    line.split(|it| it.is_ascii() && !it.is_ascii_alphanumeric()).filter(is_constant)
}

/// FNV-1a, because the hashes are stored.
fn hash<'a>(kind: Kind, parts: impl IntoIterator<Item = &'a [u8]>) -> u64 {
    let bytes = parts.into_iter().flatten().copied().chain([kind as u8]);
    bytes.fold(0xcbf2_9ce4_8422_2325, |sum, it| (sum ^ u64::from(it)).wrapping_mul(0x100_0000_01b3))
}

/// The hashes of the features that stand for a kind or a group of faults.
pub fn fault_hashes(name: &str) -> [u64; 3] {
    ["", OF_ALL_NODES, OF_ANY_KIND].map(|it| hash(Kind::Fault, [name, it].map(str::as_bytes)))
}

impl Features {
    /// `None` if a file is unreadable, since absent features would count as evidence.
    pub fn read(run: &RunDir, verdict: &RunVerdict, cell: &str) -> Option<Features> {
        let manifest = Manifest::read(&run.manifest()).ok()?;
        let symptoms = symptoms(run, verdict, manifest.times.healed_at);
        let mut all = Features {
            symptoms,
            profile: profile(&manifest.scenario, manifest.internal.heuristics),
            ..Features::default()
        };

        let options = manifest.internal.changed_options.iter().map(String::as_str);
        for option in options.chain(cell.split(' ')) {
            all.add(Kind::Option, [option.as_bytes()], 0, || seen::masked(option));
        }

        let steps = timeline::fault_steps(run);
        for (event, _) in steps.iter().filter(|(event, _)| event.op == FaultOp::Inject) {
            let family = event.fault.split('-').next().unwrap_or_default();
            for name in [fault_name(event, &manifest), format!("{family}{OF_ANY_KIND}")] {
                all.add(Kind::Fault, [name.as_bytes()], event.time, || name.clone());
            }
        }

        for ((name, file, line), ms) in CodeCoverage::read(run.path()).ok()?.first_reached() {
            all.add(Kind::Function, [name.as_bytes()], ms.saturating_mul(1_000_000), || match file
                .rsplit('/')
                .next()
            {
                None | Some("") => name.to_owned(),
                Some(file) => format!("{name} ({file}:{line})"),
            });
        }

        let crashes = verdict.checks.iter().flat_map(|it| Evidence::of(it).records().to_vec());
        let reports = Vec::from_iter(
            crashes.filter_map(|it| Some(crash_log::report_start(&it.log_tail)?.trim().to_owned())),
        );
        let clock = RunTimes::read(run);
        for node in &manifest.nodes {
            all.add_log(clock.log(run, node, window::ALWAYS), &reports);
        }

        (all.by_hash.len() < FEATURES_MAX).then_some(all)
    }

    /// Adds a node's log. A crash report, which begins with one of `reports`, is part of the symptom.
    fn add_log(&mut self, log: impl Iterator<Item = (u64, Vec<u8>)>, reports: &[String]) {
        let mut report_end = 0;
        // State lines differ only in their numbers and fields, which explain nothing.
        let is_state =
            |line: &[u8]| memchr::memmem::find(line, protocol::state::MARKER.as_bytes()).is_some();
        for (time, line) in log.filter(|(_, line)| !is_state(line)) {
            if reports.iter().any(|it| it.as_bytes() == line.trim_ascii()) {
                report_end = time.saturating_add(REPORT_NS);
            }

            let time = if time < report_end { u64::MAX } else { time };
            let text = || seen::masked(String::from_utf8_lossy(&line).trim());
            self.add(Kind::Log, words(&line).take(WORDS_MAX), time, text);
        }
    }

    pub fn add<'a>(
        &mut self,
        kind: Kind,
        identity: impl IntoIterator<Item = &'a [u8]>,
        time: u64,
        text: impl FnOnce() -> String,
    ) {
        let hash = hash(kind, identity);
        if self.by_hash.get(&hash).map_or(self.by_hash.len() < FEATURES_MAX, |it| time < it.time) {
            let text = if self.symptoms.is_empty() {
                String::new()
            } else {
                truncate(&text(), TEXT_CHARS)
            };
            self.by_hash.insert(hash, Feature { kind, time, text });
        }
    }
}

/// The choices of the search that decide most of what a run does, whether or not it fails.
fn profile(run: &Settings, heuristics: Heuristics) -> String {
    let search = match (run.episodes(), &run.branch[..]) {
        ([_, ..], _) => "episodes",
        (_, [_, ..]) => "branch",
        _ if run.faults == ["none"] => "no faults",
        _ => "random",
    };
    let decisive = [Heuristic::NarrowFaults, Heuristic::Recoveries, Heuristic::Trickle];
    let on = decisive.into_iter().filter(|it| heuristics.has(*it));
    let heuristics = Vec::from_iter(on.map(Heuristic::name)).join(" ");

    // A longer run reaches the code of slower timers.
    let seconds = run.time_limit.0.as_secs().next_power_of_two();
    format!("{search}, {} nodes, {seconds} s {heuristics}", run.nodes)
}

fn symptoms(run: &RunDir, verdict: &RunVerdict, healed_at: Option<u64>) -> Vec<Symptom> {
    let usual_end = healed_at.map_or(u64::MAX, |it| it.saturating_add(RECOVERY_NS));
    let symptom = |finding: Finding| {
        let Subject { time, onset, .. } = Subject::of(run, &finding.check);
        Symptom { signature: finding.signature, time, onset: onset.min(usual_end) }
    };
    causes(verdict).into_iter().take(SIGNATURES_MAX).map(symptom).collect()
}

#[cfg(test)]
mod tests {
    use results::{Check, CheckVerdict};

    use super::*;

    #[test]
    fn a_stack_trace_is_part_of_the_symptom() {
        let log =
            ["dropping table", "Traceback (most recent call last):", "  File a", "KeyError: 7"];
        let report = crash_log::report_start(&log.map(str::to_owned)).cloned();
        let lines = log.into_iter().map(|it| (5, it)).chain([(2 * REPORT_NS, "restarted")]);

        let mut all = Features::default();
        all.add_log(lines.map(|it| (it.0, it.1.into())), report.as_slice());
        let mut times = Vec::from_iter(all.by_hash.values().map(|it| it.time));
        times.sort_unstable();
        assert_eq!(times, [5, 2 * REPORT_NS, u64::MAX, u64::MAX, u64::MAX]);
    }

    #[test]
    fn the_onset_of_a_late_failure_is_capped_at_the_usual_end_of_recovery() {
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create_unlinked(out.path(), 0, || 0).unwrap();
        let late = 3 * RECOVERY_NS;
        let check = Check::new("node-contract", CheckVerdict::Violation, "n1 sent no JSON")
            .with_evidence(serde_json::json!([{ "node": "n1", "time": late }]));
        let verdict = RunVerdict::new("run", vec![check], Vec::new());

        for (healed_at, onset) in [(Some(5), 5 + RECOVERY_NS), (Some(late), late), (None, late)] {
            let all = symptoms(&run, &verdict, healed_at);
            assert_eq!((all[0].time, all[0].onset), (late, onset), "{healed_at:?}");
        }
    }
}

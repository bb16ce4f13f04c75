//! Short traces, each with twins that an edit moves across one boundary of a rule.
//!
//! `twins/` has a file for each invariant, and a paragraph for each case: a comment that states the
//! rule, a [`Script`], and the expected outcomes.
//!
//! ```text
//! # A vote is durable before it is granted.
//! n2: t1 hard n1; vote n1
//! > skipped
//! > violation: hard n1 => hard
//! > skipped: hard n1 => hard & with early=vote
//! ```
//!
//! Each expectation edits the original script. An edit replaces a text that occurs once, or appends
//! a line. `valid +CLAUSE` and `valid -CLAUSE` also say whether a clause counts as checked.
//!
//! For each input of each rule, some case must break the rule, and have a twin that does not.

use std::collections::BTreeSet;
use std::path::Path;

use super::script::Script;
use super::{Input, Invariant, Outcome, Rule};

fn edited(original: &str, edits: &str) -> String {
    let mut script = original.to_owned();
    for edit in edits.split('&').map(str::trim) {
        script = match edit.split_once(" =>") {
            Some((old, new)) => {
                assert_eq!(script.matches(old).count(), 1, "`{old}` in\n{script}");
                script.replace(old, new.trim())
            }
            None => format!("{script}\n{edit}"),
        };
    }
    script
}

/// Describes the outcome, unless it is the expected one.
fn mismatch(script: &Script, invariant: Invariant, expected: &str) -> Option<String> {
    let (judgements, coverage) = script.judge();
    let (outcome, missing) = (&judgements[invariant as usize].outcome, coverage.missing(invariant));
    let actual = match outcome {
        Outcome::Valid => "valid",
        Outcome::Violation { .. } => "violation",
        Outcome::Unknown { .. } => "unknown",
        Outcome::Skipped { .. } => "skipped",
    };

    let (expected, clause) = expected.split_once(' ').unwrap_or((expected, ""));
    let has_coverage = match clause.split_at_checked(1) {
        Some((sign, clause)) => missing.contains(&clause) == (sign == "-"),
        None => true,
    };
    (actual != expected || !has_coverage).then(|| format!("{outcome:?}, without {missing:?}"))
}

/// The rules that a script breaks, whether or not its case is about them.
fn broken(script: &Script) -> BTreeSet<Rule> {
    let violations = script.judge().0.into_iter().flat_map(|it| it.violations);
    violations.map(|it| it.anomaly.rule.unwrap()).collect()
}

/// What the twins of one case show.
#[derive(Default)]
struct Evidence {
    broken: BTreeSet<(Rule, Input)>,
    /// The inputs of the twins that violate nothing of the invariant.
    near_misses: BTreeSet<Input>,
}

impl Evidence {
    /// Adds a twin, and describes where it contradicts the table.
    fn add(&mut self, text: &str, invariant: Invariant) -> Option<String> {
        let script = Script::parse(text);
        let (input, found) = (script.input()?, broken(&script));
        self.note(input, &found, invariant);

        // An observer may write the same events, which then break the same rules.
        if input == Input::EventLog {
            let observed = broken(&Script::parse(&format!("{text}\nwith observed")));
            let is_in_both =
                |it: &&Rule| it.inputs().contains(&Input::Observed) && it.invariant() == invariant;
            if let Some(rule) = found.difference(&observed).find(is_in_both) {
                return Some(format!("{rule:?} is not broken if an observer writes the events"));
            }
            self.note(Input::Observed, &observed, invariant);
        }

        let undeclared = self.broken.iter().find(|(rule, input)| !rule.inputs().contains(input));
        undeclared
            .map(|(rule, input)| format!("the table says that {input:?} cannot show {rule:?}"))
    }

    fn note(&mut self, input: Input, found: &BTreeSet<Rule>, invariant: Invariant) {
        self.broken.extend(found.iter().map(|rule| (*rule, input)));
        if found.iter().all(|rule| rule.invariant() != invariant) {
            self.near_misses.insert(input);
        }
    }
}

fn check(invariant: Invariant) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/invariants/tests/twins");
    let cases = std::fs::read_to_string(directory.join(format!("{}.txt", invariant.name())));

    let rules = Rule::ALL.iter().filter(|it| it.invariant() == invariant);
    let mut untested =
        BTreeSet::from_iter(rules.flat_map(|it| it.inputs().iter().map(|input| (*it, *input))));
    let mut failures = Vec::new();
    for case in cases.unwrap().split("\n\n") {
        let (title, case) = case.split_once('\n').unwrap();
        let (original, twins) = case.split_once("\n> ").expect(title);

        let mut evidence = Evidence::default();
        for twin in twins.trim_end().split("\n> ") {
            let (expected, edits) = twin.split_once(':').unwrap_or((twin, ""));
            let text = edited(original, edits);
            let mut script = Script::parse(&text);
            let as_written = mismatch(&script, invariant, expected);
            script.reorder();
            let reordered =
                mismatch(&script, invariant, expected).map(|it| format!("reordered: {it}"));

            if let Some(actual) = as_written.or(reordered).or(evidence.add(&text, invariant)) {
                failures.push(format!("{title}\n> {twin}\n{actual}"));
            }
        }
        untested
            .retain(|it| !evidence.broken.contains(it) || !evidence.near_misses.contains(&it.1));
    }

    let lacks = |(rule, input)| format!("{rule:?} lacks a violation and a near miss in {input:?}");
    failures.extend(untested.into_iter().map(lacks));
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

macro_rules! tests {
    ($($name:ident: $invariant:ident,)*) => {$(
        #[test]
        fn $name() {
            check(Invariant::$invariant);
        }
    )*};
}

tests! {
    election_safety: ElectionSafety,
    leader_append_only: LeaderAppendOnly,
    log_matching: LogMatching,
    leader_completeness: LeaderCompleteness,
    state_machine_safety: StateMachineSafety,
    commit_safety: CommitSafety,
    monotonicity: Monotonicity,
    durable_before_sent: DurableBeforeSent,
    exactly_once: ExactlyOnce,
    membership_safety: MembershipSafety,
    snapshot_matching: SnapshotMatching,
    read_safety: ReadSafety,
}

#[test]
#[ignore = "second tier"]
fn a_request_counts_as_repeated_after_its_first_index_is_forgotten() {
    let last = (1 << 16) + 9;
    let line = |at| format!("n1: t1 append {at}.1; apply {at}.1 req={}\n", at % (last - 1));
    let script = Script::parse(String::from_iter((1..=last).map(line)).trim_end());
    assert_eq!(mismatch(&script, Invariant::ExactlyOnce, "violation"), None);
}

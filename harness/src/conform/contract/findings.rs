//! Collects what each experiment observed about the rules of the node contract, and merges that
//! into one row per rule.
//!
//! Several experiments and modes may exercise a rule. A failure in any of them outweighs the
//! passes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use results::scenario::Mode;

use super::rules::{LIBRARY_RULES, RULES, Rule};
use crate::conform::report::declared_impossible;
use crate::conform::{Row, Status};

const LIBRARY: &str =
    " If the wrapper already does so, this may be a bug in the library: `whitewater run` tests it.";

const RUN_ADVICE: &str = "See the run's report. This is more likely a bug in the system than in \
                          its wrapper: `whitewater run` tests it.";

/// The observations of one experiment. Only the first is kept for each rule and status.
#[derive(Debug, Default)]
pub struct Findings {
    list: Vec<(Rule, Status, String)>,
    /// The rules whose situation did not occur, each with what was missing.
    missed: Vec<(Rule, &'static str)>,
    pub run_dir: Option<PathBuf>,
    /// The first violated check of the run.
    pub violation: Option<String>,
}

impl Findings {
    pub fn add(&mut self, rule: Rule, status: Status, detail: impl Into<String>) {
        if self.get(rule, status).is_none() {
            self.list.push((rule, status, detail.into()));
        }
    }

    pub fn merge(&mut self, other: Findings, keep: impl Fn(Status) -> bool) {
        self.list.extend(other.list.into_iter().filter(|it| keep(it.1)));
    }

    pub fn get(&self, rule: Rule, status: Status) -> Option<&str> {
        self.list.iter().find(|it| (it.0, it.1) == (rule, status)).map(|it| it.2.as_str())
    }

    /// Records that the rule was exercised and held. A failure of the rule still takes precedence.
    pub fn pass(&mut self, rule: Rule) {
        self.add(rule, Status::Pass, "");
    }

    pub fn fail(&mut self, rule: Rule, detail: impl Into<String>) {
        self.add(rule, Status::Fail, detail);
    }

    /// Records that the rule's situation did not occur. Unlike an undecided run, the system file
    /// may declare that impossible.
    pub fn miss(&mut self, rule: Rule, what: &'static str) {
        self.missed.push((rule, what));
    }

    pub fn has_failed(&self, rule: Rule) -> bool {
        self.get(rule, Status::Fail).is_some()
    }

    pub fn require(&mut self, rule: Rule, holds: bool, otherwise: impl Into<String>) {
        if holds { self.pass(rule) } else { self.fail(rule, otherwise) }
    }
}

/// A failed row for the first violation that no failed rule of its experiment accounts for.
pub fn unexplained(all: &[(Option<Mode>, Findings)]) -> Option<Row> {
    let mut unexplained = all
        .iter()
        .filter(|(_, found)| found.list.iter().all(|(_, status, _)| *status != Status::Fail));

    unexplained.find_map(|(_, found)| {
        Some(Row {
            id: "checks".into(),
            title: "no run violates a check".into(),
            status: Status::Fail,
            detail: found.violation.clone()?,
            fix: Some(RUN_ADVICE.into()),
            signatures: Vec::new(),
            run_dir: found.run_dir.clone(),
        })
    })
}

/// Merges the findings into one row per rule. `lacks` explains why a rule does not apply to the
/// system, and `impossible` is its `impossible_cases`.
pub fn rows(
    all: &[(Option<Mode>, Findings)],
    lacks: impl Fn(Rule) -> Option<&'static str>,
    impossible: &BTreeMap<String, String>,
) -> Vec<Row> {
    let row = |&(rule, id, title, fix): &(Rule, &str, &str, &str)| {
        let with = |status| {
            all.iter().filter_map(move |(mode, it)| Some((mode, it, it.get(rule, status)?)))
        };
        let modes = |status| {
            let modes: BTreeSet<_> =
                with(status).filter_map(|it| Some((*it.0)?.to_string())).collect();
            Vec::from_iter(modes).join(", ")
        };
        let row = |status, detail: &str| Row {
            id: id.into(),
            title: title.into(),
            status,
            detail: detail.into(),
            fix: None,
            signatures: Vec::new(),
            run_dir: None,
        };
        if let Some((mode, found, detail)) = with(Status::Fail).next() {
            let modes = mode.map_or_default(|_| format!("{}: ", modes(Status::Fail)));
            let row = row(Status::Fail, &(modes + detail));
            let blame = if LIBRARY_RULES.contains(&rule) { LIBRARY } else { "" };
            Row { fix: Some(format!("{fix}{blame}")), run_dir: found.run_dir.clone(), ..row }
        } else if let Some(why) = lacks(rule) {
            row(Status::NotOffered, why)
        } else if with(Status::Pass).next().is_some() {
            row(Status::Pass, &modes(Status::Pass))
        } else if let Some((.., why)) = with(Status::NotOffered).next() {
            row(Status::NotOffered, why)
        } else if let Some((.., why)) = with(Status::NotReached).next() {
            row(Status::NotReached, why)
        } else {
            let mut missed = all.iter().flat_map(|(_, found)| &found.missed);
            match (missed.find(|(of, _)| *of == rule), impossible.get(id)) {
                (Some(_), Some(why)) => row(Status::NotOffered, &declared_impossible(why)),
                (missed, _) => row(Status::NotReached, missed.map_or("", |(_, what)| what)),
            }
        }
    };
    RULES.iter().map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_in_one_mode_wins_and_silence_is_no_pass() {
        let (mut tcp, mut stdio) = (Findings::default(), Findings::default());
        tcp.pass(Rule::Starts);
        stdio.fail(Rule::Starts, "why");
        let rows =
            rows(&[(Some(Mode::Tcp), tcp), (Some(Mode::Stdio), stdio)], |_| None, &BTreeMap::new());
        assert_eq!((rows[0].status, rows[0].detail.as_str()), (Status::Fail, "stdio: why"));
        assert!(rows[1..].iter().all(|row| row.status == Status::NotReached));
    }

    #[test]
    fn a_violation_fails_a_row_even_if_every_rule_holds() {
        let violation = Some("linearizable: stale read".to_owned());
        let mut all = [(None, Findings { violation, ..Findings::default() })];
        all[0].1.pass(Rule::Starts);
        assert_eq!(unexplained(&all).map(|row| row.status), Some(Status::Fail));

        all[0].1.fail(Rule::ReadWrite, "the same read");
        assert!(unexplained(&all).is_none());
    }

    #[test]
    fn a_declaration_excuses_a_missed_situation_but_no_undecided_run() {
        let status = |found, is_declared: bool| {
            let declared = is_declared.then(|| ("L1".to_owned(), "why".to_owned()));
            rows(&[(None, found)], |_| None, &BTreeMap::from_iter(declared))[0].status
        };
        let missed = || Findings { missed: vec![(Rule::Starts, "what")], ..Findings::default() };
        assert_eq!(status(missed(), true), Status::NotOffered);
        assert_eq!(status(missed(), false), Status::NotReached);

        let mut undecided = missed();
        undecided.add(Rule::Starts, Status::NotReached, "unknown");
        assert_eq!(status(undecided, true), Status::NotReached);
    }
}

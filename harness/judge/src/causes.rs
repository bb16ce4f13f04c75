//! Lists the distinct failures of a verdict, the earliest first.
//!
//! One bug often violates several checks: a panic is an exit, an alarm in the log, and perhaps an outage.
//! Soaks group runs by their failures and users accept them one by one, so each must appear once,
//! without its consequences. The first one names the run in reports, and is the one that is shrunk.

use std::collections::BTreeSet;

use results::{Check, CheckVerdict, RunVerdict};
use serde_json::Value as Json;

use super::finding::{Examined, Finding, Findings};
use super::signature::Signature;
use super::{LOG_ALARMS, UNEXPECTED_EXIT};

/// The stat that names the earliest violated check, if a node crashed later.
pub(crate) const BEFORE_EXIT: &str = "violated_before_exit";

/// An exit is recorded at most this long after it happened.
pub const EXIT_DELAY_NS: u64 = 10_000_000;

fn violated(verdict: &RunVerdict) -> impl Iterator<Item = &Check> {
    verdict.checks.iter().filter(|check| check.verdict == CheckVerdict::Violation)
}

/// A check without records of its findings counts as one, which is named after the check.
fn of_check(check: &Check) -> Findings {
    Findings::of(check).unwrap_or_else(|| {
        let signature = Signature::new(&check.name, "");
        let whole = Finding::of_json(&check.name, signature, "", check.evidence.clone());
        let all = vec![Finding { check: check.clone(), ..whole }];
        Findings { all, examined: extent(check) }
    })
}

fn extent(check: &Check) -> Examined {
    Examined::of(check)
        .unwrap_or_else(|| Examined::Partial { rest: "the findings that were not recorded".into() })
}

/// How far the check of one of the verdict's findings examined.
pub fn examined(verdict: &RunVerdict, finding: &Finding) -> Examined {
    let own = violated(verdict).filter(|it| it.name == finding.check.name);
    own.map(extent).fold(Examined::Whole, Examined::and)
}

/// The first finding of each signature of each check, in the order of the checks.
pub fn findings(verdict: &RunVerdict) -> Vec<Finding> {
    let mut seen = BTreeSet::new();
    let mut all = every_finding(verdict);
    all.retain(|it| seen.insert((it.check.name.clone(), it.signature.clone())));
    all
}

fn every_finding(verdict: &RunVerdict) -> Vec<Finding> {
    let mut all = Vec::from_iter(violated(verdict).flat_map(|it| of_check(it).all));

    // If an alarm's text is part of an exit's message, both are the same crash, and share the
    // exit's signature.
    let exits = exits(&all);
    for alarm in all.iter_mut().filter(|finding| finding.check.name == LOG_ALARMS) {
        if let Some(exit) = exit_with_text(&alarm.signature, &exits) {
            alarm.signature.clone_from(&exit.signature);
        }
    }

    for finding in &mut all {
        // A log without a stack gives the same crash no place.
        finding.aliases.extend(finding.signature.anywhere());

        // Soaks store signatures for later pages. A pattern with the secret still matches the alias.
        if let Some(masked) = finding.signature.without_secrets() {
            finding.aliases.push(std::mem::replace(&mut finding.signature, masked));
        }
    }
    all
}

/// The exit whose message is the alarm's text, or else contains it.
fn exit_with_text<'a>(alarm: &Signature, exits: &'a [Finding]) -> Option<&'a Finding> {
    // An exit that the tracer has located keeps the signature from its log as an alias.
    let find = |is_same: &dyn Fn(&Signature) -> bool| {
        exits.iter().find(|exit| exit.aliases.iter().chain([&exit.signature]).any(is_same))
    };
    find(&|it| it == alarm)
        .or_else(|| find(&|it| it.cause() == alarm.cause()))
        .or_else(|| find(&|it| it.has_part(alarm)))
}

/// The distinct failures of a verdict, the earliest first, without mere consequences.
pub fn causes(verdict: &RunVerdict) -> Vec<Finding> {
    let mut seen = BTreeSet::new();
    let mut all = every_cause(verdict);
    all.retain(|it| seen.insert(it.signature.clone()));
    all
}

/// How many of the [`causes`] after the first are not known to be later.
pub fn ties(verdict: &RunVerdict) -> usize {
    let all = causes(verdict);
    let is_timed = are_timed(&all);
    all.iter().skip(1).take_while(|it| !is_timed || it.origin_ns() == all[0].origin_ns()).count()
}

/// A finding without a time concerns the end of the run, unless it is a message. That may have come
/// at any time, so no order is known.
fn are_timed(all: &[Finding]) -> bool {
    all.iter().all(|it| it.onset_ns.is_some() || !it.signature.is_message())
}

/// The check that names a run: of its first cause, or else of its first finding.
pub fn earliest(verdict: &RunVerdict) -> Option<Check> {
    let first = |all: Vec<Finding>| all.into_iter().next();
    first(every_cause(verdict)).or_else(|| first(every_finding(verdict))).map(|it| it.check)
}

/// Like [`causes`], with a finding for each key, object, exit or alarm.
pub fn every_cause(verdict: &RunVerdict) -> Vec<Finding> {
    let mut all = every_finding(verdict);
    let exits = exits(&all);
    all.retain(|it| !is_consequence(verdict, it, &exits));

    let is_timed = are_timed(&all);

    // Among findings of one moment, a wrong step precedes its damage. Otherwise the most specific
    // leads, as among those without times.
    let before_exit = verdict.stats.get(BEFORE_EXIT).and_then(Json::as_str);
    all.sort_by_cached_key(|it| {
        let began = is_timed.then(|| beginning(it, &exits));
        let line = it.onset_line.filter(|_| is_timed).unwrap_or(u64::MAX);
        let is_step = is_timed && it.is_single_step();
        (began, !is_step, Some(it.check.name.as_str()) != before_exit, it.signature.rank(), line)
    });
    all
}

/// The time by which a finding is ordered. An alarm just before an exit is part of that crash, and
/// must not displace it.
fn beginning(finding: &Finding, exits: &[Finding]) -> u64 {
    let Some(onset) = finding.origin_ns() else { return u64::MAX };
    if finding.check.name != LOG_ALARMS {
        return onset;
    }

    let soon = onset..=onset.saturating_add(EXIT_DELAY_NS);
    let own = exits.iter().filter(|it| it.nodes == finding.nodes);
    own.filter_map(|it| it.onset_ns).find(|it| soon.contains(it)).unwrap_or(onset)
}

fn exits(all: &[Finding]) -> Vec<Finding> {
    all.iter().filter(|it| it.check.name == UNEXPECTED_EXIT).cloned().collect()
}

/// Whether another finding accounts for this one, in a run with these exits.
fn is_consequence(verdict: &RunVerdict, finding: &Finding, exits: &[Finding]) -> bool {
    let Finding { signature, check, .. } = finding;
    if check.is_implied() {
        return true;
    }

    // The alarm of a crash adds nothing to its exit, except that further alarms may be unlisted.
    check.name == LOG_ALARMS
        && exits.iter().any(|it| it.signature == *signature)
        && !matches!(examined(verdict, finding), Examined::Partial { .. })
}

/// Whether a run has a finding with exactly this one's signature, on one of its keys. A smaller run
/// may classify an anomaly that had no name.
pub fn recurs(original: &Finding, verdict: &RunVerdict) -> bool {
    let is_unnamed = original.signature.recurrence() != original.signature;
    every_finding(verdict).iter().any(|it| {
        let has_signature =
            it.signature == original.signature || it.aliases.contains(&original.signature);
        let has_key =
            original.keys.is_empty() || it.keys.is_empty() || !it.keys.is_disjoint(&original.keys);
        has_key && (has_signature || is_unnamed && it.check.name == original.check.name)
    })
}

impl Signature {
    /// The first finding that this pattern describes.
    pub fn find(&self, verdict: &RunVerdict) -> Option<Finding> {
        every_finding(verdict).into_iter().find(|finding| finding.matches(self))
    }

    /// Whether a run may have this crash under another signature, because no tracer saw it.
    pub fn may_be_untraced_in(&self, verdict: &RunVerdict) -> bool {
        let anywhere = self.anywhere();
        let is_untraced = |it: &Finding| match &anywhere {
            Some(pattern) => it.signature.anywhere().is_none() && it.matches(pattern),
            None => self.is_traced() && it.signature.is_crash() && !it.signature.is_traced(),
        };
        findings(verdict).iter().any(is_untraced)
    }
}

#[cfg(test)]
mod tests {
    use results::evidence::{Evidence, WrongStep};

    use super::*;

    #[test]
    fn the_earliest_finding_leads_but_an_alarm_does_not_displace_its_crash() {
        let check = |(signature, millis): (&str, Option<u64>)| {
            let signature = Signature::from(signature);
            let found = Finding::of_json(signature.check(), signature.clone(), "", Json::Null);
            Finding { onset_ns: millis.map(|it| it * 1_000_000), ..found }
                .alone(Examined::Whole)
                .store()
        };
        let expected = [
            ("linearizable: stale-read", Some(100)),
            ("election-safety: two-leaders", Some(200)),
            ("crash: gap", Some(300)),
            ("log-alarms: dying", Some(299)),
            ("replicas: other", None),
        ];

        let verdict =
            RunVerdict::new("x", expected.into_iter().rev().map(check).collect(), Vec::new());
        let order = Vec::from_iter(causes(&verdict).iter().map(|it| it.signature.to_string()));
        assert_eq!(order, expected.map(|(signature, _)| signature));
    }

    #[test]
    fn a_wrong_step_orders_its_finding_and_precedes_damage_of_the_same_time() {
        let check = |(name, anomaly, time_ns, onset_ns): (&str, &str, u64, u64)| {
            let wrong_step = Some(WrongStep { node: "n1".into(), time_ns });
            let evidence =
                Evidence { anomaly: Some(anomaly.into()), wrong_step, ..Evidence::default() };
            let found = Finding::of_anomaly(name, anomaly, evidence);
            Finding { onset_ns: Some(onset_ns), ..found }.alone(Examined::Whole).store()
        };
        let expected = [
            ("durable-before-sent", "vote-request", 1, 9),
            ("commit-safety", "older-term", 2, 2),
            ("election-safety", "two-leaders", 2, 2),
        ];

        let verdict =
            RunVerdict::new("x", expected.into_iter().rev().map(check).collect(), Vec::new());
        let order = Vec::from_iter(causes(&verdict).into_iter().map(|it| it.check.name));
        assert_eq!(order, expected.map(|(name, ..)| name));
        assert_eq!(earliest(&verdict).unwrap().reason, "vote-request");
    }

    #[test]
    fn another_refinement_or_key_is_no_recurrence() {
        let finding = |signature: &str, key: &str| Finding {
            keys: [key.to_owned()].into(),
            ..Finding::of_json("stream", signature.into(), "", Json::Null)
        };
        let original = finding("stream: duplicate", "1");
        let others = [
            original.clone(),
            finding("stream: duplicate (no copy)", "1"),
            finding("stream: duplicate", "2"),
        ];

        let verdicts =
            others.map(|it| RunVerdict::new("x", vec![it.alone(Examined::Whole).store()], vec![]));
        assert_eq!(verdicts.map(|it| recurs(&original, &it)), [true, false, false]);
    }
}

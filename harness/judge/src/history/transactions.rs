//! Checks a history of transactions against an isolation level.

use std::collections::BTreeSet;
use std::sync::Arc;

use checker::history::{Event, EventKind};
use checker::transactions::{
    Assessment, Finding, InitialState, Isolation, Judgement, Level, Order, PlainEvents,
    Requirement, TransactionError, Transactions, Violation, verify,
};
use checker::value::Value;
use results::evidence::{Call, Evidence};
use results::history::{HistoryReader, HistorySource, is_transaction};
use results::{Check, CheckVerdict, HarnessFailure};

use super::events::{self, EventSink};
use super::findings::Extent;
use super::tally::Origin;
use crate::finding::{self, Checked, Examined, Findings};
use crate::signature::Signature;
use crate::watch::{Ended, Watch};
use crate::{HistoryJudged, Init, JudgeError};

/// The data type that transactions update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Lists,
    Registers,
    /// Undetermined: there are only reads, and all return null.
    Either,
}

/// The data type, from the first micro-operation that reveals it. `None` if the history has other
/// operations, or is a pipe, which cannot be read twice.
pub fn kind(source: &HistorySource, watch: &Arc<Watch>) -> Option<Kind> {
    if !source.is_lasting() {
        return None;
    }
    let reader = HistoryReader::open_source(source, &watch.for_reader()).ok()?;
    let mut has_any = false;
    for event in reader.map_while(Result::ok) {
        let steps = event.value.as_list().unwrap_or_default();
        if event.kind == EventKind::Invoke && !steps.is_empty() {
            if !is_transaction(&event.value) {
                return None;
            }
            has_any = true;
        }
        if let Some(kind) = steps.iter().find_map(|step| kind_of_step(step, event.kind)) {
            return Some(kind);
        }
    }
    has_any.then_some(Kind::Either)
}

/// The keys that the transactions of a history name.
pub fn keys(source: &HistorySource, watch: &Arc<Watch>) -> BTreeSet<Value> {
    let reader = HistoryReader::open_source(source, &watch.for_reader());
    let mut keys = BTreeSet::new();
    for event in reader.into_iter().flatten().map_while(Result::ok) {
        let steps = event.value.as_list().filter(|_| event.kind == EventKind::Invoke);
        keys.extend(steps.into_iter().flatten().filter_map(|it| it.as_list()?.get(1).cloned()));
    }
    keys
}

/// The data type that a micro-operation reveals, if any.
fn kind_of_step(step: &Value, event: EventKind) -> Option<Kind> {
    let step = step.as_list()?;
    match (step.first()?.as_name()?, step.get(2)) {
        ("append", _) => Some(Kind::Lists),
        ("w" | "write", _) => Some(Kind::Registers),
        ("r" | "read", Some(Value::List(_))) if event == EventKind::Ok => Some(Kind::Lists),
        ("r" | "read", Some(Value::Null) | None) => None,
        ("r" | "read", Some(_)) if event == EventKind::Ok => Some(Kind::Registers),
        _ => None,
    }
}

impl EventSink for Transactions {
    type Error = TransactionError;

    fn event(&mut self, event: Event) -> Result<(), TransactionError> {
        self.push(event)
    }

    fn plain(&mut self, events: &PlainEvents) -> Result<(), TransactionError> {
        self.push_plain(events)
    }
}

/// Reads a history and judges it.
///
/// # Errors
/// A line is malformed, or is not a transaction.
pub fn judge(
    source: &HistorySource,
    kind: Kind,
    mut requirement: Requirement,
    init: Option<&Init>,
    verify: bool,
    origin: Origin,
    watch: &Arc<Watch>,
) -> Result<HistoryJudged, JudgeError> {
    let (mut transactions, reader) = match kind {
        Kind::Lists | Kind::Either if origin == Origin::File => {
            let reader = HistoryReader::open_transactions(source, &watch.for_reader());
            (Transactions::new(), reader)
        }
        // A run's statistics need event times, which `open_transactions` does not keep.
        Kind::Lists | Kind::Either => {
            let reader = HistoryReader::open_source(source, &watch.for_reader());
            (Transactions::new(), reader)
        }
        Kind::Registers => {
            let reader = HistoryReader::open_source(source, &watch.for_reader());
            (Transactions::of_registers(), reader)
        }
    };
    let (tally, extent) = events::each(source, reader, origin, watch, &mut transactions)?;

    let should_stop = || watch.should_stop();
    let initial = init.map_or(Ok(InitialState::Empty), |init| {
        init.of_transactions(transactions.keys(), kind != Kind::Registers)
    });
    let initial = initial.map_err(|problem| events::refused(source, &problem))?;
    requirement.wants_witness = verify;
    requirement.wants_each_kind = true;
    let assessed = transactions.assess(requirement, &initial, &should_stop);
    let mut assessed = assessed.map_err(|error| events::refused(source, &error))?;
    if tally.lacks_invocations {
        assessed.iter_mut().for_each(discount_real_time);
    }

    let check = |one: &Assessment| {
        findings(one, extent).violated().unwrap_or_else(|| {
            with_waived(without_findings(&one.judgement, extent, watch.ended()), &one.waived).into()
        })
    };
    let mut checks: Vec<Checked> = assessed.iter().map(check).collect();
    checks.extend(Check::not_covered(&limits(&assessed, requirement, &initial)).map(Checked::from));

    let mut failures = Vec::new();
    if verify {
        match verified(&assessed) {
            Ok(second) => checks.push(second.into()),
            Err(failure) => failures.push(failure),
        }
    }

    let (mut stats, judgement) = (tally.stats(), &assessed[0].judgement);
    let model = if kind == Kind::Registers { "rw-register" } else { "list-append" };
    stats.insert("model".to_owned(), model.into());
    stats.insert("keys".to_owned(), judgement.keys.into());
    stats.insert("holds".to_owned(), names(judgement).into());
    Ok(HistoryJudged { checks, failures, tally, extent, stats })
}

/// Discards conclusions that depend on real-time order, for a history without invocations. Such
/// histories are often hand-written, with completions in any order, so their order can neither
/// violate an isolation level nor prove one.
fn discount_real_time(assessment: &mut Assessment) {
    let Assessment { judgement, no_order_under, violations, unexamined, .. } = assessment;
    let needs_time = |it: &Finding| match &*it.name {
        "no-order" => *no_order_under == Some(Order::RealTime),
        name => name.ends_with("-realtime"),
    };
    if violations.extract_if(.., |it| needs_time(&it.finding)).count() > 0 {
        *unexamined = Some("the history has no invocations".to_owned());
    }
    if let Some(finding) = judgement.findings.iter().find(|it| needs_time(it)) {
        judgement.doubt = Some(format!(
            "the history has no invocations; if its lines are in the order of completion, it has {}: \
             record the invocations, or name a level without real time",
            finding.name
        ));
    }
    judgement.findings.retain(|it| !needs_time(it));

    let holds = |level: &Isolation| {
        !level.implies(Level::StrongReadUncommitted.into())
            && judgement.strongest.iter().any(|it| it.implies(*level))
    };
    let holding: Vec<Isolation> = Isolation::ALL.into_iter().filter(holds).collect();
    let is_strongest = |one: &Isolation| !holding.iter().any(|it| it != one && it.implies(*one));
    judgement.strongest = holding.iter().copied().filter(is_strongest).collect();
}

/// The properties that the verdicts do not cover.
fn limits(
    assessed: &[Assessment],
    requirement: Requirement,
    initial: &InitialState,
) -> Vec<String> {
    let waived = || assessed.iter().flat_map(|one| &one.waived);
    let mut limits = BTreeSet::new();
    let asked = requirement.waivers.names().map(str::to_owned);
    for name in asked.chain(waived().map(|it| it.name.clone())) {
        let example = waived().find(|it| it.name == name).and_then(|it| it.transactions.first());
        limits.insert(match example {
            Some(shown) => format!("{name} (waived, and found at line {})", shown.lines[0]),
            None => format!("{name} (waived)"),
        });
    }
    limits.extend(assessed.iter().flat_map(|one| one.not_covered.clone()));
    if *initial == InitialState::Unknown {
        limits.insert("the initial values (inferred from reads)".to_owned());
    }
    limits.into_iter().collect()
}

fn with_waived(mut check: Check, waived: &[Finding]) -> Check {
    if !waived.is_empty() {
        let names: Vec<&str> = waived.iter().map(|finding| &*finding.name).collect();
        check.reason += &format!("; found and waived: {}", names.join(", "));
        check.add_evidence(|it| it.waived = waived.iter().map(evidence_of).collect());
    }
    check
}

fn names(judgement: &Judgement) -> Vec<&'static str> {
    judgement.strongest.iter().map(|level| level.name()).collect()
}

fn findings(assessment: &Assessment, extent: Extent) -> Findings {
    let examined = match (extent, &assessment.unexamined) {
        (Extent::UpTo { line }, _) => {
            Examined::Partial { rest: format!("the history after line {line}") }
        }
        (_, Some(why)) => Examined::Partial { rest: format!("further anomalies ({why})") },
        _ if assessment.omits_variants => {
            Examined::UpTo { unexamined: 0, rest: "related cycles on the same keys".to_owned() }
        }
        _ => Examined::EachKind,
    };

    let mut all = Vec::from_iter(assessment.violations.iter().map(|it| finding_of(it, assessment)));
    if let Some(first) = all.first_mut() {
        // Scripts may expect the list even if it is empty.
        first.evidence.others = Some(Vec::new());
    }
    Findings { all, examined }
}

fn finding_of(violation: &Violation, assessment: &Assessment) -> finding::Finding {
    let Assessment { judgement, violations, waived, .. } = assessment;
    let (level, Finding { name, words, .. }) = (judgement.level.name(), &violation.finding);
    let holds = match &names(judgement)[..] {
        [] if judgement.doubt.is_some() => "whether a weaker level holds is unknown".to_owned(),
        [] => "not even read-uncommitted holds".to_owned(),
        levels => format!("{} still holds", levels.join(" and ")),
    };

    // Known failures quote reasons, so the count stays with the most severe of several decisive
    // anomalies, whichever is the earliest.
    let has_count = matches!(&judgement.findings[..], [worst, _, ..] if worst.name == *name);
    let others = match violations.len() - 1 {
        _ if !has_count => String::new(),
        1 => " (and another anomaly)".to_owned(),
        others => format!(" (and {others} other anomalies)"),
    };
    let reason = format!("{name}{others}: {}; {holds}", words.join("; "));

    let mut evidence = evidence_of(&violation.finding);
    evidence.holds = Some(names(judgement).into_iter().map(str::to_owned).collect());
    // The headline omits the explanation, which is already in the reason.
    evidence.headline = Some(format!("Anomaly {name}: the history violates {level}."));

    let found = finding::Finding::of_anomaly(level, reason, evidence);
    finding::Finding {
        keys: violation.keys.iter().map(Value::to_string).collect(),
        aliases: violation.variant_of.iter().map(|it| Signature::new(level, it)).collect(),
        onset_line: Some(violation.line),
        check: with_waived(found.check, waived),
        ..found
    }
}

fn without_findings(judgement: &Judgement, extent: Extent, ended: Option<Ended>) -> Check {
    let name = judgement.level.name();
    let unknown = |reason: String| Check::new(name, CheckVerdict::Unknown, reason);
    if let Some(ended) = ended {
        let place = match extent {
            Extent::Whole => "while the history was judged".to_owned(),
            Extent::UpTo { line } => format!("after line {line}"),
        };
        return ended.explain(unknown(format!("{place}; no anomaly was found so far")));
    }
    if let Some(doubt) = &judgement.doubt {
        return unknown(doubt.clone());
    }
    let [committed, failed, open] = judgement.counts;
    let (transactions, keys) = (committed + failed + open, judgement.keys);
    let reason = format!("{transactions} transactions on {keys} keys");
    Check::new(name, CheckVerdict::Valid, reason)
}

fn evidence_of(finding: &Finding) -> Evidence {
    let mut evidence = Evidence::of_calls((1..).zip(&finding.transactions).map(|(number, one)| {
        let mut call = Call::new("txn", None, &one.steps);
        call.process = Some(one.process);
        call.outcome = match one.is_committed {
            Some(true) => None,
            Some(false) => Some("failed".to_owned()),
            None => Some("unknown".to_owned()),
        };
        (
            format!("T{number}: {one}"),
            one.lines.into_iter().filter(|line| *line > 0).collect(),
            call,
        )
    }));
    let places = |one: &checker::transactions::Shown| match one.lines {
        [_, 0] => vec![one.span[0].into()],
        _ => one.span.map(u64::from).into(),
    };
    evidence.order = Some(finding.transactions.iter().map(places).collect());
    evidence.anomaly = Some(finding.name.clone());
    evidence.why = Some(finding.words.join("; "));
    if !finding.reasons.is_empty() {
        // The dependency from each transaction to the next, closing the cycle.
        evidence.cycle.clone_from(&finding.words);
        evidence.edges = finding.reasons.iter().map(|reason| reason.label()).collect();
    }
    evidence
}

/// Rechecks each cycle and each `no-order` against its transactions, and executes each witness.
fn verified(assessed: &[Assessment]) -> Result<Check, HarnessFailure> {
    let failure =
        |reason| HarnessFailure { during: "verifying the checker's answer".to_owned(), reason };

    let (mut confirmed, mut skipped) = (BTreeSet::new(), BTreeSet::new());
    for Assessment { judgement, violations, waived, witness, .. } in assessed {
        let findings = violations.iter().map(|it| &it.finding).chain(waived);
        for cycle in findings.filter(|finding| !finding.reasons.is_empty()) {
            verify::check_violation(cycle, judgement.level).map_err(failure)?;
            confirmed.insert(
                "every edge of the cycles was confirmed, and their levels proscribe them"
                    .to_owned(),
            );
        }

        for finding in violations.iter().map(|it| &it.finding).filter(|it| it.name == "no-order") {
            let subject = format!("no-order of {} transactions", finding.transactions.len());
            let result = verify::check_no_order(finding, judgement.level).map_err(failure)?;
            if result == verify::Confirmation::Confirmed {
                confirmed.insert(format!("{subject} was confirmed by brute force"));
            } else {
                skipped.insert(format!("{subject} is too large for brute force"));
            }
        }

        if let Some(witness) = witness {
            verify::check_witness(witness, judgement.level).map_err(failure)?;
            confirmed.insert(format!("a schedule for {} was replayed", judgement.level));
        }
    }

    if confirmed.is_empty() && skipped.is_empty() {
        skipped.insert("there is no cycle or schedule to re-check".to_owned());
    }
    let verdict = if skipped.is_empty() { CheckVerdict::Valid } else { CheckVerdict::Skipped };
    let reason = Vec::from_iter(skipped.into_iter().chain(confirmed)).join("; ");
    Ok(Check::new("verified", verdict, reason))
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use workloads::random::Stream;

    use super::*;

    /// Four clients take turns to append and read. With probability `stale`, a read misses the last
    /// element.
    fn history(seed: u64, stale: f64) -> String {
        let (mut text, draws) = (String::new(), Stream::new(seed, "transactions"));
        let mut lists = vec![Vec::new(); 3];
        for number in 0..300_u64 {
            let mut draw = draws.at(number);
            let (one, other) = (draw.below(3) as usize, draw.below(3) as usize);
            let (process, value) = (number % 4, number + 1);
            let fails = draw.chance(0.1);
            let mut seen = lists[other].clone();
            if one == other {
                seen.push(value);
            }
            if draw.chance(stale) {
                seen.pop();
            }
            if !fails {
                lists[one].push(value);
            }
            let mut event = |kind: &str, read: &str| {
                let steps = format!(r#"[["append",{one},{value}],["r",{other},{read}]]"#);
                let event = r#"{"type":"#;
                writeln!(text, r#"{event}"{kind}","process":{process},"value":{steps}}}"#).unwrap();
            };
            event("invoke", "null");
            event(if fails { "fail" } else { "ok" }, &format!("{seen:?}"));
        }
        text
    }

    #[test]
    #[ignore = "second tier"]
    fn compact_and_general_parsing_give_the_same_verdict() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut violations = 0;
        for seed in 0..40 {
            let text = history(seed, if seed % 2 == 0 { 0.0 } else { 0.02 });
            // A blank line forces the general parser.
            let judged = [text.clone(), text + "\n"].map(|text| {
                std::fs::write(file.path(), text).unwrap();
                let source = HistorySource::path(file.path());
                let watch = Watch::start(Default::default(), 1);
                assert_eq!(kind(&source, &watch), Some(Kind::Lists));
                let level = Requirement::default();
                let judged = judge(&source, Kind::Lists, level, None, true, Origin::File, &watch)
                    .unwrap_or_else(|why| panic!("{why}"));
                (judged.checks, judged.stats)
            });
            assert_eq!(judged[0], judged[1], "{seed}");
            violations += u32::from(judged[0].0[0].verdict == CheckVerdict::Violation);
        }
        assert!((10..=20).contains(&violations), "{violations}");
    }
}

//! The violations of a verdict as text. The first finding's story takes a part of one screen, and
//! `--verbose` adds the whole evidence of every finding.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use judge::causes::{causes, every_cause, findings};
use judge::finding::Finding;
use judge::{EXCLUSIONS, LEAD_UP, logs};
use report::story::{Story, seconds};
use results::evidence::{Evidence, Examined, Wording, sentence};
use results::{Check, CheckVerdict, RunDir, RunManifest, RunVerdict};
use serde_json::Value as Json;

use super::super::output::{BOLD, DIM, PLAIN, RED};
use super::super::text::{Page, plain, shortened};
use super::{TEXT_AT, summary, text_of};

/// The further findings that are named without `--verbose`.
pub const OTHERS_SHOWN: usize = 3;
/// The further keys that are named for one signature.
const KEYS_SHOWN: usize = 8;
/// The lines of a quoted log or stack, without `--verbose`.
const QUOTED_LINES: usize = 10;
/// The column at which the sentence of a step begins.
const STEP_AT: usize = 12;

/// Writes the findings. `recorded` is their run, if it can be read.
pub fn write(
    page: &mut Page,
    stored: &RunVerdict,
    recorded: Option<(&RunDir, &RunManifest)>,
    verbose: bool,
) {
    let named = recorded.map(|(_, manifest)| manifest.with_service_names(stored));
    let verdict = named.as_ref().unwrap_or(stored);
    let all = in_order(verdict);
    let Some((first, others)) = all.split_first() else { return };

    // A story looks up the nodes by their ids.
    let first_story = match recorded.zip(in_order(stored).first()) {
        Some(((run, manifest), first)) => Story::of(run, manifest, &first.check),
        None => Story::without_run(&first.check),
    };
    finding(page, &first.check, &first_story, verbose);
    match verbose {
        true => others
            .iter()
            .for_each(|it| finding(page, &it.check, &Story::without_run(&it.check), true)),
        false => also_violated(page, first, others),
    }

    further_keys(page, verdict);
    unexamined(page, verdict);
    if verdict.stats.get(logs::CLUSTERS).and_then(Json::as_u64) > Some(1) {
        listed(page, verdict, logs::VIOLATED, "Clusters with violations", &summary(verdict));
    }
    exclusions(page, verdict);

    if verbose {
        let hint = "the latest writes, administrative requests and events of each kind";
        listed(page, verdict, LEAD_UP, "Before it", hint);
        lost_writes(page, verdict);
        let hint = "the latest; `shrink` finds those that matter";
        listed(page, verdict, RunVerdict::SITES, "Faults at code locations", hint);
    }
}

/// The distinct findings, the earliest first, and mere consequences last.
fn in_order(verdict: &RunVerdict) -> Vec<Finding> {
    let (mut findings, causes) = (findings(verdict), causes(verdict));
    findings.sort_by_cached_key(|own| {
        let is_own =
            |it: &Finding| it.signature == own.signature && it.check.name == own.check.name;
        causes.iter().position(is_own).unwrap_or(usize::MAX)
    });

    // Print each check only once. The `assertions` check can have several findings, but its reason
    // describes them all.
    let mut seen = BTreeSet::new();
    findings.retain(|it| seen.insert((it.check.name.clone(), it.check.detail())));
    findings
}

/// Writes a finding. Its counterexample follows only if no steps tell it, or on request.
fn finding(page: &mut Page, check: &Check, told: &Story, verbose: bool) {
    page.item(0, (RED, "violation"), TEXT_AT, &check.name);
    page.gap();
    story(page, told);
    if check.outside_model {
        let text = "Faults outside the system's fault model were requested by name, so this may not \
                    be a bug.";
        page.paragraph(0, text);
        page.gap();
    }

    let is_elided = brief(&told.wording.summary) != told.wording.summary;
    let has_more =
        told.wording.citation.is_none() && !told.wording.paragraph().contains(&check.detail());
    if verbose && (has_more || is_elided) {
        page.paragraph(0, &check.detail());
        page.gap();
    }
    if verbose || told.steps.is_empty() {
        counterexample(page, check, verbose);
    }
}

/// Writes what went wrong, and the steps that led to it. `>` marks those that show it.
pub fn story(page: &mut Page, story: &Story) {
    let Story { wording, rule, advice, steps, .. } = story;
    page.paragraph(0, &sentence(&brief(&wording.summary)));
    if !wording.detail.is_empty() {
        page.paragraph(0, &sentence(&wording.detail));
    }
    for line in wording.quotation.iter().take(QUOTED_LINES) {
        page.hanging(4, 6, line.trim_start());
    }
    page.gap();

    for step in steps {
        let (style, mark) = if step.is_evidence { (PLAIN, '>') } else { (DIM, ' ') };
        let label = format!("{mark}{:>9}", seconds(step.time));
        page.item(0, (style, &label), STEP_AT, &step.text);
    }
    if !steps.is_empty() {
        page.gap();
    }

    let hints = Vec::from_iter(rule.iter().chain(advice).cloned().chain(story.omission()));
    if !hints.is_empty() {
        page.paragraph(0, &hints.join(" "));
        page.gap();
    }
}

/// Names the further findings in a line each.
fn also_violated(page: &mut Page, first: &Finding, others: &[Finding]) {
    let mut said = BTreeSet::from([Wording::of(&first.check).summary]);
    let is_new = |it: &&Finding| {
        !first.evidence.events.contains(&it.check.reason)
            && said.insert(Wording::of(&it.check).summary)
    };
    let others = Vec::from_iter(others.iter().filter(is_new));
    if others.is_empty() {
        return;
    }

    page.line("Also violated (--verbose shows how):");
    for Finding { check, .. } in others.iter().take(OTHERS_SHOWN) {
        let (summary, columns) = (Wording::of(check).summary, 2 * page.columns());
        let room = columns.saturating_sub(check.name.len() + 2 * TEXT_AT);
        page.item(2, (RED, &check.name), 4, &shortened(&summary, room));
    }
    let rest =
        BTreeSet::from_iter(others.iter().skip(OTHERS_SHOWN).map(|it| it.check.name.as_str()));
    if !rest.is_empty() {
        let (count, checks) = (others.len() - OTHERS_SHOWN, Vec::from_iter(rest).join(", "));
        page.hanging(2, 4, &format!("(and {count} more, in {checks})"));
    }
    page.gap();
}

/// Names the keys of the findings that repeat a signature, and so are not shown.
fn further_keys(page: &mut Page, verdict: &RunVerdict) {
    let all = every_cause(verdict);
    for first in causes(verdict) {
        let keys = all.iter().filter(|it| it.signature == first.signature).flat_map(|it| &it.keys);
        let keys = BTreeSet::from_iter(keys.filter(|it| !first.keys.contains(*it)));
        if keys.is_empty() {
            continue;
        }

        let named = Vec::from_iter(keys.iter().take(KEYS_SHOWN).map(|it| it.as_str())).join(", ");
        let more = if keys.len() > KEYS_SHOWN { " and others" } else { "" };
        page.paragraph(0, &format!("Further keys with `{}`: {named}{more}.", first.signature));
        page.gap();
    }
}

/// Writes what the violated checks did not examine.
fn unexamined(page: &mut Page, verdict: &RunVerdict) {
    if let Some(check) = verdict
        .checks
        .iter()
        .find(|it| it.name == "observers" && it.verdict == CheckVerdict::Unknown)
    {
        page.paragraph(0, &format!("Some observed events could not be judged: {}.", check.reason));
        page.gap();
    }

    let mut checks: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for check in verdict.checks.iter().filter(|it| !it.is_implied()) {
        if let Some(rest) = Examined::of(check).and_then(|it| it.rest()) {
            checks.entry(rest).or_default().push(&check.name);
        }
    }
    for (rest, names) in &checks {
        page.paragraph(0, &format!("Not examined by {}: {rest}.", names.join(", ")));
    }
    if !checks.is_empty() {
        page.gap();
    }
}

/// The lines are not wrapped, so that they can be pasted.
fn exclusions(page: &mut Page, verdict: &RunVerdict) {
    let Some(lines) = verdict.stats.get(EXCLUSIONS).and_then(Json::as_array) else { return };
    page.line(format!(
        "{BOLD}If a path may differ by design,{BOLD:#} add it to `[api]` or to its group:"
    ));
    lines.iter().for_each(|line| page.line(format!("  {}", plain(&text_of(line)))));
    page.gap();
}

/// The writes that power loss discarded before the first violation.
fn lost_writes(page: &mut Page, verdict: &RunVerdict) {
    let Some(summary) = verdict.stats.get(results::power_loss::KEY) else { return };
    page.line(format!("{BOLD}Writes lost to power loss{BOLD:#} (the latest; see faults.jsonl)"));
    outline(page, &summary["lost"], "", 2);
    page.paragraph(2, report::meaning::disk_model(summary));
    page.gap();
}

/// Writes the sentences of a stat, if the verdict has it.
fn listed(page: &mut Page, verdict: &RunVerdict, stat: &str, title: &str, hint: &str) {
    let Some(sentences) = verdict.stats.get(stat) else { return };
    page.line(format!("{BOLD}{title}{BOLD:#} ({hint})"));
    outline(page, sentences, "", 2);
    page.gap();
}

/// The bytes shown of the beginning and of the end of a long operation.
const BRIEF: [usize; 2] = [1_000, 500];

/// Elides the middle of a long text.
fn brief(line: &str) -> Cow<'_, str> {
    let [begin, end] = BRIEF;
    if line.len() <= begin + end {
        return Cow::Borrowed(line);
    }
    let (begin, end) = (line.floor_char_boundary(begin), line.ceil_char_boundary(line.len() - end));
    let left_out = end - begin;
    format!("{} … ({left_out} bytes: --verbose shows them) … {}", &line[..begin], &line[end..])
        .into()
}

/// Writes the cited operations and events. With `verbose`, also the events around them.
fn counterexample(page: &mut Page, check: &Check, verbose: bool) {
    if let Some(lines) = report::diagram::lines(check) {
        lines.into_iter().for_each(|line| page.line(plain(&line)));
        page.gap();
    }

    let Evidence { operations, events, around, implies, events_in_around: marked, .. } =
        Evidence::of(check);
    if operations.is_empty() && events.is_empty() {
        let mut shown = check.evidence.get(0).unwrap_or(&check.evidence).clone();
        if let Some(fields) = shown.as_object_mut() {
            let is_told = |name: &str| ["finding", "to_do"].contains(&name);
            fields.retain(|name, _| !is_told(name) && (verbose || name != "more"));
        }

        outline(page, &shown, &check.reason, 2);
        if !shown.is_null() {
            page.gap();
        }
        return;
    }

    page.line(format!("{BOLD}Counterexample{BOLD:#}"));
    for line in operations.iter().chain(&events) {
        let line = if verbose { Cow::Borrowed(line.as_str()) } else { brief(line) };
        page.hanging(2, 4, &line);
    }
    // This text explains why a non-linearizable sub-history makes the full history
    // non-linearizable.
    implies.filter(|_| verbose).iter().for_each(|text| page.paragraph(2, text));
    page.gap();

    if verbose && !around.is_empty() {
        page.line(format!("{BOLD}Context{BOLD:#} (> marks the counterexample)"));
        for (at, line) in around.iter().enumerate() {
            let mark = if marked.contains(&at) { ">" } else { "" };
            page.hanging_item(2, (RED, mark), 4, 6, line);
        }
        page.gap();
    }
}

/// Writes evidence of any other shape, omitting strings that the reason contains.
fn outline(page: &mut Page, evidence: &Json, reason: &str, indent: usize) {
    match evidence {
        Json::Null => {}
        Json::Object(fields) => {
            for (name, value) in fields {
                match value {
                    Json::Null => {}
                    Json::Object(_) | Json::Array(_) if name != "key" => {
                        page.item(indent, (DIM, &format!("{name}:")), indent + 2, "");
                        outline(page, value, reason, indent + 2);
                    }
                    Json::String(text) if reason.contains(text.as_str()) => {}
                    plain => {
                        page.item(indent, (DIM, &format!("{name}:")), indent + 4, &text_of(plain));
                    }
                }
            }
        }
        Json::Array(items) => {
            for item in items {
                match item {
                    Json::Object(_) | Json::Array(_) => outline(page, item, reason, indent),
                    plain => page.hanging(indent, indent + 2, &text_of(plain)),
                }
            }
        }
        plain => page.paragraph(indent, &text_of(plain)),
    }
}

//! Assembles the page, with the most important sections first.

use std::collections::BTreeSet;

use maud::{DOCTYPE, Html, html};
use results::coverage::Coverage;
use results::evidence::{Evidence, FindingRecord};
use results::history::HistorySource;
use results::manifest::{RunManifest, RunOutcome};
use results::timeline::Subject;
use results::{Check, CheckVerdict, Error, RunDir, RunVerdict, ShouldStop};
use serde_json::Value as Json;

use crate::activity::{self, Activity};
use crate::meaning::meaning;
use crate::missing::Missing;
use crate::overview::{self, CitedOp, Overview, Selection};
use crate::records::records;
use crate::shown::{Shown, folded, json as script_json, seconds};
use crate::story::Story;
use crate::{Command, code_coverage, merged, sequence};

pub(crate) const SCRIPTS: [&str; 19] = [
    include_str!("../assets/dom.js"),
    include_str!("../assets/numbers.js"),
    include_str!("../assets/data.js"),
    include_str!("../assets/copy.js"),
    include_str!("../assets/findings.js"),
    include_str!("../assets/operations.js"),
    include_str!("../assets/labels.js"),
    include_str!("../assets/frame.js"),
    include_str!("../assets/axis.js"),
    include_str!("../assets/activity.js"),
    include_str!("../assets/cited.js"),
    include_str!("../assets/clients.js"),
    include_str!("../assets/charts.js"),
    include_str!("../assets/sequence.js"),
    include_str!("../assets/sections.js"),
    include_str!("../assets/details.js"),
    include_str!("../assets/controls.js"),
    include_str!("../assets/timeline.js"),
    include_str!("../assets/report.js"),
];

/// The name of the placeholder check of a run in progress.
pub const IN_PROGRESS: &str = "in-progress";
/// The most findings on which a page can open. Each takes a few passes over the history.
const TOLD_MAX: usize = 24;

/// A finding on which the page can open.
pub struct Told {
    /// The fragment of the page's URL that selects it.
    pub anchor: String,
    pub check: Check,
    pub story: Story,
}

impl Told {
    fn new(check: &Check, story: Story) -> Told {
        Told { anchor: crate::anchor(&signature(check)), check: check.clone(), story }
    }
}

/// The content of the page.
pub struct Page<'a> {
    title: String,
    pub verdict: &'a RunVerdict,
    pub overview: Option<Overview>,
    /// The reason why there is no overview.
    pub overview_error: String,
    pub activity: Activity,
    /// The findings on which the page can open, the earliest first.
    pub told: Vec<Told>,
    /// The Raft group whose leaders and events are shown.
    group: Option<&'a str>,
    pub run: Option<(&'a RunDir, &'a RunManifest)>,
    /// The sequence diagram; `None` if it would be empty.
    sequence: Option<Html>,
    /// The time of the first finding.
    finding_time: Option<u64>,
    pub missing: Missing,
    pub next: &'a [Command],
    pub records: Vec<(u64, String)>,
    /// The violated checks, the earliest finding first.
    pub findings: Vec<Check>,
    /// Whether operations are identified by the positions of their events instead of their lines.
    by_position: bool,
    /// Whether a budget or a signal stopped the reading of the records.
    pub is_partial: bool,
    /// The pages of the histories that test commands wrote.
    embedded: Vec<String>,
}

pub fn of_run(
    run: &RunDir,
    manifest: &RunManifest,
    verdict: &RunVerdict,
    embedded: Vec<String>,
    next: &[Command],
    should_stop: &ShouldStop,
) -> String {
    let mut findings = distinct_findings(verdict);
    let (stored, verdict) = (verdict, &manifest.with_service_names(verdict));
    let lines = Vec::from_iter(findings.iter().flat_map(|check| Evidence::of(check).lines));
    let selection = Selection {
        clients: Some(manifest.scenario.clients.into()),
        operations: operations(verdict),
        events: &lines,
        by_position: false,
    };
    let source = HistorySource::path(&run.history());
    let source = source.with_late_replies().unwrap_or(source);
    let overview = overview::read(&source, &selection, should_stop);

    let end = manifest.times.end.map(|end| end / 1_000);
    let end = end.or(overview.as_ref().ok().map(|it| it.span[1])).unwrap_or(0);

    if !should_stop() {
        findings.sort_by_cached_key(|check| (rank(stored, check), onset(run, check)));
    }
    let whole_run = run;
    let (run, group) = &results::trace_file::shown_group(run, &findings);
    let activity =
        if should_stop() { Activity::default() } else { activity::of_run(run, manifest, end) };
    let records = if should_stop() { Vec::new() } else { records(run, &lines) };

    // A story looks up the nodes by their ids, and names the services itself.
    let tell = |check: &Check| {
        let story = match Evidence::of(check).traces_in(whole_run) {
            _ if should_stop() => Story::without_run(&manifest.name_check(check)),
            traces if traces == *run => Story::with_activity(run, manifest, check, &activity),
            _ => Story::of(whole_run, manifest, check),
        };
        Told { check: manifest.name_check(check), ..Told::new(check, story) }
    };
    let told = Vec::from_iter(findings.iter().take(TOLD_MAX).map(tell));
    let findings = findings.iter().map(|it| manifest.name_check(it)).collect();
    let is_partial = should_stop();

    let mut page = Page {
        title: format!("{} · {}", verdict.verdict.as_str(), run.id()),
        verdict,
        overview_error: overview.as_ref().err().map_or_default(ToString::to_string),
        overview: overview.ok(),
        activity,
        told,
        run: Some((run, manifest)),
        sequence: None,
        finding_time: None,
        missing: Missing::of_run(run, is_running(verdict)),
        next,
        embedded,
        records,
        findings,
        group: group.as_deref(),
        is_partial,
        by_position: false,
    };

    if !is_partial {
        let first = page.told.first();
        page.finding_time =
            first.and_then(|it| it.story.time.or_else(|| Subject::origin_of(run, &it.check)));
        page.sequence = page.sequence(run, manifest);
    }
    page.render().into_string()
}

pub fn of_history(
    source: &HistorySource,
    verdict: &RunVerdict,
    should_stop: &ShouldStop,
) -> Result<String, Error> {
    let findings = distinct_findings(verdict);
    // Prefer event positions to line numbers, because the whole history may be on one line.
    let by_position = findings.iter().all(|check| Evidence::of(check).order.is_some());
    let events =
        findings.iter().flat_map(|check| events_of(check, by_position)).collect::<Vec<_>>();
    let operations = operations(verdict);
    let selection = Selection { clients: None, operations, events: &events, by_position };
    let overview = overview::read(source, &selection, should_stop)?;

    // Detect a file that changed after it was checked, by comparing operation counts. The verdict's
    // count is complete only if every check was decided.
    let was_read = !overview.is_partial
        && verdict.checks.iter().all(|check| check.verdict != CheckVerdict::Unknown);
    let [before, after] = overview.omitted;
    if was_read && operations > 0 && before + overview.count + after != operations {
        let (path, problem) =
            (source.name().to_path_buf(), "the file has changed since it was judged");
        return Err(Error::Line { path, line: 1, problem: problem.to_owned() });
    }

    let told = findings.iter().take(TOLD_MAX).map(|it| Told::new(it, Story::without_run(it)));
    let name = source.name().file_name().unwrap_or(source.name().as_os_str());
    let page = Page {
        title: format!("{} · {}", verdict.verdict.as_str(), name.to_string_lossy()),
        verdict,
        is_partial: overview.is_partial,
        overview: Some(overview),
        overview_error: String::new(),
        activity: Activity::default(),
        told: told.collect(),
        run: None,
        group: None,
        sequence: None,
        finding_time: None,
        missing: Missing::default(),
        next: &[],
        embedded: Vec::new(),
        records: Vec::new(),
        findings,
        by_position,
    };
    Ok(page.render().into_string())
}

fn operations(verdict: &RunVerdict) -> u64 {
    verdict.stats.get("operations").and_then(Json::as_u64).unwrap_or(0)
}

fn violations(verdict: &RunVerdict) -> impl Iterator<Item = &Check> {
    verdict.checks.iter().filter(|check| check.verdict == CheckVerdict::Violation)
}

pub fn is_running(verdict: &RunVerdict) -> bool {
    matches!(&verdict.checks[..], [check] if check.name == IN_PROGRESS)
}

/// The first finding of each signature of each check.
fn distinct_findings(verdict: &RunVerdict) -> Vec<Check> {
    let mut seen = BTreeSet::new();
    let all = violations(verdict).flat_map(Check::findings);
    all.filter(|it| seen.insert((it.name.clone(), FindingRecord::of(it).map(|it| it.signature))))
        .collect()
}

fn signature(check: &Check) -> String {
    FindingRecord::of(check).map_or_else(|| check.name.clone(), |it| it.signature)
}

/// A finding's place in the judge's list of distinct failures, which the terminal and soaks follow.
fn rank(verdict: &RunVerdict, check: &Check) -> usize {
    let listed = verdict.stats.get("signatures").and_then(Json::as_array).into_iter().flatten();
    let own = signature(check);
    listed.map(Json::as_str).position(|it| it == Some(&own)).unwrap_or(usize::MAX)
}

/// The time of a finding's wrong step or first symptom. One without a time comes last.
fn onset(run: &RunDir, check: &Check) -> u64 {
    if let Some(step) = Evidence::of(check).wrong_step {
        return step.time_ns;
    }
    match FindingRecord::of(check) {
        Some(finding) => finding.onset_ns.unwrap_or(u64::MAX),
        None => Subject::of(run, check).onset,
    }
}

/// A check's reason. One that held without remark is explained by its rule.
fn explanation(check: &Check) -> String {
    match meaning(&check.name).filter(|_| check.reason.is_empty()) {
        Some(rule) => rule.expected.to_owned(),
        None => check.reason.clone(),
    }
}

/// The positions or lines of each cited operation's events.
fn events_of(check: &Check, by_position: bool) -> Vec<Vec<u64>> {
    match by_position {
        true => Evidence::of(check).order.unwrap_or_default(),
        false => Evidence::of(check).lines,
    }
}

impl Page<'_> {
    fn render(&self) -> Html {
        let data = script_json(&self.data());
        let packed = self.overview.as_ref().map_or("", |overview| &overview.packed);
        let cells = self.overview.as_ref().map_or("", |overview| &overview.cells.packed);

        // The CSP nonce is a hash of the page's data. An attacker who injects text into that data
        // cannot predict the nonce, and so cannot run a script.
        let nonce =
            blake3::hash(format!("{}{packed}", data.clone().into_string()).as_bytes()).to_hex();
        // An embedded page inherits this policy, so the policy must also allow that page's nonce.
        // The first `script-src` in an embedded page is safe to copy, because it precedes all
        // untrusted data.
        let inner =
            self.embedded.iter().filter_map(|it| it.split_once("script-src")?.1.split(';').next());
        let inner: String = inner.collect();
        let policy = format!(
            "default-src 'none'; img-src data:; style-src 'unsafe-inline'; script-src 'nonce-{nonce}'{inner}; base-uri 'none'; form-action 'none'"
        );

        html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta http-equiv="Content-Security-Policy" content=(policy);
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="color-scheme" content="light dark";
                    title { (Shown(&self.title)) }
                    style { (Html::from_already_escaped_const(crate::STYLE)) }
                }
                body {
                    main {
                        (self.top())
                        (self.timeline())
                        (self.evidence())
                        (self.about())
                        @for page in &self.embedded {
                            section {
                                h2 { "The commands' history" }
                                iframe title="history" srcdoc=(page) style="width:100%;height:85vh" {}
                            }
                        }
                        (self.caveats())
                        (self.gst())
                        @if let (Some((run, manifest)), Some(finding_time)) = (self.run, self.finding_time) {
                            (merged::section(run, manifest, finding_time, &self.findings[0].name, self.next))
                        }
                        @if let Some(sequence) = &self.sequence { (sequence) }
                        (self.checks())
                        (self.faults())
                        @if let Some((run, _)) = self.run.filter(|_| !self.is_partial) { (code_coverage::section(run)) }
                        (self.logs())
                        (self.history_lines())
                        (self.scenario())
                    }
                    footer { p { "Generated by whitewater " (env!("CARGO_PKG_VERSION")) ". This page is self-contained." } }
                    script type="application/json" id="data" { (data) }
                    script type="text/plain" id="cells" { (Html::from_already_escaped(cells.to_owned())) }
                    script nonce=(nonce.as_str()) { @for script in SCRIPTS { (Html::from_already_escaped_const(script)) } }
                    // The operations come last, so that the timeline of a long history can be drawn
                    // from its summary cells while the operations are still loading.
                    script type="text/plain" id="packed" { (Html::from_already_escaped(packed.to_owned())) }
                }
            }
        }
    }

    /// What was tested, and what to do next.
    fn about(&self) -> Html {
        html! {
            section aria-label="The run" {
                dl .facts {
                    @for (name, value) in self.facts() { div { dt { (name) } dd { (Shown(&value)) } } }
                    @if let Some(group) = self.group { div { dt { "Raft group shown" } dd { (Shown(group)) } } }
                }
                @if let Some(coverage) = Coverage::of(self.verdict).filter(|it| *it != Coverage::default()) {
                    p { "Exercised: " (Shown(&coverage.report().headline())) }
                }
                @if !self.next.is_empty() {
                    dl .commands {
                        @for (what, command) in self.next { dt { (what) } dd { code .command tabindex="0" { (Shown(command)) } } }
                    }
                }
            }
        }
    }

    fn facts(&self) -> Vec<(&'static str, String)> {
        let mut facts = Vec::new();
        let stat = |name: &str| self.verdict.stats.get(name).filter(|value| !value.is_null());
        if let Some((run, manifest)) = self.run {
            let scenario = &manifest.scenario;
            facts.push(("system", scenario.system.clone()));
            facts.push(("mode", scenario.mode.to_string()));
            facts.push(("workload", scenario.workload.clone()));
            facts.push(("nodes", manifest.members().len().to_string()));
            if let Some(nodes) = Some(&manifest.byzantine).filter(|it| !it.is_empty()) {
                let labels: Vec<String> = nodes.iter().map(|node| manifest.label(node)).collect();
                facts.push(("faulty", labels.join(", ")));
            }
            facts.push(("seed", manifest.seed.to_string()));
            if let Some(end) = manifest.times.end {
                facts.push(("length", seconds(end)));
            }
            if !matches!(manifest.outcome, RunOutcome::Completed | RunOutcome::Running) {
                facts.push(("ended", "early".to_owned()));
            }
            facts.push(("run", run.id().to_owned()));
        } else {
            facts.push(("file", self.verdict.subject.clone()));
        }
        for (name, label) in [
            ("operations", "operations"),
            ("ok", "ok"),
            ("ok_under_faults", "ok under faults"),
            ("keys", "keys"),
            ("model", "model"),
        ] {
            if let Some(value) = stat(name) {
                let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                facts.push((label, text));
            }
        }
        facts
    }

    /// The operations that a check cites, in the order of its evidence.
    pub fn cited(&self, check: &Check) -> Vec<&CitedOp> {
        let Some(overview) = &self.overview else { return Vec::new() };
        let events = events_of(check, self.by_position);
        events.iter().filter_map(|events| overview.cited.get(events.first()?)).collect()
    }

    /// The operation that cannot be linearized.
    pub fn marked(&self, check: &Check) -> Option<&CitedOp> {
        let (at, events) = (Evidence::of(check).marked?, events_of(check, self.by_position));
        self.overview.as_ref()?.cited.get(events.get(at)?.first()?)
    }

    fn gst(&self) -> Html {
        html! {
            @if let Some(summary) = results::gst::summary(self.verdict) {
                section { h2 { "Global stabilisation time" } p { (summary) "." } }
            }
        }
    }

    fn caveats(&self) -> Html {
        html! {
            @if self.verdict.caveats().next().is_some() {
                section {
                    h2 { "Warnings" }
                    ul { @for caveat in self.verdict.caveats() { li { (Shown(caveat)) } } }
                }
            }
        }
    }

    /// The messages up to the first finding, or else up to the first effective fault.
    fn sequence(&mut self, run: &RunDir, manifest: &RunManifest) -> Option<Html> {
        let finding_time = self.finding_time;
        let fault = self.activity.faults.iter().find(|fault| fault.effective);
        let what = match (finding_time, fault) {
            (Some(_), _) if self.findings.len() > 1 => "up to the first finding",
            (Some(_), _) => "up to the finding",
            (None, Some(_)) => "up to the first fault",
            (None, None) => "up to the end",
        };
        let until = finding_time.or(fault.map(|fault| fault.from * 1_000)).or(manifest.times.end);
        let first = self.findings.first();
        let is_about_clients = first.is_some_and(|check| !self.cited(check).is_empty());
        let diagram = until.map(|until| sequence::diagram(run, manifest, until, is_about_clients));
        let diagram = diagram.unwrap_or_default();
        let is_listed = self.missing.about("messages.jsonl.zst").is_some();
        if diagram.is_truncated && !is_listed && !is_running(self.verdict) {
            self.missing.add("messages.jsonl.zst", "messages.jsonl.zst is truncated");
        }
        let sources = ["messages.jsonl.zst", "nodes/"];
        let is_missing = sources.iter().any(|name| self.missing.about(name).is_some());
        let note = self.missing.note(&sources);
        (diagram.markup.is_some() || is_missing).then(|| {
            let content = html! {
                (note)
                @if let Some(diagram) = diagram.markup { (diagram) } @else { p { "No messages were recorded." } }
            };
            folded(&format!("Messages {what}"), &content)
        })
    }

    fn checks(&self) -> Html {
        // A run without traces skips all of a protocol's invariants, for one reason.
        let is_alike = |a: &Check, b: &Check| {
            a.verdict == CheckVerdict::Skipped && (a.verdict, &a.reason) == (b.verdict, &b.reason)
        };
        html! {
            details .section open[self.findings.is_empty()] {
                summary { h2 { "All checks" } }
                table {
                    thead { tr { th { "check" } th { "verdict" } th { "why" } } }
                    tbody {
                        @for alike in self.verdict.checks.chunk_by(is_alike) {
                            @let check = &alike[0];
                            tr {
                                td {
                                    @for (at, check) in alike.iter().enumerate() {
                                        @if at > 0 { ", " } code { (Shown(check.label())) }
                                    }
                                }
                                td { span .verdict.(check.verdict.as_str()) { (check.verdict.as_str()) } }
                                td { (Shown(&explanation(check))) }
                            }
                        }
                    }
                }
            }
        }
    }
}

//! Assembles the page, with the most important sections first.

use std::collections::BTreeSet;

use checker::invariants::Invariant;
use maud::{DOCTYPE, Markup, PreEscaped, html};
use results::coverage::Coverage;
use results::evidence::{Evidence, Examined, FindingRecord};
use results::history::HistorySource;
use results::manifest::{RunManifest, RunOutcome};
use results::timeline::Subject;
use results::{Check, CheckVerdict, Error, RunDir, RunVerdict, ShouldStop};
use serde_json::Value as Json;

use crate::activity::{self, Activity};
use crate::expected::has_proof;
use crate::meaning::{disk_model, headline};
use crate::missing::Missing;
use crate::outline::Outline;
use crate::overview::{self, CitedOp, Overview, Selection};
use crate::records::records;
use crate::shown::{Lines, Shown, folded, json as script_json, seconds};
use crate::{Command, code_coverage, counterexample, cycle, expected, merged, sequence, story};

pub(crate) const SCRIPTS: [&str; 18] = [
    include_str!("../assets/dom.js"),
    include_str!("../assets/numbers.js"),
    include_str!("../assets/data.js"),
    include_str!("../assets/copy.js"),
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
/// The maximum number of findings shown in full. Further violated checks show only their reason.
const FINDINGS_MAX: usize = 5;
/// The invariants whose findings show chain hashes.
const COMPARE_HASHES: [Invariant; 4] = [
    Invariant::LogMatching,
    Invariant::LeaderCompleteness,
    Invariant::StateMachineSafety,
    Invariant::SnapshotMatching,
];

/// A finding on which the page can open.
pub struct Told {
    /// The fragment of the page's URL that selects it.
    pub anchor: String,
    pub check: Check,
    /// When it first showed, in nanoseconds of the run.
    pub time: Option<u64>,
    pub outline: Outline,
}

impl Told {
    fn new(check: &Check, time: Option<u64>, outline: Outline) -> Told {
        let signature = FindingRecord::of(check).map_or(check.name.clone(), |it| it.signature);
        Told { anchor: crate::anchor(&signature), check: check.clone(), time, outline }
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
    sequence: Option<Markup>,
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
        findings.sort_by_cached_key(|check| onset(run, check));
    }
    let (run, group) = &results::trace_file::shown_group(run, &findings);
    let activity =
        if should_stop() { Activity::default() } else { activity::of_run(run, manifest, end) };
    let records = if should_stop() { Vec::new() } else { records(run, &lines) };
    let is_partial = should_stop();

    let mut page = Page {
        title: format!("{} · {}", verdict.verdict.as_str(), run.id()),
        verdict,
        overview_error: overview.as_ref().err().map(ToString::to_string).unwrap_or_default(),
        overview: overview.ok(),
        activity,
        told: Vec::new(),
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
        page.finding_time = page.findings.first().and_then(|check| Subject::onset_of(run, check));
        page.sequence = page.sequence(run, manifest);
        let told = |check| {
            let outline = Outline::with_activity(run, check, &page.activity);
            Told::new(check, Subject::onset_of(run, check), outline)
        };
        page.told = page.findings.iter().take(FINDINGS_MAX).map(told).collect();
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

    let name = source.name().file_name().unwrap_or(source.name().as_os_str());
    let page = Page {
        title: format!("{} · {}", verdict.verdict.as_str(), name.to_string_lossy()),
        verdict,
        is_partial: overview.is_partial,
        overview: Some(overview),
        overview_error: String::new(),
        activity: Activity::default(),
        told: Vec::from_iter(
            findings.iter().take(1).map(|it| Told::new(it, None, Outline::default())),
        ),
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

/// The time of a finding's first symptom. One without a time comes last.
fn onset(run: &RunDir, check: &Check) -> u64 {
    match FindingRecord::of(check) {
        Some(finding) => finding.onset_ns.unwrap_or(u64::MAX),
        None => Subject::of(run, check).onset,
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
    fn render(&self) -> Markup {
        let data = script_json(&self.data());
        let packed = self.overview.as_ref().map_or("", |overview| &overview.packed);
        let cells = self.overview.as_ref().map_or("", |overview| &overview.cells.packed);

        // The CSP nonce is a hash of the page's data. An attacker who injects text into that data
        // cannot predict the nonce, and so cannot run a script.
        let nonce = blake3::hash(format!("{}{packed}", data.0).as_bytes()).to_hex();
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
                    style { (PreEscaped(crate::STYLE)) }
                }
                body {
                    main {
                        (self.top())
                        (self.timeline())
                        (self.findings())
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
                    script type="text/plain" id="cells" { (PreEscaped(cells)) }
                    script nonce=(nonce.as_str()) { @for script in SCRIPTS { (PreEscaped(script)) } }
                    // The operations come last, so that the timeline of a long history can be drawn
                    // from its summary cells while the operations are still loading.
                    script type="text/plain" id="packed" { (PreEscaped(packed)) }
                }
            }
        }
    }

    /// What was tested, and what to do next.
    fn about(&self) -> Markup {
        html! {
            section aria-label="The run" {
                dl .facts {
                    @for (name, value) in self.facts() { div { dt { (name) } dd { (Shown(&value)) } } }
                    @if let Some(group) = self.group { div { dt { "Raft group shown" } dd { (Shown(group)) } } }
                }
                @if let Some(affected) = self.affected() { p { "Affected: " (Shown(&affected)) "." } }
                @if let Some(coverage) = Coverage::of(self.verdict).filter(|it| *it != Coverage::default()) {
                    p { "Exercised: " (Shown(&coverage.report().headline())) }
                }
                @if !self.next.is_empty() {
                    dl .commands {
                        @for (what, command) in self.next { dt { (what) } dd { code { (Shown(command)) } } }
                    }
                }
            }
        }
    }

    /// Clients and nodes that the first finding names.
    fn affected(&self) -> Option<String> {
        let first = self.findings.first()?;
        let cited = self.cited(first);
        let clients: BTreeSet<&str> = cited.iter().map(|one| one.client.as_str()).collect();
        let evidence = Evidence::of(first);
        let nodes: BTreeSet<&str> = evidence.named_nodes().map(|node| node.as_str()).collect();
        let listed = |what: &str, names: Vec<&str>| match names.len() {
            0 => None,
            1 => Some(format!("{what} {}", names[0])),
            count if count > 8 => Some(format!("{count} {what}s")),
            _ => Some(format!("{what}s {}", names.join(", "))),
        };
        // In a standalone history, labels such as `process 3` need no "client" prefix.
        let clients = match self.run.is_none() {
            true => {
                (!clients.is_empty()).then(|| clients.into_iter().collect::<Vec<_>>().join(", "))
            }
            false => listed("client", clients.into_iter().collect()),
        };
        let groups = [clients, listed("node", nodes.into_iter().collect())];
        let groups: Vec<String> = groups.into_iter().flatten().collect();
        (!groups.is_empty()).then(|| groups.join(" and "))
    }

    fn facts(&self) -> Vec<(&'static str, String)> {
        let mut facts = Vec::new();
        let stat = |name: &str| self.verdict.stats.get(name).filter(|value| !value.is_null());
        if let Some((run, manifest)) = self.run {
            let scenario = &manifest.scenario;
            facts.push(("system", scenario.system.clone()));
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

    pub fn reason(&self, check: &Check) -> Markup {
        html! { p .reason { (expected::sentence(check, &self.cited(check), self.marked(check))) } }
    }

    fn finding(&self, check: &Check) -> Markup {
        let (cited, marked, evidence) =
            (self.cited(check), self.marked(check), Evidence::of(check));

        let run = self.run.map(|(run, _)| evidence.traces_in(run));
        // The page's leaderships apply only to the Raft group that it shows.
        let none = Activity::default();
        let activity = if run.as_ref() == self.run.map(|it| it.0) { &self.activity } else { &none };
        let story = run.as_ref().and_then(|run| {
            let subject = (!self.is_partial).then(|| Subject::of(run, check));
            story::list(run, &evidence, subject.as_ref(), &cited, activity)
        });
        let around = run.map(|run| story::around(&run, &evidence));

        // The first finding is already the page's title.
        let summary = headline(check).filter(|_| self.findings.first() != Some(check));
        let sentences = Vec::from_iter(evidence.operations.iter().chain(&evidence.events));

        html! {
            section {
                h2 { "Violation: " code { (Shown(&check.name)) } }
                @if let Some(summary) = summary { p { (Shown(summary)) } }
                @if !has_proof(check) && !self.has_reason_on_top(check) { (self.reason(check)) }
                @if cited.is_empty() && !evidence.lines.is_empty() && evidence.cycle.is_empty() {
                    p .warning { "No timeline: these operations are no longer in the history." }
                }
                @if COMPARE_HASHES.iter().any(|it| it.name() == check.name) {
                    p .hint { "A chain hash covers an entry and all earlier ones: if two hashes differ, the logs diverge at or before that index." }
                }
                @if check.outside_model {
                    p .warning { "The run included explicitly requested faults outside the system's fault model, so this may not be a bug." }
                }
                @if !evidence.cycle.is_empty() {
                    h3 { "Dependency cycle: each transaction must precede the next" }
                    (cycle::picture(&evidence.cycle, &evidence.edges))
                } @else if !cited.is_empty() {
                    (counterexample::picture(&cited, marked,  !self.records.is_empty()))
                }
                @if let Some(story) = story {
                    h3 { "Sequence of events" }
                    (story)
                } @else if !sentences.is_empty() {
                    ul { @for sentence in sentences { li { (Shown(sentence)) } } }
                }
                @if has_proof(check) { details { summary { "The proof" } (self.reason(check)) } }
                @if let Some(around) = around { (around) }
                details {
                    summary { "The evidence as JSON" }
                    pre { (Lines(&serde_json::to_string_pretty(&check.evidence).unwrap_or_default())) }
                }
            }
        }
    }

    fn gst(&self) -> Markup {
        html! {
            @if let Some(summary) = results::gst::summary(self.verdict) {
                section { h2 { "Global stabilisation time" } p { (summary) "." } }
            }
        }
    }

    fn caveats(&self) -> Markup {
        html! {
            @if self.verdict.caveats().next().is_some() {
                section {
                    h2 { "Warnings" }
                    ul { @for caveat in self.verdict.caveats() { li { (Shown(caveat)) } } }
                }
            }
        }
    }

    /// The writes that power loss discarded before the first violation.
    fn lost_writes(&self) -> Markup {
        let Some(summary) = self.verdict.stats.get(results::power_loss::KEY) else {
            return html! {};
        };
        let lost = summary["lost"].as_array().into_iter().flatten().filter_map(Json::as_str);
        let content = html! {
            p .hint { "The latest before the violation; see faults.jsonl for earlier ones." }
            ul { @for write in lost { li { code { (Shown(write)) } } } }
            p { (disk_model(summary)) }
        };
        folded("Writes lost to power loss", &content)
    }

    /// Lists the latest faults that were injected at code sites before the first violation.
    fn stalls(&self) -> Markup {
        let Some(Json::Array(stalls)) = self.verdict.stats.get(RunVerdict::SITES) else {
            return html! {};
        };
        let content = html! {
            p .hint { "The latest before the violation, which may be unrelated; shrinking finds those that matter." }
            ul { @for stall in stalls.iter().filter_map(Json::as_str) { li { (Shown(stall)) } } }
        };
        folded("Faults at code locations", &content)
    }

    /// Shows the first finding. Later findings are collapsed, because they may be consequences of
    /// the first.
    fn findings(&self) -> Markup {
        let (first, others) = match &self.findings[..] {
            [] => return html! {},
            [first, others @ ..] => (first, others),
        };
        html! {
            (self.finding(first))
            @for check in violations(self.verdict).filter(|it| !it.is_implied()) {
                @if let Some(rest) = Examined::of(check).and_then(|it| it.rest()) {
                    p .hint { "Not examined by " code { (Shown(&check.name)) } ": " (Shown(&rest)) "." }
                }
            }
            (self.lost_writes())
            (self.stalls())
            @if !others.is_empty() {
                section {
                    h2 { "Later violations" }
                    p { "These may be consequences of the first violation." }
                    @for (at, check) in others.iter().enumerate() {
                        details {
                            summary { code { (Shown(&check.name)) } ": " (Shown(&check.reason)) }
                            @if at + 1 < FINDINGS_MAX { (self.finding(check)) }
                        }
                    }
                }
            }
        }
    }

    /// The messages up to the first finding, or else up to the first effective fault.
    fn sequence(&mut self, run: &RunDir, manifest: &RunManifest) -> Option<Markup> {
        let finding_time = self.finding_time;
        let fault = self.activity.faults.iter().find(|fault| fault.effective);
        let what = match (finding_time, fault) {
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

    fn checks(&self) -> Markup {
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
                                td title=[(alike.len() > 1).then(|| Vec::from_iter(alike.iter().map(|it| it.name.as_str())).join(", "))] {
                                    code { (Shown(&check.name)) }
                                    @if alike.len() > 1 { " and " (alike.len() - 1) " more" }
                                }
                                td { span .verdict.(check.verdict.as_str()) { (check.verdict.as_str()) } }
                                td { (Shown(&check.reason)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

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
use crate::overview::{self, Citation, CitedOp, Overview, Selection};
use crate::records::records;
use crate::sequence::{self, Focus};
use crate::shown::{Shown, folded, json as script_json, seconds};
use crate::story::{Received, Story};
use crate::{Commands, code_coverage, merged};

pub(crate) const SCRIPTS: [&str; 20] = [
    include_str!("../assets/dom.js"),
    include_str!("../assets/numbers.js"),
    include_str!("../assets/data.js"),
    include_str!("../assets/relocate.js"),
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
    /// The time around which logs and messages are shown.
    time: Option<u64>,
    /// The last message before its wrong step or its crash.
    pub received: Option<Received>,
}

impl Told {
    fn new(check: &Check, story: Story) -> Told {
        let (anchor, time) = (crate::anchor(&signature(check)), story.time);
        Told { anchor, check: check.clone(), received: story.before_exit.clone(), story, time }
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
    pub missing: Missing,
    pub next: &'a Commands,
    pub records: Vec<(u64, String)>,
    /// The violated checks, the earliest finding first.
    pub findings: Vec<Check>,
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
    next: &Commands,
    should_stop: &ShouldStop,
) -> String {
    let mut findings = distinct_findings(verdict);
    let (stored, verdict) = (verdict, &manifest.with_service_names(verdict));
    let lines = Vec::from_iter(findings.iter().flat_map(|check| Evidence::of(check).lines));
    let selection = Selection {
        clients: Some(manifest.scenario.clients.into()),
        operations: operations(verdict),
        citations: &Vec::from_iter(findings.iter().flat_map(Citation::all)),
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
        let mut told = Told { check: manifest.name_check(check), ..Told::new(check, story) };
        if !should_stop() {
            told.time = told.time.or_else(|| Subject::origin_of(run, &told.check));
            if let Some(step) = Evidence::of(check).wrong_step {
                told.received = Received::before(run, manifest, &step);
            }
        }
        told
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
        missing: Missing::of_run(run, is_running(verdict)),
        next,
        embedded,
        records,
        findings,
        group: group.as_deref(),
        is_partial,
    };

    if !is_partial {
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
    let citations = &Vec::from_iter(findings.iter().flat_map(Citation::all));
    let operations = operations(verdict);
    let selection = Selection { clients: None, operations, citations };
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
        missing: Missing::default(),
        next: &Commands::default(),
        embedded: Vec::new(),
        records: Vec::new(),
        findings,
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

/// The first finding of each signature of each check, except those that another one implies.
fn distinct_findings(verdict: &RunVerdict) -> Vec<Check> {
    let mut all = Vec::from_iter(violations(verdict).flat_map(Check::findings));
    if !all.iter().all(Check::is_implied) {
        all.retain(|it| !it.is_implied());
    }
    let mut seen = BTreeSet::new();
    all.retain(|it| seen.insert((it.name.clone(), FindingRecord::of(it).map(|it| it.signature))));
    all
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
                body data-run=[self.next.run.as_deref().map(Shown)] data-in-run=[self.run.filter(|_| self.next.is_in_run).map(|(run, _)| run.id())] data-beside-scenario[self.next.is_scenario] {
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
                        (self.merged_logs())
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
                @if !self.next.all.is_empty() { (self.commands()) }
            }
        }
    }

    fn commands(&self) -> Html {
        let first = self.told.first().map(|it| &it.anchor);
        html! {
            dl .commands {
                @for command in &self.next.all {
                    @let anchor = command.signature.as_deref().map(crate::anchor);
                    div data-finding=[&anchor] hidden[anchor.is_some() && anchor.as_ref() != first] {
                        dt { (command.purpose) } dd { code .command tabindex="0" { (Shown(&command.line)) } }
                    }
                }
            }
        }
    }

    fn merged_logs(&self) -> Html {
        let Some((run, manifest)) = self.run.filter(|_| !self.is_partial) else { return html! {} };
        html! {
            @for (at, told) in self.told.iter().enumerate() {
                @if let Some(time) = told.time {
                    div data-finding=(told.anchor) hidden[at > 0] {
                        (merged::section(run, manifest, time, &told.check.name, at == 0, &self.next.logs()))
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
            facts.push(("system", results::system_name(&scenario.system).to_owned()));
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
        Citation::all(check).iter().filter_map(|it| overview.cited.get(it)).collect()
    }

    /// The operation that cannot be linearized.
    pub fn marked(&self, check: &Check) -> Option<&CitedOp> {
        self.overview.as_ref()?.cited.get(Citation::all(check).get(Evidence::of(check).marked?)?)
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

    /// The messages around the elections, and around the findings or else the first effective fault.
    fn sequence(&mut self, run: &RunDir, manifest: &RunManifest) -> Option<Html> {
        let mut foci = Vec::from_iter(self.told.iter().filter_map(|told| {
            let is_about_clients = !self.cited(&told.check).is_empty();
            Some(Focus { time: told.time?, finding: Some(told), is_about_clients })
        }));
        let fault = self.activity.faults.iter().find(|it| it.effective).map(|it| it.from * 1_000);
        let what = match (foci.len(), fault) {
            (0, Some(_)) => "the first fault",
            (0, None) => "the end",
            (1, _) => "the finding",
            _ => "the findings",
        };
        if let (Some(time), true) = (fault.or(manifest.times.end), foci.is_empty()) {
            foci.push(Focus { time, finding: None, is_about_clients: false });
        }

        let diagram = sequence::diagram(run, manifest, &self.activity, &foci, &self.next.logs());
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
            folded(&format!("Messages around elections and {what}"), &content)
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

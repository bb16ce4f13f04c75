//! The bug report of a failing run: one page of Markdown for a reader who does not know whitewater.
//!
//! `setup` and `steps` say how to reproduce the failure with the product alone, `script` does so,
//! and [`trials`] measures how readily it occurs. All text from the run goes through
//! [`cluster::words::markdown`].

pub mod damage;
mod script;
mod setup;
mod shell;
mod sql;
mod step;
mod steps;
pub mod trials;

pub use script::confirmation::TIME_LIMIT as SCRIPT_TIME_LIMIT;
pub use steps::{OF_ALL_NODES, fault_name};

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use cluster::manifest::Manifest;
use cluster::secrets::Secrets;
use cluster::words::markdown::{block, code, escaped};
use cluster::words::truncate;
use engine::driver::container::NODE_FOLDER;
use judge::causes::{causes, findings};
use judge::finding::Finding;
use judge::signature::Signature;
use judge::{KNOWN_BUGS, LIVENESS, REPLICAS};
use report::outline::{Outline, seconds};
use results::evidence::Evidence;
use results::marks::RunTimes;
use results::timeline::Subject;
use results::{Check, RunDir, RunVerdict, Settings, derived};

use script::{Case, Script};
use trials::Trials;

/// The page's name in a run that a soak keeps.
pub const FILE_NAME: &str = "issue.md";

/// The trigger of a failure that no fault precedes.
pub(crate) const NO_FAULT: &str = "no fault";

/// It also tells a page from a user's own file.
const INTRODUCTION: &str = "The fault-injection tool whitewater found this.";

const TITLE_CHARS: usize = 160;
const LINE_CHARS: usize = 500;
const LOG_LINES: usize = 10;
const CONSEQUENCES_MAX: usize = 16;
/// Marks of a log line's severity, the highest first.
const SEVERITIES: [&[&str]; 2] =
    [&["panic", "fatal", "[ftl]", "[err", "\"error\",", " error "], &["warn", "[wrn]"]];

/// Where the page of a shrunk scenario is written.
pub fn beside(scenario: &Path) -> PathBuf {
    derived::free_name(&scenario.with_extension(FILE_NAME), derived::marked(INTRODUCTION))
}

/// The part of the page that describes one run.
#[derive(Debug)]
pub struct Issue {
    /// The title, and what follows the introduction.
    head: String,
    text: String,
    pub script: Script,
    /// The faults before the first symptom, if they are few.
    pub trigger: Option<String>,
    repeats_with: Option<String>,
    secrets: Secrets,
}

impl Issue {
    /// Describes the run's violation of `check`.
    ///
    /// # Errors
    /// The manifest cannot be read.
    pub fn of(run: &RunDir, verdict: &RunVerdict, check: &Check) -> Result<Issue, results::Error> {
        let manifest = Manifest::read(&run.manifest())?;
        let subject = Subject::of(run, check);

        // Advice on the system file means nothing to the product's maintainers.
        let reason = &check.reason;
        let sentences = reason.split(". ").enumerate();
        let sentences = sentences.filter(|(at, text)| *at == 0 || !text.contains("`promises."));
        let sentences = Vec::from_iter(sentences.map(|(_, text)| text));
        let trigger = steps::trigger(run, &manifest, subject.onset);
        let after = trigger
            .as_ref()
            .filter(|it| *it != NO_FAULT)
            .map(|it| format!(", after {it}"))
            .unwrap_or_default();
        let headline = damage::title(&check.name, reason, TITLE_CHARS);
        let context = damage::context(check, &headline);
        let title = format!("{}: {headline}{context}{after}", setup::product(run, &manifest));

        // A solution of the lab is no server without whitewater's adapter.
        let is_standalone = !manifest.internal.has_apply_lines;
        let claim = if is_standalone { " The steps below do not need it." } else { "" };
        let mut head = format!("# {}\n\n{INTRODUCTION}{claim}\n", escaped(&title));
        if check.outside_model {
            head += "\nThe steps include faults that the system does not claim to tolerate.\n";
        }
        let (secrets, outline) = (Secrets::of_run(run), Outline::of(run, &manifest, check));
        let mask = secrets.mask();
        let diagram = report::mermaid::lines(&outline, &|it| mask.text(it));
        let mut text = String::new();
        if !diagram.is_empty() {
            let _ = write!(text, "\n{}", block("mermaid", &diagram));
        }
        if is_standalone {
            text += &setup::section(run, &manifest);
        }

        // If only traces or logs show the violation, the steps go on to what clients saw of it.
        let mut seen = causes(verdict)
            .into_iter()
            .take(CONSEQUENCES_MAX)
            .map(|it| Subject::of(run, &it.check));
        let later = |it: &Subject| {
            subject.cited.is_empty() && !it.cited.is_empty() && it.time > subject.time
        };
        let seen = seen.find(later).unwrap_or_else(|| subject.clone());
        text += &steps::section(run, &manifest, &seen, check);
        text += &setup::attachments(run, &manifest, &text);

        text += "\n## What happened\n\n";
        let expected = damage::of(&check.name, &check.reason).expected;
        if !expected.is_empty() {
            let _ = writeln!(text, "Expected: {expected}.\n");
        }
        let _ = writeln!(
            text,
            "Observed: {}",
            escaped(&truncate(&sentences.join(". "), 4 * LINE_CHARS))
        );

        let evidence = Evidence::of(check);
        let cited = seen
            .cited
            .iter()
            .filter(|it| !manifest.internal.has_sql || it.f != "txn" || !reason.contains("T1"))
            .map(|it| {
                let node = it.server().map_or("any node", |node| node.as_str());
                let time = seconds(it.completed.unwrap_or(it.invoked));
                format!("{time} at {node}: {} -> {}", it.request(), it.result())
            });
        let replicas = check.evidence["differing"][0]["values"].as_object().into_iter().flatten();
        let replicas = replicas.map(|(node, value)| format!("{node} has {value}"));
        let cited = cited.chain(evidence.summaries.iter().cloned()).chain(replicas);
        list(&mut text, "These observations show it", cited);
        let is_hang =
            !manifest.internal.stacks.is_empty() && [LIVENESS, REPLICAS].contains(&&*check.name);
        list(
            &mut text,
            "These threads cannot go on",
            evidence.events.iter().filter(|_| is_hang).cloned(),
        );

        let others = causes(verdict).into_iter().filter(|it| it.check.reason != check.reason);
        list(&mut text, "The same run also showed", others.map(|it| it.check.reason.clone()));

        if let Some(log) =
            evidence.records().first().map(|it| &it.log_tail).filter(|it| !it.is_empty())
        {
            let from = log.iter().position(|it| severity(it) == Some(0)).unwrap_or(0);
            let crash = Vec::from_iter(log[from..].iter().map(|it| truncate(it, 4 * LINE_CHARS)));
            let _ = write!(text, "\nThe log ends with:\n\n{}", block("text", &crash));
        }
        if let Some(race) = evidence.records().first().filter(|it| !it.stacks.is_empty()) {
            let _ = write!(text, "\nThe two accesses are:\n\n{}", block("text", &race.stacks));
        }
        list(
            &mut text,
            "The rarest warnings and errors before it were",
            log_lines(run, &manifest, &subject).into_iter(),
        );

        for (stat, verb) in KNOWN_BUGS.into_iter().zip(["matches", "may be"]) {
            let bugs = verdict.stats.get(stat).and_then(|it| it.as_array()).into_iter().flatten();
            for bug in bugs.filter_map(|it| it.as_str()) {
                let _ =
                    writeln!(text, "\nIt {verb} a bug that whitewater lists: {}.", escaped(bug));
            }
        }

        let finding = findings(verdict).into_iter().find(|it| it.check.reason == *reason);
        let finding = finding.unwrap_or_else(|| {
            Finding::of_json(&check.name, check.name.as_str().into(), reason, ().into())
        });
        let case = Case {
            run,
            manifest: &manifest,
            finding: &finding,
            subject: &seen,
            title: &title,
            expected,
            secrets: &secrets,
        };
        let script =
            Script::of(&case, &steps::gather(run, &manifest, &seen, check, script::OPERATIONS_MAX));
        if !script.obstacles.is_empty() {
            let all = Vec::from_iter(script.obstacles.iter().map(|it| escaped(it))).join("; ");
            let _ =
                writeln!(head, "\n**Some steps cannot be done by hand, or by a script:** {all}.");
        }

        // The tracer mounts each node's working directory there.
        let text = setup::without_cache(&text.replace(NODE_FOLDER, "."));
        Ok(Issue {
            head,
            text,
            script,
            trigger,
            repeats_with: manifest.internal.repeats_with,
            secrets,
        })
    }

    /// The whole page. It embeds `scenario`, which repeats the run, and names the file of its script.
    pub fn page(&self, trials: &Trials, scenario: &Settings, script: Option<&Path>) -> String {
        let script = script.and_then(Path::file_name).map(|it| {
            format!(
                "\nThe script {} starts the servers, and takes these steps. {}\n",
                code(&it.to_string_lossy()),
                escaped(&self.script.status())
            )
        });
        let toml = scenario.to_toml_for(&[], &crate::run::resolve);
        let terms =
            self.repeats_with.as_ref().map(|it| format!(" It repeats exactly {}.", escaped(it)));
        let system = cluster::system::without_version(&scenario.system);
        let beside = match Path::new(system).is_file()
            && !cluster::system::built_in_names().contains(&system)
        {
            true => format!(" It needs the file {}, which this page lacks.", code(system)),
            false => String::new(),
        };
        let omitted = self.secrets.held_by(scenario).names().map(|names| {
            format!(" First supply your own values for {}, which this page omits.", code(&names))
        });

        let page = format!(
            "{}{}{}\n## How often\n\n{}\n\nWith whitewater {}, save the scenario below as `bug.toml`, and run {}.{beside}{}{}\n\n\
             <details><summary>bug.toml</summary>\n\n{}\n</details>\n",
            self.head,
            script.unwrap_or_default(),
            self.text,
            trials.sentences(),
            cluster::host::release::name(),
            code("whitewater run bug.toml"),
            omitted.unwrap_or_default(),
            terms.unwrap_or_default(),
            block("toml", &[toml]),
        );
        self.secrets.mask().text(&page)
    }
}

pub struct FirstCause {
    pub check: Check,
    /// How trials recognise the failure. If clients saw anything, that is any violation of their
    /// check: the first broken invariant and the kind of anomaly vary with the seed.
    pub pattern: Signature,
}

pub fn first_cause(verdict: &RunVerdict) -> Option<FirstCause> {
    let all = causes(verdict);
    let (first, seen) = (all.first()?, all.iter().find(|it| !it.operations.is_empty()));
    let pattern =
        seen.map_or_else(|| first.signature.recurrence(), |it| it.check.name.as_str().into());
    Some(FirstCause { pattern, check: first.check.clone() })
}

/// The name of the page of a cause that is not its run's first.
pub(crate) fn file_name_of(signature: &Signature) -> String {
    format!("issue.{}.md", &blake3::hash(signature.to_string().as_bytes()).to_hex()[..8])
}

/// Writes a page for each of a run's causes into its directory, without trials.
///
/// # Errors
/// The manifest cannot be read, or a page cannot be written.
pub fn keep(run: &RunDir, verdict: &RunVerdict) -> Result<(), results::Error> {
    let manifest = Manifest::read(&run.manifest())?;
    let scenario = Settings { seed: Some(manifest.seed), ..manifest.scenario.clone() };

    // `issue.md` is written last, because it stands for any cause without a page of its own.
    for (at, cause) in causes(verdict).iter().enumerate().rev() {
        let name = if at == 0 { FILE_NAME.to_owned() } else { file_name_of(&cause.signature) };
        let (issue, path) = (Issue::of(run, verdict, &cause.check)?, run.path().join(name));
        let page =
            issue.page(&Trials::default(), &scenario, issue.script.write_beside(&path)?.as_deref());
        results::write_atomically(&path, page.as_bytes())?;
    }
    Ok(())
}

/// Appends an introduction and a code block, unless there are no lines.
fn list(text: &mut String, introduction: &str, lines: impl Iterator<Item = String>) {
    let lines = Vec::from_iter(lines.map(|it| truncate(&it, LINE_CHARS)));
    if !lines.is_empty() {
        let _ = write!(text, "\n{introduction}:\n\n{}", block("text", &lines));
    }
}

/// The index in [`SEVERITIES`] of a log line, judged by its start.
fn severity(line: &str) -> Option<usize> {
    let start = truncate(line, 80).to_lowercase();
    SEVERITIES.iter().position(|marks| marks.iter().any(|it| start.contains(it)))
}

/// Log lines that differ only in their values. The gravest and rarest kind sorts first.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct LineKind {
    is_routine: bool,
    severity: usize,
    count: u64,
    latest: TimedLine,
}

#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct TimedLine {
    time: u64,
    text: String,
}

/// The latest line of each of the rarest kinds of error and warning, in time order. Kinds that also
/// occurred while the cluster started are routine, and are omitted.
fn log_lines(run: &RunDir, manifest: &Manifest, subject: &Subject) -> Vec<String> {
    let (clock, ready) = (RunTimes::read(run), manifest.times.ready.unwrap_or(0));
    let mut kinds: BTreeMap<String, LineKind> = BTreeMap::new();
    for node in &manifest.nodes {
        for (time, line) in clock.log(run, node, 0..=subject.time) {
            let line = String::from_utf8_lossy(&line);
            let Some(severity) = severity(&line) else { continue };
            let line = truncate(line.trim_end(), LINE_CHARS);
            let words = line.split(|it: char| !it.is_alphanumeric());
            let kind = words.filter(|it| it.chars().all(char::is_lowercase)).take(24).collect();

            let seen = kinds.entry(kind).or_default();
            let line = TimedLine { time, text: format!("{} {node}: {line}", seconds(time)) };
            seen.is_routine |= time < ready;
            seen.severity = severity;
            seen.count += 1;
            seen.latest = line.max(std::mem::take(&mut seen.latest));
        }
    }

    let mut kinds = Vec::from_iter(kinds.into_values().filter(|it| !it.is_routine));
    kinds.sort();
    let mut lines = Vec::from_iter(kinds.into_iter().take(LOG_LINES).map(|it| it.latest));
    lines.sort();
    lines.into_iter().map(|it| it.text).collect()
}

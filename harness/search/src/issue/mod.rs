//! The bug report of a failing run: one page of Markdown for a reader who does not know whitewater.
//!
//! `setup` and `steps` say how to reproduce the failure with the product alone, `script` does so,
//! and [`trials`] measures how readily it occurs. All text from the run goes through
//! [`cluster::words::markdown`].

mod expected;
mod script;
mod setup;
mod shell;
mod sql;
mod step;
mod steps;
mod title;
pub mod trials;

pub use script::confirmation::TIME_LIMIT as SCRIPT_TIME_LIMIT;
pub use steps::{OF_ALL_NODES, fault_name};

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use cluster::manifest::{Manifest, Start};
use cluster::secrets::Secrets;
use cluster::words::markdown::{block, code, escaped};
use cluster::words::truncate;
use engine::driver::container::NODE_FOLDER;
use judge::causes::{causes, findings};
use judge::finding::Finding;
use judge::signature::Signature;
use judge::{KNOWN_BUGS, LIVENESS, REPLICAS};
use report::story::log_lines::{self, Severity};
use report::story::{Story, seconds};
use results::evidence::Evidence;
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

const LINE_CHARS: usize = 500;
const LOG_LINES: usize = 10;
const CONSEQUENCES_MAX: usize = 16;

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

        let (reason, story) = (&check.reason, Story::of(run, &manifest, check));
        let trigger = steps::trigger(run, &manifest, subject.onset);
        let after = trigger
            .as_ref()
            .filter(|it| *it != NO_FAULT)
            .map_or_default(|it| format!(", after {it}"));
        let secrets = Secrets::of_run(run);
        let mask = secrets.mask();
        let headline = title::of(check, &story.wording.summary, &|it| mask.text(it));
        let title = format!("{}: {headline}{after}", setup::product(run, &manifest));

        // A solution of the lab is no server without whitewater's adapter.
        let is_standalone = !manifest.internal.has_apply_lines;
        let needs_harness = Start::all(run).is_ok_and(|it| it.iter().any(setup::needs_harness));
        let claim =
            if is_standalone && !needs_harness { " The steps below do not need it." } else { "" };
        let mut head = format!("# {}\n\n{INTRODUCTION}{claim}\n", escaped(&title));
        if check.outside_model {
            head += "\nThe steps include faults that the system does not claim to tolerate.\n";
        }
        let diagram = report::mermaid::lines(&story, &|it| mask.text(it));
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
        let expected = expected::of(check);
        if !expected.is_empty() {
            let _ = writeln!(text, "Expected: {expected}.\n");
        }
        // Advice on the system file would mean nothing to the product's maintainers.
        let observed = truncate(&story.wording.paragraph(), 4 * LINE_CHARS);
        let source = story.wording.citation.as_ref().map(|it| format!(" See {it}."));
        let observed = results::evidence::sentence(&observed) + &source.unwrap_or_default();
        let _ = writeln!(text, "Observed: {}", escaped(&observed));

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
        list(
            &mut text,
            "The same run also showed",
            others.map(|it| results::evidence::Wording::of(&it.check).summary),
        );

        if let Some(log) =
            evidence.records().first().map(|it| &it.log_tail).filter(|it| !it.is_empty())
        {
            let from =
                log.iter().position(|it| Severity::of(it) == Some(Severity::Error)).unwrap_or(0);
            let crash = Vec::from_iter(log[from..].iter().map(|it| truncate(it, 4 * LINE_CHARS)));
            let _ = write!(text, "\nThe log ends with:\n\n{}", block("text", &crash));
        }
        if let Some(race) = evidence.records().first().filter(|it| !it.stacks.is_empty()) {
            let _ = write!(text, "\nThe two accesses are:\n\n{}", block("text", &race.stacks));
        }
        list(
            &mut text,
            "The rarest warnings and errors before it were",
            rare_lines(run, &manifest, &subject),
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

/// The rarest kinds of error and warning before a finding, in time order.
fn rare_lines(
    run: &RunDir,
    manifest: &Manifest,
    subject: &Subject,
) -> impl Iterator<Item = String> {
    let mut lines = log_lines::rarest(run, manifest, subject.time);
    lines.truncate(LOG_LINES);
    lines.sort_by_key(|it| it.time);
    lines.into_iter().map(|it| format!("{} {}: {}", seconds(it.time), it.node, it.text))
}

//! `whitewater reproduce`: searches for a run with the same anomaly as a history file.
//!
//! A history, such as one from Jepsen, has no seed to replay. It is translated into scenarios,
//! which `search::reproduce` runs against the system.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use checker::transactions::{Isolation, Requirement, Waivers};
use clap::Args;
use cluster::host::cpu_meter::CpuMeter;
use judge::inputs::{Discovery, Subject};
use judge::triage::known::Known;
use judge::{CheckerChoice, HistoryRules, Init};
use results::history::HistorySource;
use results::{DEFAULT_OUT, PartialSettings, Span, exit_code};
use search::executor::frontend::usage;
use search::reproduce::{Anomaly, Limits, Outcome, Relation, Reproduction};
use search::run::UsageError;
use serde_json::{Value as Json, json};

use super::output::{BOLD, YELLOW};
use super::scenario_flags::{OverrideFlags, ScenarioFlags};
use super::terminal::Terminal;
use super::text::Page;
use super::verdict_text::{self, TEXT_AT, plural, shown};
use super::{Format, help, output, report, runtime};

const BUDGET_DEFAULT: Duration = Duration::from_secs(120);
const SHRINK_DEFAULT: Span = Span(Duration::from_secs(60));
/// The maximum number of untranslated items in the text output. The JSON output lists them all.
const UNTRANSLATED_SHOWN: usize = 20;

/// Flags of `reproduce`.
#[derive(Args)]
#[command(after_long_help = help::reproduce())]
#[command(mut_arg("trust_embedded", super::scenario_flags::no_embedded))]
#[command(mut_arg("mode", |arg| arg.help("`tcp`, `stdio` or `lockstep` [default: lockstep if the system supports it]")))]
#[command(mut_arg("nodes", |arg| arg.help("Cluster size [default: inferred from the history]")))]
#[command(mut_arg("workload", |arg| arg.help("Client workload [default: inferred from the history]")))]
#[command(mut_arg("budget", |arg| arg.help("Time limit of the search [default: 2m]").help_heading("Search").hide_short_help(false)))]
pub struct Arguments {
    /// A history with an anomaly, in any form that `check` reads.
    history: PathBuf,
    /// Maximum number of runs [default: as many as fit into --budget].
    #[arg(long, help_heading = "Search")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    runs: Option<u32>,
    /// Parallel runs [default: the number of CPUs; 1 in real time].
    #[arg(long, help_heading = "Search", value_parser = clap::value_parser!(u32).range(1..=1000))]
    jobs: Option<u32>,
    /// Known failures, which do not end the search (a TOML file; docs/guide/soak.md#known-failures).
    #[arg(long, value_name = "FILE", help_heading = "Search")]
    known: Option<PathBuf>,
    #[command(flatten)]
    flags: HistoryFlags,
    #[command(flatten)]
    output: OutputFlags,
}

/// The output flags of `reproduce` and `replay`.
#[derive(Args)]
pub struct OutputFlags {
    /// Parent directory for run directories.
    #[arg(long, value_name = "DIR", default_value = DEFAULT_OUT)]
    pub out: PathBuf,
    /// Show all checks, including passed and skipped ones.
    #[arg(long, short)]
    pub verbose: bool,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    pub format: Format,
}

/// Flags that describe the history and the system. `replay` accepts them too, for compatibility.
#[derive(Args)]
pub struct HistoryFlags {
    /// Model to check the history against [default: inferred from the operations].
    #[arg(long, help_heading = "Search")]
    model: Option<CheckerChoice>,
    /// First seed of the search [default: 1].
    #[arg(long, help_heading = "Search")]
    seed: Option<u32>,
    /// Time budget for shrinking the run that has the anomaly; `0s` disables that [default: 1m].
    #[arg(long, value_name = "TIME", help_heading = "Search")]
    shrink: Option<Span>,
    #[command(flatten)]
    pub scenario: ScenarioFlags,
}

impl HistoryFlags {
    /// Returns a function that hides these flags, except those that also apply to a run directory.
    pub fn hider() -> impl Fn(clap::Arg) -> clap::Arg {
        let all = HistoryFlags::augment_args(clap::Command::new(""));
        let kept =
            OverrideFlags::augment_args(clap::Command::new("")).arg(clap::Arg::new("system"));
        move |flag| {
            let has =
                |it: &clap::Command| it.get_arguments().any(|arg| arg.get_id() == flag.get_id());
            if has(&all) && !has(&kept) { flag.hide(true) } else { flag }
        }
    }

    /// Refuses the flags that the replay of a run directory would ignore.
    pub fn refuse_for_run(&self) -> Result<(), UsageError> {
        let allowed = PartialSettings {
            system: self.scenario.system.clone(),
            ..self.scenario.overrides.keys()
        };
        let has_own = self.model.is_some() || self.seed.is_some() || self.shrink.is_some();
        if has_own || self.scenario.scenario() != allowed {
            return Err(usage(
                "a run directory fixes its scenario: to change it, pass the run's history.jsonl to \
                 `whitewater reproduce`",
            ));
        }
        Ok(())
    }

    fn rules(&self) -> Result<HistoryRules, UsageError> {
        let init = self.scenario.init.as_deref().map(Init::parse).transpose();
        let level = self.scenario.scenario().consistency.map(|it| it.parse::<Isolation>());
        let level = level.transpose().map_err(usage)?;
        Ok(HistoryRules {
            model: self.model,
            init: init.map_err(|error| usage(format!("--init is {error}")))?,
            min_ok: None,
            level: level.map(|level| Requirement::new(&[level], Waivers::default())),
        })
    }
}

/// The history at a path; `None` for a run directory or a missing path.
pub fn history_at(path: &Path) -> Result<Option<HistorySource>, UsageError> {
    let is_present = path.exists() || path == Path::new("-") || path.ancestors().any(Path::is_file);
    if !is_present || path.join("run.json").exists() {
        return Ok(None);
    }
    let mut found = Discovery::default();
    found.add_path(path);
    match &found.subjects[..] {
        [] => Err(usage(found.errors.join("; "))),
        [Subject::Run(_)] => Ok(None),
        [Subject::History(source)] => {
            let source = source.peeked(&(Arc::new(|| false) as _)).map_err(usage)?;
            match source.is_lasting() {
                true => Ok(Some(source)),
                false => Err(usage("the history is too long for a pipe: save it to a file")),
            }
        }
        all => Err(usage(format!(
            "{} holds {} histories or runs: name one (`whitewater check` lists them)",
            shown(path),
            all.len()
        ))),
    }
}

/// Returns the exit code.
pub fn main(arguments: &Arguments) -> anyhow::Result<u8> {
    let Arguments { history, runs, jobs, known, flags, output } = arguments;
    let known = super::known::read(known.as_deref()).map_err(usage)?;
    super::known::check(&known, &flags.scenario.scenario()).map_err(usage)?;
    let name = shown(history);
    match history_at(history)? {
        Some(source) => search(&source, flags, (*runs, *jobs), &known, Nodes::ByRole, output),
        None if history.exists() => Err(usage(format!(
            "{name} is a run directory: use `whitewater replay`, or name the run's history.jsonl"
        ))
        .into()),
        None => Err(usage(format!("{name}: no such file or directory")).into()),
    }
}

/// Which of a run's nodes stands for a node of the history.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Nodes {
    ByRole,
    ByName,
}

/// Translates the history into scenarios, searches them for its anomaly, and returns the exit code.
pub fn search(
    source: &HistorySource,
    flags: &HistoryFlags,
    (runs, jobs): (Option<u32>, Option<u32>),
    known: &Known,
    nodes: Nodes,
    &OutputFlags { ref out, verbose, format }: &OutputFlags,
) -> anyhow::Result<u8> {
    // `--init` describes the history; the system starts in its own initial state.
    let scenario = flags.scenario.without_init();
    let budget = scenario.budget.map_or(BUDGET_DEFAULT, |budget| budget.time);
    if !["system", "bug", "binary"].iter().any(|key| scenario.keys().contains(key)) {
        output::print_note(
            "searching the built-in Raft, which is correct: name your own system with --system",
        );
    }

    let (runtime, cpu) = (runtime()?, CpuMeter::start());
    let mut reproduction =
        Reproduction::open(source, flags.rules()?, scenario, runtime.handle(), &Terminal)?;
    reproduction.candidates.has_roles = nodes == Nodes::ByRole;
    if format == Format::Text {
        print_translation(&reproduction, budget);
    }

    let (began, seed) = (Instant::now(), flags.seed.unwrap_or(1).into());
    let outcome = reproduction.search(
        seed,
        Limits { budget, runs, jobs },
        known,
        out,
        runtime.handle(),
        &Terminal,
    )?;
    if let Some(why) = &outcome.last_failure {
        let attempts = plural(outcome.failed.into(), "attempt");
        output::print_note(&format!("{attempts} gave no verdict; the last: {why}"));
    }
    if let Some(hit) = &outcome.hit {
        let (run, page) = (Subject::Run(hit.run.clone()), hit.run.path().join(::report::FILE_NAME));
        if let Err(error) = report::write_within(&run, &hit.verdict, &page, None) {
            output::print_error(&error);
        }
    }

    let mut json = as_json(&reproduction, &outcome, began.elapsed(), cpu.elapsed());
    if format == Format::Text {
        print_outcome(&reproduction, &outcome, verbose);
        super::outcomes::print_total_cpu_time(cpu.elapsed());
    }

    let budget = flags.shrink.unwrap_or(SHRINK_DEFAULT);
    if let Some(hit) =
        outcome.hit.as_ref().filter(|it| it.relation != Relation::Unrelated && !budget.0.is_zero())
    {
        let signature = reproduction.signature(hit);
        match super::shrink::found_run(hit.run.path(), signature, (budget, jobs), format) {
            Ok(None) => {}
            Ok(Some((scenario, path))) => {
                json["scenario"] = json!(path);
                if hit.relation == Relation::SameKind
                    && let Some(others) = reproduction.others_in(scenario, runtime.handle())
                {
                    let (others, run) = (listed(&others), shown(hit.run.path()));
                    output::print_note(&format!(
                        "the shrunk scenario shows another anomaly, {others}; the run {run} has the history's"
                    ));
                }
            }
            Err(error) => output::print_note(&format!("the run was not shrunk: {error}")),
        }
    }
    if format == Format::Json {
        output::print_json(&json);
    }

    Ok(match outcome {
        Outcome { hit: Some(_), .. } => exit_code::VIOLATION,
        Outcome { has_harness_failure: true, .. } => exit_code::HARNESS_FAILURE,
        Outcome { runs: 0, failed: 1.., .. } => exit_code::USAGE,
        _ => exit_code::UNKNOWN,
    })
}

fn listed(anomalies: &[Anomaly]) -> String {
    anomalies.iter().map(Anomaly::to_string).collect::<Vec<_>>().join(", ")
}

fn print_translation(reproduction: &Reproduction, budget: Duration) {
    let Reproduction { wanted, candidates, prepared, .. } = reproduction;
    let count = |count: usize, noun| plural(count as u64, noun);
    let mut page = output::results_page();
    page.item(0, (BOLD, "history"), TEXT_AT, &format!("violates {}", listed(wanted)));
    let mut parts = vec![
        count(candidates.scriptable, "operation"),
        count(candidates.faults.len(), "recorded fault"),
    ];
    if candidates.scriptable == 0 {
        parts[0] = "operations are generated".into();
    }
    if !candidates.outages.is_empty() {
        parts.push(format!(
            "faults are guessed for {} in which the history records none",
            count(candidates.outages.len(), "outage")
        ));
    }
    if candidates.has_roles && candidates.nodes.len() > 1 {
        parts.push(candidates.leaders.source.summary().into());
    }
    if !candidates.recording.is_timed {
        parts.push("no timestamps in nanoseconds, so events are evenly spaced".into());
    }
    page.item(0, (BOLD, "scenario"), TEXT_AT, &parts.join("; "));
    list_untranslated(&mut page, reproduction);
    let search = format!(
        "{}, {}, workload {}, {}, for up to {} (--budget)",
        candidates.base.system,
        count(candidates.nodes.len(), "node"),
        candidates.base.workload,
        prepared.backend().label(),
        Span(budget)
    );
    page.item(0, (BOLD, "search"), TEXT_AT, &search);
    output::print(page);
}

fn list_untranslated(page: &mut Page, Reproduction { untranslated, .. }: &Reproduction) {
    for (what, times) in untranslated.iter().take(UNTRANSLATED_SHOWN) {
        page.item(0, (YELLOW, "differs"), TEXT_AT, &format!("{times} × {what}"));
    }
    if untranslated.len() > UNTRANSLATED_SHOWN {
        page.item(0, (YELLOW, "differs"), TEXT_AT, "more: --format json lists all");
    }
}

/// Says what a search without the history's anomaly has tested, and what it has not.
fn describe_miss(page: &mut Page, reproduction: &Reproduction, outcome: &Outcome) {
    if let [ok, all @ (1..)] = outcome.operations {
        let faults = outcome.faults.iter().map(|(group, count)| format!("{count} × {group}"));
        let faults = match Vec::from_iter(faults).join(", ") {
            list if list.is_empty() => "no fault took effect".to_owned(),
            list => format!("these faults took effect: {list}"),
        };
        let text = format!("{ok} of {all} operations succeeded; {faults}");
        page.item(0, (BOLD, "tested"), TEXT_AT, &text);
    }
    if outcome.known > 0 {
        let (runs, known) = (plural(outcome.known.into(), "run"), &outcome.known_signatures);
        let list = Vec::from_iter(known.iter().map(|it| format!("`{it}`"))).join(", ");
        let mut text = format!("{runs} had only known failures: {list}");
        if known.iter().any(|it| reproduction.wanted.iter().any(|own| own.check == it.check())) {
            text += ". The history violates such a check too: to accept those runs, omit --known";
        }
        page.item(0, (YELLOW, "known"), TEXT_AT, &text);
    }
    if let Some(why) = &outcome.last_doubt {
        page.item(0, (YELLOW, "unknown"), TEXT_AT, &format!("the last inconclusive run, {why}"));
    }

    for (is_reached, label, text) in [
        (true, "reached", "these cases of the Raft suite"),
        (false, "tried", "these cases, but no trace shows that they were reached"),
    ] {
        let cases = outcome.cases.iter().filter(|(_, it)| **it == is_reached);
        let ids = Vec::from_iter(cases.map(|(id, _)| id.as_str()));
        if !ids.is_empty() {
            page.item(0, (BOLD, label), TEXT_AT, &format!("{text}: {}", ids.join(", ")));
        }
    }
    list_untranslated(page, reproduction);
}

fn print_outcome(reproduction: &Reproduction, outcome: &Outcome, verbose: bool) {
    let mut page = output::results_page();
    let runs = plural(outcome.runs.into(), "run");
    let Some(hit) = &outcome.hit else {
        let text = match outcome.inconclusive {
            _ if outcome.runs == 0 && outcome.failed > 0 => {
                "nothing was tested: no run gave a verdict".to_owned()
            }
            _ if outcome.runs == 0 => {
                "nothing was tested: no run finished (see --budget)".to_owned()
            }
            0 => format!("not reproduced in {runs}"),
            some => format!("not reproduced in {runs} ({some} inconclusive)"),
        };
        page.item(0, (YELLOW, "result"), TEXT_AT, &text);
        describe_miss(&mut page, reproduction, outcome);
        return output::print(page);
    };
    page.line(String::new());
    verdict_text::write(&mut page, &hit.verdict, verbose);
    page.gap();
    let text = match &hit.relation {
        Relation::SameKind => {
            let mut same = reproduction.wanted.clone();
            same.retain(|wanted| hit.found.iter().any(|it| wanted.is_same_kind(it)));
            let is_named = same.iter().any(|it| !it.names.is_empty());
            let what = if is_named { "kind of anomaly" } else { "check, which names no anomaly" };
            format!("reproduced in {runs}: the same {what}, a violation of {}", listed(&same))
        }
        Relation::Explains(cause) => format!(
            "reproduced in {runs}: a violation of `{cause}`, which explains the history's {}. No \
             client of this run saw that anomaly",
            listed(&reproduction.wanted)
        ),
        Relation::Unrelated => format!(
            "another kind of anomaly: {}; the violation of {} did not recur in {runs}",
            listed(&hit.found),
            listed(&reproduction.wanted)
        ),
    };
    page.item(0, (BOLD, "result"), TEXT_AT, &text);
    let case = hit.case.as_ref().map_or_default(|id| format!(": {id}"));
    page.item(0, (BOLD, "found by"), TEXT_AT, &format!("{}{case}", hit.tactic.summary()));
    if hit.relation == Relation::Unrelated {
        describe_miss(&mut page, reproduction, outcome);
    }
    output::print(page);
}

fn as_json(reproduction: &Reproduction, outcome: &Outcome, took: Duration, cpu: Duration) -> Json {
    let (candidates, hit) = (&reproduction.candidates, outcome.hit.as_ref());
    json!({
        "wanted": reproduction.wanted,
        "workload": candidates.base.workload,
        "nodes": candidates.base.nodes,
        "backend": reproduction.prepared.backend().name(),
        "operations": candidates.scriptable,
        "faults": candidates.faults.len(),
        "outages": candidates.outages.len(),
        "leaders": candidates.leaders.source,
        "situations": outcome.cases,
        "untranslated": reproduction.untranslated,
        "runs": outcome.runs,
        "inconclusive": outcome.inconclusive,
        "failed_attempts": outcome.failed,
        "seconds": took.as_secs_f64(),
        "cpu_seconds": cpu.as_secs_f64(),
        "same_kind": hit.map(|hit| hit.relation != Relation::Unrelated),
        "explained_by": hit.and_then(|hit| match &hit.relation {
            Relation::Explains(cause) => Some(cause),
            Relation::SameKind | Relation::Unrelated => None,
        }),
        "known_runs": outcome.known,
        "found": hit.map(|hit| &hit.found),
        "tactic": hit.map(|hit| hit.tactic),
        "situation": hit.and_then(|hit| hit.case.as_ref()),
        "scenario": null,
        "run": hit.map(|hit| hit.run.id()),
        "directory": hit.map(|hit| hit.run.path()),
    })
}

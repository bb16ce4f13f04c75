//! `whitewater replay HISTORY`.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use checker::transactions::{Isolation, Requirement, Waivers};
use clap::Args;
use results::history::HistorySource;
use results::{Scenario, Span, exit_code};
use serde_json::{Value as Json, json};

use super::output::{BOLD, YELLOW};
use super::scenario_flags::ScenarioFlags;
use super::terminal::Terminal;
use super::verdict_text::{self, TEXT_AT, plural, shown};
use super::{Format, output, report, runtime};
use crate::judge::subjects::{Discovery, Subject};
use crate::judge::{CheckerChoice, HistoryRules, Init};
use crate::run::UsageError;
use crate::search::frontend::usage;
use crate::search::reproduce::{Anomaly, Outcome, Reproduction};

const BUDGET_DEFAULT: Duration = Duration::from_secs(120);
/// Lines of text output about what was not translated; JSON has all.
const UNTRANSLATED_SHOWN: usize = 20;

/// Flags of `replay` that describe the history and the system.
#[derive(Args)]
pub struct HistoryFlags {
    /// Model to check the history against [default: inferred from the operations].
    #[arg(long, help_heading = "History")]
    model: Option<CheckerChoice>,
    /// First seed of the search [default: 1].
    #[arg(long, help_heading = "History")]
    seed: Option<u32>,
    #[command(flatten)]
    pub scenario: ScenarioFlags,
}

impl HistoryFlags {
    /// Refuses the flags that the replay of a run directory would ignore.
    pub fn refuse_for_run(&self) -> Result<(), UsageError> {
        let allowed =
            Scenario { system: self.scenario.system.clone(), ..self.scenario.overrides.keys() };
        let has_own = self.model.is_some() || self.seed.is_some();
        if has_own || self.scenario.scenario() != allowed {
            return Err(usage(
                "a run directory fixes its scenario: to change it, replay the run's history.jsonl",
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

/// Translates, searches, prints; returns the exit code.
pub fn main(
    source: &HistorySource,
    flags: &HistoryFlags,
    runs_max: Option<u32>,
    out: &Path,
    verbose: bool,
    format: Format,
) -> anyhow::Result<u8> {
    // `--init` describes the history; the system starts in its own initial state.
    let scenario = flags.scenario.without_init();
    let budget = scenario.budget.map_or(BUDGET_DEFAULT, |budget| budget.time);
    let reproduction = Reproduction::open(source, flags.rules()?, scenario, &Terminal)?;
    if format == Format::Text {
        print_translation(&reproduction, budget);
    }
    let (began, seed) = (Instant::now(), flags.seed.unwrap_or(1).into());
    let outcome =
        reproduction.search(seed, (budget, runs_max), out, runtime()?.handle(), &Terminal)?;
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
    match format {
        Format::Text => print_outcome(&reproduction, &outcome, verbose),
        Format::Json => output::print_json(&as_json(&reproduction, &outcome, began.elapsed())),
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
    let Reproduction { wanted, untranslated, candidates, prepared, .. } = reproduction;
    let count = |count: usize, noun| plural(count as u64, noun);
    let mut page = output::results_page();
    page.item(0, (BOLD, "history"), TEXT_AT, &format!("violates {}", listed(wanted)));
    let mut parts =
        vec![count(candidates.scriptable, "operation"), count(candidates.faults.len(), "fault")];
    if candidates.scriptable == 0 {
        parts[0] = "operations are generated".into();
    }
    if !candidates.outages.is_empty() {
        parts.push(format!("faults are guessed for {}", count(candidates.outages.len(), "outage")));
    }
    if !candidates.recording.is_timed {
        parts.push("no timestamps in nanoseconds, so events are evenly spaced".into());
    }
    page.item(0, (BOLD, "scenario"), TEXT_AT, &parts.join("; "));
    for (what, times) in untranslated.iter().take(UNTRANSLATED_SHOWN) {
        page.item(0, (YELLOW, "differs"), TEXT_AT, &format!("{times} × {what}"));
    }
    if untranslated.len() > UNTRANSLATED_SHOWN {
        page.item(0, (YELLOW, "differs"), TEXT_AT, "more: --format json lists all");
    }
    let search = format!(
        "{}, {}, workload {}, {}, for up to {} (--budget)",
        candidates.base.system,
        count(candidates.nodes.len(), "node"),
        candidates.base.workload,
        prepared.backend().name(),
        Span(budget)
    );
    page.item(0, (BOLD, "search"), TEXT_AT, &search);
    output::print(page);
}

fn print_outcome(reproduction: &Reproduction, outcome: &Outcome, verbose: bool) {
    let mut page = output::results_page();
    let runs = plural(outcome.runs.into(), "run");
    let Some(hit) = &outcome.hit else {
        let text = match outcome.inconclusive {
            _ if outcome.runs == 0 => {
                "nothing was tested: no run finished (see --budget)".to_owned()
            }
            0 => format!("not reproduced in {runs}"),
            some => format!("not reproduced in {runs} ({some} inconclusive)"),
        };
        page.item(0, (YELLOW, "replay"), TEXT_AT, &text);
        return output::print(page);
    };
    page.line(String::new());
    verdict_text::write(&mut page, &hit.verdict, verbose);
    page.gap();
    let text = match hit.is_same_kind {
        true => {
            let found = Anomaly::all(&hit.verdict);
            let mut same = reproduction.wanted.clone();
            same.retain(|wanted| found.iter().any(|it| wanted.is_same_kind(it)));
            format!(
                "reproduced in {runs}: the same kind of anomaly, a violation of {}",
                listed(&same)
            )
        }
        false => format!(
            "another kind of anomaly: {}; the violation of {} did not recur in {runs}",
            listed(&Anomaly::all(&hit.verdict)),
            listed(&reproduction.wanted)
        ),
    };
    page.item(0, (BOLD, "replay"), TEXT_AT, &text);
    page.item(0, (BOLD, "found by"), TEXT_AT, hit.tactic.summary());
    output::print(page);
}

fn as_json(reproduction: &Reproduction, outcome: &Outcome, took: Duration) -> Json {
    let (candidates, hit) = (&reproduction.candidates, outcome.hit.as_ref());
    json!({
        "wanted": reproduction.wanted,
        "workload": candidates.base.workload,
        "nodes": candidates.base.nodes,
        "backend": reproduction.prepared.backend().name(),
        "operations": candidates.scriptable,
        "faults": candidates.faults.len(),
        "outages": candidates.outages.len(),
        "untranslated": reproduction.untranslated,
        "runs": outcome.runs,
        "inconclusive": outcome.inconclusive,
        "failed_attempts": outcome.failed,
        "seconds": took.as_secs_f64(),
        "same_kind": hit.map(|hit| hit.is_same_kind),
        "found": hit.map(|hit| Anomaly::all(&hit.verdict)),
        "tactic": hit.map(|hit| hit.tactic),
        "run": hit.map(|hit| hit.run.id()),
        "directory": hit.map(|hit| hit.run.path()),
    })
}

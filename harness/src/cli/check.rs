//! `whitewater check`: judges recorded runs, history files and logs, without starting a cluster.

use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use checker::transactions::{Isolation, Requirement, Waivers};
use clap::Args;
use cluster::host::panics;
use cluster::system::observer::Library;
use judge::inputs::{Discovery, Subject};
use judge::triage::known::Known;
use judge::{CheckerChoice, HistoryRules, Init, JudgeError};
use results::history::Content;
use results::{BudgetLimits, HarnessFailure, Overall, RunVerdict, exit_code};
use search::executor::interrupts::Signals;
use serde_json::Value as Json;

use super::{Format, help, known, output, report, usage_error, verdict_table, verdict_text};

/// Stack size of the checking threads: the usual size of a main thread's stack.
const STACK_BYTES: usize = 8 << 20;

/// Flags of `check`.
#[derive(Args)]
#[command(after_long_help = help::check())]
pub struct Arguments {
    /// Run directories, .pack files, histories, logs, or directories and archives of them; -
    /// reads standard input.
    #[arg(required = true)]
    paths: Vec<PathBuf>,
    /// Model to check history files against [default: inferred from the operations].
    #[arg(long)]
    model: Option<CheckerChoice>,
    /// Isolation levels that transactions must satisfy, by Elle's names; comma-separated or repeated
    /// [default: strict-serializable].
    #[arg(long, alias = "consistency-models", value_name = "LEVEL", value_delimiter = ',')]
    consistency: Vec<Isolation>,
    /// Transaction anomalies to report without failing, such as G2-item; comma-separated or
    /// repeated.
    #[arg(long, value_name = "ANOMALY", value_delimiter = ',')]
    waive: Vec<Waivers>,
    /// Initial state, as JSON or EDN: a value, an object with a value per key, or `unknown` for a
    /// store that was not empty [default: the model's initial state].
    #[arg(long, value_name = "VALUE", allow_negative_numbers = true)]
    init: Option<String>,
    /// Minimum number of successful operations in a history file; with fewer, the verdict is
    /// unknown. 0 also accepts a history in which every read failed [default: 1].
    #[arg(long, value_name = "N")]
    min_ok: Option<u64>,
    /// Time and memory limit per path [default: the run's own, or 60s,4GiB; for logs, 24h].
    #[arg(long)]
    budget: Option<BudgetLimits>,
    /// Check the elections in the logs of one cluster that embeds this Raft library.
    #[arg(long)]
    library: Option<Library>,
    /// Known failures, which do not affect the exit code.
    #[arg(long, value_name = "FILE")]
    known: Option<PathBuf>,
    /// Cross-check the result with the independent verifier.
    #[arg(long)]
    verify: bool,
    /// Write an HTML report of the history or the logs, and their anomalies.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Show all checks, including passed and skipped ones, and name all skipped files.
    #[arg(long, short)]
    verbose: bool,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// The verdict on a path, or the error that prevented one.
type Judged = Result<RunVerdict, JudgeError>;

/// Checks the paths, prints the verdicts, and returns the exit code.
pub fn main(arguments: &Arguments) -> u8 {
    let init = match arguments.init.as_deref().map(Init::parse).transpose() {
        Ok(init) => init,
        Err(error) => return usage_error(&format!("--init is {error}")),
    };
    let known = match known::read(arguments.known.as_deref()) {
        Ok(known) => known,
        Err(why) => return usage_error(&why),
    };
    let required =
        Requirement::new(&arguments.consistency, arguments.waive.iter().copied().collect());
    let rules = HistoryRules {
        model: arguments.model,
        init,
        min_ok: arguments.min_ok,
        level: (required != Requirement::default()).then_some(required),
    };
    let mut found = Discovery::default();
    found.library = arguments.library;
    for path in &arguments.paths {
        match search::pack::records_at(path) {
            Ok(path) => found.add_path_or_logs(&path),
            Err(why) if engine::driver::storage::lack_of_space(&why).is_some() => {
                return usage_error(&why);
            }
            Err(why) => found.errors.push(why),
        }
    }

    stop_on_signals();
    let watch = judge::Watch::start(arguments.budget.unwrap_or_default(), 1);

    let has_history_flags = rules.model.is_some()
        || rules.init.is_some()
        || rules.min_ok.is_some()
        || rules.level.is_some();
    found.join_logs(arguments.report.is_some(), has_history_flags, arguments.budget, &watch);
    if matches!(found.subjects[..], [Subject::Logs(_)])
        && (has_history_flags || arguments.verify)
        && watch.ended().is_none()
    {
        return usage_error(
            &"logs with state lines have no model: use only --budget, --known, --report, --verbose and --format",
        );
    }

    let has_logs = found.subjects.iter().any(|it| matches!(it, Subject::Logs(_)));
    if let Some(library) =
        arguments.library.filter(|_| !has_logs && arguments.paths.iter().all(|it| it.exists()))
    {
        return usage_error(&format!(
            "--library {} needs logs; in a run directory, name nodes/*/log",
            library.name()
        ));
    }

    // An unreadable path does not prevent checking the others.
    found.errors.iter().for_each(|error| output::print_error(error));
    if let Some(note) = found.note(arguments.verbose) {
        output::print_note(&note);
    }
    if found.subjects.is_empty() {
        return exit_code::USAGE;
    }
    let is_both = arguments.paths.len() == 1
        && matches!(found.subjects[..], [Subject::History(_), Subject::Logs(_)]);
    if arguments.report.is_some() && found.subjects.len() > 1 && !is_both {
        return usage_error(&"--report shows one history: name one file or run");
    }
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let at_once = threads.min(found.subjects.len());
    let options = judge::Options {
        every_key: false,
        limits: arguments.budget,
        verify: arguments.verify,
        at_once,
        level: rules.level,
    };
    let mut judged = judge_all(&found.subjects, &rules, options, &known);
    if let Err(why) = check_known(&found.subjects, &judged, &known) {
        return usage_error(&why);
    }
    let worst = Overall::worst(remainders(&found.subjects, &judged, &known));
    if is_both {
        join_verdicts(&mut found.subjects, &mut judged);
    }

    for error in judged.iter().filter_map(|judged| judged.as_ref().err()) {
        output::print_error(error);
    }
    if let ([Subject::History(source)], [Err(_)]) = (&found.subjects[..], &judged[..])
        && source.is_lasting()
        && source.content() != Content::History
    {
        output::print_note(
            "no state lines were found either; tests print them only with -v or --show-output",
        );
    }
    let verdicts = || judged.iter().filter_map(|judged| judged.as_ref().ok());
    match (arguments.format, found.has_several()) {
        (Format::Json, false) => verdicts().for_each(output::print_json),
        (Format::Json, true) => output::print_json(&verdicts().collect::<Vec<_>>()),
        (Format::Text, false) => verdicts().for_each(|verdict| {
            let mut page = output::results_page();
            verdict_text::write(&mut page, verdict, arguments.verbose);
            output::print(page);
        }),
        (Format::Text, true) => {
            print_table(&found.subjects, &judged, found.errors.len());
            // A single history is printed in full, with its counterexample.
            if let [Ok(verdict)] = &judged[..]
                && verdict.verdict != Overall::Valid
            {
                let mut page = output::results_page();
                page.gap();
                verdict_text::write(&mut page, verdict, arguments.verbose);
                output::print(page);
            }
        }
    }
    if let (Some(path), [subject], [Ok(verdict)]) =
        (&arguments.report, &found.subjects[..], &judged[..])
        && let Err(error) = report::write_within(subject, verdict, path, arguments.budget)
    {
        return exit_code::worst(verdict.exit_code(), usage_error(&error));
    }
    let is_refused = !found.errors.is_empty() || judged.iter().any(Result::is_err);
    match (worst, is_refused) {
        (Some(Overall::Violation), _) => exit_code::VIOLATION,
        (_, true) | (None, _) => exit_code::USAGE,
        (Some(worst), false) => worst.exit_code(),
    }
}

/// Refuses misspelt names in the known failures. Only the verdicts tell which custom names exist.
fn check_known(subjects: &[Subject], judged: &[Judged], known: &Known) -> Result<(), String> {
    let mut vocabulary = search::run::Vocabulary::default();
    for (subject, verdict) in subjects.iter().zip(judged).filter(|_| !known.failure.is_empty()) {
        let run = if let Subject::Run(run) = subject { Some(run) } else { None };
        verdict.iter().for_each(|it| vocabulary.add_judged(it, run));
    }
    vocabulary.check_known(known)
}

/// What each verdict amounts to without its known failures.
fn remainders(subjects: &[Subject], judged: &[Judged], known: &Known) -> Vec<Overall> {
    let mut all = Vec::new();
    for (subject, judged) in subjects.iter().zip(judged) {
        let Ok(verdict) = judged else { continue };
        let rest = match subject {
            Subject::Run(run) => known::remainder(known, verdict, Some(run)),
            Subject::History(_) => known::remainder(known, verdict, None),
            // Its clusters were matched one by one.
            Subject::Logs(_) => verdict.verdict,
        };

        if rest != verdict.verdict {
            output::print_note(&format!(
                "the violations of {} are known",
                results::shown(subject.path())
            ));
        }
        all.push(rest);
    }
    all
}

/// Gives one verdict to a path that is both a history and a log. The subject that remains, for the
/// report, is the history, unless only the log has a violation.
fn join_verdicts(subjects: &mut Vec<Subject>, judged: &mut Vec<Judged>) {
    let [Ok(history), Ok(logs)] = &judged[..] else { return };
    let log_leads = logs.verdict == Overall::Violation && history.verdict != Overall::Violation;
    let [first, second] = if log_leads { [logs, history] } else { [history, logs] };

    let checks = [&first.checks[..], &second.checks].concat();
    let failures = [&first.harness_failures[..], &second.harness_failures].concat();
    let mut joined = RunVerdict::new(&first.subject, checks, failures);
    joined.stats.clone_from(&first.stats);
    for (name, value) in &second.stats {
        match (joined.stats.get_mut(name), value) {
            (Some(Json::Array(own)), Json::Array(more)) => own.extend_from_slice(more),
            (Some(_), _) => {}
            (None, _) => drop(joined.stats.insert(name.clone(), value.clone())),
        }
    }

    subjects.remove(usize::from(!log_leads));
    *judged = vec![Ok(joined)];
}

/// Checks the subjects in parallel, and returns the results in input order.
fn judge_all(
    subjects: &[Subject],
    rules: &HistoryRules,
    options: judge::Options,
    known: &Known,
) -> Vec<Judged> {
    let next = AtomicUsize::new(0);
    let judged: Vec<Mutex<Option<Judged>>> = subjects.iter().map(|_| Mutex::default()).collect();
    // Use dedicated threads rather than the checker's pool. A pool worker that waits for its
    // subtasks might steal another whole check, which would use up the first check's time budget.
    let work = || {
        while let Some(at) =
            Some(next.fetch_add(1, Ordering::Relaxed)).filter(|at| *at < subjects.len())
        {
            let verdict = judge_one(&subjects[at], rules, options, known);
            *judged[at].lock().expect("judging panics only where it is caught") = Some(verdict);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..options.at_once {
            let builder = std::thread::Builder::new().stack_size(STACK_BYTES);
            if builder.spawn_scoped(scope, work).is_err() {
                // Fall back to the calling thread.
                work();
            }
        }
    });
    let taken = judged.into_iter().map(|judged| judged.into_inner().ok().flatten());
    taken.map(|judged| judged.expect("every subject was judged")).collect()
}

/// Checks one subject. A panic becomes a harness failure for this subject only.
fn judge_one(
    subject: &Subject,
    rules: &HistoryRules,
    options: judge::Options,
    known: &Known,
) -> Judged {
    let before = panics::count();
    let judged = std::panic::catch_unwind(AssertUnwindSafe(|| match subject {
        Subject::Run(run) => {
            cluster::secrets::seen::add_run(run);
            judge::run_dir(run, options)
        }
        Subject::History(source) => judge::history_file(source, rules, options),
        Subject::Logs(logs) => logs.judge(options, &known::KnownExcuses(known)),
    }));
    judged.unwrap_or_else(|_| {
        let failure = HarnessFailure {
            during: "judging".to_owned(),
            reason: panics::first_since(before).unwrap_or_else(|| "a panic".to_owned()),
        };
        let path = subject.path().display().to_string();
        Ok(RunVerdict::new(&path, Vec::new(), vec![failure]))
    })
}

fn print_table(subjects: &[Subject], judged: &[Judged], not_looked_at: usize) {
    let rows: Vec<verdict_table::Row<'_>> = subjects
        .iter()
        .zip(judged)
        .map(|(subject, judged)| verdict_table::Row {
            path: results::shown(Path::new(&verdict_text::shown(subject.path()))),
            judged: judged.as_ref().map_err(ToString::to_string),
        })
        .collect();
    let mut page = output::results_page();
    verdict_table::write(&mut page, &rows, not_looked_at);
    output::print(page);
}

/// The first termination signal cancels the checks, which then report partial results. The second
/// exits at once. No cleanup is needed: a check leaves neither files nor processes.
fn stop_on_signals() {
    let (ready, is_ready) = std::sync::mpsc::channel();
    let listen = async move {
        let Some(mut signals) = Signals::listen() else { return };
        let _ = ready.send(());
        for is_second in [false, true] {
            signals.next().await;
            if is_second {
                output::print_error(&"interrupted twice: some paths were not checked");
                std::process::exit(exit_code::HARNESS_FAILURE.into());
            }
            judge::interrupt();
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    if let Ok(runtime) = runtime {
        std::thread::spawn(move || runtime.block_on(listen));
        // Wait until the handlers are installed, so that every check can be interrupted. The
        // channel closes if they cannot be installed.
        let _ = is_ready.recv();
    }
}

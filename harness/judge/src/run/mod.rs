//! Judges a run from its directory.
//!
//! `run_dir` reads the manifest (`run.json`) and the fault log. It then checks the clients'
//! history, the invariants on the nodes' traces, and the rest, such as exits, logs and progress.
//! Most submodules implement one check, or add statistics and context to the verdict.

mod actions;
mod activity;
pub(super) mod alarms;
pub(super) mod apply_order;
pub(super) mod assertions;
pub(super) mod commands;
mod confidentiality;
pub(super) mod context;
pub(super) mod database;
pub(super) mod disruption;
mod exits;
pub(super) mod family;
mod fault_effects;
mod gst;
pub(super) mod integrity;
mod log_join;
mod messages;
mod ok_fraction;
pub(super) mod outside_files;
pub(super) mod parts;
mod power_loss;
pub(super) mod progress;
mod raft_suite;
pub(super) mod regression;
pub(super) mod replicas;
pub(super) mod run_checks;
mod samples;
mod shutdowns;
mod states;
pub(super) mod stored;
pub mod suspicions;
mod tested;
pub(super) mod traces;
mod under_faults;
mod upgrade;
pub(super) mod violations;

use std::sync::Arc;
use std::time::Instant;

use checker::history::History;
use checker::model::ModelKind;
use checker::transactions::{Level, Requirement};
use checker::verdict::Verdict;
use cluster::manifest::Manifest;
use cluster::nemesis::schedule::confirmation;
use cluster::programs;
use results::coverage::{self, Scanned};
use results::evidence::Evidence;
use results::fault_log::{FaultEvidence, FaultOp};
use results::history::HistorySource;
use results::manifest::RunOutcome;
use results::{BudgetLimits, Check, CheckVerdict, FaultEvent, HarnessFailure, RunDir, RunVerdict};
use serde_json::Value as Json;

use super::causes::causes;
use super::finding::{self, Checked};
use super::history::durability::{self, Deadline};
use super::history::findings::{Entries, Extent};
use super::history::model::Model;
use super::history::object::{self, CheckRequest, Claim, Judged};
use super::history::tally::{FaultTimes, Origin};
use super::history::transactions::{self, Kind};
use super::history::{events, staleness, workload_checks};
use super::watch::{Ended, Watch};
use super::{CheckerChoice, HistoryJudged, Init, JudgeError, Options, Part, add_duration};
use activity::Activity;
use disruption::Disruption;
use integrity::FileDamage;
use progress::availability;
use tested::{Records, Tested};

const GUESSED_LEADER: &str = "faults on the leader, which was only guessed (needs `observer.library`, a log pattern for `leader`, or `status`)";

/// The stat that counts the successes between the first effective fault and the last heal.
pub const OK_UNDER_FAULTS: &str = "ok_under_faults";

/// The stat that names the uncaught exceptions in the logs of nodes that did not crash.
pub const EXCEPTIONS: &str = "exceptions";

/// The stat with the lines of a system file that would exclude the differing paths.
pub const EXCLUSIONS: &str = "exclusions";

/// Judges a run. The budget defaults to that of its scenario.
///
/// # Errors
/// [`JudgeError`] if the manifest or the fault log cannot be read. A problem with a single check is
/// reported in the verdict, as `unknown` or as a harness failure.
pub fn run_dir(run: &RunDir, options: Options) -> Result<RunVerdict, JudgeError> {
    let mut manifest = read_manifest(run, options)?;
    let limits = options.limits.unwrap_or(manifest.scenario.budget);
    let began = Instant::now();
    let mut faults = run_checks::faults(run)?;
    // `shows_effect` gives unknown evidence the benefit of the doubt, but a verdict must not.
    let is_mute =
        |it: &FaultEvent| matches!(it.observed(), FaultEvidence::Unknown { effective: false, .. });
    faults.retain(|it| it.op != FaultOp::Evidence || !is_mute(it));

    if let Some(promised) = results::trace_file::confirmation_of(&manifest)
        && !confirmation::are_tolerated(
            promised,
            &faults,
            &manifest.internal.backoffs,
            manifest.times.end.unwrap_or(u64::MAX),
        )
    {
        manifest.outside_model.push("promises.confirmations".to_owned());
    }
    let damage = &FileDamage::of(run, &manifest);
    let judge = RunJudge { run, manifest: &manifest, faults: &faults, damage, limits, options };

    let mut found = Collected::default();
    found.failures.extend(run_checks::harness_failures(&manifest));
    let activity = &Activity::of(run, &manifest, under_faults::times(&manifest, &faults));
    let tested = judge.check_history(activity, &mut found);
    let timing = judge.check_traces(activity, &mut found);
    let mut scanned = coverage::scan(run, &manifest);
    assertions::declare(run, &manifest, &mut scanned);
    let attempts = states::attempts(&manifest).into_iter();
    scanned.coverage.templates.extend(attempts.map(|(name, error)| (name, error.is_none())));
    judge.list_not_covered(&tested, &scanned, &mut found.checks);
    judge.check_system(tested, &scanned, &mut found);

    let mut verdict = judge.conclude(found);
    judge.add_stats(&scanned, timing, &mut verdict);
    add_duration(&mut verdict.stats, began.elapsed());
    Ok(verdict)
}

/// Reads the manifest, and refuses a run that never served or that the options do not fit.
fn read_manifest(run: &RunDir, options: Options) -> Result<Manifest, JudgeError> {
    let mut manifest = Manifest::read(&run.manifest())?;
    run_checks::add_unrecorded_failure(run, &mut manifest);
    if let RunOutcome::NeverServed { reason } = &manifest.outcome {
        return Err(JudgeError::NeverServed(reason.clone()));
    }

    if let Some(level) = options.level {
        let is_transactions = |part: &Part| {
            matches!(part.model.parse(), Ok(CheckerChoice::ListAppend | CheckerChoice::RwRegister))
        };
        if !parts::of(&manifest).iter().any(is_transactions) {
            let workload = &manifest.scenario.workload;
            let problem = format!(
                "--consistency {level} is for transactions, and it is a run of `{workload}`"
            );
            return Err(JudgeError::History { path: run.manifest(), problem });
        }
    }
    Ok(manifest)
}

struct RunJudge<'a> {
    run: &'a RunDir,
    manifest: &'a Manifest,
    faults: &'a [FaultEvent],
    damage: &'a FileDamage,
    limits: BudgetLimits,
    options: Options,
}

#[derive(Default)]
struct Collected {
    checks: Vec<Checked>,
    failures: Vec<HarnessFailure>,
    stats: serde_json::Map<String, Json>,
    /// Why the clients achieved too little, if they did.
    idle: Option<String>,
}

impl RunJudge<'_> {
    /// Checks what the clients saw, and decides whether the run tested anything.
    fn check_history(&self, activity: &Activity, found: &mut Collected) -> Tested {
        let RunJudge { run, manifest, faults, damage, limits, options } = *self;
        let Collected { checks, failures, stats, idle } = found;
        let fault_times = under_faults::times(manifest, faults);
        let lost_history = damage.of_file(&run.history());
        // A truncated history may lack the final reads.
        let is_settled = progress::wait::is_settled(manifest) && lost_history.is_none();
        let mut records =
            Records { manifest, faults, activity, history: None, are_nodes_silent: false };

        match judge_histories(run, manifest, is_settled, fault_times, limits, options) {
            Ok(mut judged) => {
                if let Some(results) = &manifest.internal.commands {
                    judged.checks = commands::history_checks(run, manifest, options);
                    judged.checks.push(commands::exits(results));
                    judged.tally = commands::tally(results, activity, judged.tally);
                }
                checks.extend(judged.checks);
                damage.require_history(&run.history(), checks);

                if let Some(min) = manifest.scenario.min_ok_fraction {
                    let is_whole = manifest.outcome == RunOutcome::Completed
                        && lost_history.is_none()
                        && judged.extent == Extent::Whole;
                    let counts = (activity.ok_in_test, activity.invoked_in_test);
                    checks.push(ok_fraction::check(min, counts, is_whole));
                }

                failures.extend(judged.failures);
                *stats = judged.stats;
                *idle = match judged.tally.ok {
                    0 => Some("no operation succeeded".to_owned()),
                    _ => under_faults::starved(manifest, faults, judged.tally.ok_under_faults),
                };
                if fault_times.is_some() {
                    stats.insert(OK_UNDER_FAULTS.to_owned(), judged.tally.ok_under_faults.into());
                }

                let messages = messages::stats(run, manifest, judged.tally.invoked);
                records.are_nodes_silent = manifest.system_model.family == "none"
                    && damage.of_file(&run.messages()).is_none()
                    && messages.as_ref().is_some_and(|it| it["between_nodes"]["sent"] == 0);
                stats.extend(messages.map(|messages| ("messages".to_owned(), messages)));
                records.history = Some((judged.tally, judged.extent));
            }
            // The harness was stopped before it created the history.
            Err(_) if manifest.outcome == RunOutcome::Running && !run.history().exists() => {
                let reason = "there is no history";
                checks.push(Check::new("linearizable", CheckVerdict::Unknown, reason).into());
            }
            Err(error) => match lost_history {
                Some(why) => {
                    checks.push(Check::new("linearizable", CheckVerdict::Unknown, why).into())
                }
                // The harness wrote this history, so an unreadable one is a harness failure.
                None => failures.push(HarnessFailure {
                    during: "judging the run's history".to_owned(),
                    reason: error.to_string(),
                }),
            },
        }

        checks.extend(run_checks::untested(manifest).into_iter().map(Checked::from));
        tested::judge(&records)
    }

    /// Checks the protocol's invariants, and returns the timing that the traces show.
    fn check_traces(&self, activity: &Activity, found: &mut Collected) -> Json {
        let RunJudge { run, manifest, damage, limits, options, .. } = *self;
        let (invariants, timing) =
            traces::check(run, manifest, activity, damage, limits, options.at_once);
        if let Some(names) = traces::unchecked(&invariants, manifest) {
            found.stats.insert(traces::UNCHECKED.to_owned(), names.into());
        }
        found.checks.extend(invariants);
        timing
    }

    fn list_not_covered(&self, tested: &Tested, scanned: &Scanned, checks: &mut Vec<Checked>) {
        let uncovered = checks.extract_if(.., |check| check.name == Check::NOT_COVERED);
        let mut uncovered: Vec<String> = uncovered.map(|check| check.reason.clone()).collect();
        uncovered.extend_from_slice(&tested.not_covered);
        uncovered.extend(parts::of(self.manifest).iter().flat_map(parts::not_covered));
        uncovered.extend(self.manifest.internal.guessed_leader.then(|| GUESSED_LEADER.to_owned()));
        uncovered.extend_from_slice(&self.manifest.internal.untested_parts);
        uncovered.extend(
            self.manifest
                .internal
                .spared_switch
                .iter()
                .map(|it| format!("faults on {it}, which calls ANTITHESIS_STOP_FAULTS")),
        );
        uncovered.extend(commands::not_covered(self.manifest));
        uncovered.extend(states::not_covered(self.manifest));
        uncovered.extend(actions::not_covered(self.manifest));
        uncovered.extend(power_loss::not_covered(self.faults));
        uncovered.extend(availability::not_covered(self.manifest));
        uncovered.extend(assertions::not_covered(scanned));
        uncovered.extend(integrity::damaged_side_files(self.run));
        checks.extend(Check::not_covered(&uncovered).map(Checked::from));
    }

    /// Adds the remaining checks, in the order of the report.
    fn check_system(&self, tested: Tested, scanned: &Scanned, found: &mut Collected) {
        let RunJudge { run, manifest, faults, damage, .. } = *self;
        let checks = &mut found.checks;
        checks.extend(apply_order::check(run, manifest, damage));
        checks.extend(assertions::check(scanned, damage));
        if let Some(check) = checks.iter_mut().find(|it| it.name == commands::COMMANDS) {
            commands::require_oracle(check, manifest, scanned);
        }

        checks.push(exits::check(manifest, faults));
        let (outages, replicas) = (
            availability::report(run, manifest, faults, damage),
            progress::replicas::report(run, manifest),
        );
        let reports = [Some(tested.liveness), outages, replicas].into_iter().flatten().collect();
        let mut progress = progress::judge(run, manifest, reports, checks);
        let replicas = progress.pop_if(|it| it.name == replicas::REPLICAS);
        checks.extend(progress);
        checks.extend(confidentiality::check(run, faults, damage));
        checks.extend(replicas);
        checks.extend(upgrade::check(manifest, faults).map(Checked::from));
        checks.extend(alarms::check(run, manifest, faults, damage));
        raft_suite::add(manifest, checks);
        checks.extend(
            regression::check(&manifest.scenario, faults, found.idle.take()).map(Checked::from),
        );
        checks.push(run_checks::node_contract(manifest).into());
        let mut completed = damage.add_to(run_checks::completed(manifest));
        if completed.verdict == CheckVerdict::Unknown {
            progress::stacks::explain_stop(manifest, &mut completed);
        }
        checks.push(completed.into());

        if let Some(mut vacuity) = tested.vacuity {
            damage.require(&run.history(), &mut vacuity);
            damage.require(&run.faults(), &mut vacuity);
            checks.push(vacuity.into());
        }
    }

    /// The verdict on the findings, with its caveats and explanations.
    fn conclude(&self, Collected { mut checks, failures, stats, .. }: Collected) -> RunVerdict {
        let RunJudge { run, manifest, faults, .. } = *self;
        let mut caveats = outside_files::judge(manifest, &mut checks);
        caveats.extend(manifest.caveats.clone());
        caveats.extend(exits::notes(manifest));
        caveats.extend(shutdowns::notes(faults));
        caveats.extend(manifest.passing_timeouts());
        caveats.extend(run_checks::unclear_outputs(manifest, false));
        caveats.extend(manifest.internal.commands.iter().flat_map(|it| it.notes.clone()));
        locate(run, manifest, &mut checks);
        actions::excuse(manifest, &mut checks);
        actions::explain_vacuity(manifest, &mut checks);
        mark_outside_model(manifest, &mut checks);

        let mut verdict = finding::verdict(run.id(), checks, failures);
        verdict.stats = stats;
        if !caveats.is_empty() {
            verdict.stats.insert(RunVerdict::CAVEATS.to_owned(), caveats.into());
        }
        if let exceptions @ [_, ..] = &alarms::exceptions(run, manifest)[..] {
            verdict.stats.insert(EXCEPTIONS.to_owned(), exceptions.into());
        }
        if let lines @ [_, ..] = &states::exclusions(manifest)[..] {
            verdict.stats.insert(EXCLUSIONS.to_owned(), lines.into());
        }

        suspicions::add(manifest, &mut verdict);
        context::explain(run, manifest, faults, &mut verdict);
        verdict
    }

    fn add_stats(&self, scanned: &Scanned, mut timing: Json, verdict: &mut RunVerdict) {
        let RunJudge { run, manifest, faults, damage, .. } = *self;
        let stats = &mut verdict.stats;
        if damage.of_file(&run.history()).is_none() {
            stats.extend(gst::stats(run, faults));
        }
        if let Some(Json::Object(figures)) =
            stats.get_mut("performance").filter(|_| manifest.internal.states.is_some())
        {
            figures.remove("outage_ms");
        }
        stats.insert(coverage::STAT.to_owned(), serde_json::json!(scanned.coverage.report()));
        if !timing.is_null() {
            timing["between_faults_ms"] = run_checks::between_faults_ms(manifest, faults).into();
            stats.insert("timing".to_owned(), timing);
        }
        if let Some(nodes) = Some(&manifest.byzantine).filter(|it| !it.is_empty()) {
            let labels: Vec<String> = nodes.iter().map(|node| manifest.label(node)).collect();
            stats.insert("faulty".to_owned(), labels.join(", ").into());
        }

        stats.extend(
            database::server_version(run, manifest)
                .map(|it| (database::SERVER.to_owned(), it.into())),
        );
        stats.insert("seed".to_owned(), manifest.seed.into());
        if let Some(digest) = manifest.digest.get("run") {
            stats.insert("digest".to_owned(), digest.clone().into());
        }
        stats.extend(manifest.internal.repeats_with.clone().map(|it| ("repeat".into(), it.into())));
        stats.insert("directory".to_owned(), run.path().display().to_string().into());

        if let Some(seen) = Disruption::measure(run, manifest, faults, verdict) {
            verdict.stats.insert(disruption::STAT.to_owned(), serde_json::json!(seen));
        }
        verdict.faults = results::vacuity::count_faults(faults);
        let signatures = Vec::from_iter(causes(verdict).into_iter().map(|it| it.signature));
        if !signatures.is_empty() {
            verdict.stats.insert("signatures".to_owned(), serde_json::json!(signatures));
        }
    }
}

/// Judges the history of each workload separately.
fn judge_histories(
    run: &RunDir,
    manifest: &Manifest,
    is_settled: bool,
    faults: Option<FaultTimes>,
    limits: BudgetLimits,
    options: Options,
) -> Result<HistoryJudged, JudgeError> {
    let parts = parts::of(manifest);
    let part_count = parts.len();
    let limits = BudgetLimits { time: limits.time / part_count as u32, ..limits };
    let origin = Origin::Run { faults, is_settled };
    let init = Init::of_scenario(&manifest.scenario);
    let init = init.map_err(|problem| JudgeError::History { path: run.manifest(), problem })?;
    let init = init.as_ref();

    let mut judged = Vec::new();
    for (at, part) in parts.into_iter().enumerate() {
        let source = parts::source(run, manifest, at, part_count)?;
        let watch = || Watch::start(limits, options.at_once);
        let healed_ns = manifest.times.healed_at.filter(|_| is_settled);
        let deadline = part.durable_within.map(|within| Deadline { healed_ns, within });

        if [programs::MODEL, cluster::system::api::WORKLOAD].contains(&&*part.model)
            || manifest.internal.commands.is_some()
        {
            let (tally, extent) = events::count(&source, origin, &watch())?;
            let is_own = part.model == programs::MODEL;
            let checks = Vec::from_iter(
                is_own.then(|| parts::of_program(&source, manifest, &part.workload)),
            );
            let (failures, stats) = (Vec::new(), tally.stats());
            judged.push((part.workload, HistoryJudged { checks, failures, tally, extent, stats }));
            continue;
        }

        let of_part = match parts::model(&part, run)? {
            CheckerChoice::Object(model) => {
                let (mut judged, watch) = judge_history_of(
                    run, manifest, &source, &part, model, init, faults, limits, options,
                )?;
                judged.clients = Some(manifest.scenario.clients.into());
                let (checks, failures) = judged.checks(&watch, &entries(run, manifest, &judged));
                let (tally, extent, stats) = (judged.tally, judged.extent, judged.stats());
                HistoryJudged { checks, failures, tally, extent, stats }
            }
            by @ (CheckerChoice::ListAppend | CheckerChoice::RwRegister) => {
                let kind =
                    if by == CheckerChoice::ListAppend { Kind::Lists } else { Kind::Registers };
                let level = match options.level {
                    Some(level) => level.or(parts::level(&part, run)?),
                    None => Requirement::default().or(parts::level(&part, run)?),
                };
                let mut judged = transactions::judge(
                    &source,
                    kind,
                    level,
                    init,
                    options.verify,
                    origin,
                    &watch(),
                )?;
                if let Some(deadline) = deadline {
                    let node_reads = manifest.internal.node_reads.as_ref();
                    judged.checks.extend(durability::of_transactions(
                        &source,
                        kind,
                        !parts::level(&part, run)?.implies(Level::ReadCommitted.into()),
                        deadline,
                        node_reads,
                        &watch(),
                    )?);
                }
                if let Some(bound) = parts::staleness_bound(&part, manifest) {
                    judged.checks.extend(staleness::check(&source, kind, bound, &watch())?);
                }
                judged
            }
            CheckerChoice::Revisioned => {
                super::history::revisioned::judge(&source, None, options.verify, origin, &watch())?
            }
            CheckerChoice::WriteVerify => durability::judge(&source, deadline, origin, &watch())?,
            CheckerChoice::Stream => {
                super::history::message_stream::judge(&source, init, origin, &watch())?
            }
            CheckerChoice::Workload(question) => {
                workload_checks::judge(&source, question, init, origin, &watch())?
            }
        };
        judged.push((part.workload, of_part));
    }

    let mut judged = super::history::merge::merge(judged);
    if parts::of(manifest).iter().any(|it| it.model == durability::WRITE_VERIFY) {
        judged.checks.iter_mut().for_each(durability::mention_eventual_reads);
    }

    if manifest.internal.has_late_replies && judged.extent == Extent::Whole {
        // Recount from the raw history: to its client, an operation with a late reply has still
        // timed out.
        let watch = Watch::start(limits, options.at_once);
        (judged.tally, judged.extent) =
            events::count(&HistorySource::path(&run.history()), origin, &watch)?;
        judged.stats.extend(judged.tally.stats());
    }
    Ok(judged)
}

/// Judges the history of one workload, and returns the budget's monitor with the result.
///
/// If traces give the order in which operations were applied, that order is tried as a witness (a
/// candidate linearization). The streaming check of registers is fast without a witness, so they
/// use it only if they are still undecided after half of the time budget.
#[expect(clippy::too_many_arguments, reason = "the parts of one run")]
fn judge_history_of(
    run: &RunDir,
    manifest: &Manifest,
    source: &HistorySource,
    part: &Part,
    model: Model,
    init: Option<&Init>,
    faults: Option<FaultTimes>,
    limits: BudgetLimits,
    options: Options,
) -> Result<(Judged, Arc<Watch>), JudgeError> {
    // Unreadable traces give no witness.
    let claim =
        |history: &History| log_join::applied_order(run, manifest, history).unwrap_or_default();
    // The replicated log gives no witness for stale reads: it shows when a read was answered, but
    // not which state the read returned.
    let has_claim = manifest.traces && !options.verify && part.reads_within.is_none();
    // Replaying a witness needs a known initial state.
    let has_claim = has_claim && init != Some(&Init::Unknown);

    let of_workload = || part.init.as_ref().map(results::history::json_to_value).map(Init::Same);
    let request = CheckRequest {
        source,
        model: Some(model),
        init: init.cloned().or_else(of_workload),
        faults,
        verify: options.verify,
        claim: has_claim.then_some(&claim as Claim<'_>),
        is_of_run: true,
        reads_within: parts::staleness_bound(part, manifest),
    };

    let is_tried_later = has_claim && model == Model::Standard(ModelKind::CasRegister);
    let time = if is_tried_later { limits.time / 2 } else { limits.time };
    let watch = Watch::start(BudgetLimits { time, ..limits }, options.at_once);
    let mut judged = object::judge(&request, &watch)?;
    let claim = request.claim.filter(|_| !is_tried_later);
    judged.check_other_keys(&CheckRequest { claim, ..request.clone() }, &watch);

    let is_undecided = judged.has_undecided_key();
    let is_checker_error = judged.verification.as_ref().is_some_and(Result::is_err);
    if !is_tried_later
        || !is_undecided
        || is_checker_error
        || watch.ended() == Some(Ended::Interrupt)
    {
        return Ok((judged, watch));
    }

    let rest = limits.time.saturating_sub(watch.began().elapsed());
    let second_watch = Watch::start(BudgetLimits { time: rest, ..limits }, options.at_once);
    let mut second = object::judge_buffered(&request, &second_watch)?;
    second.check_other_keys(&request, &second_watch);
    match (&second.verdict, second.extent) {
        (Some(Verdict::Violation(_)), _) | (Some(Verdict::Valid(_)), Extent::Whole) => {
            Ok((second, second_watch))
        }
        _ => Ok((judged, watch)),
    }
}

/// Notes on the operations of a counterexample. They are only informative, so errors are ignored.
fn entries(run: &RunDir, manifest: &Manifest, judged: &Judged) -> Entries {
    let first =
        judged.violations().first().map(|it| log_join::entries(run, manifest, &it.operations));
    first.and_then(Result::ok).unwrap_or_default()
}

/// Gives each finding its times and nodes.
fn locate(run: &RunDir, manifest: &Manifest, checks: &mut [Checked]) {
    for check in checks {
        finding::locate(run, check.findings_mut());
        if manifest.nodes.len() > 1 {
            database::name_nodes(run, check.findings_mut());
        }
    }
}

/// Marks the findings of a run whose faults exceeded the system's fault model.
fn mark_outside_model(manifest: &Manifest, checks: &mut [Checked]) {
    if manifest.outside_model.is_empty() {
        return;
    }
    if let Some(liveness) = checks.iter_mut().find(|check| check.name == "liveness")
        && liveness.verdict == CheckVerdict::Unknown
        && manifest.outcome == RunOutcome::Completed
        && Evidence::of(liveness).to_do.is_none()
    {
        let to_do = "Faults outside the system's fault model were requested, so it may never \
                     recover. Remove them, or give it more time (--recovery-limit 2m).";
        liveness.add_evidence(|it| it.to_do = Some(to_do.to_owned()));
    }
    for check in checks.iter_mut().filter(|check| check.verdict == CheckVerdict::Violation) {
        check.outside_model = true;
        let promises = manifest.outside_model.join(", ");
        check.reason = format!("outside the system's promises ({promises}): {}", check.reason);
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use cluster::testing::{applied, manifest};

    use super::*;

    /// The verdict on a run in which four clients concurrently append a letter each. The appends
    /// are applied in the order `log`, and a final read returns `answer`.
    fn judged(log: &[u64], answer: &str, traces: bool) -> RunVerdict {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let mut manifest = manifest();
        manifest.model.name = "kv-append".to_owned();
        manifest.traces = traces;
        manifest.write(&run.manifest()).unwrap();
        let mut history = String::new();
        for kind in ["invoke", "ok"] {
            for at in 0..4 {
                let client =
                    if kind == "invoke" { format!(r#","client":"c{at}""#) } else { String::new() };
                let letter = ["a", "b", "c", "d"][at];
                writeln!(
                    history,
                    r#"{{"process":{at},"type":"{kind}","f":"append","key":"k","value":"{letter}"{client},"msg_ids":[1]}}"#
                )
                .unwrap();
            }
        }
        for (kind, value) in [("invoke", "null".to_owned()), ("ok", format!("\"{answer}\""))] {
            writeln!(
                history,
                r#"{{"process":9,"type":"{kind}","f":"get","key":"k","value":{value},"client":"c9","msg_ids":[1]}}"#
            )
            .unwrap();
        }
        std::fs::write(run.history(), history).unwrap();
        let node = &manifest.nodes[0];
        run.create_node_dir(node).unwrap();
        let trace: String = (0_u64..)
            .zip(log)
            .map(|(seq, client)| applied(node, seq, seq + 1, Some((&format!("c{client}"), 1))))
            .collect();
        std::fs::write(run.node_trace(node, 0), trace).unwrap();
        run_dir(&run, Options::default()).unwrap()
    }

    #[test]
    fn the_log_order_is_used_as_a_witness_but_never_changes_the_verdict() {
        let right = [2, 0, 3, 1];
        for (log, answer, traces, valid, by_witness) in [
            (&right[..], "cadb", true, true, true),
            // A wrong witness does not cause a violation, and a correct witness does not hide one.
            (&[0, 1, 2, 3][..], "cadb", true, true, false),
            (&right[..], "cad", true, false, false),
            (&[][..], "cadb", true, true, false),
            (&right[..], "cadb", false, true, false),
        ] {
            let verdict = judged(log, answer, traces);
            let check = &verdict.checks[0];
            assert_eq!(check.name, "linearizable");
            let expected = if valid { CheckVerdict::Valid } else { CheckVerdict::Violation };
            assert_eq!(check.verdict, expected, "{log:?} {answer}: {check:?}");
            let methods = &verdict.stats["methods"];
            assert_eq!(methods["witness"] == 1, by_witness, "{log:?} {answer}: {methods}");
            if !valid {
                let texts = Evidence::of(check).operations;
                let entry = "append key \"k\" \"c\" -> ok [entry 1 of term 2, applied by n1]";
                assert!(texts.iter().any(|text| text.ends_with(entry)), "{texts:?}");
            }
        }
    }

    #[test]
    fn undecided_liveness_outside_the_fault_model_gets_advice() {
        let outside_model = vec!["promises.faults".to_owned()];
        let manifest = Manifest::new(results::RunManifest {
            outside_model,
            outcome: RunOutcome::Completed,
            ..(*manifest()).clone()
        });
        let mut checks = [Check::new("liveness", CheckVerdict::Unknown, "").into()];
        mark_outside_model(&manifest, &mut checks);
        assert!(Evidence::of(&checks[0]).to_do.unwrap().contains("fault model"));
    }
}

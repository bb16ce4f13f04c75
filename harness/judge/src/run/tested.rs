//! Decides whether a run tested anything, so that an idle or fault-free run is never called valid.
//!
//! An empty history is linearizable, and a partition that cut no connection breaks nothing. A run is
//! therefore valid only if a fault took effect, the nodes served under the faults, a write succeeded,
//! and the system served again after the last heal. The first three are the check `vacuity`, and the
//! last is `liveness`. The rule is the same for every kind of client. Smaller omissions do not change
//! the verdict, but are listed as not covered.

use std::collections::BTreeSet;

use cluster::manifest::{BlindSpot, Manifest, REJECTIONS, Service};
use cluster::words::plural;
use results::fault_group::Group;
use results::ops::Effect;
use results::scenario::Mode;
use results::vacuity::{self, Activity as Counts};
use results::{Check, CheckVerdict, FaultCount, FaultEvent};

use super::activity::{Activity, Kind};
use super::progress::Report;
use super::progress::liveness::{self, Shortfall};
use super::{commands, fault_effects, parts, under_faults};
use crate::history::findings::Extent;
use crate::history::tally::Tally;

/// An operation kind that never succeeded makes a run vacuous if it failed this often.
const FAILURES_MIN: u64 = 20;
/// With fewer failures, but at least this many, the verdict only mentions the operation kind. A
/// test command that always failed makes the run vacuous at this lower threshold.
const FAILURES_NAMED: u64 = 3;

/// The evidence of a run.
pub struct Records<'a> {
    pub manifest: &'a Manifest,
    pub faults: &'a [FaultEvent],
    pub activity: &'a Activity,
    /// `None` if the history is unreadable.
    pub history: Option<(Tally, Extent)>,
    /// The system has no protocol family, and its nodes sent each other no messages.
    pub are_nodes_silent: bool,
}

/// The conclusion of the rule.
pub struct Tested {
    pub vacuity: Option<Check>,
    pub liveness: Report,
    /// The properties that a valid verdict does not cover.
    pub not_covered: Vec<String>,
}

/// Applies the rule.
pub fn judge(records: &Records<'_>) -> Tested {
    let Records { manifest, faults, activity, .. } = *records;
    let has_faults = faults.iter().any(FaultEvent::shows_effect);
    let shortfall = Shortfall::of(manifest, activity, has_faults);
    let mut liveness = liveness::report(manifest, activity, &shortfall);

    // A system that rejects the workload as unsupported has not stopped making progress.
    let rejected = records.unserved(FAILURES_MIN).find(|kind| is_rejected(kind));
    if let Some(kind) = rejected
        && liveness.symptoms.iter().any(|symptom| symptom.is_proven)
    {
        let reason = format!("the system does not support the workload: {}", never_succeeded(kind));
        liveness = Check::new(liveness::LIVENESS, CheckVerdict::Unknown, reason).into();
    }
    if let Some(storm) = &manifest.internal.storm {
        liveness.otherwise = super::progress::storm::check(storm);
    }

    let vacuity = match records.history {
        None => None,
        Some((tally, Extent::Whole)) => Some(records.vacuity(&tally)),
        Some((_, Extent::UpTo { line })) => {
            let reason = format!("the history was read only up to line {line}: the budget ended");
            Some(Check::new("vacuity", CheckVerdict::Unknown, reason))
        }
    };
    Tested { vacuity, liveness, not_covered: records.not_covered(&shortfall) }
}

fn is_rejected(kind: &Kind) -> bool {
    REJECTIONS.iter().any(|error| kind.first_error.ends_with(error))
}

/// The fault groups that were injected without effect, if they are the only reason why the run is
/// vacuous. A soak may exempt such a run from `--max-undecided`.
fn ineffective_groups(counts: &Counts, min_ok: u64) -> Option<BTreeSet<&str>> {
    let mut groups = BTreeSet::new();
    for fault in counts.faults.iter().filter(|fault| fault.injected > 0) {
        groups.insert(vacuity::kind_of(&fault.fault));
    }
    for fault in counts.faults.iter().filter(|fault| fault.effective > 0) {
        groups.remove(vacuity::kind_of(&fault.fault));
    }

    // Each of these groups contributes one reason.
    let is_only_reason = vacuity::vacuous(counts, min_ok).len() == groups.len();
    if is_only_reason && !groups.is_empty() { Some(groups) } else { None }
}

/// A reason why a run is vacuous.
struct Omission {
    reason: String,
    advice: &'static str,
}

impl Records<'_> {
    fn service(&self) -> &Service {
        &self.manifest.internal.service
    }

    fn has_commands(&self) -> bool {
        self.manifest.internal.commands.is_some()
    }

    fn vacuity(&self, tally: &Tally) -> Check {
        // The counts of operations and of effective faults come first. Histories share that rule.
        let heuristics = self.manifest.internal.heuristics;
        let mut faults = fault_effects::required(&self.manifest.scenario, heuristics, self.faults);
        faults.retain(|fault| !self.had_nothing_to_affect(fault));
        let (ok, ok_invoked_after_first_effect) = (tally.ok, tally.ok_invoked_after_first_effect);
        let counts = Counts { ok, ok_invoked_after_first_effect, faults };
        let mut check = vacuity::check(&counts, self.manifest.scenario.min_ok);

        // Test commands that exit with 0 count as operations, although they may have used no node.
        if let Some(reason) = self.idle_commands() {
            let advice = self.advice_for_idle_commands();
            return Check::new(&check.name, CheckVerdict::Unknown, reason).with_advice(&advice);
        }

        let mut omissions = self.unwritten();
        omissions.extend(self.left_out_command());
        omissions.extend(self.missing_faults(check.verdict == CheckVerdict::Valid));
        // If no operation succeeded after the first fault took effect, the counts already say so.
        if ok_invoked_after_first_effect > 0
            && let Some(reason) =
                under_faults::starved(self.manifest, self.faults, tally.ok_under_faults)
        {
            let advice = "Give the system time to recover between faults: raise --fault-interval, \
                          lower --fault-duration, or select fewer --faults.";
            omissions.push(Omission { reason, advice });
        }

        let Some(first) = omissions.first() else {
            if let Some(groups) = ineffective_groups(&counts, self.manifest.scenario.min_ok) {
                check.evidence["ineffective_groups"] = serde_json::json!(groups);
            }
            return check;
        };

        check = check.with_advice(first.advice);
        let mut reasons = Vec::from_iter(omissions.into_iter().map(|omission| omission.reason));
        reasons.push(check.reason);
        reasons.retain(|reason| !reason.is_empty());
        check.reason = reasons.join("; ");
        check.verdict = CheckVerdict::Unknown;
        check
    }

    fn advice_for_idle_commands(&self) -> String {
        let mut advice = "Commands must use the nodes, which WHITEWATER_NODES lists.".to_owned();
        if !self.faults.is_empty() {
            advice += " Some must succeed after the first fault: try --faults none, then a longer \
                       --fault-interval.";
        }
        if self.manifest.scenario.mode != Mode::Lockstep {
            advice += " Only --mode lockstep sees UDP, and connections to a Unix socket.";
        }
        advice
    }

    /// Whether this is a peer-message fault in a cluster whose nodes exchange no messages.
    fn had_nothing_to_affect(&self, fault: &FaultCount) -> bool {
        self.are_nodes_silent
            && fault.injected > 0
            && Group::of_fault(&fault.fault).is_some_and(Group::acts_on_peer_messages)
    }

    /// The reasons why the run is vacuous for lack of faults. `is_unreported` is true if
    /// `vacuity::check` has not already found the run vacuous.
    fn missing_faults(&self, is_unreported: bool) -> Vec<Omission> {
        let mut omissions = Vec::new();

        // The user asked for something that this run could not do.
        let refused = fault_effects::refused_faults(&self.manifest.scenario.faults, self.faults);
        for reason in &refused {
            let advice = "Give the fault what it needs, or remove it from --faults.";
            omissions.push(Omission { reason: reason.clone(), advice });
        }
        for reason in self.manifest.unsupported_triggers.iter().filter(|it| !refused.contains(it)) {
            let advice = "Give the trigger what it needs, or remove what waits for it. Triggers are \
                          armed after the start; `whitewater list sites` finds the names of code locations.";
            omissions.push(Omission { reason: reason.clone(), advice });
        }
        if omissions.is_empty() {
            let advice =
                "Correct the fault, its time or its trigger, or give the trigger a `patience`.";
            let skipped =
                fault_effects::skipped_required_faults(&self.manifest.scenario, self.faults);
            omissions.extend(skipped.into_iter().map(|reason| Omission { reason, advice }));
        }
        if !omissions.is_empty() || !is_unreported {
            return omissions;
        }

        // Faults were due, but every one was skipped or had no effect.
        let counts = vacuity::count_faults(self.faults);
        let has_none = !counts.is_empty()
            && counts
                .iter()
                .all(|fault| fault.effective == 0 && !self.had_nothing_to_affect(fault));
        if has_none {
            omissions.push(Omission {
                reason: fault_effects::all_skipped(self.faults)
                    .unwrap_or("no fault took effect".into()),
                advice: "Select faults that this cluster admits, or --faults none.",
            });
        }
        omissions
    }

    fn left_out_command(&self) -> Option<Omission> {
        let name = self.manifest.internal.commands.as_ref()?.left_out.as_ref()?;
        Some(Omission {
            reason: format!("{name} did not run, because a driver was killed with its node"),
            advice: "Select faults that kill no such node, or make it an `eventually_` command.",
        })
    }

    /// The reason why the run is vacuous, if the nodes served no test command under faults.
    fn idle_commands(&self) -> Option<String> {
        let results = self.manifest.internal.commands.as_ref()?;
        self.manifest.times.healed_at?;
        let first_fault = under_faults::first_injection_ns(self.faults.iter()).unwrap_or(0);
        let has_worked = results.worked_until > first_fault;
        if has_worked {
            return None;
        }

        if results.worked == 0 && results.idle > 0 {
            return Some(format!(
                "{} exited with 0, but no node sent data to them, other than HTTP 5xx responses",
                plural(results.idle, "command")
            ));
        }
        if let Some(failure) = results.failures.last() {
            let failure = commands::describe(failure);
            return Some(format!("no command succeeded under faults: {failure}"));
        }
        Some("no node sent data to a command under faults".to_owned())
    }

    /// The kinds of operation that failed at least this often, and never succeeded.
    fn unserved(&self, failures_min: u64) -> impl Iterator<Item = &Kind> {
        self.activity.kinds.iter().filter(move |kind| {
            let is_exempt = self.manifest.untested.contains(&kind.name) || self.has_commands();
            kind.succeeded() == 0 && kind.failed() >= failures_min && !is_exempt
        })
    }

    /// The reasons why the run is vacuous because no write succeeded, or because a frequent kind of
    /// operation never succeeded.
    fn unwritten(&self) -> Vec<Omission> {
        let mut reasons = Vec::from_iter(self.unserved(FAILURES_MIN).map(never_succeeded));
        if reasons.is_empty()
            && let Some(workload) = self.workload_without_writes()
        {
            reasons.push(format!("no write of the workload {workload} succeeded"));
        }

        // Test commands may record a history of their own.
        let service = self.service();
        if have_all_writes_failed(self.manifest) {
            reasons.push("no write in the commands' history succeeded".to_owned());
        }
        for kind in &self.activity.kinds {
            let Kind { name, last_error, .. } = kind;
            let failed = kind.failed();
            if service.always_failed.contains(name) && failed >= FAILURES_NAMED {
                reasons.push(format!("all {failed} invocations of {name} failed ({last_error})"));
            }
        }

        let advice =
            "The history has the error of each operation, and `whitewater logs` the nodes' output.";
        reasons.into_iter().map(|reason| Omission { reason, advice }).collect()
    }

    /// The first workload that attempted writes, none of which succeeded.
    fn workload_without_writes(&self) -> Option<String> {
        if self.has_commands() {
            return None;
        }

        for (at, part) in parts::of(self.manifest).iter().enumerate() {
            let kinds = self.activity.kinds.iter();
            let mut writes = kinds
                .filter(|kind| kind.part == at && is_write(self.manifest, &kind.name))
                .peekable();
            let has_tried = writes.peek().is_some();
            if has_tried && writes.all(|kind| kind.before_heal.ok + kind.after_heal.ok == 0) {
                return Some(part.workload.clone());
            }
        }
        None
    }

    fn not_covered(&self, shortfall: &Shortfall) -> Vec<String> {
        let scenario = &self.manifest.scenario;
        let mut limits = fault_effects::skipped_optional_faults(scenario, self.faults);
        limits.extend(fault_effects::expired_triggers(scenario, self.faults));
        if self.manifest.internal.has_partial_episodes {
            limits.push(
                "the parts of targeted tests that did not take place (see episodes.json)".into(),
            );
        }

        let service = self.service();
        if vacuity::count_faults(self.faults).iter().any(|fault| self.had_nothing_to_affect(fault))
        {
            limits.push("faults between nodes, which sent each other no messages".to_owned());
        }
        for kind in self.unserved(FAILURES_NAMED).filter(|kind| kind.failed() < FAILURES_MIN) {
            limits.push(format!("`{}`, which never succeeded", kind.name));
        }

        if self.has_commands() {
            for kind in &self.activity.kinds {
                let has_only_failed = kind.succeeded() == 0 && kind.failed() > 0;
                if has_only_failed && !service.served_again.contains(&kind.name) {
                    let Kind { name, last_error, .. } = kind;
                    limits.push(format!("{name}, which never succeeded ({last_error})"));
                }
            }
            if service.history.is_empty() {
                let limit = "whether the nodes accepted writes (the commands record no history)";
                limits.push(limit.into());
            }
        }

        limits.extend(shortfall.untried.iter().map(|work| format!("{work} after the last heal")));
        limits.extend(service.blind_spots.iter().map(|spot| match spot {
            BlindSpot::SharedLinks | BlindSpot::Unrecorded => {
                "whether the commands reached the nodes".to_owned()
            }
            BlindSpot::UnixSocket => "whether the nodes replied on their Unix sockets".to_owned(),
        }));
        limits
    }
}

/// Whether a success of this kind shows that the system accepts writes.
fn is_write(manifest: &Manifest, kind: &str) -> bool {
    manifest.reads.effect_of_kind(kind) == Effect::Write
}

/// Whether the history of the test commands has writes, none of which succeeded.
fn have_all_writes_failed(manifest: &Manifest) -> bool {
    let (mut ok, mut failed) = (0, 0);
    let kinds = manifest.internal.service.history.iter();
    for (_, periods) in kinds.filter(|(name, _)| is_write(manifest, name)) {
        for outcomes in [periods.before_heal, periods.after_heal] {
            ok += outcomes.ok;
            failed += outcomes.observed + outcomes.failed;
        }
    }
    ok == 0 && failed > 0
}

fn never_succeeded(kind: &Kind) -> String {
    format!("none of {} operations `{}` succeeded: {}", kind.failed(), kind.name, kind.first_error)
}

#[cfg(test)]
mod tests {
    use cluster::manifest::Outcomes;
    use results::FaultOp;

    use super::*;

    fn kind(name: &str, ok: u64, observed: u64, failed: u64) -> Kind {
        let before_heal = Outcomes { ok, observed, failed };
        Kind {
            name: name.into(),
            before_heal,
            first_error: "not-supported".into(),
            ..Kind::default()
        }
    }

    fn judged(kinds: Vec<Kind>, faults: &[FaultEvent], change: fn(&mut Manifest)) -> Tested {
        let activity = &Activity { kinds, ..Activity::default() };
        let mut manifest = cluster::testing::manifest();
        change(&mut manifest);
        let history = Some((Tally { ok: 100, ..Tally::default() }, Extent::Whole));
        judge(&Records { manifest: &manifest, faults, activity, history, are_nodes_silent: false })
    }

    fn is_valid(tested: Tested) -> bool {
        tested.vacuity.unwrap().verdict == CheckVerdict::Valid
    }

    #[test]
    fn a_run_needs_a_successful_write() {
        let read = || kind("read", 100, 0, 0);
        for (kinds, expected) in [
            (vec![read()], true),
            (vec![read(), kind("write", 1, 0, 99), kind("cas", 0, 50, 0)], true),
            (vec![read(), kind("write", 0, 0, 1), kind("cas", 0, 50, 0)], false),
            (vec![read(), kind("write", 9, 0, 0), kind("cas", 0, 0, 20)], false),
        ] {
            assert_eq!(is_valid(judged(kinds, &[], |_| {})), expected);
        }
        let without_cas = vec![kind("write", 9, 0, 0), kind("cas", 0, 0, 20)];
        assert!(is_valid(judged(without_cas, &[], |it| it.untested.push("cas".into()))));
    }

    #[test]
    fn a_run_whose_faults_were_all_skipped_is_vacuous() {
        let skipped = [FaultEvent::new(0, 0, FaultOp::Skip, "partition-one")];
        assert!(!is_valid(judged(Vec::new(), &skipped, |_| {})));
    }

    #[test]
    fn a_system_that_rejects_the_workload_is_not_accused_of_a_lack_of_progress() {
        let stuck = |manifest: &mut Manifest| {
            let unmet = vec!["nothing was served".to_owned()];
            let (waited_ns, limit_ns) = (u64::MAX / 200, 0);
            manifest.recovery = Some(results::manifest::Recovery {
                waited_ns,
                limit_ns,
                unmet,
                probes: 99,
                late_probes: 0,
            });
            manifest.model.name = "queue".into();
        };
        let symptoms = |failed| {
            judged(vec![kind("enqueue", 0, 0, failed)], &[], stuck).liveness.symptoms.len()
        };
        assert_eq!([19, 20].map(symptoms), [1, 0]);
    }

    /// The log of a kill that took effect.
    fn kill() -> Vec<FaultEvent> {
        let evidence = serde_json::json!({ "node": "n1", "exit": "signal 9" });
        let effect = FaultEvent::new(0, 0, FaultOp::Evidence, "kill-one");
        vec![FaultEvent::new(0, 0, FaultOp::Inject, "kill-one"), FaultEvent { evidence, ..effect }]
    }

    fn vacuity(manifest: &Manifest, faults: &[FaultEvent], are_nodes_silent: bool) -> Check {
        let tally = Tally { ok: 100, ok_invoked_after_first_effect: 100, ..Tally::default() };
        let activity = &Activity::default();
        Records { manifest, faults, activity, history: None, are_nodes_silent }.vacuity(&tally)
    }

    #[test]
    fn one_effective_fault_does_not_excuse_the_skip_of_a_users_fault() {
        let (id, mut faults) = (results::script::SCRIPT_IDS, kill());
        faults.push(FaultEvent::new(id.into(), 0, FaultOp::Skip, "pause-one"));

        for (id, random, expected) in [
            (None, "none", CheckVerdict::Unknown),
            (Some(id), "none", CheckVerdict::Valid),
            (None, "kill", CheckVerdict::Valid),
        ] {
            let mut manifest = cluster::testing::manifest();
            manifest.scenario.faults = vec![random.to_owned()];
            let script = serde_json::json!({ "kind": "pause-one", "id": id });
            manifest.scenario.fault = vec![serde_json::from_value(script).unwrap()];
            assert_eq!(vacuity(&manifest, &faults, false).verdict, expected);
        }
    }

    #[test]
    fn silence_between_nodes_excuses_only_an_idle_fault_on_their_messages() {
        for (fault, are_nodes_silent, expected) in [
            ("partition-one", true, CheckVerdict::Valid),
            ("partition-one", false, CheckVerdict::Unknown),
            ("pause-one", true, CheckVerdict::Unknown),
        ] {
            let mut faults = kill();
            faults.push(FaultEvent::new(1, 0, FaultOp::Inject, fault));
            let check = vacuity(&cluster::testing::manifest(), &faults, are_nodes_silent);
            assert_eq!(check.verdict, expected, "{fault}: {}", check.reason);
        }
    }

    #[test]
    fn a_run_without_its_final_command_is_vacuous() {
        let mut manifest = cluster::testing::manifest();
        manifest.internal.commands.get_or_insert_default().left_out = Some("finally_a".into());
        let check = vacuity(&manifest, &[], false);
        assert!(check.reason.starts_with("finally_a did not run"), "{}", check.reason);
    }
}

//! The rule that decides whether a run tested anything. It is the same for every kind of client.
//!
//! A run is valid only if a fault took effect, the nodes served under the faults, a write
//! succeeded, and the system served again after the last heal. The first three are the check
//! `vacuity`, and the last is `liveness`.
//!
//! A run without [`Service`] predates parts of the rule, and is judged without them.

use std::collections::BTreeSet;

use cluster::manifest::{BlindSpot, Manifest, REJECTIONS, Service, may_write};
use cluster::words::plural;
use results::fault_group::Group;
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
    let is_rejected =
        |kind: &&Kind| REJECTIONS.iter().any(|error| kind.first_error.ends_with(error));
    if let Some(kind) = records.unserved(FAILURES_MIN).find(is_rejected)
        && liveness.symptoms.iter().any(|it| it.is_proven)
    {
        let reason = format!("the system does not support the workload: {}", never_succeeded(kind));
        liveness = Check::new(liveness::LIVENESS, CheckVerdict::Unknown, reason).into();
    }
    let vacuity = records.history.map(|(tally, extent)| match extent {
        Extent::Whole => records.vacuity(&tally),
        Extent::UpTo { line } => {
            let reason = format!("the history was read only up to line {line}: the budget ended");
            Check::new("vacuity", CheckVerdict::Unknown, reason)
        }
    });
    Tested { vacuity, liveness, not_covered: records.not_covered(&shortfall) }
}

/// The fault groups that were injected without effect, if they are the only reason why the run is
/// vacuous. A soak may exempt such a run from `--max-undecided`.
fn ineffective_groups(counts: &Counts, min_ok: u64) -> Option<BTreeSet<&str>> {
    let groups_with = |count: fn(&FaultCount) -> u64| {
        let faults = counts.faults.iter().filter(|it| count(it) > 0);
        BTreeSet::from_iter(faults.map(|it| vacuity::kind_of(&it.fault)))
    };
    let groups = &groups_with(|it| it.injected) - &groups_with(|it| it.effective);
    // Each of these groups contributes one reason.
    (!groups.is_empty() && vacuity::vacuous(counts, min_ok).len() == groups.len()).then_some(groups)
}

/// A reason why a run is vacuous, and its remedy.
type Gap = (String, Option<&'static str>);

impl Records<'_> {
    fn service(&self) -> Option<&Service> {
        self.manifest.internal.service.as_ref()
    }

    fn vacuity(&self, tally: &Tally) -> Check {
        let mut faults = fault_effects::required(&self.manifest.scenario, self.faults);
        faults.retain(|it| !self.had_nothing_to_affect(it));
        let (ok, ok_invoked_after_first_effect) = (tally.ok, tally.ok_invoked_after_first_effect);
        let counts = Counts { ok, ok_invoked_after_first_effect, faults };
        let mut check = vacuity::check(&counts, self.manifest.scenario.min_ok);
        if let Some(gap) = self.idle_commands() {
            let mut to_do = "Commands must use the nodes, which WHITEWATER_NODES lists.".to_owned();
            if !self.faults.is_empty() {
                to_do += " Some must succeed after the first fault: try --faults none, then a longer \
                          --fault-interval.";
            }
            if self.manifest.scenario.mode != Mode::Lockstep {
                to_do += " Only --mode lockstep sees UDP, and connections to a Unix socket.";
            }
            return Check::new(&check.name, CheckVerdict::Unknown, gap).with_advice(&to_do);
        }
        let mut gaps = self.unwritten();
        gaps.extend(self.missing_faults(check.verdict == CheckVerdict::Valid));
        // If no operation succeeded after the first fault took effect, `vacuity::check` has already
        // reported it, so do not add a second reason.
        let starved = under_faults::starved(self.manifest, self.faults, tally.ok_under_faults);
        gaps.extend(starved.filter(|_| ok_invoked_after_first_effect > 0).map(|why| {
            let to_do = "Give the system time to recover between faults: raise --fault-interval, \
                         lower --fault-duration, or select fewer --faults.";
            (why, Some(to_do))
        }));
        if let Some(to_do) = gaps.iter().find_map(|gap| gap.1) {
            check = check.with_advice(to_do);
        }
        if !gaps.is_empty() {
            let reasons = gaps.into_iter().map(|gap| gap.0).chain([check.reason]);
            check.reason = Vec::from_iter(reasons.filter(|it| !it.is_empty())).join("; ");
            check.verdict = CheckVerdict::Unknown;
        } else if let Some(groups) = ineffective_groups(&counts, self.manifest.scenario.min_ok) {
            check.evidence["ineffective_groups"] = serde_json::json!(groups);
        }
        check
    }

    /// Whether this is a peer-message fault in a cluster whose nodes exchange no messages.
    fn had_nothing_to_affect(&self, fault: &FaultCount) -> bool {
        self.are_nodes_silent
            && fault.injected > 0
            && Group::of_fault(&fault.fault).is_some_and(Group::acts_on_peer_messages)
    }

    /// The reasons why the run is vacuous for lack of faults. `is_unreported` is true if
    /// `vacuity::check` has not already found the run vacuous.
    fn missing_faults(&self, is_unreported: bool) -> Vec<Gap> {
        let refused = fault_effects::refused_faults(&self.manifest.scenario.faults, self.faults);
        let triggers = self.manifest.unsupported_triggers.iter().filter(|it| !refused.contains(it));
        let trigger_to_do = "Give the trigger what it needs, or remove what waits for it. Triggers are \
                             armed after the start; `whitewater list sites` finds the names of sites.";
        let fault_to_do = "Give the fault what it needs, or remove it from --faults.";
        let mut gaps = Vec::from_iter(refused.iter().map(|it| (it.clone(), Some(fault_to_do))));
        gaps.extend(triggers.map(|it| (it.clone(), Some(trigger_to_do))));
        let counts = vacuity::count_faults(self.faults);
        let has_none = !counts.is_empty()
            && counts.iter().all(|it| it.effective == 0 && !self.had_nothing_to_affect(it));
        if has_none
            && !self.manifest.quirks().no_service_evidence
            && is_unreported
            && gaps.is_empty()
        {
            let why =
                fault_effects::all_skipped(self.faults).unwrap_or("no fault took effect".into());
            gaps.push((why, Some("Select faults that this cluster admits, or --faults none.")));
        }
        gaps
    }

    /// The reason why the run is vacuous, if the nodes served no test command under faults.
    fn idle_commands(&self) -> Option<String> {
        let results = self.manifest.internal.commands.as_ref()?;
        self.manifest.times.healed_at?;
        let first_fault = under_faults::first_injection_ns(self.faults.iter()).unwrap_or(0);
        let has_worked = results.worked_until > first_fault;
        match results.failures.last() {
            _ if has_worked && self.manifest.internal.nodes_replied != Some(false) => None,
            _ if results.worked == 0 && results.idle > 0 => Some(format!(
                "{} exited with 0, but no node sent data to them, other than HTTP 5xx responses",
                plural(results.idle, "command")
            )),
            Some(failure) if !has_worked => {
                Some(format!("no command succeeded under faults: {}", commands::describe(failure)))
            }
            _ => Some("no node sent data to a command under faults".to_owned()),
        }
    }

    /// The kinds of operation that failed at least this often, and never succeeded.
    fn unserved(&self, failures_min: u64) -> impl Iterator<Item = &Kind> {
        let (manifest, parts) = (self.manifest, parts::of(self.manifest));
        self.activity.kinds.iter().filter(move |kind| {
            let is_exempt = match manifest.quirks().no_service_evidence {
                false => {
                    manifest.internal.commands.is_some() || manifest.untested.contains(&kind.name)
                }
                true => {
                    manifest.internal.commands.is_some() || parts[kind.part].model == "cas-register"
                }
            };
            kind.succeeded() == 0 && kind.failed() >= failures_min && !is_exempt
        })
    }

    /// The reasons why the run is vacuous because no write succeeded, or because a frequent kind of
    /// operation never succeeded.
    fn unwritten(&self) -> Vec<Gap> {
        let mut gaps = Vec::from_iter(self.unserved(FAILURES_MIN).map(never_succeeded));
        let is_judged = !self.manifest.quirks().no_service_evidence
            && self.manifest.internal.commands.is_none();
        for (at, part) in parts::of(self.manifest).iter().enumerate() {
            let kinds = self.activity.kinds.iter();
            let mut writes = kinds.filter(|it| it.part == at && may_write(&it.name)).peekable();
            let has_failed = writes.peek().is_some()
                && writes.all(|it| it.before_heal.ok + it.after_heal.ok == 0);
            if has_failed && is_judged && gaps.is_empty() {
                gaps.push(format!("no write of the workload {} succeeded", part.workload));
            }
        }
        let kinds = self.service().into_iter().flat_map(|it| &it.history);
        let writes = kinds.filter(|(name, _)| may_write(name));
        let writes = Vec::from_iter(writes.flat_map(|(_, it)| [it.before_heal, it.after_heal]));
        if writes.iter().all(|it| it.ok == 0) && writes.iter().any(|it| it.observed + it.failed > 0)
        {
            gaps.push("no write in the commands' history succeeded".to_owned());
        }
        let always_failed = self.activity.kinds.iter().filter(|kind| {
            self.service().is_some_and(|it| it.always_failed.contains(&kind.name))
                && kind.failed() >= FAILURES_NAMED
        });
        gaps.extend(always_failed.map(|it| {
            format!("all {} invocations of {} failed ({})", it.failed(), it.name, it.last_error)
        }));
        let to_do =
            "The history has the error of each operation, and `whitewater logs` the nodes' output.";
        gaps.into_iter().map(|why| (why, Some(to_do))).collect()
    }

    fn not_covered(&self, shortfall: &Shortfall) -> Vec<String> {
        let (scenario, has_commands) =
            (&self.manifest.scenario, self.manifest.internal.commands.is_some());
        let mut limits = fault_effects::skipped_faults(scenario, self.faults);
        if self.manifest.internal.has_partial_episodes {
            limits.push("the parts of episodes that did not take place (see episodes.json)".into());
        }

        let Some(service) = self.service() else {
            limits.extend(
                fault_effects::all_skipped(self.faults).filter(|_| scenario.fault.is_empty()),
            );
            let is_unobserved = has_commands && self.manifest.internal.nodes_replied.is_none();
            limits.extend(is_unobserved.then(|| "whether the commands reached the nodes".into()));
            return limits;
        };

        if vacuity::count_faults(self.faults).iter().any(|it| self.had_nothing_to_affect(it)) {
            limits.push("faults between nodes, which sent each other no messages".to_owned());
        }

        let never = |kind: &Kind| format!("`{}`, which never succeeded", kind.name);
        limits.extend(
            self.unserved(FAILURES_NAMED).filter(|it| it.failed() < FAILURES_MIN).map(never),
        );
        let idle = self.activity.kinds.iter().filter(|kind| {
            has_commands
                && kind.succeeded() == 0
                && kind.failed() > 0
                && !service.served_again.contains(&kind.name)
        });
        limits.extend(
            idle.map(|it| format!("{}, which never succeeded ({})", it.name, it.last_error)),
        );

        if has_commands && service.history.is_empty() {
            limits
                .push("whether the nodes accepted writes (the commands record no history)".into());
        }
        limits.extend(shortfall.untried.iter().map(|it| format!("{it} after the last heal")));
        limits.extend(service.blind_spots.iter().map(|it| match it {
            BlindSpot::SharedLinks => "whether the commands reached the nodes".to_owned(),
            BlindSpot::UnixSocket => "whether the nodes replied on their Unix sockets".to_owned(),
        }));
        limits
    }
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

    /// Judges a run twice: as an old run without `Service`, and as a current run.
    fn judged(kinds: Vec<Kind>, faults: &[FaultEvent], change: fn(&mut Manifest)) -> [Tested; 2] {
        let activity = &Activity { kinds, ..Activity::default() };
        [None, Some(Service::default())].map(|service| {
            let mut manifest = cluster::testing::manifest();
            (manifest.internal.service, manifest.model.name) = (service, "cas-register".into());
            change(&mut manifest);
            let history = Some((Tally { ok: 100, ..Tally::default() }, Extent::Whole));
            judge(&Records {
                manifest: &manifest,
                faults,
                activity,
                history,
                are_nodes_silent: false,
            })
        })
    }

    fn are_valid(all: [Tested; 2]) -> [bool; 2] {
        all.map(|it| it.vacuity.unwrap().verdict == CheckVerdict::Valid)
    }

    #[test]
    fn a_new_run_needs_a_successful_write_and_an_old_one_keeps_its_verdict() {
        let read = || kind("read", 100, 0, 0);
        for (kinds, expected) in [
            (vec![read()], [true, true]),
            (vec![read(), kind("write", 1, 0, 99), kind("cas", 0, 50, 0)], [true, true]),
            (vec![read(), kind("write", 0, 0, 1), kind("cas", 0, 50, 0)], [true, false]),
            (vec![read(), kind("write", 9, 0, 0), kind("cas", 0, 0, 20)], [true, false]),
        ] {
            assert_eq!(are_valid(judged(kinds, &[], |_| {})), expected);
        }
        let without_cas = vec![kind("write", 9, 0, 0), kind("cas", 0, 0, 20)];
        assert_eq!(
            are_valid(judged(without_cas, &[], |it| it.untested.push("cas".into()))),
            [true; 2]
        );
    }

    #[test]
    fn a_new_run_whose_faults_were_all_skipped_is_vacuous() {
        let skipped = [FaultEvent::new(0, 0, FaultOp::Skip, "partition-one")];
        assert_eq!(are_valid(judged(Vec::new(), &skipped, |_| {})), [true, false]);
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
        let verdicts = |failed| {
            judged(vec![kind("enqueue", 0, 0, failed)], &[], stuck)
                .map(|it| it.liveness.symptoms.len())
        };
        assert_eq!([19, 20].map(verdicts), [[1; 2], [0; 2]]);
    }
}

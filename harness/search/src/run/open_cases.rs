//! Says which cases of the Raft suite a search may take, and why it leaves out the others.
//!
//! A case replaces the random faults, and some settings. It must not override what the user gave in
//! a flag or a scenario. The `[defaults]` of a system file are no such demand.

use std::collections::BTreeMap;

use checker::families::{Failures, raft};
use cluster::nemesis::{self, FaultKind};
use cluster::system::Backend;
use results::Settings;
use results::scenario::CaseRun;
use results::scenario::heuristics::{Drawn, Heuristic, Open};

use super::case::ATTEMPTS;
use super::profile::{fixes_size, is_scripted};
use super::suite::RUNS_PER_CASE;
use super::{Prepared, UsageError};
use crate::suite::cases::{CASES, Case, Need};

/// A larger cluster is cheap only in protocol lockstep.
const NODES_MAX: u32 = 5;

/// The cases of a search, by their ids.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OpenCases {
    /// Those that its runs may vary.
    pub varied: Vec<String>,
    /// For a Raft: those that it also runs as the suite does.
    pub judged: Vec<String>,
    /// For a Raft: why each of the others is not among those.
    pub left_out: BTreeMap<String, String>,
}

impl Prepared {
    /// `given` has the keys that the user set. `obstacle` is the caller's own reason to take no case.
    pub fn open_cases(&self, given: &[&str], obstacle: Option<&str>) -> OpenCases {
        let is_raft = *self.built.system.family() == raft::FAMILY;
        let any = obstacle.map_or_else(|| self.may_take_any(given), |it| Err(it.to_owned()));

        let mut open = OpenCases::default();
        for case in CASES {
            let varied = any.clone().and_then(|()| self.may_vary(case, given));
            open.varied.extend(varied.is_ok().then(|| case.id.to_owned()));
            match is_raft.then(|| varied.and_then(|()| self.may_judge(case, given))) {
                None => {}
                Some(Ok(())) => open.judged.push(case.id.to_owned()),
                Some(Err(why)) => _ = open.left_out.insert(case.id.to_owned(), why),
            }
        }
        open
    }

    fn may_take_any(&self, given: &[&str]) -> Result<(), String> {
        let scenario = &self.scenario;
        let relies_on_schedule = is_scripted(scenario)
            || self.promises_quiet_times()
            || scenario.min_ok_fraction.is_some();
        let has_followers = self.members(scenario.nodes).len() > 2
            && self.built.system.family().failures != Failures::Byzantine;

        require(self.heuristics.has(Heuristic::Cases), "the heuristic `situations` is off")?;
        require(!relies_on_schedule, "the scenario prescribes its faults or its availability")?;
        require(nemesis::are_all(&scenario.faults), "`faults` is not `all`")?;
        require(
            !Open::fixed_by(given).has(Drawn::Pace),
            "`fault_interval` or `fault_duration` is set",
        )?;
        require(has_followers, "needs a cluster of at least three nodes")?;
        require(self.knows_leader(), "needs state lines, the trace event `leader`, or `status`")
    }

    fn may_vary(&self, case: &Case, given: &[&str]) -> Result<(), String> {
        let changed: &[&str] = if case.is_staged() {
            &["clients", "keys", "rate", "op_timeout", "time_limit", "min_ok"]
        } else if case.needs.contains(&Need::HighRate) {
            &["rate", "time_limit", "min_ok"]
        } else if case.needs.contains(&Need::LargeValues) {
            &["keys", "rate", "min_ok"]
        } else {
            &[]
        };
        require_unset(changed, given)?;
        case.nodes().map_or(Ok(()), |count| self.may_have_nodes(count, given))?;

        self.unmet_need(case).map_or(Ok(()), |need| Err(format!("needs {need}")))?;
        // Stages pause all but a few nodes.
        let needs_majority = case.is_staged() && self.built.system.model.needs_majority;
        require(!needs_majority, "`model.needs_majority` forbids its pauses")?;
        (0..ATTEMPTS).try_for_each(|seed| self.admits(Ok(self.variation(case, seed))))
    }

    fn may_judge(&self, case: &Case, given: &[&str]) -> Result<(), String> {
        require_unset(&["clients", "rate", "op_timeout", "time_limit", "min_ok"], given)?;
        require_unset(if case.is_staged() { &[] } else { &["availability"] }, given)?;
        if let Some(need) = case.needs.iter().find_map(|need| self.lacks(*need)) {
            return Err(format!("needs {need}"));
        }
        (0..RUNS_PER_CASE).try_for_each(|attempt| {
            let run = CaseRun { id: case.id.to_owned(), attempt: Some(attempt), group: None };
            self.admits(self.attempt(&run, attempt, 0))
        })
    }

    fn may_have_nodes(&self, count: u32, given: &[&str]) -> Result<(), String> {
        let system = &self.built.system;
        if count == self.scenario.nodes {
            return Ok(());
        }

        let is_replicated = system.roles.is_empty()
            && (system.client.is_none() || *system.family() == raft::FAMILY);
        let is_listed =
            system.sizes.is_empty() || system.sizes.contains(&count) || self.is_built_in();
        let is_affordable = count <= NODES_MAX || self.backend() == Backend::ProtocolLockstep;

        let needs = |why: &str| format!("needs {count} nodes, {why}");
        require(
            !fixes_size(given),
            &needs("but a flag or the scenario fixes `nodes` or `workload`"),
        )?;
        require(is_replicated, &needs("without roles"))?;
        require(is_listed, &needs("which `sizes` does not list"))?;
        require(is_affordable, &needs("which only `conform --raft` starts in this mode"))
    }

    /// Whether a script has only faults that a random run may draw.
    fn admits(&self, script: Result<Settings, UsageError>) -> Result<(), String> {
        let run = script.and_then(|it| self.for_scenario(it)).map_err(|UsageError(why)| why)?;
        let is_drawn = |kind: &&FaultKind| self.draws(|name| name == kind.name);
        if let Some(kind) = run.faults.script.iter().map(|it| it.1).find(|it| !is_drawn(it)) {
            return Err(format!("needs the fault `{}`", kind.name));
        }
        if let Some(promise) = run.outside_model().first() {
            return Err(format!("needs `{promise}`"));
        }
        run.unsupported_triggers().pop().map_or(Ok(()), Err)
    }
}

fn require(holds: bool, otherwise: &str) -> Result<(), String> {
    holds.ok_or_else(|| otherwise.to_owned())
}

fn require_unset(keys: &[&str], given: &[&str]) -> Result<(), String> {
    let set = keys.iter().find(|key| given.contains(key));
    set.map_or(Ok(()), |key| Err(format!("`{key}` is set")))
}

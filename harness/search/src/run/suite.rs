//! A case as the Raft suite runs it: its script, its options, and what its records show.
//!
//! `conform --raft` and the searches share this, so a case has the same verdict in each.

use cluster::manifest::{CaseOutcome, CaseResult};
use cluster::system::Backend;
use cluster::system::options::{Draws, Values};
use results::scenario::CaseRun;
use results::{RunDir, Settings};

use super::{Prepared, UsageError};
use crate::suite::cases::{self, Case, Need, Steering};
use crate::suite::load::Load;
use crate::suite::reached::{self, Situation};
use crate::suite::record::Record;
use crate::suite::script::{ALL, Script};

/// The runs that a search gives each case: both of its scripts with the default options, and both
/// with other options.
pub const RUNS_PER_CASE: u64 = 4;
const RUNS_WITH_DEFAULTS: u64 = 2;

impl Prepared {
    /// The case that the key `case` names.
    ///
    /// # Errors
    /// It is unknown, or the system cannot take it.
    pub(super) fn case(&self) -> Result<Option<&'static Case>, UsageError> {
        let Some(CaseRun { id, attempt, .. }) = &self.scenario.case else { return Ok(None) };
        let case = cases::named(id).map_err(|why| UsageError(format!("`case`: {why}")))?;

        let rest = Settings { case: None, ..self.scenario.clone() };
        match attempt.and_then(|_| self.unmet_need(case)) {
            Some(need) => Err(UsageError(format!("case {id} needs {need}"))),
            None if attempt.is_some() && super::is_scripted(&rest) => {
                Err(UsageError("`case.attempt` cannot be combined with another script".to_owned()))
            }
            None => Ok(Some(case)),
        }
    }

    /// The scenario of a search's run of a case.
    pub(super) fn attempt(
        &self,
        run: &CaseRun,
        attempt: u64,
        seed: u64,
    ) -> Result<Settings, UsageError> {
        let case = cases::named(&run.id).map_err(UsageError)?;
        let others = || self.built.options.varied(&self.fixed_options(), seed, case.id, 0);
        let varied = (attempt >= RUNS_WITH_DEFAULTS).then(others);
        self.script_of(case, attempt, run.group.clone(), &varied.unwrap_or_default())
    }

    /// The scenario of a case. Options have the values that the user or the case needs, else those
    /// of `varied`, else their defaults.
    ///
    /// # Errors
    /// The system does not admit the case's settings.
    pub fn script_of(
        &self,
        case: &Case,
        attempt: u64,
        group: Option<String>,
        varied: &Values,
    ) -> Result<Settings, UsageError> {
        let base = Settings {
            case: Some(CaseRun { id: case.id.to_owned(), attempt: None, group: group.clone() }),
            nodes: case.nodes().unwrap_or(self.scenario.nodes),
            faults: Vec::new(),
            heuristics: None,
            min_ok: 1,
            ..self.scenario.clone()
        };
        let (nodes, is_second) = (self.members(base.nodes), attempt % 2 == 1);

        match case.steering {
            Steering::Stages(steer) => {
                let mut script = Script::new(nodes, self.script_terms(), attempt).of_group(group);
                steer(&mut script, is_second);
                Ok(self.with_options(self.staged(case, script, base), varied))
            }
            Steering::Load(steer) => {
                let base = Load::demanding(self.with_options(base, varied));
                let terms = self.for_scenario(base.clone())?.availability(0);
                let terms = terms.expect("the scenario has `availability`");

                let mut load = Load::of_suite(base, nodes, self.election_timeout(), terms);
                steer(&mut load, is_second);
                Ok(load.finish())
            }
        }
    }

    fn with_options(&self, run: Settings, varied: &Values) -> Settings {
        let mut given = varied.clone();
        given.extend(self.fixed_options());
        given.extend(run.options.clone());
        Settings { options: self.built.options.settle(&given, 0, Draws::Nothing), ..run }
    }

    /// How many other seeds may show that a case stalls again, or reaches its situation after all.
    pub fn repetitions(&self, case: &Case) -> u64 {
        match (case.is_staged(), self.backend()) {
            // Such a run is long, and its one fault rarely misses.
            (false, _) => 2,
            (true, Backend::ProtocolLockstep) => 12,
            (true, _) => 6,
        }
    }

    /// What the records of one run of a case show. Only a run that `is_complete` can fail it.
    pub(super) fn read_case(&self, case: &Case, run: &RunDir, is_complete: bool) -> CaseResult {
        let result =
            |outcome, evidence: String| CaseResult { outcome, evidence, cause: case.id.into() };
        let nodes = self.members(self.scenario.nodes);
        if nodes.len() < case.nodes().unwrap_or(3) as usize {
            return result(CaseOutcome::Missed, "the cluster is too small for the case".to_owned());
        }

        let group = self.scenario.case.as_ref().and_then(|it| it.group.as_ref());
        let record = match Record::read(run, &nodes, group, &self.built.system.promises) {
            Ok(record) => record,
            Err(error) => return result(CaseOutcome::Missed, error.to_string()),
        };
        // A system may place a fixed number of replicas on a large cluster, or on several groups.
        let may_place = nodes.len() > ALL.len() || record.group.is_some();
        if let Some(node) = record.node_without_replica().filter(|_| may_place) {
            return result(CaseOutcome::LacksReplica, format!("needs a replica on {node}"));
        }
        for need in case.needs {
            if let Need::Event(name) = need
                && record.events.iter().all(|it| it.kind.name() != *name)
            {
                return result(CaseOutcome::Missed, format!("no node traced the event `{name}`"));
            }
        }

        let shown = match (
            (case.reached)(&record),
            reached::stall(&record, self.script_terms().patience),
        ) {
            (Ok(Situation { evidence, outcome: outcome @ CaseOutcome::Violated }), _)
            | (Ok(Situation { evidence, outcome }), None) => result(outcome, evidence),
            (_, Some(stall)) => CaseResult {
                cause: format!("stall in {}", case.id),
                ..result(CaseOutcome::Stalled, stall)
            },
            (Err(why), None) => result(CaseOutcome::Missed, why.to_owned()),
        };
        match shown.outcome {
            CaseOutcome::Violated | CaseOutcome::Stalled if !is_complete => {
                result(CaseOutcome::Missed, "the run did not complete".to_owned())
            }
            _ => shown,
        }
    }
}

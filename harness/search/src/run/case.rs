//! Fits the cases of [`crate::suite`] to a system: says what each needs, and turns
//! the key `situation` into the random variation of one seed.

use std::time::Duration;

use checker::families::raft;
use cluster::nemesis;
use cluster::system::model;
use cluster::system::options::{Draws, Values};
use protocol::NodeId;
use protocol::describe::NodeOption;
use results::scenario::heuristics::{Drawn, Heuristic};
use results::script::ScriptedFault;
use results::{Settings, Span};
use serde_json::json;
use workloads::Keys;
use workloads::random::Stream;

use super::profile::{self, is_scripted};
use super::{Prepared, UsageError, faults};
use crate::suite::cases::{self, Case, Need, Steering};
use crate::suite::load::Load;
use crate::suite::script::{Script, Terms};

const SNAPSHOT_ENTRIES: &str = "snapshot_entries";
/// Options that delay compaction.
const RETENTION: [&str; 4] = ["snapshot_keep", "snapshot_growth", "trailing_logs", "kept_entries"];

/// The scripts distinguish their attempts by the remainders of 2, 3 and 4.
pub(super) const ATTEMPTS: u64 = 12;
/// The share of variations with a kill at a crash point, and the file operations before it.
const CRASH_SHARE: f64 = 0.3;
const CRASH_AFTER: std::ops::Range<u64> = 0..4;
/// The id of that kill, which follows those of the scripts.
const CRASH_ID: u32 = 30_000;
/// How long a stage waits for progress, in election timeouts. Only a deterministic run of the suite
/// can blame a system for the lack of it, and waits longer.
const PATIENCE: u32 = 10;
const LONG_PATIENCE: u32 = 30;

impl Prepared {
    /// The properties that the staged scripts adapt to.
    pub fn script_terms(&self) -> Terms {
        let patience = match self.backend().is_deterministic() {
            true => (self.election_timeout() * LONG_PATIENCE).max(self.recovery_limit()),
            false => self.election_timeout() * PATIENCE,
        };
        Terms {
            timing: self.nominal_timing(),
            is_durable: self.built.system.model.durable,
            may_repeat: self.tolerates_group("replay"),
            patience,
        }
    }

    /// The maximum election timeout that scripts assume.
    pub fn election_timeout(&self) -> Duration {
        Duration::from_millis(self.nominal_timing().election_timeout_ms_max)
    }

    fn tolerates_group(&self, group: &str) -> bool {
        let faults = vec![group.to_owned()];
        let scenario = Settings { faults, ..self.scenario.clone() };
        faults::choose(&scenario, &self.built.system, self.built.describe.as_ref()).is_ok()
    }

    /// What the system would have to declare to meet a need, if it does not.
    pub fn lacks(&self, need: Need) -> Option<String> {
        let system = &self.built.system;
        let tolerated = |nodes| model::tolerated(&system.model, nodes);
        let offers = |feature| self.offers(feature) || self.client_offers(feature);

        let (has, what) = match need {
            Need::Event(ev) => (self.declares_event(ev), format!("the trace event `{ev}`")),
            Need::Durability => (system.model.durable, "`model.durable`".to_owned()),
            Need::Membership => (self.offers("membership"), "the feature `membership`".to_owned()),
            // Only `status` tells the harness where to send the request.
            Need::Transfer => (
                offers("transfer") && offers("status"),
                "the features `transfer` and `status`".to_owned(),
            ),
            Need::Tolerance => {
                (tolerated(self.scenario.nodes) > 0, "`model.tolerates` above 0".to_owned())
            }
            Need::Nodes(count) => (
                system.roles.is_empty() && tolerated(count) >= count / 2,
                format!("one group without roles that tolerates {} failures", count / 2),
            ),
            Need::Fault(name) => {
                let (kind, describe) = (nemesis::by_name(name)?, self.built.describe.as_ref());
                let is_supported = faults::check_fault(kind, &self.scenario, system, describe);
                match kind.needs.filter(|_| is_supported.is_err()) {
                    Some(need) => (false, need.name().to_owned()),
                    None => (
                        faults::is_listed(kind, system, describe),
                        format!("`{name}` in the system file's `promises.faults`"),
                    ),
                }
            }
            Need::Reordering => {
                (self.tolerates_group("reorder"), "the fault `reorder-all`".to_owned())
            }
            Need::Snapshots(_) => {
                (self.has_snapshots(), format!("the option `{SNAPSHOT_ENTRIES}`"))
            }
            Need::LargeValues => (
                self.takes_scripted_writes() && system.client.is_none() && !system.maelstrom,
                "nodes that take any JSON as a key or value".to_owned(),
            ),
            Need::Pauses => (
                system.promises.tolerates_pauses(&self.fixed_options()),
                "`promises.pauses`, with these options".to_owned(),
            ),
            Need::Compaction(_) | Need::EarlyStart | Need::HighRate => return None,
        };
        (!has).then_some(what)
    }

    pub(super) fn declares_event(&self, ev: &str) -> bool {
        let system = &self.built.system;
        let is_listed =
            system.trace_events.is_empty() || system.trace_events.iter().any(|it| it == ev);
        self.scenario.trace && (self.offers("trace") && is_listed || system.observer.has_event(ev))
    }

    /// Whether the harness learns which node leads, and need not presume it.
    pub(crate) fn knows_leader(&self) -> bool {
        self.offers("status") || self.client_offers("status") || self.only_traces_name_leaders()
    }

    /// Whether a trigger can wait for an election.
    pub(crate) fn reports_elections(&self) -> bool {
        self.declares_event("leader")
    }

    fn has_snapshots(&self) -> bool {
        self.built.options.iter().any(|(name, _)| name == SNAPSHOT_ENTRIES)
    }

    fn takes_scripted_writes(&self) -> bool {
        ["register", "read-write"].contains(&&*self.scenario.workload)
            && self.built.system.keys() == Keys::Text
    }

    /// The scenario of a case's script, with the heuristics and options that the case needs.
    pub fn staged(&self, case: &Case, script: Script, base: Settings) -> Settings {
        let mut run = script.finish(base);
        if case.needs.contains(&Need::EarlyStart) {
            run.suggest([Heuristic::EarlyStart]);
        }

        let interval = case.snapshot_interval();
        if let Some(entries) = interval.filter(|_| self.has_snapshots()) {
            run.options.entry(SNAPSHOT_ENTRIES.to_owned()).or_insert(json!(entries));
            for (name, option) in self.built.options.iter() {
                if RETENTION.contains(&name.as_str()) {
                    let least = least_drawn(option).unwrap_or(1);
                    run.options.entry(name.clone()).or_insert(json!(least));
                }
            }
        }
        run
    }

    /// The options that no case may vary: the user's, and those without which the system does
    /// not tolerate pauses.
    pub fn fixed_options(&self) -> Values {
        let mut fixed = self.built.system.promises.options_for_pauses();
        fixed.extend(self.scenario.options.clone());
        fixed
    }

    /// What a variation of the case lacks. Only a staged one needs events, since nobody confirms
    /// that it was reached.
    pub(super) fn unmet_need(&self, case: &Case) -> Option<String> {
        let is_raft = *self.built.system.family() == raft::FAMILY;
        if case.is_staged() && !(is_raft && self.takes_scripted_writes()) {
            return Some("a Raft with the workload `register`, and text as keys".to_owned());
        }

        let members = self.members(case.nodes().unwrap_or(self.scenario.nodes)).len();
        let needed = case.nodes().unwrap_or(3) as usize;
        if members < needed {
            return Some(format!("{needed} nodes that faults may hit"));
        }

        let matters = |need: &&Need| case.is_staged() || !matches!(need, Need::Event(_));
        case.needs.iter().filter(matters).find_map(|need| self.lacks(*need))
    }

    /// The nodes of a cluster of this size that faults may hit.
    pub(super) fn members(&self, count: u32) -> Vec<NodeId> {
        let mut nodes = self.built.system.nodes(count);
        nodes.truncate(nodes.len() - self.built.system.spared(&nodes));
        nodes
    }

    /// The case that the key `situation` names.
    ///
    /// # Errors
    /// It is unknown, the scenario has another script, or the system cannot take it.
    pub(super) fn varied_case(&self) -> Result<Option<&'static Case>, UsageError> {
        let Some(id) = &self.scenario.situation else { return Ok(None) };
        let case = cases::named(id).map_err(|why| UsageError(format!("`situation`: {why}")))?;

        let rest = Settings { situation: None, ..self.scenario.clone() };
        if is_scripted(&rest) || self.promises_quiet_times() {
            let why = "cannot be combined with another script, an upgrade or `availability`";
            return Err(UsageError(format!("`situation` {why}")));
        }
        match self.unmet_need(case) {
            Some(need) => Err(UsageError(format!("situation {id} needs {need}"))),
            None => Ok(Some(case)),
        }
    }

    /// The variation of a case that this seed draws.
    pub(super) fn variation(&self, case: &Case, seed: u64) -> Settings {
        let mut base = Settings {
            situation: None,
            nodes: case.nodes().unwrap_or(self.scenario.nodes),
            options: self.fixed_options(),
            ..self.scenario.clone()
        };
        if base.take_open().has(Drawn::LongRecovery) {
            profile::allow_state_transfer(&mut base);
        }

        // Unlike the suite, a search keeps to the values that the system file lists.
        let compacts = |name: &str| name == SNAPSHOT_ENTRIES || RETENTION.contains(&name);
        for (name, option) in self.built.options.iter() {
            if case.snapshot_interval().is_some() && compacts(name) {
                let least = least_drawn(option).map_or(option.default.clone(), |it| json!(it));
                base.options.entry(name.clone()).or_insert(least);
            }
        }

        let nodes = self.members(base.nodes);
        let attempt = Stream::new(seed, "attempt").at(0).below(ATTEMPTS);
        let is_second = attempt % 2 == 1;
        let mut run = match case.steering {
            Steering::Stages(steer) => {
                let patience = self.election_timeout() * PATIENCE;
                let terms = Terms { patience, ..self.script_terms() };
                let mut script = Script::new(nodes, terms, attempt).varied(seed);
                steer(&mut script, is_second);
                self.staged(case, script, base)
            }
            Steering::Load(steer) => {
                let mut load = Load::varied(base, nodes, self.election_timeout(), seed);
                steer(&mut load, is_second);
                load.finish()
            }
        };

        let crash = self.random_crash(&run, seed);
        run.fault.extend(crash);

        // Scripted operations would otherwise keep the options at their defaults. A lease may
        // outlast a pause by design.
        run.options = self.built.options.settle(&run.options, seed, Draws::NoTrustInClocks);
        run
    }

    /// A kill in the midst of a node's writes, at one step of a script. No script aims at those, and
    /// random faults alone seldom reach its situation.
    fn random_crash(&self, script: &Settings, seed: u64) -> Option<ScriptedFault> {
        let mut draw = Stream::new(seed, "crash").at(0);
        let is_tolerated = self.built.system.model.durable && self.draws(|it| it == "kill-one");
        if !(is_tolerated && self.can_halt() && draw.chance(CRASH_SHARE)) {
            return None;
        }

        // A step begins or ends a fault, which makes the nodes write.
        let ends = script.fault.iter().map(|it| it.at.0 + it.lasts.unwrap_or_default().0);
        let steps = script.fault.iter().map(|it| it.at.0).chain(ends);
        let steps = Vec::from_iter(steps.filter(|it| *it < script.time_limit.0));
        Some(ScriptedFault {
            id: Some(CRASH_ID),
            kind: "kill-one".to_owned(),
            at: Span(*draw.pick(&steps)?),
            lasts: Some(Span(self.election_timeout() / 2)),
            targets: vec![draw.pick(&self.members(script.nodes))?.clone()],
            params: [("halt_after".to_owned(), json!(draw.range(CRASH_AFTER)))]
                .into_iter()
                .collect(),
            ..ScriptedFault::default()
        })
    }
}

fn least_drawn(option: &NodeOption) -> Option<u64> {
    option.draw.iter().filter_map(|value| value.as_u64()).min()
}

//! Fits the cases of [`crate::situations`] to a system: says which of them it can take, and turns
//! the key `situation` into the script of one seed.

use std::time::Duration;

use checker::families::{Failures, raft};
use cluster::nemesis::schedule::heuristics::Heuristic;
use cluster::nemesis::{self, FaultKind};
use cluster::system::options::{Draws, Values};
use cluster::system::{Backend, model};
use protocol::NodeId;
use protocol::describe::NodeOption;
use results::{RunDir, Settings};
use serde_json::json;
use workloads::Keys;
use workloads::random::Stream;

use super::profile::{fixes_size, forget_markers, is_scripted};
use super::{Prepared, UsageError, faults, pace};
use crate::situations::cases::{self, CASES, Case, Need, Steering};
use crate::situations::load::Load;
use crate::situations::record::Record;
use crate::situations::script::{self, Script, Terms};

const SNAPSHOT_ENTRIES: &str = "snapshot_entries";
/// Options that delay compaction.
const RETENTION: [&str; 4] = ["snapshot_keep", "snapshot_growth", "trailing_logs", "kept_entries"];

/// The scripts distinguish their attempts by the remainders of 2, 3 and 4.
const ATTEMPTS: u64 = 12;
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
        let tolerated = |nodes| model::tolerated(&system.model, nodes).unwrap_or(0);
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
                        format!("`{name}` in `promises.faults`"),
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
                self.takes_scripted_writes() && !system.maelstrom,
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

    fn declares_event(&self, ev: &str) -> bool {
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
        let system = &self.built.system;
        ["register", "read-write"].contains(&&*self.scenario.workload)
            && system.client.is_none()
            && system.keys() == Keys::Text
    }

    /// The scenario of a case's script, with the heuristics and options that the case needs.
    pub fn staged(&self, case: &Case, script: Script, base: Settings) -> Settings {
        let mut run = script.finish(base);
        if case.needs.contains(&Need::EarlyStart) {
            let name = Heuristic::EarlyStart.name().to_owned();
            run.heuristics.get_or_insert_default().insert(0, name);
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

    /// The options that no situation may vary: the user's, and those without which the system does
    /// not tolerate pauses.
    pub fn fixed_options(&self) -> Values {
        let mut fixed = self.built.system.promises.options_for_pauses();
        fixed.extend(self.scenario.options.clone());
        fixed
    }

    /// The ids of the situations that a search may take. `given` has the keys that the user set.
    pub fn open_situations(&self, given: &[&str]) -> Vec<String> {
        let (scenario, system) = (&self.scenario, &self.built.system);

        // A situation replaces the schedule of random faults, so nothing may rely on that.
        let has_open_schedule = nemesis::are_all(&scenario.faults)
            && !is_scripted(scenario)
            && self.is_open(&["fault_interval", "fault_duration"], given)
            && !self.promises_quiet_times()
            && scenario.min_ok_fraction.is_none();

        let has_followers = self.members(scenario.nodes).len() > 2
            && system.family().failures != Failures::Byzantine;

        let is_wanted = self.heuristics.has(Heuristic::Situations);
        if !(is_wanted && has_open_schedule && self.knows_leader() && has_followers) {
            return Vec::new();
        }
        let open = CASES.iter().filter(|case| self.may_change(case, given) && self.tolerates(case));
        open.map(|case| case.id.to_owned()).collect()
    }

    /// Whether the settings that a case changes are open.
    fn may_change(&self, case: &Case, given: &[&str]) -> bool {
        let keys: &[&str] = if case.is_staged() {
            &["clients", "keys", "rate", "op_timeout", "time_limit", "min_ok"]
        } else if case.needs.contains(&Need::HighRate) {
            &["rate", "time_limit", "min_ok"]
        } else if case.needs.contains(&Need::LargeValues) {
            &["keys", "rate", "min_ok"]
        } else {
            &[]
        };
        self.is_open(keys, given) && case.nodes().is_none_or(|it| self.may_have_nodes(it, given))
    }

    fn may_have_nodes(&self, count: u32, given: &[&str]) -> bool {
        let system = &self.built.system;
        if count == self.scenario.nodes {
            return true;
        }
        if fixes_size(given) || system.client.is_some() || !system.roles.is_empty() {
            return false;
        }

        // Only protocol lockstep makes a large cluster cheap.
        let is_affordable = count <= 5 || self.backend() == Backend::ProtocolLockstep;
        let is_unlimited = system.sizes.is_empty() || self.is_built_in();
        is_affordable
            && (system.sizes.contains(&count) || is_unlimited && self.is_open(&["nodes"], given))
    }

    /// Whether the system meets a case's needs, and its scripts have only faults that a random
    /// run may draw.
    fn tolerates(&self, case: &Case) -> bool {
        if self.unmet_need(case).is_some() {
            return false;
        }

        // Stages pause all but a few nodes.
        if case.is_staged() && self.built.system.model.needs_majority {
            return false;
        }

        let is_drawn = |kind: &FaultKind| self.draws(|name| name == kind.name);
        (0..ATTEMPTS).all(|seed| {
            self.for_scenario(self.variation(case, seed)).is_ok_and(|run| {
                let has_drawn_kinds = run.faults.script.iter().all(|(_, kind)| is_drawn(kind));
                has_drawn_kinds
                    && run.outside_model().is_empty()
                    && run.unsupported_triggers().is_empty()
            })
        })
    }

    /// What a variation of the case lacks. Only a staged one needs events, since nobody confirms
    /// that it was reached.
    fn unmet_need(&self, case: &Case) -> Option<String> {
        let is_raft = *self.built.system.family() == raft::FAMILY;
        if case.is_staged() && !(is_raft && self.takes_scripted_writes()) {
            return Some("a Raft whose nodes serve the workload `register` themselves".to_owned());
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
    fn members(&self, count: u32) -> Vec<NodeId> {
        let mut nodes = self.built.system.nodes(count);
        nodes.truncate(nodes.len() - self.built.system.spared(&nodes));
        nodes
    }

    /// The case that the key `situation` names.
    ///
    /// # Errors
    /// It is unknown, the scenario has another script, or the system cannot take it.
    pub(super) fn situation(&self) -> Result<Option<&'static Case>, UsageError> {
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

    /// Whether the records of a seed's run show that its variation reached a case.
    pub(crate) fn has_reached(&self, case: &Case, run: &RunDir, seed: u64) -> bool {
        let mut nodes = self.members(case.nodes().unwrap_or(self.scenario.nodes));
        if case.is_staged() {
            script::draw_parts(&mut nodes, seed);
        }

        let record = Record::read(run, &nodes, None, &self.built.system.promises);
        record.is_ok_and(|record| (case.reached)(&record).is_ok())
    }

    /// The variation of a case that this seed draws.
    pub(super) fn variation(&self, case: &Case, seed: u64) -> Settings {
        let mut base = Settings {
            situation: None,
            nodes: case.nodes().unwrap_or(self.scenario.nodes),
            options: self.fixed_options(),
            ..self.scenario.clone()
        };
        forget_markers(&mut base);
        if self.heuristics.has(Heuristic::LongRecovery) {
            pace::allow_state_transfer(&mut base);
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

        // Scripted operations would otherwise keep the options at their defaults. A lease may
        // outlast a pause by design.
        run.options = self.built.options.settle(&run.options, seed, Draws::NoTrustInClocks);
        run
    }
}

fn least_drawn(option: &NodeOption) -> Option<u64> {
    option.draw.iter().filter_map(|value| value.as_u64()).min()
}

//! Assembles the parts of one run: the launcher, the workload, the coordinator's plan and the
//! manifest.

use std::collections::BTreeMap;

use protocol::NodeId;
use protocol::launch::Disk;
use results::manifest::{Versions, WorkloadModel};
use results::{RunDir, RunManifest};
use workloads::Settings;
use workloads::generator::Generators;

use super::faults::clock_errors_max;
use super::{Prepared, maelstrom};
use crate::coordinator::{ExitRule, Plan, Selection};
use crate::driver::Launcher;
use crate::host::environment::BASIC;
use crate::host::machine;
use crate::judge::note_parts;
use crate::manifest::Manifest;
use crate::nemesis::schedule::Pace;
use crate::nemesis::stall;
use crate::net::AddedLatency;
use crate::system::Portable;
use crate::{observe, system};

const DAY_NS: u64 = 24 * 60 * 60 * 1_000_000_000;

/// CLOCK_REALTIME at the start of a traced run on this date.
pub fn begins_ns(date: results::Date) -> u64 {
    u64::from(date.days()) * DAY_NS + tracer::EPOCH_NS % DAY_NS
}

impl Prepared {
    /// The launcher of the nodes in the run with this seed.
    pub(crate) fn launcher(
        &self,
        seed: u64,
        run_dir: &RunDir,
        epoch_ns: u64,
    ) -> Result<Launcher, system::SystemError> {
        let (scenario, backend) = (&self.scenario, self.backend());
        // A node has one trace file per incarnation. If one of its processes restarted alone, that
        // process would find the file already in use.
        let may_trace = !self.built.system.has_processes()
            || self.built.system.writes_traces(self.built.describe.as_ref());
        Ok(Launcher {
            run_dir: run_dir.clone(),
            system: self.built.system.clone(),
            restarts: BTreeMap::new(),
            scratch: None,
            upgraded: Default::default(),
            init_states: BTreeMap::new(),
            quiet_requests_read: 0,
            op_timeout: scenario.op_timeout.0,
            start_limit: scenario.start_limit.0,
            nodes: self.nodes(),
            byzantine: self.byzantine(seed),
            places: self.built.places.clone(),
            portable: self.portable(),
            aligns_stacks: self.compatibility.is_portable,
            hides_computer: self.compatibility.hides_computer,
            timing: scenario.timing,
            seed,
            // A deterministic run must not depend on the wall clock.
            epoch_ns: if backend.is_deterministic() { 0 } else { epoch_ns },
            begins_ns: begins_ns(scenario.date),
            bugs: scenario.bug.clone(),
            options: self.options(seed),
            trace: scenario.trace && !self.built.system.is_observed() && may_trace,
            observe: self.observe(seed)?,
            sets_clocks: self.sets_clocks(),
            rewrite: self.hooks.rewrite.clone(),
        })
    }

    /// A user's own binary may need the user's environment.
    fn portable(&self) -> Option<Portable> {
        let is_own = self.binary().is_some() || self.built.system.commands.is_some();
        (self.backend().is_traced() && self.compatibility.is_portable && !is_own)
            .then(|| Portable::of(&self.scenario.system, &self.built.system, &self.built.places))?
    }

    /// What must be equal, besides the scenario, for a traced run to repeat.
    fn repeats_with(&self) -> String {
        let rest = match self.portable() {
            _ if self.built.system.has_images() => "images".to_owned(),
            Some(_) => "binaries, built by the same compiler".to_owned(),
            None => format!("binaries, at the same paths, and the same {}", BASIC.join(", ")),
        };
        format!("with this version of whitewater and the same {rest}")
    }

    fn changed_options(&self, seed: u64) -> Vec<String> {
        let values = self.options(seed);
        let changed = self.built.options.iter().filter_map(|(name, option)| {
            let value = values.get(name).filter(|it| **it != option.default)?;
            Some(format!("{name} = {value} instead of {}: {}", option.default, option.summary))
        });
        changed.collect()
    }

    fn observe(&self, seed: u64) -> Result<Option<observe::Settings>, system::SystemError> {
        if !self.scenario.trace || !self.built.system.is_observed() {
            return Ok(None);
        }
        let (mut observers, mut ports) = (self.built.system.observer.clone(), BTreeMap::new());
        if let Some(decoder) = &mut observers.decoder {
            decoder.command = self.built.places.fill_all(&decoder.command)?;
            let port = |name: &String| Some((self.built.system.ports.number(name)?, name.clone()));
            ports.extend(decoder.ports.iter().filter_map(port));
        }
        Ok(Some(observe::Settings {
            observers,
            ports,
            version: self.built.system.version.clone(),
            options: self.options(seed),
            is_traced: self.backend().is_traced(),
            power_loss: self.promises_power_loss(seed),
            byzantine: self.byzantine(seed),
        }))
    }

    pub(super) fn workload(&self, seed: u64, nodes: &[NodeId]) -> Result<Generators, String> {
        let settings = Settings {
            seed,
            clients: self.scenario.clients as usize,
            keys: self.scenario.keys as usize,
            ops_per_key: u64::from(self.scenario.ops_per_key),
            unknowns_per_key: u64::from(self.scenario.unknowns_per_key),
        };
        let workload = self.workloads.begin(&settings, self.built.system.keys(), nodes)?;
        Ok(match &self.hooks.workload {
            Some(wrap) => Generators::new(vec![(self.scenario.workload.clone(), wrap(workload))]),
            None => workload,
        })
    }

    pub(super) fn plan(&self, seed: u64, nodes: Vec<NodeId>, workload: Generators) -> Plan {
        let scenario = &self.scenario;
        let can = self.backend().capabilities();
        let byzantine = self.byzantine(seed);
        let rollout = crate::nemesis::upgrade::rollout(scenario, seed, byzantine.members(&nodes));
        let offers =
            |feature| self.built.system.client.as_ref().is_some_and(|it| it.offers(feature));
        let has_hook = offers("upgrade");
        Plan {
            processes: nodes
                .iter()
                .map(|it| (it.clone(), self.built.system.process_names(it, &nodes)))
                .collect(),
            exit_rules: ExitRule::of(&self.built.system, &nodes),
            test_hosts: match self.compatibility.awaits_service {
                true => self.built.system.test_hosts(&nodes),
                false => Vec::new(),
            },
            client_nodes: self.client_nodes(seed),
            spared: self.built.system.spared(&nodes),
            probe: scenario
                .topology
                .and_then(|it| maelstrom::topology_request(it, &self.client_nodes(seed))),
            backoff: maelstrom::backoff(scenario, self.backend()),
            latency: AddedLatency::of(scenario, seed),
            byzantine,
            nodes,
            seed,
            clients: scenario.clients as usize,
            rate: scenario.rate,
            op_timeout: scenario.op_timeout.0,
            faults: self.tolerated_kinds(seed),
            names_stalls: self.is_named(stall::KIND),
            availability: self.availability(seed),
            moments: self.moments(),
            aim: self.aim(),
            family: self.built.system.family(),
            confirmation: self.built.system.promises.confirmation(),
            is_focused: can.virtual_time,
            has_rolling_crashes: can.draws_rolling_crashes,
            heuristics: self.heuristics,
            min_ok: scenario.min_ok,
            is_deterministic: can.virtual_time,
            can_halt: self.can_halt(),
            script: [self.faults.script.clone(), rollout].concat(),
            upgrade_hook: self
                .built
                .system
                .upgrade
                .clone()
                .filter(|_| has_hook)
                .map(|it| it.versions),
            clock_errors_max: clock_errors_max(scenario, &self.built.system),
            operations: self.operations.clone(),
            episodes: scenario.episodes().to_vec(),
            pace: Pace {
                length: scenario.time_limit.0,
                interval: scenario.fault_interval.0,
                duration: scenario.fault_duration.0,
            },
            start_limit: scenario.start_limit.0,
            recovery_limit: self.recovery_limit(),
            awaits_service: self.compatibility.awaits_service,
            durable_within: self.workloads.final_time(self.recovery_limit()),
            verification_time: self.workloads.verification_time(scenario.time_limit.0),
            has_command_lines: self.built.system.command_lines().is_some(),
            stays_down: self.hooks.stays_down,
            durable: self.built.system.model.durable,
            forwards: self.built.system.model.forwards && can.routes_messages,
            transient_errors: self.built.system.transient_errors.clone(),
            membership: self.built.system.membership.clone(),
            retry_safe: self.built.system.model.retry_safe,
            timing: self.timing(),
            replica_keys: self
                .built
                .system
                .client
                .iter()
                .flat_map(|it| it.replica_keys.clone())
                .collect(),
            commands: self.built.system.commands.as_ref().map(|it| Selection::draw(it, seed)),
            has_local_reads: offers("local-read"),
            has_versioned_reads: offers("versioned-read"),
            workload,
        }
    }

    pub(super) fn manifest(
        &self,
        seed: u64,
        run_dir: &RunDir,
        epoch_ns: u64,
        nodes: &[NodeId],
        subnet: Option<String>,
        workload: &Generators,
    ) -> Manifest {
        let parts = self.workloads.parts(workload, self.recovery_limit());
        let first = &parts[0];
        let is_foreign = self.built.system.client.is_some();
        let traces =
            self.scenario.trace && self.built.system.writes_traces(self.built.describe.as_ref());
        let byzantine = self.byzantine(seed);
        let promised = self.built.system.promises.confirmation();
        let describe = self.built.describe.as_ref();
        let model = WorkloadModel { name: first.model.clone(), init: first.init.clone() };
        let scenario = self.recorded_settings(seed);
        let mut manifest = Manifest::new(update!(RunManifest {
            started_at_unix_ns: epoch_ns,
            traces,
            nodes: nodes.to_vec(),
            subnet,
            versions: Versions {
                whitewater: env!("CARGO_PKG_VERSION").to_owned(),
                system: describe.map(|describe| describe.version.clone()),
                protocol: describe.map(|describe| describe.protocol),
            },
            binaries: self.program_digests(),
            argv: std::env::args().collect(),
            environment: machine::environment(),
            machine: machine::describe(),
            outside_model: self.faults.outside.clone(),
            twins: byzantine.pairs(),
            byzantine: [byzantine.originals, byzantine.twins].concat(),
            system_version: self.built.system.version.clone().filter(|_| self.binary().is_none()),
            status_is_a_hint: is_foreign && self.built.system.model.family != "raft",
            observed: traces && self.built.system.is_observed(),
            trace_events: Some(self.built.system.trace_events.clone())
                .filter(|it| traces && !it.is_empty()),
            antithesis: self.built.system.antithesis,
            alarms: self.built.system.alarms.clone(),
            backend: Some(self.backend().name().to_owned()),
            tolerated_failures: system::model::tolerated(
                &self.built.system.model,
                self.scenario.nodes
            ),
            confirmations: promised.map(|it| it.depth),
            block_interval: promised.map(|it| results::Span(it.block_interval)),
            unsupported_triggers: super::faults::unsupported_triggers(
                &self.scenario,
                &self.built.system,
                describe
            ),
            real_election_timeout_ms_max: Some(self.timing().election_timeout_ms_max),
            several_leaders_a_term: self.built.system.terms == system::Terms::SeveralLeaders,
            ..RunManifest::new(run_dir.id(), scenario, model, self.built.system.model.clone())
        }));
        if self.backend().is_traced() {
            manifest.virtual_unix_ns = Some(begins_ns(self.scenario.date));
            manifest.internal.repeats_with =
                self.compatibility.is_portable.then(|| self.repeats_with());
            manifest.internal.hides_computer = self.compatibility.hides_computer;
        }
        manifest.internal.changed_options = self.changed_options(seed);
        manifest.internal.known_bugs = self.known_bugs().map(Into::into).collect();
        manifest.internal.draws_stalls = self.draws(|name| name == stall::KIND.name);
        manifest.internal.kills_discard_state = !self.built.system.model.durable
            || self.disk(seed) == Disk::ForgetUnsynced && !self.promises_power_loss(seed);
        manifest.internal.keys = Some(self.built.system.keys());
        manifest.internal.availability = self.availability(seed);
        if let Some(commands) = &self.built.system.commands {
            manifest.internal.commands = Some(Default::default());
            manifest.internal.history_model = commands.history.clone();
        }
        manifest.internal.service = self.compatibility.awaits_service.then(Default::default);
        manifest.services = self.built.system.services(nodes);
        note_parts(&mut manifest, &parts);
        manifest
    }
}

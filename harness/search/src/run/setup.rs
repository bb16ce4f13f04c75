//! Assembles the parts of one run for `drive`: the launcher that starts the nodes, the generators
//! of the workload, and the manifest (`run.json`), from which the run is later judged and replayed.

use std::collections::BTreeMap;

use checker::families::raft;
use cluster::host::environment;
use cluster::host::{machine, release};
use cluster::manifest::Manifest;
use cluster::system::Portable;
use cluster::{observe, system};
use engine::driver::Launcher;
use judge::note_parts;
use protocol::NodeId;
use protocol::launch::Disk;
use results::manifest::{Versions, WorkloadModel};
use results::{RunDir, RunManifest};
use workloads::Settings;
use workloads::generator::Generators;

use super::Prepared;

const DAY_NS: u64 = 24 * 60 * 60 * 1_000_000_000;

/// CLOCK_REALTIME at the start of a traced run on this date.
pub fn begins_ns(date: results::Date) -> u64 {
    u64::from(date.days()) * DAY_NS + tracer::EPOCH_NS % DAY_NS
}

impl Prepared {
    /// The launcher of the nodes in the run with this seed.
    pub fn launcher(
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
            surroundings: self.surroundings(),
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
            jvm_sites: scenario.jvm_sites.or(self.hooks.measures_coverage.then_some(true)),
            rewrite: self.hooks.rewrite.clone(),
        })
    }

    /// The variables that affect a run, for its manifest.
    fn environment(&self) -> BTreeMap<String, String> {
        let mut all = machine::environment();
        all.extend(cluster::secrets::Secrets::variables_of_run(&self.snapshot().inputs));
        all
    }

    /// A user's own binary may need the user's environment.
    pub(super) fn portable(&self) -> Option<Portable> {
        let is_own = self.binary().is_some() || self.built.system.commands.is_some();
        (self.backend().is_traced() && !is_own)
            .then(|| Portable::of(&self.scenario.system, &self.built.system, &self.built.places))?
    }

    /// What must be equal, besides the scenario, for a traced run to repeat.
    fn repeats_with(&self) -> String {
        let rest = match self.portable() {
            _ if self.built.system.has_images() => "images".to_owned(),
            Some(_) => "binaries, built by the same compiler".to_owned(),
            None => {
                let inherited = Vec::from_iter(environment::basic().into_keys()).join(", ");
                format!("binaries, at the same paths, and the same {inherited}")
            }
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
        let system = &self.built.system;
        let is_optional = system.is_opaque_maelstrom() && *system.family() == raft::FAMILY;
        if !self.scenario.trace || !system.is_observed() && !is_optional {
            return Ok(None);
        }

        let (mut observers, mut ports) = (system.observer.clone(), BTreeMap::new());
        observers.state_lines |= is_optional;
        if let Some(decoder) = &mut observers.decoder {
            let packed = self
                .built
                .places
                .relocation
                .traced_pack()
                .and_then(cluster::programs::packed::decoder);
            decoder.command = packed.unwrap_or(self.built.places.fill_all(&decoder.command)?);
            let port = |name: &String| Some((self.built.system.ports.number(name)?, name.clone()));
            ports.extend(decoder.ports.iter().filter_map(port));
        }
        Ok(Some(observe::Settings {
            observers,
            is_optional,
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

    pub(super) fn kills_discard_state(&self, seed: u64) -> bool {
        !self.built.system.model.durable
            || self.disk(seed) == Disk::ForgetUnsynced && !self.promises_power_loss(seed)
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

        let mut manifest = Manifest::new(RunManifest {
            started_at_unix_ns: epoch_ns,
            reads: self.workloads.reads(),
            traces,
            nodes: nodes.to_vec(),
            subnet,
            versions: Versions {
                whitewater: release::VERSION.to_owned(),
                system: describe.map(|describe| describe.version.clone()),
                protocol: describe.map(|describe| describe.protocol),
            },
            binaries: self.program_digests(),
            argv: std::env::args().collect(),
            environment: self.environment(),
            machine: machine::describe(),
            outside_model: self.faults.outside.clone(),
            twins: byzantine.pairs(),
            byzantine: [byzantine.originals, byzantine.twins].concat(),
            system_name: Some(self.built.system.name.clone()),
            system_version: self.built.system.version.clone().filter(|_| self.binary().is_none()),
            status_is_a_hint: is_foreign && self.built.system.model.family != "raft",
            observed: traces && self.built.system.is_observed(),
            trace_events: Some(self.built.system.trace_events.clone())
                .filter(|it| traces && !it.is_empty()),
            antithesis: self.built.system.antithesis,
            alarms: self.built.system.alarms.clone(),
            backend: Some(self.backend().name().to_owned()),
            tolerated_failures: Some(system::model::tolerated(
                &self.built.system.model,
                self.scenario.nodes,
            )),
            confirmations: promised.map(|it| it.depth),
            block_interval: promised.map(|it| results::Span(it.block_interval)),
            unsupported_triggers: super::triggers::unsupported_triggers(
                &self.scenario,
                &self.built.system,
                describe,
            ),
            real_election_timeout_ms_max: Some(self.timing().election_timeout_ms_max),
            real_election_timeout_ms_min: Some(self.timing().election_timeout_ms_min),
            several_leaders_a_term: self.built.system.terms == system::Terms::SeveralLeaders,
            ..RunManifest::new(run_dir.id(), scenario, model, self.built.system.model.clone())
        });

        if self.backend().is_traced() {
            manifest.virtual_unix_ns = Some(begins_ns(self.scenario.date));
            manifest.internal.repeats_with = Some(self.repeats_with());
            manifest.internal.host = self.surroundings().host;
        }

        if self.is_packed() {
            manifest.internal.originals = system::originals::of(&self.scenario);
        }

        manifest.internal.allow_uncaught.clone_from(&self.built.system.allow_uncaught);
        manifest.internal.heuristics = self.heuristics_in_effect(seed);
        manifest.internal.catalogues = self.catalogues();
        manifest.internal.untested_parts = self.untested_by(seed);
        manifest.internal.has_apply_lines = self.offers("apply-lines");
        manifest.internal.silences = Some(Default::default());
        manifest.internal.quorum = Some(self.quorum(seed, nodes));
        manifest.internal.has_sql = self.built.system.sql().is_some();
        manifest.internal.needs_majority = self.built.system.model.needs_majority;
        manifest.internal.commit = release::commit().map(str::to_owned);
        manifest.internal.schedule = Some(release::SCHEDULE);
        manifest.internal.evidence =
            self.scenario.expect.as_ref().and_then(|it| it.evidence.clone());
        manifest.internal.changed_options = self.changed_options(seed);
        manifest.internal.known_bugs = self.known_bugs().map(Into::into).collect();
        manifest
            .internal
            .known_bugs
            .iter_mut()
            .for_each(|it| it.is_candidate |= self.is_other_build());
        manifest.internal.kills_discard_state = self.kills_discard_state(seed);
        manifest.internal.keys = Some(self.built.system.keys());
        manifest.internal.availability = self.availability(seed);

        if let Some(commands) = &self.built.system.commands {
            manifest.internal.commands = Some(Default::default());
            manifest.internal.history_model = commands.history.clone();
        }
        manifest.services = self.built.system.services(nodes);
        note_parts(&mut manifest, &parts);
        manifest
    }
}

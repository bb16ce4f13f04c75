//! Decides the policy of one run, from its scenario, its system and its backend.
//!
//! The result is the `Plan` that the engine's coordinator follows: the faults, the clients, the
//! recovery and the treatment of exits. The policy is decided once, here, and the coordinator reads
//! it as data.

use cluster::manifest::Quorum;
use cluster::nemesis::kinds::stall;
use cluster::nemesis::kinds::upgrade;
use cluster::nemesis::schedule::Pace;
use cluster::nemesis::schedule::final_faults;
use cluster::net::AddedLatency;
use engine::coordinator::{
    ActionPlan, ClientPlan, ExitPlan, ExitRule, FaultPlan, Plan, RecoveryPlan, Schedule, Selection,
    SqlPlan,
};
use protocol::NodeId;
use results::scenario::heuristics::{Heuristic, Heuristics};
use workloads::generator::Generators;

use super::faults::clock_errors_max;
use super::{Prepared, maelstrom};

impl Prepared {
    pub(super) fn plan(&self, seed: u64, nodes: Vec<NodeId>, workload: Generators) -> Plan {
        let (scenario, system) = (&self.scenario, &self.built.system);
        let faults = self.fault_plan(seed, &nodes);
        let clients = self.client_plan(seed, &faults);
        let processes = nodes.iter().map(|it| (it.clone(), system.process_names(it, &nodes)));

        Plan {
            seed,
            byzantine: self.byzantine(seed),
            processes: processes.collect(),
            spared: system.spared(&nodes),
            family: system.family(),
            timing: self.timing(),
            is_deterministic: self.backend().capabilities().virtual_time,
            start_limit: scenario.start_limit.0,
            starts_early: faults.heuristics.has(Heuristic::EarlyStart),
            latency: AddedLatency::of(scenario, seed),
            probe: scenario.topology.and_then(|it| maelstrom::topology_request(it, &clients.nodes)),
            workload,
            commands: system.commands.as_ref().map(|it| Selection::draw(it, seed)),
            bursts: self
                .workloads
                .api()
                .map(|it| it.plan(seed, scenario, system, self.recovery_limit())),
            faults,
            clients,
            recovery: self.recovery_plan(seed, &nodes),
            exits: self.exit_plan(seed, &nodes),
            nodes,
        }
    }

    /// The scenario's heuristics, without those that cannot apply to this run. The manifest stores them.
    pub(super) fn heuristics_in_effect(&self, seed: u64) -> Heuristics {
        let schedule =
            Schedule::choose(self.availability(seed), &self.built.system, &self.scenario);
        let loses_power = self.backend().capabilities().intercepts_syscalls
            && self.promises_power_loss(seed)
            && self.disk(seed) == protocol::launch::Disk::ForgetUnsynced;

        let applies = |heuristic: &Heuristic| match heuristic {
            Heuristic::Rush => !matches!(schedule, Schedule::Episodes(_)),
            Heuristic::SlowSyncs => loses_power,
            Heuristic::EarlyStart => self.needs_no_setup(),
            _ => true,
        };
        self.heuristics.iter().filter(applies).collect()
    }

    fn fault_plan(&self, seed: u64, nodes: &[NodeId]) -> FaultPlan {
        let (scenario, system) = (&self.scenario, &self.built.system);
        let (can, members) = (self.backend().capabilities(), self.byzantine(seed).members(nodes));
        let schedule = Schedule::choose(self.availability(seed), system, scenario);
        let heuristics = self.heuristics_in_effect(seed);
        let keeps_roles = scenario.keep_roles == Some(true);
        let hooked_upgrade = system.upgrade.clone().filter(|_| self.client_offers("upgrade"));

        FaultPlan {
            schedule,
            kinds: self.tolerated_kinds(seed),
            script: [self.faults.script.clone(), upgrade::rollout(scenario, seed, members)]
                .concat(),
            pace: Pace {
                length: scenario.time_limit.0,
                interval: scenario.fault_interval.0,
                duration: scenario.fault_duration.0,
            },
            moments: self.moments(),
            heuristics,
            names_stalls: self.is_named(stall::KIND),
            is_focused: can.virtual_time && heuristics.has(Heuristic::Swarm),
            // A rolling crash needs peers to catch up from, and more time than a short run has.
            has_rolling_crashes: members.len() - system.spared(nodes) > 2
                && can.draws_rolling_crashes
                && heuristics.has(Heuristic::RollingCrashes),
            can_halt: self.can_halt() && heuristics.has(Heuristic::Halts),
            aim: self.aim(),
            clock_errors_max: clock_errors_max(scenario, system),
            test_hosts: system.test_hosts(nodes),
            switch: self.fault_switch(),
            membership: system.membership.clone(),
            actions: system
                .described_actions()
                .map(|(name, it)| (name.clone(), self.action_plan(it, members)))
                .collect(),
            upgrade_hook: hooked_upgrade.map(|it| it.versions),
            optional_sites: self.hooks.optional_sites,
            keeps_majority: system.model.needs_majority.then(|| {
                let kinds = self.kinds(seed).into_iter();
                kinds
                    .filter(|it| self.is_named(it) && self.takes_majority(it))
                    .map(|it| it.name)
                    .collect()
            }),
            records_leaders: !can.virtual_time,
            keeps_roles,
            has_backoff: can.tcp_backoff,
            follows_elections: self.only_traces_name_leaders()
                || keeps_roles && self.reports_elections(),
        }
    }

    fn action_plan(&self, action: &cluster::system::Action, members: &[NodeId]) -> ActionPlan {
        let system = &self.built.system;
        let named = action.nodes.iter().flat_map(|role| system.nodes_named(role, members));
        let peers = system.client_nodes(members);
        let nodes = if action.nodes.is_empty() { peers.clone() } else { named.collect() };
        ActionPlan { action: action.clone(), nodes, peers }
    }

    fn client_plan(&self, seed: u64, faults: &FaultPlan) -> ClientPlan {
        let (scenario, system) = (&self.scenario, &self.built.system);
        let (nodes, pace, heuristics) = (self.client_nodes(seed), faults.pace, faults.heuristics);
        let trickles = heuristics.has(Heuristic::Trickle);
        let has_lulls =
            (trickles || heuristics.has(Heuristic::Lulls)) && !faults.schedule.has_quiet_times();
        let rereads = heuristics.has(Heuristic::Reread);

        ClientPlan {
            count: scenario.clients as usize,
            rate: scenario.rate,
            op_timeout: scenario.op_timeout.0,
            script: self.operations.clone(),
            reads: self.workloads.reads(),
            min_ok: scenario.min_ok,
            has_command_lines: system.has_tool() || system.api.is_some(),
            sql: system.sql().map(|_| SqlPlan {
                replicas: system.sql_replicas(&self.nodes()),
                has_rounds: self.has_rounds(),
                has_only_rounds: heuristics.has(Heuristic::OnlyRounds),
            }),
            retry_safe: system.model.retry_safe && system.api.is_none() && system.sql().is_none(),
            backoff: maelstrom::backoff(scenario, self.backend()),
            lull_period: has_lulls.then(|| pace.interval.saturating_add(pace.duration)),
            trickle: trickles.then_some(pace.length),
            writing_time: rereads.then(|| final_faults::writing_time(pace.length, heuristics)),
            follows_writes: heuristics.has(Heuristic::Recover) && nodes.len() > 1,
            backs_off: heuristics.has(Heuristic::BackOff),
            has_local_reads: self.client_offers("local-read"),
            has_versioned_reads: self.client_offers("versioned-read"),
            reuses_versions: self.client_offers("reused-versions"),
            replica_keys: system.client.iter().flat_map(|it| it.replica_keys.clone()).collect(),
            nodes,
        }
    }

    /// Whether clients interleave the statements of SQL transactions.
    pub fn has_rounds(&self) -> bool {
        self.built.system.sql().is_some()
            && self.workloads.transact()
            && self.heuristics.has(Heuristic::Rounds)
    }

    pub(super) fn quorum(&self, seed: u64, nodes: &[NodeId]) -> Quorum {
        let system = &self.built.system;
        let members = nodes[..nodes.len() - system.spared(nodes)].to_vec();
        let count = self.byzantine(seed).members(&members).len();
        let tolerates = cluster::system::model::tolerated(&system.model, count as u32) as usize;
        Quorum { members, tolerates, serving: self.client_nodes(seed) }
    }

    fn recovery_plan(&self, seed: u64, nodes: &[NodeId]) -> RecoveryPlan {
        let (system, can) = (&self.built.system, self.backend().capabilities());
        RecoveryPlan {
            limit: self.recovery_limit(),
            quorum: Some(self.quorum(seed, nodes)),
            may_extend: can.virtual_time && !self.hooks.stays_down,
            blocking: system.model.blocking.clone(),
            progress: system.family().progress,
            confirmation: system.promises.confirmation(),
            forwards: system.model.forwards && can.routes_messages,
            durable_within: self.workloads.final_time(self.recovery_limit()),
            read_at_each_node: self.workloads.read_at_each_node(),
            verification_time: self.workloads.verification_time(self.scenario.time_limit.0),
        }
    }

    fn exit_plan(&self, seed: u64, nodes: &[NodeId]) -> ExitPlan {
        let system = &self.built.system;
        let doomed = if self.hooks.stays_down { nodes.len() - system.spared(nodes) } else { 0 };
        ExitPlan {
            rules: ExitRule::of(system, nodes),
            transient_errors: system.transient_errors.clone(),
            durable: system.model.durable,
            keeps_state: !self.kills_discard_state(seed),
            recovers_from_disk_errors: system
                .promises
                .recovers_from_disk_errors(&self.options(seed)),
            doomed: nodes[..doomed].to_vec(),
        }
    }

    /// Whether the workload may precede the first election. A product's setup and its client's trial
    /// need a leader, and in real time the election cannot be preempted reliably.
    fn needs_no_setup(&self) -> bool {
        let system = &self.built.system;
        self.backend().is_deterministic()
            && system.model.family == "raft"
            && system.client.is_none()
            && self.scenario.topology.is_none()
    }

    pub(super) fn client_offers(&self, feature: &str) -> bool {
        self.built.system.client.as_ref().is_some_and(|it| it.offers(feature))
    }
}

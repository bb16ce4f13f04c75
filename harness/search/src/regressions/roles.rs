//! Ties the faults and operations of a run to roles and events, in place of nodes and times. Under
//! another seed or build, another node leads, and elections take another time.

use std::time::Duration;

use cluster::manifest::Manifest;
use cluster::nemesis::kinds::stall;
use protocol::NodeId;
use results::scenario::Mode;
use results::script::{EventTrigger, Roles, ScriptedFault, scripted_faults};
use results::status_log::read_status_log;
use results::{Error, RunDir, Settings, Span, fault_log};

/// A change of leader or term.
struct Election {
    /// Since the start of the workload.
    at: Duration,
    leader: NodeId,
}

/// Who led during a run, and what its faults hit.
pub struct Casting {
    elections: Vec<Election>,
    /// The injected faults, with their roles, and timeouts for their triggers.
    pub faults: Vec<ScriptedFault>,
}

impl Casting {
    pub fn of(run: &RunDir) -> Result<Casting, Error> {
        let manifest = Manifest::read(&run.manifest())?;
        let ready = manifest.times.ready.unwrap_or(0);
        let since_ready = |time: u64| Duration::from_nanos(time.saturating_sub(ready));
        let mut casting = Casting { elections: Vec::new(), faults: Vec::new() };

        // The fault log of a deterministic run does not name the leader, but the status log does.
        if manifest.scenario.mode == Mode::Lockstep && manifest.scenario.upgrade_to.is_none() {
            let mut claims = read_status_log(&run.statuses())?;
            claims.retain(|it| it.role == "leader");
            claims.dedup_by(|next, kept| {
                next.term < kept.term || (next.term, &next.node) == (kept.term, &kept.node)
            });
            casting.elections.extend(
                claims.into_iter().map(|it| Election { at: since_ready(it.time), leader: it.node }),
            );
        }

        let mut events = fault_log::read_fault_log(&run.faults())?.records;
        for event in events.iter_mut().filter(|it| it.leader.is_none()) {
            event.leader = casting.leader_at(since_ready(event.time));
        }
        casting.faults = scripted_faults(&events, ready);
        casting.faults.iter_mut().for_each(pin_data_loss);
        Ok(casting)
    }

    fn election_before(&self, time: Duration) -> Option<&Election> {
        self.elections[..self.elections.partition_point(|it| it.at <= time)].last()
    }

    fn leader_at(&self, time: Duration) -> Option<NodeId> {
        self.election_before(time).map(|it| it.leader.clone())
    }

    /// Gives the faults of the run's script their roles, which mostly leaves that run unchanged.
    pub fn tie_faults(&self, mut scenario: Settings) -> Settings {
        for fault in
            scenario.fault.iter_mut().filter(|it| it.roles.is_empty() && scenario.nodes > 1)
        {
            if let Some(injected) = self.faults.iter().find(|it| it.id == fault.id) {
                fault.roles = injected.roles.clone();
                fault.patience = injected.patience.filter(|_| fault.when.is_some());
            }
        }
        scenario
    }

    /// Also sends each operation to a node of the same role, and lets any node reach a site.
    pub fn tie_all(&self, scenario: Settings) -> Settings {
        let mut scenario = self.tie_faults(scenario);
        if scenario.nodes > 1 {
            scenario.fault.iter_mut().for_each(unpin_site);
            for op in scenario.op.iter_mut().filter(|it| it.node.is_some() && it.leader.is_none()) {
                op.leader = self.leader_at(op.at.0);
            }
        }
        scenario
    }

    /// Makes each timed fault that directly followed an election wait for one.
    pub fn await_elections(&self, mut scenario: Settings) -> Settings {
        let timeout = Duration::from_millis(scenario.timing.election_timeout_ms_max);
        let mut previous = Span::default();
        for fault in &mut scenario.fault {
            let armed = std::mem::replace(&mut previous, fault.at);
            if let Some(election) = self.election_before(fault.at.0)
                && election.at > armed.0
                && fault.when.is_none()
            {
                let (moment, after) =
                    (Some("leader-elected".into()), Some(Span(fault.at.0 - election.at)));
                fault.when = Some(EventTrigger { moment, after, ..EventTrigger::default() });
                (fault.at, fault.patience) = (armed, Some(Span(fault.at.0 - armed.0 + timeout)));
                scenario.time_limit.0 += timeout;
            }
        }
        scenario
    }
}

/// Lets any node trigger a drawn stall and the faults injected during it, because the nodes' roles
/// differ between seeds.
pub fn unpin_site(script: &mut ScriptedFault) {
    if let Some(when) = script.when.as_mut().filter(|it| it.site.is_some()) {
        when.node = None;
        script.targets.retain(|_| script.kind != stall::KIND.name);
    }
}

/// Pins a fault that destroys data to its recorded node. If such faults followed the leader or the
/// node of a trigger, a series of them could destroy the data of a majority.
fn pin_data_loss(script: &mut ScriptedFault) {
    if ["restart-empty", "restart-stale", "damage-"].iter().any(|it| script.kind.starts_with(it)) {
        script.roles = Roles { leader: None, node: None };
    }
}

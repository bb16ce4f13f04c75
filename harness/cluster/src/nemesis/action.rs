//! The actions that faults perform, such as killing nodes or blocking links, and their encoding as
//! parameters in records and scenarios.
//!
//! An action is plain data, which the coordinator executes. It can be decoded from a fault's
//! targets and parameters, so a replay or a script can repeat a fault that was chosen at random.

use protocol::NodeId;
use results::Span;
use results::fault_group::Group;
use results::fault_log::FaultParams;
use serde_json::{Map, Value as Json};

use super::effects::{self, LinkEffects};
use super::kinds::clock;
use super::kinds::damage;
use super::kinds::disk;
use super::kinds::kill;
use super::kinds::lie;
use super::kinds::membership::{self, Members};
use super::kinds::process;
use super::kinds::stall;
use super::kinds::twins;
use super::{Damage, FaultKind};
pub use crate::time::ClockSetting;

/// The effect of a fault, from injection to healing.
#[derive(Clone, Debug, PartialEq)]
pub enum FaultAction {
    /// Kill these nodes; healing restarts them.
    Kill(Vec<NodeId>),
    /// Kill each of these nodes at a crash point; healing restarts them.
    Halt(Vec<NodeId>, HaltPoint),
    /// Kill these nodes; healing corrupts a file of each, and restarts them.
    Damage(Vec<NodeId>, Damage),
    /// Make the disks of these nodes fail; healing restarts those that got an error.
    Disk(Vec<NodeId>, tracer::DiskFault),
    /// Pause these nodes; healing resumes them.
    Pause(Vec<NodeId>),
    /// Hold the thread of this node that has just reached a site, and send it bursts of requests at
    /// these times; healing lets the thread continue.
    Stall(NodeId, Vec<Span>),
    /// Kill or stop the process of this name on these nodes; healing restarts or continues it.
    Process(Vec<NodeId>, String, process::Hit),
    /// Stop and start these nodes in several steps.
    Restart(Vec<NodeId>, super::Restart),
    /// Skew the clocks of these nodes; healing removes the skew.
    Clock(Vec<NodeId>, ClockSetting),
    /// Apply these effects to directed links; healing removes them.
    Links(LinkEffects),
    /// Ask these nodes to lie, with this seed; healing asks them to stop.
    Lie(Vec<NodeId>, u32),
    /// Ask the leader to transfer leadership to this node.
    Transfer(NodeId),
    /// Run the fault's operator action on this node.
    Act(NodeId),
    /// Request these configurations in order; healing makes all nodes voters again.
    Members(Vec<Members>),
}

/// A crash point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HaltPoint {
    /// Within the node's next step, after this many effects.
    Effects(u32),
    /// Between two pending syncs: the earlier write is durable, and the later one is lost.
    BetweenSyncs,
}

impl FaultAction {
    /// The parameters that, together with the targets, determine the action.
    pub fn params(&self) -> FaultParams {
        use FaultAction::*;
        match self.clone() {
            Kill(_) | Pause(_) | Transfer(_) | Act(_) => FaultParams::None,
            Stall(_, bursts) => stall::params(bursts),
            Halt(_, HaltPoint::Effects(after)) => {
                FaultParams::Kill { halt_after: Some(after), between_syncs: None }
            }
            Halt(_, HaltPoint::BetweenSyncs) => {
                FaultParams::Kill { halt_after: None, between_syncs: Some(true) }
            }
            Process(_, process, _) => FaultParams::Process { process },
            Lie(_, seed) => FaultParams::Lie { seed },
            Damage(_, damage) => FaultParams::Damage { place: damage.place },
            Disk(_, fault) => disk::params(fault),
            Clock(_, ClockSetting { offset_ns, rate_ppb, error_max_ns }) => FaultParams::Clock {
                offset_ns: Some(offset_ns),
                rate_ppb: Some(rate_ppb),
                error_max_ns,
            },
            Links(links) => effects::params(&links),
            Restart(_, how) => how.params(),
            Members(members) => FaultParams::Membership { members },
        }
    }

    /// Decodes an action from targets and parameters; `None` if they are incomplete.
    ///
    /// # Errors
    /// A parameter is invalid.
    pub fn read(
        kind: &FaultKind,
        targets: &[NodeId],
        params: &Map<String, Json>,
    ) -> Result<Option<FaultAction>, String> {
        let nodes = || targets.to_vec();
        let names_messages = params.contains_key("messages");
        let Some(group) = kind.group else {
            return Ok(targets.first().cloned().map(FaultAction::Act));
        };

        Ok(match group {
            Group::Disk => disk::read(kind.name, params)?
                .filter(|_| !targets.is_empty())
                .map(|fault| FaultAction::Disk(nodes(), fault)),
            Group::Process => process::read(kind.name, params)?
                .filter(|_| !targets.is_empty())
                .map(|(name, hit)| FaultAction::Process(nodes(), name, hit)),
            // Validate `types` separately, because a script may give it without the links.
            Group::Adversary if params.contains_key("types") => {
                effects::types(params)?;
                effects::read(params)?.map(FaultAction::Links)
            }
            Group::Twins => twins::Rounds::read(params)?.map(|it| FaultAction::Links(it.links())),
            Group::Stall => {
                let bursts = stall::read(params)?;
                targets.first().map(|node| FaultAction::Stall(node.clone(), bursts))
            }
            Group::Lie => lie::read(targets, params)?,

            _ if targets.is_empty() && !names_messages => None,
            Group::Kill => Some(match kill::read(params)? {
                None => FaultAction::Kill(nodes()),
                Some(point) => FaultAction::Halt(nodes(), point),
            }),
            Group::Damage => {
                damage::read(kind.name, params)?.map(|it| FaultAction::Damage(nodes(), it))
            }
            Group::Pause => Some(FaultAction::Pause(nodes())),
            Group::Restart | Group::Upgrade => super::Restart::read(kind.name, params)?
                .filter(|_| !targets.is_empty())
                .map(|how| FaultAction::Restart(nodes(), how)),
            Group::Transfer => targets.first().cloned().map(FaultAction::Transfer),
            Group::Membership => membership::read(params)?.map(FaultAction::Members),
            Group::Clock => {
                clock::read(params)?.map(|setting| FaultAction::Clock(nodes(), setting))
            }
            Group::Partition
            | Group::Drop
            | Group::Delay
            | Group::Duplicate
            | Group::Reorder
            | Group::Replay
            | Group::Tcp
            | Group::Adversary
            | Group::Mitm
            | Group::ClientLinks => effects::read(params)?.map(FaultAction::Links),
        })
    }
}

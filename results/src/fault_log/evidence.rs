//! The `evidence` of a fault event, and the rule that decides whether a fault took effect.

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::{FaultCounters, Members};
use crate::fault_group::Group;
use crate::power_loss::PowerLoss;

/// An observation about a fault. The fields are the keys of its JSON object.
///
/// The format has no tag, so a variant must precede those whose keys are a subset of its own.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
#[expect(missing_docs, reason = "each variant documents its fields")]
pub enum FaultEvidence {
    /// A node exited after SIGKILL, and may have lost unsynced writes.
    Killed { node: NodeId, exit: String, power_loss: Option<PowerLoss> },
    /// A node stopped after SIGSTOP. `state` is that of `/proc/PID/stat`.
    Stopped { node: NodeId, state: char },
    /// A node's supervisor signalled one of its processes.
    Signalled { node: NodeId, process: String, signal: String },
    /// A node exited after SIGTERM.
    Terminated { terminated: NodeId, exit: String },
    /// This incarnation was killed during its recovery.
    CrashedAgain { crashed: NodeId, incarnation: u32 },
    /// This incarnation runs the other version, and has answered.
    Switched { switched: NodeId, incarnation: u32 },
    /// A node exited on a replaced data directory. `incarnation` gets the original back.
    DataRefused { refused_by: NodeId, exit: String, data_of: NodeId, incarnation: u32 },
    /// This incarnation is the first on a replaced data directory.
    DataReplaced { data_of: NodeId, incarnation: u32 },
    /// A node exited by itself after a storage fault.
    Refused { refused_by: NodeId, exit: String },
    /// A file was truncated.
    Truncated { files_of: NodeId, truncated: Json },
    /// A bit was flipped. `flipped` is null if the node had no suitable file.
    Flipped { files_of: NodeId, flipped: Json },
    /// A write or sync of this file failed, was shortened or blocked.
    DiskHit { disk_of: NodeId, file: String },
    /// A node's clock was changed.
    ClockSet { clock_of: NodeId },
    /// A thread was held, if `effective`.
    Stalled { thread_of: NodeId, effective: bool },
    /// A Byzantine node reported the number of messages that it altered.
    Lied { liar: NodeId, lies: u64 },
    /// A node confirmed a leadership transfer.
    Transferred { leads: NodeId, said_by: NodeId },
    /// A node confirmed a configuration change.
    MembersChanged { members: Members, said_by: NodeId },
    /// The client program has removed a member, whose process is to be stopped.
    MemberRemoved { stop_node: NodeId },
    /// The client program has added a member, whose process is to be started.
    MemberAdded { start_node: NodeId },
    /// A node confirmed an operator action. A disaster recovery leaves only the `survivor`.
    Acted { said_by: NodeId, survivor: Option<NodeId> },
    /// The fault was skipped, or aborted before its last step.
    Abandoned { reason: SkipReason },
    /// The traffic that a link fault affected.
    Traffic(FaultCounters),
    /// The evidence of another version or program, with its own claim. It cannot be written.
    #[serde(skip)]
    Unknown { effective: bool },
}

/// Why a fault was skipped or aborted. It is stored as a sentence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SkipReason {
    /// The fault was still pending at the time limit.
    #[serde(rename = "the time for faults was over before it came")]
    TooLate,
    /// A reason that no check interprets.
    #[serde(untagged)]
    Other(String),
}

/// The `evidence` of a `heal` event.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Healing {
    /// Set if the fault was not healed, but ended with the run.
    pub ended: Option<String>,
    /// Why the fault's request was never granted.
    pub in_vain: Option<String>,
    /// The number of outages of a flapping link.
    pub outages: Option<u64>,
    /// The nodes that were sent SIGCONT.
    pub continued: Option<Vec<NodeId>>,
    /// The nodes that were started again.
    pub restarted: Option<Vec<NodeId>>,
}

impl FaultEvidence {
    /// Whether it proves that a fault of this group took effect. Operator actions have no group.
    ///
    /// Preparations prove nothing: a node is killed before its files are corrupted, but that kill
    /// does not show that a bit was flipped.
    pub fn proves(&self, group: Option<Group>) -> bool {
        use FaultEvidence::*;
        let is_its_purpose = match group {
            Some(Group::Kill) => matches!(self, Killed { .. }),
            Some(Group::Pause) => matches!(self, Stopped { .. }),
            Some(Group::Process) => matches!(self, Signalled { .. }),
            Some(Group::Stall) => matches!(self, Stalled { .. }),
            Some(Group::Damage) => {
                matches!(self, Flipped { .. } | Truncated { .. } | Refused { .. })
            }
            Some(Group::Disk) => matches!(self, DiskHit { .. } | Refused { .. }),
            Some(Group::Restart) => matches!(
                self,
                Terminated { .. } | CrashedAgain { .. } | DataReplaced { .. } | DataRefused { .. }
            ),
            Some(Group::Upgrade) => matches!(self, Switched { .. }),
            Some(Group::Clock) => matches!(self, ClockSet { .. }),
            Some(Group::Lie) => matches!(self, Lied { .. }),
            Some(Group::Transfer) => matches!(self, Transferred { .. }),
            Some(Group::Membership) => {
                matches!(self, MembersChanged { .. } | MemberRemoved { .. } | MemberAdded { .. })
            }
            None => matches!(self, Acted { .. } | MemberRemoved { .. } | MemberAdded { .. }),
            Some(group) => group.acts_on_links() && matches!(self, Traffic(_)),
        };

        is_its_purpose && self.is_change(group)
    }

    /// Whether anything changed, if only in preparation. It is stored as `effective`.
    pub fn is_change(&self, group: Option<Group>) -> bool {
        use FaultEvidence::*;
        match self {
            Killed { .. } | Stopped { .. } | Signalled { .. } | CrashedAgain { .. } => true,
            DataRefused { .. } | DataReplaced { .. } | Refused { .. } | Truncated { .. } => true,
            DiskHit { .. } | ClockSet { .. } | Switched { .. } | Transferred { .. } => true,
            MembersChanged { .. } | MemberRemoved { .. } | MemberAdded { .. } => true,
            Acted { .. } => true,
            Terminated { .. } => group != Some(Group::Upgrade),
            Flipped { flipped, .. } => !flipped.is_null(),
            Stalled { effective, .. } | Unknown { effective } => *effective,
            Lied { lies, .. } => *lies > 0,
            Traffic(counters) => counters.took_effect(),
            Abandoned { .. } => false,
        }
    }

    /// The node that the harness killed or stopped, or one of whose processes it did.
    pub fn signalled_node(&self) -> Option<&NodeId> {
        use FaultEvidence::*;
        match self {
            Killed { node, .. } | Stopped { node, .. } | Signalled { node, .. } => Some(node),
            _ => None,
        }
    }

    /// Stored evidence that denies its effect is never decoded as a change.
    pub(super) fn decode(json: &Json, group: Option<Group>) -> FaultEvidence {
        let claim = json["effective"].as_bool();
        let is_plausible = |evidence: &FaultEvidence| match claim {
            Some(claim) => claim == evidence.is_change(group),
            // Every counter is optional, so any object would pass for traffic.
            None => *evidence != FaultEvidence::Traffic(FaultCounters::default()),
        };
        let known = json.as_object().and_then(|it| FaultEvidence::deserialize(it).ok());
        let known = known.filter(is_plausible);
        known.unwrap_or(FaultEvidence::Unknown { effective: claim == Some(true) })
    }

    pub(super) fn encode(&self, group: Option<Group>) -> Json {
        let mut json = match self {
            FaultEvidence::Flipped { .. } => json!(self),
            _ => super::without_nulls(self),
        };
        json["effective"] = self.is_change(group).into();
        json
    }
}

impl std::fmt::Display for SkipReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.serialize(f)
    }
}

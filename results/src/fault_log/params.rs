//! The `params` of an injected fault. With its targets, they determine what the fault does.

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};

use crate::Span;
use crate::fault_group::Group;

/// The parameters of a fault, by group. The manual's page on faults describes each key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "group")]
#[expect(missing_docs, reason = "the manual documents the keys")]
pub enum FaultParams {
    /// The fault has no parameters, or none that this version knows.
    #[default]
    None,
    Kill {
        halt_after: Option<u32>,
        between_syncs: Option<bool>,
    },
    Damage {
        place: u64,
    },
    Disk {
        skip: u64,
        once: Option<bool>,
        errno: Option<String>,
        drop_dirty: Option<bool>,
    },
    Stall {
        bursts: Option<Vec<Span>>,
    },
    Process {
        process: String,
    },
    Clock {
        offset_ns: Option<i64>,
        rate_ppb: Option<i64>,
        error_max_ns: Option<u64>,
    },
    #[serde(alias = "upgrade")]
    Restart {
        grace_ns: Option<u64>,
        crashes: Option<u64>,
        after_ns: Option<u64>,
        halt_after: Option<u32>,
    },
    Membership {
        members: Vec<Members>,
    },
    Lie {
        seed: u32,
    },
    Links(Box<LinkParams>),
}

/// The parameters of a fault that acts on links.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct LinkParams {
    /// The directed links, such as `n1->n2`.
    pub links: Option<Vec<String>>,
    /// The effect on all of them.
    #[serde(flatten)]
    pub effect: Option<LinkEffect>,
    /// Scripts may put anything in these keys, which must not hide the links and the effect.
    #[serde(flatten)]
    pub shape: Option<LinkShape>,
}

/// How the links of a fault were chosen, or how they change with time.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
#[expect(missing_docs, reason = "the manual documents the keys")]
pub enum LinkShape {
    Messages { messages: Vec<String> },
    Ring { ring: Vec<NodeId> },
    Zones { zones: Vec<Vec<NodeId>> },
    Rounds { rounds: Vec<Vec<Vec<NodeId>>>, every: Option<Span> },
    Flap { down: Span, up: Span, sides: Option<Vec<Vec<NodeId>>> },
    Sides { sides: Vec<Vec<NodeId>> },
}

/// The effect of a fault on a link.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "effect")]
#[expect(missing_docs, reason = "the manual documents the effects")]
pub enum LinkEffect {
    Block,
    Cut,
    Intercept,
    Withhold { types: Vec<String> },
    Drop { probability: f64 },
    Delay { min: Span, max: Span, shape: Option<String> },
    Duplicate { probability: f64 },
    Reorder { probability: f64, max: Span },
    Replay { probability: f64, max: Span },
    Reset { probability: f64 },
    LoseReply { probability: f64 },
    Corrupt { probability: f64 },
    HalfOpen,
    Throttle { bytes_per_second: u64 },
    Fragment { max_bytes: u64 },
}

/// A cluster configuration. Both lists are in node order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Members {
    /// The voting members.
    pub voters: Vec<NodeId>,
    /// Non-voting members, which only replicate the log.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub learners: Vec<NodeId>,
}

impl Members {
    /// The configuration with these members.
    pub fn new(voters: Vec<NodeId>, learners: Vec<NodeId>) -> Members {
        Members { voters, learners }
    }
}

/// Selects the variant for serde. It is not stored, because the fault's name implies it.
const TAG: &str = "group";

impl FaultParams {
    /// The `params` of a record or a script.
    pub fn encode(&self) -> Map<String, Json> {
        let Json::Object(mut params) = super::without_nulls(self) else { return Map::new() };
        params.remove(TAG);
        params
    }

    pub(super) fn decode(params: &Map<String, Json>, group: Option<Group>) -> FaultParams {
        let is_local = |it: &Group| !it.acts_on_links();
        let mut tagged = json!(params);
        tagged[TAG] = group.filter(is_local).map_or("links", Group::name).into();
        FaultParams::deserialize(tagged).unwrap_or_default()
    }
}

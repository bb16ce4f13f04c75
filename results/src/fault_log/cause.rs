//! The `trigger` of a fault event: why the fault was injected at that time.

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::link::Link;
use crate::trigger::{EventTrigger, Point};

/// What made a fault due. Times are in nanoseconds, and `armed_ns` counts from the start of the
/// workload.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "each variant documents its fields")]
pub enum Cause {
    /// Its time came.
    #[default]
    #[serde(rename = "schedule")]
    Schedule,
    /// An event matched its trigger, and the harness saw it `late_ns` later.
    #[serde(untagged)]
    Fired {
        when: Box<EventTrigger>,
        armed_ns: Option<u64>,
        event: MatchedEvent,
        late_ns: Option<u64>,
        episode: Option<usize>,
    },
    /// Its trigger timed out. `expired` is always true.
    #[serde(untagged)]
    Expired { when: Box<EventTrigger>, armed_ns: Option<u64>, expired: bool },
    /// The episode of this number asked for it, without a trigger.
    #[serde(untagged)]
    Episode { episode: usize },
}

/// The event that fired a trigger.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
#[expect(missing_docs, reason = "each variant documents its fields")]
pub enum MatchedEvent {
    /// A thread reached a site. Without debug information, `file` is empty and `line` is 0.
    Site { node: NodeId, site: String, function: String, file: String, line: u32 },
    /// A message of this type was sent, or was about to arrive.
    Message { message: String, link: String, point: Point },
    /// A node emitted a trace event with this `ev` and `seq`.
    Trace { trace: Option<Json>, node: NodeId, seq: Option<Json> },
}

impl Cause {
    /// The trigger that fired or timed out.
    pub fn trigger(&self) -> Option<&EventTrigger> {
        match self {
            Cause::Fired { when, .. } | Cause::Expired { when, .. } => Some(when),
            Cause::Schedule | Cause::Episode { .. } => None,
        }
    }

    /// The name of the site that the trigger waited for.
    pub fn site(&self) -> Option<&str> {
        self.trigger()?.site.as_deref()
    }

    /// Whether the fault belongs to an episode.
    pub fn is_episode(&self) -> bool {
        matches!(self, Cause::Episode { .. } | Cause::Fired { episode: Some(_), .. })
    }
}

impl MatchedEvent {
    /// The node at which it happened: for a message, its sender or, on arrival, its receiver.
    pub(crate) fn actor(self) -> Option<NodeId> {
        match self {
            MatchedEvent::Site { node, .. } | MatchedEvent::Trace { node, .. } => Some(node),
            MatchedEvent::Message { link, point, .. } => {
                Link::parse(&link).map(|it| if point == Point::Sent { it.from } else { it.to })
            }
        }
    }
}

//! Triggers: the conditions that scripted faults and operations wait for.

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use crate::link::Link;
use crate::{Error, Span};

/// A condition on trace events, messages or sites. The trigger fires at an event that matches it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct EventTrigger {
    /// A named moment, such as `leader-elected`, in place of `trace` or `message`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moment: Option<String>,
    /// A trace event with this `ev`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trace: Option<String>,
    /// A message of this type; `*` matches any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// A thread reaches the site of this name, which `whitewater list sites` finds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// The node of the trace event or the site; absent: any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// The message's link, such as `n1->n3`; either end may be `*`. Absent: any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// Whether the trigger fires when the message is sent or when it arrives.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub point: Option<Point>,
    /// Constraints on the trace event's fields: an exact value, or `{ min = 5 }`.
    #[serde(rename = "where", skip_serializing_if = "Map::is_empty")]
    pub fields: Map<String, Json>,
    /// Fires at the nth matching event. Default: 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub count: Option<u32>,
    /// A delay after the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<Span>,
}

/// A point in the delivery of a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Point {
    /// The sender has sent it.
    #[default]
    Sent,
    /// It is about to be delivered.
    Arriving,
}

impl EventTrigger {
    /// Checks that the trigger names exactly one type of event, and sets only fields that apply to
    /// that type.
    ///
    /// # Errors
    /// [`Error::Setting`].
    pub fn validate(&self) -> Result<(), Error> {
        let given = || format!("when = {}", serde_json::json!(self));
        let kinds = [&self.moment, &self.trace, &self.message, &self.site];
        if kinds.iter().filter(|kind| kind.is_some()).count() != 1 {
            let wanted = "a condition: it names one of `moment`, `trace`, `message`, `site`";
            return Err(Error::setting(&given(), wanted));
        }
        if let Some(link) = &self.link
            && Link::parse(link).is_none()
        {
            return Err(Error::setting(link, "a link such as `n1->n3`, `*->n3` or `c0->*`"));
        }
        if self.trace.is_some() && (self.link.is_some() || self.point.is_some()) {
            let wanted = "a condition: a trace event has a `node`, no `link` and no `point`";
            return Err(Error::setting(&given(), wanted));
        }
        if self.message.is_some() && (self.node.is_some() || !self.fields.is_empty()) {
            let wanted = "a condition: a message has a `link`, no `node` and no `where`";
            return Err(Error::setting(&given(), wanted));
        }
        let is_filtered = self.link.is_some() || self.point.is_some() || !self.fields.is_empty();
        if self.site.as_ref().is_some_and(|site| site.is_empty() || is_filtered) {
            let wanted = "a condition: a site has a name, and no `link`, `point` or `where`";
            return Err(Error::setting(&given(), wanted));
        }
        if self.count == Some(0) {
            return Err(Error::setting(&given(), "a condition: `count` must be at least 1"));
        }
        Ok(())
    }
}

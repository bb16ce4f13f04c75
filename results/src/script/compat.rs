//! The deprecated, exhaustive versions of the script types. They cannot express site triggers or
//! operation triggers, so converting to them drops those triggers.

#![expect(deprecated, reason = "defines the deprecated items")]
#![expect(missing_docs, reason = "the successors document the fields and methods")]

use std::path::Path;

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use super::{EventTrigger, Expectation, Point, Roles, ScriptedFault, ScriptedOp};
use crate::toml_file::parse_toml;
use crate::{Error, FaultEvent, Span};

/// Defines a deprecated struct that is serialised in the same form as its successor. Both types
/// have a trigger in the optional `when` field.
macro_rules! predecessor {
    (
        $old:ident, $new:ident, $name:literal, $note:literal,
        { $($field:ident: $ty:ty,)* } $($when:ident)?
    ) => {
        #[deprecated(note = $note)]
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        #[serde(from = $name, into = $name)]
        pub struct $old {
            $(pub $field: $ty,)*
            $(pub $when: Option<Trigger>,)?
        }

        impl From<$new> for $old {
            fn from(new: $new) -> $old {
                $old { $($field: new.$field,)* $($when: new.$when.map(Into::into))? }
            }
        }

        impl From<$old> for $new {
            fn from(old: $old) -> $new {
                let mut new = $new::default();
                ($(new.$field,)*) = ($(old.$field,)*);
                $(new.$when = old.$when.map(Into::into);)?
                new
            }
        }
    };
}

predecessor!(FaultScript, ScriptedFault, "ScriptedFault", "use `ScriptedFault`", {
    id: Option<u32>, kind: String, at: Span, patience: Option<Span>, lasts: Option<Span>,
    targets: Vec<NodeId>, roles: Roles, params: Map<String, Json>,
} when);
predecessor!(OpScript, ScriptedOp, "ScriptedOp", "use `ScriptedOp`", {
    client: u32, at: Span, f: String, key: Option<Json>, value: Json, node: Option<NodeId>,
});
predecessor!(Trigger, EventTrigger, "EventTrigger", "use `EventTrigger`", {
    moment: Option<String>, trace: Option<String>, message: Option<String>, node: Option<NodeId>,
    link: Option<String>, point: Option<Point>, fields: Map<String, Json>, count: Option<u32>,
    after: Option<Span>,
});

impl Default for Trigger {
    fn default() -> Trigger {
        EventTrigger::default().into()
    }
}

impl Trigger {
    pub fn validate(&self) -> Result<(), Error> {
        EventTrigger::from(self.clone()).validate()
    }
}

impl FaultScript {
    pub fn validate(&self) -> Result<(), Error> {
        ScriptedFault::from(self.clone()).validate()
    }
}

#[deprecated(note = "use `scripted_faults`")]
pub fn fault_scripts(events: &[FaultEvent], ready_ns: u64) -> Vec<FaultScript> {
    // The old types have no site triggers. Stalls are therefore left out, and other faults that a
    // site triggered are scripted at their recorded times.
    let mut events = Vec::from_iter(events.iter().filter(|it| it.fault != "stall").cloned());
    for event in events.iter_mut().filter(|it| it.cause().site().is_some()) {
        event.trigger = Json::Null;
    }
    super::scripted_faults(&events, ready_ns).into_iter().map(Into::into).collect()
}

/// The `[expect]` table without its signature.
#[deprecated(note = "use `Expectation`")]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expect {
    /// The check that the scenario violates.
    pub violation: String,
}

impl Expectation {
    /// Reads the table of a scenario file, if it has one.
    ///
    /// # Errors
    /// [`Error::Io`]; [`Error::Config`] with line and column.
    #[deprecated(note = "use `PartialSettings::expect`")]
    pub fn read(path: &Path) -> Result<Option<Expectation>, Error> {
        #[derive(Deserialize)]
        struct File {
            expect: Option<Expectation>,
        }
        let text = std::fs::read_to_string(path).map_err(Error::io("read", path))?;
        parse_toml(&text, path).map(|file: File| file.expect)
    }
}

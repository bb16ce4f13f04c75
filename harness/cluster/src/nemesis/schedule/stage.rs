//! The parameters `stage`, `agree` and `ask`, with which a script sequences its faults
//! (docs/reference/scenarios.md).
//!
//! Stages lead a cluster through an exact sequence of network conditions. An ordinary link fault is
//! extended until it has affected a message, whereas a stage ends on time, or earlier at a trigger.
//! `ask` names the node to which a membership fault sends its requests.

use protocol::NodeId;
use results::script::{EventTrigger, ScriptedFault};
use results::spelling;
use serde::Deserialize as _;
use serde_json::{Map, Value as Json};

use super::moments::Condition;

/// The parameter whose value is `true`, or the trigger that ends the stage early.
pub const STAGE: &str = "stage";
/// The parameter that names a field of the stage's trace event, on which all targets must agree.
pub const AGREE: &str = "agree";
/// The parameter that names the node to which a membership fault sends its requests.
pub const ASK: &str = "ask";

/// The trigger that ends a stage early.
pub fn end(script: &ScriptedFault) -> Option<EventTrigger> {
    EventTrigger::deserialize(script.params.get(STAGE)?).ok()
}

/// The triggers that start and end a fault.
pub fn triggers(script: &ScriptedFault) -> impl Iterator<Item = EventTrigger> {
    script.when.clone().into_iter().chain(end(script))
}

/// The value of `ask`.
pub fn asked(params: &Map<String, Json>) -> Option<NodeId> {
    params.get(ASK)?.as_str().map(NodeId::new)
}

/// Validates these parameters.
pub fn check(script: &ScriptedFault, nodes: &[NodeId]) -> Result<(), String> {
    let is_known = asked(&script.params).is_some_and(|node| nodes.contains(&node));
    if script.params.contains_key(ASK) && !(is_known && script.kind.starts_with("membership-")) {
        let asked = &script.params[ASK];
        return Err(format!("`ask` needs a membership fault and the id of a node, not {asked}"));
    }
    if let Some(field) = script.params.get(AGREE) {
        let is_of_all =
            |it: EventTrigger| it.trace.is_some() && it.node.is_none() && it.count.is_none();
        let Some(field) = field.as_str().filter(|_| end(script).is_some_and(is_of_all)) else {
            let wanted = "a field's name, and a `stage` with a `trace` but no `node` or `count`";
            return Err(format!("`agree` needs {wanted}"));
        };
        spelling::require("field of `agree`", field, ["idx", "term"], "")?;
    }
    let Some(stage) = script.params.get(STAGE) else { return Ok(()) };
    if script.lasts.is_none() || script.when.is_some() {
        return Err("`stage` needs `for`, and excludes `when`".into());
    }
    if *stage != Json::Bool(true) {
        let trigger = EventTrigger::deserialize(stage)
            .map_err(|error| format!("`stage` must be true or a trigger: {error}"))?;
        trigger.validate().map_err(|error| error.to_string())?;
        Condition::new(&trigger)?;
    }
    Ok(())
}

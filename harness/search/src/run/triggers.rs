//! Finds the triggers of a script whose events the run cannot observe.

use cluster::nemesis::schedule::moments::Condition;
use cluster::nemesis::{self, Need};
use cluster::system::System;
use judge::CheckerChoice;
use protocol::describe::Describe;
use protocol::framing::Framing;
use results::Settings;
use results::script::ScriptedFault;

use super::Prepared;

impl Prepared {
    /// The scripted triggers that cannot fire.
    pub fn unsupported_triggers(&self) -> Vec<String> {
        unsupported_triggers(&self.scenario, &self.built.system, self.built.describe.as_ref())
    }
}

/// The missing requirement, if the run cannot observe a trigger's event.
fn trigger_need(
    condition: &Condition,
    scenario: &Settings,
    system: &System,
    describe: Option<&Describe>,
) -> Option<&'static str> {
    let Some([kind, src, dest]) = condition.message_pattern() else {
        let has_traces = scenario.trace && system.writes_traces(describe);
        return (condition.is_about_traces() && !has_traces)
            .then_some("traces from the nodes (feature `trace`)");
    };
    if system.backend(scenario.mode).capabilities().routes_messages {
        return None;
    }
    let names_client = [src, dest].into_iter().flatten().any(|end| end.starts_with('c'));
    // Assume that a client is the source of a request and the destination of a reply, unless the
    // trigger's link names that endpoint.
    let is_operation = |kind: &str| {
        let client_end = if kind == "error" || kind.ends_with("_ok") { dest } else { src };
        client_end.is_none()
            && (kind == "error"
                || CheckerChoice::operations().any(|f| f == kind.trim_end_matches("_ok")))
    };
    let sees_clients = system.client.is_none();
    if names_client || kind.is_some_and(is_operation) {
        return (!sees_clients).then_some(Need::OwnClients.name());
    }
    let matches_clients = sees_clients && kind.is_none() && src.and(dest).is_none();
    let is_decoded = scenario.trace && system.decodes();
    (!matches_clients && !is_decoded && system.stream_framing() == Framing::Opaque)
        .then_some("a `peer_framing`, and no ports other than `client` and `peer`")
}

/// The scripted triggers that cannot fire. A run with such a trigger is not refused, so that older
/// scenarios and replays still show their violations. Its verdict cannot be `valid`, however.
pub fn unsupported_triggers(
    scenario: &Settings,
    system: &System,
    describe: Option<&Describe>,
) -> Vec<String> {
    let unsupported = |(number, script): (usize, &ScriptedFault)| {
        let condition = Condition::new(&nemesis::schedule::stage::triggers(script).next()?).ok()?;
        let need = trigger_need(&condition, scenario, system, describe)?;
        Some(format!(
            "the trigger of fault {number} ({}) is unsupported: it needs {need}",
            script.kind
        ))
    };
    (1..).zip(&scenario.fault).filter_map(unsupported).collect()
}

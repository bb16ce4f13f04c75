//! Replaces the names of services and roles in a scenario's script with the ids of their nodes.
//!
//! A user can then write a fault's target as the Compose file names it, while the rest of the
//! harness sees node ids such as `n1`.

use cluster::net::CLIENTS_HOST;
use cluster::system::System;
use protocol::NodeId;
use results::Settings;
use results::link::Link;
use results::script::EventTrigger;
use serde_json::Value as Json;

use super::UsageError;

/// A name of several nodes stands for all of them in `targets` and `links`, and is an error
/// elsewhere. Unknown names are left to the validation.
pub(super) fn resolve(mut scenario: Settings, system: &System) -> Result<Settings, UsageError> {
    let nodes = system.nodes(scenario.nodes);
    let all = |name: &NodeId| match system.nodes_named(name.as_str(), &nodes) {
        _ if nodes.contains(name) => vec![name.clone()],
        named if !named.is_empty() => named,
        _ if system.hostnames(None, &nodes).iter().any(|it| it == name.as_str()) => {
            vec![CLIENTS_HOST.into()]
        }
        _ => vec![name.clone()],
    };

    let one = |name: &mut NodeId| {
        let several =
            |_| UsageError(format!("`{name}` has several nodes: name one, as in `{name}-1`"));
        [*name] = <[NodeId; 1]>::try_from(all(name)).map_err(several)?;
        Ok::<_, UsageError>(())
    };

    let in_trigger = |trigger: &mut EventTrigger| {
        if let Some(mut link) = trigger.link.as_deref().and_then(Link::parse) {
            one(&mut link.from).and_then(|()| one(&mut link.to))?;
            trigger.link = Some(link.to_string());
        }
        trigger.node.iter_mut().try_for_each(one)
    };

    let links = |name: &Json| {
        let Some(Link { from, to }) = name.as_str().and_then(Link::parse) else {
            return vec![name.clone()];
        };
        let pairs = all(&from)
            .into_iter()
            .flat_map(|from| all(&to).into_iter().map(move |to| Link::new(from.clone(), to)));
        pairs
            .filter(|it| it.from != it.to || from == to && nodes.contains(&from))
            .map(|it| it.to_string().into())
            .collect()
    };

    for fault in &mut scenario.fault {
        fault.targets = fault.targets.iter().flat_map(all).collect();
        fault.when.iter_mut().try_for_each(in_trigger)?;
        if let Some(Json::Array(names)) = fault.params.get_mut("links")
            && !system.roles.0.is_empty()
        {
            *names = names.iter().flat_map(links).collect();
        }
    }
    for op in &mut scenario.op {
        op.node.iter_mut().try_for_each(one)?;
        op.when.iter_mut().try_for_each(in_trigger)?;
    }

    Ok(scenario)
}

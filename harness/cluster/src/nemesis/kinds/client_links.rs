//! `client-links`: delays, drops or duplicates client requests and replies.
//!
//! For the cluster this is no different from clients that are slow, disconnect or retry. It tests
//! that a lost reply is not mistaken for an operation that never took effect.

use std::time::Duration;

use protocol::NodeId;
use results::fault_group::Group;
use workloads::random::Draw;

use super::messages::delay;
use crate::nemesis::targets::{choose, names};
use crate::nemesis::{Assumption, FaultAction, FaultKind, Hooks, Need, Plan, Skip, View};
use crate::net::{Effect, TcpEffect};

/// The range of the per-message probability, in percent.
const PERCENT: std::ops::Range<u64> = 10..50;
/// The range of the maximum delay of a replayed message.
const REPLAY_MS: std::ops::Range<u64> = 100..3_000;

pub const LOSE_REPLY: &str = "client-links-lose-reply";

pub const KINDS: &[&FaultKind] = &[
    &FaultKind {
        name: "client-links-delay",
        group: Some(Group::ClientLinks),
        summary: "delay all client requests and replies",
        assumes: None,
        needs: None,
        plan: |view, draw| on_all(view, delay(draw)),
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "client-links-block",
        group: Some(Group::ClientLinks),
        summary: "partition one node from all clients, but not from its peers",
        assumes: None,
        needs: None,
        plan: |view, draw| {
            let up = correct(view).filter(|&node| view.nodes[node].up).collect();
            let node = *choose(view, draw, up, 1).first().ok_or_else(no_node)?;
            Ok(on_nodes(view, &[node], Effect::Block))
        },
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "client-links-drop",
        group: Some(Group::ClientLinks),
        summary: "drop random client requests and replies",
        assumes: None,
        needs: Some(Need::RoutedClients),
        plan: |view, draw| on_all(view, Effect::Drop { probability: probability(draw) }),
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "client-links-replay",
        group: Some(Group::ClientLinks),
        summary: "redeliver random client requests and replies, up to seconds later",
        assumes: Some(Assumption::RetrySafe),
        needs: Some(Need::RoutedClients),
        plan: |view, draw| {
            let probability = probability(draw);
            let max = Duration::from_millis(draw.range(REPLAY_MS));
            on_all(view, Effect::Replay { probability, max })
        },
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: LOSE_REPLY,
        group: Some(Group::ClientLinks),
        summary: "deliver client requests, but lose random replies",
        assumes: Some(Assumption::Listed),
        needs: None,
        plan: lose_replies,
        hooks: Hooks::NONE,
    },
];

fn lose_replies(view: &View<'_>, draw: &mut Draw) -> Result<Plan, Skip> {
    let effect = Effect::Tcp(TcpEffect::LoseReply { probability: probability(draw) });
    let Plan { targets, mut action, .. } = on_all(view, effect)?;
    if let FaultAction::Links(links) = &mut action {
        links.retain(|(from, ..)| targets.contains(from));
    }
    Ok(Plan::new(targets, action))
}

fn no_node() -> Skip {
    Skip("no node is up".into())
}

fn probability(draw: &mut Draw) -> f64 {
    draw.range(PERCENT) as f64 / 100.0
}

fn on_all(view: &View<'_>, effect: Effect) -> Result<Plan, Skip> {
    if !correct(view).any(|node| view.nodes[node].up) {
        return Err(no_node());
    }
    Ok(on_nodes(view, &correct(view).collect::<Vec<_>>(), effect))
}

/// Clients have no traffic with Byzantine nodes.
fn correct(view: &View<'_>) -> impl Iterator<Item = usize> {
    (0..view.nodes.len()).filter(|&node| !view.byzantine.contains(&view.nodes[node].id))
}

/// Applies the effect to both directions of all links between these nodes and clients.
fn on_nodes(view: &View<'_>, nodes: &[usize], effect: Effect) -> Plan {
    let ids = names(view, nodes);
    let links: Vec<(NodeId, NodeId, Effect)> = ids
        .iter()
        .flat_map(|node| view.clients.iter().map(move |client| (client, node)))
        .flat_map(|(client, node)| {
            [(client.clone(), node.clone(), effect), (node.clone(), client.clone(), effect)]
        })
        .collect();
    Plan::new(ids, FaultAction::Links(links))
}

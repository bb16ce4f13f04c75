//! `mitm`: a man in the middle of one node's key exchanges.

use results::fault_group::Group;
use workloads::random::Draw;

use crate::nemesis::targets::{choose, is_awake, names, peer_links};
use crate::nemesis::{Assumption, FaultKind, Hooks, Need, Plan, Skip, View, link_plan};
use crate::net::Effect;

/// The node option that enables encryption, in systems where it is optional.
pub const OPTION: &str = "encrypt";

pub const KIND: &FaultKind = &FaultKind {
    name: "mitm",
    group: Some(Group::Mitm),
    summary: "substitute public keys on one node's peer links, and decrypt what is sealed to them",
    assumes: Some(Assumption::Listed),
    needs: Some(Need::KeyExchange),
    plan,
    hooks: Hooks::NONE,
};

fn plan(view: &View<'_>, draw: &mut Draw) -> Result<Plan, Skip> {
    let mut links = peer_links(view)?;
    let awake = (0..view.nodes.len()).filter(|&node| is_awake(view, node)).collect();
    let victim = choose(view, draw, awake, 1);
    links.retain(|(from, to)| victim.contains(from) || victim.contains(to));
    Ok(link_plan(view, names(view, &victim), Default::default(), &links, Effect::Intercept))
}

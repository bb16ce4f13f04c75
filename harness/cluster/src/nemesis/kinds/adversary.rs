//! `adversary`: the scheduler of the asynchronous model (Fischer, Lynch and Paterson, 1985), until
//! a global stabilisation time (Dwork, Lynch and Stockmeyer, 1988), which is the fault's heal.
//!
//! It splits the nodes into groups that are one short of a quorum, and withholds the deciding
//! messages between groups. Proposals and timeouts flow, so nodes keep trying, and all the stale
//! votes arrive at GST.

use results::fault_group::Group;
use serde_json::{Map, json};
use workloads::random::Draw;

use crate::nemesis::targets::{majority, names, peer_links};
use crate::nemesis::{Assumption, FaultKind, Hooks, Plan, Skip, View, link_plan};
use crate::net::Effect;

/// Share of random faults in which one node is spared and receives all messages. That node decides
/// while the others time out, which is the case that locks and view changes exist for.
const SPARE_SHARE: f64 = 0.5;

pub const KIND: &FaultKind = &FaultKind {
    name: "adversary",
    group: Some(Group::Adversary),
    summary: "hold the messages that would complete a quorum until a global stabilisation time",
    assumes: Some(Assumption::Listed),
    needs: None,
    plan,
    hooks: Hooks::NONE,
};

/// The adversary's knowledge of the protocol.
#[derive(Clone, Copy, Debug, Default)]
pub struct Aim {
    /// The deciding message types, separated by spaces. Empty if types are not visible.
    pub types: &'static str,
    /// Whether a stable leader is the only receiver of votes. If such a leader were spared, no
    /// message would be withheld.
    pub has_stable_leader: bool,
    /// Whether one node may be spared.
    pub may_spare: bool,
}

fn plan(view: &View<'_>, draw: &mut Draw) -> Result<Plan, Skip> {
    let Aim { types, has_stable_leader, may_spare } = view.aim;
    let mut links = peer_links(view)?;
    let all: Vec<usize> = (0..view.nodes.len()).collect();
    let size = view.quorum.unwrap_or(majority(all.len())).clamp(2, all.len()) - 1;
    let mut group_of: Vec<usize> = all.iter().map(|node| node / size).collect();
    draw.shuffle(&mut group_of);
    let is_follower = |node: &usize| view.leader.is_some_and(|leader| leader != *node);
    let spares = may_spare && !types.is_empty() && draw.chance(SPARE_SHARE);
    let spared = draw.pick(&all).filter(|node| spares && (!has_stable_leader || is_follower(node)));
    links.retain(|(from, to)| group_of[*from] != group_of[*to] && spared != Some(to));
    let notes = Map::from_iter(spared.map(|node| ("spared".into(), json!(view.nodes[*node].id))));
    Ok(link_plan(view, names(view, &all), notes, &links, Effect::Withhold { types }))
}

#[cfg(test)]
mod tests {
    use workloads::random::Stream;

    use super::*;
    use crate::nemesis::FaultAction;
    use crate::nemesis::tests::{nodes, view};

    #[test]
    fn only_a_spared_follower_hears_from_a_quorum() {
        let mut spared = 0;
        for (n, quorum) in [(2, 2), (3, 2), (4, 3), (5, 3), (7, 5)] {
            let nodes = nodes(n);
            for counter in 0..40 {
                let (quorum, may_spare) = (Some(quorum), counter % 2 == 0);
                let aim = Aim { types: "vote", has_stable_leader: true, may_spare };
                let view = View { aim, quorum, ..view(&nodes, Some(0)) };
                let plan = plan(&view, &mut Stream::new(1, "x").at(counter)).unwrap();
                let FaultAction::Links(links) = &plan.action else { panic!("{plan:?}") };
                for node in &nodes {
                    let heard = n - links.iter().filter(|link| link.1 == node.id).count();
                    let is_spared = plan.params.get("spared") == Some(&json!(node.id));
                    assert_eq!(Some(heard) >= quorum, is_spared, "{plan:?}");
                    assert!(!is_spared || (may_spare && node.id != nodes[0].id));
                    spared += usize::from(is_spared);
                }
            }
        }
        assert!(spared > 0);
    }
}

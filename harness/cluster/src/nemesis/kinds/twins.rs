//! `twins`: partitions that separate each Byzantine node from its twin (Bano et al., "Twins: BFT
//! Systems Made Robust", OPODIS 2021).
//!
//! Both copies follow the protocol under one identity. Each reaches different peers, so together
//! they equivocate. A fault has one or more rounds, each a partition.

use std::time::Duration;

use protocol::NodeId;
use results::Span;
use results::fault_group::Group;
use serde::Deserialize as _;
use serde_json::{Map, Value as Json, json};
use workloads::random::Draw;

use super::partition::{draw_effect, notes, peers};
use crate::nemesis::effects::LinkEffects;
use crate::nemesis::{Assumption, FaultAction, FaultKind, Hooks, Need, Plan, Skip, View};
use crate::net::Effect;
use crate::system::Byzantine;
use crate::time::Nanos;

const MS: Nanos = 1_000_000;
/// The parameter with the partitions, each a list of sides.
pub const ROUNDS: &str = "rounds";
/// The parameter with the duration of each round but the last.
const EVERY: &str = "every";

/// Share of faults with several rounds, and the range of the number of rounds.
const SEVERAL_SHARE: f64 = 0.5;
const ROUND_COUNT: std::ops::Range<u64> = 2..6;
/// Share of rounds in which one correct node is isolated from both sides.
const ISOLATED_SHARE: f64 = 0.1;

pub const KIND: &FaultKind = &FaultKind {
    name: "twins",
    group: Some(Group::Twins),
    summary: "partition the nodes so that each Byzantine node and its twin hear different peers",
    assumes: Some(Assumption::Listed),
    needs: Some(Need::Twins),
    plan,
    hooks: Hooks {
        fit: |plan, _, context| fit(&mut plan.params, context.lasts),
        places_twins: true,
        ..Hooks::NONE
    },
};

type Sides = Vec<Vec<NodeId>>;

fn plan(view: &View<'_>, draw: &mut Draw) -> Result<Plan, Skip> {
    peers(view, 2)?;
    if view.byzantine.twins.is_empty() {
        return Err(Skip("no node has a twin".into()));
    }
    let count = if draw.chance(SEVERAL_SHARE) { draw.range(ROUND_COUNT) } else { 1 };
    let rounds: Vec<Sides> = (0..count).map(|_| draw_sides(view, draw)).collect();
    let effect = draw_effect(draw);
    let name = if effect == Effect::Cut { "cut" } else { "block" };
    let every = json!(Span(Duration::from_secs(1)));
    Ok(Plan {
        targets: view.byzantine.originals.clone(),
        params: notes([(ROUNDS, json!(rounds)), (EVERY, every), ("effect", name.into())]),
        action: FaultAction::Links(links(&rounds[0], effect)),
    })
}

/// Draws two sides that each have every Byzantine identity. Usually one side is exactly a quorum,
/// or the correct nodes are split evenly.
fn draw_sides(view: &View<'_>, draw: &mut Draw) -> Sides {
    let Byzantine { originals, twins } = view.byzantine;
    let ids = view.nodes.iter().map(|node| node.id.clone());
    let mut correct: Vec<NodeId> = ids.filter(|id| !originals.contains(id)).collect();
    draw.shuffle(&mut correct);
    let isolated = (correct.len() > 2 && draw.chance(ISOLATED_SHARE)).then(|| correct.remove(0));
    let quorum = view.nodes.len() - view.minority();
    let size = match draw.below(5) {
        0 | 1 => quorum.saturating_sub(originals.len()).min(correct.len()),
        2 | 3 => correct.len().div_ceil(2),
        _ => draw.below(correct.len() as u64 + 1) as usize,
    };
    let mut sides = vec![correct.split_off(size), correct];
    for (original, twin) in originals.iter().zip(twins) {
        let side = draw.below(2) as usize;
        sides[side].push(original.clone());
        sides[1 - side].push(twin.clone());
    }
    sides.extend(isolated.map(|node| vec![node]));
    sides.iter_mut().for_each(|side| side.sort());
    sides.sort();
    sides
}

fn links(sides: &Sides, effect: Effect) -> LinkEffects {
    let mut links = Vec::new();
    for (at, side) in sides.iter().enumerate() {
        for (a, b) in side.iter().flat_map(|a| sides[..at].iter().flatten().map(move |b| (a, b))) {
            links.extend([(a.clone(), b.clone(), effect), (b.clone(), a.clone(), effect)]);
        }
    }
    links
}

/// Spreads drawn rounds evenly over the fault's duration.
fn fit(params: &mut Map<String, Json>, lasts: Option<Nanos>) {
    let rounds = params.get(ROUNDS).and_then(Json::as_array);
    if let (Some(rounds), Some(lasts)) = (rounds, lasts) {
        let ms = (lasts / rounds.len() as u64 / MS).max(1);
        params.insert(EVERY.to_owned(), json!(Span(Duration::from_millis(ms))));
    }
}

/// The partitions of an active fault.
#[derive(Clone, Debug)]
pub struct Rounds {
    /// The current round, and those that follow.
    rest: Vec<Sides>,
    effect: Effect,
    every: Nanos,
    since: Nanos,
}

impl Rounds {
    /// Decodes the rounds; `None` if `rounds` is missing.
    ///
    /// # Errors
    /// A parameter is invalid.
    pub fn read(params: &Map<String, Json>) -> Result<Option<Rounds>, String> {
        let effect = match params.get("effect").map(Json::as_str) {
            None | Some(Some("block")) => Effect::Block,
            Some(Some("cut")) => Effect::Cut,
            Some(_) => return Err("`effect` must be block or cut".into()),
        };
        let every = params.get(EVERY).map(|every| {
            let ns = Span::deserialize(every).ok().and_then(|it| it.0.as_nanos().try_into().ok());
            ns.filter(|ns| *ns >= MS).ok_or("`every` must be a duration of at least \"1ms\"")
        });
        let every = every.transpose()?;
        let Some(rounds) = params.get(ROUNDS) else { return Ok(None) };
        let is_partition = |sides: &Sides| {
            let nodes: Vec<&NodeId> = sides.iter().flatten().collect();
            let is_first = |(at, node)| !nodes[..at].contains(node);
            sides.len() > 1
                && sides.iter().all(|side| !side.is_empty())
                && nodes.iter().enumerate().all(is_first)
        };
        let rest = Vec::<Sides>::deserialize(rounds).ok();
        let rest = rest.filter(|it| !it.is_empty() && it.iter().all(is_partition)).ok_or(
            "`rounds` must be a list of partitions, each with two or more disjoint sides, such as \
             [[[\"n1\", \"n2\", \"n3\"], [\"n4\", \"n5\"]]]",
        )?;
        let every =
            every.or((rest.len() == 1).then_some(0)).ok_or("several rounds need `every`")?;
        Ok(Some(Rounds { rest, effect, every, since: 0 }))
    }

    /// Begins the first round; `None` for other kinds of fault.
    pub fn begin(kind: &FaultKind, params: &Map<String, Json>, now: Nanos) -> Option<Rounds> {
        let rounds = (kind.name == KIND.name).then(|| Rounds::read(params).ok()?)??;
        Some(Rounds { since: now, ..rounds })
    }

    /// The nodes that any round names.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeId> {
        self.rest.iter().flatten().flatten()
    }

    /// The links that the current round severs.
    pub fn links(&self) -> LinkEffects {
        links(&self.rest[0], self.effect)
    }

    /// When the next round begins. The last one continues until the heal.
    pub fn next_wakeup(&self) -> Option<Nanos> {
        (self.rest.len() > 1).then(|| self.since.saturating_add(self.every))
    }

    /// Enters the next round if it is due, and returns its links.
    pub fn advance(&mut self, now: Nanos) -> Option<LinkEffects> {
        self.next_wakeup().filter(|at| now >= *at)?;
        self.rest.remove(0);
        self.since = now;
        Some(self.links())
    }
}

/// Extends a plan that was drawn for the members, so that it treats both copies as one node.
/// Faults on storage and on single processes affect only the original.
pub(crate) fn extend(plan: Plan, byzantine: &Byzantine) -> Plan {
    let copies = |node: &NodeId| [node.clone()].into_iter().chain(byzantine.twin_of(node).cloned());
    let all = |nodes: &[NodeId]| nodes.iter().flat_map(copies).collect::<Vec<_>>();
    let action = match &plan.action {
        FaultAction::Kill(nodes) => FaultAction::Kill(all(nodes)),
        FaultAction::Halt(nodes, point) => FaultAction::Halt(all(nodes), *point),
        FaultAction::Pause(nodes) => FaultAction::Pause(all(nodes)),
        FaultAction::Clock(nodes, setting) => FaultAction::Clock(all(nodes), *setting),
        FaultAction::Links(links) => {
            let mut extended = Vec::new();
            for (from, to, effect) in links {
                for from in copies(from) {
                    extended.extend(copies(to).map(|to| (from.clone(), to, *effect)));
                }
            }
            FaultAction::Links(extended)
        }
        _ => return plan,
    };
    let mut params = plan.params;
    if let Some(sides) = params.get_mut("sides")
        && let Ok(members) = Sides::deserialize(&*sides)
    {
        *sides = members.iter().map(|side| json!(all(side))).collect();
    }
    Plan::with_notes(all(&plan.targets), params, action)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use workloads::random::Stream;

    use super::*;
    use crate::nemesis::tests::{nodes, view};
    use crate::nemesis::{by_name, plan_from_params};

    fn byzantine(members: usize, count: usize) -> Byzantine {
        let ids = |first| (first..first + count).map(|at| NodeId::new(format!("n{at}"))).collect();
        Byzantine { originals: ids(1), twins: ids(members + 1) }
    }

    #[test]
    fn both_sides_have_a_quorum_often_but_only_beyond_the_tolerance() {
        for (members, quorum, count, expected) in
            [(4, 3, 1, 0..1), (4, 3, 2, 150..201), (7, 5, 2, 0..1), (7, 5, 3, 120..201)]
        {
            let (nodes, byzantine) = (nodes(members), &byzantine(members, count));
            let view = View { byzantine, quorum: Some(quorum), ..view(&nodes, None) };
            let forks = (0..200).filter(|at| {
                let sides = draw_sides(&view, &mut Stream::new(1, "twins").at(*at));
                assert_eq!(sides.iter().flatten().collect::<BTreeSet<_>>().len(), members + count);
                for side in &sides {
                    let identities = side.iter().map(|node| byzantine.identity(node));
                    assert_eq!(identities.collect::<BTreeSet<_>>().len(), side.len());
                }
                sides.iter().filter(|side| side.len() >= quorum).count() == 2
            });
            let forks = forks.count();
            assert!(expected.contains(&forks), "{count} of {members}: {forks}");
        }
    }

    #[test]
    fn rounds_divide_the_fault_and_the_last_one_stays() {
        let rounds = json!([[["n1"], ["n2"]], [["n1"], ["n3"]], [["n2"], ["n3"]]]);
        let mut params = notes([(ROUNDS, rounds)]);
        assert!(Rounds::read(&params).unwrap_err().contains("`every`"));
        fit(&mut params, Some(300 * MS));
        let mut rounds = Rounds::begin(KIND, &params, 0).unwrap();
        let changes: Vec<u64> = (0..900).filter(|ms| rounds.advance(ms * MS).is_some()).collect();
        assert_eq!(changes, [100, 200]);
        assert!(rounds.links().contains(&("n2".into(), "n3".into(), Effect::Block)));
        for bad in [json!([]), json!([[["n1"]]]), json!([[["n1"], ["n1"]]]), json!([["n1", "n2"]])]
        {
            assert!(Rounds::read(&notes([(ROUNDS, bad)])).unwrap_err().contains("`rounds`"));
        }
    }

    #[test]
    fn only_byzantine_nodes_lie_and_only_correct_ones_lose_their_clients() {
        let nodes = nodes(4);
        let view = View { byzantine: &byzantine(4, 2), ..view(&nodes, Some(0)) };
        for (name, is_byzantine) in [("lie", true), ("client-links-block", false)] {
            for at in 0..20 {
                let plan = (by_name(name).unwrap().plan)(&view, &mut Stream::new(1, name).at(at));
                let targets = plan.unwrap().targets;
                assert!(targets.iter().all(|it| view.byzantine.contains(it) == is_byzantine));
            }
        }
    }

    #[test]
    fn other_faults_hit_both_copies_and_their_sizes_follow_the_quorum() {
        let (nodes, byzantine) = (nodes(7), &byzantine(7, 1));
        let view = View { byzantine, quorum: Some(5), trigger_node: Some(0), ..view(&nodes, None) };
        for (name, members) in
            [("partition-minority", 2), ("kill-minority", 2), ("pause-majority", 3)]
        {
            let kind = by_name(name).unwrap();
            let drawn = (kind.plan)(&view, &mut Stream::new(1, name).at(0)).unwrap();
            let plan = extend(drawn, byzantine);
            assert_eq!(plan.targets.len(), members + 1, "{name}");
            assert!(plan.targets.contains(&"n8".into()), "{name}");
            if let FaultAction::Links(links) = &plan.action {
                assert_eq!(links.len(), 2 * 3 * 5);
            }
            assert_eq!(plan_from_params(kind, &plan.targets, &plan.params), Ok(Some(plan)));
        }
    }
}

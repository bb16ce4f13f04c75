//! `lie`: Byzantine nodes alter some of their messages and sign them again, as in ByzzFuzz (Winter
//! et al., OOPSLA 2023). Only the node knows its keys and message formats, so the harness asks the
//! node to alter the messages itself.

use protocol::NodeId;
use results::fault_group::Group;
use serde_json::{Map, Value as Json};
use workloads::random::Draw;

use crate::nemesis::targets::{choose, is_awake, names};
use crate::nemesis::{Assumption, Context, FaultAction, FaultKind, Hooks, Need, Plan, Skip, View};

/// The parameter from which the nodes draw their lies.
const SEED: &str = "seed";

pub const KIND: &FaultKind = &FaultKind {
    name: "lie",
    group: Some(Group::Lie),
    summary: "Byzantine nodes alter some of their messages, and sign them again",
    assumes: Some(Assumption::Listed),
    needs: Some(Need::Lie),
    plan,
    hooks: Hooks { admit, ..Hooks::NONE },
};

fn plan(view: &View<'_>, draw: &mut Draw) -> Result<Plan, Skip> {
    let can_lie = |at: &usize| is_awake(view, *at) && view.byzantine.contains(&view.nodes[*at].id);
    let liars: Vec<usize> = (0..view.nodes.len()).filter(can_lie).collect();
    if liars.is_empty() {
        return Err(Skip("no Byzantine node is up and awake".into()));
    }
    let count = 1 + draw.below(liars.len() as u64) as usize;
    let targets = names(view, &choose(view, draw, liars, count));
    Ok(Plan::new(targets.clone(), FaultAction::Lie(targets, draw.bits() as u32)))
}

/// Restricts the targets to Byzantine members that are not lying already.
fn admit(mut plan: Plan, view: &View<'_>, context: &Context<'_>) -> Result<Plan, Skip> {
    let FaultAction::Lie(liars, _) = &mut plan.action else { return Ok(plan) };
    liars.retain(|id| view.byzantine.originals.contains(id) && !context.lying.contains(id));
    if liars.is_empty() {
        return Err(Skip("its nodes are already lying, or are correct".into()));
    }
    plan.targets.clone_from(liars);
    Ok(plan)
}

/// Decodes the action; `None` if the targets or the seed are missing.
pub(crate) fn read(
    targets: &[NodeId],
    params: &Map<String, Json>,
) -> Result<Option<FaultAction>, String> {
    let Some(seed) = params.get(SEED) else { return Ok(None) };
    let seed = seed.as_u64().and_then(|seed| u32::try_from(seed).ok());
    let seed = seed.ok_or("`seed` must be a whole number from 0 to 4294967295")?;
    Ok((!targets.is_empty()).then(|| FaultAction::Lie(targets.to_vec(), seed)))
}

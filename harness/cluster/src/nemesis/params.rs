//! Checks the `params` of a scripted fault before the run.
//!
//! A fault draws the parameters that its script omits, so a misspelt one would silently become random.

use protocol::NodeId;
use results::fault_group::Group;
use results::link::{Link, LinkMessage};
use results::script::ScriptedFault;
use results::spelling::require;
use serde_json::Value as Json;

use super::planning::LINK_DESCRIPTIONS;
use super::schedule::stage::{AGREE, ASK, STAGE};
use super::{FaultKind, HALT_KEYS, effects, kinds, plan_from_params};

const MANUAL: &str = "docs/reference/scenarios.md#parameters";

const OF_LINKS: [&str; 13] = [
    "links",
    "effect",
    "probability",
    "min",
    "max",
    "shape",
    "bytes_per_second",
    "max_bytes",
    "types",
    "messages",
    "by",
    "down",
    "up",
];

/// The parameters that a kind of fault takes or records.
fn names(kind: &FaultKind) -> Vec<&'static str> {
    let Some(group) = kind.group else { return vec![STAGE, AGREE] };
    let own: &[&str] = match group {
        Group::Kill => HALT_KEYS,
        Group::Damage => &["place"],
        Group::Disk => &["skip", "once", "errno", "drop_dirty"],
        Group::Stall => &[kinds::stall::BURSTS],
        Group::Process => &[kinds::process::KEY],
        Group::Clock => &["offset_ns", "rate_ppb", "error_max_ns"],
        Group::Membership => &["members", ASK],
        Group::Lie => &["seed"],
        Group::Twins => &[kinds::twins::ROUNDS, "every", "effect"],
        Group::Restart | Group::Upgrade => match kind.name {
            "restart-crash" => &["crashes", "after_ns", "halt_after"],
            "restart-empty" | "restart-stale" => &[],
            _ => &["grace_ns"],
        },
        _ if group.acts_on_links() => &[&OF_LINKS[..], &LINK_DESCRIPTIONS].concat(),
        _ => &[],
    };
    [own, &[STAGE, AGREE]].concat()
}

/// # Errors
/// A parameter is unknown or invalid.
pub fn check(kind: &FaultKind, script: &ScriptedFault) -> Result<(), String> {
    let params = &script.params;
    params.keys().try_for_each(|key| require("parameter", key, names(kind), MANUAL))?;
    effects::check_values(params)?;

    // Without a target, most parameters would be read only when the fault is due.
    let any_node = [NodeId::new("n1")];
    let targets = if script.targets.is_empty() { &any_node[..] } else { &script.targets };
    plan_from_params(kind, targets, params).map(drop)
}

/// The nodes and clients that the parameters name, apart from the descriptions of links.
pub fn endpoints(script: &ScriptedFault) -> Vec<NodeId> {
    let list = |key: &str| script.params.get(key).and_then(Json::as_array).into_iter().flatten();
    let texts = |key| list(key).filter_map(Json::as_str);

    let messages = texts("messages").filter_map(LinkMessage::parse).map(|it| it.link);
    let links = texts("links").filter_map(Link::parse).chain(messages);
    let members = kinds::membership::read(&script.params).ok().flatten().into_iter().flatten();
    let members = members.flat_map(|it| [it.voters, it.learners].concat());
    links.flat_map(|it| [it.from, it.to]).chain(members).collect()
}

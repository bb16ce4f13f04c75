//! `restart`: graceful shutdown, crashes during recovery, and a replaced data directory.

use results::fault_group::Group;
use results::fault_log::FaultParams;
use serde_json::{Map, Value as Json};
use workloads::random::Draw;

use crate::nemesis::targets::{choose, is_awake, names};
use crate::nemesis::{Assumption, FaultAction, FaultKind, Hooks, Need, Plan, Skip, View};
use crate::time::Nanos;

pub const KINDS: &[&FaultKind] = &[&GRACEFUL, &CRASH, &EMPTY, &STALE];

const GRACEFUL: FaultKind = FaultKind {
    name: "restart-graceful",
    group: Some(Group::Restart),
    summary: "SIGTERM one node, SIGKILL it after a grace period, restart it later",
    assumes: Some(Assumption::Listed),
    needs: Some(Need::Restarts),
    plan: |view, draw| plan(view, draw, Restart::Graceful { grace: GRACE }),
    hooks: Hooks::NONE,
};
const CRASH: FaultKind = FaultKind {
    name: "restart-crash",
    summary: "SIGKILL one node, and again while it recovers",
    plan: plan_crash,
    ..GRACEFUL
};
const EMPTY: FaultKind = FaultKind {
    name: "restart-empty",
    summary: "SIGKILL one node, restart it with an empty data directory",
    plan: |view, draw| plan(view, draw, Restart::Empty),
    ..GRACEFUL
};
const STALE: FaultKind = FaultKind {
    name: "restart-stale",
    summary: "SIGKILL one node, restart it with an older copy of its data directory",
    plan: |view, draw| plan(view, draw, Restart::Stale),
    ..GRACEFUL
};

/// The names of the `upgrade` faults, which are restarts too.
pub const FORWARD: &str = "upgrade-node";
pub const BACK: &str = "upgrade-rollback";

const MS: Nanos = 1_000_000;
/// The default time from SIGTERM to SIGKILL.
pub(crate) const GRACE: Nanos = 10_000 * MS;
const DELAY_MAX: Nanos = 600_000 * MS;
const CRASHES_MAX: u64 = 100;

/// How a node is stopped and started again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restart {
    Graceful {
        grace: Nanos,
    },
    /// Each of the next `crashes` incarnations is killed after `halt_after` file operations, or
    /// else once it has run for `after`.
    Crash {
        crashes: u64,
        after: Nanos,
        halt_after: Option<u32>,
    },
    Empty,
    Stale,
    /// A graceful restart into the version of `upgrade_to`, or back into the initial one.
    Switch {
        grace: Nanos,
        upgraded: bool,
    },
}

pub(crate) fn plan(view: &View<'_>, draw: &mut Draw, how: Restart) -> Result<Plan, Skip> {
    let awake: Vec<usize> = (0..view.nodes.len()).filter(|&node| is_awake(view, node)).collect();
    if awake.is_empty() {
        return Err(Skip("no node is up and awake".into()));
    }
    let targets = names(view, &choose(view, draw, awake, 1));
    Ok(Plan::new(targets.clone(), FaultAction::Restart(targets, how)))
}

fn plan_crash(view: &View<'_>, draw: &mut Draw) -> Result<Plan, Skip> {
    // Log-uniform, because the length of recovery varies widely between products.
    let scale = 1 << draw.below(7);
    let point = draw.range(scale..2 * scale);
    let halt_after = view.can_halt.then_some(point as u32 - 1);
    let how = Restart::Crash { crashes: draw.range(1..4), after: point * 4 * MS, halt_after };
    plan(view, draw, how)
}

impl Restart {
    pub fn loses_data(self) -> bool {
        matches!(self, Restart::Empty | Restart::Stale)
    }

    pub(crate) fn params(self) -> FaultParams {
        let (grace_ns, crashes, after_ns, halt_after) = match self {
            Restart::Graceful { grace } | Restart::Switch { grace, .. } => {
                (Some(grace), None, None, None)
            }
            Restart::Crash { crashes, after, halt_after } => {
                (None, Some(crashes), Some(after), halt_after)
            }
            Restart::Empty | Restart::Stale => return FaultParams::None,
        };
        FaultParams::Restart { grace_ns, crashes, after_ns, halt_after }
    }

    /// The restart of a fault with this name; `None` for other faults.
    pub(crate) fn read(name: &str, params: &Map<String, Json>) -> Result<Option<Restart>, String> {
        let number = |key: &str, min: u64, max: u64| {
            let valid = |value: &Json| {
                let number = value.as_u64().filter(|it| (min..=max).contains(it));
                number.ok_or_else(|| format!("`{key}` must be an integer from {min} to {max}"))
            };
            params.get(key).map(valid).transpose()
        };
        let grace = || number("grace_ns", 0, DELAY_MAX).map(|it| it.unwrap_or(GRACE));
        let how = match name {
            "restart-graceful" => Restart::Graceful { grace: grace()? },
            "restart-crash" => Restart::Crash {
                crashes: number("crashes", 1, CRASHES_MAX)?.unwrap_or(1),
                after: number("after_ns", 0, DELAY_MAX)?.unwrap_or(20 * MS),
                halt_after: number("halt_after", 0, u32::MAX.into())?.map(|it| it as u32),
            },
            "restart-empty" => Restart::Empty,
            "restart-stale" => Restart::Stale,
            FORWARD => Restart::Switch { grace: grace()?, upgraded: true },
            BACK => Restart::Switch { grace: grace()?, upgraded: false },
            _ => return Ok(None),
        };
        Ok(Some(how))
    }
}

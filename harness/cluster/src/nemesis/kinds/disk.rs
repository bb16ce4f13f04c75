//! `disk`: writes and syncs in the data directory fail, end early or block.

use nix::libc::{EIO, ENOSPC};
use results::fault_group::Group;
use results::fault_log::FaultParams;
use serde_json::{Map, Value as Json};
use tracer::{DiskEffect, DiskFault};
use workloads::random::Draw;

use crate::nemesis::targets::{choose, is_awake, majority, names};
use crate::nemesis::{Assumption, FaultAction, FaultKind, Hooks, Need, Plan, Skip, View};

pub const WRITE_ERROR: &str = "disk-write-error";
pub const SYNC_ERROR: &str = "disk-sync-error";
const SHORT_WRITE: &str = "disk-short-write";

/// A promise to survive power loss includes stalls up to this length.
pub const TOLERATED_STALL: std::time::Duration = std::time::Duration::from_millis(500);

pub const DISK_STALL: FaultKind = FaultKind {
    name: "disk-stall",
    group: Some(Group::Disk),
    summary: "writes and syncs block, while the network works",
    assumes: Some(Assumption::Listed),
    needs: Some(Need::DiskStalls),
    plan: |view, draw| plan(DiskEffect::Stall, view, draw),
    hooks: Hooks::NONE,
};

pub const KINDS: &[&FaultKind] = &[
    &FaultKind {
        name: WRITE_ERROR,
        summary: "writes fail with EIO or ENOSPC",
        needs: Some(Need::DiskErrors),
        plan: |view, draw| plan(DiskEffect::WriteError(errno(draw)), view, draw),
        ..DISK_STALL
    },
    &FaultKind {
        name: SYNC_ERROR,
        summary: "syncs fail with EIO or ENOSPC, and may drop the dirty pages",
        needs: Some(Need::DiskErrors),
        plan: |view, draw| {
            let effect =
                DiskEffect::SyncError { errno: errno(draw), drop_dirty: draw.chance(0.75) };
            plan(effect, view, draw)
        },
        ..DISK_STALL
    },
    &FaultKind {
        name: SHORT_WRITE,
        summary: "writes transfer fewer bytes than requested",
        needs: Some(Need::ShortWrites),
        plan: |view, draw| plan(DiskEffect::ShortWrite, view, draw),
        ..DISK_STALL
    },
    &DISK_STALL,
];

/// Share of faults that hit a majority. Replication hides a write that only one node loses.
const MAJORITY_SHARE: f64 = 0.3;
/// The range of the number of matching operations that succeed before the fault applies.
const SKIP: std::ops::Range<u64> = 0..4;

fn errno(draw: &mut Draw) -> i32 {
    if draw.chance(0.5) { EIO } else { ENOSPC }
}

fn plan(effect: DiskEffect, view: &View<'_>, draw: &mut Draw) -> Result<Plan, Skip> {
    let awake: Vec<usize> = (0..view.nodes.len()).filter(|&node| is_awake(view, node)).collect();
    if awake.is_empty() {
        return Err(Skip("no node is up and awake".into()));
    }
    let count = if draw.chance(MAJORITY_SHARE) { majority(view.nodes.len()) } else { 1 };
    let targets = names(view, &choose(view, draw, awake, count));
    let once = effect != DiskEffect::Stall && draw.chance(0.5);
    let fault = DiskFault::new(effect, draw.range(SKIP), once);
    Ok(Plan::new(targets.clone(), FaultAction::Disk(targets, fault)))
}

pub(crate) fn params(fault: DiskFault) -> FaultParams {
    let (errno, drop_dirty) = match fault.effect {
        DiskEffect::WriteError(errno) => (Some(errno), None),
        DiskEffect::SyncError { errno, drop_dirty } => (Some(errno), Some(drop_dirty)),
        _ => (None, None),
    };
    let errno = errno.map(|it| if it == EIO { "EIO" } else { "ENOSPC" }.to_owned());
    let once = (fault.effect != DiskEffect::Stall).then_some(fault.once);
    FaultParams::Disk { skip: fault.skip, once, errno, drop_dirty }
}

/// Decodes the named fault; `None` if a parameter is missing.
///
/// # Errors
/// A parameter is invalid.
pub(crate) fn read(name: &str, params: &Map<String, Json>) -> Result<Option<DiskFault>, String> {
    let flag = |key: &str| {
        let parse =
            |it: &Json| it.as_bool().ok_or_else(|| format!("`{key}` must be true or false"));
        params.get(key).map(parse).transpose()
    };
    let skip = params.get("skip").map(|it| it.as_u64().ok_or("`skip` must be an integer from 0"));
    let errno = params.get("errno").map(|it| match it.as_str() {
        Some("EIO") => Ok(EIO),
        Some("ENOSPC") => Ok(ENOSPC),
        _ => Err(format!("`errno` must be \"EIO\" or \"ENOSPC\", not {it}")),
    });
    let (skip, errno, once) = (skip.transpose()?, errno.transpose()?, flag("once")?);
    let sync_error = |(errno, drop_dirty)| DiskEffect::SyncError { errno, drop_dirty };
    let effect = match name {
        WRITE_ERROR => errno.map(DiskEffect::WriteError).zip(once),
        SYNC_ERROR => errno.zip(flag("drop_dirty")?).map(sync_error).zip(once),
        SHORT_WRITE => once.map(|once| (DiskEffect::ShortWrite, once)),
        _ => Some((DiskEffect::Stall, false)),
    };
    Ok(effect.zip(skip).map(|((effect, once), skip)| DiskFault::new(effect, skip, once)))
}

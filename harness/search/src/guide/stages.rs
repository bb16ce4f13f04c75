//! The shares of the kinds of run in a search of the workload `api` or of the SQL client.
//!
//! Most differences between replicas need no fault and are soon overwritten, so *dense* runs, with
//! a high rate of commands and no faults, come first. Restarts and operator actions follow, and
//! then all faults. The earlier stages keep a share of the later runs.

use cluster::system::api::Api;
use judge::triage::origin::RunKind;
use workloads::random::Stream;

use crate::run::Prepared;

/// The length of each of the first two stages is this many runs for each group, and two more.
pub const RUNS_PER_GROUP: u64 = 2;
/// The stages of later runs. `None` has all faults.
const MIX: [Option<RunKind>; 5] = [
    Some(RunKind::Dense),
    Some(RunKind::Dense),
    Some(RunKind::Dense),
    Some(RunKind::Recoveries),
    None,
];
/// Dense runs soon stop finding anything new, so after this many lengths of a stage they give way.
const LATE: u64 = 10;
const LATE_MIX: [Option<RunKind>; 5] =
    [Some(RunKind::Dense), Some(RunKind::Recoveries), None, None, None];

/// The stage of a cell's run with this index. Faults that the user has selected get every run.
pub fn stage(prepared: &Prepared, api: &Api, index: u64, seed: u64) -> Option<RunKind> {
    let mut draw = Stream::new(seed, "stage").at(0);
    let stage = match index / (RUNS_PER_GROUP * api.groups().len() as u64 + 2) {
        _ if !cluster::nemesis::are_all(&prepared.scenario().faults) => None,
        0 => Some(RunKind::Dense),
        1 => Some(RunKind::Recoveries),
        2..LATE => *draw.pick(&MIX)?,
        LATE.. => *draw.pick(&LATE_MIX)?,
    };

    // Without faults, a single node has nothing to be compared with.
    stage.map(|it| if prepared.scenario().nodes > 1 { it } else { RunKind::Recoveries })
}

/// Whether a run of the SQL client with this index has nothing but rounds, and no faults. Every
/// second run does at first, and later every fourth.
pub fn has_only_rounds(prepared: &Prepared, index: u64) -> bool {
    let faults = &prepared.scenario().faults;
    let is_open = cluster::nemesis::are_all(faults) || *faults == ["none"];
    prepared.has_rounds() && is_open && index % if index < 4 * LATE { 2 } else { 4 } == 1
}

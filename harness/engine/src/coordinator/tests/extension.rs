//! A fault without an effect so far is extended, up to a limit.

use cluster::net::{FaultCounters, FaultId};
use protocol::NodeId;
use protocol::launch::Timing;
use protocol::message::Reply;
use results::fault_log::FaultOp;
use results::script::ScriptedFault;
use serde_json::{Value as Json, json};

use crate::coordinator::event::{Action, Nanos, nanos};
use crate::coordinator::faults::Faults;
use crate::coordinator::limits::{EFFECT_POLL, EFFECT_TIMEOUT};
use crate::coordinator::nodes::Nodes;
use crate::coordinator::{ClientPlan, FaultPlan};

const MS: Nanos = 1_000_000;
const FAULT: FaultId = FaultId(1);

/// An active partition that expires at 10 ms.
fn partition() -> (Faults, Nodes) {
    active(json!({
        "id": FAULT.0, "kind": "partition-one", "at": "0s", "for": "10ms", "targets": ["n1"],
        "params": { "links": ["n1->n2"], "effect": "block" }
    }))
}

fn active(script: Json) -> (Faults, Nodes) {
    all_in_force(&[script], &Timing::default())
}

/// The faults of these scripts, before the workload begins.
pub(super) fn scripted(scripts: &[Json], timing: &Timing) -> Faults {
    let with_kind = |script: &Json| {
        let script: ScriptedFault = serde_json::from_value(script.clone()).unwrap();
        let kind = cluster::nemesis::by_name(&script.kind).unwrap();
        (script, kind)
    };
    let plan =
        FaultPlan { script: scripts.iter().map(with_kind).collect(), ..FaultPlan::default() };
    let clients = ClientPlan { count: 1, ..ClientPlan::default() };
    Faults::new(plan, 1, &["n1", "n2"].map(NodeId::new), &clients, timing)
}

fn all_in_force(scripts: &[Json], timing: &Timing) -> (Faults, Nodes) {
    let mut faults = scripted(scripts, timing);
    let mut nodes = Nodes::new(&[NodeId::new("n1"), NodeId::new("n2")]);
    faults.begin(0, &nodes);
    let mut out = Vec::new();
    faults.advance(0, &mut nodes, &mut out);
    assert!(!faults.is_healed(), "{out:?}");
    (faults, nodes)
}

/// Advances the faults. Returns the number of counter requests and of heals.
fn advance(faults: &mut Faults, nodes: &mut Nodes, now: Nanos) -> (usize, usize) {
    let mut out = Vec::new();
    faults.advance(now, nodes, &mut out);
    let count = |what: fn(&Action) -> bool| out.iter().filter(|action| what(action)).count();
    (
        count(|action| matches!(action, Action::Count(_))),
        count(|action| matches!(action, Action::Fault(event) if event.op == FaultOp::Heal)),
    )
}

#[test]
fn an_extended_partition_is_healed_once_it_affects_a_message() {
    let (mut faults, mut nodes) = partition();
    assert_eq!(advance(&mut faults, &mut nodes, 10 * MS), (1, 0));
    let mut out = Vec::new();
    faults.counted(FAULT, &FaultCounters::default(), 10 * MS, &mut out);
    assert_eq!(advance(&mut faults, &mut nodes, 11 * MS), (0, 0));
    let next = faults.next_wakeup().expect("the counters are polled again");
    assert_eq!(advance(&mut faults, &mut nodes, next), (1, 0));
    let met = FaultCounters { messages_held: 1, ..FaultCounters::default() };
    faults.counted(FAULT, &met, next, &mut out);
    assert!(out.is_empty(), "evidence is recorded once, after the heal: {out:?}");
    assert_eq!(advance(&mut faults, &mut nodes, next), (1, 1));
    faults.counted(FAULT, &met, next, &mut out);
    std::assert_matches!(&out[..], [Action::Fault(event)] if event.shows_effect());
}

#[test]
fn a_healed_partition_excuses_silence_until_the_measured_backoff_ends() {
    let (mut faults, mut nodes) = partition();
    faults.plan.has_backoff = true;
    let met = FaultCounters { messages_dropped: 1, ..FaultCounters::default() };
    faults.counted(FAULT, &met, 10 * MS, &mut Vec::new());
    let mut out = Vec::new();
    faults.advance(10 * MS, &mut nodes, &mut out);
    assert!(out.iter().any(|it| matches!(it, Action::MeasureBackoff)), "{out:?}");

    advance(&mut faults, &mut nodes, 900 * MS);
    assert!(!faults.is_healed(), "the measurement is pending");
    faults.backoff_measured(900 * MS, std::time::Duration::from_secs(5), &mut out);
    assert_eq!(faults.next_wakeup(), Some(5_900 * MS));

    advance(&mut faults, &mut nodes, 5_899 * MS);
    assert!(!faults.is_healed() && faults.disturbance(&nodes).is_general);
    advance(&mut faults, &mut nodes, 5_900 * MS);
    assert!(faults.is_healed());
}

#[test]
fn a_quiet_period_begins_after_the_backoff() {
    let second = std::time::Duration::from_secs(1);
    let block = json!({
        "id": FAULT.0, "kind": "partition-one", "at": "0s", "for": "9s", "targets": ["n1"],
        "params": { "links": ["n1->n2"], "effect": "block" }
    });
    let pause = |at| json!({ "kind": "pause-one", "at": at, "for": "1ms", "targets": ["n2"] });
    let scripts = [block, pause("2s"), pause("3500ms"), pause("4500ms")];
    let (mut faults, mut nodes) = all_in_force(&scripts, &Timing::default());
    faults.plan.has_backoff = true;

    let (mut out, met) = (Vec::new(), FaultCounters { dials_held: 1, ..Default::default() });
    faults.keep_quiet(0, second);
    faults.counted(FAULT, &met, 0, &mut out);
    faults.advance(0, &mut nodes, &mut out);
    faults.backoff_measured(0, 3 * second, &mut out);

    let skips = [2_000, 3_000, 3_500, 4_500].map(|ms| {
        let mut out = Vec::new();
        faults.advance(ms * MS, &mut nodes, &mut out);
        let is_skip = |it: &Action| matches!(it, Action::Fault(it) if format!("{it:?}").contains("STOP_FAULTS"));
        (faults.disrupts_tcp(), out.iter().any(is_skip))
    });
    assert_eq!(skips, [(true, true), (false, false), (false, true), (false, false)]);
}

#[test]
fn an_ineffective_partition_is_healed_at_the_limit() {
    let (mut faults, mut nodes) = partition();
    faults.close(5 * MS, &mut Vec::new());
    let mut now = 5 * MS;
    while !faults.is_healed() {
        advance(&mut faults, &mut nodes, now);
        faults.counted(FAULT, &FaultCounters::default(), now, &mut Vec::new());
        now = faults.next_wakeup().unwrap_or(now);
    }
    assert_eq!(now, 5 * MS + nanos(EFFECT_TIMEOUT));
}

#[test]
fn a_transfer_is_extended_until_granted_or_shortly_after_the_fault_phase() {
    let transfer = json!({
        "id": FAULT.0, "kind": "transfer-leader", "at": "0s", "for": "10ms", "targets": ["n2"],
    });
    let (mut faults, mut nodes) = active(transfer.clone());
    let mut out = Vec::new();
    faults.operator.advance(0, Some(0), &mut out);
    let late = 10 * nanos(EFFECT_TIMEOUT);
    assert_eq!(advance(&mut faults, &mut nodes, late), (0, 0));
    let evidence = faults.operator.answered(late, 1, &Reply::TransferLeaderOk {});
    faults.record_evidence(evidence, late, &mut out);
    let next = faults.next_wakeup().expect("the heal is scheduled");
    assert!(next <= late + nanos(EFFECT_POLL));
    assert_eq!(advance(&mut faults, &mut nodes, next), (0, 1));

    let (mut faults, mut nodes) = active(transfer);
    faults.close(late, &mut out);
    assert_eq!(advance(&mut faults, &mut nodes, late), (0, 0));
    assert_eq!(advance(&mut faults, &mut nodes, late + nanos(EFFECT_TIMEOUT)), (0, 1));
}

#[test]
fn a_group_without_an_effect_outlasts_the_elections_of_a_slow_cluster() {
    let transfer = |id: u32| json!({ "id": id, "kind": "transfer-leader", "at": "0s", "for": "10ms", "targets": ["n2"] });
    let timing = Timing { election_timeout_ms_max: 9_000, ..Timing::default() };
    for (is_one_granted, last) in [(false, 72_000 * MS), (true, nanos(EFFECT_TIMEOUT))] {
        let (mut faults, mut nodes) = all_in_force(&[transfer(1), transfer(2)], &timing);
        if is_one_granted {
            faults.operator.advance(0, Some(0), &mut Vec::new());
            let evidence = faults.operator.answered(0, 1, &Reply::TransferLeaderOk {});
            faults.record_evidence(evidence, 0, &mut Vec::new());
        }
        faults.close(0, &mut Vec::new());
        advance(&mut faults, &mut nodes, 0);
        advance(&mut faults, &mut nodes, last - 1);
        assert!(!faults.is_healed());
        advance(&mut faults, &mut nodes, last);
        assert!(faults.is_healed());
    }
}

#[test]
fn an_unreached_site_is_noted_unless_sites_are_optional() {
    for is_optional in [false, true] {
        let stall = json!({ "kind": "stall", "when": { "site": "f" } });
        let (mut faults, mut out) = (scripted(&[stall], &Timing::default()), Vec::new());
        faults.plan.optional_sites = is_optional;
        faults.close(0, &mut out);
        assert_ne!(out.iter().any(|it| matches!(it, Action::Note(_))), is_optional);
    }
}

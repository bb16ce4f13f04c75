use std::collections::BTreeSet;

use super::*;
use crate::catalogue::{self, Common};
use crate::generator::Generators;
use crate::{Keys, Settings};

fn workload(seed: u64) -> Generators {
    let settings = &Settings { seed, clients: 1, keys: 3, ops_per_key: 9, unknowns_per_key: 9 };
    let nodes = &["n1", "n2", "n3"].map(NodeId::new);
    let common = Common { settings, keys: Keys::Text, nodes, has_stale_reads: false };
    catalogue::begin(&[catalogue::named(NAME).unwrap()], &common)
}

/// The operations of a run in which every request gets this response.
fn drawn(seed: u64, response: &Json) -> Vec<Operation> {
    let mut workload = workload(seed);
    let next = |_| {
        let operation = workload.next(0);
        workload.completed(0, &operation, &Outcome::Ok(response.clone()));
        operation
    };
    (0..500).map(next).collect()
}

#[test]
fn puts_are_unique_and_the_mix_depends_on_the_seed() {
    let mut kinds_per_run = BTreeSet::new();
    for seed in 0..20 {
        let operations = drawn(seed, &json!({ "revision": 9 }));
        let mut puts = BTreeSet::new();
        for Operation { value, .. } in &operations {
            let steps = items(&value["success"]).chain(items(&value["failure"])).chain([value]);
            for put in steps.filter(|step| !step["value"].is_null()) {
                assert!(puts.insert(format!("{} {}", put["key"], put["value"])), "{put}");
            }
        }
        kinds_per_run.insert(operations.iter().map(|it| it.f).collect::<BTreeSet<_>>().len());
    }
    assert!(kinds_per_run.contains(&8) && kinds_per_run.len() > 1, "{kinds_per_run:?}");
}

#[test]
fn some_runs_renew_a_revoked_lease() {
    let renews = |seed| {
        let mut revoked = BTreeSet::new();
        drawn(seed, &json!({ "revision": 9 })).iter().any(|Operation { f, value, .. }| {
            revoked.extend(value["lease"].as_u64().filter(|_| *f == "lease-revoke"));
            value["keep_alive"] == true && revoked.contains(&value["lease"].as_u64().unwrap())
        })
    };
    assert!((1..20).contains(&(0..40).filter(|seed| renews(*seed)).count()));
}

#[test]
fn a_closed_watch_resumes_after_its_last_event_on_any_node() {
    let closed = json!({ "closed": true, "responses": [{ "events": [{ "mod_revision": 7 }] }] });
    let operations = drawn(1, &closed);
    let resumed = operations.iter().filter(|it| it.value["stream"] == 0).skip(1);
    assert!(resumed.clone().all(|it| it.value["revision"] == 8));
    assert!(resumed.map(|it| it.value["node"].as_str()).collect::<BTreeSet<_>>().len() > 1);
}

#[test]
fn the_final_phase_reads_and_watches_every_node_despite_timeouts() {
    let mut workload = workload(1);
    let (mut answered, mut times_out) = (Vec::new(), false);
    while let Some(operation) = workload.last(0) {
        times_out = !times_out;
        if times_out {
            workload.completed(0, &operation, &Outcome::Info("timeout".into()));
        } else {
            workload.completed(0, &operation, &Outcome::Ok(json!({})));
            let node = workload.node(0, &operation).unwrap().to_owned();
            answered.extend(operation.value["stream"].is_null().then_some((operation.f, node)));
        }
    }
    assert_eq!((answered.len(), BTreeSet::from_iter(&answered).len()), (9, 6));
}

#[test]
fn compactions_wait_until_a_gap_has_been_watched() {
    let mut known = StoreView::default();
    for revision in [2, 3, 5, 6] {
        known.learn(&operation("put", json!({})), &Outcome::Ok(json!({ "revision": revision })));
    }
    let mut draw = Stream::new(1, "test").at(0);
    for (watched, highest) in [(0, 4), (4, 7)] {
        known.watched(watched);
        assert_eq!((0..200).map(|_| known.compaction(&mut draw)).max(), Some(highest));
    }
}

#[test]
fn requests_tell_the_client_program_how_far_it_may_compact() {
    let mut workload = workload(1);
    let put = operation("put", json!({ "key": "k", "value": 1 }));
    for revision in [2, 3, 5] {
        workload.completed(0, &put, &Outcome::Ok(json!({ "revision": revision })));
    }
    let expected = AnyRequest::new("put", with(put.value.clone(), "compactable", 4));
    assert_eq!(workload.request(0, &put), expected);
    let watch = operation("watch", everything());
    assert_eq!(workload.request(0, &watch), AnyRequest::new("watch", everything()));
}

#[test]
fn a_final_poll_is_repeated_while_it_is_pending() {
    let mut workload = workload(1);
    let watch = std::iter::repeat_with(|| workload.next(0)).find(|it| it.f == "watch").unwrap();
    workload.completed(0, &watch, &Outcome::Ok(json!({})));
    let mut polls = 0;
    while let Some(operation) = workload.last(0) {
        let settles = operation.value == with(watch.value.clone(), "settle", true);
        polls += u32::from(settles);
        workload.completed(0, &operation, &Outcome::Ok(json!({ "pending": settles && polls < 3 })));
    }
    assert_eq!(polls, 3);
}

/// Draws an operation of this kind, after those that prepare it.
fn prepared(workload: &mut Generators, kind: &str, near: Option<&Operation>) -> Operation {
    let done = Outcome::Ok(json!({ "revision": 2 }));
    for _ in 0..50 {
        let drawn = workload.draw(0, kind, near).expect(kind);
        workload.completed(0, &drawn.operation, &done);
        if !drawn.is_preparation {
            return drawn.operation;
        }
    }
    panic!("{kind} is never drawn");
}

#[test]
fn every_kind_can_be_drawn_and_a_rival_uses_the_same_object() {
    for seed in 0..20 {
        let workload = &mut workload(seed);
        let put = prepared(workload, "put", None);
        for kind in workload.kinds(0) {
            prepared(workload, kind, Some(&put));
        }
        assert_eq!(prepared(workload, "put", Some(&put)).value["key"], put.value["key"]);
        let renewal = prepared(workload, "keep-alive", None);
        prepared(workload, "lease-grant", None);
        let revocation = prepared(workload, "lease-revoke", Some(&renewal));
        assert_eq!(revocation.value["lease"], renewal.value["lease"]);
        assert!(workload.draw(0, "other", None).is_none());
    }
}

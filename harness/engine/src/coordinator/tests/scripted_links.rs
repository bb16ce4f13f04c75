//! The record of a partition describes the links that it cuts.

use protocol::NodeId;
use protocol::launch::Timing;
use results::FaultEvent;
use serde_json::{Value as Json, json};

use super::extension::scripted;
use crate::coordinator::event::Action;
use crate::coordinator::nodes::Nodes;

fn injected(targets: &[&str], params: &Json) -> FaultEvent {
    first_event(
        &["n1", "n2", "n3"],
        json!({ "kind": "partition-one", "at": "0s", "targets": targets, "params": params }),
    )
}

fn first_event(ids: &[&str], script: Json) -> FaultEvent {
    let mut faults = scripted(&[script], &Timing::default());
    let ids = Vec::from_iter(ids.iter().copied().map(NodeId::new));
    let (mut nodes, mut out) = (Nodes::new(&ids), Vec::new());
    nodes.start_missing(&mut Vec::new());
    for id in &ids {
        nodes.started(id, 0);
    }
    faults.begin(0, &nodes);
    faults.advance(0, &mut nodes, &mut out);
    out.retain(|it| !matches!(it, Action::Note(_)));
    match out.swap_remove(0) {
        Action::Fault(event) => event,
        other => panic!("{other:?}"),
    }
}

#[test]
fn scripted_links_get_their_own_targets_and_no_drawn_sides() {
    for (given, links, targets) in [
        (&[][..], json!(["n1->n3", "n3->n1", "n2->n3", "n3->n2"]), json!(["n3"])),
        (&[], json!(["n2->n1", "n2->n3"]), json!(["n2"])),
        (&[], json!(["n1->n2", "n2->n3", "n3->n1"]), json!(["n1", "n2", "n3"])),
        (&["n1", "n2"], json!(["n1->n3", "n2->n3"]), json!(["n1", "n2"])),
    ] {
        for params in [json!({ "links": links }), json!({ "links": links, "effect": "cut" })] {
            let event = injected(given, &params);
            assert_eq!((&json!(event.targets), event.params.get("sides")), (&targets, None));
            assert_eq!(event.params["links"], links);
        }
    }
}

#[test]
fn drawn_links_keep_their_own_sides() {
    let event = injected(&["n2"], &json!({ "sides": [["n1"], ["n2", "n3"]] }));
    assert_eq!(event.params["sides"], json!([["n2"], ["n1", "n3"]]));
}

#[test]
fn a_partition_isolates_all_its_targets() {
    let ids = ["n1", "n2", "n3", "n4", "n5"];
    for targets in ids.windows(2) {
        let event =
            |kind| first_event(&ids, json!({ "kind": kind, "at": "0s", "targets": targets }));
        for kind in ["partition-minority", "partition-halves"] {
            assert_eq!(event(kind).params["sides"][0], json!(targets), "{kind}");
        }
        assert_eq!(event("partition-one").params["links"].as_array().unwrap().len(), 2 * (4 + 3));
    }

    let larger = json!({ "kind": "partition-halves", "at": "0s", "targets": ids[2..] });
    assert_eq!(first_event(&ids, larger).params["sides"][1], json!(ids[2..]));
}

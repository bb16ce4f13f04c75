//! Keeps PROTOCOL.md consistent with the types: its examples parse, and its tables are complete.

use std::collections::BTreeMap;

use whitewater_protocol::describe::Describe;
use whitewater_protocol::error_code;
use whitewater_protocol::launch::NodeConfig;
use whitewater_protocol::lockstep::{Answer, AnswerLine, Effect, Step};
use whitewater_protocol::message::{Body, Envelope, Reply, Request};
use whitewater_protocol::trace::{TraceEvent, TraceKind};

const PAGE: &str = include_str!("../PROTOCOL.md");

/// The contents of the page's fenced blocks.
fn blocks() -> Vec<&'static str> {
    PAGE.split("```").skip(1).step_by(2).map(|block| block.split_once('\n').unwrap().1).collect()
}

#[test]
fn every_example_parses() {
    let mut kinds = [0; 4];
    // Lockstep examples have their own test.
    for block in blocks().into_iter().filter(|block| !block.starts_with("-> {\"step\"")) {
        if block.starts_with("{\"format\"") {
            let config: NodeConfig = serde_json::from_str(block).unwrap();
            assert!(!config.peers.contains_key(&config.id));
            kinds[0] += 1;
            continue;
        }
        for line in block.lines() {
            if let Some(request) = line.strip_prefix("-> ") {
                let request: Result<Envelope<Body<Request>>, _> = serde_json::from_str(request);
                // Two examples are deliberately invalid requests.
                kinds[1] += usize::from(request.is_ok());
            } else if let Some(reply) = line.strip_prefix("<- ") {
                serde_json::from_str::<Envelope<Body<Reply>>>(reply).unwrap();
                kinds[2] += 1;
            } else if line.starts_with("{\"v\"") {
                let event = TraceEvent::parse(line.as_bytes()).unwrap();
                assert!(!matches!(event.kind, TraceKind::Other(_)), "{line}");
                assert_eq!(event.to_line().trim_end(), line);
                kinds[3] += 1;
            }
        }
    }
    assert_eq!(kinds, [1, 9, 11, 15]);
}

#[test]
fn conversations_in_lockstep_keep_the_contract() {
    let mut kinds = BTreeMap::new();
    for block in blocks().into_iter().filter(|block| block.starts_with("-> {\"step\":0")) {
        let mut answer = None;
        for line in block.lines() {
            if let Some(step) = line.strip_prefix("-> ") {
                let step = Step::parse(step.as_bytes()).unwrap();
                assert!(answer.as_ref().is_none_or(Answer::is_over));
                answer = Some(Answer::to(step.step, step.now_ns, step.halt_after));
                continue;
            }
            let Some(line) = line.strip_prefix("<- ") else { continue };
            let kind = match answer.as_mut().unwrap().line(line.as_bytes()).unwrap() {
                AnswerLine::Effect(Effect::Message(_)) => "message",
                AnswerLine::Effect(Effect::Trace(event)) => {
                    TraceEvent::parse(event.as_bytes()).unwrap();
                    "trace"
                }
                AnswerLine::Effect(Effect::Write { .. }) => "write",
                AnswerLine::Effect(Effect::Fsync) => "fsync",
                AnswerLine::Effect(other) => panic!("{other:?}"),
                AnswerLine::Idle(_) => "idle",
            };
            *kinds.entry(kind).or_insert(0) += 1;
        }
        assert!(answer.unwrap().is_over());
    }
    for kind in ["message", "trace", "write", "fsync", "idle"] {
        assert!(kinds.contains_key(kind), "{kinds:?}");
    }
}

#[test]
fn the_table_of_errors_is_complete() {
    for (code, name, definite) in error_code::ALL {
        let row = format!("| {code} | {name} | {} |", if definite { "yes" } else { "no" });
        assert!(PAGE.contains(&row), "the page lacks {row}");
    }
}

#[test]
fn every_field_of_the_launch_file_and_of_describe_is_on_the_page() {
    let describe = Describe {
        version: String::new(),
        protocol: 1,
        family: String::new(),
        modes: Vec::new(),
        features: Vec::new(),
        bugs: Vec::new(),
        options: BTreeMap::new(),
    };
    let launch = blocks().into_iter().find(|block| block.starts_with("{\"format\"")).unwrap();
    let launch: NodeConfig = serde_json::from_str(launch).unwrap();
    for json in [serde_json::to_value(describe).unwrap(), serde_json::to_value(launch).unwrap()] {
        for field in json.as_object().unwrap().keys().filter(|&field| field != "timing") {
            assert!(PAGE.contains(&format!("| `{field}` |")), "the page lacks {field}");
        }
    }
}

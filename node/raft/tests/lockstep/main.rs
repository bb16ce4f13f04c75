//! Tests of the node process in lockstep: determinism, crash points, and recovery after losing
//! unsynced writes.

mod cluster;
mod page;
mod process;

use std::process::Command;
use std::time::Instant;

use protocol::launch::{Disk, LAUNCH_FORMAT, Lockstep, NodeConfig, Timing};
use protocol::lockstep::LOCKSTEP_VERSION;
use protocol::trace::{TraceEvent, TraceKind};

use cluster::{BINARY, Cluster, MS, Plan};
use process::{Process, StepOutput, init};

#[test]
#[ignore = "second tier"]
fn the_same_steps_give_the_same_bytes() {
    for (nodes, disk) in [(3, Disk::Real), (5, Disk::ForgetUnsynced), (3, Disk::LateSync)] {
        let run = |seed| {
            let plan = Plan { nodes, disk, seed, kill_permille: 5, ..Plan::default() };
            let mut cluster = Cluster::start(plan);
            cluster.run_until(8_000 * MS);
            assert!(cluster.kills > 0 && !cluster.acknowledged.is_empty());
            let transcript = String::from_utf8_lossy(&cluster.transcript);
            assert!(transcript.matches(r#""ev":"snap""#).count() > 10, "snapshots are taken");
            cluster.transcript
        };
        let first = run(7);
        let again = run(7);
        let same = first.iter().zip(&again).take_while(|(a, b)| a == b).count();
        let around = |bytes: &[u8]| {
            let end = bytes.len().min(same + 200);
            String::from_utf8_lossy(&bytes[same.saturating_sub(200)..end]).into_owned()
        };
        assert!(first == again, "differs after {}\nand {}", around(&first), around(&again));
        assert_ne!(run(8), first, "the seed matters");
    }
}

/// A single node driven by the test. Its data directory survives restarts.
struct SingleNode {
    dir: tempfile::TempDir,
    config: NodeConfig,
}

impl SingleNode {
    fn new(peers: &[&str], disk: Disk, bugs: &[&str]) -> SingleNode {
        let dir = tempfile::tempdir().unwrap();
        let config = NodeConfig {
            format: LAUNCH_FORMAT,
            id: "n2".into(),
            incarnation: 0,
            data_dir: dir.path().to_owned(),
            client_addr: String::new(),
            peer_addr: String::new(),
            peers: peers.iter().map(|&peer| (peer.into(), String::new())).collect(),
            trace: Some("in-band".into()),
            timing: Timing::default(),
            options: Default::default(),
            seed: 3,
            epoch_ns: 0,
            bugs: bugs.iter().map(|&bug| bug.to_owned()).collect(),
            lockstep: Some(Lockstep { version: LOCKSTEP_VERSION, disk }),
        };
        SingleNode { dir, config }
    }

    /// Starts an incarnation, and also returns its output for `init`.
    fn launch(&mut self, now_ns: u64) -> (Process, StepOutput) {
        self.launch_at(now_ns, None)
    }

    fn launch_at(&mut self, now_ns: u64, halt_after: Option<u64>) -> (Process, StepOutput) {
        let mut command = Command::new(BINARY);
        command.args(["--mode", "lockstep"]);
        let mut process = Process::start(&mut command);
        let init = init(&self.config);
        self.config.incarnation += 1;
        let output = process.step(now_ns, &[&init], halt_after).unwrap();
        (process, output)
    }

    fn wal_bytes(&self) -> Vec<u8> {
        std::fs::read(self.dir.path().join("raft-1.wal")).unwrap()
    }
}

/// A node's peers, and the time and deliveries of each step after `init`. In every test scenario,
/// the node's first disk write holds its term and vote, and its second and third writes hold one
/// log entry each.
type Scenario = (&'static [&'static str], Vec<(u64, Vec<&'static str>)>);

fn scenarios() -> [Scenario; 2] {
    let follower = vec![
        (
            10 * MS,
            vec![
                r#"{"src":"n1","dest":"n2","body":{"type":"request_vote","term":5,"last_index":0,"last_term":0}}"#,
            ],
        ),
        (
            20 * MS,
            vec![
                r#"{"src":"n1","dest":"n2","body":{"type":"append_entries","term":5,"prev_index":0,"prev_term":0,"commit":0,"round":0,"entries":[[5,"noop"]]}}"#,
                r#"{"src":"n1","dest":"n2","body":{"type":"append_entries","term":5,"prev_index":1,"prev_term":5,"commit":1,"round":0,"entries":[[5,["write","c1",1,"x",7]]]}}"#,
            ],
        ),
    ];
    let single = vec![
        (700 * MS, vec![]),
        (
            800 * MS,
            vec![
                r#"{"src":"c1","dest":"n2","body":{"type":"write","msg_id":1,"key":"x","value":7}}"#,
            ],
        ),
    ];
    [(&["n1", "n3"], follower), (&[], single)]
}

#[test]
fn a_halt_is_equivalent_to_a_crash_at_that_effect() {
    let mut halts = 0;
    for (peers, steps) in scenarios() {
        for disk in [Disk::Real, Disk::ForgetUnsynced] {
            for last in 0..steps.len() {
                for k in 0.. {
                    let mut node = SingleNode::new(peers, disk, &[]);
                    let (mut process, _) = node.launch(0);
                    let mut effects = Vec::new();
                    let mut messages = Vec::new();
                    let mut halted = None;
                    for (nth, (now_ns, deliver)) in steps[..=last].iter().enumerate() {
                        let halt_after = (nth == last).then_some(k);
                        let output = process.step(*now_ns, deliver, halt_after).unwrap();
                        halted = output.wake_ns;
                        effects.extend(output.effects);
                        messages.extend(output.messages);
                    }
                    drop(process);
                    check_restart(&mut node, disk, &effects, &messages);
                    halts += 1;
                    if halted.is_some() {
                        // The step finished before effect k + 1, so every crash point has been
                        // tested.
                        break;
                    }
                }
            }
        }
    }
    assert!(halts > 60, "only {halts} points to halt at");
}

/// Restarts a node that was killed after `effects`. The node must recover exactly the writes that
/// survived, and these must include every write that it acknowledged in a message.
fn check_restart(
    node: &mut SingleNode,
    disk: Disk,
    effects: &[&str],
    messages: &[(String, String)],
) {
    let survives = match disk {
        Disk::Real => effects,
        Disk::ForgetUnsynced => {
            &effects[..effects.iter().rposition(|&effect| effect == "fsync").unwrap_or(0)]
        }
        Disk::LateSync => unreachable!("a sync that is never done keeps nothing"),
    };
    let writes = survives.iter().filter(|&&effect| effect == "write").count() as u64;
    let (_process, output) = node.launch(10_000 * MS);
    let TraceEvent { head, kind } = TraceEvent::parse(output.trace[0].as_bytes()).unwrap();
    let TraceKind::Start(start) = kind else { panic!("the first event is start") };
    let context = format!("{disk:?} {effects:?} {messages:?}");
    assert_eq!(start.vote.is_some(), writes > 0, "{context}");
    assert_eq!(head.term > 0, writes > 0, "{context}");
    assert_eq!(start.last, writes.saturating_sub(1), "{context}");
    for (_, message) in messages {
        if message.contains(r#""type":"vote","granted":true"#) {
            assert_eq!(start.vote, Some("n1".into()), "{context}");
        }
        for matched in 1..=2 {
            if message.contains(&format!(r#""matched":{matched}"#)) {
                assert!(start.last >= matched, "{context}");
            }
        }
        if message.contains("write_ok") {
            assert_eq!(start.last, 2, "{context}");
        }
    }
}

#[test]
fn a_halt_during_init_is_permanent() {
    for k in 0..=2 {
        let mut node = SingleNode::new(&["n1", "n3"], Disk::Real, &[]);
        let (mut process, output) = node.launch_at(0, Some(k));
        assert_eq!(output.effects, ["trace", "message"][..k as usize]);
        // A halted node ignores further steps and writes nothing until EOF.
        process.send(20 * MS);
        let (status, rest) = process.end_and_read();
        assert_eq!(rest, "");
        assert_eq!(status.code(), Some(0));
        let (_, output) = node.launch(30 * MS);
        assert_eq!(output.effects, ["trace", "message"]);
    }
}

#[test]
#[ignore = "second tier"]
fn acknowledged_writes_survive_the_loss_of_unsynced_writes() {
    for (seed, disk) in (1..=6).zip([Disk::ForgetUnsynced, Disk::LateSync].into_iter().cycle()) {
        let plan = Plan { disk, seed, kill_permille: 10, ..Plan::default() };
        let mut cluster = Cluster::start(plan);
        for _ in 0..4 {
            let until = cluster.now_ns + 2_000 * MS;
            cluster.run_until(until);
            cluster.kill_all();
        }
        assert!(cluster.acknowledged.len() > 50 && cluster.kills > 12);
        assert_eq!(cluster.lost(), [0; 0], "seed {seed}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_node_that_acknowledges_too_early_is_caught_by_a_kill_of_all() {
    for (bug, disk) in [("ack-before-write", Disk::Real), ("ack-before-sync", Disk::LateSync)] {
        let lost = (1..=8).any(|seed| {
            let plan = Plan { disk, seed, bugs: vec![bug.to_owned()], ..Plan::default() };
            let mut cluster = Cluster::start(plan);
            cluster.run_until(3_000 * MS);
            cluster.kill_all();
            !cluster.lost().is_empty()
        });
        assert!(lost, "{bug}: no acknowledged write was lost");
    }
}

#[test]
fn a_late_sync_persists_its_records_and_a_halt_tears_it() {
    let appended = r#"{"src":"n1","dest":"n2","body":{"type":"append_entries","term":5,"prev_index":0,"prev_term":0,"commit":0,"round":0,"entries":[[5,"noop"],[5,"noop"]]}}"#;
    // Each case gives the number of effects of the second sync that run before the kill, and the
    // number of entries that the node must recover.
    for (effects, entries) in [(None, 0), (Some(0), 0), (Some(1), 1), (Some(9), 2)] {
        let mut node = SingleNode::new(&["n1", "n3"], Disk::LateSync, &[]);
        let (mut process, _) = node.launch(0);
        let (_, steps) = &scenarios()[0];
        let asked = process.step(steps[0].0, &steps[0].1, None).unwrap();
        assert_eq!(asked.effects, ["fsync"], "the vote waits for the disk");
        process.synced = Some(1);
        let voted = process.step(11 * MS, &[], None).unwrap();
        assert!(voted.messages[0].1.contains(r#""granted":true"#), "{voted:?}");
        let asked = process.step(12 * MS, &[appended], None).unwrap();
        assert!(asked.messages.is_empty(), "nothing is acknowledged yet: {asked:?}");
        if let Some(effects) = effects {
            process.synced = Some(2);
            process.step(13 * MS, &[], Some(effects)).unwrap();
        }
        drop(process);
        let (_process, output) = node.launch(20 * MS);
        let TraceEvent { head, kind } = TraceEvent::parse(output.trace[0].as_bytes()).unwrap();
        let TraceKind::Start(start) = kind else { panic!("the first event is start") };
        assert_eq!((head.term, start.vote, start.last), (5, Some("n1".into()), entries));
    }
}

#[test]
fn an_unsynced_write_is_in_the_file_only_on_a_real_disk() {
    let written = [Disk::Real, Disk::ForgetUnsynced].map(|disk| {
        let mut node = SingleNode::new(&["n1", "n3"], disk, &[]);
        let (mut process, _) = node.launch(0);
        let before = node.wal_bytes().len();
        let (_, steps) = &scenarios()[0];
        let output = process.step(steps[0].0, &steps[0].1, Some(1)).unwrap();
        // The first effect of granting a vote is the write that persists the vote.
        let write = output.effects.iter().position(|&effect| effect == "write").unwrap();
        assert_eq!(output.effects.len(), 1);
        (write, node.wal_bytes().len() > before)
    });
    assert_eq!(written, [(0, true), (0, false)]);
}

#[test]
fn a_node_exits_0_on_eof_and_sigterm() {
    let mut node = SingleNode::new(&["n1", "n3"], Disk::Real, &[]);
    let (process, _) = node.launch(0);
    assert_eq!(process.end().code(), Some(0));
    let (process, _) = node.launch(0);
    assert_eq!(process.terminate().code(), Some(0));
}

#[test]
fn a_protocol_violation_gives_a_one_line_error() {
    let refused = |input: &str| {
        let output = process::run_to_end(Command::new(BINARY).args(["--mode", "lockstep"]), input);
        let error = String::from_utf8(output.stderr).unwrap();
        (output.status.code(), error.lines().last().unwrap_or_default().to_owned())
    };
    let mut node = SingleNode::new(&["n1", "n3"], Disk::Real, &[]);
    let step = |number: u64, deliver: &str| {
        format!("{{\"step\":{number},\"now_ns\":5,\"deliver\":[{deliver}]}}\n")
    };
    let (code, error) = refused("what?\n");
    assert!(code == Some(1) && error.starts_with("error: not a step:"), "{error}");
    let (code, error) = refused(&step(0, ""));
    assert!(code == Some(1) && error.contains("step 0 delivers init"), "{error}");
    let (code, error) = refused(&(step(0, &init(&node.config)) + &step(2, "")));
    assert!(code == Some(1) && error.contains("step 2 came where 1 was due"), "{error}");
    node.config.bugs.push("vote-thrice".to_owned());
    let (code, error) = refused(&step(0, &init(&node.config)));
    assert!(code == Some(2) && error.contains("unknown bug \"vote-thrice\""), "{error}");
    node.config.lockstep = None;
    node.config.bugs.clear();
    let (code, error) = refused(&step(0, &init(&node.config)));
    assert!(code == Some(2) && error.contains("launch has no lockstep"), "{error}");
}

/// A benchmark of the cost of a step. It asserts nothing.
///
/// `STEP_COST=1 cargo test --release -p whitewater-raft --test lockstep -- --nocapture step_cost`
#[test]
fn measure_step_cost() {
    if std::env::var_os("STEP_COST").is_none() {
        return;
    }
    for nodes in [3, 5] {
        for trace in [true, false] {
            let plan = Plan { nodes, trace, op_every_ns: 20 * MS, ..Plan::default() };
            let began = Instant::now();
            let mut cluster = Cluster::start(plan);
            cluster.run_until(60_000 * MS);
            let (steps, deliveries) = (cluster.steps, cluster.deliveries);
            let took = began.elapsed();
            let before = process::cpu_of_children();
            drop(cluster);
            let cpu = process::cpu_of_children() - before;
            eprintln!(
                "{nodes} nodes, trace {trace}: 60 virtual s with 50 operations/s in {took:.2?}; \
                 {deliveries} deliveries in {steps} steps; {:.1} us of node CPU a step",
                cpu.as_secs_f64() * 1e6 / steps as f64
            );
        }
    }
}

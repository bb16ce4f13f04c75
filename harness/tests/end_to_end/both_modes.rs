//! Real time and lockstep show a node the same faults, except for the differences that the manual
//! lists.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use results::exit_code::{UNKNOWN, VALID};

use crate::own_networks::{allows_with, raft};
use crate::scene::Scene;

/// The name of each case in the manual, its fault, and its parameters. `T` is the target, and the
/// observer is n1.
const CASES: &[(&str, &str, &str)] = &[
    ("none", "", ""),
    ("kill", "kill-one", ""),
    ("pause", "pause-one", ""),
    ("graceful restart", "restart-graceful", ""),
    ("partition", "partition-one", r#"effect = "block", links = ["n1->T", "T->n1"]"#),
    ("block to the peer", "partition-one-way", r#"effect = "block", links = ["n1->T"]"#),
    ("block from the peer", "partition-one-way", r#"effect = "block", links = ["T->n1"]"#),
    ("partition and kill", "partition-one", r#"effect = "block", links = ["n1->T", "T->n1"]"#),
    ("cut", "partition-one", r#"effect = "cut", links = ["n1->T", "T->n1"]"#),
    ("delay", "delay-node", r#"effect = "delay", min = "50ms", max = "60ms", links = ["n1->T"]"#),
    ("drop", "drop-node", r#"effect = "drop", probability = 1.0, links = ["n1->T"]"#),
    ("duplicate", "duplicate-all", r#"effect = "duplicate", probability = 1.0, links = ["n1->T"]"#),
    ("reset", "tcp-reset", r#"effect = "reset", probability = 1.0, links = ["n1->T"]"#),
    ("half-open", "tcp-half-open", r#"effect = "half-open", links = ["T->n1"]"#),
    (
        "throttle",
        "tcp-throttle",
        r#"effect = "throttle", bytes_per_second = 99, links = ["n1->T"]"#,
    ),
    ("fragment", "tcp-fragment", r#"effect = "fragment", max_bytes = 2, links = ["n1->T"]"#),
    ("corrupt", "tcp-corrupt", r#"effect = "corrupt", probability = 1.0, links = ["n1->T"]"#),
    // These two have the role with a second process.
    ("process kill", "process-kill", r#"process = "server""#),
    ("process pause", "process-pause", r#"process = "server""#),
];

/// The results, by case and observation.
type Seen = BTreeMap<(String, String), String>;

/// The kills of n2 and n3 tell the observer when to look.
fn target(case: usize) -> String {
    format!("n{}", case + 4)
}

fn system(scene: &Scene) -> String {
    let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/fault_observer.py");
    let python = format!(r#""python3", "-IS", {program:?}"#);
    let peers = Vec::from_iter((0..CASES.len()).map(target));
    let stops = target(CASES.iter().position(|case| case.1 == "restart-graceful").unwrap());
    let text = format!(
        r#"name = "observed"
        command = [{python}, "target"]
        ports = {{ client = 7007, echo = "7001/tcp+udp" }}
        model = {{ family = "none", durable = true, retry_safe = false, peer_delivery = "lossy" }}
        client.http.read = {{ method = "GET", path = "/{{key}}", value = "", missing = [404] }}
        client.http.write = {{ method = "PUT", path = "/{{key}}", body = "{{value}}" }}
        roles.observer = {{ count = 1, command = [{python}, "observer", "n2", "n3", "{stops}", {}] }}
        roles.target = {{ count = {}, clients = false }}
        [roles.supervised]
        count = 2
        clients = false
        command = ["sleep", "999"]
        processes.server.command = [{python}, "daemon"]"#,
        format!("{peers:?}").trim_matches(['[', ']']),
        CASES.len(),
    );
    scene.file("system.toml", text)
}

fn scenario(scene: &Scene) -> String {
    let mut text = String::from("faults = []\n");
    let mut add = |kind: &str, node: &str, at_ms: u32, for_ms: u32, params: &str| {
        let params = params.replace('T', node);
        let times = format!("at = \"{at_ms}ms\"\nfor = \"{for_ms}ms\"");
        let _ = writeln!(text, "[[fault]]\nkind = {kind:?}\ntargets = [{node:?}]\n{times}");
        let _ = writeln!(text, "params = {{ {params} }}");
    };

    // TCP retransmits about 6.5 s after a loss, and then not for as long again.
    for (at, (name, kind, params)) in CASES.iter().enumerate().skip(1) {
        add(kind, &target(at), 500, 6_200, params);
        if *name == "partition and kill" {
            add("kill-one", &target(at), 700, 5_500, "");
        }
    }
    add("kill-one", "n2", 1_200, 1_000, "");
    add("kill-one", "n3", 7_000, 1_000, "");
    scene.file("scenario.toml", text)
}

fn observe(scene: &Scene, mode: &str) -> Seen {
    let (scenario, system) = (scenario(scene), system(scene));
    let flags = "--workload read-write --clients 1 --rate 1 --time-limit 13s --recovery-limit 1s";
    let done = scene.whitewater(&format!(
        "run {scenario} --system {system} --mode {mode} {flags} --out {mode}"
    ));
    let log = std::fs::read_to_string(scene.path(mode).join("latest/nodes/n1/log"));
    let log = log.unwrap_or_default();
    assert!(log.contains("DONE") && !log.contains("Traceback"), "{log}\n{done:?}");

    let mut seen = Seen::new();
    for line in log.lines() {
        let ["SAW", peer, observation, result] = Vec::from_iter(line.split('|'))[..] else {
            continue;
        };
        let case = (0..CASES.len()).find(|at| target(*at) == peer).unwrap();
        seen.insert((CASES[case].0.to_owned(), observation.to_owned()), result.to_owned());
    }
    seen
}

/// The rows of the manual's table, one for each of their cases, without the column for Linux.
fn documented() -> BTreeSet<[String; 4]> {
    let manual = include_str!("../../../docs/reference/faults.md");
    let section = manual.split_once("\n## Real time and lockstep\n").unwrap().1;
    let table = section.lines().skip_while(|it| !it.starts_with("|-")).skip(1);

    let mut rows = BTreeSet::new();
    for row in table.take_while(|it| it.starts_with('|')) {
        let cells = Vec::from_iter(row.split('|').map(str::trim));
        for case in cells[1].split(", ") {
            rows.insert([case, cells[2], cells[3], cells[4]].map(str::to_owned));
        }
    }
    rows
}

#[test]
#[ignore = "second tier"]
fn a_node_observes_only_the_documented_differences() {
    let scene = Scene::new("both-modes");
    if !allows_with(&scene, "traced-programs", Some("python3")) {
        return;
    }
    let modes = ["tcp", "lockstep"].map(|mode| observe(&scene, mode));

    let mut differences = BTreeSet::new();
    for key in modes.iter().flat_map(Seen::keys) {
        let [real_time, lockstep] = [0, 1].map(|at| modes[at].get(key).map_or("nothing", |it| it));
        if real_time != lockstep {
            differences.insert([&key.0, &key.1, real_time, lockstep].map(str::to_owned));
        }
    }
    let documented = documented();
    let unknown = Vec::from_iter(differences.difference(&documented));
    let gone = Vec::from_iter(documented.difference(&differences));
    assert!(unknown.is_empty() && gone.is_empty(), "undocumented: {unknown:?}\ngone: {gone:?}");

    // Both modes could agree because a fault has no effect in either.
    for (case, observation, expected) in [
        ("none", "`TCP_USER_TIMEOUT`", "silence"),
        ("none", "keepalive", "silence"),
        ("kill", "`connect`", "ECONNREFUSED"),
        ("pause", "a request", "silence"),
        ("graceful restart", "the peer's signals", "SIGTERM"),
        ("partition", "`TCP_USER_TIMEOUT`", "ETIMEDOUT"),
        ("partition", "keepalive", "ETIMEDOUT"),
        ("partition", "a request after the heal", "a reply"),
        ("partition", "the peer's `read` after that timeout", "ECONNRESET"),
        ("block to the peer", "`TCP_USER_TIMEOUT`", "ETIMEDOUT"),
        ("block from the peer", "`TCP_USER_TIMEOUT`", "ETIMEDOUT"),
        ("block from the peer", "the peer's `read` of data that timed out", "the data"),
        ("partition and kill", "`connect`", "silence"),
        ("drop", "a datagram", "silence"),
        ("duplicate", "a datagram", "two replies"),
        ("corrupt", "a request", "other bytes"),
        ("process kill", "`connect`", "ECONNREFUSED"),
        ("process pause", "a request", "silence"),
    ] {
        let key = (case.to_owned(), observation.to_owned());
        assert_eq!(modes[0].get(&key).map(String::as_str), Some(expected), "{key:?}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_relative_program_starts_and_answers_the_datagrams_of_test_commands() {
    let scene = Scene::new("udp-clients");
    if !allows_with(&scene, "traced-programs", Some("python3")) {
        return;
    }
    let server = scene.file(
        "server",
        "#!/bin/sh\nexec python3 -ISc \"import socket\n\
         port = socket.socket(type=socket.SOCK_DGRAM); port.bind(('', 7002))\n\
         listener = socket.create_server(('', 7000))\n\
         while True: port.sendto(*port.recvfrom(9))\"",
    );
    std::fs::set_permissions(server, PermissionsExt::from_mode(0o755)).unwrap();
    // Each datagram has another source port.
    let ask = scene.file(
        "ask.py",
        "import socket, sys\n\
         def ask(port): port.settimeout(30); port.sendto(b'x', ('n1', 7002)); port.recv(9)\n\
         for _ in range(int(sys.argv[1])): ask(socket.socket(type=socket.SOCK_DGRAM))\n",
    );

    for (mode, datagrams) in [("tcp", 5_000), ("lockstep", 5)] {
        let system = scene.file(
            "system.toml",
            format!(
                r#"name = "echo"
                command = ["./server"]
                ports = {{ client = 7000, echo = "7002/udp" }}
                model = {{ family = "none", durable = true, retry_safe = false, peer_delivery = "fifo" }}
                commands.during = [["python3", "-IS", {ask:?}, "{datagrams}"]]
                commands.violations.during = [1]"#
            ),
        );
        let flags = "--nodes 1 --clients 1 --rate 1 --faults none --time-limit 2s";
        scene
            .decided(&format!("run --system {system} --mode {mode} {flags} --out {mode}"))
            .expect(VALID);
    }
}

#[test]
#[ignore = "second tier"]
fn a_process_fault_that_may_miss_a_daemon_has_no_evidence() {
    let scene = Scene::new("process-daemon");
    if !allows_with(&scene, "traced-programs", None) {
        return;
    }
    let side =
        r#"processes.side.command = ["sh", "-c", "(setsid -fw sleep 999 &); exec sleep 999"]"#;
    let system = raft(&scene, side);
    let scenario = scene.file(
        "scenario.toml",
        r#"faults = []
        fault = [{ kind = "process-kill", targets = ["n1"], at = "1s", params = { process = "side" } }]"#,
    );

    let flags = "--nodes 1 --no-trace --time-limit 2s --rate 20 --min-ok 1 --out out";
    scene.whitewater(&format!("run {scenario} --system {system} {flags}")).expect(UNKNOWN);
    let log = std::fs::read_to_string(scene.only_run("out").join("nodes/n1/log")).unwrap();
    assert!(log.contains("a daemon may have escaped"), "{log}");
    scene.wait_nothing_left();
}

//! State lines on each way in, and the starts, loads and datagram faults that seeds draw.

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::own_networks::allows_with;
use crate::scene::{Scene, check, read_json};

const RAFT: &str = include_str!("../../systems/raft.toml");
const PRINTS: &str = "env.STATE_LINES = '1'\n";

fn assert_five_invariants(verdict: &Json) {
    for invariant in &checker::invariants::Invariant::ALL[..5] {
        assert_eq!(check(verdict, invariant.name())["verdict"], "valid", "{verdict}");
    }
}

#[test]
#[ignore = "second tier"]
fn state_lines_decide_the_five_invariants_once_they_are_declared() {
    let scene = Scene::new("state-lines");
    let run = |system: String, flags: &str| {
        let system = scene.file("s.toml", system);
        scene.decided(&format!("run --system {system} --nodes 3 --seed 1 --out out {flags}"))
    };
    let declared = format!("{PRINTS}observer.state_lines = true\n{RAFT}");

    run(declared.clone(), "--mode lockstep --repeat 2").expect(VALID);
    assert_five_invariants(&scene.whitewater("check out/latest --format json").json());
    assert_five_invariants(
        &run(declared.clone(), "--time-limit 3s --faults kill-one --format json").json(),
    );
    let broken = run(declared, "--mode lockstep --faults kill-all --bug forget-term-and-vote");
    assert!(broken.expect(VIOLATION).words().contains("monotonicity"));

    let undeclared = format!("{PRINTS}features = ['status']\n{}", RAFT.replace("describe =", "#"));
    assert!(
        run(undeclared, "--mode lockstep").words().contains("need `observer.state_lines = true`")
    );
}

#[test]
#[ignore = "second tier"]
fn a_maelstrom_node_needs_no_declaration() {
    let scene = Scene::new("state-lines-maelstrom");
    let command = "command = ['{whitewater}', 'reference-node', '--mode', 'stdio', '--data-dir', '{data_dir}']";
    let model =
        "model = { family = 'none', durable = false, retry_safe = false, peer_delivery = 'lossy' }";
    let system = scene.file(
        "s.toml",
        format!("name = 'm'\n{command}\nmodes = ['stdio']\nmaelstrom = true\n{model}"),
    );
    let run = format!(
        "run --system {system} --nodes 3 --faults none --time-limit 2s --min-ok 5 --out out --format json"
    );

    assert_five_invariants(&scene.decided(&format!("{run} --env STATE_LINES=1")).json());
    assert_eq!(
        check(&scene.decided(&run).expect(VALID).json(), "log-matching")["verdict"],
        "skipped"
    );
    assert!(!scene.path("out/latest/observers.json").exists());
}

#[test]
#[ignore = "second tier"]
fn some_seeds_begin_under_a_fault_or_lower_a_rate_that_is_not_given() {
    let scene = Scene::new("drawn-start");
    let run = "run --mode lockstep --nodes 3 --faults partition-one --time-limit 2s --seed 1..41";
    scene.whitewater(&format!("{run} --out open")).expect(VALID);
    scene.whitewater(&format!("{run} --out given --rate 100")).expect(VALID);

    let with = |out: &str, heuristic: &str| {
        let has = |run: &std::path::PathBuf| {
            read_json(&run.join("run.json"))["scenario"].to_string().contains(heuristic)
        };
        scene.runs(out).into_iter().find(has)
    };
    let lines = |path: std::path::PathBuf| -> Vec<Json> {
        std::fs::read_to_string(path).unwrap().lines().map(|it| it.parse().unwrap()).collect()
    };

    // No node campaigns before the minimum election timeout.
    let early = with("open", "early-start").unwrap();
    assert!(lines(early.join("faults.jsonl"))[0]["time"].as_u64().unwrap() < 150_000_000);
    scene.whitewater(&format!("replay {} --out again", early.display())).expect(VALID);

    let operations = |run: std::path::PathBuf| lines(run.join("history.jsonl")).len();
    assert!(
        operations(with("open", "trickle").unwrap())
            < operations(with("given", "").unwrap()) * 2 / 3
    );
    assert_eq!(with("given", "trickle"), None);
}

#[test]
#[ignore = "second tier"]
fn a_cluster_that_never_serves_is_not_accused_after_an_early_start() {
    let scene = Scene::new("early-start");
    let scenario = scene.file(
        "s.toml",
        "timing = { election_timeout_ms_min = 50000, election_timeout_ms_max = 60000 }",
    );
    let run = format!(
        "run {scenario} --mode lockstep --faults none --heuristics early-start --recovery-limit 1s --out out"
    );
    assert!(scene.whitewater(&run).expect(UNKNOWN).words().contains("no-early-start"));
}

#[test]
#[ignore = "second tier"]
fn declared_udp_ports_get_message_faults_if_the_model_allows_them() {
    let scene = Scene::new("datagram-faults");
    if !allows_with(&scene, "traced-programs", Some("python3")) {
        return;
    }
    scene.file("gossip.py", include_str!("../fixtures/gossip.py"));
    let system = |delivery: &str| {
        let model = format!(
            "{{ family = 'none', durable = false, retry_safe = true, peer_delivery = '{delivery}' }}"
        );
        let ports = "{ client = 8080, peer = '7000/udp' }";
        scene.file("s.toml", format!("name = 'g'\ncommand = ['python3', '{{system_dir}}/gossip.py']\nfeatures = []\nports = {ports}\nmodel = {model}"))
    };
    let run = "--nodes 2 --faults drop-all,duplicate-all,reorder-all --fault-interval 300ms --fault-duration 1s --time-limit 3s --rate 20 --min-ok 5 --seed 1 --format json";

    for mode in ["lockstep", "tcp"] {
        let verdict =
            scene.decided(&format!("run --system {} --mode {mode} {run}", system("lossy"))).json();
        let faults = verdict["faults"].as_array().unwrap();
        assert!(faults.len() == 3 && faults.iter().all(|it| it["effective"] != 0), "{verdict}");
        scene
            .whitewater(&format!("run --system {} --mode {mode} {run}", system("fifo")))
            .expect(USAGE);
    }
}

#[test]
#[ignore = "second tier"]
fn check_and_exec_judge_logs_without_a_run() {
    let scene = Scene::new("state-logs");
    let system = scene.file("s.toml", format!("{PRINTS}observer.state_lines = true\n{RAFT}"));
    let run = format!(
        "run --system {system} --nodes 3 --seed 1 --out out --mode lockstep --faults kill-one"
    );
    let shell = |line: &str| crate::exec::shell(&scene, line).finish();
    let rotate = "rm -rf logs; mkdir logs; for n in n1 n2 n3; do split -n l/3 -d out/latest/nodes/$n/log logs/$n.log.; done
                  gzip logs/*.01; tar czf logs.tgz logs
                  for n in n1 n2 n3; do sed \"s/^/$n | /\" out/latest/nodes/$n/log; done >all";

    for (bug, code) in [("", VALID), ("--bug forget-term-and-vote", VIOLATION)] {
        scene.whitewater(&format!("{run} {bug}")).expect(code);
        shell(rotate).expect(0);
        for line in [
            "whitewater check logs",
            "whitewater check logs.tgz",
            "cat all | whitewater check - --report page.html",
        ] {
            assert!(!shell(line).expect(code).words().contains("missing lines"));
        }
        assert!(
            std::fs::read_to_string(scene.path("page.html"))
                .unwrap()
                .contains("n2 at its last line")
        );
        if allows_with(&scene, "traced-programs", None) {
            assert!(
                shell("whitewater exec --seed 1 -q -- cat all")
                    .expect(code)
                    .stderr
                    .contains("state lines")
            );
        }
    }
    shell(
        "whitewater check logs/* --report logs/n2.log.00; grep -q whitewater_state logs/n2.log.00",
    )
    .expect(0);

    if allows_with(&scene, "traced-programs", None) {
        scene.file("nameless", "whitewater_state {\"term\": 1}\n");
        shell("whitewater exec --seed 1 -q -- cat nameless").expect(UNKNOWN);
    }
}

#[test]
#[ignore = "second tier"]
fn a_promised_power_loss_that_no_kill_simulates_is_not_covered() {
    let scene = Scene::new("power-loss-not-covered");
    let model = "family = 'raft', durable = true, retry_safe = true, peer_delivery = 'lossy'";
    let command = "'{whitewater}', 'reference-node', '--mode', '{mode}', '--config', '{config}'";
    for (keys, is_listed) in [
        ("", true),
        ("promises.power_loss = false", false),
        ("features = ['forgetful-disk']", false),
    ] {
        let text = format!(
            "name = 'a'\ncommand = [{command}]\nmodes = ['lockstep']\nmodel = {{ {model} }}"
        );
        let system = scene.file("a.toml", format!("{text}\n{keys}"));
        let flags = "--mode lockstep --nodes 1 --faults none --time-limit 2s --min-ok 1 --out out";
        let done = scene.whitewater(&format!("run --system {system} {flags}")).expect(VALID);
        assert_eq!(done.words().contains("power loss, because"), is_listed, "{done}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_promise_to_survive_power_loss_adds_slow_syncs_to_kills() {
    let scene = Scene::new("slow-syncs");
    if !allows_with(&scene, "traced-programs", None) {
        return;
    }

    for promises in [true, false] {
        let system =
            crate::own_networks::raft(&scene, &format!("promises.power_loss = {promises}"));
        let flags = "--mode lockstep --nodes 3 --faults kill --time-limit 10s --rate 20 --min-ok 5 --seed 1 --out out";
        scene.whitewater(&format!("run --system {system} {flags}")).expect(VALID);

        let faults = results::fault_log::read_fault_log(&scene.path("out/latest/faults.jsonl"))
            .unwrap()
            .records;
        let stall =
            faults.iter().find(|it| it.fault == "disk-stall" && it.op == results::FaultOp::Heal);
        let kill = stall.and_then(|stall| {
            faults.iter().find(|it| it.fault.starts_with("kill") && it.time == stall.time)
        });
        assert_eq!([stall.is_some(), kill.is_some()], [promises; 2]);
    }
}

/// Two nodes in term 1, of which the first leads.
fn states(second_role: &str) -> String {
    let line = |(node, role)| {
        let vote = if role == "leader" { node } else { "n1" };
        let state = serde_json::json!({"node": node, "seq": 5, "term": 1, "vote": vote, "role": role, "commit": 0, "last": 1, "entries": [[1, 1, 7]]});
        format!("whitewater_state {state}\n")
    };
    [("n1", "leader"), ("n2", second_role)].map(line).concat()
}

/// A write of 12 and a read, as a `jepsen.log` and as JSON.
fn histories(read: u8) -> [String; 2] {
    let events = [
        ("invoke", "write", Some(12)),
        ("ok", "write", Some(12)),
        ("invoke", "read", None),
        ("ok", "read", Some(read)),
    ];
    let logged = events.map(|(kind, f, value)| {
        let value = value.map_or("nil".to_owned(), |it| it.to_string());
        format!("INFO jepsen.util - 0\t:{kind}\t:{f}\t{value}\n")
    });
    let json = events.map(|(kind, f, value)| {
        format!("{}\n", serde_json::json!({"process": 0, "type": kind, "f": f, "value": value}))
    });
    [logged.concat(), json.concat()]
}

#[test]
fn a_file_is_judged_as_a_history_and_as_a_log() {
    let scene = Scene::new("history-and-log");
    for (read, role, code) in
        [(12, "follower", VALID), (7, "follower", VIOLATION), (12, "leader", VIOLATION)]
    {
        let ([logged, json], states) = (histories(read), states(role));
        scene.file("both/jepsen.log", [&*states, &logged].concat());
        scene.file(
            "late.log",
            [&*logged, &"a message of a node\n".repeat(60_000), &states].concat(),
        );
        scene.file("mixed/out.txt", [&*states, &json].concat());
        scene.file("apart/history.jsonl", json);
        scene.file("apart/raft.log", states);

        for path in [
            "both",
            "late.log",
            "mixed",
            "apart",
            "both/jepsen.log --model cas-register --report page.html",
        ] {
            scene.whitewater(&format!("check {path}")).expect(code);
        }
        let piped =
            format!("cat both/jepsen.log | whitewater check - --format json || [ $? = {code} ]");
        let verdict: Json = crate::fixes::shell(&scene, &piped).parse().unwrap();
        assert_eq!(check(&verdict, "linearizable")["verdict"] == "valid", read == 12);
        assert_eq!(check(&verdict, "election-safety")["verdict"] == "violation", role == "leader");
    }
}

#[test]
fn a_damaged_history_beside_a_log_is_not_skipped() {
    let scene = Scene::new("history-beside-log");
    let [_, json] = histories(7);
    scene.file("raft.log", states("follower"));

    for (name, text, code) in [
        ("ops", format!("{{\"proc\n{json}").as_str(), USAGE),
        ("history.edn", "{:proc\n", USAGE),
        ("ops.bz2", "BZh", USAGE),
        ("raft.log.1", "starting\n", VALID),
    ] {
        scene.file(name, text);
        scene.whitewater(&format!("check {name} raft.log")).expect(code);
    }
}

#[test]
#[ignore = "second tier"]
fn known_failures_name_a_test_or_a_signature() {
    use results::exit_code::{UNKNOWN, USAGE};

    let scene = Scene::new("known-logs");
    let line = |node: u8, seq: u8, role: &str| {
        let state = serde_json::json!({ "node": node, "seq": seq, "term": seq, "role": role, "commit": 0, "last": 0, "vote": (role == "leader").then_some(node) });
        format!("whitewater_state {state}\n")
    };
    let test = |name: &str, role| {
        format!("=== RUN {name}\n")
            + &line(1, 0, "follower")
            + &line(2, 0, "follower")
            + &line(1, 1, "leader")
            + &line(2, 1, role)
    };
    scene.file("all.log", test("Test/good", "follower") + &test("Test/bad", "leader"));
    let has_tracer = allows_with(&scene, "traced-programs", None);

    for (entry, year, code) in [
        ("only = 'test=Test/bad'", 2999, VALID),
        ("only = 'test=Test/bad'", 2001, VIOLATION),
        ("only = 'test=Test/ba'", 2999, VIOLATION),
        ("only = 'test=Test'", 2999, UNKNOWN),
        ("only = 'Test/bad'", 2999, USAGE),
        ("signature = 'election-safety: two-leaders'", 2999, VALID),
        ("signature = 'election-safety: two-leaders'\nonly = 'test=Test/good'", 2999, VIOLATION),
        ("signature = 'election-safety: double-vote'", 2999, VIOLATION),
    ] {
        scene.file("k.toml", format!("[[failure]]\n{entry}\nreason = 'x'\nuntil = {year}-01-01"));
        scene.whitewater("check all.log --known k.toml").expect(code);
        if has_tracer {
            scene.whitewater("exec --seed 1 --known k.toml cat all.log").expect(code);
        }
    }

    scene.file("empty.log", "");
    scene.whitewater("check empty.log").expect(USAGE);
    scene.file(
        "old.log",
        test("Test", "follower").replace("\"node\":1,", "").replace("\"node\":2,", ""),
    );
    if has_tracer {
        assert!(
            scene.whitewater("exec --seed 1 cat old.log").expect(UNKNOWN).stderr.contains("`node`")
        );
    }
}

#[test]
fn a_librarys_logs_get_advice_and_then_none_of_their_files_is_dropped() {
    let scene = Scene::new("library-logs");
    let slow = r#"{"level":"info","caller":"trace.go:1","msg":"trace","operation":"range","start":"2026-01-02T03:04:05Z","end":"2026-01-02T03:04:06Z"}"#;
    scene.file(
        "logs/a.log",
        format!("{}\n{slow}\n", r#"{"level":"info","msg":"a1 became leader at term 5"}"#),
    );
    scene.file("logs/b.log", "b2 became follower at term 5\n");
    assert!(scene.whitewater("check logs").expect(2).words().contains("--library etcd-raft"));
    scene.whitewater("check logs --library etcd-raft --report terms.html").expect(0);
    assert!(std::fs::read_to_string(scene.path("terms.html")).unwrap().contains("leads"));

    scene.file(
        "logs/c.log",
        "\0".repeat(20_000)
            + "c3 received MsgVoteResp from a1 at term 5\nc3 became leader at term 5\n",
    );
    scene.whitewater("check logs --library etcd-raft").expect(1);
}

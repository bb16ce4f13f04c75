//! `reproduce`, and its old form `replay HISTORY`.

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

use crate::scene::Scene;
use crate::stdio::has_python;

/// Jepsen's `history.txt` of a test in which the isolated node `a` serves a stale read.
fn stale_read() -> String {
    let mut text = ":nemesis\t:info\t:bitflip\tnil\n".to_owned();
    for value in 0..10 {
        text += &format!("1\t:invoke\t:write\t{value}\n1\t:ok\t:write\t{value}\n");
        let read = if value == 9 { 0 } else { value };
        text += &format!("0\t:invoke\t:read\tnil\n0\t:ok\t:read\t{read}\n");
        if value == 0 {
            text += ":nemesis\t:info\t:start\t[:isolated {:a #{:b :c}, :b #{:a}, :c #{:a}}]\n";
        }
    }
    text
}

#[test]
#[ignore = "second tier"]
fn a_jepsen_history_becomes_a_run_that_replays_and_exports_its_faults() {
    let scene = Scene::new("reproduce");
    scene.file("history.txt", stale_read());
    let args = "reproduce history.txt --bug read-without-quorum --budget 10m --shrink 0s --out out --format json";
    let found = scene.whitewater(args).expect(VIOLATION).json();
    assert!(found["same_kind"] == true && found["nodes"] == 3 && found["faults"] == 1, "{found}");
    assert!(found["untranslated"].to_string().contains("bitflip"), "{found}");
    let again = scene.whitewater("replay out/latest --out again --format json");
    assert_eq!(again.expect(VIOLATION).json()["same"], true);
    let refused = scene.whitewater("replay out/latest --nodes 5").expect(USAGE);
    assert!(refused.words().contains("`whitewater reproduce`"), "{refused}");
    let refused = scene.whitewater("reproduce out/latest").expect(USAGE);
    assert!(refused.words().contains("`whitewater replay`"), "{refused}");
    scene.whitewater("reproduce nowhere").expect(USAGE);

    // That search may end at the cause, but the export needs a stale read that a client saw.
    scene.file("stale.edn", include_str!("../../../docs/examples/stale-read.edn"));
    let args = "reproduce stale.edn --bug read-without-quorum --jobs 1 --budget 10m --shrink 0s";
    scene.whitewater(&format!("{args} --out seen")).expect(VIOLATION);
    let run = scene.only_run("seen");
    scene.whitewater("export seen/latest --format edn --out history.edn").expect(VALID);
    let correct = scene.whitewater("replay history.edn --repeat 2 --out none --format json");
    let correct = correct.expect(UNKNOWN).json();
    let faults = std::fs::read_to_string(run.join("faults.jsonl")).unwrap();
    assert_eq!(correct["faults"], faults.matches(r#""op":"inject""#).count(), "{correct}");
    assert_eq!(correct["runs"], 2);
    assert!(scene.runs("none").is_empty());
}

#[test]
#[ignore = "second tier"]
fn the_deposed_leader_is_found_by_role_and_its_shrunk_scenario_fails() {
    let scene = Scene::new("reproduce-roles");
    let events = [
        (0, "0 :type :invoke :f :write :value 1 :node :a"),
        (10, "0 :type :ok :f :write :value 1 :node :a"),
        (1000, ":nemesis :type :info :f :start :value [:isolated {:a [:b :c] :b [:a] :c [:a]}]"),
        (31000, "1 :type :invoke :f :write :value 2 :node :b"),
        (31010, "1 :type :ok :f :write :value 2 :node :b"),
        (31020, "0 :type :invoke :f :read :node :a"),
        (31030, "0 :type :ok :f :read :value 1 :node :a"),
    ];
    let lines = events.map(|(ms, it)| format!("{{:time {} :process {it}}}\n", ms * 1_000_000_u64));
    scene.file("h.edn", lines.concat());

    // A few scenarios suffice, whichever node leads.
    let search = "reproduce h.edn --bug read-without-quorum --runs 4 --budget 10m --format json";
    for seed in 1..=2 {
        let found = scene.whitewater(&format!("{search} --shrink 0s --seed {seed}"));
        let found = found.expect(VIOLATION).json();
        assert!(found["same_kind"] == true && found["leaders"] == "writes", "{found}");
    }

    let found = scene.whitewater(&format!("{search} --shrink 10m")).expect(VIOLATION).json();
    let shrunk = found["scenario"].as_str().unwrap();
    scene.whitewater(&format!("run {shrunk}")).expect(VIOLATION);
}

#[test]
#[ignore = "second tier"]
fn a_replay_in_real_time_keeps_an_operation_at_the_node_of_its_fault() {
    let scene = Scene::new("reproduce-kept-roles");
    scene.file(
        "s.toml",
        "nodes = 3\ntime_limit = '2s'\nmin_ok = 1\nfaults = []\nkeep_roles = true
        fault = [{ kind = 'pause-one', at = '500ms', for = '1s', targets = ['n3'], roles = { leader = 'n3' } }]
        op = [{ client = 0, at = '1s', f = 'write', key = 'k0', value = 7, node = 'n3' }]",
    );
    for command in ["run s.toml --mode stdio --seed 1 --out a", "replay a/latest --out b"] {
        let done = scene.whitewater(command);
        let first = |file: &str| {
            let path = scene.path(&format!("{}/latest/{file}", &command[command.len() - 1..]));
            let text = std::fs::read_to_string(path).unwrap();
            let line = text.lines().find(|it| !it.contains("nemesis")).unwrap();
            serde_json::from_str::<serde_json::Value>(line).unwrap()
        };
        assert_eq!(first("history.jsonl")["node"], first("faults.jsonl")["targets"][0], "{done}");
    }
}

/// A history in which a node forgets a write that it has acknowledged.
fn lost_write() -> String {
    let events =
        [(0, "invoke :f :write :value 1"), (1, "ok :f :write :value 1")].into_iter().chain([
            (2, "invoke :f :write :value 2"),
            (3, "ok :f :write :value 2"),
            (3000, "invoke :f :read"),
            (3001, "ok :f :read :value 1"),
        ]);
    let line = |(ms, it): (u64, &str)| {
        format!("{{:time {} :process 0 :node :a :type :{it}}}\n", ms * 1_000_000)
    };
    events.map(line).collect()
}

#[test]
#[ignore = "second tier"]
fn a_lost_entry_explains_a_lost_write_unless_it_is_known_and_a_stale_read_does_not() {
    let scene = Scene::new("reproduce-explained");
    scene.file("h.edn", lost_write());
    let search = |flags: &str| {
        let flags = format!("--nodes 5 --jobs 1 --budget 10m --shrink 0s --format json {flags}");
        scene.whitewater(&format!("reproduce h.edn {flags}")).json()
    };

    let found = search("--bug commit-older-term --runs 40");
    assert!(found["same_kind"] == true && found["explained_by"].is_string(), "{found}");
    for loses_nothing in ["read-without-quorum", "commit-goes-back"] {
        assert_eq!(search(&format!("--bug {loses_nothing} --runs 8"))["same_kind"], false);
    }

    scene.file("known.toml", "[[failure]]\nsignature = 'read-safety'\nmay_violate = ['linearizable']\nreason = 'open'\nuntil = 2999-01-01");
    let ignored = search("--bug read-without-quorum --runs 8 --known known.toml");
    assert!(ignored["found"].is_null() && ignored["known_runs"].as_u64() > Some(0), "{ignored}");

    let flags = "--bug read-without-quorum --runs 8 --known known.toml --nodes 5 --jobs 1";
    let said = scene.whitewater(&format!("reproduce h.edn {flags} --budget 10m")).words();
    assert!(said.contains("had only known failures: `") && said.contains("`read-safety"), "{said}");
}

#[test]
#[ignore = "second tier"]
fn a_history_has_the_links_of_its_partitions() {
    let scene = Scene::new("history-links");
    let fault = "kind = 'partition-halves', at = '100ms', for = '200ms', params = { effect = 'cut', links = ['n1->n2'] }";
    scene.file("s.toml", format!("faults = []\nfault = [{{ {fault}, targets = ['n1', 'n2'] }}]"));
    scene.whitewater(
        "run s.toml --mode lockstep --nodes 3 --seed 1 --time-limit 500ms --min-ok 1 --out out",
    );

    let history = crate::search::lines(&scene.path("out/latest/history.jsonl"));
    let injected = history.iter().find(|it| it["process"] == "nemesis").unwrap();
    assert_eq!(injected["value"]["params"]["links"][0], "n1->n2");
}

#[test]
#[ignore = "second tier"]
fn a_miss_on_the_reference_raft_warns_and_says_what_it_tested() {
    let scene = Scene::new("reproduce-miss");
    scene.file("history.txt", stale_read());
    let done = scene.whitewater("reproduce history.txt --runs 5 --budget 10m").expect(UNKNOWN);
    assert!(done.stderr.contains("--system"), "{done}");

    let words = done.words();
    let (_, miss) = words.split_once("not reproduced in 5 runs").unwrap();
    for part in ["× partition", "stale-ack", "bitflip"] {
        assert!(miss.contains(part), "{part}: {words}");
    }
}

#[test]
#[ignore = "second tier"]
fn replay_of_a_history_does_the_same_search() {
    let scene = Scene::new("reproduce-old-form");
    scene.file("history.txt", stale_read());
    let [new, old] = ["reproduce --runs 1", "replay --repeat 1"].map(|command| {
        let flags = "--nodes 4 --model cas-register --seed 3 --budget 10m --format json";
        let done = scene.whitewater(&format!("{command} history.txt {flags}"));
        let mut result = done.expect(UNKNOWN).json();
        result["seconds"].take();
        result["cpu_seconds"].take();
        result
    });
    assert!(new == old && new["nodes"] == 4 && new["runs"] == 1, "{new} {old}");
}

#[test]
#[ignore = "second tier"]
fn faults_outside_the_model_are_listed_and_not_injected() {
    let scene = Scene::new("reproduce-model");
    scene.file("history.txt", stale_read() + ":nemesis\t:info\t:bump\t{:a 900000}\n");
    let args = "reproduce history.txt --option lease_drift_permille=10 --runs 1 --out out";
    let words = scene.whitewater(args).expect(UNKNOWN).words();
    assert!(words.contains("outside the fault model"), "{words}");
    assert!(words.contains("not reproduced in 1 run"), "{words}");
}

#[test]
#[ignore = "second tier"]
fn a_valid_history_has_nothing_to_reproduce() {
    let scene = Scene::new("reproduce-valid");
    scene.file("history.txt", "0\t:invoke\t:write\t1\n0\t:ok\t:write\t1\n");
    let refused = scene.whitewater("reproduce history.txt").expect(USAGE);
    assert!(refused.stderr.contains("nothing to reproduce"), "{}", refused.stderr);
    for flag in ["--trust-embedded", "--variants 2", "--branch 1s:2"] {
        let refused = scene.whitewater(&format!("replay history.txt {flag}")).expect(USAGE);
        assert!(refused.stderr.contains("a run directory"), "{}", refused.stderr);
    }
}

/// A scene with the system `s.toml`, which stores nothing.
pub fn amnesiac(name: &str) -> Option<Scene> {
    let scene = Scene::new(name);
    scene.file("amnesiac.py", include_str!("../fixtures/amnesiac.py"));
    scene.file("s.toml", "name = 'amnesiac'\nmodes = ['lockstep']\nfeatures = []
        command = ['python3', '-IS', '{system_dir}/amnesiac.py']
        defaults = { mode = 'lockstep', nodes = 1, time_limit = '2s', recovery_limit = '6s', rate = 50, min_ok = 1, faults = ['none'] }
        model = { family = 'none', durable = true, retry_safe = false, peer_delivery = 'fifo' }");
    has_python("a node that stores nothing").then_some(scene)
}

#[test]
#[ignore = "second tier"]
fn the_history_of_each_workload_is_checked_and_reproduced_without_its_run() {
    let Some(scene) = amnesiac("reproduce-workloads") else { return };
    let single = workloads::catalogue::CATALOGUE.iter().map(|it| it.description.name);

    for workload in single.chain(["read-write,write-verify", "set,counter,list-append", "bank,set"])
    {
        let flags = format!("--system s.toml --env WORKLOAD={workload} --seed 1 --out out");
        scene.whitewater(&format!("run {flags} --workload {workload}")).expect(VIOLATION);
        std::fs::copy(scene.path("out/latest/history.jsonl"), scene.path("h.jsonl")).unwrap();
        scene.whitewater("export out/latest --format edn --out h.edn").expect(VALID);

        for history in ["h.jsonl", "h.edn"] {
            scene.whitewater(&format!("check {history}")).expect(VIOLATION);
            let search = format!(
                "reproduce {history} {flags} --runs 1 --budget 10m --shrink 0s --format json"
            );
            let found = scene.whitewater(&search).expect(VIOLATION).json();
            assert!(
                found["same_kind"] == true && workload.split(',').any(|it| found["workload"] == it),
                "{workload}: {found}"
            );
        }
    }
}

#[test]
#[ignore = "second tier"]
fn the_bare_history_of_concurrent_workloads_is_valid_if_its_run_is() {
    let scene = Scene::new("bare-history");
    let all = "register,write-verify,list-append,rw-register,set,log,counter,queue,lock,watch";
    scene.whitewater(&format!("run --mode lockstep --workload {all} --clients 20 --faults kill-one --time-limit 3s --seed 1 --out out")).expect(VALID);
    std::fs::copy(scene.path("out/latest/history.jsonl"), scene.path("h.jsonl")).unwrap();
    scene.whitewater("export out/latest --format edn --out h.edn").expect(VALID);

    for history in ["h.jsonl", "h.edn"] {
        let verdict =
            scene.whitewater(&format!("check {history} --format json")).expect(VALID).json();
        assert_eq!(verdict["stats"]["workloads"].as_object().unwrap().len(), 10, "{verdict}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_set_becomes_keys_or_is_refused_with_the_requests_that_the_client_lacks() {
    let Some(scene) = amnesiac("reproduce-set") else { return };
    let events = [
        (0, "invoke :f :add :value 1"),
        (1, "ok :f :add :value 1"),
        (8, "invoke :f :read"),
        (9, "ok :f :read :value #{}"),
    ];
    scene.file(
        "h.edn",
        events
            .map(|(at, it)| {
                format!("{{:time {} :process 0 :type :{it}}}\n", at * 1_000_000_000_u64)
            })
            .concat(),
    );
    let search = |flags| {
        scene.whitewater(&format!("reproduce h.edn --system s.toml --env WORKLOAD=set --runs 1 --jobs 1 --shrink 0s --format json {flags}"))
    };

    let found = search("--env ONLY=read,write --budget 10m").expect(VIOLATION).json();
    assert!(
        found["workload"] == "write-verify"
            && found["same_kind"] == true
            && found["operations"] == 2,
        "{found}"
    );
    let refused = search("--env ONLY=read").expect(USAGE).words();
    assert!(refused.contains("answers `add`") && refused.contains("answers `write`"), "{refused}");
    assert_eq!(search("--env ONLY=read --workload set").expect(USAGE).json()["operations"], 2);
}

#[test]
#[ignore = "second tier"]
fn gets_and_puts_of_porcupine_become_reads_and_writes() {
    let Some(scene) = amnesiac("reproduce-porcupine") else { return };
    let steps = [(1_u64, "put", "red", ""), (2, "put", "blue", ""), (3, "get", "", "red")];
    let history = steps.map(|(second, f, value, result)| {
        let call = second * 1_000_000_000;
        serde_json::json!({
            "ClientId": 0, "Call": call, "Return": call + 10_000_000,
            "Input": { "Op": f, "Key": "k", "Value": value }, "Output": { "Value": result },
        })
    });
    scene.file("h.json", serde_json::to_string(&history).unwrap());

    let flags =
        "--system s.toml --env WORKLOAD=read-write --runs 1 --jobs 1 --budget 10m --shrink 0s";
    let found = scene
        .whitewater(&format!("reproduce h.json {flags} --format json"))
        .expect(VIOLATION)
        .json();
    assert!(found["workload"] == "read-write" && found["operations"] == 3, "{found}");
}

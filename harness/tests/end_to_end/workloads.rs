//! Workloads other than the register.

use results::exit_code::{HARNESS_FAILURE, USAGE, VALID, VIOLATION};

use crate::scene::{Scene, check, read_json};
use crate::stdio::has_python;

/// All workloads that need a shared state.
const ALL: &str = "register,list-append,rw-register,bank,set,log,counter,queue,lock,watch";

/// One of the first few seeds nearly always finds a seeded bug.
const SEEDS: &str = "1..21";

#[test]
#[ignore = "second tier"]
fn the_reference_node_serves_all_workloads_at_once() {
    let scene = Scene::new("workloads");
    let args =
        format!("run --mode lockstep --workload {ALL} --clients 20 --rate 200 --seed 1 --repeat 2");
    scene.whitewater(&format!("{args} --out out")).expect(VALID);
    let run = &scene.runs("out")[0];
    let verdict = read_json(&run.join("verdict.json"));
    for name in ["linearizable", "strict-serializable", "ledger", "lock", "watch", "liveness"] {
        assert_eq!(check(&verdict, name)["verdict"], "valid", "{name}: {verdict}");
    }
    let reason = check(&verdict, "linearizable")["reason"].to_string();
    assert!(reason.contains("queue: ") && reason.contains("set: "), "{reason}");
    // `check` reaches the same result from the stored run.
    let again = scene.whitewater(&format!("check --format json {}", run.display())).expect(VALID);
    assert_eq!(
        check(&again.json(), "linearizable")["reason"],
        check(&verdict, "linearizable")["reason"]
    );
}

#[test]
#[ignore = "second tier"]
fn bugs_that_only_a_workload_shows_are_found_by_it() {
    for (bug, workload, name) in [
        ("txn-in-two-steps", "bank", "ledger"),
        ("queue-delivers-again", "queue,register", "linearizable"),
        ("counter-adds-again", "counter", "linearizable"),
    ] {
        let scene = Scene::new(bug);
        let args = format!(
            "run --mode lockstep --bug {bug} --workload {workload} --seed {SEEDS} --until violation --out out"
        );
        scene.whitewater(&args).expect(VIOLATION);
        let runs = scene.runs("out");
        let verdicts = runs.iter().map(|run| read_json(&run.join("verdict.json")));
        let found =
            verdicts.filter(|it| it["verdict"] == "violation").map(|it| check(&it, name).clone());
        let found: Vec<_> = found.collect();
        assert!(found.iter().any(|check| check["verdict"] == "violation"), "{bug}: {found:?}");
    }
}

#[test]
#[ignore = "second tier"]
fn stale_reads_violate_only_a_promise_of_linearizable_reads() {
    let scene = Scene::new("promises");
    let raft =
        std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/systems/raft.toml")).unwrap();
    let run = |promises: &str| {
        let system =
            scene.file("weak.toml", raft.replace("[promises]", &format!("[promises]\n{promises}")));
        let args = format!(
            "run --system {system} --mode lockstep --bug read-without-quorum --no-trace --faults partition \
             --workload register --seed 1..11 --time-limit 8s --out {}",
            promises.len()
        );
        scene.whitewater(&args)
    };
    run("").expect(VIOLATION);
    run("reads = \"1m\"").expect(VALID);
    let refused = scene.whitewater(&format!(
        "run --system {} --mode lockstep --workload counter --out none",
        scene.file("eventual.toml", raft.replace("[promises]", "[promises]\nreads = \"eventual\""))
    ));
    assert!(refused.expect(USAGE).words().contains("needs linearizable reads"));
}

/// Installs `fixtures/copies.py` under `name`, which selects its behaviour.
fn copies(scene: &Scene, name: &str) -> String {
    use std::os::unix::fs::PermissionsExt as _;
    let path = scene.file(name, include_str!("../fixtures/copies.py"));
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
    path
}

#[test]
#[ignore = "second tier"]
fn a_maelstrom_node_needs_no_system_file_and_is_judged_as_by_maelstrom() {
    if !has_python("Maelstrom's workloads") {
        return;
    }
    for (workload, name, code) in [
        ("echo", "copies.py", VALID),
        ("unique-ids", "copies.py", VALID),
        ("broadcast", "copies.py", VALID),
        ("pn-counter", "counter.py", VALID),
        ("g-set", "forgetful.py", VIOLATION),
    ] {
        let scene = Scene::new(&format!("copies-{workload}"));
        let node = copies(&scene, name);
        let done = scene.whitewater(&format!(
            "run --workload {workload} --node {node} --nodes 3 --clients 3 --rate 100 --time-limit 2s \
             --faults partition-one --seed 1 --min-ok 20 --start-limit 10m --recovery-limit 10m --format json --out out"
        ));
        let verdict = done.expect(code).json();
        let sent = &verdict["stats"]["messages"]["between_nodes"]["sent"];
        assert!(sent.as_u64().is_some_and(|sent| sent > 0), "{workload}: {verdict}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_workload_can_be_two_programs() {
    if !has_python("workloads of users' own") {
        return;
    }
    let scene = Scene::new("own-workload").allowing_harness_failure();
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/examples/tickets");
    let run = |file: &str, out: &str| {
        scene.whitewater(&format!(
            "run --mode lockstep --workload {file},register --seed 3 --repeat 2 --out {out}"
        ))
    };
    run(&format!("{example}/tickets.toml"), "valid").expect(VALID);
    // The custom workload also runs without a built-in one.
    let alone =
        format!("run --mode lockstep --workload {example}/tickets.toml --seed 4 --out alone");
    scene.whitewater(&alone).expect(VALID);
    let verdict = read_json(&scene.runs("valid")[0].join("verdict.json"));
    assert_eq!(check(&verdict, "tickets")["verdict"], "valid", "{verdict}");

    let file = |generator: &str, checker: &str| {
        let text = format!("name = \"own\"\ngenerator = {generator}\nchecker = {checker}\n");
        scene.file("own.toml", text)
    };
    let generator = format!("[\"python3\", \"{example}/generator.py\"]");
    let accuses =
        r#"["sh", "-c", "echo '{\"verdict\":\"violation\",\"reason\":\"no\",\"lines\":[[1]]}'"]"#;
    let done = run(&file(&generator, accuses), "accused").expect(VIOLATION);
    // The custom checker's verdict is stored with the run.
    let again = scene.whitewater(&format!("check {}", scene.runs("accused")[0].display()));
    assert!(again.expect(VIOLATION).words().contains("own"), "{done}");
    // This generator answers `begin` and exits. An unsolicited answer would be a usage error.
    let exits = r#"["sh", "-c", "read -r begin; echo '{}'; echo too late >&2"]"#;
    let done = run(&file(exits, accuses), "dead");
    assert!(done.expect(HARNESS_FAILURE).words().contains("too late"));
}

/// The flags for a run of `fixtures/lists.py` with this quirk.
fn lists(scene: &Scene, quirk: &str) -> String {
    let program = scene.file("lists.py", include_str!("../fixtures/lists.py"));
    let text = format!(
        "name = \"lists\"\ncommand = [\"python3\", {program:?}, {quirk:?}]\nmodes = [\"stdio\"]\n\
         [promises]\ntransactions = \"serializable\"\n[model]\nfamily = \"none\"\ndurable = true\n\
         retry_safe = false\npeer_delivery = \"lossy\"\n"
    );
    format!(
        "--system {} --nodes 1 --clients 2 --faults none --seed 1 --rate 100 --time-limit 1s \
         --min-ok 5 --start-limit 10m --format json",
        scene.file("lists.toml", text)
    )
}

#[test]
#[ignore = "second tier"]
fn a_single_node_is_checked_for_lost_registers_and_draws_no_partition() {
    if !has_python("single-node") {
        return;
    }
    let scene = Scene::new("single-node");
    let flags = format!("{} --workload rw-register --out out", lists(&scene, "none"));
    let verdict = scene.decided(&format!("run {flags}")).expect(VALID).json();
    assert_eq!(check(&verdict, "durability")["verdict"], "valid", "{verdict}");

    let pace = "--fault-interval 20ms --fault-duration 10ms";
    scene.whitewater(&format!("run {}", flags.replace("--faults none", pace)));
    let faults = std::fs::read_to_string(scene.path("out/latest/faults.jsonl")).unwrap();
    assert!(faults.contains("inject") && !faults.contains("partition"), "{faults}");
}

#[test]
#[ignore = "second tier"]
fn an_unread_append_is_lost_only_if_final_reads_keep_missing_it() {
    if !has_python("durability") {
        return;
    }
    for (quirk, limit, code, expected) in
        [("lags", "10m", VALID, "valid"), ("loses", "1s", VIOLATION, "violation")]
    {
        let scene = Scene::new(&format!("durability-{quirk}"));
        // The key of the lost append is retired before the workload ends.
        let flags = format!("--workload list-append --ops-per-key 3 --recovery-limit {limit}");
        let args = format!("run {} {flags} --out out", lists(&scene, quirk));
        let verdict = scene.decided(&args).expect(code).json();
        assert_eq!(check(&verdict, "serializable")["verdict"], "valid", "{verdict}");
        assert_eq!(check(&verdict, "durability")["verdict"], expected, "{verdict}");
        let again = scene.whitewater("check out/latest --format json").expect(code).json();
        assert_eq!(check(&again, "durability"), check(&verdict, "durability"));
        scene.whitewater("check out/latest/history.jsonl --consistency serializable").expect(VALID);
    }
}

#[test]
#[ignore = "second tier"]
fn a_standby_may_lag_or_refuse_but_must_keep_the_promise_on_reads() {
    if !has_python("a standby") {
        return;
    }
    let scene = Scene::new("standby");
    scene.file("standby.py", include_str!("../fixtures/standby.py"));
    let system = "name = 'standby'\nmodes = ['lockstep']\nfeatures = []
        command = ['python3', '-IS', '{system_dir}/standby.py']
        defaults = { mode = 'lockstep', nodes = 2, time_limit = '3s', recovery_limit = '6s', rate = 50, min_ok = 1, faults = ['none'] }
        model = { family = 'none', durable = true, retry_safe = false, peer_delivery = 'fifo' }";

    for workload in ["list-append", "rw-register"] {
        for (reads, delay, code, expected) in [
            ("eventual", 999, VIOLATION, "durability: diverged-replicas"),
            ("eventual", -1, VALID, "keys at n2, which served no final read"),
            ("3s", 2, VALID, "reads reflect the writes"),
            ("1s", 2, VIOLATION, "staleness: stale-read"),
        ] {
            scene.file("s.toml", format!("{system}\npromises.reads = '{reads}'"));
            let flags = format!("--workload {workload} --env DELAY={delay} --seed 1 --format json");
            let done = scene.whitewater(&format!("run --system s.toml {flags} --out out"));
            let verdict = done.expect(code).json();
            assert!(verdict.to_string().contains(expected), "{flags}: {verdict}");
        }
    }
}

#[test]
#[ignore = "second tier"]
fn run_and_check_use_the_initial_state() {
    if !has_python("run --init") {
        return;
    }
    let scene = Scene::new("run-init");
    let flags = format!("{} --workload rw-register --recovery-limit 10m", lists(&scene, "zero"));
    scene.whitewater(&format!("run {flags} --out null")).expect(VIOLATION);
    scene.decided(&format!("run {flags} --init 0 --out flag")).expect(VALID);
    scene.whitewater("check flag/latest").expect(VALID);
    let scenario = scene.file("zero.toml", "init = 0\n");
    scene.decided(&format!("run {scenario} {flags} --out key")).expect(VALID);
    for (workload, init) in [("list-append", "0"), ("counter", "[1]"), ("echo", "0"), ("set", "{")]
    {
        let done = scene.whitewater(&format!("run --workload {workload} --init {init} --out none"));
        assert!(done.expect(USAGE).words().contains("--init"), "{workload}");
    }
}

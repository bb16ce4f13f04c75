//! A node that hangs is a finding with its stack, and one that is only slow is none.

use std::process::Command;

use results::exit_code::{UNKNOWN, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::own_networks::allows_with;
use crate::scene::{Scene, check};

pub const SYSTEM: &str = "name = 'shelf'
    command = ['{system_dir}/shelf', '{id}', '{data_dir}', '{options.trait}', '{options.victim}']
    ports.client = 7000
    defaults.nodes = 3
    timing = { election_timeout_ms_min = 100, election_timeout_ms_max = 200 }
    model = { family = 'none', durable = true, retry_safe = false, peer_delivery = 'fifo' }
    promises.faults = ['restart-graceful']
    options.trait = { summary = 'what the victim does', default = 'none' }
    options.victim = { summary = 'a node, or all', default = 'n3' }
    [client.http]
    read = { method = 'GET', path = '/kv/{key}', value = '', missing = [404], unavailable = [503] }
    write = { method = 'PUT', path = '/tag/{key}', body = '{value}', unavailable = [503] }
    local_read = { method = 'GET', path = '/local/{key}', value = '', missing = [404] }
    [api]
    send.unavailable = [503]
    fence = { write = 'PUT /kv/fence {value}', read = 'GET /local/fence' }
    commands = ['PUT /kv/<a|b> <1..9>', 'PUT /tag/t <1..9>']
    state = ['GET /local/<a|b|t>']";
const RUN: &str = "run --system shelf.toml --mode lockstep --seed 1 --rate 30 --min-ok 10 --out out --format json";
pub const API: &str = "--workload api --faults none --time-limit 3s";
pub const REGISTER: &str = "--workload read-write --faults none --time-limit 6s";
const RESTART: &str = "restart.toml --workload api --time-limit 3s";

pub fn scene(name: &str, build: &str) -> Option<Scene> {
    let scene = Scene::new(&format!("hangs-{name}"));
    scene.file("shelf.c", include_str!("../fixtures/hangs/shelf.c"));
    scene.file("main.go", include_str!("../fixtures/hangs/main.go"));
    scene.file("allocating.go", include_str!("../fixtures/allocating/main.go"));
    scene.file("shelf.toml", SYSTEM);
    scene.file("restart.toml", "faults = []\nfault = [{ kind = 'restart-graceful', at = '2s', for = '200ms', targets = ['n3'] }]");

    let (compiler, arguments) = build.split_once(' ').unwrap();
    allows_with(&scene, "traced-programs", Some(compiler)).then_some(())?;
    let mut command = Command::new(compiler);
    command.args(arguments.split(' ')).env("CGO_ENABLED", "0").current_dir(scene.path(""));
    assert!(command.status().unwrap().success());
    Some(scene)
}

pub fn shelf(name: &str) -> Option<Scene> {
    scene(name, "cc -g -O1 -w -pthread -o shelf shelf.c")
}

pub fn run(scene: &Scene, flags: &str, flaw: &str, code: u8) -> Json {
    scene.whitewater(&format!("{RUN} {flags} --option trait={flaw}")).expect(code).json()
}

#[track_caller]
fn assert_says(verdict: &Json, name: &str, text: &str) {
    let reason = &check(verdict, name)["reason"];
    assert!(reason.as_str().unwrap().contains(text), "{reason}");
}

#[test]
#[ignore = "second tier"]
fn a_hung_follower_is_a_violation_that_names_its_function() {
    let Some(scene) = shelf("follower") else { return };
    for (flags, flaw, function) in [
        (API, "spin", "wait_for_flag"),
        (RESTART, "endless-recovery", "lock_again"),
        (REGISTER, "deadlock", "lock_again"),
    ] {
        let verdict = run(&scene, flags, flaw, VIOLATION);
        assert_eq!(
            verdict["stats"]["signatures"],
            serde_json::json!([format!("liveness: unresponsive-node (in {function})")])
        );
        assert_says(&verdict, "liveness", "(shelf.c:");
    }

    let page = scene.whitewater("export out/latest --format issue --budget 0s").expect(VALID);
    assert!(page.stdout.contains("), from apply (shelf.c:"), "{page}");

    let replay = scene.whitewater("replay out/latest --out again").expect(VIOLATION).words();
    assert!(replay.contains("identical"), "{replay}");
}

#[test]
#[ignore = "second tier"]
fn a_drawn_kill_does_not_cure_a_hang() {
    let Some(scene) = shelf("kill") else { return };
    let verdict = run(
        &scene,
        "--workload api --faults kill-all --fault-interval 1s --option victim=n1",
        "deadlock",
        VIOLATION,
    );
    assert_says(&verdict, "liveness", "n1 has 1 thread waiting for a lock in lock_again");
}

#[test]
#[ignore = "second tier"]
fn one_unanswered_kind_is_undecided_unless_it_blocks_by_design() {
    let Some(scene) = shelf("kind") else { return };
    assert_says(
        &run(&scene, REGISTER, "deadlock-of-tags", UNKNOWN),
        "liveness",
        "n3 has not answered `write`",
    );

    let flags = format!("{API} --option victim=all");
    let verdict = run(&scene, &flags, "deadlock-of-tags", UNKNOWN);
    assert_says(&verdict, "liveness", "`PUT-tag-t`");
    assert_says(&verdict, "liveness", "lock_again");

    // Other values of the template are answered.
    let longer = flags.replace("3s", "12s");
    assert_says(&run(&scene, &longer, "ignores-sevens", UNKNOWN), "liveness", "`PUT-tag-t`");

    scene.file("shelf.toml", SYSTEM.replace("durable =", "blocking = ['PUT-tag-t'], durable ="));
    run(&scene, &flags, "deadlock-of-tags", VALID);
}

#[test]
#[ignore = "second tier"]
fn a_slow_node_is_not_accused() {
    let Some(scene) = shelf("slow") else { return };
    run(&scene, API, "long-lock", VALID);
    run(&scene, API, "slow-catch-up", VALID);
    run(&scene, RESTART, "slow-recovery", UNKNOWN);
    assert_says(
        &run(&scene, API, "never-applies", VIOLATION),
        "replicas",
        "n3 does not show a write",
    );
}

#[test]
#[ignore = "second tier"]
fn a_server_that_outlasts_its_grace_period_is_undecided_and_a_helper_is_not() {
    let Some(scene) = shelf("grace") else { return };
    let restart = "{ kind = 'restart-graceful', at = '500ms', for = '200ms', targets = ['n3'], params.grace_ns = 1_000_000_000 }";
    let pause = "{ kind = 'pause-one', at = '400ms', for = '2s', targets = ['n3'] }";
    scene.file("alone.toml", format!("faults = []\nfault = [{restart}]"));
    scene.file("paused.toml", format!("faults = []\nfault = [{pause}, {restart}]"));
    let wrapper = "command = ['sh', '-c', '(trap \"\" TERM; sleep 100) & \"$@\"; exit', 'sh', ";
    scene.file("shelf.toml", SYSTEM.replace("command = [", wrapper));

    let real_time = allows_with(&scene, "network-namespace", None).then_some("tcp");
    for mode in ["lockstep"].into_iter().chain(real_time) {
        for (scenario, flaw, code) in [
            ("alone", "endless-shutdown", UNKNOWN),
            ("alone", "none", VALID),
            ("paused", "none", VALID),
        ] {
            let flags = format!(
                "{scenario}.toml --workload read-write --time-limit 3s --option trait={flaw}"
            );
            let done = scene.whitewater(&format!("{} {flags}", RUN.replace("lockstep", mode)));
            let verdict = done.expect(code).json();
            assert!(verdict["stats"].to_string().contains("within the grace period"), "{verdict}");
        }
    }
}

#[test]
#[ignore = "second tier"]
fn an_endless_loop_is_undecided_and_named() {
    let Some(scene) = shelf("loop") else { return };
    assert_says(
        &run(&scene, API, "count", UNKNOWN),
        "completed",
        "n3 has 1 thread computing in count_up_to",
    );
}

#[test]
#[ignore = "second tier"]
fn the_first_waiter_of_a_stripped_go_program_is_named() {
    let Some(scene) = scene("go", "go build -buildmode=exe -ldflags=-s -o shelf main.go") else {
        return;
    };
    let verdict = run(&scene, &format!("{API} --nodes 1 --recovery-limit 5s"), "none", VIOLATION);
    assert_eq!(verdict["stats"]["signatures"][0], "liveness: no-progress (in main.store.compact)");
    assert_says(&verdict, "liveness", "(main.go:18)");

    // The requests wait for the same lock.
    let aliases = &check(&verdict, "liveness")["evidence"]["finding"]["aliases"];
    assert_eq!(aliases[0], "liveness: no-progress (in main.store.ServeHTTP)");
}

#[test]
#[ignore = "second tier"]
fn time_passes_beside_a_goroutine_that_allocates_while_it_polls() {
    let Some(scene) = scene("allocating", "go build -o shelf allocating.go") else { return };
    let flags = REGISTER.replace("6s", "2s");
    run(&scene, &format!("{flags} --nodes 1 --wall-limit 5m"), "none", VALID);
}

#[test]
fn a_long_operation_timeout_does_not_hide_a_hang() {
    let Some(scene) = shelf("timeout") else { return };
    let without_local_reads = SYSTEM.replace("local_read =", "# local_read =");
    scene.file("shelf.toml", without_local_reads);

    let flags = "--workload read-write --faults none --time-limit 20s --op-timeout 15s --recovery-limit 60s";
    run(&scene, flags, "deadlock", VIOLATION);
    let history = std::fs::read_to_string(scene.path("out/latest/history.jsonl")).unwrap();
    assert!(!history.contains("timeout: global"), "the HTTP client gave up first");
}

#[test]
#[ignore = "second tier"]
fn a_restart_waits_for_a_node_that_nobody_has_asked() {
    let Some(scene) = shelf("unasked") else { return };
    let line = "run --system shelf.toml --mode lockstep --workload api --rate 15 --min-ok 10 --option trait=deadlock --out out";
    for seed in [3, 9, 10, 12] {
        scene.whitewater(&format!("{line} --seed {seed}")).expect(VIOLATION);
    }
}

#[test]
#[ignore = "second tier"]
fn a_failed_undo_does_not_excuse_an_earlier_deadlock() {
    let Some(scene) = shelf("undo") else { return };
    let action = "\n[action.drain]\nrun = ['true']\nundo.http = 'PUT /kv/drained 0'";
    scene.file("shelf.toml", SYSTEM.to_owned() + action);
    scene.file("drain.toml", "faults = []\nfault = [{ kind = 'action-drain', at = '2s', for = '200ms', targets = ['n1'] }]");

    let flags = "drain.toml --workload api --time-limit 3s --recovery-limit 20s --option victim=n1";
    assert_says(&run(&scene, flags, "deadlock", VIOLATION), "liveness", "lock_again");
}

#[test]
#[ignore = "second tier"]
fn abandoned_connections_never_make_a_server_look_unavailable() {
    let Some(scene) = shelf("descriptors").map(Scene::allowing_harness_failure) else { return };
    let run = |limit: &str| {
        let script = format!(
            "ulimit {limit}; exec \"$0\" run --system shelf.toml --nodes 1 --workload read-write \
             --faults none --option trait=ignores-a-burst --option victim=all --clients 100 --rate 500 \
             --op-timeout 200ms --time-limit 8s --min-ok 1 --out out"
        );
        let mut command = Command::new("sh");
        command.args(["-c", &script]).arg(crate::support::whitewater());
        scene.spawn(command, limit, &[]).finish()
    };

    run("-Sn 512").expect(VALID);
    let done = run("-n 512").expect(results::exit_code::HARNESS_FAILURE);
    assert!(done.words().contains("many open files"), "{done}");
}

#[test]
#[ignore = "second tier"]
fn a_refused_setup_is_named() {
    let Some(scene) = shelf("refused-setup") else { return };
    let flags = "--workload read-write --faults none --time-limit 1s --start-limit 2s";
    run(&scene, flags, "none", VALID);

    let setup = "setup = { method = 'PUT', path = '/setup/it' }\n[api]";
    scene.file("shelf.toml", SYSTEM.replace("[api]", setup));
    let refused = scene.whitewater("replay out/latest --out again");
    assert!(refused.words().contains("`setup` got HTTP 409"), "{refused}");
}

#[test]
#[ignore = "second tier"]
fn a_soak_builds_its_system_once() {
    let Some(scene) = shelf("one-build") else { return };
    scene.file(
        "shelf.toml",
        format!("build = ['sh', '-c', 'echo >>{{system_dir}}/builds']\n{SYSTEM}"),
    );
    let soak = "soak --system shelf.toml --mode lockstep --seed 1 --runs 1 --rate 30 --shrink 1s --out out";
    scene.whitewater(&format!("{soak} {API} --option trait=drops-tags")).expect(VIOLATION);

    let failures = std::process::Command::new("find").arg(scene.path("out")).output().unwrap();
    assert!(String::from_utf8_lossy(&failures.stdout).contains("shrink.log"));
    assert_eq!(std::fs::read_to_string(scene.path("builds")).unwrap(), "\n");
}

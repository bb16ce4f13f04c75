//! Stores that behave as unfamiliar products do. These tests are skipped without the tracer.

use nix::sys::signal::{Signal, kill};
use results::exit_code::{HARNESS_FAILURE, UNKNOWN, USAGE, VALID, VIOLATION};

use crate::fixes::shell;
use crate::full_disk::{can_mount, with_a_tiny_disk};
use crate::own_networks::allows_with;
use crate::scene::{Scene, check, read_json};
use crate::support::{wait_until, whitewater};

const SYSTEM: &str = r#"
name = "relay"
command = ["{system_dir}/relay", "serve", "{id}", "{options.trait}"]
ports.client = 7000
timing = { election_timeout_ms_min = 50, election_timeout_ms_max = 50 }
options.trait = { summary = "how it misbehaves", default = "none" }
client.command.write.run = ["{system_dir}/relay", "ask", "{node}", "{key}", "{value}"]
client.command.read.run = ["{system_dir}/relay", "ask", "{node}", "{key}"]
[defaults]
mode = "lockstep"
nodes = 1
workload = "read-write"
faults = []
rate = 20
time_limit = "3s"
recovery_limit = "2s"
op_timeout = "200ms"
[model]
family = "none"
durable = true
retry_safe = false
peer_delivery = "fifo"
"#;
const RUN: &str = "run --system relay.toml --seed 1 --out out --option trait";

fn scene() -> Option<Scene> {
    let scene = Some(Scene::new("strangers"))
        .filter(|it| allows_with(it, "traced-programs", Some("cc")))?;
    scene.file("relay.c", include_str!("../fixtures/relay.c"));
    scene.file("relay.toml", SYSTEM);
    shell(&scene, "cc -o relay relay.c");
    Some(scene)
}

#[test]
#[ignore = "second tier"]
fn a_garbled_value_is_a_violation_if_it_is_labelled_and_else_undecided() {
    let Some(scene) = scene() else { return };
    for (traits, code, quoted) in [
        ("labels", VALID, ""),
        ("labels+garbles", VIOLATION, "zq"),
        ("garbles", UNKNOWN, "zq\""),
        ("marks", UNKNOWN, "?\""),
    ] {
        let done = scene.whitewater(&format!("{RUN}={traits}")).expect(code);
        assert!(done.words().contains(quoted), "{done}");
    }
    scene.whitewater(&format!("{RUN}=garbles --faults pause --time-limit 8s")).expect(UNKNOWN);
    scene.file("relay.toml", format!("client.command.read.unavailable = ['zq']{SYSTEM}"));
    scene.whitewater(&format!("{RUN}=garbles")).expect(VALID);
}

#[test]
#[ignore = "second tier"]
fn default_faults_keep_the_majority_that_a_store_needs() {
    let Some(scene) = scene() else { return };
    let run = |faults: &str| {
        scene.whitewater(&format!(
            "{RUN}=group --nodes 3 --rate 10 --fault-interval 400ms --faults {faults}"
        ))
    };
    assert!(run("kill-all").expect(VIOLATION).words().contains("`model.needs_majority = true`"));
    run("kill").expect(VIOLATION);

    scene.file("relay.toml", format!("{SYSTEM}needs_majority = true"));
    run("kill").expect(VALID);
    assert!(run("kill-all").expect(UNKNOWN).words().contains("requested faults left no majority"));
}

#[test]
#[ignore = "second tier"]
fn a_crash_is_identified_by_the_signal_that_the_process_did_not_survive() {
    let Some(scene) = scene() else { return };
    for (traits, cause) in [
        ("", "SIGSEGV in in_own_code"),
        ("libc+exits", "SIGSEGV in in_a_libc_call"),
        ("quits", "cannot go on [with code 3]"),
        ("panics", "no table [in in_own_code]"),
    ] {
        let verdict = scene.whitewater(&format!("{RUN}=crashes+{traits} --format json")).json();
        assert_eq!(verdict["stats"]["signatures"][0], format!("crash: {cause}"));
    }

    for (signature, accepted) in
        [("this report may fail", 1), ("SIGSEGV in in_own_code", 1), ("SIGSEGV in main", 0)]
    {
        scene.file(
            "known.toml",
            format!(
                "[[failure]]\nsignature = 'crash: {signature}'\nreason = 'r'\nuntil = 2999-01-01"
            ),
        );
        let soak = "soak --system relay.toml --option trait=crashes --runs 1 --shrink 0s --known known.toml --format json";
        assert_eq!(scene.whitewater(soak).json()["known_runs"], accepted, "{signature}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_loop_over_a_socket_waits_and_one_over_dates_does_not() {
    let Some(scene) = scene() else { return };
    for traits in ["spins", "spins+polls+dates"] {
        scene
            .whitewater(&format!("{RUN}={traits} --nodes 2 --time-limit 1s --start-limit 5s"))
            .expect(VALID);
        let log = std::fs::read_to_string(scene.path("out/latest/nodes/n2/log")).unwrap();
        let most =
            log.lines().filter_map(|it| it.strip_prefix("rounds ")?.parse::<u32>().ok()).max();
        assert!(most.unwrap() < 2_000, "{traits}: {most:?}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_mistake_ends_the_trial_and_an_obstacle_survives_an_interrupt() {
    let Some(scene) = scene() else { return };
    let log = || std::fs::read_to_string(scene.path("out/latest/client.log")).unwrap_or_default();
    let refused = scene.whitewater(&format!("{RUN}=terse")).expect(USAGE);
    assert!(refused.errors().concat().contains("read.missing") && log().lines().count() < 30);

    let running = scene.start_with(&format!("{RUN}=warms --start-limit 100h"), &[]);
    wait_until("several trials", || log().matches("not in a group").count() > 5);
    kill(running.pid(), Signal::SIGINT).unwrap();
    let words = running.finish().expect(UNKNOWN).words();
    assert!(words.contains("not in a group") && !words.contains("Run longer"), "{words}");
    let verdict = read_json(&scene.path("out/latest/verdict.json"));
    assert!(check(&verdict, "completed")["reason"].to_string().contains("not in a group"));
}

#[test]
#[ignore = "second tier"]
fn a_budget_stops_an_endless_run_and_leaves_an_earlier_result() {
    let Some(scene) = scene() else { return };
    scene.file("endless.toml", "system = 'relay.toml'\ntime_limit = '100h'");
    scene.file("small.toml", "earlier");
    scene.whitewater("shrink endless.toml --budget 1s --out small.toml").expect(UNKNOWN);
    assert_eq!(shell(&scene, "cat small.toml*"), "earlier");
}

#[test]
#[ignore = "second tier"]
fn a_full_disk_is_exit_code_4_and_loses_no_result_of_shrinking() {
    let Some(scene) = scene().map(Scene::allowing_harness_failure).filter(can_mount) else {
        return;
    };
    scene.whitewater(&format!("{RUN}=crashes")).expect(VIOLATION);
    let on = |mount_point, body: &str| {
        let body = body.replace("whitewater", &format!("'{}'", whitewater().display()));
        scene
            .spawn(with_a_tiny_disk(mount_point, 16 << 20, &body), &body, &[])
            .finish()
            .expect(HARNESS_FAILURE)
    };

    for command in ["export out/latest --format edn", "report out/latest", "replay out/latest"] {
        on("disk", &format!("cat /dev/zero >disk/filler; whitewater {command} --out disk/x"));
    }
    let done = on(
        "disk",
        "cat /dev/zero >disk/filler; whitewater shrink out/latest --budget 2s --out disk/x",
    );
    assert!(done.stderr.contains("[expect]"), "{done}");

    scene.file("small.toml", "earlier");
    on("/dev/shm", "whitewater shrink out/latest --out small.toml & job=$!
        while kill -0 $job; do grep -q expect small.toml && cat /dev/zero >>/dev/shm/filler; done 2>/dev/null
        wait $job");
    assert_eq!(shell(&scene, "grep -q expect small.toml; cat small.toml.~1~"), "earlier");
}

#[test]
#[ignore = "second tier"]
fn the_setup_of_a_bug_report_reads_a_file_where_it_writes_it() {
    let Some(scene) = scene() else { return };
    scene.file(
        "system.toml",
        ["env.CONF = '{node_dir}/conf'\nfiles.conf = 'id {id}'", SYSTEM].concat(),
    );
    let run = RUN.replace("relay.toml", "system.toml");
    scene.whitewater(&format!("{run}=crashes --nodes 2")).expect(VIOLATION);

    let page = scene.whitewater("export out/latest --format issue --budget 0s").expect(VALID);
    assert!(page.stdout.starts_with("# relay: "), "the title has the system's name: {page}");
    for text in ["cat >conf <<", "export CONF=./conf\n", "id n2\nrelay serve n2 crashes\n"] {
        assert!(page.stdout.contains(text), "`{text}`: {page}");
    }
}

#[test]
#[ignore = "second tier"]
fn the_crash_of_a_child_is_a_finding_only_in_the_products_own_code() {
    let Some(scene) = scene() else { return };
    for (traits, code, text) in [
        ("", VIOLATION, "crash: SIGSEGV in in_own_code"),
        ("exits", VIOLATION, "crash: SIGSEGV in in_own_code"),
        ("aborts", VIOLATION, "crash: SIGABRT in crash_a_child"),
        ("signalled", VALID, "another process sent the signal"),
        ("foreign", UNKNOWN, "died of SIGSEGV, but it is not known to run the server's own code"),
    ] {
        let done = scene.whitewater(&format!("{RUN}=forks+{traits}")).expect(code);
        assert!(done.words().contains(text), "{done}");
    }
    assert!(!scene.whitewater(&format!("{RUN}=forks+quits")).expect(VALID).words().contains("SIG"));

    // Under a shell, the server is a child too. Its crash is still one finding.
    scene.file(
        "relay.toml",
        SYSTEM.replace("\ncommand = [", "\ncommand = ['sh', '-c', '\"$@\"; exit', 'sh', "),
    );
    for traits in ["crashes", "forks"] {
        let verdict =
            scene.whitewater(&format!("{RUN}={traits} --format json")).expect(VIOLATION).json();
        assert_eq!(check(&verdict, "unexpected-exit")["evidence"].as_array().unwrap().len(), 1);
    }
}

const COMPOSE: &str = "services:
  n1: { image: ./image, command: [RELAY, serve, n1, none], expose: [7000], volumes: [/data] }
  n2:
    { image: ./image, command: [RELAY, serve, n2, TRAIT], expose: [7000], volumes: [/data], healthcheck: CHECK }
x-whitewater:
  timing: { election_timeout_ms_min: 50, election_timeout_ms_max: 50 }
  client:
    nodes: [n1]
    command:
      write: { run: [RELAY, ask, '{node}', '{key}', '{value}'] }
      read: { run: [RELAY, ask, '{node}', '{key}'] }";

#[test]
#[ignore = "second tier"]
fn a_service_that_no_client_asks_must_return_too() {
    let Some(scene) = scene() else { return };
    let [relay, cache] = ["relay", "cache"].map(|it| scene.path(it).display().to_string());
    crate::compose::install(&scene.path("image"), &relay);

    let (has_check, no_check) = ("{ test: [CMD, RELAY, ask, n2, member] }", "{ disable: true }");
    for (fault, traits, health_check, code, text) in [
        ("pause-one", "none", has_check, VALID, "progress"),
        ("pause-one", "tires", has_check, VIOLATION, "not in a group"),
        ("kill-one", "dawdles", has_check, VALID, "progress"),
        ("kill-one", "dawdles", no_check, VALID, "progress"),
        ("kill-one", "hangs", has_check, VIOLATION, "has not passed its health check"),
        ("kill-one", "hangs", no_check, UNKNOWN, "listened before the faults"),
    ] {
        scene.file(
            "compose.yml",
            COMPOSE
                .replace("CHECK", health_check)
                .replace("TRAIT", traits)
                .replace("RELAY", &relay),
        );
        let fault = format!("kind = '{fault}'\nat = '2s'\nfor = '200ms'\ntargets = ['n2']");
        scene.file("fault.toml", format!("faults = []\n[[fault]]\n{fault}"));

        let run = "run fault.toml --compose compose.yml --mode lockstep --workload read-write --rate 10 --heuristics no-lulls \
                   --min-ok 1 --time-limit 3s --recovery-limit 6s --op-timeout 200ms --format json";
        let verdict =
            scene.start_with(run, &[("WHITEWATER_CACHE", &cache)]).finish().expect(code).json();
        assert!(check(&verdict, "liveness")["reason"].to_string().contains(text), "{verdict}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_panic_below_a_wrapper_is_one_finding_if_it_ends_the_server() {
    let Some(scene) = crate::fixes::server() else { return };
    shell(
        &scene,
        "sed -i 's/draw() % 4/3/' shards.c; cc -o panics shards.c; sed 's/panic: //' shards.c | cc -o quits -xc -",
    );

    let tool = "sh -c 'echo panic: no flag >&2; exit 2'";
    for (script, findings) in [
        ("while :; do $dir/panics; done", 1),
        ("while :; do $dir/panics 2>/dev/null; done", 1),
        ("[ -e up ] && while :; do $dir/quits; done; : >up; $dir/panics; exit", 1),
        (&format!("while :; do {tool}; $dir/quits; done"), 0),
    ] {
        scene.file("shards", format!("#!/bin/sh\ndir=${{0%/*}}\n{script}\n"));
        shell(&scene, "chmod +x shards");
        let done = scene
            .whitewater(&format!("run {} --seed 1 --out out --format json", crate::fixes::TEST));

        let verdict = done.json();
        let exits = check(&verdict, "unexpected-exit");
        assert_eq!(exits["evidence"].as_array().map_or(0, Vec::len), findings, "{script}: {done}");
        assert_eq!(exits.to_string().contains("shard has no table"), findings > 0, "{done}");
    }
}

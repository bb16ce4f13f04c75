//! Ordinary programs as the workload. They are bash scripts, which reach the nodes by `/dev/tcp`.

use std::os::unix::fs::PermissionsExt as _;

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::own_networks::{allows_with, raft};
use crate::scene::{Scene, check};

/// Succeeds if a node answers a request.
pub const ASK: &str = r#"exec 3<>/dev/tcp/n1/7001
echo '{"src":"c9","dest":"n1","body":{"type":"status","msg_id":1}}' >&3
read -r reply <&3"#;

const RUN: &str =
    "run --system own.toml --nodes 1 --no-trace --time-limit 2s --out out --format json";
const LOCKSTEP: &str =
    "--mode lockstep --faults pause --fault-interval 200ms --fault-duration 100ms";

fn scene(name: &str, keys: &str) -> Option<Scene> {
    let scene = Scene::new(name);
    let timing = "timing = { election_timeout_ms_min = 100, election_timeout_ms_max = 200 }";
    raft(&scene, &format!("{timing}\n{keys}"));
    allows_with(&scene, "traced-programs", Some("bash")).then_some(scene)
}

pub fn script(scene: &Scene, name: &str, text: &str) {
    let path = scene.path(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(&path, format!("#!/bin/bash\nset -e\n{text}\n")).unwrap();
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
}

fn run(scene: &Scene, flags: &str, code: u8) -> Json {
    scene.whitewater(&format!("{RUN} {LOCKSTEP} --seed 1 {flags}")).expect(code).json()
}

fn reason<'a>(verdict: &'a Json, name: &str) -> &'a str {
    check(verdict, name)["reason"].as_str().unwrap()
}

#[test]
#[ignore = "second tier"]
fn a_template_runs_by_the_rules_of_its_prefixes() {
    let Some(scene) = scene("template", "") else { return };
    // Each script fails if it runs out of order.
    script(&scene, "t/main/first_a", "mkdir busy");
    script(&scene, "t/main/first_b", "mkdir busy");
    let work = format!("{ASK}\n: >busy/$$; sleep 0.3; rm busy/$$");
    script(&scene, "t/main/parallel_driver_a", &format!("test ! -e serial\n{work}"));
    // Both drivers use a node, because a short run may draw only one of them.
    let alone = format!("{ASK}\nmkdir serial; rmdir busy; sleep 0.3; mkdir busy; rmdir serial");
    script(&scene, "t/main/serial_driver_b", &alone);
    script(&scene, "t/main/finally_c", "rmdir busy; echo the end");
    script(&scene, "t/main/helper_d", "exit 1");
    let verdict = run(&scene, "--commands t --rate 20", VALID);
    for name in ["parallel_driver_a", "serial_driver_b", "finally_c (1)"] {
        assert!(reason(&verdict, "commands").contains(name), "{verdict}");
    }
    assert!(scene.whitewater("logs out/latest --only log").words().contains(": the end"));
    scene.whitewater(&format!("{RUN} --commands t --faults none")).expect(VALID);
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn only_listed_exit_codes_are_violations_and_they_replay() {
    let keys = "commands = { during = ['{system_dir}/test'], violations.during = [3] }";
    let Some(scene) = scene("codes", keys) else { return };
    script(&scene, "test", &format!("{ASK}\nexit $((WHITEWATER_INVOCATION % 3))"));
    run(&scene, "", VALID);
    script(&scene, "test", &format!("{ASK}\necho lost\nexit $((WHITEWATER_INVOCATION % 4))"));
    let found = run(&scene, "", VIOLATION);
    assert_eq!(found["stats"]["signatures"][0], "commands: test, exit code 3");
    scene.whitewater("replay out/latest --out again").expect(VIOLATION);
    let again = crate::scene::read_json(&scene.only_run("again").join("verdict.json"));
    assert_eq!(again["stats"]["digest"], found["stats"]["digest"]);
}

#[test]
#[ignore = "second tier"]
fn commands_that_hang_or_do_no_work_never_pass() {
    let Some(scene) = scene("idle", "commands.timeout = '1s'") else { return };
    for (text, name, expected) in [
        ("true", "vacuity", "no node sent data"),
        ("false", "vacuity", "no command succeeded"),
        ("sleep 1000", "commands", "hung for 1s"),
        ("no-such-program", "commands", "exit code 127"),
    ] {
        script(&scene, "test", text);
        let verdict = run(&scene, "--commands test", UNKNOWN);
        assert!(reason(&verdict, name).contains(expected), "{verdict}");
    }
    // A driver that is killed to start an `eventually_` command is not reported as hung. The run is
    // valid only if that driver used a node while faults were active.
    script(&scene, "t/eventually_b", ASK);
    for (then, code) in [("", UNKNOWN), (ASK, VALID)] {
        script(&scene, "t/singleton_driver_a", &format!("{ASK}\nsleep 1\n{then}\nsleep 1000"));
        run(&scene, "--commands t", code);
    }
    scene.file("t/anytime_c", "");
    let refused = scene.whitewater(&format!("{RUN} --commands t")).expect(USAGE);
    assert!(refused.errors().concat().contains("not executable"));
}

#[test]
#[ignore = "second tier"]
fn the_histories_and_assertions_of_commands_are_judged() {
    let Some(scene) = scene("written", "") else { return };
    let text = r#"
event() { echo "{:process 0, :type :$1, :f :$2, :value $3}" >>"$WHITEWATER_HISTORY"; }
event invoke write 1; event ok write 1; event invoke write 2; event ok write 2
event invoke read nil; event ok read 1
echo '{"antithesis_assert":{"hit":true,"must_hit":true,"assert_type":"always","display_type":"Always","message":"fresh","id":"fresh","condition":false}}' >"$ANTITHESIS_SDK_LOCAL_OUTPUT""#;
    script(&scene, "t/singleton_driver_a", text);
    let verdict = run(&scene, "--commands t", VIOLATION);
    for name in ["linearizable", "assertions"] {
        assert_eq!(check(&verdict, name)["verdict"], "violation", "{verdict}");
    }
    scene.whitewater("report out/latest --out page.html").expect(VALID);
    assert!(std::fs::read_to_string(scene.path("page.html")).unwrap().contains("srcdoc"));
}

//! Command lines as the client, and what `conform` says about a workload. The tool is a bash script
//! that exits with 0 after an error reply, as redis-cli does.

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::own_networks::allows_with;
use crate::scene::{Scene, check};
use crate::test_commands::script;

const TOOL: &str =
    r#"exec 3<>/dev/tcp/$1/7000; shift; echo "$@" >&3; read -r reply <&3; echo "$reply""#;
const LINES: &str =
    "client.command.write.run = ['{system_dir}/tool', '{node}', 'set', '{key}', '{value}']
client.command.read.run = ['{system_dir}/tool', '{node}', 'get', '{key}']";
const RUN: &str = "run --system store.toml --mode lockstep --seed 1 --out out --time-limit 4s --recovery-limit 3s";

fn scene(name: &str, flaw: &str, keys: &str) -> Option<Scene> {
    let scene = Scene::new(name);
    script(&scene, "tool", TOOL);
    scene.file("store.py", include_str!("../fixtures/primary-backup.py"));
    let system = format!(
        "name = 'store'\nports.data = 7000\ndefaults.nodes = 2\n{keys}
         command = ['/usr/bin/python3', '-IS', '{{system_dir}}/store.py', '{{id}}', '{{data_dir}}', '{flaw}']
         model = {{ family = 'none', durable = true, retry_safe = false, peer_delivery = 'fifo' }}"
    );
    scene.file("store.toml", system);
    allows_with(&scene, "traced-programs", Some("/usr/bin/python3")).then_some(scene)
}

fn signatures(verdict: &Json) -> String {
    verdict["stats"]["signatures"].to_string()
}

#[test]
#[ignore = "second tier"]
fn a_store_whose_backup_refuses_writes_is_valid_and_replays() {
    let keys =
        format!("{LINES}\n{}", LINES.lines().last().unwrap().replace(".read.", ".local_read."));
    let Some(scene) = scene("lines-valid", "none", &keys) else { return };
    let verdict =
        scene.whitewater(&format!("{RUN} --faults kill --format json")).expect(VALID).json();
    for name in ["linearizable", "durability", "liveness", "replicas"] {
        assert_eq!(check(&verdict, name)["verdict"], "valid", "{verdict}");
    }
    assert!(verdict["stats"]["disruption"]["longest_fault_ms"].as_u64() > Some(0), "{verdict}");
    assert!(
        scene
            .whitewater("replay out/latest --out again")
            .expect(VALID)
            .words()
            .contains("identical")
    );
}

#[test]
#[ignore = "second tier"]
fn writes_that_a_restart_loses_are_found() {
    let keys = format!("{LINES}\npromises.reads = 'eventual'");
    let Some(scene) = scene("lines-lost", "forgets", &keys) else { return };
    let verdict = scene
        .whitewater(&format!("{RUN} --faults kill-all --format json"))
        .expect(VIOLATION)
        .json();
    assert_eq!(signatures(&verdict), r#"["durability: lost-write"]"#);
    let lead_up = verdict["stats"]["lead_up"].to_string();
    assert!(lead_up.contains("invokes write") && lead_up.contains("killed"), "{lead_up}");
}

#[test]
#[ignore = "second tier"]
fn a_stale_read_points_to_the_promise_that_leaves_only_convergence() {
    let keys = format!("{LINES}\nclient.command.write.unavailable = ['backup']");
    let Some(strict) = scene("lines-stale", "unreplicated", &keys) else { return };
    let words = strict.whitewater(&format!("{RUN} --faults none")).expect(VIOLATION).words();
    assert!(
        words.contains("Stale read") && words.contains(r#"promises.reads = "eventual""#),
        "{words}"
    );
    // The bug report has the tool's commands and the retries at the primary, but no such advice.
    let page = strict.whitewater("export out/latest --format issue --budget 0s").expect(VALID);
    let observed = page.stdout.lines().find(|it| it.starts_with("Observed:")).unwrap();
    assert!(observed.contains("Stale read") && !observed.contains("promises"), "{page}");
    for said in ["`./tool n1 set k0 ", "the result is from the last, at n1"] {
        assert!(page.stdout.contains(said), "`{said}`: {page}");
    }
    let keys = format!("{LINES}\npromises.reads = 'eventual'");
    let Some(eventual) = scene("lines-diverged", "unreplicated", &keys) else { return };
    let verdict =
        eventual.whitewater(&format!("{RUN} --faults none --format json")).expect(VIOLATION).json();
    assert_eq!(signatures(&verdict), r#"["durability: diverged-replicas"]"#);
}

#[test]
#[ignore = "second tier"]
fn command_lines_that_do_not_work_end_the_run_with_their_output() {
    for (from, to, expected) in [
        ("'get', '{key}'", "'get', 'x{key}'", "`read` does not return"),
        (
            "['{system_dir}/tool', '{node}', 'get', '{key}']",
            "['sh', '-c', '{system_dir}/tool {node} get {key} 2>&1 | grep -x [0-9]*; true']",
            "a node that is down",
        ),
        ("/tool', '{node}', 'get'", "/absent', '{node}', 'get'", "/absent"),
    ] {
        let Some(scene) = scene("lines-wrong", "none", &LINES.replace(from, to)) else { return };
        let refused = scene.whitewater(&format!("{RUN} --start-limit 5s")).expect(USAGE);
        assert!(refused.errors().concat().contains(expected), "{:?}", refused.errors());
    }
}

#[test]
#[ignore = "second tier"]
fn conform_says_which_damage_a_workload_notices() {
    let timing = "timing = { election_timeout_ms_min = 100, election_timeout_ms_max = 200 }";
    let keys = format!("{LINES}\n{timing}\ndefaults.recovery_limit = '7s'\ndefaults.rate = 5");
    let Some(scene) = scene("lines-conform", "none", &keys) else { return };
    script(
        &scene,
        "test",
        r#"t=$(dirname "$0")/tool k=k$WHITEWATER_INVOCATION; "$t" n1 set $k v; "$t" n1 get $k"#,
    );
    let statuses = |flags: &str, code| {
        let command = format!("conform store.toml --mode lockstep --out out --format json {flags}");
        let report = scene.whitewater(&command).expect(code).json();
        let rows = report["rows"].as_array().unwrap().iter();
        Vec::from_iter(rows.map(|it| format!("{} {}", it["id"], it["status"]).replace('"', "")))
    };
    assert_eq!(
        statuses("", VALID),
        ["control pass", "erase pass", "roll-back pass", "stay-down pass"]
    );
    assert_eq!(
        statuses("--commands test", UNKNOWN),
        ["control pass", "erase missed", "roll-back missed", "stay-down pass"]
    );
}

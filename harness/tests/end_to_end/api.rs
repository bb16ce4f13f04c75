//! Command templates, and the actions and local reads that a system file describes.

use results::exit_code::{UNKNOWN, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::compose::install;
use crate::own_networks::allows_with;
use crate::scene::{Scene, check};
use crate::support::example;
use crate::test_commands::script;

const API: &str = "[api]
    send.unavailable = [503]
    fence = { write = 'PUT /set/fence/{value}', read = 'GET /get/fence' }
    values.key = 'a|b'
    commands = ['PUT /add/<key>/<1..3> => id = /key', 'PUT /reset/<id>/0 => id = /key', 'PUT /no => x = /x']
    state = ['GET /get/<key>']
    ignore = ['owner']";
const REGISTER: &str =
    "defaults = { nodes = 2, workload = 'write-verify', rate = 4.0, min_ok = 2, clients = 2 }
    [client.http]
    write = { method = 'PUT', path = '/set/{key}/{value}', unavailable = [503] }
    read = { method = 'GET', path = '/get/{key}', value = '/total' }
    local_read = { method = 'GET', path = '/get/{key}', value = '/total' }";
const FREEZE: &str = "[action.freeze]
    run = ['touch', '{node_dir}/frozen']
    inside = true
    done = { http = 'GET {peer}/log/999', ok = '\\[' }
    undo = { run = ['rm', 'frozen'], inside = true }";
const RUN: &str = "run --system store.toml --mode lockstep --seed 1 --out out --format json";
const DENSE: &str = "--faults none --time-limit 1s";
const SCRIPT: &str = "faults = []\ntime_limit = '4s'
    op = [{ client = 0, at = '0s', f = 'reset', value = 'PUT /reset/a/0' },
        { client = 0, at = '500ms', f = 'fence', value = 7 }]
    fault = [{ kind = 'kill-all', at = '3s', for = '100ms' }]";

fn scene(flaw: &str, keys: &str) -> Option<Scene> {
    let scene = Scene::new(&format!("api-{flaw}"));
    scene.file("store.py", include_str!("../fixtures/counters.py"));
    scene.file("restart.toml", SCRIPT);
    scene.file("freeze.toml", "faults = []\nfault = [{ kind = 'action-freeze', targets = ['n1'], at = '1s', for = '500ms' }]");
    let system = format!(
        "name = 'store'\nports.client = 80\nroles.all.count = 2
         command = ['/usr/bin/python3', '-IS', '{{system_dir}}/store.py', '{{id}}', '{flaw}']
         model = {{ family = 'none', durable = true, retry_safe = false, peer_delivery = 'fifo' }}\n{keys}"
    );
    scene.file("store.toml", system);
    allows_with(&scene, "traced-programs", Some("/usr/bin/python3")).then_some(scene)
}

fn run(scene: &Scene, flags: &str, code: u8) -> Json {
    scene.whitewater(&format!("{RUN} {flags}")).expect(code).json()
}

#[track_caller]
fn assert_says(verdict: &Json, name: &str, text: &str) {
    let reason = &check(verdict, name)["reason"];
    assert!(reason.as_str().unwrap().contains(text), "{reason}");
}

#[test]
#[ignore = "second tier"]
fn a_correct_store_is_valid_and_its_useless_template_is_named() {
    let Some(scene) = scene("none", API) else { return };
    let verdict = run(&scene, DENSE, VALID);
    assert_eq!(
        verdict["stats"]["exercised"]["templates_never"],
        serde_json::json!(["PUT /no => x = /x"])
    );
    assert!(
        scene
            .whitewater("replay out/latest --out again")
            .expect(VALID)
            .words()
            .contains("identical")
    );

    assert_says(&run(&scene, "restart.toml", VALID), "replicas", "an action 1 time");
}

#[test]
#[ignore = "second tier"]
fn a_restart_that_changes_all_nodes_alike_is_found_and_reported_as_commands() {
    let Some(scene) = scene("forgets", API) else { return };
    let verdict = run(&scene, "restart.toml", VIOLATION);
    assert_eq!(verdict["stats"]["signatures"][0], "replicas: api (GET /get/<key>: /resets)");
    assert_eq!(verdict["stats"]["exclusions"][0], r#"ignore = ["GET /get/<key>: /resets"]"#);

    let page = scene.whitewater("export out/latest --format issue --budget 0s").expect(VALID);
    let steps = [
        "curl -g -X PUT http://10.77.0.1:80/reset/a/0",
        "/set/fence/7`",
        "`/resets`: `1`",
        "SIGKILL",
        "`/resets`: `0`",
    ];
    let places = steps.map(|it| page.stdout.find(it));
    assert!(places[0].is_some() && places.is_sorted(), "{page}");
}

#[test]
#[ignore = "second tier"]
fn a_soak_begins_without_faults_and_shows_the_fields_of_one_difference_in_one_row() {
    let Some(scene) = scene("skips", API) else { return };
    let soak = "soak --system store.toml --mode lockstep --seed 1 --runs 1 --shrink 0s --out out --format json";
    let summary = scene.whitewater(soak).expect(VIOLATION).json();

    assert_eq!(summary["table"].as_array().unwrap().len(), 1, "{summary}");
    let row = &summary["causes"][0];
    assert_eq!(row["consequences"][0], "replicas: api (GET /get/<key>: /total)");
    let again = scene
        .whitewater("run out/latest/stages/0.toml --out again --format json")
        .expect(VIOLATION)
        .json();
    assert_eq!(again["faults"].as_array().map_or(0, Vec::len), 0);
}

#[test]
#[ignore = "second tier"]
fn forwarded_reads_and_a_constant_state_are_vacuous() {
    for (flaw, keys, why) in [
        (
            "forwards",
            API.to_owned(),
            "n2 does not show its state while the other nodes are stopped",
        ),
        ("constant", API.replace("GET /get/<key>", "GET /get/fence"), "the state never changed"),
        ("refuses", API.replace("PUT /add", "PUT /no"), "no command succeeded"),
    ] {
        let Some(scene) = scene(flaw, &keys) else { return };
        assert_says(&run(&scene, "--faults none --time-limit 100ms", UNKNOWN), "replicas", why);
    }
}

#[test]
#[ignore = "second tier"]
fn a_tool_takes_commands_as_words_or_in_a_session() {
    let tool = r#"ask() { exec 3<>/dev/tcp/$node/80; printf '%s' "$*" >&3; mapfile -t all <&3; echo "${all[-1]}"; }
        node=$1; shift
        [ $# = 0 ] || { ask "$@"; exit; }
        while read -r line; do case $line in echo*) $line ;; *) ask "$line" ;; esac; done"#;
    for (more, keys) in [(", '{words}'", ""), ("", ""), ("", "send.end = 'echo {mark}'")] {
        let send = format!(
            "['read only']\nsend.run = ['{{system_dir}}/tool', '{{node}}'{more}]\nsend.refused = ['no such']\n{keys}"
        );
        let Some(scene) = scene("tool", &API.replace("[503]", &send)) else { return };
        script(&scene, "tool", tool);

        let verdict = run(&scene, "--faults none --time-limit 300ms", VALID);
        assert_eq!(
            verdict["stats"]["exercised"]["templates"]["PUT /reset/<id>/0 => id = /key"], true,
            "{keys}"
        );
    }
}

#[test]
#[ignore = "second tier"]
fn an_action_runs_inside_its_node_and_is_undone_beside_another_workload() {
    let Some(scene) = scene("undone", &format!("{REGISTER}\n{FREEZE}")) else { return };
    let verdict = run(&scene, "freeze.toml --time-limit 2s", VALID);
    assert_eq!(verdict["faults"][0]["effective"], 1);
    assert_says(&verdict, "replicas", "the same on all nodes");
}

#[test]
#[ignore = "second tier"]
fn a_cluster_that_an_action_left_broken_is_a_finding_only_if_it_should_have_served() {
    let undo = FREEZE.lines().last().unwrap();
    for (ending, code, why) in [
        ("undo.run = ['false']", UNKNOWN, "`freeze` was not undone"),
        ("keeps_state = true", VIOLATION, "no progress"),
    ] {
        let Some(scene) = scene("frozen", &format!("{API}\n{}", FREEZE.replace(undo, ending)))
        else {
            return;
        };
        assert_says(&run(&scene, "freeze.toml --time-limit 2s", code), "liveness", why);
    }
}

#[test]
#[ignore = "second tier"]
fn an_action_that_fails_or_stays_in_force_leaves_a_healthy_cluster_unknown() {
    for (run_and_undo, name, why) in [
        ("run = ['true']\nundo.run = ['false']", "liveness", "`freeze` was not undone"),
        ("run = ['false']\nundo.run = ['true']\ndone.run = ['true']", "vacuity", "`freeze` failed"),
    ] {
        let Some(scene) = scene("idle", &format!("{API}\n[action.freeze]\n{run_and_undo}")) else {
            return;
        };
        assert_says(&run(&scene, "freeze.toml --time-limit 2s", UNKNOWN), name, why);
    }
}

#[test]
#[ignore = "second tier"]
fn a_compose_project_has_templates_and_actions_inside_its_containers_in_real_time() {
    let Some(scene) = scene("compose", "") else { return };
    let store = example("flawed-store").display().to_string();
    ["/bin/sh", &store].iter().for_each(|it| install(&scene.path("image"), it));
    scene.file(
        "compose.yml",
        format!("services: {{ db: {{ image: ./image, command: [{store}, tcp, none, /data], volumes: ['data:/data'] }} }}\nvolumes: {{ data: }}"),
    );
    let keys = "ports.client = 7001
        action.look = { run = ['/bin/sh', '-c', 'test -s /data/values'], inside = true, keeps_state = true }
        api.fence = { write = 'PUT /f/{value}', read = 'GET /f' }
        api.commands = ['PUT /k/<1..9>']
        api.state = ['GET /k']";
    let cache = scene.path("cache");
    let run = |keys: &str| {
        scene.file("whitewater.toml", keys);
        let args = "run --compose compose.yml --faults action-look --fault-interval 200ms --time-limit 3s --out out --format json";
        scene.start_with(args, &[("WHITEWATER_CACHE", cache.to_str().unwrap())]).finish()
    };

    let templates = run(keys).json()["stats"]["exercised"]["templates"].take();
    assert_eq!(
        templates,
        serde_json::json!({ "action-look": true, "PUT /k/<1..9>": true, "GET /k": true })
    );
    assert!(run(&keys.replace("9>", "9")).stderr.contains("whitewater.toml:4: "));
}

#[test]
#[ignore = "second tier"]
fn a_destructive_action_excuses_an_exit_but_no_crash() {
    for (words, code) in
        [("FATAL this member was removed", UNKNOWN), ("panic: no such member", VIOLATION)]
    {
        let action = format!(
            "[action.freeze]\nrun = ['tee', 'last-words']\nstdin = '{words}'\nok = 'member'\ninside = true\nkeeps_state = false"
        );
        let Some(scene) = scene("exits", &format!("{API}\n{action}")) else { return };
        assert_says(&run(&scene, "freeze.toml --time-limit 2s", code), "unexpected-exit", words);
    }
}

//! Byzantine nodes, and the faults `twins` and `lie`.

use results::exit_code::{USAGE, VALID, VIOLATION};
use serde_json::{Value as Json, json};

use crate::scene::{Scene, check, read_json};

/// n1 forms a majority with n2, while its twin n4 forms another majority with n3.
const SPLIT_BRAIN: &str = "mode = 'lockstep'\nnodes = 3\nbyzantine = ['n1']\nfaults = []\n\
    time_limit = '2s'\nrate = 30.0\nrecovery_limit = '1s'\n\
    [[fault]]\nkind = 'twins'\nfor = '2s'\nparams = { rounds = [[['n1', 'n2'], ['n3', 'n4']]] }\n";

/// Serves from `lin-kv`, and pings its peers. When it is first asked to lie, it panics.
const LIAR: &str = r#"
import json, sys
waiting, lies = {}, None
def send(dest, **body):
    print(json.dumps({"src": me, "dest": dest, "body": body}), flush=True)
for number, line in enumerate(sys.stdin):
    message = json.loads(line)
    src, body = message["src"], message["body"]
    kind, asked = body["type"], body.get("msg_id")
    if kind == "init":
        me, nodes, incarnation = body["node_id"], body["node_ids"], body["launch"]["incarnation"]
        assert len(nodes) == 4
        send(src, type="init_ok", in_reply_to=asked)
    elif kind == "lie":
        if incarnation == 0:
            sys.exit("panic: caught lying")
        lies = 0
        send(src, type="lie_ok", in_reply_to=asked)
    elif kind == "stop_lying":
        send(src, type="stop_lying_ok", in_reply_to=asked, lies=lies or 0)
        lies = None
    elif kind == "ping":
        lies = None if lies is None else lies + 1
        send(src, type="pong")
    elif src == "lin-kv":
        client, asked = waiting.pop(body["in_reply_to"])
        send(client, **{**body, "in_reply_to": asked})
    elif kind != "pong":
        waiting[number] = src, asked
        send("lin-kv", **{**body, "msg_id": number})
        for peer in set(nodes) - {me}:
            send(peer, type="ping")
"#;

fn lines(scene: &Scene, path: &str) -> Vec<Json> {
    let text = std::fs::read_to_string(scene.path(path)).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
#[ignore = "second tier"]
fn a_twin_breaks_raft_outside_its_model() {
    let scene = Scene::new("twins-raft");
    let scenario = scene.file("split.toml", SPLIT_BRAIN);
    let run = format!("run {scenario} --seed 2 --out out --format json");
    let verdict = scene.whitewater(&run).expect(VIOLATION).json();
    let agreement = check(&verdict, "agreement");
    assert_eq!(agreement["verdict"], "violation", "{verdict}");
    assert!(agreement["reason"].as_str().unwrap().contains("tolerates"), "{agreement}");
    assert_ne!(check(&verdict, "validity")["verdict"], "violation");
    let history = lines(&scene, "out/latest/history.jsonl");
    assert!(history.iter().all(|line| line["node"] != "n1" && line["node"] != "n4"));
    let report = std::fs::read_to_string(scene.path("out/latest/report.html")).unwrap();
    assert!(report.contains("n4 (twin of n1)"));
    let again = scene.whitewater("replay out/latest --out again --format json").expect(VIOLATION);
    assert!(again.stdout.contains(verdict["stats"]["digest"].as_str().unwrap()), "{again}");
}

#[test]
#[ignore = "second tier"]
fn a_liar_that_crashes_is_restarted_and_asked_again() {
    let scene = Scene::new("twins-liar");
    scene.file("node.py", LIAR);
    let system = scene.file(
        "liar.toml",
        "name = 'liar'\ncommand = ['python3', '{system_dir}/node.py']\nmodes = ['stdio']\n\
         features = ['lie']\nalarms = ['panic: ']\npromises.faults = ['twins', 'lie']\n\
         [model]\nfamily = 'none'\ndurable = true\nretry_safe = false\npeer_delivery = 'lossy'\n\
         tolerates = '(n-1)/3'\n",
    );
    let scenario = scene.file(
        "both.toml",
        "nodes = 4\nbyzantine = ['n3']\nfaults = []\ntime_limit = '1s'\nrate = 50.0\nmin_ok = 5\n\
         [[fault]]\nkind = 'lie'\nfor = '300ms'\n[[fault]]\nkind = 'twins'\nfor = '300ms'\n",
    );
    scene.decided(&format!("run {scenario} --system {system} --seed 1 --out out")).expect(VALID);
    let faults = lines(&scene, "out/latest/faults.jsonl");
    let lied = |it: &Json| it["evidence"]["liar"] == "n3" && it["evidence"]["effective"] == true;
    assert!(faults.iter().any(lied), "{faults:?}");
    let manifest = read_json(&scene.path("out/latest/run.json"));
    assert_eq!(
        (&manifest["twins"], &manifest["outside_model"]),
        (&json!({"n5": "n3"}), &json!([]))
    );
    assert_eq!(manifest["incarnations"]["n3"].as_array().unwrap().len(), 2);
    let messages =
        results::message_log::read_message_log(&scene.path("out/latest/messages.jsonl.zst"));
    assert!(messages.unwrap().records.iter().any(|it| it.src == "n5" && it.kind == "pong"));
}

#[test]
#[ignore = "second tier"]
fn impossible_byzantine_nodes_are_refused() {
    let scene = Scene::new("twins-refused");
    let script = "[[fault]]\nkind = 'twins'\nparams = { rounds = [[['n1'], ['n7']]] }\n";
    let scenario = scene.file("unknown.toml", script);
    for (flags, expected) in [
        ("--mode tcp --faults twins", "{identity}"),
        ("--mode lockstep --faults lie", "the feature `lie`"),
        ("--mode lockstep --byzantine 1", "needs `--faults twins`"),
        ("--mode lockstep --faults twins --byzantine 0", "above 0"),
        ("--mode lockstep --faults twins --byzantine 5", "at most 4"),
        ("--mode lockstep --faults twins --byzantine n6", "no node `n6`"),
        (&format!("--mode lockstep {scenario}"), "no node `n7`"),
    ] {
        let refused = scene.whitewater(&format!("run --out out {flags}")).expect(USAGE);
        let said = refused.stderr.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(said.contains(expected), "{refused}");
    }
}

//! Log patterns and decoders on every backend, with `fixtures/observed.py` as the product.

use std::path::{Path, PathBuf};

use results::exit_code::{UNKNOWN, USAGE, VALID};
use serde_json::Value as Json;

use crate::backends::python;
use crate::own_networks::allows_with;
use crate::scene::{Scene, check};

const LEADER: &str = "[[observer.log]]\nevent = 'leader'\nregex = 'leading term (?<term>\\d+)'\n";
/// The mode that the node offers, and the mode of the run.
const TRACED: [&str; 2] = ["tcp", "lockstep"];

fn fixture() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/observed.py")
}

fn scene() -> Option<Scene> {
    Some(Scene::new("observers")).filter(|it| allows_with(it, "traced-programs", Some("python3")))
}

fn decoder(argument: &str) -> String {
    format!(
        "[ports]\nclient = 7001\npeer = 7002\n[observer.decoder]\nports = ['peer']\nfiles = '^wal$'\n\
         command = [{:?}, '-BS', {:?}, 'decode', '{argument}']\n",
        python(),
        fixture()
    )
}

fn system(scene: &Scene, [offered, mode]: [&str; 2], observers: &str) -> String {
    let text = format!(
        "name = 'observed'\ncommand = [{:?}, '-BS', {:?}, '{{mode}}', '{{config}}']\n\
         modes = ['{offered}']\nfeatures = ['status']\n\
         [defaults]\nmode = '{mode}'\nnodes = 3\nclients = 2\nrate = 50.0\nfaults = []\nseed = 1\n\
         workload = 'register'\ntime_limit = '2s'\nmin_ok = 1\n\
         [model]\nfamily = 'none'\ndurable = true\nretry_safe = true\npeer_delivery = 'fifo'\n{observers}",
        python(),
        fixture()
    );
    scene.file("observed.toml", text)
}

fn run(scene: &Scene, system: &str, flags: &str) -> Json {
    scene.whitewater(&format!("run {flags} --system {system} --out out --format json")).json()
}

/// Runs with a pause that waits for a trigger, and checks that the pause took effect.
fn run_triggered(scene: &Scene, system: &str, when: &str) -> Json {
    let pause = format!(
        "[[fault]]\nkind = 'pause-one'\ntargets = ['n2']\nfor = '100ms'\nwhen = {{ {when} }}"
    );
    let verdict = run(scene, system, &scene.file("scenario.toml", pause));
    assert_eq!(verdict["faults"][0]["effective"], 1, "{when}: {verdict}");
    verdict
}

#[test]
#[ignore = "second tier"]
fn a_log_pattern_gives_election_safety_and_triggers_on_every_backend() {
    let Some(scene) = scene() else { return };
    for modes in [["tcp"; 2], ["stdio"; 2], ["lockstep"; 2], TRACED] {
        let system = system(&scene, modes, LEADER);
        let correct = run_triggered(&scene, &system, "trace = 'leader'");
        assert_eq!(check(&correct, "election-safety")["verdict"], "valid", "{modes:?}");
        run(&scene, &system, "--env MISTAKE=two-leaders --time-limit 300ms");
        std::fs::remove_file(system).unwrap();
        let saved = scene.whitewater("check out/latest --format json").json();
        let found = check(&saved, "election-safety");
        assert_eq!(found["verdict"], "violation", "{modes:?}");
        assert!(found["reason"].as_str().unwrap().contains("term 7"), "{found}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_decoder_sees_a_send_that_precedes_an_fsync_in_one_time_slice() {
    let Some(scene) = scene() else { return };
    let system = system(&scene, TRACED, &(decoder("") + LEADER));
    let durability =
        |flags| check(&run(&scene, &system, flags), "durable-before-sent")["verdict"].clone();
    assert_eq!(durability("--env MISTAKE=ack-first"), "violation");
    assert_eq!(durability("--env MISTAKE=ack-first --no-trace"), "skipped");
    assert_eq!(durability(""), "valid");
    std::fs::write(scene.path("out/latest/nodes/n2/trace.0.jsonl"), "").unwrap();
    scene.whitewater("check out/latest").expect(UNKNOWN);
}

#[test]
#[ignore = "second tier"]
fn decoded_messages_are_logged_and_fire_triggers_that_replay() {
    let Some(scene) = scene() else { return };
    for modes in [["tcp"; 2], TRACED] {
        let system = system(&scene, modes, &decoder(""));
        for when in ["trace = 'ack'", "message = 'Ping'", "message = 'Ping', point = 'arriving'"] {
            run_triggered(&scene, &system, when);
        }
        let log = std::fs::File::open(scene.path("out/latest/messages.jsonl.zst")).unwrap();
        assert!(String::from_utf8(zstd::decode_all(log).unwrap()).unwrap().contains("\"Ping\""));
    }
    let replayed = scene.whitewater("replay out/latest --out again");
    assert!(replayed.words().contains("identical"), "{replayed}");
    let misspelt =
        scene.file("misspelt.toml", "[[fault]]\nkind = 'kill-one'\nwhen = { message = 'Pnig' }");
    let verdict = run(&scene, &system(&scene, TRACED, &decoder("")), &misspelt);
    let uncovered = check(&verdict, "vacuity")["reason"].as_str().unwrap();
    assert!(uncovered.contains("fault 1 (kill-one) was not injected"), "{uncovered}");
}

#[test]
#[ignore = "second tier"]
fn a_failed_observer_makes_the_run_unknown() {
    let Some(scene) = scene() else { return };
    for (observers, invariant, why) in [
        (decoder("crash"), "durable-before-sent", "the decoder failed"),
        (decoder("").replace("^wal$", "^wall$"), "durable-before-sent", "matched `files`"),
        (LEADER.replace("leading", "ruling"), "election-safety", "no log line matched"),
    ] {
        let verdict = run(&scene, &system(&scene, TRACED, &observers), "");
        assert_eq!(verdict["verdict"], "unknown");
        assert_ne!(check(&verdict, invariant)["verdict"], "valid");
        assert!(
            check(&verdict, "observers")["reason"].as_str().unwrap().contains(why),
            "{verdict}"
        );
    }
}

#[test]
#[ignore = "second tier"]
fn a_wrong_observer_is_refused_with_its_cause() {
    let scene = Scene::new("observers");
    for (observers, why) in [
        (LEADER.replace("'leader'", "'Leader'"), "no event called `Leader`"),
        (LEADER.replace("?<term>", ""), "must capture the term"),
        (LEADER.replace("+)", "+"), "invalid regular expression"),
        (LEADER.replace("'leader'", "'vote'"), "needs `cand`"),
        (format!("{LEADER}hex = ['epoch']"), "no such group"),
        (decoder("").replace("['peer']", "['raft']"), "port `raft`"),
    ] {
        let system = system(&scene, ["tcp"; 2], &observers);
        let refused = scene.whitewater(&format!("run --system {system}")).expect(USAGE);
        assert!(refused.words().contains(why), "{refused}");
    }
}

#[test]
#[ignore = "second tier"]
fn the_digest_covers_observed_events() {
    let Some(scene) = scene() else { return };
    let repeat = |observers: &str, code| {
        let system = system(&scene, TRACED, observers);
        let run = format!("run --system {system} --time-limit 500ms --repeat 2 --out out");
        scene.whitewater(&run).expect(code).words()
    };
    let random = repeat(&decoder("random"), UNKNOWN);
    assert!(
        random.contains("differ in events") && !random.contains("was deterministic"),
        "{random}"
    );
    assert!(repeat(&(decoder("") + LEADER), VALID).contains("every seed was deterministic"));
}

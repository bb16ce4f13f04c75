//! `replay` confirms that a run is identical or reports the divergence, and the saved regression
//! tests behave as marked.

use std::path::Path;

use results::exit_code::{UNKNOWN, USAGE, VALID};

use crate::scene::Scene;
use crate::support::{MARK, example};

fn system(scene: &Scene, mode: &str) -> String {
    let program = example("lockstep-node").display().to_string();
    let text = format!(
        "name = \"fixture\"\ncommand = [{program:?}, {mode:?}]\n\
         describe = [{program:?}, \"describe\"]\nmodes = [\"lockstep\"]\n\
         [env]\n{MARK} = {:?}\n[model]\nfamily = \"raft\"\ndurable = true\nretry_safe = false\n\
         peer_delivery = \"lossy\"\ntolerates = \"0\"\n",
        scene.mark()
    );
    scene.file(&format!("{mode}.toml"), text)
}

const SHORT: &str = "--mode lockstep --nodes 3 --clients 3 --rate 60 --time-limit 3s --min-ok 20 \
                     --op-timeout 200ms --fault-interval 400ms --fault-duration 300ms --seed 4 \
                     --recovery-limit 20s --start-limit 10s --out out";

#[test]
fn a_lockstep_replay_is_identical() {
    let scene = Scene::new("replay-same");
    let system = system(&scene, "well");
    scene.whitewater(&format!("run --system {system} {SHORT}")).expect(VALID);
    let run = scene.runs("out")[0].display().to_string();
    let again = scene.whitewater(&format!("replay {run} --out again --format json"));
    let again = again.expect(VALID).json();
    assert_eq!(again["same"], true, "{again}");
    assert_eq!(again["digest"], again["recorded_digest"]);
    // An edited history is reported, although the digest in `run.json` still matches.
    let history = Path::new(&run).join("history.jsonl");
    let written = std::fs::read_to_string(&history).unwrap();
    let edited = written.replacen("\"type\":\"ok\"", "\"type\":\"info\"", 1);
    assert_ne!(edited, written);
    std::fs::write(&history, edited).unwrap();
    let replayed = scene.whitewater(&format!("replay {run} --out again --format json"));
    let replayed = replayed.expect(UNKNOWN).json();
    assert_eq!(replayed["same"], false, "{replayed}");
    assert_eq!(replayed["difference"]["of"], "history", "{replayed}");
    std::fs::write(&history, written).unwrap();
    // Without a digest the records themselves are compared.
    let manifest = Path::new(&run).join("run.json");
    let mut kept: serde_json::Value =
        serde_json::from_slice(&std::fs::read(&manifest).unwrap()).unwrap();
    kept.as_object_mut().unwrap().remove("digest");
    std::fs::write(&manifest, kept.to_string()).unwrap();
    let again = scene.whitewater(&format!("replay {run} --out again --format json"));
    assert_eq!(again.expect(VALID).json()["same"], true);
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_run_without_a_recorded_key_type_replays_with_text_keys() {
    let scene = Scene::new("replay-keys");
    let today = system(&scene, "well");
    let text = std::fs::read_to_string(&today).unwrap();
    let before = scene.file("before.toml", text.replacen("modes", "keys = \"text\"\nmodes", 1));
    scene.whitewater(&format!("run --system {before} {SHORT}")).expect(VALID);
    let run = scene.runs("out")[0].display().to_string();
    let manifest = Path::new(&run).join("run.json");
    let mut kept: serde_json::Value =
        serde_json::from_slice(&std::fs::read(&manifest).unwrap()).unwrap();
    assert_eq!(kept.as_object_mut().unwrap().remove("keys"), Some("text".into()));
    std::fs::write(&manifest, kept.to_string()).unwrap();
    let replay = format!("replay {run} --system {today} --out again --format json");
    assert_eq!(scene.whitewater(&replay).expect(VALID).json()["same"], true);
}

#[test]
#[ignore = "second tier"]
fn a_diverging_replay_is_reported() {
    let scene = Scene::new("replay-parts");
    let system = system(&scene, "random");
    scene.whitewater(&format!("run --system {system} {SHORT}"));
    let run = scene.runs("out")[0].display().to_string();
    let again = scene.whitewater(&format!("replay {run} --out again --format json"));
    assert_eq!(again.code, Some(UNKNOWN.into()), "{again}");
    assert_eq!(again.json()["same"], false);
    scene.whitewater("replay nowhere").expect(USAGE);
    scene.whitewater(&format!("shrink {run}")).expect(USAGE);
}

#[test]
#[ignore = "second tier"]
fn the_regression_tests_fail_only_with_their_bugs() {
    let scene = Scene::new("regression-tests");
    let saved = Path::new(env!("CARGO_MANIFEST_DIR")).join("../results/corpus");
    let args = format!("run --regressions {} --format json", saved.display());
    let rows = scene.whitewater(&args).expect(VALID).json();
    let rows = rows.as_array().unwrap();
    assert!(rows.len() >= 6, "{rows:?}");
    assert!(rows.iter().all(|row| row["ok"] == true), "{rows:?}");
    // Rewording a finding must not lose the name of its anomaly. Only the check `linearizable` may
    // report the unclassified anomaly `other`.
    let signatures = rows.iter().flat_map(|row| row["signatures"].as_array().unwrap());
    let mut unnamed = signatures.filter_map(|it| it.as_str()?.strip_suffix(": other"));
    assert_eq!(unnamed.find(|check| *check != "linearizable"), None, "{rows:?}");
}

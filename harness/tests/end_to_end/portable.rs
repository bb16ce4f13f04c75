//! Run directories replay without their original files, and only with consent.

use std::fs;

use results::exit_code::{USAGE, VALID};
use serde_json::Value as Json;

use crate::scene::{Outcome, Scene, read_json};
use crate::support::example;

/// Records a run of `own/system.toml` and moves it to `moved`.
fn recorded(name: &str) -> Scene {
    let scene = Scene::new(name);
    fs::create_dir(scene.path("own")).unwrap();
    scene.file(
        "own/system.toml",
        "name = 'own'\nmodes = ['lockstep']\n\
         command = ['sh', '{system_dir}/node.sh', '{system_dir}/tls.pem', '{system_dir}/large']\n\
         [model]\nfamily = 'raft'\ndurable = true\nretry_safe = false\npeer_delivery = 'lossy'\n",
    );
    scene.file("own/node.sh", ". \"$(dirname \"$0\")/lib.sh\"\n");
    scene.file("own/lib.sh", format!("exec '{}' well\n", example("lockstep-node").display()));
    scene.file("own/tls.pem", "a PRIVATE KEY");
    scene.file("own/large", "x".repeat(300_000));
    scene.file("own/unrelated.sh", "");
    let flags = "--nodes 3 --clients 3 --rate 60 --time-limit 1s --min-ok 1 --faults none --seed 4";
    scene
        .whitewater(&format!("run --system own/system.toml {flags} --env A=1 --no-trace --out out"))
        .expect(VALID);
    fs::rename(scene.only_run("out"), scene.path("moved")).unwrap();
    scene
}

fn replay(scene: &Scene, flags: &str) -> Outcome {
    let cache = scene.path("cache").display().to_string();
    scene
        .start_with(&format!("replay moved --out again {flags}"), &[("WHITEWATER_CACHE", &cache)])
        .finish()
}

fn says(outcome: &Outcome, text: &str) {
    let words: Vec<&str> = outcome.stderr.split_whitespace().collect();
    assert!(words.join(" ").contains(text), "{text}: {outcome}");
}

#[test]
#[ignore = "second tier"]
fn a_moved_run_replays_from_its_copies_and_names_what_it_lacks() {
    let scene = recorded("portable-moved");
    let copies = fs::read_dir(scene.path("moved/inputs/0")).unwrap();
    let mut copies: Vec<_> = copies.map(|it| it.unwrap().file_name()).collect();
    copies.sort();
    assert_eq!(copies, ["lib.sh", "node.sh", "system.toml"]);
    scene.file("own/large", "changed");
    says(&replay(&scene, "").expect(VALID), "large differs");
    fs::remove_dir_all(scene.path("own")).unwrap();
    says(&replay(&scene, "").expect(USAGE), "--trust-embedded");
    let again = replay(&scene, "--trust-embedded --format json").expect(VALID);
    assert_eq!(again.json()["same"], true);
    says(&again, "tls.pem is missing");
    says(&again, "large is missing");
    says(&scene.whitewater("run --trust-embedded").expect(USAGE), "needs a run directory");
}

#[test]
#[ignore = "second tier"]
fn paths_into_the_run_and_altered_copies_are_rejected() {
    let scene = recorded("portable-altered");
    let original = read_json(&scene.path("moved/run.json"));
    let edit = |object: &str, key: &str, value: &str| {
        let mut manifest = original.clone();
        manifest.pointer_mut(object).unwrap()[key] = Json::from(value);
        scene.file("moved/run.json", manifest.to_string());
    };
    for (object, key) in [
        ("/scenario", "system"),
        ("/scenario", "workload"),
        ("/scenario/options", "@binary"),
        ("/scenario/options", "@upgrade_to"),
        ("/scenario/options", "@env.CONFIG"),
    ] {
        edit(object, key, "own/../moved/inputs/0/system.toml");
        says(&replay(&scene, "").expect(USAGE), "inside the run directory");
    }
    fs::remove_dir_all(scene.path("own")).unwrap();
    edit("/inputs/bundles/0/files/0", "path", "../0/system.toml");
    scene.file("moved/inputs/0/lib.sh", "");
    let script = scene.path("moved/inputs/0/node.sh");
    fs::rename(&script, scene.path("node.sh")).unwrap();
    std::os::unix::fs::symlink(scene.path("node.sh"), script).unwrap();
    let refused = replay(&scene, "--trust-embedded").expect(USAGE);
    for text in ["unsafe path", "symbolic link", "does not match"] {
        says(&refused, text);
    }
    assert!(!scene.path("cache").exists() && !scene.path("again").exists());
}

//! `whitewater runs` and `whitewater diff`.

use std::process::Command;

use results::exit_code::{USAGE, VALID, VIOLATION};
use serde_json::{Value as Json, json};

use crate::scene::{Outcome, Scene};
use crate::support::whitewater;

const SHORT: &str = "--mode lockstep --nodes 3 --time-limit 1s --min-ok 1";

/// Runs `whitewater` with arguments that contain spaces.
fn with(scene: &Scene, args: &[&str]) -> Outcome {
    let mut command = Command::new(whitewater());
    command.args(args);
    scene.spawn(command, &args.join(" "), &[]).finish()
}

#[test]
#[ignore = "second tier"]
fn runs_and_soaks_are_found_in_sql() {
    let scene = Scene::new("runs-found");
    let bug = "--bug ack-before-write --seed 1";
    scene.whitewater(&format!("run {SHORT} --seed 1..3 --out results/runs")).expect(VALID);
    scene.whitewater(&format!("run {SHORT} {bug} --out results/runs")).expect(VIOLATION);
    let soak = format!("soak {SHORT} {bug} --runs 2 --shrink 0s --out results/soaks");
    scene.whitewater(&soak).expect(VIOLATION);
    let ask = |question: &str| -> Json {
        with(&scene, &["runs", "--format", "json", "--sql", question]).expect(VALID).json()
    };
    let counts = "SELECT count(*) runs, count(soak) of_soaks, sum(verdict = 'violation') failed, \
                  count(path) kept FROM runs";
    assert_eq!(ask(counts), json!([{ "runs": 5, "of_soaks": 2, "failed": 3, "kept": 5 }]));
    let kept = ask("SELECT path FROM runs WHERE soak IS NOT NULL AND path IS NOT NULL");
    let kept = kept[0]["path"].as_str().unwrap();
    assert!(scene.path("results").join(kept).join("run.json").exists(), "{kept}");
    let failed = with(&scene, &["runs", "--where", "verdict = 'violation'"]).expect(VALID);
    assert!(failed.stdout.contains("durable-before-sent"), "{failed}");
    with(&scene, &["runs", "--where", "verdikt = 1"]).expect(USAGE);
    scene.whitewater("runs elsewhere").expect(USAGE);
}

#[test]
#[ignore = "second tier"]
fn diff_finds_where_two_lockstep_runs_diverge() {
    let scene = Scene::new("runs-compared");
    let same = scene.whitewater(&format!("run {SHORT} --seed 7 --repeat 2 --out same"));
    assert!(same.expect(VALID).words().contains("was deterministic"));
    let real = "run --mode stdio --nodes 3 --time-limit 1s --faults none --repeat 2 --out real";
    let real = scene.whitewater(real);
    assert!(!real.words().contains("was deterministic"), "nothing is compared: {real}");
    scene.whitewater(&format!("run {SHORT} --seed 8 --out other")).expect(VALID);
    let runs = |out: &str| scene.runs(out).iter().map(|it| it.display().to_string()).collect();
    let (same, other): (Vec<String>, Vec<String>) = (runs("same"), runs("other"));
    let compare = |one: &str, other: &str| -> Json {
        with(&scene, &["diff", one, other, "--format", "json"]).expect(VALID).json()
    };
    let nothing = compare(&same[0], &same[1]);
    assert_eq!(
        (&nothing["asked"], &nothing["came"], &nothing["parted"]),
        (&json!([]), &json!([]), &Json::Null)
    );
    let different = compare(&same[0], &other[0]);
    let named =
        |what: &str| different["asked"].as_array().unwrap().iter().any(|it| it["what"] == what);
    assert!(named("seed") && !named("nodes"), "{different}");
    assert!(different["parted"]["line"].as_u64() > Some(0), "{different}");
}

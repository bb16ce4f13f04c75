//! The reference node `pbft`, built from its embedded source.

use std::process::Command;

use results::exit_code::{VALID, VIOLATION};

use crate::scene::{Scene, check};
use crate::support::whitewater;

const CACHE: (&str, &str) = ("WHITEWATER_CACHE", concat!(env!("CARGO_TARGET_TMPDIR"), "/cache"));

#[test]
#[ignore = "second tier"]
fn pbft_is_valid_replays_and_shows_seeded_bugs() {
    // The first build may exceed the timeout of a scene.
    let mut list = Command::new(whitewater());
    let listed = list.args(["list", "bugs", "--system", "pbft"]).envs([CACHE]).output().unwrap();
    assert!(listed.status.success(), "{}", String::from_utf8_lossy(&listed.stderr));

    let scene = Scene::new("pbft");
    let run = |args: &str| scene.start_with(&format!("{args} --format json"), &[CACHE]).finish();
    let verdict = run("run --system pbft --seed 1 --out good").expect(VALID).json();
    for name in ["agreement", "pbft-certificates", "pbft-prepare-once", "pbft-view-change"] {
        assert_eq!(check(&verdict, name)["verdict"], "valid", "{name}");
    }
    let replay = format!("replay {} --out again", scene.only_run("good").display());
    assert_eq!(run(&replay).expect(VALID).json()["same"], true);

    let broken = "run --system pbft --bug prepared-not-persisted --seed 1..31 --until violation";
    let verdicts = run(broken).expect(VIOLATION).json();
    let mut verdicts = verdicts.as_array().unwrap().iter();
    assert!(verdicts.any(|it| check(it, "pbft-view-change")["verdict"] == "violation"));

    // The primary syncs its proposal and its own vote in one step, so both are traced before the
    // kill.
    let kill = "faults = []\n[[fault]]\nkind = 'kill-one'\nat = '100ms'\nfor = '200ms'\n\
                targets = ['n1']\nwhen = { trace = 'propose', node = 'n1' }\n";
    let scenario = scene.file("kill.toml", kill);
    run(&format!("run {scenario} --system pbft --seed 1 --out killed")).expect(VALID);
    let trace = std::fs::read_to_string(scene.only_run("killed").join("nodes/n1/trace.0.jsonl"));
    assert!(trace.unwrap().lines().last().unwrap().contains(r#""ev":"prepare""#));

    let mitm = "run --system pbft --faults mitm --seed 1 --time-limit 2s --rate 30";
    let refused = run(mitm).expect(VALID).json();
    assert_eq!(check(&refused, "confidentiality")["verdict"], "valid");
    let read = run(&format!("{mitm} --bug unauthenticated-key-exchange")).expect(VIOLATION).json();
    let plaintext = &check(&read, "confidentiality")["evidence"]["plaintext"];
    assert!(plaintext.as_str().unwrap().contains(" {\""), "{plaintext}");
}

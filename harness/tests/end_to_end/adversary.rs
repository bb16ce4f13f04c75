//! The fault `adversary` and `--gst`.

use results::exit_code::{UNKNOWN, VALID};

use crate::scene::{Scene, check};

const RUN: &str = "run --mode lockstep --nodes 3 --rate 30 --seed 1 --out out --format json";

#[test]
#[ignore = "second tier"]
fn raft_decides_nothing_before_gst_and_recovers_afterwards() {
    let scene = Scene::new("adversary-gst");
    let run = format!("{RUN} --gst 2s --time-limit 4s --option lease_drift_permille=default");
    let verdict = scene.whitewater(&run).expect(VALID).json();
    let [period] = &verdict["stats"]["gst"].as_array().unwrap()[..] else { panic!("{verdict}") };
    assert_eq!((&period["operations_before"], &period["aimed"]), (&0.into(), &true.into()));
    assert!(period["delay_ns"].is_u64() && period["messages_held"].as_u64() > Some(0), "{period}");
    let again = scene.whitewater("check out/latest").expect(VALID);
    assert!(again.stdout.contains("0 operations completed"), "{again}");
    scene.whitewater("replay out/latest --out again").expect(VALID);
}

#[test]
#[ignore = "second tier"]
fn an_adversary_that_matches_no_message_has_tested_nothing() {
    let scene = Scene::new("adversary-unmatched");
    let scenario = scene.file(
        "types.toml",
        "faults = []\ntime_limit = '1s'\n\
         [[fault]]\nkind = 'adversary'\nfor = '500ms'\nparams = { types = ['ballot'] }\n",
    );
    let verdict = scene.whitewater(&format!("{RUN} {scenario}")).expect(UNKNOWN).json();
    let vacuity = check(&verdict, "vacuity");
    assert!(vacuity["evidence"]["to_do"].as_str().unwrap().contains("`types`"), "{vacuity}");
}

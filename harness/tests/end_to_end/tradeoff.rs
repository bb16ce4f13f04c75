//! `whitewater tradeoff`.

use results::exit_code::{USAGE, VALID};

use crate::scene::Scene;

#[test]
#[ignore = "second tier"]
fn a_raft_majority_stays_available_and_the_old_leaders_entries_are_discarded() {
    let scene = Scene::new("tradeoff-raft");
    let rows = scene.whitewater("tradeoff raft --duration 2s --out out --format json");
    let row = &rows.expect(VALID).json()[0];
    let (majority, minority) = (&row["sides"][0], &row["sides"][1]);
    assert_eq!(majority["nodes"].as_array().unwrap().len(), 3);
    assert!(majority["writes"].as_u64() > Some(0) && majority["slots"].as_u64() > Some(0), "{row}");
    assert_eq!(majority["goes_on"], true);
    assert_eq!(minority["goes_on"], false);
    assert!(minority["discarded"].as_u64() > Some(0), "{row}");
    assert_eq!(minority["reverted"], 0);
    assert!(row["recovery_ms"].is_u64(), "{row}");
}

#[test]
#[ignore = "second tier"]
fn a_system_that_cannot_run_gets_a_row_and_the_others_still_run() {
    let scene = Scene::new("tradeoff-error");
    let command = "tradeoff ./missing.toml raft --sides 2,2 --duration 2s --out out --format json";
    let rows = scene.whitewater(command).expect(USAGE).json();
    assert!(rows[0]["error"].as_str().unwrap().contains("missing.toml"), "{rows}");
    assert_eq!(rows[1]["sides"][0]["goes_on"], false);
    assert_eq!(rows[1]["sides"][1]["goes_on"], false);
    scene.whitewater("tradeoff raft --sides 5").expect(USAGE);
    scene.whitewater("tradeoff raft --duration 0s").expect(USAGE);
}

//! `--availability`, and the notes about opt-in faults.

use results::exit_code::{UNKNOWN, VALID, VIOLATION};

use crate::scene::{Scene, check};

const RUN: &str = "run --mode lockstep --nodes 3 --rate 10 --seed 1 --out out --format json";

/// Pauses the leader when it commits an entry.
const PAUSE_LEADER: &str = "faults = []\ntime_limit = '12s'\nmin_ok = 1\n[[fault]]\n\
    kind = 'pause-one'\nat = '1s'\nfor = '10s'\ntargets = ['@node']\n\
    when = { trace = 'commit', where = { match = { set = true } } }\n";

#[test]
#[ignore = "second tier"]
fn a_missing_failover_violates_availability_but_not_liveness() {
    let scene = Scene::new("availability-failover");
    let scenario = scene.file("pause.toml", PAUSE_LEADER);
    let run = |more: &str| scene.whitewater(&format!("{RUN} {scenario} {more}"));
    let correct = run("--availability").expect(VALID).json();
    assert_eq!(check(&correct, "availability")["verdict"], "valid");
    run("--bug lease-never-ends").expect(VALID);
    let outage = run("--bug lease-never-ends --availability").expect(VIOLATION).json();
    let finding = check(&outage, "availability");
    assert_eq!(finding["verdict"], "violation");
    assert_eq!(finding["evidence"]["majority"].as_array().unwrap().len(), 2);
    assert!(finding["reason"].as_str().unwrap().contains("during pause-one"), "{finding}");
    let again = scene.whitewater("check out/latest --format json").expect(VIOLATION).json();
    assert_eq!(check(&again, "availability"), finding);
}

#[test]
#[ignore = "second tier"]
fn faults_stay_within_the_tolerance_and_short_ones_decide_nothing() {
    let scene = Scene::new("availability-tolerance");
    let scenario = scene.file(
        "two.toml",
        "availability = true\nfaults = []\ntime_limit = '2s'\n\
         [[fault]]\nkind = 'kill-one'\nat = '100ms'\ntargets = ['n1']\n\
         [[fault]]\nkind = 'partition-one'\nat = '200ms'\ntargets = ['n2']\n",
    );
    let verdict = scene.whitewater(&format!("{RUN} {scenario}")).expect(UNKNOWN).json();
    assert!(check(&verdict, "availability")["reason"].as_str().unwrap().starts_with("no window"));
    let faults = std::fs::read_to_string(scene.only_run("out").join("faults.jsonl")).unwrap();
    assert_eq!(faults.matches("\"inject\"").count(), 1);
    assert!(faults.contains("would exceed `model.tolerates`"), "{faults}");
}

#[test]
#[ignore = "second tier"]
fn unlisted_faults_are_named_only_with_verbose() {
    let scene = Scene::new("unlisted-faults");
    let system = scene.file(
        "plain.toml",
        "name = 'plain'\nmodes = ['lockstep']\n\
         command = ['{whitewater}', 'reference-node', '--mode', '{mode}', '--config', '{config}']\n\
         [model]\nfamily = 'raft'\ndurable = true\nretry_safe = true\npeer_delivery = 'lossy'\n\
         notices_damage = true\n",
    );
    for flags in ["--faults all", "--faults partition", "--verbose"] {
        let run = format!("run --system {system} --nodes 3 --time-limit 100ms --out out {flags}");
        let done = scene.whitewater(&run);
        assert!(!done.stderr.contains("left out"), "{done}");
        assert_eq!(done.stderr.contains("partition-ring"), flags == "--verbose", "{done}");
    }
}

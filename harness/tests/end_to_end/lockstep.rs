//! Protocol lockstep: a seed determines its run, and each breach of the step protocol is named and
//! ends the run.

use nix::sys::signal::{Signal, kill};
use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::scene::{Outcome, Scene, check, judged, read_json};
use crate::support::{MARK, example, wait_until};

/// Three nodes for a few virtual seconds, under every fault of their model.
const SHORT: &str = "--mode lockstep --nodes 3 --clients 3 --rate 60 --time-limit 6s --min-ok 20 \
                     --op-timeout 200ms --fault-interval 400ms --fault-duration 300ms \
                     --recovery-limit 20s --start-limit 10s --out out";

/// Writes a system file for one mode of `lockstep-node`. An empty `describe` omits that key.
fn fixture(scene: &Scene, mode: &str, describe: &str) -> String {
    let program = example("lockstep-node").display().to_string();
    let describe = match describe {
        "" => String::new(),
        describe => format!("describe = [{program:?}, {describe:?}]\n"),
    };
    let text = format!(
        "name = \"fixture\"\ncommand = [{program:?}, {mode:?}]\n{describe}modes = [\"lockstep\"]\n\
         [env]\n{MARK} = {:?}\n[model]\nfamily = \"raft\"\ndurable = true\nretry_safe = false\n\
         peer_delivery = \"lossy\"\ntolerates = \"0\"\n",
        scene.mark()
    );
    scene.file(&format!("{}.toml", mode.replace(':', "-")), text)
}

fn run(scene: &Scene, mode: &str, flags: &str) -> Outcome {
    let system = fixture(scene, mode, "describe");
    scene.whitewater(&format!("run --system {system} {SHORT} --format json {flags}"))
}

fn digest(verdict: &Json) -> &str {
    verdict["stats"]["digest"].as_str().expect("a run in lockstep has a digest")
}

#[test]
#[ignore = "second tier"]
fn the_seed_determines_the_digest() {
    let scene = Scene::new("lockstep-same");
    let one = run(&scene, "well", "--seed 1 --repeat 2").expect(VALID).json();
    assert_eq!(digest(&one[0]), digest(&one[1]));
    let several = run(&scene, "well", "--seed 1..4").expect(VALID).json();
    assert_eq!(digest(&several[0]), digest(&one[0]), "parallel runs are independent");
    assert_ne!(digest(&several[0]), digest(&several[1]));
    let of_run = |run: &std::path::PathBuf| read_json(&run.join("run.json"));
    for run in scene.runs("out") {
        let manifest = of_run(&run);
        assert_eq!(manifest["digest"].as_object().map(serde_json::Map::len), Some(5));
        assert_eq!(manifest["subnet"], Json::Null);
    }
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn nodes_that_do_not_offer_to_halt_are_killed_between_steps() {
    let scene = Scene::new("lockstep-no-halt");
    let system = fixture(&scene, "no-halt", "describe-no-halt");
    let args = format!("run --system {system} {SHORT} --seed 2 --faults kill --format json");
    let verdict = scene.whitewater(&args).expect(VALID).json();
    let kills = verdict["faults"].as_array().unwrap();
    assert!(kills.iter().any(|kind| kind["effective"].as_u64() > Some(0)), "{verdict}");
}

#[test]
#[ignore = "second tier"]
fn a_nondeterministic_node_is_detected() {
    let scene = Scene::new("lockstep-random");
    let done = run(&scene, "random", "--seed 1 --repeat 2 --faults none").expect(UNKNOWN);
    let verdicts = done.json();
    let contract = check(&verdicts[1], "node-contract");
    assert_eq!(contract["verdict"], "unknown");
    let reason = contract["reason"].as_str().unwrap();
    assert!(reason.contains("n1 is not deterministic") && reason.contains("beat"), "{reason}");
    assert!(done.words().contains("is not deterministic: runs"), "{done}");
}

#[test]
#[ignore = "second tier"]
fn each_breach_of_the_step_protocol_is_named_and_ends_the_run() {
    let scene = Scene::new("lockstep-breaches");
    for (mode, says) in [
        ("babbles:30", "output after the idle of step 30"),
        ("past:30", "which is not later"),
        ("wrong-step:30", "was answered with the idle of step 31"),
        ("garbles:30", "to stdout, which carries the protocol"),
        ("forges:30", "sent a message as n9"),
        ("strays:30", "sent a message to n77"),
        ("unasked:30", "a request that it did not have"),
    ] {
        let done = run(&scene, mode, "--seed 1 --faults none").expect(UNKNOWN);
        let verdict = done.json();
        let contract = check(&verdict, "node-contract");
        assert_eq!(contract["verdict"], "unknown", "{mode}: {done}");
        let reason = contract["reason"].as_str().unwrap();
        assert!(reason.contains(says), "{mode}: {reason}");
        assert_eq!(check(&verdict, "completed")["verdict"], "unknown", "{mode}: {done}");
        let manifest = read_json(&scene.runs("out").last().unwrap().join("run.json"));
        assert_eq!(manifest["outcome"]["state"], "contract-broken", "{mode}");
    }
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_storm_violates_liveness_and_not_the_contract() {
    let scene = Scene::new("lockstep-storms");
    for (mode, signature) in [
        ("echoes", "liveness: message-storm (beat)"),
        ("resends:30", "liveness: message-storm (beat_ok)"),
        ("rushes", "liveness: timer-storm"),
    ] {
        let done = run(&scene, mode, "--seed 1 --faults none").expect(VIOLATION);
        let verdict = done.json();
        assert_eq!(verdict["stats"]["signatures"], serde_json::json!([signature]), "{done}");
        assert_eq!(check(&verdict, "node-contract")["verdict"], "valid", "{done}");
    }
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_node_that_closes_stdout_without_exiting_breaks_the_contract() {
    let scene = Scene::new("lockstep-closes");
    let verdict = run(&scene, "closes:30", "--seed 1 --faults none").expect(UNKNOWN).json();
    let reason = check(&verdict, "node-contract")["reason"].to_string();
    assert!(reason.contains("ended in the middle of step 30"), "{reason}");
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_node_that_falls_silent_at_the_same_step_twice_has_hung() {
    let scene = Scene::new("lockstep-silent");
    let verdict = run(&scene, "silent:30", "--seed 1 --faults none").expect(VIOLATION).json();
    assert_eq!(verdict["stats"]["signatures"][0], "liveness: unresponsive-node (no stack)");
    let reason = check(&verdict, "node-contract")["reason"].to_string();
    assert!(reason.contains("did not answer step 30 within"), "{reason}");
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn endless_output_does_not_hang_the_run() {
    let scene = Scene::new("lockstep-floods");
    let verdict = run(&scene, "floods:30", "--seed 1 --faults none").json();
    let reason = check(&verdict, "node-contract")["reason"].to_string();
    // Machine load decides whether the size limit or the timeout is hit first.
    let names = ["an answer of more than 268435456 bytes to step 30", "did not answer step 30"];
    assert!(names.iter().any(|name| reason.contains(name)), "{reason}");
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_node_that_ignores_halt_after_breaks_the_contract() {
    let scene = Scene::new("lockstep-deaf");
    let verdicts = run(&scene, "deaf", "--seed 1..9 --faults kill").expect(UNKNOWN).json();
    let reasons = verdicts.as_array().unwrap().iter();
    let reasons: Vec<String> =
        reasons.map(|it| check(it, "node-contract")["reason"].to_string()).collect();
    assert!(reasons.iter().any(|it| it.contains("but went on")), "{reasons:?}");
}

#[test]
#[ignore = "second tier"]
fn nodes_without_traces_are_judged_by_the_history() {
    let scene = Scene::new("lockstep-untraced");
    let system = fixture(&scene, "untraced", "");
    let args = format!("run --system {system} {SHORT} --format json --seed 1");
    let verdict = scene.whitewater(&args).expect(VALID).json();
    assert_eq!(check(&verdict, "election-safety")["verdict"], "skipped");
}

#[test]
#[ignore = "second tier"]
fn a_node_that_does_not_answer_init_never_serves() {
    let scene = Scene::new("lockstep-no-init");
    let done = run(&scene, "no-init-ok", "--seed 1 --faults none");
    assert!([UNKNOWN, USAGE].map(i32::from).contains(&done.code.unwrap()), "{done}");
    assert!(done.words().contains("expected init_ok"), "{done}");
}

#[test]
#[ignore = "second tier"]
fn an_unexpected_exit_and_a_wrong_read_are_violations() {
    let scene = Scene::new("lockstep-violations");
    let verdict = run(&scene, "exits:30", "--seed 1 --faults none").expect(VIOLATION).json();
    let exit = check(&verdict, "unexpected-exit")["reason"].to_string();
    assert!(exit.contains("exit code 3") && exit.contains("step 30 is too much"), "{exit}");
    let done = run(&scene, "lies", "--seed 1 --faults none --keys 1").expect(VIOLATION);
    let names = judged(&done.json());
    assert!(names.contains(&"linearizable violation".to_owned()), "{done}");
}

#[test]
#[ignore = "second tier"]
fn the_reference_node_is_correct_and_deterministic_and_its_seeded_bugs_are_found() {
    let scene = Scene::new("lockstep-raft");
    let long = "--mode lockstep --rate 50 --time-limit 8s --format json --out out";
    let done = scene.whitewater(&format!("run {long} --seed 1..3 --repeat 2"));
    // In so short a run, a kind of fault may have no effect, which makes the run vacuous.
    assert!([VALID, UNKNOWN].map(i32::from).contains(&done.code.unwrap()), "{done}");
    assert!(!done.words().contains("is not deterministic: runs"), "{done}");
    let verdicts = done.json();
    for pair in verdicts.as_array().unwrap().chunks(2) {
        assert_eq!(digest(&pair[0]), digest(&pair[1]), "{done}");
        let names = judged(&pair[0]);
        for name in ["linearizable", "election-safety", "liveness", "node-contract", "completed"] {
            assert!(names.contains(&format!("{name} valid")), "{done}");
        }
    }
    // `ack-before-sync` is visible only if an fsync takes virtual time.
    for bug in ["quorum-one-short", "vote-without-log-check", "ack-before-sync"] {
        let many = "run --mode lockstep --seed 1..101 --until failure --format json --out out";
        let verdicts = scene.whitewater(&format!("{many} --bug {bug}")).expect(VIOLATION).json();
        assert!(verdicts.as_array().unwrap().len() < 100, "{bug}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_saved_scenario_must_fail_until_its_bug_is_fixed_and_never_again() {
    let scene = Scene::new("lockstep-marks");
    let (lies, well) = (fixture(&scene, "lies", "describe"), fixture(&scene, "well", "describe"));
    std::fs::create_dir(scene.path("saved")).unwrap();
    for (mark, system, code) in [
        ("must-fail", &lies, VALID),
        ("must-fail", &well, UNKNOWN),
        ("must-stay-fixed", &lies, VIOLATION),
        ("must-stay-fixed", &well, VALID),
    ] {
        scene.file(
            "saved/lie.toml",
            format!(
                "system = {lies:?}\nmode = \"lockstep\"\nnodes = 3\nclients = 3\nrate = 60.0\nkeys = 1\n\
                 time_limit = \"4s\"\nfaults = [\"none\"]\nseed = 1\nmin_ok = 1\nmark = {mark:?}\n\
                 [expect]\nviolation = \"linearizable\"\n"
            ),
        );
        let done =
            scene.whitewater(&format!("run --regressions saved --system {system} --format json"));
        let rows = done.expect(code).json();
        assert_eq!(rows[0]["ok"], code == VALID, "{mark} {system}: {rows}");
    }
}

#[test]
#[ignore = "second tier"]
fn clocks_stay_within_the_bound_that_a_system_declares() {
    let scene = Scene::new("lockstep-clock-bound");
    let system = fixture(&scene, "well", "describe");
    let text = std::fs::read_to_string(&system).unwrap();
    std::fs::write(&system, text + "clock_bound = \"100ms\"\n").unwrap();
    for (faults, is_outside) in [("clock", false), ("clock-jump", true)] {
        let args =
            format!("run --system {system} {SHORT} --seed 3 --faults {faults} --format json");
        let verdict = scene.whitewater(&args).expect(VALID).json();
        let run = verdict["stats"]["directory"].as_str().expect("a run has a directory");
        let manifest = read_json(&std::path::Path::new(run).join("run.json"));
        let outside = manifest["outside_model"].as_array().map_or(0, Vec::len);
        assert_eq!(outside > 0, is_outside, "{manifest}");
        let log = std::fs::read_to_string(std::path::Path::new(run).join("faults.jsonl")).unwrap();
        let bounded = log.matches("\"error_max_ns\":50000000").count();
        let injected = log.matches("\"op\":\"inject\"").count();
        assert!(injected > 0, "{log}");
        assert_eq!(bounded >= injected, !is_outside, "{log}");
    }
}

#[test]
#[ignore = "second tier"]
fn latest_is_the_run_that_failed() {
    let scene = Scene::new("lockstep-latest");
    let done = run(&scene, "lies", "--seed 1..9 --keys 1 --until violation").expect(VIOLATION);
    let latest = read_json(&scene.path("out/latest/verdict.json"));
    assert_eq!(latest["verdict"], "violation", "{done}");
}

#[test]
#[ignore = "second tier"]
fn a_killed_shrink_leaves_its_best_scenario() {
    let scene = Scene::new("lockstep-shrink-killed");
    run(&scene, "lies", "--seed 1 --keys 1").expect(VIOLATION);
    let (run, best) = (scene.only_run("out"), scene.path("best.toml"));
    let args = format!("shrink {} --out {}", run.display(), best.display());
    let mut running = scene.start_with(&args, &[]);
    wait_until("a scenario is saved", || best.exists() || running.has_exited());
    kill(running.pid(), Signal::SIGKILL).unwrap();
    assert_eq!(running.finish().code, None, "it was killed before it ended");
    let text = std::fs::read_to_string(&best).unwrap();
    assert!(text.contains("violation = \"linearizable\""), "{text}");
    scene.wait_nothing_left();
}

#[test]
fn shrinking_scripts_the_operations_and_faults_of_a_run() {
    let scene = Scene::new("lockstep-spelt-out");
    // With this seed, the second fault is injected right after the first, long before its scheduled
    // time.
    let bug = "--mode lockstep --bug lease-outlives-leadership --seed 18 --out out";
    scene.whitewater(&format!("run {bug}")).expect(VIOLATION);
    let (run, best) = (scene.only_run("out"), scene.path("best.toml"));
    let args = format!("shrink {} --out {} --budget 10m", run.display(), best.display());
    let mut running = scene.start_with(&args, &[]);
    wait_until("a scenario fails", || best.exists() || running.has_exited());
    kill(running.pid(), Signal::SIGKILL).unwrap();
    running.finish();
    let text = std::fs::read_to_string(&best).unwrap();
    assert!(text.contains("[[op]]") && text.contains("[[fault]]"), "{text}");
}

#[test]
#[ignore = "second tier"]
fn a_cluster_that_never_recovers_violates_liveness() {
    let scene = Scene::new("lockstep-liveness");
    // Kills the leader once, when it commits an entry.
    let scenario = scene.file(
        "liveness.toml",
        "mode = \"lockstep\"\nrate = 50.0\ntime_limit = \"3s\"\nrecovery_limit = \"15s\"\n\
         faults = []\nseed = 1\nmin_ok = 1\n[[fault]]\nkind = \"kill-one\"\nfor = \"1s\"\n\
         targets = [\"@node\"]\nwhen = { trace = \"commit\", where = { match = { set = true } } }\n",
    );
    let run =
        |more: &str| scene.whitewater(&format!("run {scenario} --format json --out out {more}"));
    let correct = run("").expect(VALID).json();
    assert_eq!(check(&correct, "liveness")["verdict"], "valid");
    // With this bug, a node that has had a leader never votes for another.
    let stuck = run("--bug lease-never-ends").expect(VIOLATION).json();
    assert_eq!(check(&stuck, "liveness")["verdict"], "violation");
    let reason = check(&stuck, "liveness")["reason"].as_str().unwrap();
    assert!(reason.contains("50 election timeouts"), "{reason}");
}

#[test]
#[ignore = "second tier"]
fn an_interrupted_run_is_not_reported_as_nondeterministic() {
    let scene = Scene::new("lockstep-interrupted");
    let system = fixture(&scene, "well", "describe");
    let args = format!(
        "run --system {system} --mode lockstep --nodes 3 --time-limit 10h --repeat 2 --out out"
    );
    let mut running = scene.start_with(&args, &[]);
    wait_until("nodes run", || scene.living().len() >= 3 || running.has_exited());
    kill(running.pid(), Signal::SIGINT).unwrap();
    let done = running.finish();
    assert_eq!(done.code, Some(UNKNOWN.into()), "{done}");
    assert!(!done.words().contains("is not deterministic: runs"), "{done}");
    assert_eq!(scene.runs("out").len(), 1, "it is not repeated");
    let run = scene.runs("out")[0].display().to_string();
    let again = scene.whitewater(&format!("replay {run} --out again --format json"));
    assert_eq!(again.json()["same"], true, "the replay stops at the interruption: {again}");
}

#[test]
#[ignore = "second tier"]
fn a_killed_harness_in_lockstep_leaks_no_process_or_scratch_directory() {
    let scene = Scene::new("lockstep-killed");
    let system = fixture(&scene, "well", "describe");
    let args =
        format!("run --system {system} --mode lockstep --nodes 3 --time-limit 10h --out out");
    let mut running = scene.start_with(&args, &[]);
    let mut data_dir = None;
    wait_until("a node has its configuration", || {
        let run = scene.runs("out").into_iter().next();
        let config = run.map(|run| run.join("nodes/n1/node.json")).filter(|path| path.exists());
        data_dir = config.map(|path| read_json(&path)["data_dir"].as_str().unwrap().to_owned());
        (data_dir.is_some() && scene.living().len() >= 3) || running.has_exited()
    });
    kill(running.pid(), Signal::SIGKILL).unwrap();
    assert_eq!(running.finish().code, None, "a signal killed it");
    scene.wait_nothing_left();
    let data_dir = std::path::PathBuf::from(data_dir.expect("the run has begun"));
    let scratch = data_dir.parent().expect("it lies in the run's own directory");
    wait_until("the scratch directory is gone", || !scratch.exists());
}

//! Leadership transfers, membership changes and node options, over TCP and in lockstep.

use results::exit_code::{USAGE, VALID};
use serde_json::{Value as Json, json};

use crate::scene::{Scene, check, read_json};

/// On a busy machine, a short run may end before faults of both groups take effect.
const SEEDS_MAX: u32 = 5;

/// Whether faults of each of these groups took effect.
fn took_effect(verdict: &Json, groups: &[&str]) -> bool {
    let faults = verdict["faults"].as_array().expect("a verdict lists faults");
    let effective = |group: &&str| {
        faults.iter().any(|fault| {
            fault["fault"].as_str().is_some_and(|name| name.starts_with(*group))
                && fault["effective"].as_u64() > Some(0)
        })
    };
    groups.iter().all(effective)
}

#[test]
#[ignore = "second tier"]
fn transfers_and_membership_changes_over_tcp_are_valid() {
    let scene = Scene::new("members-tcp");
    for seed in 1..=SEEDS_MAX {
        let args = format!(
            "run --nodes 3 --seed {seed} --time-limit 4s --faults transfer,membership --min-ok 10 \
             --fault-interval 400ms --fault-duration 500ms --recovery-limit 10m --start-limit 10m \
             --budget 10m --out out --format json"
        );
        let done = scene.decided(&args).expect(VALID);
        if took_effect(&done.json(), &["transfer", "membership"]) {
            break;
        }
        assert!(seed < SEEDS_MAX, "no run changed both the leader and the members: {done}");
        done.report_retry("the run did not change both the leader and the members");
    }
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_script_changes_members_and_options_and_the_record_names_them() {
    let scene = Scene::new("members-lockstep");
    let scenario = scene.file(
        "members.toml",
        "mode = \"lockstep\"\nnodes = 3\nrate = 50.0\ntime_limit = \"4s\"\nfaults = []\nseed = 5\n\
         [options]\nsnapshot_entries = 10\nsnapshot_growth = 0\n\
         [[fault]]\nkind = \"membership-remove\"\nat = \"500ms\"\nfor = \"1s\"\ntargets = [\"n2\"]\n\
         params = { members = [{ voters = [\"n1\", \"n3\"] }, { voters = [\"n1\"], learners = [\"n2\"] }] }\n\
         [[fault]]\nkind = \"transfer-leader\"\nat = \"2s\"\ntargets = [\"n3\"]\n\
         [[fault]]\nkind = \"transfer-leader\"\nat = \"3s\"\ntargets = [\"n1\"]\n",
    );
    let done = scene.whitewater(&format!("run {scenario} --out out --format json")).expect(VALID);
    let verdict = done.json();
    assert!(took_effect(&verdict, &["transfer", "membership"]), "{verdict}");
    for name in ["membership-safety", "snapshot-matching", "exactly-once", "liveness"] {
        assert_eq!(check(&verdict, name)["verdict"], "valid", "{verdict}");
    }
    let run = scene.runs("out").remove(0);
    let options = &read_json(&run.join("run.json"))["scenario"]["options"];
    assert_eq!(options["snapshot_entries"], json!(10));
    assert!(options["snapshot_keep"].is_u64(), "drawn options are recorded: {options}");
    let node = read_json(&run.join("nodes/n1/node.json"));
    assert_eq!(&node["options"], options);
}

#[test]
#[ignore = "second tier"]
fn an_invalid_option_is_refused_with_the_valid_ones() {
    let scene = Scene::new("members-options");
    for (option, says) in [("snapshots=3", "snapshot_entries"), ("snapshot_keep=x", "cannot be")] {
        let done = scene.whitewater(&format!("run --option {option}")).expect(USAGE);
        assert!(done.words().contains(says), "{done}");
    }
}

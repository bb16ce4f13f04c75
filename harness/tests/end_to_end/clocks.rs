//! Clock faults in real time.

use results::exit_code::{VALID, VIOLATION};

use crate::scene::Scene;

/// One second after its election, a leader is partitioned and its clock slows to 1%.
const SLOW_LEADER: &str = r#"
nodes = 3
time_limit = "5s"
faults = []

[[fault]]
kind = "partition-leader"
at = "1s"
for = "800ms"

[[fault]]
kind = "clock-drift"
at = "1s"
when = { trace = "step", where = { role = "leader" }, after = "1s" }
targets = ["@node"]
params = { rate_ppb = -990000000 }

[[fault]]
kind = "partition-one"
at = "1s"
when = { trace = "step", where = { role = "leader" }, after = "1s" }
targets = ["@node"]
"#;

#[test]
#[ignore = "second tier"]
fn a_slow_leader_clock_causes_stale_reads_only_with_leases() {
    let scene = Scene::new("clocks");
    scene.file("slow-leader.toml", SLOW_LEADER);
    let leases = "--option lease_drift_permille=10 --until violation";
    let stale = scene.whitewater(&format!("run slow-leader.toml {leases} --seed 1..9 --out stale"));
    assert!(stale.expect(VIOLATION).stdout.contains("linearizable"));
    scene.decided("run slow-leader.toml --seed 1 --out right").expect(VALID);
}

#[test]
#[ignore = "second tier"]
fn nodes_without_leases_tolerate_clock_faults() {
    let scene = Scene::new("clocks-drawn");
    let run = "run --faults clock --fault-interval 500ms --time-limit 5s --seed 1 --out runs";
    scene.decided(run).expect(VALID);
    let faults = std::fs::read_to_string(scene.only_run("runs").join("faults.jsonl")).unwrap();
    let is_shown =
        |line: &str| line.contains("\"clock_of\"") && line.contains("\"effective\":true");
    assert!(faults.lines().filter(|line| is_shown(line)).count() > 1, "{faults}");
}

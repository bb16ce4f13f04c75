//! The reports of fresh runs in a browser, one for each kind of finding.

#[path = "../../../report/tests/support/audit.rs"]
mod audit;
#[path = "../../../report/tests/support/mod.rs"]
pub mod support;

use std::path::Path;

use results::exit_code::{VALID, VIOLATION};

use self::support::Browser;
use crate::own_networks::allows_with;
use crate::scene::{Scene, check, read_json};

fn browser() -> Option<Browser> {
    let (width, height) = audit::SCREENS[0];
    Browser::start(width, height)
}

/// Checks the page of the scene's last run, which must violate the given check.
fn assert_legible(browser: &mut Browser, scene: &Scene, name: &str, violated: Option<&str>) {
    let run = scene.runs("out").pop().expect("a run");
    if let Some(violated) = violated {
        assert_eq!(check(&read_json(&run.join("verdict.json")), violated)["verdict"], "violation");
    }
    audit::assert_legible(browser, name, &run.join(report::FILE_NAME));
    assert_eq!(browser.eval("audit.anchors().length > 0"), violated.is_some());
}

/// Finds a seeded bug of the built-in Raft, and checks its page.
fn assert_bug_is_legible(name: &str, bug: &str, violated: &str) {
    let Some(mut browser) = browser() else { return };
    let scene = Scene::new(name);
    let search = "--seed 1..101 --until violation --jobs 1 --out out";
    scene.whitewater(&format!("run --mode lockstep --bug {bug} {search}")).expect(VIOLATION);
    assert_legible(&mut browser, &scene, name, Some(violated));
}

#[test]
#[ignore = "second tier"]
fn the_page_of_a_stale_read_is_legible() {
    assert_bug_is_legible("stale-read", "lease-outlives-leadership", "linearizable");
}

#[test]
#[ignore = "second tier"]
fn the_page_of_an_invariant_is_legible() {
    assert_bug_is_legible("invariant", "vote-without-log-check", "leader-completeness");
}

#[test]
#[ignore = "second tier"]
fn the_page_of_a_finding_before_the_first_operation_is_legible() {
    assert_bug_is_legible("early", "ack-before-write", "durable-before-sent");
}

#[test]
#[ignore = "second tier"]
fn the_page_of_a_hang_is_legible() {
    assert_bug_is_legible("hang", "lease-never-ends", "liveness");
}

#[test]
#[ignore = "second tier"]
fn the_page_of_a_crash_is_legible() {
    let Some(mut browser) = browser() else { return };
    let scene = Scene::new("crash");
    let system = scene.misbehaving("panics:20");
    let settings = "--nodes 1 --faults none --time-limit 3s --recovery-limit 1s --out out";
    scene.whitewater(&format!("run --system {system} {settings}")).expect(VIOLATION);
    assert_legible(&mut browser, &scene, "crash", Some("unexpected-exit"));
}

#[test]
#[ignore = "second tier"]
fn the_page_of_a_valid_run_is_legible() {
    let Some(mut browser) = browser() else { return };
    let scene = Scene::new("valid");
    scene.whitewater("run --mode lockstep --time-limit 5s --seed 1 --out out").expect(VALID);
    assert_legible(&mut browser, &scene, "valid", None);
}

#[test]
#[ignore = "second tier"]
fn the_page_of_a_real_product_is_legible() {
    let scene = Scene::new("redis");
    let has = |program| allows_with(&scene, "network-namespace", Some(program));
    if !has("redis-server") || !has("python3") {
        return;
    }
    let Some(mut browser) = browser() else { return };

    // Without its append-only file, Redis loses acknowledged writes when it is killed.
    let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/examples/redis");
    let read = |name| std::fs::read_to_string(example.join(name)).unwrap();
    scene.file("client.py", read("client.py"));
    let volatile =
        read("redis.toml").replace(r#""--appendonly", "yes""#, r#""--appendonly", "no""#);
    let system = scene.file("redis.toml", volatile);
    let settings = "--faults kill --time-limit 4s --rate 100 --min-ok 20 --out out";
    let search = "--seed 1..11 --until violation --jobs 1";
    scene.whitewater(&format!("run --system {system} {settings} {search}")).expect(VIOLATION);
    assert_legible(&mut browser, &scene, "redis", Some("linearizable"));
}

//! The reports of fresh runs in a browser, one for each kind of finding.

#[path = "../../../report/tests/support/audit.rs"]
pub mod audit;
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

#[test]
#[ignore = "second tier"]
fn a_wrong_vote_leads_to_its_request_which_is_paired_with_its_reply() {
    let Some(mut browser) = browser() else { return };
    let scene = Scene::new("messages");
    let search = "--mode lockstep --seed 1..101 --until violation --jobs 1 --out out";
    scene.whitewater(&format!("run --bug vote-without-log-check {search}")).expect(VIOLATION);
    browser.open(&scene.path("out/latest/report.html"));
    browser.wait_for("document.querySelector('#whole canvas')?.dataset.drawn > 0");

    browser.eval("document.querySelector('header a[href^=\"#message-\"]').click()");
    let current = "document.querySelector('details[open] #sequence [aria-current]')";
    let request = browser.eval(&format!("{current}.querySelector('span').innerText"));
    let request = request.as_str().unwrap();
    let words = Vec::from_iter(request.split_whitespace());
    let (candidate, voter, number) = (words[0], words[2], words[3].trim_end_matches(':'));
    assert!(
        request.contains(": request_vote ")
            && request.contains(&format!("{voter} has last reported: ")),
        "{request}"
    );
    audit::save_view(&mut browser, "messages.png");

    for node in [candidate, voter] {
        let labels = "[...document.querySelectorAll('#sequence .names label')]";
        browser.eval(&format!("{labels}.find((it) => it.innerText.trim() === '{node}').click()"));
    }
    let shown = browser.eval("[...document.querySelectorAll('#sequence li span')].filter((it) => it.offsetParent).map((it) => it.innerText)");
    let shown = shown.as_array().unwrap().iter().map(|it| it.as_str().unwrap());
    let messages = Vec::from_iter(shown.filter(|it| it.split(' ').nth(1) == Some("→")));
    let [there, back] = [format!("{candidate} → {voter} "), format!("{voter} → {candidate} ")];
    assert!(
        messages.iter().all(|it| it.starts_with(&there) || it.starts_with(&back)),
        "{messages:#?}"
    );
    let reply = messages
        .iter()
        .find(|it| it.starts_with(&back) && it.contains(&format!("answers {number}\n")));
    assert!(
        reply.is_some_and(
            |it| it.contains("granted=true") && it.contains("in reply to request_vote")
        ),
        "{messages:#?}"
    );

    assert_ne!(browser.eval("scrollY"), 0);
    browser.eval("history.back()");
    browser.wait_for("scrollY === 0");
    assert_eq!(browser.errors, [""; 0]);
}

/// The history is Porcupine's `test_data/kv/c10-bad.txt`, which a checkout does not include.
#[test]
#[ignore = "second tier"]
fn the_page_of_a_public_history_of_several_keys_marks_only_the_violated_one() {
    let history =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../shared/histories/kv/c10-bad.jsonl");
    let Ok(history) = std::fs::read(history) else {
        return crate::scene::report_skip("../shared/histories is absent");
    };
    let Some(mut browser) = browser() else { return };
    let scene = Scene::new("public-history");
    scene.file("history.jsonl", history);
    let check = "check history.jsonl --model kv-append --report page.html --format json";
    let verdict = scene.whitewater(check).expect(VIOLATION).json();
    audit::assert_legible(&mut browser, "public-history", &scene.path("page.html"));

    let key = verdict["checks"][0]["evidence"]["key"].as_str().unwrap();
    let titles = browser.eval("[...document.querySelectorAll('[data-finding]:not([hidden]) .bars a title')].map((it) => it.textContent)");
    let titles = Vec::from_iter(titles.as_array().unwrap().iter().map(|it| it.as_str().unwrap()));
    assert!(
        titles.len() > 1 && titles.iter().all(|it| it.contains(&format!(" {key}"))),
        "{key}: {titles:#?}"
    );

    let find = "Object.assign(document.querySelector('#whole input'), { value: 7 })";
    browser
        .eval(&format!("{find}.dispatchEvent(new KeyboardEvent('keydown', {{ key: 'Enter' }}))"));
    browser
        .wait_for("document.querySelector('.details').textContent.includes('client process 7 ')");
}

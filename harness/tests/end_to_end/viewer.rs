//! The pages of `serve` in Chromium, on a desktop and on a phone.

use std::collections::BTreeSet;
use std::path::Path;

use nix::sys::signal::{Signal, kill};
use results::evidence::FindingRecord;
use results::exit_code::{VALID, VIOLATION};
use results::{Check, RunVerdict};
use serde_json::{Value as Json, json};

use crate::pages::audit::save_view;
use crate::pages::support::Browser;
use crate::scene::{Running, Scene, read_json};
use crate::support::wait_until;

const SCREENS: [(u32, u32); 2] = [(1280, 800), (390, 720)];
const SOAK: &str = "soak --mode lockstep --time-limit 2s --min-ok 1 --seed 1 --shrink 0s";
/// With this bug, one run has several findings.
const BUG: &str = "--bug apply-on-append --runs 2";

/// `serve` on a scene's `results`.
pub struct Viewer {
    server: Running,
    origin: String,
}

impl Viewer {
    pub fn start(scene: &Scene) -> Viewer {
        let server = scene.start_with("serve --port 0", &[]);
        wait_until("the server says where it listens", || server.printed().ends_with('\n'));
        let origin = server.printed().trim().trim_end_matches('/').to_owned();
        Viewer { server, origin }
    }

    fn open(&self, browser: &mut Browser, path: &str) {
        let url = format!("{}{path}", self.origin);
        navigate(browser, |it| _ = it.call("Page.navigate", json!({"url": url})));
    }

    /// A page that needs the index, as it comes through a forwarded port.
    pub fn get(&self, path: &str) -> String {
        wait_until("the folder is indexed", || is_indexed(self));
        crate::reports::get(self.origin.trim_start_matches("http://"), path, "localhost:8000").1
    }

    pub fn stop(self) {
        kill(self.server.pid(), Signal::SIGTERM).unwrap();
        self.server.finish().expect(VALID);
    }
}

/// Does something that loads another document, and waits for that.
fn navigate(browser: &mut Browser, cause: impl FnOnce(&mut Browser)) {
    let document = |browser: &mut Browser| {
        browser.call("Page.getFrameTree", json!({}))["frameTree"]["frame"]["loaderId"].clone()
    };
    let before = document(browser);
    cause(browser);
    wait_until("the next page arrives", || document(browser) != before);
    browser.wait_for("document.readyState === 'complete'");
}

/// Follows the first link that matches a selector and has this text.
fn follow(browser: &mut Browser, selector: &str, text: &str) {
    let links = format!("[...document.querySelectorAll({})]", json!(selector));
    let click = format!("{links}.find((it) => it.textContent.includes({})).click()", json!(text));
    navigate(browser, |it| _ = it.eval(&click));
}

fn text(browser: &mut Browser, selector: &str) -> String {
    let text = browser.eval(&format!("document.querySelector({}).innerText", json!(selector)));
    text.as_str().unwrap().to_owned()
}

fn press(browser: &mut Browser, key: &str, code: u8) {
    let text = char::from(code).to_string();
    for kind in ["keyDown", "keyUp"] {
        let event = json!({"type": kind, "key": key, "windowsVirtualKeyCode": code, "text": text});
        browser.call("Input.dispatchKeyEvent", event);
    }
}

/// Asserts that nothing extends beyond the screen, even with all sections open.
fn assert_fits(browser: &mut Browser, width: u32) {
    browser.eval("document.querySelectorAll('details').forEach((it) => (it.open = true))");
    let outside = browser.eval(&format!(
        "[...document.querySelectorAll('body *')]
           .filter((it) => it.getBoundingClientRect().right > {width} + 1 || it.getBoundingClientRect().left < 0)
           .map((it) => it.outerHTML.slice(0, 80))"
    ));
    assert_eq!(outside, json!([]), "{width} px: {}", browser.eval("location.href"));
}

/// Reaches the page's first command by keyboard, copies it with its button, and returns the copy.
fn copy_first_command(browser: &mut Browser) -> String {
    browser.eval("navigator.clipboard.writeText = async (text) => { window.copied = text; }");
    wait_until("a command has the focus", || {
        press(browser, "Tab", b'\t');
        browser.eval("document.activeElement.matches('.command')") == true
    });
    press(browser, "Tab", b'\t');
    press(browser, "Enter", b'\r');
    browser.wait_for("document.activeElement.textContent === 'Copied'");
    browser.eval("window.copied").as_str().unwrap().to_owned()
}

/// The signatures in the records of a run's findings.
fn signatures(run: &Path) -> BTreeSet<String> {
    let verdict = RunVerdict::read(&run.join("verdict.json")).unwrap();
    let findings = verdict.checks.iter().flat_map(Check::findings);
    findings.filter_map(|it| Some(FindingRecord::of(&it)?.signature)).collect()
}

#[test]
#[ignore = "second tier"]
fn each_row_of_a_soak_links_to_its_own_finding() {
    let scene = Scene::new("own-finding");
    scene.whitewater(&format!("{SOAK} {BUG} --out results")).expect(VIOLATION);
    let soak = scene.path("results/latest");
    let page = std::fs::read_to_string(soak.join("summary.md")).unwrap();

    let summary = read_json(&soak.join("summary.json"));
    let rows = summary["table"].as_array().unwrap();
    assert!(rows.len() < summary["causes"].as_array().unwrap().len(), "{page}");
    for row in rows {
        let [signature, run] = ["cause", "run"].map(|it| row[it].as_str().unwrap());
        assert!(signatures(&soak.join(run)).contains(signature), "{row}");
        let line = page.lines().find(|it| it.starts_with(&format!("| {signature} |"))).unwrap();
        assert!(line.contains(&format!("/report.html#{})", report::anchor(signature))), "{line}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_reader_gets_from_the_newest_soak_to_its_reports_and_back() {
    let scene = Scene::new("viewer");
    scene.whitewater(&format!("{SOAK} --runs 3 --out results/soaks")).expect(VALID);
    scene.whitewater(&format!("{SOAK} {BUG} --out results/nightly")).expect(VIOLATION);
    let viewer = Viewer::start(&scene);

    for (width, height) in SCREENS {
        let Some(mut browser) = Browser::start(width, height) else { break };
        let browser = &mut browser;
        // This page needs no index, and lets the test wait for it without racing a reload.
        viewer.open(browser, "/issue/nightly/latest/summary.md");
        assert_fits(browser, width);
        wait_until("the folder is indexed", || is_indexed(&viewer));

        follow(browser, ".trail a", "All results");
        assert!(text(browser, "#soaks tbody tr").starts_with("failed"));
        assert_fits(browser, width);
        browser.eval("document.querySelector('[name=fault]').value = 'kill'");
        navigate(browser, |it| _ = it.eval("document.querySelector('.search button').click()"));
        assert_eq!(browser.eval("document.querySelector('[name=fault]').value"), "kill");
        assert_ne!(browser.eval("document.querySelectorAll('.runs tbody tr').length"), 0);

        follow(browser, "#soaks a", "nightly/");
        assert_fits(browser, width);
        let last = "#causes tbody tr:last-child";
        let signature = text(browser, &format!("{last} strong"));
        follow(browser, &format!("{last} a"), "report, not shrunk");
        assert_eq!(browser.eval("location.hash"), format!("#{}", report::anchor(&signature)));

        follow(browser, ".trail a", "Soak nightly/");
        follow(browser, &format!("{last} a"), "runs");
        assert!(text(browser, ".runs tbody tr").contains(&signature));
        follow(browser, "#causes a", "bug report");
        assert!(text(browser, ".markdown h1").starts_with("raft "));
        assert!(copy_first_command(browser).starts_with("whitewater "));
        assert_fits(browser, width);

        follow(browser, ".trail a", "All results");
        follow(browser, ".runs a[href^='/record/']", "");
        assert!(text(browser, "h1").contains("was not kept"));
        assert_fits(browser, width);
        let (verdict, command) = (text(browser, "h1 .verdict"), copy_first_command(browser));
        let repeated = scene.whitewater(command.strip_prefix("whitewater ").unwrap());
        assert_eq!(repeated.is_violation(), verdict == "violation", "{repeated}");
        assert_eq!(browser.errors, [""; 0]);
    }
    viewer.stop();
}

fn is_indexed(viewer: &Viewer) -> bool {
    let address = viewer.origin.trim_start_matches("http://");
    crate::reports::get(address, "/", address).1.contains("<table")
}

#[test]
#[ignore = "second tier"]
fn the_page_of_a_running_run_keeps_the_readers_place() {
    let scene = Scene::new("viewer-live");
    scene
        .whitewater("run --mode lockstep --nodes 3 --time-limit 2s --min-ok 1 --seed 1")
        .expect(VALID);
    let run = scene.only_run("results/runs");

    // A run that seems to be in progress for as long as the test takes.
    let mut manifest = read_json(&run.join("run.json"));
    manifest["outcome"] = json!(results::manifest::RunOutcome::Running);
    std::fs::write(run.join("run.json"), manifest.to_string()).unwrap();
    let tomorrow = std::time::SystemTime::now() + std::time::Duration::from_hours(24);
    std::fs::File::open(run.join("run.json")).unwrap().set_modified(tomorrow).unwrap();
    let (verdict, aside) = (run.join("verdict.json"), scene.path("verdict.json"));
    let viewer = Viewer::start(&scene);

    for (width, height) in SCREENS {
        let Some(mut browser) = Browser::start(width, height) else { break };
        let browser = &mut browser;
        std::fs::rename(&verdict, &aside).unwrap();
        // The test decides when the page's timer fires.
        let source = "window.setInterval = (tick) => { window.tick = tick; }";
        browser.call("Page.addScriptToEvaluateOnNewDocument", json!({"source": source}));
        viewer.open(browser, "/run/runs/latest");

        let sections = "[...document.querySelectorAll('details')]";
        let place = |browser: &mut Browser| -> Json {
            browser.wait_for("document.querySelector('#whole canvas')?.dataset.drawn > 0");
            browser.eval(
                "new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))",
            );
            browser.eval(&format!("[{sections}.at(-1).open, {sections}.at(-2).open, scrollY]"))
        };
        place(browser);
        browser.eval(&format!("{sections}.at(-1).open = true; scrollTo(0, 300)"));
        assert_eq!(place(browser), json!([true, false, 300]));

        navigate(browser, |it| _ = it.eval("tick()"));
        assert_eq!(place(browser), json!([true, false, 300]));

        // The report of the finished run takes over, and refreshes no more.
        std::fs::rename(&aside, &verdict).unwrap();
        navigate(browser, |it| _ = it.eval("tick()"));
        assert_eq!(place(browser), json!([true, false, 300]));
        assert_eq!(browser.eval("document.querySelector('#refresh')"), Json::Null);
        assert_eq!(browser.errors, [""; 0]);
    }
    viewer.stop();
}

#[test]
#[ignore = "second tier"]
fn a_soaks_page_follows_it_until_it_is_killed() {
    let Some(mut browser) = Browser::start(1280, 800) else { return };
    let (scene, browser) = (Scene::new("viewer-running"), &mut browser);
    let soak = scene.start_with(&format!("{SOAK} --for 10m --jobs 1 --out results"), &[]);
    let summary = scene.path("results/latest/summary.json");
    wait_until("the soak reports", || summary.exists());

    let viewer = Viewer::start(&scene);
    wait_until("the folder is indexed", || is_indexed(&viewer));
    let source = "window.setInterval = (tick) => { window.tick = tick; }";
    browser.call("Page.addScriptToEvaluateOnNewDocument", json!({"source": source}));
    viewer.open(browser, "/soak/latest");
    navigate(browser, |it| _ = it.eval("tick()"));
    let page = text(browser, "main");
    assert!(
        page.starts_with("running") && page.contains("left\n9 min") && !page.contains("Undecided"),
        "{page}"
    );
    save_view(browser, "running-soak.png");
    assert!(viewer.get("/run/latest/running/gone").contains("This run has ended."));

    kill(soak.pid(), Signal::SIGKILL).unwrap();
    soak.finish();
    let mut last = read_json(&summary);
    last["updated_unix_ms"] = json!(last["updated_unix_ms"].as_u64().unwrap() - 60_000);
    std::fs::write(&summary, last.to_string()).unwrap();
    wait_until("the viewer sees the silence", || {
        viewer.get("/soak/latest").contains("not reported since")
    });

    viewer.open(browser, "/soak/latest");
    let page = text(browser, "main");
    assert!(page.starts_with("unfinished") && !page.contains("passed"), "{page}");
    assert_eq!(browser.eval("document.querySelector('#refresh')"), Json::Null);
    save_view(browser, "killed-soak.png");
    assert_eq!(browser.errors, [""; 0]);
    viewer.stop();
}

#[test]
#[ignore = "second tier"]
fn a_moved_soak_opens_its_shrunk_run_and_offers_commands_that_work() {
    let Some(mut browser) = Browser::start(1280, 800) else { return };
    let (scene, browser) = (Scene::new("viewer-shrunk"), &mut browser);
    let soak = SOAK.replace("--shrink 0s", "--shrink 3s");
    scene.whitewater(&format!("{soak} --bug apply-on-append --runs 1 --out old")).expect(VIOLATION);
    std::fs::rename(scene.path("old"), scene.path("results")).unwrap();
    let works = |browser: &mut Browser, verb: &str, code| {
        let all = "[...document.querySelectorAll('code')].map((it) => it.textContent)";
        let line =
            browser.eval(&format!("{all}.find((it) => it.startsWith('whitewater {verb} '))"));
        let arguments = line.as_str().unwrap().strip_prefix("whitewater ").unwrap();
        assert!(arguments.starts_with(&format!("{verb} /")), "{line}");
        scene.whitewater(&format!("{arguments} --out again")).expect(code);
    };

    let viewer = Viewer::start(&scene);
    wait_until("the folder is indexed", || is_indexed(&viewer));
    viewer.open(browser, "/soak/latest");
    let page = text(browser, "main");
    assert!(page.contains("Tested") && page.contains("apply-on-append"), "{page}");
    save_view(browser, "soak.png");

    follow(browser, "#causes a", "shrunk run");
    assert!(text(browser, "header").contains("This is the shrunk run."));
    browser.wait_for("document.querySelector('#whole canvas')?.dataset.drawn > 0");
    save_view(browser, "shrunk-run.png");
    works(browser, "run", VIOLATION);
    follow(browser, ".trail a", "Soak");
    follow(browser, "#causes a", "report, not shrunk");
    works(browser, "replay", VIOLATION);
    viewer.open(browser, "/issue/latest/summary.md");
    works(browser, "run", VIOLATION);

    let row = &read_json(&scene.path("results/latest/summary.json"))["table"][0];
    let file = |field: &str| scene.path("results/latest").join(row[field].as_str().unwrap());
    browser.open(&file("shrunk"));
    works(browser, "run", VIOLATION);
    browser.open(&file("run").join(report::FILE_NAME));
    works(browser, "replay", VIOLATION);
    assert_eq!(browser.errors, [""; 0]);
    viewer.stop();
}

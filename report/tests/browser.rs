//! Tests in a real browser: the page draws, responds to input, fits a phone, and runs only its own
//! script.

mod support;

use std::path::{Path, PathBuf};

use results::history::HistorySource;
use results::{Check, CheckVerdict, RunDir, RunVerdict};
use serde_json::{Value as Json, json};
use support::Browser;

fn never() -> results::ShouldStop {
    std::sync::Arc::new(|| false)
}

/// A recorded run of the reference node with the bug `lease-outlives-leadership`.
fn recorded() -> RunDir {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/run");
    RunDir::open(&path).unwrap()
}

fn page_of(dir: &Path, text: &str) -> PathBuf {
    let path = dir.join("report.html");
    std::fs::write(&path, text).unwrap();
    path
}

const DRAWN: &str = "document.querySelector('#whole canvas')?.dataset.drawn > 0";

#[test]
#[ignore = "second tier"]
fn the_finding_can_be_selected_and_the_messages_stepped_through() {
    let Some(mut browser) = Browser::start(1200, 900) else { return };
    let (dir, run) = (tempfile::tempdir().unwrap(), recorded());
    let verdict = RunVerdict::read(&run.verdict()).unwrap();
    browser
        .open(&page_of(dir.path(), &report::of_run(&run, &verdict, &[], &[], &never()).unwrap()));
    browser.wait_for(DRAWN);
    // The button selects the finding's operation, and shows its details.
    browser.eval("[...document.querySelectorAll('#whole button')].find((b) => b.textContent === 'finding').click()");
    let details = browser.eval("document.querySelector('#whole output').textContent");
    let details = details.as_str().unwrap();
    assert!(details.contains("read \"k1\"") && details.contains("On the same key"), "{details}");
    browser.eval("document.querySelector('#sequence').closest('details').open = true");
    browser.wait_for("document.querySelector('#sequence [aria-current]')");
    // The last step is the finding. The header shows the node states at the current step.
    let current = "document.querySelector('#sequence [aria-current]').textContent";
    let last = browser.eval(current);
    assert!(last.as_str().unwrap().contains("read k1 sees null"), "{last}");
    let states = "[...document.querySelectorAll('#sequence .state')].map((state) => state.innerText.split('\\n').slice(0, 2).join())";
    let at_the_end = browser.eval(states);
    assert_eq!(at_the_end[0], "leader,term 2", "{at_the_end}");
    // At the first step no node has been elected yet.
    browser.eval("document.querySelector('#sequence ol > li').click()");
    let at_first = browser.eval(states);
    assert_eq!(
        [&at_first[0], &at_first[2]],
        ["follower,term 0", "pre-candidate,term 0"],
        "{at_first}"
    );
    browser.eval("document.querySelector('#sequence ol > li:last-child').click()");
    assert_eq!(browser.eval(states), at_the_end);
    browser.eval("document.querySelector('#sequence [data-step=\"-1\"]').click()");
    assert_ne!(browser.eval(current), last);
    let states = browser.eval("document.querySelector('#sequence .columns').textContent");
    assert!(states.as_str().unwrap().matches("leader").count() == 2, "{states}");
    // A bar links to its history line.
    browser.eval("document.querySelector('.bars .marked').parentElement.dispatchEvent(new MouseEvent('click', { bubbles: true }))");
    browser.wait_for("document.querySelector('#records').open");
    assert_eq!(browser.errors, [""; 0]);
}

/// A history of two writers. The writes of one writer fail in the second half of the history.
fn long_history(operations: u64) -> String {
    let mut text = String::new();
    for at in 0..operations {
        let process = at % 2;
        let kind = if process == 1 && at > operations / 2 { "fail" } else { "ok" };
        for (kind, time) in [("invoke", at * 1_000_000), (kind, at * 1_000_000 + 900_000)] {
            text += &format!(
                "{{\"time\":{time},\"process\":{process},\"type\":\"{kind}\",\"f\":\"write\",\"value\":{at}}}\n"
            );
        }
    }
    text
}

#[test]
#[ignore = "second tier"]
fn a_long_history_looks_the_same_before_and_after_decoding() {
    let Some(mut browser) = Browser::start(1000, 800) else { return };
    let dir = tempfile::tempdir().unwrap();
    let history = dir.path().join("history.jsonl");
    std::fs::write(&history, long_history(80_000)).unwrap();
    let verdict = RunVerdict::new("history", Vec::new(), Vec::new());
    let page = report::of_history(&HistorySource::path(&history), &verdict, &never()).unwrap();
    // Cut off the packed operations, so that the timeline is drawn from the summary cells alone.
    let (before, _) = page.split_once("id=\"packed\">").unwrap();
    browser.open(&page_of(dir.path(), &format!("{before}</script></body></html>")));
    browser.wait_for(DRAWN);
    // The colours of both clients' rows at four times.
    let colours = "(() => {
        const canvas = document.querySelector('#whole canvas');
        const at = (part, y) => [...canvas.getContext('2d').getImageData(110 + part * (canvas.width - 110), y, 1, 1).data].join();
        return [0.2, 0.4, 0.6, 0.8].map((part) => [at(part, 33), at(part, 51)]);
    })()";
    let first = browser.eval(colours);
    let alike = |a: &Json, b: &Json| {
        let channels = |colour: &Json| -> Vec<i32> {
            colour.as_str().unwrap().split(',').map(|channel| channel.parse().unwrap()).collect()
        };
        channels(a).iter().zip(channels(b)).all(|(a, b)| (a - b).abs() < 10)
    };
    let (early, late) = (&first[0], &first[3]);
    assert!(alike(&early[0], &early[1]), "both clients succeed at first: {first}");
    assert!(alike(&early[0], &late[0]), "one of them until the end: {first}");
    assert!(!alike(&late[0], &late[1]), "the other one fails: {first}");
    // The script's latency bins must match those in the test of `cells.rs`.
    let sizes = browser.eval("[900, 500, 100].map((micros) => Math.floor(binOf(micros)))");
    assert_eq!(sizes, json!([24, 22, 16]));

    browser.errors.clear();
    browser.open(&page_of(dir.path(), &page));
    browser.wait_for("document.querySelector('#whole canvas')?.dataset.complete");
    assert_eq!(browser.eval(colours), first);
    // Check that the script decodes the packed operations correctly.
    let key = |key: &str| {
        format!(
            "document.querySelector('#whole canvas').dispatchEvent(new KeyboardEvent('keydown', {{ key: '{key}' }}))"
        )
    };
    browser.eval(&key("."));
    browser.eval(&key("."));
    let details = browser.eval("document.querySelector('#whole output').textContent");
    let details = details.as_str().unwrap();
    assert!(
        details.starts_with("process 1: write 1 at 0.0 s, took 900 µs; took effect (lines 3 and 4"),
        "{details}"
    );
    assert_eq!(browser.errors, [""; 0]);
}

#[test]
#[ignore = "second tier"]
fn more_clients_than_rows_are_drawn_and_named() {
    // There are two rounds, each with 1,500 new clients that are all concurrent.
    let clients = 1_500_u64;
    let event = |process: u64, kind: &str, time: u64| {
        format!(
            "{{\"time\":{time},\"process\":{process},\"type\":\"{kind}\",\"f\":\"write\",\"value\":1}}\n"
        )
    };
    let mut text = String::new();
    for round in 0..2 {
        for kind in ["invoke", "ok"] {
            let process = |at| round * clients + at;
            text.extend((0..clients).map(|at| event(process(at), kind, process(at) * 1_000)));
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let history = dir.path().join("history.jsonl");
    std::fs::write(&history, text).unwrap();
    let verdict = RunVerdict::new("history", Vec::new(), Vec::new());
    let page = report::of_history(&HistorySource::path(&history), &verdict, &never()).unwrap();
    assert!(page.contains("1500 of them share rows"), "{}", &page[..page.len().min(20_000)]);
    let Some(mut browser) = Browser::start(1000, 800) else { return };
    browser.open(&page_of(dir.path(), &page));
    browser.wait_for(DRAWN);
    let height = browser.eval("document.querySelector('#whole canvas').height").as_u64().unwrap();
    assert!((1_500..10_000).contains(&height), "{height}");
    assert_eq!(browser.errors, [""; 0]);
}

#[test]
#[ignore = "second tier"]
fn keyboard_and_mouse_pan_zoom_and_select() {
    let Some(mut browser) = Browser::start(1200, 900) else { return };
    let (dir, run) = (tempfile::tempdir().unwrap(), recorded());
    let verdict = RunVerdict::read(&run.verdict()).unwrap();
    browser
        .open(&page_of(dir.path(), &report::of_run(&run, &verdict, &[], &[], &never()).unwrap()));
    browser.wait_for(DRAWN);
    browser.eval("document.querySelector('#whole').scrollIntoView()");
    let picture = "document.querySelector('#whole canvas').toDataURL()";
    let at_finding = browser.eval(picture);
    // Evaluates `act`, and returns the canvas once the next frame is drawn.
    let after = |browser: &mut Browser, act: &str| {
        browser.eval(act);
        browser.eval(&format!(
            "new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(() => done({picture}))))"
        ))
    };
    let key = |key: &str| {
        format!(
            "document.querySelector('#whole canvas').dispatchEvent(new KeyboardEvent('keydown', {{ key: '{key}' }}))"
        )
    };
    let whole = after(&mut browser, &key("0"));
    assert_ne!(whole, at_finding, "the page opens at the finding");
    let zoomed = after(&mut browser, &key("+"));
    assert_ne!(zoomed, whole);
    let right = after(&mut browser, &key("ArrowRight"));
    assert_ne!(right, zoomed);
    assert_eq!(after(&mut browser, &key("ArrowLeft")), zoomed);

    let mouse = |browser: &mut Browser, kind: &str, x: f64, y: f64| {
        let place = browser.eval("(() => { const { left, top } = document.querySelector('#whole canvas').getBoundingClientRect(); return [left, top]; })()");
        let (left, top) = (place[0].as_f64().unwrap(), place[1].as_f64().unwrap());
        let buttons = if kind == "mouseReleased" { 0 } else { 1 };
        browser.call(
            "Input.dispatchMouseEvent",
            json!({"type": kind, "x": left + x, "y": top + y, "button": "left", "buttons": buttons, "clickCount": 1}),
        );
    };
    mouse(&mut browser, "mousePressed", 600.0, 30.0);
    mouse(&mut browser, "mouseMoved", 500.0, 30.0);
    mouse(&mut browser, "mouseReleased", 500.0, 30.0);
    assert_ne!(after(&mut browser, "0"), zoomed, "the view follows the pointer");
    assert_eq!(after(&mut browser, &key("0")), whole);
    // Click the fault. Its bar is in the first row, and spans from 2% to a third of the run.
    mouse(&mut browser, "mousePressed", 250.0, 28.0);
    mouse(&mut browser, "mouseReleased", 250.0, 28.0);
    let details = browser.eval("document.querySelector('#whole output').textContent");
    let details = details.as_str().unwrap();
    assert!(details.starts_with("Fault partition-halves on n2, n3, from 1.201"), "{details}");
    assert_eq!(browser.errors, [""; 0]);
}

#[test]
#[ignore = "second tier"]
fn the_page_fits_a_phone_and_follows_the_colour_scheme() {
    let Some(mut browser) = Browser::start(360, 740) else { return };
    let (dir, run) = (tempfile::tempdir().unwrap(), recorded());
    let verdict = RunVerdict::read(&run.verdict()).unwrap();
    browser
        .open(&page_of(dir.path(), &report::of_run(&run, &verdict, &[], &[], &never()).unwrap()));
    browser.wait_for(DRAWN);
    let width = browser.eval("document.documentElement.scrollWidth");
    assert!(width.as_u64().unwrap() <= 360, "{width} pixels wide");
    let background = "getComputedStyle(document.body).backgroundColor";
    let light = browser.eval(background);
    let dark = json!({"features": [{"name": "prefers-color-scheme", "value": "dark"}]});
    browser.call("Emulation.setEmulatedMedia", dark);
    assert_ne!(browser.eval(background), light);
    assert_eq!(browser.errors, [""; 0]);
}

#[test]
#[ignore = "second tier"]
fn hostile_text_stays_text() {
    let hostile = [
        "</script><script>window.hacked = 1</script>",
        "<img src=x onerror='window.hacked = 1'>",
        "\" onmouseover=\"window.hacked = 1",
        "\u{1b}[31mred\u{7}\0",
        "\u{202e}gnp.exe \u{05d0}\u{05d1}",
        "${window.hacked = 1} `{{7*7}}` ]]>",
    ];
    let mut text = String::new();
    let mut lines = Vec::new();
    for (at, value) in
        hostile.iter().map(|text| (*text).to_owned()).chain(["x".repeat(10 << 20)]).enumerate()
    {
        for kind in ["invoke", "ok"] {
            let event = json!({"process": at, "type": kind, "f": "write", "key": value.get(..100), "value": value, "time": at});
            text += &format!("{event}\n");
        }
        lines.push(vec![at as u64 * 2 + 1, at as u64 * 2 + 2]);
    }
    let dir = tempfile::tempdir().unwrap();
    let history = dir.path().join("<b>&history.jsonl");
    std::fs::write(&history, text).unwrap();
    let check = Check::new("linearizable", CheckVerdict::Violation, hostile.join(" "))
        .with_evidence(json!({ "operations": hostile, "lines": lines }));
    let verdict = RunVerdict::new(hostile[0], vec![check], Vec::new());
    let page = report::of_history(&HistorySource::path(&history), &verdict, &never()).unwrap();
    assert!(page.len() < 1 << 20, "{} bytes", page.len());
    assert!(!page.contains(['\0', '\u{1b}', '\u{202e}']));
    let Some(mut browser) = Browser::start(1000, 800) else { return };
    browser.open(&page_of(dir.path(), &page));
    browser.wait_for(DRAWN);
    browser.eval("[...document.querySelectorAll('#whole button')].find((b) => b.textContent === 'finding').click()");
    assert_eq!(browser.eval("window.hacked"), Json::Null);
    assert_eq!(
        browser.eval("document.images.length + document.querySelectorAll('[onmouseover]').length"),
        0
    );
    assert_eq!(browser.errors, [""; 0]);
}

#[test]
#[ignore = "second tier"]
fn the_causes_of_a_soak_are_shown_as_text() {
    let Some(mut browser) = Browser::start(1200, 900) else { return };
    let list = report::folder::List {
        folder: "soaks".to_owned(),
        fields: vec![],
        sort: None,
        in_progress: vec![],
        coverage: vec![],
        columns: vec![],
        runs: vec![],
        count: 0,
        before: None,
        behind: None,
    };
    let cause = json!({"signature": "crash: <b>", "damage": "n1 exits", "count": 2, "status": "new", "consequences": ["liveness"]});
    let page = report::folder::page_after_soak(&list, "", &json!({"runs": 9, "causes": [cause]}));

    let dir = tempfile::tempdir().unwrap();
    browser.open(&page_of(dir.path(), &page));
    browser.wait_for("document.querySelectorAll('#causes td').length > 0");
    let cells =
        browser.eval("[...document.querySelectorAll('#causes td')].map((it) => it.innerText)");
    assert_eq!(cells, json!(["crash: <b>", "n1 exits; then liveness", "2 of 9", "new", "", ""]));
}

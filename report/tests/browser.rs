//! Tests in a real browser: the page draws, responds to input, fits a phone, and runs only its own
//! script.

#[path = "support/audit.rs"]
mod audit;
mod support;
#[path = "browser/timeline.rs"]
mod timeline;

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

fn recorded_page(dir: &Path) -> PathBuf {
    let run = recorded();
    let verdict = RunVerdict::read(&run.verdict()).unwrap();
    page_of(
        dir,
        &report::of_run(&run, &verdict, &[], &report::Commands::default(), &never()).unwrap(),
    )
}

fn page_of(dir: &Path, text: &str) -> PathBuf {
    let path = dir.join("report.html");
    std::fs::write(&path, text).unwrap();
    path
}

const DRAWN: &str = "document.querySelector('#whole canvas')?.dataset.drawn > 0";

#[test]
#[ignore = "second tier"]
fn the_messages_can_be_stepped_through() {
    let Some(mut browser) = Browser::start(1200, 900) else { return };
    let dir = tempfile::tempdir().unwrap();
    browser.open(&recorded_page(dir.path()));
    browser.eval("document.querySelector('#sequence').closest('details').open = true");
    browser.wait_for("document.querySelector('#sequence [aria-current]')");
    // It opens on the finding. The header shows the node states at the current step.
    let current = "document.querySelector('#sequence [aria-current]').textContent";
    let last = browser.eval(current);
    assert!(last.as_str().unwrap().contains("finding: linearizable"), "{last}");
    audit::save_view(&mut browser, "sequence.png");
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
    browser.eval("document.querySelector('#sequence .found').click()");
    assert_eq!(browser.eval(states), at_the_end);
    browser.eval("document.querySelector('#sequence [data-step=\"-1\"]').click()");
    assert_ne!(browser.eval(current), last);
    let states = browser.eval("document.querySelector('#sequence .columns').textContent");
    assert!(states.as_str().unwrap().matches("leader").count() == 2, "{states}");
    // A bar links to its history line.
    browser.eval("document.querySelector('.bars .marked').parentElement.dispatchEvent(new MouseEvent('click', { bubbles: true, cancelable: true }))");
    browser.wait_for("document.querySelector('#records').open");
    assert_eq!(browser.eval("location.hash"), "", "the fragment selects the finding");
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
        const [left, right] = [Number(canvas.dataset.left), Number(canvas.dataset.right)];
        const lanes = [...document.querySelectorAll('.labels .name')].filter((it) => it.textContent.startsWith('process'));
        const at = (part, y) => [...canvas.getContext('2d').getImageData(left + part * (right - left), y, 1, 1).data].join();
        return [0.2, 0.4, 0.6, 0.8].map((part) => lanes.map((lane) => at(part, lane.offsetTop + 7)));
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
    let sizes = browser.eval("[900, 500, 100].map(binOf)");
    assert_eq!(sizes, json!([24, 22, 16]));

    browser.errors.clear();
    audit::open(&mut browser, &page_of(dir.path(), &page));
    assert_eq!(browser.eval(colours), first);
    // Check that the script decodes the packed operations correctly.
    audit::press(&mut browser, ". .");
    assert_eq!(
        timeline::details(&mut browser),
        "write 1 client process 1 outcome took effect from 0.0010 s took 900 µs lines 3 and 4"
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
    audit::open(&mut browser, &page_of(dir.path(), &page));
    assert_eq!(audit::complaints(&mut browser, "overlaps"), [""; 0]);
    let height = browser.eval("document.querySelector('#whole canvas').height").as_u64().unwrap();
    assert!((1_500..10_000).contains(&height), "{height}");
    assert_eq!(browser.errors, [""; 0]);
}

#[test]
#[ignore = "second tier"]
fn the_page_fits_a_phone_and_follows_the_colour_scheme() {
    let Some(mut browser) = Browser::start(360, 740) else { return };
    let dir = tempfile::tempdir().unwrap();
    browser.open(&recorded_page(dir.path()));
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
            let event = json!({"process": at, "type": kind, "f": "write", "key": value.get(..100), "value": value, "time": at, "node": value.get(..30)});
            text += &format!("{event}\n");
        }
        lines.push(vec![at as u64 * 2 + 1, at as u64 * 2 + 2]);
    }
    text += &format!(
        "{}\n",
        json!({"process": "nemesis", "type": "info", "f": hostile[1], "value": hostile, "time": 9})
    );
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
    audit::open(&mut browser, &page_of(dir.path(), &page));
    audit::press(&mut browser, "f , , , , , ,");
    assert!(timeline::details(&mut browser).contains("</script>"));
    assert_eq!(browser.eval("window.hacked"), Json::Null);
    assert_eq!(
        browser.eval("document.images.length + document.querySelectorAll('[onmouseover]').length"),
        0
    );
    assert_eq!(browser.errors, [""; 0]);
}

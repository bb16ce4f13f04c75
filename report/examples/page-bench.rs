//! Measures the time to write, load and scroll the page of a large history.
//!
//! `cargo run --release -p whitewater-report --example page-bench [OPERATIONS]` generates a history
//! (by default of 1,000,000 operations), writes its page and opens it in Chromium. The time to read
//! the history is the baseline.

#[path = "../tests/support/mod.rs"]
mod support;

use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use results::RunVerdict;
use results::history::{HistoryReader, HistorySource};
use serde_json::json;
use support::Browser;

const CLIENTS: u64 = 16;
const KEYS: u64 = 500;

/// Records when the timeline is first drawn, and when all operations are decoded.
const NOTE_TIMES: &str = "
    window.times = {};
    const look = () => {
        const canvas = document.querySelector('#whole canvas');
        if (canvas?.dataset.drawn > 0) window.times.drawn ??= performance.now();
        if (canvas?.dataset.complete) window.times.complete = performance.now();
        else requestAnimationFrame(look);
    };
    look();
";

/// Random reads and writes by concurrent clients.
fn history(operations: u64) -> String {
    let mut text = String::new();
    // A linear congruential generator (Knuth's MMIX): the history is the same each time.
    let mut state = 1_u64;
    let mut next = |below: u64| {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % below
    };
    let mut open = vec![None; CLIENTS as usize];
    let mut time = 0;
    let mut begun = 0;
    while begun < operations {
        time += next(300_000);
        let process = next(CLIENTS) as usize;
        let (kind, (f, key, value)) = match open[process].take() {
            Some(operation) => ("ok", operation),
            None => {
                begun += 1;
                let operation = (["read", "write"][next(2) as usize], next(KEYS), begun);
                open[process] = Some(operation);
                ("invoke", operation)
            }
        };
        let value =
            if f == "read" && kind == "invoke" { "null".to_owned() } else { value.to_string() };
        writeln!(
            text,
            r#"{{"time":{time},"process":{process},"type":"{kind}","f":"{f}","key":"k{key}","value":{value}}}"#
        )
        .expect("a text can be written");
    }
    text
}

fn read(path: &Path) -> u64 {
    let source = HistorySource::path(path);
    let mut reader = HistoryReader::open_source(&source, &(Arc::new(|| false) as _)).unwrap();
    let mut events = 0;
    while let Some(piece) = reader.next_piece().unwrap() {
        events += piece.len() as u64;
        reader.give_back(piece);
    }
    events
}

fn main() {
    let operations = std::env::args().nth(1).map_or(1_000_000, |count| count.parse().unwrap());
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.jsonl");
    std::fs::write(&path, history(operations)).unwrap();

    let began = Instant::now();
    let events = read(&path);
    let reading = began.elapsed().as_secs_f64();
    println!("reading {events} events     {reading:7.2} s");

    let mut verdict = RunVerdict::new("history", Vec::new(), Vec::new());
    verdict.stats.insert("operations".to_owned(), operations.into());
    let began = Instant::now();
    let page =
        report::of_history(&HistorySource::path(&path), &verdict, &(Arc::new(|| false) as _))
            .unwrap();
    let file = dir.path().join("report.html");
    std::fs::write(&file, &page).unwrap();
    let writing = began.elapsed().as_secs_f64();
    println!(
        "writing the page        {writing:7.2} s, {:.1} times the reading, {:.1} MB",
        writing / reading,
        page.len() as f64 / 1e6
    );

    let Some(mut browser) = Browser::start(1400, 1000) else { return };
    browser.call("Page.addScriptToEvaluateOnNewDocument", json!({ "source": NOTE_TIMES }));
    browser.open(&file);
    browser.wait_for("window.times.complete");

    let paint = "performance.getEntriesByName('first-contentful-paint')[0].startTime";
    for (what, time) in [
        ("first paint", paint),
        ("the whole run is drawn", "window.times.drawn"),
        ("operations are decoded", "window.times.complete"),
    ] {
        println!("{what:23} {:7.0} ms", browser.eval(time).as_f64().unwrap());
    }

    // Scrolls back and forth at several zoom levels.
    for zoom in [0, 2, 6, 12] {
        let frames = browser.eval(&format!(
            "(async () => {{
                const canvas = document.querySelector('#whole canvas');
                const press = (key) => canvas.dispatchEvent(new KeyboardEvent('keydown', {{ key, bubbles: true }}));
                press('0');
                for (let at = 0; at < {zoom}; at += 1) press('+');
                const frame = () => new Promise(requestAnimationFrame);
                await frame();
                const began = performance.now();
                for (let at = 0; at < 60; at += 1) {{
                    press(at % 20 < 10 ? 'ArrowRight' : 'ArrowLeft');
                    await frame();
                }}
                return 60000 / (performance.now() - began);
            }})()"
        ));
        println!("moving, zoomed {:5} times {:5.0} frames/s", 1 << zoom, frames.as_f64().unwrap());
    }

    assert_eq!(browser.errors, [""; 0]);
}

//! The timeline: where it opens, what it says, and where a selection leads.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use results::history::HistorySource;
use results::{Check, CheckVerdict, RunVerdict};
use serde_json::{Value as Json, json};

use crate::audit::press;
use crate::support::Browser;
use crate::{audit, never, page_of, recorded, recorded_page};

const MS: u64 = 1_000_000;

/// The summary of the selection; empty if there is none.
pub fn details(browser: &mut Browser) -> String {
    texts(browser, ".details > p:not(.links)").concat()
}

fn texts(browser: &mut Browser, selector: &str) -> Vec<String> {
    let all = format!("[...document.querySelectorAll('{selector}')].map((it) => it.textContent)");
    serde_json::from_value(browser.eval(&all)).unwrap()
}

/// The interval in view, in whole microseconds.
fn view(browser: &mut Browser) -> [u64; 2] {
    let ends = "['from', 'to'].map((end) => Math.round(document.querySelector('#whole canvas').dataset[end]))";
    serde_json::from_value(browser.eval(ends)).unwrap()
}

/// The point of the screen at a time in seconds, in the lane with this name.
fn point(browser: &mut Browser, lane: &str, seconds: f64) -> [f64; 2] {
    let point = browser.eval(&format!(
        "(() => {{
            const canvas = document.querySelector('#whole canvas');
            const name = [...document.querySelectorAll('.labels .name')].find((it) => it.textContent === '{lane}');
            name.scrollIntoView({{ block: 'nearest' }});
            const [from, to, left, right] = ['from', 'to', 'left', 'right'].map((it) => Number(canvas.dataset[it]));
            const x = left + ({seconds} * 1e6 - from) / (to - from) * (right - left);
            return [canvas.getBoundingClientRect().left + x, name.getBoundingClientRect().top + 7];
        }})()"
    ));
    serde_json::from_value(point).unwrap()
}

/// Presses the mouse at a point, and releases it `distance` pixels to the right.
fn drag(browser: &mut Browser, [x, y]: [f64; 2], distance: f64) {
    let end = x + distance;
    for (kind, x, buttons) in
        [("mousePressed", x, 1), ("mouseMoved", end, 1), ("mouseReleased", end, 0)]
    {
        let event = json!({"type": kind, "x": x, "y": y, "button": "left", "buttons": buttons, "clickCount": 1});
        browser.call("Input.dispatchMouseEvent", event);
    }
    browser.eval("audit.nextFrame()");
}

fn click(browser: &mut Browser, lane: &str, seconds: f64) -> String {
    let point = point(browser, lane, seconds);
    drag(browser, point, 0.0);
    details(browser)
}

fn follow(browser: &mut Browser, link: &str) {
    browser.eval(&format!(
        "[...document.querySelectorAll('.details button')].find((it) => it.textContent === '{link}').click(); audit.nextFrame()"
    ));
}

fn open_recorded(dir: &Path) -> Option<Browser> {
    let mut browser = Browser::start(1280, 800)?;
    audit::open(&mut browser, &recorded_page(dir));
    Some(browser)
}

/// The page of a history whose finding cites the operations on these lines.
fn history_page(dir: &Path, history: &str, cited: &[[u64; 2]]) -> PathBuf {
    let path = dir.join("history");
    std::fs::write(&path, history).unwrap();
    let evidence = json!({"operations": vec!["an operation"; cited.len()], "lines": cited});
    let check = Check::new("linearizable", CheckVerdict::Violation, "why").with_evidence(evidence);
    let checks = if cited.is_empty() { Vec::new() } else { vec![check] };
    let verdict = RunVerdict::new("history", checks, Vec::new());
    page_of(dir, &report::of_history(&HistorySource::path(&path), &verdict, &never()).unwrap())
}

/// Writes by four clients in turn, which begin `period_ns` apart and take a tenth of that.
fn steady_history(count: u64, period_ns: u64, outcome: impl Fn(u64) -> &'static str) -> String {
    let mut text = String::new();
    for at in 0..count {
        for (kind, time) in
            [("invoke", at * period_ns), (outcome(at), at * period_ns + period_ns / 10)]
        {
            let process = at % 4;
            writeln!(
                text,
                r#"{{"time":{time},"process":{process},"type":"{kind}","f":"write","value":{at}}}"#
            )
            .unwrap();
        }
    }
    text
}

#[test]
#[ignore = "second tier"]
fn each_check_of_legibility_can_fail() {
    let dir = tempfile::tempdir().unwrap();
    let Some(mut browser) = open_recorded(dir.path()) else { return };
    assert_eq!(audit::complaints(&mut browser, "all"), [""; 0]);
    let assert_complains = |browser: &mut Browser, check, complaint| {
        let complaints = audit::complaints(browser, check);
        assert!(complaints.iter().any(|it| it.contains(complaint)), "{complaint}: {complaints:?}");
    };

    browser.eval("window.damage = document.head.appendChild(document.createElement('style')); 0");
    for (rule, check, complaint) in [
        (".labels .step { top: 20px !important; left: 99px !important }", "overlaps", "overlaps"),
        (".labels .cited { width: 30px !important; text-overflow: clip }", "clipped", "is clipped"),
        (".bars text { font-size: 20px }", "clipped", "is clipped"),
        ("h1 { width: 2000px !important; max-width: none }", "clipped", "wider than the screen"),
        ("header { height: 900px }", "outOfView", "below the first screen"),
        (".labels .fault { color: #fff; background: #e69f00 }", "faint", "contrast of 2.2"),
        ("footer { opacity: .3 }", "faint", "has a contrast of"),
        (".labels .tick { background: none }", "faint", "no opaque background"),
    ] {
        browser.eval(&format!("damage.textContent = '{rule}'"));
        assert_complains(&mut browser, check, complaint);
    }

    browser.eval("damage.remove()");
    press(&mut browser, "0 + + +");
    for complaint in ["flag is out of view", "steps are in view", "cited operations have a label"] {
        assert_complains(&mut browser, "outOfView", complaint);
    }
    let ticks = "document.querySelector('.tick').textContent = '0.776 s'; audit.ticks().join()";
    assert!(browser.eval(ticks).as_str().unwrap().contains("not round"));

    browser.eval("audit.openSections(); document.querySelector('.command').tabIndex = -1");
    browser.eval("[...document.querySelectorAll('.copy')].pop().tabIndex = -1");
    let complaints = audit::unreached_commands(&mut browser);
    assert_eq!(complaints.len(), 2, "{complaints:?}");
    assert!(complaints[0].contains("be reached") && complaints[1].contains("be copied"));
}

#[test]
#[ignore = "second tier"]
fn a_long_history_opens_on_its_finding_and_labels_each_cited_operation() {
    let Some(mut browser) = Browser::start(1280, 800) else { return };
    let dir = tempfile::tempdir().unwrap();
    // These are of one client, and all but the first share a pixel.
    let cited = [4, 60_000, 60_004, 60_008, 60_012].map(|at| [2 * at + 1, 2 * at + 2]);
    let page = history_page(dir.path(), &steady_history(70_000, MS, |_| "ok"), &cited);
    audit::assert_legible(&mut browser, "long", &page);

    press(&mut browser, "f");
    assert!(details(&mut browser).starts_with("write 60012 client process 0"));
}

#[test]
#[ignore = "second tier"]
fn the_rate_is_the_same_at_every_zoom_and_width() {
    let Some(mut browser) = Browser::start(1280, 800) else { return };
    let dir = tempfile::tempdir().unwrap();
    let page = history_page(dir.path(), &steady_history(3_000, 10 * MS, |_| "ok"), &[]);
    for (width, height) in audit::SCREENS {
        browser.resize(width, height);
        audit::open(&mut browser, &page);
        for _ in 0..5 {
            let captions = texts(&mut browser, ".labels .caption");
            assert!(
                captions.iter().any(|it| it.starts_with("mean 100, peak 100 op/s")),
                "{captions:?}"
            );
            assert_eq!(audit::complaints(&mut browser, "ticks"), [""; 0]);
            press(&mut browser, "+ + + +");
        }
    }
}

#[test]
#[ignore = "second tier"]
fn the_latency_lines_are_named_and_break_where_nothing_succeeded() {
    let Some(mut browser) = Browser::start(1280, 800) else { return };
    let dir = tempfile::tempdir().unwrap();
    let outcome = |at| if (400..600).contains(&at) { "fail" } else { "ok" };
    audit::open(
        &mut browser,
        &history_page(dir.path(), &steady_history(1_000, 10 * MS, outcome), &[]),
    );
    assert_eq!(texts(&mut browser, ".labels .caption")[..2], ["p50", "p99"]);

    // Only the lines are dark.
    let mut has_line = |seconds| {
        let [x, _] = point(&mut browser, "latency", seconds);
        browser.eval(&format!(
            "(() => {{
                const canvas = document.querySelector('#whole canvas');
                const [top, bottom] = ['latency', 'rate'].map((name) => [...document.querySelectorAll('.name')].find((it) => it.textContent === name).offsetTop);
                const column = canvas.getContext('2d').getImageData({x} - canvas.getBoundingClientRect().left, top, 1, bottom - top);
                return column.data.some((channel, at) => at % 4 === 2 && channel < 140);
            }})()"
        ))
    };
    assert_eq!([2.0, 5.0, 8.0].map(&mut has_line), [true, false, true].map(Json::from));
}

#[test]
#[ignore = "second tier"]
fn the_page_opens_on_the_finding_of_its_fragment() {
    let Some(mut browser) = Browser::start(1280, 800) else { return };
    let (dir, run) = (tempfile::tempdir().unwrap(), recorded());
    // The first finding precedes all operations, and the last one follows the run's end.
    let mut verdict = RunVerdict::read(&run.verdict()).unwrap();
    for (name, time) in [("unexpected-exit", 50 * MS), ("assertions", 9_000 * MS)] {
        let exit = json!([{"node": "n1", "time": time, "status": "exit code 2"}]);
        verdict.checks.retain(|it| it.name != name);
        verdict
            .checks
            .push(Check::new(name, CheckVerdict::Violation, "n1 exited").with_evidence(exit));
    }
    let page = page_of(
        dir.path(),
        &report::of_run(&run, &verdict, &[], &report::Commands::default(), &never()).unwrap(),
    );

    audit::open(&mut browser, &page);
    assert_eq!(texts(&mut browser, ".labels .flag"), ["finding at 0.050 s"]);
    let last = audit::complaints(&mut browser, "anchors").pop().unwrap();
    audit::open(&mut browser, Path::new(&format!("{}#{last}", page.display())));
    assert_eq!(texts(&mut browser, ".labels .flag"), ["finding at 9.000 s"]);
    browser.eval("location.hash = ''");
    browser
        .wait_for("document.querySelector('.labels .flag').textContent === 'finding at 0.050 s'");
}

#[test]
#[ignore = "second tier"]
fn a_selected_operation_leads_to_the_logs_and_messages_of_its_time() {
    let dir = tempfile::tempdir().unwrap();
    let Some(mut browser) = open_recorded(dir.path()) else { return };
    assert_eq!(texts(&mut browser, ".labels .cited"), ["write k1 109", "read k1 → null"]);
    press(&mut browser, "f");
    let summary = details(&mut browser);
    assert!(
        summary
            .starts_with("read k1 → null client c2 node n3 (first sent to n2) outcome took effect"),
        "{summary}"
    );
    let is_beside = "(() => {
        const [label, details] = ['.cited', '.details'].map((it) => [...document.querySelectorAll(`.plot ${it}`)].pop().getBoundingClientRect());
        return label.top >= 0 && details.top - label.bottom < 20 && details.bottom <= innerHeight;
    })()";
    assert_eq!(browser.eval(is_beside), true);

    follow(&mut browser, "Logs");
    let line = texts(&mut browser, "details[open] #merged [aria-current]").concat();
    assert!(line.contains("c2 invoke read k1"), "{line}");
    follow(&mut browser, "Messages");
    let time = |text: &str| text.split(" s").next().unwrap().to_owned();
    let message = texts(&mut browser, "details[open] #sequence [aria-current]").concat();
    assert_eq!(time(&message), time(&line));

    // The page has no messages after the finding, so only the command leads there.
    press(&mut browser, ". . . . . . . .");
    assert!(!texts(&mut browser, ".details button").contains(&"Messages".to_owned()));
    let command = texts(&mut browser, ".details .command").concat();
    assert!(command.starts_with("whitewater logs RUN --from "), "{command}");

    browser.call(
        "Browser.grantPermissions",
        json!({"permissions": ["clipboardReadWrite", "clipboardSanitizedWrite"]}),
    );
    follow(&mut browser, "Copy");
    browser.wait_for("document.querySelector('.details .copy').textContent === 'Copied'");
    assert_eq!(browser.eval("navigator.clipboard.readText()"), command);
    assert_eq!(browser.errors, [""; 0]);
}

#[test]
#[ignore = "second tier"]
fn keyboard_and_mouse_pan_zoom_and_select() {
    let dir = tempfile::tempdir().unwrap();
    let Some(mut browser) = open_recorded(dir.path()) else { return };
    let after = |browser: &mut Browser, keys| {
        press(browser, keys);
        view(browser)
    };
    let [from, to] = view(&mut browser);
    let whole = after(&mut browser, "0");
    assert!(whole[0] < from && to < whole[1], "the page opens at the finding");
    let zoomed = after(&mut browser, "+");
    assert!(whole[0] < zoomed[0] && zoomed[1] < whole[1]);
    assert!(after(&mut browser, "ArrowRight")[0] > zoomed[0]);
    assert!(after(&mut browser, "ArrowLeft")[0].abs_diff(zoomed[0]) <= 1);
    assert_eq!(texts(&mut browser, ".keys kbd").concat(), "←→+−,.Esc0f");

    let start = point(&mut browser, "faults", (zoomed[0] + zoomed[1]) as f64 / 2e6);
    drag(&mut browser, start, -100.0);
    assert!(view(&mut browser)[0] > zoomed[0] + 1, "the view follows the pointer");
    assert_eq!(details(&mut browser), "", "a drag is no click");

    press(&mut browser, "0");
    let fault = click(&mut browser, "faults", 1.3);
    assert!(fault.contains("fault partition-halves nodes n2, n3 from 1.2011 s"), "{fault}");
    assert!(click(&mut browser, "n3", 1.0).starts_with("n3 leads term 1"));
    let redirected = click(&mut browser, "c7", 1.173);
    assert!(
        redirected.contains("node n3 (first sent to n1) outcome did not take effect"),
        "{redirected}"
    );
    assert_eq!(click(&mut browser, "c7", 1.3), "", "nothing is there");
    assert_eq!(browser.errors, [""; 0]);
}

#[test]
#[ignore = "second tier"]
fn a_standalone_history_keeps_its_times_and_shows_its_nemesis() {
    let Some(mut browser) = Browser::start(1280, 800) else { return };
    let dir = tempfile::tempdir().unwrap();
    let history = include_str!("../../../docs/examples/stale-read.edn");
    audit::open(&mut browser, &history_page(dir.path(), history, &[[5, 6], [7, 8]]));
    press(&mut browser, "0");
    let read = click(&mut browser, "process 0", 1.605);
    assert!(read.contains("from 1.6000 s"), "{read}");
    let fault = click(&mut browser, "faults", 1.0);
    assert!(fault.starts_with("start-partition [isolated,"), "{fault}");
    assert!(fault.ends_with("from 0.5000 s took 1.51 s"), "{fault}");

    let epoch =
        history.replace(":time 1", ":time 1700000001").replace(":time 2", ":time 1700000002");
    let epoch = Vec::from_iter(epoch.lines().skip(4)).join("\n");
    audit::open(&mut browser, &history_page(dir.path(), &epoch, &[[1, 2], [3, 4]]));
    assert_eq!(texts(&mut browser, ".labels .flag"), ["finding at 0.610 s"]);
    assert!(texts(&mut browser, ".hint").concat().contains("minus 1700000001 s"));
    assert_eq!(browser.errors, [""; 0]);
}

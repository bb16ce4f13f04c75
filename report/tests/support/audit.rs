//! Checks that a page can be read: on a desktop and a phone, in light and dark mode, and by keyboard.
//! `audit.js` takes the measurements.

use std::path::Path;

use serde_json::{Value as Json, json};

use super::support::Browser;

pub const SCREENS: [(u32, u32); 2] = [(1280, 800), (390, 720)];
/// More than any page has places that take the focus.
const TABS_MAX: usize = 500;
/// Names a directory, which then gets a screenshot of each page at each width and colour scheme.
const SCREENSHOTS: &str = "WHITEWATER_SCREENSHOTS";

/// Opens a page, and waits until its timeline is complete.
pub fn open(browser: &mut Browser, page: &Path) {
    browser.open(page);
    browser.wait_for("document.querySelector('#whole canvas')?.dataset.complete");
    browser.eval(include_str!("audit.js"));
}

/// Gives the timeline the focus, presses keys that are separated by spaces, and waits for the next
/// frame.
pub fn press(browser: &mut Browser, keys: &str) {
    browser.eval("document.querySelector('#whole canvas').focus()");
    for key in keys.split(' ') {
        browser.call("Input.dispatchKeyEvent", json!({"type": "rawKeyDown", "key": key}));
    }
    browser.eval("audit.nextFrame()");
}

/// The complaints of a check of `audit.js`.
pub fn complaints(browser: &mut Browser, check: &str) -> Vec<String> {
    serde_json::from_value(browser.eval(&format!("audit.{check}()"))).unwrap()
}

/// Tabs through the whole page, and complains of the commands that were left out.
pub fn unreached_commands(browser: &mut Browser) -> Vec<String> {
    browser.eval("audit.startTabbing()");
    for _ in 0..TABS_MAX {
        let tab = json!({"type": "rawKeyDown", "key": "Tab", "windowsVirtualKeyCode": 9});
        browser.call("Input.dispatchKeyEvent", tab);
        if browser.eval("audit.hasCycled()") == true {
            break;
        }
    }
    complaints(browser, "unreached")
}

/// Panics unless the page is legible on each of its findings, and with an operation selected.
pub fn assert_legible(browser: &mut Browser, name: &str, page: &Path) {
    let mut all = Vec::new();
    for (width, height) in SCREENS {
        browser.resize(width, height);
        open(browser, page);
        let mut note = |state: &str, found: Vec<String>| {
            all.extend(found.iter().map(|it| format!("{name} at {width} px, {state}: {it}")));
        };

        for scheme in ["light", "dark"] {
            set_scheme(browser, scheme);
            note(scheme, complaints(browser, "all"));
            save_screenshot(browser, &format!("{name}-{width}-{scheme}.png"));
        }
        for anchor in complaints(browser, "anchors").iter().skip(1) {
            browser.eval(&format!("location.hash = {}; audit.nextFrame()", json!(anchor)));
            note(anchor, complaints(browser, "all"));
        }

        press(browser, "0 .");
        browser.eval("audit.openSections(); audit.nextFrame()");
        for check in ["overlaps", "clipped", "ticks"] {
            note("the whole run", complaints(browser, check));
        }
        // The width changes neither colours nor the order of the focus, and both take long to check,
        // so each is checked at one width.
        if (width, height) == SCREENS[0] {
            for scheme in ["dark", "light"] {
                set_scheme(browser, scheme);
                note(&format!("all sections, {scheme}"), complaints(browser, "faint"));
            }
        } else {
            note("all sections", unreached_commands(browser));
        }
        note("its script", std::mem::take(&mut browser.errors));
    }
    assert!(all.is_empty(), "{}", all.join("\n"));
}

fn set_scheme(browser: &mut Browser, scheme: &str) {
    let features = json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]});
    browser.call("Emulation.setEmulatedMedia", features);
    browser.eval("audit.nextFrame()");
}

/// Saves the page from its top to the end of its timeline.
fn save_screenshot(browser: &mut Browser, name: &str) {
    let clip: Json = browser.eval(
        "({x: 0, y: 0, scale: 1, width: innerWidth,
           height: scrollY + document.querySelector('#whole').getBoundingClientRect().bottom + 8})",
    );
    save(browser, name, json!({"clip": clip, "captureBeyondViewport": true}));
}

/// Saves what is on the screen.
pub fn save_view(browser: &mut Browser, name: &str) {
    save(browser, name, json!({}));
}

fn save(browser: &mut Browser, name: &str, area: Json) {
    use base64::Engine as _;

    let Some(directory) = std::env::var_os(SCREENSHOTS) else { return };
    let shot = browser.call("Page.captureScreenshot", area);
    let png = base64::engine::general_purpose::STANDARD.decode(shot["data"].as_str().unwrap());
    std::fs::write(Path::new(&directory).join(name), png.unwrap()).unwrap();
}

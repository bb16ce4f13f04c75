//! The frame of every served page: the links back, the viewer's styles, and its scripts.

use maud::{Html, html};

use super::{Content, Link, document_with_head};

const STYLE: &str = include_str!("../../assets/viewer.css");
const COPY_SCRIPT: &str = include_str!("../../assets/copy.js");
const LIVE_SCRIPT: &str = include_str!("../../assets/live.js");

/// What precedes the nonce in a page's content security policy.
const BEFORE_NONCE: &str = "script-src 'nonce-";

/// A whole page of the viewer. `trail` leads back, from the front page to the page's parent.
pub fn page(content: &Content, trail: &[Link]) -> String {
    // The nonce is a hash of the content, so text within the content cannot predict it.
    let nonce = blake3::hash(content.body.as_bytes()).to_hex();
    let policy = format!(
        "default-src 'none'; img-src data:; style-src 'unsafe-inline'; {BEFORE_NONCE}{nonce}'; \
         base-uri 'none'; form-action 'self'"
    );
    let head = html! {
        meta http-equiv="Content-Security-Policy" content=(policy);
        link rel="icon" href="data:,";
    };
    let body = html! {
        div .viewer { (Html::from_already_escaped(content.body.clone())) }
        script nonce=(nonce.as_str()) { (Html::from_already_escaped_const(COPY_SCRIPT)) }
    };
    let page = document_with_head(&format!("{} · whitewater", content.title), &head, &body);
    with_trail(&page, trail)
}

/// Adds the links back to a finished page.
pub fn with_trail(page: &str, trail: &[Link]) -> String {
    let added = html! {
        style { (Html::from_already_escaped_const(STYLE)) }
        @if !trail.is_empty() {
            nav .trail aria-label="Back" { @for link in trail { span { (link) } } }
        }
    };
    at_top(page, &added.into_string())
}

/// Makes a run's report reload itself every `interval_s` seconds, and keep the reader's place.
/// Without an interval the run has ended, and the page only restores that place.
pub fn with_refresh(report: &str, interval_s: Option<u32>) -> String {
    let added = html! {
        @if let Some(seconds) = interval_s {
            label .refresh {
                input #refresh type="checkbox" checked autocomplete="off" data-seconds=(seconds);
                " Refresh every " (seconds) " s"
            }
        }
        script nonce=[nonce_of(report)] { (Html::from_already_escaped_const(LIVE_SCRIPT)) }
    };
    at_top(report, &added.into_string())
}

/// The policy precedes all untrusted text, so its first nonce is the page's own.
fn nonce_of(page: &str) -> Option<&str> {
    let (_, rest) = page.split_once(BEFORE_NONCE)?;
    rest.split('\'').next()
}

fn at_top(page: &str, markup: &str) -> String {
    let body = page.find("<body").and_then(|start| Some(start + page[start..].find('>')? + 1));
    let (head, body) = page.split_at(body.unwrap_or(page.len()));
    [head, markup, body].concat()
}

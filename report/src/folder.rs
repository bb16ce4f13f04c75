//! The pages of `whitewater serve`, the viewer of a folder of runs and soaks.
//!
//! A page is made in two steps: [`runs`], [`soaks`] or [`markdown`] renders its [`Content`], and
//! [`frame`] adds the navigation and the scripts. The caller masks secrets between the two, so that
//! masking cannot damage a script.

pub mod frame;
pub mod markdown;
pub mod runs;
pub mod soaks;

use maud::{DOCTYPE, Html, ToHtml, html};

use crate::shown::Shown;

/// A link to a page of the viewer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// Its text.
    pub name: String,
    /// Its URL.
    pub address: String,
}

impl ToHtml for Link {
    fn append_html_to(&self, output: &mut maud::Output) {
        output.push(html! { a href=(self.address) { (Shown(&self.name)) } });
    }
}

/// A page without its frame.
#[derive(Clone, Debug)]
pub struct Content {
    /// The title, as plain text.
    pub title: String,
    /// The content, as HTML.
    pub body: String,
}

impl Content {
    fn new(title: &str, body: Html) -> Content {
        Content { title: title.to_owned(), body: body.into_string() }
    }

    /// A single message.
    pub fn message(text: &str) -> Content {
        Content::new("Notice", html! { p { (Shown(text)) } })
    }
}

/// A run's verdict or a soak's outcome, in its colour.
fn badge(result: &str) -> Html {
    let class = match result {
        "valid" | "passed" => "valid",
        "violation" | "failed" => "violation",
        _ => "unknown",
    };
    html! { span .verdict.(class) { (Shown(result)) } }
}

/// Names and their values. Empty values are omitted.
fn facts(facts: &[(&str, String)]) -> Html {
    html! {
        dl .facts {
            @for (name, value) in facts.iter().filter(|(_, value)| !value.is_empty()) {
                div { dt { (name) } dd { (Shown(value)) } }
            }
        }
    }
}

/// A self-contained page without scripts.
pub(crate) fn document(title: &str, content: &Html) -> String {
    document_with_head(title, &html! {}, content)
}

fn document_with_head(title: &str, head: &Html, content: &Html) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                (head)
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (Shown(title)) }
                style { (Html::from_already_escaped_const(crate::STYLE)) }
            }
            body { main { (content) } }
        }
    };
    page.into_string()
}

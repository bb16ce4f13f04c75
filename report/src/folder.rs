//! The page that lists the runs in a folder, with a search form.

use maud::{DOCTYPE, Markup, PreEscaped, html};
use serde_json::{Value as Json, json};

use crate::shown::{Shown, truncate};

/// A field of the search form.
#[derive(Clone, Debug)]
pub struct Field {
    /// Its query parameter.
    pub name: &'static str,
    /// Its label.
    pub label: &'static str,
    /// The options of a drop-down list; empty for a text field.
    pub choices: Vec<String>,
    /// The current value.
    pub value: String,
    /// Whether it takes a date and time.
    pub is_time: bool,
}

/// A run in the list.
#[derive(Clone, Debug)]
pub struct Run {
    /// The URL of its page, if its records were kept.
    pub address: Option<String>,
    /// Its columns, beginning with the verdict.
    pub cells: Vec<String>,
    /// Why it did not pass.
    pub reason: String,
}

/// A column heading.
#[derive(Clone, Debug)]
pub struct Heading {
    /// Its name.
    pub name: &'static str,
    /// The URL that sorts the list by this column. If the list is already sorted by this column,
    /// the URL reverses the order.
    pub address: String,
    /// The direction, if the list is sorted by this column.
    pub is_descending: Option<bool>,
}

/// The content of the page.
#[derive(Clone, Debug)]
pub struct List {
    /// The folder.
    pub folder: String,
    /// The fields of the search form.
    pub fields: Vec<Field>,
    /// The current sort order, which a search preserves.
    pub sort: Option<String>,
    /// The URL and name of each run in progress.
    pub in_progress: Vec<(String, String)>,
    /// The URL and name of each soak that has a code coverage page.
    pub coverage: Vec<(String, String)>,
    /// The headings of [`Run::cells`].
    pub columns: Vec<Heading>,
    /// The runs on this page.
    pub runs: Vec<Run>,
    /// The number of matching runs on all pages.
    pub count: usize,
    /// The URL of the previous page.
    pub before: Option<String>,
    /// The URL of the next page.
    pub behind: Option<String>,
}

/// The longest reason that is shown, in characters.
const REASON_CHARS: usize = 200;

/// Renders the list.
pub fn page(list: &List) -> String {
    page_after_soak(list, "", &serde_json::Value::Null)
}

/// Renders the list below the causes in the `summary.json` of a soak.
///
/// A row of its `table` may have `links`, each with a `name` and an `address` on this server.
pub fn page_after_soak(list: &List, soak: &str, summary: &serde_json::Value) -> String {
    let title = format!("{} · whitewater", list.folder);
    let content = html! {
        h1 { "Runs in " (Shown(&list.folder)) }
        @if !list.in_progress.is_empty() {
            p { "In progress: " @for (address, name) in &list.in_progress { a href=(address) { (Shown(name)) } " " } }
        }
        (causes(soak, summary))
        @if !list.coverage.is_empty() {
            p { "Code coverage of soaks: " @for (address, name) in &list.coverage { a href=(address) { (Shown(name)) } " " } }
        }
        form .search role="search" {
            @for field in &list.fields {
                label {
                    (field.label) " "
                    @if field.choices.is_empty() {
                        input name=(field.name) value=(field.value)
                            type=(if field.is_time { "datetime-local" } else { "text" });
                    } @else {
                        select name=(field.name) {
                            option value="" { "any" }
                            @for choice in &field.choices {
                                option selected[*choice == field.value] { (Shown(choice)) }
                            }
                        }
                    }
                }
            }
            @if let Some(sort) = &list.sort { input type="hidden" name="sort" value=(sort); }
            button { "Search" }
        }
        p .hint { (list.count) @if list.count == 1 { " run" } @else { " runs" } }
        table {
            thead { tr { @for column in &list.columns { (heading(column)) } th { "why" } } }
            tbody { @for run in &list.runs { (row(run)) } }
        }
        nav {
            @if let Some(before) = &list.before { a href=(before) rel="prev" { "previous page" } " " }
            @if let Some(behind) = &list.behind { a href=(behind) rel="next" { "next page" } }
        }
    };
    document(&title, &content)
}

fn causes(soak: &str, summary: &Json) -> Markup {
    let rows = match summary["table"].as_array() {
        Some(rows) => rows.clone(),
        None => items(&summary["causes"]).map(|it| older_row(it, &summary["runs"])).collect(),
    };
    let is_local = |link: &&Json| {
        text(&link["address"])
            .strip_prefix('/')
            .is_some_and(|it| it.starts_with(char::is_alphabetic))
    };
    html! {
        @if let Some(outcome) = summary["outcome"].as_str() {
            p {
                "The latest soak: " strong { (Shown(outcome)) }
                @if summary["state"] == "running" { " so far" }
                ". " (Shown(text(&summary["change"]["verdict"])))
            }
        }
        @if !rows.is_empty() {
            table #causes {
                caption { "Causes in the latest soak " (Shown(soak)) }
                tr { @for name in ["failure", "symptom", "runs", "since earlier soaks", "failure rate", "reports"] { th { (name) } } }
                @for row in &rows {
                    tr {
                        @for key in ["cause", "damage", "runs", "status"] { td { (Shown(text(&row[key]))) } }
                        td { @for line in items(&row["recent"]) { div { (Shown(text(line))) } } }
                        td {
                            @for link in items(&row["links"]).filter(is_local) {
                                div { a href=(text(&link["address"])) { (Shown(text(&link["name"]))) } }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// The row of a cause, for a summary without a `table`.
fn older_row(cause: &Json, runs: &Json) -> Json {
    let runs = match cause["rates"].as_object() {
        Some(builds) => {
            let rates =
                builds.iter().map(|(name, it)| format!("{} of {} with {name}", it[0], it[1]));
            Vec::from_iter(rates).join(", ")
        }
        None => format!("{} of {runs}", cause["count"]),
    };
    let mark = |key: &str, words| if cause[key] == true { words } else { "" };
    let damage = [&cause["damage"]].into_iter().chain(items(&cause["consequences"]));
    json!({
        "cause": text(&cause["signature"]).to_owned() + mark("is_known", " (known)"),
        "damage": Vec::from_iter(damage.map(text)).join("; then "),
        "runs": runs + mark("is_damped", ", suppressed"),
        "status": cause["status"].as_str().unwrap_or("no earlier soak"),
    })
}

fn text(value: &Json) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

/// Renders a page with the lines of a text file.
pub fn text_file(name: &str, text: &str) -> String {
    document(
        name,
        &html! { pre style="white-space: pre-wrap" { @for line in text.lines() { (Shown(line)) "\n" } } },
    )
}

/// Renders a page with a single message.
pub fn message(text: &str) -> String {
    document("whitewater", &html! { p { (Shown(text)) } p { a href="/" { "All runs" } } })
}

fn heading(column: &Heading) -> Markup {
    let (order, sign) = match column.is_descending {
        None => (None, ""),
        Some(false) => (Some("ascending"), " ▲"),
        Some(true) => (Some("descending"), " ▼"),
    };
    html! { th aria-sort=[order] { a href=(column.address) { (column.name) } (sign) } }
}

fn row(run: &Run) -> Markup {
    let verdict = run.cells.first().map_or("", String::as_str);
    html! {
        tr {
            td {
                @match &run.address {
                    Some(address) => a href=(address) .verdict.(class(verdict)) { (Shown(verdict)) },
                    None => span .verdict.(class(verdict)) { (Shown(verdict)) },
                }
            }
            @for cell in run.cells.iter().skip(1) { td { (Shown(cell)) } }
            td { (truncate(&run.reason, REASON_CHARS)) }
        }
    }
}

/// The CSS class of a verdict.
fn class(verdict: &str) -> &'static str {
    ["valid", "violation", "unknown", "harness-failure"]
        .into_iter()
        .find(|known| *known == verdict)
        .unwrap_or("unknown")
}

pub(crate) fn document(title: &str, content: &Markup) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (Shown(title)) }
                style { (PreEscaped(crate::STYLE)) }
            }
            body { main { (content) } }
        }
    };
    page.into_string()
}

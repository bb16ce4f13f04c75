//! The list of runs with its search form, and the page of a run that was not kept.

use maud::{Html, ToHtml, html};

use super::{Content, Link, badge, facts};
use crate::shown::{Shown, truncate};

/// The `id` of the list. Its links end in this fragment, so that the next page opens on the list.
pub const ID: &str = "runs";
/// The longest reason that the list shows, in characters.
const REASON_CHARS: usize = 200;
/// A longer value may be wrapped anywhere, so that it cannot widen its table.
const UNWRAPPED_CHARS: usize = 20;

/// A field of the search form.
#[derive(Clone, Debug)]
pub struct Field {
    /// Its query parameter.
    pub name: &'static str,
    /// Its label.
    pub label: &'static str,
    /// The current value.
    pub value: String,
    /// What it takes.
    pub input: Input,
}

/// The kind of a field.
#[derive(Clone, Debug)]
pub enum Input {
    /// Any text.
    Text,
    /// A date and time.
    Time,
    /// One of these values.
    Choice(Vec<String>),
    /// Any text, for which these values are offered.
    Suggested(Vec<String>),
}

/// A run in the list.
#[derive(Clone, Debug)]
pub struct Run {
    /// The URL of its report, or of its [`Unkept`] page.
    pub address: String,
    /// Whether its directory exists.
    pub is_kept: bool,
    /// Its verdict.
    pub verdict: String,
    /// Its other columns.
    pub cells: Vec<String>,
    /// The settings that its soak has varied.
    pub settings: Option<String>,
    /// The signatures of its findings.
    pub findings: Vec<String>,
    /// Why it is not valid.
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

/// One page of the runs that match a search.
#[derive(Clone, Debug)]
pub struct List {
    /// The URL of the list without a search.
    pub address: String,
    /// The fields of the search form.
    pub fields: Vec<Field>,
    /// The current sort order, which a search preserves.
    pub sort: Option<String>,
    /// The headings of the verdict and of [`Run::cells`].
    pub columns: Vec<Heading>,
    /// The runs on this page.
    pub runs: Vec<Run>,
    /// The number of matching runs on all pages.
    pub count: u64,
    /// The number of this page, and of all.
    pub pages: (u64, u64),
    /// The URL of the previous page.
    pub previous: Option<String>,
    /// The URL of the next page.
    pub next: Option<String>,
}

impl ToHtml for List {
    fn append_html_to(&self, output: &mut maud::Output) {
        output.push(html! {
            h2 #(ID) { "Runs" }
            // After Back, a browser would restore values that this list has not applied.
            form .search role="search" autocomplete="off" action=(self.address) {
                @for field in &self.fields { (field) }
                @if let Some(sort) = &self.sort { input type="hidden" name="sort" value=(sort); }
                button { "Search" }
                @if self.fields.iter().any(|it| !it.value.is_empty()) { a href=(self.address) { "Clear" } }
            }
            p .hint { (self.count) @if self.count == 1 { " run" } @else { " runs" } }
            @if !self.runs.is_empty() {
                table .runs {
                    thead { tr { @for column in &self.columns { (column) } th { "finding" } } }
                    tbody { @for run in &self.runs { (self.row(run)) } }
                }
            }
            nav .pages aria-label="Pages" {
                @if let Some(previous) = &self.previous { a href=(previous) rel="prev" { "previous page" } }
                @if let (page, all @ 2..) = self.pages { span { "page " (page) " of " (all) } }
                @if let Some(next) = &self.next { a href=(next) rel="next" { "next page" } }
            }
        });
    }
}

impl List {
    fn row(&self, run: &Run) -> Html {
        html! {
            tr {
                td .short {
                    a href=(run.address) { (badge(&run.verdict)) }
                    @if !run.is_kept { div .hint { "not kept" } }
                }
                @for (column, cell) in self.columns.iter().skip(1).zip(&run.cells) {
                    @let class = if cell.chars().count() > UNWRAPPED_CHARS { "long" } else { "short" };
                    td .(class) data-label=(column.name) { (Shown(cell)) }
                }
                td .long {
                    @if let Some(settings) = &run.settings { div { code { (Shown(settings)) } } }
                    @for finding in &run.findings { div { strong { (truncate(finding, REASON_CHARS)) } } }
                    (truncate(&run.reason, REASON_CHARS))
                }
            }
        }
    }
}

impl ToHtml for Field {
    fn append_html_to(&self, output: &mut maud::Output) {
        let Field { name, label, value, input } = self;
        output.push(html! {
            label .wide[matches!(input, Input::Suggested(_))] {
                (label) " "
                @match input {
                    Input::Text => { input name=(name) value=(Shown(value)); }
                    Input::Time => { input name=(name) value=(Shown(value)) type="datetime-local"; }
                    Input::Choice(choices) => {
                        select name=(name) {
                            option value="" { "any" }
                            // The form must show a search for a value that no run has.
                            @if !value.is_empty() && !choices.contains(value) { option selected { (Shown(value)) } }
                            @for choice in choices { option selected[choice == value] { (Shown(choice)) } }
                        }
                    }
                    Input::Suggested(choices) => {
                        input name=(name) value=(Shown(value)) list={ (name) "-values" } placeholder="any" autocomplete="off";
                        datalist id={ (name) "-values" } { @for choice in choices { option value=(Shown(choice)) {} } }
                    }
                }
            }
        });
    }
}

impl ToHtml for Heading {
    fn append_html_to(&self, output: &mut maud::Output) {
        let (order, sign) = match self.is_descending {
            None => (None, ""),
            Some(false) => (Some("ascending"), " ▲"),
            Some(true) => (Some("descending"), " ▼"),
        };
        output.push(
            html! { th .short aria-sort=[order] { a href=(self.address) { (self.name) } (sign) } },
        );
    }
}

/// Links to the runs that have no verdict yet.
pub(super) fn in_progress(runs: &[Link]) -> Html {
    html! {
        @if !runs.is_empty() {
            h2 { "In progress" }
            ul #in-progress { @for run in runs { li { (run) } } }
        }
    }
}

/// How a run can be repeated.
#[derive(Clone, Debug)]
pub enum Repetition {
    /// This command repeats it exactly.
    Exact(String),
    /// This command runs its scenario and seed again, in real time.
    RealTime(String),
    /// The search chose its scenario, and the soak did not record that.
    Unknown,
}

/// A soak's run whose directory was not kept.
#[derive(Clone, Debug)]
pub struct Unkept {
    /// Its seed.
    pub seed: String,
    /// Its verdict.
    pub verdict: String,
    /// For each finding, the runs that have it too.
    pub findings: Vec<Link>,
    /// Why it is not valid.
    pub reason: String,
    /// What the soak's log says about it.
    pub facts: Vec<(&'static str, String)>,
    /// How to get its records.
    pub repetition: Repetition,
}

impl Unkept {
    /// Renders its page.
    pub fn content(&self) -> Content {
        let title = format!("The run with seed {} was not kept", self.seed);
        let command = |line: &str| html! { pre .command tabindex="0" { (Shown(line)) } };
        let body = html! {
            h1 { (badge(&self.verdict)) " " (title) }
            @if !self.reason.is_empty() { p .reason { (Shown(&self.reason)) } }
            p {
                "To save space, a soak keeps the directories of only a few runs, such as the first "
                "with each failure. Of this run, only the line in the soak's log remains."
            }
            @match &self.repetition {
                Repetition::Exact(line) => { p { "Repeat it, to get its report:" } (command(line)) }
                Repetition::RealTime(line) => {
                    p { "Repeat its scenario and seed. It ran in real time, so the result may differ:" }
                    (command(line))
                }
                Repetition::Unknown => p {
                    "It cannot be repeated: the search derived its scenario from earlier runs, and "
                    "records that scenario only for runs that are not valid."
                },
            }
            @if !self.findings.is_empty() {
                p { "The runs with the same finding:" }
                ul { @for finding in &self.findings { li { (finding) } } }
            }
            (facts(&self.facts))
        };
        Content::new(&title, body)
    }
}

//! The commands that a page offers, and the path of the run in them.

use maud::{Html, html};

use crate::shown::Shown;

/// Precedes the run's path in a page. `relocate.js` and [`relocated`] replace that path.
const ATTRIBUTE: &str = " data-run=\"";
/// Precedes the verb of a command.
const PROGRAM: &str = ">whitewater ";

/// The commands of a run's page.
#[derive(Clone, Debug, Default)]
pub struct Commands {
    /// The run's path as a word of the shell. `None` if a reader does not have its directory.
    pub run: Option<String>,
    /// Whether the page is written into that directory, and so moves with it.
    pub is_in_run: bool,
    /// Whether the run is gone, and `run` is its scenario, beside which the page is written.
    pub is_scenario: bool,
    /// In the order in which they are shown.
    pub all: Vec<Command>,
}

/// A suggested command.
#[derive(Clone, Debug)]
pub struct Command {
    /// What it is for.
    pub purpose: &'static str,
    /// The command line.
    pub line: String,
    /// The signature of its finding, unless it is about the whole run.
    pub signature: Option<String>,
}

impl Commands {
    /// The command that prints the run's logs.
    pub(crate) fn logs(&self) -> Html {
        let line = match (&self.run, self.is_scenario) {
            (Some(scenario), true) => {
                format!("whitewater run {scenario} --out again; whitewater logs again/latest")
            }
            (run, _) => format!("whitewater logs {}", run.as_deref().unwrap_or("RUN")),
        };
        html! { (Shown(&line)) }
    }
}

/// A run's page with another path of the run in its commands. `run` is a word of the shell.
pub fn relocated(page: &str, run: &str) -> String {
    let body = page.split_once("<body").and_then(|(_, rest)| rest.split('>').next());
    let Some(former) = body.and_then(|it| it.split_once(ATTRIBUTE)?.1.split('"').next()) else {
        return page.to_owned();
    };

    let run = html! { (Shown(run)) }.into_string();
    let moved = |(at, part): (usize, &str)| match part.split_once(' ') {
        Some((verb, rest))
            if at > 0
                && let Some(rest) = rest.strip_prefix(former) =>
        {
            format!("{verb} {run}{rest}")
        }
        _ => part.to_owned(),
    };
    let page = Vec::from_iter(page.split(PROGRAM).enumerate().map(moved)).join(PROGRAM);
    page.replacen(&format!("{ATTRIBUTE}{former}"), &format!("{ATTRIBUTE}{run}"), 1)
}

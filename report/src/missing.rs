//! Missing and truncated files of a run, and their effect on the page.

use maud::{Html, html};
use results::checkpoints::{Lengths, name_within};
use results::{RunDir, RunVerdict, compressed};

use crate::shown::Shown;

/// The maximum number of files listed by name. Further files are only counted.
const NAMED_MAX: usize = 12;

/// A missing or damaged file.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Damage {
    /// Its path within the run directory.
    name: String,
    /// A description that begins with the file's name.
    problem: String,
}

/// All missing or damaged files of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Missing(Vec<Damage>);

impl Missing {
    /// Finds the missing and truncated files of a run. The sequence diagram also detects a
    /// truncated message log, because it reads that log anyway.
    pub fn of_run(run: &RunDir, is_running: bool) -> Missing {
        let mut missing = Missing::default();
        let lengths = Lengths::read(run);
        let shortened = match &lengths {
            Ok(Some(lengths)) => lengths.shortened(run),
            Ok(None) => Vec::new(),
            Err(error) => {
                missing.add("checkpoints.jsonl", &format!("checkpoints.jsonl: {error}"));
                Vec::new()
            }
        };
        for file in shortened {
            missing.add(&file.name, &file.to_string());
        }
        for path in [run.history(), run.faults(), run.messages()] {
            let name = name_within(run, &path);
            if !compressed::find(&path).exists() && missing.about(&name).is_none() {
                missing.add(&name, &format!("{name} is missing"));
            }
        }
        if !is_running && let Err(error) = RunVerdict::read(&run.verdict()) {
            let problem = match run.verdict().exists() {
                true => format!("verdict.json cannot be read: {error}"),
                false => "verdict.json is missing".to_owned(),
            };
            missing.add("verdict.json", &problem);
        }
        missing
    }

    /// Records a problem with a file.
    pub fn add(&mut self, name: &str, problem: &str) {
        self.0.push(Damage { name: name.to_owned(), problem: problem.to_owned() });
    }

    /// The problem of the first file whose path has this prefix.
    pub fn about(&self, name: &str) -> Option<&str> {
        self.0
            .iter()
            .find(|damage| damage.name.starts_with(name))
            .map(|damage| damage.problem.as_str())
    }

    /// The list for the top of the page.
    pub fn list(&self) -> Html {
        html! {
            @if !self.0.is_empty() {
                div .warning #missing {
                    p { "Records of this run are missing, so this page is not complete:" }
                    ul {
                        @for damage in self.0.iter().take(NAMED_MAX) {
                            li { (Shown(&damage.problem)) ": " (consequence(&damage.name)) }
                        }
                        @if self.0.len() > NAMED_MAX { li { (self.0.len() - NAMED_MAX) " more files" } }
                    }
                }
            }
        }
    }

    /// A warning for a section that depends on these files.
    pub fn note(&self, names: &[&str]) -> Html {
        html! {
            @for problem in names.iter().filter_map(|name| self.about(name)) {
                p .warning { "This part is not complete: " (Shown(problem)) "." }
            }
        }
    }
}

/// The effect of a missing file on the page.
fn consequence(name: &str) -> &'static str {
    match name {
        "history.jsonl" => "client operations are not shown",
        "faults.jsonl" => "the injected faults are unknown",
        "messages.jsonl.zst" => "messages are not shown",
        "status.jsonl" => "node status samples are not shown",
        "verdict.json" => "the run was judged again from its other files",
        "checkpoints.jsonl" => "truncation of other files cannot be detected",
        name if name.starts_with("nodes/") => "this node's events are not shown",
        _ => "its content is not shown",
    }
}

//! Describes whether a change introduced a failure (`--base`), and the evidence for that, for
//! terminals, Markdown and JUnit.

use std::fmt::Write as _;
use std::path::Path;

use cluster::host::shell::quoted;
use cluster::words::markdown::{block, code, escaped};
use cluster::words::shown;
use judge::triage::attribution::{Rates, Standing};

use super::attribute::Conclusion;
use crate::issue;

pub struct Report<'a> {
    pub conclusion: &'a Conclusion,
    /// It may rest on more evidence than the conclusion has.
    pub standing: Standing,
    /// `--base`.
    pub base: &'a str,
    /// The directory to which the conclusion's path is relative.
    pub folder: &'a Path,
}

/// One line of a report.
pub struct Fact {
    pub label: &'static str,
    pub text: String,
    /// Whether the text must be shown verbatim.
    pub is_code: bool,
}

impl Report<'_> {
    pub fn title(&self) -> String {
        self.conclusion.symptom.signature.masked().to_string()
    }

    pub fn facts(&self) -> Vec<Fact> {
        let Conclusion { reason, doubt, size, first_difference, scenario, .. } = self.conclusion;
        let prose = |label, text| Fact { label, text, is_code: false };
        let verbatim = |label, text| Fact { label, text, is_code: true };
        let mut facts = vec![prose("finding", reason.clone()), prose("size", size.clone())];

        let Rates { candidate, base } = self.conclusion.rates;
        if candidate.runs > 0 {
            let text = format!(
                "the new build fails in {} of {} runs, and the base in {} of {}, under fresh seeds",
                candidate.failed, candidate.runs, base.failed, base.runs
            );
            facts.push(prose("rates", text));
        }
        facts.push(prose("reruns", doubt.clone().unwrap_or_default()));

        match first_difference {
            Some(first) => facts.extend([
                prose(
                    "histories",
                    format!("the builds first differ at operation {}", first.operation),
                ),
                verbatim("new build", first.candidate.clone()),
                verbatim("base", first.base.clone()),
            ]),
            None if self.is_introduced() => {
                facts.push(prose("histories", "no operation differs".to_owned()))
            }
            None => {}
        }

        if let Some(path) = scenario.as_ref().map(|it| self.folder.join(it)) {
            let file = quoted(&shown(&path)).into_owned();
            if self.is_introduced() {
                facts.push(verbatim("issue", shown(issue::beside(&path))));
                facts.push(verbatim("repeat", format!("whitewater run {file}")));
            } else if self.standing != Standing::InBase {
                let flags =
                    format!("--base {} --check {}", quoted(self.base), quoted(&self.title()));
                facts.push(verbatim(
                    "settle",
                    format!("whitewater shrink {file} {flags} --budget 30m"),
                ));
            }
        }

        facts.retain(|it| !it.text.is_empty());
        facts
    }

    fn is_introduced(&self) -> bool {
        self.standing == Standing::Introduced
    }

    /// The timeline of a lead, or of an introduced failure.
    pub fn steps(&self) -> &[String] {
        if self.standing >= Standing::Lead { &self.conclusion.steps } else { &[] }
    }

    pub fn text(&self) -> String {
        let facts = self.facts().into_iter().map(|it| format!("{}: {}\n", it.label, it.text));
        facts.chain(self.steps().iter().map(|it| format!("{it}\n"))).collect()
    }

    pub fn markdown(&self) -> String {
        let mut out = format!("\n## {} ({})\n\n", escaped(&self.title()), self.standing);
        for Fact { label, text, is_code } in self.facts() {
            let _ =
                writeln!(out, "- {label}: {}", if is_code { code(&text) } else { escaped(&text) });
        }
        if !self.steps().is_empty() {
            let _ = write!(out, "\n{}", block("text", self.steps()));
        }
        out
    }
}

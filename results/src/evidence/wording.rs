//! A finding in the parts that reports show.
//!
//! The `reason` of a check says everything in one text, and known failures quote it. Reports take
//! these parts instead, so rewording a reason cannot damage them.

use serde::{Deserialize, Serialize};

/// What a finding says, without its proof and its advice.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Wording {
    /// What went wrong, in one short sentence.
    pub summary: String,
    /// What else a reader must know.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub detail: String,
    /// Where the broken rule is published.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub citation: Option<String>,
    /// Lines of a log that show where it happened, such as the innermost frames of a stack.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub quotation: Vec<String>,
}

impl Wording {
    /// A wording that has only its short sentence.
    pub fn new(summary: impl Into<String>) -> Wording {
        Wording { summary: summary.into(), ..Wording::default() }
    }

    /// Adds a clause to the detail.
    pub fn add(&mut self, clause: &str) {
        if !self.detail.is_empty() {
            self.detail += "; ";
        }
        self.detail += clause;
    }

    /// The summary and the detail as one paragraph.
    pub fn paragraph(&self) -> String {
        match self.detail.is_empty() {
            true => self.summary.clone(),
            false => format!("{} {}", sentence(&self.summary), self.detail),
        }
    }
}

/// A text with a full stop, unless it has one.
pub fn sentence(text: &str) -> String {
    match text.is_empty() || text.ends_with(['.', '!', '?', '…']) {
        true => text.to_owned(),
        false => format!("{text}."),
    }
}

//! Reads a `--known` file, and suggests entries for it.
//!
//! The file lists the failures that the user accepts, so that a product's open bugs do not fail
//! every soak. A suggested entry has an expiry date, after which its failure counts again.

use std::path::Path;
use std::time::Duration;

use cluster::host::machine;
use cluster::nemesis::needs::DELAY;
use cluster::nemesis::needs::Steps;
use cluster::system::KnownBug;
use judge::signature::Signature;
use judge::triage::known::{BLANK_REASON, Day, Known};

/// The time until a suggested entry expires.
const ACCEPTED_FOR: Duration = Duration::from_hours(14 * 24);

/// The entries of a file, or none without one.
///
/// # Errors
/// The file is unreadable or invalid.
pub fn read(path: Option<&Path>) -> Result<Known, String> {
    let Some(path) = path else { return Ok(Known::default()) };
    let text = std::fs::read_to_string(path)
        .map_err(|error| format!("{}: {error}", results::shown(path)))?;
    let known = Known::parse(&text, path)?;
    Ok(Known { path: path.canonicalize().ok(), text, ..known })
}

pub fn today() -> Day {
    Day::of(machine::unix_ns() / 1_000_000)
}

/// The last day of an entry that is written at this time.
pub fn expiry(now_unix_ms: u64) -> Day {
    Day::of(now_unix_ms + ACCEPTED_FOR.as_millis() as u64)
}

/// A suggested `[[failure]]`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Suggestion {
    /// `None` for runs of a version that recorded no signatures.
    pub signature: Option<Signature>,
    pub may_violate: Vec<String>,
    pub contains: String,
    pub needs: Steps,
    /// Whether an existing entry with its signature has all its needs.
    pub is_broader: bool,
    pub reason: Option<String>,
}

impl Suggestion {
    pub fn by_symptom(signature: &Signature) -> Suggestion {
        Suggestion { signature: Some(signature.omitting_secrets()), ..Suggestion::default() }
    }

    /// The entry as TOML, if it is written at this time.
    pub fn text(&self, now_unix_ms: u64) -> String {
        let mut lines = vec!["[[failure]]".to_owned()];
        if self.signature.as_ref().is_some_and(Signature::is_vague) {
            lines
                .push("# The node logged no cause, so this may accept other exits too.".to_owned());
        }
        if self.is_broader {
            lines.push("# This accepts more than your entry with the same signature.".to_owned());
        }
        lines.extend(self.signature.iter().map(|it| format!("signature = {}", toml(it))));
        if !self.contains.is_empty() {
            lines.push(format!("contains = {}", toml(&self.contains)));
        }

        if self.needs.faults.iter().any(|it| it == DELAY) {
            lines.push(format!(
                "# {DELAY:?} stands for any pause, partition or other fault that holds messages up."
            ));
        }
        let lists = [
            ("may_violate", &self.may_violate),
            ("needs.faults", &self.needs.faults),
            ("needs.operations", &self.needs.operations),
        ];
        for (key, list) in lists.into_iter().filter(|(_, list)| !list.is_empty()) {
            lines.push(format!("{key} = [{}]", Vec::from_iter(list.iter().map(toml)).join(", ")));
        }

        let reason = toml(&self.reason.as_deref().unwrap_or(BLANK_REASON));
        let until = expiry(now_unix_ms);
        format!("{}\nreason = {reason}\nuntil = {until}\n", lines.join("\n"))
    }
}

impl From<&KnownBug> for Suggestion {
    fn from(bug: &KnownBug) -> Suggestion {
        let KnownBug { signature, may_violate, contains, needs, .. } = bug.clone();
        let (signature, reason) = (Some(signature.into()), Some(bug.name()));
        Suggestion { signature, may_violate, contains, needs, reason, ..Suggestion::default() }
    }
}

/// A string as one line of TOML. Backticks are escaped, because they could close a code block.
fn toml(value: &impl serde::Serialize) -> String {
    let json = serde_json::to_string(value).expect("names are text");
    let escaped = |char: char| match results::is_control(char) || char == '`' {
        true => format!("\\u{:04x}", u32::from(char)),
        false => char.to_string(),
    };
    json.chars().map(escaped).collect()
}

#[cfg(test)]
mod tests {
    use judge::testing::{finding, known};

    use super::*;

    #[test]
    fn a_suggested_entry_accepts_its_finding_whatever_the_names() {
        let found = finding("crash: \"a\" ``` \\", "kill-one, put\n\"\u{1b}`");
        let entry = Suggestion {
            needs: found.steps.as_needs(),
            ..Suggestion::by_symptom(&found.signature)
        };

        assert!(!entry.text(0).contains(['`', '\u{1b}']));
        assert!(known(&entry.text(0)).unwrap().identify(&found, "").is_known());
    }
}

//! `[[known_bug]]`: the open bugs that a system file lists, each with the signature of its
//! failures.
//!
//! A verdict names the bug that its failure matches. A soak (a long series of runs) counts and
//! accepts such failures, so that new ones stand out. It does not accept a `candidate`.

use serde::{Deserialize, Serialize};

use crate::manifest::OpenBug;
use crate::system::System;
use crate::system::install::versions::release;

/// An open bug of the system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct KnownBug {
    /// The signature of the bug's failures.
    pub signature: String,
    /// Other checks that the bug may violate in the same run.
    #[serde(default, alias = "checks", skip_serializing_if = "Vec::is_empty")]
    pub may_violate: Vec<String>,
    /// Text that the finding's reason must contain.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub contains: String,
    /// The faults and operations that must precede the finding.
    #[serde(default, skip_serializing_if = "Steps::is_empty")]
    pub needs: Steps,
    /// The affected releases; empty if all are affected.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub versions: Vec<Releases>,
    /// Where the bug is described.
    pub link: String,
    /// A one-line description of the bug.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub title: String,
    /// Other bugs can have this signature too, so a soak names this one and does not accept it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub candidate: bool,
}

/// Why a `contains` is refused, if it is. Findings name their nodes with certain phrases, so a word
/// from those would match failures that have nothing else in common.
pub fn vague_quotation(contains: &str) -> Option<String> {
    const NODE_PHRASES: [&str; 3] = ["(after restart", "(before any restart)", "both"];

    let word = contains.trim();
    let is_word = !word.is_empty() && !word.contains(' ');
    let phrase = NODE_PHRASES.iter().find(|it| is_word && it.contains(word))?;
    Some(format!(
        "has `contains = {contains:?}`, which would match every finding that names a node with \
         {:?}: quote more of the finding",
        phrase.trim_matches(['(', ')'])
    ))
}

/// The kinds of step that a bug needs, or that preceded a finding, in the order of their first
/// occurrence.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields, expecting = "a table with `faults` and `operations`")]
pub struct Steps {
    /// Faults, groups of faults and actions, or `any restart` or `any delay`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<String>,
    /// Operations other than reads.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub operations: Vec<String>,
}

impl Steps {
    pub fn is_empty(&self) -> bool {
        self.faults.is_empty() && self.operations.is_empty()
    }
}

impl KnownBug {
    /// Its title and link.
    pub fn name(&self) -> String {
        match self.title.is_empty() {
            true => self.link.clone(),
            false => format!("{} ({})", self.title, self.link),
        }
    }
}

impl From<&KnownBug> for OpenBug {
    fn from(bug: &KnownBug) -> OpenBug {
        let (signature, contains) = (bug.signature.clone(), bug.contains.clone());
        // A verdict names bugs by their symptom alone.
        let is_candidate = bug.candidate || !bug.needs.is_empty();
        OpenBug { signature, contains, is_candidate, name: bug.name() }
    }
}

/// One release, or an inclusive range such as `3.6.0..=3.6.17`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(try_from = "String")]
pub struct Releases(String);

impl Releases {
    fn ends(&self) -> [&str; 2] {
        self.0.split_once("..=").map_or([&self.0; 2], |(first, last)| [first, last])
    }

    fn contains(&self, version: &str) -> bool {
        let [first, last] = self.ends().map(release);
        (first..=last).contains(&release(version))
    }
}

impl TryFrom<String> for Releases {
    type Error = String;

    fn try_from(text: String) -> Result<Releases, String> {
        let releases = Releases(text);
        let is_release = |end: &&str| end.split('.').all(|part| part.parse::<u64>().is_ok());
        let ends = releases.ends();
        match ends.iter().all(is_release) && release(ends[0]) <= release(ends[1]) {
            true => Ok(releases),
            false => Err("expected a release or a range, such as \"3.6.0..=3.6.17\"".to_owned()),
        }
    }
}

impl System {
    /// The known bugs that affect this version of the system.
    pub fn known_bugs(&self) -> impl Iterator<Item = &KnownBug> {
        self.known_bug.iter().filter(|bug| {
            let has = |version: &str| bug.versions.iter().any(|it| it.contains(version));
            bug.versions.is_empty() || self.version.as_deref().is_some_and(has)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_includes_both_ends_and_no_later_release_or_branch() {
        let range = Releases::try_from("3.6.0..=3.6.17".to_owned()).unwrap();
        assert!(["3.6.0", "3.6.9", "v3.6.17"].iter().all(|it| range.contains(it)));
        assert!(!["3.5.30", "3.6.18", "3.7.0", "main"].iter().any(|it| range.contains(it)));
        for wrong in ["", "3.6..3.7", "3.7..=3.6", "3.x"] {
            assert!(Releases::try_from(wrong.to_owned()).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_word_of_the_phrases_that_name_a_node_is_too_vague() {
        for vague in ["restart", " start ", "any", "both"] {
            assert!(vague_quotation(vague).is_some(), "{vague}");
        }
        for specific in ["", "restarted", "after restart", "cannot restart", "panic"] {
            assert_eq!(vague_quotation(specific), None);
        }

        let bug = "[[known_bug]]\nsignature = 'crash'\nlink = 'l'\ncontains = 'restart'";
        let error = crate::testing::system(bug).unwrap_err().to_string();
        assert!(error.contains("quote more"), "{error}");
    }

    #[test]
    fn may_violate_is_read_under_both_names() {
        for key in ["may_violate", "checks"] {
            let text = format!("signature = 's'\nlink = 'l'\n{key} = ['replicas']");
            let bug: KnownBug = toml::from_str(&text).unwrap();
            assert_eq!(serde_json::to_value(bug).unwrap()["may_violate"][0], "replicas");
        }
    }
}

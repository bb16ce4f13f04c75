//! The findings of a violated check, as `verdict.json` stores them.
//!
//! The evidence of such a check is that of its first finding, with the further ones in `others`. If
//! it is an array, each record is a finding. Either way, each has a [`FindingRecord`] in the field
//! `finding`, and the first also has [`Examined`] in the field `examined`.

use std::collections::BTreeSet;

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::wording::Wording;
use crate::Check;

const FINDING: &str = "finding";
const EXAMINED: &str = "examined";
const OTHERS: &str = "others";
const REASON: &str = "reason";

/// What a finding is, and what it concerns.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FindingRecord {
    /// Identifies the failure across runs.
    pub signature: String,
    /// Its other signatures, such as the one that a run without the tracer gives it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<String>,
    /// Its keys or objects, each as JSON text.
    pub keys: BTreeSet<String>,
    /// The nodes that it names, or that served its operations.
    pub nodes: BTreeSet<NodeId>,
    /// The history lines at which its operations were invoked.
    pub operations: Vec<u64>,
    /// The history line of its first symptom, if that precedes the end of the evidence.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub onset_line: Option<u64>,
    /// The time of its first symptom, in nanoseconds of the run.
    pub onset_ns: Option<u64>,
    /// When its evidence was complete.
    pub time_ns: Option<u64>,
    /// The later findings with its signature that are not listed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repeats: Option<Repeats>,
    /// Its parts for reports, if they are not just the headline and the rest of the reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wording: Option<Wording>,
}

/// Findings that a limit has left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Repeats {
    /// Their number, or 0 if they were not counted.
    pub count: u64,
    /// The kinds of operation that every one of them cites.
    pub operations: BTreeSet<String>,
}

/// How far a violated check examined its records, from the most to the least complete.
///
/// It has no default, so that no check can call a partial list complete by omission.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(tag = "extent", rename_all = "kebab-case")]
pub enum Examined {
    /// Every finding is listed, or counted as a repeat.
    Whole,
    /// Each key up to its own findings, and the other keys to their end.
    EachKey {
        /// The number of later operations on the failed keys that were not examined.
        unexamined: u64,
    },
    /// Everything, but of each signature only the first findings are listed.
    EachKind,
    /// Up to a divergence, which leaves the rest undefined.
    UpTo {
        /// The number of operations in the rest; 0 if it does not consist of operations.
        unexamined: u64,
        /// The rest as a noun phrase, such as `the revisions after 41`.
        rest: String,
    },
    /// A limit, a budget or a doubt intervened, so findings of any signature may be missing.
    Partial {
        /// The rest as a noun phrase, such as `3 undecided keys`.
        rest: String,
    },
}

impl Examined {
    /// What a violated check says; `None` if it has no such record.
    pub fn of(check: &Check) -> Option<Examined> {
        Examined::deserialize(first(&check.evidence).get(EXAMINED)?).ok()
    }

    /// The number of operations that were not examined, as far as it is known.
    pub fn unexamined(&self) -> u64 {
        match self {
            Examined::EachKey { unexamined } | Examined::UpTo { unexamined, .. } => *unexamined,
            Examined::Whole | Examined::EachKind | Examined::Partial { .. } => 0,
        }
    }

    /// What was not examined, as a noun phrase; `None` if everything was.
    pub fn rest(&self) -> Option<String> {
        let operations = match self.unexamined() {
            1 => "1 operation".to_owned(),
            count => format!("{count} operations"),
        };
        match self {
            Examined::Whole | Examined::EachKind | Examined::EachKey { unexamined: 0 } => None,
            Examined::EachKey { .. } => Some(format!("the rest of each failed key ({operations})")),
            Examined::UpTo { unexamined: 0, rest } | Examined::Partial { rest } => {
                Some(rest.clone())
            }
            Examined::UpTo { rest, .. } => Some(format!("{rest} ({operations})")),
        }
    }

    /// How far a check examined two parts of a run together.
    #[must_use]
    pub fn and(self, other: Examined) -> Examined {
        let unexamined = self.unexamined().saturating_add(other.unexamined());
        match self.max(other) {
            Examined::EachKey { .. } => Examined::EachKey { unexamined },
            Examined::UpTo { rest, .. } => Examined::UpTo { unexamined, rest },
            Examined::EachKind if unexamined > 0 => {
                Examined::UpTo { unexamined, rest: "the rest of each failed key".to_owned() }
            }
            least => least,
        }
    }
}

impl FindingRecord {
    /// The first finding of a violated check; `None` if it has no such record.
    pub fn of(check: &Check) -> Option<FindingRecord> {
        FindingRecord::deserialize(first(&check.evidence).get(FINDING)?).ok()
    }

    /// Stores it in a check that describes this finding alone.
    pub fn store(&self, check: &mut Check) {
        set(&mut check.evidence, FINDING, json!(self));
    }
}

impl Wording {
    /// The wording of a violated check's first finding. A reason that needs no shortening stands for
    /// itself.
    pub fn of(check: &Check) -> Wording {
        let own = FindingRecord::of(check).and_then(|it| it.wording);
        own.unwrap_or_else(|| match check.headline() {
            Some(headline) => Wording { detail: check.detail(), ..Wording::new(headline) },
            None => Wording::new(&check.reason),
        })
    }
}

impl Check {
    /// For each finding, a check that describes it alone. A check without records stays whole.
    pub fn findings(&self) -> Vec<Check> {
        if Examined::of(self).is_none() {
            return vec![self.clone()];
        }

        let mut own = self.clone();
        take(&mut own.evidence, EXAMINED);
        let others = match &mut own.evidence {
            Json::Array(records) => records.drain(1..).map(|it| Json::Array(vec![it])).collect(),
            fields if fields[OTHERS][0].is_null() => Vec::new(),
            fields => take(fields, OTHERS).as_array_mut().map_or_default(std::mem::take),
        };

        let others = others.into_iter().map(|mut evidence| {
            let reason = take(&mut evidence, REASON).as_str().unwrap_or_default().to_owned();
            let outside_model = self.outside_model;
            Check { evidence, outside_model, ..Check::new(&self.name, self.verdict, reason) }
        });
        [own].into_iter().chain(others).collect()
    }

    /// The inverse of [`Check::findings`]: adds the further findings to the check of the first.
    #[must_use]
    pub fn with_findings(mut self, further: Vec<Check>, examined: &Examined) -> Check {
        let mut others = Vec::new();
        for Check { reason, mut evidence, .. } in further {
            set(&mut evidence, REASON, reason.into());
            others.push(first_mut(&mut evidence).take());
        }

        match &mut self.evidence {
            Json::Array(records) => records.extend(others),
            fields if !others.is_empty() => set(fields, OTHERS, others.into()),
            _ => {}
        }
        set(&mut self.evidence, EXAMINED, json!(examined));
        self
    }
}

/// The evidence of the first finding.
fn first(evidence: &Json) -> &Json {
    evidence.get(0).unwrap_or(evidence)
}

fn first_mut(evidence: &mut Json) -> &mut Json {
    if evidence.get(0).is_some() { &mut evidence[0] } else { evidence }
}

fn set(evidence: &mut Json, name: &str, value: Json) {
    let fields = first_mut(evidence);
    if fields.is_object() || fields.is_null() {
        fields[name] = value;
    }
}

fn take(evidence: &mut Json, name: &str) -> Json {
    first_mut(evidence).as_object_mut().and_then(|it| it.remove(name)).unwrap_or_default()
}

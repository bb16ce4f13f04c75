//! Assertions of nodes, observers and the client program: `assert` trace events, and the
//! Antithesis SDK's local output.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::{RunDir, compressed};

/// The name that stands for the client program in records that expect a node id.
pub const CLIENT_PROGRAM: &str = "client program";
/// The Go SDK fails this assertion itself in a build without cgo (`internal/emit.go`). Its local
/// output still works, and the program is not at fault.
const WITHOUT_CGO: &str = "Go application under test compiled with CGO enabled";

/// The directory of the [`sdk_files`], within a node's directory.
pub const SDK_DIR: &str = "antithesis";
/// The maximum number of failed assertions kept as evidence.
const FAILURES_MAX: usize = 20;
/// Longer names are truncated.
const NAME_BYTES_MAX: usize = 1_000;

/// An incarnation's `$ANTITHESIS_SDK_LOCAL_OUTPUT` and `$ANTITHESIS_OUTPUT_DIR/sdk.jsonl`. These
/// are separate files because an SDK may truncate its file, or write without `O_APPEND`.
pub fn sdk_files(node_dir: &Path, incarnation: u32) -> [PathBuf; 2] {
    ["local", "sdk"].map(|name| node_dir.join(format!("{SDK_DIR}/{incarnation}/{name}.jsonl")))
}

/// The file to which the SDKs' native library appends the records of all processes of an
/// incarnation.
pub fn library_file(node_dir: &Path, incarnation: u32) -> PathBuf {
    node_dir.join(format!("{SDK_DIR}/{incarnation}/library.jsonl"))
}

/// An incarnation's [`sdk_files`], and then its [`library_file`].
pub fn output_files(node_dir: &Path, incarnation: u32) -> impl Iterator<Item = PathBuf> + use<> {
    sdk_files(node_dir, incarnation).into_iter().chain([library_file(node_dir, incarnation)])
}

/// The client program's [`sdk_files`] and [`library_file`]s that are not empty. They are in the run directory, where
/// each invocation of a test command counts as an incarnation.
pub fn client_sdk_files(run: &RunDir) -> Vec<PathBuf> {
    let is_used = |path: &PathBuf| compressed::find(path).metadata().is_ok_and(|it| it.len() > 0);
    let entries = std::fs::read_dir(run.path().join(SDK_DIR)).into_iter().flatten().flatten();
    let mut numbers: Vec<u32> =
        entries.filter_map(|it| it.file_name().to_str()?.parse().ok()).collect();
    numbers.sort_unstable();
    let files = |it| output_files(run.path(), it);
    numbers.into_iter().flat_map(files).filter(is_used).collect()
}

/// The condition that an assertion imposes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    /// It holds at every evaluation.
    Always,
    /// It holds at least once.
    Sometimes,
    /// It is never evaluated.
    Unreachable,
}

/// An evaluation of an assertion, or a declaration that the assertion exists.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Assertion {
    /// Its kind.
    pub kind: Kind,
    /// Its message, which identifies it.
    pub message: String,
    /// Whether the condition held; `None` for a declaration.
    #[serde(skip)]
    pub holds: Option<bool>,
    /// Whether it may stay unevaluated, as the SDKs' `AlwaysOrUnreachable` may.
    #[serde(skip)]
    pub is_optional: bool,
    /// Its source location.
    pub location: Option<String>,
    /// Data from the system.
    pub details: Json,
}

impl Assertion {
    /// Reads an `assert` trace event.
    ///
    /// # Errors
    /// A field is missing or invalid.
    pub fn of_event(event: &Json) -> Result<Assertion, String> {
        let kind = field(event, "kind")?;
        let holds = match (field::<Option<bool>>(event, "hit")?, kind) {
            (Some(false), _) => None,
            (_, Kind::Always) => Some(field(event, "holds")?),
            (_, Kind::Sometimes) => field::<Option<bool>>(event, "holds")?.or(Some(true)),
            (_, Kind::Unreachable) => Some(false),
        };
        Ok(Assertion::new(kind, field(event, "name")?, holds, event))
    }

    /// Reads a record of the SDK; `None` for other records, such as lifecycle events.
    ///
    /// # Errors
    /// A field is missing or invalid.
    pub fn of_sdk(record: &Json) -> Result<Option<Assertion>, String> {
        let record = record.as_object().ok_or("not a JSON object")?;
        let Some(body) = record.get("antithesis_assert") else { return Ok(None) };
        if body["message"] == WITHOUT_CGO {
            return Ok(None);
        }
        let (kind, holds) = match field::<&str>(body, "assert_type")? {
            "always" => (Kind::Always, field(body, "condition")),
            "sometimes" => (Kind::Sometimes, field(body, "condition")),
            "reachability" if field(body, "must_hit")? => (Kind::Sometimes, Ok(true)),
            "reachability" => (Kind::Unreachable, Ok(false)),
            _ => return Err("unknown `assert_type`".to_owned()),
        };
        let holds = field::<bool>(body, "hit")?.then_some(holds).transpose()?;
        Ok(Some(Assertion::new(kind, field(body, "message")?, holds, body)))
    }

    fn new(kind: Kind, message: &str, holds: Option<bool>, body: &Json) -> Assertion {
        let place = &body["location"];
        let file = place["file"].as_str().or(place.as_str()).filter(|file| !file.is_empty());
        let line = place["begin_line"].as_u64().map_or(String::new(), |line| format!(":{line}"));
        Assertion {
            kind,
            message: message[..message.floor_char_boundary(NAME_BYTES_MAX)].to_owned(),
            holds,
            is_optional: body["must_hit"] == false,
            location: file.map(|file| format!("{file}{line}")),
            details: body["details"].clone(),
        }
    }
}

fn field<'a, T: Deserialize<'a>>(body: &'a Json, name: &str) -> Result<T, String> {
    T::deserialize(&body[name])
        .map_err(|_| format!("the assertion's `{name}` is missing or invalid"))
}

/// A failed `always` or a reached `unreachable`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Failure {
    /// The node that the failure is about, whether the node or an observer reported it; or
    /// [`CLIENT_PROGRAM`].
    pub node: NodeId,
    /// The observer that reported the assertion: `decoder` or `log pattern`. `None` if the node
    /// reported the assertion itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observer: Option<&'static str>,
    /// Its incarnation.
    pub incarnation: u32,
    /// The Raft group, if the trace has one.
    pub group: Option<String>,
    /// Nanoseconds since the start of the run, if known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time: Option<u64>,
    /// The evaluation.
    #[serde(flatten)]
    pub assertion: Assertion,
}

/// All assertions of a run.
#[derive(Clone, Debug, Default)]
pub struct Assertions {
    /// The messages of all declared or evaluated assertions.
    pub known: BTreeSet<String>,
    /// Whether each `sometimes` ever held.
    pub sometimes: BTreeMap<String, bool>,
    /// For each `always` assertion that must be evaluated, whether it ever was evaluated.
    pub always: BTreeMap<String, bool>,
    /// The earliest failure of each message, for at most 20 messages.
    pub failures: Vec<Failure>,
}

impl Assertions {
    pub(crate) fn push(
        &mut self,
        node: &NodeId,
        incarnation: u32,
        group: Option<&str>,
        assertion: Assertion,
        time: impl FnOnce() -> Option<u64>,
    ) {
        self.known.insert(assertion.message.clone());
        if assertion.kind == Kind::Always && !assertion.is_optional {
            *self.always.entry(assertion.message.clone()).or_default() |= assertion.holds.is_some();
        }
        if assertion.kind == Kind::Sometimes {
            *self.sometimes.entry(assertion.message).or_default() |= assertion.holds == Some(true);
        } else if assertion.holds == Some(false) {
            let (node, group, is_full) = (node.clone(), group.map(str::to_owned), self.is_full());
            let known =
                self.failures.iter_mut().find(|it| it.assertion.message == assertion.message);
            let failure =
                Failure { node, observer: None, incarnation, group, time: time(), assertion };
            match known {
                Some(known) if failure.time.is_some() && failure.time < known.time => {
                    *known = failure
                }
                None if !is_full => self.failures.push(failure),
                _ => {}
            }
        }
    }

    /// Whether so many distinct assertions have failed that further ones are not listed.
    pub fn is_full(&self) -> bool {
        self.failures.len() >= FAILURES_MAX
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn sdk_records_map_to_kinds_and_declarations_never_fail() {
        for (name, must_hit, condition, kind, holds) in [
            ("always", true, false, Kind::Always, false),
            ("always", false, true, Kind::Always, true),
            ("sometimes", true, false, Kind::Sometimes, false),
            ("reachability", true, true, Kind::Sometimes, true),
            ("reachability", false, true, Kind::Unreachable, false),
        ] {
            for hit in [false, true] {
                let record = json!({ "antithesis_assert": {
                    "assert_type": name, "must_hit": must_hit, "condition": condition, "hit": hit, "message": "m",
                } });
                let read = Assertion::of_sdk(&record).unwrap().unwrap();
                assert_eq!((read.kind, read.holds), (kind, hit.then_some(holds)), "{record}");
            }
        }
        assert_eq!(Assertion::of_sdk(&json!({ "antithesis_setup": {} })), Ok(None));
        let of_build = json!({
            "assert_type": "always", "hit": true, "condition": false, "message": WITHOUT_CGO,
        });
        assert_eq!(Assertion::of_sdk(&json!({ "antithesis_assert": of_build })), Ok(None));
        assert!(Assertion::of_sdk(&json!({ "antithesis_assert": 1 })).is_err());
        assert!(Assertion::of_event(&json!({ "kind": "always", "name": "m" })).is_err());
    }
}

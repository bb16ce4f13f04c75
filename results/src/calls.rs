//! `calls.jsonl`: the requests that a client program made in the product's own API.
//!
//! The client program writes the file, and no verdict depends on it, so malformed lines are skipped.
//! [`ApiCalls::check`] reports them.

use std::collections::HashMap;
use std::fmt;

use protocol::NodeId;
use serde::Deserialize;

use crate::assertions::SDK_DIR;
use crate::json_log::{FormatOne, read_json_log};
use crate::time_scan::{self, ALWAYS};
use crate::{Error, RunDir, RunManifest};

const FILE: &str = "0/calls.jsonl";

/// A request, and its replies.
#[derive(Clone, Debug, Deserialize)]
pub struct ApiCall {
    id: u64,
    /// When it was sent, in nanoseconds of the run.
    pub time: u64,
    /// The node that it was sent to.
    pub node: NodeId,
    /// The method, subject or path.
    #[serde(rename = "call")]
    pub name: String,
    /// The arguments.
    #[serde(default)]
    pub request: String,
    /// A shell command that makes the same call with the product's own tool.
    pub shell: Option<String>,
    /// The key of the history that it concerns.
    pub key: Option<String>,
    /// The client of the request that it serves.
    #[serde(default, deserialize_with = "if_suitable")]
    pub client: Option<String>,
    /// The `msg_id` of that request.
    #[serde(default, deserialize_with = "if_suitable")]
    pub msg_id: Option<u64>,
    /// Whether it belongs to an operator action, a membership change or the setup.
    #[serde(default, rename = "operator")]
    pub is_operator: bool,
    /// Whether it changes nothing.
    #[serde(default, rename = "read_only")]
    pub is_read_only: bool,
    /// Each reply or error, with its time.
    #[serde(skip)]
    pub results: Vec<(u64, Result<String, String>)>,
}

/// A client program may have a field of its own under the same name.
fn if_suitable<'de, D: serde::Deserializer<'de>, T: serde::de::DeserializeOwned>(
    field: D,
) -> Result<Option<T>, D::Error> {
    Ok(serde_json::from_value(Deserialize::deserialize(field)?).ok())
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "it is no request, reply, error or `about`")]
enum Line {
    Call(ApiCall),
    Reply { id: u64, time: u64, result: String },
    Error { id: u64, time: u64, error: String },
    About { about: String, ok: Option<String>, facts: Option<String>, unavailable: Option<String> },
}

/// Some calls of a run.
#[derive(Clone, Debug, Default)]
pub struct ApiCalls {
    /// How to make such calls.
    pub about: Option<String>,
    /// A shell filter that reduces a recorded result, and the output of the call's command, to the same lines.
    pub facts: Option<String>,
    /// A regular expression for the output of a command that got a reply.
    pub ok: Option<String>,
    /// A regular expression for the results and outputs of calls that had no effect.
    pub unavailable: Option<String>,
    /// In the order in which they were sent.
    pub calls: Vec<ApiCall>,
}

impl ApiCalls {
    /// Checks a run's file, if it has one. The client program may be killed within the last line.
    ///
    /// # Errors
    /// The file is unreadable, or a line is malformed or has a newer format.
    pub fn check(run: &RunDir) -> Result<(), Error> {
        #[derive(Deserialize)]
        struct Versioned {
            #[serde(default, rename = "v")]
            _format: FormatOne,
            #[serde(flatten, deserialize_with = "discarded")]
            _line: (),
        }
        fn discarded<'de, D: serde::Deserializer<'de>>(line: D) -> Result<(), D::Error> {
            Line::deserialize(line).map(drop)
        }

        let path = ApiCalls::path(run);
        path.exists().then(|| read_json_log::<Versioned>(&path, "a call")).transpose().map(drop)
    }

    /// The file of a run's calls.
    #[doc(hidden)]
    pub fn path(run: &RunDir) -> std::path::PathBuf {
        run.path().join(SDK_DIR).join(FILE)
    }

    /// The calls that `is_wanted` selects. It sees them without their results.
    pub fn read(run: &RunDir, is_wanted: impl Fn(&ApiCall) -> bool) -> ApiCalls {
        let (mut all, mut indexes) = (ApiCalls::default(), HashMap::new());
        let path = ApiCalls::path(run);
        let manifest = path.exists().then(|| RunManifest::read(&run.manifest()).ok()).flatten();
        let Some(manifest) = manifest else { return all };
        let origin = manifest.virtual_unix_ns.unwrap_or(manifest.started_at_unix_ns);
        for (_, line) in time_scan::scan(&path, ALWAYS, |_, _| Some(0)) {
            let (id, time, result) = match serde_json::from_slice(&line) {
                Ok(Line::Reply { id, time, result }) => (id, time, Ok(result)),
                Ok(Line::Error { id, time, error }) => (id, time, Err(error)),
                Ok(Line::About { about, ok, facts, unavailable }) => {
                    all.ok = ok;
                    (all.about, all.facts, all.unavailable) = (Some(about), facts, unavailable);
                    continue;
                }
                Ok(Line::Call(mut call)) => {
                    call.time = call.time.saturating_sub(origin);
                    if is_wanted(&call) {
                        indexes.insert(call.id, all.calls.len());
                        all.calls.push(call);
                    }
                    continue;
                }
                Err(_) => continue,
            };
            if let Some(at) = indexes.get(&id) {
                all.calls[*at].results.push((time.saturating_sub(origin), result));
            }
        }
        all
    }

    /// The operator's calls that can change something.
    pub(crate) fn of_operator(run: &RunDir) -> Vec<ApiCall> {
        ApiCalls::read(run, |it| it.is_operator && !it.is_read_only).calls
    }
}

impl fmt::Display for ApiCall {
    /// The call and its first result, as a sentence of a timeline.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let call = format!("{} {:.600}", self.name, self.request);
        write!(out, "the operator calls {} at {}: ", call.trim_end(), self.node)?;
        match self.results.first() {
            None => out.write_str("no reply"),
            Some((_, Ok(reply))) if reply.is_empty() => out.write_str("ok"),
            Some((_, Ok(text) | Err(text))) => write!(out, "{text:.200}"),
        }
    }
}

//! Programs that speak with the nodes for the harness's clients: the table `[client]` of a system file.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::http::Http;

/// Such a program.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Client {
    /// Starts it: program and arguments, with placeholders.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<String>,
    /// Brings it up to date before a run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub build: Vec<String>,
    /// In place of a program: the requests as the product's HTTP API takes them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<Http>,
    /// Its own environment variables, with placeholders.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// What it understands beside the requests of workloads, such as `status`.
    #[serde(default)]
    pub features: Vec<String>,
    /// Keys of `local-read` that are compared in every workload.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replica_keys: Vec<serde_json::Value>,
}

/// Something that operators do with the system, which the program does when it gets a request of this name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Action {
    /// What it does, in a sentence.
    pub summary: String,
    /// The first version that supports it. It then needs all nodes to run the system's own build.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<String>,
    /// A file in `{cache_dir}` that it needs, and that `build` may fail to provide.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tool: Option<String>,
}

impl Client {
    /// Whether it understands this.
    pub fn offers(&self, feature: &str) -> bool {
        self.features.iter().any(|name| name == feature)
    }
}

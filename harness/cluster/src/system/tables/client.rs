//! The table `[client]` of a system file: how the harness's requests reach a product that has its
//! own protocol.
//!
//! The alternatives are a client program, command lines, HTTP requests, and the command-line tool
//! of an SQL database.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::system::sql::Sql;
use crate::system::{ClientCommand, Http, Role};

/// A client program, which translates the harness's requests to the server's own protocol.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Client {
    /// The client program and its arguments, or a table with a command line for each request.
    #[serde(default)]
    pub command: ClientCommand,
    /// The roles or services that take requests. By default, all do.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// The role or service in whose image the command lines run, or `host`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runs_in: Option<String>,
    /// The container of the command lines, once it is selected.
    #[serde(skip)]
    pub container: Option<Role>,
    /// A command that builds the program before a run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub build: Vec<String>,
    /// The alternative to `command`: a mapping of requests to the server's HTTP API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub http: Option<Http>,
    /// Another alternative: the command-line tool of an SQL database.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sql: Option<Sql>,
    /// Additional environment variables, with placeholders.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// The optional requests that the program supports, such as `status`.
    #[serde(default)]
    pub features: Vec<String>,
    /// The keys that `local-read` compares between replicas, in every workload.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replica_keys: Vec<serde_json::Value>,
}

impl Client {
    /// The argv of the user's own program.
    pub fn program(&self) -> Option<&Vec<String>> {
        match &self.command {
            ClientCommand::Program(argv) if !argv.is_empty() => Some(argv),
            _ => None,
        }
    }

    /// The argv of its program, or of each command line.
    pub fn commands(&self) -> Vec<&Vec<String>> {
        self.sql.as_ref().map_or_else(|| self.command.all(), |it| vec![&it.run])
    }

    /// How many of `command`, `http` and `sql` it has.
    pub fn kinds(&self) -> usize {
        [self.command != ClientCommand::default(), self.http.is_some(), self.sql.is_some()]
            .map(usize::from)
            .iter()
            .sum()
    }

    pub fn is_empty(&self) -> bool {
        self.kinds() == 0
    }

    pub fn offers(&self, feature: &str) -> bool {
        self.features.iter().any(|name| name == feature)
    }
}

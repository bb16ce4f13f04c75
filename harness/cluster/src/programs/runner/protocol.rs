//! The configuration, requests and replies of the runner, the helper process that executes test
//! commands and command-line clients for the harness.
//!
//! The configuration (`Spec`) is a JSON file that the runner reads when it starts.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use protocol::NodeId;
use protocol::any::{AnyReply, AnyRequest};
use results::script::ScriptedStatement;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::host::guardian::ExitStatus;
use crate::host::supervisor::container::Marker;
use crate::manifest::Outcomes;
use crate::programs::request_loop::fill;
use crate::system::api::Tool;
use crate::system::sql::{Dialect, Statement};
use crate::system::{self, CommandLines, Http, Step, StepKind};

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Spec {
    /// The argv of each command, by name. An empty one stands for the entrypoint.
    pub commands: BTreeMap<String, Vec<String>>,
    /// The nodes in which a command may run, if it does not run on the clients' host.
    pub homes: BTreeMap<String, Vec<String>>,
    /// Set for a runner inside this node, which serves the runner on the clients' host.
    pub node: Option<String>,
    pub env: BTreeMap<String, String>,
    pub cwd: PathBuf,
    /// The main command of the tests' image. It runs concurrently with the tests, as invocation 0.
    pub entrypoint: Vec<String>,
    /// The markers of nodes that the entrypoint and the commands wait for.
    pub awaits: Vec<(String, Marker)>,
    /// Whether any container may signal `setup_complete`.
    pub is_project: bool,
    pub start_limit: Duration,
    /// Always true. It is part of the [interface](crate::manifest::Interface) of packed helpers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_ports: bool,
    /// The run directory, as the runner sees it.
    pub records: PathBuf,
    pub nodes: BTreeMap<String, Readiness>,
    /// The argv of the system's own client program, and the request types that are not forwarded to
    /// it.
    pub client: Option<(Vec<String>, Vec<String>)>,
    pub lines: Option<Lines>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub described: Option<Described>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sql: Option<SqlTool>,
}

/// `[client.sql]`, with its placeholders filled.
#[derive(Debug, Serialize, Deserialize)]
pub struct SqlTool {
    pub dialect: Dialect,
    /// The argv that connects to each node.
    pub commands: BTreeMap<String, Vec<String>>,
    pub statements: BTreeMap<Statement, String>,
    pub replicas: Vec<String>,
    pub rolled_back: Vec<String>,
    pub op_timeout: Duration,
}

/// The fields that a request `txn` has only for the SQL client.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SqlTurn {
    /// Whether it needs the connection of the client's last transaction at this node.
    pub continues_session: bool,
    pub statements: Vec<ScriptedStatement>,
}

/// The command lines and HTTP requests of `[api]` and of actions.
#[derive(Debug, Serialize, Deserialize)]
pub struct Described {
    pub nodes: BTreeMap<String, Target>,
    /// The default port of HTTP requests.
    pub port: u16,
    /// `[client.http]`, which the runner then serves too.
    pub http: Option<Http>,
    pub op_timeout: Duration,
}

/// A node, and the commands with its placeholders filled.
#[derive(Debug, Serialize, Deserialize)]
pub struct Target {
    pub host: String,
    pub ip: String,
    pub tool: Tool,
    pub actions: BTreeMap<String, ActionSteps>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct ActionSteps {
    pub steps: BTreeMap<StepKind, Step>,
    pub headers: BTreeMap<String, String>,
    pub timeout: Duration,
}

impl Described {
    pub fn url(&self, node: &str, request: &system::Request<'_>) -> String {
        format!(
            "http://{}:{}{}",
            self.nodes[node].ip,
            request.port.unwrap_or(self.port),
            request.path
        )
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ActionStep {
    pub action: String,
    pub step: StepKind,
    /// The node that `{peer}` stands for.
    pub peer: String,
}

/// A node's reply to a command.
#[derive(Debug, Serialize, Deserialize)]
pub struct Answer {
    pub text: String,
    pub is_refused: bool,
}

impl Answer {
    /// The answers in the reply to [`Request::Send`].
    pub fn all(reply: &AnyReply) -> Vec<Answer> {
        let AnyReply::Other(body) = reply else { return Vec::new() };
        body.get("answers").and_then(|it| Vec::deserialize(it).ok()).unwrap_or_default()
    }
}

/// Whether a text has this fence, in decimal or in base64.
pub fn shows_fence(text: &str, fence: u64) -> bool {
    text.contains(&fence.to_string())
        || text.contains(&fill("{value.base64}", &json!({ "value": fence })))
}

/// The command lines that serve client requests.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Lines {
    pub commands: CommandLines,
    /// The value of `{node}`, by node.
    pub hosts: BTreeMap<String, String>,
    pub has_integer_keys: bool,
    pub op_timeout: Duration,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Readiness {
    /// The node accepts a connection on one of these ports, or the list is empty.
    Ports(Vec<u16>),
    Command(Vec<String>),
    Container(ContainerState),
}

/// What the readiness of a container consists of.
#[derive(Debug, Serialize, Deserialize)]
pub struct ContainerState {
    /// The exposed ports.
    pub ports: Vec<u16>,
    /// The markers of other nodes that it waits for.
    pub awaits: Vec<(String, Marker)>,
    pub has_check: bool,
    pub is_job: bool,
    pub is_test_service: bool,
}

/// The requests that the runner serves.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Request {
    /// Answered with [`Exited`].
    RunCommand {
        name: String,
        invocation: u32,
    },
    KillCommands {
        invocations: Vec<u32>,
    },
    /// Answered once the containers have completed the setup of the test.
    AwaitSetup,
    /// Answered with [`Survey`].
    Survey,
    Ping,
    /// Answered with an [`Answer`] to each command. With a `fence`, they read a node's state.
    #[serde(rename = "api_commands")]
    Send {
        commands: Vec<String>,
        fence: Option<u64>,
    },
    ActionStep(ActionStep),
    AfterStart {
        incarnation: u32,
    },
}

impl Request {
    pub const DESCRIBED_TYPES: [&str; 2] = ["api_commands", "action_step"];
    pub const OWN_TYPES: [&str; 5] =
        ["run_command", "kill_commands", "await_setup", "survey", "ping"];
}

impl From<Request> for AnyRequest {
    fn from(request: Request) -> AnyRequest {
        let mut fields = json!(request);
        let kind = fields.as_object_mut().and_then(|it| it.remove("type")).unwrap_or_default();
        AnyRequest::new(kind.as_str().unwrap_or_default(), fields)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Exited {
    pub status: ExitStatus,
    /// The last lines of the command's output.
    pub tail: Vec<String>,
    /// The length of the history file when the command started.
    pub history_bytes: u64,
    /// Set if the command's node was down.
    pub lost: Option<Lost>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lost {
    BeforeItsStart,
    WhileRunning,
}

/// The state of the nodes' ports, the tests' entrypoint and the history.
#[derive(Debug, Serialize, Deserialize)]
pub struct Survey {
    /// The nodes whose readiness depends on ports, and that listen on one of them.
    pub listening: Vec<NodeId>,
    /// When and how the entrypoint failed, if it did.
    pub entrypoint_failure: Option<(u64, Exited)>,
    /// The outcomes in the history so far, by kind of operation.
    pub history: BTreeMap<String, Outcomes>,
}

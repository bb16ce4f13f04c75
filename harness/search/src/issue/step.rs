//! The steps of a bug report, which its page lists and its script takes.

use cluster::manifest::DifferingField;
use protocol::NodeId;
use results::FaultEvent;
use results::calls::{ApiCall, ApiCalls};
use results::ops::Op;

/// A numbered step, and the lines below it, in Markdown.
pub struct Step {
    pub time: u64,
    pub text: String,
    pub below: Vec<String>,
    pub act: Act,
}

/// What a script does for a step.
pub enum Act {
    Nothing,
    /// The command line that prepares the store.
    Setup(String),
    Call(ApiCall),
    /// An operation of the workload `api`.
    Command(Op),
    Operation(Op),
    Sql(SqlStep),
    Read {
        field: DifferingField,
        side: usize,
    },
    Fault(FaultEvent),
    Stop(NodeId),
    Start {
        node: NodeId,
        incarnation: u32,
        is_wiped: bool,
    },
}

/// A statement of the SQL client.
pub struct SqlStep {
    pub call: ApiCall,
    pub session: String,
    /// At the start of a transaction: its name in the finding's reason.
    pub label: Option<String>,
    pub is_cited: bool,
    /// It reads a row that the finding does not name.
    pub is_incidental: bool,
    pub has_committed: bool,
}

impl Step {
    /// A line without its Markdown.
    pub fn plain(line: &str) -> String {
        line.replace(if line.contains('`') { '`' } else { '\\' }, "")
    }

    pub fn new(time: u64, text: String, act: Act) -> Step {
        Step { time, text, below: Vec::new(), act }
    }
}

pub struct Steps {
    pub all: Vec<Step>,
    pub ops: Vec<Op>,
    /// The operations beyond the limit.
    pub omitted: usize,
    /// What the client program says about its calls.
    pub tool: ApiCalls,
}

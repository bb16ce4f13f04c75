//! The source of client operations: the workload's generator, or a script. After the last heal, an
//! exhausted script is followed by reads that probe for progress.

use protocol::NodeId;
use results::script::{ScriptedOp, ScriptedStatement};
use workloads::Operation;
use workloads::generator::Generators;

use super::op_script::{Script, Scripted};
use crate::coordinator::event::{ClientIndex, Nanos, nanos};
use crate::coordinator::limits;

#[derive(Default)]
pub struct OpSource {
    /// Replaces the workload's generator.
    pub script: Option<Script>,
    /// When the workload began.
    began: Nanos,
    /// Whether clients are restricted to reads.
    reads_only: bool,
}

/// An operation to invoke now.
pub struct NextOp {
    pub operation: Operation,
    /// Its due time, relative to the start of the workload.
    pub at: Nanos,
    /// The node for the first attempt, if prescribed.
    pub node: Option<usize>,
    pub statements: Vec<ScriptedStatement>,
}

impl NextOp {
    pub fn new(operation: Operation, at: Nanos, node: Option<usize>) -> NextOp {
        NextOp { operation, at, node, statements: Vec::new() }
    }
}

impl OpSource {
    /// A source with these scripted operations. An empty list selects the workload's generator.
    pub fn of_script(
        list: Vec<(ScriptedOp, Operation)>,
        clients: usize,
        nodes: &[NodeId],
    ) -> OpSource {
        let script = (!list.is_empty()).then(|| Script::new(list, clients, nodes));
        OpSource { script, ..OpSource::default() }
    }

    /// Marks the start of the workload.
    pub fn begin(&mut self, now: Nanos) {
        self.began = now;
        if let Some(script) = &mut self.script {
            script.begin(now);
        }
    }

    /// Makes scripted operations due earlier.
    pub fn fast_forward(&mut self, by: Nanos) {
        if let Some(script) = &mut self.script {
            script.fast_forward(by);
        }
    }

    /// Time since the workload began.
    pub fn since_begin(&self, now: Nanos) -> Nanos {
        now.saturating_sub(self.began)
    }

    pub fn is_scripted(&self) -> bool {
        self.script.is_some()
    }

    /// After the last heal: clients that have finished their script continue with reads.
    pub fn start_probing(&mut self) {
        if let Some(script) = &mut self.script {
            script.probing = true;
        }
    }

    /// Restricts clients to reads, or lifts the restriction. Returns whether it applies; a script
    /// is never restricted.
    pub fn set_reads_only(&mut self, reads_only: bool) -> bool {
        self.reads_only = reads_only && !self.is_scripted();
        self.reads_only
    }

    pub fn reads_only(&self) -> bool {
        self.reads_only
    }

    /// The client's next operation, if one is due. `read_only_began` says whether a requested
    /// restriction to reads has taken effect.
    pub fn next(
        &mut self,
        client: ClientIndex,
        now: Nanos,
        read_only_began: bool,
        workload: &mut Generators,
    ) -> Option<NextOp> {
        let at = self.since_begin(now);
        let Some(script) = &mut self.script else {
            let operation = match self.reads_only && read_only_began {
                true => workload.quiet(client),
                false => workload.next(client),
            };
            return Some(NextOp::new(operation, at, None));
        };
        if let Some(Scripted { operation, at, node, statements, .. }) = script.pop(client, now) {
            return Some(NextOp { operation, at, node, statements });
        }
        let is_over = script.due(client).is_none();
        if !script.probing || !is_over {
            return None;
        }
        let operation = match script.has_final_reads(workload) {
            true => script.probe(client, workload)?,
            // Fall back to the workload's read-only operations.
            false => workload.quiet(client),
        };
        Some(NextOp::new(operation, at, None))
    }

    /// When the next scripted operation or probe of one of `clients` clients is due; [`Nanos::MAX`]
    /// if there is none. `None` without a script.
    pub fn due(&self, client: ClientIndex, clients: usize, now: Nanos) -> Option<Nanos> {
        let script = self.script.as_ref()?;
        let pause = nanos(limits::RECOVERY_INTERVAL).saturating_mul(clients as u64);
        let after = if script.probing { now.saturating_add(pause) } else { Nanos::MAX };
        Some(script.due(client).unwrap_or(after))
    }

    /// Final reads of everything that the script accessed, each with its client. `None` without a
    /// script.
    pub fn final_reads(&self, workload: &Generators) -> Option<Vec<(ClientIndex, Operation)>> {
        self.script.as_ref().map(|script| script.final_reads(workload))
    }
}

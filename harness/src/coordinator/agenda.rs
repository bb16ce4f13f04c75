//! What clients begin next: operations of the workload, or those that a script spells out; once
//! everything is healed also reads, which show whether the cluster serves.

use protocol::NodeId;
use results::script::OpScript;
use workloads::Operation;
use workloads::behaviour::Behaviours;

use super::event::{ClientIndex, Nanos, nanos};
use super::limits;
use super::op_script::Script;

/// Where operations come from.
#[derive(Default)]
pub struct Agenda {
    /// Operations spelt out, in place of those of the workload.
    script: Option<Script>,
    /// When the workload began.
    began: Nanos,
    /// Whether clients only look, and change nothing.
    is_quiet: bool,
}

/// An operation that begins now.
pub struct Next {
    pub operation: Operation,
    /// When it was due, since the workload began.
    pub at: Nanos,
    /// Where it goes first, if that is given.
    pub node: Option<usize>,
}

impl Agenda {
    /// These operations and no others; if the list is empty, those of the workload.
    pub fn of_script(list: Vec<(OpScript, Operation)>, clients: usize, nodes: &[NodeId]) -> Agenda {
        let script = (!list.is_empty()).then(|| Script::new(list, clients, nodes));
        Agenda { script, ..Agenda::default() }
    }

    /// The workload begins now.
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

    /// Whether a script says what happens when.
    pub fn is_scripted(&self) -> bool {
        self.script.is_some()
    }

    /// Everything is healed: a script that has nothing left for a client is followed by reads.
    pub fn probe(&mut self) {
        if let Some(script) = &mut self.script {
            script.probing = true;
        }
    }

    /// Whether clients are to do nothing but read. Returns whether they will: those of a script do
    /// as it says.
    pub fn only_read(&mut self, only_read: bool) -> bool {
        self.is_quiet = only_read && !self.is_scripted();
        self.is_quiet
    }

    /// Whether clients do nothing but read now.
    pub fn is_reading(&self) -> bool {
        self.is_quiet
    }

    /// What the client does now, if anything. `is_quiet`: whether those that are to read do so
    /// already.
    pub fn next(
        &mut self,
        client: ClientIndex,
        now: Nanos,
        is_quiet: bool,
        workload: &mut Behaviours,
    ) -> Option<Next> {
        let at = self.since_begin(now);
        let Some(script) = &mut self.script else {
            let operation = match self.is_quiet && is_quiet {
                true => workload.quiet(client),
                false => workload.next(client),
            };
            return Some(Next { operation, at, node: None });
        };
        if let Some(scripted) = script.pop(client, now) {
            let (at, node) = (scripted.at, scripted.node);
            return Some(Next { operation: scripted.operation, at, node });
        }
        let is_over = script.due(client).is_none();
        if !script.probing || !is_over {
            return None;
        }
        let operation = match script.has_looks(workload) {
            true => script.probe(client, workload)?,
            // What clients do otherwise shows it as well.
            false => workload.quiet(client),
        };
        Some(Next { operation, at, node: None })
    }

    /// When a script has something for the client again, which one of `clients` is, now that it
    /// begins an operation or has none; never: [`Nanos::MAX`]. `None` where there is no script.
    pub fn due(&self, client: ClientIndex, clients: usize, now: Nanos) -> Option<Nanos> {
        let script = self.script.as_ref()?;
        let pause = nanos(limits::RECOVERY_INTERVAL).saturating_mul(clients as u64);
        let after = if script.probing { now.saturating_add(pause) } else { Nanos::MAX };
        Some(script.due(client).unwrap_or(after))
    }

    /// Operations of a script's clients that look once more at everything that was touched; `None`: there
    /// is no script.
    pub fn last_looks(&self, workload: &Behaviours) -> Option<Vec<(ClientIndex, Operation)>> {
        self.script.as_ref().map(|script| script.looks(workload))
    }
}

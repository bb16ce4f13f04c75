//! The lockstep shell, which runs one step at a time in virtual time.
//!
//! Each delivery is passed to the core, and its effects are executed one by one, in order, before
//! the next delivery. A halt after effect k therefore leaves exactly the state of a crash at that
//! point. Output is buffered into one write(2) at the end of the step; no peer could react earlier,
//! because the harness runs no other step meanwhile.
//!
//! By default, syncs and snapshots complete inline, and the core is notified after the current
//! batch of effects. With [`Disk::LateSync`], they complete in a later step that the harness
//! chooses. That step first writes the records, one effect each, so a halt between them leaves a
//! partial sync.

use std::path::PathBuf;
use std::time::Duration;

use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::launch::Disk;
use protocol::lockstep::{self, LOCKSTEP_VERSION, Step};
use protocol::message::{Body, Envelope};
use protocol::trace::TraceKind;

use crate::core::{Draft, Finished, Message, Record, Term, Ticket};
use crate::storage::late::{LateSync, LateSyncs};
use crate::storage::snapshot_file;
use crate::storage::wal::Wal;

use super::error::NodeError;
use super::host::{EffectSink, Host};
use super::inbound::{self, Inbound};
use super::init::{self, Init};
use super::launch::LaunchError;
use super::pipes::{self, Lines, Output};
use super::trace::TraceLines;
use super::{client_codec, peer_codec};

/// Runs a node until EOF on stdin, SIGTERM or SIGINT.
///
/// # Errors
/// Any fatal error, at startup or later.
pub fn run() -> Result<(), NodeError> {
    pipes::exit_on_signal()?;
    let mut lines = Lines::of_stdin()?;
    let Some(line) = lines.next_line()? else { return Ok(()) };
    let mut node = Node::start(&read_step(line, 0)?)?;
    for number in 1.. {
        let Some(line) = lines.next_line()? else { break };
        node.take(&read_step(line, number)?)?;
    }
    Ok(())
}

fn read_step(line: &[u8], due: u64) -> Result<Step<'_>, NodeError> {
    let step = Step::parse(line).map_err(|error| NodeError::Step(error.to_string()))?;
    if step.step != due {
        return Err(NodeError::Step(format!("step {} came where {due} was due", step.step)));
    }
    Ok(step)
}

struct Node {
    id: NodeId,
    peers: Vec<NodeId>,
    host: Host<()>,
    sink: LockstepSink,
}

impl Node {
    /// Runs step 0, which delivers `init`.
    fn start(step: &Step<'_>) -> Result<Node, NodeError> {
        if step.halt_after == Some(0) {
            pipes::halt();
        }

        let [line] = step.deliver[..] else {
            return Err(NodeError::Step("step 0 delivers init, and nothing else".to_owned()));
        };
        let Init { launch, answer } = init::decode(line.get().as_bytes(), None)?;
        let config = &launch.config;

        let wrong = |text: String| Err(NodeError::Launch(LaunchError::Value(text)));
        let lockstep_config = match config.lockstep {
            None => return wrong("launch has no lockstep, but the mode is lockstep".to_owned()),
            Some(lockstep_config) if lockstep_config.version != LOCKSTEP_VERSION => {
                let version = lockstep_config.version;
                return wrong(format!(
                    "lockstep is of version {version}; this node speaks {LOCKSTEP_VERSION}"
                ));
            }
            Some(lockstep_config) => lockstep_config,
        };

        let (wal, restored) =
            Wal::open_on(lockstep_config.disk, &config.data_dir, &config.id, launch.bugs)?;
        let trace = config.trace.is_some();
        let mut node = Node {
            id: config.id.clone(),
            peers: config.peers.keys().cloned().collect(),
            host: Host::new(&launch, restored, Duration::from_nanos(step.now_ns)),
            sink: LockstepSink {
                id: config.id.clone(),
                data_dir: config.data_dir.clone(),
                wal,
                late: (lockstep_config.disk == Disk::LateSync).then(LateSyncs::default),
                trace: trace.then(|| TraceLines::new(config.id.clone(), config.incarnation)),
                output: Output::of_stdout()?,
                now_ns: 0,
                effects: 0,
                halt_after: None,
                synced: None,
                saved: None,
            },
        };

        node.sink.begin(step);
        node.execute_effects()?;
        node.sink.reply((), &answer)?;
        node.end(step)?;
        Ok(node)
    }

    fn take(&mut self, step: &Step<'_>) -> Result<(), NodeError> {
        self.sink.begin(step);
        if step.halt_after == Some(0) {
            pipes::halt();
        }
        let now = Duration::from_nanos(step.now_ns);
        if let Some(syncs) = step.synced {
            self.sink.end_syncs(syncs)?;
            self.execute_effects()?;
        }
        for line in &step.deliver {
            match inbound::decode(line.get().as_bytes(), &self.id, &self.peers) {
                Some(Inbound::Peer { from, message }) => self.host.on_message(now, from, message),
                Some(Inbound::Client(message)) => {
                    self.host.on_request(now, message, (), &mut self.sink)?;
                }
                Some(Inbound::Refused(reply)) => self.sink.reply((), &reply)?,
                None => {}
            }
            self.execute_effects()?;
        }
        // Timers run last, so that a delivered heartbeat prevents an election timeout.
        while self.host.wake_at() <= now {
            self.host.on_time(now);
            self.execute_effects()?;
        }
        self.end(step)
    }

    /// Executes effects until the core produces no more.
    fn execute_effects(&mut self) -> Result<(), NodeError> {
        self.host.execute_effects(&mut self.sink)?;
        let now = Duration::from_nanos(self.sink.now_ns);
        loop {
            if let Some(ticket) = self.sink.synced.take() {
                self.host.on_synced(now, ticket);
            } else if let Some(finished) = self.sink.saved.take() {
                self.host.on_snapshot_saved(now, finished);
            } else {
                return Ok(());
            }
            self.host.execute_effects(&mut self.sink)?;
        }
    }

    fn end(&mut self, step: &Step<'_>) -> Result<(), NodeError> {
        self.host.log_role();
        let wake_ns = u64::try_from(self.host.wake_at().as_nanos()).ok();
        lockstep::push_idle(&mut self.sink.output.lines, step.step, wake_ns);
        self.sink.output.flush()
    }
}

/// Executes each effect immediately, and reports it in the step's output.
struct LockstepSink {
    id: NodeId,
    data_dir: PathBuf,
    wal: Wal,
    /// With [`Disk::LateSync`], the pending syncs.
    late: Option<LateSyncs>,
    trace: Option<TraceLines>,
    output: Output,
    now_ns: u64,
    /// The number of effects in this step so far.
    effects: u64,
    halt_after: Option<u64>,
    /// A completed sync, not yet reported to the core.
    synced: Option<Ticket>,
    /// A saved snapshot, not yet reported to the core.
    saved: Option<Finished>,
}

impl LockstepSink {
    fn begin(&mut self, step: &Step<'_>) {
        self.now_ns = step.now_ns;
        self.effects = 0;
        self.halt_after = step.halt_after;
    }

    /// Counts a completed effect, and halts if the step requests a halt after it.
    fn count(&mut self) -> Result<(), NodeError> {
        self.effects += 1;
        if self.halt_after == Some(self.effects) {
            self.output.flush()?;
            pipes::halt();
        }
        Ok(())
    }

    /// Completes late syncs until `count` have completed in total.
    fn end_syncs(&mut self, count: u64) -> Result<(), NodeError> {
        for sync in self.late.as_mut().map_or_default(|late| late.end(count)) {
            match sync {
                LateSync::Records(records, ticket) => {
                    for record in records {
                        self.write(&record)?;
                    }
                    self.wal.sync()?;
                    self.synced = Some(ticket);
                }
                LateSync::Snapshot(draft) => self.save(draft)?,
            }
        }
        Ok(())
    }

    fn save(&mut self, draft: Draft) -> Result<(), NodeError> {
        let (finished, bytes) = snapshot_file::save(&self.data_dir, &self.id, draft)?;
        self.saved = Some(finished);
        lockstep::push_write(&mut self.output.lines, bytes);
        self.count()
    }

    fn write(&mut self, record: &Record) -> Result<(), NodeError> {
        let bytes = self.wal.append(record)?;
        lockstep::push_write(&mut self.output.lines, bytes);
        self.count()
    }
}

impl EffectSink for LockstepSink {
    type ReplyRoute = ();

    fn persist(&mut self, record: Record) -> Result<(), NodeError> {
        match &mut self.late {
            Some(late) => late.write(record),
            None => self.write(&record)?,
        }
        Ok(())
    }

    fn sync(&mut self, ticket: Ticket) -> Result<(), NodeError> {
        match &mut self.late {
            Some(late) => late.begin(ticket),
            None => {
                self.wal.sync()?;
                self.synced = Some(ticket);
            }
        }
        lockstep::push_fsync(&mut self.output.lines);
        self.count()
    }

    fn save_snapshot(&mut self, draft: Draft) -> Result<(), NodeError> {
        let Some(late) = &mut self.late else { return self.save(draft) };
        late.save(draft);
        lockstep::push_fsync(&mut self.output.lines);
        self.count()
    }

    fn trace(&mut self, term: Term, kind: TraceKind) -> Result<(), NodeError> {
        let Some(trace) = &mut self.trace else { return Ok(()) };
        let t_ns = i64::try_from(self.now_ns).unwrap_or(i64::MAX);
        let line = trace.line(t_ns, term, kind);
        lockstep::push_trace(&mut self.output.lines, line.as_bytes());
        self.count()
    }

    fn send(&mut self, to: &NodeId, message: &Message) -> Result<(), NodeError> {
        peer_codec::encode(&mut self.output.lines, &self.id, to, message);
        self.count()
    }

    fn reply(&mut self, (): (), reply: &Envelope<Body<AnyReply>>) -> Result<(), NodeError> {
        client_codec::encode(&mut self.output.lines, reply);
        self.count()
    }
}

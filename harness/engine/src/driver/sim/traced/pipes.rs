//! The pipes of nodes that exchange messages over stdin and stdout, and run under ptrace.
//!
//! A node reads only while the driver runs the tracer, so a write to it must not block. What does
//! not fit into the pipe is kept, and retried later in virtual time.

use std::io::{self, PipeWriter, Write as _};

use cluster::net::{DrawKey, RouterConfig};
use cluster::system::Backend;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use protocol::NodeId;
use protocol::framing::{FrameDecoder, Framing};
use protocol::launch::NodeConfig;
use results::scenario::Mode;
use tokio::sync::mpsc;

use super::elections::Elections;
use super::limits;
use crate::coordinator::event::{Nanos, client_name};
use crate::driver::sim::limits::LATENCY;
use crate::driver::sim::state::LockstepSetup;
use crate::driver::stdio::StdioRouter;

/// The transport of nodes that exchange messages over standard input and output.
pub(super) struct Stdio {
    pub(super) router: StdioRouter,
    /// The pipes of each node's latest incarnation.
    pub(super) pipes: Vec<Option<Pipes>>,
}

pub(super) struct Pipes {
    /// The program's id in the tracer. It is kept here because output may be reported after the
    /// program's exit.
    pub(super) program: usize,
    input: PipeWriter,
    lines: mpsc::Receiver<Vec<u8>>,
    /// The rest of a line that did not fit into the pipe.
    unsent: Vec<u8>,
    pub(super) output: FrameDecoder,
    pub(super) elections: Elections,
}

impl LockstepSetup {
    /// A rebuilt program may split its output into other packets, so their numbers are no keys.
    pub(super) fn traced_draws(&self) -> DrawKey {
        match self.draws.into() {
            DrawKey::Number => DrawKey::Instant,
            key => key,
        }
    }
}

impl Stdio {
    /// `None` if the nodes use sockets.
    pub(super) fn of(setup: &LockstepSetup) -> Option<Stdio> {
        let LockstepSetup { plan, launcher, .. } = setup;
        if launcher.system.backend(Mode::Lockstep) != Backend::TracedStdio {
            return None;
        }
        let config = RouterConfig {
            nodes: plan.nodes.clone(),
            clients: (0..plan.senders()).map(client_name).collect(),
            peers: setup.peers,
            latency: LATENCY,
            seed: plan.seed,
            draws: setup.traced_draws(),
        };
        let (probe, latency) = (plan.probe(), plan.latency.clone());
        let check = |node: &NodeId| launcher.health_check(node, &probe);
        Some(Stdio {
            router: StdioRouter::new(
                config,
                &launcher.byzantine,
                check,
                limits::SHORT_HEALTH_INTERVAL,
                latency,
            ),
            pipes: plan.nodes.iter().map(|_| None).collect(),
        })
    }

    /// Attaches the standard input of a new process, and queues `init`.
    pub(super) fn begin(
        &mut self,
        at: usize,
        incarnation: u32,
        program: usize,
        input: PipeWriter,
        launch: Option<Box<NodeConfig>>,
    ) -> io::Result<()> {
        fcntl(&input, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        self.pipes[at] = Some(Pipes {
            program,
            input,
            lines: self.router.begin(at, incarnation, launch),
            unsent: Vec::new(),
            output: FrameDecoder::new(Framing::Lines),
            elections: Elections::default(),
        });
        Ok(())
    }

    /// Writes the queued lines, and returns the transport's next deadline.
    pub(super) fn send(&mut self, now: Nanos) -> Option<Nanos> {
        let mut retry = None;
        for pipes in self.pipes.iter_mut().flatten() {
            // EPIPE is ignored, because the exit is reported separately.
            if pipes.send().is_err_and(|it| it.kind() == io::ErrorKind::WouldBlock) {
                retry = Some(now + limits::FULL_PIPE_RETRY);
            }
        }
        self.router.next_due().into_iter().chain(retry).min()
    }
}

impl Pipes {
    fn send(&mut self) -> io::Result<()> {
        loop {
            if self.unsent.is_empty() {
                let Ok(line) = self.lines.try_recv() else { return Ok(()) };
                self.unsent = line;
            }
            let written = self.input.write(&self.unsent)?;
            self.unsent.drain(..written);
        }
    }
}

//! Replays a lockstep run to a chosen point, and freezes it for inspection or serves gdb.
//!
//! A lockstep run is deterministic, so a replay recreates the nodes' state before a failure.
//! `whitewater debug` and `logs --print` build on this.

pub mod foreground;
pub mod prints;
pub mod recording;
pub mod session;
pub mod statement;
pub mod tools;

use std::time::Duration;

use anyhow::{Context as _, anyhow};
use cluster::host::scratch::Scratch;
use engine::coordinator::Snapshot;
use engine::driver::sim::freeze::{Debugger, Frozen};
use engine::driver::{Watcher, storage};
use results::RunDir;
use search::executor::frontend::usage;
use search::replay::{Difference, Replay, first_difference};
use search::run::RunResult;
use tokio::runtime::Runtime;
use tracer::inspect::Request;

/// How a replay ended.
pub enum Outcome<T> {
    Inspected(T),
    /// The run ended first, perhaps after diverging.
    Ended {
        difference: Option<Difference>,
        /// `None` if the recording has no digest.
        digest_holds: Option<bool>,
    },
    Cancelled,
}

struct Session<'a, T> {
    node: usize,
    request: Request,
    begin: &'a dyn Fn(&RunDir),
    inspect: &'a mut dyn FnMut(&Frozen) -> anyhow::Result<T>,
    result: Option<anyhow::Result<T>>,
}

impl<T> Watcher for Session<'_, T> {
    fn begin(&mut self, run: &RunDir) {
        (self.begin)(run);
    }

    fn show(&mut self, _: Duration, _: &Snapshot) {}

    fn debugger(&mut self) -> Option<&mut dyn Debugger> {
        Some(self)
    }
}

impl<T> Debugger for Session<'_, T> {
    fn request(&self) -> (usize, Request) {
        (self.node, self.request.clone())
    }

    fn is_cancelled(&self) -> bool {
        self.request.stub.is_none() && foreground::is_interrupted()
    }

    fn inspect(&mut self, frozen: Result<Frozen, String>) {
        self.result = Some(frozen.map_err(|why| anyhow!(why)).and_then(|frozen| {
            tools::wait_until_stopped(&frozen.node)?;
            (self.inspect)(&frozen)
        }));
        // Restore the default signal actions: reaping the node blocks while a debugger is attached,
        // and Ctrl-C must still work.
        if self.request.stub.is_none() {
            foreground::catch_signals(false);
        }
    }
}

/// Replays into a temporary directory, which `begin` receives, and calls
/// `inspect` while the cluster is frozen.
pub fn freeze<T>(
    replay: &Replay,
    node: usize,
    request: Request,
    runtime: &Runtime,
    begin: &dyn Fn(&RunDir),
    inspect: &mut dyn FnMut(&Frozen) -> anyhow::Result<T>,
) -> anyhow::Result<Outcome<T>> {
    let out = Scratch::new_unless("debug", storage::is_nearly_full)
        .context("cannot create a temporary directory")?;
    let mut session = Session { node, request, begin, inspect, result: None };
    let (_sender, interrupts) = tokio::sync::mpsc::channel(1);
    foreground::catch_signals(true);
    let run = replay.prepared.run(replay.manifest.seed, out.path(), interrupts, &mut session);
    let finished = runtime.block_on(run)?;

    let ended = || {
        let Replay { recorded, manifest, .. } = replay;
        let was_cut_off = manifest.times.end.is_none();
        Ok(Outcome::Ended {
            difference: first_difference(recorded, &finished.run_dir, was_cut_off)?,
            digest_holds: (!manifest.digest.is_empty()).then(|| finished.digest == manifest.digest),
        })
    };
    let is_cancelled = Debugger::is_cancelled(&session);
    match (session.result, finished.result) {
        (Some(result), _) => result.map(Outcome::Inspected),
        _ if is_cancelled => Ok(Outcome::Cancelled),
        // The recorded run has ended in the same way.
        (_, RunResult::NeverServed(_)) if replay.manifest.times.ready.is_none() => ended(),
        (_, RunResult::NeverServed(why) | RunResult::Unsupported(why)) => Err(usage(why).into()),
        (_, RunResult::Judged(verdict)) => match verdict.harness_failures.first() {
            Some(failure) => Err(anyhow!("the replay failed: {}", failure.reason)),
            None => ended(),
        },
    }
}

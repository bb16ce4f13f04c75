//! Attributes the crash of a process to the exit of its node, or records that the node survived it.
//!
//! A server often runs below a shell or a supervisor, or forks workers, so the exit status of its
//! node can hide a crash. The tracer sees the crashes of child processes too, and this module
//! writes them to the manifest for the judge.

use std::time::Duration;

use cluster::host::crash_log;
use cluster::host::guardian::ExitStatus;
use cluster::manifest::{ChildCrash, Crash};
use protocol::NodeId;
use tracer::Exit;

use super::machine::{Node, Traced};
use crate::coordinator::event::{Event, Nanos};
use crate::driver::record::records::Records;
use crate::driver::storage;

/// A shell or a supervisor passes on the status of its child within this time.
const DELAY_MAX: Nanos = 1_000_000_000;
/// A pipeline ends with another status, but at once.
const OTHER_STATUS_DELAY_MAX: Nanos = 50_000_000;

/// The maximum numbers of findings, and of notes, about child processes.
const CHILD_CRASHES_MAX: usize = 16;

impl Traced {
    /// Records the crash that led to a node's exit. The rules for exits then judge it, even if the
    /// process was the child of a shell or a supervisor.
    pub(super) fn attribute_crash(&mut self, exited: &Event, crash: Option<tracer::Crash>) {
        let Event::Exited { node, incarnation, status, by_us, log_tail, .. } = exited else {
            return;
        };
        if *by_us && !crash_log::has_crashed(*status, log_tail) {
            return;
        }
        let Some(crash) = crash.filter(|it| has_caused(it, *status, self.sim.now)) else { return };

        let (time, crash) = (crash.time, of_node(node, *incarnation, crash));
        self.sim.records.write(|recorder| {
            recorder.update(|manifest| {
                manifest.internal.child_crashes.retain(|it| it.time != time || it.crash != crash);
                manifest.internal.crashes.extend(Some(crash).filter(|it| !it.place.is_empty()));
            })
        });
    }

    pub(super) fn record_child_crashes(&mut self) {
        for at in 0..self.nodes.len() {
            let crashes = self.nodes[at].program.map(|it| self.machine.take_child_crashes(it));
            crashes.into_iter().flatten().for_each(|child| self.record_child_crash(at, child));
        }
    }

    fn record_child_crash(&mut self, at: usize, mut child: tracer::ChildCrash) {
        // Without a frame of the product, only a fatal signal or the runtime's report shows a crash.
        let has_place = !child.crash.place.is_empty();
        let mut was_survived = false;
        if let (Exit::Code(code), false) = (child.crash.exit, has_place) {
            if crash_log::is_crash(code, &child.stderr, Duration::from_nanos(child.silence)) {
                child.crash.signal = 0;
            } else if child.crash.signal == 0 {
                return;
            } else {
                was_survived = true;
            }
        }

        let node = &self.nodes[at];
        let log_tail = match has_place || child.stderr.is_empty() {
            true => self.sim.records.recorder.log_tail(&node.id),
            false => crash_log::excerpt(&child.stderr),
        };
        let excuse = match was_survived {
            true => Some("it handled the signal, and exited without a crash report"),
            false => self.excuse(node, &child, &log_tail),
        };
        let doubt = excuse.is_none().then(|| self.doubt(&child)).flatten();
        let record = ChildCrash {
            time: child.crash.time,
            is_undecided: doubt.is_some(),
            excuse: excuse.map(str::to_owned).or(doubt),
            crash: of_node(&node.id, node.incarnation, child.crash.clone()),
            executable: child.executable,
            log_tail,
        };
        add(&mut self.sim.records, record);

        if child.is_of_server && !was_survived {
            self.nodes[at].child_crash = Some(child.crash);
        }
    }

    /// Why the crash of a child process is no finding.
    fn excuse(
        &self,
        node: &Node,
        child: &tracer::ChildCrash,
        log: &[String],
    ) -> Option<&'static str> {
        if child.was_sent {
            return Some("another process sent the signal");
        }
        let status = status_of(&child.crash);
        self.sim.coordinator.excuse_for_crash(&node.id, status, log, node.is_terminating)
    }

    /// Why a crash without an excuse may still not be the server's fault.
    fn doubt(&self, child: &tracer::ChildCrash) -> Option<String> {
        if !child.is_of_server {
            return Some("it is not known to run the server's own code".to_owned());
        }
        let directories = [self.sim.launcher.run_dir.path(), self.sim.scratch.path()];
        storage::excuse(&directories, status_of(&child.crash), &[])
    }
}

/// Records a crash, unless it repeats one or the list is full.
fn add(records: &mut Records, new: ChildCrash) {
    let known = records.recorder.manifest().internal.child_crashes.iter();
    let mut alike = known.filter(|it| {
        it.excuse.is_some() == new.excuse.is_some() && it.is_undecided == new.is_undecided
    });
    // Assertions share the function that aborts.
    let message =
        |it: &ChildCrash| Some(crash_log::identify(&it.log_tail)?.replace(char::is_numeric, ""));
    let is_repeated = |it: &ChildCrash| {
        let (node, incarnation) = (it.crash.node.clone(), it.crash.incarnation);
        it.executable == new.executable
            && it.crash == Crash { node, incarnation, ..new.crash.clone() }
            && message(it) == message(&new)
    };

    if alike.clone().count() < CHILD_CRASHES_MAX && !alike.any(is_repeated) {
        records.write(|recorder| recorder.update(|it| it.internal.child_crashes.push(new)));
    }
}

fn has_caused(crash: &tracer::Crash, status: ExitStatus, now: Nanos) -> bool {
    let has_same_status = match (crash.exit, status) {
        (Exit::Code(own), ExitStatus::Code { code }) => own == code,
        (Exit::Signal(own), ExitStatus::Code { code }) => 128 + own == code,
        (own, ExitStatus::Signal { signal, .. }) => own == Exit::Signal(signal),
    };

    let delay = if has_same_status { DELAY_MAX } else { OTHER_STATUS_DELAY_MAX };
    now <= crash.time + delay
}

/// The signal of a crash, or else its exit code.
fn status_of(crash: &tracer::Crash) -> ExitStatus {
    match (crash.signal, crash.exit) {
        (0, Exit::Code(code)) => ExitStatus::Code { code },
        (signal, _) => ExitStatus::Signal { signal, core: false },
    }
}

fn of_node(node: &NodeId, incarnation: u32, crash: tracer::Crash) -> Crash {
    Crash {
        node: node.clone(),
        incarnation,
        signal: status_of(&crash).to_string(),
        was_handled: crash.was_handled,
        place: crash.place,
        offset: crash.offset,
    }
}

//! Attributes the crash of a process to the exit of its node.

use nix::sys::signal::Signal;
use tracer::Exit;

use crate::coordinator::event::{Event, Nanos};
use crate::host::guardian::ExitStatus;
use crate::manifest::Crash;

/// A shell or a supervisor passes on the status of its child within this time.
const DELAY_MAX: Nanos = 1_000_000_000;
/// A pipeline ends with another status, but at once.
const OTHER_STATUS_DELAY_MAX: Nanos = 50_000_000;

/// `None` if the node has survived this crash of one of its processes.
pub(super) fn behind(exited: &Event, crash: tracer::Crash, now: Nanos) -> Option<Crash> {
    let Event::Exited { node, incarnation, status, by_us: false, .. } = exited else { return None };
    let has_same_status = match (crash.exit, *status) {
        (Exit::Code(own), ExitStatus::Code { code }) => own == code,
        (Exit::Signal(own), ExitStatus::Code { code }) => 128 + own == code,
        (own, ExitStatus::Signal { signal, .. }) => own == Exit::Signal(signal),
    };

    let delay = if has_same_status { DELAY_MAX } else { OTHER_STATUS_DELAY_MAX };
    (now <= crash.time + delay).then_some(Crash {
        node: node.clone(),
        incarnation: *incarnation,
        signal: Signal::try_from(crash.signal).ok()?.to_string(),
        was_handled: crash.was_handled,
        place: crash.place,
        offset: crash.offset,
    })
}

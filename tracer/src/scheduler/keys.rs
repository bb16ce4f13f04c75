//! Draws that are keyed by what they concern, so that a rebuilt program gets the same ones.
//!
//! A key consists of the host, the instant, the subject, and the number of earlier draws with the
//! same three. Threads have no identity here, because a new thread would renumber the others.

use rustc_hash::FxHashMap;

use crate::clock::readings::PHASES_NS;
use crate::limits::{GO_TICK_NS, TICK_NS};
use crate::process::table::ProcessIndex;
use crate::random::Random;
use crate::time::{Nanos, SECOND};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Subject {
    /// The phase of the clock readings.
    Phase,
    /// The offset of the ticks of Go's timers.
    GoTick,
    Sync,
    PowerLoss,
    /// The first time slice of a thread, at this point of its process's I/O stream.
    Birth(u64),
    /// The end of a wait of this kind.
    Wakeup(u64),
    /// The end of a timeout of this length.
    Timeout(Nanos),
    /// The key of a new process.
    Process,
    /// The I/O of the process with this key.
    Io(u64),
}

impl Subject {
    fn words(self) -> [u64; 2] {
        match self {
            Subject::Phase => [0, 0],
            Subject::GoTick => [1, 0],
            Subject::Sync => [2, 0],
            Subject::PowerLoss => [3, 0],
            Subject::Birth(progress) => [4, progress],
            Subject::Wakeup(kind) => [5, kind],
            Subject::Timeout(length) => [6, length],
            Subject::Process => [7, 0],
            Subject::Io(key) => [8, key],
        }
    }
}

/// What a syscall means for the schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// It transfers data, or changes a file or a socket. Its process's stream decides about it.
    Io,
    /// It waits for other threads or for time, or wakes them. Its thread's stream decides about it.
    Wait,
    /// It reads a clock, a statistic or random bytes, or writes a log, and is no preemption point.
    Aside,
}

struct ProcessKeys {
    key: u64,
    is_go: bool,
    /// The instant for which `io` was keyed.
    instant: Option<Nanos>,
    io: Random,
}

#[derive(Default)]
pub(crate) struct Keys {
    pub(crate) seed: u64,
    /// The instant of `counts`.
    instant: Nanos,
    /// The number of draws by host and subject.
    counts: FxHashMap<(usize, Subject), u64>,
    processes: Vec<ProcessKeys>,
}

impl Keys {
    pub(crate) fn new(seed: u64) -> Keys {
        Keys { seed, ..Keys::default() }
    }

    fn stream(&self, host: usize, time: u64, subject: Subject, count: u64) -> Random {
        let [kind, detail] = subject.words();
        Random::keyed(self.seed, [host as u64, time, kind, detail, count])
    }

    /// A fresh stream. Threads that are born together get equal ones.
    pub(super) fn draw(&mut self, host: usize, now: Nanos, subject: Subject) -> Random {
        if std::mem::replace(&mut self.instant, now) != now {
            self.counts.clear();
        }
        let count = self.counts.entry((host, subject)).or_default();
        *count += u64::from(!matches!(subject, Subject::Birth(_)));
        let count = *count;
        self.stream(host, now, subject, count)
    }

    /// A priority that all wakeups for one reason share for a second.
    pub(super) fn lasting_priority(&self, host: usize, now: Nanos, subject: Subject) -> u64 {
        self.stream(host, now / SECOND, subject, 0).next()
    }

    pub(crate) fn phase(&self, host: usize, now: Nanos) -> u64 {
        let mut random = self.stream(host, now / TICK_NS, Subject::Phase, 0);
        PHASES_NS.start + random.below((PHASES_NS.end - PHASES_NS.start) as usize) as u64
    }

    /// The first tick of a host's Go processes that is not before `time`.
    pub(crate) fn go_tick(&self, host: usize, time: Nanos) -> Nanos {
        let offset = self.stream(host, 0, Subject::GoTick, 0).below(10) as u64 * (GO_TICK_NS / 10);
        time.saturating_add((GO_TICK_NS + offset - time % GO_TICK_NS) % GO_TICK_NS)
    }

    /// Notes a thread's process, which may be new.
    pub(super) fn add(&mut self, host: usize, process: ProcessIndex, now: Nanos) {
        while self.processes.len() <= process {
            let (key, io) = (self.draw(host, now, Subject::Process).next(), Random::default());
            self.processes.push(ProcessKeys { key, is_go: false, instant: None, io });
        }
    }

    pub(crate) fn exec(&mut self, process: ProcessIndex, is_go: bool) {
        self.processes[process].is_go = is_go;
    }

    pub(crate) fn is_go(&self, process: ProcessIndex) -> bool {
        self.processes[process].is_go
    }

    /// The stream of a process's I/O in this instant, whichever threads perform it.
    pub(super) fn io(&mut self, host: usize, process: ProcessIndex, now: Nanos) -> &mut Random {
        if self.processes[process].instant.replace(now) != Some(now) {
            let subject = Subject::Io(self.processes[process].key);
            self.processes[process].io = self.stream(host, now, subject, 0);
        }
        &mut self.processes[process].io
    }
}

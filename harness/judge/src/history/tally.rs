//! Counts a history's operations by outcome.

use std::collections::HashMap;

use checker::history::{Event, EventKind};
use checker::transactions::PlainEvents;
use serde_json::{Map, Value as Json};

use super::activity::{Observation, Observers};
use super::performance::{Performance, PerformanceMeter};

/// Counts of a history's operations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Operations invoked.
    pub invoked: u64,
    /// Completed with `ok`.
    pub ok: u64,
    /// Completed with `fail`.
    pub fail: u64,
    /// Completed with `info`.
    pub info: u64,
    /// Completed with `ok` and invoked after the first fault had taken effect.
    pub ok_invoked_after_first_effect: u64,
    /// Invoked and completed with `ok` within the span of [`FaultTimes`].
    pub ok_under_faults: u64,
    /// The line number of the last line, if it is incomplete.
    pub torn_line: Option<u64>,
    /// A compressed file is truncated, so more than one line may be missing.
    pub is_truncated: bool,
    /// The file is truncated and not in time order, so the missing operations may precede the
    /// remaining ones.
    pub lacks_causes: bool,
    /// Operations that were skipped because their process is not an integer.
    pub skipped: u64,
    /// The file has only completions.
    pub lacks_invocations: bool,
    /// Followed only in files.
    pub observation: Observation,
    /// Measured only for runs.
    pub performance: Option<Performance>,
}

impl Tally {
    /// Combines the tallies of two workloads of a run.
    #[must_use]
    pub fn and(self, other: Tally) -> Tally {
        Tally {
            invoked: self.invoked + other.invoked,
            ok: self.ok + other.ok,
            fail: self.fail + other.fail,
            info: self.info + other.info,
            ok_invoked_after_first_effect: self.ok_invoked_after_first_effect
                + other.ok_invoked_after_first_effect,
            ok_under_faults: self.ok_under_faults + other.ok_under_faults,
            torn_line: self.torn_line.or(other.torn_line),
            is_truncated: self.is_truncated || other.is_truncated,
            lacks_causes: self.lacks_causes || other.lacks_causes,
            skipped: self.skipped + other.skipped,
            lacks_invocations: self.lacks_invocations || other.lacks_invocations,
            observation: self.observation.and(other.observation),
            performance: match (self.performance, other.performance) {
                (Some(one), Some(other)) => Some(one.and(other)),
                (one, other) => one.or(other),
            },
        }
    }

    /// The entries for a verdict's `stats`.
    pub fn stats(&self) -> Map<String, Json> {
        let pending = self.invoked - (self.ok + self.fail + self.info).min(self.invoked);
        let counts = [
            ("operations", self.invoked),
            ("ok", self.ok),
            ("fail", self.fail),
            ("info", self.info),
            ("pending", pending),
        ];
        let mut stats: Map<String, Json> =
            counts.into_iter().map(|(name, count)| (name.to_owned(), count.into())).collect();
        if let Some(line) = self.torn_line {
            stats.insert("torn_line".to_owned(), line.into());
        }
        if let Some(performance) = self.performance {
            stats.insert("performance".to_owned(), performance.stats());
        }
        stats
    }
}

/// The period in which a run's faults were active.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultTimes {
    /// When the first fault took effect.
    pub first_effect_ns: u64,
    /// The start of the span in which successes are counted.
    pub from_ns: u64,
    /// The end of that span: the last heal.
    pub to_ns: u64,
}

/// The producer of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A standalone file.
    File,
    /// A run.
    Run {
        /// `None` if no fault took effect.
        faults: Option<FaultTimes>,
        /// Whether the system was given time to converge at the end.
        is_settled: bool,
    },
}

/// Builds a [`Tally`] from a stream of events.
pub struct Counter {
    pub tally: Tally,
    /// `None` if no fault took effect.
    faults: Option<FaultTimes>,
    /// The invocation times of pending operations that were invoked after the first effect.
    after: HashMap<i64, u64>,
    /// Present only for runs.
    pub meter: Option<PerformanceMeter>,
    /// Present only for files.
    observers: Option<Observers>,
}

impl Counter {
    pub fn new(origin: Origin) -> Counter {
        let (faults, meter) = match origin {
            Origin::File => (None, None),
            Origin::Run { faults, .. } => {
                (faults, Some(PerformanceMeter::new(faults.map(|it| it.first_effect_ns))))
            }
        };
        let observers = (origin == Origin::File).then(Observers::default);
        Counter { tally: Tally::default(), faults, after: HashMap::new(), meter, observers }
    }

    /// Counts a batch of compact transactions.
    pub fn count_plain(&mut self, events: &PlainEvents) {
        self.tally.invoked += events.count(EventKind::Invoke);
        self.tally.ok += events.count(EventKind::Ok);
        self.tally.fail += events.count(EventKind::Fail);
        self.tally.info += events.count(EventKind::Info);
        if let Some(observers) = &mut self.observers {
            observers.note_plain(events);
            self.tally.observation = observers.observation;
        }
    }

    pub fn count(&mut self, event: &Event, time_ns: Option<u64>) {
        let tally = &mut self.tally;
        match event.kind {
            EventKind::Invoke => tally.invoked += 1,
            EventKind::Ok => tally.ok += 1,
            EventKind::Fail => tally.fail += 1,
            EventKind::Info => tally.info += 1,
        }
        if let Some(observers) = &mut self.observers {
            observers.note(event);
            tally.observation = observers.observation;
        }
        if let (Some(meter), Some(time_ns)) = (&mut self.meter, time_ns) {
            meter.observe(event, time_ns);
        }
        let Some(faults) = self.faults else { return };
        if event.kind == EventKind::Invoke {
            if let Some(time_ns) = time_ns.filter(|time_ns| *time_ns > faults.first_effect_ns) {
                self.after.insert(event.process, time_ns);
            }
        } else if let Some(invoked_ns) = self.after.remove(&event.process)
            && event.kind == EventKind::Ok
        {
            tally.ok_invoked_after_first_effect += 1;
            // An operation that blocks until the last heal does not count as a success under
            // faults.
            let ends_in_time = time_ns.is_some_and(|time_ns| time_ns < faults.to_ns);
            tally.ok_under_faults += u64::from(invoked_ns > faults.from_ns && ends_in_time);
        }
    }
}

#[cfg(test)]
mod tests {
    use checker::value::Value;

    use super::*;

    #[test]
    fn a_success_under_faults_begins_and_ends_within_their_span() {
        let faults = Some(FaultTimes { first_effect_ns: 5, from_ns: 10, to_ns: 20 });
        for (invoked, completed, kind, expected) in [
            (11, 19, EventKind::Ok, (1, 1)),
            (11, 19, EventKind::Info, (0, 0)),
            (4, 19, EventKind::Ok, (0, 0)),
            (9, 19, EventKind::Ok, (1, 0)),
            (11, 21, EventKind::Ok, (1, 0)),
        ] {
            let mut counter = Counter::new(Origin::Run { faults, is_settled: true });
            for (kind, time_ns) in [(EventKind::Invoke, invoked), (kind, completed)] {
                let (f, value) = ("read".into(), Value::Null);
                let event = Event { line: 1, process: 0, kind, f, key: None, value, failure: None };
                counter.count(&event, Some(time_ns));
            }
            let tally = counter.tally;
            assert_eq!((tally.ok_invoked_after_first_effect, tally.ok_under_faults), expected);
        }
    }
}

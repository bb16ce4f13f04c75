//! Seeded bugs in the application, one for each check of the family. The library is unmodified.

use whitewater_node::{Bug, Launch, OrExit};

use crate::storage::{Store, Write};

pub const FORGETS_PROMISES: Bug = Bug::new(
    "forgets-promises",
    "storage recovers the accepted round as its promise",
    "promises-kept",
    &["kill"],
);
pub const FORGETS_ACCEPTED: Bug = Bug::new(
    "forgets-accepted",
    "storage recovers only the decided entries",
    "chosen-stays-chosen",
    &["kill"],
);
pub const APPLIES_UNDECIDED: Bug = Bug::new(
    "applies-undecided",
    "the leader applies its whole log, not only the decided prefix",
    "decision-quorum",
    &["partition"],
);

pub fn is_on(launch: &Launch, bug: Bug) -> bool {
    launch.bugs.iter().any(|name| name == bug.name)
}

/// Applies the storage bugs to a recovered store.
pub fn forget(launch: &Launch, store: &mut Store) {
    if is_on(launch, FORGETS_PROMISES) && store.state.promise.is_some() {
        store.state.promise = Some(store.state.accepted_round.unwrap_or_default());
    }
    if is_on(launch, FORGETS_ACCEPTED) {
        store.call([Write::Truncate(store.state.decided)]).or_exit("truncate the log");
    }
}

//! Duplicated messages must not amplify traffic.
//!
//! If one reply can trigger more than one new message, a duplicating network makes the traffic grow
//! exponentially with each round trip.

use std::time::Duration;

use whitewater_raft::bugs::Bugs;

use super::cluster::{Cluster, FaultRates};
use super::simulation::draw;

/// The number of seeds. It is large enough for `draw` to produce every cluster size, fault rate and
/// snapshot setting.
const SCHEDULES: u64 = 192;
const SECONDS: u64 = 3;
/// The limit on messages that the whole cluster sends per virtual second. The observed peak is less
/// than half of this limit.
const SENT_PER_SECOND_MAX: u64 = 1_000;

#[test]
#[ignore = "second tier"]
fn duplicated_messages_do_not_multiply() {
    for seed in 0..SCHEDULES {
        let (nodes, features, rates) = draw(seed);
        let rates = FaultRates { duplicate: 1000, ..rates };
        let mut cluster = Cluster::new(nodes, features, Bugs::NONE, rates, seed);
        for second in 0..SECONDS {
            let before = cluster.sent;
            // Check every millisecond, so that a message storm fails the test instead of hanging
            // it.
            for _ in 0..1000 {
                cluster.run(Duration::from_millis(1));
                let sent = cluster.sent - before;
                assert!(
                    sent <= SENT_PER_SECOND_MAX,
                    "seed {seed}, second {second}: more than {SENT_PER_SECOND_MAX} messages"
                );
            }
        }
    }
}

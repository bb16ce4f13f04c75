//! The named scenarios: what each needs, and how it steers the cluster.

use serde_json::json;

use super::record::Record;
use super::script::{Script, groups, only, star};
use super::situations::{self, Reached};

/// An optional capability of a system.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// The system emits this trace event, which is expected in every run.
    Event(&'static str),
    Durability,
    Snapshots,
    Membership,
}

/// A named scenario.
pub struct Case {
    pub id: &'static str,
    pub title: &'static str,
    pub needs: &'static [Need],
    /// Scripts the scenario. The flag selects the second variation instead of the first.
    pub steer: fn(&mut Script, bool),
    pub reached: fn(&Record) -> Reached,
    /// The rule that the scenario tests.
    pub rule: &'static str,
}

const LEADER: Need = Need::Event("leader");
const APPEND: Need = Need::Event("append");
const VOTE: Need = Need::Event("vote");

pub const CASES: &[Case] = &[
    Case {
        id: "figure-7",
        title: "a new leader repairs divergent logs",
        needs: &[LEADER, APPEND],
        steer: figure_7,
        reached: situations::figure_7,
        rule: "Votes compare the last term before the last index, and AppendEntries checks the previous entry's term (Raft paper, 5.3 and 5.4.1).",
    },
    Case {
        id: "figure-8",
        title: "an entry on a majority is overwritten",
        needs: &[LEADER, APPEND],
        steer: figure_8,
        reached: situations::figure_8,
        rule: "A leader counts replicas only for entries of its own term (Raft paper, 5.4.2).",
    },
    Case {
        id: "split-vote",
        title: "two candidates split the votes of a term",
        needs: &[LEADER, VOTE],
        steer: split_vote,
        reached: situations::split_vote,
        rule: "A candidate needs a majority of all voters in one term, and retries after a random timeout (Raft paper, 5.2).",
    },
    Case {
        id: "vote-restart",
        title: "a voter restarts between its vote and the reply",
        needs: &[LEADER, VOTE, Need::Durability],
        steer: vote_restart,
        reached: situations::vote_restart,
        rule: "Term and vote are persisted together, before the reply (Raft paper, figure 2).",
    },
    Case {
        id: "deposed-read",
        title: "a deposed leader receives a read",
        needs: &[LEADER],
        steer: deposed_read,
        reached: situations::deposed_read,
        rule: "A leader confirms its leadership with a majority before it serves a read (Raft paper, 8).",
    },
    Case {
        id: "snapshot-conflict",
        title: "a snapshot replaces a conflicting log",
        needs: &[LEADER, APPEND, Need::Snapshots],
        steer: snapshot_conflict,
        reached: situations::snapshot_conflict,
        rule: "A follower discards its log unless it contains the snapshot's last entry (Raft paper, figure 13).",
    },
    Case {
        id: "membership-overlap",
        title: "two leaders start competing membership changes",
        needs: &[LEADER, APPEND, Need::Membership],
        steer: membership_overlap,
        reached: situations::membership_overlap,
        rule: "Use joint consensus, or change one voter at a time after a commit in the leader's term. Truncation restores the previous configuration (Raft dissertation, 4).",
    },
    Case {
        id: "disruptive-rejoin",
        title: "a node rejoins after campaigning in isolation",
        needs: &[LEADER, APPEND],
        steer: disruptive_rejoin,
        reached: situations::disruptive_rejoin,
        rule: "A leader steps down on a higher term, also in a reply. With PreVote, a node raises its term only after a majority agrees (Raft dissertation, 9.6).",
    },
];

fn figure_7(script: &mut Script, short_conflict: bool) {
    script.establish(5);
    script.replicate(&[5], if short_conflict { 2 } else { 12 });
    script.elect(4, &[1, 3]);
    script.hold(star(4, &[1, 2, 3]), 1.0);
    script.replicate(&[4, 1, 2], 3);
    script.replicate(&[4], 2);
    // Node 5 must lose this election, however long its log is.
    script.hold(star(5, &[2, 3]), 3.0);
    script.elect(1, &[2, 3]);
    script.replicate(&[1, 2, 3], 1);
}

fn figure_8(script: &mut Script, without_heartbeat: bool) {
    // Figure 8 (a) of the Raft paper.
    script.establish(1);
    script.replicate(&[1, 2], 1);
    // Figure 8 (b): S5 is elected, and appends an entry that it does not replicate.
    script.elect(5, &[3, 4]);
    script.replicate(&[5], 1);
    // Figure 8 (c): S1 is elected again. A no-op of its new term may reach S3, but must not reach
    // S2 as well.
    script.elect(1, &[2, 3]);
    let heartbeat = script.heartbeat();
    if !without_heartbeat {
        // S1 learns that S2 has the old entry, but only once S1 can no longer send anything to S2.
        script.hold(groups(&[&[1, 3], &[2]]), 0.5 * heartbeat);
        script.delaying((2, 1), heartbeat, |script| script.hold(star(1, &[2, 3]), 1.2 * heartbeat));
        script.hold(star(1, &[2, 3]).without((1, 2)), 2.0 * heartbeat);
    }
    script.hold(only(&[1, 3]), 1.0);
    // Figure 8 (d): S5 is elected again, and replicates its own log.
    script.elect(5, &[2, 4]);
    script.replicate(&[5, 2, 4], 1);
}

/// Lets leadership and leases expire, so that pre-votes are granted.
fn isolate_all(script: &mut Script) {
    script.hold(groups(&[&[1], &[2], &[3], &[4], &[5]]), 2.5);
}

fn split_vote(script: &mut Script, without_pre_vote: bool) {
    script.hold(only(&[1, 2, 3, 4, 5]), 1.0);
    if !without_pre_vote {
        isolate_all(script);
        // The fifth node grants both pre-votes, and misses both elections.
        for (candidate, voter) in [(1, 2), (3, 4)] {
            script.hold_until(star(candidate, &[voter, 5]), 4.0, script.vote(candidate, candidate));
            script.hold(only(&[candidate, voter]), 0.3);
        }
    }
    script.hold(groups(&[&[1, 2], &[3, 4]]), 5.0);
}

fn vote_restart(script: &mut Script, without_pre_vote: bool) {
    script.establish(5);
    if !without_pre_vote {
        isolate_all(script);
        script.hold_until(star(1, &[2, 4]), 4.0, script.vote(1, 1));
    }
    script.campaign(1, &[2], script.vote(2, 1));
    script.crash(2);
    // A rival candidate requests a vote in the same term.
    if !without_pre_vote {
        script.hold_until(groups(&[&[3, 4], &[3, 5], &[2]]), 4.0, script.vote(3, 3));
    }
    script.hold(star(3, &[2, 4]), 2.0);
}

fn deposed_read(script: &mut Script, is_paused: bool) {
    script.establish(1);
    if is_paused {
        script.elect(2, &[3, 4]);
        script.replicate(&[2, 3, 4], 1);
        script.read(1);
        script.hold(only(&[2, 3, 4]), 0.1);
    } else {
        let split = || groups(&[&[1, 5], &[2, 3, 4]]);
        script.hold_until(split(), 8.0, json!({ "trace": "leader" }));
        for _ in 0..4 {
            script.write(2, 1);
            script.hold(split(), 0.15);
            script.read(1);
        }
    }
    script.hold(groups(&[&[1, 5], &[2, 3, 4]]), 1.0);
}

fn snapshot_conflict(script: &mut Script, short_conflict: bool) {
    script.establish(1);
    script.replicate(&[1], if short_conflict { 3 } else { 30 });
    script.elect(2, &[3, 4]);
    for _ in 0..4 {
        script.replicate(&[2, 3, 4], 5);
    }
    // Some libraries compact on a timer.
    script.hold(only(&[2, 3, 4]), 3.0);
    // A blocked connection from the old leader may still deliver the entries, so let another node
    // take over.
    script.elect(3, &[4, 5]);
    let installed = script.event(1, "snap", json!({ "op": "install" }));
    script.hold_until(star(3, &[1, 4, 5]), 10.0, installed);
}

fn membership_overlap(script: &mut Script, one_voter: bool) {
    script.establish(1);
    script.reconfiguring(1, if one_voter { &[1, 2, 3, 4] } else { &[1, 2] }, |script| {
        script.hold(only(&[1, 2]), 0.3);
        script.replicate(&[1, 2], 1);
        script.elect(3, &[4, 5]);
    });
    script.reconfiguring(3, &[2, 3, 4, 5], |script| {
        // The first membership request arrives before the leader can commit an entry of its own
        // term.
        script.delaying((5, 3), 0.25, |script| script.hold(star(3, &[4, 5]), 0.3));
        script.hold(star(3, &[4, 5]), 3.0);
        script.replicate(&[3, 4, 5], 1);
    });
}

fn disruptive_rejoin(script: &mut Script, wins_pre_vote: bool) {
    script.establish(1);
    if wins_pre_vote {
        // Node 5 wins a pre-vote and raises its term, before the leader notices that it has lost
        // its majority.
        script.hold(groups(&[&[1, 2, 3], &[4], &[5]]), 0.5);
        script.hold(groups(&[&[1, 2, 3], &[4]]), 1.0);
        script.hold(groups(&[&[1, 2], &[3], &[4]]), 0.55);
        script.hold_until(groups(&[&[1, 2], &[3, 5], &[4, 5]]), 1.0, script.vote(5, 5));
    }
    let isolated = || groups(&[&[1, 2, 3, 4], &[5]]);
    script.hold(isolated(), 1.0);
    script.write(1, usize::from(wins_pre_vote));
    script.hold(isolated(), 5.0);
}

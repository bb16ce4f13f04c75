//! The staged scripts: for each case, the partitions, crashes and operations that
//! steer five nodes into its situation.
//!
//! Implementations differ, for example in PreVote, so most scripts have two variations. The flag
//! selects the second.

use serde_json::{Value as Json, json};

use super::script::{ALL, Node, Script, groups, only, star};

/// A key that no other write overwrites.
const FRESH_KEY: usize = 9;

fn any_leader() -> Json {
    json!({ "trace": "leader" })
}

fn installed(script: &Script, node: Node) -> Json {
    script.event(node, "snap", json!({ "op": "install" }))
}

pub fn figure_7(script: &mut Script, short_conflict: bool) {
    script.establish(5);
    script.replicate(&[5], if short_conflict { 2 } else { 12 });
    script.elect(4, &[1, 3]);
    script.hold(star(4, &[1, 2, 3]), 1.0);
    script.replicate(&[4, 1, 2, 3], 1);
    script.replicate(&[4, 1, 2], 3);
    script.replicate(&[4], 2);

    // Node 5 must lose however long its log is, and node 3 despite its last term.
    script.canvass(5, &[2, 3]);
    script.canvass(3, &[1, 2]);
    // Only node 1 can win, and it needs the vote of node 5.
    script.expect(only(&[1, 3, 5]), any_leader());
    script.replicate(&[1, 2, 3], 1);
}

pub fn figure_8(script: &mut Script, without_heartbeat: bool) {
    // Figure 8 (a) of the Raft paper.
    script.establish(1);
    script.duplicating(&[(2, 1)], |script| script.replicate(&[1, 2], 1));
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

pub fn split_vote(script: &mut Script, without_pre_vote: bool) {
    script.hold(only(&ALL), 1.0);
    script.duplicating(&[(2, 1), (4, 3), (1, 2), (3, 4)], |script| {
        if !without_pre_vote {
            isolate_all(script);
            // The fifth node grants both pre-votes, and misses both elections.
            for (candidate, voter) in [(1, 2), (3, 4)] {
                script.hold_until(
                    star(candidate, &[voter, 5]),
                    4.0,
                    script.vote(candidate, candidate),
                );
                script.hold(only(&[candidate, voter]), 0.3);
            }
        }
        script.hold(groups(&[&[1, 2], &[3, 4]]), 5.0);
    });
    script.hold(groups(&[&[1], &[2], &[3], &[4]]), 1.5);
    script.expect(only(&[1, 2, 3]), any_leader());
}

pub fn vote_restart(script: &mut Script, without_pre_vote: bool) {
    script.establish(5);
    if !without_pre_vote {
        isolate_all(script);
        script.hold_until(star(1, &[2, 4]), 4.0, script.vote(1, 1));
    }
    script.campaign(1, &[2], script.vote(2, 1));
    script.crash(&[2]);
    // A rival candidate requests a vote in the same term.
    if !without_pre_vote {
        script.hold_until(groups(&[&[3, 4], &[3, 5], &[2]]), 4.0, script.vote(3, 3));
    }
    script.hold(star(3, &[2, 4]), 2.0);
}

/// Node 1 restarts as a candidate or leader, and node 4 needs its vote in the same term.
fn restart_before_rival(script: &mut Script, has_pre_vote: bool, wins: bool) {
    let campaign_and_crash = |script: &mut Script| {
        let first =
            if has_pre_vote { star(1, &[2, 3]) } else { only(&[1]).with(&[(1, 2), (1, 3)]) };
        script.hold_until(first, 4.0, script.vote(1, 1));
        if wins {
            script.hold_until(star(1, &[2, 3]), 2.0, script.event(1, "leader", json!({})));
        }
        script.crash(&[1]);
        script.mark();
        script.hold(only(&[1]), 0.2);
    };

    script.establish(5);
    if has_pre_vote {
        // The rival could not win a pre-vote later, so its request must already be on its way.
        isolate_all(script);
        script.withholding(&[(4, 1)], |script| {
            script.hold_until(star(4, &[3, 5]).with(&[(4, 1)]), 4.0, script.vote(4, 4));
            script.hold(only(&[4, 5]).with(&[(4, 1)]), 0.1);
            campaign_and_crash(script);
        });
    } else {
        campaign_and_crash(script);
        script.hold_until(only(&[4]).with(&[(4, 1), (4, 5)]), 4.0, script.vote(4, 4));
        script.mark();
    }
    script.hold(star(4, &[1, 5]), 1.0);
}

pub fn candidate_restart(script: &mut Script, has_pre_vote: bool) {
    restart_before_rival(script, has_pre_vote, false);
}

pub fn leader_restart(script: &mut Script, has_pre_vote: bool) {
    restart_before_rival(script, has_pre_vote, true);
}

pub fn deposed_read(script: &mut Script, is_paused: bool) {
    script.establish(1);
    if is_paused {
        script.elect(2, &[3, 4]);
        script.replicate(&[2, 3, 4], 1);
        script.read(1, 0);
        script.hold(only(&[2, 3, 4]), 0.1);
    } else {
        let split = || groups(&[&[1, 5], &[2, 3, 4]]);
        script.hold_until(split(), 8.0, any_leader());
        for _ in 0..4 {
            script.write(2, 1);
            script.hold(split(), 0.15);
            script.read(1, 0);
        }
    }
    script.hold(groups(&[&[1, 5], &[2, 3, 4]]), 1.0);
}

pub fn snapshot_conflict(script: &mut Script, short_conflict: bool) {
    script.establish(1);
    script.replicate(&[1], if short_conflict { 3 } else { 30 });
    script.elect(2, &[3, 4]);
    for _ in 0..4 {
        script.replicate(&[2, 3, 4], 5);
    }
    // Some libraries compact on a timer.
    script.hold(only(&[2, 3, 4]), 3.0);

    // A successor sends a snapshot of an older term, and has no entries in a blocked connection.
    // But its first request may shorten the conflicting log.
    let leader = if script.attempt.is_multiple_of(4) { 2 } else { 3 };
    if leader == 3 {
        script.elect(3, &[4, 5]);
    }
    script.expect(star(leader, &[1, 4, 5]), installed(script, 1));
}

pub fn membership_overlap(script: &mut Script, one_voter: bool) {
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

pub fn disruptive_rejoin(script: &mut Script, wins_pre_vote: bool) {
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

pub fn restart_roles(script: &mut Script, deposes_leader: bool) {
    // Node 1 truncates its log without having voted, and node 5 campaigns.
    script.establish(1);
    script.replicate(&[1], 2);
    script.elect(2, &[3, 4]);
    script.replicate(&[2, 1, 3, 4], 1);
    script.hold(groups(&[&[1, 2, 3, 4], &[5]]), 2.5);

    if deposes_leader {
        // Node 1 learns a term from a vote request, and the leader from the reply of node 1.
        script.hold_until(
            groups(&[&[1, 2, 3, 4], &[1, 5]]),
            2.0,
            script.event(2, "hard", json!({})),
        );
    } else {
        script.write(2, 1);
        script.hold_until(only(&[2, 3, 4]), 0.5, script.event(2, "commit", json!({})));
    }
    script.crash(&ALL);
    script.mark();
    script.expect(groups(&[&[1, 3, 5], &[2], &[4]]), any_leader());
}

pub fn idle_leader(script: &mut Script, last_is_down: bool) {
    script.establish(1);
    script.write(1, 25);
    script.hold(only(if last_is_down { &[1, 2, 3, 4] } else { &[1, 3, 4, 5] }), 10.0);
    script.mark();
}

/// Without writes, the follower's log stays up to date, so only the others' leases keep it from winning.
pub fn idle_link(script: &mut Script, is_one_way: bool) {
    script.establish(1);
    let topology = only(&ALL).without((1, 2));
    script.hold(if is_one_way { topology } else { topology.without((2, 1)) }, 10.0);
    script.mark();
}

pub fn stale_append(script: &mut Script, reaches_candidate: bool) {
    let links = [(1, 2), (1, 3), (1, 4)];
    script.establish(1);
    script.withholding(&links, |script| {
        script.write(1, 2);
        script.hold(star(1, &[2, 3, 4]), 0.2);
        script.abandon_writes();
        script.elect(2, &[3, 4]);
        script.replicate(&[2, 3, 4], 3);
        if reaches_candidate {
            script.hold(groups(&[&[2, 3, 5], &[4]]), 1.5);
        }
    });

    // The old leader learns of the new term only from a reply.
    for _ in 0..2 {
        script.hold(groups(&[&[2, 3, 5], &[1, 3], &[4]]).with(&links), 0.4);
        script.write(1, 1);
    }
}

/// With PreVote, only a node that has won its pre-vote becomes a candidate.
fn win_pre_vote(script: &mut Script, candidate: Node, voters: &[Node]) {
    isolate_all(script);
    script.hold_until(star(candidate, voters), 4.0, script.vote(candidate, candidate));
}

/// The requests of candidate 3 arrive after another node's election, and after `stages`.
fn delay_requests(script: &mut Script, has_pre_vote: bool, stages: impl FnOnce(&mut Script)) {
    let links = [(3, 1), (3, 2), (3, 4), (3, 5)];
    script.establish(5);
    if has_pre_vote {
        win_pre_vote(script, 3, &[2, 4]);
    }

    script.withholding(&links, |script| {
        let unheard = || groups(&[&[1, 2, 4, 5], &[3]]).with(&links);
        if !has_pre_vote {
            script.hold_until(unheard(), 2.0, script.vote(3, 3));
        }
        script.hold(unheard(), 0.05);
        script.hold_until(only(&[1, 2, 4]), 8.0, any_leader());
        script.hold(only(&[1, 2, 4]), 0.3);
        stages(script);
    });
    script.hold(groups(&[&[1, 2, 4], &[5]]).with(&links), 0.3);
}

pub fn late_request(script: &mut Script, has_pre_vote: bool) {
    delay_requests(script, has_pre_vote, |_| {});
}

pub fn stale_request(script: &mut Script, has_pre_vote: bool) {
    delay_requests(script, has_pre_vote, |script| {
        script.hold(groups(&[&[1], &[2], &[4]]), 2.5);
        script.hold_until(only(&[1, 2, 4]), 8.0, any_leader());
        // Node 5 learns the term, but neither votes nor gets entries.
        script.hold(only(&[1, 2, 4]), 0.1);
        script.hold(groups(&[&[1, 2, 4], &[5]]).with(&[(1, 5), (2, 5), (4, 5)]), 0.4);
        if script.attempt % 4 >= 2 {
            // Some voters ignore all requests until the leader's lease has expired.
            script.hold(groups(&[&[1, 2, 4], &[5]]), script.lease());
        }
    });
}

pub fn stale_votes(script: &mut Script, has_pre_vote: bool) {
    let links = [(2, 1), (3, 1)];
    script.establish(5);
    if has_pre_vote {
        win_pre_vote(script, 1, &[2, 3]);
    }

    script.withholding(&links, |script| {
        script.campaign(1, &[2, 3], script.vote(2, 1));
        script.hold(star(1, &[2, 3]), 0.1);
        script.hold_until(
            star(1, if has_pre_vote { &[4, 5] } else { &[] }),
            4.0,
            script.vote(1, 1),
        );
    });
    script.hold(only(&[1]).with(&links), 0.3);
}

pub fn stale_ack(script: &mut Script, _: bool) {
    // Node 2 acknowledges four entries in time, and two too late. Node 1 loses them all.
    script.establish(1);
    script.write(1, 4);
    script.hold(only(&[1, 2]), 0.2);
    script.withholding(&[(2, 1)], |script| {
        script.replicate(&[1, 2], 2);
        script.elect(3, &[4, 5]);
        script.replicate(&[3, 1, 4, 5], 1);
        script.elect(1, &[4, 5]);
        script.write(1, 5);
        script.hold(only(&[1, 4]), 0.2);
    });

    script.hold(only(&[1, 4]).with(&[(2, 1)]), 0.3);
    overrule(script, 3, [2, 5]);

    // Node 2 must not have applied the entries that it lost.
    script.elect(2, &[3, 5]);
    script.replicate(&[2, 3, 5], 6);
    script.read(2, FRESH_KEY);
    script.hold(only(&[2, 3, 5]), 0.5);
}

/// Elects a leader that lacks the entries which a wrong count would have committed.
fn overrule(script: &mut Script, leader: Node, voters: [Node; 2]) {
    script.abandon_writes();
    script.elect(leader, &voters);
    script.write_key(leader, FRESH_KEY);
    script.hold(star(leader, &voters), 0.5);
    script.read(leader, 0);
    script.hold(star(leader, &voters), 0.5);
}

pub fn late_ack(script: &mut Script, _: bool) {
    let links = [(2, 1), (3, 1)];
    script.establish(1);
    script.withholding(&links, |script| {
        for topology in [star(1, &[2, 3]), only(&[1])] {
            script.write(1, 1);
            script.hold(topology, 0.2);
        }
    });

    script.hold(only(&[1]).with(&links), 0.2);
    overrule(script, 2, [3, 4]);
}

pub fn late_copies(script: &mut Script, before_compaction: bool) {
    script.scattering(8.0, |script| {
        script.hold(only(&ALL), 1.5);
        for node in ALL {
            script.write(node, if before_compaction { 1 } else { 5 });
            script.hold(only(&ALL), 0.2);
        }
    });
    script.hold(only(&ALL), 8.0);
}

/// Lets nodes 1 to 3 write and compact, which some libraries do on a timer, or only in batches.
fn compact(script: &mut Script, writes: usize) {
    script.establish(1);
    script.replicate(&[1, 2, 3], writes);
    script.replicate(&[1, 2, 3], [1, 2, 0][script.attempt as usize % 3]);
    script.hold(only(&[1, 2, 3]), 3.0);
}

pub fn late_snapshot(script: &mut Script, reaches_leader: bool) {
    let topology = || star(1, &[2, 3, 5]);
    compact(script, 20);
    script.scattering(10.0, |script| {
        // Without replies, the leader repeats the transfer, and the late chunks interleave.
        script.hold(topology().without((5, 1)), 1.5);
        script.hold(topology(), 2.0);
    });

    script.write(1, 12);
    script.hold(topology(), 0.5);
    script.mark();
    if reaches_leader {
        script.elect(5, &[2, 3]);
    }
    script.hold(only(&ALL), 10.0);
}

pub fn snapshot_prefix(script: &mut Script, _: bool) {
    // The leader compacts entries that node 5 has, before it learns that node 5 has more.
    script.establish(1);
    script.withholding(&[(5, 1)], |script| {
        script.withholding(&[(3, 1)], |script| {
            for (writes, followers) in [(12, &[2, 3, 5][..]), (1, &[2, 3, 5]), (3, &[2, 5])] {
                script.write(1, writes);
                script.hold(star(1, followers), 0.14);
            }
        });
        script.hold(groups(&[&[1, 2], &[5]]).with(&[(3, 1)]), 0.1);
        script.hold(star(1, &[2, 5]), 0.25);
        script.mark();
    });

    script.hold(only(&[1, 2]).with(&[(5, 1)]), 0.2);
    script.abandon_writes();
    script.expect(only(&[3, 4, 5]), any_leader());
}

pub fn snapshot_boundary(script: &mut Script, at_first_entry: bool) {
    if at_first_entry {
        script.elect(1, &[2, 3])
    } else {
        script.establish(1)
    }
    script.replicate(&[1], 1);

    // The snapshot gains one entry: a write, or the leader's no-op.
    script.elect(2, &[3, 4]);
    script.replicate(&[2, 3, 4], usize::from(script.attempt % 4 < 2));
    script.hold(only(&[2, 3, 4]), 3.0);
    // Some libraries compact only once a further entry exists.
    script.write(2, 1);
    script.hold(only(&[2]), 0.05);

    for (followers, timeouts) in [(&[1][..], 0.4), (&[1, 3, 4], 3.0)] {
        script.hold(star(2, followers), timeouts);
        script.mark();
    }
}

pub fn compacted_vote(script: &mut Script, restarts: bool) {
    // A node may keep entries before a snapshot that it takes, so node 3 must install its own.
    script.establish(1);
    script.replicate(&[1, 2, 4], 12);
    script.replicate(&[1, 2, 4], [1, 2, 0][script.attempt as usize % 3]);
    script.hold(only(&[1, 2, 4]), 3.0);
    script.hold_until(star(1, &[2, 3, 4]), 3.0, installed(script, 3));
    script.hold(star(1, &[2, 3, 4]), 1.0);
    if restarts && script.terms.is_durable {
        script.crash(&ALL);
    }
    script.canvass(5, &[2, 3]);
    script.elect(3, &[2, 5]);
    script.mark();
    script.expect(only(&[2, 3, 5]), installed(script, 5));
}

pub fn snapshot_serves(script: &mut Script, restarts: bool) {
    compact(script, 12);
    script.expect(star(1, &[2, 3, 5]), installed(script, 5));
    script.hold(star(1, &[2, 3, 5]), 1.0);
    if restarts && script.terms.is_durable {
        script.crash(&[5]);
    }

    // Only the snapshot has key 1.
    script.elect(5, &[2, 3]);
    script.replicate(&[5, 2, 3], 1);
    script.read(5, 1);
    script.hold(only(&[5, 2, 3]), 1.0);
    script.mark();
}

pub fn first_read(script: &mut Script, also_writes: bool) {
    // Node 1 acknowledges a write. Its followers have the entry, but never learn of the commit.
    script.establish(1);
    script.write(1, 1);
    script.hold_until(star(1, &[2, 3]), 1.0, script.event(1, "commit", json!({})));
    script.hold(only(&[1]), 0.1);

    script.elect(2, &[3, 4]);
    script.read(2, 0);
    if also_writes {
        script.write_key(2, FRESH_KEY);
    }
    script.hold(star(2, &[3, 4]), 1.0);
    script.mark();
}

pub fn overlapping_appends(script: &mut Script, has_pre_vote: bool) {
    let (old, new) = ((1, 5), (2, 5));
    script.establish(1);

    // Node 1 sends two entries to node 5, of which node 2 gets only the first.
    script.withholding(&[old, new], |script| {
        for followers in [&[2, 3, 5][..], &[5]] {
            script.write(1, 1);
            script.hold(star(1, followers), 0.2);
        }
        script.abandon_writes();

        let elected = script.event(2, "leader", json!({}));
        if has_pre_vote {
            script.hold_until(star(2, &[3, 4]).with(&[new]), 8.0, elected);
        } else {
            script.elect(2, &[3, 4]);
        }
        script.write(2, 1);
        script.hold(star(2, &[3, 4]).with(&[new]), 0.3);
    });

    // Node 5 finds the messages of both when it resumes, the older ones first.
    for link in [old, new] {
        script.hold(only(&[]).with(&[link]), 0.1);
    }
    script.hold(star(2, &[3, 4, 5]), 1.0);
}

pub fn outdated_term(script: &mut Script, has_pre_vote: bool) {
    script.establish(1);
    script.replicate(&[1], 1);

    // Only node 2 enters a later term.
    if has_pre_vote {
        win_pre_vote(script, 2, &[3, 4]);
    } else {
        script.hold_until(only(&[2]), 4.0, script.vote(2, 2));
    }
    script.hold(only(&[2]), 0.2);

    // Nodes 2 and 3 need the vote of node 1, whose log is longer.
    script.expect(only(&[1, 2, 3]), any_leader());
}

pub fn removed_node(script: &mut Script, is_idle: bool) {
    script.establish(1);

    // The last replies of node 5 arrive after its removal.
    script.delaying((5, 1), 2.0, |script| {
        script.write(1, 1);
        script.hold(only(&ALL), 0.3);
    });
    script.reconfiguring(1, &[1, 2, 3, 4], |script| {
        script.hold(only(&[1, 2, 3, 4]).with(&[(5, 1)]), 3.0);
        script.write(1, usize::from(!is_idle));

        // Node 5 cannot learn of its removal from the leader.
        script.hold(groups(&[&[1, 2, 3, 4], &[2, 3, 4, 5]]), 10.0);
        script.mark();
    });
    script.mark();
}

use cluster::observe::library::recognise;
use cluster::system::observer::Library::{self, EtcdRaft, HashicorpRaft, RaftRs};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use results::Overall::{self, Unknown, Valid, Violation};
use results::RunVerdict;

use crate::logs::Collector;

/// `1a` wins term 12 with the vote of `1b`.
const WINNER: &str = "1a became candidate at term 12; 1a received MsgVoteResp from 1b at term 12; 1a became leader at term 12";
const VOTER: &str = "1b became follower at term 12; \
    1b [logterm: 3, index: 9, vote: 0] cast MsgVote for 1a [logterm: 3, index: 9] at term 12; \
    raft.node: 1b lost leader 1c at term 12; raft.node: 1b elected leader 1a at term 12";

fn start(id: &str, term: u64) -> String {
    format!(
        "{id} became follower at term {term}; newRaft {id} [peers: [], term: {term}, commit: 9, applied: 0, lastindex: 9, lastterm: 3]"
    )
}

/// One line a second, from this minute on.
fn log(minute: u32, messages: &str) -> String {
    (10..)
        .zip(messages.split("; "))
        .map(|(second, it)| format!("2026-01-02 03:{minute:02}:{second} I | {it}\n"))
        .collect()
}

fn judge(library: Library, logs: &[String]) -> Option<RunVerdict> {
    let mut collector = Collector::of(Some(library));
    for (at, text) in logs.iter().enumerate() {
        collector.begin(format!("n{at}.log").as_ref());
        collector.write(false, text.as_bytes());
    }
    collector.judge(true, &(), &|| false).map(|it| it.0)
}

#[track_caller]
fn expect(library: Library, logs: &[String], expected: Overall, words: &str) {
    assert_eq!(logs[0].lines().find_map(recognise), Some(library));
    let verdict = judge(library, logs).unwrap();
    assert!(
        verdict.verdict == expected && verdict.to_json().contains(words),
        "{}",
        verdict.to_json()
    );
}

#[test]
fn a_counted_vote_must_survive_a_restart() {
    let after = |rest: String| [log(1, WINNER), log(1, VOTER) + &rest];
    let pre_vote = |held| {
        log(
            2,
            &format!(
                "{}; 1b [logterm: 3, index: 9, vote: {held}] cast MsgPreVote for 1c [logterm: 3, index: 9] at term 12",
                start("1b", 12)
            ),
        )
    };

    expect(EtcdRaft, &after(pre_vote("1a")), Valid, "term 12: 1a");
    expect(
        EtcdRaft,
        &after(pre_vote("0")),
        Violation,
        "n1.log:7: node 1b: no longer has that vote",
    );
    expect(EtcdRaft, &after(log(2, &start("1b", 11))), Violation, "back in term 11");
    expect(
        EtcdRaft,
        &[log(2, &start("1b", 11)), log(1, WINNER), log(1, VOTER)],
        Violation,
        "back in term 11",
    );

    // An older log was appended, or the cluster was restored.
    expect(EtcdRaft, &after(log(0, &start("1b", 11))), Valid, "put in order");
    expect(EtcdRaft, &after(log(2, &start("1b", 1))), Unknown, "without its state");
}

#[test]
fn two_leaders_are_accused_only_within_one_group() {
    let with = |rival| [log(1, VOTER), log(1, rival)];
    expect(
        EtcdRaft,
        &[log(1, WINNER), log(1, "1c received MsgVoteResp from 1b at term 12")],
        Violation,
        "double vote",
    );
    expect(
        EtcdRaft,
        &with("2a switched to configuration voters=(2a 2b); 2a became leader at term 12"),
        Unknown,
        "different clusters",
    );
    expect(
        EtcdRaft,
        &[
            log(1, VOTER),
            log(0, "raft.node: 1b elected leader 1c at term 12")
                + &log(2, "1b became follower at term 13"),
        ],
        Unknown,
        "back in time",
    );
    expect(EtcdRaft, &with("1c became leader at term 12"), Violation, "term 12: 1a and 1c");
    expect(
        EtcdRaft,
        &with("raft.node: 2b elected leader 2a at term 12"),
        Unknown,
        "different clusters",
    );
    expect(
        EtcdRaft,
        &with("1c became leader at term 13; 1c became leader at term 12"),
        Unknown,
        "several groups",
    );
    expect(
        EtcdRaft,
        &with("[n1,s1,r5/3:/Table] 3 became leader at term 12"),
        Unknown,
        "one member",
    );
    expect(
        EtcdRaft,
        &[log(1, VOTER), "a became leader at term 12\n".to_owned()],
        Unknown,
        "truncated",
    );
    expect(
        EtcdRaft,
        &[log(1, VOTER), "1c became leader at term 12".to_owned()],
        Unknown,
        "truncated",
    );
}

#[test]
fn keys_tell_the_groups_and_pre_votes_of_raft_rs() {
    let logs = |kind: &str, region: u32| {
        [
            log(
                1,
                r#"["received votes response"] [term=7] [type=MsgRequestVoteResponse] [from=2] [vote=true] [raft_id=1] [region_id=4]; ["became leader at term 7"] [raft_id=1] [region_id=4]"#,
            ),
            log(
                1,
                &format!(
                    "[logterm: 6, index: 9, vote: 0] cast vote for 1 [logterm: 6, index: 9] at term 7, msg type: {kind}, raft_id: 2, region_id: 4"
                ),
            ),
            log(
                2,
                &format!(
                    r#"{{"msg":"newRaft","last term":7,"commit":9,"term":6,"raft_id":2,"region_id":{region}}}"#
                ),
            ),
        ]
    };
    expect(
        RaftRs,
        &logs("MsgRequestVote", 4),
        Violation,
        "group 4: node 1 counted the vote of node 2",
    );
    expect(RaftRs, &logs("MsgRequestPreVote", 4), Valid, "");
    expect(RaftRs, &logs("MsgRequestVote", 8), Valid, "");
}

#[test]
fn hashicorp_raft_proves_a_term_only_with_its_victory() {
    let node = |host: &str, won: &str| {
        log(
            1,
            &format!(
                "nomad.raft: entering candidate state: node=\"Node at {host}:1 [Candidate]\" term=4; nomad.raft: {won}"
            ),
        )
    };
    let won = "election won: term=4 tally=2";

    expect(
        HashicorpRaft,
        &[node("a", won), node("b", "pre-vote successful")],
        Valid,
        "term 4: a:1",
    );
    let leader =
        |host| node(host, &format!("{won}; pipelining replication: peer=\"{{Voter c c:1}}\""));
    expect(HashicorpRaft, &[leader("[::]"), leader("[::]")], Unknown, "a copy");
    expect(HashicorpRaft, &[leader("a"), leader("b")], Violation, "two-leaders");
    expect(HashicorpRaft, &[node("a", won), node("b", won)], Unknown, "no line connects");
    let restarted = |index: u32, host: &str| {
        let start = format!(
            "initial configuration: index={index} servers=[]; entering candidate state: node=\"Node at {host}:1 [Candidate]\" term=2"
        );
        [node("a", won) + &log(2, &start), node("b", "")]
    };
    expect(HashicorpRaft, &restarted(1, "a"), Violation, "back in term 1");
    expect(HashicorpRaft, &restarted(1, "c"), Unknown, "another node's line");
    expect(HashicorpRaft, &restarted(0, "a"), Unknown, "without its state");
    expect(HashicorpRaft, &[node("a", won), node("a", won)], Unknown, "one member");
    expect(HashicorpRaft, &[node("a", won), node("b", "election won: tally=2")], Unknown, "1.3.10");
    expect(
        HashicorpRaft,
        &[node("a", won), node("b", won).replace("nomad", "storage")],
        Unknown,
        "different clusters",
    );
}

#[test]
fn selected_lines_that_name_no_peer_are_those_of_one_cluster() {
    let winner = |id| log(1, &format!("{id} became leader at term 12"));
    expect(EtcdRaft, &[winner("1a"), winner("1c")], Violation, "two-leaders");
    expect(EtcdRaft, &[log(1, WINNER), winner("1c")], Unknown, "no line connects");
}

#[test]
fn neither_a_forced_cluster_nor_a_mistaken_follower_accuses_anybody() {
    let alone =
        format!("{}; 1b became candidate at term 13; 1b became leader at term 13", start("1b", 12));
    let restart = |note| {
        [
            log(1, WINNER) + &log(3, "1a became leader at term 13"),
            log(1, VOTER) + &log(2, &format!("{note}; {alone}; {}", start("1b", 12))),
        ]
    };
    expect(EtcdRaft, &restart("forcing restart member"), Valid, "term 12: 1a");
    expect(EtcdRaft, &restart("restarting local member"), Violation, "two-leaders");

    let follower = |kind| {
        let heard =
            format!("1c [term: 11] received a {kind} message with higher term from 1b [term: 12]");
        [
            log(1, WINNER),
            log(1, VOTER),
            log(1, &format!("{heard}; raft.node: 1c changed leader from 1c to 1b at term 12")),
        ]
    };
    expect(EtcdRaft, &follower("MsgAppResp"), Valid, "term 12: 1a");
    expect(EtcdRaft, &follower("MsgApp"), Violation, "two-leaders");
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn no_excerpt_of_correct_logs_is_accused(kept: [u16; 2], is_reversed: bool, head in 0..40_usize, tail in 0..4_usize) {
        // The first vote is lost before it is sent.
        let lost = VOTER.split("; raft.node").next().unwrap().replace("1a", "1c");
        let voter = [start("1b", 11), lost, start("1b", 11), VOTER.to_owned(), start("1b", 12)].join("; ");
        let winner = format!("1a became leader at term 1; {WINNER}; {}", start("1a", 12));

        let mut logs = Vec::new();
        for (whole, kept) in [log(1, &voter), log(1, &winner)].iter().zip(kept) {
            let mut lines = Vec::from_iter((0..).zip(whole.split_inclusive('\n')).filter(|it| kept >> it.0 & 1 == 1).map(|it| it.1));
            if is_reversed {
                lines.reverse();
            }
            let text = lines.concat();
            logs.push(text.get(head..text.len().saturating_sub(tail)).unwrap_or_default().to_owned());
        }
        prop_assert_ne!(judge(EtcdRaft, &logs).map(|it| it.verdict), Some(Violation), "{:?}", logs);
    }
}

#[test]
fn ratis_shows_leaders_votes_and_terms_of_each_group() {
    let line = |id: &str, text: &str| format!("[n9@group-0F-Timer] INFO {id}@group-0A{text}");
    let role = |id, change: &str, term: u64| {
        line(id, &format!(": changes role from {change} at term {term} for x"))
    };
    let start = |id, term| {
        let members = line(
            id,
            ": start as a follower, conf=conf: {index: 0, cur=peers:[a|a:1, b|b:1, c|c:1]|listeners:[], old=null}",
        );
        format!("{members}; {}", role(id, "     null to FOLLOWER", term))
    };
    let won = |id| log(1, &format!("{}; {}", start(id, 3), role(id, "CANDIDATE to LEADER", 4)));
    let votes = |minute, term, candidate: &str| {
        let vote = format!(
            " replies to ELECTION vote request: x. Peer's state: c@group-0A:t4, leader=null, voted={candidate}, raftlog=x"
        );
        log(minute, &format!("{}; {}", start("c", term), line("c", &vote)))
    };

    expect(Library::Ratis, &[won("a"), votes(1, 3, "a")], Valid, "term 4: a");
    expect(Library::Ratis, &[won("a"), won("b")], Violation, "two-leaders");
    expect(Library::Ratis, &[won("a"), won("b").replace("-0A", "-0B")], Unknown, "one member");
    expect(
        Library::Ratis,
        &[won("a"), votes(1, 3, "a") + &votes(2, 4, "b")],
        Violation,
        "election-safety",
    );
    expect(
        Library::Ratis,
        &[won("a") + &log(2, &start("a", 3)), votes(1, 3, "a")],
        Violation,
        "back in term 3",
    );
}

#[test]
fn kraft_shows_leaders_and_votes_in_the_formats_of_several_releases() {
    let node = |id: u32, states: &[&str]| {
        let line = |it: &&str| format!("[RaftManager id={id}] Completed transition to {it}");
        log(1, &Vec::from_iter(states.iter().map(line)).join("; "))
    };
    let start = "UnattachedState(epoch=3, leaderId=OptionalInt.empty, votedKey=Optional.empty, voters=[1, 2, 3]) from null";
    let leader = "Leader(localVoterNode=VoterNode(voterKey=ReplicaKey(id=1)), epoch=4, epochStartOffset=7) from CandidateState(epoch=4)";
    let follows = |id| {
        format!("FollowerState(fetchTimeoutMs=2000, epoch=4, leaderId={id}, voters=[1, 2, 3])")
    };
    let vote = "Unattached(epoch=4, votedKey=ReplicaKey(id=1, directoryId=x), voters=[1, 2, 3]) from Unattached(epoch=4)";
    let again = "Voted(epoch=4, votedId=3, voters=[1, 2, 3])";

    let winner = node(1, &[start, leader]);
    expect(
        Library::Kraft,
        &[winner.clone(), node(2, &[start, vote, &follows(1)])],
        Valid,
        "term 4: 1",
    );
    expect(
        Library::Kraft,
        &[winner.clone(), node(2, &[start, &follows(3)])],
        Violation,
        "two-leaders",
    );
    let restarted = node(2, &[start, vote]) + &node(2, &[start, again]).replace(" 03:01", " 03:02");
    expect(Library::Kraft, &[winner, restarted], Violation, "election-safety");
}

#[test]
fn the_leader_of_kafka_3_8_is_its_id_and_not_its_address() {
    let logs = |leader: &str| {
        let line = |id: u32, state: &str| {
            log(
                1,
                &format!(
                    "[RaftManager id={id}] Completed transition to {state} from Voted(epoch=4)"
                ),
            )
        };
        let follower = format!("FollowerState(epoch=4, leader={leader} voters=[1, 2, 3])");
        [line(1, "Leader(localId=1, epoch=4)"), line(2, &follower)]
    };

    for host in ["10.0.0.1", "3.kafka.local", "kafka-3", "::1"] {
        let leader = |id: u32| format!("{host}:9093 (id: {id} rack: null)");
        expect(Library::Kraft, &logs(&leader(1)), Valid, "term 4: 1");
        expect(Library::Kraft, &logs(&leader(3)), Violation, "term 4: 1 and 3");
    }
    expect(Library::Kraft, &logs("10,"), Unknown, "no logged configuration has the id `10`");
}

#[test]
fn an_id_of_ratis_ends_the_prefix_of_any_logger() {
    const START: &str =
        "start as a follower, conf=-1: peers:[om-1|[::1]:1, om-2|b:1]|listeners:[], old=null";
    const WINS: &str = "changes role from CANDIDATE to LEADER at term 4 for changeToLeader";
    const FOLLOWS: &str = "change Leader from null to om-1 at term 4 for appendEntries";

    for prefix in ["|INFO|Division|", "Division:", "Division-", "[main]", "Division#011", "x,"] {
        let node = |id: &str, messages: &[&str]| {
            let line = |it: &&str| format!("{prefix}{id}@group-0A: {it}");
            log(1, &Vec::from_iter(messages.iter().map(line)).join("; "))
        };
        let (winner, follower) = (node("om-1", &[START, WINS]), node("om-2", &[START, FOLLOWS]));
        expect(Library::Ratis, &[winner.clone(), follower], Valid, "term 4: om-1");
        expect(Library::Ratis, &[winner, node("om-2", &[START, WINS])], Violation, "om-1 and om-2");

        let excerpts = [node("om-1", &[WINS, FOLLOWS]), node("om-2", &[FOLLOWS])];
        assert_ne!(judge(Library::Ratis, &excerpts).unwrap().verdict, Violation, "{prefix}");
    }
}

#[test]
fn an_accused_node_must_be_in_a_logged_configuration() {
    let logs = |voters: &str| {
        let follower = format!(
            "1b switched to configuration voters=({voters}); raft.node: 1b elected leader 1c at term 12"
        );
        [log(1, WINNER), log(1, &follower)]
    };
    expect(EtcdRaft, &logs("1a 1b 1c"), Violation, "two-leaders");
    expect(EtcdRaft, &logs("1a 1b 1d"), Unknown, "no logged configuration has the id `1c`");
}

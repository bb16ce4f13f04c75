//! Message-level tests of a single node. Cluster simulations are in `tests/core`.

use super::*;

fn noop(term: u64) -> Entry {
    Entry { term: Term(term), payload: Payload::Noop }
}

/// Drives node n1 of a cluster. Its syncs complete instantly.
struct Script {
    raft: Raft,
    now: Duration,
}

impl Script {
    fn new(nodes: usize, term: u64, log: &[u64], bugs: Bugs) -> Script {
        let setup = Setup {
            id: "n1".into(),
            voters: (1..=nodes).map(|nth| NodeId::new(format!("n{nth}"))).collect(),
            compaction: Compaction::default(),
            lease_drift_permille: None,
            timing: Timing {
                election_timeout_min: Duration::from_millis(300),
                election_timeout_max: Duration::from_millis(600),
                heartbeat: Duration::from_millis(50),
            },
            bugs,
            seed: 1,
            has_steady_timeouts: false,
        };
        let entries = log.iter().map(|&term| noop(term)).collect();
        let restored = Restored { term: Term(term), entries, ..Restored::default() };
        let mut script =
            Script { raft: Raft::new(setup, restored, Duration::ZERO), now: Duration::ZERO };
        script.settle();
        script
    }

    /// Drains the effects, completing every sync. Returns the sends, replies and snapshot requests.
    fn settle(&mut self) -> Vec<Effect> {
        let mut outputs = Vec::new();
        loop {
            let mut ticket = None;
            for effect in self.raft.take_effects() {
                match effect {
                    Effect::Sync(latest) => ticket = Some(latest),
                    Effect::Send { .. } | Effect::Reply { .. } | Effect::SaveSnapshot(_) => {
                        outputs.push(effect);
                    }
                    Effect::Persist(_) | Effect::Trace { .. } => {}
                }
            }
            let Some(ticket) = ticket else { return outputs };
            self.raft.handle(self.now, Input::Synced(ticket));
        }
    }

    fn deliver(&mut self, from: &str, term: u64, body: MessageBody) -> Vec<Effect> {
        let message = Message { term: Term(term), body };
        self.raft.handle(self.now, Input::Message { from: from.into(), message });
        self.settle()
    }

    fn wake(&mut self) -> Vec<Effect> {
        self.now = self.raft.wake_at();
        self.raft.handle(self.now, Input::Tick);
        self.settle()
    }

    fn matched(&mut self, from: &str, index: u64) -> Vec<Effect> {
        let term = self.raft.status().term.0;
        let result = AppendResult::Matched(Index(index));
        self.deliver(from, term, MessageBody::AppendReply { round: 0, result })
    }

    fn append(
        &mut self,
        term: u64,
        (prev_index, prev_term): (u64, u64),
        entries: &[u64],
        commit: u64,
    ) -> Option<AppendResult> {
        let body = MessageBody::AppendEntries {
            prev_index: Index(prev_index),
            prev_term: Term(prev_term),
            entries: entries.iter().map(|&term| noop(term)).collect(),
            commit: Index(commit),
            round: 0,
        };
        self.deliver("n2", term, body).into_iter().find_map(|effect| match effect {
            Effect::Send {
                message: Message { body: MessageBody::AppendReply { result, .. }, .. },
                ..
            } => Some(result),
            _ => None,
        })
    }

    /// Wins the next election with the votes of these nodes.
    fn lead(&mut self, voters: &[&str]) {
        self.wake();
        for pre in [true, false] {
            let term = self.raft.status().term.0;
            for voter in voters {
                self.deliver(voter, term, MessageBody::Vote { granted: true, pre });
            }
        }
        assert_eq!(self.raft.status().role, "leader");
    }

    fn terms(&self) -> Vec<u64> {
        self.raft.log().traced(Index(1)).iter().map(|entry| entry.1).collect()
    }
}

fn granted(effects: &[Effect]) -> Option<bool> {
    effects.iter().find_map(|effect| match effect {
        Effect::Send {
            message: Message { body: MessageBody::Vote { granted, .. }, .. }, ..
        } => Some(*granted),
        _ => None,
    })
}

/// Figure 8 (c) and (e): an entry of term 2 on a majority commits only together with an entry of
/// the leader's term.
#[test]
fn an_older_terms_entry_is_not_committed_by_counting() {
    let mut script = Script::new(5, 3, &[1, 2], Bugs::NONE);
    script.lead(&["n2", "n3"]);
    assert_eq!(script.terms(), [1, 2, 4]);
    script.matched("n2", 2);
    script.matched("n3", 2);
    assert_eq!(script.raft.status().commit, Index(0));
    script.matched("n2", 3);
    script.matched("n3", 3);
    assert_eq!(script.raft.status().commit, Index(3));
}

#[test]
fn steady_timeouts_are_drawn_once_a_term() {
    let timeouts = |steady: Option<u64>| {
        let mut script = Script::new(3, 1, &[1], Bugs::NONE);
        script.raft.per_term_timeout_seed = steady;
        let mut timeout = |term: u64| {
            script.now += Duration::from_millis(20);
            script.append(term, (1, 1), &[], 0);
            script.raft.wake_at() - script.now
        };
        [1, 1, 1, 2, 2].map(&mut timeout)
    };
    let [first, second, third, fourth, fifth] = timeouts(Some(7));
    assert_eq!((first, second, fourth), (second, third, fifth));
    assert_ne!(third, fourth);
    let [first, second, ..] = timeouts(None);
    assert_ne!(first, second);
}

/// Figure 7: followers (a) to (f) all converge on the log of the leader of term 8.
#[test]
fn figure_7() {
    let leader = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
    let followers: [&[u64]; 6] = [
        &[1, 1, 1, 4, 4, 5, 5, 6, 6],
        &[1, 1, 1, 4],
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
        &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
        &[1, 1, 1, 4, 4, 4, 4],
        &[1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
    ];
    for log in followers {
        let mut follower = Script::new(3, 7, log, Bugs::NONE);
        let mut next = leader.len() + 1;
        let mut probes = 0;
        loop {
            probes += 1;
            let prev = next - 1;
            let prev_term = if prev == 0 { 0 } else { leader[prev - 1] };
            let entries = [&leader[prev..], &[8]].concat();
            match follower.append(8, (prev as u64, prev_term), &entries, 0).unwrap() {
                AppendResult::Matched(index) => {
                    assert_eq!(index, Index(11));
                    break;
                }
                AppendResult::Conflict { hint_index, .. } => next = hint_index.0 as usize,
            }
        }
        assert_eq!(follower.terms(), [&leader[..], &[8]].concat());
        assert!(probes <= 4, "{probes} probes for {log:?}");
    }
}

/// Section 5.3 removes only conflicting entries, so a stale request does not truncate the log.
#[test]
fn a_stale_request_does_not_truncate() {
    let mut script = Script::new(3, 1, &[1, 1, 1], Bugs::NONE);
    assert_eq!(script.append(1, (1, 1), &[1], 0), Some(AppendResult::Matched(Index(2))));
    assert_eq!(script.terms(), [1, 1, 1]);
    // A stale request also commits nothing beyond the prefix that it verified.
    script.append(1, (1, 1), &[], 3);
    assert_eq!(script.raft.status().commit, Index(1));
}

/// A duplicated rejection must not move `nextIndex` back again.
#[test]
fn a_stale_rejection_is_ignored() {
    let mut script = Script::new(3, 1, &[1, 1, 1, 1], Bugs::NONE);
    script.lead(&["n2"]);
    let reject = |prev_index: u64, hint_index: u64| MessageBody::AppendReply {
        round: 0,
        result: AppendResult::Conflict {
            prev_index: Index(prev_index),
            hint_index: Index(hint_index),
            hint_term: None,
        },
    };
    let first = script.deliver("n2", 2, reject(4, 2));
    let probed = |effects: &[Effect]| {
        effects.iter().find_map(|effect| match effect {
            Effect::Send {
                message: Message { body: MessageBody::AppendEntries { prev_index, .. }, .. },
                ..
            } => Some(*prev_index),
            _ => None,
        })
    };
    assert_eq!(probed(&first), Some(Index(1)));
    assert_eq!(probed(&script.deliver("n2", 2, reject(4, 2))), None);
    script.matched("n2", 5);
    assert_eq!(script.raft.status().commit, Index(5));
}

/// Both clauses of section 5.4.1, and the seeded bug that skips them.
#[test]
fn votes_compare_logs() {
    let ask = |bugs, last_index, last_term| {
        let mut script = Script::new(3, 3, &[1, 2, 2], bugs);
        let (last_index, last_term) = (Index(last_index), Term(last_term));
        let kind = Campaign::Election;
        let ask = MessageBody::RequestVote { kind, last_index, last_term };
        granted(&script.deliver("n2", 4, ask)).unwrap()
    };
    assert!(ask(Bugs::NONE, 3, 2));
    assert!(ask(Bugs::NONE, 1, 3));
    assert!(!ask(Bugs::NONE, 2, 2));
    assert!(!ask(Bugs::NONE, 9, 1));
    assert!(ask(Bugs::only(crate::bugs::Bug::VoteWithoutLogCheck), 0, 0));
}

/// One vote per term, which the same candidate may request repeatedly.
#[test]
fn a_vote_is_given_once_a_term() {
    let mut script = Script::new(3, 0, &[], Bugs::NONE);
    let kind = Campaign::Election;
    let ask = MessageBody::RequestVote { kind, last_index: Index(0), last_term: Term(0) };
    assert_eq!(granted(&script.deliver("n2", 1, ask.clone())), Some(true));
    assert_eq!(granted(&script.deliver("n3", 1, ask.clone())), Some(false));
    assert_eq!(granted(&script.deliver("n2", 1, ask.clone())), Some(true));
    assert_eq!(granted(&script.deliver("n3", 2, ask)), Some(true));
}

/// A broken or malicious peer must not cause a panic.
#[test]
fn extreme_numbers_do_not_panic() {
    let max = u64::MAX;
    let mut script = Script::new(3, 1, &[1], Bugs::NONE);
    script.lead(&["n2"]);
    script.matched("n2", max);
    let result = AppendResult::Conflict {
        prev_index: Index(max),
        hint_index: Index(0),
        hint_term: Some(Term(max)),
    };
    script.deliver("n3", 2, MessageBody::AppendReply { round: max, result });
    script.append(max, (max, max), &[max], max);
    script.append(max, (1, 1), &[max, 0, 3], max);
    let (last_index, last_term) = (Index(max), Term(max));
    let ask = MessageBody::RequestVote { kind: Campaign::Election, last_index, last_term };
    script.deliver("n3", max, ask);
    script.deliver("n9", 3, MessageBody::Vote { granted: true, pre: false });
    for _ in 0..5 {
        script.wake();
    }
    assert_eq!(script.raft.status().term, Term(max));
}

/// Only replies to a round that started after the read can confirm it.
#[test]
fn a_read_needs_replies_to_its_own_round() {
    let mut script = Script::new(3, 0, &[], Bugs::NONE);
    script.lead(&["n2"]);
    script.matched("n2", 1);
    let token = RequestToken(1);
    let request = ClientRequest::Read("k".into());
    script.raft.handle(script.now, Input::Request { token, request });
    script.settle();
    let answer =
        |round| MessageBody::AppendReply { round, result: AppendResult::Matched(Index(1)) };
    assert!(
        !script.deliver("n2", 1, answer(1)).iter().any(is_reply),
        "round 1 was before the read"
    );
    assert!(!script.deliver("n2", 1, answer(9)).iter().any(is_reply), "round 9 is still to come");
    let effects = script.deliver("n2", 1, answer(2));
    assert!(effects.contains(&Effect::Reply { token, answer: Answer::Read(None) }), "{effects:?}");
}

fn is_reply(effect: &Effect) -> bool {
    matches!(effect, Effect::Reply { .. })
}

/// A reply from an earlier term must be ignored, because the follower's log may have changed since.
#[test]
fn a_reply_from_an_earlier_term_is_ignored() {
    let mut script = Script::new(3, 2, &[1, 2], Bugs::NONE);
    script.lead(&["n2"]);
    let result = AppendResult::Matched(Index(3));
    script.deliver("n2", 2, MessageBody::AppendReply { round: 0, result });
    assert_eq!(script.raft.status().commit, Index(0));
}

/// Another node may still commit an entry that was overwritten here, so the client must not get a
/// definite failure.
#[test]
fn a_replaced_proposal_has_an_unknown_outcome() {
    let mut script = Script::new(3, 0, &[], Bugs::NONE);
    script.lead(&["n2"]);
    let change = Change::Write { key: "k".into(), value: 1.into() };
    let token = RequestToken(7);
    let request = ClientRequest::Propose(Command::new("c1".into(), 1, change));
    script.raft.handle(script.now, Input::Request { token, request });
    assert!(!script.settle().iter().any(is_reply), "nobody else has the entry yet");
    let body = MessageBody::AppendEntries {
        prev_index: Index(1),
        prev_term: Term(1),
        entries: vec![noop(2)],
        commit: Index(2),
        round: 0,
    };
    let effects = script.deliver("n2", 2, body);
    assert!(effects.contains(&Effect::Reply { token, answer: Answer::Lost }), "{effects:?}");
}

/// Section 6: a node with a live leader ignores candidates, except during a transfer. A pre-vote
/// never changes the term.
#[test]
fn a_node_with_a_live_leader_ignores_candidates() {
    let ask = |kind| {
        let mut script = Script::new(3, 3, &[1], Bugs::NONE);
        script.append(3, (1, 1), &[], 0);
        let body = MessageBody::RequestVote { kind, last_index: Index(9), last_term: Term(3) };
        let effects = script.deliver("n3", 4, body);
        (granted(&effects), script.raft.status().term.0)
    };
    assert_eq!(ask(Campaign::PreVote), (None, 3));
    assert_eq!(ask(Campaign::Election), (None, 3));
    assert_eq!(ask(Campaign::Transfer), (Some(true), 4));
    let mut idle = Script::new(3, 3, &[1], Bugs::NONE);
    let (last_index, last_term) = (Index(1), Term(1));
    let body = MessageBody::RequestVote { kind: Campaign::PreVote, last_index, last_term };
    assert_eq!(granted(&idle.deliver("n3", 3, body)), Some(true));
    assert_eq!(idle.raft.status().term, Term(3));
}

/// Dissertation 3.10: TimeoutNow is sent only once the target has the whole log.
#[test]
fn a_leader_transfers_at_shutdown() {
    let mut script = Script::new(3, 1, &[1], Bugs::NONE);
    script.lead(&["n3"]);
    let timeout_now_target = |effects: &[Effect]| {
        effects.iter().find_map(|effect| match effect {
            Effect::Send { to, message: Message { body: MessageBody::TimeoutNow, .. } } => {
                Some(to.clone())
            }
            _ => None,
        })
    };
    script.matched("n2", 1);
    script.raft.handle(script.now, Input::Retire);
    assert_eq!(timeout_now_target(&script.settle()), None, "nobody has the last entry");
    assert!(script.raft.is_handing_over());
    assert_eq!(timeout_now_target(&script.matched("n2", 2)), Some("n2".into()));
    let mut alone = Script::new(1, 0, &[], Bugs::NONE);
    alone.wake();
    alone.raft.handle(alone.now, Input::Retire);
    assert!(!alone.raft.is_handing_over(), "there is nobody");
}

/// Check-quorum (dissertation 6.2).
#[test]
fn a_leader_without_a_quorum_steps_down() {
    let mut script = Script::new(3, 0, &[], Bugs::NONE);
    script.lead(&["n2"]);
    for _ in 0..13 {
        script.wake();
    }
    assert_eq!(script.raft.status().role, "follower");
}

/// Dissertation 4.2.2: a node outside an uncommitted C_new may be the only one that has its entry.
#[test]
fn a_removed_node_campaigns_until_its_removal_commits() {
    let members = |voters: &[&str], old: &[&str]| {
        let ids = |ids: &[&str]| ids.iter().map(|&id| id.into()).collect();
        let voters_old = ids(old);
        Configuration { voters: ids(voters), voters_old, ..Configuration::default() }
    };
    let mut script = Script::new(2, 1, &[], Bugs::NONE);
    let entry = |configuration| Entry {
        term: Term(1),
        payload: Payload::Members(Arc::new(Members::new(configuration))),
    };
    let body = |commit| MessageBody::AppendEntries {
        prev_index: Index(0),
        prev_term: Term(0),
        entries: vec![entry(members(&["n2"], &["n1", "n2"])), entry(members(&["n2"], &[]))],
        commit: Index(commit),
        round: 0,
    };
    script.deliver("n2", 1, body(1));
    script.wake();
    assert_eq!(script.raft.status().role, "pre-candidate");
    script.deliver("n2", 1, body(2));
    script.wake();
    assert_eq!(script.raft.status().role, "follower");
}

/// Every function named in the tables of `mod.rs` exists in the named file.
#[test]
fn the_module_docs_name_existing_functions() {
    let map = include_str!("mod.rs");
    let source = |file: &str| {
        let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/core").join(file);
        std::fs::read_to_string(path).unwrap_or_else(|_| panic!("there is no {file}"))
    };
    let mut functions = 0;
    for row in map.lines().filter_map(|line| line.strip_prefix("//! | ")) {
        let cells: Vec<&str> = row.trim_end_matches(" |").split(" | ").collect();
        let names = |cell: &str| -> Vec<String> {
            cell.split('`').skip(1).step_by(2).map(str::to_owned).collect()
        };
        let [_, file, named] = cells[..] else { continue };
        let Some(file) = names(file).pop() else { continue };
        for name in names(named) {
            assert!(source(&file).contains(&format!("fn {name}(")), "{file} has no {name}");
            functions += 1;
        }
    }
    assert!(functions > 30, "the tables were not found");
}

/// Dissertation 5.1.1: commands complete while a snapshot is being saved, and the log is compacted
/// only once it is durable.
#[test]
fn saving_a_snapshot_does_not_block_commands() {
    let mut script = Script::new(1, 0, &[], Bugs::NONE);
    script.raft.compaction = Compaction { entries: 3, growth: 0, keep: 0, chunk_bytes_max: 9 };
    script.wake();
    let propose = |script: &mut Script, value: u64| {
        let change = Change::Write { key: "k".into(), value: value.into() };
        let request = ClientRequest::Propose(Command::new("c1".into(), value, change));
        let input = Input::Request { token: RequestToken(value), request };
        script.raft.handle(script.now, input);
        script.settle()
    };
    let outputs = [1, 2, 3, 4, 5, 6].map(|value| propose(&mut script, value)).concat();
    let mut drafts = outputs.iter().filter_map(|effect| match effect {
        Effect::SaveSnapshot(draft) => Some((**draft).clone()),
        _ => None,
    });
    let draft = drafts.next().expect("a snapshot is taken");
    assert_eq!(drafts.next(), None, "one at a time");
    let answers = outputs.iter().filter(|effect| matches!(effect, Effect::Reply { .. })).count();
    assert_eq!((answers, script.raft.log().first_index()), (6, Index(1)));
    let finished = draft.finish().unwrap();
    let snapshot = finished.snapshot.clone();
    // The snapshot excludes entries applied after it started.
    assert_eq!(snapshot.last.index, Index(3));
    assert!(snapshot.state.contains(r#""values":{"\"k\"":2}"#), "{}", snapshot.state);
    script.raft.handle(script.now, Input::SnapshotSaved(finished));
    script.settle();
    assert_eq!(script.raft.log().first_index(), Index(4));
    assert_eq!(script.raft.log().last_index(), Index(7));
}

/// A received snapshot is parsed by `Draft::finish`, off the event loop, and the core adopts the
/// result.
#[test]
fn a_received_snapshot_is_parsed_outside_the_core() {
    let arrive = |text: &str| {
        let mut script = Script::new(3, 1, &[], Bugs::NONE);
        let header = Snapshot {
            last: Base { index: Index(5), term: Term(1), ..Base::default() },
            configuration: script.raft.configurations.latest().clone(),
            configuration_index: Index(0),
            state: String::new(),
            state_hash: text_hash(text),
        };
        let body = MessageBody::InstallSnapshot {
            snapshot: Arc::new(header),
            total_bytes: text.len(),
            offset: 0,
            chunk: text.to_owned(),
            round: 0,
        };
        let draft = script.deliver("n2", 1, body).into_iter().find_map(|effect| match effect {
            Effect::SaveSnapshot(draft) => Some(*draft),
            _ => None,
        });
        (script, draft.expect("it is complete").finish())
    };
    let mut state = StateMachine::default();
    let change = Change::Write { key: "k".into(), value: 7.into() };
    state.apply(&Command::new("c1".into(), 1, change), Bugs::NONE);
    let (mut script, finished) = arrive(&state.to_text());
    script.raft.handle(script.now, Input::SnapshotSaved(finished.unwrap()));
    assert_eq!((&script.raft.state, script.raft.applied), (&state, Index(5)));
    assert!(arrive("{}").1.is_err(), "that is no state");
}

//! Which timeouts make kills wait, and which become findings.

use protocol::any::{AnyReply, AnyRequest};
use protocol::message::Reply;
use serde_json::Value as Json;

use super::simulator::{MS, plan};
use crate::coordinator::event::{Action, Event, Invoke};
use crate::coordinator::nodes::Nodes;
use crate::coordinator::progress::failure_detector::{Disturbance, FailureDetector};

/// Both kinds are served by two nodes in turn.
const BEFORE: &str = "1r+ 2r+ 1w+ 2w+";

/// Plays events two seconds apart. A request is its node, its kind, and `+` if it is served, `!` if
/// it is refused, `>` if it is redirected, or `?` if it times out.
fn play(events: &str) -> &'static str {
    let mut plan = plan(0, 1, None);
    plan.recovery.blocking = vec!["block".into()];
    let (mut detector, nodes) = (FailureDetector::new(&plan), Nodes::new(&plan.nodes));
    let (mut now, mut disturbance) = (0, Disturbance::default());

    for word in events.split(' ') {
        let (client, msg_id) = (0, 1);
        let (mut actions, mut event) = (Vec::new(), Event::Wakeup);
        let served = AnyReply::new("ok", Json::Null);
        match word {
            "fault" | "calm" => disturbance.is_general = word == "fault",
            "heal" => detector.healed_at = Some(now),
            "wait" => now += 40_000 * MS,
            "repeat" => while detector.retry(now).is_some() {},
            "late" => event = Event::AnsweredLate { client, msg_id, reply: served },
            _ => {
                let node = protocol::NodeId::new(format!("n{}", &word[..1]));
                let f = ["read", "write", "block"]
                    .into_iter()
                    .find(|it| it[..1] == word[1..2])
                    .unwrap();
                let (key, value, request) = (None, Json::Null, AnyRequest::new(f, Json::Null));
                actions.push(Action::Invoke(Invoke {
                    statements: Vec::new(),
                    client,
                    process: 0,
                    f,
                    key,
                    value,
                    msg_id,
                    node: node.clone(),
                }));
                actions.push(Action::Attempt { client, node, msg_id, request });

                let leader = word.ends_with('>').then(|| "n1".into());
                let refused =
                    AnyReply::Known(Reply::Error { code: 11, text: String::new(), leader });
                event = match &word[2..] {
                    "?" => Event::AttemptEnded { client, msg_id, sent: true, why: String::new() },
                    sign => Event::Answered {
                        client,
                        msg_id,
                        reply: if sign == "+" { served } else { refused },
                    },
                };
            }
        }
        detector.follow(now, &actions, disturbance);
        now += 2_000 * MS;
        detector.observe(now, &event, &nodes);
    }

    match detector.silences().iter().find(|it| it.overdue_ns.is_some()) {
        Some(silence) if silence.kind.is_none() => "hung",
        Some(_) => "blocked",
        None if detector.suspect(now).is_some() => "suspect",
        None => "fine",
    }
}

#[test]
fn only_timeouts_that_nothing_explains_count() {
    for (events, expected) in [
        ("2r?", "fine"),
        ("2r? 2r?", "suspect"),
        ("2r? 2r? 2r!", "fine"),
        ("2r? 2r? late", "fine"),
        ("2r? 2r? wait", "fine"),
        ("2r? 2r? fault", "suspect"),
        ("fault 2r? 2r? calm", "fine"),
        ("3r? 3r?", "fine"),
        ("2b+ 2b? 2b?", "fine"),
        ("2r? wait wait heal 2w? wait 2r?", "suspect"),
        ("heal 2r? wait 2w? wait 2r? 2r+", "hung"),
        ("heal 2r? wait 2w? 2w! wait 2r?", "fine"),
        ("heal 2w? wait 2w? wait repeat 2w?", "blocked"),
        ("heal 2w? wait 2w? wait repeat 2w? 2w+", "fine"),
    ] {
        assert_eq!(play(&format!("{BEFORE} {events}")), expected, "{events}");
    }
}

#[test]
fn a_deposed_primary_may_ignore_clients_if_no_backup_ever_answers() {
    assert_eq!(play("2r+ 2w+ fault calm heal 2r? 1r+ wait 2w? wait repeat 2r?"), "fine");
    assert_eq!(play("2r+ 2w+ 2r? 2w?"), "suspect");
}

#[test]
fn a_backup_that_has_named_the_leader_must_go_on_answering() {
    let after =
        |answer| play(&format!("2r+ 2w+ fault calm {answer} heal 2r? 1r+ wait 2w? wait 2r?"));
    assert_eq!(after("2r>"), "hung");
    assert_ne!(after("2r!"), "hung");
}

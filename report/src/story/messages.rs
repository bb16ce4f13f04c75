//! The message that a node had last received when it took a wrong step, or exited.

use results::evidence::WrongStep;
use results::marks::RunTimes;
use results::message_log::{Message, MessageRecord, last_to};
use results::window::traces_between;
use results::{RunDir, RunManifest};

use super::{Records, Step};
use crate::sequence::ELECTION_WORDS;
use crate::shown::truncate;

/// A message that arrived earlier than this before an exit is no clue to it.
const BEFORE_EXIT_NS: u64 = 1_000_000_000;
/// The most messages that are named before an exit.
const NAMED_MAX: usize = 3;
const CONTENT_CHARS: usize = 80;
/// The precision of arrival times.
const INSTANT_NS: u64 = 1_000;
/// The types of messages that change a log or a commit index have one of these.
const LOG_WORDS: &[&str] = &["app", "entr", "snap", "heartbeat", "replic"];
/// The type of a message that cannot be read.
const OPAQUE: &str = "frame";

/// A message at its receiver.
#[derive(Clone, Debug)]
pub(crate) struct Received {
    pub arrival: u64,
    pub message: Message,
}

impl Received {
    /// The latest last. A message to an earlier incarnation, or to none, has not been received.
    fn recent(
        run: &RunDir,
        node: &str,
        time: u64,
        fits: impl Fn(&MessageRecord) -> bool,
    ) -> Vec<Received> {
        let starts =
            Vec::from_iter(RunTimes::read(run).lifetimes(&node.into()).map(|(_, start, _)| start));
        let start = starts.into_iter().filter(|it| *it <= time).max();
        let all = last_to(run, node, time, |it| it.kind != OPAQUE && fits(it)).into_iter();
        let own = all.filter(|(arrival, _)| Some(*arrival) > start);
        own.map(|(arrival, message)| Received { arrival, message }).collect()
    }

    /// A node may handle several messages before it reports a step, so the step's own event narrows
    /// them to its peer and its kind.
    pub fn before(run: &RunDir, manifest: &RunManifest, step: &WrongStep) -> Option<Received> {
        let (node, time) = (step.node.as_str(), step.time_ns);
        let events = traces_between(run, &(time..=time));
        let mut own = events.iter().filter(|it| it["node"] == node);
        // A node's state at its start comes from its disk.
        if own.clone().any(|it| it["ev"] == "start") {
            return None;
        }

        let clue = own.find_map(|event| {
            let (words, peer) = match event["ev"].as_str()? {
                "vote" | "leader" => (ELECTION_WORDS, &event["cand"]),
                "append" if event["src"] == node => return None,
                "append" | "trunc" | "commit" | "ack" => (LOG_WORDS, &event["src"]),
                _ => return None,
            };
            Some((words, peer.as_str().filter(|it| *it != node)))
        });

        let fitting = clue.and_then(|(words, peer)| {
            let is_node = |name: &str| manifest.nodes.iter().any(|it| it.as_str() == name);
            Received::recent(run, node, time, |it| {
                let is_of_peer = peer.map_or_else(|| is_node(&it.src), |peer| peer == it.src);
                is_of_peer && Message::is_about(&it.kind, words)
            })
            .pop()
        });
        fitting.or_else(|| Received::recent(run, node, time, |_| true).pop())
    }
}

/// The last messages to a node whose exit is the finding. Messages go on arriving while a process
/// dies, so any of them may have crashed it, unless it exits at the very instant of an arrival.
pub(super) fn before_exit(records: &Records<'_>) -> Option<(Received, Step)> {
    let exit = records.evidence.records().first().filter(|it| !it.status.is_empty())?;
    let (node, time) = (exit.node.as_ref()?, exit.time?);
    let recent = Received::recent(records.run, node.as_str(), time, |_| true);
    let is_instant = |it: &Received| time - it.arrival < INSTANT_NS;
    let span = if recent.last().is_some_and(is_instant) { INSTANT_NS } else { BEFORE_EXIT_NS };
    let suspects = recent.iter().rev().take(NAMED_MAX).filter(|it| time - it.arrival < span);
    let last = suspects.clone().next()?;

    let named = |it: &Received| {
        format!("{} from {}", truncate(&it.message.content(), CONTENT_CHARS), it.message.record.src)
    };
    let text = match &Vec::from_iter(suspects.rev().map(named))[..] {
        [only] => format!("the last message reaches {node}: {only}"),
        all => format!("the last messages reach {node}: {}", all.join("; then ")),
    };
    Some((last.clone(), Step::new(last.arrival, [node], &text)))
}

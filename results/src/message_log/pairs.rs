//! Finds the request that a reply answers.
//!
//! `in_reply_to` says so exactly. Most protocols between peers have no such field, so their replies are
//! paired by type, term and time, and only if that leaves one request.

use std::collections::{HashMap, VecDeque};

use super::MessageRecord;
use super::fields::{REPLY_ID, REQUEST_ID};

/// The unanswered messages that are remembered for each link.
const WAITING_MAX: usize = 128;
/// A request is forgotten once a request that arrived this much later is answered.
const OVERTAKEN_NS: u64 = 1_000_000_000;
/// The precision of arrival times.
const INSTANT_NS: u64 = 1_000;

/// The replies of the node contract, whose names do not begin with those of their requests.
const IRREGULAR: [(&str, &str); 4] = [
    ("vote", "requestvote"),
    ("appendok", "appendentries"),
    ("appendconflict", "appendentries"),
    ("snapshotreply", "installsnapshot"),
];
const REPLY_SUFFIXES: [&str; 6] = ["ok", "response", "resp", "res", "reply", "result"];
const REQUEST_SUFFIXES: [&str; 3] = ["request", "req", "args"];

struct Request {
    number: u64,
    arrival: u64,
    /// Its type, without a suffix.
    stem: String,
    id: Option<String>,
    term: Option<String>,
    /// Pre-votes and votes may share their types.
    is_pre_vote: bool,
}

/// The unanswered messages, by sender and receiver.
#[derive(Default)]
pub(super) struct Pairs(HashMap<(String, String), VecDeque<Request>>);

impl Pairs {
    /// Takes the next message, and returns the number of the request that it answers.
    pub fn add(&mut self, record: &MessageRecord, arrivals: &[u64]) -> Option<u64> {
        let fields = record.fields.as_ref().map(|it| it.get([REQUEST_ID, REPLY_ID, "term", "pre"]));
        let [id, answered_id, term, pre] = fields.unwrap_or_default();
        let (kind, is_pre_vote) = (normalised(&record.kind), pre == Some("true"));
        let answered_stem = answered_stem(&kind);

        if answered_id.is_none() && (answered_stem.is_none() || id.is_some()) {
            let stem = REQUEST_SUFFIXES.iter().find_map(|it| kind.strip_suffix(it));
            let waiting = self.0.entry((record.src.clone(), record.dest.clone())).or_default();
            for &arrival in arrivals {
                let (id, term) = (id.map(str::to_owned), term.map(str::to_owned));
                let (number, stem) = (record.number?, stem.unwrap_or(&kind).to_owned());
                waiting.push_back(Request { number, arrival, stem, id, term, is_pre_vote });
            }
            waiting.drain(..waiting.len().saturating_sub(WAITING_MAX));
            return None;
        }

        let waiting = self.0.get_mut(&(record.dest.clone(), record.src.clone()))?;
        let arrived = (0..waiting.len()).filter(|&at| waiting[at].arrival <= record.time);
        if answered_id.is_some() {
            // A restarted node may use an id again.
            let at = arrived.rev().find(|&at| waiting[at].id.as_deref() == answered_id)?;
            return waiting.remove(at).map(|it| it.number);
        }

        let fits = |it: &Request| Some(&*it.stem) == answered_stem && it.is_pre_vote == is_pre_vote;
        let mut candidates = Vec::from_iter(arrived.filter(|&at| fits(&waiting[at])));
        let is_simultaneous = |at: &usize| record.time - waiting[*at].arrival < INSTANT_NS;
        narrow(&mut candidates, is_simultaneous);
        narrow(&mut candidates, |at| waiting[*at].term.as_deref() == term);

        // The messages of one step are answered in their order.
        let is_certain = candidates.len() == 1 || candidates.iter().all(is_simultaneous);
        let request = waiting.remove(*candidates.first()?)?;
        waiting.retain(|it| it.arrival.saturating_add(OVERTAKEN_NS) > request.arrival);
        is_certain.then_some(request.number)
    }
}

/// Keeps the candidates that have a property, if any has it.
fn narrow(candidates: &mut Vec<usize>, is_better: impl Fn(&usize) -> bool) {
    if candidates.iter().any(&is_better) {
        candidates.retain(is_better);
    }
}

/// A type in lower case, without separators.
pub(super) fn normalised(kind: &str) -> String {
    kind.chars().filter(char::is_ascii_alphanumeric).map(|it| it.to_ascii_lowercase()).collect()
}

fn answered_stem(kind: &str) -> Option<&str> {
    let irregular = IRREGULAR.iter().find(|(reply, _)| *reply == kind).map(|(_, request)| *request);
    irregular.or_else(|| REPLY_SUFFIXES.iter().find_map(|it| kind.strip_suffix(it)))
}

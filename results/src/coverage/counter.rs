//! Counts the events of one Raft group. Any field of an event may be absent.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use super::{ELECTIONS, KINDS, MEMBERSHIP_CHANGES};

/// The fields that may differ between two events that report the same configuration.
const HEAD: [&str; 7] = ["line", "v", "node", "inc", "seq", "t_ns", "term"];

/// Voters and learners.
type Members = [BTreeSet<String>; 2];

#[derive(Default)]
pub(super) struct Counter {
    counts: BTreeMap<String, u64>,
    terms: BTreeSet<u64>,
    /// When each configuration was first seen, and its members. Every node reports each
    /// configuration, and reports it again after a restart. To deduplicate the reports, a
    /// configuration is keyed by its log index, or by its fields if it has no index.
    configurations: BTreeMap<Result<u64, String>, (u64, Option<Members>)>,
}

impl Counter {
    pub fn push(&mut self, event: &Json) {
        let kind = KINDS
            .iter()
            .find(|(_, ev, op)| event["ev"] == *ev && op.is_none_or(|op| event["op"] == op));
        match kind.map(|kind| kind.0) {
            Some(ELECTIONS) => self.terms.extend(event["term"].as_u64()),
            Some(MEMBERSHIP_CHANGES) => self.push_configuration(event),
            Some(name) => *self.counts.entry(name.to_owned()).or_default() += 1,
            None => {}
        }
    }

    fn push_configuration(&mut self, event: &Json) {
        let set = |field: &str| -> BTreeSet<String> {
            event[field].as_array().into_iter().flatten().map(Json::to_string).collect()
        };
        // Skip a joint configuration, which is only the first half of a membership change.
        if !set("voters_old").is_empty() {
            return;
        }
        let key = event["idx"].as_u64().ok_or_else(|| {
            let fields = event.as_object().into_iter().flatten();
            let own = fields.filter(|(name, _)| !HEAD.contains(&name.as_str()));
            format!("{:?}", own.collect::<BTreeMap<_, _>>())
        });
        let time = event["t_ns"].as_u64().unwrap_or(0);
        let members = event["voters"].is_array().then(|| ["voters", "learners"].map(set));
        let (first, _) = self.configurations.entry(key).or_insert((time, members));
        *first = time.min(*first);
    }

    /// The non-zero counts. Configurations seen up to `ready_ns` belong to the bootstrap, and do
    /// not count as changes. `voters` is the size of the initial configuration. If it is `None`,
    /// the first configuration is taken to be the initial one.
    pub fn finish(mut self, ready_ns: u64, voters: Option<usize>) -> BTreeMap<String, u64> {
        let (mut changes, mut previous) = (0, None);
        for (time, members) in self.configurations.into_values() {
            let differs = members.as_ref().is_none_or(|members| match &previous {
                Some(previous) => members != previous,
                None => voters.is_some_and(|voters| members[0].len() != voters),
            });
            changes += u64::from(differs && time > ready_ns);
            previous = members.or(previous);
        }
        self.counts.insert(MEMBERSHIP_CHANGES.to_owned(), changes);
        self.counts.insert(ELECTIONS.to_owned(), self.terms.len() as u64);
        self.counts.retain(|_, count| *count > 0);
        self.counts
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn bootstrap_replays_and_repeated_events_do_not_count_in_any_order() {
        let cfg = |t_ns, idx, voters: &[&str]| json!({ "ev": "cfg", "t_ns": t_ns, "idx": idx, "voters": voters });
        let mut events = [
            cfg(1, 1, &["a"]),
            cfg(1, 2, &["a", "b"]),
            cfg(20, 1, &["a"]),
            cfg(20, 2, &["a", "b"]),
            cfg(25, 7, &["b", "a"]),
            json!({ "ev": "cfg", "t_ns": 29, "idx": 8, "voters": ["b"], "voters_old": ["a", "b"] }),
            cfg(30, 9, &["b"]),
            cfg(31, 9, &["b"]),
            cfg(40, 12, &["a", "b"]),
            json!({ "ev": "leader", "term": 2 }),
            json!({ "ev": "leader", "term": 2 }),
            json!({ "ev": "snap", "op": "send" }),
            json!({ "ev": "trunc" }),
        ];
        for _ in 0..events.len() {
            events.rotate_left(1);
            let mut counter = Counter::default();
            events.iter().for_each(|event| counter.push(event));
            let expected = json!({ "elections": 1, "membership_changes": 2, "truncations": 1 });
            assert_eq!(json!(counter.finish(10, Some(2))), expected);
        }
    }
}

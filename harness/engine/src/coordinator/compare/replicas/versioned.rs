//! Compares replicas during the workload, before a snapshot or later writes hide a divergence.
//!
//! Replicas lag, so only replies with the same version are compared. A key's latest version is
//! remembered across faults, until an event such as a restore may reuse it.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use protocol::NodeId;
use serde_json::{Value as Json, json};

use super::reader::{Answer, Reader, Replica};
use crate::coordinator::compare::continuity::Epoch;
use crate::coordinator::event::{Action, ClientIndex, Nanos, Note, nanos};

/// The target number of rounds within the time limit. The resulting interval is clamped to the
/// bounds below.
const ROUNDS: u32 = 6;
const INTERVAL_MIN: Duration = Duration::from_secs(1);
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The time for replicas to catch up after a heal.
const CATCH_UP: Duration = Duration::from_millis(300);
/// Beyond this many differing keys, only the first of each part of the state is kept as evidence.
const DIFFERING_MAX: usize = 20;

pub struct Versioned {
    pub(super) reader: Reader,
    nodes: Vec<NodeId>,
    interval: Nanos,
    /// `None` before the first quiet period.
    next_round: Option<Nanos>,
    quiet_since: Option<Nanos>,
    /// Whether the round of [`Versioned::request`] has yet to end.
    pub is_requested: bool,
    /// The remaining keys of this round. A round continues in the next quiet period.
    keys: VecDeque<Json>,
    current: Option<Reading>,
    /// By key: the latest version that was read. `None` if the system reuses versions.
    earlier: Option<BTreeMap<String, Earlier>>,
    /// The first version that changed its value without a restart, which the system has not
    /// declared. Either the system or its client program is wrong.
    pub(super) reuse: Option<String>,
    epoch: Epoch,
    /// The number of versions that at least two replicas reported.
    pub(super) compared: usize,
    /// The first difference of each key.
    pub(super) differing: Vec<Json>,
    /// Whether more keys differed than that list holds.
    pub(super) has_more: bool,
}

struct Earlier {
    version: Json,
    node: NodeId,
    time: Nanos,
    epoch: Epoch,
    value: Json,
}

/// The replies for one key.
struct Reading {
    key: Json,
    /// The index of the node whose turn it is.
    turn: usize,
    /// The nodes' values for each version, in the order of the replies.
    versions: Vec<(Json, BTreeMap<NodeId, Json>)>,
}

impl Versioned {
    pub fn new(client: ClientIndex, nodes: Vec<NodeId>, time_limit: Duration) -> Versioned {
        Versioned {
            reader: Reader::new(client),
            nodes,
            interval: nanos((time_limit / ROUNDS).clamp(INTERVAL_MIN, INTERVAL_MAX)),
            next_round: None,
            quiet_since: None,
            is_requested: false,
            keys: VecDeque::new(),
            current: None,
            earlier: Some(BTreeMap::new()),
            reuse: None,
            epoch: Epoch::default(),
            compared: 0,
            differing: Vec::new(),
            has_more: false,
        }
    }

    pub fn reusing(self, reuses_versions: bool) -> Versioned {
        Versioned { earlier: self.earlier.filter(|_| !reuses_versions), ..self }
    }

    /// Forgets all versions if the state may have been replaced.
    pub fn observe(&mut self, epoch: Epoch) {
        if std::mem::replace(&mut self.epoch, epoch).breaks != epoch.breaks {
            self.earlier.iter_mut().for_each(BTreeMap::clear);
        }
    }

    /// Adds the value of a version before a restart to nodes that now agree on another one.
    fn recall(&mut self, time: Nanos, Reading { key, versions, .. }: &mut Reading) {
        for (version, values) in versions.iter_mut().filter(|(_, values)| super::agree(values)) {
            let Some((all, (node, value))) = self.earlier.as_mut().zip(values.first_key_value())
            else {
                continue;
            };
            let latest = Earlier {
                version: version.clone(),
                node: node.clone(),
                time,
                epoch: self.epoch,
                value: value.clone(),
            };

            match all
                .insert(key.to_string(), latest)
                .filter(|it| it.version == *version && it.value != *value)
            {
                None => {}
                // No restart lies in between, so versions prove nothing across restarts either.
                Some(earlier) if earlier.epoch == self.epoch => {
                    self.reuse = Some(format!(
                        "{key} changed its value at version {version}, but the client program \
                         lacks the feature `reused-versions`"
                    ));
                    self.earlier = None;
                }
                Some(Earlier { node, time, value, .. }) => {
                    let label = format!("{node}'s earlier read at {:.3} s", time as f64 / 1e9);
                    values.insert(NodeId::new(label), value);
                }
            }
        }
    }

    /// Begins a round as soon as possible.
    pub fn request(&mut self, now: Nanos) {
        (self.next_round, self.is_requested) = (Some(now), true);
    }

    pub fn next_wakeup(&self) -> Option<Nanos> {
        self.reader.deadline().or_else(|| self.due())
    }

    fn is_in_round(&self) -> bool {
        self.current.is_some() || !self.keys.is_empty()
    }

    /// The earliest time of the next request.
    fn due(&self) -> Option<Nanos> {
        let caught_up = self.quiet_since?.saturating_add(nanos(CATCH_UP));
        Some(if self.is_in_round() { caught_up } else { caught_up.max(self.next_round?) })
    }

    /// Sends the next request, if it is due. `keys` is called once per round.
    pub fn advance(
        &mut self,
        now: Nanos,
        is_quiet: bool,
        keys: impl FnOnce() -> Vec<Json>,
        out: &mut Vec<Action>,
    ) {
        self.quiet_since = is_quiet.then(|| self.quiet_since.unwrap_or(now));
        let next_round = now.saturating_add(self.interval);
        self.next_round = self.next_round.or(is_quiet.then_some(next_round));
        if let Some(reading) = self.current.take_if(|it| !is_quiet || it.turn == self.nodes.len()) {
            self.compare(now, reading, out);
        }
        self.is_requested &= self.is_in_round() || self.next_round <= Some(now);
        if !self.reader.poll(now, out) || self.due().is_none_or(|due| now < due) {
            return;
        }
        if !self.is_in_round() {
            self.keys = keys().into();
        }
        self.next_round = Some(next_round);
        if self.current.is_none() {
            let begin = |key| Reading { key, turn: 0, versions: Vec::new() };
            self.current = self.keys.pop_front().map(begin);
        }
        let Some(Reading { key, turn, versions }) = &self.current else { return };
        let mut fields = json!({ "key": key, "versioned": true });
        if let Some((version, _)) = versions.first() {
            fields["version"] = version.clone();
        }
        self.reader.send(now, &self.nodes[*turn], fields, out);
    }

    pub(super) fn answered(&mut self, answer: Answer) {
        let Some(Reading { turn, versions, .. }) = &mut self.current else { return };
        let node = self.nodes[*turn].clone();
        *turn += 1;
        let Ok(Some(Replica { value, version })) = answer else { return };
        match versions.iter_mut().find(|(known, _)| *known == version) {
            Some((_, values)) => _ = values.insert(node, value),
            None if version.is_null() => {}
            None => versions.push((version, [(node, value)].into())),
        }
    }

    fn compare(&mut self, now: Nanos, mut reading: Reading, out: &mut Vec<Action>) {
        self.recall(now, &mut reading);
        let Reading { key, versions, .. } = reading;
        for (version, values) in versions.into_iter().filter(|(_, values)| values.len() > 1) {
            self.compared += 1;
            let is_new = self.differing.iter().all(|it| it["key"] != key);
            if super::agree(&values) || !is_new {
                continue;
            }

            let has_part =
                |it: &Json| ["part", "store"].iter().all(|name| it["key"][name] == key[name]);
            if self.differing.len() >= DIFFERING_MAX && self.differing.iter().any(has_part) {
                self.has_more = true;
            } else {
                let found =
                    json!({ "key": key, "version": version, "time": now, "values": values });
                self.differing.push(found);
                // Record the difference now, because the run may end before the final comparison.
                let result = json!({ "versioned": self.compared, "differing": self.differing });
                out.push(Action::Note(Note::Replicas(result)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::any::{AnyReply, AnyRequest};

    use super::super::reader::answer;
    use super::*;

    /// Reads one key from nodes that give these replies. A fault is injected and healed while the
    /// node at index `fault` is asked. Returns the comparisons, the differences, and the requested
    /// versions.
    fn round(replies: &[Json], fault: Option<usize>) -> (usize, usize, Json) {
        let nodes = (0..replies.len()).map(|at| NodeId::new(format!("n{at}")));
        let mut it = Versioned::new(5, nodes.collect(), Duration::from_secs(30));
        let (keys, mut out, mut asked) = (|| vec![json!("k")], Vec::new(), Vec::new());
        it.advance(0, true, keys, &mut out);
        let now = it.next_wakeup().unwrap();
        it.advance(now, true, keys, &mut out);
        while let Some(Action::Attempt { msg_id, request: AnyRequest::Other(body), .. }) = out.pop()
        {
            it.advance(now, fault != Some(asked.len()), keys, &mut out);
            it.advance(now, true, keys, &mut out);
            assert!(it.reader.end(5, msg_id));
            it.answered(answer(&AnyReply::new("local-read_ok", replies[asked.len()].clone())));
            asked.push(body.get("version").cloned());
            it.advance(now, true, keys, &mut out);
        }
        assert_eq!(it.next_wakeup(), Some(2 * now));
        (it.compared, it.differing.len(), json!(asked))
    }

    fn at(version: u64, value: &str) -> Json {
        json!({ "version": version, "value": value })
    }

    #[test]
    fn only_replicas_at_the_same_version_are_compared() {
        let none = json!({ "replica": false, "version": 1 });
        let [a, b] = ["a", "b"].map(|value| json!({ "value": value }));
        let replies = [a, at(1, "a"), at(2, "b"), none, b, at(1, "a")];
        assert_eq!(round(&replies, None), (1, 0, json!([null, null, 1, 1, 1, 1])));
        assert_eq!(round(&[at(1, "a"), at(2, "b"), at(2, "c")], None).1, 1);
    }

    #[test]
    fn a_version_keeps_its_value_until_the_state_may_have_been_replaced() {
        for (version, recoveries, breaks, reuses, differences, is_undecided) in [
            (1, 1, 0, false, 1, false),
            (1, 0, 0, false, 0, true),
            (1, 0, 0, true, 0, false),
            (2, 1, 0, false, 0, false),
            (1, 1, 1, false, 0, false),
            (1, 1, 0, true, 0, false),
        ] {
            let mut it = Versioned::new(5, Vec::new(), Duration::ZERO).reusing(reuses);
            for (version, value) in [(1, "a"), (version, "b")] {
                let versions = vec![(json!(version), [("n1".into(), json!(value))].into())];
                it.compare(0, Reading { key: json!("k"), turn: 1, versions }, &mut Vec::new());
                it.observe(Epoch { recoveries, breaks });
            }
            assert_eq!((it.differing.len(), it.reuse.is_some()), (differences, is_undecided));
        }
    }

    #[test]
    fn no_reading_spans_a_fault() {
        let replies = [at(1, "a"), at(1, "a"), at(1, "b"), at(1, "b")];
        assert_eq!(round(&replies, Some(2)), (1, 0, json!([null, 1, 1])));
    }
}

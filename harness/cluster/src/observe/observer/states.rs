//! Derives complete traces from the nodes' state lines.
//!
//! In a state line, a node logs its Raft state (term, vote, role, log and commit index) as JSON
//! after each change. Events follow from the differences between consecutive lines, so a product
//! needs little more than a print statement to have its invariants checked.
//!
//! A defective line does not end the observation, because the other lines can still prove a
//! violation. It rules out a valid outcome.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use protocol::NodeId;
use protocol::state::{Deriver, Fields, MARKER, StateLine};
use protocol::trace::TraceKind;
use results::observers::Durability;
use serde_json::json;

use super::state_names::Aliases;
use super::{Observer, TraceId};

/// This many lines of a replica wait for its peers to print their ids.
const WAITING_MAX: usize = 10_000;

/// A Raft group and a node.
type ReplicaId = (Option<usize>, NodeId);

/// The latest incarnation of a replica.
struct Replica {
    incarnation: u32,
    instance: Option<String>,
    deriver: Deriver,
    /// The voters of its last line.
    voters: Vec<NodeId>,
}

struct Printed {
    time: u64,
    is_armed: bool,
    incarnation: u32,
    line: StateLine,
}

#[derive(Default)]
pub(super) struct States {
    is_optional: bool,
    has_lines: bool,
    has_torn_line: bool,
    replicas: BTreeMap<ReplicaId, Replica>,
    aliases: Aliases,
    waiting: BTreeMap<ReplicaId, VecDeque<Printed>>,
    fields: Fields,
    /// The nodes that printed a non-empty log.
    with_log: BTreeSet<NodeId>,
    /// Some node, which is not known to be the only voter, printed a commit.
    has_commit: bool,
    /// The first defect.
    defect: Option<String>,
}

impl States {
    pub fn new(is_optional: bool) -> States {
        States { is_optional, ..States::default() }
    }

    fn note_defect(&mut self, node: &NodeId, incarnation: u32, why: &str) {
        self.defect.get_or_insert_with(|| format!("{node}, incarnation {incarnation}: {why}"));
    }

    /// Whether a state line of this trace has been derived.
    pub fn has_begun(&self, (group, node, incarnation): &TraceId) -> bool {
        self.replicas.get(&(*group, node.clone())).is_some_and(|it| it.incarnation == *incarnation)
    }

    /// Whether the observer must leave no file, because the nodes do not print state lines.
    pub fn is_dormant(&self) -> bool {
        self.is_optional && !self.has_lines
    }
}

impl Observer {
    /// Records the events and limits that follow from the fields seen so far.
    pub(super) fn declare_states(&mut self) {
        let events = self.states.fields.events().into_iter();
        self.state.supplies = events.map(|it| (it.to_owned(), Durability::Durable)).collect();
        self.state.not_covered = self.states.fields.not_covered();
        self.state.quorums.clone_from(self.states.fields.quorums());
        (self.state.from_states, self.state.ordered, self.is_saved) = (true, true, false);
    }

    pub(super) fn state_line(
        &mut self,
        time: u64,
        is_armed: bool,
        node: NodeId,
        line: Result<Box<StateLine>, String>,
    ) {
        let Some(&inc) = self.incarnations.get(&node) else { return };
        self.states.has_lines = true;
        let queued = line.and_then(|mut line| {
            line.group = match (line.cluster.take(), line.group.take()) {
                (Some(cluster), Some(group)) => Some(format!("{group} of {cluster}")),
                (cluster, group) => cluster.or(group),
            };
            self.states.aliases.learn(&line, &node);

            let group = self.recoveries.group(line.group.as_deref());
            let id = (group.map(|name| self.group(&name)).transpose()?, node.clone());
            let printed = Printed { time, is_armed, incarnation: inc, line: *line };
            self.states.waiting.entry(id.clone()).or_default().push_back(printed);
            Ok(id)
        });

        match queued {
            Ok(id) => self.derive_waiting(&id, WAITING_MAX),
            Err(why) => self.states.note_defect(&node, inc, &why),
        }
        let fields = &self.states.fields;
        if fields.events().len() != self.state.supplies.len()
            || *fields.quorums() != self.state.quorums
        {
            self.declare_states();
        }
    }

    /// Derives a replica's lines, until one names an id that a peer may still print as its `node`.
    fn derive_waiting(&mut self, id: &ReplicaId, waiting_max: usize) {
        let (mut waiting, node) = (self.states.waiting.remove(id).unwrap_or_default(), &id.1);
        while let Some(mut printed) = waiting.pop_front() {
            let resolved = self.resolve_names(&self.states.aliases, &mut printed.line, node);
            if resolved.is_err() && printed.line.node.is_some() && waiting.len() < waiting_max {
                waiting.push_front(printed);
                self.states.waiting.insert(id.clone(), waiting);
                return;
            }

            let incarnation = printed.incarnation;
            let trace = (id.0, node.clone(), incarnation);
            let resolved = resolved.inspect_err(|_| self.states.fields.distrust());
            if let Err(why) = resolved.and_then(|()| self.derive(&trace, printed)) {
                self.states.note_defect(node, incarnation, &why);
            }
        }
    }

    fn derive(&mut self, id: &TraceId, printed: Printed) -> Result<(), String> {
        let Printed { time, is_armed, incarnation, line } = printed;
        let (key, node, term, seq) = ((id.0, id.1.clone()), &id.1, line.term, line.seq);
        let new = |earlier_starts| {
            let deriver = Deriver::new(node.clone(), earlier_starts);
            Replica { incarnation, instance: line.instance.clone(), deriver, voters: Vec::new() }
        };
        let replica = self.states.replicas.entry(key.clone()).or_insert_with(|| new(0));
        if replica.incarnation != incarnation || seq == 0 && replica.instance != line.instance {
            *replica = new(1);
        }
        // A closed instance may keep printing beside its successor.
        if replica.instance != line.instance {
            return Ok(());
        }

        replica.voters.clone_from(&line.voters);
        let is_fresh = line.fresh;
        self.states.has_commit |= line.commit.cast_signed() > 0 && line.voters.len() != 1;
        if line.last.cast_signed() > 0 && !self.states.with_log.contains(node) {
            self.states.with_log.insert(node.clone());
        }

        let (events, defect) = replica.deriver.push(line, &mut self.states.fields);
        for kind in events {
            let event = match kind {
                TraceKind::Start(start)
                    if self.wiped.remove(&key) || self.damaged.contains(node) || is_fresh =>
                {
                    let mut event = json!(start).as_object().cloned().unwrap_or_default();
                    let more =
                        [("ev", json!("start")), ("term", json!(term)), ("fresh", json!(true))];
                    event.extend(more.map(|(name, value)| (name.to_owned(), value)));
                    self.traces.push(id.clone(), time, event).to_string()
                }
                kind => self.traces.push_typed(id, time, (term, seq), kind),
            };

            if is_armed && let Ok(mut event) = serde_json::from_str::<serde_json::Map<_, _>>(&event)
            {
                event.extend(
                    id.0.map(|group| ("group".to_owned(), json!(self.state.groups[group]))),
                );
                self.seen.push((node.clone(), time, event.into()));
            }
        }
        defect.map_or(Ok(()), Err)
    }

    /// Drops an incarnation's unterminated last line. A kill rarely tears a write(2), so a second
    /// torn state line shows a buffer, which has lost more.
    pub(super) fn discard_partial(&mut self, at: usize) {
        let partial = self.logs.get_mut(at).map_or_default(|log| log.discard_partial());
        if StateLine::is_in(&String::from_utf8_lossy(&partial))
            && std::mem::replace(&mut self.states.has_torn_line, true)
        {
            let why = "its log ends within a state line: print each with one unbuffered write";
            self.states.defect.get_or_insert(format!("{}: {why}", self.nodes[at]));
        }
    }

    /// Records the incarnations that had no replica of a group. A voter that printed no line for
    /// any group remains a gap.
    fn note_placement(&mut self) {
        let groups = || (0..self.groups.len()).map(Some).chain([None]);
        let replicas = &self.states.replicas;
        let mut silent_voters = BTreeSet::new();
        for ((group, _), replica) in replicas {
            silent_voters.extend(
                replica
                    .voters
                    .iter()
                    .filter(|it| !replicas.contains_key(&(*group, (*it).clone())))
                    .map(NodeId::as_str),
            );
        }

        for (node, incarnation) in self.recoveries.incarnations() {
            let traces = groups().map(|group| (group, node.clone(), incarnation));
            let (absent, printed): (Vec<_>, Vec<_>) =
                traces.partition(|it| self.traces.term(it).is_none());
            let may_be_voter =
                || replicas.values().any(|it| it.voters.is_empty() || it.voters.contains(node));
            if !printed.is_empty() || !may_be_voter() {
                self.state.absent.extend(absent);
            }
        }

        if !silent_voters.is_empty() {
            let nodes = Vec::from_iter(silent_voters).join(", ");
            self.state.not_covered.insert(
                "observers".to_owned(),
                format!("voters on {nodes} that printed no line of their group"),
            );
        }
    }

    pub(super) fn finish_states(&mut self) {
        if self.state.from_states {
            (0..self.nodes.len()).for_each(|at| self.discard_partial(at));
            for id in Vec::from_iter(self.states.waiting.keys().cloned()) {
                self.derive_waiting(&id, 0);
            }
            self.declare_states();
            if !self.groups.is_empty() {
                self.note_placement();
            }

            let none = || format!("no node printed a state line, `{MARKER} {{…}}`, to its log");
            let defect = self.states.defect.take().or((!self.states.has_lines).then(none));
            let is_alone =
                self.states.has_commit && self.states.with_log.len() < self.nodes.len().min(2);
            let alone = || "entries were committed, but only one node printed any".to_owned();
            self.state.failure = self.state.failure.take().or(defect).or(is_alone.then(alone));
        }
    }
}

//! Derives complete traces from the nodes' state lines.
//!
//! A defective line does not end the observation, because the other lines can still prove a
//! violation. It rules out a valid outcome.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use protocol::state::{Deriver, Fields, MARKER, StateLine};
use protocol::trace::TraceKind;
use results::observers::Durability;
use serde_json::json;

use super::{Observer, TraceId};

#[derive(Default)]
pub(super) struct States {
    is_optional: bool,
    has_lines: bool,
    has_torn_line: bool,
    /// For each Raft group and node, its latest incarnation.
    derivers: BTreeMap<(Option<usize>, NodeId), (u32, Deriver)>,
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
        let derived = line.and_then(|mut line| {
            self.resolve_names(&mut line).inspect_err(|_| self.states.fields.distrust())?;
            let group = self.recoveries.group(line.group.as_deref());
            let group = group.map(|name| self.group(&name)).transpose()?;
            self.derive(time, is_armed, &(group, node.clone(), inc), *line)
        });

        if let Err(why) = derived {
            self.states.defect.get_or_insert(format!("{node}, incarnation {inc}: {why}"));
        }
        if self.states.fields.events().len() != self.state.supplies.len() {
            self.declare_states();
        }
    }

    /// Replaces addresses with node ids.
    fn resolve_names(&self, line: &mut StateLine) -> Result<(), String> {
        let resolve = |name: &NodeId| {
            let by_address = || self.node_at(name.as_str().split(':').next()?);
            self.nodes.iter().find(|it| *it == name).or_else(by_address).cloned().ok_or_else(|| {
                let (name, example) = (name.as_str(), &self.nodes[0]);
                format!("a state line names `{name:.100}`, which is no node id such as `{example}`")
            })
        };

        for name in line.vote.iter_mut().chain(&mut line.voters).chain(&mut line.voters_old) {
            *name = resolve(name)?;
        }
        let matched = line.matched.iter().map(|(name, index)| Ok((resolve(name)?, *index)));
        line.matched = matched.collect::<Result<_, String>>()?;
        Ok(())
    }

    fn derive(
        &mut self,
        time: u64,
        is_armed: bool,
        id: &TraceId,
        line: StateLine,
    ) -> Result<(), String> {
        let (key, node, term, seq) = ((id.0, id.1.clone()), &id.1, line.term, line.seq);
        let new = || (id.2, Deriver::new(node.clone(), id.2));
        let latest = self.states.derivers.entry(key.clone()).or_insert_with(new);
        if latest.0 != id.2 {
            *latest = new();
        }

        self.states.has_commit |= line.commit > 0 && line.voters.len() != 1;
        if line.last > 0 && !self.states.with_log.contains(node) {
            self.states.with_log.insert(node.clone());
        }

        let (events, defect) = latest.1.push(line, &mut self.states.fields);
        for kind in events {
            let event = match kind {
                TraceKind::Start(start)
                    if self.wiped.remove(&key) || self.damaged.contains(node) =>
                {
                    let mut event = json!(start).as_object().cloned().unwrap_or_default();
                    let more =
                        [("ev", json!("start")), ("term", json!(term)), ("fresh", json!(true))];
                    event.extend(more.map(|(name, value)| (name.to_owned(), value)));
                    self.traces.push(id.clone(), time, event).to_string()
                }
                kind => self.traces.push_typed(id, time, (term, seq), kind),
            };
            let event = is_armed.then(|| serde_json::from_str(&event).ok()).flatten();
            self.seen.extend(event.map(|event| (node.clone(), time, event)));
        }
        defect.map_or(Ok(()), Err)
    }

    /// Drops an incarnation's unterminated last line. A kill rarely tears a write(2), so a second
    /// torn state line shows a buffer, which has lost more.
    pub(super) fn discard_partial(&mut self, at: usize) {
        let partial = self.logs.get_mut(at).map(|log| log.discard_partial()).unwrap_or_default();
        if StateLine::is_in(&String::from_utf8_lossy(&partial))
            && std::mem::replace(&mut self.states.has_torn_line, true)
        {
            let why = "its log ends within a state line: print each with one unbuffered write";
            self.states.defect.get_or_insert(format!("{}: {why}", self.nodes[at]));
        }
    }

    pub(super) fn finish_states(&mut self) {
        if self.state.from_states {
            (0..self.nodes.len()).for_each(|at| self.discard_partial(at));
            self.declare_states();
            let none = || format!("no node printed a state line, `{MARKER} {{…}}`, to its log");
            let defect = self.states.defect.take().or((!self.states.has_lines).then(none));
            let is_alone =
                self.states.has_commit && self.states.with_log.len() < self.nodes.len().min(2);
            let alone = || "entries were committed, but only one node printed any".to_owned();
            self.state.failure = self.state.failure.take().or(defect).or(is_alone.then(alone));
        }
    }
}

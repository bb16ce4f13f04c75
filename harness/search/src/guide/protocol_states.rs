//! Abstract protocol states: an event of a node, with up to two conditions that hold at it.
//!
//! Conditions are relative ("behind in term", "log diverges"), so that node names, terms and
//! indexes do not make a state new. Pairs keep the number of states in the thousands. Events of
//! other families than Raft are paired only with the node's previous event.

use std::collections::HashSet;

use results::status_log::StatusRecord;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::source::Signal;

/// How long a node's previous event remains a condition.
const RECENT_NS: u64 = 300_000_000;
/// Events of the steady state, which do not count as a node's previous event.
const STEADY: &[&str] = &["append", "synced", "commit", "read", "hard", "status", "snap take"];

/// Index, term, kind and hash.
type Entry = (u64, u64, IgnoredAny, IgnoredAny);

/// The fields of a trace event that the abstraction uses.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Event {
    ev: String,
    term: u64,
    role: Option<String>,
    op: Option<String>,
    name: Option<String>,
    holds: Option<bool>,
    granted: Option<bool>,
    pre: Option<bool>,
    idx: Option<u64>,
    from_idx: Option<u64>,
    commit: Option<u64>,
    snap_idx: Option<u64>,
    snap_term: Option<u64>,
    #[serde(alias = "tail")]
    ents: Option<Vec<Entry>>,
    #[serde(alias = "cfg")]
    voters: Option<Vec<String>>,
    voters_old: Option<Vec<IgnoredAny>>,
}

impl Event {
    /// `None` if the line is not an event, or the event changes no condition.
    pub fn parse(line: &[u8]) -> Option<Event> {
        #[derive(Deserialize)]
        struct Named {
            ev: String,
        }
        let is = |text: &str| memchr::memmem::find(line, text.as_bytes()).is_some();
        if is(r#""ev":"apply""#) || is(r#""ev":"ack""#) {
            return None;
        }
        // Another protocol family may use the same field name with a different type.
        let named = || Some(Event::named(&serde_json::from_slice::<Named>(line).ok()?.ev));
        serde_json::from_slice(line).ok().or_else(named)
    }

    fn named(name: &str) -> Event {
        Event { ev: name.to_owned(), ..Event::default() }
    }

    /// A fault of this group hits the node.
    pub fn fault(group: &str) -> Event {
        Event { op: Some(group.to_owned()), ..Event::named("fault") }
    }

    pub fn status(sample: StatusRecord) -> Event {
        let StatusRecord { role, term, commit, .. } = sample;
        Event { term, role: Some(role), commit: Some(commit), ..Event::named("status") }
    }

    fn label(&self) -> String {
        let detail = match &*self.ev {
            "vote" => match (self.pre == Some(true), self.granted == Some(true)) {
                (true, true) => Some("pre-granted"),
                (true, false) => Some("pre-refused"),
                (false, true) => Some("granted"),
                (false, false) => Some("refused"),
            },
            "assert" if self.holds == Some(false) => Some("unmet"),
            "assert" => self.name.as_deref(),
            "status" => None,
            _ => self.role.as_deref().or(self.op.as_deref()),
        };
        detail.map_or_else(|| format!("{:.60}", self.ev), |it| format!("{:.60} {it:.100}", self.ev))
    }
}

/// The first entry of a term in a log.
#[derive(Clone)]
struct TermStart {
    index: u64,
    term: u64,
}

#[derive(Clone)]
struct PastEvent {
    label: String,
    time: u64,
}

#[derive(Clone, Default)]
struct Node {
    role: String,
    term: u64,
    /// The first index of each term in the node's log.
    terms: Vec<TermStart>,
    last: u64,
    synced: u64,
    commit: u64,
    snapshot: u64,
    /// The log index of the node's configuration.
    configured: u64,
    voters: Vec<String>,
    is_joint: bool,
    /// The node's previous event, and its time.
    previous: Option<PastEvent>,
}

impl Node {
    fn term_at(&self, index: u64) -> Option<u64> {
        let run = self.terms.iter().rev().find(|start| start.index <= index);
        run.filter(|_| index <= self.last).map(|start| start.term)
    }

    fn truncate(&mut self, from: u64) {
        self.terms.retain(|start| start.index < from);
        self.last = self.last.min(from.saturating_sub(1));
        self.synced = self.synced.min(self.last);
    }

    fn append(&mut self, index: u64, term: u64) {
        if index <= self.last {
            self.truncate(index);
        }
        if self.terms.last().is_none_or(|last| last.term != term) {
            self.terms.push(TermStart { index, term });
        }
        self.last = index;
    }

    fn apply(&mut self, event: &mut Event) {
        let index = event.idx.unwrap_or(0);
        match (&*event.ev, event.op.as_deref()) {
            ("start", _) => {
                let snapshot = event.snap_idx.unwrap_or(0);
                *self = Node { snapshot, previous: self.previous.take(), ..Node::default() };
                self.append(snapshot, event.snap_term.unwrap_or(0));
                self.voters = event.voters.take().unwrap_or_default();
            }
            ("leader", _) => self.role = "leader".to_owned(),
            ("fault", Some("kill" | "damage")) => self.role.clear(),
            ("trunc", _) => self.truncate(event.from_idx.unwrap_or(u64::MAX)),
            ("synced", _) => self.synced = index,
            ("commit", _) => self.commit = index,
            ("snap", Some("take")) => self.snapshot = index,
            ("snap", Some("install")) => {
                if self.term_at(index) != event.snap_term {
                    self.truncate(0);
                    self.append(index, event.snap_term.unwrap_or(0));
                }
                (self.snapshot, self.commit) = (index, self.commit.max(index));
                self.synced = self.synced.max(index);
            }
            ("cfg", _) => {
                (self.configured, self.voters) = (index, event.voters.take().unwrap_or_default());
                self.is_joint = event.voters_old.as_ref().is_some_and(|it| !it.is_empty());
            }
            _ => {}
        }

        for (index, term, ..) in event.ents.take().unwrap_or_default() {
            self.append(index, term);
        }
        if event.ev == "start" {
            self.synced = self.last;
        }

        self.voters.sort_unstable();
        self.commit = event.commit.unwrap_or(self.commit);
        self.term = self.term.max(event.term);
        if let Some(role) = event.role.take() {
            self.role = role;
        }
    }
}

/// An abstract state.
pub(super) struct State {
    pub signal: Signal,
    pub name: String,
}

/// An event with all its conditions.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Combination {
    label: String,
    conditions: Vec<&'static str>,
    /// The label of the node's previous event, if that is recent.
    recent: Option<String>,
}

/// Follows the nodes of a run.
pub(super) struct Cluster {
    names: Vec<String>,
    nodes: Vec<Node>,
    /// The last known state of the latest leader. Other logs are compared with its log.
    leader: Node,
    /// The combinations of an event and all its conditions that were already reported. A repeated
    /// event then costs only one lookup.
    reported: HashSet<Combination>,
}

impl Cluster {
    pub fn new(names: Vec<String>) -> Cluster {
        let nodes = vec![Node::default(); names.len()];
        Cluster { names, nodes, leader: Node::default(), reported: HashSet::new() }
    }

    /// Makes the next occurrence of each state count as its first.
    pub fn report_again(&mut self) {
        self.reported.clear();
    }

    /// Applies an event of a node. Returns the resulting states, unless the event has already
    /// occurred under the same conditions.
    pub fn step(&mut self, time: u64, at: usize, mut event: Event) -> Vec<State> {
        let changes_role = event.role.as_ref().is_some_and(|it| *it != self.nodes[at].role);
        if event.ev == "status" && changes_role {
            event.ev = "step".to_owned();
        }
        let label = event.label();

        // The conditions before an event are more informative than those after it, except for
        // `start`.
        let met = (event.ev != "start").then(|| self.conditions(at));
        let node = &mut self.nodes[at];
        node.apply(&mut event);
        let recent = node.previous.clone().filter(|it| time.saturating_sub(it.time) < RECENT_NS);
        if !STEADY.contains(&&*label) {
            node.previous = Some(PastEvent { label: label.clone(), time });
        }
        if node.role == "leader" && node.term >= self.leader.term {
            self.leader.clone_from(node);
        }

        let conditions = met.unwrap_or_else(|| self.conditions(at));
        let key = Combination { label, conditions, recent: recent.map(|it| it.label) };
        if !self.reported.insert(key.clone()) {
            return Vec::new();
        }

        let Combination { label, conditions, recent } = key;
        let mut states = vec![State { signal: Signal::Protocol, name: label.clone() }];
        let pair = |name| State { signal: Signal::ProtocolPair, name };
        // Faults are drawn at random, so a rare combination of a fault and a condition is mostly
        // chance. Count it only as a `ProtocolPair` state.
        let is_fault = event.ev == "fault";
        let single = if is_fault { Signal::ProtocolPair } else { Signal::Protocol };
        states.extend(recent.map(|it| pair(format!("{label}: after {it}"))));
        for (first, one) in conditions.iter().enumerate() {
            states.push(State { signal: single, name: format!("{label}: {one}") });
            let others = conditions[..first].iter().filter(|_| !is_fault);
            states.extend(others.map(|other| pair(format!("{label}: {other}, {one}"))));
        }
        states
    }

    fn conditions(&self, at: usize) -> Vec<&'static str> {
        let (node, leader) = (&self.nodes[at], &self.leader);
        let others = || self.nodes[..at].iter().chain(&self.nodes[at + 1..]);
        let common = node.last.min(leader.last);
        let differs = node.term_at(common).zip(leader.term_at(common)).is_some_and(|(a, b)| a != b);
        let last_term = node.term_at(node.last).unwrap_or(0);
        let is_longer = node.last > leader.last && last_term < leader.term;
        let has_voters = !node.voters.is_empty();
        let is_rival = |it: &&Node| it.term == node.term && it.role == "candidate";

        [
            (node.role == "leader", "leader"),
            (node.role == "candidate", "candidate"),
            (node.term < leader.term, "behind in term"),
            (node.term > leader.term.saturating_add(1), "terms without a leader"),
            (others().any(|it| is_rival(&it)) && node.role == "candidate", "rival candidate"),
            (others().any(|it| it.role == "leader" && it.term < leader.term), "two leaders"),
            (differs || is_longer, "log diverges"),
            (is_longer || (differs && node.last > leader.commit), "longer stale log"),
            (node.last.max(node.commit) < leader.commit, "lacks commits"),
            (node.last < leader.snapshot, "needs a snapshot"),
            (
                node.commit < node.last && node.term_at(node.commit + 1) < Some(node.term),
                "old term uncommitted",
            ),
            (node.synced < node.last, "unsynced"),
            (node.configured > node.commit, "configuration pending"),
            (node.is_joint, "joint"),
            (
                has_voters && !leader.voters.is_empty() && node.voters != leader.voters,
                "other configuration",
            ),
            (has_voters && !node.voters.contains(&self.names[at]), "no voter"),
        ]
        .into_iter()
        .filter_map(|(holds, name)| holds.then_some(name))
        .collect()
    }
}

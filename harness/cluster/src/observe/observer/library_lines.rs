//! Derives partial traces from the standard lines of the nodes' Raft library.
//!
//! This connects the parsers of `observe/library` to a run. The traces are partial because a
//! library does not log every event, so they support fewer invariants than complete ones.

use std::collections::BTreeMap;

use protocol::NodeId;
use results::observers::Durability;
use serde_json::{Value as Json, json};

use super::{Observer, Pending};
use crate::host::ansi::without_colours;
use crate::observe::library::{self, Line, Membership, Reader, Replica, Says, Step};
use crate::system::observer::Library;

type Group = Option<String>;

pub(super) struct LibraryLines {
    library: Library,
    /// The replicas of each node's current incarnation.
    replicas: BTreeMap<NodeId, BTreeMap<Group, Replica>>,
    /// The node that has printed each id.
    nodes: BTreeMap<Group, BTreeMap<NodeId, NodeId>>,
    readers: BTreeMap<NodeId, Reader>,
    memberships: BTreeMap<Group, Membership>,
    has_lines: bool,
}

impl LibraryLines {
    pub fn started(&mut self, node: &NodeId) {
        self.replicas.remove(node);
        self.readers.remove(node);
    }

    /// The events of a line; `None` if the node seems to run several groups without naming them.
    fn events(&mut self, node: &NodeId, line: &Line) -> Option<Vec<Json>> {
        let replica =
            self.replicas.entry(node.clone()).or_default().entry(line.group.clone()).or_default();
        let step = replica.step(line);
        let is_same_replica = matches!(step, Step::Continues | Step::ChangesVote);
        // Vault reopens its replica, and so do entrypoints that first configure their server.
        let is_reopened = step == Step::Restarts
            && replica.is_active
            && !matches!(line.says, Says::Starts { is_blank: true, .. });
        if line.group.is_none() && !is_same_replica && !is_reopened {
            return None;
        }

        let nodes = self.nodes.entry(line.group.clone()).or_default();
        let mut is_fresh = !is_same_replica;
        if let Some(own) = line.own.as_ref().filter(|it| !nodes.contains_key(it)) {
            is_fresh |= nodes.values().any(|it| it == node);
            nodes.insert(own.clone(), node.clone());
        }

        let mut events = Vec::from_iter(is_fresh.then(|| json!({ "ev": "fresh" })));
        events.extend(replica.push(line, &|id| nodes.get(id).unwrap_or(id).clone()));
        Some(events)
    }
}

impl Observer {
    pub(super) fn declare_library(&mut self, library: Library) {
        let durability =
            |it| if library.is_early(it) { Durability::Early } else { Durability::Durable };
        self.state.supplies =
            library.events().iter().map(|it| ((*it).to_owned(), durability(it))).collect();
        if library.events().contains(&"commit") {
            self.state.not_covered.insert(
                "leader-completeness".to_owned(),
                "commits that no restart has logged".to_owned(),
            );
        }
        let (replicas, nodes, readers, memberships) = Default::default();
        self.library =
            Some(LibraryLines { library, replicas, nodes, readers, memberships, has_lines: false });
    }

    pub(super) fn library_line(&mut self, node: &NodeId, text: &str) {
        let Some(lines) = self.library.as_mut().filter(|_| !self.recoveries.is_active) else {
            return;
        };
        let text = without_colours(text);
        let reader = lines.readers.entry(node.clone()).or_default();
        let Some(line) = reader.read(lines.library, &text) else { return };
        let membership = lines.memberships.entry(line.group.clone());
        membership.or_insert_with(|| Membership::new(lines.library)).add(node, &line);
        lines.has_lines = true;
        if let Says::WinsUnknownTerm = line.says {
            self.sync();
            return self.fail(format!("{node}: {}", library::NO_TERM));
        }

        let Some(events) = lines.events(node, &line) else {
            return self.fail_on_groups(&format!("{node} seems to run several Raft groups"), &text);
        };
        for event in events {
            let Json::Object(mut event) = event else { continue };
            event.extend(line.group.clone().map(|it| ("group".to_owned(), it.into())));
            event.insert("node".to_owned(), node.as_str().into());
            event.insert("line".to_owned(), format!("{text:.500}").into());
            self.queue(Pending::Event(event));
        }
    }

    pub(super) fn finish_library(&mut self) {
        let Some(lines) = &self.library else { return };
        if !lines.has_lines {
            let name = lines.library.name();
            self.fail(format!("no node printed a line of {name}: they must log at the level `info`, to standard output or standard error, with all keys in each line"));
        } else if let Some(why) = lines.memberships.values().find_map(Membership::doubt) {
            self.fail_on_groups("the nodes seem to run several Raft groups", &why);
        }
    }

    /// The earlier events of different groups would accuse each other.
    fn fail_on_groups(&mut self, problem: &str, evidence: &str) {
        self.state.supplies.retain(|event, _| event == "assert");
        self.fail(format!("{problem}, which need log patterns with a `group` in place of `observer.library`: {evidence:.300}"));
    }
}

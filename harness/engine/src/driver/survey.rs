//! Observes a node's ports and its container's health check, without sending it anything.
//!
//! Clients that fail over, or that never ask a node, would hide that it has not come back after a
//! fault. Each change in this passive view (a *survey*) goes to the coordinator, which uses it in
//! the wait for recovery.

use std::collections::BTreeSet;
use std::path::PathBuf;

use cluster::host::supervisor::container::{Marker, last_line};
use protocol::NodeId;

use super::launcher::Launcher;
use crate::coordinator::event::{Event, Health, NodeSurvey};

pub struct Surveyor {
    node: NodeId,
    /// A listener on any of these shows that the node is up.
    ports: Vec<u16>,
    /// Whether any port counts, because the node serves clients and declares none.
    takes_any_port: bool,
    /// The run directory, if the node has a health check.
    records: Option<PathBuf>,
    reported: Option<NodeSurvey>,
}

impl Launcher {
    /// `None` if the node is a job, or its `status` says more.
    pub(super) fn surveyor(&self, node: &NodeId) -> Option<Surveyor> {
        let has_clients = self.system.client_nodes(&self.nodes).contains(node);
        let (mut ports, has_check) = match self.container(node) {
            Some((role, _)) if role.job => return None,
            Some((_, container)) => {
                (container.tcp_ports.clone(), !container.healthcheck.is_empty())
            }
            None if has_clients && self.system.extensions().status => return None,
            None => (self.system.ready_ports(has_clients), false),
        };

        // The runner of test commands surveys the ports itself.
        let has_commands = self.system.commands.is_some();
        if has_commands {
            ports.clear();
        }

        (has_check || !has_commands).then(|| Surveyor {
            node: node.clone(),
            takes_any_port: ports.is_empty() && has_clients && !has_commands,
            ports,
            records: has_check.then(|| self.run_dir.path().to_owned()),
            reported: None,
        })
    }
}

impl Surveyor {
    /// The state of an incarnation that listens on the ports in `open`, if it has changed.
    pub fn survey(&mut self, incarnation: u32, open: &BTreeSet<u16>) -> Option<Event> {
        let listens = open.iter().any(|port| self.takes_any_port || self.ports.contains(port));
        let survey = NodeSurvey { incarnation, listens, health: self.health(incarnation) };

        let has_changed = self.reported.replace(survey.clone()).as_ref() != Some(&survey);
        has_changed.then(|| Event::NodeSurveyed { node: self.node.clone(), survey })
    }

    fn health(&self, incarnation: u32) -> Health {
        let Some(records) = &self.records else { return Health::NoCheck };
        let subject = format!("{}.{incarnation}", self.node);
        let has = |marker: Marker| marker.path(records, &subject).exists();

        if has(Marker::Recovered) {
            Health::Recovered
        } else if has(Marker::Healthy) && !has(Marker::Relapsed) {
            Health::Passed
        } else if Marker::Healthy.path(records, self.node.as_str()).exists() {
            Health::Failing(last_line(records, self.node.as_str()).unwrap_or_default())
        } else {
            Health::NeverPassed
        }
    }
}

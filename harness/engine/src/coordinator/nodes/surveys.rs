//! Finds the nodes whose ports or container health checks have yet to recover.
//!
//! Clients that fail over, or that never ask a node, hide such a node from all other evidence. The
//! driver therefore reports each node's listening ports and health (a *survey*), and the wait for
//! recovery after the last heal uses the result.

use cluster::manifest::{Absences, Unhealthy};
use protocol::NodeId;

use super::super::event::{Health, Nanos, NodeSurvey};
use super::{Node, Nodes, Process};

/// What the surveys have shown of a node.
#[derive(Default)]
pub(super) struct Surveyed {
    latest: Option<NodeSurvey>,
    /// The most nodes that listened together with it, including itself.
    listeners_max: usize,
    /// When its health check was first known to have passed.
    healthy_at: Option<Nanos>,
}

impl Node {
    /// The latest survey of the running incarnation.
    fn survey(&self) -> Option<&NodeSurvey> {
        self.surveyed.latest.as_ref().filter(|it| it.incarnation == self.incarnation)
    }

    fn listens(&self) -> bool {
        self.survey().is_some_and(|it| it.listens)
    }
}

impl Nodes {
    pub fn surveyed(&mut self, now: Nanos, id: &NodeId, survey: NodeSurvey) {
        let Some(node) = self.current(id, survey.incarnation) else { return };
        if !matches!(survey.health, Health::NoCheck | Health::NeverPassed) {
            node.surveyed.healthy_at.get_or_insert(now);
        }
        node.surveyed.latest = Some(survey);

        let listeners = self.iter().filter(|it| it.listens()).count();
        for node in self.nodes.iter_mut().filter(|it| it.listens()) {
            node.surveyed.listeners_max = node.surveyed.listeners_max.max(listeners);
        }
    }

    pub fn absences(&self) -> Absences {
        let listeners = self.iter().filter(|it| it.listens()).count();
        let latest_first_ns =
            self.iter().filter_map(|it| it.surveyed.healthy_at).max().unwrap_or(0);
        let mut absences = Absences::default();

        for node in self.correct().filter(|it| it.process != Process::None && !it.is_damaged()) {
            // If as many nodes listen as before, another one has taken over, and this is a standby.
            match node.surveyed.listeners_max {
                0 => {}
                _ if node.listens() => {}
                before if listeners < before => absences.closed.push(node.id.clone()),
                _ => absences.standbys.push(node.id.clone()),
            }

            let output = match node.survey().map(|it| &it.health) {
                Some(Health::NoCheck | Health::Recovered) => continue,
                Some(Health::Passed) => {
                    absences.unchecked.push(node.id.clone());
                    continue;
                }
                Some(Health::NeverPassed) => {
                    absences.never_healthy.push(node.id.clone());
                    continue;
                }
                Some(Health::Failing(output)) => output.clone(),
                None => "it has not completed".to_owned(),
            };
            let unhealthy =
                |first_ns| Unhealthy { node: node.id.clone(), first_ns, latest_first_ns, output };
            absences.unhealthy.extend(node.surveyed.healthy_at.map(unhealthy));
        }
        absences
    }
}

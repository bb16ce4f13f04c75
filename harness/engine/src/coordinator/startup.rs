//! The first phase of a run: whether the cluster serves, and if not, why.
//!
//! The workload and the faults wait for this, or with an early start only until all nodes answer. A
//! cluster that does not serve in time ends the run with an error, whose message names the cause,
//! such as a silent node.

use std::time::Duration;

use checker::families::Progress;
use cluster::manifest::{BreachKind, Unready};
use protocol::NodeId;
use protocol::message::Status;

use super::Coordinator;
use super::event::{Action, Nanos, Note, Report};
use super::nodes::Node;

pub(super) struct Startup {
    /// The time limit from the first start until the cluster serves, and its end.
    pub limit: Duration,
    pub until: Nanos,
    /// The part of the node contract that a node's answers to health checks seem to break.
    pub suspect: Option<BreachKind>,
    /// See [`super::Plan::starts_early`].
    pub is_early: bool,
}

impl Coordinator {
    /// Why the cluster will never serve, if that is certain now. Notes the likely cause.
    pub(super) fn start_failure(&self, is_late: bool, out: &mut Vec<Action>) -> Option<String> {
        if let Some(why) = self.version_mismatch() {
            let suspect = Some(BreachKind::Hello);
            out.push(Action::Note(Note::Unready(Unready { suspect, ..Unready::default() })));
            return Some(why);
        }
        if !is_late || self.serves() {
            return None;
        }

        let is_silent = self.nodes.iter().any(|it| it.report == Report::Silent);
        let disagree = !is_silent && self.nodes.leader().is_some();
        let suspect = if disagree { Some(BreachKind::Status) } else { self.startup.suspect };
        let node = self.unready().into_iter().next();
        out.push(Action::Note(Note::Unready(Unready {
            node,
            suspect,
            all_answer: !is_silent,
            ..Unready::default()
        })));

        let (limit, why) = (self.startup.limit, self.why_not_serving());
        let breach = self.breaches.first.as_ref().map_or(String::new(), |it| format!("; {it}"));
        Some(format!(
            "the cluster did not serve within {limit:?} of its first start: {why}{breach}"
        ))
    }

    /// Whether the cluster is ready. All nodes must answer, and a majority must name the same
    /// leader. Without `status`, one node must have served a read instead. A family without a
    /// stable leader needs only the answers.
    pub(super) fn serves(&self) -> bool {
        let reports = || self.nodes.iter().map(|node| &node.report);
        if !self.have_all_answered() {
            return false;
        }
        let offers_status = reports().any(|report| matches!(report, Report::Status(_)));
        if offers_status && self.recovery.progress != Progress::Leader {
            return true;
        }
        let Some(at) = self.nodes.leader() else {
            let mut asked = self.nodes.iter().filter(|node| node.has_clients);
            return !offers_status
                && asked.any(|it| it.report == Report::NoStatus { serves: true });
        };
        let leader = self.nodes.iter().nth(at).map(|node| &node.id);
        let named = || self.nodes.statuses().filter_map(|(_, status)| status.leader.as_ref());
        // Naming the leader is optional. If no node does, the leader's own report suffices.
        let followers = named().filter(|&named| Some(named) == leader).count();
        named().next().is_none() || followers * 2 > self.nodes.statuses().count()
    }

    pub fn have_all_answered(&self) -> bool {
        self.nodes.iter().all(|it| it.report != Report::Silent) && self.nodes.in_init().is_none()
    }

    /// The error message for a node that implements another version of the node contract.
    fn version_mismatch(&self) -> Option<String> {
        self.nodes.iter().find_map(|node| match node.report {
            Report::OtherVersion(version) => Some(format!(
                "node {} speaks version {version} of the node contract, this program version {}",
                node.id,
                protocol::PROTOCOL_VERSION
            )),
            _ => None,
        })
    }

    /// The nodes that have not answered since their start. If every node has answered, all nodes.
    pub(super) fn unready(&self) -> Vec<NodeId> {
        let is_silent = |node: &&Node| node.report == Report::Silent;
        let silent = self.nodes.iter().filter(is_silent).map(|node| node.id.clone());
        let silent: Vec<NodeId> = silent.collect();
        match silent.is_empty() {
            true => self.nodes.iter().map(|node| node.id.clone()).collect(),
            false => silent,
        }
    }

    /// Why the cluster does not serve yet.
    pub(super) fn why_not_serving(&self) -> String {
        if let Some(node) = self.nodes.in_init() {
            return format!("{node} has not completed `init` (nodes/{node}/supervisor/init.log)");
        }
        let problem = |node: &Node| match node.problem.as_str() {
            "" => format!("{} has not answered yet", node.id),
            problem => format!("{} {problem}", node.id),
        };
        if let Some(first) = self.nodes.iter().find(|node| node.report == Report::Silent) {
            let silent: Vec<String> = self.unready().iter().map(NodeId::to_string).collect();
            return format!("no answer from {}: {}", silent.join(", "), problem(first));
        }
        let statuses: Vec<(&Node, &Status)> = self.nodes.statuses().collect();
        if statuses.is_empty() {
            let problems: Vec<String> = self.nodes.iter().map(problem).collect();
            return format!("no node has served a read: {}", problems.join("; "));
        }
        let leader = self.nodes.leader().and_then(|at| self.nodes.iter().nth(at));
        let views = statuses.iter().map(|(node, status)| match (leader, &status.leader) {
            (None, _) => format!("{} is {} in term {}", node.id, status.role, status.term),
            (_, Some(named)) => format!("{} names {named}", node.id),
            (_, None) => format!("{} names no leader", node.id),
        });
        let views = views.collect::<Vec<String>>().join(", ");
        match leader {
            None => format!("no node reports being the leader: {views}"),
            Some(leader) => {
                format!("{} reports being the leader, but most do not agree: {views}", leader.id)
            }
        }
    }
}

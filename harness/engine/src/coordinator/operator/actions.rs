//! Executes the operator actions whose commands are in the system file.
//!
//! An operator action is an administrative request, such as a compaction, that is injected as a
//! fault. `run` and `undo` are its commands, and `done` and `undone` test whether they have worked.
//!
//! An action goes through `run` and `done`, stays in force until its fault is healed, and goes
//! through `undo` and `undone`. Once `run` may have had an effect, `undo` is owed. A node's data is
//! discarded only if the action is known to be done.
//!
//! A command that fails may still have worked. Its test can show that only if the test has failed
//! before, so `done` is also tried ahead of an action with `undo`.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster::manifest::{ActionResults, Unrestored, record_attempt};
use cluster::net::FaultId;
use cluster::programs::runner::ActionStep;
use cluster::system::StepKind::{self, Done, Run, Undo, Undone};
use protocol::NodeId;
use results::fault_log::FaultEvidence;

use crate::coordinator::event::{Action, Change, Evidence, Nanos, nanos};
use crate::coordinator::nodes::{Nodes, Process};
use crate::coordinator::plan::ActionPlan;

/// `run` is tried this often, or once at each node.
const TRIES: usize = 3;
/// The pause after a failed step grows by this much, up to the limit.
const PAUSE: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(3);
/// An action explains an allowed exit of its node for this long after its last step.
const EXIT_DELAY: Duration = Duration::from_secs(10);

/// The result of a step.
pub enum StepResult {
    Ok,
    /// It had no effect.
    Refused(String),
    Failed(String),
}

/// Why `done` or `undone` is tried.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Test {
    Beforehand,
    /// Once, because its command has failed.
    AfterFailure,
    /// Repeatedly, because its command has succeeded.
    Until(Nanos),
}

struct Task {
    name: &'static str,
    node: NodeId,
    /// `None` until a step needs one.
    peer: Option<NodeId>,
    /// `None` while the action is in force.
    step: Option<StepKind>,
    due: Nanos,
    test: Test,
    /// The test that has failed last. Its success would show a change.
    failed_test: Option<StepKind>,
    /// The attempts at `run`, and the failures since the last successful step.
    tries: usize,
    failures: u32,
    /// The time from which it may have had an effect.
    since: Option<Nanos>,
    /// When the step in flight was sent.
    sent_at: Option<Nanos>,
    is_done: bool,
    is_healed: bool,
    /// Whether the node is held down until `undo` has succeeded.
    holds_node: bool,
    problem: String,
}

impl Task {
    fn has_begun(&self) -> bool {
        self.since.or(self.sent_at).is_some()
    }

    /// Whether `run` may have reached the cluster. The test ahead of it changes nothing.
    fn may_have_acted(&self) -> bool {
        self.since.is_some() || self.sent_at.is_some() && self.step == Some(Run)
    }

    fn not_undone(&self) -> String {
        format!("action `{}` was not undone ({})", self.name, self.problem)
    }

    fn awaits_test(&self, now: Nanos) -> bool {
        matches!(self.test, Test::Until(end) if now < end)
    }
}

/// The pending start of a node.
struct Start {
    at: Nanos,
    restart: Option<String>,
}

#[derive(Default)]
pub struct Actions {
    plans: BTreeMap<String, ActionPlan>,
    tasks: BTreeMap<FaultId, Task>,
    /// The faults whose action was given up, each with the reason, until they are healed.
    pub given_up: BTreeMap<FaultId, String>,
    starts: BTreeMap<NodeId, Start>,
    /// When a step last ended, by node and action.
    touched: BTreeMap<(NodeId, &'static str), Nanos>,
    /// The nodes that run, and whether no operation is pending, as of the last `advance`.
    running: Vec<NodeId>,
    are_clients_idle: bool,
    peers_chosen: usize,
    results: ActionResults,
}

impl Actions {
    pub fn new(plans: BTreeMap<String, ActionPlan>) -> Actions {
        Actions { plans, ..Actions::default() }
    }

    pub fn plan(&self, name: &str) -> Option<&ActionPlan> {
        self.plans.get(name)
    }

    pub fn has_undo(&self, name: &str) -> bool {
        self.plan(name).is_some_and(|it| it.action.has(Undo))
    }

    pub fn begin(&mut self, fault: FaultId, name: &'static str, node: NodeId) {
        let is_tested_first = self.has_undo(name) && self.plans[name].action.has(Done);
        let task = Task {
            name,
            node,
            peer: None,
            step: Some(if is_tested_first { Done } else { Run }),
            due: 0,
            test: Test::Beforehand,
            failed_test: None,
            tries: 0,
            failures: 0,
            since: None,
            sent_at: None,
            is_done: false,
            is_healed: false,
            holds_node: false,
            problem: "it did not finish in time".to_owned(),
        };
        self.tasks.insert(fault, task);
    }

    /// Notes the heal of a fault. If its action is not done, returns why.
    pub fn heal(&mut self, fault: FaultId) -> Option<String> {
        let given_up = self.given_up.remove(&fault);
        let Some(task) = self.tasks.get_mut(&fault) else { return given_up };
        (task.is_healed, task.step) = (true, task.step.or(Some(Undo)));

        let why = (!task.is_done).then(|| task.problem.clone());
        if !task.has_begun() {
            self.tasks.remove(&fault);
        }
        given_up.or(why)
    }

    pub fn is_pending(&self, fault: FaultId) -> bool {
        self.tasks.get(&fault).is_some_and(|it| !it.is_done)
    }

    pub fn is_idle(&self) -> bool {
        self.tasks.is_empty() && self.starts.is_empty()
    }

    /// Whether an action has yet to be undone.
    pub fn owes_undo(&self) -> bool {
        self.tasks.values().any(|it| it.has_begun() && self.has_undo(it.name))
    }

    pub fn stops_clients(&self) -> bool {
        self.tasks
            .values()
            .any(|it| self.plans[it.name].action.stops_clients && !self.must_wait(it))
    }

    /// Two removals could together take the majority away, and a restore could revert a removal.
    fn must_wait(&self, task: &Task) -> bool {
        let is_exclusive =
            |it: &Task| self.has_undo(it.name) || self.plans[it.name].action.stops_clients;
        !task.has_begun()
            && is_exclusive(task)
            && self.tasks.values().any(|it| it.has_begun() && is_exclusive(it))
    }

    /// The task whose next step is due first.
    fn next(&self) -> Option<(FaultId, &Task)> {
        let is_ready = |task: &Task| match task.step {
            Some(Run) if self.plans[task.name].action.stops_clients && !self.are_clients_idle => {
                false
            }
            Some(Undo) if task.holds_node => !self.running.contains(&task.node),
            step => step.is_some() && !self.must_wait(task),
        };
        let ready = self.tasks.iter().filter(|(_, it)| is_ready(it));
        ready.min_by_key(|(_, it)| it.due).map(|(fault, it)| (*fault, it))
    }

    pub fn next_step_at(&self) -> Option<Nanos> {
        self.next().map(|(_, task)| task.due)
    }

    pub fn next_start_at(&self) -> Option<Nanos> {
        self.starts.values().map(|it| it.at).min()
    }

    /// Takes the step that is due, with its fault and its node.
    pub fn send(&mut self, now: Nanos) -> Option<(FaultId, NodeId, ActionStep)> {
        let (fault, _) = self.next().filter(|(_, it)| now >= it.due)?;
        let task = self.tasks.get_mut(&fault)?;
        task.sent_at = Some(now);

        let peer = task.peer.get_or_insert_with(|| {
            let mut others = self.plans[task.name].peers.clone();
            others.retain(|it| *it != task.node);
            if others.iter().any(|it| self.running.contains(it)) {
                others.retain(|it| self.running.contains(it));
            }
            self.peers_chosen += 1;
            others.get(self.peers_chosen % others.len().max(1)).unwrap_or(&task.node).clone()
        });
        let step =
            ActionStep { action: task.name.to_owned(), step: task.step?, peer: peer.to_string() };
        Some((fault, task.node.clone(), step))
    }

    /// Handles the end of a step. Returns evidence if the action is now done.
    pub fn ended(&mut self, now: Nanos, fault: FaultId, result: StepResult) -> Option<Evidence> {
        let mut task = self.tasks.remove(&fault)?;
        let (step, sent_at, was_done) = (task.step?, task.sent_at.take(), task.is_done);
        if matches!(step, Done | Undone) && !matches!(result, StepResult::Ok) {
            task.failed_test = Some(step);
        }
        if step == Done && task.test == Test::Beforehand {
            task.step = Some(Run);
            self.tasks.extend((!task.is_healed).then_some((fault, task)));
            return None;
        }

        task.tries += usize::from(step == Run);
        let seeks_server = !self.plans[task.name].action.steps()[&step].unavailable.is_empty();
        if !matches!(result, StepResult::Refused(_)) {
            task.since = task.since.or(sent_at);
            self.touched.insert((task.node.clone(), task.name), now);
        } else if seeks_server || !task.has_begun() {
            task.peer = None;
        }

        let goes_on = match result {
            StepResult::Ok => self.succeeded(now, &mut task, step),
            StepResult::Refused(why) | StepResult::Failed(why) => {
                // After a failed command, its error says more than that of the test.
                if matches!(step, Run | Undo) || task.test != Test::AfterFailure {
                    task.problem = format!("`{}` at {}: {why}", step.name(), task.node);
                }
                self.failed(now, fault, &mut task, step)
            }
        };
        record_attempt(
            &mut self.results.tried,
            task.name,
            (!task.is_done).then(|| task.problem.clone()),
        );

        let evidence = FaultEvidence::Acted { said_by: task.node.clone(), survivor: None };
        let evidence = (task.is_done && !was_done).then_some((fault, evidence));
        if goes_on {
            self.tasks.insert(fault, task);
        } else {
            self.results.unrestored = self
                .unrestored(&task, true)
                .into_iter()
                .chain(self.results.unrestored.take())
                .min();
        }
        evidence
    }

    /// Returns whether the task goes on.
    fn succeeded(&mut self, now: Nanos, task: &mut Task, step: StepKind) -> bool {
        let action = &self.plans[task.name].action;
        (task.due, task.failures) = (now, 0);
        task.test = Test::Until(now.saturating_add(nanos(action.timeout())));

        match step {
            Run if action.has(Done) => task.step = Some(Done),
            Run | Done => {
                (task.is_done, task.step) = (true, task.is_healed.then_some(Undo));
                task.holds_node = action.restart.is_some();
                return action.has(Undo);
            }
            Undo => {
                if std::mem::take(&mut task.holds_node) {
                    self.starts.insert(
                        task.node.clone(),
                        Start { at: now, restart: action.restart.clone() },
                    );
                }
                task.step = Some(Undone);
                return action.has(Undone);
            }
            Undone => return false,
        }
        true
    }

    /// Returns whether the task goes on.
    fn failed(&mut self, now: Nanos, fault: FaultId, task: &mut Task, step: StepKind) -> bool {
        let ActionPlan { action, nodes, .. } = &self.plans[task.name];
        task.failures += 1;
        task.due = now.saturating_add(nanos(PAUSE.saturating_mul(task.failures).min(PAUSE_MAX)));
        if matches!(step, Run | Undo) {
            task.test = Test::AfterFailure;
        }

        // A second attempt at a restore could back up the damage of the first.
        let may_repeat =
            task.test == Test::AfterFailure && !(action.stops_clients && task.has_begun());
        let has_tries = !task.is_healed && task.tries < TRIES.max(nodes.len());
        // If the action had no effect, there may be nothing to undo.
        let may_be_undone = task.failed_test == Some(Undone) || !task.is_done && action.has(Undone);
        task.step = Some(match step {
            Done | Undone if task.awaits_test(now) => step,
            Undo if may_be_undone => Undone,
            Undo | Undone => Undo,
            Run if task.has_begun() && task.failed_test == Some(Done) => Done,
            Run | Done if may_repeat && has_tries => {
                if !task.has_begun() {
                    let next = nodes.iter().skip_while(|it| **it != task.node).nth(1);
                    task.node = next.or(nodes.first()).unwrap_or(&task.node).clone();
                }
                Run
            }
            Run | Done => {
                self.given_up.extend((!task.is_healed).then(|| (fault, task.problem.clone())));
                if !task.has_begun() || !action.has(Undo) {
                    return false;
                }
                Undo
            }
        });
        true
    }

    /// Why a task may have left the cluster broken.
    fn unrestored(&self, task: &Task, has_ended: bool) -> Option<Unrestored> {
        let (action, Task { name, problem, .. }) = (&self.plans[task.name].action, task);
        let why = if action.keeps_state == Some(false) {
            format!("action `{name}` has `keeps_state = false`")
        } else if action.has(Undo) && !has_ended {
            task.not_undone()
        } else if action.stops_clients && !task.is_done && !action.has(Undo) {
            format!("action `{name}` may be half done ({problem})")
        } else {
            return None;
        };
        Some(Unrestored { since: task.since.or(task.sent_at)?, why })
    }

    /// Whether an action explains an exit without a crash report. The node is then started again.
    pub fn expects_exit(&mut self, now: Nanos, node: &NodeId, code: i32) -> bool {
        let open = self.tasks.values().filter(|it| it.node == *node && it.may_have_acted());
        let recent = self.touched.iter().filter_map(|((target, name), at)| {
            (target == node && now - at < nanos(EXIT_DELAY)).then_some(*name)
        });
        let mut names = open.map(|it| it.name).chain(recent);
        let is_expected = names.any(|name| self.plans[name].action.allows_exit(code));

        if is_expected {
            let start = Start { at: now.saturating_add(nanos(PAUSE_MAX)), restart: None };
            self.starts.entry(node.clone()).or_insert(start);
        }
        is_expected
    }

    /// Stops and starts nodes.
    pub fn advance(
        &mut self,
        now: Nanos,
        nodes: &mut Nodes,
        are_clients_idle: bool,
        out: &mut Vec<Action>,
    ) {
        if self.is_idle() {
            return;
        }

        for task in self.tasks.values().filter(|it| it.holds_node) {
            self.starts.remove(&task.node);
            nodes.retire(&task.node, out);
        }
        for (node, Start { restart, .. }) in self.starts.extract_if(.., |_, it| now >= it.at) {
            let prepare =
                |name| Action::PrepareRestart { node: node.clone(), change: Change::Named(name) };
            out.extend(restart.map(prepare));
            nodes.reinstate(&node, out);
        }

        self.running =
            nodes.iter().filter(|it| it.process != Process::None).map(|it| it.id.clone()).collect();
        self.are_clients_idle = are_clients_idle;
    }

    /// Abandons the remaining tasks. Returns the results, if the system has such actions.
    pub fn close(&mut self) -> Option<ActionResults> {
        let tasks = std::mem::take(&mut self.tasks);
        let owing = tasks.values().find(|it| it.has_begun() && self.has_undo(it.name));
        self.results.not_undone = owing.map(Task::not_undone).or(self.results.not_undone.take());

        let open = tasks.values().filter_map(|it| self.unrestored(it, false));
        self.results.unrestored = open.chain(self.results.unrestored.clone()).min();
        (!self.plans.is_empty()).then(|| self.results.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The steps and restarts of an action on n1, and whether it has left the cluster broken. Each
    /// step is `+` (ok), `-` (failed) or `0` (refused). The fault is healed when nothing is due.
    fn perform(keys: &str, results: &str) -> (String, bool) {
        let ids = ["n1", "n2"].map(NodeId::new).to_vec();
        let action = toml::from_str(&format!("run = ['x']\n{keys}")).unwrap();
        let plan = ActionPlan { action, nodes: ids.clone(), peers: ids.clone() };
        let (mut actions, mut nodes) =
            (Actions::new([("a".into(), plan)].into()), Nodes::new(&ids));
        actions.begin(FaultId(1), "a", "n1".into());

        let (mut steps, mut now) = (Vec::new(), 0);
        for result in results.chars() {
            let mut out = Vec::new();
            actions.advance(now, &mut nodes, true, &mut out);
            steps.extend(
                out.iter()
                    .any(|it| matches!(it, Action::PrepareRestart { .. }))
                    .then(|| "wipe".into()),
            );
            if actions.next_step_at().is_none() {
                actions.heal(FaultId(1));
            }

            now = actions.next_step_at().unwrap_or(now);
            let Some((fault, node, asked)) = actions.send(now) else { break };
            steps.push(format!("{}@{node}", asked.step.name()).replace("@n1", ""));
            let result = match result {
                '+' => StepResult::Ok,
                '0' => StepResult::Refused(String::new()),
                _ => StepResult::Failed(String::new()),
            };
            actions.ended(now, fault, result);
        }
        (steps.join(" "), actions.close().unwrap().unrestored.is_some())
    }

    #[test]
    fn the_peer_changes_only_if_a_step_finds_it_unavailable() {
        for (signs, count) in [("[]", 1), ("[503]", 2)] {
            let ids = ["n1", "n2", "n3"].map(NodeId::new).to_vec();
            let keys = format!("run = ['x']\nundo = {{ run = ['y'], unavailable = {signs} }}");
            let plan = ActionPlan {
                action: toml::from_str(&keys).unwrap(),
                nodes: ids.clone(),
                peers: ids,
            };
            let mut actions = Actions::new([("a".into(), plan)].into());
            actions.begin(FaultId(1), "a", "n1".into());

            let mut peers = Vec::new();
            for result in [StepResult::Ok, StepResult::Refused(String::new()), StepResult::Ok] {
                let (fault, _, step) = actions.send(Nanos::MAX).unwrap();
                peers.push(step.peer);
                actions.ended(0, fault, result);
                actions.heal(fault);
            }
            peers.dedup();
            assert!(peers.len() == count && !peers.contains(&"n1".into()), "{peers:?}");
        }
    }

    #[test]
    fn what_may_have_happened_is_undone_and_only_a_removed_node_is_wiped() {
        let removal = "done.run = ['x']\nundo.run = ['x']\nundone.run = ['x']\nrestart = 'join'";
        for (keys, results, steps, is_broken) in [
            (removal, "-+-++-++", "done run done done undo wipe undone undone", false),
            (removal, "--++++", "done run done undo wipe undone", false),
            (removal, "--------++", "done run done run done run done undo undone", false),
            (removal, "-++--", "done run done undo undo", true),
            (removal, "-000+", "done run run@n2 run", false),
            // A test that never fails proves nothing about a failed command.
            (removal, "+---+++", "done run run run undo undone", false),
            ("undo.run = ['x']\nundone.run = ['x']", "+--", "run undo undo", true),
            ("keeps_state = true", "-++", "run run", false),
            ("keeps_state = false", "++", "run", true),
            ("keeps_state = true\nstops_clients = true", "-+", "run", true),
        ] {
            assert_eq!(perform(keys, results), (steps.to_owned(), is_broken), "{results}");
        }
    }

    #[test]
    fn an_action_explains_only_the_exits_that_its_table_allows() {
        let removal = "done.run = ['x']\nundo.run = ['x']";
        let late = nanos(EXIT_DELAY);
        // The steps that succeed, after which the next one is sent.
        for (keys, steps, node, now, code, is_expected) in [
            ("keeps_state = true", 1, "n1", 0, 0, false),
            ("exit_codes = [0]", 1, "n1", 0, 0, true),
            ("exit_codes = [0]", 1, "n1", late, 0, false),
            ("exit_codes = [0]", 1, "n2", 0, 0, false),
            (removal, 0, "n1", 0, 0, false),
            (removal, 1, "n1", 0, 0, true),
            (removal, 3, "n1", late, 0, true),
            (removal, 3, "n1", 0, 1, false),
            ("undo.run = ['x']\nexit_codes = [1]", 1, "n1", late, 1, true),
        ] {
            let ids = ["n1", "n2"].map(NodeId::new).to_vec();
            let action = toml::from_str(&format!("run = ['x']\n{keys}")).unwrap();
            let plan = ActionPlan { action, nodes: ids.clone(), peers: ids };
            let mut actions = Actions::new([("a".into(), plan)].into());
            actions.begin(FaultId(1), "a", "n1".into());

            actions.send(0);
            for _ in 0..steps {
                actions.ended(0, FaultId(1), StepResult::Ok);
                actions.send(0);
            }
            let found = actions.expects_exit(now, &node.into(), code);
            assert_eq!(found, is_expected, "{keys}: {steps} steps, {node}, {now}, code {code}");
        }
    }
}

//! The tables `[action.NAME]` of a system file.
//!
//! An action is an administrative operation, such as a compaction or a backup, that is injected
//! like a fault. The client program performs it, unless its table gives a command or HTTP request,
//! optionally with how to see that it is done and how to undo it.

use std::collections::BTreeMap;
use std::time::Duration;

use results::Span;
use serde::{Deserialize, Serialize};

use crate::net::Ports;
use crate::system::tables::command_lines::Pattern;
use crate::system::{Request, Sign, System};

/// The default of `timeout`.
const TIMEOUT: Duration = Duration::from_secs(15);

/// An administrative operation. Without `run` or `http`, the client program performs it on a
/// request of the same name.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Action {
    /// A one-sentence description.
    pub summary: String,
    /// The first version that supports the action. A `--binary` has the version of `--system`.
    pub since: Option<String>,
    /// A file in `{cache_dir}` that the action needs, and that `build` may not have produced.
    pub tool: Option<String>,

    // The keys of its first step. `flatten` would accept unknown keys.
    /// The program and its arguments. No shell reads them. `{node}` is the host name of the
    /// action's node, and `{peer}` that of another.
    run: Vec<String>,
    /// The standard input of `run`.
    stdin: String,
    /// In place of `run`, a request to the node: `METHOD /PATH BODY`.
    http: Option<String>,
    /// Whether `run` runs in the node's namespaces and working directory.
    inside: bool,
    /// A regular expression that matches the output of a success.
    ok: Option<Pattern>,
    /// Codes and patterns that prove that the action had no effect. It then moves to the next node.
    unavailable: Vec<Sign>,

    /// A test that is repeated after the first step, until it succeeds.
    done: Option<Step>,
    /// Reverts the action when the fault ends. It may be repeated, so make it idempotent.
    undo: Option<Step>,
    /// A test that is repeated after `undo`, until it succeeds.
    undone: Option<Step>,
    /// The headers of HTTP requests.
    pub headers: BTreeMap<String, String>,
    /// The roles or services to which it applies. By default, those that take requests.
    pub nodes: Vec<String>,
    /// Whether the cluster must keep its data and go on serving. It is required for `run` or `http`
    /// without `undo`, and otherwise true by default.
    pub keeps_state: Option<bool>,
    /// Whether clients pause, so that no operation overlaps the action.
    pub stops_clients: bool,
    /// The node is stopped when the action is done, and gets this `[restart.NAME]` after `undo`.
    pub restart: Option<String>,
    /// The codes with which the action may make its node exit. Default: `[0]` with `undo`, and
    /// otherwise none.
    exit_codes: Option<Vec<u8>>,
    /// The timeout of each command, and of the wait for a test. Default: 15s.
    timeout: Option<Span>,
}

/// A command line or an HTTP request.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Step {
    /// The program and its arguments. No shell reads them.
    pub run: Vec<String>,
    /// The standard input of `run`.
    pub stdin: String,
    /// In place of `run`, a request to the node: `METHOD /PATH BODY`.
    pub http: Option<String>,
    /// Whether `run` runs in the node's namespaces and working directory.
    pub inside: bool,
    /// A regular expression that matches the output of a success.
    pub ok: Option<Pattern>,
    /// Codes and patterns that prove that the step had no effect.
    pub unavailable: Vec<Sign>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepKind {
    Run,
    Done,
    Undo,
    Undone,
}

impl StepKind {
    pub fn name(self) -> &'static str {
        ["run", "done", "undo", "undone"][self as usize]
    }
}

impl Action {
    /// Whether the system file has its commands.
    pub fn is_described(&self) -> bool {
        !self.run.is_empty() || self.http.is_some()
    }

    pub fn has(&self, kind: StepKind) -> bool {
        match kind {
            StepKind::Run => self.is_described(),
            StepKind::Done => self.done.is_some(),
            StepKind::Undo => self.undo.is_some(),
            StepKind::Undone => self.undone.is_some(),
        }
    }

    pub fn steps(&self) -> BTreeMap<StepKind, Step> {
        let Action { run, stdin, http, inside, ok, unavailable, done, undo, undone, .. } =
            self.clone();
        let first =
            self.is_described().then_some(Step { run, stdin, http, inside, ok, unavailable });
        let kinds = [StepKind::Run, StepKind::Done, StepKind::Undo, StepKind::Undone];
        kinds
            .into_iter()
            .zip([first, done, undo, undone])
            .filter_map(|(kind, it)| Some((kind, it?)))
            .collect()
    }

    /// The time limit of a command, and of the wait for `done` or `undone`.
    pub fn timeout(&self) -> Duration {
        self.timeout.map_or(TIMEOUT, |it| it.0)
    }

    /// Whether the action may make its node exit with this code. One with `undo` changes the
    /// cluster, so its node may shut down in an orderly way.
    pub fn allows_exit(&self, code: i32) -> bool {
        match &self.exit_codes {
            Some(codes) => codes.iter().any(|it| i32::from(*it) == code),
            None => code == 0 && self.undo.is_some(),
        }
    }

    fn mistake(&self, system: &System) -> Option<String> {
        if let Some(since) = &self.since {
            let release = since.trim_prefix('v').split(['-', '+']).next().unwrap_or_default();
            if release.split('.').any(|it| it.parse::<u64>().is_err()) {
                return Some(format!(
                    "has `since = {since:?}`: expected a version such as \"3.7\""
                ));
            }
            if system.version.is_none() {
                return Some("has `since`, which needs a `version`".to_owned());
            }
        }
        if !self.is_described() {
            let Action { summary, since, tool, .. } = self.clone();
            let is_for_program = !summary.is_empty()
                && *self == Action { summary, since, tool, ..Action::default() };
            return (!is_for_program)
                .then(|| "needs `run` or `http`, or only a `summary` for a client program".into());
        }

        let has_port = system.ports.number(Ports::CLIENT).is_some();
        let of_step = |(kind, step): (&StepKind, &Step)| {
            Some(format!("has a step `{}` that {}", kind.name(), step.mistake(has_port)?))
        };
        let unknown_role =
            self.nodes.iter().find(|it| system.roles.0.iter().all(|(name, _)| name != *it));
        let why = match (&self.restart, unknown_role) {
            (Some(name), _) if !system.restart.contains_key(name) => {
                &format!("needs `[restart.{name}]`")
            }
            (_, Some(name)) => &format!("names `{name}`, which is no service or role"),
            _ if self.undo.is_none() && (self.undone.is_some() || self.restart.is_some()) => {
                "needs `undo`"
            }
            _ if self.undo.is_none() && self.keeps_state.is_none() => {
                "needs `undo`, or `keeps_state`: true if the cluster must keep its data and go on \
                 serving, and false if the action itself may break it"
            }
            _ => return self.steps().iter().find_map(of_step),
        };
        Some(why.to_owned())
    }
}

impl Step {
    /// Its arguments, input and request.
    pub fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        self.run.iter_mut().chain([&mut self.stdin]).chain(&mut self.http)
    }

    fn mistake(&self, has_port: bool) -> Option<&'static str> {
        let names_files = self
            .clone()
            .texts_mut()
            .any(|it| it.contains("{data_dir}") || it.contains("{node_dir}"));
        Some(match self.http.as_deref().map(Request::parse) {
            _ if self.run.is_empty() == self.http.is_none() => "needs either `run` or `http`",
            Some(None) => "needs `http` as `METHOD /PATH BODY`, with a standard method",
            Some(Some(request)) if request.port.is_none() && !has_port => {
                "needs `ports.client`, or `:PORT/PATH`"
            }
            Some(_) if !self.stdin.is_empty() => "takes no `stdin`",
            _ if names_files && !self.inside => {
                "needs `inside = true` to name the node's directories"
            }
            _ => return None,
        })
    }
}

impl System {
    /// Validates the actions, and gives each a summary.
    pub(crate) fn adopt_actions(&mut self) -> Result<(), String> {
        if let Some((name, why)) =
            self.action.iter().find_map(|(name, it)| Some((name, it.mistake(self)?)))
        {
            return Err(format!("`action.{name}` {why}"));
        }
        for (name, action) in self.action.iter_mut().filter(|(_, it)| it.summary.is_empty()) {
            action.summary = format!("the operator's command `{name}`");
        }
        Ok(())
    }

    pub fn described_actions(&self) -> impl Iterator<Item = (&String, &Action)> {
        self.action.iter().filter(|(_, it)| it.is_described())
    }

    /// The command lines and requests of `[api]` and of the actions.
    pub fn described_steps(&self) -> Vec<Step> {
        let tools = self.api.iter().map(|it| it.tool.clone());
        let tools = tools.map(|it| Step { run: it.run, inside: it.inside, ..Step::default() });
        tools.chain(self.action.values().flat_map(|it| it.steps().into_values())).collect()
    }

    /// Whether any of them runs inside a node.
    pub fn runs_inside(&self) -> bool {
        self.described_steps().iter().any(|it| it.inside)
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_action_says_how_it_ends_and_has_no_ignored_key() {
        for (keys, expected) in [
            ("summary = 'compacts'", ""),
            ("http = 'POST {peer}:80/a b'\nundo.run = ['y']", ""),
            ("summary = 'compacts'\nundo.run = ['y']", "needs `run` or `http`"),
            ("run = ['x']", "needs `undo`, or `keeps_state`"),
            ("run = ['x']\nundo.ok = 'y'", "`undo` that needs either"),
            ("run = ['x']\nundo.http = 'GET http://elsewhere/'", "METHOD /PATH"),
            ("run = ['x', '{data_dir}']\nkeeps_state = true", "`inside = true`"),
            ("run = ['x']\nundo.run = ['y']\nrestart = 'join'", "`[restart.join]`"),
        ] {
            let error = crate::system::tests::parse(&format!("[action.a]\n{keys}")).err();
            let error = error.map_or_default(|it| it.to_string());
            assert!(
                error.contains(expected) && error.is_empty() == expected.is_empty(),
                "{keys}: {error}"
            );
        }
    }
}

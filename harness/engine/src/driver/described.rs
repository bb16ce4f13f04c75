//! Fills the placeholders in the command lines of `[api]`, `[client.sql]` and actions, for each
//! node.
//!
//! A system file can describe a product's requests as command lines, in place of a client program
//! of its own. The built-in client program (the *runner*) executes them, and gets the filled lines
//! in its settings.

use std::collections::BTreeMap;

use cluster::net::Ports;
use cluster::programs::runner::{ActionSteps, Described, SqlTool, Target};
use cluster::system::{Action, Places, fill};
use protocol::NodeId;

use super::launcher::{Launcher, PrepareError};

impl Launcher {
    /// `None` if the system has no such commands. `anchored` adapts a program's path.
    pub(super) fn described(
        &self,
        places: &Places,
        anchored: &dyn Fn(Vec<String>) -> Vec<String>,
    ) -> Result<Option<Described>, PrepareError> {
        if self.system.described_steps().is_empty() {
            return Ok(None);
        }

        let mut nodes = BTreeMap::new();
        for node in &self.nodes {
            nodes.insert(node.to_string(), self.target(node, places.clone(), anchored)?);
        }
        Ok(Some(Described {
            nodes,
            port: self.system.ports.number(Ports::CLIENT).unwrap_or_default(),
            http: self.system.client.as_ref().and_then(|it| Some(it.http.clone()?.filled(places))),
            op_timeout: self.op_timeout,
        }))
    }

    pub(super) fn sql_tool(
        &self,
        places: &Places,
        anchored: &dyn Fn(Vec<String>) -> Vec<String>,
    ) -> Option<SqlTool> {
        let sql = self.system.sql()?;
        let (dialect, level) = (sql.dialect()?, sql.level(&self.system, &self.options).ok()?);
        let command = |node: &NodeId| {
            let host = self.system.distinct_hostname(node, &self.nodes);
            let words = sql.run.iter().map(String::as_str).chain(dialect.flags().iter().copied());
            (
                node.to_string(),
                anchored(words.map(|it| places.fill_known(&it.replace("{node}", &host))).collect()),
            )
        };

        let mut statements = dialect.statements(&sql.statements, level.words);
        statements.values_mut().for_each(|it| *it = places.fill_known(it));
        Some(SqlTool {
            dialect,
            commands: self.nodes.iter().map(command).collect(),
            statements,
            replicas: self.system.sql_replicas(&self.nodes).iter().map(NodeId::to_string).collect(),
            rolled_back: sql.rolled_back.clone(),
            op_timeout: self.op_timeout,
        })
    }

    fn target(
        &self,
        node: &NodeId,
        mut places: Places,
        anchored: &dyn Fn(Vec<String>) -> Vec<String>,
    ) -> Result<Target, PrepareError> {
        let host = self.system.distinct_hostname(node, &self.nodes);
        self.system.set_node_places(&mut places, node, &self.nodes, &self.byzantine)?;
        places.set("id", node.as_str());
        places.set("node", &host);
        let fill_in = |text: &mut String| *text = places.fill_known(text);
        let anchor = |argv: &mut Vec<String>| {
            if !argv.is_empty() {
                *argv = anchored(std::mem::take(argv));
            }
        };

        let mut tool = self.system.api.as_ref().map_or_default(|it| it.tool.clone());
        tool.run
            .iter_mut()
            .chain([&mut tool.stdin])
            .chain(tool.headers.values_mut())
            .for_each(fill_in);
        anchor(&mut tool.run);

        let filled = |(name, action): (&String, &Action)| {
            let mut steps = action.steps();
            for step in steps.values_mut() {
                step.texts_mut().for_each(fill_in);
                anchor(&mut step.run);
            }
            (
                name.clone(),
                ActionSteps {
                    steps,
                    headers: places.fill_env(&action.headers),
                    timeout: action.timeout(),
                },
            )
        };
        let actions = self.system.described_actions().map(filled).collect();
        Ok(Target { host, ip: fill("{ip}", &places)?, tool, actions })
    }
}

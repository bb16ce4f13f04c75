//! How the client program is started.

use std::collections::BTreeMap;
use std::path::Path;

use protocol::NodeId;
use results::assertions::{CLIENT_PROGRAM, SDK_DIR};

use super::node_files::{Launcher, PrepareError, anchored, write_file};
use crate::coordinator::Selection;
use crate::host::antithesis;
use crate::net::Ports;
use crate::programs::runner::{self, Readiness, Request};
use crate::programs::{http_client, line_client};
use crate::system::test_commands::TestCommands;
use crate::system::{Places, fill};

/// A client program that is ready to start.
pub struct ClientStart {
    pub argv: Vec<String>,
    pub env: BTreeMap<String, String>,
    /// The subdirectories of the run directory to which it writes.
    pub directories: Vec<&'static str>,
}

impl Launcher {
    /// Writes the client program's files. It sees their directories in `folder`.
    ///
    /// # Errors
    /// `PrepareError`.
    pub fn prepare_client(&self, folder: &Path) -> Result<ClientStart, PrepareError> {
        let mut places = self.places.clone();
        for (name, value) in &self.options {
            places.set_option(name, value);
        }
        let name = CLIENT_PROGRAM.into();
        self.system.set_node_places(&mut places, &name, &self.nodes, &self.byzantine)?;
        let (mut env, mut directories) = (self.system.client_env(&places)?, Vec::new());
        let whitewater = fill("{whitewater}", &places)?;
        let port = self.system.ports.on_own_host(Ports::CLIENT).to_string();
        let mut argv = match self.system.client.as_ref().map(|it| (&it.command, &it.http)) {
            None => vec![whitewater.clone(), line_client::SUBCOMMAND.to_owned(), port],
            Some((_, Some(http))) => {
                let http = serde_json::to_string(http).expect("exchanges are JSON");
                vec![whitewater.clone(), http_client::SUBCOMMAND.to_owned(), port, http]
            }
            Some((command, None)) => {
                antithesis::prepare(self.run_dir.path(), folder, 0, &mut env)?;
                directories.push(SDK_DIR);
                places.fill_all(command)?
            }
        };
        if let Some(commands) = &self.system.commands {
            let spec = self.runner_spec(commands, argv, folder, places)?;
            let path = Path::new(runner::DIRECTORY).join(runner::SPEC);
            let text = serde_json::to_vec_pretty(&spec).expect("a spec is JSON");
            write_file(&self.run_dir.path().join(&path), &text)?;
            argv = vec![
                whitewater,
                runner::SUBCOMMAND.into(),
                folder.join(path).display().to_string(),
            ];
            directories.push(runner::DIRECTORY);
        }
        Ok(ClientStart { argv, env, directories })
    }

    fn runner_spec(
        &self,
        commands: &TestCommands,
        client: Vec<String>,
        folder: &Path,
        mut places: Places,
    ) -> Result<runner::Spec, PrepareError> {
        let cwd = folder.join(runner::DIRECTORY);
        let history = cwd.join(runner::HISTORY).display().to_string();
        places.set("history", &history);
        let mut spec = runner::Spec { cwd, records: folder.to_owned(), ..Default::default() };
        let serving = self.system.client_nodes(&self.nodes);
        spec.env = places.fill_env(&commands.env);
        spec.env.insert("WHITEWATER_HISTORY".to_owned(), history);
        let names = Vec::from_iter(serving.iter().map(NodeId::as_str));
        spec.env.insert("WHITEWATER_NODES".to_owned(), names.join(" "));
        for command in Selection::draw(commands, self.seed).commands {
            spec.commands.insert(command.name, anchored(places.fill_all(&command.argv)?));
        }
        for node in &self.nodes {
            places.set("node", node.as_str());
            let readiness = match commands.ready.is_empty() || !serving.contains(node) {
                true => Readiness::Ports(self.system.ready_ports(serving.contains(node))),
                false => Readiness::Command(anchored(places.fill_all(&commands.ready)?)),
            };
            spec.nodes.insert(node.to_string(), readiness);
        }
        spec.client = commands.client.as_ref().map(|it| {
            let checks = (!it.offers("after-start")).then_some("after_start");
            let own = Request::OWN_TYPES.into_iter().chain(checks).map(str::to_owned);
            (anchored(client), own.collect())
        });
        Ok(spec)
    }
}

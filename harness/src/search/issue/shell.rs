//! Operations as shell commands, for the clients that a system file describes.

use std::collections::BTreeMap;

use results::RunDir;
use results::timeline::Op;
use serde_json::{Value as Json, json};

use crate::host::shell;
use crate::manifest::{Manifest, Start};
use crate::programs::request_loop::fill;
use crate::system::Exchange;
use crate::system::api::{FENCE, Tool};

/// A run's system file, and the addresses of its nodes.
pub(super) struct Client {
    table: toml::Value,
    starts: Vec<Start>,
    /// By node: its service, or else its id.
    hosts: BTreeMap<String, String>,
}

impl Client {
    pub(super) fn of(run: &RunDir, manifest: &Manifest) -> Option<Client> {
        let mut bundles = manifest.internal.inputs.as_ref()?.bundles.iter().enumerate();
        let (at, bundle) = bundles.find(|(_, it)| it.name == manifest.scenario.system)?;
        let copy = run
            .path()
            .join(crate::manifest::Bundle::directory(at))
            .join(&bundle.files.first()?.path);
        // A Compose project has these tables in the file beside it.
        let parse = |path| std::fs::read_to_string(path).ok()?.parse().ok();
        let system =
            parse(copy.clone()).or_else(|| parse(copy.with_file_name("whitewater.toml")))?;

        Some(Client {
            table: toml::Value::Table(system),
            starts: Start::all(run).unwrap_or_default(),
            hosts: manifest.nodes.iter().map(|it| (it.to_string(), manifest.label(it))).collect(),
        })
    }

    fn address(&self, node: &str) -> Option<&str> {
        Some(&self.starts.iter().find(|it| it.node.as_str() == node)?.address)
    }

    /// The command that writes a fence.
    pub(super) fn fence(&self, value: &Json) -> Option<String> {
        let write = self.table.get("api")?.get(FENCE)?.get("write")?.as_str()?;
        Some(fill(write, &json!({ "value": value })))
    }

    /// The shell command that sends a command of `[api]`.
    pub(super) fn api_line(&self, command: &str, node: &str) -> Option<String> {
        let table = self.table.get("api")?.get("send").cloned();
        let tool: Tool = table.map_or(Some(Tool::default()), |it| it.try_into().ok())?;
        let (ip, port) = self.address(node)?.rsplit_once(':')?;
        let host = self.hosts.get(node)?;
        let filled = |it: &str| {
            it.replace("{node}", host)
                .replace("{number}", node.trim_start_matches('n'))
                .replace("{id}", node)
                .replace("{ip}", ip)
                .replace("{system_dir}", ".")
        };

        let command = command.replace("{node}", host);
        if let Some(request) = tool.request(&command) {
            let port = request.port.map_or(port.to_owned(), |it| it.to_string());
            return Some(shell::curl(
                request.method,
                &format!("http://{ip}:{port}{}", request.path),
                &tool.headers,
                request.body,
            ));
        }
        let (argv, input) = tool.invocation(&command).ok()?;
        let line =
            shell::pipeline(&Vec::from_iter(argv.iter().map(|it| filled(it))), &filled(&input));
        Some(if tool.inside { format!("{line} # on {node}") } else { line })
    }

    /// `None` if a program of its own served the operation.
    pub(super) fn shell_line(&self, op: &Op) -> Option<String> {
        let (kind, value) = (op.invoked["f"].as_str()?, &op.invoked["value"]);
        let node = op.completed.get("node").unwrap_or(&op.invoked["node"]).as_str()?;
        let request =
            json!({ "key": op.invoked["key"], "value": value, "from": value[0], "to": value[1] });

        let client = self.table.get("client")?;
        let Some(http) = client.get("http") else {
            return command(client.get("command")?.get(kind)?, node, &request);
        };
        Some(curl(&http.get(kind)?.clone().try_into().ok()?, self.address(node)?, &request))
    }
}

fn command(command: &toml::Value, node: &str, request: &Json) -> Option<String> {
    let filled = |it: &str| fill(&it.replace("{node}", node).replace("{system_dir}", "."), request);
    let words = command.get("run")?.as_array()?.iter().filter_map(toml::Value::as_str);
    let input = command.get("stdin").and_then(toml::Value::as_str).unwrap_or_default();
    Some(shell::pipeline(&Vec::from_iter(words.map(filled)), &filled(input)))
}

fn curl(exchange: &Exchange, address: &str, request: &Json) -> String {
    let url = format!("http://{address}{}", fill(&exchange.path, request));
    shell::curl(&exchange.method, &url, &BTreeMap::new(), &fill(&exchange.body, request))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_stays_one_word_of_the_command() {
        let request = json!({ "key": "k'; id", "value": 7 });
        let table = |text: &str| toml::Value::Table(text.parse().unwrap());

        let http = table("method = 'PUT'\npath = '/kv/{key}'\nbody = '{\"v\": {value}}'");
        assert_eq!(
            curl(&http.try_into().unwrap(), "10.0.0.1:80", &request),
            r#"curl -g -X PUT 'http://10.0.0.1:80/kv/k'\''; id' -H 'Content-Type: application/json' --data-raw '{"v": 7}'"#
        );

        let lines = table("run = ['cli', '-h', '{node}']\nstdin = 'SET {key} {value}'");
        assert_eq!(
            command(&lines, "n2", &request).unwrap(),
            r"printf '%s' 'SET k'\''; id 7' | cli -h n2"
        );
    }
}

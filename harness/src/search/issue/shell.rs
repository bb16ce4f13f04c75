//! Operations as shell commands, for the clients that a system file describes.

use results::RunDir;
use results::timeline::Op;
use serde_json::{Value as Json, json};

use crate::host::shell::quoted;
use crate::manifest::{Manifest, Start};
use crate::programs::request_loop::fill;
use crate::run::inputs;
use crate::system::Exchange;

/// The `[client]` table of a run's system file, and the addresses of its nodes.
pub(super) struct Client {
    table: toml::Value,
    starts: Vec<Start>,
}

impl Client {
    pub(super) fn of(run: &RunDir, manifest: &Manifest) -> Option<Client> {
        let mut bundles = manifest.internal.inputs.as_ref()?.bundles.iter().enumerate();
        let (at, bundle) = bundles.find(|it| it.1.name == manifest.scenario.system)?;
        let copy = run.path().join(inputs::directory(at)).join(&bundle.files.first()?.path);
        let mut system: toml::Table = std::fs::read_to_string(copy).ok()?.parse().ok()?;

        Some(Client {
            table: system.remove("client")?,
            starts: Start::all(run).unwrap_or_default(),
        })
    }

    /// `None` if a program of its own served the operation.
    pub(super) fn shell_line(&self, op: &Op) -> Option<String> {
        let (kind, value) = (op.invoked["f"].as_str()?, &op.invoked["value"]);
        let node = op.completed.get("node").unwrap_or(&op.invoked["node"]).as_str()?;
        let request =
            json!({ "key": op.invoked["key"], "value": value, "from": value[0], "to": value[1] });

        let Some(http) = self.table.get("http") else {
            return command(self.table.get("command")?.get(kind)?, node, &request);
        };
        let address = &self.starts.iter().find(|it| it.node.as_str() == node)?.address;
        Some(curl(&http.get(kind)?.clone().try_into().ok()?, address, &request))
    }
}

fn command(command: &toml::Value, node: &str, request: &Json) -> Option<String> {
    let filled = |it: &str| {
        quoted(&fill(&it.replace("{node}", node).replace("{system_dir}", "."), request))
            .into_owned()
    };
    let words = command.get("run")?.as_array()?.iter().filter_map(toml::Value::as_str);
    let line = Vec::from_iter(words.map(filled)).join(" ");

    let Some(input) = command.get("stdin").and_then(toml::Value::as_str) else { return Some(line) };
    let format = if input.contains('\n') { "%s\\n" } else { "%s" };
    let input = Vec::from_iter(input.lines().map(filled)).join(" ");
    Some(format!("printf '{format}' {input} | {line}"))
}

fn curl(exchange: &Exchange, address: &str, request: &Json) -> String {
    let url = format!("http://{address}{}", fill(&exchange.path, request));
    let body = fill(&exchange.body, request);

    // Without `-g`, curl expands brackets and braces in a URL.
    let mut words = vec!["curl", "-g", "-X", &exchange.method, &url];
    if !body.is_empty() {
        words.extend(["-H", "Content-Type: application/json", "--data-raw", &body]);
    }
    Vec::from_iter(words.into_iter().map(quoted)).join(" ")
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

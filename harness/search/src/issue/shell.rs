//! Renders operations as shell commands, for the clients that a system file describes.
//!
//! The reader of a bug report can then send the same requests without whitewater.

use std::collections::{BTreeMap, BTreeSet};

use cluster::host::shell;
use cluster::manifest::{Manifest, Start};
use cluster::programs::request_loop::fill;
use cluster::system::Exchange;
use cluster::system::api::{FENCE, SETUP, Tool};
use results::RunDir;
use results::ops::Op;
use serde_json::{Value as Json, json};

/// Stands for the node that a script selects. Its properties are then `{{NAME}}`.
pub(super) const ANY_NODE: &str = "{{node}}";
pub(super) const NODE_VARIABLES: [&str; 4] = ["node", "number", "host", "ip"];

/// A run's system file, and the addresses of its nodes.
pub(super) struct Client {
    table: toml::Value,
    starts: Vec<Start>,
    /// By node: its service, or else its id.
    hosts: BTreeMap<String, String>,
    /// Of the system file, relative to its bundle.
    directory: String,
    /// By placeholder.
    options: BTreeMap<String, String>,
}

impl Client {
    pub(super) fn of(run: &RunDir, manifest: &Manifest) -> Option<Client> {
        let mut bundles = manifest.internal.inputs.as_ref()?.bundles.iter().enumerate();
        let (at, bundle) = bundles.find(|(_, it)| it.name == manifest.scenario.system)?;
        let copy = run
            .path()
            .join(cluster::manifest::Bundle::directory(at))
            .join(&bundle.files.first()?.path);
        let system = cluster::system::keys_of(&copy)?;

        let declared = system.get("options").and_then(toml::Value::as_table).into_iter().flatten();
        let options = declared.map(|(name, option)| {
            let given = manifest
                .scenario
                .options
                .get(name)
                .filter(|it| *it != cluster::system::options::DEFAULT);
            let value = given.cloned().unwrap_or_else(|| json!(option.get("default")));
            (
                format!("{{options.{name}}}"),
                value.as_str().map_or_else(|| value.to_string(), str::to_owned),
            )
        });

        Some(Client {
            options: options.collect(),
            table: system,
            starts: Start::all(run).unwrap_or_default(),
            directory: bundle.files[0]
                .path
                .rsplit_once('/')
                .map_or(".".into(), |(it, _)| format!("./{it}")),
            hosts: manifest.nodes.iter().map(|it| (it.to_string(), manifest.label(it))).collect(),
        })
    }

    pub(super) fn get(&self, path: &[&str]) -> Option<&toml::Value> {
        path.iter().try_fold(&self.table, |table, key| table.get(*key))
    }

    /// A node's IP address and port.
    fn address(&self, node: &str) -> Option<(&str, &str)> {
        let start = self.starts.iter().find(|it| [it.node.as_str(), ANY_NODE].contains(&node))?;
        let (ip, port) = start.address.rsplit_once(':')?;
        Some((if node == ANY_NODE { "{{ip}}" } else { ip }, port))
    }

    fn host(&self, node: &str) -> &str {
        self.hosts.get(node).map_or("{{host}}", String::as_str)
    }

    fn filled(&self, text: &str, node: &str) -> String {
        let (ip, port) = self.address(node).unwrap_or_default();
        let text =
            self.options.iter().fold(text.to_owned(), |text, (name, it)| text.replace(name, it));
        text.replace("{node}", self.host(node))
            .replace("{number}", node.strip_prefix('n').unwrap_or("{{number}}"))
            .replace("{ip}", ip)
            .replace("{id}", node)
            .replace("{ports.client}", port)
            .replace("{data_dir}", "data")
            .replace("{node_dir}", ".")
            .replace("{system_dir}", &self.directory)
    }

    /// The variables that the client's command lines get from the system file. The value is `None` if
    /// only a run can expand it.
    pub(super) fn variables(&self, manifest: &Manifest) -> BTreeMap<&str, Option<String>> {
        let is_program = self.get(&["client", "command"]).is_some_and(toml::Value::is_array);
        // Reports omit all variables of containers.
        if is_program || manifest.has_images() {
            return BTreeMap::new();
        }

        let placeholder = regex_lite::Regex::new(r"\{[a-z_][\w.-]*\}").expect("a constant");
        let is_known = |it: regex_lite::Match<'_>| {
            self.options.contains_key(it.as_str())
                || ["{system_dir}", "{ports.client}"].contains(&it.as_str())
        };
        let expanded =
            |text| placeholder.find_iter(text).all(is_known).then(|| self.filled(text, "n1"));
        let of = |path: &[&str]| {
            let table = self.get(path).and_then(toml::Value::as_table).into_iter().flatten();
            table.map(|(name, value)| (name.as_str(), value.as_str().and_then(expanded)))
        };

        // The other entries of `[env]` describe a node.
        let shared = of(&["env"]).filter(|(_, value)| value.is_some());
        shared.chain(of(&["client", "env"])).filter(|(name, _)| *name != "PATH").collect()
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
        let (ip, port) = self.address(node)?;
        let filled = |it: &str| self.filled(it, node);
        let command = command.replace("{node}", self.host(node));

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
    pub(super) fn shell_line(&self, op: &Op, node: &str) -> Option<String> {
        let (kind, value) = (op.f.as_str(), &op.argument);
        let request = json!({ "key": op.key, "value": value, "from": value[0], "to": value[1] });
        self.line_of(kind, &request, node)
    }

    /// The headers whose hidden values differ among the setup and these operations.
    pub(super) fn ambiguous_headers(&self, ops: &[Op]) -> BTreeSet<String> {
        let kinds = ops.iter().map(|it| it.f.as_str()).chain([SETUP]);
        let tables =
            kinds.filter_map(|it| self.get(&["client", "http", it, "headers"])?.as_table());

        let (mut first, mut ambiguous) = (BTreeMap::new(), BTreeSet::new());
        for (name, value) in tables.flatten() {
            let name = name.to_lowercase();
            if shell::is_hidden(&name) && *first.entry(name.clone()).or_insert(value) != value {
                ambiguous.insert(name);
            }
        }
        ambiguous
    }

    pub(super) fn line_of(&self, kind: &str, request: &Json, node: &str) -> Option<String> {
        let Some(exchange) = self.get(&["client", "http", kind]) else {
            return command(
                self.get(&["client", "command", kind])?,
                &|it| self.filled(it, node),
                request,
            );
        };
        let (ip, port) = self.address(node)?;
        let mut exchange: Exchange = exchange.clone().try_into().ok()?;
        exchange.headers.values_mut().for_each(|it| *it = self.filled(it, node));
        Some(curl(&exchange, &format!("{ip}:{port}"), request))
    }
}

fn command(
    command: &toml::Value,
    placed: &dyn Fn(&str) -> String,
    request: &Json,
) -> Option<String> {
    let filled = |it: &str| fill(&placed(it), request);
    let words = command.get("run")?.as_array()?.iter().filter_map(toml::Value::as_str);
    let input = command.get("stdin").and_then(toml::Value::as_str).unwrap_or_default();
    Some(shell::pipeline(&Vec::from_iter(words.map(filled)), &filled(input)))
}

fn curl(exchange: &Exchange, address: &str, request: &Json) -> String {
    let url = format!("http://{address}{}", fill(&exchange.path, request));
    let (constant, varying): (BTreeMap<_, _>, _) =
        exchange.headers.clone().into_iter().partition(|(_, it)| fill(it, request) == *it);

    // A header with a field of the request is no credential, so its value is shown.
    let mut line = shell::curl(&exchange.method, &url, &constant, &fill(&exchange.body, request));
    for (name, value) in varying {
        line += &format!(" -H {}", shell::quoted(&format!("{name}: {}", fill(&value, request))));
    }
    line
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

        let http = table("method = 'PUT'\npath = '/'\nheaders = { A = 'Bearer t', B = '{value}' }");
        assert_eq!(
            curl(&http.try_into().unwrap(), "n1", &request),
            "curl -g -X PUT http://n1/ -H 'A: Bearer VALUE' -H 'B: 7'"
        );

        let lines = table("run = ['cli', '-h', '{node}']\nstdin = 'SET {key} {value}'");
        assert_eq!(
            command(&lines, &|it| it.replace("{node}", "n2"), &request).unwrap(),
            r"printf '%s' 'SET k'\''; id 7' | cli -h n2"
        );
    }
}

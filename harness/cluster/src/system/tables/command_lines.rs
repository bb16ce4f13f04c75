//! The tables `[client.command.REQUEST]`, which map client requests to a product's command-line
//! tool.

use std::fmt;

use regex_lite::{Regex, RegexBuilder};
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::system::{Places, Promises, Reads, Role, System, Volume, is_program};

/// The value of `client.runs_in` that selects no image.
const HOST: &str = "host";
/// The feature, and the request, that `local_read` provides.
const LOCAL_READ: &str = "local-read";

/// The key `client.command`.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum ClientCommand {
    /// The argv of a client program, with placeholders.
    Program(Vec<String>),
    Lines(Box<CommandLines>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct CommandLines {
    /// Prepares the store, for example by creating a table.
    pub setup: Option<CommandLine>,
    /// Writes `{value}` to `{key}`, and replaces any earlier value.
    pub write: CommandLine,
    /// Prints the value of `{key}`.
    pub read: CommandLine,
    /// Compare-and-set: changes `{key}` from `{from}` to `{to}`. It requires `refused`.
    pub cas: Option<CommandLine>,
    /// Reads a key from the node's own state.
    #[serde(default, alias = "local-read", skip_serializing_if = "Option::is_none")]
    pub local_read: Option<CommandLine>,
}

/// A command's template, and how to interpret its result. It takes `{node}`, and the placeholders
/// of an [HTTP request](crate::system::Exchange).
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct CommandLine {
    /// The program and its arguments. No shell reads them. `{node}` is a node's host name.
    pub run: Vec<String>,
    /// The standard input of `run`.
    pub stdin: String,
    /// A regular expression that matches the stdout of a successful write or compare-and-set.
    pub ok: Option<Pattern>,
    /// A regular expression whose one group captures the value in the stdout of a read.
    pub value: Option<Pattern>,
    /// Whether the value that is read is base64-encoded.
    pub is_base64: bool,
    /// Exit codes and patterns that mean that the key does not exist.
    pub missing: Vec<Sign>,
    /// Exit codes and patterns of a failed precondition, such as a compare-and-set mismatch.
    pub refused: Vec<Sign>,
    /// Exit codes and patterns of a definite failure: the request did not and will not take effect.
    pub unavailable: Vec<Sign>,
}

/// An exit code or an HTTP status, or a pattern in stdout or stderr.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(untagged, expecting = "expected an exit code, or a valid regular expression")]
pub enum Sign {
    Code(u16),
    Output(Pattern),
}

/// A regular expression in which `^` and `$` match at each line.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(with = "String"))]
pub struct Pattern(pub Regex);

impl PartialEq for Pattern {
    fn eq(&self, other: &Pattern) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

impl Serialize for Pattern {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.0.as_str())
    }
}

impl<'de> Deserialize<'de> for Pattern {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Pattern, D::Error> {
        let text = String::deserialize(deserializer)?;
        RegexBuilder::new(&text).multi_line(true).build().map(Pattern).map_err(D::Error::custom)
    }
}

impl Default for ClientCommand {
    fn default() -> ClientCommand {
        ClientCommand::Program(Vec::new())
    }
}

// An untagged enum would hide the mistake in a table behind a general message.
impl<'de> Deserialize<'de> for ClientCommand {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ClientCommand, D::Error> {
        struct Either;
        impl<'de> Visitor<'de> for Either {
            type Value = ClientCommand;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("a list of arguments, or the tables `write` and `read`")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<ClientCommand, A::Error> {
                Vec::deserialize(SeqAccessDeserializer::new(list)).map(ClientCommand::Program)
            }

            fn visit_map<A: MapAccess<'de>>(self, table: A) -> Result<ClientCommand, A::Error> {
                Box::deserialize(MapAccessDeserializer::new(table)).map(ClientCommand::Lines)
            }
        }
        deserializer.deserialize_any(Either)
    }
}

impl ClientCommand {
    /// The argv of the client program, or of each command line.
    pub fn all(&self) -> Vec<&Vec<String>> {
        match self {
            ClientCommand::Program(argv) => vec![argv],
            ClientCommand::Lines(lines) => lines.named().map(|it| &it.1.run).collect(),
        }
    }
}

impl CommandLine {
    fn mentions(&self, field: &str) -> bool {
        let places = [format!("{{{field}}}"), format!("{{{field}.base64}}")];
        self.run.iter().chain([&self.stdin]).any(|text| places.iter().any(|it| text.contains(it)))
    }
}

impl CommandLines {
    fn named(&self) -> impl Iterator<Item = (&'static str, &CommandLine)> {
        let optional =
            [("cas", &self.cas), ("local_read", &self.local_read), ("setup", &self.setup)];
        let optional = optional.into_iter().filter_map(|(name, it)| Some((name, it.as_ref()?)));
        [("write", &self.write), ("read", &self.read)].into_iter().chain(optional)
    }

    /// Replaces each command line by a function of it.
    pub fn map(&self, change: impl Fn(&CommandLine) -> CommandLine) -> CommandLines {
        let CommandLines { setup, write, read, cas, local_read } = self;
        let [setup, cas, local_read] = [setup, cas, local_read].map(|it| it.as_ref().map(&change));
        CommandLines { setup, write: change(write), read: change(read), cas, local_read }
    }

    /// The default workloads.
    pub fn workload(&self, promises: &Promises) -> &'static str {
        match (promises.reads, &self.cas) {
            (Reads::Eventual, _) => "write-verify",
            (_, Some(_)) => "register,write-verify",
            (_, None) => "read-write,write-verify",
        }
    }

    fn validate(&self, has_one_endpoint: bool) -> Result<(), String> {
        for (name, line) in self.named() {
            let (fields, keys): (&[&str], &[&str]) = match name {
                "write" => (&["key", "value", "node"], &["ok", "unavailable"]),
                "read" | "local_read" => {
                    (&["key", "node"], &["value", "is_base64", "missing", "unavailable"])
                }
                "cas" => {
                    (&["key", "from", "to", "node"], &["ok", "missing", "refused", "unavailable"])
                }
                _ => (&[], &[]),
            };
            let given = [
                ("ok", line.ok.is_some()),
                ("value", line.value.is_some()),
                ("is_base64", line.is_base64),
                ("missing", !line.missing.is_empty()),
                ("refused", !line.refused.is_empty()),
                ("unavailable", !line.unavailable.is_empty()),
            ];

            let is_lacking =
                |it: &&&str| !(line.mentions(it) || **it == "node" && has_one_endpoint);
            let why = match (
                fields.iter().find(is_lacking),
                given.iter().find(|it| it.1 && !keys.contains(&it.0)),
            ) {
                _ if line.run.is_empty() => "needs `run`, the program and its arguments".to_owned(),
                (Some(&"node"), _) => {
                    "must use `{node}`, unless `client.nodes` names one service".to_owned()
                }
                (Some(field), _) => format!("must use `{{{field}}}` in `run` or `stdin`"),
                (_, Some((key, _))) => format!("takes no `{key}`"),
                _ if name == "cas" && line.refused.is_empty() => {
                    "needs `refused`, the sign of a mismatch".to_owned()
                }
                _ if line.is_base64 && line.value.is_none() => {
                    "needs `value` for `is_base64`".to_owned()
                }
                _ if line.value.as_ref().is_some_and(|it| it.0.captures_len() != 2) => {
                    "needs one capture group in `value`, such as `value=(\\d+)`".to_owned()
                }
                _ => continue,
            };
            return Err(format!("`client.command.{name}` {why}"));
        }
        Ok(())
    }
}

impl System {
    pub fn command_lines(&self) -> Option<&CommandLines> {
        match &self.client.as_ref()?.command {
            ClientCommand::Lines(lines) => Some(lines),
            ClientCommand::Program(_) => None,
        }
    }

    /// The programs of the command lines that do not run inside a node.
    fn outside_programs(&self) -> Vec<String> {
        let lines = self.command_lines().into_iter().flat_map(CommandLines::named);
        let steps = self.described_steps().into_iter().filter(|it| !it.inside);
        let all = lines.map(|(_, it)| it.run.clone()).chain(steps.map(|it| it.run));
        all.chain(self.sql().map(|it| it.run.clone()))
            .filter_map(|argv| argv.into_iter().next())
            .collect()
    }

    /// Validates the command lines, and applies `client.nodes` to the roles.
    pub(crate) fn adopt_client(&mut self) -> Result<(), String> {
        let has_lines = !self.outside_programs().is_empty();
        let Some(client) = &mut self.client else { return Ok(()) };
        let roles = &mut self.roles.0;
        let runs_in = client.runs_in.iter().filter(|it| *it != HOST).map(|it| ("runs_in", it));
        let mut names = client.nodes.iter().map(|it| ("nodes", it)).chain(runs_in);
        if let Some((key, name)) = names.find(|(_, name)| roles.iter().all(|it| it.0 != **name)) {
            let known = Vec::from_iter(roles.iter().map(|it| &*it.0)).join(", ");
            return Err(format!("`client.{key}`: no service or role `{name}`; there are: {known}"));
        }
        for (name, role) in roles.iter_mut().filter(|_| !client.nodes.is_empty()) {
            role.clients = Some(client.nodes.contains(name));
        }
        if let Some(http) = &mut client.http
            && let Some(exchange) = http.0.remove("local_read")
        {
            if exchange.value.is_none() {
                return Err("`client.http.local_read` needs `value`".to_owned());
            }
            http.0.insert(LOCAL_READ.to_owned(), exchange);
            client.features.push(LOCAL_READ.to_owned());
        }
        if client.http.as_ref().is_some_and(|it| it.0.contains_key("setup")) {
            client.features.push("setup".to_owned());
        }

        if client.sql.is_some() || matches!(client.command, ClientCommand::Lines(_)) {
            if !client.features.is_empty() {
                return Err("command lines take no `client.features`".to_owned());
            }
            client.features = vec!["after-start".to_owned(), "setup".to_owned()];
        }
        let ClientCommand::Lines(lines) = &client.command else {
            let why = "`client.runs_in` is for the tables `client.command.write` and `read`";
            return if client.runs_in.is_some() && (!has_lines || client.program().is_some()) {
                Err(why.to_owned())
            } else {
                Ok(())
            };
        };
        client.features.extend(lines.local_read.as_ref().map(|_| LOCAL_READ.to_owned()));
        lines.validate(client.nodes.len() == 1)
    }

    /// Selects the image in which the command lines run: that of `client.runs_in`, or else the first
    /// one that has their programs. Without one, they run on the host.
    pub(crate) fn place_command_lines(&mut self, places: &Places) -> Result<(), String> {
        if self.client.is_none() && self.described_actions().next().is_some() {
            return Err("an action with `run` or `http` needs a table `client` or `api`".to_owned());
        }
        let programs =
            Vec::from_iter(self.outside_programs().iter().map(|it| places.fill_known(it)));
        let Some(client) = self.client.as_ref().filter(|_| !programs.is_empty()) else {
            return Ok(());
        };

        let lacks = |role: &Role| {
            programs
                .iter()
                .find(|name| role.container.as_ref().is_none_or(|it| it.program(name).is_none()))
        };

        let mut roles = Vec::from_iter(self.roles.0.iter().filter(|it| it.1.container.is_some()));
        roles.sort_by_key(|it| it.1.clients == Some(false));
        let found = match &client.runs_in {
            _ if client.program().is_some() => None,
            Some(name) => roles.into_iter().find(|it| it.0 == *name),
            None => roles.into_iter().find(|it| lacks(&it.1).is_none()),
        };

        let Some((name, role)) = found else {
            // The pack has the programs, whether or not this host does.
            if places.relocation.traced_pack().is_some() {
                return Ok(());
            }

            let path = self
                .client_env(places, Default::default())
                .ok()
                .and_then(|mut it| it.remove("PATH"));
            let path = path.or_else(|| std::env::var("PATH").ok()).unwrap_or_default();
            let is_installed = |name: &&String| {
                path.split(':')
                    .chain(["."])
                    .any(|dir| is_program(&std::path::Path::new(dir).join(name)))
            };
            let table = if client.sql.is_some() { "sql" } else { "command" };
            return match programs
                .iter()
                .find(|it| !is_installed(it) && client.build.is_empty() && self.build.is_empty())
            {
                Some(name) => Err(format!(
                    "`client.{table}`: `{name}` is not on the PATH of the host, or of an image that has the other programs; give its full path"
                )),
                None => Ok(()),
            };
        };

        if let Some(program) = lacks(role) {
            return Err(format!(
                "`client.runs_in`: the image of `{name}` has no program `{program}`"
            ));
        }

        // The tool may need the service's configuration and certificates, but must not see its data.
        let copy =
            |it: &Volume| Volume { name: it.name.clone().filter(|_| it.read_only), ..it.clone() };
        let mut own = Role {
            image: role.image.clone(),
            command: Some(Vec::new()),
            env: role.env.clone(),
            user: role.user.clone(),
            workdir: role.workdir.clone(),
            volumes: role
                .volumes
                .iter()
                .filter(|it| it.read_only || it.source.is_some())
                .map(copy)
                .collect(),
            ..Role::default()
        };

        own.open_image(places)?;
        own.args.clear();
        self.client.iter_mut().for_each(|it| it.container = Some(own.clone()));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::system::tests::parse;

    #[test]
    fn a_command_line_that_cannot_work_is_refused_with_the_reason() {
        let error = |write: &str, more: &str| {
            let read = "read.run = ['get', '{node}', '{key}']";
            let text =
                format!("ports.client = 1\n[client.command]\nwrite.run = {write}\n{read}\n{more}");
            parse(&text).err().map_or_default(|it| it.to_string())
        };
        let write = "['put', '{node}', '{key}', '{value}']";
        assert_eq!(error(write, "read.missing = [1, '^not found']"), "");
        for (write, more, expected) in [
            ("['put', '{node}', '{key}', '{vaule}']", "", "must use `{value}`"),
            ("['put', '{key}', '{value}']", "", "must use `{node}`"),
            ("[]", "", "needs `run`"),
            (write, "read.absent = [1]", "unknown field `absent`"),
            (write, "read.missing = ['(']", "a valid regular expression"),
            (write, "read.value = '\\d+'", "one capture group"),
            (write, "write.missing = [1]", "takes no `missing`"),
            (write, "cas.run = ['{node}{key}{from}{to}']", "needs `refused`"),
            (write, "[client]\nnodes = ['db']", "no service or role `db`"),
        ] {
            assert!(error(write, more).contains(expected), "{}", error(write, more));
        }
    }
}

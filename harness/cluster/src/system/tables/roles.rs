//! What each node runs: the keys `init`, `[processes.NAME]` and `[roles.NAME]`.
//!
//! A node may run setup commands first, and further processes beside its main one. A role overrides
//! the system file's top-level keys for a group of nodes, so that a cluster can mix different
//! servers.

use std::collections::BTreeMap;

use protocol::NodeId;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use toml::Spanned;

use crate::host::supervisor::container::Hook;
use crate::system::System;
use crate::system::tables::templates::{FileTemplate, file_path};

/// The name of the process that runs `command`.
pub const MAIN_PROCESS: &str = "main";

/// Commands that run in order. A single one needs no outer list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(from = "OneOrMany")]
pub struct Commands(pub Vec<Vec<String>>);

#[derive(Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(untagged, expecting = "expected a command (a list of strings), or a list of commands")]
#[cfg_attr(feature = "schema", schemars(inline))]
enum OneOrMany {
    Many(Vec<Vec<String>>),
    One(Vec<String>),
}

impl From<OneOrMany> for Commands {
    fn from(parsed: OneOrMany) -> Commands {
        match parsed {
            OneOrMany::Many(commands) => Commands(commands),
            OneOrMany::One(command) => Commands(vec![command]),
        }
    }
}

impl Commands {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// A supervised process beside the main one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Process {
    /// The program and its arguments, with placeholders. It must stay in the foreground.
    pub command: Vec<String>,
    /// Overrides the node's environment.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
}

/// Overrides of the top-level keys for a group of nodes. Commands are replaced; tables are merged
/// by key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Role {
    /// The number of nodes. One role may omit it, and takes the remaining nodes.
    pub count: Option<u32>,
    /// Replaces the top-level `command`, or the image's entrypoint and command.
    pub command: Option<Vec<String>>,
    /// Appended to the command.
    pub args: Vec<String>,
    /// Replaces the top-level `init`.
    pub init: Option<Commands>,
    /// Environment variables, merged over the top-level `env`.
    pub env: BTreeMap<String, String>,
    /// File templates, merged over the top-level `files`.
    pub files: BTreeMap<String, FileTemplate>,
    /// Additional processes, merged over the top-level `processes`.
    pub processes: BTreeMap<String, Process>,
    /// Whether its nodes serve client requests; by default they do.
    pub clients: Option<bool>,
    /// Whether its nodes get no faults.
    pub spared: bool,

    // The keys below are valid only with an image.
    /// The container image.
    pub image: Option<String>,
    /// Replaces the image's user: a name, a uid or `uid:gid`.
    pub user: Option<crate::system::User>,
    /// Replaces the image's working directory.
    pub workdir: Option<String>,
    /// The node's host names. The first is its hostname, and the others are aliases.
    pub hostnames: Vec<String>,
    /// The directories and files that are mounted into the container.
    pub volumes: Vec<crate::system::Volume>,
    /// A command that replaces the image's health check. An empty list disables the check.
    pub healthcheck: Option<Vec<String>>,
    /// The domain that `hostname -f` appends to the hostname.
    pub domain: Option<String>,
    /// The roles whose commands must have started before its command starts.
    pub starts_after: Vec<String>,
    /// The roles that must be healthy, or have completed, before its command starts.
    pub depends_on: Vec<String>,
    /// Ports that show readiness, beside the image's.
    pub expose: Vec<crate::net::Port>,
    /// Whether its command is a one-shot job, which must exit with 0.
    pub job: bool,
    /// The exits after which it is restarted, until the cluster first serves.
    pub restart: Option<RestartPolicy>,
    /// Whether it is also restarted later, without a finding.
    pub may_exit: bool,
    /// Commands that run in the container after its first start.
    pub post_start: Vec<Hook>,
    /// Set if the container has test commands, which run inside it.
    pub tests: Option<Tests>,
    /// Set by [`System::open_images`].
    #[serde(skip)]
    pub container: Option<crate::system::Container>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum RestartPolicy {
    /// After any exit.
    Always,
    /// After any exit but one with code 0.
    OnFailure,
}

/// What a container with test commands holds besides them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Tests {
    /// The server, so it gets all faults.
    Product,
    /// Nothing else, so it gets only network faults.
    Service,
}

impl Role {
    pub fn is_spared(&self) -> bool {
        self.spared || self.job || self.tests == Some(Tests::Service)
    }

    /// The restart policy, which `may_exit` implies. A job has none.
    pub fn restarts(&self) -> Option<RestartPolicy> {
        self.restart.or(self.may_exit.then_some(RestartPolicy::Always)).filter(|_| !self.job)
    }

    /// Whether its container exposes a port or has a health check.
    pub fn serves(&self) -> bool {
        !self.expose.is_empty() || self.container.iter().any(|it| !it.healthcheck.is_empty())
    }
}

/// Roles by name, in file order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(with = "BTreeMap<String, Role>", inline))]
pub struct Roles(pub Vec<(String, Role)>);

impl<'de> Deserialize<'de> for Roles {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Roles, D::Error> {
        let mut roles =
            Vec::from_iter(BTreeMap::<Spanned<String>, Role>::deserialize(deserializer)?);
        roles.sort_by_key(|(name, _)| name.span().start);
        Ok(Roles(roles.into_iter().map(|(name, role)| (name.into_inner(), role)).collect()))
    }
}

impl Serialize for Roles {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, role)| (name, role)))
    }
}

impl Roles {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn counted(&self) -> u32 {
        self.0.iter().filter_map(|(_, role)| role.count).fold(0, u32::saturating_add)
    }

    /// The number of nodes, if every role has a count.
    pub(crate) fn fixed_count(&self) -> Option<u32> {
        let is_fixed = !self.is_empty() && self.0.iter().all(|(_, role)| role.count.is_some());
        is_fixed.then(|| self.counted())
    }

    /// The name and settings of a node's role.
    pub fn of(&self, node: &NodeId, nodes: &[NodeId]) -> Option<&(String, Role)> {
        let remaining = (nodes.len() as u32).saturating_sub(self.counted());
        let assigned = self.0.iter().flat_map(|named| {
            std::iter::repeat_n(named, named.1.count.unwrap_or(remaining) as usize)
        });
        nodes.iter().zip(assigned).find(|(id, _)| *id == node).map(|(_, named)| named)
    }
}

/// The launch settings of a node, with its role applied. Placeholders are not filled yet.
#[derive(Clone, Debug)]
pub struct NodeSpec {
    pub command: Vec<String>,
    pub init: Vec<Vec<String>>,
    pub env: BTreeMap<String, String>,
    pub files: BTreeMap<String, FileTemplate>,
    pub processes: BTreeMap<String, Process>,
}

impl NodeSpec {
    /// The main command, then those of the other processes and of `init`.
    pub fn commands(&self) -> impl Iterator<Item = &Vec<String>> {
        let processes = self.processes.values().map(|process| &process.command);
        [&self.command].into_iter().chain(processes).chain(&self.init)
    }
}

fn merged<T: Clone>(base: &BTreeMap<String, T>, own: &BTreeMap<String, T>) -> BTreeMap<String, T> {
    base.clone().into_iter().chain(own.clone()).collect()
}

impl System {
    fn spec(&self, role: &Role) -> NodeSpec {
        // Compare normalised paths: `{data_dir}/a` and `data/a` are the same file.
        let mut shared = self.files.clone();
        shared.retain(|key, _| role.files.keys().all(|own| file_path(own) != file_path(key)));
        NodeSpec {
            command: [&role.command.as_ref().unwrap_or(&self.command)[..], &role.args].concat(),
            init: role.init.as_ref().unwrap_or(&self.init).0.clone(),
            env: merged(&self.env, &role.env),
            files: merged(&shared, &role.files),
            processes: merged(&self.processes, &role.processes),
        }
    }

    pub fn role(&self, node: &NodeId, nodes: &[NodeId]) -> Option<&Role> {
        self.roles.of(node, nodes).map(|(_, role)| role)
    }

    /// How many of these nodes get no faults. They come last.
    pub fn spared(&self, nodes: &[NodeId]) -> usize {
        nodes.iter().filter(|it| self.role(it, nodes).is_some_and(Role::is_spared)).count()
    }

    /// The launch settings of one of these nodes.
    pub fn node_spec(&self, node: &NodeId, nodes: &[NodeId]) -> NodeSpec {
        self.spec(self.roles.of(node, nodes).map_or(&Role::default(), |(_, role)| role))
    }

    /// The launch settings of each role, or the top-level ones if there are no roles.
    pub fn node_specs(&self) -> Vec<NodeSpec> {
        match self.roles.is_empty() {
            true => vec![self.spec(&Role::default())],
            false => self.roles.0.iter().map(|(_, role)| self.spec(role)).collect(),
        }
    }

    /// Every command that a node may run. The first is a main command.
    pub fn node_commands(&self) -> Vec<Vec<String>> {
        self.node_specs().iter().flat_map(NodeSpec::commands).cloned().collect()
    }

    /// Every string of the nodes' launch settings that can contain placeholders: arguments,
    /// environment values, file templates and `path`.
    pub fn launch_texts(&self) -> Vec<String> {
        let mut texts = self.path.clone();
        for spec in self.node_specs() {
            let of_processes = spec.processes.values().flat_map(|process| process.env.values());
            let env = spec.env.values().chain(of_processes);
            texts.extend(spec.commands().flatten().chain(env).cloned());
            texts.extend(spec.files.values().map(|file| file.text().to_owned()));
        }
        texts
    }

    /// Whether any node has several processes.
    pub fn has_processes(&self) -> bool {
        self.node_specs().iter().any(|spec| !spec.processes.is_empty())
    }

    /// The names of all processes of a node that has several; empty for other nodes.
    pub fn process_names(&self, node: &NodeId, nodes: &[NodeId]) -> Vec<String> {
        let others = self.node_spec(node, nodes).processes;
        let main = (!others.is_empty()).then(|| MAIN_PROCESS.to_owned());
        main.into_iter().chain(others.into_keys()).collect()
    }

    /// The nodes that serve client requests.
    pub fn client_nodes(&self, nodes: &[NodeId]) -> Vec<NodeId> {
        let serves = |node: &&NodeId| {
            self.roles
                .of(node, nodes)
                .is_none_or(|(_, role)| role.clients.unwrap_or(!role.is_spared()))
        };
        nodes.iter().filter(serves).cloned().collect()
    }

    /// Checks that the roles fit a cluster of this size.
    ///
    /// # Errors
    /// A message with the required size.
    pub fn check_node_count(&self, count: u32) -> Result<(), String> {
        let (name, counted) = (&self.name, self.roles.counted());
        if self.roles.fixed_count().is_some_and(|fixed| fixed != count) {
            return Err(format!(
                "the roles of system {name} have {counted} nodes, not {count}: pass --nodes \
                 {counted}, or omit the `count` of one role"
            ));
        }
        if count < counted {
            return Err(format!(
                "the roles of system {name} need at least {counted} nodes (--nodes)"
            ));
        }
        if !self.roles.is_empty() && self.client_nodes(&self.nodes(count)).is_empty() {
            return Err(format!(
                "all {count} nodes of system {name} have a role with `clients = false` (--nodes)"
            ));
        }
        Ok(())
    }

    pub(crate) fn validate_roles(&self) -> Result<(), String> {
        let roles = &self.roles.0;
        let uncounted: Vec<_> = roles.iter().filter(|(_, role)| role.count.is_none()).collect();
        if let [(one, _), (other, _), ..] = uncounted[..] {
            return Err(format!("roles `{one}` and `{other}` both lack a `count`: only one may"));
        }

        for (name, role) in roles {
            if role.count == Some(0) {
                return Err(format!("`roles.{name}.count` must be at least 1"));
            }
            if role.command.as_ref().unwrap_or(&self.command).is_empty()
                && role.image.is_none()
                && self.image.is_none()
            {
                return Err(format!("role `{name}` needs a `command`, its own or a top-level one"));
            }
        }

        for (name, join) in &self.join {
            if let Some(role) = &join.role
                && roles.iter().all(|(known, _)| known != role)
            {
                return Err(format!("`join.{name}.role` needs a table `[roles.{role}]`"));
            }
        }

        for spec in self.node_specs() {
            let mut paths = BTreeMap::new();
            for key in spec.files.keys() {
                if let Some(other) = paths.insert(file_path(key), key) {
                    return Err(format!("`files`: `{other}` and `{key}` are the same file"));
                }
            }
            if spec.init.iter().any(Vec::is_empty) {
                return Err("`init` has an empty command".to_owned());
            }
            for (name, process) in &spec.processes {
                if name == MAIN_PROCESS {
                    return Err(format!("`processes.{name}`: the name is reserved for `command`"));
                }
                if process.command.is_empty() {
                    return Err(format!("`processes.{name}.command` is empty"));
                }
            }
        }

        for (key, errors) in
            [("transient_errors", &self.transient_errors), ("allow_uncaught", &self.allow_uncaught)]
        {
            if errors.iter().any(|error| error.trim().is_empty()) {
                return Err(format!("`{key}` has a blank string, which every log has"));
            }
        }
        for bug in &self.known_bug {
            if let Some(flaw) = crate::system::vague_quotation(&bug.contains) {
                return Err(format!("the known bug {:?} {flaw}", bug.link));
            }
        }
        if let Some((id, _)) = self.impossible_cases.iter().find(|(_, why)| why.trim().is_empty()) {
            return Err(format!("`impossible_cases.{id}` needs a reason"));
        }
        if !self.transient_errors.is_empty() && !self.model.durable {
            return Err("`transient_errors` restarts nodes, so it needs `model.durable`".to_owned());
        }
        if self.has_processes() && self.modes != ["tcp"] {
            return Err("`processes` needs `modes = [\"tcp\"]`".to_owned());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::system::Places;
    use crate::system::tests::parse;

    const ROLES: &str = "init = [\"format\"]\nenv = { A = \"1\", B = \"1\" }\n\
        [roles.zeta]\ncount = 1\nargs = [\"--first\"]\nenv = { B = \"2\" }\nclients = false\n\
        [roles.rest]\ninit = []\n\
        [roles.alpha]\ncount = 2\ncommand = [\"y\"]\ninit = [[\"a\"], [\"b\"]]\n\
        [join.rest]\neach = \"{peer}\"\nrole = \"rest\"";

    #[test]
    fn nodes_take_roles_in_file_order() {
        let system = parse(ROLES).unwrap();
        let nodes = system.nodes(5);
        let described = nodes.iter().map(|node| {
            let (spec, mut places) = (system.node_spec(node, &nodes), Places::default());
            system.set_node_places(&mut places, node, &nodes, &Default::default()).unwrap();
            let role = crate::system::fill("{role} {join.rest}", &places).unwrap();
            let env: String = spec.env.values().cloned().collect();
            format!("{role} {} [{}] {env}", spec.command.concat(), spec.init.concat().concat())
        });
        let (rest, alpha) = ("rest n2,n3 x [] 11", "alpha n2,n3 y [ab] 11");
        let first = "zeta n2,n3 x--first [format] 12";
        assert_eq!(Vec::from_iter(described), [first, rest, rest, alpha, alpha]);
        assert_eq!(system.client_nodes(&nodes), nodes[1..]);
    }

    #[test]
    fn the_number_of_nodes_must_fit_the_roles() {
        let check = |text: &str, count| parse(text).unwrap().check_node_count(count);
        assert_eq!(check(ROLES, 3), Ok(()));
        assert!(check(ROLES, 2).unwrap_err().contains("at least 3"));
        assert!(check("[roles.a]\ncount = 2", 3).unwrap_err().contains("--nodes 2"));
        let idle = "[roles.a]\ncount = 2\nclients = false\n[roles.b]";
        assert!(check(idle, 2).unwrap_err().contains("clients = false"));
        let fixed = parse("[roles.a]\ncount = 2").unwrap();
        assert_eq!(fixed.scenario("x").unwrap().nodes, Some(2));
    }

    #[test]
    fn a_file_of_a_role_replaces_the_shared_one_however_it_is_spelt() {
        let text = "files.\"{data_dir}/a\" = \"shared\"\nroles.r.files.\"data/a\" = \"own\"";
        let files = parse(text).unwrap().node_specs().remove(0).files;
        assert!(files.values().map(|file| file.text()).eq(["own"]));
    }

    #[test]
    fn independent_databases_are_no_cluster() {
        let postgres = crate::system::System::load("postgres").unwrap();
        assert_eq!([1, 2].map(|count| postgres.check_node_count(count).is_ok()), [true, false]);
    }

    #[test]
    fn mistakes_are_named() {
        for (text, says) in [
            ("[roles.a]\n[roles.b]", "`a` and `b` both lack"),
            ("[roles.a]\ncount = 0", "at least 1"),
            ("[roles.a]\ncommand = []\nargs = [\"x\"]", "needs a `command`"),
            ("[roles.a]\nuser = \"x\"", "but no `image`"),
            ("[join.a]\neach = \"\"\nrole = \"b\"", "[roles.b]"),
            ("init = \"initdb\"", "x.toml:3:8: expected a command"),
            ("[files]\n\"data/a\" = \"\"\n\"{data_dir}/a\" = \"\"", "are the same file"),
            ("transient_errors = [\"\"]", "blank string"),
            ("allow_uncaught = [\" \"]", "blank string"),
            ("impossible_cases.split-vote = ' '", "needs a reason"),
            ("init = [[]]", "empty command"),
            ("[processes.main]\ncommand = [\"x\"]", "reserved"),
            ("[processes.a]\ncommand = []", "is empty"),
            ("modes = [\"stdio\"]\n[processes.a]\ncommand = [\"x\"]", "needs `modes"),
        ] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.contains(says), "{text}: {error}");
        }
    }
}

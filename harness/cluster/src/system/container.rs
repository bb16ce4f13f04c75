//! Nodes that run in a container image: merges the image's configuration, such as its entrypoint,
//! user and environment, with the node's role in the system file.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use protocol::NodeId;
use serde::{Deserialize, Serialize};

use super::image::{self, Image};
use super::paths::placeholder::literal;
use super::tables::roles::Role;
use super::{Places, System, SystemError, Unpacked, User, compose, fill};
use crate::net::{CLIENTS_HOST, Port, Protocol, netns};

/// The prefix of an image's entry among the programs in a run's manifest.
const PROGRAM_PREFIX: &str = "image ";

const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// A directory or file that is mounted into a container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Volume {
    /// The mount point in the container.
    pub target: String,
    /// Volumes with the same name are shared between containers.
    pub name: Option<String>,
    /// The host path of its initial content.
    pub source: Option<String>,
    /// Whether the mount is read-only.
    #[serde(default)]
    pub read_only: bool,
    /// Whether the volume is a tmpfs.
    #[serde(default)]
    pub tmpfs: bool,
}

/// A role's image, merged with the role's settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Container {
    pub image: Image,
    pub user: (u32, u32),
    /// The image's environment. The system file's `env` overrides it.
    pub env: BTreeMap<String, String>,
    pub workdir: PathBuf,
    /// With placeholders.
    pub healthcheck: Vec<String>,
    /// Without placeholders.
    pub volumes: Vec<Volume>,
    pub tcp_ports: Vec<u16>,
}

impl Container {
    /// The host path that provides a container path's initial content: a volume's source, or the
    /// image.
    pub fn host_path(&self, path: &Path) -> Option<PathBuf> {
        let below = |it: &Volume| Some((it.source.clone()?, path.strip_prefix(&it.target).ok()?));
        match self.volumes.iter().filter_map(below).min_by_key(|it| it.1.as_os_str().len()) {
            Some((source, rest)) => Some(Path::new(&source).join(rest).components().collect()),
            None => self.image.resolve(path),
        }
    }

    /// The entries of `dir` that are mount points, or their ancestors.
    pub fn mount_points(&self, dir: &Path) -> Vec<String> {
        let below =
            self.volumes.iter().filter_map(|it| Path::new(&it.target).strip_prefix(dir).ok());
        below.filter_map(|it| Some(it.iter().next()?.display().to_string())).collect()
    }

    /// The host path of a program, searched as by execvp(3).
    pub fn program(&self, name: &str) -> Option<PathBuf> {
        let dirs = self.env["PATH"].split(':').map(Path::new).chain([&*self.workdir]);
        dirs.filter_map(|it| self.host_path(&it.join(name))).find(|it| super::is_program(it))
    }
}

/// The image digests of a replayed run, and the images opened so far. Both are keyed by reference.
static RECORDED: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());
static OPENED: Mutex<BTreeMap<String, Result<Image, String>>> = Mutex::new(BTreeMap::new());

/// Registers a recorded run's image digests, so that the cached image is used if its reference no
/// longer resolves.
pub fn recall_images(programs: &BTreeMap<String, Option<String>>) {
    let images = programs.iter().filter_map(|(name, digest)| {
        Some((name.strip_prefix(PROGRAM_PREFIX)?.to_owned(), digest.clone()?))
    });
    let digests = images.filter(|it| it.1.starts_with("sha256:"));
    RECORDED.lock().unwrap_or_else(PoisonError::into_inner).extend(digests);
}

fn open(reference: &str, places: &Places) -> Result<Image, String> {
    let filled = fill(reference, places).map_err(|error| error.to_string())?;
    let store = places.relocation.cache_folder("images", "1");
    if let Some(pack) = &places.relocation.pack {
        let digest = pack.programs.get(&format!("{PROGRAM_PREFIX}{reference}")).cloned().flatten();
        return image::open(
            &digest.ok_or_else(|| format!("the pack has no image {reference:?}"))?,
            &store,
        );
    }

    let mut opened = OPENED.lock().unwrap_or_else(PoisonError::into_inner);
    opened.entry(filled).or_insert_with_key(|it| image::open(it, &store)).clone().or_else(|why| {
        let recorded = RECORDED.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(digest) = recorded.get(reference) else { return Err(why) };
        image::open(digest, &store).map_err(|_| format!("{why}; the run used {digest}"))
    })
}

/// The line at which a translation fails to parse. The user has not seen that text, so its position
/// alone would not help.
fn offending_line(text: &str) -> Option<&str> {
    let at = toml::from_str::<System>(text).err()?.span()?.start;
    text.lines().nth(text.get(..at)?.matches('\n').count())
}

pub fn is_compose(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "yml" || it == "yaml")
}

/// The keys of a system file, or those that a Compose project states. Nothing is built or opened.
pub fn keys_of(path: &Path) -> Option<toml::Value> {
    match is_compose(path) {
        true => super::compose::stated_keys(path),
        false => std::fs::read_to_string(path).ok()?.parse().ok().map(toml::Value::Table),
    }
}

impl System {
    /// Loads a Compose file as a system. With `needs_workload`, a service may become the workload.
    pub(super) fn of_compose(path: &Path, needs_workload: bool) -> Result<System, SystemError> {
        let (mut places, file) = (Places::default(), path.canonicalize().unwrap_or_default());
        places.set("system_dir", file.parent().unwrap_or(path).display().to_string());
        places.set("brace", "{");
        places.relocation.pack = Unpacked::of(&file);
        // A missing image is reported when the system is prepared.
        let inspect = |reference: &str| {
            let facts = open(reference, &places).map(|it| compose::ImageFacts {
                has_tests: it.resolve(compose::TEST_DIR.as_ref()).is_some(),
                serves: !it.ports.is_empty() || !it.healthcheck.is_empty(),
            });
            facts.unwrap_or_default()
        };
        let variables = std::cell::RefCell::new(BTreeMap::new());
        let variable = |name: &str| {
            variables
                .borrow_mut()
                .entry(name.to_owned())
                .or_insert(std::env::var(name).ok())
                .clone()
        };
        let environment =
            compose::Environment { variable: &variable, inspect: &inspect, needs_workload };
        let translation = compose::translate(path, &environment).map_err(SystemError::Malformed)?;
        let origin = format!("the translation of {}", path.display());
        let sources = || {
            let read =
                |it: PathBuf| Some((it.display().to_string(), std::fs::read_to_string(it).ok()?));
            [path.with_file_name(compose::SIDE_FILE), path.to_owned()]
                .into_iter()
                .filter_map(read)
                .collect()
        };
        let system = System::parse_from(&translation.text, &origin, &sources).map_err(|error| {
            match offending_line(&translation.text) {
                Some(line) => SystemError::Malformed(format!("{error} (in `{line:.200}`)")),
                None => error,
            }
        })?;
        Ok(System { compose: Some(translation), variables: variables.take(), ..system })
    }

    /// The nodes' roles, and that of the clients' host.
    pub fn all_roles(&self) -> impl Iterator<Item = &Role> {
        self.roles.0.iter().map(|it| &it.1).chain(self.role_of_host(None, &[]))
    }

    /// The Compose service of each node.
    pub fn services(&self, nodes: &[NodeId]) -> BTreeMap<NodeId, String> {
        let service = |it: &NodeId| Some((it.clone(), self.roles.of(it, nodes)?.0.clone()));
        nodes.iter().filter(|_| self.compose.is_some()).filter_map(service).collect()
    }

    /// The nodes that a name stands for: a role, or `ROLE-N` for one of its nodes.
    pub fn nodes_named(&self, name: &str, nodes: &[NodeId]) -> Vec<NodeId> {
        let of_role = |role: &str| {
            let has_role = |id: &&NodeId| self.roles.of(id, nodes).is_some_and(|it| it.0 == role);
            Vec::from_iter(nodes.iter().filter(has_role).cloned())
        };
        let replica = name.rsplit_once('-').and_then(|(role, number)| {
            of_role(role).into_iter().nth(number.parse::<usize>().ok()?.checked_sub(1)?)
        });
        Some(of_role(name)).filter(|it| !it.is_empty()).unwrap_or(Vec::from_iter(replica))
    }

    /// Whether a fault would replace a shared volume for only some containers. The volume is stored
    /// with one node, so it can be replaced only while all nodes are down.
    pub fn would_split_volume(&self, fault: &str, scenario: &results::Settings) -> bool {
        if !["restart-empty", "restart-stale"].contains(&fault) || !self.has_shared_volume() {
            return false;
        }
        let mut nodes = self.nodes(scenario.nodes);
        nodes.truncate(nodes.len() - self.spared(&nodes));
        scenario.faults.iter().any(|it| it != "none")
            || scenario.fault.iter().any(|it| it.kind == fault && it.targets != nodes)
    }

    /// Whether containers share a volume that one of them may write.
    fn has_shared_volume(&self) -> bool {
        let copies = self
            .all_roles()
            .flat_map(|it| std::iter::repeat_n(it, it.count.unwrap_or(2).min(2) as usize));
        let volumes =
            Vec::from_iter(copies.flat_map(|it| &it.volumes).filter(|it| it.name.is_some()));
        let is_shared = |one: &&Volume| volumes.iter().filter(|it| it.name == one.name).count() > 1;
        volumes.iter().filter(|it| !it.read_only).any(is_shared)
    }

    pub fn has_images(&self) -> bool {
        self.image.is_some() || self.roles.0.iter().any(|it| it.1.image.is_some())
    }

    /// Whether each node has a network namespace.
    pub fn has_networks(&self) -> bool {
        !self.ports.is_empty() || self.has_images()
    }

    /// The image digests, keyed as in the manifest's list of programs.
    pub fn image_digests(&self) -> BTreeMap<String, Option<String>> {
        let digest = |role: &Role| {
            let name = format!("{PROGRAM_PREFIX}{}", role.image.as_ref()?);
            Some((name, Some(role.container.as_ref()?.image.digest.clone())))
        };
        self.all_roles().filter_map(digest).collect()
    }

    /// Unpacks the nodes' images, and completes their roles.
    ///
    /// # Errors
    /// An image cannot be opened, or does not fit its role.
    pub fn open_images(&mut self, places: &Places) -> Result<(), String> {
        if self.image.is_some() && self.roles.is_empty() {
            self.roles.0.push(("node".to_owned(), Role::default()));
        }
        let hint = self.compose.as_ref().and_then(|it| it.build_hint.as_ref());
        let hint = hint.map_or_else(String::new, |it| format!("\n{it}"));
        for (name, role) in &mut self.roles.0 {
            role.image = role.image.take().or_else(|| self.image.clone());
            if role.image.is_some() {
                role.user = role.user.take().or_else(|| self.user.clone());
                role.command =
                    role.command.take().or(Some(self.command.clone()).filter(|it| !it.is_empty()));
                role.open_image(places).map_err(|why| format!("{name}: {why}{hint}"))?;
                if role.command.iter().flatten().chain(&role.args).next().is_none() {
                    return Err(format!(
                        "{name}: its image has no entrypoint, so it needs a `command`"
                    ));
                }
                role.expose.iter().for_each(|port| self.ports.add(port));
            }
        }
        Ok(())
    }

    /// The role of a node, or of the clients' host.
    pub fn role_of_host(&self, node: Option<&NodeId>, nodes: &[NodeId]) -> Option<&Role> {
        match node {
            Some(node) => self.role(node, nodes),
            None => match &self.commands {
                Some(commands) => commands.container.as_ref(),
                None => self.client.as_ref()?.container.as_ref(),
            },
        }
    }

    /// The names of a node or of the clients' host, the hostname first.
    pub fn hostnames(&self, node: Option<&NodeId>, nodes: &[NodeId]) -> Vec<String> {
        let name = |it| self.roles.of(it, nodes).map(|role| &role.0);
        let before = nodes.iter().take_while(|it| Some(*it) != node);
        let replica = before.filter(|it| name(it) == node.and_then(name)).count() + 1;
        let own = self.role_of_host(node, nodes).into_iter().flat_map(|it| &it.hostnames);
        let own = own.map(|it| it.replace("{replica}", &replica.to_string()));
        own.chain([node.map_or(CLIENTS_HOST, NodeId::as_str).to_owned()]).collect()
    }

    /// The first name of a node that no other node has. Replicas share the name of their service.
    pub fn distinct_hostname(&self, node: &NodeId, nodes: &[NodeId]) -> String {
        let others = nodes.iter().filter(|it| *it != node);
        let taken = Vec::from_iter(others.flat_map(|it| self.hostnames(Some(it), nodes)));
        let mut own = self.hostnames(Some(node), nodes).into_iter();
        own.find(|it| !taken.contains(it)).unwrap_or_else(|| node.to_string())
    }

    /// The content of `/etc/hosts` on every host of a run. A configured host name shadows an equal
    /// node id.
    pub fn hosts_file(&self, nodes: &[NodeId]) -> String {
        let hosts = (1..).zip(nodes).map(|(number, node)| (netns::address(number), Some(node)));
        let lines = hosts.chain([(netns::CLIENTS, None)]).map(|(address, node)| {
            let mut names = self.hostnames(node, nodes);
            names.pop_if(|id| self.all_roles().any(|role| role.hostnames.contains(id)));
            // The first name of a line is the canonical one.
            if let Some(domain) = self.role_of_host(node, nodes).and_then(|it| it.domain.as_ref()) {
                let canonical = format!("{}.{domain}", names[0]);
                names.retain(|it| *it != canonical);
                names.insert(0, canonical);
            }
            format!("{address} {}\n", names.join(" "))
        });
        format!("127.0.0.1 localhost\n::1 localhost\n{}", String::from_iter(lines))
    }

    pub(super) fn validate_containers(&self) -> Result<(), String> {
        let roles = &self.roles.0;
        if !roles.is_sorted_by_key(|it| it.1.is_spared())
            || roles.first().is_some_and(|it| it.1.is_spared())
        {
            return Err("spared roles and jobs must follow all others, and at least one".to_owned());
        }
        if self.has_images() && self.modes != ["tcp"] {
            return Err("`image` needs `modes = [\"tcp\"]`".to_owned());
        }

        let has_image = |role: &Role| role.image.is_some() || self.image.is_some();
        let is_name = |it: &String| {
            !it.is_empty()
                && !it.starts_with('.')
                && !it.contains(|c: char| c == '/' || c.is_whitespace())
        };
        for role in self.all_roles() {
            let hosts = role.hostnames.iter().chain(&role.domain);
            let mut names = hosts.chain(role.volumes.iter().flat_map(|it| &it.name));
            if let Some(name) = names.find(|it| !is_name(it)) {
                return Err(format!("{name:?} is not a valid name of a host or volume"));
            }

            let is_known =
                |name: &&String| roles.iter().any(|it| it.0 == **name && has_image(&it.1));
            if let Some(name) =
                role.depends_on.iter().chain(&role.starts_after).find(|it| !is_known(it))
            {
                return Err(format!(
                    "`depends_on`, `starts_after`: `{name}` is no role with an image"
                ));
            }
            if role.post_start.iter().any(|it| it.command.is_empty()) {
                return Err("`post_start` has an empty command".to_owned());
            }

            let lists = role.volumes.len()
                + role.depends_on.len()
                + role.starts_after.len()
                + role.post_start.len()
                + role.expose.len()
                + role.hostnames.len();
            let has_keys = role.user.is_some()
                || role.workdir.is_some()
                || role.healthcheck.is_some()
                || role.restarts().is_some();
            if !has_image(role) && (lists > 0 || has_keys || role.job || role.tests.is_some()) {
                return Err(
                    "a role has keys of a container, such as `volumes`, but no `image`".to_owned()
                );
            }
        }
        Ok(())
    }
}

impl Role {
    pub(super) fn open_image(&mut self, places: &Places) -> Result<(), String> {
        let filled = |text: &String| fill(text, places).map_err(|error| error.to_string());
        let literals = |words: &[String]| Vec::from_iter(words.iter().map(literal));

        let mut image = open(self.image.as_ref().ok_or("`image` is missing")?, places)?;
        if self.command.is_none() && self.args.is_empty() {
            self.args = literals(&image.cmd);
        }
        image.entrypoint = self.command.get_or_insert_with(|| literals(&image.entrypoint)).clone();
        image.cmd.clone_from(&self.args);

        let user = self.user.as_ref().map(|user| match user {
            User::Uid(uid) => uid.to_string(),
            User::Name(name) => name.clone(),
        });
        let (uid, gid, home) =
            image.account(user.as_deref(), tracer::check_architecture().is_ok())?;
        let mut env = BTreeMap::from([("PATH".into(), DEFAULT_PATH.into()), ("HOME".into(), home)]);
        env.extend(image.env.clone());

        let mut volumes = self.volumes.clone();
        for volume in &mut volumes {
            volume.target = Path::new("/").join(filled(&volume.target)?).display().to_string();
            let source = volume.source.as_ref().map(filled).transpose()?;
            volume.source = source.map(|it| places.relocation.packed(it).display().to_string());
        }
        for target in image.volumes.iter().map(|it| Path::new("/").join(it)) {
            if volumes.iter().all(|it| Path::new(&it.target) != target) {
                volumes.push(Volume { target: target.display().to_string(), ..Volume::default() });
            }
        }

        let port = |it: &String| Port::deserialize(serde_json::Value::from(it.as_str())).ok();
        self.expose.extend(image.ports.iter().filter_map(port));
        let tcp = self.expose.iter().filter(|it| it.protocols.contains(&Protocol::Tcp));
        let workdir = self.workdir.as_ref().map(filled).transpose()?;
        self.container = Some(Container {
            user: (uid, gid),
            workdir: Path::new("/").join(workdir.as_ref().unwrap_or(&image.workdir)),
            healthcheck: self.healthcheck.clone().unwrap_or_else(|| literals(&image.healthcheck)),
            tcp_ports: tcp.map(|it| it.number).collect(),
            env,
            volumes,
            image,
        });
        Ok(())
    }
}

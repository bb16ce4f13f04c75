//! Lays out a container's files, and starts the supervisor inside its image.
//!
//! The *supervisor* is the harness's own executable, which runs as the first process of the node
//! and starts the product. An image may lack its dynamic loader and libraries, so those are
//! supplied too.
//!
//! A node's directory `data` holds `layer`, `volumes` and `data` (its `{data_dir}`), so faults that
//! damage or replace it reach all three. A shared volume is stored with the first node that can
//! write it.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use cluster::host::supervisor::container::{self, Hook, Lifecycle, Marker, READY, RECORDS};
use cluster::programs::runner;
use cluster::system::{Container, Places, Role, Tests, Volume, readdress, sdk_library};
use protocol::NodeId;
use results::assertions::SDK_DIR;
use tracer::mounts::SDK_LIBRARY;
use tracer::rootfs::{Access, OWN_PROGRAMS, Rootfs};

use super::launcher::{Launcher, PrepareError};

/// The mount point of a node's directory, for traced nodes and images. It would shadow a real
/// directory of this name.
pub const NODE_FOLDER: &str = "/whitewater-node";

/// The size limit of a volume's initial content, which each run has to copy.
const VOLUME_BYTES_MAX: u64 = 1 << 30;

/// Larger files of a volume are not searched for static addresses.
const READDRESSED_BYTES_MAX: u64 = 1 << 20;

/// This executable's dynamic loader and libraries, as ldd(1) lists them; none if it is static.
pub static LIBRARIES: LazyLock<Vec<PathBuf>> = LazyLock::new(|| {
    let mut ldd = Command::new("/proc/self/exe");
    ldd.arg("--version").env("LD_TRACE_LOADED_OBJECTS", "1").stdout(Stdio::piped());
    let output = tracer::spawn(&mut ldd).and_then(|it| it.wait_with_output());
    let text = output.map_or_default(|it| String::from_utf8_lossy_owned(it.stdout));
    text.lines().filter_map(|it| Some(it.get(it.find('/')?..it.rfind(" (")?)?.into())).collect()
});

fn in_image(file: &Path) -> PathBuf {
    Path::new(OWN_PROGRAMS).join(file.file_name().unwrap_or_default())
}

/// Adds the image's variables to `env`. Removes and returns the dynamic loader's variables
/// (`LD_*`), which must not affect the harness's own programs.
pub(super) fn complete_env(
    env: &mut BTreeMap<String, String>,
    container: &Container,
    rootfs: &Rootfs,
) -> BTreeMap<String, String> {
    for (name, value) in
        container.env.clone().into_iter().chain([("HOSTNAME".into(), rootfs.hostname.clone())])
    {
        env.entry(name).or_insert(value);
    }
    env.extract_if(.., |name, _| name.starts_with("LD_")).collect()
}

impl Launcher {
    fn libraries(&self) -> &[PathBuf] {
        self.places.relocation.traced_pack().map_or_else(|| &*LIBRARIES, |it| &it.listing.libraries)
    }

    /// The command that runs a hidden subcommand of this executable in any image.
    pub(super) fn own_command(&self, subcommand: &str, argument: &Path) -> Vec<String> {
        let mut files = self.libraries().iter().map(|it| in_image(it).display().to_string());
        let loader = files.find(|it| it.contains("/ld-"));
        let loader =
            loader.into_iter().flat_map(|it| [it, "--library-path".into(), OWN_PROGRAMS.into()]);
        let program = format!("{OWN_PROGRAMS}/whitewater");
        loader.chain([program, subcommand.to_owned(), argument.display().to_string()]).collect()
    }

    /// The copies of all volumes, and their sources.
    #[cfg(target_arch = "x86_64")]
    pub(super) fn volume_sources(&self) -> Vec<(PathBuf, PathBuf)> {
        let mut all = Vec::new();
        for node in self.nodes.iter().map(Some).chain([None]) {
            if let Some(container) =
                self.system.role_of_host(node, &self.nodes).and_then(|it| it.container.as_ref())
            {
                let pair = |it: &Volume| {
                    Some((self.volume_path(node, it), container.host_path(it.target.as_ref())?))
                };
                all.extend(container.volumes.iter().filter_map(pair));
            }
        }
        all
    }

    /// A node's role and image, if it has an image.
    pub(super) fn container(&self, node: &NodeId) -> Option<(&Role, &Container)> {
        let role = self.system.role(node, &self.nodes)?;
        Some((role, role.container.as_ref()?))
    }

    /// The real directory `data` of a node, or that of the test commands.
    pub(super) fn storage(&self, node: Option<&NodeId>) -> PathBuf {
        match (node, &self.scratch) {
            (Some(node), Some(scratch)) => scratch.join(node.as_str()),
            (Some(node), None) => self.run_dir.node_data(node),
            (None, _) => self.run_dir.path().join(runner::DIRECTORY),
        }
    }

    fn volume_path(&self, node: Option<&NodeId>, volume: &Volume) -> PathBuf {
        let Some(name) = &volume.name else {
            let storage = self.storage(node);
            let parent = if volume.read_only {
                storage.with_extension("ro")
            } else {
                storage.join("volumes")
            };
            return parent.join(volume.target.replace('%', "%%").replace('/', "%"));
        };
        let writes = |it: &Volume| it.name == volume.name && !it.read_only;
        let owns =
            |it: &&NodeId| self.container(it).is_some_and(|of| of.1.volumes.iter().any(writes));
        self.storage(self.nodes.iter().find(owns)).join("volumes").join(name)
    }

    /// The directory whose files a decoder gets: its real path, and its path as the node sees it.
    /// In an image, this directory is the first writable volume, unless the system file uses
    /// `{data_dir}`.
    #[cfg(target_arch = "x86_64")]
    pub(super) fn decoded_dir(&self, node: &NodeId) -> (PathBuf, PathBuf) {
        let (storage, seen) = (self.storage(Some(node)), Path::new(NODE_FOLDER).join("data"));
        let Some((_, container)) = self.container(node) else { return (storage, seen) };
        let has_data_dir = self.system.launch_texts().iter().any(|it| it.contains("{data_dir}"));
        let is_file = |it: &Volume| it.source.as_ref().is_some_and(|at| Path::new(at).is_file());
        match container
            .volumes
            .iter()
            .find(|it| !(it.read_only || it.tmpfs || is_file(it) || has_data_dir))
        {
            Some(volume) => (self.volume_path(Some(node), volume), volume.target.clone().into()),
            None => (storage.join("data"), seen),
        }
    }

    /// The file system of a node, if it has an image.
    pub(super) fn node_rootfs(&self, node: &NodeId) -> Result<Option<Rootfs>, PrepareError> {
        let Some((_, container)) = self.container(node) else { return Ok(None) };
        let own = (Access::Records, self.run_dir.node_dir(node), NODE_FOLDER.into());
        let data = (
            Access::Storage,
            self.storage(Some(node)).join("data"),
            Path::new(NODE_FOLDER).join("data"),
        );
        let mut mounts = vec![own, data];
        if self.has_agent(node) {
            mounts.extend(
                [SDK_DIR, runner::DIRECTORY].map(|it| self.records_mount(Access::Records, it)),
            );
        }
        self.rootfs(Some(node), container, mounts).map(Some)
    }

    /// Mounts a subdirectory of the run directory below [`RECORDS`].
    pub(super) fn records_mount(&self, access: Access, name: &str) -> (Access, PathBuf, PathBuf) {
        (access, self.run_dir.path().join(name), Path::new(RECORDS).join(name))
    }

    /// Whether commands may run inside this node.
    pub(super) fn has_agent(&self, node: &NodeId) -> bool {
        let role = self.system.roles.of(node, &self.nodes).map(|it| &it.0);
        let mut commands = self.system.commands.iter().flat_map(|it| it.templates.iter().flatten());
        role.is_some() && commands.any(|it| it.role.as_ref() == role) || self.system.runs_inside()
    }

    /// Creates the missing volumes of a node or of the test commands. `mounts` are the mounts that
    /// the harness itself needs for the run.
    pub(super) fn rootfs(
        &self,
        node: Option<&NodeId>,
        container: &Container,
        mut mounts: Vec<(Access, PathBuf, PathBuf)>,
    ) -> Result<Rootfs, PrepareError> {
        let failed =
            |doing, path: PathBuf| move |source| results::Error::Io { doing, path, source };
        mounts.push(self.records_mount(Access::Records, READY));
        for (_, path, _) in &mounts {
            fs::create_dir_all(path).map_err(failed("create", path.clone()))?;
        }

        let own = cluster::system::fill("{whitewater}", &self.places)?;
        mounts.push((Access::ReadOnly, own.into(), in_image("whitewater".as_ref())));
        let source = |it: &PathBuf| {
            self.places.relocation.traced_pack().map_or(it.clone(), |pack| pack.copy_of(it))
        };
        mounts
            .extend(self.libraries().iter().map(|it| (Access::ReadOnly, source(it), in_image(it))));
        if self.system.antithesis || node.is_none() {
            mounts.push((Access::ReadOnly, sdk_library()?, SDK_LIBRARY.into()));
        }
        if self.scratch.is_none() {
            // In lockstep, the tracer provides a /sys that is the same on every machine.
            mounts.push((Access::ReadOnly, "/sys".into(), "/sys".into()));
            mounts.push((Access::Records, self.run_dir.hosts(), "/etc/hosts".into()));
        }

        let has_own_library = |it: &&Volume| it.target == SDK_LIBRARY && self.system.antithesis;
        for volume in container.volumes.iter().filter(|it| !has_own_library(it)) {
            let (path, target) = (self.volume_path(node, volume), PathBuf::from(&volume.target));
            if volume.tmpfs && volume.name.is_none() {
                mounts.push((Access::Memory, path, target));
                continue;
            }

            let source = volume
                .source
                .clone()
                .map(PathBuf::from)
                .or_else(|| container.image.resolve(&target));
            // A shared volume may already have been created by another container. A restart must
            // not copy the initial content into a volume again.
            let has_started = node.is_some_and(|it| self.init_states.contains_key(it));
            let is_empty = !has_started
                && volume.source.is_none()
                && fs::read_dir(&path).is_ok_and(|mut it| it.next().is_none());
            if is_empty || !path.exists() {
                let filled = self.fill_volume(source.as_deref(), &path);
                filled.map_err(failed("copy a volume from", source.unwrap_or(target.clone())))?;
            }

            mounts.push((
                if volume.read_only { Access::ReadOnly } else { Access::Storage },
                path,
                target,
            ));
        }
        mounts.sort_by(|one, other| one.2.cmp(&other.2));

        let of_commands =
            self.scratch.as_ref().filter(|_| node.is_none()).map(|it| it.join("clients"));
        Ok(Rootfs {
            image: container.image.root.clone(),
            layer: of_commands.unwrap_or_else(|| self.storage(node)).join("layer"),
            hostname: self.system.hostnames(node, &self.nodes).swap_remove(0),
            mounts,
        })
    }

    fn fill_volume(&self, source: Option<&Path>, to: &Path) -> io::Result<()> {
        fs::create_dir_all(to.parent().unwrap_or(to))?;
        match source.map(fs::canonicalize) {
            Some(Ok(from)) => {
                let (run, addresses) =
                    (self.run_dir.path().canonicalize()?, &self.system.addresses);
                copy(&from, to, (&run, addresses), &mut { VOLUME_BYTES_MAX })
            }
            Some(Err(error)) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => fs::create_dir_all(to)
                .and_then(|()| fs::set_permissions(to, Permissions::from_mode(0o755))),
        }
    }

    /// The markers that a role's command waits for.
    pub(super) fn awaits(&self, role: &Role) -> Vec<(String, Marker)> {
        let lists = [(&role.depends_on, Marker::Healthy), (&role.starts_after, Marker::Started)];
        let of_node = |node: &NodeId| {
            let name = &self.system.roles.of(node, &self.nodes)?.0;
            Some((node.to_string(), lists.iter().find(|it| it.0.contains(name))?.1))
        };
        self.nodes.iter().filter_map(of_node).collect()
    }

    /// The supervisor's instructions for an incarnation.
    pub(super) fn lifecycle(
        &self,
        (role, container): (&Role, &Container),
        (node, incarnation): (&NodeId, u32),
        places: &Places,
    ) -> Result<Lifecycle, PrepareError> {
        let fill = |hook: &Hook| {
            let (command, env) = (places.fill_all(&hook.command)?, places.fill_env(&hook.env));
            Ok::<_, PrepareError>(Hook { command, env, workdir: hook.workdir.clone() })
        };
        Ok(Lifecycle {
            workdir: container.workdir.clone(),
            awaits: self.awaits(role),
            subjects: vec![node.to_string(), format!("{node}.{incarnation}")],
            rechecks: !container.healthcheck.is_empty(),
            healthcheck: places.fill_all(&container.healthcheck)?,
            hooks: role.post_start.iter().map(fill).collect::<Result<_, _>>()?,
            agent: Vec::new(),
            is_job: role.job,
            stays: role.tests == Some(Tests::Service),
            restarts: role.restarts().is_some(),
        })
    }

    /// The command that starts the supervisor, whose directory the container sees at this path.
    pub(super) fn enter_command(
        &self,
        rootfs: &Rootfs,
        directory: &Path,
        env: &BTreeMap<String, String>,
    ) -> Result<Vec<String>, PrepareError> {
        let supervisor = self.own_command(cluster::host::supervisor::SUBCOMMAND, directory);
        if self.scratch.is_some() {
            return Ok(supervisor);
        }
        let enter = vec![
            cluster::system::fill("{whitewater}", &self.places)?,
            container::SUBCOMMAND.into(),
        ];
        let names = Vec::from_iter(env.keys().cloned()).join("=");
        Ok([enter, rootfs.to_args(), vec![names], supervisor].concat())
    }
}

/// Copies a tree in sorted order, without `.git` and the directories of `run` and earlier runs.
/// Replaces the `addresses` in its text files.
fn copy(
    from: &Path,
    to: &Path,
    (run, addresses): (&Path, &BTreeMap<String, String>),
    bytes_left: &mut u64,
) -> io::Result<()> {
    let file = from.symlink_metadata()?;
    let too_large = || io::Error::other("it has over 1 GiB; put the files into the image");
    *bytes_left = bytes_left.checked_sub(file.len().max(4096)).ok_or_else(too_large)?;

    if file.is_symlink() {
        return symlink(fs::read_link(from)?, to);
    } else if file.is_file() {
        let may_change = !addresses.is_empty() && file.len() <= READDRESSED_BYTES_MAX;
        let text = may_change.then(|| fs::read_to_string(from).ok()).flatten();
        match text.filter(|it| !it.contains('\0')) {
            Some(text) => fs::write(to, readdress(&text, addresses))?,
            None => drop(fs::copy(from, to)?),
        }
    } else if file.is_dir() {
        fs::create_dir_all(to)?;
        let mut names =
            fs::read_dir(from)?.map(|it| Ok(it?.file_name())).collect::<io::Result<Vec<_>>>()?;
        names.sort();

        let holds_runs = |dir: PathBuf| {
            run.parent() == Some(&dir)
                || dir.join("latest").is_symlink()
                    && ["run.json", "plan.json"]
                        .iter()
                        .any(|it| dir.join("latest").join(it).exists())
        };
        for name in names.iter().filter(|it| *it != ".git" && !holds_runs(from.join(it))) {
            copy(&from.join(name), &to.join(name), (run, addresses), bytes_left)?;
        }
    } else {
        return Ok(());
    }

    // The copy's mode must not depend on the umask of a checkout, and must allow the owner to
    // remove the copy.
    let owner = if file.is_dir() { 0o700 } else { 0o600 };
    fs::set_permissions(to, Permissions::from_mode(file.mode() & 0o755 | owner))
}

//! Identifies the version of the system, and the files and programs on which its runs depend.
//!
//! A version string does not change with each rebuild, so the files are hashed. The digests tell a
//! replay or a resumed soak whether it still tests the same build.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::SystemTime;

use cluster::programs::OwnWorkload;
use cluster::secrets::Secrets;
use cluster::system;
use results::scenario::Overrides;

use super::Prepared;
use super::inputs::{self, Inputs, Snapshot, trees};

/// The size and modification time of files; `None` for one that cannot be read.
pub type FileStamps = Vec<Option<(u64, SystemTime)>>;

/// Caches digests and snapshots, so that the files are not read again for each run.
#[derive(Clone, Default)]
pub struct Cache {
    /// The digests of the executables, which are the same for all runs of a scenario.
    programs: OnceLock<BTreeMap<String, String>>,
    /// The files of the decoder, if they can be traced.
    pub(super) decoder: Arc<OnceLock<Option<BTreeMap<PathBuf, tracer::computer::Use>>>>,
    /// See [`Prepared::tree_digests`].
    trees: Arc<OnceLock<BTreeMap<PathBuf, String>>>,
    /// The input snapshots by workload. They are shared by all scenarios of the system.
    snapshots: Arc<Mutex<BTreeMap<String, Arc<Snapshot>>>>,
}

impl Prepared {
    /// Identifies the system's version: the one in `describe`, and a digest of the system file, of
    /// the files that its command names, and of the directories that it names. Reports show it, so
    /// it does not depend on the secrets in those files.
    pub fn system_version(&self) -> String {
        let secrets = self.secrets();
        let digest_of =
            |path: PathBuf| digest_without(&secrets, &path).or_else(|| inputs::digest(&path));
        let digests = self.system_files().into_iter().filter_map(digest_of);
        let digests = digests.chain(self.tree_digests().values().cloned());
        let digests: Vec<String> =
            digests.chain(self.built.system.image_digests().into_values().flatten()).collect();
        let version = self.built.describe.as_ref().map(|describe| describe.version.as_str());
        let digest = match digests.as_slice() {
            [] => None,
            [only] => Some(only.clone()),
            several => Some(blake3::hash(several.join(" ").as_bytes()).to_hex().to_string()),
        };
        let digest = digest.map(|digest| format!("({})", &digest[..digest.len().min(8)]));
        version.into_iter().chain(digest.as_deref()).collect::<Vec<_>>().join(" ")
    }

    /// The files in the directories that a user's system file names. They are read once, because runs
    /// may write there.
    fn tree_digests(&self) -> &BTreeMap<PathBuf, String> {
        self.built.cache.trees.get_or_init(|| {
            let (system, mut all) = (&self.built.system, BTreeMap::new());
            let filled = |text: &String| system::fill(text, &self.built.places).ok();
            let written = Vec::from_iter(system.outside_paths.iter().filter_map(filled));
            for root in self.snapshot().paths().filter(|it| it.is_dir()) {
                all.extend(trees::digests(root, |file| {
                    !written.iter().any(|it| file.starts_with(it))
                }));
            }

            // A search path, such as PYTHONPATH, may name a whole checkout.
            let is_own =
                !system::built_in_names().contains(&system::without_version(self.system_name()));
            let declared = system
                .env
                .iter()
                .chain(system.all_roles().flat_map(|it| &it.env))
                .filter(|_| is_own);
            let variables = declared.chain(&system.scenario_env).filter(|_| !system.has_images());
            let lists = variables.filter(|(name, _)| {
                *name != "PATH" && (name.ends_with("PATH") || name.ends_with("LIB"))
            });
            for list in
                lists.filter_map(|(_, list)| filled(list)).chain(self.binary().map(str::to_owned))
            {
                let roots = list.split(':').map(|it| Path::new(it.trim_end_matches('*')));
                for root in roots.filter(|it| it.is_absolute() && it.is_dir()) {
                    all.extend(trees::digests(root, trees::is_library));
                }
            }

            self.system_files().iter().for_each(|it| _ = all.remove(it));

            let secrets = self.secrets();
            for (path, digest) in &mut all {
                digest_without(&secrets, path).into_iter().for_each(|it| *digest = it);
            }
            all
        })
    }

    fn secrets(&self) -> Secrets {
        Secrets::of_inputs(&self.scenario, &self.snapshot().inputs)
    }

    /// The size and modification time of the system's files. While these are unchanged, so is the
    /// system's version.
    pub fn system_stamps(&self) -> FileStamps {
        self.system_files().iter().map(|path| inputs::stamp(path)).collect()
    }

    /// The digests of the system's programs and files: see [`inputs::Inputs::build`].
    pub fn build(&self) -> BTreeMap<String, String> {
        let version = self.built.system.version.as_ref().filter(|_| self.binary().is_none());
        self.snapshot().inputs.build(&self.program_digests(), version)
    }

    /// The file or directory that `--binary` names, or would replace.
    pub fn product(&self) -> Option<PathBuf> {
        let own = || {
            system::fill(&self.built.system.product(&self.built.places)?, &self.built.places).ok()
        };
        let name = self.scenario.binary.clone().or_else(own)?;
        std::path::absolute(self.program(&name)).ok().filter(|it| it.exists())
    }

    /// The jars and class directories of a system on the JVM.
    pub fn class_path(&self) -> Vec<PathBuf> {
        self.built.system.class_path(&self.built.places)
    }

    /// The path of a placeholder such as `system_dir`.
    pub fn place(&self, name: &str) -> Option<PathBuf> {
        self.built.places.paths().remove(name)
    }

    /// Whether two system files in different directories build their product to one path.
    pub(crate) fn shares_output_with(&self, other: &Prepared) -> bool {
        !self.built.system.build.is_empty()
            && self.place("system_dir") != other.place("system_dir")
            && self.product().is_some_and(|it| other.product() == Some(it))
    }

    /// Whether one of its programs has ThreadSanitizer's runtime, which Go's race detector uses too.
    pub fn detects_races(&self) -> bool {
        let own = std::env::current_exe().ok();
        let paths = self.system_files().into_iter().filter(|it| Some(it) != own.as_ref());
        let mut files = paths.filter_map(|it| std::fs::read(it).ok());
        files.any(|bytes| memchr::memmem::find(&bytes, b"__tsan_init").is_some())
    }

    /// Whether each of its programs and files is that build's. One with a new name may be a copy of any.
    pub fn has_digests(&self, build: &BTreeMap<String, String>) -> bool {
        let own = self.build();
        let is_unchanged = |(name, digest): (&String, &String)| match build.get(name) {
            Some(recorded) => recorded == digest,
            None => build.values().any(|it| it == digest),
        };
        !own.is_empty() && own.iter().all(is_unchanged)
    }

    /// A snapshot of the current inputs. The files are read again only after one of them has
    /// changed.
    pub fn snapshot(&self) -> Arc<Snapshot> {
        let mut all = self.built.cache.snapshots.lock().unwrap_or_else(PoisonError::into_inner);
        let read = || Arc::new(self.read_inputs());
        let snapshot = all.entry(self.scenario.workload.clone()).or_insert_with(read);
        if !snapshot.is_current() {
            *snapshot = read();
        }
        Arc::clone(snapshot)
    }

    fn read_inputs(&self) -> Snapshot {
        let mut snapshot = Snapshot::default();
        let (name, _) = system::split_version(self.system_name());
        if !system::built_in_names().contains(&name) {
            let compose = self.built.system.compose.as_ref();
            snapshot.add_translated(
                name,
                "{system_dir}/",
                compose.map(|it| (&*it.text, &*it.files)),
            );
            for (name, value) in &self.built.system.variables {
                let digest = Inputs::variable_digest(value.as_ref());
                snapshot.inputs.programs.insert(format!("variable {name}"), Some(digest));
            }
        }
        snapshot.inputs.programs.extend(self.built.system.image_digests());

        let mut commands = self.host_commands();
        commands.extend(
            self.built
                .system
                .client
                .iter()
                .filter(|it| it.container.is_none())
                .flat_map(|it| it.commands())
                .cloned(),
        );
        if self.scenario.binary.is_none() {
            // The command may be a wrapper script, so include the product's own binary too.
            commands.extend(
                [&self.built.system.binary, &self.built.system.builds].map(|it| vec![it.clone()]),
            );
        }

        for name in self.scenario.workload.split(',').map(str::trim) {
            if OwnWorkload::is_path(name)
                && let Ok(own) = OwnWorkload::load(name)
            {
                snapshot.add_bundle(name, "{dir}/");
                commands.extend([own.generator, own.checker]);
            }
        }

        if let Some(tests) = &self.built.system.commands {
            if Path::new(&self.scenario.workload).is_file() {
                snapshot.add_bundle(&self.scenario.workload, "{dir}/");
            }
            commands.extend(
                tests
                    .templates
                    .iter()
                    .flatten()
                    .filter(|_| tests.container.is_none())
                    .map(|it| it.argv.clone()),
            );
        }

        // These two programs are already listed in the manifest's `binaries`.
        let covered = [std::env::current_exe().ok(), self.binary().map(PathBuf::from)];
        let names =
            commands.iter().filter_map(|it| system::fill(it.first()?, &self.built.places).ok());
        for path in names.map(|name| self.program(&name)).chain(self.system_files()) {
            if !covered.iter().flatten().any(|it| *it == path) {
                snapshot.add_program(&path);
            }
        }
        snapshot
    }

    /// The nodes' commands, unless the digests of images cover them.
    fn host_commands(&self) -> Vec<Vec<String>> {
        let are_in_images = self.built.system.has_images()
            && self.built.system.all_roles().all(|it| it.image.is_some());
        if are_in_images { Vec::new() } else { self.built.system.node_commands() }
    }

    fn system_files(&self) -> Vec<PathBuf> {
        let own = Path::new(self.system_name());
        let own = own
            .extension()
            .is_some_and(|ending| ending == "toml" || system::is_compose(own))
            .then(|| own.to_owned());
        let commands = self.host_commands();
        let parts =
            commands.iter().flat_map(|it| it.iter().enumerate()).filter_map(|(at, part)| {
                let part = system::fill(part, &self.built.places).ok()?;
                // Only the program is searched in PATH.
                Some(if at == 0 { self.program(&part) } else { part.into() })
            });
        let mut files: Vec<PathBuf> = own.into_iter().chain(parts).collect();
        if let Some(binary) = self.binary().map(PathBuf::from)
            && !files.contains(&binary)
        {
            // `binary` may be a directory, such as a directory of JAR files.
            let inside = std::fs::read_dir(&binary).into_iter().flatten().flatten();
            files.extend(inside.map(|entry| entry.path()).chain([binary]));
            files.sort();
        }
        files.retain(|path| path.is_file());
        files
    }

    /// The digests of the harness's and the nodes' executables, by role.
    pub(super) fn program_digests(&self) -> BTreeMap<String, String> {
        self.built.cache.programs.get_or_init(|| self.digests()).clone()
    }

    fn digests(&self) -> BTreeMap<String, String> {
        let mut programs: Vec<(&str, PathBuf)> = Vec::new();
        if let Ok(exe) = std::env::current_exe() {
            programs.push(("whitewater", exe));
        }
        let name = self
            .host_commands()
            .first()
            .and_then(|it| system::fill(&it[0], &self.built.places).ok());
        if let Some(name) = self.scenario.binary.clone().or(name) {
            programs.push(("node", self.program(&name)));
        }
        if let Some(path) = self.scenario.upgrade_to.clone().filter(|it| Overrides::is_path(it)) {
            programs.push(("upgrade", path.into()));
        }
        programs
            .into_iter()
            .filter_map(|(role, path)| Some((role.to_owned(), inputs::digest(&path)?)))
            .collect()
    }

    /// Resolves a program's name as a shell would.
    fn program(&self, name: &str) -> PathBuf {
        self.built.system.find_program(name, &self.built.places).unwrap_or_else(|| name.into())
    }
}

/// The digest of a text file without its secrets; `None` if it has none.
fn digest_without(secrets: &Secrets, path: &Path) -> Option<String> {
    /// Secrets are not looked for in larger files.
    const FILE_BYTES_MAX: u64 = 1 << 20;

    let is_small = || path.metadata().is_ok_and(|it| (1..=FILE_BYTES_MAX).contains(&it.len()));
    let text = (!secrets.is_empty() && is_small()).then(|| std::fs::read_to_string(path))?.ok()?;
    let rest = secrets.removed_from(&text);
    (rest != text).then(|| blake3::hash(rest.as_bytes()).to_hex().to_string())
}

//! The layout of a run directory.
//!
//! ```text
//! <out>/latest -> <id>            the newest run, a relative link
//! <out>/<id>/run.json             the manifest
//!            history.jsonl        client operations
//!            faults.jsonl         injected faults
//!            messages.jsonl.zst   messages, wherever they are visible
//!            status.jsonl         samples of each node's status
//!            checkpoints.jsonl    periodic lengths of these files
//!            coverage.json.zst    the functions that a traced run reached
//!            verdict.json         the results of the checks
//!            starts.jsonl         the command line, variables and files of each start of a node
//!            marks.jsonl          the times of the nodes' output
//!            observers.json       the observers' events, groups, matches and failure
//!            episodes.json        what each targeted test did
//!            files.json, pack.json    the host's files that the run used; those of its pack
//!            antithesis/          assertions and API calls of the client and the test commands
//!            commands/            the test commands' working directory, and their history
//!            ready/               which containers have started and are healthy
//!            nodes/<node>/node.json, log, trace.<incarnation>.jsonl, data/
//! ```
//!
//! Directories are created exclusively and `latest` is replaced by a rename, so concurrent runs can
//! share one `<out>`. This module never removes a run.

use std::collections::BTreeSet;
use std::fs;
use std::io::{ErrorKind, Write as _};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use protocol::NodeId;

use crate::{Error, RunId, compressed, derived};

/// The default output directory, relative to the working directory.
pub const DEFAULT_OUT: &str = "results/runs";

/// The maximum number of attempts to draw an unused id.
const CREATE_ATTEMPTS_MAX: u32 = 64;

/// The directory of one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunDir {
    path: PathBuf,
    id: String,
    /// The Raft group whose traces [`RunDir::node_trace`] names.
    group: Option<usize>,
}

impl RunDir {
    /// Creates an empty run directory under `out`, creating `out` if necessary, and points `latest`
    /// to it. `unix_ms` is the start time. `random` supplies the id's random bits, and is called
    /// again after a collision.
    ///
    /// # Errors
    /// [`Error::Io`] when a directory or the link cannot be made.
    pub fn create(out: &Path, unix_ms: u64, random: impl FnMut() -> u32) -> Result<RunDir, Error> {
        let run = RunDir::create_unlinked(out, unix_ms, random)?;
        run.link_as_latest(run.path.parent().unwrap_or(out))?;
        Ok(run)
    }

    /// Like [`RunDir::create`], but leaves `latest` unchanged. Use it for each of many concurrent
    /// runs.
    ///
    /// # Errors
    /// [`Error::Io`] when a directory cannot be made.
    pub fn create_unlinked(
        out: &Path,
        unix_ms: u64,
        mut random: impl FnMut() -> u32,
    ) -> Result<RunDir, Error> {
        fs::create_dir_all(out).map_err(Error::io("create the directory", out))?;
        // An absolute path survives a change of the working directory.
        let out = fs::canonicalize(out).map_err(Error::io("find the directory", out))?;
        let mut attempts = 0;
        loop {
            let id = RunId::new(unix_ms, random());
            let path = out.join(id.as_str());
            attempts += 1;
            match fs::create_dir(&path) {
                Ok(()) => {
                    let run = RunDir { path, id: id.to_string(), group: None };
                    let nodes = run.nodes_dir();
                    fs::create_dir(&nodes).map_err(Error::io("create the directory", &nodes))?;
                    return Ok(run);
                }
                Err(error)
                    if error.kind() == ErrorKind::AlreadyExists
                        && attempts < CREATE_ATTEMPTS_MAX => {}
                Err(error) => return Err(Error::io("create the directory", &path)(error)),
            }
        }
    }

    /// Opens a run: its directory, or a link to it such as `latest`.
    ///
    /// # Errors
    /// [`Error::NotARun`] when there is no `run.json`, [`Error::Io`] when the path does not exist.
    pub fn open(path: &Path) -> Result<RunDir, Error> {
        let real = fs::canonicalize(path).map_err(Error::io("open", path))?;
        let not_a_run = |problem: String| Error::NotARun { path: path.to_path_buf(), problem };
        if !real.is_dir() {
            return Err(not_a_run("it is a file".to_string()));
        }
        let id = real.file_name().map(|name| name.to_string_lossy().into_owned());
        let run = RunDir { id: id.unwrap_or_default(), path: real, group: None };
        if !run.manifest().is_file() {
            let hint = if run.path.join("latest").exists() {
                format!("; did you mean {}?", crate::shown(&path.join("latest")))
            } else {
                String::new()
            };
            return Err(not_a_run(format!("it holds no `run.json`{hint}")));
        }
        Ok(run)
    }

    /// Points `latest` here, unless it points to a newer run.
    fn link_as_latest(&self, out: &Path) -> Result<(), Error> {
        let latest = out.join("latest");
        let current = fs::read_link(&latest).ok();
        let current = current.as_deref().and_then(Path::to_str).and_then(|id| id.parse().ok());
        if current.is_some_and(|id: RunId| id.as_str() > self.id.as_str()) {
            return Ok(());
        }
        self.make_latest(out)
    }

    /// Points `latest` in `out` here, even if newer runs exist.
    ///
    /// # Errors
    /// [`Error::Io`] if the link cannot be created.
    pub fn make_latest(&self, out: &Path) -> Result<(), Error> {
        link_latest(out, &self.id)
    }

    /// The run's id: its directory's name.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The directory itself, absolute.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// `run.json`, a [`crate::RunManifest`].
    pub fn manifest(&self) -> PathBuf {
        self.path.join("run.json")
    }

    /// `history.jsonl`.
    pub fn history(&self) -> PathBuf {
        self.path.join("history.jsonl")
    }

    /// `faults.jsonl`.
    pub fn faults(&self) -> PathBuf {
        self.path.join("faults.jsonl")
    }

    /// `messages.jsonl.zst`.
    pub fn messages(&self) -> PathBuf {
        self.path.join("messages.jsonl.zst")
    }

    /// `status.jsonl`: samples of each node's status.
    pub fn statuses(&self) -> PathBuf {
        self.path.join("status.jsonl")
    }

    /// `checkpoints.jsonl`: periodic lengths of the other files.
    pub fn checkpoints(&self) -> PathBuf {
        self.path.join("checkpoints.jsonl")
    }

    /// `verdict.json`, a [`crate::RunVerdict`].
    pub fn verdict(&self) -> PathBuf {
        self.path.join("verdict.json")
    }

    /// `.failed`: the reason why recording failed. The file exists only until that reason has been
    /// written to the manifest.
    pub fn record_failure(&self) -> PathBuf {
        self.path.join(".failed")
    }

    /// `harness.log`: the harness's own log of this run.
    pub fn harness_log(&self) -> PathBuf {
        self.path.join("harness.log")
    }

    /// `hosts`: the hosts(5) file for nodes that run in their own network namespaces.
    pub fn hosts(&self) -> PathBuf {
        self.path.join("hosts")
    }

    /// `client.log`: the output of the external client program.
    pub fn client_log(&self) -> PathBuf {
        self.path.join("client.log")
    }

    /// `nodes/`.
    pub fn nodes_dir(&self) -> PathBuf {
        self.path.join("nodes")
    }

    /// A node's directory. Characters that are unsafe in a file name are percent-encoded.
    pub fn node_dir(&self, node: &NodeId) -> PathBuf {
        self.nodes_dir().join(file_name(node.as_str()))
    }

    /// Makes a node's directory and its `data/`.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn create_node_dir(&self, node: &NodeId) -> Result<(), Error> {
        let data = self.node_data(node);
        fs::create_dir_all(&data).map_err(Error::io("create the directory", &data))
    }

    /// A node's `node.json`: the launch configuration of its latest incarnation.
    pub fn node_config(&self, node: &NodeId) -> PathBuf {
        self.node_dir(node).join("node.json")
    }

    /// A node's `log`: standard output and error of all its incarnations.
    pub fn node_log(&self, node: &NodeId) -> PathBuf {
        if node.as_str() == crate::assertions::CLIENT_PROGRAM {
            return self.client_log();
        }
        self.node_dir(node).join("log")
    }

    /// A node's data directory, `data/`.
    pub fn node_data(&self, node: &NodeId) -> PathBuf {
        self.node_dir(node).join("data")
    }

    /// Where an incarnation of a node writes its trace.
    pub fn node_trace(&self, node: &NodeId, incarnation: u32) -> PathBuf {
        self.trace_dir(node).join(format!("trace.{incarnation}.jsonl"))
    }

    /// The directory of a node's traces.
    pub fn trace_dir(&self, node: &NodeId) -> PathBuf {
        let dir = self.node_dir(node);
        self.group.map_or(dir.clone(), |group| dir.join(format!("groups/{group}")))
    }

    /// The same run, with the traces of one Raft group, by its index in `observers.json`.
    pub fn of_group(&self, group: usize) -> RunDir {
        RunDir { group: Some(group), ..self.clone() }
    }

    /// `marks.jsonl`.
    pub fn marks(&self) -> PathBuf {
        self.path.join("marks.jsonl")
    }

    /// `observers.json`.
    pub fn observers(&self) -> PathBuf {
        self.path.join("observers.json")
    }

    /// The standard error of the decoder.
    pub fn decoder_log(&self) -> PathBuf {
        self.path.join("decoder.log")
    }
}

/// Atomically points `latest` in `out` to the entry `id`, unless a file of the user has that name.
///
/// # Errors
/// [`Error::Io`] if the link cannot be created.
pub fn link_latest(out: &Path, id: &str) -> Result<(), Error> {
    let latest = out.join("latest");
    if !derived::is_free_for_link(&latest) {
        return Ok(());
    }

    // The temporary name is unique, so no concurrent run renames or removes it.
    let fresh = out.join(format!(".latest-{id}"));
    symlink(id, &fresh).map_err(Error::io("create the link", &fresh))?;
    fs::rename(&fresh, &latest).map_err(|error| {
        let _ = fs::remove_file(&fresh);
        Error::io("replace the link", &latest)(error)
    })
}

/// Removes the link of [`link_latest`]. A failure is ignored, since the next write to `out` has it too.
pub fn unlink_latest(out: &Path) {
    let latest = out.join("latest");
    if derived::is_free_for_link(&latest) {
        let _ = fs::remove_file(latest);
    }
}

/// `name` with every byte but letters, digits, `-`, `_` and inner dots percent-encoded.
fn file_name(name: &str) -> String {
    let mut out = String::with_capacity(name.len());
    for (at, byte) in name.bytes().enumerate() {
        if byte.is_ascii_alphanumeric() || b"-_".contains(&byte) || (byte == b'.' && at > 0) {
            out.push(char::from(byte));
        } else {
            out.push_str(&format!("%{byte:02x}"));
        }
    }
    if out.is_empty() { "%".to_string() } else { out }
}

/// Replaces a file atomically: readers see either the old or the new content, even if the writer is
/// killed. There is no fsync, so power loss may lose both.
///
/// # Errors
/// [`Error::Io`]. The old file is then unchanged.
pub fn write_atomically(path: &Path, content: &[u8]) -> Result<(), Error> {
    let dir = path.parent().unwrap_or(Path::new("."));
    let mut file = tempfile::Builder::new()
        .prefix(".tmp-")
        .permissions(std::os::unix::fs::PermissionsExt::from_mode(0o644))
        .tempfile_in(dir)
        .map_err(Error::io("create a file beside", path))?;
    file.write_all(content).map_err(Error::io("write", path))?;
    file.persist(path).map_err(|error| Error::io("replace", path)(error.error))?;
    Ok(())
}

/// The incarnation whose trace has this name.
pub(crate) fn incarnation_of(name: &str) -> Option<u32> {
    let number = compressed::plain_name(name).strip_circumfix("trace.", ".jsonl")?;
    // `trace.01.jsonl` belongs to no incarnation.
    let is_plain = number == "0" || !number.starts_with(['0', '+']);
    number.parse().ok().filter(|_| is_plain)
}

/// The incarnations that have a trace file in a directory.
pub(crate) fn traced_incarnations(dir: &Path) -> Result<BTreeSet<u32>, Error> {
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(BTreeSet::new()),
        entries => entries.map_err(Error::io("read the directory", dir))?,
    };
    let mut numbers = BTreeSet::new();
    for entry in entries {
        let name = entry.map_err(Error::io("read the directory", dir))?.file_name();
        numbers.extend(name.to_str().and_then(incarnation_of));
    }
    Ok(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON_MS: u64 = 1_795_348_800_000;

    fn bits(values: &[u32]) -> impl FnMut() -> u32 {
        let mut values = values.iter();
        move || *values.next().unwrap()
    }

    #[test]
    fn an_id_collision_is_retried_and_latest_tracks_the_newest_run() {
        let temp = tempfile::tempdir().unwrap();
        let out = temp.path().join("deep/runs");
        let first = RunDir::create(&out, NOON_MS, bits(&[7])).unwrap();
        let second = RunDir::create(&out, NOON_MS, bits(&[7, 7, 8])).unwrap();
        assert_ne!(first.id(), second.id());
        write_atomically(&first.manifest(), b"{}").unwrap();
        write_atomically(&second.manifest(), b"{}").unwrap();
        assert_eq!(fs::read_link(out.join("latest")).unwrap(), Path::new(second.id()));
        assert_eq!(RunDir::open(&out.join("latest")).unwrap(), second);

        // `latest` stays on the run with the latest start time, even if an older run is created
        // later.
        RunDir::create(&out, NOON_MS - 1, bits(&[9])).unwrap();
        assert_eq!(RunDir::open(&out.join("latest")).unwrap(), second);
        assert_eq!(fs::read_dir(&out).unwrap().count(), 4, "no link is left behind");
        first.make_latest(&out).unwrap();
        assert_eq!(RunDir::open(&out.join("latest")).unwrap(), first);
    }

    #[test]
    fn a_directory_without_a_manifest_is_rejected_with_a_hint() {
        let temp = tempfile::tempdir().unwrap();
        RunDir::create(temp.path(), NOON_MS, bits(&[7])).unwrap();
        let error = RunDir::open(temp.path()).unwrap_err().to_string();
        assert!(error.contains("no `run.json`") && error.contains("latest?"), "{error}");
        let error = RunDir::open(&temp.path().join("nothing")).unwrap_err().to_string();
        assert!(error.contains("nothing: cannot open"), "{error}");
    }

    #[test]
    fn a_node_name_cannot_escape_the_run_directory() {
        for (name, expected) in
            [("n1", "n1"), ("..", "%2e."), ("a/b", "a%2fb"), ("", "%"), ("n.1", "n.1")]
        {
            assert_eq!(file_name(name), expected);
        }
    }

    #[test]
    fn an_atomic_write_leaves_no_temporary_file() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("verdict.json");
        write_atomically(&path, b"1").unwrap();
        write_atomically(&path, b"2").unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"2");
        assert_eq!(fs::read_dir(temp.path()).unwrap().count(), 1);
    }
}

//! What a run took from its host: the field `host` of `run.json`, and the listing of its files.
//!
//! Under ptrace, a run also depends on the environment variables and paths that its programs see,
//! so a replay restores them. The listing names the files that a run used. A *pack* holds the run
//! and copies of them, and replays on another machine.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use results::json_log::FormatOne;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use tracer::computer::Computer;

const LISTING_BYTES_MAX: u64 = 256 << 20;

/// The host of a traced run, as its programs saw it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Host {
    pub computer: Computer,
    /// The inherited variables.
    pub env: BTreeMap<String, String>,
    /// The fixed paths of a built-in system: a directory, and where programs saw it.
    pub mounts: Vec<(PathBuf, PathBuf)>,
    /// For another system: the paths in its commands, by placeholder, and its `checkout`.
    pub paths: BTreeMap<String, PathBuf>,
    /// The vendor and flags in `/proc/cpuinfo`. A replay cannot restore them.
    pub cpu: String,
}

/// The files of the host that a run used, and what is needed to start its system from copies of them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Listing {
    pub v: FormatOne,
    /// By path, without symbolic links.
    pub files: BTreeMap<PathBuf, Entry>,
    /// Directories in which an untraced run may have used any file, and which are not listed.
    pub trees: BTreeSet<PathBuf>,
    /// The working directory.
    pub directory: PathBuf,
    pub cache: PathBuf,
    /// The placeholders that are paths.
    pub places: BTreeMap<String, PathBuf>,
    /// The shared libraries of whitewater, which containers get.
    pub libraries: Vec<PathBuf>,
    /// The output of the system's `describe` command, and the account of its `user`.
    pub description: Json,
    pub account: Json,
    /// The command and environment of the decoder, if its files are listed.
    pub decoder: Option<(Vec<String>, BTreeMap<String, String>)>,
    /// The file of a built-in system, which must match its client and decoder.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system_file: Option<String>,
    /// A pack without one is only read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interface: Option<Interface>,
}

/// The version of the arguments, specs, requests and marker files of the hidden subcommands.
///
/// A pack has the whitewater that recorded it, as its supervisor and its client, and a later harness
/// drives that binary. Raise the version when the harness comes to expect more of them: only packs of
/// the current one are run. The specs themselves carry no version,
/// because traced programs read them, so a new field would move the schedule of stored runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interface(u32);

impl Interface {
    pub const CURRENT: Interface = Interface(2);
}

impl std::fmt::Display for Interface {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(out)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Entry {
    Directory,
    Link(PathBuf),
    /// A file that only appeared in the listing of a directory.
    Name,
    /// `digest` is absent unless the run opened the file.
    File {
        mode: u32,
        size: u64,
        mtime: (i64, i64),
        digest: Option<String>,
    },
    /// A file that the run opened, and why nothing else is known about it.
    Omitted(String),
}

impl Entry {
    pub fn digest(&self) -> Option<&str> {
        if let Entry::File { digest, .. } = self { digest.as_deref() } else { None }
    }
}

impl Listing {
    /// The listing that a run writes, and that of its pack.
    pub const RECORDED: &str = "files.json";
    pub const PACKED: &str = "pack.json";

    pub fn read(path: &Path) -> Result<Listing, String> {
        let read = || {
            let is_small =
                path.metadata().map(|it| it.is_file() && it.len() <= LISTING_BYTES_MAX)?;
            anyhow::ensure!(is_small, "it is no file of at most {} MiB", LISTING_BYTES_MAX >> 20);
            Ok(serde_json::from_slice(&std::fs::read(path)?)?)
        };
        read().map_err(|error| format!("cannot read {}: {error}", results::shown(path)))
    }

    /// Paths that are not UTF-8 are never listed.
    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    pub fn omitted(&self) -> impl Iterator<Item = (&PathBuf, &String)> {
        self.files.iter().filter_map(|(path, it)| {
            if let Entry::Omitted(why) = it { Some((path, why)) } else { None }
        })
    }
}

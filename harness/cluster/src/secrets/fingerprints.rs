//! The salted digests of the secrets that a run or a soak was given.
//!
//! A secret's source may hold another value by the time that its run is exported. The fingerprints
//! tell a later command whether it has found the run's own values. They also let anyone test a
//! guess, so only their owner can read them, and neither a masked copy nor a pack has them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{ErrorKind, Write as _};
use std::path::Path;
use std::sync::LazyLock;

use results::{Error, RunDir, Settings};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::rules::is_secret_name;
use super::{ENVIRONMENT, Secret, Secrets};
use crate::host::machine;
use crate::manifest::Inputs;

/// The runs of a process share it, so that a soak stores each of their fingerprints once.
static SALT: LazyLock<[u64; 2]> = LazyLock::new(|| [machine::entropy(), machine::entropy()]);

/// The base of the rolling hash: the 32-bit FNV prime.
const BASE: u32 = 0x0100_0193;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fingerprints {
    secrets: BTreeSet<Fingerprint>,
    /// Where they were found. A soak may keep no run that says so.
    sources: Vec<Source>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Fingerprint {
    name: String,
    needs_name: bool,
    length: usize,
    /// Part of a rolling hash, which saves a search from computing a digest at each offset.
    checksum: u16,
    salt: [u64; 2],
    digest: [u8; blake3::OUT_LEN],
}

/// The parts of a run's manifest that decide its secrets.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Source {
    system: String,
    env: BTreeMap<String, String>,
    args: Option<Vec<String>>,
    options: BTreeMap<String, Json>,
    inputs: Option<Inputs>,
}

impl Source {
    pub fn new(scenario: &Settings, inputs: Option<&Inputs>) -> Source {
        let Settings { system, env, args, mut options, .. } = scenario.clone();
        // Other options are drawn anew for each run of a search.
        options.retain(|name, value| value.is_string() || is_secret_name(name));
        Source { system, env, args, options, inputs: inputs.cloned() }
    }

    fn secrets(&self) -> Secrets {
        let Source { system, env, args, options, inputs } = self.clone();
        let scenario = Settings { system, env, args, options, ..Settings::default() };
        Secrets::of(&scenario, inputs.as_ref(), None)
    }
}

impl Fingerprints {
    /// The file in the directory of a run, a soak or a merge.
    pub const FILE: &str = ".whitewater-fingerprints.json";

    pub(super) fn new(secrets: &Secrets, source: Source) -> Fingerprints {
        let secrets = secrets.0.iter().map(Fingerprint::new).collect();
        Fingerprints { secrets, sources: vec![source] }
    }

    /// Stands for a file that is lost or damaged. No value matches it, so the export is refused.
    pub fn lost() -> Fingerprints {
        let (name, value) = (
            "a secret of a shard without its fingerprints".to_owned(),
            machine::entropy().to_string(),
        );
        let secrets = [Fingerprint::new(&Secret { name, value, needs_name: false })].into();
        Fingerprints { secrets, sources: Vec::new() }
    }

    /// `None` if the directory has none.
    ///
    /// # Errors
    /// The file is unreadable or damaged.
    pub fn read(directory: &Path) -> Result<Option<Fingerprints>, String> {
        let path = directory.join(Self::FILE);
        let read = || match path.metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            file => {
                anyhow::ensure!(file?.is_file(), "it is no regular file");
                Ok(Some(serde_json::from_slice(&std::fs::read(&path)?)?))
            }
        };
        read().map_err(|error| format!("cannot read {}: {error}", results::shown(&path)))
    }

    /// Replaces the file atomically.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn write(&self, directory: &Path) -> Result<(), Error> {
        let path = directory.join(Self::FILE);
        let write = || {
            // A temporary file has mode 0600.
            let mut file = tempfile::Builder::new().prefix(".tmp-").tempfile_in(directory)?;
            file.write_all(&self.to_json())?;
            file.persist(&path).map(drop).map_err(|it| it.error)
        };
        write().map_err(|source| Error::Io { doing: "write", path, source })
    }

    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("fingerprints have string keys")
    }

    pub fn is_empty(&self) -> bool {
        self.secrets.is_empty()
    }

    /// Returns whether `other` has a new one.
    pub fn extend(&mut self, other: &Fingerprints) -> bool {
        if other.secrets.is_subset(&self.secrets) {
            return false;
        }

        self.secrets.extend(other.secrets.iter().cloned());
        for source in &other.sources {
            if !self.sources.contains(source) {
                self.sources.push(source.clone());
            }
        }
        true
    }

    /// The names of the secrets, as a list for a sentence; `None` without any.
    pub fn names(&self) -> Option<String> {
        super::listed(self.secrets.iter().map(|it| it.name.as_str()))
    }

    /// Removes the fingerprints of the values that are known, in their sources or in this process's
    /// environment. Returns their secrets.
    pub fn identify(&mut self, known: &Secrets) -> Secrets {
        let mut found = self.take_values(known);
        found.extend(self.take_values(&ENVIRONMENT));
        for source in std::mem::take(&mut self.sources) {
            if !self.is_empty() {
                found.extend(self.take_values(&source.secrets()));
            }
        }
        found
    }

    /// Like [`Fingerprints::identify`], for the values that a run's own files show.
    pub(super) fn recover(&mut self, run: &RunDir) -> Secrets {
        /// That of a node's log. The node's data lies deeper.
        const DEPTH_MAX: usize = 3;
        const FILE_BYTES_MAX: u64 = 256 << 20;

        let entries = walkdir::WalkDir::new(run.path()).max_depth(DEPTH_MAX).into_iter().flatten();
        let files = entries
            .filter(|it| it.metadata().is_ok_and(|it| it.is_file() && it.len() <= FILE_BYTES_MAX));

        let mut found = Secrets::default();
        for file in files {
            if self.is_empty() {
                break;
            }
            let text = std::fs::read(file.path()).unwrap_or_default();
            found.extend(self.take_occurrences(&text));
            if memchr::memchr(b'\\', &text).is_some() {
                found.extend(self.take_occurrences(&unescaped(&text)));
            }
        }
        found
    }

    fn take_values(&mut self, candidates: &Secrets) -> Secrets {
        let mut found = Secrets::default();
        self.secrets.retain(|fingerprint| {
            let secret = candidates.0.iter().find_map(|it| fingerprint.secret(it.value.as_bytes()));
            found.0.extend(secret.clone());
            secret.is_none()
        });
        found
    }

    /// Searches as Rabin and Karp do, with one pass for each length.
    fn take_occurrences(&mut self, text: &[u8]) -> Secrets {
        let mut found = Secrets::default();
        for length in BTreeSet::from_iter(self.secrets.iter().map(|it| it.length)) {
            let wanted = self.secrets.iter().filter(|it| it.length == length);
            let checksums = Vec::from_iter(wanted.map(|it| it.checksum));

            for (checksum, window) in windows(text, length) {
                if checksums.contains(&checksum) {
                    self.secrets.retain(|fingerprint| {
                        let secret = fingerprint.secret(window);
                        found.0.extend(secret.clone());
                        secret.is_none()
                    });
                }
            }
        }
        found
    }
}

impl Fingerprint {
    fn new(Secret { name, value, needs_name }: &Secret) -> Fingerprint {
        let (value, salt) = (value.as_bytes(), *SALT);
        Fingerprint {
            name: name.clone(),
            needs_name: *needs_name,
            length: value.len(),
            checksum: windows(value, value.len()).next().map_or(0, |(checksum, _)| checksum),
            salt,
            digest: digest(salt, value),
        }
    }

    /// The secret, if this is its value.
    fn secret(&self, value: &[u8]) -> Option<Secret> {
        (value.len() == self.length && digest(self.salt, value) == self.digest).then(|| Secret {
            name: self.name.clone(),
            value: String::from_utf8_lossy(value).into_owned(),
            needs_name: self.needs_name,
        })
    }
}

fn digest(salt: [u64; 2], value: &[u8]) -> [u8; blake3::OUT_LEN] {
    let salt = salt.map(u64::to_le_bytes);
    blake3::Hasher::new().update(salt.as_flattened()).update(value).finalize().into()
}

/// Each window of a text, after its checksum.
fn windows(text: &[u8], length: usize) -> impl Iterator<Item = (u16, &[u8])> {
    let weight_of_leaving = BASE.wrapping_pow(length as u32);
    let mut hash = 0_u32;
    text.iter().enumerate().filter_map(move |(at, byte)| {
        let leaving = at.checked_sub(length).map_or(0, |it| u32::from(text[it]));
        hash = hash.wrapping_mul(BASE).wrapping_add(u32::from(*byte));
        hash = hash.wrapping_sub(leaving.wrapping_mul(weight_of_leaving));
        Some(((hash >> u16::BITS) as u16, &text[(at + 1).checked_sub(length)?..=at]))
    })
}

/// Removes the backslashes with which a log in JSON or a quoted string escapes punctuation.
fn unescaped(text: &[u8]) -> Vec<u8> {
    let (mut plain, mut bytes) = (Vec::with_capacity(text.len()), text.iter().peekable());
    while let Some(byte) = bytes.next() {
        plain
            .push(*bytes.next_if(|it| *byte == b'\\' && it.is_ascii_punctuation()).unwrap_or(byte));
    }
    plain
}

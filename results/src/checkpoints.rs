//! `checkpoints.jsonl`: periodic records of the lengths of a run's other files.
//!
//! The history, fault log and traces are flushed one after another, so a crash of the harness
//! leaves them ending at different times, and lost events look as if they never happened. A
//! checkpoint is written right after all files are flushed. In lockstep the harness writes every
//! file, so a checkpoint is a consistent cut, and an aborted run is judged up to the last one. In
//! every mode, a file that is shorter than its checkpoint has been truncated.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::json_log::read_json_log;
use crate::{Error, RunDir, compressed, write_atomically};

/// Version of the `checkpoints.jsonl` format; field `v` of every line.
pub const CHECKPOINTS_FORMAT: u32 = 1;

/// Beyond this size, the file is compacted to a single line.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// One line of `checkpoints.jsonl`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// [`CHECKPOINTS_FORMAT`].
    pub v: u32,
    /// Lengths in bytes, by path within the run directory. Unlisted files are unchanged.
    pub files: BTreeMap<String, u64>,
    /// The run has ended: no file will grow any more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub last: bool,
    /// The disk was nearly full at some time before this checkpoint.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub nearly_full: bool,
}

/// Writes `checkpoints.jsonl`.
#[derive(Debug)]
pub struct CheckpointWriter {
    file: File,
    path: PathBuf,
    bytes: u64,
    known: BTreeMap<String, u64>,
    nearly_full: bool,
    /// The value of `nearly_full` in the last line.
    recorded_nearly_full: bool,
}

impl CheckpointWriter {
    /// Creates the file, which must not exist.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn create(path: &Path) -> Result<Self, Error> {
        let file = File::create_new(path).map_err(Error::io("create", path))?;
        Ok(CheckpointWriter {
            file,
            path: path.to_path_buf(),
            bytes: 0,
            known: BTreeMap::new(),
            nearly_full: false,
            recorded_nearly_full: false,
        })
    }

    /// Records in the next checkpoint that the disk is nearly full.
    pub fn note_nearly_full(&mut self) {
        self.nearly_full = true;
    }

    /// Records file lengths, by path within the run directory. The files must have been flushed.
    ///
    /// # Errors
    /// [`Error::Io`]. Earlier checkpoints stay readable.
    pub fn write(
        &mut self,
        lengths: impl IntoIterator<Item = (String, u64)>,
        last: bool,
    ) -> Result<(), Error> {
        let files: BTreeMap<String, u64> = lengths
            .into_iter()
            .filter(|(name, bytes)| self.known.get(name) != Some(bytes))
            .collect();
        if files.is_empty() && !last && self.recorded_nearly_full == self.nearly_full {
            return Ok(());
        }
        self.recorded_nearly_full = self.nearly_full;
        self.known.extend(files.clone());
        let line = line(files, last, self.nearly_full);
        if self.bytes + line.len() as u64 > FILE_BYTES_MAX {
            return self.compact(last);
        }
        self.bytes += line.len() as u64;
        self.file.write_all(&line).map_err(Error::io("write", &self.path))
    }

    /// Replaces the file by one equivalent line.
    fn compact(&mut self, last: bool) -> Result<(), Error> {
        let line = line(self.known.clone(), last, self.nearly_full);
        write_atomically(&self.path, &line)?;
        let file = File::options().append(true).open(&self.path);
        self.file = file.map_err(Error::io("open", &self.path))?;
        // Cap the recorded size. Otherwise a very long line would trigger a compaction at every
        // write.
        self.bytes = (line.len() as u64).min(FILE_BYTES_MAX / 2);
        Ok(())
    }
}

fn line(files: BTreeMap<String, u64>, last: bool, nearly_full: bool) -> Vec<u8> {
    let checkpoint = Checkpoint { v: CHECKPOINTS_FORMAT, files, last, nearly_full };
    let mut line = serde_json::to_vec(&checkpoint).expect("a checkpoint has string keys");
    line.push(b'\n');
    line
}

/// The lengths of a run's files at its last checkpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lengths {
    files: BTreeMap<String, u64>,
    /// Whether the checkpoint was written at the end of the run.
    pub is_last: bool,
    /// Whether the disk ever had almost no space left.
    pub was_nearly_full: bool,
}

/// A file that is shorter than at the last checkpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shortened {
    /// Its path within the run directory.
    pub name: String,
    /// Its current length in bytes, or `None` if the file is missing.
    pub bytes: Option<u64>,
    /// Its length at the last checkpoint.
    pub expected: u64,
}

impl std::fmt::Display for Shortened {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Shortened { name, bytes, expected } = self;
        match bytes {
            Some(bytes) => write!(f, "{name} is truncated ({bytes} of {expected} bytes)"),
            None => write!(f, "{name} is missing ({expected} bytes)"),
        }
    }
}

impl Lengths {
    /// Reads the checkpoints of a run; `None` if it has none.
    ///
    /// # Errors
    /// [`Error::Io`]; [`Error::Line`] for a malformed line, except a torn last one;
    /// [`Error::Format`] for a newer format.
    pub fn read(run: &RunDir) -> Result<Option<Lengths>, Error> {
        let path = run.checkpoints();
        if !path.exists() {
            return Ok(None);
        }
        let mut lengths = Lengths::default();
        for checkpoint in read_json_log::<Checkpoint>(&path, "a checkpoint {v, files}")?.records {
            if checkpoint.v > CHECKPOINTS_FORMAT {
                let (what, found) = ("checkpoints", checkpoint.v);
                return Err(Error::Format { path, what, found, supported: CHECKPOINTS_FORMAT });
            }
            lengths.files.extend(checkpoint.files);
            lengths.is_last = checkpoint.last;
            lengths.was_nearly_full |= checkpoint.nearly_full;
        }
        Ok(Some(lengths))
    }

    /// The length of a file of the run; `None` if it did not exist at the checkpoint.
    pub fn of(&self, run: &RunDir, path: &Path) -> Option<u64> {
        self.files.get(&name_within(run, path)).copied()
    }

    /// The names and lengths of the files under a directory of the run.
    pub(crate) fn within(
        &self,
        run: &RunDir,
        dir: &Path,
    ) -> impl Iterator<Item = (&str, u64)> + use<'_> {
        let dir = name_within(run, dir) + "/";
        let files = self.files.range(dir.clone()..);
        files.map_while(move |(name, bytes)| Some((name.strip_prefix(&dir)?, *bytes)))
    }

    /// The files that have been truncated or removed since the checkpoint.
    pub fn shortened(&self, run: &RunDir) -> Vec<Shortened> {
        let now = |name: &str| compressed::length(&run.path().join(name)).ok();
        let files = self.files.iter().map(|(name, &expected)| (name, now(name), expected));
        files
            .filter(|(_, bytes, expected)| bytes.unwrap_or(0) < *expected)
            .map(|(name, bytes, expected)| Shortened { name: name.clone(), bytes, expected })
            .collect()
    }
}

/// The path relative to the run directory, as used in checkpoints.
pub fn name_within(run: &RunDir, path: &Path) -> String {
    path.strip_prefix(run.path()).unwrap_or(path).to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(temp: &tempfile::TempDir) -> RunDir {
        RunDir::create(temp.path(), 0, || 1).unwrap()
    }

    fn files(lengths: &[(&str, u64)]) -> Vec<(String, u64)> {
        lengths.iter().map(|(name, bytes)| ((*name).to_owned(), *bytes)).collect()
    }

    #[test]
    fn golden_lines_list_only_changed_files() {
        let temp = tempfile::tempdir().unwrap();
        let run = run(&temp);
        assert_eq!(Lengths::read(&run).unwrap(), None);
        let mut writer = CheckpointWriter::create(&run.checkpoints()).unwrap();
        writer.write(files(&[("a", 0), ("b", 7)]), false).unwrap();
        writer.write(files(&[("a", 0), ("b", 7)]), false).unwrap();
        writer.write(files(&[("a", 5), ("b", 7)]), false).unwrap();
        writer.note_nearly_full();
        writer.write(files(&[("a", 5)]), false).unwrap();
        writer.write(files(&[("a", 5)]), true).unwrap();
        let text = std::fs::read_to_string(run.checkpoints()).unwrap();
        let expected = "{\"v\":1,\"files\":{\"a\":0,\"b\":7}}\n{\"v\":1,\"files\":{\"a\":5}}\n\
                        {\"v\":1,\"files\":{},\"nearly_full\":true}\n\
                        {\"v\":1,\"files\":{},\"last\":true,\"nearly_full\":true}\n";
        assert_eq!(text, expected);
        // After truncation at any byte, the complete lines still apply.
        for cut in 0..text.len() {
            std::fs::write(run.checkpoints(), &text[..cut]).unwrap();
            let lengths = Lengths::read(&run).unwrap().unwrap();
            let complete_lines = text[..=cut].matches('\n').count();
            let a = lengths.of(&run, &run.path().join("a"));
            assert_eq!(
                a,
                [None, Some(0), Some(5), Some(5), Some(5)][complete_lines],
                "cut at {cut}"
            );
            assert_eq!(lengths.was_nearly_full, complete_lines >= 3, "cut at {cut}");
            assert_eq!(lengths.is_last, complete_lines == 4, "cut at {cut}");
        }
    }

    #[test]
    fn compaction_preserves_the_lengths() {
        let temp = tempfile::tempdir().unwrap();
        let run = run(&temp);
        let mut writer = CheckpointWriter::create(&run.checkpoints()).unwrap();
        writer.write(files(&[("old", 3)]), false).unwrap();
        for length in 0..60_000 {
            writer.write(files(&[("a", length)]), false).unwrap();
            if length % 10_000 == 0 {
                let lengths = Lengths::read(&run).unwrap().unwrap();
                assert_eq!(lengths.of(&run, &run.path().join("a")), Some(length));
                assert_eq!(lengths.of(&run, &run.path().join("old")), Some(3));
            }
        }
        let bytes = std::fs::metadata(run.checkpoints()).unwrap().len();
        assert!(bytes < FILE_BYTES_MAX, "{bytes}");
    }

    #[test]
    fn truncated_files_are_reported_and_grown_ones_are_not() {
        let temp = tempfile::tempdir().unwrap();
        let run = run(&temp);
        for (name, text) in [("same", "12345"), ("longer", "123456"), ("shorter", "1234")] {
            std::fs::write(run.path().join(name), text).unwrap();
        }
        let mut writer = CheckpointWriter::create(&run.checkpoints()).unwrap();
        let all = ["same", "longer", "shorter", "gone"].map(|name| (name, 5));
        writer.write(files(&all), true).unwrap();
        let lengths = Lengths::read(&run).unwrap().unwrap();
        let words: Vec<String> = lengths.shortened(&run).iter().map(ToString::to_string).collect();
        let expected = ["gone is missing (5 bytes)", "shorter is truncated (4 of 5 bytes)"];
        assert_eq!(words, expected);
    }
}

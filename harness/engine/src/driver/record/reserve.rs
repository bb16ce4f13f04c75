//! Disk space reserved for the outcome of a run.
//!
//! The process that filled the disk may claim the space as soon as it is released, so writing the
//! outcome can still fail. The run would then look as if the harness had been killed, and a
//! truncated trace would look complete. Therefore the first failure is written into the reserved
//! file, which needs no new blocks, and the file is renamed to [`RunDir::record_failure`]. It is
//! removed once the outcome is written.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use results::{Error, RunDir};

use crate::driver::limits;

/// The reserved space of one run, released on drop.
#[derive(Debug)]
pub(super) struct Reserve {
    reserved: PathBuf,
    failure: PathBuf,
    /// Length of the note about a failure, if there was one.
    noted: Option<u64>,
}

impl Reserve {
    /// Reserves the space.
    ///
    /// # Errors
    /// The disk has too little free space.
    pub fn create(run_dir: &RunDir) -> Result<Reserve, Error> {
        let reserved = run_dir.path().join(".reserved");
        let reserve = Reserve { reserved, failure: run_dir.record_failure(), noted: None };
        match fs::write(&reserve.reserved, [0; limits::RESERVED_BYTES]) {
            Ok(()) => Ok(reserve),
            Err(source) => {
                Err(Error::Io { doing: "write", path: reserve.reserved.clone(), source })
            }
        }
    }

    /// Stores the reason why recording failed.
    pub fn note_failure(&mut self, why: &str) {
        if self.noted.is_some() {
            return;
        }
        let note = &why.as_bytes()[..why.len().min(limits::RESERVED_BYTES)];
        self.noted = Some(note.len() as u64);
        // There is nowhere left to report an error.
        let _ = write_at_start(&self.reserved, note);
        let _ = fs::rename(&self.reserved, &self.failure);
    }

    /// Frees the space, except for a failure note.
    pub fn release(&self) {
        let _ = match self.noted {
            Some(length) => {
                File::options().write(true).open(&self.failure).and_then(|it| it.set_len(length))
            }
            None => fs::remove_file(&self.reserved),
        };
    }

    /// Removes the note once the manifest records the failure.
    pub fn forget_failure(&mut self) {
        if self.noted.is_some() {
            let _ = fs::remove_file(&self.failure);
        }
    }
}

fn write_at_start(path: &Path, note: &[u8]) -> std::io::Result<()> {
    // The file no longer exists if the space was released.
    let file = File::options().write(true).create(true).truncate(false).open(path)?;
    file.write_all_at(note, 0)
}

impl Drop for Reserve {
    fn drop(&mut self) {
        self.release();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_noted_without_further_space_until_the_outcome_is_written() {
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create(out.path(), 0, || 7).unwrap();
        let reserved = run.path().join(".reserved");
        let bytes = |path: &Path| fs::metadata(path).map(|file| file.len()).ok();
        drop(Reserve::create(&run).unwrap());
        assert_eq!((bytes(&reserved), bytes(&run.record_failure())), (None, None));

        let mut reserve = Reserve::create(&run).unwrap();
        reserve.note_failure("the disk is full");
        reserve.note_failure("something that followed from it");
        assert_eq!(bytes(&run.record_failure()), Some(limits::RESERVED_BYTES as u64));
        drop(reserve);
        assert_eq!(fs::read_to_string(run.record_failure()).unwrap(), "the disk is full");

        // The outcome itself cannot be written.
        let mut reserve = Reserve::create(&run).unwrap();
        reserve.release();
        reserve.note_failure("run.json: cannot write");
        assert_eq!(fs::read_to_string(run.record_failure()).unwrap(), "run.json: cannot write");
        reserve.forget_failure();
        drop(reserve);
        assert_eq!((bytes(&reserved), bytes(&run.record_failure())), (None, None));
    }
}

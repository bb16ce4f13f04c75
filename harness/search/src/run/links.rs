//! Creates run directories, and decides which of them the `latest` symlink points to.
//!
//! Users name a run as `latest`, so the many trial runs of a search must not move the link.

use std::path::Path;
use std::sync::{Mutex, PoisonError};

use cluster::host::machine;
use results::RunDir;

use super::UsageError;

#[derive(Default)]
pub struct Links {
    pub is_first_only: bool,
    /// The id of the newest run that `latest` was pointed at.
    linked: Mutex<Option<String>>,
}

impl Links {
    /// Never points `latest` at a run.
    pub fn none() -> Links {
        Links { is_first_only: true, linked: Mutex::new(Some(String::new())) }
    }

    pub fn linked(&self) -> Option<String> {
        self.linked.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn create_run_dir(&self, out: &Path, unix_ms: u64) -> Result<RunDir, UsageError> {
        let failed = |error| UsageError(format!("cannot create a run directory: {error}"));
        let random = || machine::entropy() as u32;
        let mut linked = self.linked.lock().unwrap_or_else(PoisonError::into_inner);
        if self.is_first_only && linked.is_some() {
            drop(linked);
            return RunDir::create_unlinked(out, unix_ms, random).map_err(failed);
        }
        let run = RunDir::create(out, unix_ms, random).map_err(failed)?;
        *linked = Some(run.id().to_owned());
        Ok(run)
    }
}

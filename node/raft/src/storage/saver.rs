//! The background thread that saves snapshots.
//!
//! The core requests one snapshot at a time, which bounds the queue. The thread is not joined at
//! exit, because recovery ignores a partly written snapshot.

use std::path::PathBuf;
use std::sync::mpsc;
use std::thread;

use protocol::NodeId;

use crate::core::{Draft, Finished};

use super::error::WalError;
use super::snapshot_file;

/// A handle to the thread, which exits once the handle is dropped.
#[derive(Debug)]
pub struct Saver {
    drafts: mpsc::Sender<Draft>,
}

impl Saver {
    /// Starts the thread, which saves snapshots in `dir`. It calls `report` with each durable
    /// snapshot, or with the error on which it exits.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub fn start(
        dir: PathBuf,
        owner: NodeId,
        mut report: impl FnMut(Result<Finished, WalError>) + Send + 'static,
    ) -> std::io::Result<Saver> {
        let (drafts, queue) = mpsc::channel::<Draft>();
        thread::Builder::new().name("snapshot-saver".to_owned()).spawn(move || {
            for draft in queue {
                let saved = snapshot_file::save(&dir, &owner, draft);
                let has_failed = saved.is_err();
                report(saved.map(|(finished, _)| finished));
                if has_failed {
                    return;
                }
            }
        })?;
        Ok(Saver { drafts })
    }

    /// Queues a draft. If the thread has failed, the draft is dropped.
    pub fn save(&self, draft: Draft) {
        let _ = self.drafts.send(draft);
    }
}

//! The background thread that writes and syncs the log.
//!
//! All queued batches share one frame and one fsync (group commit). The queue is unbounded, because
//! the core already limits how much it accepts from clients and from a leader between two syncs.

use std::sync::mpsc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::core::{Record, Ticket};

use super::error::WalError;
use super::wal::Wal;

/// Records to write, and the ticket to report once they are durable.
#[derive(Debug)]
pub struct Batch {
    pub records: Vec<Record>,
    pub ticket: Ticket,
}

/// The writer thread's statistics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Written {
    pub syncs: u64,
    /// The total time spent writing and syncing.
    pub took: Duration,
}

/// A handle to the writer thread.
#[derive(Debug)]
pub struct Writer {
    queue: Option<mpsc::Sender<Batch>>,
    thread: Option<JoinHandle<Written>>,
}

impl Writer {
    /// Starts the thread. It calls `report` with the highest durable ticket after each sync, or
    /// with the error on which it exits.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub fn start(
        wal: Wal,
        report: impl FnMut(Result<Ticket, WalError>) + Send + 'static,
    ) -> std::io::Result<Writer> {
        let (queue, batches) = mpsc::channel();
        let thread = thread::Builder::new()
            .name("wal-writer".to_owned())
            .spawn(move || write_batches(wal, &batches, report))?;
        Ok(Writer { queue: Some(queue), thread: Some(thread) })
    }

    /// Queues a batch. If the thread has failed, the batch is dropped.
    pub fn write(&self, batch: Batch) {
        if let Some(queue) = &self.queue {
            let _ = queue.send(batch);
        }
    }

    /// Writes the queued batches and joins the thread.
    pub fn finish(&mut self) -> Written {
        drop(self.queue.take());
        self.thread.take().and_then(|thread| thread.join().ok()).unwrap_or_default()
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.finish();
    }
}

fn write_batches(
    mut wal: Wal,
    batches: &mpsc::Receiver<Batch>,
    mut report: impl FnMut(Result<Ticket, WalError>),
) -> Written {
    let mut written = Written::default();
    while let Ok(Batch { mut records, mut ticket }) = batches.recv() {
        for more in batches.try_iter() {
            records.extend(more.records);
            ticket = more.ticket;
        }
        let began = Instant::now();
        let result = wal.write(&records);
        written.syncs += 1;
        written.took += began.elapsed();
        match result {
            Ok(()) => report(Ok(ticket)),
            Err(error) => {
                report(Err(error));
                break;
            }
        }
    }
    written
}

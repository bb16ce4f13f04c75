//! The I/O threads of the peer proxies.
//!
//! Each thread has its own event loop, and a connection stays on one thread: a hand-off between
//! threads would take longer than forwarding the message.
//!
//! Waking a sleeping thread takes tens of microseconds. So a thread busy-polls while messages
//! arrive faster than that, as requests and replies on one connection do.

use std::cell::Cell;
use std::future::Future;
use std::io;
use std::num::NonZeroUsize;
use std::rc::Rc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread::available_parallelism;
use std::time::Instant;

use tokio::runtime::{Builder, Handle};
use tokio::sync::{Notify, watch};

use super::limits;

/// A pool of I/O threads. Dropping it ends the threads and their connections.
#[derive(Debug)]
pub(super) struct IoThreads {
    handles: Vec<Handle>,
    next: AtomicUsize,
    _alive: watch::Sender<()>,
}

impl IoThreads {
    /// Starts one thread per CPU, up to [`limits::IO_THREADS_MAX`].
    ///
    /// # Errors
    /// A thread or its runtime cannot be created.
    pub(super) fn start() -> io::Result<IoThreads> {
        let count =
            available_parallelism().map_or(1, NonZeroUsize::get).min(limits::IO_THREADS_MAX);
        let (alive, ended) = watch::channel(());
        let start = |number| {
            let runtime = Builder::new_current_thread().enable_all().build()?;
            let handle = runtime.handle().clone();
            let mut ended = ended.clone();
            std::thread::Builder::new().name(format!("net-io-{number}")).spawn(move || {
                runtime.block_on(async {
                    tokio::select! {
                        // Resolves when the pool drops the sender.
                        _ = ended.changed() => {}
                        () = busy_poll() => {}
                    }
                });
            })?;
            Ok(handle)
        };
        let handles = (0..count).map(start).collect::<io::Result<_>>()?;
        Ok(IoThreads { handles, next: AtomicUsize::new(0), _alive: alive })
    }

    /// Spawns a task on the next thread, in round-robin order.
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        let turn = self.next.fetch_add(1, Relaxed);
        self.handles[turn % self.handles.len()].spawn(work);
    }
}

thread_local! {
    static BURSTS: Rc<BurstDetector> = Rc::default();
}

/// Detects bursts of messages on a thread.
#[derive(Default)]
struct BurstDetector {
    last: Cell<Option<Instant>>,
    began: Notify,
}

impl BurstDetector {
    /// Records a message. Returns whether it follows the previous one within the busy-poll window.
    fn pass(&self, now: Instant) -> bool {
        let before = self.last.replace(Some(now));
        before.is_some_and(|before| now - before < limits::BUSY_POLL)
    }

    fn is_over(&self, now: Instant) -> bool {
        self.last.get().is_none_or(|last| now - last >= limits::BUSY_POLL)
    }
}

/// Records that this thread has forwarded data.
pub(super) fn note_forwarded() {
    BURSTS.with(|bursts| {
        if bursts.pass(Instant::now()) {
            bursts.began.notify_one();
        }
    });
}

/// Busy-polls during bursts of messages. Never returns.
async fn busy_poll() {
    let bursts = BURSTS.with(Rc::clone);
    loop {
        bursts.began.notified().await;
        while !bursts.is_over(Instant::now()) {
            // After a yield, the event loop polls without blocking.
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_a_burst_of_messages_causes_busy_polling() {
        let (bursts, start) = (BurstDetector::default(), Instant::now());
        let soon = limits::BUSY_POLL / 2;
        assert!(bursts.is_over(start));
        assert!(!bursts.pass(start));
        assert!(bursts.pass(start + soon));
        assert!(!bursts.is_over(start + soon));
        assert!(bursts.is_over(start + soon + limits::BUSY_POLL));
        assert!(!bursts.pass(start + Duration::from_secs(1)));
    }
}

//! The wall-clock limit of a run.
//!
//! Each phase has a timeout, but in lockstep it is in virtual time, which does not advance during a
//! long computation. This limit always expires. The run is then interrupted as by SIGINT, and judged.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// The interrupts of a run, which also end its repetitions. Dropping the last copy closes the channel.
pub(super) type Interrupts = Arc<Mutex<mpsc::Receiver<()>>>;

/// The timer of one run.
pub(super) struct WallLimit {
    is_reached: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl WallLimit {
    /// Starts the timer, which requires a Tokio runtime. The returned channel receives a message
    /// when the timer expires, and forwards the messages of `interrupts`.
    pub fn start(limit: Duration, interrupts: Interrupts) -> (WallLimit, mpsc::Receiver<()>) {
        let (sender, receiver) = mpsc::channel(1);
        let is_reached = Arc::<AtomicBool>::default();
        let reached = Arc::clone(&is_reached);
        let task = tokio::spawn(async move {
            let mut interrupts = interrupts.lock().await;
            tokio::select! {
                biased;
                Some(()) = interrupts.recv() => {}
                () = sleep(limit) => reached.store(true, Ordering::Relaxed),
            }
            // Sending fails only if the run has ended.
            let _ = sender.send(()).await;
            // Discard further interrupts while the run stops. If the channel were closed, they
            // would cancel the judging of the run instead.
            while interrupts.recv().await.is_some() {}
        });
        (WallLimit { is_reached, task }, receiver)
    }

    /// Stops the timer. Returns whether the limit had expired.
    pub async fn end(mut self) -> bool {
        self.task.abort();
        let _ = (&mut self.task).await;
        self.is_reached.load(Ordering::Relaxed)
    }
}

impl Drop for WallLimit {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEVER: Duration = Duration::from_secs(86_400);

    #[tokio::test]
    async fn a_run_hears_of_the_limit_and_of_the_user() {
        let (_user, interrupts) = mpsc::channel(1);
        let (limit, mut heard) = WallLimit::start(Duration::ZERO, Arc::new(interrupts.into()));
        assert_eq!(heard.recv().await, Some(()));
        assert!(limit.end().await);

        let (user, interrupts) = mpsc::channel(1);
        let (limit, mut heard) = WallLimit::start(NEVER, Arc::new(interrupts.into()));
        user.send(()).await.unwrap();
        assert_eq!(heard.recv().await, Some(()));
        assert!(!limit.end().await);
    }

    #[tokio::test]
    async fn an_interrupt_after_the_limit_is_still_one_of_the_run() {
        let (user, interrupts) = mpsc::channel(1);
        let (limit, mut heard) = WallLimit::start(Duration::ZERO, Arc::new(interrupts.into()));
        assert_eq!(heard.recv().await, Some(()));
        for _ in 0..3 {
            user.send(()).await.unwrap();
        }
        assert!(limit.end().await);
        assert!(user.is_closed());
    }

    #[tokio::test]
    async fn nobody_listens_once_the_run_is_over() {
        let (user, interrupts) = mpsc::channel(1);
        let (limit, _heard) = WallLimit::start(NEVER, Arc::new(interrupts.into()));
        assert!(!limit.end().await);
        assert!(user.is_closed());
    }
}

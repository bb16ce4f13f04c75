//! Termination signals, and the cancellation of runs.
//!
//! The first signal stops the runs gracefully, so that they are still judged. A second one exits at
//! once, and leaves the nodes to be killed by the *guardian*, the process that supervises them.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use results::exit_code;
use tokio::runtime::Handle;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use crate::executor::frontend::Frontend;

/// Signals within this interval count as one request, because timeout(1) signals a process and then
/// its process group.
const DEBOUNCE: Duration = Duration::from_millis(500);

/// Receives SIGINT, SIGTERM and SIGHUP.
pub struct Signals {
    signals: [Signal; 3],
    last: Option<Instant>,
}

impl Signals {
    /// Installs the handlers, which requires a tokio runtime. Returns `None` if that fails.
    pub fn listen() -> Option<Signals> {
        let kinds = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()];
        match kinds.map(signal) {
            [Ok(interrupt), Ok(terminate), Ok(hangup)] => {
                Some(Signals { signals: [interrupt, terminate, hangup], last: None })
            }
            _ => None,
        }
    }

    /// Waits for the next request.
    pub async fn next(&mut self) {
        loop {
            let [interrupt, terminate, hangup] = &mut self.signals;
            tokio::select! {
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
                _ = hangup.recv() => {}
            }
            if is_new_request(&mut self.last, Instant::now()) {
                return;
            }
        }
    }
}

/// Handles termination signals. The first stops the runs gracefully. The second exits immediately,
/// and the guardian then kills the nodes.
#[derive(Clone, Default)]
pub struct Interrupts {
    state: Arc<Mutex<State>>,
}

struct Listener {
    seed: u64,
    sender: mpsc::Sender<()>,
}

#[derive(Default)]
struct State {
    was_signalled: bool,
    /// The seed and the interrupt channel of each run in progress.
    listeners: Vec<Listener>,
    /// Runs with this seed or a later one are cancelled.
    unwanted_from: Option<u64>,
    /// The exit code of the runs so far.
    code: u8,
    /// Called before an immediate exit.
    before_exit: Option<Box<dyn Fn() + Send>>,
}

impl Interrupts {
    /// Installs the signal handlers.
    pub fn listen(runtime: &Handle, frontend: &'static dyn Frontend) -> Interrupts {
        let _inside = runtime.enter();
        let state: Arc<Mutex<State>> = Arc::default();
        if let Some(mut signals) = Signals::listen() {
            let state = Arc::clone(&state);
            tokio::spawn(async move {
                loop {
                    signals.next().await;
                    Interrupts::on_signal(&state, |text| frontend.error(text));
                }
            });
        }
        Interrupts { state }
    }

    fn on_signal(state: &Mutex<State>, error: impl Fn(&str)) {
        let mut state = state.lock().unwrap_or_else(PoisonError::into_inner);
        if state.was_signalled {
            if let Some(callback) = &state.before_exit {
                callback();
            }
            error("interrupted twice: the run was not checked");
            std::process::exit(exit_code::worst(exit_code::HARNESS_FAILURE, state.code).into());
        }
        state.was_signalled = true;
        // A run in progress is stopped and then judged in full. Judging is interrupted only if the
        // signal arrives during it.
        let notified = state.listeners.iter().filter(|run| run.sender.try_send(()).is_ok()).count();
        if notified == 0 {
            judge::interrupt();
        }
    }

    /// Registers a new run, and returns the channel on which it is interrupted.
    pub fn receiver(&self, seed: u64) -> mpsc::Receiver<()> {
        let (sender, receiver) = mpsc::channel(1);
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        // A signal that arrived before this run began applies to it too.
        if state.was_signalled || state.unwanted_from.is_some_and(|from| seed >= from) {
            let _ = sender.try_send(());
        }
        state.listeners.retain(|run| !run.sender.is_closed());
        state.listeners.push(Listener { seed, sender });
        receiver
    }

    /// Cancels current and future runs with this seed or a later one.
    pub fn end_runs_from(&self, seed: u64) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.unwanted_from = Some(state.unwanted_from.map_or(seed, |from| from.min(seed)));
        for run in state.listeners.iter().filter(|run| run.seed >= seed) {
            let _ = run.sender.try_send(());
        }
    }

    /// Sets a callback to run before a second signal exits the harness.
    pub fn before_exit(&self, callback: impl Fn() + Send + 'static) {
        let mut state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.before_exit = Some(Box::new(callback));
    }

    /// Records the exit code of the runs so far, so that an immediate exit still reports it.
    pub fn remember(&self, code: u8) {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).code = code;
    }

    /// Whether the run with this seed has not been cancelled.
    pub fn is_wanted(&self, seed: u64) -> bool {
        let state = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        state.unwanted_from.is_none_or(|from| seed < from)
    }

    /// Whether a termination signal has arrived.
    pub fn was_signalled(&self) -> bool {
        self.state.lock().unwrap_or_else(PoisonError::into_inner).was_signalled
    }
}

/// Whether a signal at `now` is a new request. `last` is the time of the previous request.
fn is_new_request(last: &mut Option<Instant>, now: Instant) -> bool {
    let is_new_request = last.is_none_or(|last| now.duration_since(last) >= DEBOUNCE);
    if is_new_request {
        *last = Some(now);
    }
    is_new_request
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_begins_after_a_request_ends_at_once() {
        let interrupts = Interrupts::default();
        let under_way = interrupts.receiver(1);
        assert!(under_way.is_empty());
        Interrupts::on_signal(&interrupts.state, |_| ());
        assert!(!under_way.is_empty());
        assert!(!interrupts.receiver(1).is_empty(), "the same seed once more");
    }

    #[test]
    fn a_signal_to_the_process_and_its_group_is_one_request() {
        let (mut last, began) = (None, Instant::now());
        let mut at = |after: Duration| is_new_request(&mut last, began + after);
        assert!(at(Duration::ZERO));
        assert!(!at(Duration::from_micros(90)));
        assert!(!at(DEBOUNCE / 2));
        assert!(at(DEBOUNCE), "whoever asks again means it");
        assert!(!at(DEBOUNCE + DEBOUNCE / 2));
    }
}

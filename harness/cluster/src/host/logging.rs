//! The harness's own log. It goes to the run directory during a run, and to stderr otherwise.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, Write};
use std::marker::PhantomData;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// The log files of active runs, newest last. A line cannot be attributed to one of several
/// concurrent runs, so the newest file gets all lines.
static RUN_LOGS: Mutex<Vec<Arc<File>>> = Mutex::new(Vec::new());

thread_local! {
    /// The log file of the run that owns this thread. It overrides [`RUN_LOGS`].
    static THREAD_LOG: RefCell<Option<Arc<File>>> = const { RefCell::new(None) };
}

/// The environment variable with the log filter: a comma-separated list of `LEVEL` or
/// `TARGET=LEVEL`. The default is `info`.
pub(crate) const FILTER_VARIABLE: &str = "WHITEWATER_LOG";

/// Installs the global subscriber.
pub fn start() {
    let filter = std::env::var(FILTER_VARIABLE).ok().and_then(|filter| filter.parse().ok());
    let filter: Targets = filter.unwrap_or_else(|| Targets::new().with_default(Level::INFO));
    let lines = tracing_subscriber::fmt::layer().with_ansi(false).with_writer(LogRouter);
    tracing_subscriber::registry().with(lines).with(filter).init();
}

/// Redirects the log to this file until the guard is dropped.
///
/// # Errors
/// The file cannot be created.
pub fn into_file(path: &Path) -> io::Result<RunLog> {
    let file = Arc::new(File::create(path)?);
    run_logs().push(Arc::clone(&file));
    Ok(RunLog(file))
}

/// Redirects this thread's log to a file until the guard is dropped, so that parallel runs have
/// separate logs.
///
/// # Errors
/// The file cannot be created.
pub fn redirect_thread_to_file(path: &Path) -> io::Result<ThreadLog> {
    let file = Arc::new(File::create(path)?);
    THREAD_LOG.with(|log| *log.borrow_mut() = Some(file));
    Ok(ThreadLog(PhantomData))
}

/// The guard of [`redirect_thread_to_file`]. It is not `Send`, because it must be dropped on the
/// same thread.
pub struct ThreadLog(PhantomData<*const ()>);

impl Drop for ThreadLog {
    fn drop(&mut self) {
        THREAD_LOG.with(|log| *log.borrow_mut() = None);
    }
}

/// The guard of [`into_file`].
pub struct RunLog(Arc<File>);

impl Drop for RunLog {
    fn drop(&mut self) {
        run_logs().retain(|log| !Arc::ptr_eq(log, &self.0));
    }
}

fn run_logs() -> MutexGuard<'static, Vec<Arc<File>>> {
    RUN_LOGS.lock().unwrap_or_else(PoisonError::into_inner)
}

struct LogRouter;

enum Sink {
    Run(Arc<File>),
    Stderr(io::Stderr),
}

impl MakeWriter<'_> for LogRouter {
    type Writer = Sink;

    fn make_writer(&self) -> Sink {
        let of_thread = THREAD_LOG.with(|log| log.borrow().clone());
        if let Some(file) = of_thread {
            return Sink::Run(file);
        }
        match run_logs().last() {
            Some(file) => Sink::Run(Arc::clone(file)),
            None => Sink::Stderr(io::stderr()),
        }
    }
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Sink::Run(file) => file.as_ref().write(bytes),
            Sink::Stderr(stderr) => stderr.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_one_run_leaves_the_log_of_another_open() {
        let dir = tempfile::tempdir().unwrap();
        let first = into_file(&dir.path().join("first")).unwrap();
        let second = into_file(&dir.path().join("second")).unwrap();
        let write = |text: &str| LogRouter.make_writer().write_all(text.as_bytes()).unwrap();
        write("both");
        drop(second);
        write("one");
        drop(first);
        let read = |name: &str| std::fs::read_to_string(dir.path().join(name)).unwrap();
        assert_eq!((read("first"), read("second")), ("one".into(), "both".into()));
        assert!(matches!(LogRouter.make_writer(), Sink::Stderr(_)));
    }
}

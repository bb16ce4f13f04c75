//! Diagnoses storage failures, such as a full disk, so that nodes are not blamed for them.

use std::io::{self, Write as _};
use std::path::Path;

use cluster::host::crash_log;
use cluster::host::guardian::ExitStatus;
use nix::errno::Errno;
use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit};
use nix::sys::signal::{SigHandler, Signal, signal};

use crate::driver::limits;

/// The explanation of EFBIG.
pub const FILE_SIZE_LIMIT: &str = "a file has reached the size limit (ulimit -f)";

/// A node may fill this much free space, and free it again before it exits.
const FILLABLE_BYTES: u64 = 1 << 30;

/// Storage errnos and their explanations.
const STORAGE_ERRORS: [(Errno, &str); 6] = [
    (Errno::ENOSPC, "the disk is full"),
    (Errno::EDQUOT, "the disk quota is exceeded"),
    (Errno::EFBIG, FILE_SIZE_LIMIT),
    (Errno::EROFS, "the file system is read-only"),
    (Errno::EIO, "the disk fails"),
    (Errno::ENOENT, "the run directory has been removed"),
];

/// Makes a write beyond `ulimit -f` fail with EFBIG instead of killing the process with SIGXFSZ. A
/// handler is used rather than `SIG_IGN`, because exec resets it, so children keep the default.
pub fn fail_writes_beyond_size_limit() {
    extern "C" fn do_nothing(_: i32) {}
    // SAFETY: the handler is empty, and therefore async-signal-safe.
    let installed = unsafe { signal(Signal::SIGXFSZ, SigHandler::Handler(do_nothing)) };
    if let Err(error) = installed {
        tracing::warn!(%error, "exceeding `ulimit -f` will terminate this process");
    }
}

/// Whether a file of this length has reached `ulimit -f`. The length can be the only evidence,
/// because the writer may have ignored EFBIG.
pub(crate) fn is_at_size_limit(bytes: u64) -> bool {
    getrlimit(Resource::RLIMIT_FSIZE).is_ok_and(|(limit, _)| bytes >= limit)
}

/// Whether the host has a `ulimit -f`. Without one, only a node itself can have set a limit.
fn has_size_limit() -> bool {
    is_at_size_limit(RLIM_INFINITY - 1)
}

/// Whether the file system of this directory is almost full; `false` if unknown.
pub fn is_nearly_full(path: &Path) -> bool {
    free_bytes(path).is_some_and(|free| free < limits::DISK_FREE_BYTES_MIN)
}

/// The free space on the file system of this directory, if known.
pub fn free_bytes(path: &Path) -> Option<u64> {
    let stat = nix::sys::statvfs::statvfs(path).ok()?;
    // Some file systems keep blocks that only root may use.
    let is_root = nix::unistd::geteuid().is_root();
    let blocks = if is_root { stat.blocks_free() } else { stat.blocks_available() };
    Some(blocks.saturating_mul(stat.fragment_size()))
}

/// Explains an I/O error, if storage caused it.
fn trouble(error: &io::Error) -> Option<&'static str> {
    let errno = Errno::from_raw(error.raw_os_error()?);
    STORAGE_ERRORS.iter().find(|(known, _)| *known == errno).map(|(_, words)| *words)
}

/// Describes a recording error in one sentence, with the cause first.
pub fn explain(error: &results::Error) -> String {
    let cause = match error {
        results::Error::Io { source, .. } => trouble(source),
        _ => None,
    };
    cause.map_or_else(|| error.to_string(), |cause| format!("{cause}: {error}"))
}

/// The errno of a full disk, a quota or `RLIMIT_FSIZE`, if an error quotes its strerror(3) text.
/// The error may come from another process, such as a compiler or a node.
pub fn lack_of_space(error: &str) -> Option<Errno> {
    // glibc and musl word EDQUOT differently.
    let error = error.replace("Disk quota", "Quota");
    let too_large = has_size_limit().then_some(Errno::EFBIG);
    too_large.into_iter().chain([Errno::ENOSPC, Errno::EDQUOT]).find(|it| error.contains(it.desc()))
}

/// Why this directory is unwritable, ignoring permissions.
pub fn problem(path: &Path) -> Option<String> {
    if let Some(free) = free_bytes(path).filter(|free| *free < limits::DISK_FREE_BYTES_MIN) {
        let (path, errno) = (path.display(), Errno::ENOSPC.desc());
        return Some(format!("the disk under {path} is full ({free} bytes are free): {errno}"));
    }
    // Only a write reveals a quota or a read-only remount.
    let written = tempfile::tempfile_in(path).and_then(|mut file| file.write_all(&[0; 4096]));
    let error = written.err()?;
    Some(format!("{}: {}: {error}", trouble(&error)?, path.display()))
}

/// Like [`problem`], for a directory that may not exist yet.
pub fn problem_above(path: &Path) -> Option<String> {
    let path = std::path::absolute(path).ok()?;
    path.ancestors().find(|path| path.is_dir()).and_then(problem)
}

/// A storage problem in `places`, or a file of whitewater's that is missing, which may explain a
/// node's unexpected exit.
pub fn excuse(places: &[&Path], status: ExitStatus, log_tail: &[String]) -> Option<String> {
    let is_too_large = crash_log::signal_of(status) == Signal::SIGXFSZ as i32;
    if is_too_large && has_size_limit() {
        return Some(format!("{FILE_SIZE_LIMIT}: {}", Errno::EFBIG.desc()));
    }

    // A node's words are evidence only if it chose to exit.
    if crash_log::is_memory_fault(status, log_tail, false) {
        return places.iter().find_map(|place| problem(place));
    }
    if log_tail.iter().any(|it| tracer::jvm::misses_helper(it)) {
        return Some(
            "its class loader cannot load the rewritten classes; set `jvm_sites = false`".into(),
        );
    }
    let has_exited =
        matches!(status, ExitStatus::Code { .. }) && !crash_log::has_crashed(status, log_tail);
    let reason = crash_log::identify(log_tail)
        .or_else(|| crash_log::identify_plain(log_tail, true).filter(|_| has_exited));

    // A node that exited on ENOSPC may have freed space during its shutdown.
    let in_reason = || explain_line(&reason?);
    let free = places.iter().filter_map(|it| free_bytes(it)).min();
    places
        .iter()
        .find_map(|place| problem(place))
        .or_else(in_reason)
        .or_else(|| explain_earlier(log_tail, free))
}

/// A lack of space in any of a node's last messages. On a disk with much `free` space, such a line
/// must be about something else.
fn explain_earlier(log_tail: &[String], free: Option<u64>) -> Option<String> {
    let is_credible = |line: &&String| {
        lack_of_space(line) != Some(Errno::ENOSPC) || free.is_some_and(|it| it < FILLABLE_BYTES)
    };
    crash_log::last_messages(log_tail).filter(is_credible).find_map(|it| explain_line(it))
}

/// The lack of space that a line of a node's log reports, if the host can have had it.
fn explain_line(line: &str) -> Option<String> {
    // Some runtimes catch the signal, print its name and exit.
    if line.contains("SIGXFSZ") && has_size_limit() {
        return Some(format!("{FILE_SIZE_LIMIT}: {}", Errno::EFBIG.desc()));
    }
    let cause = trouble(&lack_of_space(line)?.into())?;
    Some(format!("{cause}, by its log: {line}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_write_is_explained_by_its_cause() {
        let error = |errno: Errno| results::Error::Io {
            doing: "write",
            path: "history.jsonl".into(),
            source: errno.into(),
        };
        let full = explain(&error(Errno::ENOSPC));
        assert!(
            full.starts_with("the disk is full: history.jsonl: cannot write: No space"),
            "{full}"
        );
        assert!(explain(&error(Errno::EACCES)).starts_with("history.jsonl: cannot write: "));
    }

    #[test]
    fn a_node_is_excused_by_its_disk_and_by_nothing_else() {
        let dir = tempfile::tempdir().unwrap();
        let ended = ExitStatus::Code { code: 1 };
        let excuse = |status, line: &str| excuse(&[dir.path()], status, &[line.to_owned()]);
        assert_eq!(excuse(ended, "assertion failed"), None);
        assert!(excuse(ended, "java.lang.NoClassDefFoundError: a/WhitewaterSites1x0").is_some());
        let full = excuse(ended, "wal: No space left on device (os error 28)").unwrap();
        assert!(full.starts_with("the disk is full, by its log: wal"), "{full}");
        let limited = ExitStatus::Signal { signal: Signal::SIGXFSZ as i32, core: true };
        for (status, line) in [(limited, ""), (ended, "SIGXFSZ"), (ended, "File too large")] {
            assert_eq!(excuse(status, line).is_some(), has_size_limit(), "{line}");
        }
        let gone = dir.path().join("gone");
        let problem = problem(&gone).unwrap();
        assert!(problem.contains("removed"), "{problem}");
        // Any directory that the node writes to may be the cause.
        assert_eq!(super::excuse(&[dir.path(), &gone], ended, &[]), Some(problem));
    }

    #[test]
    fn an_earlier_message_counts_only_on_a_small_disk() {
        let log = crash_log::excerpt("ERROR snapshot: No space left on device\nFATAL exiting");
        let is_excused = |free| explain_earlier(&log, Some(free)).is_some();
        assert_eq!([20 << 20, FILLABLE_BYTES].map(is_excused), [true, false]);
    }

    #[test]
    fn a_line_of_the_log_excuses_no_crash_that_has_another_cause() {
        let is_excused =
            |status, log: &str| excuse(&[], status, &crash_log::excerpt(log)).is_some();
        let signal = |it: Signal| ExitStatus::Signal { signal: it as i32, core: true };
        let (full, panicked) = ("upload: No space left on device", ExitStatus::Code { code: 101 });

        assert!(
            !is_excused(signal(Signal::SIGSEGV), full)
                && !is_excused(signal(Signal::SIGABRT), full)
        );
        assert!(!is_excused(
            ExitStatus::Code { code: 1 },
            &format!("{full}\nFATAL: index is corrupt")
        ));
        assert!(!is_excused(
            signal(Signal::SIGABRT),
            &format!("{full}\na: a.c:3: f: Assertion `n' failed.")
        ));
        assert!(!is_excused(ExitStatus::Code { code: 1 }, "/etc/a.pid: Read-only file system"));
        assert!(!is_excused(panicked, &format!("{full}\nthread 'a' panicked at a.rs:1:2:\ngap")));
        assert!(is_excused(panicked, &format!("thread 'a' panicked at a.rs:1:2:\n{full}")));
    }
}

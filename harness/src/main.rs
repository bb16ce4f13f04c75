//! Entry point of `whitewater`; see the library for what it does.

use std::process::ExitCode;

/// First argument that makes the program a node of the reference Raft. The built-in system file
/// `raft` uses it.
const REFERENCE_NODE: &str = "reference-node";

fn main() -> ExitCode {
    // Guardian and probes fork and unshare, which only a process without threads may do.
    if let Some(code) = whitewater::host::guardian::run_if_asked() {
        return code;
    }
    if let Some(code) = whitewater::host::supervisor::run_if_asked() {
        return code;
    }
    if let Some(code) = whitewater::net::netns::run_if_asked() {
        return code;
    }
    if let Some(code) = whitewater::debug::foreground::run_if_asked() {
        return code;
    }
    if let Some(code) = tracer::run_if_asked() {
        return code;
    }
    if let Some(code) = whitewater::host::doctor::run_probe_if_asked() {
        return code;
    }
    if let Some(code) = whitewater::programs::http_client::run_if_asked() {
        return code;
    }
    if let Some(code) = whitewater::programs::runner::run_if_asked() {
        return code;
    }
    if let Some(code) = whitewater::programs::line_client::run_if_asked() {
        return code;
    }
    if std::env::args_os().nth(1).is_some_and(|argument| argument == REFERENCE_NODE) {
        return whitewater_raft::program::main(std::env::args_os().skip(1));
    }
    whitewater::driver::storage::fail_writes_beyond_size_limit();
    whitewater::cli::main()
}

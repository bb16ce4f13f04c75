//! Entry point of the `whitewater` binary.

use std::process::ExitCode;

use cluster::{host, net, programs};
use engine::driver;
use whitewater::{cli, debug};

/// The hidden subcommand that runs a node of the reference Raft, for the built-in system `raft`.
const REFERENCE_NODE: &str = "reference-node";

/// Entry points of the helper processes. Each returns `None` unless the arguments select it.
const HELPERS: &[fn() -> Option<ExitCode>] = &[
    host::guardian::run_if_asked,
    host::supervisor::run_if_asked,
    net::netns::run_if_asked,
    debug::foreground::run_if_asked,
    tracer::run_if_asked,
    host::doctor::run_probe_if_asked,
    programs::http_client::run_if_asked,
    programs::runner::run_if_asked,
    programs::packed::run_if_asked,
    programs::line_client::run_if_asked,
];

/// `build.rs` writes the expression that includes the reflog.
const REFLOG: &[u8] = include!(concat!(env!("OUT_DIR"), "/reflog.rs"));

fn main() -> ExitCode {
    // Some helpers fork and unshare, so they must run before any thread is spawned.
    if let Some(code) = HELPERS.iter().find_map(|run_if_asked| run_if_asked()) {
        return code;
    }
    if std::env::args_os().nth(1).is_some_and(|argument| argument == REFERENCE_NODE) {
        return whitewater_raft::program::main(std::env::args_os().skip(1));
    }

    host::release::set_commit(const { host::release::last_commit(REFLOG) });
    driver::storage::fail_writes_beyond_size_limit();
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    look_up_users_only_in_files();
    cli::main()
}

/// A static glibc crashes in NSS modules with thread-local storage, such as systemd's.
#[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
fn look_up_users_only_in_files() {
    use std::ffi::{c_char, c_int};

    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
    }
    // SAFETY: the signature is that of <nss.h>, both strings are static, and there is no other thread.
    unsafe { __nss_configure_lookup(c"passwd".as_ptr(), c"files".as_ptr()) };
}

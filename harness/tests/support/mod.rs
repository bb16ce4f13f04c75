//! Helpers for tests that start processes: binary paths, process lookup and polling.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use cluster::host::guardian::{Process, process_table};

/// The timeout of every wait. It is generous, because it only matters when a test fails.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(600);

/// Environment variable that marks the processes of one test.
pub const MARK: &str = "WHITEWATER_TEST_MARK";

/// The `whitewater` binary under test.
pub fn whitewater() -> &'static Path {
    Path::new(env!("CARGO_BIN_EXE_whitewater"))
}

/// The path of an example, built on first use: `cargo test --test NAME` does not build examples.
/// `.ci/run` has built them, with settings that this call of cargo would lack.
pub fn example(name: &str) -> PathBuf {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    let dir = BUILT.get_or_init(|| {
        let profile_dir = whitewater().parent().expect("binaries lie in a folder");
        if std::env::var_os("WHITEWATER_EXAMPLES_BUILT").is_some() {
            return profile_dir.join("examples");
        }

        let profile = match profile_dir.file_name().and_then(|name| name.to_str()) {
            Some("debug") => "test",
            Some(other) => other,
            None => panic!("the profile's folder has no name: {}", profile_dir.display()),
        };
        let target_dir = profile_dir.parent().expect("the profile's folder lies in another");
        let status = Command::new(env!("CARGO"))
            .args(["build", "--quiet", "--package", "whitewater", "--examples"])
            .args(["--profile", profile, "--target-dir"])
            .arg(target_dir)
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .status()
            .expect("cargo can be run");
        assert!(status.success(), "the examples could not be built");
        profile_dir.join("examples")
    });
    dir.join(name)
}

/// The live processes that have a test's mark in their environment.
pub fn marked(mark: &str) -> Vec<Process> {
    process_table()
        .into_iter()
        .filter(|process| {
            process.is_alive() && process.variable(MARK).is_some_and(|value| value == mark)
        })
        .collect()
}

/// Waits until `condition` holds. A long wait polls less often, because each poll preempts a run.
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < WAIT_TIMEOUT, "timed out waiting until {what}");
        let pause = began.elapsed() / 100;
        std::thread::sleep(pause.clamp(Duration::from_millis(5), Duration::from_millis(100)));
    }
}

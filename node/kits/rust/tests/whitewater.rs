//! Runs the node under faults. The harness is `$WHITEWATER`, or `whitewater` in `PATH`.

use std::process::Command;

#[test]
fn survives_100_seeds() {
    let program = std::env::var_os("WHITEWATER").unwrap_or_else(|| "whitewater".into());
    let output = Command::new(&program)
        .args(["run", "--system", concat!(env!("CARGO_MANIFEST_DIR"), "/system.toml")])
        .args(["--mode", "lockstep", "--seed", "1..101", "--until", "violation"])
        .args(["--out", concat!(env!("CARGO_TARGET_TMPDIR"), "/whitewater")])
        .output()
        .unwrap_or_else(|error| panic!("cannot run {program:?}: {error}; set WHITEWATER"));
    // The output explains the failure and includes the command that replays it.
    assert!(
        output.status.success(),
        "whitewater: {}\n{}{}",
        output.status,
        String::from_utf8_lossy(&output.stderr),
        String::from_utf8_lossy(&output.stdout),
    );
}

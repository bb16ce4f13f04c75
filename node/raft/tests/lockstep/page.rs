//! The example conversations in PROTOCOL.md match the nodes' output byte for byte.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::cluster::BINARY;

const PAGE: &str = include_str!("../../../protocol/PROTOCOL.md");
/// The data directory in the examples.
const DATA_DIR: &str = "/runs/a/nodes/n2/data";

/// The example that contains `mark`, split by incarnation.
fn conversation(mark: &str) -> Vec<&'static str> {
    let block = PAGE
        .split("```")
        .skip(1)
        .step_by(2)
        .map(str::trim_start)
        .find(|block| block.starts_with("-> {\"step\":0") && block.contains(mark));
    block.expect("the page shows it").split("\n\n").collect()
}

/// Sends an example's steps to a node, and returns the actual transcript.
fn replay(mut command: Command, incarnation: &str, data_dir: &str) -> String {
    let mut node =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut input = node.stdin.take().unwrap();
    let mut output = BufReader::new(node.stdout.take().unwrap());
    let mut transcript = String::new();
    for line in incarnation.lines() {
        match line.strip_prefix("-> ") {
            Some(step) => {
                let step = step.replace(DATA_DIR, data_dir);
                input.write_all(format!("{step}\n").as_bytes()).unwrap();
                transcript.push_str(line);
                transcript.push('\n');
            }
            None => {
                transcript.push_str("<- ");
                output.read_line(&mut transcript).unwrap();
            }
        }
    }
    node.kill().unwrap();
    node.wait().unwrap();
    transcript
}

#[test]
fn the_reference_node_matches_protocol_md() {
    for disk in ["forget-unsynced", "late-sync"] {
        let dir = tempfile::tempdir().unwrap();
        for incarnation in conversation(&format!("\"disk\":\"{disk}\"")) {
            let mut command = Command::new(BINARY);
            command.args(["--mode", "lockstep"]);
            let transcript = replay(command, incarnation, dir.path().to_str().unwrap());
            assert!(
                transcript.trim_end() == incarnation.trim_end(),
                "PROTOCOL.md should show:\n{transcript}"
            );
        }
    }
}

#[test]
fn the_python_example_matches_protocol_md() {
    if Command::new("python3").arg("--version").output().is_err() {
        // libtest would hide the output of a print macro.
        let _ = writeln!(std::io::stderr(), "SKIPPED the example node: it needs python3");
        return;
    }
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../protocol/examples/primary-copy.py");
    for incarnation in conversation("\"type\": \"copy\"") {
        let mut command = Command::new("python3");
        command.arg(&path);
        let transcript = replay(command, incarnation, DATA_DIR);
        assert!(
            transcript.trim_end() == incarnation.trim_end(),
            "PROTOCOL.md should show:\n{transcript}"
        );
    }
}

//! One node process in lockstep.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Output, Stdio};
use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::signal::{Signal, kill};
use nix::sys::time::TimeValLike;
use nix::unistd::Pid;
use protocol::NodeId;
use protocol::launch::NodeConfig;
use protocol::lockstep::{Answer, AnswerLine, Breach, Effect, StepFaults, push_step};
use serde_json::json;

/// A running node; killed when dropped.
pub struct Process {
    child: Child,
    input: Option<ChildStdin>,
    output: BufReader<ChildStdout>,
    step: u64,
    line: Vec<u8>,
    /// The `synced` field of the next step.
    pub synced: Option<u64>,
}

/// A node's output for one step.
#[derive(Debug)]
pub struct StepOutput {
    /// All lines, byte for byte.
    pub bytes: Vec<u8>,
    /// The destination and text of each message.
    pub messages: Vec<(String, String)>,
    /// The kind of each effect, such as `write`, `fsync`, `trace` or `message`.
    pub effects: Vec<&'static str>,
    pub trace: Vec<String>,
    /// The requested wake-up, or `None` if the node halted or requested none.
    pub wake_ns: Option<u64>,
}

impl Process {
    pub fn start(command: &mut Command) -> Process {
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("the node can be started");
        let input = child.stdin.take();
        let output = BufReader::with_capacity(64 << 10, child.stdout.take().unwrap());
        Process { child, input, output, step: 0, line: Vec::new(), synced: None }
    }

    /// Sends a step, and reads its output up to `idle` or effect `halt_after`.
    pub fn step(
        &mut self,
        now_ns: u64,
        deliver: &[&str],
        halt_after: Option<u64>,
    ) -> Result<StepOutput, Breach> {
        self.line.clear();
        let envelopes = deliver.iter().map(|text| text.as_bytes());
        let synced = self.synced.take();
        let faults = StepFaults { halt_after, ..StepFaults::default() };
        push_step(&mut self.line, self.step, now_ns, envelopes, synced, faults);
        let mut answer = Answer::to(self.step, now_ns, halt_after);
        self.step += 1;
        self.input.as_mut().unwrap().write_all(&self.line).expect("the node reads");
        let mut output = StepOutput {
            bytes: Vec::new(),
            messages: Vec::new(),
            effects: Vec::new(),
            trace: Vec::new(),
            wake_ns: None,
        };
        while !answer.is_over() {
            let from = output.bytes.len();
            let count = self.output.read_until(b'\n', &mut output.bytes).unwrap();
            if count == 0 {
                let node = NodeId::new("the node");
                return Err(Breach::EndOfOutput { node, step: self.step - 1 });
            }
            let effect = match answer.line(&output.bytes[from..])? {
                AnswerLine::Idle(idle) => {
                    output.wake_ns = idle.wake_ns;
                    continue;
                }
                AnswerLine::Effect(effect) => effect,
            };
            output.effects.push(match effect {
                Effect::Message(message) => {
                    output.messages.push((message.dest.into_owned(), message.text.to_owned()));
                    "message"
                }
                Effect::Trace(event) => {
                    output.trace.push(event.to_owned());
                    "trace"
                }
                Effect::Write { .. } => "write",
                Effect::Fsync => "fsync",
                Effect::Apply { .. } | Effect::DiskError | Effect::Other => "other",
            });
        }
        Ok(output)
    }

    /// Sends an empty step without reading its output.
    pub fn send(&mut self, now_ns: u64) {
        self.line.clear();
        push_step(&mut self.line, self.step, now_ns, [], None, StepFaults::default());
        self.input.as_mut().unwrap().write_all(&self.line).expect("the node reads");
    }

    /// Closes stdin and waits for the node to exit.
    pub fn end(self) -> ExitStatus {
        self.end_and_read().0
    }

    /// Closes stdin, and returns the exit status and the remaining output.
    pub fn end_and_read(mut self) -> (ExitStatus, String) {
        drop(self.input.take());
        let mut rest = String::new();
        self.output.read_to_string(&mut rest).unwrap();
        (self.child.wait().unwrap(), rest)
    }

    /// Sends SIGTERM and waits for the node to exit.
    pub fn terminate(mut self) -> ExitStatus {
        kill(Pid::from_raw(self.child.id().cast_signed()), Signal::SIGTERM).unwrap();
        self.child.wait().unwrap()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The `init` of a node.
pub fn init(config: &NodeConfig) -> String {
    let mut all: Vec<&NodeId> = config.peers.keys().chain([&config.id]).collect();
    all.sort();
    json!({"src": "c0", "dest": config.id, "body": {
        "type": "init", "msg_id": 1, "node_id": config.id, "node_ids": all, "launch": config,
    }})
    .to_string()
}

/// The CPU time of all reaped children.
pub fn cpu_of_children() -> Duration {
    let usage = getrusage(UsageWho::RUSAGE_CHILDREN).unwrap();
    let time = usage.user_time() + usage.system_time();
    Duration::from_micros(time.num_microseconds().cast_unsigned())
}

/// Runs a node on this input until it exits.
pub fn run_to_end(command: &mut Command, input: &str) -> Output {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the node can be started");
    // Ignore EPIPE: some tests expect the node to exit before it has read everything.
    let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
    child.wait_with_output().unwrap()
}

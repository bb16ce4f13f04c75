//! A request-response protocol with a child process, in JSON lines over stdin and stdout.
//!
//! Separate threads read and write the pipes, so a child that stops reading or floods its output
//! cannot block the harness.

use std::fmt::Display;
use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, TryRecvError, channel, sync_channel};
use std::time::{Duration, Instant};

use nix::time::ClockId;
use nix::unistd::Pid;
use serde_json::Value as Json;

use crate::host::command::{CapturedOutput, kill_on_parent_death};
use crate::host::environment;
use crate::host::guardian::kill_tree;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the program may keep running after its stdin is closed.
const EXIT_GRACE: Duration = Duration::from_secs(1);
/// The capacity of the queue of output lines.
const LINES_MAX: usize = 16;
const ANSWER_BYTES_MAX: u64 = 16 << 20;

/// A running program. Dropping this closes its stdin, and kills it after [`EXIT_GRACE`].
pub struct Conversation {
    child: Child,
    /// The queue of the writer thread.
    input: Option<Sender<Vec<u8>>>,
    answers: Receiver<String>,
    stderr: Option<CapturedOutput>,
}

impl Conversation {
    /// Starts the program.
    ///
    /// # Errors
    /// The program cannot be spawned.
    pub fn start(argv: &[String]) -> Result<Conversation, String> {
        Conversation::spawn(argv, environment::command(&argv[0]).stderr(Stdio::piped()))
    }

    /// Starts the program with stderr in `log`, and in its own process group so that it survives
    /// Ctrl-C.
    ///
    /// # Errors
    /// The program cannot be spawned.
    pub fn start_logged(argv: &[String], log: File) -> Result<Conversation, String> {
        Conversation::spawn(argv, environment::command(&argv[0]).stderr(log).process_group(0))
    }

    fn spawn(argv: &[String], command: &mut Command) -> Result<Conversation, String> {
        command.args(&argv[1..]).stdin(Stdio::piped()).stdout(Stdio::piped());
        kill_on_parent_death(command);
        let child = tracer::spawn(command);
        let mut child = child.map_err(|error| format!("cannot start {}: {error}", argv[0]))?;
        let (stdin, output) = (child.stdin.take(), child.stdout.take());
        let stderr = child.stderr.take().map(|stderr| CapturedOutput::collect(Some(stderr)));
        let (lines, answers) = sync_channel(LINES_MAX);
        std::thread::spawn(move || {
            let Some(output) = output else { return };
            let mut output = BufReader::new(output);
            loop {
                let mut line = String::new();
                // Stop at EOF, after an overlong line, or when the `Conversation` is dropped.
                let read = output.by_ref().take(ANSWER_BYTES_MAX).read_line(&mut line);
                let is_whole = line.ends_with('\n');
                if !matches!(read, Ok(1..)) || !(is_whole || is_too_long(&line)) {
                    return;
                }
                if lines.send(line).is_err() || !is_whole {
                    return;
                }
            }
        });
        let (input, queued) = channel::<Vec<u8>>();
        std::thread::spawn(move || {
            let Some(mut stdin) = stdin else { return };
            // Stop when the `Conversation` is dropped, or the program closes its stdin.
            while let Ok(line) = queued.recv() {
                if stdin.write_all(&line).is_err() {
                    return;
                }
            }
        });
        Ok(Conversation { child, input: Some(input), answers, stderr })
    }

    /// Sends a message that has no reply.
    ///
    /// # Errors
    /// The program has exited.
    pub fn send(&mut self, what: &Json) -> Result<(), String> {
        self.write(format!("{what}\n").into_bytes())
    }

    /// Queues whole lines for the program.
    ///
    /// # Errors
    /// The program has exited.
    pub fn write(&mut self, lines: Vec<u8>) -> Result<(), String> {
        match self.input.as_ref().map(|input| input.send(lines)) {
            Some(Ok(())) => Ok(()),
            _ => Err(self.exit_reason()),
        }
    }

    /// Sends a request, and waits for the reply.
    ///
    /// # Errors
    /// The program exits, times out, or prints invalid JSON or unsolicited output.
    pub fn ask(&mut self, question: &Json) -> Result<Json, String> {
        match self.answers.try_recv() {
            Ok(line) if is_too_long(&line) => return Err(too_long()),
            Ok(line) => {
                let line = line.trim_end();
                return Err(format!("it printed unsolicited output: {line:.200}"));
            }
            Err(TryRecvError::Disconnected) => return Err(self.exit_reason()),
            Err(TryRecvError::Empty) => {}
        }
        self.send(question)?;
        let line = self.read(question, ANSWER_TIMEOUT)?;
        serde_json::from_str(&line).map_err(|error| {
            format!("it answered {question} with invalid JSON ({error}): {:.200}", line.trim_end())
        })
    }

    /// Waits for the line that answers `question`.
    ///
    /// # Errors
    /// The program exits, times out, or prints an overlong line.
    pub fn read(&mut self, question: &dyn Display, timeout: Duration) -> Result<String, String> {
        match self.answers.recv_timeout(timeout) {
            Ok(line) if is_too_long(&line) => Err(too_long()),
            Ok(line) => Ok(line),
            Err(RecvTimeoutError::Timeout) => {
                Err(format!("it did not answer {question} within {} s", timeout.as_secs_f64()))
            }
            Err(RecvTimeoutError::Disconnected) => Err(self.exit_reason()),
        }
    }

    /// The CPU time of the program so far, without its children.
    pub fn cpu_time(&self) -> Option<Duration> {
        let clock = ClockId::pid_cpu_clock_id(Pid::from_raw(self.child.id().cast_signed()));
        clock.and_then(ClockId::now).ok().map(Duration::from)
    }

    /// Closes the program's stdin. Returns whether it printed an unsolicited line.
    pub fn has_surplus_output(mut self) -> bool {
        self.input = None;
        self.answers.recv_timeout(EXIT_GRACE).is_ok()
    }

    fn exit_reason(&mut self) -> String {
        self.input = None;
        let last =
            self.stderr.take().map(CapturedOutput::take).map_or_else(String::new, |printed| {
                let printed = String::from_utf8_lossy(&printed);
                format!(
                    ": {}",
                    printed.lines().last().unwrap_or("it printed nothing on standard error")
                )
            });
        match self.child.try_wait() {
            Ok(Some(status)) => format!("it ended ({status}){last}"),
            _ => format!("it closed its input or output{last}"),
        }
    }
}

/// Whether the line was truncated at [`ANSWER_BYTES_MAX`].
fn is_too_long(line: &str) -> bool {
    line.len() as u64 == ANSWER_BYTES_MAX && !line.ends_with('\n')
}

fn too_long() -> String {
    format!("it printed a line of more than {} MiB", ANSWER_BYTES_MAX >> 20)
}

impl Drop for Conversation {
    fn drop(&mut self) {
        self.input = None;
        // Drain the output, so that a full pipe does not keep the program from exiting.
        let until = Instant::now() + EXIT_GRACE;
        while self.answers.recv_timeout(until.saturating_duration_since(Instant::now())).is_ok() {}
        // Kill its descendants too, which may not notice the EOF.
        if matches!(self.child.try_wait(), Ok(None)) {
            kill_tree(self.child.id().cast_signed());
        }
        let _ = self.child.wait();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn started(script: &str) -> Conversation {
        Conversation::start(&["sh", "-c", script].map(str::to_owned)).unwrap()
    }

    #[test]
    fn a_misbehaving_program_cannot_block_the_harness() {
        // Dropping must not hang on a program with endless output.
        drop(started("yes"));
        let why = |script: &str| {
            let mut program = started(script);
            let answers = (0..1_000).map(|at| program.ask(&json!({ "ask": at })));
            answers.filter_map(Result::err).next().unwrap()
        };
        assert!(why("while read -r line; do echo 1; echo 2; done").contains("unsolicited output"));
        assert!(why("while read -r line; do echo no; done").contains("invalid JSON"));
        assert!(why("head -c 20000000 /dev/zero; cat >&2").contains("more than 16 MiB"));
        assert!(why("read -r line; echo away >&2; exit 3").contains("away"));
    }
}

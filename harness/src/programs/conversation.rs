//! A program that answers questions: a line of JSON each way.
//!
//! Threads of their own read what it prints and write to it, so that one that does not read or goes on
//! printing holds up nothing.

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

use crate::host::command::{Printed, end_with_us};
use crate::host::environment;
use crate::host::guardian::kill_tree;

/// How long an answer may take.
const ANSWER: Duration = Duration::from_secs(10);
/// How long the program may go on once its input has ended.
const ENDING: Duration = Duration::from_secs(1);
/// Lines that wait to be read.
const LINES_MAX: usize = 16;
/// Longest answer, in bytes.
const ANSWER_BYTES_MAX: u64 = 16 << 20;

/// A program that runs as long as this.
pub struct Conversation {
    child: Child,
    /// To the thread that writes.
    input: Option<Sender<Vec<u8>>>,
    answers: Receiver<String>,
    stderr: Option<Printed>,
}

impl Conversation {
    /// Starts the program.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn start(argv: &[String]) -> Result<Conversation, String> {
        Conversation::spawn(argv, environment::command(&argv[0]).stderr(Stdio::piped()))
    }

    /// Starts a program that outlives Ctrl-C, with its standard error in a file.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn start_logged(argv: &[String], log: File) -> Result<Conversation, String> {
        Conversation::spawn(argv, environment::command(&argv[0]).stderr(log).process_group(0))
    }

    fn spawn(argv: &[String], command: &mut Command) -> Result<Conversation, String> {
        command.args(&argv[1..]).stdin(Stdio::piped()).stdout(Stdio::piped());
        end_with_us(command);
        let child = tracer::spawn(command);
        let mut child = child.map_err(|error| format!("cannot start {}: {error}", argv[0]))?;
        let (stdin, output) = (child.stdin.take(), child.stdout.take());
        let stderr = child.stderr.take().map(|stderr| Printed::collect(Some(stderr)));
        let (lines, answers) = sync_channel(LINES_MAX);
        std::thread::spawn(move || {
            let Some(output) = output else { return };
            let mut output = BufReader::new(output);
            loop {
                let mut line = String::new();
                // Ends with the program, with the conversation, or with a line that is too long.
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
        let (input, told) = channel::<Vec<u8>>();
        std::thread::spawn(move || {
            let Some(mut stdin) = stdin else { return };
            // Ends with the conversation, or with the program.
            while let Ok(line) = told.recv() {
                if stdin.write_all(&line).is_err() {
                    return;
                }
            }
        });
        Ok(Conversation { child, input: Some(input), answers, stderr })
    }

    /// Says something that is not answered.
    ///
    /// # Errors
    /// The program has ended.
    pub fn tell(&mut self, what: &Json) -> Result<(), String> {
        self.write(format!("{what}\n").into_bytes())
    }

    /// Queues whole lines for the program.
    ///
    /// # Errors
    /// The program has ended.
    pub fn write(&mut self, lines: Vec<u8>) -> Result<(), String> {
        match self.input.as_ref().map(|input| input.send(lines)) {
            Some(Ok(())) => Ok(()),
            _ => Err(self.why_ended()),
        }
    }

    /// Asks something.
    ///
    /// # Errors
    /// No answer in time, or one that is no JSON, or that comes before the question.
    pub fn ask(&mut self, question: &Json) -> Result<Json, String> {
        match self.answers.try_recv() {
            Ok(line) if is_too_long(&line) => return Err(too_long()),
            Ok(line) => {
                let line = line.trim_end();
                return Err(format!("it printed unsolicited output: {line:.200}"));
            }
            Err(TryRecvError::Disconnected) => return Err(self.why_ended()),
            Err(TryRecvError::Empty) => {}
        }
        self.tell(question)?;
        let line = self.read(question, ANSWER)?;
        serde_json::from_str(&line).map_err(|error| {
            format!("it answered {question} with invalid JSON ({error}): {:.200}", line.trim_end())
        })
    }

    /// Waits for the line that answers `question`.
    ///
    /// # Errors
    /// The program has ended, times out, or prints an overlong line.
    pub fn read(&mut self, question: &dyn Display, timeout: Duration) -> Result<String, String> {
        match self.answers.recv_timeout(timeout) {
            Ok(line) if is_too_long(&line) => Err(too_long()),
            Ok(line) => Ok(line),
            Err(RecvTimeoutError::Timeout) => {
                Err(format!("it did not answer {question} within {} s", timeout.as_secs_f64()))
            }
            Err(RecvTimeoutError::Disconnected) => Err(self.why_ended()),
        }
    }

    /// The CPU time of the program so far, without its children.
    pub fn cpu_time(&self) -> Option<Duration> {
        let clock = ClockId::pid_cpu_clock_id(Pid::from_raw(self.child.id().cast_signed()));
        clock.and_then(ClockId::now).ok().map(Duration::from)
    }

    /// Ends the conversation. Returns whether the program printed a line that answers nothing.
    pub fn has_surplus_output(mut self) -> bool {
        self.input = None;
        self.answers.recv_timeout(ENDING).is_ok()
    }

    fn why_ended(&mut self) -> String {
        self.input = None;
        let last = self.stderr.take().map(Printed::take).map_or_else(String::new, |printed| {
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

/// Whether this is the beginning of a line of which no more was read.
fn is_too_long(line: &str) -> bool {
    line.len() as u64 == ANSWER_BYTES_MAX && !line.ends_with('\n')
}

fn too_long() -> String {
    format!("it printed a line of more than {} MiB", ANSWER_BYTES_MAX >> 20)
}

impl Drop for Conversation {
    fn drop(&mut self) {
        self.input = None;
        // Reads what the program still prints, so that it can end.
        let until = Instant::now() + ENDING;
        while self.answers.recv_timeout(until.saturating_duration_since(Instant::now())).is_ok() {}
        // With what it started, which may go on without an input.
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
    fn a_program_that_says_too_much_or_too_little_holds_up_nothing() {
        // It never stops, and nothing reads that.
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

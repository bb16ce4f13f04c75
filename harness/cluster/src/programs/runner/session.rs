//! A tool that stays running, reads commands from its stdin, and prints a reply to each.
//!
//! This keeps one connection across commands, as an SQL transaction requires. If a reply may have
//! several lines, each command is followed by one that prints a marker, which shows where the reply
//! ends.

use std::io::{self, PipeReader, Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rustix::process::{Pid, Signal, kill_process_group};

use super::process::{CAPTURED_BYTES_MAX, spawn};
use crate::programs::request_loop::text_of;
use crate::system::api::Tool;

/// The value of `{mark}`.
const MARK: &str = "end_of_reply_7c1f";
/// Commands are written ahead of their replies up to this size, which no pipe blocks on.
const PIPELINED_BYTES: usize = 4_096;

pub const TIMED_OUT: &str = "the tool printed no complete reply in time";

pub struct Session {
    child: Child,
    /// Its stdout and stderr.
    output: PipeReader,
    unread: Vec<u8>,
    /// The line that follows each command, if a reply may have several lines.
    end: Option<String>,
    timeout: PollTimeout,
}

impl Session {
    pub fn start(
        mut command: Command,
        end: Option<&str>,
        timeout: Duration,
    ) -> io::Result<Session> {
        let (output, writer) = io::pipe()?;
        command.stdin(Stdio::piped()).stdout(writer.try_clone()?).stderr(writer);
        let mut session = Session {
            child: spawn(&mut command)?,
            output,
            unread: Vec::new(),
            end: end.map(|it| it.replace(Tool::MARK, MARK) + "\n"),
            timeout: timeout.try_into().unwrap_or(PollTimeout::MAX),
        };
        drop(command);

        // Skip the tool's banner.
        if let Some(end) = session.end.clone() {
            session.write(&end);
            session.reply().map_err(io::Error::other)?;
        }
        Ok(session)
    }

    /// The reply to each command, or else what went wrong, with the tool's last output.
    pub fn ask(&mut self, commands: &[String]) -> Result<Vec<String>, String> {
        let line = |it: &String| format!("{it}\n{}", self.end.as_deref().unwrap_or_default());
        let lines = Vec::from_iter(commands.iter().map(line));
        let longest = lines.iter().map(String::len).max().unwrap_or(1);

        let mut replies = Vec::new();
        for chunk in lines.chunks((PIPELINED_BYTES / longest).max(1)) {
            self.write(&chunk.concat());
            for _ in chunk {
                replies.push(self.reply()?);
            }
        }

        match self.end.is_some() || self.unread.is_empty() {
            true => Ok(replies),
            false => Err(format!(
                "a reply has several lines, which needs `send.end`: {} {}",
                replies.pop().unwrap_or_default(),
                text_of(&self.unread)
            )),
        }
    }

    /// If the tool has exited, the next read says why.
    fn write(&mut self, text: &str) {
        let _ = self.child.stdin.as_mut().map(|it| it.write_all(text.as_bytes()));
    }

    fn reply(&mut self) -> Result<String, String> {
        // The start of the first line that was not examined yet.
        let mut start = 0;
        loop {
            while let Some(length) = memchr::memchr(b'\n', &self.unread[start..]) {
                let end = start + length;
                let has_mark =
                    memchr::memmem::find(&self.unread[start..end], MARK.as_bytes()).is_some();
                if has_mark || self.end.is_none() {
                    let reply = text_of(&self.unread[..if has_mark { start } else { end }]);
                    self.unread.drain(..=end);
                    return Ok(reply);
                }
                start = end + 1;
            }

            self.read().map_err(|why| format!("{why}: {}", text_of(&self.unread).trim()))?;
        }
    }

    fn read(&mut self) -> Result<(), &'static str> {
        if self.unread.len() > CAPTURED_BYTES_MAX {
            return Err("the reply exceeds 1 MiB");
        }
        if poll(&mut [PollFd::new(self.output.as_fd(), PollFlags::POLLIN)], self.timeout) != Ok(1) {
            return Err(TIMED_OUT);
        }

        let mut buffer = [0; 16 << 10];
        let length = self.output.read(&mut buffer).unwrap_or(0);
        self.unread.extend(&buffer[..length]);
        if length == 0 { Err("the tool has exited") } else { Ok(()) }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.child), Signal::KILL);
        let _ = self.child.wait();
    }
}

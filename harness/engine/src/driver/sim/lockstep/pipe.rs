//! Non-blocking, line-buffered I/O on a node's pipes.
//!
//! In protocol lockstep, one thread serves all nodes with poll(2). It must not block on a node that
//! is slow to read or to write.

use std::io::{self, ErrorKind, Read as _, Write as _};
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use cluster::host::guardian::NodePipes;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use protocol::framing::FRAME_BYTES_MAX;

/// Size of one read.
const READ_BYTES: usize = 64 << 10;

/// The harness's ends of a node's pipes.
pub(super) struct Pipe {
    pipes: NodePipes,
    /// The write buffer. Bytes before `sent` have been written.
    outgoing: Vec<u8>,
    sent: usize,
    /// The read buffer. Reading directly into `incoming` would require zeroing it for each read.
    chunk: Box<[u8]>,
    /// Output since [`Pipe::forget`].
    incoming: Vec<u8>,
    /// The length of the prefix of `incoming` that was returned as lines.
    taken: usize,
    /// `incoming[taken..scanned]` contains no newline.
    scanned: usize,
}

/// The result of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Filled {
    /// Bytes were read.
    Some,
    /// The read would block.
    Nothing,
    /// EOF, or a read error.
    End,
}

impl Pipe {
    /// Sets `O_NONBLOCK` on both pipes.
    pub(super) fn new(pipes: NodePipes) -> io::Result<Pipe> {
        for fd in [pipes.input.as_fd(), pipes.output.as_fd()] {
            fcntl(fd, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        }
        Ok(Pipe {
            pipes,
            outgoing: Vec::new(),
            sent: 0,
            chunk: vec![0; READ_BYTES].into(),
            incoming: Vec::new(),
            taken: 0,
            scanned: 0,
        })
    }

    /// The node's stdout, for poll(2).
    pub(super) fn output(&self) -> BorrowedFd<'_> {
        self.pipes.output.as_fd()
    }

    /// The node's stdin, for poll(2).
    pub(super) fn input(&self) -> BorrowedFd<'_> {
        self.pipes.input.as_fd()
    }

    /// The write buffer. Append a line, then call [`Pipe::send`].
    pub(super) fn line(&mut self) -> &mut Vec<u8> {
        if self.sent == self.outgoing.len() {
            self.outgoing.clear();
            self.sent = 0;
        }
        &mut self.outgoing
    }

    /// Writes until the pipe is full. EPIPE is ignored, because the exit shows as EOF on the
    /// output.
    pub(super) fn send(&mut self) {
        while self.sent < self.outgoing.len() {
            match self.pipes.input.write(&self.outgoing[self.sent..]) {
                Ok(written) => self.sent += written,
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(_) => {
                    self.sent = self.outgoing.len();
                    return;
                }
            }
        }
    }

    /// Whether the write buffer is non-empty.
    pub(super) fn has_unsent(&self) -> bool {
        self.sent < self.outgoing.len()
    }

    /// Polls for readability, with a timeout.
    pub(super) fn has_output_within(&self, limit: Duration) -> bool {
        let limit = PollTimeout::try_from(limit).unwrap_or(PollTimeout::ZERO);
        poll(&mut [PollFd::new(self.output(), PollFlags::POLLIN)], limit)
            .is_ok_and(|count| count > 0)
    }

    /// Reads the available bytes.
    pub(super) fn fill(&mut self) -> Filled {
        let read = loop {
            match self.pipes.output.read(&mut self.chunk) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                read => break read,
            }
        };
        let (count, filled) = match read {
            Ok(0) => (0, Filled::End),
            Ok(count) => (count, Filled::Some),
            Err(error) if error.kind() == ErrorKind::WouldBlock => (0, Filled::Nothing),
            Err(_) => (0, Filled::End),
        };
        self.incoming.extend_from_slice(&self.chunk[..count]);
        filled
    }

    /// The range in [`Pipe::bytes`] of the next complete line, without its newline.
    pub(super) fn next_line(&mut self) -> Option<Range<usize>> {
        let from = self.scanned.max(self.taken);
        match memchr::memchr(b'\n', &self.incoming[from..]) {
            Some(at) => {
                let line = self.taken..from + at;
                self.taken = from + at + 1;
                Some(line)
            }
            None => {
                self.scanned = self.incoming.len();
                None
            }
        }
    }

    /// Whether the incomplete line exceeds the length limit.
    pub(super) fn is_overlong(&self) -> bool {
        self.incoming.len() - self.taken > FRAME_BYTES_MAX
    }

    /// Output since the last [`Pipe::forget`].
    pub(super) fn bytes(&self) -> &[u8] {
        &self.incoming
    }

    /// The output that has not been returned as lines.
    pub(super) fn rest(&self) -> &[u8] {
        &self.incoming[self.taken..]
    }

    /// Discards the consumed lines.
    pub(super) fn forget(&mut self) {
        self.incoming.drain(..self.taken);
        self.taken = 0;
        self.scanned = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_cut_wherever_reads_end() {
        let (_node_input, input) = io::pipe().unwrap();
        let (output, mut node) = io::pipe().unwrap();
        let mut pipe = Pipe::new(NodePipes { input, output }).unwrap();
        assert_eq!(pipe.fill(), Filled::Nothing);
        let mut lines = Vec::new();
        for part in ["a", "b\n\nc", "\nrest"] {
            node.write_all(part.as_bytes()).unwrap();
            assert_eq!(pipe.fill(), Filled::Some);
            while let Some(line) = pipe.next_line() {
                lines.push(String::from_utf8(pipe.bytes()[line].to_vec()).unwrap());
            }
        }
        assert_eq!(lines, ["ab", "", "c"]);
        assert_eq!(pipe.rest(), b"rest");
        pipe.forget();
        assert_eq!((pipe.bytes(), pipe.rest()), (&b"rest"[..], &b"rest"[..]));
        drop(node);
        assert_eq!(pipe.fill(), Filled::End);
    }

    #[test]
    fn what_a_full_pipe_does_not_take_is_sent_later() {
        let (mut node_input, input) = io::pipe().unwrap();
        let (output, _node) = io::pipe().unwrap();
        let mut pipe = Pipe::new(NodePipes { input, output }).unwrap();
        pipe.line().extend(std::iter::repeat_n(b'x', 1 << 20));
        pipe.send();
        assert!(pipe.has_unsent());
        let mut read = 0;
        let mut buffer = vec![0; 1 << 16];
        while read < 1 << 20 {
            read += node_input.read(&mut buffer).unwrap();
            pipe.send();
        }
        assert!(!pipe.has_unsent());
    }
}

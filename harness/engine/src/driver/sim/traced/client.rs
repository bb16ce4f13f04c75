//! Exchanges requests and replies with a client program that runs under ptrace.
//!
//! The client program translates the harness's requests into a product's own protocol. It runs only
//! while the driver runs the tracer, so a write to its stdin must not block. Requests that have
//! timed out are remembered, because a late reply is still checked.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, PipeWriter, Write as _};

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use protocol::NodeId;
use protocol::any::AnyRequest;
use protocol::framing::{FrameDecoder, Framing};
use protocol::lockstep::quoted;
use protocol::message::{Body, Envelope};

use crate::coordinator::OVERDUE_MAX;
use crate::driver::client_program::{Address, Answered};
use crate::driver::reply::Expected;

/// A pending request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Asked {
    /// A client's request.
    Try { client: usize, expected: Expected },
    /// A client's request that has timed out.
    Overdue { client: usize, expected: Expected },
    /// A health check of the node with this index.
    Status { node: usize },
}

/// A reply: the request, its `msg_id`, and the reply line.
pub(super) type Answer = (Asked, u64, Vec<u8>);

pub(super) struct ClientProgram {
    /// The program's id in the tracer.
    pub(super) id: usize,
    input: PipeWriter,
    /// Requests that do not fit into the pipe yet.
    unsent: Vec<u8>,
    decoder: FrameDecoder,
    waiting: BTreeMap<(NodeId, u64), Asked>,
    /// The keys of the latest [`Asked::Overdue`] requests, oldest first.
    overdue: VecDeque<(NodeId, u64)>,
}

impl ClientProgram {
    pub(super) fn new(id: usize, input: PipeWriter) -> io::Result<ClientProgram> {
        fcntl(&input, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        let decoder = FrameDecoder::new(Framing::Lines);
        let (waiting, overdue) = Default::default();
        Ok(ClientProgram { id, input, unsent: Vec::new(), decoder, waiting, overdue })
    }

    /// Sends a request to a node.
    pub(super) fn ask(
        &mut self,
        from: NodeId,
        node: &NodeId,
        msg_id: u64,
        request: AnyRequest,
        asked: Asked,
    ) {
        let body = Body { msg_id: Some(msg_id), in_reply_to: None, payload: request };
        let envelope = Envelope { src: from.clone(), dest: node.clone(), body };
        serde_json::to_writer(&mut self.unsent, &envelope).expect("a request is JSON");
        self.unsent.push(b'\n');
        self.waiting.insert((from, msg_id), asked);
        self.send();
    }

    /// Writes until the pipe is full. EPIPE is ignored, because the exit is reported separately.
    pub(super) fn send(&mut self) {
        while !self.unsent.is_empty() {
            match self.input.write(&self.unsent) {
                Ok(written) => drop(self.unsent.drain(..written)),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return,
            }
        }
    }

    /// Stops waiting for the reply to a request. Returns whether it was pending.
    pub(super) fn forget(&mut self, from: &NodeId, msg_id: u64) -> bool {
        let key = (from.clone(), msg_id);
        let Some(&Asked::Try { client, expected }) = self.waiting.get(&key) else {
            return matches!(self.waiting.remove(&key), Some(Asked::Status { .. }));
        };
        self.waiting.insert(key.clone(), Asked::Overdue { client, expected });
        self.overdue.push_back(key);
        for oldest in self.overdue.drain(..self.overdue.len().saturating_sub(OVERDUE_MAX)) {
            self.waiting.remove(&oldest);
        }
        true
    }

    /// Parses the program's output into replies and the first parse error.
    pub(super) fn printed(&mut self, bytes: &[u8]) -> (Vec<Answer>, Option<String>) {
        self.decoder.push(bytes);
        let (mut answers, mut odd) = (Vec::new(), None);
        loop {
            let line = match self.decoder.next_frame() {
                Ok(None) => break,
                Ok(Some(line)) => line.trim_ascii(),
                Err(error) => {
                    odd.get_or_insert(error.to_string());
                    break;
                }
            };
            match serde_json::from_slice::<Address>(line) {
                Ok(Address { dest, body: Answered { in_reply_to } }) => {
                    if let Some(asked) = self.waiting.remove(&(dest, in_reply_to)) {
                        answers.push((asked, in_reply_to, line.to_vec()));
                    }
                }
                Err(_) if line.is_empty() => {}
                Err(error) => {
                    odd.get_or_insert(format!("{error}: {}", quoted(line)));
                }
            }
        }
        (answers, odd)
    }
}

#[cfg(test)]
mod tests {
    use protocol::message::Request;

    use super::*;

    #[test]
    fn answers_find_their_requests_however_their_lines_are_cut() {
        let (_output, input) = io::pipe().unwrap();
        let mut program = ClientProgram::new(0, input).unwrap();
        let asked = |client| Asked::Try { client, expected: Expected::Known };
        let request = || AnyRequest::from(Request::Read { key: 1.into() });
        program.ask("c0".into(), &"n1".into(), 5, request(), asked(0));
        program.ask("c1".into(), &"n1".into(), 5, request(), asked(1));
        let line = |to: &str| {
            format!(r#"{{"src":"n1","dest":"{to}","body":{{"type":"read_ok","in_reply_to":5}}}}"#)
        };
        let text = format!("{}\n{}\nno JSON\n", line("c1"), line("c1"));
        let (first, rest) = text.as_bytes().split_at(20);
        assert!(program.printed(first).0.is_empty());
        let (answers, odd) = program.printed(rest);
        assert_eq!(
            answers,
            [(asked(1), 5, line("c1").into_bytes())],
            "the second one is a duplicate"
        );
        assert!(odd.is_some_and(|odd| odd.contains("no JSON")));
        assert!(program.forget(&"c0".into(), 5) && !program.forget(&"c1".into(), 5));
        let late = program.printed(format!("{}\n", line("c0")).as_bytes()).0;
        assert_eq!(late[0].0, Asked::Overdue { client: 0, expected: Expected::Known });
    }
}

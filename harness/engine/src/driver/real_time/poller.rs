//! Sends a node its health checks over a dedicated TCP connection that bypasses all faults.

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use cluster::net::DirectRoute;
use nix::sys::socket::{Shutdown, shutdown};
use protocol::NodeId;
use protocol::any::AnyRequest;
use protocol::message::{Body, Envelope};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::coordinator::event::{BreachKind, Event, Report};
use crate::driver::client_program::ClientProgram;
use crate::driver::health_check::{HealthCheck, Question};
use crate::driver::limits;
use crate::driver::reply::Answer;
use crate::driver::survey::Surveyor;

/// The maximum length of a reply.
const ANSWER_BYTES_MAX: u64 = 64 << 10;

/// Polls one node.
pub struct Poller {
    pub node: NodeId,
    /// The node's client address.
    pub address: SocketAddr,
    /// The route to that address, which bypasses the proxies.
    pub route: DirectRoute,
    /// The client program, if the system has one.
    pub program: Option<Arc<ClientProgram>>,
    /// The sender name of health checks.
    pub client: NodeId,
    /// The next `msg_id`, shared by all pollers.
    pub next_msg_id: Arc<AtomicU64>,
    /// The health-check state machine.
    pub check: HealthCheck,
    pub surveyor: Option<Surveyor>,
    /// Receives the results.
    pub events: mpsc::Sender<Event>,
}

/// The result of a request.
enum Response {
    /// The reply, or an unparsable line.
    Line(Vec<u8>),
    /// The connection succeeded, but the request timed out. Holds a description of any other
    /// output, and the part of the node contract that this output breaks.
    NoAnswer(String, Option<BreachKind>),
    /// The node refuses connections.
    Unreachable(String),
}

/// A connection that always ends with a FIN. A bare `close` sends an RST if data is unread.
struct Connection(BufReader<TcpStream>);

impl Drop for Connection {
    fn drop(&mut self) {
        // This fails only if the connection has ended already.
        let _ = shutdown(self.0.get_ref().as_raw_fd(), Shutdown::Write);
    }
}

impl Poller {
    /// Polls until the event receiver is dropped. `incarnation` tracks the running incarnation.
    pub async fn run(mut self, incarnation: Arc<AtomicU32>) {
        let mut connection = None;
        loop {
            let asked = incarnation.load(Ordering::Relaxed);
            loop {
                let events = self.check(asked, &mut connection).await;
                // If the node restarted meanwhile, the reply may be from the new incarnation.
                let is_same = incarnation.load(Ordering::Relaxed) == asked;
                let is_over = events.iter().any(|event| matches!(event, Event::Polled { .. }));
                let surveyor = self.surveyor.as_mut().filter(|_| is_same);
                let survey = surveyor.and_then(|it| it.survey(asked, &self.route.ports()));
                for event in events.into_iter().chain(survey) {
                    let event = match event {
                        Event::Polled { node, incarnation, .. } if !is_same => {
                            Event::Polled { node, incarnation, report: Report::Silent, raft: None }
                        }
                        event => event,
                    };
                    if self.events.send(event).await.is_err() {
                        return;
                    }
                }
                if is_over {
                    break;
                }
            }
            sleep(self.check.pause()).await;
        }
    }

    /// Sends one request. Unless the result includes [`Event::Polled`], the next request follows
    /// immediately.
    async fn check(&mut self, incarnation: u32, connection: &mut Option<Connection>) -> Vec<Event> {
        match self.check.question(incarnation) {
            Question::Known(report) => {
                // Reconnect: an idle connection may be stale.
                *connection = None;
                if self.program.is_some() {
                    let listens =
                        !self.route.ports().is_empty() || self.check.has_started(incarnation);
                    let report = if listens { report } else { Report::Silent };
                    return vec![Event::Polled {
                        node: self.node.clone(),
                        incarnation,
                        report,
                        raft: None,
                    }];
                }
                match self.connect().await {
                    Ok(fresh) => *connection = Some(fresh),
                    Err(error) => {
                        return self.check.unreachable(incarnation, &self.refused(&error));
                    }
                }
                vec![Event::Polled { node: self.node.clone(), incarnation, report, raft: None }]
            }
            Question::Ask(request) => match self.ask(request, connection).await {
                Response::Line(line) => self.check.answered(incarnation, &line),
                Response::NoAnswer(problem, kind) => {
                    let mut events = self.check.unanswered(incarnation, &problem);
                    if let Some(Event::Problem { suspect, .. }) = events.first_mut() {
                        *suspect = kind;
                    }
                    events
                }
                Response::Unreachable(problem) => self.check.unreachable(incarnation, &problem),
            },
        }
    }

    async fn connect(&self) -> io::Result<Connection> {
        let stream = timeout(limits::POLL_ANSWER, self.route.connect()).await??;
        Ok(Connection(BufReader::new(stream)))
    }

    fn refused(&self, error: &io::Error) -> String {
        format!("takes no connection at {}: {error}", self.address)
    }

    async fn ask(&self, request: AnyRequest, connection: &mut Option<Connection>) -> Response {
        if let Some(program) = &self.program {
            let msg_id = self.next_msg_id.fetch_add(1, Ordering::Relaxed);
            let answer = program.ask(&self.client, &self.node, msg_id, request);
            return match timeout(limits::POLL_PROGRAM, answer).await {
                Ok(Ok(line)) => Response::Line(line),
                Ok(Err(why)) => Response::Unreachable(why),
                Err(_) => {
                    Response::NoAnswer("has not answered the client program".to_owned(), None)
                }
            };
        }
        let mut stream = match connection.take() {
            Some(stream) => stream,
            None => match self.connect().await {
                Ok(stream) => stream,
                Err(error) => return Response::Unreachable(self.refused(&error)),
            },
        };
        let msg_id = self.next_msg_id.fetch_add(1, Ordering::Relaxed);
        let request = Envelope {
            src: self.client.clone(),
            dest: self.node.clone(),
            body: Body { msg_id: Some(msg_id), in_reply_to: None, payload: request },
        };
        let mut seen = Seen::default();
        let answer = converse(&mut stream, msg_id, &request, &mut seen);
        match timeout(limits::POLL_ANSWER, answer).await {
            Ok(Ok(line)) => {
                *connection = Some(stream);
                Response::Line(line)
            }
            Ok(Err(_)) | Err(_) => {
                let (problem, kind) = seen.problem();
                Response::NoAnswer(problem, kind)
            }
        }
    }
}

/// Unexpected output on a connection.
#[derive(Default)]
struct Seen {
    /// The line being read, possibly incomplete.
    line: Vec<u8>,
    /// The latest complete line that matches no request.
    stray: Option<String>,
}

impl Seen {
    fn problem(&self) -> (String, Option<BreachKind>) {
        match &self.stray {
            _ if !self.line.is_empty() => (
                format!("sends a line without a newline at its end: {}", shown(&self.line)),
                Some(BreachKind::Malformed),
            ),
            Some(stray) => (
                format!("answers without our `msg_id` as `in_reply_to`: {stray}"),
                Some(BreachKind::InReplyTo),
            ),
            None => ("takes connections and does not answer".to_owned(), None),
        }
    }
}

async fn converse(
    Connection(stream): &mut Connection,
    msg_id: u64,
    request: &Envelope<Body<AnyRequest>>,
    seen: &mut Seen,
) -> io::Result<Vec<u8>> {
    let mut line = serde_json::to_string(request).expect("a request is JSON");
    line.push('\n');
    stream.get_mut().write_all(line.as_bytes()).await?;
    loop {
        // The output may not be UTF-8.
        let bytes = &mut seen.line;
        let read = (&mut *stream).take(ANSWER_BYTES_MAX).read_until(b'\n', bytes).await?;
        if read == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if !bytes.trim_ascii().is_empty() {
            match Answer::parse(bytes) {
                // Skip replies to other requests until the timeout.
                Ok(answer) if answer.in_reply_to != Some(msg_id) => seen.stray = Some(shown(bytes)),
                _ => return Ok(std::mem::take(bytes)),
            }
        }
        bytes.clear();
    }
}

fn shown(bytes: &[u8]) -> String {
    const SHOWN_CHARS: usize = 200;
    String::from_utf8_lossy(bytes).trim_end().chars().take(SHOWN_CHARS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_connection_with_unread_data_ends_with_a_fin() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut node, _) = listener.accept().await.unwrap();
        node.write_all(b"late\n").await.unwrap();
        stream.readable().await.unwrap();

        drop(Connection(BufReader::new(stream)));
        assert_eq!(node.read(&mut [0]).await.unwrap(), 0);
    }

    #[test]
    fn what_came_in_place_of_an_answer_is_told() {
        let seen = |line: &[u8], stray: Option<&str>| {
            Seen { line: line.to_owned(), stray: stray.map(str::to_owned) }.problem().0
        };
        assert_eq!(seen(b"", None), "takes connections and does not answer");
        assert!(seen(b"{}", Some("{1}")).contains("without a newline at its end: {}"));
        assert!(seen(b"", Some("{1}")).ends_with("`in_reply_to`: {1}"));
    }
}

//! JSON lines over TCP, with threads per connection.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{self, SyncSender};
use std::thread;

use crate::{Json, Launch, OrExit, Request};

/// A longer line ends the input.
const MAX_LINE_BYTES: u64 = 64 << 20;
/// The limit on messages queued for a peer that is not reading. Further messages are dropped.
const MAX_QUEUED: usize = 1024;

/// Serves clients forever, and answers `hello` and invalid requests itself. `handle` runs on the
/// connection's thread; it may block, or pass the request on for a later [`Request::respond`].
pub fn serve_clients(launch: &Launch, features: &[&str], handle: impl Fn(Request) + Sync) -> ! {
    listen(&launch.client_addr, |stream| {
        let (connection, replies) = mpsc::channel();
        let writer = stream.try_clone().or_exit("duplicate a socket");
        thread::spawn(move || replies.iter().try_for_each(|reply| write_line(&writer, &reply)));
        for envelope in read_lines(stream) {
            let request = Request::new(launch, &envelope, Some(connection.clone()));
            match request.built_in_reply(launch, features) {
                Some(reply) => request.respond(reply),
                None => handle(request),
            }
        }
    })
}

pub(crate) fn listen(address: &str, serve: impl Fn(TcpStream) + Sync) -> ! {
    let listener = TcpListener::bind(address).or_exit(&format!("listen on {address}"));
    thread::scope(|scope| {
        loop {
            match listener.accept() {
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                accepted => {
                    let (stream, _) = accepted.or_exit("accept a connection");
                    scope.spawn(|| stream.set_nodelay(true).map(|()| serve(stream)));
                }
            }
        }
    })
}

/// A lossy queue to a peer. After an error, the next message dials again.
pub(crate) fn dial(address: String) -> SyncSender<Json> {
    let (sender, queue) = mpsc::sync_channel(MAX_QUEUED);
    let forward = move |first, queue: &mpsc::Receiver<Json>| {
        let stream = TcpStream::connect(&address)?;
        stream.set_nodelay(true)?;
        [first].into_iter().chain(queue).try_for_each(|message| write_line(&stream, &message))
    };
    thread::spawn(move || {
        for first in &queue {
            let _ = forward(first, &queue);
        }
    });
    sender
}

/// The complete lines up to EOF or an error; null for a line that is not JSON.
pub(crate) fn read_lines(input: impl Read) -> impl Iterator<Item = Json> {
    let mut input = BufReader::new(input);
    std::iter::from_fn(move || {
        let mut line = Vec::new();
        input.by_ref().take(MAX_LINE_BYTES).read_until(b'\n', &mut line).ok()?;
        line.ends_with(b"\n").then(|| serde_json::from_slice(&line).unwrap_or_default())
    })
}

fn write_line(mut stream: &TcpStream, message: &Json) -> io::Result<()> {
    stream.write_all(format!("{message}\n").as_bytes())
}

//! The built-in client program for nodes that speak the harness's own protocol. It relays requests
//! and replies in runs where the harness cannot connect to the nodes directly.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::process::ExitCode;

use serde_json::Value as Json;

use super::request_loop::{io_error_reply, serve};

/// The hidden subcommand.
pub const SUBCOMMAND: &str = "line-client";

/// Runs the client if `argv[1]` selects it. `argv[2]` is the nodes' port.
pub fn run_if_asked() -> Option<ExitCode> {
    let mut args = std::env::args().skip(1);
    if args.next()? != SUBCOMMAND {
        return None;
    }
    let Some(port) = args.next().and_then(|port| port.parse().ok()) else {
        eprintln!("whitewater: internal command, used for lockstep runs");
        return Some(ExitCode::from(2));
    };
    serve(move |node, message| {
        ask(node, port, message)
            .unwrap_or_else(|error| io_error_reply(&format!("{node}:{port}"), &error))
    });
    Some(ExitCode::SUCCESS)
}

/// Sends the message unchanged on a new connection, and returns the reply body.
fn ask(node: &str, port: u16, message: &Json) -> io::Result<Json> {
    let mut connection = TcpStream::connect((node, port))?;
    connection.set_nodelay(true)?;
    connection.write_all(format!("{message}\n").as_bytes())?;
    let mut line = String::new();
    BufReader::new(connection).read_line(&mut line)?;
    let mut answer: Json = serde_json::from_str(&line)?;
    Ok(answer["body"].take())
}

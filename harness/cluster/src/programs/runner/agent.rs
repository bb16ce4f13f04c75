//! Runs commands inside nodes, instead of on the clients' host.
//!
//! The *runner* is the helper process that executes a run's commands. A node with such commands has
//! its own runner, the agent. The runner on the clients' host forwards requests to it over a Unix
//! socket, which no network fault affects. A connection carries one request and its reply, each as
//! a line of JSON.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;

use serde::Deserialize as _;
use serde_json::{Value as Json, json};

use super::Runner;
use super::protocol::{Exited, Lost, Request};
use super::send::Failure;
use crate::host::guardian::ExitStatus;
use crate::host::supervisor::container::READY;

/// The size of `sun_path`; see unix(7).
const SUN_PATH_BYTES: usize = 108;

fn receive(stream: &UnixStream) -> Option<Json> {
    serde_json::from_str(&BufReader::new(stream).lines().next()?.ok()?).ok()
}

fn send(mut stream: &UnixStream, message: &Json) -> io::Result<()> {
    stream.write_all(format!("{message}\n").as_bytes())
}

impl Runner {
    /// The tracer does not mistake sockets with this prefix for those of the product.
    fn socket(&self, node: &str) -> PathBuf {
        let name = PathBuf::from(READY).join(format!(".whitewater-{node}"));
        let path = self.spec.records.join(&name);

        // Commands have their own working directory, so the runner is free to change its own.
        let is_relative = path.as_os_str().len() >= SUN_PATH_BYTES
            && std::env::set_current_dir(&self.spec.records).is_ok();
        if is_relative { name } else { path }
    }

    /// Serves as the agent of a node.
    pub(super) fn serve_as_agent(&'static self, node: &'static str) -> io::Result<()> {
        let _ = std::fs::remove_file(self.socket(node));
        for stream in UnixListener::bind(self.socket(node))?.incoming().flatten() {
            std::thread::spawn(move || send(&stream, &self.reply(node, &receive(&stream)?)).ok());
        }
        Ok(())
    }

    /// Whether the node can run its commands, or has none.
    pub(super) fn is_agent_ready(&self, node: &str) -> bool {
        !self.spec.homes.values().flatten().any(|it| it == node)
            || UnixStream::connect(self.socket(node)).is_ok()
    }

    pub(super) fn ask_agent(&self, node: &str, request: &Request) -> Result<Json, Lost> {
        let stream = UnixStream::connect(self.socket(node)).or(Err(Lost::BeforeItsStart))?;
        send(&stream, &json!(request)).or(Err(Lost::BeforeItsStart))?;
        receive(&stream).ok_or(Lost::WhileRunning)
    }

    /// The reply of a node's agent.
    pub(super) fn forward(&self, node: &str, request: &Request) -> Json {
        self.ask_agent(node, request).unwrap_or_else(|lost| {
            Failure { is_definite: lost == Lost::BeforeItsStart, why: format!("{node} is down") }
                .reply()
        })
    }

    /// Runs a test command inside a node.
    pub(super) fn run_in(&self, node: &str, request: &Request) -> io::Result<Exited> {
        let history_bytes = self.history_bytes();
        match self.ask_agent(node, request) {
            Ok(reply) => Exited::deserialize(&reply["exited"])
                .map_err(|_| io::Error::other(reply["text"].as_str().unwrap_or_default())),
            Err(lost) => {
                let status = ExitStatus::Signal { signal: nix::libc::SIGKILL, core: false };
                Ok(Exited { status, tail: Vec::new(), history_bytes, lost: Some(lost) })
            }
        }
    }
}

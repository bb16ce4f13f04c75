//! The reader and writer tasks for the pipes of a stdio node.

use std::io;
use std::os::fd::OwnedFd;

use protocol::framing::{FrameDecoder, Framing};
use protocol::lockstep::Breach;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::unix::pipe;
use tokio::sync::mpsc;

/// An event from a node's stdout reader.
#[derive(Debug)]
pub(super) enum NodeOutput {
    /// A line of the node's output.
    Line {
        node: usize,
        incarnation: u32,
        /// Without its newline.
        line: Vec<u8>,
    },
    /// The output violates the contract and cannot be parsed further.
    Broken { node: usize, incarnation: u32, breach: Breach },
    /// A timer expired without output.
    Nothing,
}

/// Sets `O_NONBLOCK`.
pub fn non_blocking(fd: OwnedFd) -> io::Result<OwnedFd> {
    use nix::fcntl::{FcntlArg, OFlag, fcntl};
    fcntl(&fd, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
    Ok(fd)
}

/// Writes to a node until it exits or the channel closes.
pub async fn write(mut input: pipe::Sender, mut lines: mpsc::Receiver<Vec<u8>>) {
    while let Some(line) = lines.recv().await {
        if input.write_all(&line).await.is_err() {
            return;
        }
    }
}

/// Reads a node's output until EOF.
pub(super) async fn read(
    mut output: pipe::Receiver,
    node: usize,
    incarnation: u32,
    outputs: mpsc::Sender<NodeOutput>,
) {
    let mut decoder = FrameDecoder::new(Framing::Lines);
    let mut buffer = vec![0; 64 << 10];
    loop {
        let Ok(read @ 1..) = output.read(&mut buffer).await else { return };
        decoder.push(&buffer[..read]);
        loop {
            let frame = match decoder.next_frame() {
                Ok(Some(line)) => {
                    let line = line.trim_ascii_end().to_vec();
                    if line.is_empty() {
                        continue;
                    }
                    NodeOutput::Line { node, incarnation, line }
                }
                Ok(None) => break,
                Err(_) => NodeOutput::Broken { node, incarnation, breach: Breach::LineTooLong },
            };
            let is_broken = matches!(frame, NodeOutput::Broken { .. });
            if outputs.send(frame).await.is_err() || is_broken {
                return;
            }
        }
    }
}

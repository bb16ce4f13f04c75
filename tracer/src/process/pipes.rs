//! Pipes between programs and the caller. They are filled and drained only at fixed points of the
//! schedule, so the caller's speed cannot affect a run.

use std::io::{self, PipeReader, PipeWriter, Read as _, Write as _};

use nix::fcntl::{FcntlArg, OFlag, fcntl};

use crate::fs::directory::{Inode, inode_of};

type Sink = Box<dyn FnMut(&[u8]) + Send + Sync>;
type Source = Box<dyn FnOnce() -> Vec<u8> + Send + Sync>;

/// An input that no program has read yet. It holds a placeholder byte, and so polls as readable.
struct Unread {
    inode: Inode,
    ends: (PipeReader, PipeWriter),
    source: Source,
}

/// An input with data left. Its read end stays open, to prevent SIGPIPE.
struct Input {
    ends: (PipeReader, PipeWriter),
    data: Vec<u8>,
    written: usize,
}

#[derive(Default)]
pub(crate) struct Pipes {
    outputs: Vec<(PipeReader, Sink)>,
    unread: Vec<Unread>,
    inputs: Vec<Input>,
}

impl Pipes {
    pub(crate) fn add_output(&mut self, sink: Sink) -> io::Result<PipeWriter> {
        let (reader, writer) = io::pipe()?;
        fcntl(&reader, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        self.outputs.push((reader, sink));
        Ok(writer)
    }

    pub(crate) fn add_input(&mut self, source: Source) -> io::Result<PipeReader> {
        let (reader, mut writer) = io::pipe()?;
        fcntl(&writer, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        writer.write_all(&[0])?;
        let (inode, ends) = (inode_of(&reader)?, (reader.try_clone()?, writer));
        self.unread.push(Unread { inode, ends, source });
        Ok(reader)
    }

    /// Fills an input pipe from its source on first use. Call this before each read from a pipe.
    pub(crate) fn before_read(&mut self, pipe: Inode) {
        let Some(at) = self.unread.iter().position(|it| it.inode == pipe) else { return };
        let Unread { mut ends, source, .. } = self.unread.remove(at);
        // Only vmsplice(2) can have taken the placeholder.
        if rustix::io::ioctl_fionread(&ends.0).is_ok_and(|bytes| bytes > 0) {
            let _ = ends.0.read_exact(&mut [0]);
        }
        self.inputs.push(Input { ends, data: source(), written: 0 });
        self.fill();
    }

    /// Writes as much input as fits, and closes each pipe at the end of its data.
    pub(crate) fn fill(&mut self) {
        self.inputs.retain_mut(|Input { ends, data, written }| {
            *written += ends.1.write(&data[*written..]).unwrap_or(0);
            *written < data.len()
        });
    }

    /// Passes output to the sinks. Calling this before each write preserves the order across pipes.
    pub(crate) fn drain(&mut self) {
        self.outputs.retain_mut(|(reader, sink)| {
            let mut bytes = Vec::new();
            // Ok means EOF; an open, empty pipe gives EAGAIN.
            let is_open = reader.read_to_end(&mut bytes).is_err();
            if !bytes.is_empty() {
                sink(&bytes);
            }
            is_open
        });
    }
}

impl Drop for Pipes {
    fn drop(&mut self) {
        self.drain();
    }
}

//! The socket to gdb, and the state of the remote protocol.

use std::io::{self, BufRead as _, BufReader, BufWriter, ErrorKind, Write as _};
use std::os::fd::AsFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use gdbstub::stub::state_machine::GdbStubStateMachine as State;
use gdbstub::stub::{GdbStub, MultiThreadStopReason};
use nix::poll::{PollFd, PollFlags, poll};

use super::target::Target;

const PACKET_BYTES: usize = 64 << 10;
/// The interval at which a wait for gdb checks for cancellation.
const WAIT_MS: u16 = 100;

pub(super) type Reason = MultiThreadStopReason<u64>;

/// gdbstub writes single bytes.
struct Output(BufWriter<UnixStream>);

impl gdbstub::conn::Connection for Output {
    type Error = io::Error;

    fn write(&mut self, byte: u8) -> io::Result<()> {
        self.0.write_all(&[byte])
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

fn is_readable(socket: impl AsFd, timeout_ms: u16) -> bool {
    poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)], timeout_ms) == Ok(1)
}

/// Methods return `None` once gdb has left, or the session was cancelled.
pub(super) struct Connection {
    state: Option<State<'static, Target, Output>>,
    input: BufReader<UnixStream>,
    cancelled: Arc<AtomicBool>,
    /// The user has pressed Ctrl-C, perhaps during a stop that gdb did not show.
    pub(super) is_interrupted: bool,
}

impl Connection {
    pub(super) fn accept(
        listener: &UnixListener,
        target: &mut Target,
        cancelled: Arc<AtomicBool>,
    ) -> Option<Connection> {
        while !is_readable(listener, WAIT_MS) {
            if cancelled.load(SeqCst) {
                return None;
            }
        }
        let (socket, _) = listener.accept().ok()?;
        socket.set_read_timeout(Some(Duration::from_millis(WAIT_MS.into()))).ok()?;

        let output = Output(BufWriter::new(socket.try_clone().ok()?));
        let stub = GdbStub::builder(output).packet_buffer_size(PACKET_BYTES).build().ok()?;
        let state = stub.run_state_machine(target).ok();
        Some(Connection { state, input: BufReader::new(socket), cancelled, is_interrupted: false })
    }

    /// Reports a stop, unless gdb has only just connected, and answers until gdb resumes.
    pub(super) fn serve(&mut self, target: &mut Target, reason: Reason) -> Option<()> {
        self.state = match self.state.take()? {
            State::Running(stub) => stub.report_stop(target, reason).ok(),
            idle => Some(idle),
        };
        loop {
            match self.state.as_mut()? {
                State::Running(stub) => return stub.borrow_conn().0.flush().ok(),
                State::Disconnected(_) => return None,
                _ => self.receive(target)?,
            }
        }
    }

    /// Takes what gdb has sent while the inferior runs.
    pub(super) fn poll(&mut self, target: &mut Target) -> Option<()> {
        while !self.input.buffer().is_empty() || is_readable(self.input.get_ref(), 0) {
            self.receive(target)?;
        }
        Some(())
    }

    fn receive(&mut self, target: &mut Target) -> Option<()> {
        let byte = match self.input.fill_buf().map_err(|error| error.kind()) {
            Err(ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                return (!self.cancelled.load(SeqCst)).then_some(());
            }
            bytes => *bytes.ok()?.first()?,
        };
        if let Some(request) = self.input.buffer().strip_prefix(b"$qGetTLSAddr:")
            && let [arguments @ .., b'#', _, _] = request
        {
            // gdbstub lacks this packet.
            let address = target.tls_address(&String::from_utf8_lossy(arguments));
            self.input.consume(self.input.buffer().len());
            self.send(&address.map_or("E01".to_owned(), |it| format!("{it:016x}")));
            return Some(());
        }
        // The harness's Python extension sends this, and gdbstub answers that it is unknown.
        if self.input.buffer().starts_with(b"$qAnnounced#") {
            target.inferior.announce();
        }
        self.input.consume(1);

        let next = match self.state.take()? {
            State::Idle(stub) => stub.incoming_data(target, byte),
            State::Running(stub) => stub.incoming_data(target, byte),
            _ => return None,
        };
        self.state = match next.inspect_err(|error| tracing::warn!(%error, "gdb is lost")).ok()? {
            State::CtrlCInterrupt(stub) => {
                self.is_interrupted = true;
                stub.interrupt_handled(target, None::<Reason>).ok()
            }
            state => Some(state),
        };
        Some(())
    }

    /// Prints a line on gdb's console, while the inferior runs. gdbstub sends `O` packets only for
    /// monitor commands.
    pub(super) fn say(&mut self, line: &str) {
        self.send(&format!("O{}", hex::encode(format!("{line}\n"))));
    }

    fn send(&mut self, packet: &str) {
        let checksum = packet.bytes().fold(0, u8::wrapping_add);
        // The next read notices if gdb has left.
        let _ = self.input.get_mut().write_all(format!("${packet}#{checksum:02x}").as_bytes());
    }
}

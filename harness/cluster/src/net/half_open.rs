//! The surviving side of a half-open connection, in real time.
//!
//! Closing the proxy's socket would notify the node, and an open socket answers keepalive probes.
//! So a socket filter drops every segment, and the socket's drop counter shows when the node has
//! sent one. Once the fault is healed and the node has sent a segment, the proxy answers with an
//! RST.

use std::os::fd::{AsFd as _, AsRawFd as _};
use std::sync::Arc;

use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::effect::FaultId;
use super::limits;
use super::links::LinkState;
use super::shared::{CutReason, Registration, Shared};
use super::socket_filter::{drop_incoming, drops};

/// Holds the socket until its RST is due. `link` leads to the surviving node.
pub(super) async fn hold(
    shared: Arc<Shared>,
    [link, reverse]: [Arc<LinkState>; 2],
    fault: FaultId,
    socket: TcpStream,
) {
    let cut = async {
        while let Some(mut registration) = Registration::new(&shared, &link, &reverse)
            && matches!((&mut registration.cut).await, Ok(CutReason::HalfOpen { .. }))
        {}
    };
    let detected = async {
        // Attach the filter only after the node has acknowledged all data. If the filter dropped an
        // ACK, the proxy would retransmit, and that restarts the node's keepalive timer.
        let _ = timeout(limits::DELAYED_ACK_MAX, until(|| !has_unacked_data(&socket))).await;
        let before = drops(socket.as_fd()).filter(|_| drop_incoming(socket.as_fd(), true).is_ok());
        let mut table = shared.table.subscribe();
        let _ =
            table.wait_for(|it| it.rules(link.index).half_open_by().all(|by| by != fault)).await;
        // Without the filter or the drop counter, keepalive probes cannot be detected, so the
        // connection is reset at the heal.
        let has_sent =
            || before.is_none() || drops(socket.as_fd()) != before || is_readable(&socket);
        let _ = timeout(limits::HALF_OPEN_MAX, until(has_sent)).await;
        shared.unblocked(&[&link, &reverse], |_| {}).await;
    };
    tokio::select! {
        () = cut => {}
        () = detected => {}
    }
}

async fn until(holds: impl Fn() -> bool) {
    while !holds() {
        sleep(limits::HALF_OPEN_POLL).await;
    }
}

fn is_readable(socket: &TcpStream) -> bool {
    poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO) == Ok(1)
}

fn has_unacked_data(socket: &TcpStream) -> bool {
    let mut bytes: libc::c_int = 0;
    // SAFETY: TIOCOUTQ writes one int.
    unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
    bytes > 0
}

//! A proxied connection: two flows, and the propagation of its end.
//!
//! A FIN in one direction is forwarded as a half-close, and an error on one side resets the other.
//! Both travel along a link, and wait while it is blocked. A cut resets both sides at once.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};

use nix::sys::socket::{setsockopt, sockopt};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::TcpStream;
use tokio::sync::oneshot;

use super::counters::LiveCounters;
use super::firewall::Filtered;
use super::flow::{Flow, FlowEnd};
use super::half_open;
use super::links::LinkState;
use super::shared::{CutReason, Shared};

/// One side of a connection.
pub(super) trait Side: Send {
    /// Whether this side is a built-in client.
    const IS_CLIENT: bool;

    type Reader<'a>: AsyncRead + Unpin + Send
    where
        Self: 'a;
    type Writer<'a>: AsyncWrite + Unpin + Send
    where
        Self: 'a;

    fn halves(&mut self) -> (Self::Reader<'_>, Self::Writer<'_>);

    /// Closes this side gracefully. Merely dropping it is a reset.
    fn finish(self);

    /// Resets this side.
    fn reset(self, why: Broken);

    /// The TCP socket of this side. If it has none, the side is dropped, which resets it.
    fn into_socket(self) -> Option<TcpStream>;
}

/// Why a side was reset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Broken {
    /// The other side broke.
    Peer,
    /// The harness cut the connection.
    Cut,
}

impl Side for Filtered<TcpStream> {
    const IS_CLIENT: bool = false;

    type Reader<'a> = tokio::net::tcp::ReadHalf<'a>;
    type Writer<'a> = tokio::net::tcp::WriteHalf<'a>;

    fn halves(&mut self) -> (Self::Reader<'_>, Self::Writer<'_>) {
        self.split()
    }

    fn into_socket(self) -> Option<TcpStream> {
        Some(self.release())
    }

    fn finish(self) {
        let linger = nix::libc::linger { l_onoff: 0, l_linger: 0 };
        // This fails only if the socket is gone.
        let _ = setsockopt(&*self, sockopt::Linger, &linger);
    }

    fn reset(self, _why: Broken) {
        // `reset_when_dropped` has set a zero linger time.
        drop(self);
    }
}

/// Makes dropping this socket send an RST, so that a cancelled or panicking task cannot look like a
/// graceful close. [`Side::finish`] undoes it.
pub(super) fn reset_when_dropped(stream: TcpStream) -> io::Result<TcpStream> {
    stream.set_zero_linger()?;
    Ok(stream)
}

/// The harness's end of a client's connection: two in-process pipes.
pub(super) struct ClientSide {
    from_client: DuplexStream,
    to_client: DuplexStream,
    /// Tells the client how the connection ended; `None`: gracefully.
    broken: Arc<Mutex<Option<Broken>>>,
    on_drop: Option<Broken>,
}

impl Side for ClientSide {
    const IS_CLIENT: bool = true;

    type Reader<'a> = &'a mut DuplexStream;
    type Writer<'a> = &'a mut DuplexStream;

    fn halves(&mut self) -> (Self::Reader<'_>, Self::Writer<'_>) {
        (&mut self.from_client, &mut self.to_client)
    }

    fn into_socket(self) -> Option<TcpStream> {
        None
    }

    fn finish(mut self) {
        self.on_drop = None;
    }

    fn reset(mut self, why: Broken) {
        self.on_drop = Some(why);
    }
}

impl ClientSide {
    /// The harness's end of the two pipes; dropping it is a reset.
    pub(super) fn new(
        from_client: DuplexStream,
        to_client: DuplexStream,
        broken: Arc<Mutex<Option<Broken>>>,
    ) -> Self {
        ClientSide { from_client, to_client, broken, on_drop: Some(Broken::Peer) }
    }
}

impl Drop for ClientSide {
    fn drop(&mut self) {
        // Record the reason before the pipes close, so that the client finds it at EOF.
        *self.broken.lock().unwrap_or_else(PoisonError::into_inner) = self.on_drop;
    }
}

enum BrokenSide {
    Near,
    Far,
    /// The near side is a client that closed its connection before a reply arrived.
    ClosedClient,
}

/// Proxies a connection between the dialling side `near` and `far` until it ends. `forward` is the
/// link from `near` to `far`.
pub(super) async fn proxy_connection<S: Side>(
    shared: &Arc<Shared>,
    (forward, reverse): (&Arc<LinkState>, &Arc<LinkState>),
    mut near: S,
    far: TcpStream,
    cut: &mut oneshot::Receiver<CutReason>,
) {
    let mut far = shared.firewall.connection(far, reverse, forward);
    let end = tokio::select! {
        biased;
        why = &mut *cut => Err(why.ok()),
        end = both_flows(shared, (forward, reverse), &mut near, &mut far) => Ok(end),
    };

    let why = match end {
        // Both FINs have been forwarded.
        Ok(None) => {
            near.finish();
            far.finish();
            return;
        }

        Ok(Some(broken)) => {
            // The RST travels on the link that leads away from the broken side.
            let links: [&LinkState; 1] = match broken {
                BrokenSide::Near | BrokenSide::ClosedClient => [forward],
                BrokenSide::Far => [reverse],
            };
            let why = tokio::select! {
                biased;
                _ = cut => Broken::Cut,
                () = shared.unblocked(&links, |_| {}) => Broken::Peer,
            };

            // A late reply can end the flows before the client's FIN has been forwarded. The node
            // must read that FIN, and not the RST that answers its reply.
            if why == Broken::Peer && matches!(broken, BrokenSide::ClosedClient) {
                let _ = far.shutdown().await;
            }
            why
        }

        Err(Some(CutReason::HalfOpen { fault, link })) => {
            // Keep the socket of the link's receiver. The sender's side is dropped, which resets
            // it.
            let (links, survivor) = match link == forward.index {
                true => ([forward, reverse], far.into_socket()),
                false => ([reverse, forward], near.into_socket()),
            };
            if let Some(socket) = survivor {
                LiveCounters::add(&shared.counters.of(fault).connections_half_open, 1);
                shared.io_threads.spawn(half_open::hold(
                    Arc::clone(shared),
                    links.map(Arc::clone),
                    fault,
                    socket,
                ));
            }
            return;
        }
        Err(_) => Broken::Cut,
    };

    near.reset(why);
    far.reset(why);
}

async fn both_flows<S: Side>(
    shared: &Arc<Shared>,
    (forward, reverse): (&Arc<LinkState>, &Arc<LinkState>),
    near: &mut S,
    far: &mut TcpStream,
) -> Option<BrokenSide> {
    let tapped =
        shared.tap.get().and_then(|tap| tap.open(&forward.link, far.peer_addr().ok()?.port()));
    let (near_reader, near_writer) = near.halves();
    let (far_reader, far_writer) = far.split();
    let outbound = Flow::new(shared, forward, tapped).run(near_reader, far_writer);
    let inbound = Flow::new(shared, reverse, tapped).run(far_reader, near_writer);
    tokio::pin!(outbound, inbound);
    let (mut outbound_ended, mut inbound_ended) = (false, false);
    while !(outbound_ended && inbound_ended) {
        let broken = tokio::select! {
            end = &mut outbound, if !outbound_ended => {
                outbound_ended = true;
                broken_side(shared, forward, end, BrokenSide::Near, BrokenSide::Far)
            }
            end = &mut inbound, if !inbound_ended => {
                inbound_ended = true;
                // A fault that resets the connection gives another kind of error.
                let is_closed = matches!(&end, FlowEnd::DestinationBroke(error)
                    if error.kind() == io::ErrorKind::BrokenPipe);
                let near = match S::IS_CLIENT && is_closed {
                    true => BrokenSide::ClosedClient,
                    false => BrokenSide::Near,
                };
                broken_side(shared, reverse, end, BrokenSide::Far, near)
            }
        };
        if broken.is_some() {
            return broken;
        }
    }
    None
}

fn broken_side(
    shared: &Shared,
    link: &LinkState,
    end: FlowEnd,
    source: BrokenSide,
    destination: BrokenSide,
) -> Option<BrokenSide> {
    let note = |error: io::Error, what: &str| {
        tracing::debug!(link = %link.link, %error, "{what} broke");
    };
    match end {
        FlowEnd::Finished => None,
        FlowEnd::SourceBroke(error) => {
            note(error, "source");
            Some(source)
        }
        FlowEnd::DestinationBroke(error) => {
            note(error, "destination");
            Some(destination)
        }
        FlowEnd::Breach(problem) => {
            shared.breach(&link.link, problem);
            Some(source)
        }
    }
}

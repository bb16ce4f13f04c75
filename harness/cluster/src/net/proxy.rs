//! The TCP proxy for the connections from one node to one peer.

use std::io::ErrorKind;
use std::os::fd::AsFd;
use std::sync::Arc;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use super::connection::{Broken, Side, proxy_connection, reset_when_dropped};
use super::counters::LiveCounters;
use super::effect::{Delivery, FaultId};
use super::firewall::Filtered;
use super::limits;
use super::links::LinkState;
use super::route::{OnDrop, Route};
use super::shared::{Registration, Shared};

/// The proxy for the connections that `forward.from` dials to `forward.to`.
pub(super) struct Proxy {
    pub(super) shared: Arc<Shared>,
    pub(super) forward: Arc<LinkState>,
    pub(super) reverse: Arc<LinkState>,
    /// The route to `forward.to`.
    pub(super) target: Route,
    /// Every task holds a clone, so that shutdown can wait for the last one.
    pub(super) alive: mpsc::Sender<()>,
}

impl Proxy {
    /// See [`super::firewall::Firewall::listener`].
    pub(super) fn filter(&self, listener: TcpListener, is_open: bool) -> Filtered<TcpListener> {
        self.shared.firewall.listener(listener, &self.forward, &self.reverse, is_open)
    }

    /// Accepts connections until it is cancelled. Their number has no limit of its own, at which
    /// abandoned connections would make the target unreachable.
    pub(super) async fn accept(self: Arc<Self>, listener: &TcpListener) {
        let proxy = self;
        loop {
            match listener.accept().await {
                Ok((near, _)) => {
                    let proxy = Arc::clone(&proxy);
                    let near = reset_when_dropped(near).and_then(TcpStream::into_std);
                    let Ok(near) = near else { continue };
                    let shared = Arc::clone(&proxy.shared);
                    shared.io_threads.spawn(async move {
                        if let Ok(near) = TcpStream::from_std(near) {
                            proxy.serve(near).await;
                        }
                    });
                }
                Err(error) => {
                    let link = &proxy.forward.link;
                    super::descriptors::note(&error);
                    tracing::warn!(%link, %error, "cannot accept a peer's connection");
                    tokio::time::sleep(limits::ACCEPT_RETRY).await;
                }
            }
        }
    }

    async fn serve(&self, near: TcpStream) {
        let _alive = self.alive.clone();
        let (forward, reverse) = (&self.forward, &self.reverse);
        let near = self.shared.firewall.connection(near, forward, reverse);
        let Some(mut registration) = Registration::new(&self.shared, forward, reverse) else {
            near.reset(Broken::Cut);
            return;
        };
        // The connection is registered before this check, so that a cut between the check and the
        // dial is not missed.
        if let Some(fault) = self.shared.cut_by(forward, reverse) {
            if registration.withdraw() {
                let counters = self.shared.counters.of(fault);
                LiveCounters::add(&counters.connections_refused, 1);
            }
            near.reset(Broken::Cut);
            return;
        }
        let dialled = tokio::select! {
            biased;
            _ = &mut registration.cut => Dialled::Cut,
            dialled = self.dial(&near) => dialled,
        };
        match dialled {
            Dialled::To(far) => {
                // Nagle's algorithm would add a delay that no fault asked for.
                let _ = near.set_nodelay(true);
                proxy_connection(
                    &self.shared,
                    (forward, reverse),
                    near,
                    far,
                    &mut registration.cut,
                )
                .await;
            }
            Dialled::Refused | Dialled::GivenUp => near.reset(Broken::Peer),
            Dialled::Cut => near.reset(Broken::Cut),
        }
    }

    /// Dials the target. On a stream link this waits until neither direction is blocked. On a lossy
    /// link it connects at once, and the rules apply to each message.
    async fn dial(&self, near: &TcpStream) -> Dialled {
        let links: [&LinkState; 2] = [&self.forward, &self.reverse];
        let mut has_waited = false;
        loop {
            let count = |fault: FaultId| {
                has_waited = true;
                LiveCounters::add(&self.shared.counters.of(fault).dials_held, 1);
            };
            if self.forward.delivery == Delivery::Stream {
                self.shared.unblocked(&links, count).await;
            }
            if has_waited && gave_up(near) {
                // On a real network its SYN would never have arrived, so its data must not either.
                return Dialled::GivenUp;
            }

            if let Some(netns) = self.shared.namespaces.get(&self.forward.link.from) {
                netns.publish_ports(true).await;
            }
            match self.target.dial(OnDrop::Reset).await {
                Ok(far) => return Dialled::To(far),
                // The target's accept queue is full. Only the dialler decides when to give up.
                Err(error) if error.kind() == ErrorKind::TimedOut => has_waited = true,
                Err(error) => {
                    tracing::debug!(link = %self.forward.link, %error, "peer does not answer");
                    // The RST cannot cross a blocked link either.
                    self.shared.unblocked(&links, |_| {}).await;
                    return Dialled::Refused;
                }
            }
        }
    }
}

enum Dialled {
    To(TcpStream),
    Refused,
    GivenUp,
    Cut,
}

/// Whether the dialling side has closed its connection. Polls the kernel, because the runtime's
/// readiness may be stale.
fn gave_up(near: &TcpStream) -> bool {
    let peer_ended = PollFlags::from_bits_retain(nix::libc::POLLRDHUP);
    let mut fds = [PollFd::new(near.as_fd(), peer_ended)];
    match poll(&mut fds, PollTimeout::ZERO) {
        // nix has no flag for POLLRDHUP, so `revents` returns `None` when it is set.
        Ok(_) => fds[0].revents().is_none_or(|events| !events.is_empty()),
        Err(_) => false,
    }
}

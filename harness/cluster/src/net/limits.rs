//! The network's timeouts and bounds.

use std::time::Duration;

/// Bytes read from a connection at once.
pub(super) const READ_BYTES: usize = 32 << 10;
/// The read buffer grows to this size on a busy connection without rules.
pub(super) const READ_BYTES_MAX: usize = 512 << 10;
/// A flow stops reading when this many bytes are queued.
pub(super) const PENDING_BYTES_MAX: usize = 4 << 20;
/// A flow stops reading when this many messages are queued.
pub(super) const PENDING_MESSAGES_MAX: usize = 8 << 10;
/// Beyond this many withheld messages or bytes, a router delivers the oldest.
pub(super) const WITHHELD_MESSAGES_MAX: usize = 32 << 10;
pub(super) const WITHHELD_BYTES_MAX: usize = 64 << 20;
/// The maximum number of shared secrets that a man in the middle caches.
pub(super) const SECRETS_CACHED_MAX: usize = 1024;
/// Characters of a decrypted message that are kept as evidence.
pub(super) const PLAINTEXT_CHARS_MAX: usize = 400;
/// The buffer size of the pipes between a client and its connection task.
pub(super) const CLIENT_PIPE_BYTES: usize = 64 << 10;
pub(super) const IO_THREADS_MAX: usize = 8;
/// How long an I/O thread busy-polls for the next message of a burst.
pub(super) const BUSY_POLL: Duration = Duration::from_micros(30);
/// A connect to a node counts as refused after this long.
pub(super) const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// The accept queue of a proxy. The kernel caps it at `net.core.somaxconn`.
pub(super) const BACKLOG: u32 = 4_096;
/// Pause after a failed `accept`, which mostly means that descriptors ran out.
pub(super) const ACCEPT_RETRY: Duration = Duration::from_millis(20);
/// The number of nodes that fit into one /24.
pub(super) const NODES_MAX: usize = 120;
/// Subnets tried before giving up.
pub(super) const SUBNET_DRAWS_MAX: u64 = 256;
/// Ports tried for one node before giving up.
pub(super) const PORT_DRAWS_MAX: u64 = 512;
/// Lowest port handed out.
pub(super) const PORT_MIN: u16 = 10_000;
/// Bytes of a message searched for its `type`.
pub(super) const KIND_SCAN_BYTES_MAX: usize = 64 << 10;
/// The maximum length of a message's `type`. A longer one is ignored.
pub(super) const KIND_BYTES_MAX: usize = 64;
/// The number of message types that one flow interns.
pub(super) const KINDS_INTERNED_MAX: usize = 32;
/// The number of framing breaches that are recorded.
pub(super) const BREACHES_MAX: usize = 16;
/// Longest wait for a node's delayed ACK; Linux's `TCP_DELACK_MAX` is 200 ms.
pub(super) const DELAYED_ACK_MAX: Duration = Duration::from_millis(250);
/// After a heal, a proxy probes an idle connection at this interval, in seconds.
pub(super) const KEEPALIVE_S: u32 = 1;
/// Linux's maximum for `TCP_KEEPCNT`.
pub(super) const KEEPALIVE_PROBES_MAX: u32 = 127;
/// The time for a retransmission to cross the proxy, and for the backlog to follow it.
pub(super) const RETRANSMISSION_SLACK: Duration = Duration::from_millis(200);
/// The number of a peer's former ports on which a partition still drops SYNs.
pub(super) const CLOSED_PORTS_KEPT: usize = 64;
/// How often a half-open connection is checked for segments.
pub(super) const HALF_OPEN_POLL: Duration = Duration::from_millis(25);
/// A silent half-open connection is reset this long after the heal, to free its descriptor.
pub(super) const HALF_OPEN_MAX: Duration = Duration::from_secs(600);

//! Copies the bytes of proxied connections to an observer, before they are forwarded.

use super::effect::Link;
use super::record::MessageRecord;

/// Edits the bytes that an endpoint sends, before they are forwarded.
pub type Rewrite = std::sync::Arc<dyn Fn(&protocol::NodeId, &mut [u8]) + Send + Sync>;

/// Called on the I/O threads, so its methods must not block.
pub trait Tap: Send + Sync {
    /// Called when `link.from` connects to a port. Returns a connection id if the port is tapped.
    fn open(&self, link: &Link, port: u16) -> Option<u64>;
    /// The next bytes of one direction, with their expected fate.
    fn send(&self, conn: u64, data: &[u8], segment: MessageRecord);
    /// One direction has ended.
    fn close(&self, conn: u64, link: &Link);
}

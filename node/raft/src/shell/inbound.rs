//! Demultiplexes stdin, which carries both peer messages and client requests.

use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::message::{Body, Envelope};

use crate::core::Message;

use super::client_codec::{self, ClientMessage, Refusal};
use super::peer_codec;

/// A decoded line.
#[derive(Debug)]
pub enum Inbound {
    Peer {
        from: NodeId,
        message: Message,
    },
    Client(ClientMessage),
    /// The error reply to an invalid client request.
    Refused(Envelope<Body<AnyReply>>),
}

/// Decodes a line as a peer message or, failing that, as a client request. Returns `None` for a
/// peer's malformed line, which counts as a lost message.
pub fn decode(line: &[u8], node: &NodeId, peers: &[NodeId]) -> Option<Inbound> {
    let error = match peer_codec::decode(line, node, peers) {
        Ok((from, message)) => return Some(Inbound::Peer { from, message }),
        Err(error) => error,
    };
    match client_codec::decode(line, node) {
        Ok(message) => Some(Inbound::Client(message)),
        Err(refusal) => {
            let Refusal(reply) = *refusal;
            if peers.contains(&reply.dest) {
                tracing::warn!(peer = %reply.dest, %error, "dropped a peer's message");
                return None;
            }
            Some(Inbound::Refused(reply))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_and_clients_are_distinguished() {
        let (node, peers) = (NodeId::new("n1"), [NodeId::new("n2")]);
        let decode = |line: &str| super::decode(line.as_bytes(), &node, &peers);
        let vote = r#"{"src":"n2","dest":"n1","body":{"type":"vote","term":1,"granted":true}}"#;
        std::assert_matches!(decode(vote), Some(Inbound::Peer { .. }));
        let read = r#"{"src":"c1","dest":"n1","body":{"type":"read","msg_id":1,"key":"x"}}"#;
        std::assert_matches!(decode(read), Some(Inbound::Client(_)));
        let fly = r#"{"src":"c1","dest":"n1","body":{"type":"fly","msg_id":1}}"#;
        std::assert_matches!(decode(fly), Some(Inbound::Refused(_)));
        let broken = r#"{"src":"n2","dest":"n1","body":{"type":"vote","term":1}}"#;
        assert!(decode(broken).is_none());
    }
}

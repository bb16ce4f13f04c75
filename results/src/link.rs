//! The names of links and messages in faults and triggers: `n1->n2`, and `n1->n2#17` for message 17
//! on that link.

use std::fmt;

use protocol::NodeId;

/// One direction of traffic between two endpoints.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Link {
    /// The sending node or client. In a trigger, `*` matches any.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
}

impl Link {
    /// The link from `from` to `to`.
    pub fn new(from: impl Into<NodeId>, to: impl Into<NodeId>) -> Link {
        Link { from: from.into(), to: to.into() }
    }

    /// The link in the opposite direction.
    pub fn reversed(&self) -> Link {
        Link::new(self.to.clone(), self.from.clone())
    }

    /// Parses `n1->n2`.
    pub fn parse(name: &str) -> Option<Link> {
        let (from, to) = name.split_once("->")?;
        let is_link = !from.is_empty() && !to.is_empty();
        is_link.then(|| Link::new(from, to))
    }
}

impl fmt::Display for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}->{}", self.from, self.to)
    }
}

/// A message, identified by its link and sequence number.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct LinkMessage {
    /// The link.
    pub link: Link,
    /// The sequence number on the link.
    pub number: u64,
}

impl LinkMessage {
    /// Parses `n1->n2#17`.
    pub fn parse(name: &str) -> Option<LinkMessage> {
        let (link, number) = name.rsplit_once('#')?;
        Some(LinkMessage { link: Link::parse(link)?, number: number.parse().ok()? })
    }
}

impl fmt::Display for LinkMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.link, self.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip() {
        for name in ["n1->n2", "*->n3", "c0->*"] {
            assert_eq!(Link::parse(name).unwrap().to_string(), name);
            let message = format!("{name}#17");
            assert_eq!(LinkMessage::parse(&message).unwrap().to_string(), message);
        }
        for name in ["", "n1", "n1-n2", "->n2", "n1->"] {
            assert_eq!(Link::parse(name), None, "{name}");
        }
        for name in ["n1->n2", "n1->n2#", "n1->n2#x", "n1#2"] {
            assert_eq!(LinkMessage::parse(name), None, "{name}");
        }
    }
}

//! The lines of `QuorumState` and `KafkaRaftClient` in Kafka 3.3 to 4.1.
//!
//! A transition that changes the epoch or the vote is logged after the file `quorum-state` was synced.

use protocol::NodeId;

use super::{Line, Says, after, bare, number, votes_for};

pub(super) fn parse(text: &str) -> Option<Line> {
    let (own, rest) = after(text, "[RaftManager ")?.split_once("] ")?;
    let own = node(own.split_once('=')?.1)?;

    let line = match rest.strip_prefix("Completed transition to ") {
        Some(change) => transition(change)?,
        // Offsets count from 0, and indexes from 1.
        None => bare(
            None,
            Says::Truncates(number(after(rest, "Truncated to offset ")?)?.checked_add(1)?),
        ),
    };
    Some(Line { own: Some(own), ..line })
}

fn transition(change: &str) -> Option<Line> {
    // Before 3.5, the old state is not logged.
    let (new, old) = change.split_once(") from ").unwrap_or((change, ""));
    let (name, fields) = new.split_once('(')?;
    let epoch = number(field(fields, "epoch")?)?;

    let says = match name {
        _ if old.starts_with("null") => Says::Starts { commit: None, is_blank: epoch == 0 },
        "Leader" => Says::Wins,
        "CandidateState" => Says::Becomes("candidate"),
        "ProspectiveState" => Says::Proposes,
        "FollowerState" => {
            Says::Follows(leader(field(fields, "leader").or(field(fields, "leaderId"))?)?)
        }
        _ => {
            let key = field(fields, "votedKey").map(|it| it.trim_start_matches("Optional["));
            let voted =
                key.and_then(|it| it.strip_prefix("ReplicaKey(id=")).or(field(fields, "votedId"));
            voted.and_then(node).map_or(Says::Becomes("follower"), votes_for)
        }
    };

    let voters =
        field(fields, "voters").and_then(|it| Some(it.strip_prefix('[')?.split_once(']')?.0));
    let members = Vec::from_iter(voters.into_iter().flat_map(|it| it.split(", ")).filter_map(node));
    let mut peers = members.clone();
    if let Says::Follows(other) | Says::Answers { held: other, .. } = &says {
        peers.push(other.clone());
    }
    Some(Line { peers, members, ..bare(Some(epoch), says) })
}

/// The text from a field's value on.
fn field<'a>(fields: &'a str, name: &str) -> Option<&'a str> {
    let is_start = |at: usize| at == 0 || fields[..at].ends_with([' ', ',']);
    let mut starts = fields.match_indices(name).filter(|(at, _)| is_start(*at));
    starts.find_map(|(at, _)| fields[at + name.len()..].strip_prefix('='))
}

/// Kafka 3.8 prints a leader as `HOST:PORT (id: 2 rack: null)`, and other releases only its id.
fn leader(value: &str) -> Option<NodeId> {
    let after_address = value.split_once(' ').and_then(|(_, rest)| rest.strip_prefix("(id: "));
    node(after_address.unwrap_or(value))
}

/// The id that is the whole value of a field. The first number of an address is none.
fn node(value: &str) -> Option<NodeId> {
    let id: u64 = value.split([',', ' ', ')', ']']).next()?.parse().ok()?;
    Some(NodeId::new(id.to_string()))
}

//! The lines of `RaftServerImpl` and `ServerState` in Ratis 2.5 to 3.3.
//!
//! Only lines that are logged under the server's lock are read, because their terms are in order. That
//! leaves out a candidate's vote for itself.

use protocol::NodeId;

use super::{Line, Says, after, bare, number, votes_for};

pub(super) fn parse(text: &str) -> Option<Line> {
    let (before, line) = if let Some((before, rest)) = split(text, ": changes role from ") {
        (before, role(rest)?)
    } else if let Some((before, rest)) = split(text, ": change Leader from ") {
        let (change, term) = rest.split_once(" at term ")?;
        let leader = NodeId::new(change.rsplit_once(" to ").filter(|it| it.1 != "null")?.1);
        (
            before,
            Line {
                peers: vec![leader.clone()],
                ..bare(Some(number(term)?), Says::Follows(leader))
            },
        )
    } else if let Some((before, rest)) = split(text, " replies to ELECTION vote request: ") {
        (before, vote(rest)?)
    } else {
        let (before, rest) =
            split(text, ": start as a ").or_else(|| split(text, ": set configuration "))?;
        let peers = after(rest, "peers:[")?.split(", ").map_while(|it| peer(it.split_once('|')?.0));
        (before, Line { peers: peers.collect(), ..bare(None, Says::Configures) })
    };

    // A thread's name in the logger's prefix may have the same form as the member, `ID@group-HEX`.
    let (before, group) = before.rsplit_once("@group-")?;
    let own = peer(before.rsplit("\\t").next()?.rsplit([' ', '\t', '"', '=']).next()?)?;
    let is_whole = !group.is_empty() && group.bytes().all(|it| it.is_ascii_hexdigit());
    is_whole.then(|| Line { own: Some(own), group: Some(group.to_owned()), ..line })
}

fn split<'a>(text: &'a str, words: &str) -> Option<(&'a str, &'a str)> {
    text.contains(words).then(|| text.split_once(words))?
}

fn peer(id: &str) -> Option<NodeId> {
    (!id.is_empty() && !id.contains([' ', ']'])).then(|| NodeId::new(id))
}

/// A line has the term from before the change, which a candidate increments only later.
fn role(rest: &str) -> Option<Line> {
    let (change, term) = rest.split_once(" at term ")?;
    let ((old, new), term) = (change.split_once(" to ")?, number(term)?);
    let says = match (old.trim(), new.trim()) {
        ("null", _) => Says::Starts { commit: None, is_blank: term == 0 },
        (_, "LEADER") => Says::Wins,
        (_, "CANDIDATE") => Says::Proposes,
        _ => Says::Becomes("follower"),
    };
    Some(bare(Some(term), says))
}

/// The reply is followed by the stored state, as in `n1@group-AB:t3, leader=null, voted=n2, raftlog=`.
fn vote(rest: &str) -> Option<Line> {
    let (member, state) = after(rest, "Peer's state: ")?.split_once(", leader=")?;
    let term = number(member.rsplit_once(":t")?.1)?;
    let candidate =
        peer(after(state, ", voted=")?.split_once(", ").filter(|it| it.0 != "null")?.0)?;
    Some(Line { peers: vec![candidate.clone()], ..bare(Some(term), votes_for(candidate)) })
}

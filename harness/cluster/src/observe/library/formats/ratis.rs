//! The lines of `RaftServerImpl` and `ServerState` in Ratis 2.5 to 3.3.
//!
//! Only lines that are logged under the server's lock are read, because their terms are in order. That
//! leaves out a candidate's vote for itself.

use std::collections::BTreeSet;

use protocol::NodeId;

use super::{Line, Says, after, bare, configuration, number, votes_for};

/// The punctuation within usual ids, such as UUIDs and `HOST_PORT`.
const ID_PUNCTUATION: &str = "-_.:";
/// A tab after a logger's prefix, as JSON and rsyslog escape it.
const ESCAPED_TABS: [&str; 2] = ["\\t", "#011"];

pub(super) fn parse(text: &str, known: &BTreeSet<String>) -> Option<Line> {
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
        (before, configuration(members(rest)?))
    };

    // A thread's name in the logger's prefix may have the same form as the member, `ID@group-HEX`.
    let (before, group) = before.rsplit_once("@group-")?;
    let own =
        own_id(before, |id| known.contains(id) || line.members.iter().any(|it| it.as_str() == id))?;
    let is_whole = !group.is_empty() && group.bytes().all(|it| it.is_ascii_hexdigit());
    is_whole.then(|| Line { own: Some(own), group: Some(group.to_owned()), ..line })
}

/// The id at the end of a text. Nothing need separate it from the logger's prefix but a character that
/// an id may have too, so the configurations decide where it begins.
fn own_id(text: &str, is_member: impl Fn(&str) -> bool) -> Option<NodeId> {
    let text = ESCAPED_TABS.iter().fold(text, |text, tab| text.rsplit(tab).next().unwrap_or(text));
    let word = text.rsplit([' ', '\t']).next()?;
    let separators = word.match_indices(|it: char| !it.is_alphanumeric());
    let suffixes = separators.map(|(at, separator)| &word[at + separator.len()..]);
    if let Some(member) = [word].into_iter().chain(suffixes).find(|it| is_member(it)) {
        return peer(member);
    }

    let guess =
        word.rsplit(|it: char| !it.is_alphanumeric() && !ID_PUNCTUATION.contains(it)).next()?;
    peer(guess.trim_start_matches(|it| ID_PUNCTUATION.contains(it)))
}

/// The ids in `peers:[a|HOST:PORT, b|HOST:PORT]|listeners:[…], old=peers:[…]`.
fn members(configuration: &str) -> Option<Vec<NodeId>> {
    let mut members = Vec::new();
    for list in ["peers:[", "listeners:["].iter().flat_map(|it| configuration.split(it).skip(1)) {
        // An IPv6 address has brackets of its own.
        let mut depth = 1;
        let end = list.find(|it| {
            depth += i32::from(it == '[') - i32::from(it == ']');
            depth == 0
        });
        let entries = list[..end.unwrap_or(list.len())].split(", ");
        members.extend(entries.filter_map(|it| peer(it.split_once('|')?.0)));
    }
    configuration.contains("peers:[").then_some(members)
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

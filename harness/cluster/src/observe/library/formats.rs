//! Parses the log messages of Raft libraries, within the line of whichever logger the product uses.
//!
//! The formats are those of `raft.go` and `node.go` in etcd 3.1 to 3.7, of `raft.rs` in raft-rs 0.6
//! and 0.7, and of `raft.go` and `api.go` in hashicorp/raft 1.0 to 1.8.

mod kraft;
mod ratis;

use std::collections::BTreeSet;

use protocol::NodeId;

use super::{End, Grant, Line, Says};
use crate::system::observer::Library;

/// No library's line is longer, even with a logger's fields.
const LINE_BYTES_MAX: usize = 16 << 10;
/// TiKV and CockroachDB create each group in this term. Other products begin in term 0 or 1.
const SPLIT_TERM: u64 = 5;
const LOGGERS: [&str; 3] = ["agent.server.raft", "nomad.raft", "storage.raft"];

/// `known` are the members of the configurations that the log had before this line.
pub fn parse(library: Library, text: &str, known: &BTreeSet<String>) -> Option<Line> {
    match library {
        _ if text.len() > LINE_BYTES_MAX => None,
        Library::EtcdRaft => etcd_raft(text),
        Library::RaftRs => raft_rs(text),
        Library::HashicorpRaft => hashicorp_raft(text),
        Library::Ratis => ratis::parse(text, known),
        Library::Kraft => kraft::parse(text),
    }
}

/// Whether a line may hold several elections, as a JSON array does.
pub fn is_unreadable(text: &str) -> bool {
    (text.len() > LINE_BYTES_MAX || text.starts_with("[{"))
        && ["became leader at term ", "election won"].iter().any(|it| text.contains(it))
}

/// The library that has printed a line, if the line is characteristic of one.
pub fn recognise(text: &str) -> Option<Library> {
    [Library::RaftRs, Library::EtcdRaft, Library::HashicorpRaft, Library::Ratis, Library::Kraft]
        .into_iter()
        .find(|it| {
            let line = parse(*it, text, &BTreeSet::new());
            line.is_some_and(|line| line.own.is_some() || line.logger.is_some())
        })
}

/// The sender in etcd's `received a MsgAppResp message with higher term from 3`.
pub fn replier_with_higher_term(text: &str) -> Option<NodeId> {
    id(word(after(text, "Resp message with higher term from ")?))
}

fn etcd_raft(text: &str) -> Option<Line> {
    let mut line = if let Some(rest) = after(text, "newRaft ") {
        let mut line = start(rest, etcd_group(text))?;
        line.own = Some(id(word(rest))?);
        line.peers = ids(after(rest, "[peers: [")?.split(']').next()?);
        line.members.clone_from(&line.peers);
        line
    } else if let Some(rest) = after(text, " switched to configuration voters=(") {
        // Before etcd 3.7, these ids are decimal.
        let voters = rest.split(')').next()?;
        let decimal =
            voters.split(' ').map(|it| number(it).map(|it| NodeId::new(format!("{it:x}"))));
        let peers = decimal.collect::<Option<_>>().unwrap_or_else(|| ids(voters));
        Line { own: Some(id_before(text, " switched to")?), ..configuration(peers) }
    } else {
        etcd_election(text).or_else(|| conflict(text))?
    };

    line.group = etcd_group(text);
    Some(line)
}

fn etcd_election(text: &str) -> Option<Line> {
    let term = number(after(text, " at term ")?)?;
    let text = text.split_once(" at term ")?.0;
    let (is_pre, last) = (text.contains("PreVote"), id(text.rsplit(' ').next()?));

    let (verb, says, peer) = if let Some(rest) = after(text, " became ") {
        (" became ", role(rest)?, None)
    } else if text.contains(", vote: ") {
        let (says, candidate) = answer(text, is_pre)?;
        (" [logterm: ", says, Some(candidate))
    } else if text.contains("] sent Msg") && !is_pre {
        (" [logterm: ", Says::Requests(end(text)?), last)
    } else if text.contains("VoteResp") && !text.contains(" rejection ") && !is_pre {
        (" received Msg", Says::Counts(last.clone()?), last)
    } else {
        // `lost leader` has the new term, which that leader has not won.
        let verb = [" elected leader ", " changed leader from "]
            .into_iter()
            .find(|it| text.contains(it))?;
        (verb, Says::Follows(last.clone()?), last)
    };
    Some(Line {
        own: Some(id_before(text, verb)?),
        peers: Vec::from_iter(peer),
        ..bare(Some(term), says)
    })
}

/// CockroachDB's tag is `[n1,s1,r5/1:…]`, and that of TiKV before 3.0 `[region 5]`.
fn etcd_group(text: &str) -> Option<String> {
    let mut tags = text.split(",r").skip(1).filter_map(|it| Some(it.split_once('/')?.0));
    let range = tags.find(|it| it.parse::<u64>().is_ok());
    range.or(after(text, "[region ").map(word)).map(str::to_owned)
}

fn raft_rs(text: &str) -> Option<Line> {
    let group = || key(text, "region_id").map(str::to_owned);
    let keyed = |name| key(text, name).and_then(number);
    let term = || after(text, " at term ").and_then(number);
    // Only a key tells votes from pre-votes.
    let is_pre = !text.contains("MsgRequestVote");

    let mut line = if let Some(rest) = after(text, "became ") {
        bare(Some(term()?), role(rest.split_once(" at term ")?.0)?)
    } else if text.contains(" vote for ") || text.contains(" vote from ") {
        let (says, candidate) = answer(text, is_pre)?;
        Line { peers: vec![candidate], ..bare(Some(term().or(keyed("term"))?), says) }
    } else if !is_pre && text.contains("received votes response") && key(text, "vote")? == "true" {
        let voter = id(key(text, "from")?)?;
        Line { peers: vec![voter.clone()], ..bare(Some(keyed("term")?), Says::Counts(voter)) }
    } else if !is_pre && text.contains("broadcasting vote request") {
        bare(
            Some(keyed("term")?),
            Says::Requests(End { term: keyed("log_term")?, index: keyed("log_index")? }),
        )
    } else if text.contains("newRaft") {
        start(text, group())?
    } else if text.contains("switched to configuration") {
        configuration(ids(after(text, "voters: {")?.split('}').next()?))
    } else {
        conflict(text)?
    };

    // Without the key, the line may be one of etcd's library, or have lost its group too.
    (line.own, line.group) = (Some(id(key(text, "raft_id")?)?), group());
    Some(line)
}

fn hashicorp_raft(text: &str) -> Option<Line> {
    let term = || key(text, "term").or(after(text, " in term ")).and_then(number);
    let mut line = if text.contains("lection won") && text.contains("ally") {
        bare(term(), if term().is_some() { Says::Wins } else { Says::WinsUnknownTerm })
    } else if text.contains("nitial configuration") {
        bare(None, Says::Starts { commit: None, is_blank: key(text, "index")? == "0" })
    } else if let Some(peer) = after(text, "pipelining replication") {
        // The peer is printed as `{Voter ID ADDRESS}`.
        let address = after(peer, "oter ")?.split_once('}')?.0.rsplit(' ').next()?;
        Line { peers: vec![address.into()], ..bare(None, Says::Configures) }
    } else if text.contains("updating configuration") && text.contains(" Address:") {
        bare(None, Says::Configures)
    } else if text.contains("clearing log suffix") {
        bare(None, Says::Truncates(number(key(text, "from")?)?))
    } else {
        match after(text, "entering ")?.split_once(" state")?.0 {
            // The line has the next term, which a failed pre-vote never enters.
            "candidate" | "Candidate" => bare(Some(term()?.checked_sub(1)?), Says::Proposes),
            "follower" | "Follower" => bare(None, Says::Becomes("follower")),
            "leader" | "Leader" => bare(None, Says::Becomes("leader")),
            _ => return None,
        }
    };

    let address = |rest: &str| rest.split_once([' ', '}']).map(|it| NodeId::new(it.0));
    line.own = after(text, "Node at ").and_then(address);
    line.peers.extend(text.split(" Address:").skip(1).filter_map(address));
    line.peers.extend(
        after(text, " leader-address=").and_then(address).filter(|it| it.as_str().contains(':')),
    );
    line.logger = LOGGERS.into_iter().find(|it| text.contains(it));
    Some(line)
}

fn bare(term: Option<u64>, says: Says) -> Line {
    let (peers, members) = (Vec::new(), Vec::new());
    Line { own: None, group: None, logger: None, term, peers, members, says }
}

fn configuration(members: Vec<NodeId>) -> Line {
    Line { peers: members.clone(), members, ..bare(None, Says::Configures) }
}

/// The answer of a replica whose line shows only its `votedFor`.
fn votes_for(candidate: NodeId) -> Says {
    Says::Answers { held: candidate.clone(), grant: Some(Grant { candidate, ends: None }) }
}

fn start(text: &str, group: Option<String>) -> Option<Line> {
    let (term, commit) = (number(key(text, "term")?)?, number(key(text, "commit")?));
    let is_blank = term <= if group.is_some() { SPLIT_TERM } else { 1 };
    Some(bare(Some(term), Says::Starts { commit, is_blank }))
}

fn role(name: &str) -> Option<Says> {
    match name {
        "leader" => Some(Says::Wins),
        _ => ["follower", "pre-candidate", "candidate"]
            .into_iter()
            .find(|it| *it == name)
            .map(Says::Becomes),
    }
}

fn conflict(text: &str) -> Option<Line> {
    Some(bare(None, Says::Truncates(number(after(text, "found conflict at index ")?)?)))
}

/// The answer and candidate of `[logterm: 1, index: 4, vote: 0] cast … for 2 [logterm: 1, index: 4]`.
fn answer(text: &str, is_pre: bool) -> Option<(Says, NodeId)> {
    let rest = after(after(text, "[logterm: ")?, ", vote: ")?;
    let candidate = id_before(rest, " [logterm: ")?;
    let grant = Grant { candidate: candidate.clone(), ends: Some([end(text)?, end(rest)?]) };
    let grant = (rest.contains("] cast ") && !is_pre).then_some(grant);
    Some((Says::Answers { held: id(word(rest))?, grant }, candidate))
}

fn end(text: &str) -> Option<End> {
    let rest = after(text, "[logterm: ")?;
    Some(End { term: number(rest)?, index: number(after(rest, ", index: ")?)? })
}

/// The value of `name=1`, `name: 1` or `"name":"1"`. Some keys have two words, such as `last term`.
fn key<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.match_indices(name).find_map(|(at, _)| {
        let before = &text[..at];
        let is_suffix = before
            .ends_with(|it: char| it.is_ascii_alphanumeric() || "_-.".contains(it))
            || before.ends_with("last ")
            || before.ends_with("msg ");
        let value =
            text[at + name.len()..].trim_start_matches(['\\', '"']).strip_prefix(['=', ':'])?;
        (!is_suffix).then(|| word(value.trim_start_matches([' ', '\\', '"'])))
    })
}

fn after<'a>(text: &'a str, words: &str) -> Option<&'a str> {
    // `contains` is vectorised, and most lines do not match.
    Some(text.contains(words).then(|| text.split_once(words))??.1)
}

fn is_separator(it: char) -> bool {
    !it.is_ascii_alphanumeric()
}

fn word(text: &str) -> &str {
    text.split(is_separator).next().unwrap_or_default()
}

fn number(text: &str) -> Option<u64> {
    word(text).parse().ok()
}

fn id(word: &str) -> Option<NodeId> {
    ((1..=20).contains(&word.len()) && word.bytes().all(|it| it.is_ascii_hexdigit()))
        .then(|| word.into())
}

fn ids(list: &str) -> Vec<NodeId> {
    list.split(is_separator).filter_map(id).collect()
}

/// The tab after a logger's prefix may be escaped, by JSON or by rsyslog.
fn id_before(text: &str, words: &str) -> Option<NodeId> {
    let before = text.split_once(words)?.0;
    id(before.rsplit("\\t").next()?.rsplit("#011").next()?.rsplit(is_separator).next()?)
}

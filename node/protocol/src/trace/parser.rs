//! A single-pass parser for trace lines.
//!
//! The fast path deserialises the union of all events' fields, and builds the event that `ev`
//! names. If that fails, because a field is missing or an unknown event reuses a field name with
//! another type, [`TraceEvent::parse_by_tag`] parses the line again. Results and errors therefore
//! always match the derived deserialisers.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer};
use serde_json::Value as Json;

use super::{
    Append, Apply, Cfg, ChainHash, Commit, Entry, HardState, Head, Leader, Read, RequestId, Snap,
    Start, Step, Synced, TraceEvent, TraceKind, Trunc, Vote,
};
use crate::NodeId;
use crate::text::Text;

/// The limit on interned names.
const NAMES_MAX: usize = 64;

/// Parses trace lines, and interns the node ids in them.
#[derive(Clone, Debug, Default)]
pub struct TraceParser {
    names: Vec<NodeId>,
}

impl TraceParser {
    /// Parses one line. Unknown fields are ignored.
    ///
    /// # Errors
    /// Invalid JSON, or a missing or mistyped field, with its column.
    pub fn parse(&mut self, line: &[u8]) -> Result<TraceEvent, serde_json::Error> {
        match self.parse_in_one_pass(line) {
            Some(event) => Ok(event),
            None => TraceEvent::parse_by_tag(line),
        }
    }

    fn parse_in_one_pass(&mut self, line: &[u8]) -> Option<TraceEvent> {
        let fields: Fields = serde_json::from_slice(line).ok()?;
        let head = Head {
            v: fields.v,
            node: self.name(&fields.node),
            inc: fields.inc,
            seq: fields.seq,
            t_ns: fields.t_ns,
            term: fields.term,
        };

        let kind = match &*fields.ev.0 {
            "start" => Start {
                vote: fields.vote.map(|vote| self.name(&vote)),
                first: fields.first?,
                last: fields.last?,
                last_term: fields.last_term?,
                commit: fields.commit,
                applied: fields.applied,
                snap_idx: fields.snap_idx,
                snap_term: fields.snap_term.unwrap_or_default(),
                tail: fields.tail,
                cfg: self.names(&fields.cfg),
            }
            .into(),
            "hard" => HardState { vote: fields.vote.map(|vote| self.name(&vote)) }.into(),
            "vote" => Vote {
                cand: self.name(&fields.cand?),
                granted: fields.granted?,
                pre: fields.pre,
                cand_last_term: fields.cand_last_term?,
                cand_last_idx: fields.cand_last_idx?,
            }
            .into(),
            "leader" => Leader {
                last: fields.last?,
                last_term: fields.last_term?,
                granted_by: self.names(&fields.granted_by?),
            }
            .into(),
            "step" => {
                Step { role: fields.role?.into_owned(), reason: fields.reason.into_owned() }.into()
            }
            "append" => Append {
                src: self.name(&fields.src?),
                ents: fields.ents?,
                request_term: fields.request_term,
            }
            .into(),
            "trunc" => {
                Trunc { from_idx: fields.from_idx?, reason: fields.reason.into_owned() }.into()
            }
            "synced" => Synced { idx: fields.idx? }.into(),
            "commit" => Commit {
                idx: fields.idx?,
                src: self.name(&fields.src?),
                matched: fields.matched.iter().map(|(id, idx)| (self.name(id), *idx)).collect(),
            }
            .into(),
            "apply" => Apply {
                idx: fields.idx?,
                entry_term: fields.entry_term?,
                ch: fields.ch?,
                req: fields
                    .req
                    .map(|req| RequestId { client: self.name(&req.client), msg_id: req.msg_id }),
                result: fields.result,
            }
            .into(),
            "snap" => Snap {
                op: fields.op?.into_owned(),
                idx: fields.idx?,
                snap_term: fields.snap_term?,
                ch: fields.ch?,
                sm_hash: fields.sm_hash,
                cfg: self.names(&fields.cfg),
            }
            .into(),
            "cfg" => Cfg {
                idx: fields.idx?,
                voters: self.names(&fields.voters?),
                voters_old: self.names(&fields.voters_old),
                learners: self.names(&fields.learners),
            }
            .into(),
            "read" => Read {
                mode: fields.mode?.into_owned(),
                ctx: fields.ctx,
                idx: fields.idx?,
                acks: self.names(&fields.acks),
            }
            .into(),
            _ => TraceKind::Other(fields.ev.into_owned()),
        };
        Some(TraceEvent { head, kind })
    }

    fn name(&mut self, text: &Text<'_>) -> NodeId {
        if let Some(name) = self.names.iter().find(|name| name.as_str() == &*text.0) {
            return name.clone();
        }
        let name = NodeId::new(&*text.0);
        if self.names.len() < NAMES_MAX {
            self.names.push(name.clone());
        }
        name
    }

    fn names(&mut self, texts: &[Text<'_>]) -> Vec<NodeId> {
        texts.iter().map(|text| self.name(text)).collect()
    }
}

/// The union of all events' fields. A field that its event requires is an `Option` here.
#[derive(Deserialize)]
struct Fields<'a> {
    v: u32,
    #[serde(borrow)]
    node: Text<'a>,
    inc: u32,
    seq: u64,
    t_ns: i64,
    term: u64,
    #[serde(borrow)]
    ev: Text<'a>,
    #[serde(borrow)]
    vote: Option<Text<'a>>,
    first: Option<u64>,
    last: Option<u64>,
    last_term: Option<u64>,
    #[serde(default)]
    commit: u64,
    #[serde(default)]
    applied: u64,
    #[serde(default)]
    snap_idx: u64,
    #[serde(default, deserialize_with = "present")]
    snap_term: Option<u64>,
    #[serde(default)]
    tail: Vec<Entry>,
    #[serde(borrow, default)]
    cfg: Vec<Text<'a>>,
    #[serde(borrow)]
    cand: Option<Text<'a>>,
    granted: Option<bool>,
    #[serde(default)]
    pre: bool,
    cand_last_term: Option<u64>,
    cand_last_idx: Option<u64>,
    #[serde(borrow)]
    granted_by: Option<Vec<Text<'a>>>,
    #[serde(borrow)]
    role: Option<Text<'a>>,
    #[serde(borrow, default)]
    reason: Text<'a>,
    #[serde(borrow)]
    src: Option<Text<'a>>,
    ents: Option<Vec<Entry>>,
    request_term: Option<u64>,
    from_idx: Option<u64>,
    idx: Option<u64>,
    #[serde(borrow, default, rename = "match")]
    matched: BTreeMap<Text<'a>, u64>,
    entry_term: Option<u64>,
    ch: Option<ChainHash>,
    #[serde(borrow)]
    req: Option<Request<'a>>,
    #[serde(default)]
    result: Json,
    #[serde(borrow)]
    op: Option<Text<'a>>,
    #[serde(default)]
    sm_hash: Json,
    #[serde(borrow)]
    voters: Option<Vec<Text<'a>>>,
    #[serde(borrow, default)]
    voters_old: Vec<Text<'a>>,
    #[serde(borrow, default)]
    learners: Vec<Text<'a>>,
    #[serde(borrow)]
    mode: Option<Text<'a>>,
    #[serde(default)]
    ctx: Json,
    #[serde(borrow, default)]
    acks: Vec<Text<'a>>,
}

#[derive(Deserialize)]
struct Request<'a> {
    #[serde(borrow)]
    client: Text<'a>,
    msg_id: u64,
}

/// Accepts an absent field but rejects null, as the derived deserialisers do.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<u64>, D::Error> {
    u64::deserialize(deserializer).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAD: &str = r#""v":1,"node":"n1","inc":0,"seq":7,"t_ns":-3,"term":2"#;

    /// Every event kind, including variants with only the required fields.
    const EVENTS: [&str; 20] = [
        r#""ev":"start","vote":"n2","first":2,"last":2,"last_term":1,"commit":1,"applied":1,"snap_idx":1,"snap_term":1,"tail":[[2,1,"cmd","00ff"]],"cfg":["n1","n2"]"#,
        r#""ev":"start","vote":null,"first":1,"last":0,"last_term":0"#,
        r#""ev":"hard","vote":"n1""#,
        r#""ev":"hard""#,
        r#""ev":"vote","cand":"n\u0031","granted":true,"pre":true,"cand_last_term":1,"cand_last_idx":2"#,
        r#""ev":"leader","last":1,"last_term":1,"granted_by":["n1","n3"]"#,
        r#""ev":"step","role":"follower","reason":"a \"quote\"""#,
        r#""ev":"step","role":"follower""#,
        r#""ev":"append","src":"n1","ents":[[1,2,"noop","abc"],[2,2,"cfg",5]]"#,
        r#""ev":"trunc","from_idx":4,"reason":"x""#,
        r#""ev":"synced","idx":9"#,
        r#""ev":"commit","idx":9,"src":"n1","match":{"n1":9,"n2":8}"#,
        r#""ev":"commit","idx":9,"src":"n2""#,
        r#""ev":"apply","idx":9,"entry_term":2,"ch":"ab","req":{"client":"c1","msg_id":4},"result":{"a":[1]}"#,
        r#""ev":"snap","op":"take","idx":9,"snap_term":2,"ch":"ab","sm_hash":"77","cfg":["n1"]"#,
        r#""ev":"cfg","idx":9,"voters":["n1"],"voters_old":["n2"],"learners":["n3"]"#,
        r#""ev":"cfg","idx":9,"voters":[]"#,
        r#""ev":"read","mode":"index","ctx":3,"idx":9,"acks":["n1"]"#,
        r#""ev":"read","mode":"log","idx":9"#,
        r#""ev":"gossip","to":["everybody"]"#,
    ];

    #[test]
    fn the_fast_path_matches_the_derived_deserialisers() {
        let mut parser = TraceParser::default();
        for event in EVENTS {
            let line = format!("{{{HEAD},{event}}}");
            let expected = TraceEvent::parse_by_tag(line.as_bytes()).unwrap();
            assert_eq!(parser.parse_in_one_pass(line.as_bytes()), Some(expected), "{line}");
        }
    }

    #[test]
    fn the_parser_falls_back_to_the_derived_deserialisers() {
        let mut parser = TraceParser::default();
        // Remove each field in turn, or replace it with null or another type.
        for event in EVENTS {
            let line = format!("{{{HEAD},{event}}}");
            let fields: serde_json::Map<String, Json> = serde_json::from_str(&line).unwrap();
            for name in fields.keys() {
                for value in [None, Some(Json::Null), Some(Json::from(-1)), Some("x".into())] {
                    let mut fields = fields.clone();
                    match value {
                        None => drop(fields.remove(name)),
                        Some(value) => drop(fields.insert(name.clone(), value)),
                    }
                    let line = serde_json::to_string(&fields).unwrap();
                    let expected = TraceEvent::parse_by_tag(line.as_bytes());
                    match (parser.parse(line.as_bytes()), expected) {
                        (Ok(found), Ok(expected)) => assert_eq!(found, expected, "{line}"),
                        (Err(_), Err(_)) => {}
                        (found, expected) => panic!("{line}: {found:?}, not {expected:?}"),
                    }
                }
            }
        }
        let foreign = format!(r#"{{{HEAD},"ev":"gossip","idx":"nine"}}"#);
        assert_eq!(
            parser.parse(foreign.as_bytes()).unwrap().kind,
            TraceKind::Other("gossip".into())
        );
    }
}

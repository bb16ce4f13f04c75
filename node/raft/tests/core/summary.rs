//! One-line summaries of trace events, for the scripts' expected output.

use protocol::NodeId;
use protocol::trace::{Entry, TraceKind};

/// Returns `None` for events that scripts omit.
pub fn summarize(id: &NodeId, term: u64, kind: &TraceKind) -> Option<String> {
    let list = |ids: &[NodeId]| ids.iter().map(NodeId::as_str).collect::<Vec<_>>().join(" ");
    Some(match kind {
        TraceKind::Start(start) if start.last > 0 => {
            format!("{id} starts in term {term} with a log up to {}", start.last)
        }
        TraceKind::Step(step) => format!("{id} is {} of term {term}: {}", step.role, step.reason),
        TraceKind::Vote(vote) if !vote.pre && vote.cand != *id => {
            let how = if vote.granted { "votes for" } else { "refuses" };
            format!("{id} {how} {} in term {term}", vote.cand)
        }
        TraceKind::Append(append) => {
            let entry = |entry: &Entry| format!("{} ({} of term {})", entry.0, entry.2, entry.1);
            let (first, last) = (append.ents.first()?, append.ents.last()?);
            match append.ents.len() {
                1 => format!("{id} appends {}", entry(first)),
                _ => format!("{id} appends {} to {}", entry(first), entry(last)),
            }
        }
        TraceKind::Trunc(trunc) => {
            format!("{id} removes {} and on: {}", trunc.from_idx, trunc.reason)
        }
        TraceKind::Commit(commit) => format!("{id} commits {}", commit.idx),
        TraceKind::Apply(apply) if !apply.result.is_null() => {
            format!("{id} applies {}: {}", apply.idx, apply.result)
        }
        TraceKind::Snap(snap) => format!("{id}: snapshot to {}, {}", snap.idx, snap.op),
        TraceKind::Cfg(cfg) => {
            let mut line = format!("{id} has voters {}", list(&cfg.voters));
            if !cfg.voters_old.is_empty() {
                line += &format!(" and old {}", list(&cfg.voters_old));
            }
            if !cfg.learners.is_empty() {
                line += &format!(", learners {}", list(&cfg.learners));
            }
            line
        }
        _ => return None,
    })
}

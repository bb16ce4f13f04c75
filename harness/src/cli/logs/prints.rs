//! `whitewater logs --print`.

use results::timeline::merged::{Entry, Filter, Kind};
use tracer::inspect::Request;

use crate::cli::debug::gdb::{self, Window};
use crate::cli::{debug, output};
use crate::debug::prints::{self, Hit};
use crate::debug::statement::Statement;
use crate::search::frontend::usage;
use crate::search::replay::Replay;

pub struct Lines {
    pub entries: Vec<Entry>,
    /// They cover the whole interval, and are those of the recorded run.
    pub is_exact: bool,
}

/// Replays the run, and returns what the statements print on the filter's nodes, in its interval.
pub fn replay(replay: &Replay, statements: &[Statement], filter: &Filter) -> anyhow::Result<Lines> {
    debug::require_stub(replay, "--print")?;
    if !debug::has_gdb() {
        return Err(usage("--print needs gdb in PATH").into());
    }

    let nodes = &replay.manifest.nodes;
    let node = nodes.iter().position(|it| filter.nodes.contains(it));
    let mut request = Request::default();
    request.at = *filter.times.start();
    let window = Window {
        node: node.ok_or_else(|| usage("--print needs a server among the nodes"))?,
        is_one_node: filter.nodes.len() == 1,
        request,
        until: *filter.times.end(),
    };

    output::print_step("replaying under gdb");
    let debugged = gdb::serve(replay, &window, |it| prints::collect(it, statements))?;
    let Some(mut printed) = debugged.client else {
        output::print_note("the replay ended before a server ran in this interval");
        return Ok(Lines { entries: Vec::new(), is_exact: false });
    };

    let node_of = |hit: &Hit| &nodes[hit.node - 1];
    printed.hits.retain(|it| filter.times.contains(&it.time) && filter.nodes.contains(node_of(it)));
    if !printed.is_complete {
        output::print_note("the replay was interrupted, so later hits are missing");
    }
    for (index, Statement { location, condition, .. }) in statements.iter().enumerate() {
        if printed.is_complete && printed.hits.iter().all(|it| it.statement != index) {
            let when = if condition.is_some() { " while its condition held" } else { "" };
            output::print_note(&format!("no thread of the server reached {location}{when}"));
        }
    }

    let entry = |hit: Hit| {
        let text = format!("{} {}", statements[hit.statement].location, hit.values);
        Entry::new(hit.time, Kind::Print, Some(node_of(&hit)), text.trim_end().to_owned())
    };
    let entries = printed.hits.into_iter().map(entry).collect();
    Ok(Lines { entries, is_exact: debugged.is_same && printed.is_complete })
}

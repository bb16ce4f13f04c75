//! `whitewater logs --print`: adds print statements to a run after the fact, without a rebuild.
//!
//! The run is replayed deterministically under gdb, which evaluates expressions whenever a node
//! reaches a given location. The values become lines of the merged log.

use results::timeline::merged::{Entry, Filter, Kind};
use search::executor::frontend::usage;
use search::replay::Replay;
use tracer::inspect::Request;

use crate::cli::debug::gdb::{self, Window};
use crate::cli::{debug, output};
use crate::debug::prints::{self, Hit};
use crate::debug::statement::Statement;
use crate::debug::{foreground, tools};

pub struct Lines {
    pub entries: Vec<Entry>,
    /// They cover the whole interval, and are those of the recorded run.
    pub is_exact: bool,
}

/// Replays the run, and returns what the statements print on the filter's nodes, in its interval.
pub fn replay(replay: &Replay, statements: &[Statement], filter: &Filter) -> anyhow::Result<Lines> {
    debug::require_stub(replay, "--print")?;
    if let Some(Statement { location, .. }) = statements.iter().find(|it| is_of_java(&it.location))
        && !replay.prepared.class_path().is_empty()
    {
        return Err(usage(format!(
            "--print cannot stop at {location}, because gdb does not know Java's methods. Add a log line, and replay with --binary"
        )).into());
    }
    if let Some(why) = tools::gdb_problem(true) {
        return Err(usage(why).into());
    }

    output::print_step("replaying under gdb");
    let programs = find_programs(replay, statements, filter)?;
    let (mut hits, mut is_complete, mut is_same) = (Vec::new(), !programs.is_empty(), true);
    for nodes in programs {
        let window = Window {
            until: *filter.times.end(),
            is_quiet: false,
            ..window(&nodes, *filter.times.start())
        };
        let debugged = gdb::serve(replay, &window, |it| prints::collect(it, statements, true))?;
        is_same &= debugged.is_same;
        is_complete &= debugged.client.as_ref().is_some_and(|it| it.is_complete);
        let all = debugged.client.into_iter().flat_map(|it| it.hits);
        hits.extend(
            all.filter(|it| filter.times.contains(&it.time) && nodes.contains(&(it.node - 1))),
        );
    }
    hits.sort_by_key(|it| it.time);

    if foreground::is_interrupted() {
        output::print_note("the replay was interrupted, so later hits are missing");
    } else if !is_complete {
        output::print_note("the replay ended before a server ran in this interval");
    }
    for (index, Statement { location, condition, .. }) in statements.iter().enumerate() {
        if is_complete && hits.iter().all(|it| it.statement != index) {
            let when = if condition.is_some() { " while its condition held" } else { "" };
            output::print_note(&format!("no thread of the server reached {location}{when}"));
        }
    }

    let entry = |hit: Hit| {
        let text = format!("{} {}", statements[hit.statement].location, hit.values);
        Entry::new(
            hit.time,
            Kind::Print,
            Some(&replay.manifest.nodes[hit.node - 1]),
            text.trim_end().to_owned(),
        )
    };
    Ok(Lines { entries: hits.into_iter().map(entry).collect(), is_exact: is_same && is_complete })
}

/// Whether a location has the form `Store.java:7`, `Store.put` or `Store::put`. A JVM may also run native code.
fn is_of_java(location: &str) -> bool {
    let mut names = location.rsplit(['.', ':', '/']).filter(|it| !it.is_empty());
    let is_line = names.next().is_some_and(|it| it.parse::<u32>().is_ok());
    names.next().is_some_and(|it| match is_line {
        true => ["java", "kt", "scala"].contains(&it),
        false => it.starts_with(char::is_uppercase),
    })
}

fn window(nodes: &[usize], at: u64) -> Window {
    let request = Request { at, ..Request::default() };
    Window {
        node: nodes[0],
        is_one_node: nodes.len() == 1,
        request,
        until: u64::MAX,
        is_quiet: true,
    }
}

/// The nodes of each executable that has a place for a statement. Only the cluster's start is
/// replayed for this, unless an upgrade may change the executables.
fn find_programs(
    replay: &Replay,
    statements: &[Statement],
    filter: &Filter,
) -> anyhow::Result<Vec<Vec<usize>>> {
    let (manifest, ids) = (&replay.manifest, &replay.manifest.nodes);
    let at = manifest
        .scenario
        .upgrade_to
        .as_ref()
        .map(|_| *filter.times.start())
        .max(manifest.times.ready)
        .unwrap_or(0);
    let mut unseen = Vec::from_iter((0..ids.len()).filter(|it| filter.nodes.contains(&ids[*it])));
    if unseen.is_empty() {
        return Err(usage("--print needs a server among the nodes").into());
    }

    let (mut programs, mut surveys) = (Vec::new(), Vec::new());
    while let Some(&first) = unseen.first()
        && !foreground::is_interrupted()
    {
        let survey_at = |at| {
            let debugged = gdb::serve(replay, &window(&unseen, at), |it| {
                prints::collect(it, statements, false)
            })?;
            anyhow::Ok(debugged.client.map(|it| it.survey))
        };
        let mut survey = survey_at(at)?.unwrap_or_default();
        if survey.loads_libraries
            && *filter.times.start() > at
            && let Some(later) = survey_at(*filter.times.start())?
        {
            survey.refusals = later.refusals;
        }

        // If the cluster never served, the other nodes have not started yet.
        let own = Vec::from_iter(unseen.extract_if(.., |it| {
            survey.nodes.iter().any(|node| at == 0 || node == ids[*it].as_str())
        }));
        unseen.retain(|it| *it != first);
        if !own.is_empty() {
            programs.extend(survey.refusals.contains(&None).then_some(own));
            surveys.push(survey);
        }
    }

    let mut errors = Vec::new();
    for (index, Statement { location, .. }) in statements.iter().enumerate() {
        let refusals: Option<Vec<_>> =
            surveys.iter().map(|it| it.refusals[index].as_ref()).collect();
        let why = refusals.and_then(|all| all.into_iter().max_by_key(|it| it.len()));
        errors.extend(why.map(|why| format!("cannot print at {location}: {why}")));
    }
    if errors.is_empty() { Ok(programs) } else { Err(usage(errors.join("\n")).into()) }
}

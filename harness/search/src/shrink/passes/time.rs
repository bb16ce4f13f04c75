//! Passes that shorten the run and round its times.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use results::script::ScriptedFault;
use results::{Settings, Span};

use super::Shrinker;

/// [`trim_end`] ends the run a multiple of this margin after its last event.
const MARGIN: Duration = Duration::from_millis(500);

/// The limits of [`shorten_gaps`].
pub const GAPS: [Duration; 3] =
    [Duration::from_millis(50), Duration::from_millis(500), Duration::from_secs(3)];
/// Time left before the first fault, in which clients can write.
const WARM_UP: Duration = Duration::from_millis(300);

/// The scenario without its events from `limit` on. `None` if that removes every scripted
/// operation, because the workload would then generate its own.
pub fn truncated(scenario: &Settings, limit: Duration) -> Option<Settings> {
    let time_limit = Span(limit.max(Duration::from_millis(1)));
    let mut prefix = Settings { time_limit, ..scenario.clone() };
    prefix.fault.retain(|fault| fault.at.0 < limit);
    prefix.op.retain(|op| op.at.0 < limit);
    (prefix.op.is_empty() == scenario.op.is_empty()).then_some(prefix)
}

pub fn truncate_by_sixteenths(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    truncate(shrinker, best, &[1, 2, 3, 4, 6, 8, 10, 12, 14, 15])
}

pub fn truncate_by_quarters(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    truncate(shrinker, best, &[4, 8, 12])
}

/// A script is already cut at its finding, and other passes shorten it.
pub fn truncate_if_generated(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    if best.op.is_empty() { truncate_by_quarters(shrinker, best) } else { best }
}

/// Tests prefixes of the run, whose lengths are given in sixteenths.
fn truncate(shrinker: &Shrinker<'_>, best: Settings, sixteenths: &[u32]) -> Settings {
    shrinker.report("ending earlier", &best);
    let limit = |share: &u32| (best.time_limit.0 * *share / 16).as_millis() as u64;
    let limits = sixteenths.iter().map(limit).map(Duration::from_millis);
    let candidates = limits.filter_map(|limit| truncated(&best, limit)).collect();
    shrinker.improve(best, candidates)
}

/// Ends the run soon after its last event, and drops the clients numbered above the highest one
/// with a scripted operation.
pub fn trim_end(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    let ops = best.op.iter().map(|op| op.at.0);
    let faults =
        best.fault.iter().map(|fault| fault.at.0 + fault.lasts.map_or(Duration::ZERO, |s| s.0));
    let last = ops.chain(faults).max().unwrap_or_default();
    let clients = best.op.iter().map(|op| op.client + 1).max().unwrap_or(best.clients);
    let limit = |margin: Duration| {
        let limit = Duration::from_millis((last + margin).as_millis() as u64 + 1);
        Span(limit.min(best.time_limit.0))
    };
    let candidates = [Duration::ZERO, MARGIN, MARGIN * 4]
        .into_iter()
        .flat_map(|margin| {
            let time_limit = limit(margin);
            let shorter = Settings { time_limit, ..best.clone() };
            [Settings { clients, ..shorter.clone() }, shorter]
        })
        .collect();
    shrinker.improve(best, candidates)
}

/// Shortens each gap between scripted events to a limit.
pub fn with_gaps(scenario: &Settings, gap: Duration) -> Settings {
    let end_of = |it: &ScriptedFault| it.lasts.map(|lasts| Span(it.at.0 + lasts.0));
    let faults = scenario.fault.iter().flat_map(|it| [Some(it.at), end_of(it)]).flatten();
    let times = scenario.op.iter().map(|it| it.at).chain(faults).chain([scenario.time_limit]);
    let times = BTreeSet::from_iter(times.map(|it| it.0));

    let shift = |(old, new): &mut (Duration, Duration), time: &Duration| {
        (*old, *new) = (*time, *new + time.saturating_sub(*old).min(gap));
        Some((*old, Span(*new)))
    };
    let new = BTreeMap::from_iter(times.iter().scan(Default::default(), shift));
    let mut shorter = Settings { time_limit: new[&scenario.time_limit.0], ..scenario.clone() };
    shorter.op.iter_mut().for_each(|it| it.at = new[&it.at.0]);
    for fault in &mut shorter.fault {
        let (at, end) = (new[&fault.at.0], end_of(fault).map(|it| new[&it.0]));
        (fault.at, fault.lasts) = (at, end.map(|end| Span(end.0.saturating_sub(at.0))));
    }
    shorter
}

/// Tries shorter gaps. Without faults, it first tries all
/// operations in sequence on one client, which is the easiest to follow.
pub fn shorten_gaps(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    if best.op.is_empty() {
        return best;
    }

    shrinker.report("removing idle time", &best);

    let mut sequential = with_gaps(&best, GAPS[0]);
    sequential.op.iter_mut().for_each(|it| it.client = 0);
    // A candidate costs a run, so it must save a quarter of the time.
    let pays = |it: &Settings| it.time_limit.0 * 4 < best.time_limit.0 * 3;
    let shorter = GAPS.into_iter().map(|gap| with_gaps(&best, gap)).filter(pays);
    let candidates =
        best.fault.is_empty().then_some(sequential).into_iter().chain(shorter).collect();
    shrinker.improve(best, candidates)
}

/// Shifts all events earlier, by all or half of the time before the first fault.
pub fn remove_idle_start(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("removing idle time", &best);
    let first = best.fault.iter().map(|fault| fault.at.0).min();
    let idle = first.unwrap_or(best.time_limit.0).saturating_sub(WARM_UP);
    let earlier = |shift: Duration| {
        let mut shifted = best.clone();
        for fault in &mut shifted.fault {
            fault.at = Span(fault.at.0.saturating_sub(shift));
        }
        shifted.op.retain(|op| op.at.0 >= shift);
        for op in &mut shifted.op {
            op.at = Span(op.at.0 - shift);
        }
        shifted.time_limit = Span((shifted.time_limit.0 - shift).max(WARM_UP));
        shifted
    };
    let shifts = [idle, idle / 2].into_iter().filter(|shift| *shift >= WARM_UP);
    let candidates = shifts.map(|shift| earlier(Duration::from_millis(shift.as_millis() as u64)));
    // Without any scripted operation, the workload would generate its own.
    let candidates = candidates.filter(|it| it.op.is_empty() == best.op.is_empty());
    shrinker.improve(best.clone(), candidates.collect())
}

/// Rounds times down to multiples of 50, 10 or 1 ms, for readability.
pub fn round_times(shrinker: &Shrinker<'_>, best: Settings) -> Settings {
    shrinker.report("rounding times", &best);
    let rounded = |unit_ms: u64| {
        let round = |span: Span| {
            let ms = span.0.as_nanos() as u64 / 1_000_000;
            Span(Duration::from_millis(ms / unit_ms * unit_ms))
        };
        let mut candidate = best.clone();
        for fault in &mut candidate.fault {
            fault.at = round(fault.at);
            fault.lasts = fault.lasts.map(|lasts| round(lasts).max(Span(Duration::from_millis(1))));
        }
        for op in &mut candidate.op {
            op.at = round(op.at);
        }
        candidate
    };

    // A coarser unit would make the statements of different transactions simultaneous.
    let has_statements = best.op.iter().any(|it| !it.statements.is_empty());
    let units = [50, 10, 1].into_iter().filter(|unit| *unit == 1 || !has_statements);
    let candidates = units.map(rounded).collect();
    shrinker.improve(best, candidates)
}

//! `partition-flap`: the links of a minority are severed for `down`, restored for `up`, and so on.
//!
//! In real time, a connection that backs off may miss a period in which its link is restored.

use std::time::Duration;

use results::Span;
use results::fault_group::Group;
use serde_json::{Map, Value as Json, json};
use workloads::random::Draw;

use super::partition::{peers, split};
use crate::nemesis::targets::choose;
use crate::nemesis::{Assumption, FaultKind, Hooks, Plan, Skip, View};
use crate::time::Nanos;

const MS: Nanos = 1_000_000;
/// The parameters with the durations of the two phases.
const PHASES: [&str; 2] = ["down", "up"];
const DOWN_MS: std::ops::Range<u64> = 100..2_000;
const UP_MS: std::ops::Range<u64> = 50..1_000;

pub const KIND: &FaultKind = &FaultKind {
    name: "partition-flap",
    group: Some(Group::Partition),
    summary: "repeatedly isolate and reconnect a minority",
    assumes: Some(Assumption::Listed),
    needs: None,
    plan,
    hooks: Hooks { fit: |plan, _, context| fit(&mut plan.params, context.lasts), ..Hooks::NONE },
};

fn plan(view: &View<'_>, draw: &mut Draw) -> Result<Plan, Skip> {
    let nodes = peers(view, 2)?;
    let count = 1 + draw.below(view.minority().max(1) as u64) as usize;
    let side = choose(view, draw, nodes, count);
    let mut plan = split(view, draw, &side);
    write([draw.range(DOWN_MS), draw.range(UP_MS)], &mut plan.params);
    Ok(plan)
}

fn write(phases_ms: [u64; 2], params: &mut Map<String, Json>) {
    for (key, ms) in PHASES.into_iter().zip(phases_ms) {
        params.insert(key.to_owned(), json!(Span(Duration::from_millis(ms))));
    }
}

/// The durations `down` and `up`; `None` if one is missing.
pub(crate) fn read(params: &Map<String, Json>) -> Result<Option<[Nanos; 2]>, String> {
    let [down, up] = PHASES.map(|key| {
        let Some(value) = params.get(key) else { return Ok(None) };
        let span = serde_json::from_value::<Span>(value.clone()).ok();
        let ns = span.and_then(|span| Nanos::try_from(span.0.as_nanos()).ok());
        let ns = ns.filter(|ns| *ns >= MS);
        ns.map(Some).ok_or_else(|| format!("`{key}` must be a duration of at least \"1ms\""))
    });
    Ok(down?.zip(up?).map(Into::into))
}

/// Shortens drawn phases so that two `down` phases fit into the fault's duration.
fn fit(params: &mut Map<String, Json>, lasts: Option<Nanos>) {
    if let (Ok(Some([down, up])), Some(lasts)) = (read(params), lasts) {
        let divisor = (2 * down + up).div_ceil(lasts.max(1));
        write([down, up].map(|ns| (ns / divisor / MS).max(1)), params);
    }
}

/// The state of an active flapping partition.
#[derive(Clone, Copy, Debug)]
pub struct Flap {
    phases: [Nanos; 2],
    /// Whether the links deliver now.
    pub is_up: bool,
    /// When the current phase ends.
    pub until: Nanos,
    /// How often the links went down.
    pub outages: u64,
}

impl Flap {
    /// Begins the first `down` phase; `None` for other kinds of fault.
    pub fn begin(kind: &FaultKind, params: &Map<String, Json>, now: Nanos) -> Option<Flap> {
        let phases = (kind.name == KIND.name).then(|| read(params).ok()?)??;
        Some(Flap { phases, is_up: false, until: now.saturating_add(phases[0]), outages: 1 })
    }

    /// Enters the next phase if it is due, and returns whether it did.
    pub fn advance(&mut self, now: Nanos) -> bool {
        if now < self.until {
            return false;
        }
        self.outages += u64::from(self.is_up);
        self.is_up = !self.is_up;
        self.until = now.saturating_add(self.phases[usize::from(self.is_up)]);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_fault_has_two_outages() {
        let mut params = Map::new();
        write([800, 400], &mut params);
        fit(&mut params, Some(500 * MS));
        let mut flap = Flap::begin(KIND, &params, 0).unwrap();
        let changes: Vec<u64> = (0..500).filter(|ms| flap.advance(ms * MS)).collect();
        assert_eq!((changes, flap.outages, flap.is_up), (vec![200, 300], 2, false));
        write([5, 0], &mut params);
        assert!(read(&params).unwrap_err().contains("`up`"));
    }
}

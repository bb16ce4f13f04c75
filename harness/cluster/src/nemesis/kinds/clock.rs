//! `clock`: a node's clock jumps ahead, or runs fast or slow, until the fault is healed.
//!
//! `CLOCK_REALTIME` steps back on healing. A monotonic clock cannot: if it is ahead, it stops or
//! slows down until the run's time has caught up. With a `clock_bound`, each clock stays within
//! half the bound of the run's time, so that no two differ by more than the bound.

use std::time::Duration;

use results::fault_group::Group;
use serde_json::{Map, Value as Json};
use workloads::random::Draw;

use crate::nemesis::targets::{choose, minority, names};
use crate::nemesis::{
    Assumption, ClockSetting, FaultAction, FaultKind, Hooks, Need, Plan, Skip, View,
};
use crate::time::{Nanos, nanos};

/// The size of a jump: from about a heartbeat interval to several election timeouts.
const JUMP_MS: std::ops::Range<u64> = 50..2_000;
/// How much faster or slower a clock runs, in percent.
const RATE_PERCENT: std::ops::Range<u64> = 5..60;

/// The parameters of a [`ClockSetting`]: step, drift rate and maximum offset.
const OFFSET: &str = "offset_ns";
const RATE: &str = "rate_ppb";
const ERROR_MAX: &str = "error_max_ns";

pub const KINDS: &[&FaultKind] = &[
    &FaultKind {
        name: "clock-jump",
        group: Some(Group::Clock),
        summary: "the clocks of a minority jump ahead",
        assumes: Some(Assumption::ClockBound),
        needs: Some(Need::OwnedClocks),
        plan: |view, draw| {
            let offset_ns = draw.range(JUMP_MS) as i64 * 1_000_000;
            plan(view, draw, ClockSetting { offset_ns, ..ClockSetting::default() })
        },
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "clock-drift",
        group: Some(Group::Clock),
        summary: "the clocks of a minority run fast or slow",
        assumes: Some(Assumption::ClockBound),
        needs: Some(Need::OwnedClocks),
        plan: |view, draw| {
            let ppb = draw.range(RATE_PERCENT) as i64 * 10_000_000;
            let rate_ppb = if draw.chance(0.5) { ppb } else { -ppb };
            plan(view, draw, ClockSetting { rate_ppb, ..ClockSetting::default() })
        },
        hooks: Hooks::NONE,
    },
];

fn plan(view: &View<'_>, draw: &mut Draw, setting: ClockSetting) -> Result<Plan, Skip> {
    let up: Vec<usize> = (0..view.nodes.len()).filter(|&node| view.nodes[node].up).collect();
    if up.is_empty() {
        return Err(Skip("no node is up".into()));
    }
    let count = 1 + draw.below(minority(view.nodes.len()).max(1) as u64) as usize;
    let chosen = choose(view, draw, up, count);
    let setting = ClockSetting { error_max_ns: view.clock_error_max, ..setting };
    let targets = names(view, &chosen);
    Ok(Plan::new(targets.clone(), FaultAction::Clock(targets, setting)))
}

/// Decodes a setting; `None` if it has neither an offset nor a rate.
///
/// # Errors
/// A parameter is invalid.
pub(crate) fn read(params: &Map<String, Json>) -> Result<Option<ClockSetting>, String> {
    let integer = |key: &str| match params.get(key) {
        None => Ok(None),
        Some(value) => {
            value.as_i64().map(Some).ok_or_else(|| format!("`{key}` must be a whole number"))
        }
    };
    let (offset_ns, rate_ppb) = (integer(OFFSET)?, integer(RATE)?);
    let error_max_ns = integer(ERROR_MAX)?
        .map(|error| Nanos::try_from(error).map_err(|_| format!("`{ERROR_MAX}` is negative")))
        .transpose()?;
    let is_unspecified = offset_ns.is_none() && rate_ppb.is_none();
    Ok((!is_unspecified).then(|| ClockSetting {
        offset_ns: offset_ns.unwrap_or(0),
        rate_ppb: rate_ppb.unwrap_or(0),
        error_max_ns,
    }))
}

/// The maximum offset from the run's time that keeps any two clocks within `bound`.
pub fn error_max(bound: Duration) -> Nanos {
    nanos(bound) / 2
}

/// Adds `error_max_ns` to the parameters of a fault with duration `lasts`, so that its clocks stay
/// within `bound`. `None` if the parameters are invalid, or ask for a larger offset.
pub fn kept_within(
    bound: Duration,
    params: &Map<String, Json>,
    lasts: Option<Duration>,
) -> Option<Map<String, Json>> {
    let limit = error_max(bound);
    let setting = read(params).ok()?.unwrap_or_default();
    let drift = match (setting.rate_ppb, lasts) {
        (0, _) => 0,
        (_, None) => u128::MAX,
        (rate, Some(lasts)) => {
            lasts.as_nanos().saturating_mul(rate.unsigned_abs().into()).div_ceil(1_000_000_000)
        }
    };
    let error = drift.saturating_add(setting.offset_ns.unsigned_abs().into());
    let error = match params.get(ERROR_MAX) {
        Some(given) => given.as_u64()?.into(),
        None => error,
    };
    let mut params = params.clone();
    params.entry(ERROR_MAX).or_insert_with(|| limit.into());
    (error <= limit.into()).then_some(params)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn scripted_skew_is_checked_against_the_bound() {
        let bound = Duration::from_millis(100);
        let second = Some(Duration::from_secs(1));
        for (params, lasts, expected) in [
            (json!({}), None, true),
            (json!({ "offset_ns": 50_000_000 }), None, true),
            (json!({ "offset_ns": -50_000_001 }), None, false),
            (json!({ "rate_ppb": -50_000_000 }), second, true),
            (json!({ "rate_ppb": 50_000_001 }), second, false),
            (json!({ "rate_ppb": 1 }), None, false),
            (json!({ "offset_ns": 1, "rate_ppb": 50_000_000 }), second, false),
            (json!({ "offset_ns": 1i64 << 40, "error_max_ns": 50_000_000 }), None, true),
            (json!({ "offset_ns": 1i64 << 40, "error_max_ns": 50_000_001 }), None, false),
            (json!({ "error_max_ns": 50_000_001 }), None, false),
        ] {
            let kept = kept_within(bound, params.as_object().unwrap(), lasts);
            assert_eq!(kept.is_some(), expected, "{params} for {lasts:?}");
            if let Some(kept) = kept {
                assert_eq!(kept[ERROR_MAX], 50_000_000, "{params}");
            }
        }
    }
}

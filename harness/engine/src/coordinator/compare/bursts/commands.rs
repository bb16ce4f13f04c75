//! Chooses the size and timing of a burst of `api` commands, and of the pause after it.
//!
//! The bursts vary because bugs need different timings. A long pause lets a fault come and go while
//! the state must stay the same. Commands that are sent during a fault are missed by some nodes,
//! which must then catch up.

use std::time::Duration;

use workloads::random::Draw;

use crate::coordinator::event::{Nanos, nanos};
use crate::coordinator::plan::BurstsPlan;

/// Without faults, bursts are short, because the next commands may overwrite a difference.
const DENSE_SIZES: [u32; 3] = [10, 15, 20];
const SIZES: [u32; 3] = [10, 30, 80];
/// The share of bursts under faults that stay still until a fault has come and gone. The others
/// send commands that some nodes miss.
const PATIENT_SHARE: f64 = 0.5;
const STILL_MAX: Duration = Duration::from_secs(6);
/// The share of the others that spread their commands, so that a fault may interrupt one.
const SPREAD_SHARE: f64 = 0.4;

#[derive(Default)]
pub struct Burst {
    /// Empty for all groups of the run.
    pub group: String,
    pub left: u32,
    /// When the next command is due, and the time between two.
    pub due: Nanos,
    pub interval: Nanos,
    /// The earliest start of the next burst.
    pub ends_at: Nanos,
    /// Whether the next burst waits until all nodes of a healed cluster were compared.
    pub is_patient: bool,
}

impl Burst {
    pub fn draw(now: Nanos, plan: &BurstsPlan, group: String, draw: &mut Draw) -> Burst {
        let sizes = if plan.fault_period.is_some() { SIZES } else { DENSE_SIZES };
        let left = draw.pick(&sizes).copied().unwrap_or(1);
        let is_patient = plan.fault_period.is_none() || draw.chance(PATIENT_SHARE);
        let is_spread = !is_patient && !plan.is_directed && draw.chance(SPREAD_SHARE);

        let still = plan
            .fault_period
            .filter(|_| is_patient)
            .map(|it| plan.api.settle.saturating_add(it.min(STILL_MAX)));
        let length = plan.interval.saturating_mul(left).max(still.unwrap_or_default());
        Burst {
            group,
            left,
            due: now,
            interval: if is_spread { nanos(plan.interval) } else { 0 },
            ends_at: if plan.is_directed { now } else { now.saturating_add(nanos(length)) },
            is_patient,
        }
    }
}

//! Estimates the sum of the indeterminate adds that have taken effect.
//!
//! Assume that every acknowledged call takes effect at the midpoint of its interval. The *surplus*
//! at a read is its result minus the initial value and the acknowledged adds before it.

use super::{is_read, value};
use crate::model::Call;
use crate::models::CounterOp;

pub(super) struct Surplus {
    /// The midpoint of each read's interval, ascending.
    times: Vec<f64>,
    /// Prefix sums of the weighted surplus and of the weights. Short reads weigh more.
    sums: Vec<(f64, f64)>,
}

impl Surplus {
    pub(super) fn new(initial: f64, calls: &[Call<CounterOp>]) -> Surplus {
        let mut required: Vec<_> = calls.iter().filter(|call| call.required).collect();
        required.sort_by_key(|call| call.invoked.midpoint(call.until));
        let mut surplus = Surplus { times: Vec::new(), sums: vec![(0.0, 0.0)] };
        let (mut sum, mut excess, mut weights) = (initial, 0.0, 0.0);
        for call in required {
            if !is_read(call) {
                sum += value(call) as f64;
                continue;
            }
            let weight = 1.0 / f64::from(call.until - call.invoked);
            excess += weight * (value(call) as f64 - sum);
            weights += weight;
            surplus.times.push(f64::from(call.invoked.midpoint(call.until)));
            surplus.sums.push((excess, weights));
        }
        surplus
    }

    /// The weighted mean surplus of the reads within `radius` of `time`, and of the first read
    /// after them.
    pub(super) fn around(&self, time: f64, radius: f64) -> f64 {
        let before = |time: f64| self.times.partition_point(|&other| other < time);
        let from = self.sums[before(time - radius)];
        let to = self.sums[(before(time + radius) + 1).min(self.times.len())];
        if to.1 > from.1 { (to.0 - from.0) / (to.1 - from.1) } else { 0.0 }
    }
}

//! The scenario's `latency`: a property of the network that, unlike a fault, is never healed.

use results::Settings;
use results::scenario::LatencyDist;
use workloads::random::Stream;

use super::router::Endpoint;

const STREAM: &str = "added-latency";

/// Draws the added latency of messages.
#[derive(Clone, Debug)]
pub struct AddedLatency {
    pub mean_ns: u64,
    distribution: LatencyDist,
    draws: Stream,
}

impl AddedLatency {
    /// `None` if the scenario adds none.
    pub fn of(scenario: &Settings, seed: u64) -> Option<AddedLatency> {
        Some(AddedLatency {
            mean_ns: scenario.latency?.0.as_nanos() as u64,
            distribution: scenario.latency_dist.unwrap_or_default(),
            draws: Stream::new(seed, STREAM),
        })
    }

    pub fn reseed(&mut self, seed: u64) {
        self.draws = Stream::new(seed, STREAM);
    }

    /// The latency of a message, keyed by its link and time.
    pub fn draw(&self, from: Endpoint, to: Endpoint, time_ns: u64) -> u64 {
        let link = self.draws.at(u64::from(from) << 32 | u64::from(to)).bits();
        let unit = self.draws.at(link ^ time_ns).unit();
        let factor = match self.distribution {
            LatencyDist::Uniform => 2.0 * unit,
            LatencyDist::Exponential => -(1.0 - unit).ln(),
            _ => 1.0,
        };
        (self.mean_ns as f64 * factor) as u64
    }
}

//! Makes new runs behave like a recorded run, which an earlier version may have made.

use results::scenario::Mode;
use workloads::Keys;

use super::Prepared;
use crate::driver::{DIGEST_FORMAT, digest_format};
use crate::manifest::Manifest;
use crate::nemesis::stall;

/// The behaviour that a scenario does not determine.
#[derive(Clone)]
pub struct Compatibility {
    /// The turns after which a lockstep run is interrupted.
    pub stops: Vec<u64>,
    /// The latest digest format that runs use.
    pub digest_format: u32,
    /// Whether the recovery phase lasts until the operations that succeeded earlier succeed again.
    /// False for a recorded run without [`crate::manifest::Service`].
    pub awaits_service: bool,
    /// False for a run or a soak that predates stalls.
    pub may_draw_stalls: bool,
    /// False for a recorded run whose traced programs saw the host's paths and environment.
    pub is_portable: bool,
    /// False for a recorded run whose traced programs saw the host's mounts, cgroups and `/sys`.
    pub hides_computer: bool,
}

impl Default for Compatibility {
    fn default() -> Compatibility {
        Compatibility {
            stops: Vec::new(),
            digest_format: DIGEST_FORMAT,
            awaits_service: true,
            may_draw_stalls: true,
            is_portable: true,
            hides_computer: true,
        }
    }
}

impl Prepared {
    /// Interrupts runs at the turns at which a recorded lockstep run was interrupted.
    #[must_use]
    pub fn with_stops_of(mut self, recorded: &Manifest) -> Prepared {
        self.compatibility.stops.clone_from(&recorded.internal.stopped_after_turns);
        self
    }

    /// Undoes [`Prepared::with_stops_of`].
    #[must_use]
    pub fn without_stops(mut self) -> Prepared {
        self.compatibility.stops.clear();
        self
    }

    /// Makes the digests of new runs comparable with the digest of a recorded run.
    #[must_use]
    pub fn with_digest_format_of(mut self, recorded: &Manifest) -> Prepared {
        self.compatibility.digest_format = digest_format(recorded);
        self.compatibility.awaits_service = recorded.internal.service.is_some();
        self
    }

    /// Makes seeds draw as they did for a recorded run. Keys have the recorded type, options that
    /// were added since keep their defaults, and stalls are drawn only if the recorded run could
    /// draw them.
    #[must_use]
    pub fn with_draws_of(mut self, recorded: &Manifest) -> Prepared {
        self.built.system.keys = Some(recorded.internal.keys.unwrap_or(Keys::Text));
        let is_real_time = recorded.scenario.mode != Mode::Lockstep;
        self.compatibility.is_portable = recorded.internal.repeats_with.is_some() || is_real_time;
        self.compatibility.hides_computer = recorded.internal.hides_computer || is_real_time;
        if self.built.system.client.is_some() {
            self.built.options.draw_only(&recorded.scenario.options);
        }
        self.with_stalls(recorded.internal.draws_stalls)
    }

    /// Sets whether stalls may be drawn. If not, each seed keeps the fault schedule that it had
    /// before stalls existed.
    #[must_use]
    pub fn with_stalls(mut self, may_draw: bool) -> Prepared {
        self.compatibility.may_draw_stalls = may_draw;
        self.faults.chosen.retain(|it| may_draw || !stall::is_stall(it));
        self
    }
}

//! Makes new runs behave like a recorded run, which an earlier version may have made.
//!
//! A change to whitewater can change the run that a seed produces, which would break old replays.
//! `Quirks` names each such difference, and a replay takes them from the recorded manifest. This
//! module also checks that a pack, the copies of a run's programs and files, can run the scenario.

use cluster::manifest::{Interface, Manifest, Quirks};
use cluster::nemesis::kinds::stall;
use cluster::system::Unpacked;
use results::Settings;
use workloads::Keys;

use super::{Prepared, UsageError};

/// Refuses a scenario that its pack cannot run.
pub(super) fn check_pack(scenario: &Settings) -> Result<(), UsageError> {
    let Some(pack) = Unpacked::of(scenario.system.as_ref()) else { return Ok(()) };
    let is_outside = |path: &String| !std::path::Path::new(path).starts_with(&pack.root);

    let problem = if Unpacked::has_lost_files(&pack.root.with_file_name("")) {
        "the pack's copy in the cache has lost files: replay the pack itself, which extracts it again"
    } else if pack.host.is_some() && scenario.binary.as_ref().is_some_and(is_outside) {
        "the system file is a pack's, whose programs cannot see your --binary: name your own with --system"
    } else {
        return Ok(());
    };
    Err(UsageError(problem.to_owned()))
}

impl Prepared {
    /// Expects no more of the whitewater in a pack than its version of the interface offers.
    pub(super) fn with_packed_helpers(mut self) -> Prepared {
        if let Some(pack) = self.built.places.relocation.traced_pack() {
            self.quirks.no_node_surveys |= pack.listing.interface < Some(Interface::RECHECKS);
        }
        self
    }

    /// Tells the user that packed programs run, if they do.
    pub fn pack_note(&self) -> Option<String> {
        let changed = self.built.places.relocation.pack.as_ref()?.changed_file();
        let changed = changed
            .map(|it| format!("; your {it:?} differs from the packed file, and is not tested"));
        Some(format!(
            "running the packed programs with your rights{}; --system or --binary selects your own build",
            changed.unwrap_or_default()
        ))
    }

    /// Makes runs repeat a recorded run, with all its quirks and interruptions.
    #[must_use]
    pub fn repeating(mut self, recorded: &Manifest) -> Prepared {
        let client = self.built.system.client.as_mut().filter(|it| it.http.is_some());
        if let Some(client) = client.filter(|_| recorded.quirks().no_http_setup) {
            client.features.retain(|it| it != "setup");
        }

        let stops = recorded.internal.stopped_after_turns.clone();
        let syscalls_max = recorded.internal.stopped_after_syscalls;
        Prepared { stops, syscalls_max, quirks: recorded.quirks(), ..self.with_draws_of(recorded) }
    }

    /// Whether the system's programs and files are the recorded ones.
    pub fn has_build_of(&self, recorded: &Manifest) -> bool {
        let build = recorded
            .internal
            .inputs
            .as_ref()
            .map(|it| it.build(&recorded.binaries, recorded.system_version.as_ref()));
        self.is_packed() || build == Some(self.build())
    }

    /// Lets runs continue where the recorded run was interrupted.
    #[must_use]
    pub fn without_stops(mut self) -> Prepared {
        self.stops.clear();
        self.syscalls_max = None;
        self
    }

    /// The version of the schedule that runs follow; `None` if quirks or another host change it.
    pub fn schedule_version(&self) -> Option<u32> {
        let is_elsewhere = self.quirks.host_settings || self.restored.is_some() || self.is_packed();
        let is_old = self.quirks.short_recovery
            || self.quirks.short_comparison
            || self.quirks.no_silences
            || self.quirks.waits_without_quorum
            || self.quirks.no_elections && self.only_traces_name_leaders()
            || self.quirks.no_convergence
                && !self.workloads.read_at_each_node(Quirks::default()).is_empty()
            || self.backend().is_traced()
                && (is_elsewhere
                    || self.quirks.shared_streams
                    || self.quirks.even_yields
                    || self.quirks.unblockable_acks
                    || self.quirks.busy_polls
                    || self.quirks.no_node_surveys);
        (!is_old).then_some(cluster::host::release::SCHEDULE)
    }

    /// Makes seeds draw as they did for a recorded run. Keys have the recorded type, options that
    /// were added since keep their defaults, and stalls are drawn only if the recorded run could
    /// draw them.
    #[must_use]
    pub fn with_draws_of(mut self, recorded: &Manifest) -> Prepared {
        self.built.system.keys = Some(recorded.internal.keys.unwrap_or(Keys::Text));
        let Quirks {
            no_stalls,
            no_datagram_faults,
            host_paths,
            host_mounts,
            host_settings,
            shared_streams,
            even_yields,
            no_elections,
            faulted_switches,
            loose_targets,
            peerless_faults,
            no_partial_partitions,
            opaque_jvms,
            ..
        } = recorded.quirks();
        self.quirks = Quirks {
            no_datagram_faults,
            host_paths,
            host_mounts,
            host_settings,
            shared_streams,
            even_yields,
            no_elections,
            faulted_switches,
            loose_targets,
            peerless_faults,
            no_partial_partitions,
            opaque_jvms,
            ..self.quirks
        };
        self.built.options.draw_only(&recorded.scenario.options);
        self.with_stalls(!no_stalls)
    }

    /// Sets whether stalls may be drawn. If not, each seed keeps the fault schedule that it had
    /// before stalls existed.
    #[must_use]
    pub fn with_stalls(mut self, may_draw: bool) -> Prepared {
        self.quirks.no_stalls = !may_draw;
        self.faults.chosen.retain(|it| may_draw || !stall::is_stall(it));
        self
    }
}

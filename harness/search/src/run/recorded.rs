//! Makes new runs repeat a recorded run, and checks that a pack, the copies of a run's programs and
//! files, can run the scenario.

use std::collections::BTreeMap;

use cluster::manifest::{Manifest, OMITTED};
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

    /// Makes runs repeat a recorded run, with its interruptions.
    #[must_use]
    pub fn repeating(self, recorded: &Manifest) -> Prepared {
        let stops = recorded.internal.stopped_after_turns.clone();
        let syscalls_max = recorded.internal.stopped_after_syscalls;
        Prepared { stops, syscalls_max, ..self.with_draws_of(recorded) }
    }

    /// Whether the system's programs and files are the recorded ones.
    pub fn has_build_of(&self, recorded: &Manifest) -> bool {
        let build = recorded
            .internal
            .inputs
            .as_ref()
            .map(|it| it.build(&recorded.binaries, recorded.system_version.as_ref()));

        // A masked copy lacks the digests of the files that hold a secret.
        let own = self.build();
        let is_same = |build: BTreeMap<String, String>| {
            build.keys().eq(own.keys())
                && build.iter().all(|(name, digest)| digest == OMITTED || *digest == own[name])
        };
        self.is_packed() || build.is_some_and(is_same)
    }

    /// Lets runs continue where the recorded run was interrupted.
    #[must_use]
    pub fn without_stops(mut self) -> Prepared {
        self.stops.clear();
        self.syscalls_max = None;
        self
    }

    /// The version of the schedule that runs follow; `None` if they see another host than this.
    pub fn schedule_version(&self) -> Option<u32> {
        let is_elsewhere =
            self.backend().is_traced() && (self.restored.is_some() || self.is_packed());
        (!is_elsewhere).then_some(cluster::host::release::SCHEDULE)
    }

    /// Makes seeds draw as they did for a recorded run. Keys have the recorded type, and neither an option
    /// nor a promise that the system has gained since takes effect.
    #[must_use]
    pub fn with_draws_of(mut self, recorded: &Manifest) -> Prepared {
        self.built.system.keys = Some(recorded.internal.keys.unwrap_or(Keys::Text));
        if recorded.internal.availability.is_some_and(|terms| !terms.partial_partitions) {
            self.built.system.promises.partial_partitions = None;
        }
        self.built.options.draw_only(&recorded.scenario.options);
        self
    }
}

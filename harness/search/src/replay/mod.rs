//! Replays a recorded run.
//!
//! A deterministic run must repeat exactly: digests and records are compared. In real time the
//! recorded faults are injected again several times, and the result is a reproduction rate.

mod causes;
mod difference;
mod embedded;
mod locate;
mod packed;
mod survival;

use std::path::Path;

use cluster::host::release;
use cluster::manifest::{Manifest, OMITTED};
use cluster::system::{System, split_version};
use engine::driver::{DIGEST_FORMAT, digest_format};
use results::scenario::{KEYS, Mode, Overrides};
use results::{RunDir, RunVerdict, Settings};
use serde_json::Value as Json;
use tokio::runtime::Handle;

use super::executor;
use super::executor::frontend::{Frontend, Silent, usage};
use super::executor::launcher::Launcher;
use super::shrink::explicit;
use crate::run::{Finished, Prepared, UsageError};
pub use causes::causes;
pub use difference::{Difference, first_difference};
pub use locate::{locate, restore_host};
pub use packed::{extracted, fixed_in_place};
pub use survival::Survival;

/// A recorded run, ready to be replayed.
pub struct Replay {
    pub recorded: RunDir,
    /// The recorded manifest, with local paths and the user's overrides applied to its scenario.
    pub manifest: Manifest,
    pub scenario: Settings,
    pub prepared: Prepared,
}

impl Replay {
    /// Reads a run and builds its system, or `system` in its place.
    pub fn open(
        run: &Path,
        system: Option<&str>,
        overrides: &Overrides,
        frontend: &dyn Frontend,
    ) -> Result<Replay, UsageError> {
        let recorded = RunDir::open(&extracted(run, overrides)?).map_err(usage)?;
        let mut manifest = Manifest::read(&recorded.manifest()).map_err(usage)?;
        let system = system.map(cluster::system::file_of).transpose().map_err(usage)?;
        let system = system.as_deref();
        manifest.scenario = locate(&recorded, &manifest, system, overrides, frontend)?;
        let scenario = match manifest.scenario.mode {
            // The script of a case is explicit already, and its expectation needs all of it.
            Mode::Tcp | Mode::Stdio if manifest.scenario.case.is_none() => {
                explicit::with_faults(&recorded, &manifest).map_err(usage)?
            }
            _ => Settings { seed: Some(manifest.seed), ..manifest.scenario.clone() },
        };
        let prepared = frontend.prepare(scenario.clone())?;
        let mut prepared = prepared.repeating(&manifest);
        if digest_format(&manifest) > DIGEST_FORMAT {
            frontend.note("the run's digest has a newer format, and is ignored");
            manifest.digest.clear();
        }
        // A masked copy of a run with secrets lacks them.
        manifest.digest.retain(|_, digest| digest != OMITTED);
        restore_host(&manifest, &mut prepared, system, overrides, frontend)?;
        let changes = changes(&manifest, prepared.backend().is_deterministic());
        changes.into_iter().chain(filled_in(&recorded)).for_each(|note| frontend.note(&note));
        Ok(Replay { recorded, manifest, scenario, prepared })
    }

    /// Adapts the replay for variations, which do not stop where the recorded run was interrupted.
    #[must_use]
    pub fn for_variations(self) -> Replay {
        Replay { prepared: self.prepared.without_stops(), ..self }
    }

    /// The same run without the user's overrides, if its build is still at hand.
    pub fn as_recorded(&self, trust_embedded: bool) -> Option<Replay> {
        let overrides = Overrides { trust_embedded, ..Overrides::default() };
        let recorded = Replay::open(self.recorded.path(), None, &overrides, &Silent).ok()?;
        recorded.prepared.has_build_of(&recorded.manifest).then(|| recorded.for_variations())
    }

    /// The verdict of the recorded run. If no verdict was stored, the run is judged again.
    pub fn verdict(&self) -> Result<RunVerdict, UsageError> {
        judge::stored_verdict(&self.recorded)
            .or_else(|_| judge::run_dir(&self.recorded, judge::Options::default()).map_err(usage))
    }

    /// Fails if the run is a real-time run, which `feature` does not support.
    pub fn require_lockstep(&self, feature: &str) -> Result<(), UsageError> {
        if self.prepared.backend().is_deterministic() {
            return Ok(());
        }
        Err(usage(format!(
            "{feature} needs a lockstep run, and {} ran in real time: search for the failure with \
             `--mode lockstep`",
            self.recorded.id()
        )))
    }

    /// Whether the run was recorded under another schedule than this version's.
    pub fn has_other_schedule(&self) -> bool {
        other_schedule(&self.manifest).is_some()
    }

    /// Call this when the replay has diverged. Under another schedule it is then an unrelated run,
    /// whose state must not be shown as the recorded one.
    pub fn accept_divergence(&self) -> Result<(), UsageError> {
        let Some(other) = other_schedule(&self.manifest) else { return Ok(()) };
        Err(usage(format!(
            "the replay diverged, because {other}: use that version, or find the failure again with \
             `whitewater replay --variants 40`"
        )))
    }

    /// Replays `times` times, `jobs` at once, and stops at the first error.
    pub fn run(
        &self,
        times: u32,
        jobs: u32,
        out: &Path,
        runtime: &Handle,
        mut take: impl FnMut(Finished) -> Result<(), UsageError>,
    ) -> anyhow::Result<()> {
        let launcher = Launcher::new(&self.prepared, out, runtime);
        let mut result = Ok(());
        let observe = |finished: anyhow::Result<Option<Finished>>| {
            if result.is_err() {
                return false;
            }
            result = finished.and_then(|finished| {
                let missing = || usage("cannot create a run directory for the replay");
                Ok(take(finished.ok_or_else(missing)?)?)
            });
            result.is_ok()
        };
        executor::for_each(
            0..times,
            jobs as usize,
            |_| launcher.run_on_sound_disk(&self.scenario),
            observe,
        );
        result
    }
}

/// Pins the recorded version if `name` has none, and the system's default has changed.
fn with_recorded_version(name: &str, manifest: &Manifest) -> String {
    let default = System::load(name).ok().and_then(|system| system.version);
    let (_, given) = split_version(name);
    match (given, default, manifest.system_version.clone()) {
        (None, Some(default), Some(recorded)) if default != recorded => {
            format!("{name}@{recorded}")
        }
        _ => name.to_owned(),
    }
}

/// The release that recorded a run.
fn recorder(manifest: &Manifest) -> String {
    release::name_of(&manifest.versions.whitewater, manifest.internal.commit.as_deref())
}

/// Says that a lockstep run has another schedule, if it does. Its seed may then give another run.
fn other_schedule(manifest: &Manifest) -> Option<String> {
    let is_same = manifest.internal.schedule == Some(release::SCHEDULE);
    (manifest.scenario.mode == Mode::Lockstep && !is_same).then(|| {
        format!(
            "the run was recorded by version {}, whose schedule differs from that of {}",
            recorder(manifest).escape_debug(),
            release::name()
        )
    })
}

/// Describes the changes since the run was recorded.
fn changes(manifest: &Manifest, is_deterministic: bool) -> Vec<String> {
    let mut notes = Vec::new();
    let (then, now) = (recorder(manifest), release::name());
    if let Some(other) = other_schedule(manifest) {
        notes.push(format!("{other}: only that version is sure to repeat it"));
    } else if then != now {
        notes.push(format!(
            "the run was recorded by version {then}, this is {now}: the replay may diverge"
        ));
    }

    if is_deterministic && manifest.digest.is_empty() {
        notes.push("the run has no digest: comparing its records".to_owned());
    }
    if manifest.times.end.is_none() {
        notes.push(format!(
            "the recorded run was killed early: the replay covers the full {}",
            manifest.scenario.time_limit
        ));
    }
    notes
}

/// A note that the run predates some scenario keys, if it does.
pub fn filled_in(run: &RunDir) -> Option<String> {
    let text = std::fs::read(run.manifest()).ok()?;
    let manifest: Json = serde_json::from_slice(&text).ok()?;
    let scenario = manifest.get("scenario")?.as_object()?;
    let unsaid: Vec<&str> =
        KEYS.iter().copied().filter(|key| !scenario.contains_key(*key)).collect();
    (!unsaid.is_empty()).then(|| {
        format!(
            "the run predates these scenario keys, which take their current defaults: {}",
            unsaid.join(", ")
        )
    })
}

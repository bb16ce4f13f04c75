//! Sets what programs under ptrace see of the host, and records what they have used of it.
//!
//! A program's behaviour depends on the host's files, `/proc` and umask. A replay therefore shows
//! it the recorded `/proc` and umask. The list of used files lets a *pack*, a run with copies of
//! those files, replay on another machine.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use cluster::system::rebased;
use nix::sched::{CloneFlags, unshare};
use nix::sys::stat::{Mode, umask};
use tracer::Machine;
use tracer::computer::Use;

use crate::driver::sim::state::Sim;
use crate::driver::{Launcher, Surroundings};

/// Restores this thread's umask when it is dropped.
pub(super) struct Umask(Mode);

impl Drop for Umask {
    fn drop(&mut self) {
        umask(self.0);
    }
}

pub(super) fn show(machine: &mut Machine, launcher: &Launcher) -> std::io::Result<Option<Umask>> {
    machine.key_draws();

    let Surroundings { host, relocation } = &launcher.surroundings;
    let Some(host) = host else {
        return Ok(None);
    };

    // Programs see the modes of what the harness creates for them. The directories above keep the
    // user's own umask.
    let mask = host.computer.umask & 0o077 | 0o002;
    let guard =
        unshare(CloneFlags::CLONE_FS).ok().map(|()| Umask(umask(Mode::from_bits_truncate(mask))));
    for node in &launcher.nodes {
        let _ = std::fs::set_permissions(
            launcher.run_dir.node_dir(node),
            PermissionsExt::from_mode(0o777 & !mask),
        );
    }

    let mounts = match relocation.traced_pack() {
        // This host supplies what the pack omits, such as a key.
        Some(pack) => pack
            .listing
            .omitted()
            .filter(|it| it.0.is_file())
            .map(|it| (it.0.clone(), it.0.clone()))
            .collect(),
        None => relocation.moved.iter().rev().cloned().collect(),
    };
    machine.show_computer(
        host.computer.clone(),
        relocation.traced_pack().map(|it| it.root.clone()),
        mounts,
    )?;
    Ok(guard)
}

/// Records what programs have read of `/proc`, and returns the files that they have used.
pub(super) fn record<T>(machine: &Machine, sim: &mut Sim<T>) -> BTreeMap<PathBuf, Use> {
    let mut used = BTreeMap::new();
    let Some((computer, files)) = machine.seen_computer() else { return used };
    sim.records.write(|recorder| {
        recorder.update(|it| {
            it.internal.host.iter_mut().for_each(|it| it.computer.clone_from(computer))
        })
    });

    let volumes = sim.launcher.volume_sources();
    for (path, how) in files {
        let path = rebased(path, volumes.iter().map(|it| (&it.0, &it.1)));
        if !path.starts_with(sim.scratch.path()) && !path.starts_with(sim.launcher.run_dir.path()) {
            used.entry(path).and_modify(|it| *it = *how.max(it)).or_insert(*how);
        }
    }
    used
}

//! Decides which host the programs under ptrace see: this one, that of a recorded run, or that of a
//! pack (a run with copies of its files).
//!
//! Even a path or an environment variable can change a program's thread schedule. A replay
//! therefore restores the recorded ones as far as it can.

use std::path::{Path, PathBuf};

use cluster::host::environment::{basic, standard};
use cluster::host::machine;
use cluster::manifest::Host;
use cluster::system::{Portable, Relocation, cache, rebased};
use engine::driver::Surroundings;
use tracer::computer::Computer;

use super::Prepared;

/// The key in [`Host::paths`] of the directory that moves with the system file.
const CHECKOUT: &str = "checkout";

impl Prepared {
    /// Whether the system comes from a pack.
    pub fn is_packed(&self) -> bool {
        self.built.places.relocation.pack.is_some()
    }

    pub(super) fn surroundings(&self) -> Surroundings {
        let relocation = self.built.places.relocation.clone();
        if !self.backend().is_traced() {
            return Surroundings { host: None, relocation };
        }
        let Some(pack) = relocation.traced_pack() else {
            return self
                .restored
                .clone()
                .unwrap_or_else(|| Surroundings { host: Some(self.host().into()), relocation });
        };

        // A recorded path may lead through a symbolic link, which its copy does not.
        let paths = pack.listing.places.values().cloned().chain(["/".into()]);
        let mut moved = Vec::from_iter(paths.map(|it| (pack.copy_of(&it), it)));
        moved.sort_by(|one, other| other.cmp(one));

        let host = pack.host.clone().map(|it| Box::new(Host { cpu: machine::CPU.clone(), ..*it }));
        let search_path = host.as_ref().and_then(|it| it.env.get("PATH").cloned());
        Surroundings { host, relocation: Relocation { moved, search_path, ..relocation } }
    }

    fn host(&self) -> Host {
        let cpu = machine::CPU.clone();
        if let Some(Portable { mounts, env }) = self.portable() {
            return Host { computer: Computer::standard(), env, mounts, paths: [].into(), cpu };
        }

        let mut paths = self.built.places.paths();
        paths.retain(|name, it| {
            ["system_dir", "cache_dir", "whitewater", "binary"].contains(&name.as_str())
                && it.exists()
        });
        if let Some(bundle) = self.snapshot().inputs.bundles.first() {
            let root = Path::new(&bundle.root);
            paths.insert(
                CHECKOUT.to_owned(),
                root.ancestors().find(|it| it.join(".git").exists()).unwrap_or(root).into(),
            );
        }

        Host { computer: Computer::current(), env: basic(), mounts: Vec::new(), paths, cpu }
    }

    /// Restores a recorded host. Its paths and most of its variables select code, so they need
    /// `with_paths` and `with_env`. Returns the variables that now differ from the user's.
    pub fn restore(
        &mut self,
        recorded: &Host,
        with_paths: bool,
        with_env: bool,
    ) -> Vec<&'static str> {
        let current = self.host();
        let mut host = Host { computer: recorded.computer.clone(), ..current.clone() };
        let is_own = recorded.mounts.is_empty() && host.mounts.is_empty();

        let is_usable = |name: &str| {
            let listed = || {
                Vec::from_iter(recorded.env.get(name).into_iter().flat_map(std::env::split_paths))
            };
            match name {
                "LANG" => true,
                "HOME" => with_env,
                "PATH" => {
                    with_env && self.searched_directories().iter().all(|it| listed().contains(it))
                }
                _ => with_env && listed().iter().any(|it| it.exists()),
            }
        };
        let differs = |name: &&str| is_own && current.env.get(*name) != recorded.env.get(*name);
        let names = Vec::from_iter(standard().filter(differs).filter(|it| is_usable(it)));
        for name in &names {
            host.env.remove(*name);
            host.env.extend(recorded.env.get(*name).map(|it| ((*name).to_owned(), it.clone())));
        }

        let moved = if is_own && with_paths { moved(&current, recorded) } else { Vec::new() };
        let relocation =
            Relocation { pack: None, moved, search_path: host.env.get("PATH").cloned() };
        host.paths.values_mut().for_each(|it| *it = relocation.seen(&it));
        self.restored =
            (host != current).then(|| Surroundings { host: Some(host.into()), relocation });
        names
    }

    /// Gives this build the host, the alarms and the limits of another. `moved` has paths of this one,
    /// each with the other's path at which programs see it.
    #[must_use]
    pub(crate) fn in_place_of(
        mut self,
        other: &Prepared,
        mut moved: Vec<(PathBuf, PathBuf)>,
    ) -> Prepared {
        self.built.system.alarms.clone_from(&other.built.system.alarms);
        self.syscalls_max = other.syscalls_max;

        let Surroundings { host, relocation } = other.surroundings();
        let fixed = host.iter().flat_map(|it| &it.mounts).map(|(own, seen)| (own, seen));
        for (_, seen) in &mut moved {
            *seen = rebased(&relocation.seen(&seen), fixed.clone());
        }
        moved.extend(relocation.moved);
        self.restored = Some(Surroundings { host, relocation: Relocation { moved, ..relocation } });
        self
    }

    /// The directories of `PATH` that hold one of the system's programs.
    fn searched_directories(&self) -> Vec<PathBuf> {
        let (path, snapshot) = (std::env::var_os("PATH").unwrap_or_default(), self.snapshot());
        std::env::split_paths(&path)
            .filter(|dir| snapshot.paths().any(|it| it.parent() == Some(dir)))
            .collect()
    }
}

/// The paths that can be mounted where the recorded run had them, the innermost first.
fn moved(now: &Host, then: &Host) -> Vec<(PathBuf, PathBuf)> {
    let pair = |name: &str| Some((now.paths.get(name)?.clone(), then.paths.get(name)?.clone()));
    let checkout =
        pair("system_dir").zip(then.paths.get(CHECKOUT)).and_then(|((own, seen), root)| {
            let inside = seen.strip_prefix(root).ok().filter(|it| own.ends_with(it))?;
            // Embedded copies lack the rest of their directory.
            let is_whole = !own.starts_with(cache::root()) || !root.exists();
            is_whole
                .then_some((own.ancestors().nth(inside.iter().count())?.to_owned(), root.clone()))
        });

    // A mount must not hide what this run needs.
    let needed = Vec::from_iter(
        now.paths.values().cloned().chain(std::env::current_dir()).chain(std::env::home_dir()),
    );
    let all = [pair("whitewater"), pair("cache_dir"), checkout].into_iter().flatten();
    all.filter(|(own, seen)| {
        !seen.starts_with(own) && !needed.iter().any(|it| it.starts_with(seen))
    })
    .collect()
}

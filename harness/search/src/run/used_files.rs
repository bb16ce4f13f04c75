//! Writes `files.json`: the files that a run's programs used, and those that the harness needs to
//! start them again.
//!
//! A pack copies the listed files, so that the run replays on another machine. A replay that
//! diverges compares the lists, to name the files that have changed.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cluster::host::environment;
use cluster::manifest::{Entry, Interface, Listing};
use cluster::programs::packed;
use cluster::system::{Unpacked, built_in_text, cache, fill, split_version};
use engine::driver::LIBRARIES;
use results::RunDir;
use serde_json::json;
use tracer::computer::Use;

use super::Prepared;
use super::inputs::listing::{Lister, is_changed_since};

impl Prepared {
    /// What is costly to list is listed only for a run that has failed.
    pub(super) fn record_files(
        &self,
        run: &RunDir,
        used: &BTreeMap<PathBuf, Use>,
        began_ns: u64,
        has_failed: bool,
    ) -> Result<(), results::Error> {
        let (system, places) = (&self.built.system, &self.built.places);
        // Whitewater alone repeats the reference Raft.
        if self.is_packed()
            || used.is_empty()
                && (self.backend().is_traced()
                    || self.snapshot().paths().next().is_none() && self.binary().is_none())
        {
            return Ok(());
        }

        let decoder = system
            .observer
            .decoder
            .as_ref()
            .filter(|_| has_failed && self.scenario.trace && !used.is_empty());
        let (decoder, of_decoder) = decoder
            .and_then(|it| {
                let (argv, mut env) = (places.fill_all(&it.command).ok()?, environment::basic());
                env.insert("PYTHONDONTWRITEBYTECODE".into(), "1".into());
                let files = self
                    .built
                    .cache
                    .decoder
                    .get_or_init(|| packed::files_at_start(&argv, &env).ok());
                Some(((argv, env), files.as_ref()?))
            })
            .unzip();

        let (name, _) = split_version(self.system_name());
        let listing = Listing {
            decoder,
            directory: std::env::current_dir().unwrap_or_default(),
            cache: std::path::absolute(cache::root()).unwrap_or_default(),
            places: places.paths(),
            libraries: if system.has_images() { LIBRARIES.clone() } else { Vec::new() },
            description: json!((&self.built.describe, self.built.described_timeouts)),
            account: json!(system.user.as_ref().and_then(|it| it.account().ok())),
            system_file: built_in_text(name).map(str::to_owned),
            interface: Some(Interface::CURRENT),
            ..Listing::default()
        };
        let all = used.iter().chain(of_decoder.into_iter().flatten());
        let mut lister = Lister::new(listing, all.clone().map(|it| it.0), began_ns);
        all.for_each(|(path, how)| lister.add(path, *how));
        for path in self.needed_files() {
            lister.add_needed(&path, used.is_empty());
        }
        system.directories(places).iter().for_each(|it| lister.add_needed(it, false));
        if has_failed {
            lister.add_trees();
        }

        results::write_atomically(&run.path().join(Listing::RECORDED), &lister.listing.to_json())
    }

    /// Marks a pack that the run has written to. Returns a caveat if it has read a file that the pack lacks.
    pub(super) fn inspect_pack(
        &self,
        used: &BTreeMap<PathBuf, Use>,
        began_ns: u64,
    ) -> Option<String> {
        let pack = self.built.places.relocation.traced_pack()?;
        let files = used.keys().filter(|it| it.starts_with(&pack.root));
        if files.flat_map(|it| it.symlink_metadata()).any(|it| is_changed_since(&it, began_ns)) {
            let _ = std::fs::write(pack.root.with_file_name(Unpacked::CHANGED), "");
        }
        lacking(pack, used)
    }

    /// What the harness itself reads or runs.
    fn needed_files(&self) -> Vec<PathBuf> {
        let (system, places) = (&self.built.system, &self.built.places);
        let filled = |text: &String| fill(text, places).ok();
        let images = Vec::from_iter(system.all_roles().filter_map(|it| filled(it.image.as_ref()?)));
        let is_image = |path: &Path| {
            images.iter().any(|it| {
                it.split(':')
                    .next()
                    .is_some_and(|it| Path::new(it).canonicalize().is_ok_and(|it| it == path))
            })
        };
        let mut files = Vec::from_iter(self.snapshot().paths().filter(|it| !is_image(it)).cloned());

        let decoder = system.observer.decoder.iter().flat_map(|it| &it.command);
        files.extend(decoder.filter_map(filled).filter(|it| it.contains('/')).map(PathBuf::from));
        files.extend(
            self.scenario.binary.iter().chain(&self.scenario.upgrade_to).map(PathBuf::from),
        );
        files.extend(
            system
                .upgrade
                .iter()
                .filter_map(|it| fill(&it.system.builds, &it.places).ok())
                .map(PathBuf::from),
        );
        if let Some(folder) =
            places.paths().get("system_dir").filter(|it| it.starts_with(cache::root()))
        {
            files.extend(cluster::system::image::children(folder).unwrap_or_default());
        }

        let tests = system.commands.iter().flat_map(|it| it.templates.iter().flatten());
        let tests = Vec::from_iter(tests.filter_map(|it| filled(it.argv.first()?)));
        for container in system.all_roles().filter_map(|it| it.container.as_ref()) {
            let inside = tests
                .iter()
                .chain(container.volumes.iter().map(|it| &it.target))
                .map(String::as_str);
            let inside = inside.chain(["/", "/etc/passwd", "/etc/group"]);
            files.extend(inside.filter_map(|it| container.host_path(it.as_ref())));
            files.push(container.image.root.with_file_name("config.json"));
        }
        files
    }
}

/// A run with another seed may open a file of which the pack has only the name and size.
fn lacking(pack: &Unpacked, used: &BTreeMap<PathBuf, Use>) -> Option<String> {
    let opened = used.iter().filter(|it| *it.1 == Use::Content);
    let mut paths =
        opened.filter_map(|it| Some(Path::new("/").join(it.0.strip_prefix(&pack.root).ok()?)));
    let path = paths.find(|it| {
        matches!(pack.listing.files.get(it), Some(Entry::Name | Entry::File { digest: None, .. }))
    })?;
    Some(format!(
        "a program opened {path:?}, whose content the pack lacks: confirm any new failure on a full installation"
    ))
}

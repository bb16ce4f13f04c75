//! Points a recorded scenario at the files of its pack: the copies of the programs and files that
//! the run used.
//!
//! They let the run replay on a machine that lacks the originals, and need `--trust-embedded`. The
//! paths are mapped back to the originals when the user tests a build of their own.

use std::path::{Path, PathBuf};

use anyhow::anyhow;
use cluster::manifest::{Entry, Listing, Manifest};
use cluster::system::{System, Unpacked, built_in_text, cache, originals, split_version};
use results::scenario::Overrides;
use results::{RunDir, Settings};

use crate::executor::frontend::{Frontend, usage};
use crate::pack;
use crate::run::{UsageError, inputs};

/// The run directory of an archive; any other path as it is.
pub fn extracted(path: &Path, overrides: &Overrides) -> Result<PathBuf, UsageError> {
    let is_pack = pack::is_archive(path) || pack::archive_of(path).is_some();
    if is_pack && !overrides.trust_embedded {
        return Err(usage(format!(
            "cannot run the pack {}: it holds programs, which would run with your rights; if you \
             trust its source, pass --trust-embedded. `check`, `logs` and `report` only read it",
            results::shown(path)
        )));
    }
    pack::records_at(path).map_err(usage)
}

/// The manifest of a pack's replay, with the names of the original files. `None` for another run.
pub fn with_originals(manifest: &Manifest) -> Option<Manifest> {
    let originals = Some(&manifest.internal.originals).filter(|it| !it.is_empty())?;

    let mut manifest = manifest.clone();
    let original = |name: &str| match name
        .rsplit_once('@')
        .filter(|(copy, _)| originals.contains_key(*copy))
    {
        Some((copy, version)) => format!("{}@{version}", originals[copy]),
        None => originals.get(name).map_or(name, String::as_str).to_owned(),
    };
    let rename = |name: &mut String| *name = original(name);

    let Settings { system, workload, binary, upgrade_to, .. } = &mut manifest.scenario;
    *workload = Vec::from_iter(workload.split(',').map(original)).join(",");
    [system].into_iter().chain(binary).chain(upgrade_to).for_each(rename);

    if let Some(inputs) = &mut manifest.internal.inputs {
        inputs.bundles.iter_mut().for_each(|it| rename(&mut it.name));
    }
    Some(manifest)
}

/// The user's own system, if `run` replayed a pack and they may have changed the system since.
pub fn fixed_in_place(run: &Path) -> Option<String> {
    let manifest = Manifest::read(&RunDir::open(run).ok()?.manifest()).ok()?;
    let pack = Unpacked::of(manifest.scenario.system.as_ref())?;

    // A link in the cache is this machine's own record, whereas the manifest may be anyone's.
    let (copy, _) = split_version(&manifest.scenario.system);
    let original = originals::of(&manifest.scenario).remove(copy)?;
    let is_file = Path::new(&original).is_file();

    // A pack lacks the sources, so only a build shows whether they have changed.
    let is_built = || is_file && System::load(&original).is_ok_and(|it| !it.build.is_empty());
    let is_changed =
        (is_file || built_in_text(&original).is_some()) && pack.changed_file().is_some();
    (is_changed || is_built()).then(|| manifest.scenario.system.replacen(copy, &original, 1))
}

/// The scenario that runs from the pack. `None` if the run has none, or this host serves it better.
pub fn scenario(
    run: &RunDir,
    manifest: &Manifest,
    frontend: &dyn Frontend,
) -> anyhow::Result<Option<Settings>> {
    let Some(contents) = pack::contents_of(run.path()) else { return Ok(None) };
    let mut listing = Listing::read(&run.path().join(Listing::PACKED)).map_err(|it| anyhow!(it))?;
    pack::supply_masked(&mut listing)?;
    let differs = |(path, entry): (&PathBuf, &Entry)| {
        entry.digest().is_some_and(|it| inputs::digest(path).as_deref() != Some(it))
    };
    let is_recording_host =
        std::env::current_dir()? == listing.directory && !listing.files.iter().any(differs);

    // A container cannot take an omitted file from this host, and an untraced program may use unlisted ones.
    let has_images = manifest
        .internal
        .inputs
        .iter()
        .flat_map(|it| it.programs.keys())
        .any(|it| it.starts_with("image "));
    let is_partial =
        has_images && listing.omitted().next().is_some() || manifest.internal.host.is_none();
    if listing.files.is_empty() || is_partial && is_recording_host {
        return Ok(None);
    }

    let pack = pack::unpack(listing, manifest, &contents)?;
    if manifest.internal.host.is_none() {
        frontend.note("the run was not under ptrace, so it uses this host's libraries, and the programs in its PATH");
    }
    for (path, why) in pack.listing.omitted().filter(|(path, _)| !pack.copy_of(path).exists()) {
        let variables =
            Vec::from_iter(pack.programs.keys().filter_map(|it| it.strip_prefix("variable ")));
        let remedy = if path.ends_with(".env") && !variables.is_empty() {
            format!("export its values of {variables:?}, or the replay tests another configuration")
        } else if path.exists() && !has_images {
            "programs see this host's".into()
        } else {
            format!("supply it as {:?}", pack.copy_of(path))
        };
        frontend.note(&format!("the pack omits {path:?}, which {}: {remedy}", why.escape_debug()));
    }

    let (system, version) = match manifest.scenario.system.as_str() {
        path if pack.copy_of(path).exists() => (path, None),
        name => split_version(name),
    };
    let copy_of = |name: &str| {
        let copy = pack.copy_of(name).display().to_string();
        // The name must also hold in another checkout, and with another cache.
        let relative =
            Path::new(name).strip_prefix(&pack.listing.directory).map(|it| Path::new(".").join(it));
        let original =
            cache::relocate(system, name.as_ref()).or(relative.ok()).unwrap_or(name.into());
        originals::remember(&copy, &original.to_string_lossy());
        copy
    };
    let if_path = |name: &str| {
        if name.contains('/') || name.ends_with(".toml") {
            copy_of(name.trim())
        } else {
            name.to_owned()
        }
    };

    // The name of a built-in system becomes part of a path.
    let is_name = system.chars().all(|it| it.is_ascii_alphanumeric() || it == '-');
    let packed_text = pack.listing.system_file.as_deref().filter(|_| is_name);
    let file = match packed_text {
        Some(text) => {
            let file = pack.root.with_file_name(format!("{system}.toml")).display().to_string();
            results::write_atomically(file.as_ref(), text.as_bytes())?;
            originals::remember(&file, system);
            file
        }
        None => copy_of(system),
    };
    let recorded = &manifest.scenario;
    Ok(Some(Settings {
        system: version.map_or(file.clone(), |it| format!("{file}@{it}")),
        workload: Vec::from_iter(recorded.workload.split(',').map(if_path)).join(","),
        binary: recorded.binary.as_deref().map(copy_of),
        upgrade_to: recorded.upgrade_to.as_deref().map(if_path),
        ..recorded.clone()
    }))
}

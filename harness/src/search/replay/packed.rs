//! Points a recorded scenario at the files of its pack.

use std::path::{Path, PathBuf};

use anyhow::anyhow;
use results::scenario::Overrides;
use results::{RunDir, Settings};

use crate::manifest::{Entry, Listing, Manifest};
use crate::pack;
use crate::run::{UsageError, inputs};
use crate::search::frontend::{Frontend, usage};
use crate::system::{built_in_text, cache, originals, split_version};

/// The run directory of an archive; any other path as it is.
pub fn extracted(path: &Path, overrides: &Overrides) -> Result<PathBuf, UsageError> {
    let failed =
        |why: String| usage(format!("cannot open the pack {}: {why}", results::shown(path)));
    match pack::is_archive(path) {
        false => Ok(path.to_owned()),
        true if overrides.trust_embedded => pack::open_archive(path).map_err(|it| failed(format!("{it:#}").replace(char::is_control, " "))),
        true => Err(failed("it holds programs, which would run with your rights; if you trust its source, pass --trust-embedded".into())),
    }
}

/// The scenario that runs from the pack. `None` if the run has none, or this host serves it better.
pub fn scenario(
    run: &RunDir,
    manifest: &Manifest,
    frontend: &dyn Frontend,
) -> anyhow::Result<Option<Settings>> {
    let Some(contents) = pack::contents_of(run.path()) else { return Ok(None) };
    let listing = Listing::read(&run.path().join(Listing::PACKED)).map_err(|it| anyhow!(it))?;
    let differs = |(path, entry): &(&PathBuf, &Entry)| {
        entry.digest().is_some_and(|it| inputs::digest(path).as_deref() != Some(it))
    };
    let differing = Vec::from_iter(listing.files.iter().filter(differs).map(|it| it.0.clone()));

    // A container cannot take an omitted file from this host, and an untraced program may use unlisted ones.
    let has_images = manifest
        .internal
        .inputs
        .iter()
        .flat_map(|it| it.programs.keys())
        .any(|it| it.starts_with("image "));
    let is_partial =
        has_images && listing.omitted().next().is_some() || manifest.internal.host.is_none();
    if listing.files.is_empty()
        || is_partial && differing.is_empty() && std::env::current_dir()? == listing.directory
    {
        return Ok(None);
    }

    let pack = pack::unpack(listing, manifest, &contents)?;
    frontend.note(
        "running the packed programs with your rights; --system or --binary selects your own build",
    );
    if manifest.internal.host.is_none() {
        frontend.note("the run was not traced, so it uses this host's libraries, and the programs in its PATH");
    }
    if let Some(path) =
        differing.iter().find(|it| it.starts_with(&pack.listing.directory) && it.exists())
    {
        frontend.note(&format!("your {path:?} differs from the packed file, and is not tested"));
    }
    for (path, why) in pack.listing.omitted().filter(|it| !pack.copy_of(it.0).exists()) {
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

    let file = match built_in_text(system) {
        Some(text) => {
            let file = pack.root.with_file_name(format!("{system}.toml")).display().to_string();
            results::write_atomically(file.as_ref(), text.as_bytes())?;
            originals::remember(&file, system);
            file
        }
        None => copy_of(system),
    };
    let recorded = &manifest.scenario;
    Ok(Some(update!(Settings {
        system: version.map_or(file.clone(), |it| format!("{file}@{it}")),
        workload: Vec::from_iter(recorded.workload.split(',').map(if_path)).join(","),
        binary: recorded.binary.as_deref().map(copy_of),
        upgrade_to: recorded.upgrade_to.as_deref().map(if_path),
        ..recorded.clone()
    })))
}

//! Finds a recorded run's inputs on this machine, and reports what is missing or differs.
//!
//! The system file, workload files and binaries may have moved or changed since the run. A run
//! directory may also come from a stranger, so the copies in it are used only with
//! `--trust-embedded`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cluster::manifest::{Manifest, OMITTED};
use cluster::programs::OwnWorkload;
use cluster::secrets::omitted;
use cluster::system::{
    Unpacked, built_in_names, cache, maelstrom, originals, split_version, without_version,
};
use results::scenario::Overrides;
use results::{RunDir, Settings};

use super::{embedded, packed, with_recorded_version};
use crate::executor::frontend::{Frontend, usage};
use crate::run::inputs::{self, Bundle, Input};
use crate::run::{Prepared, Provenance, UsageError, make_absolute};

/// The recorded scenario with local paths, the recorded version, the user's overrides and the
/// secrets that the run lacks. Nothing is executed.
pub fn locate(
    run: &RunDir,
    manifest: &Manifest,
    system: Option<&str>,
    overrides: &Overrides,
    frontend: &dyn Frontend,
) -> Result<Settings, UsageError> {
    let mut scenario = with_local_paths(run, manifest, system, overrides, frontend)?;
    omitted::supply(&mut scenario);
    omitted::check_inherited(manifest, &scenario).map_err(usage)?;
    Ok(scenario)
}

fn with_local_paths(
    run: &RunDir,
    manifest: &Manifest,
    system: Option<&str>,
    overrides: &Overrides,
    frontend: &dyn Frontend,
) -> Result<Settings, UsageError> {
    cluster::secrets::seen::add_run(run);
    Provenance::inherit_from(run);
    judge::damaged_side_files(run).iter().for_each(|damage| frontend.note(damage));

    let is_own_build =
        system.is_some() || overrides.binary.is_some() || overrides.upgrade_to.is_some();
    if overrides.trust_embedded
        && !is_own_build
        && let Some(mut scenario) = packed::scenario(run, manifest, frontend)
            .map_err(|it| usage(format!("cannot unpack the run's files: {it:#}")))?
    {
        scenario.apply(overrides);
        scenario.system = with_recorded_version(&scenario.system, manifest);
        return Ok(scenario);
    }

    // The replay of a pack names copies in the cache. Another build cannot run among those.
    let leaves_pack = is_own_build || Unpacked::of(manifest.scenario.system.as_ref()).is_none();
    let unpacked = leaves_pack.then(|| packed::with_originals(manifest)).flatten();
    if unpacked.is_some() {
        frontend.note("this tests your own build, not the pack that the run replayed");
    }
    let manifest = unpacked.as_ref().unwrap_or(manifest);

    manifest.internal.inputs.iter().for_each(|it| cluster::system::recall_images(&it.programs));
    let bundles = manifest.internal.inputs.clone().unwrap_or_default().bundles;
    let mut locator = Locator {
        run: run.path().canonicalize().map_err(usage)?,
        bundles: &bundles,
        is_trusted: overrides.trust_embedded,
        frontend,
        problems: Vec::new(),
    };
    let mut scenario = manifest.scenario.clone();
    let name = locator.system(&scenario.system, system);
    let workloads = scenario.workload.split(',').map(|it| locator.workload(it, &name));
    scenario.workload = workloads.collect::<Vec<_>>().join(",");
    make_absolute(&mut scenario.binary, &mut scenario.upgrade_to);
    scenario.apply(overrides);
    locator.settings(&scenario, overrides);
    locator.args(&name, scenario.args.as_deref().unwrap_or_default());
    locator.binaries(scenario.overrides(), manifest);
    if !locator.problems.is_empty() {
        return Err(usage(locator.problems.join("\n")));
    }
    scenario.system = with_recorded_version(&name, manifest);
    Ok(scenario)
}

/// Gives a built system the recorded host, as far as possible, and reports what differs.
pub fn restore_host(
    manifest: &Manifest,
    prepared: &mut Prepared,
    system: Option<&str>,
    overrides: &Overrides,
    frontend: &dyn Frontend,
) -> Result<(), UsageError> {
    if prepared.is_packed() && manifest.internal.host.is_some() {
        return Ok(());
    }
    if let Some(host) = &manifest.internal.host {
        // Another build may need the user's paths and variables.
        let is_same = overrides.trust_embedded && prepared.has_build_of(manifest);
        let names = prepared.restore(
            host,
            is_same,
            is_same && system.is_none() && overrides.binary.is_none(),
        );
        if !names.is_empty() {
            frontend.note(&format!(
                "programs get the recorded {}; --env overrides that",
                names.join(", ")
            ));
        }
    }
    compare_programs(manifest, prepared, frontend)
}

fn compare_programs(
    manifest: &Manifest,
    prepared: &Prepared,
    frontend: &dyn Frontend,
) -> Result<(), UsageError> {
    let Some(recorded) = manifest.internal.inputs.clone() else { return Ok(()) };
    let programs = &prepared.snapshot().inputs.programs;
    let only_in = |a: &BTreeMap<String, _>, b: &BTreeMap<String, _>| {
        a.keys().find(|name| !b.contains_key(*name)).cloned()
    };
    if let Some(then) = only_in(&recorded.programs, programs)
        && let Some(now) = only_in(programs, &recorded.programs)
    {
        frontend
            .note(&format!("the system now runs {now:?}, not {then:?}: the replay may diverge"));
    }
    for (name, now) in programs {
        let mut files = recorded.bundles.iter().flat_map(|it| &it.files);
        let named =
            files.find(|it| now.is_none() && it.executable && Path::new(&it.path).ends_with(name));
        match (recorded.programs.get(name).or(named.map(|it| &it.digest)), now) {
            (Some(Some(_)), None) => {
                return Err(usage(format!(
                    "program {name} is missing: restore it, or replay a pack of the run. A relative \
                     path needs the run's working directory"
                )));
            }
            (Some(Some(then)), Some(now)) if then != now && then != OMITTED => {
                frontend.note(&differs(name))
            }
            _ => {}
        }
    }
    Ok(())
}

fn differs(binary: &str) -> String {
    let kind = ["image", "variable"]
        .into_iter()
        .find(|it| binary.starts_with(&format!("{it} ")))
        .unwrap_or("binary");
    format!("{binary} differs from the recorded {kind}: the replay may diverge")
}

struct Locator<'a> {
    run: PathBuf,
    bundles: &'a [Bundle],
    is_trusted: bool,
    frontend: &'a dyn Frontend,
    /// Everything that prevents the replay.
    problems: Vec<String>,
}

impl Locator<'_> {
    fn system(&mut self, recorded: &str, given: Option<&str>) -> String {
        // Do not split a recorded path at `@`: the `@` may be part of the name of a file that is
        // now missing.
        let is_path = self.bundles.iter().any(|it| it.name == recorded);
        let (name, version) = if is_path { (recorded, None) } else { split_version(recorded) };
        if let Some(given) = given {
            if let Some(bundle) = self.bundles.iter().find(|it| it.name == name) {
                self.compare(bundle, Path::new(without_version(given)));
            }
            return given.to_owned();
        }
        let found = match built_in_names().contains(&name) {
            true => name.to_owned(),
            false => self.file("system file", name, "give its path with --system"),
        };
        let found = version.map_or_else(|| found.clone(), |version| format!("{found}@{version}"));
        self.guard("system file", without_version(&found));
        found
    }

    fn workload(&mut self, name: &str, system: &str) -> String {
        if !OwnWorkload::is_path(name.trim()) {
            return name.to_owned();
        }
        let found = match cache::relocate(without_version(system), Path::new(name.trim())) {
            Some(path) => path.display().to_string(),
            None => self.file("workload file", name.trim(), "restore it"),
        };
        // The path from `inputs` may itself be a comma-separated list, so check each element.
        found.split(',').for_each(|it| self.guard("workload file", it.trim()));
        found
    }

    /// Chooses between the original of a file and its embedded copy.
    fn file(&mut self, role: &str, name: &str, remedy: &str) -> String {
        let mut missing = format!("the {role} {name:?} is missing: {remedy}");
        let Some(at) = self.bundles.iter().position(|it| it.name == name && !it.files.is_empty())
        else {
            self.problems.extend((!Path::new(name).exists()).then_some(missing));
            return name.to_owned();
        };

        let bundle = &self.bundles[at];
        let (main, copies) = (&bundle.files[0], self.run.join(Bundle::directory(at)));
        let absolute =
            Some(Path::new(&bundle.root).join(&main.path)).filter(|it| Unpacked::of(it).is_none());
        let mut found = [name.into()].into_iter().chain(absolute).find(|it| it.is_file());
        let is_outdated =
            |path: &PathBuf| differences(bundle, path).iter().any(|it| it.file.omitted.is_none());

        if let Some(why) = &main.omitted {
            missing = format!("{missing} (not embedded: {})", why.escape_debug());
        } else if !self.is_trusted {
            missing =
                format!("{missing}, or review {} and pass --trust-embedded", copies.display());
        } else if found.as_ref().is_none_or(is_outdated) {
            match embedded::extract(bundle, &copies) {
                Ok(root) => {
                    self.frontend.note(&format!("using the embedded {role} in {}", root.display()));
                    originals::remember(&root.join(&main.path).to_string_lossy(), name);
                    found = Some(root.join(&main.path));
                }
                Err(problems) => {
                    self.problems.extend(problems);
                    return name.to_owned();
                }
            }
        }

        let Some(found) = found else {
            self.problems.push(missing);
            let omitted = bundle.files[1..].iter().filter(|it| it.omitted.is_some());
            self.problems.extend(omitted.map(|it| describe(it, Path::new(&it.path), "is needed")));
            return name.to_owned();
        };
        self.compare(bundle, &found);
        found.display().to_string()
    }

    fn compare(&self, bundle: &Bundle, main: &Path) {
        for Located { file, path } in differences(bundle, main) {
            let state = if path.exists() { "differs from the recorded file" } else { "is missing" };
            self.frontend.note(&describe(file, &path, state));
        }
    }

    /// Applies `guard` to the recorded `binary`, `upgrade_to`, environment and options that remain
    /// in effect.
    fn settings(&mut self, scenario: &Settings, overrides: &Overrides) {
        let recorded = |value: &'_ Option<String>, given: &Option<String>| {
            value.clone().filter(|_| given.is_none())
        };
        let mut values = vec![("binary".to_owned(), recorded(&scenario.binary, &overrides.binary))];
        let env = scenario.env.iter().filter(|(name, _)| !overrides.env.contains_key(*name));
        values.extend(env.map(|(name, value)| (format!("env.{name}"), Some(value.clone()))));
        values
            .push(("upgrade_to".to_owned(), recorded(&scenario.upgrade_to, &overrides.upgrade_to)));
        values.extend(
            scenario
                .options
                .iter()
                .map(|(name, value)| (name.clone(), value.as_str().map(Into::into))),
        );
        for (name, value) in &values {
            let Some(value) = value.as_deref() else { continue };
            let role = name.escape_debug().to_string();
            let parts = value.split([':', ' ', '=']).filter(|it| *it != value);
            for path in parts.chain([value]).filter(|it| it.contains('/')) {
                self.guard(&role, path);
            }
            if role == "binary" || role.starts_with("env.") {
                self.frontend.note(&format!("the recorded run sets {role} = {value:?}"));
            }
        }
    }

    /// Applies `guard` to the recorded arguments of the nodes.
    fn args(&mut self, system: &str, args: &[String]) {
        args.iter().for_each(|it| self.guard("argument", it));
        if args.is_empty() {
            return;
        }
        let what = format!("the recorded run starts {system:?} with {args:?}");
        match !self.is_trusted && maelstrom::runs_installed_program(without_version(system), args) {
            true => self.problems.push(format!("{what}: review that and pass --trust-embedded")),
            false => self.frontend.note(&what),
        }
    }

    fn binaries(&mut self, overrides: Overrides, manifest: &Manifest) {
        let upgrade = overrides.upgrade_to.filter(|it| Overrides::is_path(it));
        for (role, flag, path) in
            [("node", "--binary", overrides.binary), ("upgrade", "--upgrade-to", upgrade)]
        {
            let Some(path) = path else { continue };
            let then = manifest.binaries.get(role);
            if !Path::new(&path).exists() {
                let hash = then.map(|it| format!(" (recorded BLAKE3 {})", it.escape_debug()));
                let hash = hash.unwrap_or_default();
                self.problems.push(format!(
                    "the binary {path:?} is missing{hash}: give its path with {flag}"
                ));
            } else if then
                .zip(inputs::digest(Path::new(&path)))
                .is_some_and(|(a, b)| *a != b && a != OMITTED)
            {
                self.frontend.note(&differs(&path));
            }
        }
    }

    /// Rejects a recorded path that resolves into an untrusted run directory.
    fn guard(&mut self, role: &str, path: &str) {
        if !self.is_trusted
            && Path::new(path).canonicalize().is_ok_and(|it| it.starts_with(&self.run))
        {
            self.problems.push(format!(
                "the {role} {path:?} is inside the run directory: review it and pass --trust-embedded"
            ));
        }
    }
}

fn describe(file: &Input, path: &Path, state: &str) -> String {
    let copy = file.omitted.as_ref().map_or("the run has a copy: --trust-embedded".into(), |why| {
        format!("not embedded: {}", why.escape_debug())
    });
    format!("{} {state} ({copy})", path.to_string_lossy().escape_debug())
}

/// A recorded file, and its path on this machine.
struct Located<'a> {
    file: &'a Input,
    path: PathBuf,
}

/// The missing and changed files of a bundle whose first file is now at `main`.
fn differences<'a>(bundle: &'a Bundle, main: &Path) -> Vec<Located<'a>> {
    let (Some((first, rest)), Ok(main)) = (bundle.files.split_first(), main.canonicalize()) else {
        return Vec::new();
    };
    let depth = Path::new(&first.path).components().count();
    let root = main.ancestors().nth(depth).unwrap_or(Path::new("/"));
    let mut files = vec![Located { file: first, path: main.clone() }];
    files.extend(rest.iter().map(|file| Located { file, path: root.join(&file.path) }));
    files.retain(|Located { file, path }| {
        // A masked copy lacks the digest of a file that holds a secret.
        let is_known = file.digest.as_ref().is_some_and(|it| it != OMITTED);
        !path.exists() || is_known && file.digest != inputs::digest(path)
    });
    files
}

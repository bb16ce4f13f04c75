//! Keeps passwords and tokens out of the pages that people pass on.
//!
//! A run's secrets are derived from its scenario and its input files, so no list of them is stored.
//! Their [`Fingerprints`] tell a later command whether it has found the same ones. Local records
//! keep their values, because replays need them. A masked copy of the records lacks them, and
//! [`omitted`] puts them back.

mod files;
mod fingerprints;
mod mask;
pub mod omitted;
mod rules;
mod scan;
pub mod seen;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use std::sync::{LazyLock, Mutex};

use results::{RunDir, Settings};

use crate::host::environment;
use crate::manifest::{Inputs, Manifest, OMITTED};
use crate::system::env_file;
pub use fingerprints::Fingerprints;
pub use mask::{FILLER, Mask, Quoting};
use scan::Scanner;

const NAMES_SHOWN: usize = 8;

/// The secrets in this process's environment, such as a CI job's token. A build may print them.
static ENVIRONMENT: LazyLock<Secrets> = LazyLock::new(|| {
    let mut scanner = Scanner::default();
    for (name, value) in std::env::vars_os() {
        scanner.named(&name.to_string_lossy(), &value.to_string_lossy());
    }
    Secrets(scanner.finish(""))
});

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Secret {
    /// The variable, flag, key or user that precedes the value.
    name: String,
    value: String,
    /// Whether the value is too short or too common to be masked without its name.
    needs_name: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Secrets(BTreeSet<Secret>);

pub struct SecretValue<'a> {
    pub value: &'a str,
    pub names: Vec<&'a str>,
    pub mask: Mask,
}

/// The result of a search for the secrets of a recorded run.
struct Found {
    secrets: Secrets,
    is_complete: bool,
}

impl Secrets {
    /// None are found if the manifest is unreadable. A note names those that are no longer known.
    pub fn of_run(run: &RunDir) -> Secrets {
        let of = |it: Manifest| Secrets::search_run(run, &it, &seen::all()).secrets;
        Manifest::read(&run.manifest()).map_or_default(of)
    }

    /// Looks in a run's sources and among the `known` values, and for the rest in the run's files.
    fn search_run(run: &RunDir, manifest: &Manifest, known: &Secrets) -> Found {
        let mut secrets = Secrets::in_sources_of(run, manifest);
        let Ok(Some(mut rest)) = Fingerprints::read(run.path()) else {
            if manifest.internal.has_secrets != Some(false) {
                let missing = Secrets::missing_sources(run, manifest);
                if !missing.is_empty() {
                    secrets.extend(Secrets::in_logs_of(run, manifest));
                }
                missing.into_iter().for_each(warn_of_missing);
            }
            return Found { secrets, is_complete: true };
        };

        let mut candidates = known.clone();
        candidates.extend(secrets.clone());
        secrets.extend(rest.identify(&candidates));
        secrets.extend(rest.recover(run));

        // The run's files do not show these as they are, but may show them encoded.
        rest.names().into_iter().for_each(|it| warn_of_missing(format!("the source of {it}")));
        Found { secrets, is_complete: rest.is_empty() }
    }

    /// The secrets that a run's sources hold now.
    pub fn in_sources_of(run: &RunDir, manifest: &Manifest) -> Secrets {
        let mut all = Secrets::of(&manifest.scenario, manifest.internal.inputs.as_ref(), Some(run));
        all.extend(Secrets::of_variables(omitted::variables(manifest)));
        all
    }

    /// The values that follow a secret's name in a run's logs.
    fn in_logs_of(run: &RunDir, manifest: &Manifest) -> Secrets {
        let mut scanner = Scanner::default();
        let logs = manifest.nodes.iter().map(|it| run.node_log(it)).chain([run.client_log()]);
        logs.flat_map(std::fs::read).for_each(|it| scanner.log(&String::from_utf8_lossy(&it)));
        Secrets(scanner.finish(&manifest.scenario.system))
    }

    /// For a run without fingerprints: the files and variables that gave it a secret, and that
    /// this process lacks, or that have evidently changed.
    pub fn missing_sources(run: &RunDir, manifest: &Manifest) -> BTreeSet<String> {
        let is_unset = |name: &&str| Secrets::of_variables([*name]).is_empty();
        let unset = Secrets::inherited_variables(manifest).filter(is_unset);
        let mut all = BTreeSet::from_iter(unset.map(|it| format!("the variable {it}")));

        // Only a log can show that a variable still has the run's value.
        let is_logged = |name: &&str| {
            let mask = Secrets::of_variables([*name]).mask();
            let mut logs = manifest.nodes.iter().flat_map(|it| std::fs::read(run.node_log(it)));
            // It must not be a mere part of the logged value.
            let goes_on = |byte: Option<&u8>| {
                byte.is_some_and(|it| it.is_ascii_alphanumeric() || b"-_".contains(it))
            };
            logs.any(|log| {
                mask.find(&log)
                    .into_iter()
                    .any(|at| !goes_on(log[..at.start].last()) && !goes_on(log.get(at.end)))
            })
        };
        let unconfirmed =
            Secrets::inherited_variables(manifest).filter(|it| !is_unset(it) && !is_logged(it));
        all.extend(unconfirmed.map(|it| format!("the value of {it} at the time")));

        if let Some(inputs) = &manifest.internal.inputs {
            let files = files::of(&manifest.scenario, Some(inputs), Some(run));
            let defined = variables(Some(inputs), &files);
            let marked = Vec::from_iter(omitted::variables(manifest));
            all.extend(files::missing(inputs, manifest.started_at_unix_ns, &defined, &marked));
        }
        all
    }

    /// The variables that gave a run a secret, and of which its manifest has not even a digest.
    fn inherited_variables(manifest: &Manifest) -> impl Iterator<Item = &str> {
        let programs = manifest.internal.inputs.as_ref().map(|it| &it.programs);
        omitted::variables(manifest).filter(move |name| {
            !programs.is_some_and(|it| it.contains_key(&format!("variable {name}")))
        })
    }

    /// Those of a scenario that has no run.
    pub fn of_scenario(scenario: &Settings) -> Secrets {
        Secrets::of(scenario, None, None)
    }

    /// Those of a run that is about to start.
    pub fn of_inputs(scenario: &Settings, inputs: &Inputs) -> Secrets {
        Secrets::of(scenario, Some(inputs), None)
    }

    /// The secrets in these variables of this process.
    fn of_variables<'a>(names: impl IntoIterator<Item = &'a str>) -> Secrets {
        let mut scanner = Scanner::default();
        for name in names {
            scanner.named(name, &std::env::var(name).unwrap_or_default());
        }
        Secrets(scanner.finish(""))
    }

    /// The variables of this process that give a run a secret, for its manifest. Their values are
    /// stored nowhere, so only this tells a later command that it cannot mask them.
    pub fn variables_of_run(inputs: &Inputs) -> impl Iterator<Item = (String, String)> {
        let passed = environment::named().into_keys();
        let passed = passed.filter(|it| !Secrets::of_variables([it.as_str()]).is_empty());

        let is_secret = |(name, value): &(String, String)| {
            let mut scanner = Scanner::default();
            scanner.opaque(name, value);
            !scanner.finish("").is_empty()
        };
        let of_compose = variables(Some(inputs), &[]).into_iter().filter(is_secret);
        passed.chain(of_compose.map(|(name, _)| name)).map(|name| (name, OMITTED.to_owned()))
    }

    pub fn extend(&mut self, other: Secrets) {
        self.0.extend(other.0);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The values that a scenario itself holds, and that are secret by their name or their use.
    pub fn held_by(&self, scenario: &Settings) -> Secrets {
        let text = scenario.to_toml(&[]);
        let is_held = |it: &&Secret| !Mask::new([*it]).find(text.as_bytes()).is_empty();
        Secrets(self.0.iter().filter(is_held).cloned().collect())
    }

    /// This host supplies the files and variables of which `run` has no copy.
    fn of(scenario: &Settings, inputs: Option<&Inputs>, run: Option<&RunDir>) -> Secrets {
        let files = files::of(scenario, inputs, run);

        let variables = variables(inputs, &files);

        let mut scanner = Scanner::default();
        environment::named().iter().for_each(|(name, value)| scanner.named(name, value));
        for (name, value) in variables {
            scanner.opaque(&name, &value);
            scanner.define(name, value);
        }
        for (name, value) in &scenario.options {
            let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            scanner.named(name, &text);
            scanner.define(format!("options.{name}"), text);
        }
        for (name, value) in &scenario.env {
            scanner.named(name, value);
            scanner.define(name.clone(), value.clone());
        }

        scanner.arguments(scenario.args.as_deref().unwrap_or_default());
        for file in &files {
            scanner.file(&file.path, &file.text, file.syntax);
        }
        Secrets(scanner.finish(&scenario.system))
    }

    /// The names as a list for a sentence; `None` without any secret.
    pub fn names(&self) -> Option<String> {
        listed(self.0.iter().map(|it| it.name.as_str()))
    }

    /// A text without any occurrence of the values, even where they may be ordinary words. Unlike a
    /// mask's result, it does not depend on this host.
    pub fn removed_from(&self, text: &str) -> String {
        self.by_value().iter().fold(text.to_owned(), |text, it| text.replace(it.value, OMITTED))
    }

    /// The distinct values, the longest first.
    pub fn by_value(&self) -> Vec<SecretValue<'_>> {
        let mut all = Vec::from_iter(&self.0);
        all.sort_by_key(|it| (std::cmp::Reverse(it.value.len()), &it.value));
        let groups = all.chunk_by(|one, next| one.value == next.value);
        groups
            .map(|all| SecretValue {
                value: &all[0].value,
                names: all.iter().map(|it| &*it.name).collect(),
                mask: Mask::new(all.iter().copied()),
            })
            .collect()
    }

    pub fn mask(&self) -> Mask {
        Mask::new(self.0.iter().chain(ENVIRONMENT.0.iter().filter(|it| !it.needs_name)))
    }
}

fn listed<'a>(names: impl Iterator<Item = &'a str>) -> Option<String> {
    let all = BTreeSet::from_iter(names.map(|it| it.escape_debug().to_string()));
    let more = if all.len() > NAMES_SHOWN { " and others" } else { "" };
    let shown = Vec::from_iter(all.into_iter().take(NAMES_SHOWN));
    (!shown.is_empty()).then(|| shown.join(", ") + more)
}

/// Warns once for each source.
fn warn_of_missing(source: String) {
    static WARNED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    if WARNED.lock().is_ok_and(|mut it| it.insert(source.clone())) {
        anstream::eprintln!(
            "note: {source} of the run is missing here, so a secret from it may be shown unmasked"
        );
    }
}

/// The values that a Compose file takes from `.env` files, or from the environment.
fn variables(inputs: Option<&Inputs>, files: &[files::File]) -> BTreeMap<String, String> {
    let env_files = files.iter().filter(|file| file.path.ends_with(".env"));
    let assigned = env_files.flat_map(|file| env_file(&file.text));

    let programs = inputs.iter().flat_map(|it| it.programs.keys());
    let names = programs.filter_map(|it| it.strip_prefix("variable "));
    let inherited = names.filter_map(|it| Some((it.to_owned(), std::env::var(it).ok()?)));
    assigned.chain(inherited).collect()
}

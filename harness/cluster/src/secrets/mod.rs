//! Keeps passwords and tokens out of the pages that people pass on.
//!
//! A run's secrets are derived from its scenario and its input files, so no list of them is stored,
//! and a later command finds the same ones. Local records keep their values, because replays need
//! them. A masked copy of the records lacks them, and [`omitted`] puts them back.

mod files;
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
pub use mask::{FILLER, Mask, Quoting};
use scan::Scanner;

const NAMES_SHOWN: usize = 8;

/// The secrets in this process's environment, such as a CI job's token. A build may print them.
static INHERITED: LazyLock<Vec<Secret>> = LazyLock::new(|| {
    let mut scanner = Scanner::default();
    for (name, value) in std::env::vars_os() {
        scanner.named(&name.to_string_lossy(), &value.to_string_lossy());
    }
    scanner.finish("").into_iter().filter(|it| !it.needs_name).collect()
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

impl Secrets {
    /// None are found if the manifest is unreadable.
    pub fn of_run(run: &RunDir) -> Secrets {
        let of = |it: Manifest| {
            let mut all = Secrets::of(&it.scenario, it.internal.inputs.as_ref(), Some(run));
            all.extend(Secrets::of_variables(omitted::variables(&it)));
            all
        };
        Manifest::read(&run.manifest()).map(of).unwrap_or_default()
    }

    /// The files and variables that gave a run a secret, and that this process lacks.
    pub fn missing_sources(run: &RunDir, manifest: &Manifest) -> BTreeSet<String> {
        let inputs = manifest.internal.inputs.as_ref();
        let defined = variables(inputs, &files::of(&manifest.scenario, inputs, Some(run)));
        let of_inputs = inputs.into_iter().flat_map(|it| files::missing(it, &defined));

        let unset = omitted::variables(manifest).filter(|it| std::env::var_os(it).is_none());
        of_inputs.chain(unset.map(|it| format!("the variable {it}"))).collect()
    }

    /// Those of a scenario that has no run.
    pub fn of_scenario(scenario: &Settings) -> Secrets {
        Secrets::of(scenario, None, None)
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
        if let Some(inputs) = inputs.filter(|_| run.is_some()) {
            files::missing(inputs, &variables).into_iter().for_each(warn_of_missing);
        }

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
        let all = BTreeSet::from_iter(self.0.iter().map(|it| it.name.escape_debug().to_string()));
        let more = if all.len() > NAMES_SHOWN { " and others" } else { "" };
        let shown = Vec::from_iter(all.into_iter().take(NAMES_SHOWN));
        (!shown.is_empty()).then(|| shown.join(", ") + more)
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
        Mask::new(self.0.iter().chain(&*INHERITED))
    }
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

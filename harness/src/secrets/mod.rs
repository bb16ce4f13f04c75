//! Keeps passwords and tokens out of the pages that people pass on.
//!
//! A run's secrets are derived from its scenario and its input files, so no list of them is stored,
//! and a later command finds the same ones. Records keep their values, because replays need them.

mod mask;
mod rules;
mod scan;
pub mod seen;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::LazyLock;

use results::{RunDir, Settings};

use crate::manifest::{Bundle, Input, Inputs, Manifest};
pub use mask::Mask;
use scan::{Scanner, Syntax};

/// Larger input files are not searched.
const FILE_BYTES_MAX: u64 = 1 << 20;
const NAMES_SHOWN: usize = 8;

/// The secrets in this process's environment, such as a CI job's token. Nodes may inherit and log them.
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
        let of = |it: Manifest| Secrets::of(&it.scenario, it.internal.inputs.as_ref(), Some(run));
        Manifest::read(&run.manifest()).map(of).unwrap_or_default()
    }

    /// The values that a scenario itself holds, and that are secret by their name or their use.
    pub fn held_by(&self, scenario: &Settings) -> Secrets {
        let text = scenario.to_toml(&[]);
        let is_held = |it: &&Secret| !Mask::new([*it]).find(text.as_bytes()).is_empty();
        Secrets(self.0.iter().filter(is_held).cloned().collect())
    }

    /// This host supplies the files and variables of which `run` has no copy.
    fn of(scenario: &Settings, inputs: Option<&Inputs>, run: Option<&RunDir>) -> Secrets {
        let bundles = inputs.iter().flat_map(|it| it.bundles.iter().enumerate());
        let files = bundles.flat_map(|(at, bundle)| {
            let read = move |file| Some((file, read(run, at, bundle, file)?));
            bundle.files.iter().filter_map(read)
        });
        let files = Vec::from_iter(files);

        let mut scanner = Scanner::default();
        for (name, value) in variables(inputs, &files) {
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
        for (file, text) in &files {
            scanner.file(&file.path, text, Syntax::of(file));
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

fn read(run: Option<&RunDir>, at: usize, bundle: &Bundle, file: &Input) -> Option<String> {
    let copy = run.map(|it| it.path().join(Bundle::directory(at)).join(&file.path));
    let original = Path::new(&bundle.root).join(&file.path);

    // Files in procfs claim to be empty, and a read of one may block.
    let is_small = |it: std::fs::Metadata| it.is_file() && (1..=FILE_BYTES_MAX).contains(&it.len());
    let path = copy.into_iter().chain([original]).find(|it| it.metadata().is_ok_and(is_small))?;
    let text = String::from_utf8_lossy(&std::fs::read(path).ok()?).into_owned();
    (!text.contains('\0')).then_some(text)
}

/// The values that a Compose file takes from `.env` files, or from the environment.
fn variables(inputs: Option<&Inputs>, files: &[(&Input, String)]) -> BTreeMap<String, String> {
    let env_files = files.iter().filter(|(file, _)| file.path.ends_with(".env"));
    let assigned = env_files.flat_map(|(_, text)| text.lines()).filter_map(scan::assignment);

    let programs = inputs.iter().flat_map(|it| it.programs.keys());
    let names = programs.filter_map(|it| it.strip_prefix("variable "));
    let inherited = names.filter_map(|it| Some((it.to_owned(), std::env::var(it).ok()?)));
    assigned.chain(inherited).collect()
}

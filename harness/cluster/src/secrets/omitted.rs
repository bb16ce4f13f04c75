//! Puts the secrets back into a scenario of a masked copy, or says which are missing.
//!
//! A variable of this process replaces each value that has lost a secret: the variable of the same
//! name for `[env]`, `SECRET_NAME` for an option, and `SECRET_ARG_N` for an argument.

use results::Settings;
use serde_json::Value as Json;

use super::Secrets;
use crate::host::environment::{self, PASS_VARIABLE};
use crate::manifest::{Manifest, OMITTED};

/// The name of the variable that supplies a secret.
pub fn variable_for(name: &str) -> String {
    let words = name.split(|it: char| !it.is_ascii_alphanumeric()).filter(|it| !it.is_empty());
    format!("SECRET_{}", Vec::from_iter(words).join("_").to_uppercase())
}

/// Replaces the omitted values whose variables are set.
pub fn supply(scenario: &mut Settings) {
    fill(scenario, |variable, _| std::env::var(variable).ok());
}

/// # Errors
/// What the user must set, if a value is still omitted.
pub fn check(scenario: &Settings) -> Result<(), String> {
    let mut missing = Vec::new();
    fill(&mut scenario.clone(), |variable, place| {
        // The user's own value may contain that word.
        if std::env::var_os(variable).is_none() {
            missing.push(format!("{} to {}", variable.escape_debug(), place));
        }
        None
    });

    match missing.is_empty() {
        true => Ok(()),
        false => Err(format!(
            "this is a masked copy, which lacks secrets: set the variable {}",
            missing.join(", and ")
        )),
    }
}

/// [`check`] for the secrets that a run's programs inherited. The run may be a stranger's, so only
/// the user can pass them again.
pub fn check_inherited(manifest: &Manifest, scenario: &Settings) -> Result<(), String> {
    let passed = environment::named();
    let is_given = |name: &str| passed.contains_key(name) || scenario.env.contains_key(name);

    let missing = Secrets::inherited_variables(manifest).filter(|it| !is_given(it));
    match Vec::from_iter(missing).join(",") {
        names if names.is_empty() => Ok(()),
        names => Err(format!(
            "the run inherited secrets that it does not store: set {0}, and {PASS_VARIABLE}={0}",
            names.escape_debug()
        )),
    }
}

/// The variables of the recording process that gave a run a secret.
pub(super) fn variables(manifest: &Manifest) -> impl Iterator<Item = &str> {
    let omitted = manifest.environment.iter().filter(|(_, value)| *value == OMITTED);
    omitted.map(|(name, _)| name.as_str())
}

/// Offers each omitted value to `replacement`, which gets its variable and its description.
fn fill(scenario: &mut Settings, mut replacement: impl FnMut(&str, &str) -> Option<String>) {
    let mut replace = |variable: &str, what: &str, value: &str| {
        let place = || format!("the whole value of {what} ({value:?})");
        value.contains(OMITTED).then(|| replacement(variable, &place()))?
    };

    for (name, value) in &mut scenario.env {
        if let Some(text) = replace(name, &format!("env.{}", name.escape_debug()), value) {
            *value = text;
        }
    }

    for (name, value) in &mut scenario.options {
        let what = format!("the option {}", name.escape_debug());
        if let Some(text) = value.as_str().and_then(|it| replace(&variable_for(name), &what, it)) {
            // As for `--option`, a number is not a string.
            *value = serde_json::from_str(&text).unwrap_or(Json::String(text));
        }
    }

    for (number, value) in (1..).zip(scenario.args.iter_mut().flatten()) {
        let variable = variable_for(&format!("arg {number}"));
        if let Some(text) = replace(&variable, &format!("argument {number}"), value) {
            *value = text;
        }
    }
}

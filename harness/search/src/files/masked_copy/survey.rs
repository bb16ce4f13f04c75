//! Finds the secrets of the runs and soaks that are to be copied, or refuses the copy.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Result, anyhow, bail, ensure};
use cluster::manifest::Manifest;
use cluster::secrets::{Fingerprints, Secrets};
use cluster::system::{built_in_names, without_version};
use results::{PartialSettings, RunDir, Settings, shown};
use serde_json::Value as Json;

use super::{entries, is_run, is_soak, is_unfinished};
use crate::soak::plan::Plan;
use crate::soak::reports::Reported;

#[derive(Default)]
pub struct Survey {
    pub secrets: Secrets,
    /// Whether a program was given a secret, even one that an earlier copy has removed.
    pub has_secrets: bool,
    pub runs: Vec<(RunDir, Manifest)>,
    pub soaks: Vec<(PathBuf, Plan)>,
    /// The scenario files whose secrets cannot be told from their other values.
    pub opaque: BTreeSet<PathBuf>,
    /// By directory.
    fingerprints: Vec<(PathBuf, Fingerprints)>,
}

impl Survey {
    /// # Errors
    /// A file cannot be read, or the value of a secret is no longer known.
    pub fn of(roots: &[PathBuf]) -> Result<Survey> {
        let mut survey = Survey::default();
        for root in roots {
            ensure!(root.is_dir(), "{} is no directory", shown(root));
            let is_in_records = survey.add_ancestors(root)?;
            survey.add_tree(root, is_in_records)?;
        }

        // One run's files may be the only remaining source of another's secret.
        for (directory, mut fingerprints) in std::mem::take(&mut survey.fingerprints) {
            let identified = fingerprints.identify(&survey.secrets);
            survey.secrets.extend(identified);
            if let Some(names) = fingerprints.names() {
                bail!(
                    "the secrets of {} cannot be masked, because {names} had another value, or its \
                     source is missing: export it where it was made, with the same variables and files",
                    shown(&directory)
                );
            }
        }

        survey.has_secrets |= !survey.secrets.is_empty();
        Ok(survey)
    }

    /// Returns whether a root is a part of a soak.
    fn add_ancestors(&mut self, root: &Path) -> Result<bool> {
        let (root, mut is_in_soak) = (root.canonicalize()?, false);
        for above in root.ancestors().skip(1) {
            ensure!(
                !is_run(above) || Manifest::read(&above.join("run.json")).is_err(),
                "{} is a part of a run: export {}",
                shown(&root),
                shown(above)
            );

            // A run has its own fingerprints.
            if !is_run(&root) && Plan::read(&above.join("plan.json")).is_ok() {
                self.add_soak(above)?;
                is_in_soak = true;
            }
        }
        Ok(is_in_soak)
    }

    /// `is_in_records` says whether a soak or a merge contains the directory.
    fn add_tree(&mut self, directory: &Path, is_in_records: bool) -> Result<()> {
        if is_unfinished(directory) {
            return Ok(());
        }

        let (is_run, is_soak) = (is_run(directory), is_soak(directory));
        if is_run {
            self.add_run(directory)?;
        } else if is_soak {
            self.add_soak(directory)?;
        } else if !self.add_fingerprints(directory, false)? {
            self.add_merged_runs(directory);
        }

        let is_in_records =
            is_in_records || is_run || is_soak || Reported::read(directory).is_some();
        for path in entries(directory)? {
            if path.is_dir() && !path.is_symlink() && !is_run {
                self.add_tree(&path, is_in_records)?;
            } else if path.is_file() && path.extension().is_some_and(|it| it == "toml") {
                // A shrunk scenario may have values that its run lacks.
                let Ok(scenario) = PartialSettings::read(&path).and_then(|it| it.resolve()) else {
                    continue;
                };
                self.secrets.extend(Secrets::of_scenario(&scenario));
                self.opaque.extend((!is_in_records && is_opaque(&scenario)).then_some(path));
            }
        }
        Ok(())
    }

    fn add_run(&mut self, directory: &Path) -> Result<()> {
        let run = RunDir::open(directory)?;
        let manifest = Manifest::read(&run.manifest())?;
        let has_secrets = manifest.internal.has_secrets;
        self.has_secrets |= has_secrets == Some(true);

        if !self.add_fingerprints(directory, has_secrets == Some(true))? && has_secrets.is_none() {
            let missing = Secrets::missing_sources(&run, &manifest);
            ensure!(
                missing.is_empty(),
                "the secrets of {} cannot be masked without {}: export it where the run was made, \
                 with the same variables",
                shown(directory),
                Vec::from_iter(missing).join(" and ")
            );
        }

        self.secrets.extend(Secrets::in_sources_of(&run, &manifest));
        self.runs.push((run, manifest));
        Ok(())
    }

    fn add_soak(&mut self, directory: &Path) -> Result<()> {
        let plan = Plan::read(&directory.join("plan.json")).map_err(|it| anyhow!(it))?;
        self.add_fingerprints(directory, plan.has_fingerprints)?;

        plan.cells.iter().for_each(|it| self.secrets.extend(Secrets::of_scenario(&it.scenario)));
        self.soaks.push((directory.to_owned(), plan));
        Ok(())
    }

    /// The summary of a merge quotes runs that lie elsewhere, and may have no fingerprints.
    fn add_merged_runs(&mut self, directory: &Path) {
        let text = std::fs::read(directory.join("summary.json")).unwrap_or_default();
        let summary: Json = serde_json::from_slice(&text).unwrap_or_default();

        let groups = summary["groups"].as_array().into_iter().flatten();
        let kept = groups.filter_map(|it| it["kept"].as_str());
        for run in kept.flat_map(|it| RunDir::open(&directory.join(it))) {
            self.secrets.extend(Secrets::of_run(&run));
        }
    }

    /// Returns whether the directory has the file.
    fn add_fingerprints(&mut self, directory: &Path, is_expected: bool) -> Result<bool> {
        let refusal = |why| anyhow!("the secrets of {} cannot be masked: {why}", shown(directory));
        match Fingerprints::read(directory).map_err(refusal)? {
            Some(fingerprints) => self.fingerprints.push((directory.to_owned(), fingerprints)),
            None if is_expected => {
                return Err(refusal(format!("its file {} is missing", Fingerprints::FILE)));
            }
            None => return Ok(false),
        }
        Ok(true)
    }
}

/// Only its system file shows that an option with a harmless name is used as a password.
fn is_opaque(scenario: &Settings) -> bool {
    let system = without_version(&scenario.system);
    let is_at_hand = built_in_names().contains(&system) || Path::new(system).exists();
    !is_at_hand && scenario.options.values().any(|it| it.is_string())
}

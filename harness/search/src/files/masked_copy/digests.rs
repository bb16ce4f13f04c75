//! Finds the digests with which the reader of a copy could test a guess at a secret.
//!
//! A masked file and the digest of its original allow an offline dictionary attack. So the copy
//! masks these digests too, and a replay takes the files from its checkout.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use cluster::manifest::{Bundle, Entry, Listing, Manifest, OMITTED};
use cluster::secrets::{Mask, Quoting};
use results::RunDir;
use serde_json::Value as Json;

use super::survey::Survey;
use crate::guide::Search;
use crate::pack;
use crate::run::inputs;
use crate::soak::plan::{Cell, Plan};
use crate::soak::schedule::guides::file_of;

/// A larger file is taken to be data, with too much entropy for a dictionary attack.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// The lengths of the digests in the names of the cache's folders.
const FOLDER_DIGITS: [usize; 2] = [16, 32];

#[derive(Default)]
pub struct Digests {
    /// Whether the file with a digest may hold a secret.
    files: BTreeMap<String, bool>,
    others: BTreeSet<String>,
    /// The names that corpus files get in the copy: those of the masked scenarios.
    pub renamed: BTreeMap<PathBuf, PathBuf>,
    /// The names of the packed files that some run lists.
    pub packed: BTreeSet<String>,
}

impl Digests {
    pub fn of(survey: &Survey, mask: &Mask) -> Digests {
        let mut digests = Digests::default();
        for (run, manifest) in &survey.runs {
            let packed = Listing::read(&run.path().join(Listing::PACKED)).unwrap_or_default();
            let names =
                packed.files.values().filter_map(|it| pack::content_name(it.digest()?).ok());
            digests.packed.extend(names);

            if !survey.secrets.is_empty() && manifest.internal.has_secrets != Some(false) {
                digests.add_inputs(run, manifest, mask);
                digests.add_listed(run, &packed, mask);
                // Messages, events and operations may carry a secret.
                digests.others.extend(manifest.digest.values().cloned());
            }
        }
        survey.soaks.iter().for_each(|(soak, plan)| digests.add_corpora(soak, plan, mask));
        digests
    }

    pub fn revealing(&self) -> impl Iterator<Item = &str> {
        let files = self.files.iter().filter(|(_, is_revealing)| **is_revealing);
        files.map(|(digest, _)| digest).chain(&self.others).map(String::as_str)
    }

    fn add_inputs(&mut self, run: &RunDir, manifest: &Manifest, mask: &Mask) {
        let Some(inputs) = &manifest.internal.inputs else { return };
        let variables = inputs.programs.iter().filter(|(name, _)| name.starts_with("variable "));
        self.others.extend(variables.filter_map(|(_, digest)| digest.clone()));

        for (at, bundle) in inputs.bundles.iter().enumerate() {
            let copies = run.path().join(Bundle::directory(at));
            for file in bundle.files.iter().filter(|it| it.omitted.is_none()) {
                let Some(digest) = &file.digest else { continue };
                if self.add_file(digest, mask, || content(&copies.join(&file.path), digest)) {
                    // The run may have replayed embedded or packed files, in a folder named after them.
                    let is_digest = |it: &&str| FOLDER_DIGITS.contains(&it.len());
                    let parts = bundle.root.split(['/', '-']).filter(is_digest);
                    self.others.extend(parts.map(str::to_owned));
                }
            }
        }
    }

    fn add_listed(&mut self, run: &RunDir, packed: &Listing, mask: &Mask) {
        let recorded = Listing::read(&run.path().join(Listing::RECORDED)).unwrap_or_default();
        let contents = pack::contents_of(run.path());
        let packed_content = |digest: &str| {
            let file =
                File::open(contents.as_ref()?.join(pack::content_name(digest).ok()?)).ok()?;
            super::inflated(zstd::Decoder::new(file).ok()?).map(|it| it.bytes)
        };

        for (path, entry) in packed.files.iter().chain(&recorded.files) {
            if let Entry::File { size: ..=FILE_BYTES_MAX, digest: Some(digest), .. } = entry {
                self.add_file(digest, mask, || {
                    packed_content(digest).or_else(|| content(path, digest))
                });
            }
        }
    }

    /// Returns whether the file may hold a secret, as it does if its content is no longer at hand.
    fn add_file(&mut self, digest: &str, mask: &Mask, read: impl Fn() -> Option<Vec<u8>>) -> bool {
        let may_hold_secret = || read().is_none_or(|it| !mask.find(&it).is_empty());
        *self.files.entry(digest.to_owned()).or_insert_with(may_hold_secret)
    }

    fn add_corpora(&mut self, soak: &Path, plan: &Plan, mask: &Mask) {
        for cell in &plan.cells {
            let text = serde_json::to_string_pretty(&cell.scenario).unwrap_or_default();
            let masked = serde_json::from_str(&mask.record(&text, Quoting::Numbers));
            let masked = Cell { scenario: masked.unwrap_or_default(), ..cell.clone() };

            for search in [Search::Episodes, Search::Sequences] {
                let name = file_of(&masked, search).file_name().unwrap_or_default().into();
                self.renamed.insert(soak.join(file_of(cell, search)), name);
            }
        }
    }
}

/// The content of a file, if it still has this digest.
fn content(path: &Path, digest: &str) -> Option<Vec<u8>> {
    (inputs::digest(path)? == digest).then(|| fs::read(path).ok())?
}

/// Removes the sizes of the files without a digest from a masked listing. They tell a secret's length.
pub fn without_sizes(listing: String) -> String {
    fn clear(value: &mut Json) {
        let Json::Object(fields) = value else { return };
        if fields.get("digest").is_some_and(|it| it == OMITTED) {
            fields.insert("size".to_owned(), 0.into());
        }
        fields.values_mut().for_each(clear);
    }

    let Ok(mut json) = serde_json::from_str(&listing) else { return listing };
    clear(&mut json);
    json.to_string()
}

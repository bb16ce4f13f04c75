//! Reads the files in which a run's secrets may be.
//!
//! These are the run's input files, such as its system file, and the files that a Compose project
//! mounts. The passwords and tokens that `scan.rs` finds in them are masked in reports.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use results::{RunDir, Settings};

use super::rules::is_secret_name;
use super::scan::Syntax;
use crate::manifest::{Bundle, Input, Inputs, suggests_secret};
use crate::system::image::children;
use crate::system::{is_compose, split_version, translated};

/// Larger files are not searched.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// Nor are more entries of a mounted directory.
const ENTRIES_MAX: usize = 64;

pub struct File {
    pub path: String,
    pub text: String,
    pub syntax: Syntax,
}

/// Without `inputs`, only the system file is known.
pub fn of(scenario: &Settings, inputs: Option<&Inputs>, run: Option<&RunDir>) -> Vec<File> {
    let Some(inputs) = inputs else {
        let system = Path::new(split_version(&scenario.system).0);
        return read(system, &system.to_string_lossy(), false)
            .into_iter()
            .chain(translation(system))
            .collect();
    };

    let mut files = Vec::new();
    for (at, bundle) in inputs.bundles.iter().enumerate() {
        for (nth, input) in bundle.files.iter().enumerate() {
            let copy = run.map(|it| it.path().join(Bundle::directory(at)).join(&input.path));
            let original = Path::new(&bundle.root).join(&input.path);
            let (paths, is_private) =
                (copy.iter().chain([&original]), input.omitted.as_deref() == Some(Input::SECRET));
            files.extend(paths.clone().find_map(|it| read(it, &input.path, is_private)));

            // The copy lacks `.env`, and the original may have changed.
            files.extend(paths.filter(|_| nth == 0).filter_map(|it| translation(it)));
            if is_compose(bundle.name.as_ref()) && original.is_dir() {
                files.extend(mounted(original));
            }
        }
    }
    files
}

/// The files and Compose variables that may have held a secret of a run, and that this host lacks,
/// or that have changed since. `marked` are the variables that the manifest calls secret.
pub fn missing(
    inputs: &Inputs,
    began_ns: u64,
    defined: &BTreeMap<String, String>,
    marked: &[&str],
) -> Vec<String> {
    let began = UNIX_EPOCH + Duration::from_nanos(began_ns);
    let mut all = Vec::new();
    for bundle in &inputs.bundles {
        let is_gone = |file: &&Input| {
            let modified =
                Path::new(&bundle.root).join(&file.path).metadata().and_then(|it| it.modified());
            !modified.is_ok_and(|it| it <= began)
        };
        let omitted = bundle.files.iter().filter(|it| it.omitted.as_deref() == Some(Input::SECRET));
        all.extend(omitted.filter(is_gone).map(|it| format!("the file {:?}", it.path)));
    }

    for (key, digest) in &inputs.programs {
        let (Some(name), Some(digest)) = (key.strip_prefix("variable "), digest) else { continue };
        let was_set = *digest != Inputs::variable_digest(None);
        let is_same = *digest == Inputs::variable_digest(defined.get(name));
        if (is_secret_name(name) || marked.contains(&name)) && was_set && !is_same {
            all.push(format!("the variable {name}"));
        }
    }
    all
}

/// A Compose file as a system file, with the values that its services get.
fn translation(path: &Path) -> Option<File> {
    let text =
        (is_compose(path) && is_small(path)).then(|| translated(path))??.replace("{brace}", "{");
    Some(File { path: "system.toml".to_owned(), text, syntax: Syntax::Settings })
}

/// The topmost files of a directory, unless it is an image.
fn mounted(directory: PathBuf) -> Vec<File> {
    let is_image = ["bin", "usr", "oci-layout"].iter().any(|it| directory.join(it).exists());
    let (mut pending, mut files) =
        (VecDeque::from_iter((!is_image).then_some(directory)), Vec::new());
    for _ in 0..ENTRIES_MAX {
        let Some(path) = pending.pop_front() else { break };
        pending.extend(children(&path).unwrap_or_default());
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        files.extend(read(&path, &name, suggests_secret(&name)));
    }
    files
}

/// Files in procfs claim to be empty, and a read of one may block.
fn is_small(path: &Path) -> bool {
    path.metadata().is_ok_and(|it| it.is_file() && (1..=FILE_BYTES_MAX).contains(&it.len()))
}

fn read(path: &Path, name: &str, is_private: bool) -> Option<File> {
    let bytes = is_small(path).then(|| std::fs::read(path))?.ok().filter(|it| !it.contains(&0))?;
    Some(File {
        path: name.to_owned(),
        text: String::from_utf8_lossy(&bytes).into_owned(),
        syntax: Syntax::of(name, is_private),
    })
}

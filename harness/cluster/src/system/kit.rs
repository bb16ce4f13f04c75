//! The starter kits of `node/kits`, which `whitewater init` writes.

use std::io::ErrorKind;
use std::path::Path;

use results::shown;

use super::File;
pub use super::built_in::{
    C_KIT as C, GO_KIT as GO, GO_PRODUCT_KIT as GO_PRODUCT, JAVA_KIT as JAVA,
    PRODUCT_KIT as PRODUCT, PYTHON_KIT as PYTHON, RUST_KIT as RUST,
};

/// The jobs of each CI: the check of a change, and the nightly soak.
pub const GITHUB: &[File] = &[
    (".github/workflows/whitewater.yml", include_str!("../../../../node/kits/ci/github.yml")),
    (".github/workflows/soak.yml", include_str!("../../../../docs/examples/github.yml")),
    INSTALLER,
];
pub const GITLAB: &[File] =
    &[(".gitlab-ci.yml", include_str!("../../../../docs/examples/gitlab.yml")), INSTALLER];

/// The `--for` of the nightly soak among these jobs.
pub fn nightly_length(jobs: &[File]) -> Option<std::time::Duration> {
    let mut lines = jobs.iter().flat_map(|(_, text)| text.lines());
    let (_, flags) = lines.find(|it| it.contains("--earlier"))?.split_once("--for ")?;
    flags.split(' ').next()?.parse().ok().map(|it: results::Span| it.0)
}

pub const INSTALLER: File =
    ("install-whitewater.sh", include_str!("../../../../docs/examples/install-whitewater.sh"));

/// The JSON Schemas with which an editor completes and explains keys.
pub const SCHEMAS: [File; 3] = [
    (SYSTEM_SCHEMA, include_str!("../../../../docs/schemas/system.json")),
    ("schemas/scenario.json", include_str!("../../../../docs/schemas/scenario.json")),
    ("schemas/known-failures.json", include_str!("../../../../docs/schemas/known-failures.json")),
];
const SYSTEM_SCHEMA: &str = "schemas/system.json";
const OUTPUTS_OF_CI: &str = "/.whitewater/\n/earlier/\n/races/\n/soaks/\n";

/// Writes files into a directory, and names the system after it. Nothing is overwritten. Files that
/// already have the right content are accepted, so a second call completes an interrupted one.
pub fn write(files: &[File], directory: &Path) -> Result<(), String> {
    let mut missing = Vec::new();
    for &(name, text) in files {
        let path = directory.join(name);
        let text = match name {
            "system.toml" => format!("#:schema ./{SYSTEM_SCHEMA}\n\n{}", renamed(text, directory)),
            _ if name == INSTALLER.0 => pinned(text),
            ".gitignore" => format!("{text}{OUTPUTS_OF_CI}"),
            _ => text.to_owned(),
        };
        match path.symlink_metadata() {
            Err(error) if error.kind() == ErrorKind::NotFound => missing.push((path, text)),
            Err(error) => return Err(format!("{}: {error}", shown(&path))),
            Ok(it)
                if it.is_file() && std::fs::read(&path).is_ok_and(|it| it == text.as_bytes()) => {}
            Ok(_) => {
                return Err(format!(
                    "{} exists, so nothing was written: name a new directory",
                    shown(&path)
                ));
            }
        }
    }
    for (path, text) in missing {
        let parent = path.parent().unwrap_or(directory);
        std::fs::create_dir_all(parent).map_err(|error| format!("{}: {error}", shown(parent)))?;
        results::write_atomically(&path, text.as_bytes()).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Makes the jobs build this very release, if its commit is known.
fn pinned(installer: &str) -> String {
    let commit = crate::host::release::commit().unwrap_or_default();
    installer.replacen("revision=\"\"", &format!("revision=\"{commit}\""), 1)
}

/// Sets the system file's `name` to the directory's name, if that is a plain word.
fn renamed(system: &str, directory: &Path) -> String {
    let is_plain =
        |name: &&str| name.chars().all(|it| it.is_ascii_alphanumeric() || "-_".contains(it));
    let name = directory.file_name().and_then(|it| it.to_str()).filter(is_plain);
    match (name, system.lines().find(|line| line.starts_with("name = "))) {
        (Some(name), Some(line)) => system.replacen(line, &format!("name = \"{name}\""), 1),
        _ => system.to_owned(),
    }
}

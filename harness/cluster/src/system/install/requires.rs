//! Finds the installed programs that a system needs: the keys `requires` and `path` of a system
//! file.
//!
//! `path` lists directories to search before `PATH`. `requires` says how to install each program,
//! so that a missing one gives an error with that advice.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::system::{Places, System, SystemError, fill, is_program};

/// The directories of the inherited `PATH`.
pub(crate) fn search_path() -> Vec<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).collect()
}

impl System {
    /// The existing directories of `path`, in search order.
    pub fn directories(&self, places: &Places) -> Vec<PathBuf> {
        let relocation = &places.relocation;
        let patterns = self.path.iter().filter_map(|pattern| fill(pattern, places).ok());
        // Make the paths absolute, because each node has its own working directory.
        let patterns = patterns.filter_map(|it| relocation.absolute(&relocation.own(it)));
        let found = patterns.flat_map(|pattern| expand(&pattern.to_string_lossy()));

        // Untraced programs need this host's libraries, so its own installation comes first.
        let pack = relocation.pack.iter().filter(|it| it.host.is_none());
        let packed =
            pack.flat_map(|pack| {
                let missing = pack
                    .programs
                    .keys()
                    .filter(|name| !search_path().iter().any(|it| it.join(name).exists()));
                missing.filter_map(|name| {
                    Some(pack.copy_of(
                        pack.listing.files.keys().rfind(|it| it.ends_with(name))?.parent()?,
                    ))
                })
            });
        found
            .chain(packed)
            .filter(|it| it.is_dir() || relocation.packed(it).is_dir())
            .map(|it| relocation.seen(it))
            .collect()
    }

    /// Prepends the directories of `path` to `PATH` in `env`, or to the inherited one.
    pub fn extend_path(&self, env: &mut BTreeMap<String, String>, places: &Places) {
        let own = self.directories(places).into_iter().map(|it| it.display().to_string());
        let mut parts: Vec<String> = own.collect();
        if !parts.is_empty() {
            parts.extend(
                env.remove("PATH")
                    .or(places.relocation.search_path.clone())
                    .or_else(|| std::env::var("PATH").ok()),
            );
            env.insert("PATH".to_owned(), parts.join(":"));
        }
    }

    /// The file of a program, searched in `path` and `PATH` unless its name has a `/`.
    pub fn find_program(&self, name: &str, places: &Places) -> Option<PathBuf> {
        if name.contains('/') {
            return Some(PathBuf::from(name)).filter(|path| path.exists());
        }

        // Unlike `which`, execvp(3) does not expand `~`.
        let all = self.directories(places).into_iter().chain(search_path());
        all.map(|directory| directory.join(name)).find(|path| is_program(path))
    }

    /// Whether `path` selects one of several installed releases.
    pub(crate) fn has_installations(&self) -> bool {
        self.path.iter().any(|it| it.contains('*'))
    }

    /// The server of a built-in system, if `PATH` has another installation than `path` selects.
    pub fn installation_in_path(&self, name: &str) -> Option<String> {
        let is_eligible = crate::system::built_in_text(name).is_some() && self.has_installations();
        let program =
            self.command.first().filter(|it| is_eligible && self.requires.contains_key(*it))?;

        let own = which::which(program).ok()?;
        let usual = self.find_program(program, &Places::default())?;
        (own.canonicalize().ok()? != usual.canonicalize().ok()?).then(|| own.display().to_string())
    }

    /// Checks that the programs of `requires` are installed.
    ///
    /// # Errors
    /// Lists each missing program with its installation advice. Also fails on an unknown
    /// placeholder in `path`.
    pub fn check_requirements(&self, places: &Places) -> Result<(), SystemError> {
        places.fill_all(&self.path)?;
        if places.relocation.traced_pack().is_some() {
            return Ok(());
        }

        let missing = self.requires.iter().filter(|it| self.find_program(it.0, places).is_none());
        let describe = |(name, advice): (&String, &String)| {
            let problem = match (name.starts_with('/'), self.path.is_empty()) {
                (true, _) => "does not exist".to_owned(),
                (false, true) => "is not in PATH".to_owned(),
                (false, false) => format!("is not in {} or PATH", self.path.join(", ")),
            };
            format!("system {} requires `{name}`, which {problem}: {advice}", self.name)
        };
        let lines: Vec<String> = missing.map(describe).collect();
        if lines.is_empty() { Ok(()) } else { Err(SystemError::Missing(lines.join("\n"))) }
    }

    pub(crate) fn validate_requirements(&self) -> Result<(), String> {
        let is_invalid =
            |name: &&String| name.is_empty() || name.find('/').is_some_and(|at| at > 0);
        if let Some(name) = self.requires.keys().find(is_invalid) {
            return Err(format!("`requires`: `{name}` is no program name or absolute path"));
        }
        match self.path.iter().find(|it| it.matches('*').count() > 1 || it.contains(':')) {
            Some(pattern) => Err(format!("`path`: `{pattern}` may have one `*`, and no `:`")),
            None => Ok(()),
        }
    }
}

/// The paths that match a pattern with at most one `*`, highest version first.
pub(crate) fn expand(pattern: &str) -> Vec<PathBuf> {
    let Some((before, after)) = pattern.split_once('*') else { return vec![pattern.into()] };
    let (parent, prefix) = before.split_at(before.rfind('/').map_or(0, |at| at + 1));
    let (suffix, rest) = after.split_once('/').unwrap_or((after, ""));
    let parent = Path::new(".").join(parent);
    let entries = std::fs::read_dir(&parent).into_iter().flatten().flatten();
    let mut names: Vec<String> =
        entries.filter_map(|it| it.file_name().into_string().ok()).collect();
    names.retain(|name| name.strip_prefix(prefix).is_some_and(|name| name.ends_with(suffix)));
    names
        .sort_by_cached_key(|name| (crate::system::install::versions::numbers(name), name.clone()));
    names.iter().rev().map(|name| parent.join(name).join(rest).components().collect()).collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;
    use crate::system::tests::parse;

    #[test]
    fn the_highest_version_is_found_first() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["db-9.6/bin/db", "db-15/bin/db", "db-16/share/db", "other-20/bin/db"] {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(&path, "").unwrap();
            std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755)).unwrap();
        }
        let (root, places) = (dir.path().display(), Places::default());
        let text = format!("path = [\"/no/such\", \"{root}/db-*/bin\"]\n[requires]\ndb = \"\"");
        let system = parse(&text).unwrap();
        assert_eq!(system.find_program("db", &places), Some(dir.path().join("db-15/bin/db")));
        system.check_requirements(&places).unwrap();
        let mut env = BTreeMap::from([("PATH".to_owned(), "/own".to_owned())]);
        system.extend_path(&mut env, &places);
        assert_eq!(env["PATH"], format!("{root}/db-15/bin:{root}/db-9.6/bin:/own"));
    }

    #[test]
    fn every_missing_program_is_reported_with_its_advice() {
        let text = "[requires]\nsh = \"a\"\nno-such-db = \"apt it\"\n\"/no/such\" = \"get it\"";
        let error = parse(text).unwrap().check_requirements(&Places::default()).unwrap_err();
        assert_eq!(
            error.to_string(),
            "system x requires `/no/such`, which does not exist: get it\n\
             system x requires `no-such-db`, which is not in PATH: apt it"
        );
        for text in ["path = [\"/a/*/*\"]", "path = [\"/a:/b\"]", "[requires]\n\"bin/db\" = \"\""] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}

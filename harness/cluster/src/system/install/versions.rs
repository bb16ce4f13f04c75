//! Selects the release of a system (`--system NAME@VERSION`), compares releases, and applies the
//! settings that depend on the release, such as `env_since`.

use crate::system::{System, SystemError};

/// Stands for the version in the `{cache_dir}` of a system that has none.
pub(crate) const UNVERSIONED: &str = "unversioned";

/// The numeric components of a version string, for ordering.
pub(crate) fn numbers(version: &str) -> Vec<u64> {
    version.split(|it: char| !it.is_ascii_digit()).filter_map(|it| it.parse().ok()).collect()
}

/// The numbers of a release, without trailing zeros. A pre-release counts as its release, and a
/// branch such as `main` as the latest.
pub(crate) fn release(version: &str) -> Vec<u64> {
    let mut numbers = numbers(version.split(['-', '+']).next().unwrap_or(version));
    if numbers.is_empty() {
        return vec![u64::MAX];
    }
    while numbers.pop_if(|it| *it == 0).is_some() {}
    numbers
}

impl System {
    /// Whether the system's version is `since` or later, also after its upgrade.
    pub fn is_at_least(&self, since: &str) -> bool {
        self.version.as_ref().is_some_and(|version| release(since) <= release(version))
            && self.upgrade.as_ref().is_none_or(|it| it.system.is_at_least(since))
    }

    /// Whether `{cache_dir}` of the system's version contains this file.
    pub fn has_built(&self, file: &str) -> bool {
        let version = self.version.as_deref().unwrap_or(UNVERSIONED);
        crate::system::cache::folder(&self.name, version).join(file).exists()
    }

    /// Selects the version `chosen`, by default the file's own, and applies `env_since`.
    pub(crate) fn at_version(
        mut self,
        name: &str,
        chosen: Option<&str>,
    ) -> Result<System, SystemError> {
        let malformed = |why: &str| Err(SystemError::Malformed(format!("system {name} {why}")));
        let Some(version) = &mut self.version else {
            return match chosen {
                Some(_) => malformed(
                    "has no `version` in its file, so none can be chosen with an `@`; --binary selects an installed release",
                ),
                None if self.env_since.is_empty() => Ok(self),
                None => malformed("has `env_since`, which needs a `version`"),
            };
        };
        chosen.inspect(|it| (*it).clone_into(version));
        let mut changes = Vec::from_iter(std::mem::take(&mut self.env_since));
        changes.sort_by_cached_key(|(since, _)| release(since));
        for (since, env) in changes {
            if since.split('.').any(|it| it.parse::<u64>().is_err()) {
                return malformed(&format!(
                    "has `env_since.{since:?}`: expected a version such as \"3.7\""
                ));
            }
            if release(&since) <= release(version) {
                self.env.extend(env);
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use crate::system::tests::parse;

    fn value(text: &str, chosen: Option<&str>) -> Result<String, String> {
        let system = parse(text).unwrap().at_version("s", chosen).map_err(|it| it.to_string())?;
        Ok(system.env["A"].clone())
    }

    #[test]
    fn a_version_gets_the_variables_of_all_up_to_it() {
        let text = "version = '3.9.1'\nenv.A = 'old'\nenv_since.'3.10'.A = 'ten'\nenv_since.'3.7'.A = 'seven'";
        let at = |chosen| value(text, chosen).unwrap();
        assert_eq!([None, Some("3.6.17"), Some("3.7.0-rc.1")].map(at), ["seven", "old", "seven"]);
        assert_eq!([Some("3.10"), Some("v4"), Some("main")].map(at), ["ten", "ten", "ten"]);
        let text = "version = '1'\nenv_since.'3.7.0'.A = 'first'\nenv_since.'3.7.1'.A = 'second'";
        assert_eq!(["3.7", "3.7-rc2"].map(|it| value(text, Some(it)).unwrap()), ["first", "first"]);
    }

    #[test]
    fn settings_that_would_never_apply_are_errors() {
        assert!(value("env_since.'3'.A = 'a'", None).unwrap_err().contains("needs a `version`"));
        let text = "version = '1'\nenv_since.new.A = 'a'";
        assert!(value(text, None).unwrap_err().contains("`env_since.\"new\"`"));
    }
}

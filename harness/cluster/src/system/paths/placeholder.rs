//! Expands the placeholders in the commands of system files, such as `{id}`, `{data_dir}` and
//! `{options.NAME}`.
//!
//! One command thus serves each node of each run, although their addresses and directories differ.
//! `Places` holds the values.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use results::spelling::{refuse_typo, require};
use serde_json::Value as Json;

use crate::host::stop_signal::StopSignal;
use crate::system::{Options, Relocation, System, SystemError, Unpacked, cache, split_version};

/// Placeholders whose values differ between nodes, or that exist only for nodes.
const NODE_PLACEHOLDERS: [&str; 11] = [
    "config",
    "id",
    "identity",
    "identity.number",
    "data_dir",
    "node_dir",
    "client_addr",
    "peer_addr",
    "mode",
    "ip",
    "number",
];

/// The placeholders that a pack replaces. That of an untraced run has only the first.
const PACKED: [&str; 5] = ["system_dir", "whitewater", "bin_dir", "source_dir", "target_dir"];

/// The values of placeholders, by name.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Places {
    values: BTreeMap<String, String>,
    pub relocation: Relocation,
}

impl Places {
    /// The placeholders of the harness itself: its binary `{whitewater}` and its directory
    /// `{bin_dir}`. If the binary is in its source tree's target directory, the placeholders for
    /// Cargo builds are defined too.
    pub fn of_this_binary() -> std::io::Result<Places> {
        let exe = std::env::current_exe()?;
        Ok(Places::of_binary(&exe, Path::new(env!("CARGO_MANIFEST_DIR"))))
    }

    fn of_binary(exe: &Path, manifest_dir: &Path) -> Places {
        let mut places = Places::default();
        let mut program = exe.to_owned();
        let mut bin_dir = exe.parent().unwrap_or(Path::new("/"));
        // Cargo puts examples, such as benchmarks, in a subdirectory next to the binaries.
        if bin_dir.ends_with("examples") {
            bin_dir = bin_dir.parent().unwrap_or(bin_dir);
            program = bin_dir.join("whitewater");
        }
        let bin_dir = bin_dir.to_owned();
        places.set("whitewater", program.display().to_string());
        places.set("bin_dir", bin_dir.display().to_string());
        places.set("brace", "{");
        if let Some(tree) = SourceTree::find(&bin_dir, manifest_dir) {
            let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
            places.set("cargo", cargo);
            places.set("source_dir", tree.source_dir.display().to_string());
            places.set("target_dir", tree.target_dir.display().to_string());
            places.set("profile", tree.profile);
        }
        places
    }

    /// Adds a system's placeholders, such as `{system_dir}` (the directory of its file),
    /// `{version}`, and `{cache_dir}` (its build directory).
    ///
    /// # Errors
    /// The files of a built-in system cannot be written.
    pub fn of_system(mut self, name: &str, system: &System) -> Result<Places, SystemError> {
        let (name_or_path, _) = split_version(name);
        let name_or_path = &*crate::system::file_of(name_or_path)?;
        let file = Path::new(name_or_path).canonicalize().ok().filter(|path| path.is_file());
        // As in `System::load`, a built-in name wins over a file, which may be that product's binary.
        let file = file.filter(|_| !crate::system::built_in_names().contains(&name_or_path));
        if let Some(folder) = file.as_deref().and_then(Path::parent) {
            self.set("system_dir", folder.display().to_string());
        } else if let Some(folder) = cache::write_files(name_or_path)? {
            self.set("system_dir", folder.display().to_string());
        }

        self.relocation.pack = file.as_deref().and_then(Unpacked::of);
        if let Some(pack) = self.relocation.pack.clone() {
            let names = if pack.host.is_some() { &PACKED[..] } else { &PACKED[..1] };
            for (name, path) in names.iter().filter_map(|it| pack.listing.places.get_key_value(*it))
            {
                self.set(name, pack.copy_of(path).display().to_string());
            }
        }

        if let Some(version) = &system.version {
            self.set("version", version.as_str());
        }
        if let Some(promised) = system.promises.confirmation() {
            self.set("confirmations", promised.depth.to_string());
            self.set("block_interval_ms", promised.block_interval.as_millis().to_string());
        }
        let version =
            system.version.as_deref().unwrap_or(crate::system::install::versions::UNVERSIONED);
        self.set(
            "cache_dir",
            self.relocation.cache_folder(&system.name, version).display().to_string(),
        );
        Ok(self)
    }

    /// A copy with dummy values for the per-node placeholders, to validate commands before any node
    /// exists.
    pub fn with_a_node(&self, system: &System, options: &Options) -> Places {
        let mut places = self.clone();
        for name in system.node_placeholders() {
            places.set(name, "");
        }
        places.set("count", "");
        places.set("members", "");
        for (name, option) in options.iter() {
            places.set_option(name, &option.default);
        }
        places
    }

    /// The placeholders that are absolute paths.
    pub fn paths(&self) -> BTreeMap<String, PathBuf> {
        self.values
            .iter()
            .filter(|it| it.1.starts_with('/'))
            .map(|it| (it.0.clone(), it.1.into()))
            .collect()
    }

    /// The placeholders as the programs of a replay see them.
    pub fn relocated(&self, relocation: &Relocation) -> Places {
        let seen = |(name, value): (&String, _)| {
            (name.clone(), relocation.seen(value).display().to_string())
        };
        Places { values: self.values.iter().map(seen).collect(), relocation: relocation.clone() }
    }

    /// Replaces the paths below each source of a mount by those below its target.
    pub fn mount(&mut self, mounts: &[(PathBuf, PathBuf)]) {
        for name in ["cache_dir", "system_dir", "whitewater"] {
            let Some(path) = self.values.get_mut(name) else { continue };
            let seen = |(own, seen): &(PathBuf, PathBuf)| {
                Some(seen.join(Path::new(path).strip_prefix(own).ok()?).display().to_string())
            };
            *path = mounts.iter().find_map(seen).unwrap_or_else(|| path.clone());
        }
    }

    pub fn set(&mut self, name: impl Into<String>, value: impl Into<String>) {
        self.values.insert(name.into(), value.into());
    }

    /// Sets `{options.NAME}`.
    pub fn set_option(&mut self, name: &str, value: &Json) {
        self.set(format!("options.{name}"), option_text(value));
    }

    /// Whether this binary is in the target directory of its own source tree.
    pub fn has_source(&self) -> bool {
        self.values.contains_key("source_dir")
    }

    /// Expands placeholders in environment values, as [`Places::fill_known`] does.
    pub fn fill_env(&self, env: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        env.iter().map(|(name, text)| (name.clone(), self.fill_known(text))).collect()
    }

    /// Expands placeholders. Unknown names in braces stay literal, and so does `${name}` unless it
    /// names an option.
    pub fn fill_known(&self, text: &str) -> String {
        let mut parts = text.split('{');
        let mut out = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let is_place = |name: &str| !out.ends_with('$') || name.starts_with("options.");
            let named = part.split_once('}').filter(|(name, _)| is_place(name));
            match named.and_then(|(name, rest)| Some([self.values.get(name)?, rest])) {
                Some(filled) => out.extend(filled),
                None => out.extend(["{", part]),
            }
        }
        out
    }

    /// Refuses a misspelt placeholder in a text whose other braces stay literal. A plain word, such as
    /// `{ID}`, may be the server's own.
    fn refuse_typos(&self, text: &str) -> Result<(), SystemError> {
        let known = self.values.keys().map(String::as_str).filter(|it| it.contains(['_', '.']));
        for (at, _) in text.match_indices('{') {
            let name = text[at + 1..].split_once('}').map_or("", |(name, _)| name);
            let is_of_shell = text[..at].ends_with('$') && !name.starts_with("options.");
            if is_of_shell
                || !name.chars().all(|it| it.is_ascii_alphanumeric() || "_.-".contains(it))
            {
                continue;
            }
            // The system file declares all names of these two families.
            let checked = match ["options.", "join."].iter().any(|it| name.starts_with(it)) {
                true => {
                    require("placeholder", name, known.clone(), "docs/reference/system-files.md")
                }
                false => refuse_typo("placeholder", name, known.clone()),
            };
            checked.map_err(|why| SystemError::Malformed(format!("`env`: {why}")))?;
        }
        Ok(())
    }

    /// Expands the placeholders in each word of a command.
    ///
    /// # Errors
    /// An unknown placeholder.
    pub fn fill_all(&self, command: &[String]) -> Result<Vec<String>, SystemError> {
        command.iter().map(|part| fill(part, self)).collect()
    }
}

/// Escapes a text, so that [`fill`] reproduces it unchanged.
pub(crate) fn literal(text: impl std::fmt::Display) -> String {
    text.to_string().replace('{', "{brace}")
}

fn option_text(value: &Json) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

impl System {
    /// The names of the per-node placeholders.
    fn node_placeholders(&self) -> impl Iterator<Item = String> {
        let role = (!self.roles.is_empty()).then_some("role");
        let fixed = NODE_PLACEHOLDERS.into_iter().chain(role).map(str::to_owned);
        fixed.chain(self.join.keys().map(|name| format!("join.{name}")))
    }

    /// The client program's environment: `[env]` without the variables that need a node, and
    /// `client.env`.
    ///
    /// # Errors
    /// An unknown placeholder in `client.env`.
    pub fn client_env(
        &self,
        places: &Places,
        mut base: BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>, SystemError> {
        let of_node = Places {
            values: self.node_placeholders().map(|it| (it, String::new())).collect(),
            ..Places::default()
        };
        let (mut env, emptied) = (self.env.clone(), of_node.fill_env(&self.env));
        env.retain(|name, text| emptied[name] == *text);
        base.extend(places.fill_env(&env));
        let mut env = base;
        for (name, text) in self.client.iter().flat_map(|client| &client.env) {
            env.insert(name.clone(), fill(text, places)?);
        }
        self.extend_path(&mut env, places);
        Ok(env)
    }

    /// Validates `user`, and the placeholders in the launch settings of nodes and the client
    /// program.
    ///
    /// # Errors
    /// The first mistake.
    pub fn check_launch(&self, places: &Places, options: &Options) -> Result<(), SystemError> {
        if let Some(user) = self.user.as_ref().filter(|_| !self.has_images()) {
            user.account_in(places).map_err(SystemError::Malformed)?;
        }
        let mut places = places.with_a_node(self, options);
        for command in self
            .node_commands()
            .iter()
            .chain(self.restart.values().flat_map(|it| [&it.wrapper, &it.args]))
        {
            places.fill_all(command)?;
        }
        let roles = self.roles.0.iter().flat_map(|(_, role)| role.env.values());
        self.env.values().chain(roles).try_for_each(|it| places.refuse_typos(it))?;
        places.fill_all(&self.outside_paths)?;
        self.stop_signal(&places)?;
        for spec in self.node_specs() {
            self.filled_files(&spec, &places)?;
        }
        places
            .values
            .retain(|name, _| !NODE_PLACEHOLDERS.contains(&name.as_str()) && name != "role");
        self.client_env(&places, BTreeMap::new())?;
        if let Some(commands) = &self.commands {
            places.set("history", "");
            commands
                .templates
                .iter()
                .flatten()
                .try_for_each(|it| places.fill_all(&it.argv).map(drop))?;
            places.set("node", "");
            places.fill_all(&commands.ready)?;
        }
        Ok(())
    }

    /// # Errors
    /// The key `stop_signal` has an unknown placeholder, or names no suitable signal.
    pub fn stop_signal(&self, places: &Places) -> Result<StopSignal, SystemError> {
        let Some(name) = &self.stop_signal else { return Ok(StopSignal::default()) };
        fill(name, places)?.parse().map_err(SystemError::Malformed)
    }
}

/// The Cargo workspace that this binary was built in.
struct SourceTree {
    source_dir: PathBuf,
    target_dir: PathBuf,
    profile: String,
}

impl SourceTree {
    /// Cargo marks a target directory with `CACHEDIR.TAG`, and puts binaries in a subdirectory
    /// named after the profile. Returns `None` for an installed copy.
    fn find(bin_dir: &Path, manifest_dir: &Path) -> Option<SourceTree> {
        let source_dir = manifest_dir.parent()?.parent()?;
        let target_dir = bin_dir.parent()?;
        let is_ours = target_dir.join("CACHEDIR.TAG").is_file()
            && source_dir.join("node/raft/Cargo.toml").is_file();
        if !is_ours {
            return None;
        }
        let profile = match bin_dir.file_name()?.to_str()? {
            "debug" => "dev",
            other => other,
        };
        Some(SourceTree {
            source_dir: source_dir.to_owned(),
            target_dir: target_dir.to_owned(),
            profile: profile.to_owned(),
        })
    }
}

/// Expands every `{name}` in `text`, such as `{config}`, `{id}` or `{options.NAME}`. Braces around
/// text that cannot be a placeholder name stay literal.
///
/// # Errors
/// An unknown placeholder.
pub fn fill(text: &str, places: &Places) -> Result<String, SystemError> {
    let mut out = String::new();
    let mut rest = text;
    while let Some(open) = rest.find('{') {
        let Some(length) = rest[open..].find('}') else { break };
        let name = &rest[open + 1..open + length];
        if !places.values.contains_key(name) && !is_placeholder_name(name) {
            out.push_str(&rest[..=open]);
            rest = &rest[open + 1..];
            continue;
        }
        let Some(value) = places.values.get(name) else {
            return Err(SystemError::Placeholder {
                name: name.to_owned(),
                text: text.to_owned(),
                known: places
                    .values
                    .keys()
                    .map(|k| format!("{{{k}}}"))
                    .collect::<Vec<_>>()
                    .join(", "),
            });
        };
        out.push_str(&rest[..open]);
        out.push_str(value);
        rest = &rest[open + length + 1..];
    }
    out.push_str(rest);
    Ok(out)
}

/// Whether `name` has the syntax of a placeholder. JSON and configuration files contain braces too.
fn is_placeholder_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_lowercase())
        && name
            .chars()
            .all(|one| one.is_ascii_lowercase() || one.is_ascii_digit() || "_.-".contains(one))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_filled_and_unknown_ones_named() {
        let mut places = Places::default();
        places.set("config", "/a b/node.json");
        assert_eq!(fill("--config={config}!", &places).unwrap(), "--config=/a b/node.json!");
        assert_eq!(fill("{", &places).unwrap(), "{");
        assert_eq!(
            fill("{\"a\": {\"b\": 1}} {config}", &places).unwrap(),
            "{\"a\": {\"b\": 1}} /a b/node.json"
        );
        places.set_option("size", &serde_json::json!(30));
        assert_eq!(fill("-s{options.size}", &places).unwrap(), "-s30");
        let error = fill("{confg}", &places).unwrap_err().to_string();
        assert!(error.contains("{confg}") && error.contains("{config}"), "{error}");
    }

    #[test]
    fn the_client_program_gets_no_variables_with_node_placeholders() {
        let text = "[ports]\nclient = 7\n[client]\ncommand = [\"c\"]\nenv = { N = \"{count}\" }\n\
                    [env]\nA = \"{id}/{count}\"\nB = '{\"a\": {count}} {level} ${id} {'\nN = \"0\"";
        let (system, mut places) = (crate::system::tests::parse(text).unwrap(), Places::default());
        places.set("count", "3");
        let literal = "{\"a\": 3} {level} ${id} {";
        assert!(system.client_env(&places, BTreeMap::new()).unwrap().values().eq([literal, "3"]));
        places.set("id", "n1");
        assert!(places.fill_env(&system.env).values().eq(["n1/3", literal, "0"]));
    }

    #[test]
    fn an_undeclared_option_in_a_variable_is_refused() {
        let mut places = Places::default();
        places.set_option("size", &serde_json::json!(30));
        assert!(places.refuse_typos("{{options.size}} {level} {a.b} f(){options.x=1}").is_ok());
        for name in ["options.nosuch", "join.peers"] {
            let error = places.refuse_typos(&format!("{{{name}}}")).unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
        }
    }

    #[test]
    fn a_binary_outside_a_target_folder_has_no_source() {
        let dir = tempfile::tempdir().unwrap();
        let manifest = Path::new(env!("CARGO_MANIFEST_DIR"));
        let exe = dir.path().join("release/whitewater");
        assert!(!Places::of_binary(&exe, manifest).has_source());
        std::fs::write(dir.path().join("CACHEDIR.TAG"), "").unwrap();
        let places = Places::of_binary(&exe, manifest);
        assert!(places.has_source());
        assert_eq!(fill("{profile}", &places).unwrap(), "release");
        assert!(!Places::of_binary(&exe, &dir.path().join("gone/harness/cluster")).has_source());
    }
}

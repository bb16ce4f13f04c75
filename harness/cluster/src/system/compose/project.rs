//! Reads a project's files, and resolves variables, `extends` and short syntaxes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Component, Path, PathBuf};

use results::spelling;
use serde_json::{Value as Json, json};

use super::syntax::{Interpolator, Lookup};
use super::yaml::{self, MAX_EXPANDED_BYTES, entries, items, map_strings, merge, text, texts};

const MAX_FILE_BYTES: u64 = 1 << 20;
const MAX_EXTENDS: usize = 16;

#[derive(Default)]
pub struct Project {
    /// The absolute project directory. Other paths are relative to it.
    pub dir: PathBuf,
    /// The name of the Compose file.
    pub file: String,
    pub name: String,
    /// Whether `name` is explicit. The output must not depend on the default, the directory name.
    pub is_named: bool,
    /// The content of `keys.toml`.
    pub keys: Json,
    pub files: BTreeSet<PathBuf>,
    /// Services whose profiles are not active.
    pub inactive: BTreeSet<String>,
    /// Services with `build` whose image has no entry in `images`.
    pub services_to_build: BTreeSet<String>,
    /// The subjects of each note, by its message.
    pub notes: BTreeMap<String, BTreeSet<String>>,
    pub interpolator: Interpolator,
    /// The replacements of static addresses in mounted files.
    pub addresses: BTreeMap<String, String>,
    /// The files that `extends` names, parsed and interpolated.
    extended: BTreeMap<String, Json>,
    /// The size of the services, ports and env files so far.
    bytes: usize,
}

pub fn read(path: &Path) -> Result<String, String> {
    let unreadable = |error| format!("cannot read {}: {error}", path.display());
    let metadata = fs::metadata(path).map_err(unreadable)?;
    let fits = metadata.is_file() && metadata.len() <= MAX_FILE_BYTES;
    ensure!(fits, "{} is not a regular file of at most 1 MiB", path.display());
    let text = fs::read_to_string(path).map_err(unreadable)?;
    ensure!(!text.contains('\0'), "{} has a NUL byte", path.display());
    Ok(text.trim_start_matches('\u{feff}').replace("\r\n", "\n"))
}

impl Project {
    pub fn note(&mut self, message: &str, subject: &str) {
        self.notes.entry(message.to_owned()).or_default().insert(subject.to_owned());
    }

    pub fn read(&mut self, path: &str) -> Result<String, String> {
        self.files.insert(self.dir.join(path));
        let text = read(&self.dir.join(path))?;
        self.charge(text.len()).map(|()| text)
    }

    /// Counts bytes towards the project's size limit.
    pub fn charge(&mut self, bytes: usize) -> Result<(), String> {
        self.bytes += bytes;
        ensure!(self.bytes <= MAX_EXPANDED_BYTES, "the services expand to more than 16 MiB");
        Ok(())
    }

    /// The host path of a translated volume's `source`.
    pub fn source_path(&self, source: &str) -> PathBuf {
        self.dir.join(source.replace("{system_dir}/", "").replace("{brace}", "{"))
    }

    /// Notes the ignored keys of a section of `keys.toml`, and refuses unsupported or unknown ones.
    pub fn check(&mut self, section: &str, value: &Json) -> Result<(), String> {
        let prefix = if ["top", "service"].contains(&section) { "" } else { section };
        for (key, _) in entries(value)?.filter(|(key, _)| !key.starts_with("x-")) {
            let (rules, path) = (&self.keys[section], format!("{prefix}.{key}"));
            let has = |it: &Json| text(it).is_ok_and(|s| s.split_whitespace().any(|k| k == key));
            let reason = |kind| Some(rules[kind].as_object()?.iter().find(|it| has(it.1))?.0);
            match (reason("refused"), reason("ignored")) {
                (Some(why), _) => return Err(format!("`{key}` is not supported: {why}")),
                (_, Some(why)) => self.note(&format!("ignored ({why})"), path.trim_matches('.')),
                _ if has(&rules["used"]) => {}
                _ => {
                    let used = rules["used"].as_str().unwrap_or_default().split_whitespace();
                    let hint = spelling::hint(key, used, "the Compose specification");
                    return Err(format!("unknown key `{key}`: {hint}"));
                }
            }
        }
        Ok(())
    }

    /// Lexically normalises a path that is relative to the directory `base`.
    pub fn path(&self, base: &str, path: &str) -> Result<String, String> {
        ensure!(!path.starts_with('~'), "`{path}` depends on the user: use a relative path");
        let (joined, mut out) = (Path::new(base).join(path), PathBuf::new());
        for part in joined.trim_prefix(&self.dir).components() {
            match part {
                Component::CurDir => {}
                Component::ParentDir if out.file_name().is_some() => _ = out.pop(),
                _ => out.push(part),
            }
        }
        Ok(out.display().to_string())
    }

    /// A service in long syntax, merged over the one that it extends.
    pub fn service(&mut self, top: &Json, name: &str, get: Lookup) -> Result<Json, String> {
        let (mut file, mut base, mut name) = (None, String::new(), name.to_owned());
        let mut merged = json!({});
        for _ in 0..MAX_EXTENDS {
            let root = file.as_ref().map_or(top, |path| &self.extended[path]);
            let mut service = root["services"][&name].clone();
            self.charge(service.to_string().len())?;
            ensure!(service.is_object(), "service `{name}` is missing, or is no mapping");
            for (key, value) in service.as_object_mut().into_iter().flatten() {
                self.long_syntax(key, value, &base).map_err(|error| format!("{key}: {error}"))?;
            }
            let extends = service["extends"].clone();
            merge(&mut service, merged, true);
            if extends.is_null() {
                return Ok(service);
            }
            self.check("extends", &extends)?;
            (merged, name) = (service, text(&extends["service"])?);
            if let Some(path) = extends.get("file") {
                let path = self.path(&base, &text(path)?)?;
                if !self.extended.contains_key(&path) {
                    let parsed = yaml::parse(&self.read(&path)?);
                    let (mut root, _) = parsed.map_err(|it| format!("{path}:{it}"))?;
                    map_strings(&mut root, &mut |it| self.interpolator.expand(it, get, 0))?;
                    self.extended.insert(path.clone(), root);
                }
                base = self.path(&path, "..")?;
                file = Some(path);
            }
        }
        Err(format!("`extends` has a cycle, or more than {MAX_EXTENDS} levels"))
    }

    pub fn long_syntax(&self, key: &str, value: &mut Json, base: &str) -> Result<(), String> {
        *value = match key {
            "extends" if value.is_string() => json!({ "service": value }),
            "environment" | "labels" | "depends_on" | "networks" | "extra_hosts"
                if value.is_array() =>
            {
                let is_separator = |c| c == '=' || (c == ':' && key == "extra_hosts");
                let pair = |item: String| match item.split_once(is_separator) {
                    Some((name, value)) => (name.to_owned(), json!(value)),
                    None => (item, Json::Null),
                };
                texts(value)?.into_iter().map(pair).collect()
            }
            "labels" if !value.is_object() => Json::Null,
            "volumes" | "tmpfs" | "env_file" | "configs" | "secrets" | "ports" | "expose" => {
                let mut list = items(value).to_vec();
                for item in &mut list {
                    if !item.is_object() {
                        *item = long_item(key, &text(item)?)?;
                    }
                    let field = if item["type"] == "bind" { "source" } else { "path" };
                    if let Some(path) = item.get_mut(field) {
                        *path = self.path(base, &text(path)?)?.into();
                    }
                }
                list.into()
            }
            _ => value.take(),
        };
        Ok(())
    }
}

fn long_item(key: &str, short: &str) -> Result<Json, String> {
    Ok(match (key, &short.split(':').collect::<Vec<_>>()[..]) {
        ("env_file", _) => json!({ "path": short }),
        ("configs" | "secrets", _) => json!({ "source": short }),
        ("ports" | "expose", [target]) => json!({ "target": target }),
        ("ports", [.., host, target]) => json!({ "published": host, "target": target }),
        ("tmpfs", [target]) => json!({ "type": key, "target": target }),
        ("tmpfs", [target, options]) => json!({ "type": key, "target": target, key: options }),
        ("volumes", [target]) => json!({ "type": "volume", "target": target }),
        ("volumes", [source, target, mode @ ..]) if mode.len() < 2 && !source.is_empty() => {
            let kind = if source.starts_with(['.', '/', '~']) { "bind" } else { "volume" };
            let has = |option| mode.concat().split(',').any(|it| it == option);
            json!({ "type": kind, "source": source, "target": target, "read_only": has("ro"),
                "volume": has("nocopy").then(|| json!({ "nocopy": true })) })
        }
        _ => return Err(format!("invalid entry `{short}`")),
    })
}

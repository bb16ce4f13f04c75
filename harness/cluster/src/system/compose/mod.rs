//! Translates a Compose file into the text of a system file.
//!
//! A Docker Compose project can thus be tested as it is: services become roles (groups of nodes),
//! except the one that hosts the tests, and the rest of the harness sees an ordinary system.
//! Ignored keys and other differences from Compose are reported as notes.

/// Returns the formatted message as an error unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        $condition.ok_or_else(|| format!($($message)+))?
    };
}

mod network;
mod project;
mod role;
mod syntax;
#[cfg(test)]
mod tests;
mod workload;
pub(super) mod yaml;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::{Value as Json, json};

use project::Project;
use syntax::{Env, Lookup};
use workload::Placement;
use yaml::{entries, flag, items, map_strings, merge, text, texts};

type Result<T> = std::result::Result<T, String>;

pub const TEST_DIR: &str = "/opt/antithesis/test/v1";
pub const SIDE_FILE: &str = "whitewater.toml";
/// The label with which Antithesis projects protect a service.
const SPARING_LABEL: &str = "com.antithesis.exclude_from_faults";

/// The system file that is equivalent to a Compose file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Translation {
    /// TOML, with `notes` and `build_hint` as comments.
    pub text: String,
    /// Ignored keys and other differences from Compose, grouped by reason.
    pub notes: Vec<String>,
    /// How to build the images of services with `build`. Shown if an image cannot be opened.
    pub build_hint: Option<String>,
    /// The names of those services.
    pub built: BTreeSet<String>,
    /// The other files that were read.
    pub files: Vec<PathBuf>,
}

struct Service {
    name: String,
    /// The Compose keys, in long syntax.
    spec: Json,
    role: Json,
}

/// The inputs of a translation besides the project's files.
pub struct Environment<'a> {
    /// Reads the process environment.
    pub variable: Lookup<'a>,
    pub inspect: &'a dyn Fn(&str) -> ImageFacts,
    /// Whether the run has no workload unless the project provides one.
    pub needs_workload: bool,
}

#[derive(Default)]
pub struct ImageFacts {
    pub has_tests: bool,
    /// Whether it exposes a port or has a health check.
    pub serves: bool,
}

/// Translates a Compose file.
///
/// # Errors
/// A mistake in a file, or a key that cannot be honoured.
pub fn translate(path: &Path, environment: &Environment<'_>) -> Result<Translation> {
    let variable = environment.variable;
    let located = |error: String| printable(&format!("{}:{error}", path.display()));
    let (mut top, order) = yaml::parse(&project::read(path)?).map_err(located)?;
    let mut project = Project::default();
    let body = project.open_expanded(path, &mut top, variable).and_then(|env| {
        let get = |name: &str| env.get(name).cloned().or_else(|| variable(name));
        let mut extra = project.settings(&top)?;
        let mut all = project.services(&top, &mut extra, &get)?;
        all.sort_by_key(|it| order.iter().take_while(|name| **name != it.name).count());
        project.dependencies(&top, &mut all)?;
        let tests = project.place_tests(&mut all, &mut extra, environment)?;
        project.arrange(&top, &mut all, &tests.service, &extra["roles"].take())?;
        project.system(&top, &all, &tests, extra)
    });
    let body = body.map_err(|error| located(format!(" {error}")))?;
    project.notes.insert("unset variables, taken as empty".into(), project.interpolator.unset);
    let file = project.file.replace('\'', r"'\''");
    let build = format!("first run `docker compose -f '{file}' build` for");
    let build_hint = format_note(&build, &project.services_to_build);
    let notes = project.notes.iter().filter_map(|(message, of)| format_note(message, of));
    let notes = Vec::from_iter(notes);
    let comments = BTreeSet::from_iter(notes.iter().chain(&build_hint));
    let text = comments.into_iter().flat_map(|note| ["# ", note, "\n"]).chain([&*body]).collect();
    Ok(Translation {
        text,
        notes,
        build_hint,
        built: project.services_to_build,
        files: Vec::from_iter(project.files),
    })
}

/// The text of a translation that opens no image.
pub fn translated(path: &Path) -> Option<String> {
    let environment = Environment {
        variable: &|name| std::env::var(name).ok(),
        inspect: &|_| ImageFacts::default(),
        needs_workload: false,
    };
    translate(path, &environment).ok().map(|it| it.text)
}

/// The keys of the translation that the project itself states, in `x-whitewater` or [`SIDE_FILE`].
/// They need none of the services' files, which a run's copy of the project may lack.
pub fn stated_keys(path: &Path) -> Option<toml::Value> {
    let read = |variable: Lookup| {
        let (mut top, _) = yaml::parse(&project::read(path).ok()?).ok()?;
        let mut project = Project::default();
        project.open_expanded(path, &mut top, variable).ok()?;
        toml::Value::try_from(project.settings(&top).ok()?).ok()
    };

    // The project may require a variable that only its own host has.
    let own = |name: &str| std::env::var(name).ok();
    read(&own).or_else(|| read(&|name| own(name).or(Some(format!("${name}")))))
}

/// The variables of a text that may be an environment file. Malformed lines are skipped.
pub fn env_file(text: &str) -> Env {
    let (mut interpolator, mut env) = (syntax::Interpolator::default(), Env::new());
    let mut read = |text: &str| {
        interpolator.env_file(text.trim_start_matches('\u{feff}'), &|_| None, &mut env)
    };
    if read(text).is_err() {
        text.lines().for_each(|line| _ = read(line));
    }
    env
}

/// `message: a, b`, or `None` without subjects.
fn format_note(message: &str, subjects: &BTreeSet<String>) -> Option<String> {
    let list = Vec::from_iter(subjects.iter().map(String::as_str)).join(", ");
    (!subjects.is_empty()).then(|| printable(&format!("{message}: {list}")))
}

fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

impl Project {
    /// Like [`Project::open`], and expands the variables in all strings.
    fn open_expanded(&mut self, path: &Path, top: &mut Json, variable: Lookup) -> Result<Env> {
        let env = self.open(path, top, variable)?;
        let get = |name: &str| env.get(name).cloned().or_else(|| variable(name));
        map_strings(top, &mut |text| self.interpolator.expand(text, &get, 0))?;
        Ok(env)
    }

    /// Determines the project's directory and name. Returns the variables that take precedence over
    /// the process environment.
    fn open(&mut self, path: &Path, top: &mut Json, variable: Lookup) -> Result<Env> {
        self.keys = toml::from_str(include_str!("keys.toml")).expect("keys.toml is valid");
        ensure!(top.get("services").is_some_and(Json::is_object), "expected a mapping `services`");
        self.check("top", top)?;
        self.dir = path.with_file_name(".").canonicalize().map_err(|error| error.to_string())?;
        let (mut env, dir) = (Env::new(), self.dir.display().to_string());
        let variable = |name: &str| if name == "PWD" { Some(dir.clone()) } else { variable(name) };
        if self.dir.join(".env").is_file() {
            let content = self.read(".env")?;
            let parsed = self.interpolator.env_file(&content, &variable, &mut env);
            parsed.map_err(|error| format!(".env: {error}"))?;
        }
        env.retain(|name, _| variable(name).is_none());
        let get = |name: &str| variable(name).or_else(|| env.get(name).cloned());
        let name = self.interpolator.expand(&text(&top["name"])?, &get, 0)?;
        let name = get("COMPOSE_PROJECT_NAME").into_iter().chain([name]).find(|it| !it.is_empty());
        self.is_named = name.is_some();
        let mut name = name.as_deref().or(dir.rsplit('/').next()).unwrap_or("").to_lowercase();
        name.retain(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
        self.name = name.trim_start_matches(['_', '-']).to_owned();
        self.file = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        env.extend([("PWD".into(), dir), ("COMPOSE_PROJECT_NAME".into(), self.name.clone())]);
        Ok(env)
    }

    /// whitewater's own settings: [`SIDE_FILE`], merged over `x-whitewater`.
    fn settings(&mut self, top: &Json) -> Result<Json> {
        let mut extra = json!({ "commands": { "container": {} }, "roles": {}, "images": {} });
        merge(&mut extra, top["x-whitewater"].clone(), false);
        if self.dir.join(SIDE_FILE).exists() {
            let parsed = toml::from_str(&self.read(SIDE_FILE)?);
            merge(&mut extra, parsed.map_err(|error| format!("{SIDE_FILE}: {error}"))?, false);
        }
        for key in ["", "/commands", "/commands/container", "/roles", "/images"] {
            let is_mapping = extra.pointer(key).is_some_and(Json::is_object);
            ensure!(is_mapping, "x-whitewater{key} is no mapping");
        }
        for key in ["spare", "jobs", "omit", "may_exit"] {
            for name in texts(&extra[key])? {
                ensure!(top["services"].get(&name).is_some(), "`{key}`: no service `{name}`");
            }
        }
        Ok(extra)
    }

    /// Returns the enabled services. Also removes from `extra` the keys that do not belong in a
    /// system file.
    fn services(&mut self, top: &Json, extra: &mut Json, get: Lookup) -> Result<Vec<Service>> {
        let [spare, jobs, omit, may_exit] =
            ["spare", "jobs", "omit", "may_exit"].map(|key| extra[key].take());
        let images = extra["images"].take();
        let (active, mut all) = (get("COMPOSE_PROFILES").unwrap_or_default(), Vec::new());
        let mut unused = BTreeSet::from_iter(entries(&images)?.map(|(name, _)| name));
        ensure!(entries(&top["services"])?.count() <= 250, "there are more than 250 services");

        for (name, _) in entries(&top["services"])? {
            ensure!(role::is_name(name), "invalid service name `{name}`");
            let within = |error| format!("service `{name}`: {error}");
            let is_in = |list| items(list).contains(&json!(name));
            let spec = (!is_in(&omit)).then(|| self.service(top, name, get));
            let spec = spec.transpose().map_err(within)?.unwrap_or_default();

            let profiles = items(&spec["profiles"]);
            let enables = |it: &str| it == "*" || profiles.contains(&it.trim().into());
            let is_on = !is_in(&omit) && (profiles.is_empty() || active.split(',').any(enables));
            let role = is_on.then(|| self.role(top, &spec, get)).transpose().map_err(within)?;
            let Some(mut role) = role.filter(|role| role["count"] != 0) else {
                self.inactive.extend((!is_on && !is_in(&omit)).then(|| name.clone()));
                self.note("not started (`omit`, `profiles` or no replicas)", name);
                continue;
            };

            ensure!(spec["x-whitewater"].is_null(), "`x-whitewater` belongs at the top level");
            let built = spec.get("build").map(|_| format!("{}-{name}", self.name));
            let image = texts(&spec["image"]).map_err(within)?.pop().filter(|it| !it.is_empty());
            let image = image.or(built).ok_or(within("it needs `image` or `build`".into()))?;
            unused.remove(&image);
            if spec.get("build").is_some() && images.get(&image).is_none() {
                self.services_to_build.insert(name.clone());
            }
            role["image"] = match images.get(&image).map_or(Ok(image), text)? {
                path if path.starts_with(['.', '/']) => self.host_path(&path.into())?,
                image => syntax::escape(&image, false).into(),
            };

            let is_excluded = spec["labels"].get(SPARING_LABEL).is_some();
            role["spared"] = json!((is_in(&spare) || is_excluded).then_some(true));
            role["may_exit"] = json!(is_in(&may_exit).then_some(true));
            role["job"] = json!(is_in(&jobs).then_some(true));
            all.push(Service { name: name.clone(), spec, role });
        }

        unused.into_iter().for_each(|image| self.note("unused entries of `images`", image));
        Ok(all)
    }

    /// Sets `starts_after`, `depends_on` and `job`.
    fn dependencies(&mut self, top: &Json, all: &mut [Service]) -> Result<()> {
        let mut pending = BTreeSet::from_iter(0..all.len());
        while !pending.is_empty() {
            let needs = |a: usize, b: usize| all[a].spec["depends_on"].get(&all[b].name).is_some();
            let ready = pending.iter().find(|a| !pending.iter().any(|b| needs(**a, *b)));
            let index = *ready.ok_or("`depends_on` has a cycle")?;
            let name = all[index].name.clone();
            let (mut follows, mut waits) = (BTreeSet::new(), BTreeSet::new());
            for (other, how) in entries(&all[index].spec["depends_on"].clone())? {
                self.check("depends_on", how).map_err(|error| format!("{name}: {error}"))?;
                let Some(Service { role, .. }) = all.iter_mut().find(|it| it.name == *other) else {
                    let is_off = top["services"][other].is_null() || self.inactive.contains(other);
                    let why = format!("`{other}`, which is unknown or not in COMPOSE_PROFILES");
                    ensure!(!is_off || !flag(&how["required"], true)?, "`{name}` depends on {why}");
                    continue;
                };
                match &*text(&how["condition"])? {
                    "" | "service_started" => {
                        follows.insert(other.clone());
                        continue;
                    }
                    "service_completed_successfully" => role["job"] = true.into(),
                    it => ensure!(it == "service_healthy", "{name}: unknown condition `{it}`"),
                }
                waits.insert(other.clone());
            }
            all[index].role["starts_after"] = json!(follows);
            all[index].role["depends_on"] = json!(waits);
            pending.remove(&index);
        }
        Ok(())
    }

    /// Turns each bind source with several mounts into a named, shared volume, unless all its
    /// mounts are read-only.
    fn share_binds(&mut self, all: &mut [Service]) {
        let mut sources = BTreeMap::<String, (usize, bool)>::new();
        for Service { role, .. } in &*all {
            for volume in items(&role["volumes"]) {
                let Some(source) = volume["source"].as_str() else { continue };
                let (mounts, is_written) = sources.entry(source.to_owned()).or_default();
                *mounts += if role["count"] == 1 { 1 } else { 2 };
                *is_written |= volume["read_only"] != true;
            }
        }
        for (number, (source, &(mounts, is_written))) in (1..).zip(&sources) {
            let mut parents = sources.iter().filter(|it| Path::new(source).starts_with(it.0));
            if parents.any(|(parent, usage)| parent != source && (is_written || usage.1)) {
                self.note("writes are not shared with the mount of a parent directory", source);
            }
            let volumes = all.iter_mut().filter_map(|it| it.role["volumes"].as_array_mut());
            for volume in volumes.flatten().filter(|it| it["source"] == *source) {
                if mounts > 1 && is_written && volume["name"].is_null() {
                    // Docker's volume names cannot begin with `_`.
                    volume["name"] = format!("_bind{number}").into();
                }
            }
        }
    }

    /// Applies the user's `roles`, then the settings that depend on the order and number of nodes.
    fn arrange(&mut self, top: &Json, all: &mut [Service], test: &str, roles: &Json) -> Result<()> {
        for (name, over) in entries(roles)? {
            let service = all.iter_mut().find(|it| it.name == *name && name != test);
            let service = service.ok_or(format!("`roles.{name}`: no service has this role"))?;
            ensure!(over.is_object(), "`roles.{name}` is no mapping");
            merge(&mut service.role, over.clone(), false);
        }
        // The clients' host starts first.
        let orders = all.iter_mut().filter_map(|it| it.role["starts_after"].as_array_mut());
        orders.for_each(|names| names.retain(|it| it != test));
        all.sort_by_key(|Service { role, .. }| {
            role["spared"] == true || role["job"] == true || role["tests"] == "service"
        });
        self.share_binds(all);
        self.readdress(top, all, test)
    }

    fn system(
        &mut self,
        top: &Json,
        all: &[Service],
        tests: &Placement,
        extra: Json,
    ) -> Result<String> {
        let mut system = json!({
            "name": if self.is_named { &self.name } else { "compose" },
            "antithesis": true,
            "addresses": Some(&self.addresses).filter(|it| !it.is_empty()),
            "model": { "family": "none", "durable": true, "retry_safe": false, "peer_delivery": "fifo" },
        });

        let has_tests =
            all.iter().any(|it| it.name == tests.service || !it.role["tests"].is_null());
        let has_directory =
            has_tests && !tests.is_entrypoint && extra["commands"]["during"].is_null();
        system["commands"] = json!({
            "directory": has_directory.then_some(TEST_DIR),
            "entrypoint": tests.is_entrypoint.then_some(true),
        });

        let mut roles = String::new();
        for service @ Service { name, .. } in all {
            let names = self.hostnames(top, service, all).map_err(|it| format!("{name}: {it}"))?;
            let mut role = json!({ "hostnames": names });
            merge(&mut role, service.role.clone(), false);
            for key in ["volumes", "expose", "starts_after", "depends_on", "env"] {
                Some(&mut role[key]).filter(|it| is_empty(it)).map(Json::take);
            }
            if *name != tests.service {
                roles += &table(&format!("roles.{}", toml_key(name)), &role)?;
                continue;
            }

            role["count"].take();
            for key in ["healthcheck", "expose", "job", "restart", "may_exit"] {
                if !role[key].take().is_null() {
                    self.note("ignored (the test service is no node)", &format!("{name}.{key}"));
                }
            }
            system["commands"]["container"] = role;
        }

        merge(&mut system, extra, false);
        for path in ["/commands/container", "/commands"] {
            system.pointer_mut(path).filter(|it| is_empty(it)).map(Json::take);
        }
        Ok(table("", &system)? + &roles)
    }
}

fn is_empty(value: &Json) -> bool {
    *value == json!([]) || value.as_object().is_some_and(|map| map.values().all(Json::is_null))
}

fn toml_key(key: &str) -> String {
    let is_bare = role::is_name(key) && !key.contains('.');
    if is_bare { key.to_owned() } else { json!(key).to_string().replace('\x7f', "\\u007f") }
}

/// A TOML table and its subtables, without null values.
fn table(path: &str, value: &Json) -> Result<String> {
    let mut out = if path.is_empty() { String::new() } else { format!("\n[{path}]\n") };
    let mut subtables = String::new();
    for (key, value) in entries(value)?.map(|(key, value)| (toml_key(key), value)) {
        let (path, line) = (format!("{path}.{key}"), format!("{key} = {}\n", inline(value)));
        match value {
            Json::Null => {}
            Json::Object(_) => subtables += &table(path.trim_start_matches('.'), value)?,
            Json::Array(list) if line.len() > 100 => {
                let lines = Vec::from_iter(list.iter().map(|item| inline(item).to_string()));
                out += &format!("{key} = [\n  {},\n]\n", lines.join(",\n  "));
            }
            _ => out += &line,
        }
    }
    Ok(out + &subtables)
}

fn inline(value: &Json) -> toml::Value {
    let field = |(key, it): (&String, &Json)| (!it.is_null()).then(|| (key.clone(), inline(it)));
    match value {
        Json::Array(list) => toml::Value::Array(list.iter().map(inline).collect()),
        Json::Object(map) => toml::Value::Table(map.iter().filter_map(field).collect()),
        _ => toml::Value::try_from(value).unwrap_or_else(|_| "".into()),
    }
}

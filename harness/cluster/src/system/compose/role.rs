//! Translates one Compose service to a table `[roles.NAME]` of a system file, which configures a
//! group of nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::{Value as Json, json};

use super::project::Project;
use super::syntax::{Env, Lookup, escape, split};
use super::yaml::{entries, flag, items, merge, text, texts};

/// The size at which a port counts towards the project's limit, which then admits 131,072 ports.
const PORT_BYTES: usize = 128;

pub fn is_name(name: &str) -> bool {
    let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
    is_plain && !name.trim_matches('.').is_empty()
}

fn argv(words: &[String]) -> Json {
    words.iter().map(|word| escape(word, false)).collect()
}

impl Project {
    /// All keys but `image`, `hostnames` and `depends_on`. Null stands for an absent key.
    pub fn role(&mut self, top: &Json, service: &Json, get: Lookup) -> Result<Json, String> {
        self.check("service", service).and(self.check("deploy", &service["deploy"]))?;
        let mut role = json!({ "count": 1 });
        for (key, value) in entries(service)?.filter(|(_, value)| !value.is_null()) {
            let keys = self.role_keys(top, key, value).map_err(|it| format!("{key}: {it}"))?;
            merge(&mut role, keys, true);
        }
        if role["command"] == json!([]) {
            role["command"] = role["args"].take();
            ensure!(!items(&role["command"]).is_empty(), "an empty `entrypoint` needs a `command`");
        }
        // The last mount on a target wins, and parents sort before their children.
        let mounts = items(&role["volumes"]).iter().map(|it| (it["target"].as_str(), it.clone()));
        role["volumes"] = BTreeMap::from_iter(mounts).into_values().collect();
        role["expose"] = json!(BTreeSet::from_iter(texts(&role["expose"])?));
        role["env"] = self.env(service, get).map_err(|error| format!("environment: {error}"))?;
        Ok(role)
    }

    fn role_keys(&mut self, top: &Json, key: &str, value: &Json) -> Result<Json, String> {
        let replicas = &value["replicas"];
        Ok(match key {
            "user" if value != "" => json!({ "user": text(value)? }),
            "working_dir" if value != "" => json!({ "workdir": escape(&text(value)?, false) }),
            "scale" => json!({ "count": text(value)?.parse::<u8>().or(Err("expected 0 to 249"))? }),
            "deploy" => {
                let mut keys = json!({});
                if !replicas.is_null() {
                    keys = self.role_keys(top, "scale", replicas)?;
                }
                if let Some(policy) = value.get("restart_policy") {
                    let condition = policy.get("condition").cloned().unwrap_or("any".into());
                    merge(&mut keys, self.role_keys(top, "restart", &condition)?, false);
                }
                keys
            }

            "domainname" if value != "" => json!({ "domain": text(value)? }),
            "restart" => match text(value)?.split(':').next().unwrap_or_default() {
                "" | "no" | "none" | "false" => Json::Null,
                "on-failure" => json!({ key: "on-failure" }),
                "always" | "any" | "unless-stopped" => json!({ key: "always" }),
                other => return Err(format!("unknown policy `{other}`")),
            },

            "post_start" => {
                let hooks = items(value).iter().map(|hook| self.hook(top, hook));
                json!({ key: hooks.collect::<Result<Json, _>>()? })
            }
            "network_mode" if value != "bridge" && value != "default" => {
                return Err(format!("{value} is not supported: each node has its own address"));
            }

            "command" | "entrypoint" => {
                let (words, dropped) = value.as_str().map_or(Ok((texts(value)?, "")), split)?;
                if !dropped.is_empty() {
                    self.note("dropped, as by Compose, since no shell runs the command", dropped);
                }
                json!({ (if key == "command" { "args" } else { "command" }): argv(&words) })
            }

            "healthcheck" => {
                self.check(key, value)?;
                let shell = |it: &[_]| argv(&[&["/bin/sh".into(), "-c".into()], it].concat());
                let test = texts(&value["test"])?;
                json!({ key: match test.split_first().map(|(kind, rest)| (&**kind, rest)) {
                    _ if flag(&value["disable"], false)? => json!([]),
                    None => Json::Null,
                    _ if !value["test"].is_array() => shell(&test[..]),
                    Some(("NONE", _)) => json!([]),
                    Some(("CMD", words @ [_, ..])) => argv(words),
                    Some(("CMD-SHELL", words @ [_, ..])) => shell(words),
                    _ => return Err("`test` needs NONE, or CMD or CMD-SHELL and a command".into()),
                }})
            }

            "ports" | "expose" => {
                let mut exposed = BTreeSet::new();
                for port in items(value) {
                    self.check("ports", port)?;
                    let ports = ports(port).ok_or(format!("invalid TCP or UDP port {port}"))?;
                    self.charge(ports.len() * PORT_BYTES)?;
                    exposed.extend(ports);
                }
                json!({ "expose": exposed })
            }

            "volumes" | "tmpfs" | "configs" | "secrets" => {
                let volumes = items(value).iter().map(|mount| self.volume(top, key, mount));
                json!({ "volumes": volumes.collect::<Result<Json, _>>()? })
            }
            _ => Json::Null,
        })
    }

    fn hook(&mut self, top: &Json, hook: &Json) -> Result<Json, String> {
        self.check("hook", hook)?;
        let command = self.role_keys(top, "command", &hook["command"])?["args"].take();
        ensure!(!items(&command).is_empty(), "a hook needs a `command`");
        let mut env = hook["environment"].clone();
        self.long_syntax("environment", &mut env, "")?;
        let env = self.env(&json!({ "environment": env }), &|_| None)?;
        let workdir = hook.get("working_dir").map(text).transpose()?;
        Ok(json!({ "command": command, "env": env, "workdir": workdir }))
    }

    fn env(&mut self, service: &Json, get: Lookup) -> Result<Json, String> {
        let mut env = Env::new();
        for file in items(&service["env_file"]) {
            self.check("env_file", file)?;
            let path = text(&file["path"])?;
            let is_read = flag(&file["required"], true)? || self.dir.join(&path).exists();
            let content = if is_read { self.read(&path)? } else { String::new() };
            if file["format"] == "raw" {
                for line in content.lines().map(str::trim_start).filter(|it| !it.starts_with('#')) {
                    let pair = line.split_once('=').map(|(name, it)| (name.into(), it.into()));
                    env.extend(pair.or_else(|| Some((line.into(), get(line)?))));
                }
            } else {
                ensure!(file["format"].is_null(), "{path}: unknown format {}", file["format"]);
                let get = |it: &str| get(it).or_else(|| text(service["environment"].get(it)?).ok());
                let parsed = self.interpolator.env_file(&content, &get, &mut env);
                parsed.map_err(|error| format!("{path}: {error}"))?;
            }
        }
        for (name, value) in entries(&service["environment"])? {
            env.remove(name);
            let value = if value.is_null() { get(name) } else { Some(text(value)?) };
            env.extend(value.map(|value| (name.clone(), value)));
        }
        Ok(env.into_iter().map(|(name, value)| (name, escape(&value, true))).collect())
    }

    fn volume(&mut self, top: &Json, key: &str, mount: &Json) -> Result<Json, String> {
        self.check("mount", mount).and(self.check("volume", &mount["volume"]))?;
        let (source, mut target) = (text(&mount["source"])?, text(&mount["target"])?);
        let definition = top[key].get(&source).ok_or(format!("top-level `{key}` lack `{source}`"));
        let mut volume = json!({ "read_only": flag(&mount["read_only"], false)?.then_some(true) });
        match mount["type"].as_str().unwrap_or(key) {
            "tmpfs" => volume["tmpfs"] = true.into(),
            "bind" => volume["source"] = self.host_path(&mount["source"])?,
            "volume" if source.is_empty() => {}
            "volume" => {
                let definition = definition?;
                self.check("volumes", definition)?;
                let name = definition["name"].as_str().unwrap_or(&source);
                ensure!(is_name(name), "invalid volume name `{name}`");
                volume["name"] = name.into();
                let options = &definition["driver_opts"];
                if text(&options["o"])?.contains("bind") {
                    volume["source"] = self.host_path(&options["device"])?;
                } else if !options.is_null() {
                    ensure!(options["type"] == "tmpfs", "`driver_opts` must be for bind or tmpfs");
                    volume["tmpfs"] = true.into();
                }
            }
            "configs" | "secrets" => {
                self.check("file", definition.clone()?)?;
                volume =
                    json!({ "source": self.host_path(&definition?["file"])?, "read_only": true });
                let dir = Path::new(if key == "secrets" { "/run/secrets" } else { "/" });
                target =
                    dir.join(if target.is_empty() { source } else { target }).display().to_string();
            }
            _ => return Err("`type` must be bind, volume or tmpfs".to_owned()),
        }
        let target = target.trim_end_matches('/');
        ensure!(target.starts_with('/'), "the target `{target}` is no absolute path below /");
        volume["target"] = escape(target, false).into();
        Ok(volume)
    }

    pub fn host_path(&self, path: &Json) -> Result<Json, String> {
        let path = self.path("", path.as_str().ok_or("a source path is missing")?)?;
        let is_kernel = ["/dev", "/proc", "/sys"].iter().any(|it| Path::new(&path).starts_with(it));
        let is_live = is_kernel || path == "/" || path.ends_with(".sock");
        ensure!(!is_live, "`{path}` cannot be copied, and nodes get only copies of host files");
        Ok(json!(Path::new("{system_dir}").join(escape(&path, false))))
    }
}

fn ports(port: &Json) -> Option<Vec<String>> {
    let target = text(&port["target"]).ok()?.to_lowercase();
    let protocol = port["protocol"].as_str().unwrap_or("tcp");
    let (range, protocol) = target.split_once('/').unwrap_or((&target, protocol));
    let (first, last) = range.split_once('-').unwrap_or((range, range));
    let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
    let is_valid = (1..=last).contains(&first) && ["tcp", "udp"].contains(&protocol);
    is_valid.then(|| (first..=last).map(|port| format!("{port}/{protocol}")).collect())
}

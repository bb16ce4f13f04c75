//! The host names and static addresses of Compose services.
//!
//! Nodes share one network, without DNS. The names under which Compose would resolve a service,
//! such as its aliases and its container name, must therefore be listed in advance.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};

use super::project::{Project, read};
use super::role::is_name;
use super::yaml::{entries, flag, items, map_strings, text, texts};
use super::{Result, Service};
use crate::system::addresses::{Declared, readdress};

/// The number of files of a bind mount that are searched for static addresses.
const MAX_SEARCHED_FILES: usize = 1000;
/// The limit of a service's names times its networks.
const MAX_HOSTNAMES: usize = 10_000;

pub fn addresses(service: &Service) -> impl Iterator<Item = &str> {
    let networks = service.spec["networks"].as_object().into_iter().flatten();
    networks.filter_map(|(_, network)| network["ipv4_address"].as_str())
}

impl Project {
    pub fn hostnames(&mut self, top: &Json, own: &Service, all: &[Service]) -> Result<Json> {
        let Service { name, spec, role } = own;
        // A name derived from the project's directory is added only if some service uses it.
        let roles = String::from_iter(all.iter().map(|it| it.role.to_string()));
        let used = |derived: &String| roles.contains(derived);
        let replica = if role["count"] == 1 { "1" } else { "{replica}" };
        let numbered = if replica == "1" { name.clone() } else { format!("{name}-{replica}") };
        let hostname = spec.get("hostname").map_or(Ok(numbered), text)?;
        let prefix = Some(format!("{}-{name}-", self.name)).filter(|it| self.is_named || used(it));
        let mut names = vec![hostname.clone(), name.clone()];
        names.extend(texts(&spec["container_name"])?.pop().or(prefix.map(|it| it + replica)));
        names.extend(spec["domainname"].as_str().map(|domain| format!("{hostname}.{domain}")));

        let (default, mut domains) = (json!({ "default": null }), Vec::new());
        for (key, network) in entries(spec.get("networks").unwrap_or(&default))? {
            ensure!(key == "default" || top["networks"].get(key).is_some(), "no network `{key}`");
            let (definition, external) = (&top["networks"][key], &top["networks"][key]["external"]);
            self.check("network", network).and(self.check("networks", definition))?;
            names.extend(texts(&network["aliases"])?);
            let given = definition["name"].as_str().or(external["name"].as_str());
            let given = given.or((flag(external, false) == Ok(true)).then_some(key));
            let scoped =
                Some(format!("{}_{key}", self.name)).filter(|it| self.is_named || used(it));
            domains.extend(given.map(str::to_owned).or(scoped));
            if all.iter().any(|it| it.spec.get("networks").unwrap_or(&default).get(key).is_none()) {
                self.note("ignored (nodes share one network, without DNS)", "network isolation");
            }
        }

        let is_bounded = names.len() * domains.len() <= MAX_HOSTNAMES;
        ensure!(is_bounded, "its aliases and networks give more than {MAX_HOSTNAMES} host names");
        let qualify = |domain| names.iter().map(move |name| format!("{name}.{domain}"));
        let qualified = Vec::from_iter(domains.iter().flat_map(qualify));

        let links = all.iter().flat_map(|it| items(&it.spec["links"]));
        let links = Vec::from_iter(links.filter_map(|it| it.as_str()?.split_once(':')));
        for (_, alias) in links.iter().filter(|(target, _)| target == name) {
            let is_unique = links.iter().all(|it| it.1 != *alias || it.0 == name);
            ensure!(is_unique, "links: `{alias}` names several services, but names are global");
            names.push((*alias).to_owned());
        }

        for (host, ip) in all.iter().filter_map(|it| it.spec["extra_hosts"].as_object()).flatten() {
            let is_ok = ip == "host-gateway" || all.iter().flat_map(addresses).any(|it| ip == it);
            ensure!(is_ok, "extra_hosts: {ip} of `{host}` is no service's `ipv4_address`");
            names.extend(addresses(own).any(|it| ip == it).then(|| host.clone()));
        }
        if ["host-gateway", "host.docker.internal"].iter().any(|it| spec.to_string().contains(it)) {
            self.note("cannot reach the host (host.docker.internal, host-gateway)", name);
        }

        let mut seen = BTreeSet::from([String::new()]);
        names.extend(qualified);
        names.retain(|name| seen.insert(name.clone()));
        let invalid = names.iter().find(|name| !is_name(&name.replace(replica, "1")));
        invalid.map_or(Ok(json!(names)), |name| Err(format!("invalid host name `{name}`")))
    }

    /// Replaces static addresses and subnets. The services are in node order.
    pub fn readdress(&mut self, top: &Json, all: &mut [Service], test: &str) -> Result<()> {
        let (mut moved, mut nodes) = (BTreeMap::new(), 0u64);
        for service @ Service { name, role, .. } in &*all {
            let count = role["count"].as_u64().unwrap_or(1);
            nodes = nodes.saturating_add(if name == test { 0 } else { count });
            let new = format!("10.77.0.{}", if name == test { 250 } else { nodes });
            for old in addresses(service) {
                ensure!(old.parse::<std::net::Ipv4Addr>().is_ok(), "invalid address `{old}`");
                let is_unique = moved.insert(old.to_owned(), new.clone()).is_none() && count == 1;
                ensure!(is_unique, "several containers have the `ipv4_address` {old}");
                self.note("addresses rewritten, but not within images", &format!("{old} to {new}"));
            }
        }
        ensure!((1..250).contains(&nodes), "there are {nodes} nodes; 1 to 249 are possible");

        let pools = entries(&top["networks"])?.flat_map(|(_, it)| items(&it["ipam"]["config"]));
        let subnets = pools.filter_map(|pool| pool["subnet"].as_str());
        let subnets = subnets.filter(|subnet| subnet.contains('.')).map(str::to_owned).collect();
        let declared = Declared { moved, subnets };
        if declared.moved.is_empty() && declared.subnets.is_empty() {
            return Ok(());
        }

        let mut rewrite = |text: &str| Ok(readdress(text, &declared.replacements(text)?));
        for Service { name, role, .. } in all {
            for key in ["command", "args", "env", "healthcheck", "post_start"] {
                map_strings(&mut role[key], &mut rewrite).map_err(|it| format!("{name}: {it}"))?;
            }

            for source in items(&role["volumes"]).iter().filter_map(|it| it["source"].as_str()) {
                let mut pending = vec![self.source_path(source)];
                for index in 0..MAX_SEARCHED_FILES {
                    let Some(path) = pending.get(index).cloned() else { break };
                    let children = path.read_dir().into_iter().flatten().flatten();
                    pending.extend(BTreeSet::from_iter(children.map(|child| child.path())));
                    let content = read(&path).unwrap_or_default();
                    // Skip the Compose files themselves, which often lie in a mounted directory.
                    if !content.contains("ipv4_address") && !self.files.contains(&path) {
                        let within = |why| format!("{name} mounts {}: {why}", path.display());
                        self.addresses.extend(declared.replacements(&content).map_err(within)?);
                    }
                }
            }
        }
        Ok(())
    }
}

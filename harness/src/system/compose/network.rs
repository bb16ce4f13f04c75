//! Host names and static addresses.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value as Json, json};

use super::project::{Project, read};
use super::role::is_name;
use super::yaml::{entries, flag, items, map_strings, text, texts};
use super::{Result, Service};

const SUBNET: &str = "10.77.0.0/24";
/// The number of files of a bind mount that are searched for static addresses.
const MAX_SEARCHED_FILES: usize = 1000;

fn addresses(service: &Service) -> impl Iterator<Item = &str> {
    let networks = service.spec["networks"].as_object().into_iter().flatten();
    networks.filter_map(|(_, network)| network["ipv4_address"].as_str())
}

/// Splits a text into (token, delimiter) pairs, such that each IPv4 address is one token.
fn tokens(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let is_delimiter = |c: char| !c.is_ascii_digit() && c != '.';
    let parts = text.split_inclusive(is_delimiter);
    parts.map(move |part| part.split_at(part.trim_end_matches(is_delimiter).len()))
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
        let subnets = Vec::from_iter(subnets.filter(|subnet| subnet.contains('.')));
        let old = moved.keys().map(String::as_str).chain(subnets.iter().copied());
        let prefixes = BTreeSet::from_iter(old.filter_map(|it| Some(it.rsplit_once('.')?.0)));
        let is_old = |ip: &str| prefixes.iter().any(|it| ip.split('.').take(3).eq(it.split('.')));
        let is_stale = |ip: &str| moved.get(ip).map_or_else(|| is_old(ip), |new| new != ip);
        let refusal = |ip: &str| format!("the address `{ip}` cannot be rewritten: use host names");
        let mut rewrite = |text: &str| -> Result<String> {
            let text = subnets.iter().fold(text.to_owned(), |it, old| it.replace(old, SUBNET));
            let parts = tokens(&text).map(|(ip, delimiter)| match moved.get(ip) {
                None if is_stale(ip) && ip != "10.77.0.0" => Err(refusal(ip)),
                new => Ok([new.map_or(ip, String::as_str), delimiter].concat()),
            });
            parts.collect()
        };
        for Service { name, role, .. } in all.iter_mut().filter(|_| !prefixes.is_empty()) {
            for key in ["command", "args", "env", "healthcheck"] {
                map_strings(&mut role[key], &mut rewrite).map_err(|it| format!("{name}: {it}"))?;
            }
            for source in items(&role["volumes"]).iter().filter_map(|it| it["source"].as_str()) {
                let source = source.replace("{system_dir}/", "").replace("{brace}", "{");
                let mut pending = vec![self.dir.join(source)];
                for index in 0..MAX_SEARCHED_FILES {
                    let Some(path) = pending.get(index).cloned() else { break };
                    let children = path.read_dir().into_iter().flatten().flatten();
                    pending.extend(BTreeSet::from_iter(children.map(|child| child.path())));
                    let content = read(&path).unwrap_or_default();
                    // Skip the Compose files themselves, which often lie in a mounted directory.
                    let is_input = content.contains("ipv4_address") || self.files.contains(&path);
                    if let Some((ip, _)) = tokens(&content).find(|it| !is_input && is_stale(it.0)) {
                        return Err(format!("{name} mounts {}: {}", path.display(), refusal(ip)));
                    }
                }
            }
        }
        Ok(())
    }
}

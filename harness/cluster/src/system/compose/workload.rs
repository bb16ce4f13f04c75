//! Decides where a project's tests run.
//!
//! One test service can share the clients' host, where its traffic is visible in every mode. Any
//! other service with tests stays a node, and its commands are started inside it.

use std::path::Path;

use serde_json::{Value as Json, json};

use super::network::addresses;
use super::project::Project;
use super::yaml::{items, texts};
use super::{Environment, Result, Service, TEST_DIR};

/// The words by which the workload is chosen among several candidates.
const WORKLOAD_WORDS: [&str; 3] = ["workload", "client", "test"];

/// The place of a project's tests.
#[derive(Default)]
pub struct Placement {
    /// The service on the clients' host, or an empty string.
    pub service: String,
    /// Whether that service has no test commands, so that its entrypoint is the workload.
    pub is_entrypoint: bool,
}

impl Service {
    fn image(&self) -> &str {
        self.role["image"].as_str().unwrap_or_default()
    }

    fn declares_server(&self) -> bool {
        !items(&self.role["expose"]).is_empty() || !items(&self.role["healthcheck"]).is_empty()
    }

    fn can_get_faults(&self) -> bool {
        self.role["job"] != true && self.role["spared"] != true
    }

    /// Whether another service depends on this one, or mentions its name or address.
    fn is_used(&self, all: &[Service]) -> bool {
        let aliases = ["hostname", "container_name"].map(|key| self.spec[key].as_str());
        let names = aliases.into_iter().flatten().chain([&*self.name]).chain(addresses(self));
        let names = Vec::from_iter(names);
        all.iter().filter(|it| it.name != self.name).any(|Service { spec, role, .. }| {
            let text = json!([role["command"], role["args"], role["env"]]).to_string();
            let mut words = text.split(|c: char| !c.is_alphanumeric() && !"_.-".contains(c));
            spec["depends_on"].get(&self.name).is_some() || words.any(|it| names.contains(&it))
        })
    }

    /// Whether the clients' host can run this service. It has no health check and no hooks.
    fn fits_clients_host(&self, all: &[Service]) -> bool {
        let awaits = |it: &Service| items(&it.role["depends_on"]).contains(&json!(self.name));
        self.role["count"] == 1 && self.role["post_start"].is_null() && !all.iter().any(awaits)
    }
}

impl Project {
    fn has_tests(&self, service: &Service, environment: &Environment<'_>) -> bool {
        let provides = |volume: &Json| {
            let target = Path::new(volume["target"].as_str().unwrap_or("-"));
            let below = Path::new(TEST_DIR).strip_prefix(target);
            let source = volume["source"].as_str().map(|it| self.source_path(it));
            target.starts_with(TEST_DIR)
                || below.is_ok_and(|rest| {
                    target.starts_with("/opt/antithesis")
                        || source.is_some_and(|it| it.join(rest).exists())
                })
        };
        items(&service.role["volumes"]).iter().any(provides)
            || (environment.inspect)(service.image()).has_tests
    }

    /// Chooses the service for the clients' host, and marks the other services that have tests.
    /// `extra` holds whitewater's own settings.
    pub fn place_tests(
        &mut self,
        all: &mut [Service],
        extra: &mut Json,
        environment: &Environment<'_>,
    ) -> Result<Placement> {
        let chosen = texts(&extra["commands"]["service"].take())?.pop();
        let has_commands =
            ["during", "directory"].iter().any(|it| !extra["commands"][it].is_null());
        let testing = all.iter().filter(|it| self.has_tests(it, environment));
        let testing = Vec::from_iter(testing.map(|it| it.name.clone()));

        if let Some(service) = chosen {
            let key = "`x-whitewater.commands.service`";
            let found = all.iter().find(|it| it.name == service);
            let found = found.ok_or(format!("{key}: \"{service}\" is no enabled service"))?;
            let needs = "one replica and no `post_start`, and no service may wait for it";
            ensure!(found.fits_clients_host(all), "{key}: `{service}` needs {needs}");
            return Ok(Placement {
                is_entrypoint: !has_commands && !testing.contains(&service),
                service,
            });
        }

        let serves =
            |it: &Service| it.declares_server() || (environment.inspect)(it.image()).serves;
        if testing.is_empty() {
            let has_client = ["client", "ports", "api"].iter().any(|it| !extra[it].is_null());
            let is_needed = environment.needs_workload && !has_commands && !has_client;
            let service = guess_workload(all, &serves).filter(|_| is_needed).unwrap_or_default();
            if !service.is_empty() {
                let message = "no service has tests, so the workload is the entrypoint of";
                self.note(message, &service);
            }
            return Ok(Placement { is_entrypoint: !service.is_empty(), service });
        }

        let others = || all.iter().filter(|it| !testing.contains(&it.name) && it.can_get_faults());
        let has_server = others().any(|it| serves(it) || it.is_used(all));
        let tested = || all.iter().filter(|it| testing.contains(&it.name));
        let is_product = |it: &Service| match tested().any(serves) {
            _ if !items(&it.role["expose"]).is_empty() => true,
            _ if has_server && testing.len() == 1 => false,
            true => serves(it),
            false => !has_server && (testing.len() > 1 || others().next().is_none()),
        };

        let products =
            Vec::from_iter(tested().filter(|it| is_product(it)).map(|it| it.name.clone()));
        let first = tested().find(|it| !is_product(it) && it.fits_clients_host(all));
        let service = first.map_or_default(|it| it.name.clone());

        for name in testing.iter().filter(|it| !products.contains(it)) {
            self.note("taken for test services, which are never killed or paused", name);
        }
        for Service { name, role, .. } in all {
            if testing.contains(name) && *name != service {
                role["tests"] = json!(if products.contains(name) { "product" } else { "service" });
            }
        }
        Ok(Placement { service, is_entrypoint: false })
    }
}

/// The only service that could be a workload: it serves nothing, and no other service uses it.
fn guess_workload(all: &[Service], serves: &dyn Fn(&Service) -> bool) -> Option<String> {
    let is_leaf = |it: &&Service| {
        it.role["job"] != true
            && it.fits_clients_host(all)
            && !it.declares_server()
            && !it.is_used(all)
    };
    let mut candidates = Vec::from_iter(all.iter().filter(is_leaf).filter(|_| all.len() > 1));
    for word in WORKLOAD_WORDS {
        if candidates.iter().any(|it| it.name.contains(word)) {
            candidates.retain(|it| it.name.contains(word));
            return candidates.pop().filter(|_| candidates.is_empty()).map(|it| it.name.clone());
        }
    }
    candidates.retain(|it| !serves(it));
    candidates.pop().filter(|_| candidates.is_empty()).map(|it| it.name.clone())
}

//! Support for projects that were written for Antithesis, a deterministic testing service.
//!
//! It collects the SDK assertions in the Python sources of the images, so that those which a run
//! does not reach are known too. It also finds the service that switches faults off and on, which
//! must not get faults itself, and lists the resource limits that whitewater does not enforce.

mod python;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use cluster::host::antithesis::STOP_FAULTS;
use cluster::manifest::Catalogue;
use cluster::system::image::children;
use cluster::system::{Container, Role};
use protocol::NodeId;
use results::assertions::CLIENT_PROGRAM;

use super::Prepared;

/// An image links the sources with its assertions here.
const CATALOGUE: &str = "/opt/antithesis/catalog";
const FILES_MAX: usize = 20_000;
const FILE_BYTES_MAX: u64 = 1 << 20;

impl Prepared {
    /// The assertions in the images' Python sources. That SDK declares none by itself.
    pub(super) fn catalogues(&self) -> BTreeMap<NodeId, Catalogue> {
        let nodes = self.nodes();
        let of_host = |node: Option<&NodeId>| {
            let catalogue =
                catalogue(self.built.system.role_of_host(node, &nodes)?.container.as_ref()?);
            (!catalogue.is_empty())
                .then(|| (node.cloned().unwrap_or(CLIENT_PROGRAM.into()), catalogue))
        };
        nodes.iter().map(Some).chain([None]).filter_map(of_host).collect()
    }

    /// The node that seems only to switch faults off and on. A fault on it would outlast the limit that it sets.
    pub(super) fn fault_switch(&self) -> Option<NodeId> {
        let (system, nodes) = (&self.built.system, self.nodes());
        let is_switch = |node: &&NodeId| {
            let Some((name, role)) = system.roles.of(node, &nodes) else { return false };
            let is_needed = system
                .all_roles()
                .any(|it| it.depends_on.contains(name) || it.starts_after.contains(name));
            let is_named = self
                .faults
                .script
                .iter()
                .any(|(fault, _)| fault.targets.iter().any(|it| it.as_str() == node.as_str()));
            !is_needed
                && !is_named
                && !role.is_spared()
                && role.container.as_ref().is_some_and(|it| stops_faults(role, it))
        };

        // Several such nodes may share an entrypoint, and be the product.
        match Vec::from_iter(nodes.iter().filter(is_switch))[..] {
            [only] => Some(only.clone()),
            _ => None,
        }
    }
}

fn catalogue(container: &Container) -> Catalogue {
    let (mut all, mut seen, mut pending) =
        (Catalogue::new(), BTreeSet::new(), vec![PathBuf::from(CATALOGUE)]);
    while let Some(path) = pending.pop()
        && seen.len() < FILES_MAX
    {
        let on_host = container
            .host_path(&path)
            .filter(|it| !path.ends_with("site-packages") && seen.insert(it.clone()));
        let names = on_host.iter().flat_map(|it| children(it).unwrap_or_default());
        pending.extend(names.filter_map(|it| Some(path.join(it.file_name()?))));
        pending.extend(container.mount_points(&path).iter().map(|it| path.join(it)));

        let source = on_host
            .filter(|_| path.extension().is_some_and(|it| it == "py"))
            .and_then(|it| text_of(&it));
        all.extend(python::assertions(&source.unwrap_or_default()));
    }
    all
}

/// Whether a service serves nothing, and its command or a script in that command stops faults.
fn stops_faults(role: &Role, container: &Container) -> bool {
    let words =
        role.command.iter().flatten().chain(&role.args).flat_map(|it| it.split_whitespace());
    let scripts = words.clone().filter_map(|it| {
        container.host_path(&container.workdir.join(it)).or_else(|| container.program(it))
    });
    let mut texts = words.map(str::to_owned).chain(scripts.filter_map(|it| text_of(&it)));
    container.tcp_ports.is_empty()
        && container.healthcheck.is_empty()
        && texts.any(|it| {
            it.lines().any(|line| line.contains(STOP_FAULTS) && !line.trim_start().starts_with('#'))
        })
}

fn text_of(path: &Path) -> Option<String> {
    path.metadata().ok().filter(|it| it.is_file() && it.len() <= FILE_BYTES_MAX)?;
    std::fs::read_to_string(path).ok()
}

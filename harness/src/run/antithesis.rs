//! What Antithesis derives from a project's images, and what whitewater leaves out of a project.

mod python;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use protocol::NodeId;

use super::Prepared;
use crate::host::antithesis::STOP_FAULTS;
use crate::manifest::Declaration;
use crate::system::image::children;
use crate::system::{Container, Role};

/// An image links the sources with its assertions here.
const CATALOGUE: &str = "/opt/antithesis/catalog";
const FILES_MAX: usize = 20_000;
const FILE_BYTES_MAX: u64 = 1 << 20;

impl Prepared {
    /// The assertions in the images' Python sources. That SDK declares none by itself.
    pub(super) fn catalogue(&self) -> BTreeMap<String, Declaration> {
        let (mut all, mut seen) = (BTreeMap::new(), BTreeSet::new());
        for container in self.built.system.all_roles().filter_map(|it| it.container.as_ref()) {
            let mut pending = vec![PathBuf::from(CATALOGUE)];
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
        }
        all
    }

    /// The nodes that only switch faults off and on. A fault on one would outlast the limit that it sets.
    pub(super) fn fault_switches(&self) -> Vec<NodeId> {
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
        nodes.iter().filter(|_| !self.quirks.faulted_switches).filter(is_switch).cloned().collect()
    }

    /// What the project asks for, or has, and the run does not test.
    pub(super) fn untested_parts(&self) -> Vec<String> {
        let notes = self.built.system.compose.iter().flat_map(|it| &it.notes);
        let keys = notes
            .flat_map(|it| it.split([' ', ',']))
            .filter(|it| ["mem_limit", "deploy.resources"].contains(it));
        let limits = keys.map(|key| format!("`{key}`, which is not enforced"));
        limits
            .chain(
                self.fault_switches()
                    .iter()
                    .map(|it| format!("faults on {it}, which calls {STOP_FAULTS}")),
            )
            .collect()
    }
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
        && texts.any(|it| it.contains(STOP_FAULTS))
}

fn text_of(path: &Path) -> Option<String> {
    path.metadata().ok().filter(|it| it.is_file() && it.len() <= FILE_BYTES_MAX)?;
    std::fs::read_to_string(path).ok()
}

//! The tables `[files]` and `[join.NAME]`: templates of configuration files, and node lists for
//! them.

use std::path::{Component, Path, PathBuf};

use protocol::NodeId;
use serde::{Deserialize, Serialize};

use crate::net::netns;
use crate::system::paths::placeholder::{Places, fill};
use crate::system::{Byzantine, NodeSpec, System, SystemError};

/// Defines `{join.NAME}`: a template that is expanded for each node, and joined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Join {
    /// The template. `{peer}`, `{peer.ip}` and `{peer.number}` refer to the listed node.
    pub each: String,
    /// The text between two nodes.
    #[serde(default = "comma")]
    pub separator: String,
    /// Whether the node itself is left out.
    #[serde(default)]
    pub others_only: bool,
    /// Whether twins are left out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub members_only: bool,
    /// Lists only the nodes of this role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
}

/// A value of `[files]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(untagged, deny_unknown_fields)]
pub enum FileTemplate {
    Text(String),
    Table {
        /// The file's content, with placeholders.
        text: String,
        /// Whether the file is written only when the node is initialised, not before each start.
        #[serde(default)]
        once: bool,
    },
}

// The error of an untagged enum would not name a misspelt key.
impl<'de> Deserialize<'de> for FileTemplate {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<FileTemplate, D::Error> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        #[serde(expecting = "a string, or a table such as { text = \"...\", once = true }")]
        struct Table {
            text: String,
            #[serde(default)]
            once: bool,
        }

        match serde_json::Value::deserialize(from)? {
            serde_json::Value::String(text) => Ok(FileTemplate::Text(text)),
            other => Table::deserialize(other)
                .map(|Table { text, once }| FileTemplate::Table { text, once })
                .map_err(serde::de::Error::custom),
        }
    }
}

impl FileTemplate {
    pub fn text(&self) -> &str {
        let (FileTemplate::Text(text) | FileTemplate::Table { text, .. }) = self;
        text
    }

    /// Whether it is written only when the node is initialised.
    pub fn is_once(&self) -> bool {
        matches!(self, FileTemplate::Table { once: true, .. })
    }
}

/// A file of a node, with placeholders filled.
#[derive(Debug)]
pub struct NodeFile {
    /// Relative to the node's directory, in which `data` is the data directory.
    pub path: PathBuf,
    pub text: String,
    pub is_once: bool,
}

/// The path that a key of `[files]` has in the node's directory.
pub fn file_path(key: &str) -> PathBuf {
    match key.strip_prefix("{data_dir}/") {
        Some(inside) => Path::new("data").join(inside),
        None => key.trim_prefix("{node_dir}/").into(),
    }
}

fn comma() -> String {
    ",".to_owned()
}

impl System {
    /// Sets a node's address, identity and role placeholders, and each `{join.NAME}`.
    ///
    /// # Errors
    /// An unknown placeholder in a `[join]` template.
    pub fn set_node_places(
        &self,
        places: &mut Places,
        node: &NodeId,
        nodes: &[NodeId],
        byzantine: &Byzantine,
    ) -> Result<(), SystemError> {
        let number = |of: &NodeId| nodes.iter().position(|one| one == of).map_or(0, |at| at + 1);
        let ip = |of: &NodeId| match self.has_networks() {
            false => String::new(),
            true => netns::address(number(of)).to_string(),
        };

        places.set("ip", ip(node));
        places.set("number", number(node).to_string());
        places.set("count", nodes.len().to_string());
        places.set("identity", byzantine.identity(node).as_str());
        places.set("identity.number", number(byzantine.identity(node)).to_string());
        places.set("members", byzantine.members(nodes).len().to_string());

        let role = |of: &NodeId| self.roles.of(of, nodes).map(|(name, _)| name);
        if let Some(role) = role(node) {
            places.set("role", role);
        }

        for (name, join) in &self.join {
            let is_listed = |peer: &&NodeId| {
                (!join.others_only || *peer != node)
                    && !(join.members_only && byzantine.twins.contains(peer))
                    && (join.role.is_none() || role(peer) == join.role.as_ref())
            };
            let mut parts = Vec::new();
            for peer in nodes.iter().filter(is_listed) {
                let mut of_peer = places.clone();
                of_peer.set("peer", peer.as_str());
                of_peer.set("peer.ip", ip(peer));
                of_peer.set("peer.number", number(peer).to_string());
                parts.push(fill(&join.each, &of_peer)?);
            }
            places.set(format!("join.{name}"), parts.join(&join.separator));
        }
        Ok(())
    }

    /// Expands a node's file templates.
    ///
    /// # Errors
    /// An unknown placeholder, or a path outside the node's directory.
    pub fn filled_files(
        &self,
        spec: &NodeSpec,
        places: &Places,
    ) -> Result<Vec<NodeFile>, SystemError> {
        let fill_one = |(key, template): (&String, &FileTemplate)| {
            let path = file_path(key);
            let is_inside = path.components().all(|part| matches!(part, Component::Normal(_)));
            if !is_inside || path.as_os_str().is_empty() {
                return Err(SystemError::Malformed(format!(
                    "system {}: the file path {key:?} is outside the node's directory",
                    self.name
                )));
            }
            Ok(NodeFile { path, text: fill(template.text(), places)?, is_once: template.is_once() })
        };
        spec.files.iter().map(fill_one).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn system(text: &str) -> System {
        crate::system::tests::parse(text).unwrap()
    }

    #[test]
    fn files_name_all_nodes_or_the_others() {
        let system = system(
            "[ports]\nclient = 7\n[join.all]\neach = \"{peer}=http://{peer.ip}:7\"\n\
             [join.rest]\neach = \"server.{peer.number}\"\nseparator = \"\\n\"\nothers_only = true\n\
             [files]\n\"conf/a.cfg\" = '''me={number}\nall={join.all}\n{join.rest}\nlog { dir: \"x\" } %d{ISO8601}'''",
        );
        let nodes = ["n1", "n2", "n3"].map(NodeId::new).to_vec();
        let mut places = Places::default();
        system.set_node_places(&mut places, &nodes[1], &nodes, &Byzantine::default()).unwrap();
        let files = system.filled_files(&system.node_specs()[0], &places).unwrap();
        assert_eq!(
            files[0].text,
            "me=2\nall=n1=http://10.77.0.1:7,n2=http://10.77.0.2:7,n3=http://10.77.0.3:7\n\
             server.1\nserver.3\nlog { dir: \"x\" } %d{ISO8601}"
        );
    }

    #[test]
    fn a_twin_has_its_own_address_and_the_identity_of_its_original() {
        let system = system(
            "[ports]\nclient = 7\n[join.all]\neach = \"{peer}\"\n\
             [join.voters]\neach = \"{peer}\"\nmembers_only = true",
        );
        let nodes = system.nodes(4);
        let byzantine = Byzantine { originals: vec!["n2".into()], twins: vec!["n4".into()] };
        let text =
            "{number} {identity} {identity.number} {members}/{count} {join.voters} {join.all}";
        for (node, own) in [(3, "4 n2 2"), (1, "2 n2 2"), (2, "3 n3 3")] {
            let mut places = Places::default();
            system.set_node_places(&mut places, &nodes[node], &nodes, &byzantine).unwrap();
            assert_eq!(fill(text, &places).unwrap(), format!("{own} 3/4 n1,n2,n3 n1,n2,n3,n4"));
        }
    }

    #[test]
    fn a_misspelt_key_of_a_file_is_refused() {
        let error = crate::system::tests::parse("[files]\na = { text = \"\", onec = true }");
        assert!(error.unwrap_err().to_string().contains("`onec`: did you mean `once`?"));
    }

    #[test]
    fn a_file_stays_in_the_folder_of_its_node() {
        for path in ["../x", "/etc/x", "", "{data_dir}/../x"] {
            let system = system(&format!("[files]\n\"{path}\" = \"\""));
            let error = system
                .filled_files(&system.node_specs()[0], &Places::default())
                .unwrap_err()
                .to_string();
            assert!(error.contains("is outside the node's directory"), "{error}");
        }
    }
}

//! The ports that nodes listen on: the `[ports]` table of a system file.

use std::collections::BTreeMap;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A transport protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    Tcp,
    Udp,
}

/// A port and its protocols: `2380`, `"8301/udp"` or `"8301/tcp+udp"`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(schema_with = "port_schema"))]
pub struct Port {
    pub number: u16,
    pub protocols: Vec<Protocol>,
}

/// The ports of a node, by name. If there are any, each node gets its own network namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct Ports(BTreeMap<String, Port>);

impl Ports {
    /// The name of the port for clients of the node contract.
    pub const CLIENT: &str = "client";
    /// The name of the port for peers.
    pub const PEER: &str = "peer";

    /// Whether there are none, in which case the nodes run on loopback.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a port under a generated name, unless it is declared.
    pub fn add(&mut self, port: &Port) {
        for &protocol in &port.protocols {
            if !self.of(protocol).any(|it| it == port.number) {
                self.0.insert(
                    format!("{protocol:?}-{}", port.number),
                    Port { number: port.number, protocols: vec![protocol] },
                );
            }
        }
    }

    /// The port of this name.
    pub fn number(&self, name: &str) -> Option<u16> {
        self.0.get(name).map(|port| port.number)
    }

    /// The port of this name for a node with its own IP address, or a default if none is declared.
    pub fn on_own_host(&self, name: &str) -> u16 {
        self.number(name).unwrap_or(if name == Ports::CLIENT { 7_001 } else { 7_002 })
    }

    /// All ports with their names.
    pub fn iter(&self) -> impl Iterator<Item = (&str, u16)> {
        self.0.iter().map(|(name, port)| (name.as_str(), port.number))
    }

    /// The ports of this protocol.
    pub fn of(&self, protocol: Protocol) -> impl Iterator<Item = u16> + '_ {
        let has_protocol = move |port: &&Port| port.protocols.contains(&protocol);
        self.0.values().filter(has_protocol).map(|port| port.number)
    }

    /// Whether there are ports other than `client` and `peer`.
    pub fn has_others(&self) -> bool {
        self.0.keys().any(|name| name != Ports::CLIENT && name != Ports::PEER)
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }
}

impl Serialize for Port {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.protocols[..] {
            [Protocol::Tcp] => self.number.serialize(to),
            [Protocol::Udp] => to.collect_str(&format_args!("{}/udp", self.number)),
            _ => to.collect_str(&format_args!("{}/tcp+udp", self.number)),
        }
    }
}

#[cfg(feature = "schema")]
fn port_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    schemars::json_schema!({ "anyOf": [
        { "type": "integer", "minimum": 1, "maximum": u16::MAX },
        { "type": "string", "pattern": r"^\+?\d+(/(tcp|udp)(\+(tcp|udp))*)?$" },
    ] })
}

impl<'de> Deserialize<'de> for Port {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Port, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged)]
        enum Written {
            Number(i64),
            Text(String),
        }
        let written = match Written::deserialize(from)? {
            Written::Number(number) => number.to_string(),
            Written::Text(text) => text,
        };
        let (number, protocols) = written.split_once('/').unwrap_or((&written, "tcp"));
        let protocols = protocols.split('+').map(|name| match name {
            "tcp" => Some(Protocol::Tcp),
            "udp" => Some(Protocol::Udp),
            _ => None,
        });
        let protocols: Option<Vec<Protocol>> = protocols.collect();
        match (number.parse(), protocols) {
            (Ok(number @ 1..), Some(protocols)) => Ok(Port { number, protocols }),
            _ => Err(D::Error::custom(format!(
                "a port is a number from 1 to 65535 such as 2380, \"8301/udp\" or \"8301/tcp+udp\", and not {written:?}"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_parse_with_their_protocols_and_round_trip() {
        let ports: Ports =
            toml::from_str("peer = 2380\ngossip = \"8301/tcp+udp\"\ndns = \"53/udp\"").unwrap();
        assert_eq!((ports.number("peer"), ports.number("client")), (Some(2380), None));
        assert_eq!(ports.of(Protocol::Tcp).collect::<Vec<_>>(), [8301, 2380]);
        assert_eq!(ports.of(Protocol::Udp).collect::<Vec<_>>(), [53, 8301]);
        assert!(ports.has_others());
        let again = toml::to_string(&ports).unwrap();
        assert_eq!(toml::from_str::<Ports>(&again).unwrap(), ports);
        for wrong in ["0", "70000", "\"80/http\"", "\"x\""] {
            let error = toml::from_str::<Ports>(&format!("peer = {wrong}")).unwrap_err();
            assert!(error.message().contains("a port is a number"), "{wrong}: {error}");
        }
    }
}

//! Checks the keys of a system file whose values are names from a fixed list.
//!
//! An unknown name would switch off whatever the right one switches on, and the run would pass.

use protocol::describe::FEATURES;
use protocol::framing::Framing;
use results::spelling::{refuse_typo, require};

use super::tables::observer::check_event;
use super::{Http, Request, System, model};
use crate::net::Ports;

const MODES: [&str; 3] = ["tcp", "stdio", "lockstep"];

const CLIENT_FEATURES: [&str; 9] = [
    "after-start",
    "local-read",
    "membership",
    "reused-versions",
    "setup",
    "status",
    "transfer",
    "upgrade",
    "versioned-read",
];

/// A custom workload may send further requests.
const HTTP_REQUESTS: [&str; 6] = ["read", "write", "cas", "setup", "local_read", "local-read"];

const MANUAL: &str = "docs/reference/system-files.md";

impl System {
    pub(super) fn validate_names(&self) -> Result<(), String> {
        model::validate(&self.model)?;
        self.modes.iter().try_for_each(|it| require("mode", it, MODES, MANUAL))?;
        self.trace_events.iter().try_for_each(|it| check_event(it))?;
        for feature in self.features.iter().flatten() {
            require("feature of nodes", feature, FEATURES, "node/protocol/PROTOCOL.md")?;
        }

        // The framing and `{peer_addr}` refer to the port `peer`, and without `[client]` the port
        // `client` gets the requests.
        let has_peer_addr =
            |word: &String| word.contains("{peer_addr}") || word.contains("{config}");
        let is_peer_addr_used = self.launch_texts().iter().any(has_peer_addr);
        let special = [
            (Ports::PEER, self.peer_framing != Framing::Opaque || is_peer_addr_used),
            (Ports::CLIENT, self.client.is_none()),
        ];
        let absent = special
            .into_iter()
            .filter(|(name, is_used)| *is_used && self.ports.number(name).is_none());
        for name in self.ports.names() {
            refuse_typo("port", name, absent.clone().map(|(name, _)| name))?;
        }

        let Some(client) = &self.client else { return Ok(()) };
        for feature in &client.features {
            require("feature of clients", feature, CLIENT_FEATURES, MANUAL)?;
        }
        client.http.iter().try_for_each(validate_http)
    }
}

fn validate_http(Http(exchanges): &Http) -> Result<(), String> {
    for (request, exchange) in exchanges {
        // A request that the table has is not the one that was meant.
        let is_open = |it: &&str| it == request || !exchanges.contains_key(*it);
        refuse_typo(
            "request in `client.http`",
            request,
            HTTP_REQUESTS.into_iter().filter(is_open),
        )?;
        require("HTTP method", &exchange.method, Request::METHODS, MANUAL)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_misspelt_peer_port_is_refused_if_the_nodes_get_its_address() {
        let mut system = crate::system::tests::parse("[ports]\nclient = 7\npere = 8").unwrap();
        system.command.push("--listen={peer_addr}".to_owned());
        assert!(system.validate_names().unwrap_err().contains("`pere`"));
    }
}

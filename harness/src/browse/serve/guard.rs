//! Protection against DNS rebinding and cross-site requests.
//!
//! Any website can make a browser send requests to this machine. If its own name resolves to this
//! address, the same-origin policy also lets it read the responses. The `Host` header must
//! therefore name the address on which the server listens.

use std::net::{IpAddr, SocketAddr};

use hyper::header::{HOST, HeaderMap};

/// Checks the headers of requests.
#[derive(Clone, Copy, Debug)]
pub struct Guard {
    address: SocketAddr,
}

impl Guard {
    /// A guard for a server that listens on this address.
    pub fn new(address: SocketAddr) -> Guard {
        Guard { address }
    }

    /// The reason to reject a request with these headers, if any.
    pub fn refuses(&self, headers: &HeaderMap) -> Option<&'static str> {
        let is_foreign = headers
            .get("sec-fetch-site")
            .is_some_and(|site| site == "cross-site" || site == "same-site");
        let is_followed = headers.get("sec-fetch-mode").is_some_and(|mode| mode == "navigate");
        if is_foreign && !is_followed {
            return Some("Cross-site requests are refused.");
        }
        let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
        (!self.is_named(host))
            .then_some("Unexpected Host header: use the address that whitewater serve printed.")
    }

    fn is_named(&self, host: &str) -> bool {
        // Any port will do, because one that is forwarded has another number.
        let name = host.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
        let name =
            name.map_or(host, |(name, _)| name).trim_start_matches('[').trim_end_matches(']');
        match name.parse::<IpAddr>() {
            // Unlike a name, a literal address cannot be rebound.
            Ok(ip) => {
                ip == self.address.ip() || self.address.ip().is_unspecified() || ip.is_loopback()
            }
            Err(_) => name.eq_ignore_ascii_case("localhost"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_requests_that_name_the_server_are_answered() {
        let guard = Guard::new("127.0.0.1:7000".parse().unwrap());
        let refuses = |headers: &[(&'static str, &str)]| {
            let headers = headers.iter().map(|(name, value)| {
                (hyper::header::HeaderName::from_static(name), value.parse().unwrap())
            });
            guard.refuses(&headers.collect()).is_some()
        };
        for host in [
            "127.0.0.1:7000",
            "localhost:7000",
            "LOCALHOST:8000",
            "[::1]:7000",
            "[::1]",
            "127.0.0.1",
        ] {
            assert!(!refuses(&[("host", host)]), "{host}");
        }
        for host in [
            "",
            "evil.example:7000",
            "localhost:7000@evil.example",
            "localhost.evil.example:7000",
            "10.0.0.1:7000",
        ] {
            assert!(refuses(&[("host", host)]), "{host}");
        }
        let here = ("host", "localhost:7000");
        assert!(refuses(&[here, ("sec-fetch-site", "cross-site"), ("sec-fetch-mode", "no-cors")]));
        // Cross-site navigation is allowed: the other site cannot read the page.
        assert!(!refuses(&[
            here,
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-mode", "navigate")
        ]));
        assert!(!refuses(&[here, ("sec-fetch-site", "same-origin"), ("sec-fetch-mode", "cors")]));
    }
}

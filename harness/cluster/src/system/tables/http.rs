//! The table `[client.http]` of a system file, which maps client requests to a product's HTTP API.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::system::Places;

/// The exchange for each request type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct Http(pub BTreeMap<String, Exchange>);

impl Http {
    /// Expands the placeholders in headers, such as an option that holds a token.
    pub fn filled(mut self, places: &Places) -> Http {
        self.0.values_mut().for_each(|it| it.headers = places.fill_env(&it.headers));
        self
    }
}

/// An HTTP request template, and how to interpret the response. `{key}`, `{value}`, `{from}` and
/// `{to}` expand to the request's fields as JSON, except that a string key is not quoted.
/// `{key.base64}` and so on expand to the base64 of that text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Exchange {
    /// The HTTP method, such as `GET`.
    pub method: String,
    /// The path and query, such as `/v1/kv/{key}`.
    pub path: String,
    /// The request body, such as `{value}`.
    #[serde(default)]
    pub body: String,
    /// The request's headers, such as `Authorization`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, String>,
    /// A JSON pointer (RFC 6901) to the value in the response of a read; `""` is the whole body.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// Whether the value is base64-encoded JSON.
    #[serde(default)]
    pub is_base64: bool,
    /// Status codes that mean that the key does not exist.
    #[serde(default)]
    pub missing: Vec<u16>,
    /// Status codes that mean a failed precondition, such as a compare-and-set mismatch.
    #[serde(default)]
    pub refused: Vec<u16>,
    /// Status codes that mean a definite failure: the request did not and will not take effect.
    #[serde(default)]
    pub unavailable: Vec<u16>,
}

/// A request in one line: `METHOD [{peer}][:PORT]/PATH [BODY]`. It can only address a node.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub method: &'a str,
    pub is_for_peer: bool,
    pub port: Option<u16>,
    pub path: &'a str,
    pub body: &'a str,
}

impl Request<'_> {
    /// The methods that the client can send.
    pub const METHODS: [&'static str; 7] =
        ["GET", "HEAD", "PUT", "POST", "PATCH", "DELETE", "OPTIONS"];

    pub fn parse(line: &str) -> Option<Request<'_>> {
        let (method, rest) = line.split_once(' ')?;
        let rest = rest.trim_start();
        let (target, body) = rest.split_once(' ').unwrap_or((rest, ""));
        let (server, path) = target.split_at(target.find('/')?);
        let port = match server.trim_prefix("{peer}") {
            "" => None,
            port => Some(port.strip_prefix(':')?.parse().ok()?),
        };

        let is_method = Request::METHODS.contains(&method);
        is_method.then(|| Request {
            method,
            is_for_peer: server.starts_with('{'),
            port,
            path,
            body: body.trim(),
        })
    }
}

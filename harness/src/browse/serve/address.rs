//! The viewer's URLs, and their queries.

use std::fmt;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use report::folder::Link;

/// The characters to percent-encode.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'/');

/// The query parameter that names a run of [`Address::Record`].
pub const RUN_NUMBER: &str = "run";

/// A page. Each path is relative to the served folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Address {
    Front,
    /// The list of all soaks.
    Soaks,
    Soak(String),
    /// The report of a run's directory.
    Run(String),
    /// A run in this soak's log.
    Record(String),
    /// A bug report, or the summary of a soak.
    Markdown(String),
    /// The code coverage of this soak.
    Coverage(String),
}

impl Address {
    /// The page with this URL path.
    pub fn parse(url_path: &str) -> Option<Address> {
        let page = url_path.strip_prefix('/')?;
        let (kind, path) = page.split_once('/').unwrap_or((page, ""));
        let path = decoded(path);
        match kind {
            "" if page.is_empty() => Some(Address::Front),
            "soaks" if path.is_empty() => Some(Address::Soaks),
            "soak" => Some(Address::Soak(path)),
            "run" => Some(Address::Run(path)),
            "record" => Some(Address::Record(path)),
            "issue" => Some(Address::Markdown(path)),
            "coverage" => Some(Address::Coverage(path)),
            _ => None,
        }
    }

    pub fn link(&self, name: impl Into<String>) -> Link {
        Link { name: name.into(), address: self.to_string() }
    }

    /// Its URL with these query parameters, and this fragment.
    pub fn url(&self, parameters: &[(&str, &str)], fragment: Option<&str>) -> String {
        let mut url = self.to_string();
        for (at, (name, value)) in parameters.iter().enumerate() {
            let separator = if at == 0 { '?' } else { '&' };
            url += &format!("{separator}{name}={}", utf8_percent_encode(value, ESCAPED));
        }
        url.extend(fragment.map(|it| format!("#{}", utf8_percent_encode(it, ESCAPED))));
        url
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, path) = match self {
            Address::Front => return f.write_str("/"),
            Address::Soaks => return f.write_str("/soaks"),
            Address::Soak(path) => ("soak", path),
            Address::Run(path) => ("run", path),
            Address::Record(path) => ("record", path),
            Address::Markdown(path) => ("issue", path),
            Address::Coverage(path) => ("coverage", path),
        };
        write!(f, "/{kind}/{}", utf8_percent_encode(path, ESCAPED))
    }
}

/// The fields of a submitted form.
#[derive(Debug)]
pub struct Query(Vec<(String, String)>);

impl Query {
    pub fn parse(query: &str) -> Query {
        let fields = query.split('&').filter_map(|field| field.split_once('='));
        let fields =
            fields.map(|(name, value)| (name.to_owned(), decoded(&value.replace('+', " "))));
        Query(fields.collect())
    }

    /// The value of a field; empty if it is missing.
    pub fn get(&self, wanted: &str) -> &str {
        self.0.iter().find(|(name, _)| name == wanted).map_or("", |(_, value)| value.trim())
    }
}

/// Undoes percent-encoding.
pub fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

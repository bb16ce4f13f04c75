//! Replaces the static IPv4 addresses of a Compose project with those of a run.
//!
//! A run's nodes are in 10.77.0.0/24, whatever networks the project declares. A text that names a
//! declared address must therefore be rewritten, and one that cannot be is an error.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::LazyLock;

use regex_lite::Regex;

const SUBNET: &str = "10.77.0.0/24";

/// An address, a part of one, or a range in CIDR notation.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\d+(\.\d+){2,}(/\d{1,2}\b|\.?)").expect("the expression is valid")
});

/// The addresses and ranges that a project declares.
pub(super) struct Declared {
    /// The new address of each `ipv4_address`.
    pub moved: BTreeMap<String, String>,
    pub subnets: Vec<String>,
}

/// Whether a range includes an address or another range.
fn covers(range: &str, inner: &str) -> bool {
    let parse = |text: &str| {
        let (address, length) = text.split_once('/').unwrap_or((text, "32"));
        let length = length.parse::<u32>().ok().filter(|it| *it <= 32)?;
        Some((u64::from(address.parse::<Ipv4Addr>().ok()?.to_bits()), length))
    };
    parse(range).zip(parse(inner)).is_some_and(|((outer, length), (inner, inner_length))| {
        length <= inner_length && (outer ^ inner) >> (32 - length) == 0
    })
}

impl Declared {
    /// The replacement of each token of a text that needs one.
    ///
    /// # Errors
    /// The text has another address of the project's networks, or computes one.
    pub fn replacements(&self, text: &str) -> Result<BTreeMap<String, String>, String> {
        let declared = || self.moved.keys().chain(&self.subnets);
        let mut found = BTreeMap::new();
        for token in TOKEN.find_iter(text).map(|it| it.as_str()) {
            let (address, suffix) = token.split_at(token.find('/').unwrap_or(token.len()));
            let (address, suffix) =
                address.strip_suffix('.').map_or((address, suffix), |it| (it, "."));
            let is_range = suffix.starts_with('/');
            let is_near = |it: &String| it.split('.').take(3).eq(address.split('.').take(3));
            let new = match self.moved.get(address) {
                Some(new) => format!("{new}{suffix}"),
                None if is_range && covers(token, SUBNET) => continue,
                None if is_range && declared().any(|it| covers(token, it)) => SUBNET.to_owned(),
                None if declared().any(is_near) => {
                    return Err(format!(
                        "the address `{token}` cannot be rewritten: use host names"
                    ));
                }
                None => continue,
            };
            found.insert(token.to_owned(), new);
        }
        Ok(found)
    }
}

/// Applies a table of replacements, such as the key `addresses`.
pub fn readdress(text: &str, table: &BTreeMap<String, String>) -> String {
    let new =
        |it: &regex_lite::Captures<'_>| table.get(&it[0]).map_or(&it[0], |new| new).to_owned();
    TOKEN.replace_all(text, new).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_and_ranges_move_unless_they_cover_the_new_subnet() {
        let moved = BTreeMap::from([("10.0.0.5".to_owned(), "10.77.0.1".to_owned())]);
        let declared = Declared { moved, subnets: vec!["10.0.0.0/24".into()] };
        let rewritten = |text| Ok::<_, String>(readdress(text, &declared.replacements(text)?));
        for (old, new) in [
            (
                "http://10.0.0.5:80/a 10.0.0.5. 10.0.0.5/32",
                "http://10.77.0.1:80/a 10.77.0.1. 10.77.0.1/32",
            ),
            ("10.0.0.0/24,10.0.0.0/16", "10.77.0.0/24,10.77.0.0/24"),
            ("10.0.0.0/8 0.0.0.0/0", "10.0.0.0/8 0.0.0.0/0"),
            ("110.0.0.5 192.168.0.0/16 v1.2.3", "110.0.0.5 192.168.0.0/16 v1.2.3"),
        ] {
            assert_eq!(rewritten(old).as_deref(), Ok(new));
        }
        for stale in ["10.0.0.50", "10.0.0.$i"] {
            assert!(rewritten(stale).is_err(), "{stale}");
        }
    }
}

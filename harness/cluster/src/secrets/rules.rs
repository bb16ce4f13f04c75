//! Decides which names suggest a secret, and which values can be one.
//!
//! These are heuristics. Reports must hide a password, but stay readable: `primary_key` names no
//! secret, and neither `true` nor a path is one.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use super::mask::BYTES_MIN;

const NAME_PARTS: [&str; 4] = ["passw", "passphrase", "secret", "credential"];
const NAME_ENDINGS: [&str; 8] =
    ["pass", "pw", "pwd", "token", "auth", "authorization", "cookie", "key"];
/// A name with one of these endings is about a secret, or is a key of a table.
const HARMLESS_ENDINGS: &str = "file path dir method type policy plugin encryption timeout ttl length \
    name bypass primarykey partitionkey routingkey sortkey shardkey publickey";

/// Only after such a name is a number a secret. The last is that of a user in a URL.
const PIN_ENDINGS: [&str; 9] =
    ["password", "passwd", "pass", "pw", "pwd", "secret", "token", "auth", ":"];

/// Values that switch a feature.
const SWITCHES: &str = "true false yes no on off none null nil trust md5 scram-sha-256 simple";
/// Shorter words and numbers are no generated tokens.
const TOKEN_BYTES_MIN: usize = 12;

pub fn is_secret_name(name: &str) -> bool {
    let letters = name.to_lowercase().replace(|it: char| !it.is_alphabetic(), "");
    let is_suggestive = NAME_PARTS.iter().any(|it| letters.contains(it))
        || NAME_ENDINGS.iter().any(|it| letters.ends_with(it));

    // Stores have keys, and Compose files list the names of their secrets.
    let is_harmless = name != "KEY" && ["key", "secrets"].contains(&letters.as_str())
        || ["PWD", "OLDPWD"].contains(&name)
        || HARMLESS_ENDINGS.split_whitespace().any(|it| letters.ends_with(it));
    is_suggestive && !is_harmless && name.chars().all(is_name_char)
}

pub fn is_name_char(char: char) -> bool {
    char.is_ascii_alphanumeric() || "_-.".contains(char)
}

/// A key in base64 may begin with a slash too, but a capital follows soon.
pub fn is_path(value: &str) -> bool {
    let top = value.strip_prefix('/').and_then(|it| it.split('/').next());
    let is_absolute = top.is_some_and(|it| !it.contains(char::is_uppercase) || value.contains('.'));
    let is_relative = ["./", "../"].iter().any(|it| value.starts_with(it));
    let is_key_file = [".pem", ".key", ".crt"].iter().any(|it| value.ends_with(it));
    is_absolute || is_relative || is_key_file || value.contains("dir}/")
}

/// Whether a name may also be that of an ordinary setting or column, such as `lock_key`.
pub fn is_ambiguous(name: &str) -> bool {
    let name = name.to_lowercase();
    let is_qualified =
        ["api", "access", "private", "secret", ".key"].iter().any(|it| name.contains(it));
    name.ends_with("key") && !is_qualified
}

/// Whether a value only configures something, whatever its name suggests.
pub fn is_setting(name: &str, value: &str) -> bool {
    let name = name.to_lowercase();
    let takes_pin = name.len() <= 2 || PIN_ENDINGS.iter().any(|it| name.ends_with(it));
    let is_quantity = value.parse::<i64>().is_ok() && (value.len() < 4 || !takes_pin);
    let is_syntax = value.len() < 3 && !value.contains(char::is_alphanumeric);
    is_quantity || is_syntax || is_listed(SWITCHES, value) || is_path(value)
}

/// Whether a value is likely to occur elsewhere too. `system` is the name or path of the system.
pub fn needs_name(name: &str, value: &str, system: &str) -> bool {
    let is_in = |text: &str| text.to_lowercase().contains(&value.to_lowercase());
    let is_common = is_in(name) || is_in(system) || is_own_word(value);
    let is_ordinary = is_ambiguous(name) || value.parse::<f64>().is_ok();
    value.len() < BYTES_MIN || is_common || is_ordinary && value.len() < TOKEN_BYTES_MIN
}

/// Whether whitewater itself uses a word, such as `client` or `postgres`. Masking it everywhere
/// would damage its own text, and give the word away. All that text is in its executable.
fn is_own_word(value: &str) -> bool {
    /// The executable is large, and each run asks again.
    static KNOWN: Mutex<BTreeMap<String, bool>> = Mutex::new(BTreeMap::new());

    if value.len() >= TOKEN_BYTES_MIN || !value.bytes().all(|it| it.is_ascii_alphabetic()) {
        return false;
    }

    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    *known.entry(value.to_lowercase()).or_insert_with_key(|word| {
        let has_word = |text: Vec<u8>| memchr::memmem::find(&text, word.as_bytes()).is_some();
        std::fs::read("/proc/self/exe").is_ok_and(has_word)
    })
}

/// Whether a value looks generated, unlike a name, a list, an address or an image.
pub fn is_token(value: &str) -> bool {
    let has_capital = value.contains(char::is_uppercase);
    let is_one_word = !value.contains([' ', '/', ':', ',']) || has_capital && is_base64(value);
    let is_mixed =
        has_capital || value.contains(char::is_numeric) && value.contains(char::is_alphabetic);
    value.len() >= TOKEN_BYTES_MIN && is_one_word && is_mixed
}

fn is_base64(text: &str) -> bool {
    text.chars().all(|it| it.is_ascii_alphanumeric() || "+/=-_".contains(it))
}

fn is_listed(words: &str, word: &str) -> bool {
    words.split_whitespace().any(|it| it.eq_ignore_ascii_case(word))
}

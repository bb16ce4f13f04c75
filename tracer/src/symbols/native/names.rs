//! Turns symbols into names that a user can type, and recognises synchronisation routines.

use std::fmt::{self, Write as _};
use std::sync::Arc;

use crate::symbols::Kind;

/// The maximum length of a demangled name. Back references let a short symbol expand exponentially.
pub(super) const NAME_BYTES_MAX: usize = 4_096;

/// A function's name, and the properties derived from it.
#[derive(Debug, Default)]
pub(in crate::symbols) struct Name {
    /// The name without hash, parameters and generic arguments. Empty if unknown.
    pub(in crate::symbols) text: Arc<str>,
    /// The Rust crate; empty for other languages.
    pub(in crate::symbols) package: Box<str>,
    /// A `.cold` or `.part` piece, or a thunk, which is not an entry of the function.
    pub(super) is_piece: bool,
    /// The kind of site at calls of this function, if it is a synchronisation primitive.
    pub(super) sync: Option<Kind>,
}

struct Bounded(String);

impl fmt::Write for Bounded {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.push_str(text);
        if self.0.len() > NAME_BYTES_MAX { Err(fmt::Error) } else { Ok(()) }
    }
}

impl Name {
    /// Whether a thread that blocks in this function waits for a lock.
    pub(super) fn takes_lock(&self) -> bool {
        // musl's functions jump to their timed forms. The last one is Abseil's.
        let others = ["mutex_timedlock", "_timedrdlock", "_timedwrlock", "Mutex::LockSlow"];
        self.sync.or(slow_path_of(&self.text)) == Some(Kind::Lock)
            || others.iter().any(|it| self.text.ends_with(it))
    }

    pub(in crate::symbols) fn new(symbol: &[u8]) -> Name {
        let symbol = str::from_utf8(symbol).unwrap_or_default();
        // Rust's legacy symbols contain dots, and end with `17h`, 16 digits and `E`.
        let hash = symbol.rfind("17h").map(|it| it + 19);
        let hash = hash.filter(|it| symbol.as_bytes().get(*it) == Some(&b'E'));
        let from = hash.unwrap_or(0);
        let end = symbol[from..].find(['.', '@']).map_or(symbol.len(), |it| from + it);
        let (symbol, suffix) = symbol.split_at(end);
        let mut full = Bounded(String::new());
        let is_rust = (hash.is_some() || symbol.starts_with("_R"))
            && rustc_demangle::try_demangle(symbol).is_ok_and(|it| {
                // A truncated name still has its crate.
                let _ = write!(full, "{it:#}");
                true
            });
        let options = cpp_demangle::DemangleOptions::new().no_params().no_return_type();
        let is_cpp = !is_rust
            && symbol.starts_with("_Z")
            && cpp_demangle::Symbol::new(symbol)
                .is_ok_and(|it| it.structured_demangle(&mut full, &options).is_ok());
        let full = if is_rust || is_cpp { &full.0 } else { symbol };
        let (text, package) = simplify(full);
        let text = text.replace("(anonymous namespace)::", "").replace("[abi:cxx11]", "");
        let is_deferred = is_cpp && symbol.ends_with("_lock_t");
        // Rust 1.100 has the first name for a type's destructor, and older compilers the second.
        let glue = ["core::ptr::drop_glue", "core::ptr::drop_in_place"];
        let dropped = glue.iter().find_map(|it| full.strip_prefix(it)).and_then(|it| {
            let name = it.trim_start_matches([':', '<']).split('<').next()?;
            sync_of(&format!("{name}::drop"))
        });
        Name {
            sync: dropped.or_else(|| sync_of(&text)).filter(|_| !is_deferred),
            text: text.into(),
            package: if is_rust { package } else { "" }.into(),
            is_piece: suffix.contains(".cold")
                || suffix.contains(".part")
                || symbol.starts_with("_ZT"),
        }
    }
}

/// Removes generic arguments, and reduces `<T as Trait>::f` and `m::<impl Trait for T>::f` to
/// `T::f`. Also returns the crate that defines the function.
fn simplify(full: &str) -> (String, &str) {
    fn skip_sigils(mut text: &str) -> &str {
        let sigils = ["<", "&", "mut ", "dyn ", "*const ", "*mut "];
        while let Some(rest) = sigils.iter().find_map(|it| text.strip_prefix(it)) {
            text = rest;
        }
        text
    }

    fn crate_of(path: &str) -> &str {
        // A primitive type has no path.
        let rest = path.trim_start_matches(|it: char| it.is_alphanumeric() || it == '_');
        if rest.starts_with("::") { &path[..path.len() - rest.len()] } else { "core" }
    }

    let mut rest = skip_sigils(full);
    let (mut text, mut package, mut depth) = (String::new(), crate_of(rest), 0_usize);
    while let Some(at) = rest.bytes().position(|it| matches!(it, b'<' | b'>' | b' ')) {
        let (before, tail) = rest.split_at(at);
        rest = &tail[1..];
        if depth > 0 {
            depth += usize::from(tail.starts_with('<'));
            depth -= usize::from(tail.starts_with('>') && !before.ends_with('-'));
            continue;
        }

        text.push_str(before);
        if text.ends_with("::operator") || text.ends_with("::operator-") || text == "operator" {
            rest = tail;
            break;
        } else if let Some(path) = tail.strip_prefix("<impl ").or(tail.strip_prefix(" for ")) {
            text.clear();
            rest = skip_sigils(path);
        } else if let Some(path) = tail.strip_prefix(" as ") {
            // Only a trait's crate can implement it for a type of the standard library.
            if is_standard(package) {
                package = crate_of(path);
            }
            depth = 1;
        } else if tail.starts_with('<') {
            text.truncate(text.trim_end_matches(':').len());
            depth = 1;
        } else if tail.starts_with(' ') {
            text.push(' ');
        }
    }
    (text + if depth == 0 { rest } else { "" }, package)
}

pub(super) fn is_standard(package: &str) -> bool {
    matches!(package, "std" | "core" | "alloc")
}

fn sync_of(name: &str) -> Option<Kind> {
    let Some((path, method)) = name.rsplit_once("::") else {
        let name = name.trim_start_matches('_');
        return match name.strip_prefix("pthread_").or(name.strip_prefix("gthread_")) {
            Some("mutex_lock" | "rwlock_rdlock" | "rwlock_wrlock" | "spin_lock") => {
                Some(Kind::Lock)
            }
            Some("mutex_unlock" | "rwlock_unlock" | "spin_unlock") => Some(Kind::Unlock),
            _ if name == "mtx_lock" => Some(Kind::Lock),
            _ => (name == "mtx_unlock").then_some(Kind::Unlock),
        };
    };

    let root = path.split("::").next()?;
    if !matches!(root, "std" | "lock_api" | "tokio" | "crossbeam_channel") {
        return None;
    }

    let owner = path.rsplit("::").next()?;
    let is_guard = |it| matches!(it, "lock_guard" | "unique_lock" | "scoped_lock" | "shared_lock");
    let is_lock =
        is_guard(owner) || owner.ends_with("mutex") || matches!(owner, "Mutex" | "RwLock");
    let is_channel = owner.ends_with("Sender") || owner.ends_with("Receiver") || owner == "Channel";
    match method {
        "lock" | "lock_shared" | "read" | "write" if is_lock => Some(Kind::Lock),
        "unlock" | "unlock_shared" if is_lock => Some(Kind::Unlock),
        "drop"
            if owner.ends_with("Guard")
                && (owner.contains("Mutex") || owner.contains("RwLock")) =>
        {
            Some(Kind::Unlock)
        }
        "send" | "try_send" | "blocking_send" | "recv" | "try_recv" | "recv_timeout"
        | "blocking_recv"
            if is_channel =>
        {
            Some(Kind::Channel)
        }
        _ if is_guard(method) => Some(Kind::Lock),
        _ => method.strip_prefix('~').is_some_and(is_guard).then_some(Kind::Unlock),
    }
}

/// The operation of `std` or `parking_lot` whose contended path calls this function.
pub(super) fn slow_path_of(name: &str) -> Option<Kind> {
    let (path, method) = name.rsplit_once("::")?;
    match method {
        _ if !path.ends_with("Mutex") && !path.ends_with("RwLock") => None,
        "lock_contended"
        | "read_contended"
        | "write_contended"
        | "lock_slow"
        | "lock_shared_slow"
        | "lock_exclusive_slow" => Some(Kind::Lock),
        "wake"
        | "wake_writer_or_readers"
        | "unlock_slow"
        | "unlock_shared_slow"
        | "unlock_exclusive_slow" => Some(Kind::Unlock),
        _ => None,
    }
}

//! The identity of this build of whitewater.

use std::sync::OnceLock;

pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The version of the schedule. Raise it with any change that gives a lockstep seed another run.
pub const SCHEDULE: u32 = 20;

/// The length of an abbreviated commit hash.
const DIGITS: usize = 10;

static COMMIT: OnceLock<String> = OnceLock::new();

/// Only the program knows its commit, so that the library is not rebuilt for each.
pub fn set_commit(hash: Option<[u8; DIGITS]>) {
    if let Some(hash) = hash.filter(|it| it.iter().all(u8::is_ascii_hexdigit)) {
        COMMIT.get_or_init(|| String::from_utf8_lossy(&hash).into_owned());
    }
}

pub fn commit() -> Option<&'static str> {
    COMMIT.get().map(String::as_str)
}

/// A release as users see it: `0.1.1 (3034be25a1)`.
pub fn name_of(version: &str, commit: Option<&str>) -> String {
    commit.map_or_else(|| version.to_owned(), |commit| format!("{version} ({commit})"))
}

/// The name of this release.
pub fn name() -> &'static str {
    static NAME: OnceLock<String> = OnceLock::new();
    NAME.get_or_init(|| name_of(VERSION, commit()))
}

/// The newest commit of a reflog, whose lines begin with the old and the new hash. It is evaluated
/// by the compiler, so that the program does not contain the reflog.
pub const fn last_commit(reflog: &[u8]) -> Option<[u8; DIGITS]> {
    let (mut at, mut second_field) = (reflog.len().saturating_sub(1), reflog.len());
    while at > 0 && reflog[at - 1] != b'\n' {
        if reflog[at - 1] == b' ' {
            second_field = at;
        }
        at -= 1;
    }
    reflog.split_at(second_field).1.first_chunk().copied()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_last_line_of_a_reflog_names_the_commit() {
        let reflog =
            b"000000000000 aaaaaaaaaaaa A\tclone\naaaaaaaaaaaa 0123456789ab A\tcommit: x y\n";
        assert_eq!(super::last_commit(reflog), Some(*b"0123456789"));
        assert_eq!(super::last_commit(b""), None);
    }
}

//! The names of the folders in which a soak keeps runs.

use std::path::PathBuf;

use results::Overall;

use super::log::Record;

/// The status of a failure with respect to the known failures.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KnownStatus {
    New,
    Expired,
    Accepted,
}

/// The directory for kept runs with this result, relative to the soak's directory.
pub fn folder_of(record: &Record, status: KnownStatus) -> PathBuf {
    match record.verdict {
        Overall::Valid => PathBuf::from("samples/valid"),
        Overall::Violation => {
            let checks = joined(&record.violated);
            PathBuf::from(match status {
                KnownStatus::New => format!("failures/{checks}"),
                KnownStatus::Expired => format!("failures/{checks}.expired"),
                KnownStatus::Accepted => format!("known/{checks}"),
            })
        }
        Overall::Unknown => {
            PathBuf::from(format!("samples/undecided-{}", joined(&record.undecided)))
        }
        Overall::HarnessFailure => PathBuf::from("samples/harness-failure"),
    }
}

/// The maximum length of a [`joined`] name.
const NAME_BYTES_MAX: usize = 120;

/// Joins check names into a file name. A long one is truncated, and ends with a hash.
fn joined(names: &[String]) -> String {
    let plain = |char: char| if char.is_ascii_alphanumeric() { char } else { '-' };
    let names: Vec<String> = names.iter().map(|name| name.chars().map(plain).collect()).collect();
    let all = names.join("+");
    if all.len() <= NAME_BYTES_MAX {
        return all;
    }
    let digest = blake3::hash(all.as_bytes()).to_hex();
    format!("{}-{}", &all[..NAME_BYTES_MAX - 16], &digest[..8])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_checks_give_a_usable_name() {
        let names: Vec<String> = (0..40).map(|at| format!("check-{at}")).collect();
        let name = joined(&names);
        assert!(name.len() <= NAME_BYTES_MAX && name.starts_with("check-0+check-1"), "{name}");
        assert_ne!(joined(&names[..39]), name);
        assert_eq!(joined(&["a/b".to_owned(), "c".to_owned()]), "a-b+c");
    }
}

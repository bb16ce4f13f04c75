//! The result of comparing two builds. These types exist on every architecture.

use std::path::PathBuf;

/// The differences between two builds of a program.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The candidate's changed and new functions, sorted by name, without duplicates.
    pub functions: Vec<Changed>,
    /// The number of functions that only the base has.
    pub removed: usize,
    /// No function is changed, new or removed, but the loaded contents differ.
    pub has_other_data: bool,
}

/// A function of the candidate that has no equivalent in the base.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changed {
    /// Its name, as in sites and code coverage.
    pub name: String,
    /// It replaces no function of the base. An additional closure or generic instance is new too.
    pub is_new: bool,
}

/// The reason why two builds cannot be compared.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Incomparable {
    /// The functions of one file cannot be read.
    #[error("{} {reason}", path.display())]
    File {
        /// The base or the candidate.
        path: PathBuf,
        /// Continues a sentence about the file, such as "is stripped".
        reason: String,
    },
    /// The compilers or their versions differ, so nearly every function would.
    #[error("the compilers differ: {base} and {candidate}")]
    Compiler {
        /// The base's compiler.
        base: String,
        /// The candidate's compiler.
        candidate: String,
    },
    /// The builds address their data with different instructions.
    #[error("only one of the builds is position-independent")]
    PositionIndependence,
    /// A file or this machine has another architecture.
    #[error("the comparison supports only x86-64")]
    Architecture,
}

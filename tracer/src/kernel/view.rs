//! What programs see of the computer that runs the machine.

use std::collections::VecDeque;
use std::path::PathBuf;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::computer::Computer;
use crate::fs::directory::Inode;
use crate::fs::lookups::{Lookups, Mounts};
use crate::jvm::copies::Copies;
use crate::process::table::ProcessIndex;

#[derive(Default)]
pub(crate) struct View {
    pub(crate) passes_descriptors: bool,
    pub(crate) classes: Option<Classes>,
    /// What stands in for the real computer. The remaining fields are unused without it.
    pub(crate) computer: Option<Computer>,
    /// The directory that programs without an image see as `/`, and further mounts in it.
    pub(crate) root: Option<PathBuf>,
    pub(crate) mounts: Mounts,
    pub(crate) lookups: Lookups,
    /// The unread messages of each rtnetlink socket, by inode.
    pub(crate) netlink: FxHashMap<u64, VecDeque<Vec<u8>>>,
}

/// The copies that JVMs read in place of the product's classes. `None` stands for the original.
pub(crate) struct Classes {
    pub(crate) copies: Copies,
    /// By the inode and size of the jar.
    pub(crate) jars: FxHashMap<(Inode, u64), Option<PathBuf>>,
    /// By the root of the packages, as a process sees it.
    pub(crate) roots: FxHashMap<(ProcessIndex, PathBuf), Option<PathBuf>>,
    /// The JVMs that have named a static class archive.
    pub(crate) with_base_archive: FxHashSet<ProcessIndex>,
}

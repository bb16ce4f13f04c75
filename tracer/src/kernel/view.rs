//! What programs see of the computer that runs the machine.

use std::collections::VecDeque;
use std::path::PathBuf;

use rustc_hash::FxHashMap;

use crate::computer::Computer;
use crate::fs::lookups::{Lookups, Mounts};

#[derive(Default)]
pub(crate) struct View {
    pub(crate) aligns_stacks: bool,
    pub(crate) hides_computer: bool,
    pub(crate) passes_descriptors: bool,
    /// What stands in for the real computer. The remaining fields are unused without it.
    pub(crate) computer: Option<Computer>,
    /// The directory that programs without an image see as `/`, and further mounts in it.
    pub(crate) root: Option<PathBuf>,
    pub(crate) mounts: Mounts,
    pub(crate) lookups: Lookups,
    /// The unread messages of each rtnetlink socket, by inode.
    pub(crate) netlink: FxHashMap<u64, VecDeque<Vec<u8>>>,
}

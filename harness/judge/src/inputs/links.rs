//! Follows the symbolic links in a directory, so that each file is judged once.

use std::collections::{HashSet, VecDeque};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::folder::Entry;
use super::skipped::Why;
use super::{Discovery, JEPSEN_LINKS};

/// The links below one named directory.
#[derive(Default)]
pub struct Links {
    /// They wait until the directory has been searched, so that a file keeps its own name.
    pub pending: VecDeque<PathBuf>,
    /// The canonical targets of the links that were followed.
    followed: HashSet<PathBuf>,
}

impl Links {
    /// Whether an earlier link led to this entry.
    pub fn has_led_to(&self, path: &Path) -> bool {
        !self.followed.is_empty()
            && !path.is_symlink()
            && path.canonicalize().is_ok_and(|it| self.followed.contains(&it))
    }
}

impl Discovery {
    /// Searches the targets of the pending links, and of the links within those.
    pub(super) fn follow_links(&mut self, root: &Path) {
        let real_root = root.canonicalize().unwrap_or_else(|_| root.to_owned());
        while let Some(link) = self.links.pending.pop_front() {
            match link.canonicalize() {
                Ok(target) => self.follow(&link, target, root, &real_root),
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    self.skip(&link, Why::Unexamined("a dangling link"));
                }
                Err(_) => {
                    self.skip(&link, Why::Unexamined("a link loop, or an inaccessible target"))
                }
            }
        }
        self.links = Links::default();
    }

    fn follow(&mut self, link: &Path, target: PathBuf, root: &Path, real_root: &Path) {
        let holder = link.parent().and_then(|it| it.canonicalize().ok()).unwrap_or_default();
        if holder.starts_with(&target) || real_root.starts_with(&target) {
            return self.skip(link, Why::Unexamined("a link loop"));
        }

        let is_searched = |path: &Path| path == real_root || self.links.followed.contains(path);
        if !target.ancestors().any(is_searched) {
            self.entry(link, Entry::behind(link), root);
            self.links.followed.insert(target);
        } else if !JEPSEN_LINKS.iter().any(|name| link.ends_with(name)) {
            self.skip(link, Why::Duplicate("a link whose target is searched too"));
        }
    }
}

//! Imports a plain root directory. Its mtimes become zero, so that copies have the same digest.

use std::cell::Cell;
use std::collections::HashMap;
use std::fs::{self, File, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use sha2::{Digest, Sha256};

use super::layer::Hashed;
use super::tree::{Node, Quota, Tree, children};
use super::{Image, Store, fingerprint, hex};

pub(super) fn open(store: &Store, root: &Path) -> Result<Image> {
    let cache = store.0.ancestors().find_map(|it| it.canonicalize().ok());
    ensure!(!cache.is_some_and(|it| it.starts_with(root)), "the directory contains the cache");
    let (mut files, mut key, mut quota) = (Vec::new(), Sha256::new(), Quota::default());
    let mut pending = Vec::from_iter(children(root)?);
    while let Some(path) = pending.pop() {
        let unreadable = || format!("cannot read {path:?}");
        let meta = path.symlink_metadata().with_context(unreadable)?;
        quota.charge(meta.len())?;
        key.update(fingerprint(&path, &meta));
        if meta.is_dir() {
            pending.extend(children(&path).with_context(unreadable)?);
        }
        files.push((path, meta));
    }
    store.get_or_import(&hex(key), |work| {
        let mut tree = Tree::create(&work.join("image"))?;
        let config = format!(r#"{{"directory":"{}"}}"#, copy(root, &files, &mut tree)?);
        store.publish(&tree, config.as_bytes())
    })
}

/// Returns a hash of the names, modes, links and data. Omits special files.
fn copy(root: &Path, files: &[(PathBuf, Metadata)], tree: &mut Tree) -> Result<String> {
    let (mut hasher, mut inodes) = (Sha256::new(), HashMap::new());
    for (path, meta) in files {
        let (name, failed) = (path.strip_prefix(root)?, || format!("cannot copy {path:?}"));
        let first = *inodes.entry((meta.dev(), meta.ino())).or_insert(name);
        let (target, mode) = (fs::read_link(path).unwrap_or_default(), meta.mode());
        let (mut content, size) = (Sha256::new(), Cell::new(meta.len()));
        let mut data;
        let node = match meta {
            it if it.is_dir() => Node::Directory,
            it if it.is_symlink() => Node::Symlink(target.clone()),
            it if !it.is_file() => continue,
            _ if first != name => Node::HardLink(first.into()),
            it => {
                data = Hashed(File::open(path).with_context(failed)?, &mut content, &size);
                Node::File(&mut data, it.len(), vec![(0, it.len())])
            }
        };
        tree.add(name, node, mode, 0).with_context(failed)?;
        hasher.update([name, first, &target].map(|it| it.as_os_str().as_encoded_bytes()).join(&0));
        hasher.update(format!("\0{:o} {}", mode & !0o6000, hex(content)));
    }
    Ok(hex(hasher))
}

//! Rewrites the classes of a jar or a directory, and collects the libraries that they need.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Cursor};
use std::path::Path;

use zip::ZipArchive;

use super::class_file::Class;
use super::class_path::{self, Files, NESTING_MAX, is_jar, split_class};
use super::helper;
use super::library::{self, Probe};
use super::origin::Selection;
use super::probes::Rewriter;
use super::repack::repack;

/// Where a JVM sees the copies and their libraries, each in a directory that is named by its key.
pub(crate) const COPIES: &str = "/.whitewater/classes";

pub(super) struct Library {
    /// Below the directory of the copy.
    pub(super) path: String,
    pub(super) helper: String,
    pub(super) probes: Vec<Probe>,
}

impl Library {
    pub(super) fn bytes(&self) -> Vec<u8> {
        library::write(&self.helper, &self.probes)
    }
}

/// The rewriting of one jar or directory. Its result depends on nothing but its arguments.
pub(super) struct Rewriting<'a> {
    selection: &'a Selection,
    /// Hexadecimal digits that no other jar or directory has.
    key: &'a str,
    pub(super) libraries: Vec<Library>,
    /// The classes and nested jars that run unchanged, with the reasons.
    pub(super) unchanged: Vec<(String, String)>,
}

impl<'a> Rewriting<'a> {
    pub(super) fn new(selection: &'a Selection, key: &'a str) -> Self {
        Rewriting { selection, key, libraries: Vec::new(), unchanged: Vec::new() }
    }

    /// The copy of a jar; `None` if it has no selected class.
    pub(super) fn jar(
        &mut self,
        name: &str,
        bytes: &[u8],
        depth: usize,
    ) -> io::Result<Option<Vec<u8>>> {
        let mut jar = ZipArchive::new(Cursor::new(bytes))?;
        // The product has copied a jar, and so got ours.
        if jar.file_names().flatten().any(|it| it.contains(helper::NAME)) {
            return Ok(None);
        }

        let files = class_path::unpack(&mut jar, &|it| self.selection.may_select(it))?;
        let mut changed = self.classes(name, &files);
        for (path, bytes) in files.iter().filter(|it| is_jar(it.0.as_ref()) && depth < NESTING_MAX)
        {
            match self.jar(path.rsplit('/').next().unwrap_or(path), bytes, depth + 1) {
                Ok(copy) => changed.extend(copy.map(|it| (path.clone(), it))),
                Err(why) => self.unchanged.push((path.clone(), why.to_string())),
            }
        }

        // All classes of a package must have the same signers. So a jar loses its signature even if
        // its selected classes have no site.
        let has_classes = files.keys().any(|it| split_class(it).is_some());
        if changed.is_empty() && !has_classes {
            return Ok(None);
        }
        Ok(Some(repack(bytes, changed, |path| !is_signature(path))?))
    }

    /// The classes that have sites, and their helpers. `name` is that of their jar or directory.
    pub(super) fn classes(&mut self, name: &str, files: &Files) -> Files {
        let mut by_root: BTreeMap<&str, Vec<(&String, Class<'_>)>> = BTreeMap::new();
        for (path, bytes) in files {
            let Some((root, expected)) = split_class(path) else { continue };
            match Class::read(bytes) {
                Ok(class) if class.name == expected => {
                    by_root.entry(root).or_default().push((path, class))
                }
                // No class loader finds it under this path.
                Ok(_) => {}
                Err(why) => self.unchanged.push((expected.to_owned(), why.to_string())),
            }
        }

        let mut changed = Files::new();
        for (root, classes) in by_root {
            self.rewrite_root(name, root, classes, &mut changed);
        }
        changed
    }

    fn rewrite_root(
        &mut self,
        name: &str,
        root: &str,
        classes: Vec<(&String, Class<'_>)>,
        changed: &mut Files,
    ) {
        // A module has only the packages that it declares, and the others cannot call the unnamed package.
        let packages = classes.iter().filter_map(|(_, it)| Some(&it.name[..=it.name.rfind('/')?]));
        let package = packages.filter(|it| it.is_ascii()).min().unwrap_or_default();
        let number = self.libraries.len();
        let helper = format!("{package}{}{:.16}x{number}", helper::NAME, self.key);
        let plain_name = name.replace(|it: char| !it.is_ascii_graphic() || it == '/', "_");
        let path = format!("{number}/{plain_name:.200}.so");
        let Ok(helper_class) = helper::class(&helper, &format!("{COPIES}/{}/{path}", self.key))
        else {
            return;
        };

        let all = Vec::from_iter(classes.iter().map(|it| &it.1));
        let mut rewriter = Rewriter::new(self.selection, &helper, &all);
        for (path, class) in classes {
            changed.extend(rewriter.rewrite(class).map(|it| (path.clone(), it)));
        }

        let Rewriter { probes, unfit, .. } = rewriter;
        self.unchanged.extend(unfit.into_iter().map(|(class, why)| (class, why.to_string())));
        if !probes.is_empty() {
            changed.insert(format!("{root}{helper}.class"), helper_class);
            self.libraries.push(Library { path, helper, probes });
        }
    }
}

/// See "Signed JAR File" in the JAR File Specification.
fn is_signature(path: &str) -> bool {
    let path = path.to_ascii_uppercase();
    let Some(name) = path.strip_prefix("META-INF/").filter(|it| !it.contains('/')) else {
        return false;
    };
    name.starts_with("SIG-") || [".SF", ".DSA", ".RSA", ".EC"].iter().any(|it| name.ends_with(it))
}

/// The sites that a jar or a directory of classes gets in a run.
///
/// # Errors
/// It cannot be read.
pub fn sites_of(path: &Path, selection: &Selection) -> io::Result<Vec<Probe>> {
    let mut rewriting = Rewriting::new(selection, "");
    if path.is_dir() {
        rewriting.classes("", &class_path::read_directory(path, &|it| selection.may_select(it))?);
    } else {
        rewriting.jar("", &class_path::read_jar(File::open(path)?)?, 0)?;
    }
    Ok(rewriting.libraries.into_iter().flat_map(|it| it.probes).collect())
}

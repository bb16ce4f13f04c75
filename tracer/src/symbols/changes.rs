//! Lists the functions that differ between two builds.
//!
//! A function is reduced to its shape, a hash of its instructions without addresses, and its
//! references. Two functions are equivalent if their shapes are equal and their references are
//! pairwise equivalent. Callees are compared by name, so a change does not spread to callers.

mod body;
mod equivalence;
mod memory;
mod program;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use object::{Architecture, Object as _, ObjectSection as _, ReadCache};
use rustc_hash::{FxHashMap, FxHashSet};

use self::body::Language;
use self::equivalence::Equivalence;
use self::program::{Function, Program};
use super::{Changed, Changes, Elf, Incomparable, NoSites, is_go, native};

/// Bounds the search among functions of the same name and shape, which would be quadratic.
const ATTEMPTS_MAX: usize = 1_024;
/// The offset of the length-prefixed version in `.go.buildinfo`.
const GO_VERSION_OFFSET: usize = 32;

/// Compares two builds of an executable or a shared library. Moved code or data is no change.
/// A change in an inlined function is reported in the functions that contain its copies.
///
/// # Errors
/// A file has no readable functions, or the builds come from different compilers.
pub fn changes(base: &Path, candidate: &Path) -> Result<Changes, Incomparable> {
    let files = [open(base)?, open(candidate)?];
    let [old_cache, new_cache] = files.each_ref().map(ReadCache::new);
    let (old_elf, new_elf) = (parse(base, &old_cache)?, parse(candidate, &new_cache)?);
    check_toolchains(&old_elf, &new_elf)?;

    let has_symbols = old_elf.symbol_table().is_some() && new_elf.symbol_table().is_some();
    let old = Program::read(&old_elf, has_symbols).map_err(|it| refuse(base, it))?;
    let new = Program::read(&new_elf, has_symbols).map_err(|it| refuse(candidate, it))?;
    let unmatched = match_functions(&old, &new);

    let kept: FxHashSet<_> = new.functions.iter().map(|it| &it.name).collect();
    let removed: FxHashSet<_> =
        unmatched.old.iter().map(|it| &it.name).filter(|it| !kept.contains(it)).collect();
    let functions = describe(&new_elf, &unmatched);
    let has_same_functions = functions.is_empty() && removed.is_empty();
    let has_other_data = has_same_functions && !old.memory.contents().eq(new.memory.contents());
    Ok(Changes { functions, removed: removed.len(), has_other_data })
}

fn refuse(path: &Path, reason: impl ToString) -> Incomparable {
    Incomparable::File { path: path.to_owned(), reason: reason.to_string() }
}

fn open(path: &Path) -> Result<File, Incomparable> {
    let unreadable = |error| refuse(path, NoSites::Io(error));
    match path.metadata().map_err(unreadable)? {
        it if it.is_dir() => return Err(refuse(path, "is a directory")),
        it if !it.is_file() => return Err(refuse(path, "is not a regular file")),
        _ => {}
    }

    let file = File::open(path).map_err(unreadable)?;
    let mut magic = [0; 6];
    file.read_at(&mut magic, 0).map_err(unreadable)?;
    match &magic {
        b"\x7fELF\x02\x01" => Ok(file),
        [0x7f, b'E', b'L', b'F', ..] => Err(Incomparable::Architecture),
        [b'#', b'!', ..] => Err(refuse(path, "is a script")),
        [b'P', b'K', ..] => Err(refuse(path, "is a JAR or ZIP archive")),
        _ => Err(refuse(path, "is not an ELF file")),
    }
}

fn parse<'a>(path: &Path, cache: &'a ReadCache<&'a File>) -> Result<Elf<'a>, Incomparable> {
    let elf = Elf::parse(cache).map_err(|_| refuse(path, "is truncated or corrupt"))?;
    if elf.architecture() != Architecture::X86_64 {
        return Err(Incomparable::Architecture);
    }

    let file_name = path.file_name().unwrap_or_default().to_string_lossy();
    match native::refusal(&elf, path, &file_name) {
        _ if is_go(&elf) => Ok(elf),
        Some(NoSites::Interpreter) => Err(refuse(path, "is an interpreter or a virtual machine")),
        _ if elf.symbol_table().is_none() => Err(refuse(path, NoSites::Stripped)),
        _ => Ok(elf),
    }
}

fn check_toolchains(old: &Elf<'_>, new: &Elf<'_>) -> Result<(), Incomparable> {
    let (base, candidate) = (compilers(old), compilers(new));
    if base != candidate {
        // Clang and rustc link GCC's startup files, so name an entry that the other build lacks.
        let distinctive = |own: &BTreeSet<String>, other| {
            own.difference(other).chain(own).next().map_or("unknown".into(), String::clone)
        };
        return Err(Incomparable::Compiler {
            base: distinctive(&base, &candidate),
            candidate: distinctive(&candidate, &base),
        });
    }

    if old.kind() == new.kind() { Ok(()) } else { Err(Incomparable::PositionIndependence) }
}

fn compilers(elf: &Elf<'_>) -> BTreeSet<String> {
    let section = |name| elf.section_by_name(name)?.data().ok();
    let go_version = section(".go.buildinfo").and_then(|it| {
        let (length, rest) = it.get(GO_VERSION_OFFSET..)?.split_first()?;
        rest.get(..usize::from(*length))
    });

    let text = String::from_utf8_lossy(go_version.or(section(".comment")).unwrap_or_default());
    let is_compiler = |it: &&str| !it.is_empty() && !it.starts_with("Linker:");
    text.split('\0').filter(is_compiler).map(str::to_owned).collect()
}

/// The functions of each build that have no counterpart in the other.
#[derive(Default)]
struct Unmatched<'a> {
    old: Vec<&'a Function>,
    new: Vec<&'a Function>,
    /// Additional copies of a function of the base.
    copies: Vec<&'a Function>,
}

/// Pairs each function with an equivalent one of the same family.
fn match_functions<'a>(old: &'a Program<'a>, new: &'a Program<'a>) -> Unmatched<'a> {
    let mut groups = FxHashMap::<_, VecDeque<&Function>>::default();
    for function in &old.functions {
        groups.entry(old.group(function)).or_default().push_back(function);
    }

    let mut equivalence = Equivalence::new(old, new);
    for function in &new.functions {
        if let Some(group) = groups.get(&new.group(function)).filter(|it| it.len() == 1) {
            equivalence.pair_variables(group[0], function);
        }
    }

    let mut unused = groups.clone();
    let mut unmatched = Unmatched::default();
    for function in &new.functions {
        let key = new.group(function);
        let mut search = |group: &VecDeque<&Function>| {
            group.iter().take(ATTEMPTS_MAX).position(|it| equivalence.functions(it, function))
        };
        match unused.get_mut(&key).and_then(|group| group.remove(search(group)?)) {
            Some(_) => {}
            None if groups.get(&key).and_then(search).is_some() => unmatched.copies.push(function),
            None => unmatched.new.push(function),
        }
    }
    unmatched.old.extend(unused.into_values().flatten());

    // Go generates equality and hash functions for types. They have no source.
    unmatched.old.retain(|it| !it.name.starts_with("type:"));
    unmatched.new.retain(|it| !it.name.starts_with("type:"));
    unmatched
}

fn describe(elf: &Elf<'_>, unmatched: &Unmatched<'_>) -> Vec<Changed> {
    // A copy counts only if it replaces something: then an edit has made two functions equal.
    let replaced: FxHashSet<u64> = unmatched.old.iter().map(|it| it.family).collect();
    let copies = unmatched.copies.iter().filter(|it| replaced.contains(&it.family));
    let changed = unmatched.new.iter().chain(copies);

    // Sites qualify a `#[no_mangle]` function with its module, which only DWARF has.
    let unmangled = changed.clone().filter(|it| it.language == Language::C);
    let mut starts: Vec<u64> = unmangled.map(|it| it.range.start).collect();
    starts.sort_unstable();
    let needs_dwarf = !starts.is_empty() && compilers(elf).iter().any(|it| it.starts_with("rustc"));
    let qualified = needs_dwarf.then(|| native::site_names(elf, &starts));
    let qualified = qualified.flatten().unwrap_or_default();

    let mut names = BTreeMap::new();
    for function in changed {
        let name = qualified.get(&function.range.start).unwrap_or(&function.name);
        *names.entry(name.to_string()).or_insert(true) &= !replaced.contains(&function.family);
    }
    names.into_iter().map(|(name, is_new)| Changed { name, is_new }).collect()
}

//! The sites of Rust, C and C++ binaries, from ELF symbols, DWARF and the machine code.
//!
//! Symbols and DWARF only propose addresses. An address becomes a point if its whole function
//! decodes, and an instruction starts there.

mod dwarf;
mod names;
mod origin;
#[cfg(test)]
mod tests;
mod text;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use object::{Object as _, ReadCache};
use rustc_hash::FxHashMap;

use self::dwarf::{Frame, Source};
pub(super) use self::names::Name;
use self::origin::Product;
pub(super) use self::origin::refusal;
pub(super) use self::text::{ENDBR64, strings_of};
use self::text::{Function, Text};
use super::{Call, Candidate, Elf, Filter, Kind, NoSites, Point, has_suffix};

pub(super) fn read(
    elf: &Elf<'_>,
    path: &Path,
    filter: &Filter<'_>,
) -> Result<Vec<Candidate>, NoSites> {
    let file_name: Arc<str> = path.file_name().unwrap_or_default().to_string_lossy().into();
    let is_included = filter.is_in_scope("", &file_name, &path.to_string_lossy(), false);
    let mut refusal = origin::refusal(elf, path, &file_name).filter(|_| !is_included);
    if let Some(refusal) = refusal.take_if(|_| filter.functions.is_empty()) {
        return Err(refusal);
    }
    let is_foreign = refusal.is_some();
    let debug_file = if is_foreign { None } else { debug_file(elf, path) };
    let cache = debug_file.as_ref().map(ReadCache::new);
    let debug = cache.as_ref().and_then(|it| Elf::parse(it).ok());
    let debug = debug.as_ref().filter(|it| it.build_id() == elf.build_id());

    let text = Text::read(elf, debug).ok_or(NoSites::Format)?;
    let mut product = Product::new(&text, file_name, is_foreign);
    let is_wanted_file = |file: &str| {
        filter.is_in_scope("", "", file, crate::origin::is_own_file(file))
            || filter.lines.iter().any(|it| has_suffix(file, it.0))
    };
    let is_wanted = |Function { name, .. }: &Function| {
        product.defines_main(name)
            || filter.is_named(&name.text)
            || filter.is_in_scope(&name.text, &name.package, "", false)
    };
    let wanted: Vec<u64> =
        text.functions.iter().filter(|it| is_wanted(it)).map(|it| it.start).collect();
    let source = match debug {
        Some(debug) => Source::read(debug, &text, &wanted, &is_wanted_file),
        None if is_foreign => None,
        None => Source::read(elf, &text, &wanted, &is_wanted_file),
    };
    let source = source.unwrap_or_default();
    product.note_sources(&text, &source);

    let reader = Reader { text: &text, source: &source, product, filter };
    let found: Vec<_> =
        text.functions.iter().filter_map(|it| reader.read_function(it)).flatten().collect();
    match refusal {
        Some(refusal) if found.is_empty() => Err(refusal),
        None if found.is_empty() && elf.symbol_table().is_none() => Err(NoSites::Stripped),
        _ => Ok(found),
    }
}

/// See [`super::frames::place`].
pub(super) fn place(
    elf: &Elf<'_>,
    path: &Path,
    address: u64,
    offset: u64,
) -> Option<(String, Option<u64>)> {
    // The directory does not count, because a product may install its libraries in /usr/lib.
    let file_name = path.file_name()?.to_string_lossy();
    if let Some(NoSites::Foreign) = origin::refusal(elf, Path::new(""), &file_name) {
        return None;
    }

    let text = Text::read(elf, None)?;
    let Some(Function { name, .. }) = text.function_at(address) else {
        return Some((file_name.into_owned(), Some(offset)));
    };
    let is_own = Product::new(&text, file_name.into(), false).is_own(&Frame {
        name,
        file: &"".into(),
        line: 0,
    });
    is_own.then(|| (name.text.to_string(), None))
}

/// See [`super::frames::calls`].
pub(super) fn calls(elf: &Elf<'_>, path: &Path, addresses: &[u64]) -> Option<Vec<Vec<Call>>> {
    let file_name = path.file_name()?.to_string_lossy();
    let is_foreign = origin::refusal(elf, Path::new(""), &file_name).is_some();
    let text = Text::read(elf, None)?;
    let source = Source::read(elf, &text, addresses, &|_| false).unwrap_or_default();
    let product = Product::new(&text, file_name.into(), is_foreign);

    let call = |frame: &Frame<'_>| Call {
        function: frame.function().to_string(),
        file: frame.file.to_string(),
        line: frame.line,
        is_own: !frame.name.text.is_empty() && product.is_own(frame),
        takes_lock: frame.name.takes_lock(),
    };
    let calls_at = |address: &u64| match text.function_at(*address) {
        Some(function) => source.frames(function, *address).iter().map(call).collect(),
        None => Vec::new(),
    };
    Some(addresses.iter().map(calls_at).collect())
}

/// The site names of the functions at these sorted addresses.
pub(super) fn site_names(elf: &Elf<'_>, starts: &[u64]) -> Option<FxHashMap<u64, Arc<str>>> {
    let text = Text::read(elf, None)?;
    let source = Source::read(elf, &text, starts, &|_| false)?;
    let functions = starts.iter().filter_map(|it| text.function_at(*it));
    Some(functions.map(|it| (it.start, source.declaration(it).function())).collect())
}

/// The separate debug file, where GDB looks for it. The caller compares the build IDs.
fn debug_file(elf: &Elf<'_>, path: &Path) -> Option<File> {
    elf.build_id().ok()??;
    File::open(debug_paths(elf, path, "/".as_ref()).iter().find(|it| it.is_file())?).ok()
}

/// The places of a debug file, in the file system whose root is this ancestor of `path`.
fn debug_paths(elf: &Elf<'_>, path: &Path, root: &Path) -> Vec<PathBuf> {
    let (global, directory) = (root.join("usr/lib/debug"), path.parent().unwrap_or(root));
    let id = hex::encode(elf.build_id().ok().flatten().unwrap_or_default());
    let mut paths = Vec::from_iter(
        id.split_at_checked(2)
            .map(|(head, tail)| global.join(format!(".build-id/{head}/{tail}.debug"))),
    );

    if let Ok(Some((link, _))) = elf.gnu_debuglink()
        && let Ok(link) = str::from_utf8(link)
    {
        paths.extend([directory.join(link), directory.join(".debug").join(link)]);
        paths.extend(directory.strip_prefix(root).map(|it| global.join(it).join(link)));
    }
    paths
}

/// The separate debug file of an executable, which may lie within an unpacked image.
pub fn debug_file_of(path: &Path) -> Option<PathBuf> {
    let file = File::open(path).ok()?;
    let cache = ReadCache::new(&file);
    let elf = Elf::parse(&cache).ok()?;
    let has_same_id = |file: File| {
        Elf::parse(&ReadCache::new(&file)).is_ok_and(|it| it.build_id() == elf.build_id())
    };
    let mut paths = path.ancestors().flat_map(|root| debug_paths(&elf, path, root));
    paths.find(|it| it != path && it.is_file() && File::open(it).is_ok_and(has_same_id))
}

struct Reader<'a> {
    text: &'a Text<'a>,
    source: &'a Source,
    product: Product,
    filter: &'a Filter<'a>,
}

impl Reader<'_> {
    fn read_function(&self, function: &Function) -> Option<Vec<Candidate>> {
        let (source, start) = (self.source, function.start);
        let new = |kind, frame: &Frame<'_>, address: u64| Candidate {
            kind,
            function: frame.function(),
            package: self.product.package(frame).into(),
            file: frame.file.clone(),
            line: frame.line,
            bytes: 0,
            is_inlined: false,
            is_in_scope: self.is_in_scope(frame),
            point: Point { offset: function.offset + (address - start), is_preemptible: false },
        };
        // An operation belongs to the innermost wanted frame.
        let operation = |kind, frames: &[Frame<'_>], address| {
            frames.iter().find(|it| self.is_wanted(it)).map(|it| new(kind, it, address))
        };

        let mut found = Vec::new();
        let outer = source.declaration(function);
        let is_wanted = self.is_wanted(&outer);
        if is_wanted && !function.name.is_piece {
            let bytes = u32::try_from(function.end - start).ok()?;
            found.push(Candidate { bytes, ..new(Kind::Entry, &outer, start) });
        }

        for (entry, bytes, frames) in source.inlined_in(function) {
            if self.is_wanted(&frames[0]) {
                found.push(Candidate {
                    bytes,
                    is_inlined: true,
                    ..new(Kind::Entry, &frames[0], entry)
                });
            }
            if frames.iter().rposition(|it| it.name.sync == Some(Kind::Channel)) == Some(0) {
                found.extend(operation(Kind::Channel, &frames[1..], entry));
            }
        }

        let lines = source.statements(function, &self.filter.lines);
        found.extend(lines.map(|(address, frame)| new(Kind::Line, &frame, address)));
        if !is_wanted && found.is_empty() {
            return None;
        }

        let code = self.text.decode(function)?;
        for (index, instruction) in code.0.iter().enumerate() {
            let kind = self.text.sync_at(start, &code, index);
            if kind.is_none() && !instruction.is_atomic() {
                continue;
            }
            let frames = source.frames(function, start + u64::from(instruction.pc));
            let inlined = frames[..frames.len() - 1].iter().rev().find_map(|it| it.name.sync);
            // An inlined channel operation has its site at its entry.
            if let Some(kind) = kind.or(inlined).filter(|_| inlined != Some(Kind::Channel)) {
                let pc = if kind == Kind::Unlock { instruction.end() } else { instruction.pc };
                found.extend(operation(kind, &frames, start + u64::from(pc)));
            }
        }

        found.retain(|it| {
            code.index_of((it.point.offset - function.offset).cast_signed()).is_some()
        });
        Some(found)
    }

    fn is_in_scope(&self, frame: &Frame<'_>) -> bool {
        let (package, is_own) = (self.product.package(frame), self.product.is_own(frame));
        self.filter.is_in_scope(&frame.function(), package, frame.file, is_own)
    }

    fn is_wanted(&self, frame: &Frame<'_>) -> bool {
        !frame.name.text.is_empty()
            && (self.is_in_scope(frame) || self.filter.is_named(&frame.function()))
    }
}

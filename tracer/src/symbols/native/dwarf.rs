//! Reads source lines and inlined calls from DWARF. A damaged compilation unit is read up to the
//! first error.

use std::borrow::Cow;
use std::io::Read as _;
use std::path::PathBuf;
use std::sync::Arc;

use gimli::{AttributeValue, EndianSlice, LittleEndian, UnitOffset};
use object::{CompressionFormat, Object as _, ObjectSection as _};
use rustc_hash::FxHashMap;

use super::names::{NAME_BYTES_MAX, Name};
use super::text::{Function, Text};
use crate::symbols::{Elf, has_suffix};

/// With more debug information than this, uncompressed, only symbols are used.
const DEBUG_BYTES_MAX: u64 = 512 << 20;
/// Bounds the work per address.
const DEPTH_MAX: usize = 128;

type Slice<'a> = EndianSlice<'a, LittleEndian>;
type Dwarf<'a> = gimli::Dwarf<Slice<'a>>;
type Unit<'a> = gimli::Unit<Slice<'a>>;

/// A position in a function, which may be inlined.
pub(super) struct Frame<'a> {
    pub(super) name: &'a Name,
    pub(super) file: &'a Arc<str>,
    pub(super) line: u32,
}

impl Frame<'_> {
    /// With `debug = "line-tables-only"`, rustc omits the paths of inlined functions.
    pub(super) fn is_unqualified(&self) -> bool {
        self.name.package.is_empty() && self.file.ends_with(".rs")
    }

    /// The function's name. The source file's module stands in for an omitted path.
    pub(super) fn function(&self) -> Arc<str> {
        if !self.is_unqualified() {
            return self.name.text.clone();
        }
        let mut parts = self.file.trim_end_matches(".rs").rsplit('/');
        let module = parts.find(|it| !matches!(*it, "mod" | "lib" | "main" | "src"));
        format!("{}::{}", module.unwrap_or("crate"), self.name.text).into()
    }
}

/// An index into `Source::files`, and a line. The default value means an unknown location.
type Location = (u32, u32);

struct Row {
    address: u64,
    location: Location,
    is_statement: bool,
}

struct Inlined {
    name: Arc<Name>,
    caller: Option<usize>,
    call: Location,
    /// The start of its first range.
    start: u64,
    bytes: u32,
}

#[derive(Default)]
pub(super) struct Source {
    /// The source paths. The first entry is the empty path, which stands for an unknown file.
    files: Vec<Arc<str>>,
    unknown: Arc<str>,
    /// Sorted. A sequence ends with an unknown location.
    rows: Vec<Row>,
    inlined: Vec<Inlined>,
    /// The entry address and index of each inlined call; sorted.
    entries: Vec<(u64, usize)>,
    /// The innermost inlined call from each address on; sorted.
    innermost: Vec<(u64, Option<usize>)>,
}

impl Source {
    /// Reads the units that contain a `wanted` address (sorted) or a wanted file.
    pub(super) fn read(
        elf: &Elf<'_>,
        text: &Text<'_>,
        wanted: &[u64],
        is_wanted_file: &dyn Fn(&str) -> bool,
    ) -> Option<Source> {
        let mut budget = DEBUG_BYTES_MAX;
        let sections = gimli::DwarfSections::load(|id| section(elf, id, &mut budget).ok_or(()));
        let sections = sections.ok()?;
        let mut dwarf = sections.borrow(|it| EndianSlice::new(it, LittleEndian));
        dwarf.populate_abbreviations_cache(gimli::AbbreviationsCacheStrategy::Duplicates);

        let mut headers = dwarf.units();
        let headers = std::iter::from_fn(|| headers.next().ok()?);
        let units: Vec<_> = headers.filter_map(|it| dwarf.unit(it).ok()).collect();

        let (source, names, spans) = Default::default();
        let mut parser = Parser { dwarf: &dwarf, units: &units, text, source, names, spans };
        parser.source.files.push(Arc::default());
        let mut known = FxHashMap::default();
        for unit in &units {
            let mut is_wanted = false;
            let mut intern = |path: String| {
                let (index, is_wanted_file) = *known.entry(path).or_insert_with_key(|path| {
                    parser.source.files.push(path.as_str().into());
                    (parser.source.files.len() as u32 - 1, is_wanted_file(path))
                });
                is_wanted |= is_wanted_file;
                index
            };

            let count = unit.line_program.as_ref().map_or(0, |it| it.header().file_names().len());
            // Before DWARF 5, file indices start at 1, and index 0 is the unit's own name.
            let first = u64::from(unit.header.version() < 5);
            let paths = (first..first + count as u64).map(|it| path_of(&dwarf, unit, it));
            let mut files = vec![0; first as usize];
            files.extend(paths.map(|it| it.map_or(0, &mut intern)));

            let Ok(mut ranges) = dwarf.unit_ranges(unit) else { continue };
            while !is_wanted && let Ok(Some(range)) = ranges.next() {
                let next = wanted.get(wanted.partition_point(|it| *it < range.begin));
                is_wanted = range.begin > 0 && next.is_some_and(|it| *it < range.end);
            }
            if is_wanted {
                parser.add_rows(unit, &files);
                parser.add_inlined(unit, &files);
            }
        }

        Some(parser.finish())
    }

    fn frame<'a>(&'a self, name: &'a Name, (file, line): Location) -> Frame<'a> {
        Frame { name, file: self.files.get(file as usize).unwrap_or(&self.unknown), line }
    }

    fn innermost_at(&self, address: u64) -> Option<usize> {
        self.innermost[..self.innermost.partition_point(|it| it.0 <= address)].last()?.1
    }

    /// The frames at an address, innermost first. The last is `function`.
    pub(super) fn frames<'a>(&'a self, function: &'a Function, address: u64) -> Vec<Frame<'a>> {
        let row = self.rows[..self.rows.partition_point(|it| it.address <= address)].last();
        let mut location = row.map_or((0, 0), |it| it.location);
        let mut frames = Vec::new();
        for index in self.callers(self.innermost_at(address)) {
            frames.push(self.frame(&self.inlined[index].name, location));
            location = self.inlined[index].call;
        }
        frames.push(self.frame(&function.name, location));
        frames
    }

    fn callers(&self, index: Option<usize>) -> impl Iterator<Item = usize> {
        std::iter::successors(index, |it| self.inlined[*it].caller).take(DEPTH_MAX)
    }

    /// The first line of a function. Later rows at its address may belong to inlined calls.
    pub(super) fn declaration<'a>(&'a self, function: &'a Function) -> Frame<'a> {
        let outermost = self.callers(self.innermost_at(function.start)).last();
        let row = self.rows_of(function).iter().find(|it| it.location.1 != 0);
        let location = outermost.map(|it| self.inlined[it].call).or(row.map(|it| it.location));
        self.frame(&function.name, location.unwrap_or_default())
    }

    fn rows_of(&self, function: &Function) -> &[Row] {
        let before = |address| self.rows.partition_point(|it| it.address < address);
        &self.rows[before(function.start)..before(function.end)]
    }

    /// The entry address, the size and the frames of each call that is inlined in a function.
    pub(super) fn inlined_in<'a>(
        &'a self,
        function: &'a Function,
    ) -> impl Iterator<Item = (u64, u32, Vec<Frame<'a>>)> {
        let before = |address| self.entries.partition_point(|it| it.0 < address);
        let entries = &self.entries[before(function.start)..before(function.end)];
        entries.iter().filter_map(|&(entry, index)| {
            let Inlined { start, bytes, .. } = self.inlined[index];
            // A range may start with instructions of the prologue, which have no row of their own.
            let row = self.rows.get(self.rows.partition_point(|it| it.address < start))?;
            let depth = self.callers(self.innermost_at(row.address)).position(|it| it == index)?;
            Some((entry, bytes, self.frames(function, row.address).split_off(depth)))
        })
    }

    /// The first statement of each contiguous run of one of `lines`.
    pub(super) fn statements<'a>(
        &'a self,
        function: &'a Function,
        lines: &[(&str, u32)],
    ) -> impl Iterator<Item = (u64, Frame<'a>)> {
        let rows = if lines.is_empty() { &[] } else { self.rows_of(function) };
        rows.chunk_by(|a, b| a.location == b.location).filter_map(|run| {
            let &Row { address, location: (file, line), .. } =
                run.iter().find(|it| it.is_statement)?;
            let file = &self.files[file as usize];
            let is_named = lines.iter().any(|it| it.1 == line && has_suffix(file, it.0));
            is_named.then(|| (address, Frame { file, line, ..self.frames(function, address)[0] }))
        })
    }
}

/// Reads a debug section. The result is empty if the section is absent or not needed, and `None` if
/// it is damaged or exceeds the budget.
fn section<'a>(elf: &Elf<'a>, id: gimli::SectionId, budget: &mut u64) -> Option<Cow<'a, [u8]>> {
    let is_needed =
        !["loc", "mac", "names", "types", "aranges"].iter().any(|it| id.name().contains(it));
    let Some(section) = elf.section_by_name(id.name()).filter(|_| is_needed) else {
        return Some(Cow::default());
    };
    let size = section.compressed_file_range().ok()?.uncompressed_size;
    *budget = budget.checked_sub(size)?;
    let (stored, mut bytes) = (section.compressed_data().ok()?, Vec::new());
    let read = match stored.format {
        CompressionFormat::None => return Some(stored.data.into()),
        CompressionFormat::Zlib => {
            flate2::read::ZlibDecoder::new(stored.data).take(size).read_to_end(&mut bytes)
        }
        _ => zstd::Decoder::new(stored.data).ok()?.take(size).read_to_end(&mut bytes),
    };
    read.ok().map(|_| bytes.into())
}

fn path_of(dwarf: &Dwarf<'_>, unit: &Unit<'_>, index: u64) -> Option<String> {
    let header = unit.line_program.as_ref()?.header();
    let file = header.file(index)?;
    let directory = file.directory(header).filter(|_| file.directory_index() != 0);
    let directory = directory.and_then(|it| dwarf.attr_string(unit, it).ok());
    let mut path = PathBuf::new();
    for part in [unit.comp_dir, directory, dwarf.attr_string(unit, file.path_name()).ok()] {
        path.push(
            &*part.filter(|it| it.len() <= NAME_BYTES_MAX).unwrap_or_default().to_string_lossy(),
        );
    }
    // This drops `.` components.
    path.components().collect::<PathBuf>().into_os_string().into_string().ok()
}

struct Parser<'a> {
    dwarf: &'a Dwarf<'a>,
    units: &'a [Unit<'a>],
    text: &'a Text<'a>,
    source: Source,
    /// A cache of names, keyed by the address of the string.
    names: FxHashMap<*const u8, Arc<Name>>,
    /// The start, index and end of each range of an inlined call.
    spans: Vec<(u64, usize, u64)>,
}

impl<'a> Parser<'a> {
    fn add_rows(&mut self, unit: &Unit<'a>, files: &[u32]) -> Option<()> {
        let mut rows = unit.line_program.clone()?.rows();
        let mut is_live = None;
        while let Some((_, row)) = rows.next_row().ok()? {
            let (address, is_end) = (row.address(), row.end_sequence());
            // The sequence of a discarded function starts at a tombstone, and may run into live code.
            let is_kept = *is_live.get_or_insert_with(|| self.text.function_at(address).is_some());
            let file = files.get(row.file_index() as usize).copied().unwrap_or(0);
            let line = row.line().map_or(0, |it| it.get() as u32);
            if is_kept {
                let location = if is_end { (0, 0) } else { (file, line) };
                self.source.rows.push(Row {
                    address,
                    location,
                    is_statement: row.is_stmt() && !is_end,
                });
            }
            is_live = is_live.filter(|_| !is_end);
        }
        Some(())
    }

    fn add_inlined(&mut self, unit: &'a Unit<'a>, files: &[u32]) -> Option<()> {
        let mut entries = unit.entries_raw(None).ok()?;
        let mut entry = gimli::DebuggingInformationEntry::null();
        // The depths of the enclosing functions, and their indices if they are inlined.
        let mut stack: Vec<(isize, Option<usize>)> = Vec::new();
        let mut is_live = false;
        while !entries.is_empty() {
            let (depth, mut start) = (entries.next_depth(), entries.clone());
            let Some(abbreviation) = entries.read_abbreviation().ok()? else { continue };
            entries.skip_attributes(abbreviation.attributes()).ok()?;
            while stack.pop_if(|it| it.0 >= depth).is_some() {}

            let is_inlined = abbreviation.tag() == gimli::DW_TAG_inlined_subroutine;
            let is_function = abbreviation.tag() == gimli::DW_TAG_subprogram;
            if !(is_inlined && is_live || is_function && abbreviation.has_children()) {
                continue;
            }

            start.read_entry(&mut entry).ok()?;
            let mut ranges = self.dwarf.die_ranges(unit, &entry).ok();
            let ranges = std::iter::from_fn(|| ranges.as_mut()?.next().ok()?).take(1_024);
            let mut ranges = ranges
                .filter(|it| it.begin < it.end && self.text.function_at(it.begin).is_some())
                .peekable();
            let Some(start) = ranges.peek().map(|it| it.begin) else {
                // A declaration may be nested in a live function.
                is_live &= !stack.is_empty();
                continue;
            };

            is_live = true;
            let (index, caller) = (self.source.inlined.len(), stack.last().and_then(|it| it.1));
            stack.push((depth, is_inlined.then_some(index)));
            if is_function {
                continue;
            }

            let mut bytes = 0_u32;
            for range in ranges {
                self.spans.push((range.begin, index, range.end));
                bytes = bytes.saturating_add((range.end - range.begin) as u32);
            }

            let number = |name| entry.attr(name).and_then(|it| it.udata_value());
            let file = number(gimli::DW_AT_call_file).and_then(|it| files.get(it as usize));
            let call =
                (file.copied().unwrap_or(0), number(gimli::DW_AT_call_line).unwrap_or(0) as u32);
            let address = entry.attr_value(gimli::DW_AT_entry_pc);
            let address = address.and_then(|it| self.dwarf.attr_address(unit, it).ok()?);
            let name = self.name_of(unit, entry.attr_value(gimli::DW_AT_abstract_origin));
            self.source.entries.push((address.unwrap_or(start), index));
            self.source.inlined.push(Inlined {
                name: name.unwrap_or_default(),
                caller,
                call,
                start,
                bytes,
            });
        }
        Some(())
    }

    /// Follows references to the linkage name, or else to the plain name.
    fn name_of(
        &mut self,
        mut unit: &'a Unit<'a>,
        mut link: Option<AttributeValue<Slice<'a>>>,
    ) -> Option<Arc<Name>> {
        let mut name = None;
        // Follow references from a concrete instance to an abstract one, and then to a declaration.
        for _ in 0..4 {
            let offset: UnitOffset = match link {
                Some(AttributeValue::UnitRef(offset)) => offset,
                Some(AttributeValue::DebugInfoRef(offset)) => {
                    let after = self.units.partition_point(|it| it.header.offset().0 <= offset.0);
                    unit = self.units[..after].last()?;
                    offset.to_unit_offset(&unit.header)?
                }
                _ => break,
            };
            let entry = unit.entry(offset).ok()?;
            let text = |name| self.dwarf.attr_string(unit, entry.attr_value(name)?).ok();
            let linkage = text(gimli::DW_AT_linkage_name);
            name = linkage.or(name).or_else(|| text(gimli::DW_AT_name));
            link = entry.attr_value(gimli::DW_AT_specification);
            link = link
                .or(entry.attr_value(gimli::DW_AT_abstract_origin))
                .filter(|_| linkage.is_none());
        }
        let name = name.filter(|it| it.len() <= NAME_BYTES_MAX)?.slice();
        Some(self.names.entry(name.as_ptr()).or_insert_with(|| Arc::new(Name::new(name))).clone())
    }

    /// Sorts the tables, and flattens the nested ranges.
    fn finish(self) -> Source {
        let Parser { mut source, mut spans, .. } = self;
        source.rows.sort_by_key(|it| (it.address, it.location != (0, 0)));
        source.entries.sort_unstable();
        // A caller has a lower index than its callees.
        spans.sort_unstable();
        let mut open: Vec<(usize, u64)> = Vec::new();
        let mut reached = 0;
        for (start, index, end) in spans.into_iter().chain([(u64::MAX, 0, 0)]) {
            while let Some((_, end)) = open.pop_if(|it| it.1 <= start) {
                reached = end.max(reached);
                source.innermost.push((reached, open.last().map(|it| it.0)));
            }
            reached = start;
            source.innermost.push((start, (start < end).then_some(index)));
            open.push((index, end));
        }
        source
    }
}

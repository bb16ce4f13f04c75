//! The function table of Go 1.18 and later, as `runtime/symtab.go` reads it.

use std::fs::File;
use std::ops::Range;

use object::elf::R_X86_64_RELATIVE;
use object::read::elf::Rela as _;
use object::{LittleEndian as LE, Object, ObjectSection, ReadCache, ReadRef};

use crate::symbols::code::Code;
use crate::symbols::{Elf, relocations};

/// The header after the first byte of its magic number, which is the version.
const SIGNATURE: &[u8] = b"\xff\xff\xff\0\0\x01\x08";
const GO_1_18: u8 = 0xf0;
const GO_1_20: u8 = 0xf1;

/// The index of `gofunc` among the words of the module data, from Go 1.20 to 1.26.
const GOFUNC_WORD: usize = 40;

/// The index of `types`, from Go 1.20.
const TYPES_WORD: usize = 37;

const FUNC_FLAG_ASM: u8 = 4;
pub(super) const PCDATA_UNSAFE_POINT: usize = 0;
pub(super) const PCDATA_INL_TREE_INDEX: usize = 2;
const FUNCDATA_LOCALS_POINTER_MAPS: usize = 1;
const FUNCDATA_INL_TREE: usize = 3;

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?))
}

fn word(bytes: &[u8], index: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(index * 8..)?.first_chunk()?))
}

/// The string at offset `at`, which must be the start of a string. This rules out overlapping
/// strings, and so bounds their total size.
fn string_at(table: &[u8], at: u32) -> Option<&str> {
    let (before, rest) = table.split_at_checked(at as usize)?;
    before.last().is_none_or(|it| *it == 0).then_some(())?;
    std::ffi::CStr::from_bytes_until_nul(rest).ok()?.to_str().ok()
}

/// The file offset of `address`, and the size of the rest of its section.
fn locate(elf: &Elf<'_>, address: u64) -> Option<(u64, u64)> {
    elf.sections().filter(|it| it.address() != 0).find_map(|section| {
        let (offset, size) = section.file_range()?;
        let skipped = address.checked_sub(section.address()).filter(|it| *it < size)?;
        offset.checked_add(size).map(|_| (offset + skipped, size - skipped))
    })
}

/// The header's address, and the data from there on.
pub(super) fn find<'a>(elf: &Elf<'a>) -> Option<(u64, &'a [u8])> {
    // An external linker merges the table of a PIE into the last of these sections.
    [".gopclntab", ".data.rel.ro.gopclntab", ".data.rel.ro"].iter().find_map(|name| {
        let section = elf.section_by_name(name)?;
        let data = section.data().ok()?;
        let mut starts =
            memchr::memmem::find_iter(data, SIGNATURE).filter_map(|it| it.checked_sub(1));
        // The names follow the header.
        let is_header = |at: &usize| {
            matches!(data[*at], GO_1_18 | GO_1_20)
                && matches!(word(&data[*at..], 4), Some(72..=128))
        };
        let start = starts.find(is_header)?;
        Some((section.address().checked_add(start as u64)?, &data[start..]))
    })
}

/// The relocated `runtime.firstmoduledata`, which starts with these two pointers.
fn module_data(elf: &Elf<'_>, header: u64, names: u64) -> Option<Vec<u8>> {
    let section = [".go.module", ".noptrdata"].iter().find_map(|it| elf.section_by_name(it))?;
    let mut data = section.data().ok()?.to_vec();
    // Some linkers leave a pointer zero, and have its value only in the relocation's addend.
    for rela in relocations(elf).filter(|it| it.r_type(LE, false) == R_X86_64_RELATIVE) {
        let at = rela.r_offset(LE).wrapping_sub(section.address()) as usize;
        if let Some(pointer) = data.get_mut(at..).and_then(<[u8]>::first_chunk_mut) {
            *pointer = rela.r_addend(LE).to_le_bytes();
        }
    }
    let start = memchr::memmem::find(&data, [header, names].map(u64::to_le_bytes).as_flattened())?;
    Some(data.split_off(start))
}

/// The field `gofunc` of the module data. `table` holds the addresses of the pclntab.
///
/// Releases move this field without changing the magic number. Since Go 1.26 it points into the
/// pclntab, and the next field is the end of that table, which identifies both.
fn gofunc_address(module: &[u8], is_go_1_18: bool, table: Range<u64>) -> Option<u64> {
    let field = |index| word(module, index);
    let is_gofunc = |index: &usize| {
        let (start, end) = (field(*index).unwrap_or(0), field(index + 1).unwrap_or(0));
        table.start < start && start < end && end <= table.end
    };
    match (GOFUNC_WORD..GOFUNC_WORD + 16).find(is_gofunc) {
        _ if is_go_1_18 => field(GOFUNC_WORD - 2),
        Some(index) => field(index),
        // Before Go 1.26 the next field is the slice `textsectmap`, whose length equals its capacity.
        None => field(GOFUNC_WORD).filter(|_| field(GOFUNC_WORD + 2) == field(GOFUNC_WORD + 3)),
    }
}

/// A pc-value table: the end of each range of a function's code, and its value.
pub(super) struct Values(pub(super) Vec<(u32, i32)>);

impl Values {
    /// The value at `pc`, or -1 if the table has none, as in Go's runtime.
    pub(super) fn at(&self, pc: u32) -> i32 {
        self.0.get(self.0.partition_point(|it| it.0 <= pc)).map_or(-1, |it| it.1)
    }
}

/// A `runtime._func`.
pub(super) struct Func<'a> {
    /// Its offset from the start of the text.
    pub(super) entry: u32,
    /// The size of the code, including padding.
    pub(super) size: u32,
    pub(super) name: u32,
    pub(super) id: u8,
    pub(super) is_assembly: bool,
    pcsp: u32,
    pcfile: u32,
    pcln: u32,
    unit: u32,
    pcdata: &'a [u8],
    funcdata: &'a [u8],
}

impl Func<'_> {
    fn funcdata(&self, index: usize) -> Option<u32> {
        u32_at(self.funcdata, index * 4).filter(|it| *it != u32::MAX)
    }

    pub(super) fn has_locals_map(&self) -> bool {
        self.funcdata(FUNCDATA_LOCALS_POINTER_MAPS).is_some()
    }
}

/// A `runtime.inlinedCall`.
pub(super) struct InlinedCall {
    pub(super) name: u32,
    pub(super) id: u8,
    /// An instruction with the position of the call.
    pub(super) parent_pc: u32,
    /// Absent before Go 1.20.
    pub(super) start_line: Option<u32>,
}

pub(super) struct Table<'a> {
    cache: &'a ReadCache<&'a File>,
    is_go_1_18: bool,
    names: &'a [u8],
    units: &'a [u8],
    files: &'a [u8],
    values: &'a [u8],
    gofunc: &'a [u8],
    /// The file offset and size of the text.
    text: (u64, u64),
    pub(super) text_address: u64,
    /// The base of the offsets in type descriptors.
    pub(super) types_address: u64,
    /// In order of address, without overlap.
    pub(super) funcs: Vec<Func<'a>>,
}

impl<'a> Table<'a> {
    /// Parses the result of [`find`]; `None` if it is damaged.
    pub(super) fn parse(elf: &Elf<'a>, (address, data): (u64, &'a [u8])) -> Option<Self> {
        let is_go_1_18 = data[0] == GO_1_18;
        let part = |index| data.get(word(data, index)? as usize..word(data, index + 1)? as usize);

        // Since Go 1.26, the header lacks the start of the text.
        let module = module_data(elf, address, address.checked_add(word(data, 4)?)?)?;
        let (min_pc, text) = (word(&module, 20)?, word(&module, 22)?);
        let gofunc =
            gofunc_address(&module, is_go_1_18, address..address.checked_add(data.len() as u64)?)?;
        let (offset, size) = locate(elf, gofunc)?;

        let functab = data.get(word(data, 8)? as usize..)?;
        (text.checked_add(u32_at(functab, 0)?.into())? == min_pc).then_some(())?;
        let func = |index: usize| {
            let entry = u32_at(functab, index * 8)?;
            let record = functab.get(u32_at(functab, index * 8 + 4)? as usize..)?;
            let (fixed, rest) = record.split_at_checked(if is_go_1_18 { 40 } else { 44 })?;
            let [id, flags, _, funcdata_count] = *fixed.last_chunk()?;
            let (pcdata, rest) = rest.split_at_checked(u32_at(fixed, 28)? as usize * 4)?;
            (u32_at(fixed, 0)? == entry).then_some(Func {
                entry,
                size: u32_at(functab, index * 8 + 8)?.checked_sub(entry)?,
                name: u32_at(fixed, 4)?,
                id,
                is_assembly: flags & FUNC_FLAG_ASM != 0,
                pcsp: u32_at(fixed, 16)?,
                pcfile: u32_at(fixed, 20)?,
                pcln: u32_at(fixed, 24)?,
                unit: u32_at(fixed, 32)?,
                pcdata,
                funcdata: rest.get(..usize::from(funcdata_count) * 4)?,
            })
        };

        let table = Table {
            cache: elf.data(),
            is_go_1_18,
            names: part(4)?,
            units: part(5)?,
            files: part(6)?,
            values: part(7)?,
            gofunc: elf.data().read_bytes_at(offset, size).ok()?,
            text: locate(elf, text)?,
            text_address: text,
            types_address: word(&module, if is_go_1_18 { TYPES_WORD - 2 } else { TYPES_WORD })?,
            funcs: (0..word(data, 1)? as usize).map(func).collect::<Option<_>>()?,
        };

        let last = table.funcs.last()?;
        let end = u64::from(last.entry + last.size);
        (end <= table.text.1 && table.text.0 + end <= elf.data().len().ok()?).then_some(table)
    }

    pub(super) fn name(&self, offset: u32) -> Option<&'a str> {
        string_at(self.names, offset)
    }

    /// The key for [`Table::file`] of a value of [`Table::files`].
    pub(super) fn file_key(&self, func: &Func<'_>, index: i32) -> Option<u32> {
        u32_at(self.units, (func.unit as usize + usize::try_from(index).ok()?) * 4)
    }

    pub(super) fn file(&self, key: u32) -> Option<&'a str> {
        string_at(self.files, key)
    }

    /// The file offset of the function's code.
    pub(super) fn offset(&self, func: &Func<'_>) -> u64 {
        self.text.0 + u64::from(func.entry)
    }

    /// Decodes a function up to the end of its line table, which excludes the padding. Returns
    /// `None` unless every line starts at an instruction boundary.
    pub(super) fn code(&self, func: &Func<'_>, lines: &Values) -> Option<Code<'a>> {
        let (&(size, _), earlier) = lines.0.split_last()?;
        let code = Code::decode(self.cache.read_bytes_at(self.offset(func), size.into()).ok()?)?;
        let mut instructions = code.0.iter();
        earlier.iter().all(|end| instructions.any(|it| it.pc == end.0)).then_some(code)
    }

    /// The function's pc-to-file table, decoded for at least its first `bytes` bytes.
    pub(super) fn files(&self, func: &Func<'_>, bytes: u32) -> Option<Values> {
        self.values(func, func.pcfile, bytes)
    }

    pub(super) fn lines(&self, func: &Func<'_>) -> Option<Values> {
        self.values(func, func.pcln, u32::MAX)
    }

    /// The size of the function's frame at each instruction, without the return address.
    pub(super) fn frame_sizes(&self, func: &Func<'_>) -> Option<Values> {
        self.values(func, func.pcsp, u32::MAX)
    }

    pub(super) fn pcdata(&self, func: &Func<'_>, index: usize) -> Option<Values> {
        self.values(func, u32_at(func.pcdata, index * 4).unwrap_or(0), u32::MAX)
    }

    /// Decodes pairs of varints: a zigzag change of the value, and the length of its range.
    fn values(&self, func: &Func<'_>, offset: u32, bytes: u32) -> Option<Values> {
        let mut at = offset as usize;
        let mut varint = || {
            let (mut value, mut shift) = (0, 0);
            while shift < 32 && at < self.values.len() {
                let byte = self.values[at];
                value |= u32::from(byte & 0x7f) << shift;
                (at, shift) = (at + 1, shift + 7);
                if byte < 0x80 {
                    return Some(value);
                }
            }
            None
        };
        let (mut ranges, mut pc, mut value) = (Vec::new(), 0_u32, -1_i32);
        while offset != 0 && pc < bytes {
            let change = varint()?;
            if change == 0 && pc != 0 {
                break;
            }
            value = value.wrapping_add((change >> 1) as i32 ^ -((change & 1) as i32));
            let length = varint()?;
            if length == 0 || length > func.size - pc {
                return None;
            }
            pc += length;
            ranges.push((pc, value));
        }
        Some(Values(ranges))
    }

    pub(super) fn inlined_call(&self, func: &Func<'_>, index: usize) -> Option<InlinedCall> {
        let (size, id, name) = if self.is_go_1_18 { (20, 2, 12) } else { (16, 0, 4) };
        let start = func.funcdata(FUNCDATA_INL_TREE)? as usize + index * size;
        let call = self.gofunc.get(start..start + size)?;
        Some(InlinedCall {
            name: u32_at(call, name)?,
            id: call[id],
            parent_pc: u32_at(call, name + 4)?,
            start_line: u32_at(call, name + 8),
        })
    }
}

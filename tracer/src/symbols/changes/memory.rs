//! A binary's initial memory: its sections, variables and pointers.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use object::read::elf::{Rela as _, Sym as _};
use object::{LittleEndian as LE, Object as _, ObjectKind, ObjectSection as _, ReadRef as _};
use object::{SectionKind, elf};

use crate::symbols::native::{ENDBR64, strings_of};
use crate::symbols::{Elf, relocations};

/// Prefixes of the sections that describe the build or its layout.
const METADATA: [&str; 6] =
    [".note", ".eh_frame", ".gopclntab", ".data.rel.ro.gopclntab", ".tbss", ".gnu."];
/// Since Go 1.27, type descriptors and function values are not in `.rodata`.
const GO_CONSTANTS: [&str; 2] = [".go.type", ".go.func"];
const SOURCE_SUFFIXES: [&str; 7] = [".c", ".cc", ".cpp", ".cxx", ".h", ".hh", ".hpp"];
const STRING_BYTES_MAX: usize = 4_096;
/// Imported symbols get synthetic addresses from here on.
const IMPORTS: u64 = 1 << 62;

pub(super) struct Section<'a> {
    pub(super) name: &'a str,
    pub(super) kind: SectionKind,
    pub(super) range: Range<u64>,
    /// Empty for `.bss`.
    bytes: &'a [u8],
}

impl Section<'_> {
    /// Whether it holds initialised data of the program.
    pub(super) fn is_data(&self) -> bool {
        self.is_constant() || self.kind == SectionKind::Data
    }

    pub(super) fn is_constant(&self) -> bool {
        self.name.starts_with(".rodata")
            || self.name.starts_with(".data.rel.ro")
            || GO_CONSTANTS.contains(&self.name)
    }
}

/// A data symbol or an import. The address of a thread-local is its negative offset from `fs`.
pub(super) struct Variable {
    pub(super) name: Arc<str>,
    pub(super) range: Range<u64>,
}

#[derive(Clone, Copy)]
pub(super) struct Pointer {
    pub(super) target: u64,
    /// 8, or 4 in a table of relative offsets.
    pub(super) bytes: u64,
}

#[derive(Default)]
pub(super) struct Memory<'a> {
    /// The file is not position-independent, so no relocations tell addresses from numbers.
    pub(super) is_fixed: bool,
    /// The base of the offsets in Go's type descriptors.
    pub(super) go_types: u64,
    /// Sorted by address.
    sections: Vec<Section<'a>>,
    pub(super) variables: BTreeMap<u64, Variable>,
    pub(super) pointers: BTreeMap<u64, Pointer>,
}

impl<'a> Memory<'a> {
    /// `None` if a section is damaged.
    pub(super) fn read(elf: &Elf<'a>) -> Option<Self> {
        let mut memory =
            Memory { is_fixed: elf.kind() == ObjectKind::Executable, ..Self::default() };
        let mut unread = elf.data().len().ok()?;
        for section in elf.sections().filter(|it| it.address() != 0 && it.size() != 0) {
            let (name, start) = (section.name().ok()?, section.address());
            if !METADATA.iter().any(|it| name.starts_with(it)) {
                let end = start.checked_add(section.size()).filter(|it| *it < IMPORTS)?;
                // Go's build metadata is ignored too, but zero-sized variables point into it.
                let is_go_metadata = name.starts_with(".go.") && !GO_CONSTANTS.contains(&name);
                let bytes = if is_go_metadata { &[] } else { section.data().ok()? };
                // Overlapping sections could otherwise exhaust our memory.
                unread = unread.checked_sub(bytes.len() as u64)?;
                memory.sections.push(Section {
                    name,
                    kind: section.kind(),
                    range: start..end,
                    bytes,
                });
            }
        }
        memory.sections.sort_by_key(|it| it.range.start);

        if memory.is_fixed {
            memory.pointers = memory.guess_pointers();
        }
        memory.relocate(elf);
        Some(memory)
    }

    /// Takes each aligned word that holds a valid address for a pointer.
    fn guess_pointers(&self) -> BTreeMap<u64, Pointer> {
        let slots = self.sections.iter().filter(|it| it.is_data()).flat_map(|it| {
            (it.range.start.next_multiple_of(8)..it.range.start + it.bytes.len() as u64).step_by(8)
        });
        let pointer = |slot| {
            let target = self.word(slot)?;
            self.section(target).map(|_| (slot, Pointer { target, bytes: 8 }))
        };
        slots.filter_map(pointer).collect()
    }

    fn relocate(&mut self, elf: &Elf<'_>) {
        let table = elf.elf_dynamic_symbol_table();
        let name_at = strings_of(elf, table);
        for rela in relocations(elf).filter(|it| it.r_type(LE, false) != elf::R_X86_64_COPY) {
            let index = rela.r_sym(LE, false);
            let target = match table.symbols().get(index as usize).filter(|_| index != 0) {
                Some(symbol) if symbol.is_undefined(LE) || symbol.st_type() == elf::STT_TLS => {
                    let start = IMPORTS + u64::from(index);
                    self.variables.entry(start).or_insert_with(|| Variable {
                        name: String::from_utf8_lossy(name_at(symbol.st_name(LE))).into(),
                        range: start..start + 1,
                    });
                    start
                }
                Some(symbol) => symbol.st_value(LE).wrapping_add_signed(rela.r_addend(LE)),
                None => rela.r_addend(LE).cast_unsigned(),
            };
            self.pointers.insert(rela.r_offset(LE), Pointer { target, bytes: 8 });
        }
    }

    pub(super) fn contents(&self) -> impl Iterator<Item = &[u8]> {
        self.sections.iter().map(|it| it.bytes)
    }

    pub(super) fn section(&self, address: u64) -> Option<&Section<'a>> {
        let index = self.sections.partition_point(|it| it.range.end <= address);
        self.sections.get(index).filter(|it| it.range.contains(&address))
    }

    pub(super) fn variable(&self, address: u64) -> Option<&Variable> {
        let (_, variable) = self.variables.range(..=address).next_back()?;
        variable.range.contains(&address).then_some(variable)
    }

    /// The initialised bytes at `address`, at most `size` of them.
    pub(super) fn bytes(&self, address: u64, size: u64) -> &'a [u8] {
        let rest = |it: &Section<'a>| it.bytes.get((address - it.range.start) as usize..);
        let rest = self.section(address).and_then(rest).unwrap_or_default();
        &rest[..rest.len().min(size as usize)]
    }

    fn word(&self, address: u64) -> Option<u64> {
        Some(u64::from_le_bytes(*self.bytes(address, 8).first_chunk()?))
    }

    pub(super) fn pointer(&self, slot: u64) -> Option<u64> {
        self.pointers.get(&slot).map(|it| it.target)
    }

    /// Adds the 32-bit offset at `slot` to `base`.
    pub(super) fn relative(&self, base: u64, slot: u64) -> Option<u64> {
        base.checked_add_signed(i32::from_le_bytes(*self.bytes(slot, 4).first_chunk()?).into())
    }

    /// The target of a GOT slot or a PLT entry.
    pub(super) fn binding(&self, address: u64) -> Option<u64> {
        match self.section(address)?.name {
            ".got" | ".got.plt" => self.pointer(address),
            ".plt" | ".plt.got" | ".plt.sec" | ".iplt" => {
                let start = if self.bytes(address, 4) == ENDBR64 { address + 4 } else { address };
                let jump = memchr::memmem::find(self.bytes(start, 8), &[0xff, 0x25])? as u64;
                self.pointer(self.relative(start + jump + 6, start + jump + 2)?)
            }
            _ => None,
        }
    }

    /// The constant, NUL-terminated text at `address`.
    pub(super) fn c_string(&self, address: u64) -> Option<&'a str> {
        self.section(address).filter(|it| it.is_constant() && self.pointer(address).is_none())?;
        let bytes = self.bytes(address, STRING_BYTES_MAX as u64);
        str::from_utf8(&bytes[..memchr::memchr(0, bytes)?]).ok()
    }

    /// Whether `address` holds an expansion of `__FILE__`.
    pub(super) fn is_source_path(&self, address: u64) -> bool {
        let path = self.c_string(address).filter(|it| !it.contains(' '));
        path.is_some_and(|path| SOURCE_SUFFIXES.iter().any(|it| path.ends_with(it)))
    }

    /// Whether `address` holds a `core::panic::Location`, which starts with a path.
    pub(super) fn is_rust_location(&self, address: u64) -> bool {
        let path = || Some(self.bytes(self.pointer(address)?, self.word(address.checked_add(8)?)?));
        path().is_some_and(|it| it.ends_with(b".rs") || it.ends_with(b".rs\0"))
    }

    /// Whether `address` holds the dictionary of a Go generic instance, which lists types.
    pub(super) fn is_go_dictionary(&self, address: u64) -> bool {
        let is_type = |slot| self.pointer(slot).and_then(|it| self.go_type_name(it)).is_some();
        self.section(address).is_some_and(Section::is_constant)
            && is_type(address)
            && is_type(address + 8)
    }

    /// The type's name, if `address` holds a Go `abi.Type` or `abi.ITab`. The type's hash is
    /// unstable, because it covers the serial number of a local type.
    pub(super) fn go_type_name(&self, address: u64) -> Option<&'a [u8]> {
        const CONCRETE_TYPE: u64 = 8;
        const HASH: u64 = 16;
        const GC_DATA: u64 = 32;
        const NAME: u64 = 40;

        let of_type = |address: u64| {
            let [.., align, field_align, kind] = *self.bytes(address, 24).first_chunk::<24>()?;
            let has_alignment = matches!(align, 1 | 2 | 4 | 8) && align == field_align;
            self.pointer(address + GC_DATA)
                .filter(|_| has_alignment && matches!(kind & 31, 1..=26))?;

            // An `abi.Name` has flags and a varint length, whose first byte is a lower bound.
            let name = self.relative(self.go_types, address + NAME)?;
            let [_, length] = *self.bytes(name, 2).first_chunk()?;
            Some(self.bytes(name + 2, length.into()))
        };

        self.section(address).filter(|it| it.is_constant())?;
        of_type(address).or_else(|| {
            let concrete = self.pointer(address + CONCRETE_TYPE)?;
            of_type(concrete)
                .filter(|_| self.bytes(concrete + HASH, 4) == self.bytes(address + HASH, 4))
        })
    }
}

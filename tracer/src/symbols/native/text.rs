//! The functions of a binary, and the targets of their calls.

use std::fs::File;

use object::elf::{self, FileHeader64, PF_X, PT_LOAD, STT_FUNC, STT_GNU_IFUNC};
use object::read::elf::{ProgramHeader as _, Rela as _, Sym as _, SymbolTable};
use object::{LittleEndian as LE, Object as _, ObjectSection as _, ReadCache};
use rustc_hash::{FxHashMap, FxHashSet};

use super::names::{NAME_BYTES_MAX, Name, slow_path_of};
use crate::symbols::code::{Code, Instruction, NEARBY, Op};
use crate::symbols::{Elf, Kind, relocations};

/// Linkers emit one or two executable segments. A damaged file could have thousands.
const SEGMENTS_MAX: usize = 4;
/// The maximum size of an instance of `core::mem::drop`, which only calls a destructor.
const DROP_BYTES_MAX: u64 = 64;
pub(in crate::symbols) const ENDBR64: &[u8] = &[0xf3, 0x0f, 0x1e, 0xfa];

type Symbols<'a> = SymbolTable<'a, FileHeader64<LE>, &'a ReadCache<&'a File>>;

/// A function symbol. Functions do not overlap.
pub(super) struct Function {
    pub(super) name: Name,
    pub(super) start: u64,
    pub(super) end: u64,
    /// The file offset of `start`.
    pub(super) offset: u64,
}

struct Segment<'a> {
    address: u64,
    offset: u64,
    bytes: &'a [u8],
}

#[derive(Default)]
pub(super) struct Text<'a> {
    /// Sorted by address.
    pub(super) functions: Vec<Function>,
    segments: Vec<Segment<'a>>,
    /// The contents of `.got`, by address.
    slots: FxHashMap<u64, u64>,
    /// The GOT slots that are bound by name.
    imports: FxHashMap<u64, Name>,
}

impl Instruction<'_> {
    /// An `xchg` with memory is atomic without a prefix.
    pub(super) fn is_atomic(&self) -> bool {
        self.op == Op::Atomic || matches!(self.body, [0x86 | 0x87, ..0xc0, ..])
    }

    /// Whether it is a `mov` or `lea` whose destination is not `rax`.
    fn preserves_rax(&self) -> bool {
        match self.body {
            [0x88 | 0x89 | 0xc6 | 0xc7, modrm, ..] => modrm & 0xc7 != 0xc0,
            [0x8b | 0x8d, modrm, ..] => modrm & 0x38 != 0,
            body => matches!(body, [0xb9..=0xbf, ..]),
        }
    }

    /// The address that its trailing 32-bit displacement refers to, in the function at `start`.
    fn operand(&self, start: u64) -> Option<u64> {
        let displacement = i32::from_le_bytes(*self.body.last_chunk()?);
        (start + u64::from(self.end())).checked_add_signed(displacement.into())
    }
}

/// The string table is read whole, because the cache would make one syscall per name.
pub(in crate::symbols) fn strings_of<'a>(
    elf: &Elf<'a>,
    table: &Symbols<'a>,
) -> impl Fn(u32) -> &'a [u8] + use<'a> {
    let strings = elf.section_by_index(table.string_section()).and_then(|it| it.data());
    let strings = strings.unwrap_or_default();
    move |offset| {
        let rest = strings.get(offset as usize..).unwrap_or_default();
        &rest[..memchr::memchr(0, &rest[..rest.len().min(NAME_BYTES_MAX)]).unwrap_or(0)]
    }
}

impl<'a> Text<'a> {
    /// Prefers the symbols of a debug file. `None` if a segment is truncated.
    pub(super) fn read(elf: &Elf<'a>, debug: Option<&Elf<'_>>) -> Option<Self> {
        let mut text = Text::default();
        let segments = elf.elf_program_headers().iter();
        let segments =
            segments.filter(|it| it.p_type(LE) == PT_LOAD && it.p_flags(LE) & PF_X == PF_X);
        for segment in segments.take(SEGMENTS_MAX) {
            let (address, bytes) = (segment.p_vaddr(LE), segment.data(LE, elf.data()).ok()?);
            address.checked_add(bytes.len() as u64)?;
            text.segments.push(Segment { address, offset: segment.p_offset(LE), bytes });
        }

        let dynamic = elf.elf_dynamic_symbol_table();
        match debug {
            Some(debug) => text.add_functions(debug, debug.elf_symbol_table()),
            None if elf.elf_symbol_table().is_empty() => text.add_functions(elf, dynamic),
            None => text.add_functions(elf, elf.elf_symbol_table()),
        }

        if let Some(got) = elf.section_by_name(".got") {
            let values = got.data().unwrap_or_default().as_chunks().0.iter();
            let addresses = (got.address()..u64::MAX).step_by(8);
            text.slots = addresses.zip(values.map(|it| u64::from_le_bytes(*it))).collect();
        }

        let name_at = strings_of(elf, dynamic);
        for rela in relocations(elf) {
            let slot = rela.r_offset(LE);
            match rela.r_type(LE, false) {
                elf::R_X86_64_RELATIVE => {
                    text.slots.entry(slot).and_modify(|it| *it = rela.r_addend(LE).cast_unsigned());
                }
                elf::R_X86_64_GLOB_DAT | elf::R_X86_64_JUMP_SLOT => {
                    let symbol = dynamic.symbols().get(rela.r_sym(LE, false) as usize);
                    text.imports
                        .extend(symbol.map(|it| (slot, Name::new(name_at(it.st_name(LE))))));
                }
                _ => {}
            }
        }

        for index in 0..text.functions.len() {
            if let Some(kind) = text.dropped_by(&text.functions[index]) {
                text.functions[index].name.sync = Some(kind);
            }
        }
        Some(text)
    }

    fn add_functions<'b>(&mut self, elf: &Elf<'b>, table: &Symbols<'b>) {
        let name_at = strings_of(elf, table);
        let of_type = |kind| table.symbols().iter().filter(move |it| it.st_type() == kind);
        let resolvers: FxHashSet<u64> = of_type(STT_GNU_IFUNC).map(|it| it.st_value(LE)).collect();
        let symbols = of_type(STT_FUNC).filter(|it| !it.is_undefined(LE) && it.st_size(LE) > 0);
        let mut symbols: Vec<_> =
            symbols.map(|it| (it.st_value(LE), name_at(it.st_name(LE)), it.st_size(LE))).collect();
        // The shortest alias is the public one, as with `malloc` and `__libc_malloc`.
        symbols.sort_unstable_by_key(|it| (it.0, it.1.len(), it.1));
        symbols.dedup_by_key(|it| it.0);
        for (index, &(start, name, size)) in symbols.iter().enumerate() {
            let Some((offset, bytes)) = self.at(start) else { continue };
            let next = symbols.get(index + 1).map_or(u64::MAX, |it| it.0);
            let end = next.min(start + size.min(bytes.len() as u64));
            if !resolvers.contains(&start) {
                self.functions.push(Function { name: Name::new(name), start, end, offset });
            }
        }
    }

    /// The file offset of an address, and the rest of its segment.
    fn at(&self, address: u64) -> Option<(u64, &'a [u8])> {
        self.segments.iter().find_map(|segment| {
            let skipped = address.checked_sub(segment.address)?;
            let rest = segment.bytes.get(skipped as usize..).filter(|it| !it.is_empty())?;
            Some((segment.offset + skipped, rest))
        })
    }

    /// `None` if the function may contain data, as hand-written assembly can.
    pub(super) fn decode(&self, function: &Function) -> Option<Code<'a>> {
        let bytes = self.at(function.start)?.1;
        let code = Code::decode(&bytes[..(function.end - function.start) as usize])?;
        // Require a jump, return or call: a table of small numbers also decodes, but has none.
        code.0.iter().any(|it| matches!(it.op, Op::Jump(_) | Op::Call(_))).then_some(code)
    }

    /// The function that contains an address.
    pub(super) fn function_at(&self, address: u64) -> Option<&Function> {
        let function = self.functions.get(self.functions.partition_point(|it| it.end <= address));
        function.filter(|it| it.start <= address)
    }

    /// The target of a call or a tail call, in the function at `start`.
    fn callee(&self, start: u64, code: &Code<'_>, index: usize) -> Option<&Name> {
        let local =
            |address| Some(&self.function_at(address).filter(|it| it.start == address)?.name);
        let bound = |slot| self.imports.get(&slot).or_else(|| local(*self.slots.get(&slot)?));
        let direct = |address| {
            local(address).or_else(|| {
                // A PLT entry.
                let stub = self.at(address)?.1;
                let jump =
                    Instruction::decode(stub, if stub.starts_with(ENDBR64) { 4 } else { 0 })?;
                bound(jump.body.starts_with(&[0xff, 0x25]).then(|| jump.operand(address))??)
            })
        };
        let call = &code.0[index];
        match call.body {
            [0xe8 | 0xe9, ..] => direct(call.operand(start)?),
            [0xff, 0x15 | 0x25, ..] => bound(call.operand(start)?),
            // Unoptimised Rust loads the address into `rax` first.
            [0xff, 0xd0] => {
                let load =
                    code.0[..index].iter().rev().take(NEARBY).find(|it| !it.preserves_rax())?;
                match load.bytes {
                    [0x48, 0x8d, 0x05, ..] => direct(load.operand(start)?),
                    [0x48, 0x8b, 0x05, ..] => bound(load.operand(start)?),
                    _ => None,
                }
            }
            _ => None,
        }
    }

    /// The operation of an instance of `core::mem::drop`, whose legacy symbol omits the type.
    fn dropped_by(&self, function: &Function) -> Option<Kind> {
        let is_small = function.end - function.start <= DROP_BYTES_MAX;
        let code = (is_small && &*function.name.text == "core::mem::drop")
            .then(|| self.decode(function))??;
        self.callee(function.start, &code, code.next_control(0)?)?.sync
    }

    /// The operation that an instruction performs, as a call or as the fast path of a lock.
    pub(super) fn sync_at(&self, start: u64, code: &Code<'_>, index: usize) -> Option<Kind> {
        if code.0[index].is_atomic() {
            let branch = code.next_control(index + 1)?;
            let Op::Branch(_, target) = code.0[branch].op else { return None };
            let slow_path =
                |from| slow_path_of(&self.callee(start, code, code.next_control(from)?)?.text);
            return slow_path(code.index_of(target)?).or_else(|| slow_path(branch + 1));
        }
        let kind = self.callee(start, code, index)?.sync?;
        // An unlock site follows the call, so a tail call, which never returns here, has none.
        (kind != Kind::Unlock || matches!(code.0[index].op, Op::Call(_))).then_some(kind)
    }
}

//! Splits a function's machine code into an address-independent shape and its references.

use std::hash::{DefaultHasher, Hasher as _};
use std::ops::Range;
use std::sync::Arc;

use super::memory::Memory;
use crate::arch::decode::layout;
use crate::symbols::code::{Instruction, Op};

/// `rdi`, `rsi`, `rdx`, `rcx`, `r8` and `r9`.
const ARGUMENT_REGISTERS: [u8; 6] = [7, 6, 2, 1, 8, 9];
/// The values that may be addresses in a non-PIE executable, and offsets of thread-locals.
const ABSOLUTE_ADDRESSES: Range<i64> = 0x20_0000..0x8000_0000;
const TLS_OFFSETS: Range<i64> = -0x10_0000..0;
const PREFIX_FS: u8 = 0x64;

/// The name of the function that starts at an address.
type NameAt<'a> = &'a dyn Fn(u64) -> Option<&'a Arc<str>>;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Language {
    /// Also C++ and assembly.
    C,
    Go,
    Rust,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Access {
    /// The target is called, or its address is taken.
    Address,
    /// At most this many bytes are loaded or stored.
    Bytes(u8),
    /// An absolute address, the offset of a thread-local, or just a number.
    Ambiguous,
}

pub(super) struct Reference {
    pub(super) target: u64,
    pub(super) access: Access,
}

pub(super) struct Body {
    pub(super) range: Range<u64>,
    /// A hash of the instructions without padding, references and line numbers.
    pub(super) shape: u64,
    pub(super) references: Vec<Reference>,
    /// The offset of each instruction other than padding.
    offsets: Vec<u32>,
}

impl Body {
    pub(super) fn read<'a>(
        memory: &'a Memory<'a>,
        name_at: NameAt<'a>,
        range: Range<u64>,
        language: Language,
    ) -> Body {
        let size = (range.end - range.start).min(u32::MAX.into());
        let code = decode(memory.bytes(range.start, size));
        let is_native = language != Language::Go;
        let reader = Reader {
            memory,
            name_at,
            start: range.start,
            has_absolute_addresses: is_native && memory.is_fixed,
            has_tls: is_native && code.iter().any(|it| it.prefixes().contains(&PREFIX_FS)),
        };

        let offsets = code.iter().map(|it| it.pc).collect();
        let mut body = Body { range, shape: 0, references: Vec::new(), offsets };
        let mut shape = Vec::new();
        for block in code.split_inclusive(|it| it.op != Op::Plain) {
            let line = if language == Language::C { reader.line_argument(block) } else { None };
            for instruction in block.iter().filter(|it| line != Some(it.pc)) {
                body.add(&reader, instruction, &mut shape);
            }
        }

        let mut hasher = DefaultHasher::new();
        hasher.write(&shape);
        Body { shape: hasher.finish(), ..body }
    }

    /// The index of the instruction at `address`, which padding does not affect.
    pub(super) fn position(&self, address: u64) -> usize {
        self.offsets.partition_point(|it| u64::from(*it) < address - self.range.start)
    }

    fn add(&mut self, reader: &Reader<'_>, instruction: &Instruction<'_>, shape: &mut Vec<u8>) {
        if let Some(target) = reader.branch_target(instruction) {
            // Short and near jumps get the same opcode.
            shape.push(match instruction.op {
                Op::Branch(condition, _) => 0x70 | condition,
                Op::Call(_) => 0xe8,
                _ => 0xe9,
            });
            match self.range.contains(&target) {
                true => shape.extend(self.position(target).to_le_bytes()),
                false => self.references.push(Reference { target, access: Access::Address }),
            }
            return;
        }

        let start = shape.len();
        shape.extend(instruction.bytes);
        for (offset, mut reference) in reader.operands(instruction) {
            shape[start + offset..][..4].fill(0);
            if let Some(target) = reader.memory.binding(reference.target) {
                reference = Reference { target, access: Access::Address };
            }
            self.references.push(reference);
        }
    }
}

/// The instructions other than padding. An invalid byte stands for itself.
fn decode(function: &[u8]) -> Vec<Instruction<'_>> {
    let (mut code, mut pc) = (Vec::new(), 0);
    while let Some(bytes) = function.get(pc as usize..=pc as usize) {
        let invalid = Instruction { pc, op: Op::Plain, bytes, body: bytes, jumps: 0 };
        let instruction = Instruction::decode(function, pc).unwrap_or(invalid);
        pc = instruction.end();

        let is_padding = matches!(instruction.bytes, [0x90 | 0xcc] | [0x66, 0x90])
            || matches!(instruction.body, [0x0f, 0x1f, ..]);
        if !is_padding {
            code.push(instruction);
        }
    }
    code
}

struct Reader<'a> {
    memory: &'a Memory<'a>,
    name_at: NameAt<'a>,
    start: u64,
    has_absolute_addresses: bool,
    has_tls: bool,
}

impl Reader<'_> {
    fn branch_target(&self, instruction: &Instruction<'_>) -> Option<u64> {
        let (Op::Call(Some(to)) | Op::Jump(Some(to)) | Op::Branch(_, to)) = instruction.op else {
            return None;
        };
        let target = self.start.wrapping_add_signed(to);
        Some(self.memory.binding(target).unwrap_or(target))
    }

    /// The 32-bit fields that may depend on the layout, by offset in the instruction.
    fn operands(&self, instruction: &Instruction<'_>) -> impl Iterator<Item = (usize, Reference)> {
        let bytes = instruction.bytes;
        let field =
            |at: usize| Some(i64::from(i32::from_le_bytes(*bytes.get(at..)?.first_chunk()?)));
        let rip_relative = |at| {
            let target =
                (self.start + u64::from(instruction.end())).wrapping_add_signed(field(at)?);
            Some((at, Reference { target, access: instruction.access() }))
        };
        let ambiguous = |at| {
            let value = field(at)?;
            let may_move = self.has_absolute_addresses && ABSOLUTE_ADDRESSES.contains(&value)
                || self.has_tls && TLS_OFFSETS.contains(&value);
            let reference = Reference { target: value.cast_unsigned(), access: Access::Ambiguous };
            may_move.then_some((at, reference))
        };

        let has_room = instruction.body.len() >= 6;
        let modrm = if has_room { layout(bytes).and_then(|(_, modrm, _)| modrm) } else { None };
        let displacement = modrm.and_then(|at| match (bytes[at] >> 6, bytes[at] & 7) {
            (0, 5) => rip_relative(at + 1),
            (0, 4) if bytes[at + 1] & 7 == 5 => ambiguous(at + 2),
            (2, 4) => ambiguous(at + 2),
            (2, _) => ambiguous(at + 1),
            _ => None,
        });
        let immediate = match instruction.body {
            _ if instruction.prefixes().contains(&0x66) => None,
            [0x05 | 0x2d | 0x3d | 0x68 | 0xb8..=0xbf, _, _, _, _] => ambiguous(bytes.len() - 4),
            [0xb8..=0xbf, _, _, _, _, 0, 0, 0, 0] => ambiguous(bytes.len() - 8),
            [0x81 | 0xc7, _, _, _, _, _, ..] => ambiguous(bytes.len() - 4),
            _ => None,
        };
        displacement.into_iter().chain(immediate)
    }

    /// The offset of the instruction that passes `__LINE__`: the constant argument after `__FILE__`
    /// or, if the path was loaded in an earlier block, the third argument of an assertion helper.
    fn line_argument(&self, block: &[Instruction<'_>]) -> Option<u32> {
        let memory = self.memory;
        let argument = |register| ARGUMENT_REGISTERS.iter().position(|it| *it == register);
        let after_path = || {
            let is_path = |it| self.operands(it).any(|(_, it)| memory.is_source_path(it.target));
            // Unoptimised code loads the address into `rax` first.
            let mut loads = block[block.iter().position(is_path)?..].iter().take(2);
            Some(loads.find_map(|it| argument(it.destination()?))? + 1)
        };
        let of_assertion = || {
            let callee = self.branch_target(block.last()?)?;
            let local = (self.name_at)(callee);
            let name = local.or_else(|| Some(&memory.variable(callee)?.name))?;
            (name.ends_with("assert_fail") || name.ends_with("Assert")).then_some(2)
        };

        let register = *ARGUMENT_REGISTERS.get(after_path().or_else(of_assertion)?)?;
        let load = block.iter().rfind(|it| it.destination() == Some(register))?;
        matches!(load.body, [0xb8..=0xbf, _, _, ..0x10, 0]).then_some(load.pc)
    }
}

impl Instruction<'_> {
    fn prefixes(&self) -> &[u8] {
        &self.bytes[..self.bytes.len() - self.body.len()]
    }

    fn rex_prefix(&self) -> u8 {
        self.prefixes().last().copied().filter(|it| it & 0xf0 == 0x40).unwrap_or(0)
    }

    /// The register that a `mov` or `lea` writes.
    fn destination(&self) -> Option<u8> {
        match *self.body {
            [0x8b | 0x8d, modrm, ..] => Some((self.rex_prefix() & 4) << 1 | modrm >> 3 & 7),
            [0x89, low @ 0xc0..=0xff] | [low @ 0xb8..=0xbf, ..] => {
                Some((self.rex_prefix() & 1) << 3 | low & 7)
            }
            _ => None,
        }
    }

    /// The use of the memory operand.
    fn access(&self) -> Access {
        Access::Bytes(match self.body {
            [0x8d, ..] => return Access::Address,
            [0x38 | 0x3a | 0x80 | 0x88 | 0x8a | 0xc6 | 0xf6, ..] | [0x0f, 0xb6 | 0xbe, ..] => 1,
            [0x0f, 0xb7 | 0xbf, ..] => 2,
            [0x63, ..] => 4,
            [0x62 | 0xc4 | 0xc5, ..] => 64,
            _ if self.rex_prefix() & 8 != 0 || self.prefixes().contains(&0xf2) => 8,
            [0x0f | 0xd8..=0xdf, ..] => 16,
            [0xff, ..] => 8,
            _ => 4,
        })
    }
}

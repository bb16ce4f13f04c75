//! The instructions of a function, and its control flow.

use crate::arch::decode::decode;

/// The maximum distance, in instructions, of searches along straight-line code.
pub(super) const NEARBY: usize = 12;

/// The kind of an instruction. Targets are relative to the function, and `None` if indirect.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Op {
    Plain,
    /// An instruction with the `lock` prefix.
    Atomic,
    Call(Option<i64>),
    /// The condition code and the target.
    Branch(u8, i64),
    /// A jump, a return or a trap.
    Jump(Option<i64>),
}

pub(super) struct Instruction<'a> {
    /// Its offset in the function.
    pub(super) pc: u32,
    pub(super) op: Op,
    pub(super) bytes: &'a [u8],
    /// The bytes after the prefixes.
    pub(super) body: &'a [u8],
    /// The number of direct jumps to this instruction.
    pub(super) jumps: u32,
}

impl<'a> Instruction<'a> {
    /// `None` if the instruction at `pc` is invalid or truncated.
    pub(super) fn decode(function: &'a [u8], pc: u32) -> Option<Self> {
        let rest = function.get(pc as usize..)?;
        let (start, length) = decode(rest)?;
        let bytes = rest.get(..length)?;
        let body = &bytes[start..];
        let end = i64::from(pc) + length as i64;
        let near = |a, b, c, d| end + i64::from(i32::from_le_bytes([a, b, c, d]));
        let short = |byte: u8| end + i64::from(byte.cast_signed());
        let op = match *body {
            _ if matches!(bytes, [0xf0, ..] | [0x66, 0xf0, ..]) => Op::Atomic,
            [0xe8, a, b, c, d] => Op::Call(Some(near(a, b, c, d))),
            [0xe9, a, b, c, d] => Op::Jump(Some(near(a, b, c, d))),
            [0xeb, byte] => Op::Jump(Some(short(byte))),
            [cc @ 0x70..=0x7f, byte] => Op::Branch(cc & 15, short(byte)),
            [0x0f, cc @ 0x80..=0x8f, a, b, c, d] => Op::Branch(cc & 15, near(a, b, c, d)),
            [0xff, modrm, ..] if modrm >> 3 & 7 == 2 => Op::Call(None),
            [0xff, modrm, ..] if modrm >> 3 & 7 == 4 => Op::Jump(None),
            [0xc3 | 0xcc] | [0x0f, 0x0b] => Op::Jump(None),
            _ => Op::Plain,
        };
        Some(Instruction { pc, op, bytes, body, jumps: 0 })
    }

    pub(super) fn end(&self) -> u32 {
        self.pc + self.bytes.len() as u32
    }
}

pub(super) struct Code<'a>(pub(super) Vec<Instruction<'a>>);

impl<'a> Code<'a> {
    /// `None` unless the whole function decodes, and all its jumps land on instructions.
    pub(super) fn decode(function: &'a [u8]) -> Option<Self> {
        let size = u32::try_from(function.len()).ok().filter(|it| *it > 0)?;
        let (mut code, mut targets, mut pc) = (Code(Vec::new()), Vec::new(), 0);
        while pc < size {
            let instruction = Instruction::decode(function, pc)?;
            if let Op::Branch(_, target) | Op::Jump(Some(target)) = instruction.op {
                targets.push(target);
            }
            pc = instruction.end();
            code.0.push(instruction);
        }
        // Targets outside the function are tail calls, or jumps to its cold parts.
        for target in targets.into_iter().filter(|it| (0..size.into()).contains(it)) {
            let index = code.index_of(target)?;
            code.0[index].jumps += 1;
        }
        Some(code)
    }

    pub(super) fn index_of(&self, pc: i64) -> Option<usize> {
        self.0.binary_search_by_key(&pc, |it| it.pc.into()).ok()
    }

    /// The first instruction from `start` on that is not [`Op::Plain`], if it is near.
    pub(super) fn next_control(&self, start: usize) -> Option<usize> {
        (start..self.0.len()).take(NEARBY).find(|it| self.0[*it].op != Op::Plain)
    }
}

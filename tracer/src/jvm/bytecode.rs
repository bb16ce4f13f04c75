//! Decodes a method's `Code` attribute (JVMS §4.7.3), and inserts instructions into it.

use std::ops::Range;

use super::class_file::{Attribute, Pool, Reader, Result, Unfit, put, put_attributes};

pub(super) const LDC: u8 = 18;
pub(super) const LDC_W: u8 = 19;
const IINC: u8 = 132;
const TABLESWITCH: u8 = 170;
const LOOKUPSWITCH: u8 = 171;
pub(super) const INVOKEVIRTUAL: u8 = 182;
pub(super) const INVOKESTATIC: u8 = 184;
pub(super) const INVOKEINTERFACE: u8 = 185;
pub(super) const MONITORENTER: u8 = 194;
pub(super) const MONITOREXIT: u8 = 195;
const WIDE: u8 = 196;

/// A longer method runs unchanged, because a branch might not fit its 16 bits.
const CODE_BYTES_MAX: usize = 32_767;

/// Instructions that leave the operand stack as it was, and need one more slot of it. Their length
/// is a multiple of four, so that switches keep their padding.
pub(super) type Insertion = [u8; 8];

pub(super) struct Instruction {
    pub(super) opcode: u8,
    pub(super) bytes: Range<usize>,
    /// The positions of its branch offsets, with their targets.
    pub(super) branches: Vec<(Range<usize>, usize)>,
}

pub(super) struct Code<'a> {
    max_stack: u16,
    max_locals: u16,
    pub(super) bytes: &'a [u8],
    pub(super) instructions: Vec<Instruction>,
    /// The start, end, handler and class of each entry of the exception table.
    pub(super) handlers: Vec<[u16; 4]>,
    attributes: Vec<Attribute<'a>>,
}

/// What to insert around one instruction.
#[derive(Clone, Copy, Default)]
pub(super) struct Around {
    pub(super) before: Option<Insertion>,
    pub(super) after: Option<Insertion>,
}

/// The new offsets of the boundary before an instruction.
#[derive(Clone, Copy)]
struct Boundary {
    /// The end of the previous instruction itself. A handler that releases a monitor must not cover
    /// what follows `monitorexit`.
    end: u16,
    /// Where branches lead: between the insertions of the two instructions.
    label: u16,
}

/// By the old offset.
struct Boundaries(Vec<Option<Boundary>>);

impl Boundaries {
    fn at(&self, old: impl Into<usize>) -> Result<Boundary> {
        self.0.get(old.into()).copied().flatten().ok_or(Unfit::Malformed)
    }

    /// For debug information, in which the method's start stays its start.
    fn start(&self, old: u16) -> Result<u16> {
        Ok(if old == 0 { 0 } else { self.at(old)?.label })
    }
}

impl<'a> Code<'a> {
    pub(super) fn read(body: &'a [u8]) -> Result<Self> {
        let mut reader = Reader(body);
        let (max_stack, max_locals, length) = (reader.u16()?, reader.u16()?, reader.u32()?);
        let bytes = reader.take(length as usize)?;
        let handlers = reader.list(|it| Ok([it.u16()?, it.u16()?, it.u16()?, it.u16()?]))?;
        let attributes = reader.attributes()?;

        let (mut instructions, mut at) = (Vec::new(), 0);
        while at < bytes.len() {
            let instruction = decode(bytes, at)?;
            at = instruction.bytes.end;
            instructions.push(instruction);
        }
        Ok(Code { max_stack, max_locals, bytes, instructions, handlers, attributes })
    }

    /// The offsets at which source lines begin, sorted, with the lines.
    pub(super) fn lines(&self, pool: &Pool<'_>) -> Result<Vec<(u16, u16)>> {
        let mut lines = Vec::new();
        for attribute in &self.attributes {
            if pool.text(attribute.name)? == "LineNumberTable" {
                lines.extend(Reader(&attribute.body).list(|it| Ok((it.u16()?, it.u16()?)))?);
            }
        }
        lines.sort_unstable();
        Ok(lines)
    }

    /// The attribute with `entry` at its start, and with one item of `around` for each instruction.
    pub(super) fn with(
        &self,
        entry: Insertion,
        around: &[Around],
        pool: &Pool<'_>,
    ) -> Result<Vec<u8>> {
        let (bytes, boundaries) = self.relocated(entry, around)?;

        let mut out = Vec::new();
        put(&mut out, &[self.max_stack.checked_add(1).ok_or(Unfit::TooLarge)?, self.max_locals]);
        out.extend((bytes.len() as u32).to_be_bytes().iter().chain(&bytes));

        put(&mut out, &[self.handlers.len() as u16]);
        for &[start, end, handler, class] in &self.handlers {
            let [start, end, handler] = [start, end, handler].map(|it| boundaries.at(it));
            put(&mut out, &[start?.label, end?.end, handler?.label, class]);
        }

        let mut attributes = Vec::new();
        for Attribute { name, body } in &self.attributes {
            let body = match &*pool.text(*name)? {
                "StackMapTable" => moved_frames(body, &boundaries)?,
                "LineNumberTable" => moved_lines(body, &boundaries)?,
                "LocalVariableTable" | "LocalVariableTypeTable" => moved_locals(body, &boundaries)?,
                // The JVM ignores the others, whose offsets would now be wrong.
                _ => continue,
            };
            attributes.push(Attribute { name: *name, body: body.into() });
        }
        put_attributes(&mut out, &attributes);
        Ok(out)
    }

    fn relocated(&self, entry: Insertion, around: &[Around]) -> Result<(Vec<u8>, Boundaries)> {
        let (mut bytes, mut starts) = (entry.to_vec(), Vec::new());
        let mut boundaries = Boundaries(vec![None; self.bytes.len() + 1]);
        boundaries.0[0] = Some(Boundary { end: bytes.len() as u16, label: bytes.len() as u16 });

        for (instruction, Around { before, after }) in self.instructions.iter().zip(around) {
            bytes.extend(before.iter().flatten());
            starts.push(bytes.len());
            bytes.extend(&self.bytes[instruction.bytes.clone()]);
            let end = bytes.len() as u16;
            bytes.extend(after.iter().flatten());
            boundaries.0[instruction.bytes.end] = Some(Boundary { end, label: bytes.len() as u16 });
        }
        if bytes.len() > CODE_BYTES_MAX {
            return Err(Unfit::TooLarge);
        }

        for (instruction, start) in self.instructions.iter().zip(starts) {
            for (field, target) in &instruction.branches {
                let offset = i32::from(boundaries.at(*target)?.label) - start as i32;
                let at = start + field.start - instruction.bytes.start;
                bytes[at..at + field.len()]
                    .copy_from_slice(&offset.to_be_bytes()[4 - field.len()..]);
            }
        }
        Ok((bytes, boundaries))
    }
}

/// The opcodes are those of JVMS §7.
fn decode(code: &[u8], at: usize) -> Result<Instruction> {
    let signed = |field: &Range<usize>| match code.get(field.clone()) {
        Some(&[high, low]) => Ok(i16::from_be_bytes([high, low]).into()),
        Some(bytes) => Ok(i64::from(Reader(bytes).u32()?.cast_signed())),
        None => Err(Unfit::Malformed),
    };
    let word = |at: usize| at..at + 4;
    let (opcode, table) = (code[at], (at + 4) & !3);

    let switch = |count: i64, step: usize| {
        let count = u16::try_from(count).map_err(|_| Unfit::Malformed)?;
        let cases = (0..usize::from(count)).map(|it| word(table + 12 + it * step));
        let fields = Vec::from_iter([word(table)].into_iter().chain(cases));
        Ok((fields.last().map_or(0, |it| it.end).max(table + 8) - at, fields))
    };
    let (length, fields) = match opcode {
        TABLESWITCH => switch(signed(&word(table + 8))? - signed(&word(table + 4))? + 1, 4)?,
        LOOKUPSWITCH => switch(signed(&word(table + 4))?, 8)?,
        153..=168 | 198 | 199 => (3, Vec::from_iter(Some(at + 1..at + 3))),
        200 | 201 => (5, vec![word(at + 1)]),
        WIDE if code.get(at + 1) == Some(&IINC) => (6, Vec::new()),
        INVOKEINTERFACE | 186 => (5, Vec::new()),
        WIDE | 197 => (4, Vec::new()),
        17 | LDC_W | 20 | IINC | 178..=INVOKESTATIC | 187 | 189 | 192 | 193 => (3, Vec::new()),
        16 | LDC | 21..=25 | 54..=58 | 169 | 188 => (2, Vec::new()),
        202.. => return Err(Unfit::Malformed),
        _ => (1, Vec::new()),
    };
    if at + length > code.len() {
        return Err(Unfit::Malformed);
    }

    let branch = |field: Range<usize>| {
        let target = usize::try_from(at as i64 + signed(&field)?).map_err(|_| Unfit::Malformed)?;
        Ok((field, target))
    };
    let branches = fields.into_iter().map(branch).collect::<Result<_>>()?;
    Ok(Instruction { opcode, bytes: at..at + length, branches })
}

fn moved_lines(body: &[u8], boundaries: &Boundaries) -> Result<Vec<u8>> {
    let rows = Reader(body).list(|it| Ok([boundaries.start(it.u16()?)?, it.u16()?]))?;
    let mut out = body[..2].to_vec();
    put(&mut out, rows.as_flattened());
    Ok(out)
}

fn moved_locals(body: &[u8], boundaries: &Boundaries) -> Result<Vec<u8>> {
    let rows = Reader(body).list(|it| {
        let (old, length) = (it.u16()?, it.u16()?);
        let start = boundaries.start(old)?;
        let end = boundaries.at(usize::from(old) + usize::from(length))?.label;
        Ok([start, end - start, it.u16()?, it.u16()?, it.u16()?])
    })?;
    let mut out = body[..2].to_vec();
    put(&mut out, rows.as_flattened());
    Ok(out)
}

/// Writes each frame in its extended form, whose offset has 16 bits (JVMS §4.7.4).
fn moved_frames(body: &[u8], boundaries: &Boundaries) -> Result<Vec<u8>> {
    const ONE_STACK_ITEM: u8 = 247;
    const SAME: u8 = 251;
    const FULL: u8 = 255;

    let mut reader = Reader(body);
    let (count, mut out) = (reader.u16()?, body[..2].to_vec());
    // The least offsets of the next frame.
    let (mut old, mut new) = (0, 0);

    for _ in 0..count {
        let (kind, delta) = match reader.u8()? {
            delta @ 0..64 => (SAME, delta.into()),
            kind @ 64..128 => (ONE_STACK_ITEM, (kind - 64).into()),
            128..ONE_STACK_ITEM => return Err(Unfit::Malformed),
            kind => (kind, reader.u16()?),
        };
        let label = boundaries.at(old + usize::from(delta))?.label;
        out.push(kind);
        put(&mut out, &[label - new]);
        (old, new) = (old + usize::from(delta) + 1, label + 1);

        match kind {
            ONE_STACK_ITEM => copy_types(&mut reader, 1, boundaries, &mut out)?,
            FULL => {
                for _locals_and_stack in 0..2 {
                    let count = reader.u16()?;
                    put(&mut out, &[count]);
                    copy_types(&mut reader, count, boundaries, &mut out)?;
                }
            }
            _ => copy_types(&mut reader, kind.saturating_sub(SAME).into(), boundaries, &mut out)?,
        }
    }
    Ok(out)
}

fn copy_types(
    reader: &mut Reader<'_>,
    count: u16,
    boundaries: &Boundaries,
    out: &mut Vec<u8>,
) -> Result<()> {
    const OBJECT: u8 = 7;
    /// It has the offset of a `new`, before which nothing is inserted.
    const UNINITIALIZED: u8 = 8;

    for _ in 0..count {
        let tag = reader.u8()?;
        out.push(tag);
        match tag {
            OBJECT => put(out, &[reader.u16()?]),
            UNINITIALIZED => put(out, &[boundaries.at(reader.u16()?)?.label]),
            _ => {}
        }
    }
    Ok(())
}

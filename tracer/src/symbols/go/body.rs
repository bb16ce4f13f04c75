//! The code of one function with its inlined calls, and the positions of its sites.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::names::Symbol;
use super::pclntab::{Func, PCDATA_INL_TREE_INDEX, Table, Values};
use crate::symbols::Kind;
use crate::symbols::code::{Code, Op};

/// A function, or a call that is inlined in it.
#[derive(Default)]
pub(super) struct Frame {
    pub(super) symbol: Rc<Symbol>,
    /// Whether the compiler generated the function, as for a method value or a `defer` statement.
    pub(super) is_wrapper: bool,
    parent: usize,
    /// The innermost frame, from this one outwards, that is neither standard library nor wrapper.
    owner: usize,
    /// The synchronisation operation, called by the owner, that this frame is part of.
    operation: Option<Kind>,
    /// An instruction of the owner, at the call that leads to this frame.
    call_pc: Option<u32>,
    /// The index of the inline mark: the instruction that has the source position of the call.
    mark: usize,
    pub(super) start_line: Option<u32>,
    /// The first pc of the frame's own code. `first_pc` also considers its inlined callees.
    own_pc: Option<u32>,
    first_pc: u32,
    pub(super) bytes: u32,
}

/// A site in a [`Body`].
pub(super) struct Position {
    pub(super) kind: Kind,
    pub(super) frame: usize,
    /// The index of its instruction.
    pub(super) at: usize,
    /// The pc from which the site's file and line are taken.
    pub(super) source: u32,
}

pub(super) struct Body<'a> {
    pub(super) code: Code<'a>,
    /// The function comes first, and callers precede callees.
    pub(super) frames: Vec<Frame>,
    inlining: Values,
}

impl<'a> Body<'a> {
    /// `describe` maps a name to its symbol, and reports whether a function ID marks a wrapper.
    pub(super) fn new(
        table: &Table<'_>,
        func: &Func<'_>,
        code: Code<'a>,
        mut describe: impl FnMut(u32, u8) -> Option<(Rc<Symbol>, bool)>,
    ) -> Option<Self> {
        let mut new = |name, id| {
            let (symbol, is_wrapper) = describe(name, id)?;
            Some(Frame { symbol, is_wrapper, first_pc: u32::MAX, ..Frame::default() })
        };

        let inlining = table.pcdata(func, PCDATA_INL_TREE_INDEX)?;
        let calls = inlining.0.iter().map(|it| frame_of(it.1)).max().unwrap_or(0);
        // Reject an implausible count: every inlined call has a mark instruction, and few calls
        // share a mark.
        (calls <= 8 * code.0.len()).then_some(())?;

        let mut frames = vec![new(func.name, func.id)?];
        for index in 1..=calls {
            let call = table.inlined_call(func, index - 1)?;
            let mut frame = new(call.name, call.id)?;
            frame.parent = frame_of(inlining.at(call.parent_pc));
            frame.mark = code.index_of(call.parent_pc.into())?;
            (frame.owner, frame.start_line) = (index, call.start_line);
            let parent = frames.get(frame.parent)?;
            if frame.symbol.is_standard || frame.is_wrapper {
                frame.owner = parent.owner;
                frame.operation = parent.operation.or(frame.symbol.operation);
                frame.call_pc = parent.call_pc.or(Some(call.parent_pc));
            }
            frames.push(frame);
        }

        let mut start = 0;
        for &(end, value) in &inlining.0 {
            let frame = &mut frames[frame_of(value)];
            frame.first_pc = *frame.own_pc.get_or_insert(start);
            frame.bytes += end - start;
            start = end;
        }

        for index in (1..frames.len()).rev() {
            let Frame { parent, first_pc, .. } = frames[index];
            frames[parent].first_pc = frames[parent].first_pc.min(first_pc);
        }
        frames[0].bytes = code.0.last()?.end();
        Some(Body { code, frames, inlining })
    }

    /// The innermost frame.
    pub(super) fn frame_at(&self, pc: u32) -> &Frame {
        &self.frames[frame_of(self.inlining.at(pc))]
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Position> {
        let inlined = self.frames.iter().enumerate().skip(1).filter_map(|(frame, it)| {
            // Only a `nop` is certain to lie at the call; other marks merely share its line.
            let is_exact = self.code.0[it.mark].bytes == [0x90];
            let at = if is_exact { it.mark } else { self.code.index_of(it.first_pc.into())? };
            Some(Position { kind: Kind::Entry, frame, at, source: it.own_pc? })
        });
        std::iter::once(Position { kind: Kind::Entry, frame: 0, at: self.code.entry(), source: 0 })
            .chain(inlined)
    }

    /// The operation that an instruction performs. `callee` classifies the target of a call.
    pub(super) fn operation(
        &self,
        index: usize,
        callee: impl Fn(i64) -> Option<Kind>,
    ) -> Option<Position> {
        let (code, instruction) = (&self.code, &self.code.0[index]);
        let (kind, frame) = match instruction.op {
            Op::Call(Some(target)) => (callee(target)?, self.frame_at(instruction.pc)),
            Op::Atomic => {
                // The atomic instruction may be attributed to the caller instead of the inlined
                // operation, so also try the frame of the branch to the slow path.
                let next = code.next_control(index + 1).map(|it| &code.0[it]);
                let branch = next.filter(|it| matches!(it.op, Op::Branch(..)));
                let mut both =
                    [instruction].into_iter().chain(branch).map(|it| self.frame_at(it.pc));
                both.find_map(|it| Some((it.operation?, it)))?
            }
            _ => return None,
        };
        let at = match (kind, instruction.op) {
            (Kind::Unlock, Op::Atomic) => code.after_unlock(index),
            (Kind::Unlock, _) => index + 1,
            _ => index,
        };
        let source = frame.call_pc.unwrap_or(instruction.pc);
        Some(Position { kind, frame: frame.owner, at, source })
    }

    /// The first instruction of each requested line in each frame. `named` maps a pc to its line,
    /// if that line was requested.
    pub(super) fn lines(&self, named: impl Fn(u32) -> Option<(i32, i32)>) -> Vec<Position> {
        let mut starts = BTreeMap::new();
        for (index, it) in self.code.0.iter().enumerate().skip(self.code.entry()) {
            let Some(line) = named(it.pc) else { continue };
            let rank = (it.is_spill(), index);
            let start = starts.entry((frame_of(self.inlining.at(it.pc)), line)).or_insert(rank);
            *start = rank.min(*start);
        }
        let starts =
            starts.into_iter().map(|((frame, _), (_, at))| (frame, at, self.code.0[at].pc));
        starts.map(|(frame, at, source)| Position { kind: Kind::Line, frame, at, source }).collect()
    }
}

/// The index of the frame for a value of the inlining table, in which -1 is the function itself.
fn frame_of(value: i32) -> usize {
    usize::try_from(value).map_or(0, |it| it + 1)
}

//! The idioms of Go's compiler.

use crate::symbols::code::{Code, Instruction, NEARBY, Op};

impl Instruction<'_> {
    /// A move between a register and the stack. The register allocator gives these the line of the
    /// value's use, which may be far away.
    pub(super) fn is_spill(&self) -> bool {
        matches!(
            self.body,
            [0x88..=0x8b, modrm, 0x24, ..] | [0x0f, 0x10 | 0x11 | 0xb6 | 0xb7, modrm, 0x24, ..]
                if modrm & 7 == 4
        )
    }

    /// The displacement of `incl disp(reg)`.
    pub(super) fn incremented_field(&self) -> Option<u32> {
        match *self.bytes.strip_prefix(&[0x41]).unwrap_or(self.bytes) {
            [0xff, 0x40..=0x43 | 0x45..=0x47, byte @ ..0x80] => Some(byte.into()),
            [0xff, 0x80..=0x83 | 0x85..=0x87, low, high, 0, 0] => {
                Some(u16::from_le_bytes([low, high]).into())
            }
            _ => None,
        }
    }
}

impl Code<'_> {
    /// The first instruction after the stack check. The check itself is unsuitable as the entry
    /// site, because it runs again after the stack has grown.
    pub(super) fn entry(&self) -> usize {
        // `cmp 16(%r14), %rsp`, or `%r12`: the comparison with `g.stackguard0`.
        let is_check = |it: &Instruction<'_>| matches!(it.bytes, [0x49 | 0x4d, 0x3b, 0x66, 0x10]);
        let check = self.0.iter().take(NEARBY).position(is_check);
        check.and_then(|it| self.next_control(it)).map_or(0, |it| it + 1)
    }

    /// The instruction at which an inlined unlock with the `lock xadd` at `atomic` has finished.
    pub(super) fn after_unlock(&self, atomic: usize) -> usize {
        // Use the point where the fast and slow paths join: by then, waiters have been woken.
        let join = self.next_control(atomic + 1).and_then(|branch| match self.0[branch].op {
            // The fast path has a state of 0 (Mutex), or a count that is not negative (RWMutex).
            Op::Branch(0x4 | 0x9 | 0xd | 0xf, target) => self.index_of(target),
            Op::Branch(0x5 | 0x8 | 0xc | 0xe, _) => Some(branch + 1),
            _ => None,
        });
        // Reject a join that a third path reaches, because that path may hold the lock.
        let is_exclusive = |join: &usize| {
            let falls = join.checked_sub(1).is_none_or(|it| !matches!(self.0[it].op, Op::Jump(_)));
            self.0.get(*join).is_some_and(|it| it.jumps + u32::from(falls) <= 2)
        };
        join.filter(is_exclusive).unwrap_or(atomic + 1)
    }

    /// Returns `start` and the next few instructions that execute if and only if `start` does.
    pub(super) fn straight_line(&self, start: usize) -> impl Iterator<Item = u32> {
        let follows = move |it: &usize| {
            *it == start || self.0[it - 1].op == Op::Plain && self.0[*it].jumps == 0
        };
        (start..self.0.len()).take(NEARBY).take_while(follows).map(|it| self.0[it].pc)
    }
}

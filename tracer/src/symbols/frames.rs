//! Unwinds stack frames by `.eh_frame`, and names their functions.

use std::fs::File;
use std::path::Path;

use gimli::{
    BaseAddresses, CfaRule, EhFrame, LittleEndian, RegisterRule, UnwindContext, UnwindSection as _,
    X86_64,
};
use object::{Object as _, ObjectSection as _, ObjectSegment as _, ReadCache};

use super::{Call, Elf, native};

pub(crate) const FRAMES_MAX: usize = 64;

/// The registers that unwinding needs.
#[derive(Clone, Copy)]
pub(crate) struct Frame {
    pub(crate) ip: u64,
    pub(crate) sp: u64,
    pub(crate) bp: u64,
    /// Whether `ip` is the current instruction, as opposed to a return address.
    pub(crate) is_interrupted: bool,
}

impl Frame {
    /// An address within its instruction. A call may be the last instruction of its function.
    pub(crate) fn instruction(self) -> u64 {
        self.ip.wrapping_sub((!self.is_interrupted).into())
    }
}

fn address_of(elf: &Elf<'_>, offset: u64) -> Option<u64> {
    elf.segments().find_map(|segment| {
        let (start, bytes) = segment.file_range();
        segment.address().checked_add(offset.checked_sub(start).filter(|it| *it < bytes)?)
    })
}

/// How to find the caller at one instruction.
#[derive(Clone, Copy)]
pub(crate) struct Rule {
    /// The canonical frame address is this far from `bp`, or else from `sp`.
    cfa_offset: i64,
    is_from_bp: bool,
    /// Where the registers are saved, relative to that address.
    saved_ip: Option<i64>,
    saved_bp: Option<i64>,
}

impl Rule {
    /// `None` if the file has no usable rule for this offset.
    pub(crate) fn read(file: &File, offset: u64) -> Option<Rule> {
        let cache = ReadCache::new(file);
        let elf = Elf::parse(&cache).ok()?;
        let section = elf.section_by_name(".eh_frame")?;
        let table = EhFrame::new(section.data().ok()?, LittleEndian);

        let bases = BaseAddresses::default().set_eh_frame(section.address());
        let (mut context, address) = (UnwindContext::new(), address_of(&elf, offset)?);
        let row = table
            .unwind_info_for_address(&bases, &mut context, address, EhFrame::cie_from_offset)
            .ok()?;

        let CfaRule::RegisterAndOffset { register, offset } = *row.cfa() else { return None };
        let saved = |register| match row.register(register)? {
            RegisterRule::Offset(offset) => Some(offset),
            _ => None,
        };
        [X86_64::RSP, X86_64::RBP].contains(&register).then(|| Rule {
            cfa_offset: offset,
            is_from_bp: register == X86_64::RBP,
            saved_ip: saved(X86_64::RA),
            saved_bp: saved(X86_64::RBP),
        })
    }

    /// `None` at the end of the stack.
    pub(crate) fn caller(self, frame: Frame, read: impl Fn(u64) -> Option<u64>) -> Option<Frame> {
        let base = if self.is_from_bp { frame.bp } else { frame.sp };
        let sp = base.wrapping_add_signed(self.cfa_offset);
        let saved = |offset: Option<i64>| read(sp.wrapping_add_signed(offset?));

        let ip = saved(self.saved_ip).filter(|it| *it != 0)?;
        Some(Frame { ip, sp, bp: saved(self.saved_bp).unwrap_or(frame.bp), is_interrupted: false })
    }
}

/// The calls at each of these sorted offsets of a file, the innermost first.
pub(crate) fn calls(file: &File, path: &Path, offsets: &[u64]) -> Option<Vec<Vec<Call>>> {
    let cache = ReadCache::new(file);
    let elf = Elf::parse(&cache).ok()?;
    let addresses = Vec::from_iter(offsets.iter().map(|it| address_of(&elf, *it).unwrap_or(0)));
    native::calls(&elf, path, &addresses)
}

/// The function at this offset of the file, or else the file's name and the offset. `None` for the
/// code of a runtime, and for Go, which reports its crashes itself.
pub(crate) fn place(file: &File, path: &Path, offset: u64) -> Option<(String, Option<u64>)> {
    let cache = ReadCache::new(file);
    let elf = Elf::parse(&cache).ok().filter(|it| it.section_by_name(".go.buildinfo").is_none())?;
    native::place(&elf, path, address_of(&elf, offset)?, offset)
}

//! Unwinds stack frames by `.eh_frame`, and names their functions.

use std::fs::File;
use std::path::Path;

use gimli::{
    BaseAddresses, CfaRule, EhFrame, LittleEndian, RegisterRule, UnwindContext, UnwindSection as _,
    X86_64,
};
use object::{Object as _, ObjectSection as _, ObjectSegment as _, ReadCache};

use super::{Elf, native};

/// The registers that unwinding needs.
#[derive(Clone, Copy)]
pub(crate) struct Frame {
    pub(crate) ip: u64,
    pub(crate) sp: u64,
    pub(crate) bp: u64,
    /// Whether `ip` is the current instruction, as opposed to a return address.
    pub(crate) is_interrupted: bool,
}

fn address_of(elf: &Elf<'_>, offset: u64) -> Option<u64> {
    elf.segments().find_map(|segment| {
        let (start, bytes) = segment.file_range();
        segment.address().checked_add(offset.checked_sub(start).filter(|it| *it < bytes)?)
    })
}

/// The caller of a frame whose instruction is at this offset of the file. Its `ip` is 0 at the end
/// of the stack. `None` if the file has no usable rule.
pub(crate) fn caller(
    file: &File,
    offset: u64,
    frame: Frame,
    read: impl Fn(u64) -> Option<u64>,
) -> Option<Frame> {
    let cache = ReadCache::new(file);
    let elf = Elf::parse(&cache).ok()?;
    let section = elf.section_by_name(".eh_frame")?;
    let table = EhFrame::new(section.data().ok()?, LittleEndian);
    let (bases, mut context) =
        (BaseAddresses::default().set_eh_frame(section.address()), UnwindContext::new());
    let row = table
        .unwind_info_for_address(
            &bases,
            &mut context,
            address_of(&elf, offset)?,
            EhFrame::cie_from_offset,
        )
        .ok()?;

    let sp = match *row.cfa() {
        CfaRule::RegisterAndOffset { register: X86_64::RSP, offset } => {
            frame.sp.wrapping_add_signed(offset)
        }
        CfaRule::RegisterAndOffset { register: X86_64::RBP, offset } => {
            frame.bp.wrapping_add_signed(offset)
        }
        _ => return None,
    };
    let saved = |register| match row.register(register)? {
        RegisterRule::Offset(offset) => read(sp.wrapping_add_signed(offset)),
        _ => None,
    };
    let (ip, bp) = (saved(X86_64::RA).unwrap_or(0), saved(X86_64::RBP).unwrap_or(frame.bp));
    Some(Frame { ip, sp, bp, is_interrupted: false })
}

/// The function at this offset of the file, or else the file's name and the offset. `None` for the
/// code of a runtime, and for Go, which reports its crashes itself.
pub(crate) fn place(file: &File, path: &Path, offset: u64) -> Option<(String, Option<u64>)> {
    let cache = ReadCache::new(file);
    let elf = Elf::parse(&cache).ok().filter(|it| it.section_by_name(".go.buildinfo").is_none())?;
    native::place(&elf, path, address_of(&elf, offset)?, offset)
}

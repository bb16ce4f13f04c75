//! Finds the patchable syscall sites of Go binaries.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use memchr::memmem;
use nix::unistd::Pid;
use object::LittleEndian as LE;
use object::elf::{ET_EXEC, FileHeader64, PF_X, PT_LOAD, ProgramHeader64};
use object::read::elf::{FileHeader as _, ProgramHeader as _};

use crate::arch::file_cache::FileCache;

const SYSCALL: [u8; 2] = [0x0f, 0x05];
/// The opcode of `mov eax, imm32`, which loads a constant syscall number.
const MOV_EAX: u8 = 0xb8;
/// `cmp rax, -4095`.
const CMP_ERRNO: [u8; 6] = [0x48, 0x3d, 0x01, 0xf0, 0xff, 0xff];
/// `mov [rsp+disp8], eax`, without the displacement.
const STORE_EAX: [u8; 3] = [0x89, 0x44, 0x24];
const RET: u8 = 0xc3;
/// The name of Go's build ID note, which is in the first page.
const GO_NOTE: &[u8] = b"Go\0\0";
const PAGE_BYTES: usize = 4_096;
/// The reach of `jmp rel32`.
const ADDRESS_MAX: u64 = 1 << 31;

/// A `syscall` and the next instruction, together long enough for a jump.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Site {
    pub(crate) address: u64,
    /// The syscall number, if constant.
    pub(crate) call: Option<u32>,
    /// The next instruction, which is position-independent.
    pub(crate) next: Vec<u8>,
}

/// The sites in a process's executable. Empty unless it is a non-PIE Go binary.
pub(crate) fn sites_of(process: Pid) -> io::Result<Arc<Vec<Site>>> {
    static CACHE: FileCache<Vec<Site>> = FileCache::new();
    CACHE.get(&File::open(format!("/proc/{process}/exe"))?, find)
}

fn find(file: &File) -> io::Result<Vec<Site>> {
    let mut head = [0; PAGE_BYTES];
    let read = file.read_at(&mut head, 0)?;
    let head = &head[..read];
    if memmem::find(head, GO_NOTE).is_none() {
        return Ok(Vec::new());
    }
    let mut sites = Vec::new();
    for segment in text_segments(head).unwrap_or_default() {
        let mut bytes = vec![0; segment.p_filesz(LE) as usize];
        file.read_exact_at(&mut bytes, segment.p_offset(LE))?;
        sites.extend(find_in(&bytes, segment.p_vaddr(LE)));
    }
    Ok(sites)
}

/// The executable segments of a non-PIE binary that a 32-bit jump can reach.
fn text_segments(head: &[u8]) -> Option<Vec<&ProgramHeader64<LE>>> {
    let header = FileHeader64::<LE>::parse(head).ok().filter(|it| it.e_type(LE) == ET_EXEC)?;
    let segments = header.program_headers(LE, head).ok()?.iter().filter(|segment| {
        let end = segment.p_vaddr(LE).saturating_add(segment.p_filesz(LE));
        segment.p_type(LE) == PT_LOAD && segment.p_flags(LE) & PF_X == PF_X && end < ADDRESS_MAX
    });
    Some(segments.collect())
}

fn find_in(code: &[u8], address: u64) -> impl Iterator<Item = Site> {
    memmem::find_iter(code, &SYSCALL).filter_map(move |at| {
        let rest = &code[at + SYSCALL.len()..];
        let is_returned = || rest.starts_with(&STORE_EAX) && rest.get(4) == Some(&RET);
        let length = match rest.starts_with(&CMP_ERRNO) {
            true => CMP_ERRNO.len(),
            false if is_returned() => STORE_EAX.len() + 1,
            false => return None,
        };
        let before: Option<&[u8; 5]> = code[..at].last_chunk();
        let call = before.filter(|before| before[0] == MOV_EAX);
        let call = call.map(|[_, number @ ..]| u32::from_le_bytes(*number));
        Some(Site { address: address + at as u64, call, next: rest[..length].to_vec() })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sites_include_the_next_instruction() {
        let mut code = vec![0x90; 20];
        code.extend(SYSCALL);
        code.extend(CMP_ERRNO);
        code.extend([MOV_EAX, 202, 0, 0, 0]);
        code.extend(SYSCALL);
        code.extend([0x89, 0x44, 0x24, 0x20, RET]);
        // Neither `syscall` is a site: the first is followed by an unrecognised instruction, and
        // the second is at the end of the code.
        code.extend(SYSCALL);
        code.extend([0x89, 0x44, 0x24, 0x20, 0x90]);
        code.extend(SYSCALL);
        let found: Vec<Site> = find_in(&code, 0x40_0000).collect();
        assert_eq!(
            found,
            [
                Site { address: 0x40_0014, call: None, next: CMP_ERRNO.to_vec() },
                Site { address: 0x40_0021, call: Some(202), next: vec![0x89, 0x44, 0x24, 0x20] }
            ]
        );
    }

    #[test]
    fn non_go_binaries_have_no_sites() {
        assert_eq!(*sites_of(Pid::this()).unwrap(), []);
    }
}

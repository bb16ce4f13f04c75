//! The addresses of thread-local variables (Drepper, "ELF Handling For Thread-Local Storage").

use nix::unistd::Pid;
use object::LittleEndian;
use object::elf::{FileHeader64, PT_TLS};
use object::read::elf::{FileHeader as _, ProgramHeader as _};

use super::code::{Code, HEAD_BYTES};
use crate::tracee;

/// The offset of `l_prev` in `struct link_map`, which begins with `l_addr`.
const L_PREV: u64 = 32;
const MODULES_MAX: usize = 10_000;

fn has_tls(head: &[u8]) -> Option<bool> {
    let headers =
        FileHeader64::<LittleEndian>::parse(head).ok()?.program_headers(LittleEndian, head);
    Some(headers.ok()?.iter().any(|it| it.p_type(LittleEndian) == PT_TLS))
}

/// The start of a thread's block for the module with this `link_map`. ld.so numbers the modules
/// that have TLS in the order of its list, unless one has been unloaded.
pub(super) fn block(thread: Pid, link_map: u64, code: &Code) -> Option<u64> {
    let word = |address: u64| tracee::read_u64(thread, address);
    let previous = |map: &u64| word(map.wrapping_add(L_PREV)).filter(|it| *it != 0);

    let mut module = 1;
    for map in std::iter::successors(previous(&link_map), previous).take(MODULES_MAX) {
        // A non-PIE executable has no load bias.
        let head = match word(map)? {
            0 => code.executable.as_ref()?.head.clone(),
            base => tracee::read::<{ HEAD_BYTES as usize }>(thread, base)?.to_vec(),
        };
        module += u64::from(has_tls(&head)?);
    }

    // An entry of glibc's vector has two words, and the second word of its first entry is unused.
    let vector = word(tracee::registers(thread).ok()?.fs_base + 8)?;
    let entry_bytes = if word(vector.wrapping_add(8))? == 0 { 16 } else { 8 };
    word(vector.wrapping_add(module * entry_bytes)).filter(|it| ![0, u64::MAX].contains(it))
}

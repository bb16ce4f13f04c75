//! Finds and emulates `rdrand`, `rdseed` and `rdpid`.
//!
//! No user-space mechanism traps these instructions. CPUID faulting could hide them, but many
//! virtual machines lack it. The tracer therefore patches one byte of each instruction in memory,
//! turning it into `ud0`.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use memchr::memmem;
use object::LittleEndian as LE;
use object::elf::{FileHeader64, PF_X, PT_LOAD, ProgramHeader64, SHF_EXECINSTR, SectionHeader64};
use object::pod::{Pod, slice_from_all_bytes};
use object::read::elf::{FileHeader as _, ProgramHeader as _, SectionHeader as _};

use crate::arch::decode::decode;
use crate::arch::file_cache::FileCache;
use crate::arch::registers::Registers;

const OPCODE: [u8; 2] = [0x0f, 0xc7];
/// Replaces the second byte of [`OPCODE`].
pub(crate) const UD0: u8 = 0xff;
/// ModRM bytes from here on have a register operand and the extension /6 or /7.
const MODRM_MIN: u8 = 0xf0;
/// Decoding starts this far before a candidate, at each of [`STARTS`] offsets.
const LOOKBEHIND: usize = 128;
const STARTS: usize = 15;
const CHUNK_BYTES: usize = 256 << 10;
/// BoringSSL's and AWS-LC's message when the hash of their own code is wrong.
const SELF_TEST: &[u8] = b"FIPS integrity test";
/// CF, PF, AF, ZF, SF and OF. CF alone means success.
const STATUS_FLAGS: u64 = 0x8d5;

/// The instructions in an ELF file.
#[derive(Debug, Default)]
pub(crate) struct Sites {
    /// The file offsets of the bytes to patch.
    pub(crate) offsets: Vec<u64>,
    /// The file checks its own code, and would abort if it were patched.
    pub(crate) verifies_itself: bool,
}

pub(crate) fn sites_in(file: &File) -> io::Result<Arc<Sites>> {
    static CACHE: FileCache<Sites> = FileCache::new();
    CACHE.get(file, |file| {
        let mut offsets = Vec::new();
        for range in code_ranges(file).unwrap_or_default() {
            let opcodes = search(file, range, CHUNK_BYTES, |code| find_in(code).collect())?;
            offsets.extend(opcodes.iter().map(|at| at + 1));
        }

        let self_tests = |bytes: &[u8]| memmem::find_iter(bytes, SELF_TEST).collect();
        let verifies_itself = !offsets.is_empty()
            && !search(file, (0, u64::MAX), CHUNK_BYTES, self_tests)?.is_empty();
        Ok(Sites { offsets, verifies_itself })
    })
}

/// The file offsets of what `find` finds in a range. It may look [`LOOKBEHIND`] bytes to each side.
/// Reading a large program at once would mostly cost page faults.
fn search(
    file: &File,
    (start, length): (u64, u64),
    chunk_bytes: usize,
    find: impl Fn(&[u8]) -> Vec<usize>,
) -> io::Result<Vec<u64>> {
    let end = start.saturating_add(length).min(file.metadata()?.len());
    let (margin, mut offsets) = (LOOKBEHIND as u64, Vec::new());
    for first in (start..end).step_by(chunk_bytes) {
        let chunk = first..first + chunk_bytes as u64;
        let from = first.saturating_sub(margin).max(start);
        let bytes = read(file, from, end.min(chunk.end + margin) - from)?;

        let found = find(&bytes).into_iter().map(|at| from + at as u64);
        offsets.extend(found.filter(|at| chunk.contains(at)));
    }
    Ok(offsets)
}

/// Reads no further than the end of the file, so that a corrupt header cannot cause a huge
/// allocation.
fn read(file: &File, start: u64, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length.min(file.metadata()?.len().saturating_sub(start)) as usize];
    file.read_exact_at(&mut bytes, start)?;
    Ok(bytes)
}

fn table<T: Pod>(file: &File, start: u64, count: u16) -> Option<Vec<T>> {
    let bytes = read(file, start, u64::from(count) * size_of::<T>() as u64).ok()?;
    Some(slice_from_all_bytes(&bytes).ok()?.to_vec())
}

/// Offsets and lengths of the executable sections. Segments, the fallback, may include data.
fn code_ranges(file: &File) -> Option<Vec<(u64, u64)>> {
    let head = read(file, 0, size_of::<FileHeader64<LE>>() as u64).ok()?;
    let header = FileHeader64::<LE>::parse(&*head).ok()?;
    let sections = table::<SectionHeader64<LE>>(file, header.e_shoff(LE), header.e_shnum(LE));
    if let Some(sections) = sections.filter(|it| !it.is_empty()) {
        let code = sections.iter().filter(|it| it.sh_flags(LE) & SHF_EXECINSTR == SHF_EXECINSTR);
        return Some(code.filter_map(|it| it.file_range(LE)).collect());
    }
    let segments = table::<ProgramHeader64<LE>>(file, header.e_phoff(LE), header.e_phnum(LE))?;
    let code =
        segments.iter().filter(|it| it.p_type(LE) == PT_LOAD && it.p_flags(LE) & PF_X == PF_X);
    Some(code.map(|it| it.file_range(LE)).collect())
}

/// Finds the offsets of the opcodes. The same bytes also occur in operands and in embedded data
/// tables, where a patch would corrupt the program. x86 decoding resynchronises within a few
/// instructions, and soon fails on data. A candidate is therefore accepted only if every valid
/// decoding of the preceding bytes finds an opcode at that offset.
fn find_in(code: &[u8]) -> impl Iterator<Item = usize> {
    let reaches = |mut at: usize, candidate: usize| loop {
        let (opcode, length) = decode(&code[at..])?;
        if at + length > candidate {
            return Some(at + opcode == candidate);
        }
        at += length;
    };
    memmem::find_iter(code, &OPCODE).filter(move |&candidate| {
        let starts = match candidate.checked_sub(LOOKBEHIND) {
            Some(first) => first..first + STARTS,
            None => 0..1,
        };
        let mut outcomes = starts.filter_map(|start| reaches(start, candidate)).peekable();
        code.get(candidate + 2).is_some_and(|modrm| *modrm >= MODRM_MIN)
            && outcomes.peek().is_some()
            && outcomes.all(|agrees| agrees)
    })
}

/// The registers after `code`, if it starts with a patched instruction.
pub(crate) fn emulate(
    mut r: Registers,
    code: &[u8],
    random: impl FnOnce() -> u64,
) -> Option<Registers> {
    let (start, length) = decode(code)?;
    let (prefixes, &[0x0f, UD0, modrm @ MODRM_MIN..=0xff, ..]) = code.split_at(start) else {
        return None;
    };
    let rex = prefixes.last().filter(|it| *it & 0xf0 == 0x40).unwrap_or(&0);
    let is_rdpid = prefixes.contains(&0xf3);

    r.rip += length as u64;
    if !is_rdpid {
        r.eflags = r.eflags & !STATUS_FLAGS | 1;
    }

    let Registers {
        rax,
        rcx,
        rdx,
        rbx,
        rsp,
        rbp,
        rsi,
        rdi,
        r8,
        r9,
        r10,
        r11,
        r12,
        r13,
        r14,
        r15,
        ..
    } = &mut r;
    let all = [rax, rcx, rdx, rbx, rsp, rbp, rsi, rdi, r8, r9, r10, r11, r12, r13, r14, r15];
    let target = all.into_iter().nth(usize::from(modrm & 7 | (rex & 1) << 3))?;
    *target = match rex & 8 != 0 {
        _ if is_rdpid => 0,
        true => random(),
        false if prefixes.contains(&0x66) => *target & !0xffff | random() & 0xffff,
        false => random() & 0xffff_ffff,
    };
    Some(r)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    #[test]
    fn operands_are_not_instructions() {
        let mut code = vec![0x90; 200];
        // mov eax, 0x00f0c70f; rdrand r9; cmpxchg8b [rax]; rdseed eax
        code.extend([0xb8, 0x0f, 0xc7, 0xf0, 0x00, 0x49, 0x0f, 0xc7, 0xf1]);
        code.extend([0x0f, 0xc7, 0x08, 0x0f, 0xc7, 0xf8]);
        assert_eq!(find_in(&code).collect::<Vec<_>>(), [206, 212]);
        assert_eq!(find_in(&code[190..]).collect::<Vec<_>>(), [16, 22]);
    }

    #[test]
    fn chunks_of_any_size_give_the_same_offsets() {
        const START: usize = 7;
        let instructions: [&[u8]; 3] =
            [&[0x90], &[0x49, 0x0f, 0xc7, 0xf1], &[0xb8, 0x0f, 0xc7, 0xf0, 0x00]];
        let mut random = Random::new(1);
        let draws = (0..400).map(|_| instructions[random.next() as usize % instructions.len()]);
        let code = Vec::from_iter(draws.flatten().copied());
        let whole = Vec::from_iter(find_in(&code).map(|at| (START + at) as u64));
        assert!(whole.len() > 50);

        let file = tempfile::tempfile().unwrap();
        file.write_all_at(&code, START as u64).unwrap();
        for chunk_bytes in [1, 50, 127, 128, 129, 1_000, 10_000] {
            let find = |code: &[u8]| find_in(code).collect();
            let found = search(&file, (START as u64, u64::MAX), chunk_bytes, find).unwrap();
            assert_eq!(found, whole, "{chunk_bytes}");
        }
    }

    #[test]
    fn random_data_is_rarely_taken_for_code() {
        let (mut random, mut data) = (Random::new(1), [0; 256]);
        let mistaken = (0..10_000).filter(|_| {
            random.fill(&mut data);
            data[200..203].copy_from_slice(&[0x0f, 0xc7, 0xf0]);
            find_in(&data).count() > 0
        });
        // Random data has only about one candidate per MiB, so this error rate is acceptable.
        assert!(mistaken.count() < 10);
    }
}

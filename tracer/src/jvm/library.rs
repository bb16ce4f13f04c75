//! Writes and reads the shared library that has the sites of one jar or directory.
//!
//! Its only symbol is the helper's native method, which jumps to the `ret` with the site's number. The
//! names of the sites are in a segment that is not loaded. No compiler is needed, as the machine that
//! replays a run may have none.

use std::fmt::Write as _;

use super::{carrier, helper};

/// The `p_type` of the table of sites, in the range of operating systems.
pub(crate) const TABLE_SEGMENT: u32 = 0x6777_7773;

const PAGE: usize = 4096;
/// `lea rax, [rip + 7]; mov edx, edx; add rax, rdx; jmp rax`. JNI passes the number in `edx`.
const JUMP: [u8; 14] = [0x48, 0x8d, 0x05, 7, 0, 0, 0, 0x89, 0xd2, 0x48, 0x01, 0xd0, 0xff, 0xe0];
const RET: u8 = 0xc3;

/// The position of a site in its method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    Entry,
    Lock,
    Unlock,
}

/// One call of the helper. Its number is its index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    pub position: Position,
    /// `CLASS::METHOD`, with slashes in the class.
    pub function: String,
    pub file: String,
    pub line: u32,
    /// For an entry, the length of the method's bytecode.
    pub bytes: u32,
}

/// The probes of a table that begins at `offset`, each with the file offset of its `ret`.
pub(crate) fn read_table(table: &[u8], offset: u64) -> Option<Vec<(Probe, u64)>> {
    let probe = |line: &str| {
        let [position, function, file, line, bytes] = Vec::from_iter(line.split('\t'))[..] else {
            return None;
        };
        let positions = [Position::Entry, Position::Lock, Position::Unlock];
        let position = *positions.get(position.parse::<usize>().ok()?)?;
        let (line, bytes) = (line.parse().ok()?, bytes.parse().ok()?);
        Some(Probe { position, function: function.into(), file: file.into(), line, bytes })
    };

    let probes: Vec<Probe> =
        str::from_utf8(table).ok()?.lines().map(probe).collect::<Option<_>>()?;
    let first = offset.checked_sub(probes.len() as u64)?;
    Some(probes.into_iter().zip(first..).collect())
}

/// The file offset of the [routine](carrier::routine) for stalls, given that of the first `ret`.
pub(crate) fn carrier_routine(first_site: u64) -> Option<u64> {
    first_site.checked_sub((carrier::routine().len() + JUMP.len()) as u64)
}

fn table(probes: &[Probe]) -> String {
    let mut table = String::new();
    for Probe { position, function, file, line, bytes } in probes {
        let [function, file] = [function, file].map(|it| it.replace(char::is_control, "?"));
        let _ = writeln!(table, "{}\t{function}\t{file}\t{line}\t{bytes}", *position as u8);
    }
    table
}

/// See "Resolving Native Method Names" in the JNI specification.
fn symbol(class: &str) -> String {
    let escape = |unit: u16| match char::from_u32(unit.into()).unwrap_or_default() {
        '/' => "_".to_owned(),
        '_' => "_1".to_owned(),
        plain if plain.is_ascii_alphanumeric() => plain.into(),
        _ => format!("_0{unit:04x}"),
    };
    format!("Java_{}_{}", String::from_iter(class.encode_utf16().map(escape)), helper::NATIVE)
}

/// The library of a helper class. The structures are those of elf(5), and addresses equal offsets.
pub(super) fn write(class: &str, probes: &[Probe]) -> Vec<u8> {
    const SEGMENTS: usize = 5;
    const DYNAMIC: usize = 64 + 56 * SEGMENTS;
    const HASH: usize = DYNAMIC + 16 * 6;
    const SYMBOLS: usize = HASH + 24;
    const STRINGS: usize = SYMBOLS + 24 * 2;

    let (strings, table) = (format!("\0{}\0", symbol(class)), table(probes));
    let data_bytes = STRINGS + strings.len();
    let (code, routine) = (data_bytes.next_multiple_of(PAGE), carrier::routine());
    let native_bytes = JUMP.len() + probes.len();
    let code_bytes = routine.len() + native_bytes;

    let mut out = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0".to_vec();
    let mut put = |width: usize, numbers: &[usize]| {
        numbers.iter().for_each(|it| out.extend(&(*it as u64).to_le_bytes()[..width]));
    };
    // ET_DYN for x86-64, without an entry point or sections.
    put(2, &[3, 62, 1, 0]);
    put(8, &[0, 64, 0]);
    put(2, &[0, 0, 64, 56, SEGMENTS, 64, 0, 0]);

    // Two PT_LOAD, PT_DYNAMIC, and PT_GNU_STACK, without which the stack would become executable.
    let (read, writable, executable) = (4, 6, 5);
    for (kind, flags, offset, bytes, alignment) in [
        (1, writable, 0, data_bytes, PAGE),
        (1, executable, code, code_bytes, PAGE),
        (2, writable, DYNAMIC, HASH - DYNAMIC, 8),
        (0x6474_e551, writable, 0, 0, 16),
        (TABLE_SEGMENT as usize, read, code + code_bytes, table.len(), 1),
    ] {
        put(4, &[kind, flags]);
        put(8, &[offset, offset, offset, bytes, bytes, alignment]);
    }

    // DT_HASH, DT_STRTAB, DT_SYMTAB, DT_STRSZ, DT_SYMENT and DT_NULL.
    put(8, &[4, HASH, 5, STRINGS, 6, SYMBOLS, 10, strings.len(), 11, 24, 0, 0]);
    // One bucket, which has symbol 1, and a word of padding.
    put(4, &[1, 2, 1, 0, 0, 0]);
    // The null symbol, and a global function in some section.
    put(8, &[0, 0, 0]);
    put(2, &[1, 0, 0x12, 1]);
    put(8, &[code + routine.len(), native_bytes]);

    out.extend(strings.bytes());
    out.resize(code, 0);
    out.extend(routine);
    out.extend(JUMP);
    out.resize(code + code_bytes, RET);
    out.extend(table.bytes());
    out
}

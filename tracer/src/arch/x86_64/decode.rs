//! The lengths and memory operands of x86-64 instructions, by the opcode maps in Intel's manual (volume 2, appendix A).
//!
//! Opcodes that user programs do not use count as invalid, which distinguishes data from code.

use super::registers::Registers;

/// The operands of the one-byte opcodes.
///
/// `.` none; `b`, `w`, `z`, `v`: an immediate of 1 or 2 bytes, of the operand size up to 4, or of
/// the operand size; `j`, `e`, `o`: 4, 3 or 8 bytes. `m`: ModRM; `M` and `Z` add `b` and `z`; `g`
/// and `G` add them for `test` only. `p`: prefix; `*`: escape; `V`: VEX or EVEX; `x`: invalid.
const ONE_BYTE: &[u8; 256] = b"\
    mmmmbzxxmmmmbzx*\
    mmmmbzxxmmmmbzxx\
    mmmmbzpxmmmmbzpx\
    mmmmbzpxmmmmbzpx\
    pppppppppppppppp\
    ................\
    xxVmppppzZbMxxxx\
    bbbbbbbbbbbbbbbb\
    MZxMmmmmmmmmxmxm\
    ..........x...xx\
    oooo....bz......\
    bbbbbbbbvvvvvvvv\
    MMw.VVMZe.xx.bxx\
    mmmmxxxxmmmmmmmm\
    xxbbxxxxjjxbxxxx\
    pxpp..gG..xx..mm";

pub(crate) const LENGTH_MAX: usize = 15;

/// The operands of an opcode in the map `0F` (1), `0F 38` (2) or `0F 3A` (3), or in one of EVEX.
fn operands_in(map: u8, opcode: u8) -> u8 {
    match (map, opcode) {
        (1, 0x05 | 0x0b | 0x31 | 0x77 | 0xa2 | 0xc8..=0xcf) => b'.',
        (1, 0x04..=0x0c | 0x0e | 0x0f | 0x20..=0x27 | 0x30..=0x3f | 0xa0..=0xa1 | 0xa8..=0xaa) => {
            b'x'
        }
        (1, 0x80..=0x8f) => b'j',
        (1, 0x70..=0x73 | 0xa4 | 0xac | 0xba | 0xc2 | 0xc4..=0xc6) | (3, _) => b'M',
        (1 | 2 | 5 | 6, _) => b'm',
        _ => b'x',
    }
}

/// The offset of the opcode after the prefixes, and the length of the instruction.
pub(crate) fn decode(code: &[u8]) -> Option<(usize, usize)> {
    layout(code).map(|(start, _, length)| (start, length))
}

/// The address of an instruction's ModRM memory operand, if it has one. `r` are the registers before
/// it executes. EVEX's scaling of a short displacement is ignored.
pub(crate) fn memory_operand(code: &[u8], r: &Registers) -> Option<u64> {
    let (start, modrm, length) = layout(code)?;
    let (prefixes, operand) = (&code[..start], code.get(modrm?..length)?);
    // The bits X and B, which extend the index and the base register.
    let extensions = match code[start] {
        0xc4 | 0x62 => !code[start + 1] >> 5,
        _ => prefixes.last().copied().filter(|rex| rex & 0xf0 == 0x40).unwrap_or(0),
    };
    let low = [r.rax, r.rcx, r.rdx, r.rbx, r.rsp, r.rbp, r.rsi, r.rdi];
    let high = [r.r8, r.r9, r.r10, r.r11, r.r12, r.r13, r.r14, r.r15];
    let register =
        |number: u8, bit: u8| (if extensions & bit == 0 { low } else { high })[number as usize];
    let (mode, has_sib) = (operand[0] >> 6, operand[0] & 7 == 4);
    if mode == 3 {
        return None;
    }
    let (sib, rest) = (operand[usize::from(has_sib)], &operand[1 + usize::from(has_sib)..]);
    let index = match sib >> 3 & 7 {
        _ if !has_sib => 0,
        4 if extensions & 2 == 0 => 0,
        index => register(index, 2) << (sib >> 6),
    };
    let (base, displacement) = match (mode, sib & 7) {
        (0, 5) if has_sib => (0, i32::from_le_bytes(*rest.first_chunk()?)),
        (0, 5) => (r.rip + length as u64, i32::from_le_bytes(*rest.first_chunk()?)),
        (0, base) => (register(base, 1), 0),
        (1, base) => (register(base, 1), rest[0].cast_signed().into()),
        (_, base) => (register(base, 1), i32::from_le_bytes(*rest.first_chunk()?)),
    };
    let segment = if prefixes.contains(&0x64) { r.fs_base } else { 0 };
    Some(segment.wrapping_add(base).wrapping_add(index).wrapping_add_signed(displacement.into()))
}

/// The offsets of the opcode and of the ModRM byte, if any, and the length.
pub(crate) fn layout(code: &[u8]) -> Option<(usize, Option<usize>, usize)> {
    let start = code.iter().take(LENGTH_MAX).position(|it| ONE_BYTE[usize::from(*it)] != b'p')?;
    let byte = |offset: usize| code.get(start + offset).copied();
    let opcode = byte(0)?;
    let (operands, opcode_bytes) = match (opcode, ONE_BYTE[usize::from(opcode)]) {
        (0x0f, _) => match byte(1)? {
            0x38 => (b'm', 3),
            0x3a => (b'M', 3),
            second => (operands_in(1, second), 2),
        },
        (0xc5, _) => (operands_in(1, byte(2)?), 3),
        (0xc4, _) => (operands_in(byte(1)? & 0x1f, byte(3)?), 4),
        (0x62, _) => (operands_in(byte(1)? & 0x07, byte(4)?), 5),
        (_, operands) => (operands, 1),
    };

    let is_wide = code[..start].last().is_some_and(|rex| rex & 0xf8 == 0x48);
    let operand_bytes = if !is_wide && code[..start].contains(&0x66) { 2 } else { 4 };

    let (mut address_bytes, mut extension) = (0, 0);
    if b"mMZgG".contains(&operands) {
        let modrm = byte(opcode_bytes)?;
        let (mode, base) = (modrm >> 6, modrm & 7);
        extension = modrm >> 3 & 7;
        let has_sib = mode != 3 && base == 4;
        let base = if has_sib { byte(opcode_bytes + 1)? & 7 } else { base };
        let displacement = match (mode, base) {
            (0, 5) | (2, _) => 4,
            (1, _) => 1,
            _ => 0,
        };
        address_bytes = 1 + usize::from(has_sib) + displacement;
    }

    let immediate = match operands {
        b'x' => return None,
        _ if matches!(
            (opcode, extension),
            (0xfe, 2..) | (0xff, 7) | (0xc6 | 0xc7 | 0x8f, 1..7)
        ) =>
        {
            return None;
        }
        b'g' | b'G' if extension > 1 => 0,
        b'b' | b'M' | b'g' => 1,
        b'w' => 2,
        b'e' => 3,
        b'j' => 4,
        b'v' if is_wide => 8,
        b'o' => 8,
        b'z' | b'Z' | b'G' | b'v' => operand_bytes,
        _ => 0,
    };

    let modrm = (address_bytes > 0).then_some(start + opcode_bytes);
    let length = start + opcode_bytes + address_bytes + immediate;
    (length <= LENGTH_MAX).then_some((start, modrm, length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_operands_have_their_addresses() {
        // SAFETY: all fields are integers.
        let zero: Registers = unsafe { std::mem::zeroed() };
        let r = Registers { rip: 0x9000, rbp: 0x500, rcx: 3, r12: 0x70, fs_base: 0x8000, ..zero };
        let cases: [(&[u8], _); 7] = [
            (&[0x83, 0x45, 0xfc, 0x01], Some(0x4fc)), // addl $1, -4(%rbp)
            (&[0x83, 0x05, 0x10, 0, 0, 0, 0x01], Some(0x9017)), // addl $1, 16(%rip)
            (&[0x49, 0xff, 0x04, 0xcc], Some(0x88)),  // incq (%r12,%rcx,8)
            (&[0x64, 0xff, 0x04, 0x25, 0xf8, 0xff, 0xff, 0xff], Some(0x7ff8)), // incl %fs:-8
            (&[0xc4, 0xc1, 0x7b, 0x11, 0x04, 0x24], Some(0x70)), // vmovsd %xmm0, (%r12)
            (&[0xff, 0xc4], None),                    // inc %esp
            (&[0xf3, 0x90], None),                    // pause
        ];
        for (code, address) in cases {
            assert_eq!(memory_operand(code, &r), address, "{code:x?}");
        }
    }

    /// Compares with binutils on the C library, which has AVX2 and AVX-512 code.
    #[test]
    #[ignore = "second tier"]
    fn lengths_agree_with_objdump() {
        let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
        let libc = maps.split_whitespace().find(|it| it.contains("/libc.so"));
        let mut objdump = std::process::Command::new("objdump");
        objdump.args(["-d", "--insn-width=15", "-j", ".text"]).args(libc);
        let spawned = crate::spawn(objdump.stdout(std::process::Stdio::piped()));
        let Some(listing) = libc.and(spawned.and_then(|it| it.wait_with_output()).ok()) else {
            return crate::testing::report_skip("it needs objdump and glibc");
        };
        let (mut decoded, mut invalid) = (0, 0);
        for line in String::from_utf8_lossy(&listing.stdout).lines() {
            let Some(hex) = line.split('\t').nth(1) else { continue };
            let code = hex.split_whitespace().map(|it| u8::from_str_radix(it, 16).unwrap());
            let code: Vec<u8> = code.collect();
            match decode(&code) {
                // objdump prints `fwait` as a prefix.
                _ if code[0] == 0x9b => {}
                Some((_, length)) => {
                    assert_eq!(length, code.len(), "{line}");
                    decoded += 1;
                }
                None => invalid += 1,
            }
        }
        assert!(decoded > 100_000 && invalid < 100, "{decoded} decoded, {invalid} invalid");
    }
}

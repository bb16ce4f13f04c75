//! The lengths of x86-64 instructions, by the opcode maps in Intel's manual (volume 2, appendix A).
//!
//! Opcodes that user programs do not use count as invalid, which distinguishes data from code.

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

const LENGTH_MAX: usize = 15;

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
    Some((start, start + opcode_bytes + address_bytes + immediate)).filter(|it| it.1 <= LENGTH_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Compares with binutils on the C library, which has AVX2 and AVX-512 code.
    #[test]
    fn lengths_agree_with_objdump() {
        let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
        let libc = maps.split_whitespace().find(|it| it.contains("/libc.so"));
        let mut objdump = std::process::Command::new("objdump");
        objdump.args(["-d", "--insn-width=15", "-j", ".text"]).args(libc);
        let spawned = crate::spawn(objdump.stdout(std::process::Stdio::piped()));
        let Some(listing) = libc.and(spawned.and_then(|it| it.wait_with_output()).ok()) else {
            return eprintln!("SKIPPED lengths_agree_with_objdump: it needs objdump and glibc");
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

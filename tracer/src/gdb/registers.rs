//! The registers that gdb sees: those of x86-64, and `$node` and `$now`.
//!
//! gdb's manual prescribes the names, under "i386 Features".

use std::fmt::Write as _;
use std::sync::LazyLock;

use nix::libc::user_fpregs_struct;

use crate::arch::registers::Registers;
use crate::time::{Nanos, SECOND};

pub(super) enum Amd64 {}

impl gdbstub::arch::Arch for Amd64 {
    type Usize = u64;
    type Registers = RegisterFile;
    type BreakpointKind = usize;
    type RegId = ();

    fn target_description_xml() -> Option<&'static str> {
        static XML: LazyLock<String> = LazyLock::new(target_description);
        Some(&XML)
    }
}

/// Lists the registers in the order of [`RegisterFile::new`].
fn target_description() -> String {
    let registers = |names: &str, bits: u32, kind: &str| -> String {
        let register = |name| format!(r#"<reg name="{name}" bitsize="{bits}" type="{kind}"/>"#);
        names.split_whitespace().map(register).collect()
    };
    let numbered = |prefix: &str, count: u32| -> String {
        (0..count).map(|number| format!("{prefix}{number} ")).collect()
    };

    let core = [
        registers("rax rbx rcx rdx rsi rdi", 64, "int64"),
        registers("rbp rsp", 64, "data_ptr"),
        registers("r8 r9 r10 r11 r12 r13 r14 r15", 64, "int64"),
        registers("rip", 64, "code_ptr"),
        registers("eflags cs ss ds es fs gs", 32, "int32"),
        registers(&numbered("st", 8), 80, "i387_ext"),
        registers("fctrl fstat ftag fiseg fioff foseg fooff fop", 32, "int32"),
    ];
    let sse = registers(&numbered("xmm", 16), 128, "uint128") + &registers("mxcsr", 32, "int32");
    let features = [
        ("org.gnu.gdb.i386.core", core.concat()),
        ("org.gnu.gdb.i386.sse", sse),
        ("org.gnu.gdb.i386.linux", registers("orig_rax", 64, "int64")),
        ("org.gnu.gdb.i386.segments", registers("fs_base gs_base", 64, "int64")),
        ("whitewater", registers("node", 32, "int32") + &registers("now", 64, "ieee_double")),
    ];

    let mut xml = "<target><architecture>i386:x86-64</architecture>".to_owned();
    xml += "<osabi>GNU/Linux</osabi>";
    for (name, registers) in features {
        let _ = write!(xml, r#"<feature name="{name}">{registers}</feature>"#);
    }
    xml + "</target>"
}

/// The content of a `g` packet.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct RegisterFile {
    pub(super) ip: u64,
    bytes: Vec<u8>,
}

impl RegisterFile {
    /// All registers are 0, except `$now`, which is the last.
    pub(super) fn blank(now: Nanos) -> Self {
        let xml = target_description();
        let bits =
            xml.split(r#"bitsize=""#).filter_map(|it| it.split('"').next()?.parse::<usize>().ok());
        let mut bytes = vec![0; bits.sum::<usize>() / 8 - size_of::<f64>()];
        bytes.extend((now as f64 / SECOND as f64).to_le_bytes());
        RegisterFile { ip: 0, bytes }
    }

    pub(super) fn new(r: &Registers, f: &user_fpregs_struct, node: u32, now: Nanos) -> Self {
        let mut bytes = Vec::new();
        let mut push = |width: usize, values: &[u64]| {
            values.iter().for_each(|it| bytes.extend_from_slice(&it.to_le_bytes()[..width]));
        };

        push(8, &[r.rax, r.rbx, r.rcx, r.rdx, r.rsi, r.rdi, r.rbp, r.rsp]);
        push(8, &[r.r8, r.r9, r.r10, r.r11, r.r12, r.r13, r.r14, r.r15, r.rip]);
        push(4, &[r.eflags, r.cs, r.ss, r.ds, r.es, r.fs, r.gs]);

        for st in f.st_space.map(u64::from).chunks(4) {
            push(4, &st[..2]);
            push(2, &st[2..3]);
        }
        // FXSAVE has one bit for each register that is in use, and the tag word 0b11 for the others.
        let tags = (0..8).filter(|at| f.ftw >> at & 1 == 0).map(|at| 0b11 << (2 * at)).sum();
        push(4, &[f.cwd.into(), f.swd.into(), tags]);
        push(4, &[f.rip >> 32, f.rip, f.rdp >> 32, f.rdp, f.fop.into()]);
        push(4, &f.xmm_space.map(u64::from));
        push(4, &[f.mxcsr.into()]);

        push(8, &[r.orig_rax, r.fs_base, r.gs_base]);
        push(4, &[node.into()]);
        push(8, &[(now as f64 / SECOND as f64).to_bits()]);
        RegisterFile { ip: r.rip, bytes }
    }
}

impl gdbstub::arch::Registers for RegisterFile {
    type ProgramCounter = u64;

    fn pc(&self) -> u64 {
        self.ip
    }

    fn gdb_serialize(&self, write_byte: impl FnMut(Option<u8>)) {
        self.bytes.iter().copied().map(Some).for_each(write_byte);
    }

    /// An error would end the session, so the write itself is refused instead.
    fn gdb_deserialize(&mut self, _: &[u8]) -> Result<(), ()> {
        Ok(())
    }
}

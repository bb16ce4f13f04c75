//! Unwinds the native stacks of a process whose threads are stopped.

use std::fs::File;
use std::path::Path;

use nix::libc;
use nix::unistd::Pid;
use rustc_hash::FxHashMap;

use crate::arch::registers::Registers;
use crate::fs::mappings::Mapping;
use crate::symbols::frames::{FRAMES_MAX, Frame, Rule};
use crate::tracee;

/// The words of the stack that are searched for the return address of code without unwind tables.
const SCANNED_WORDS: u64 = 512;
/// `mov $SYS_rt_sigreturn, %rax; syscall`, to which every handler returns.
const SIGRETURN: [u8; 9] = [0x48, 0xc7, 0xc0, 0x0f, 0, 0, 0, 0x0f, 0x05];

pub(crate) struct Unwinder {
    /// Any thread of the process.
    thread: Pid,
    mappings: Vec<Mapping>,
    /// By instruction. Threads share most frames, and each lookup reads the unwind table.
    rules: FxHashMap<u64, Option<Rule>>,
}

impl Unwinder {
    pub(crate) fn new(thread: Pid) -> Unwinder {
        Unwinder { thread, mappings: Mapping::all_of(thread), rules: FxHashMap::default() }
    }

    /// The frames of a thread, the innermost first.
    pub(crate) fn frames(&mut self, r: &Registers) -> Vec<Frame> {
        let innermost = Frame { ip: r.rip, sp: r.rsp, bp: r.rbp, is_interrupted: true };
        std::iter::successors(Some(innermost), |it| self.caller(*it)).take(FRAMES_MAX).collect()
    }

    fn mapping_of(&self, ip: u64) -> Option<&Mapping> {
        self.mappings.iter().find(|it| it.is_executable && it.addresses.contains(&ip))
    }

    /// The file of a frame's instruction, and its offset there.
    pub(crate) fn code_of(&self, frame: Frame) -> Option<(&Path, u64)> {
        let ip = frame.instruction();
        let mapping = self.mapping_of(ip).filter(|it| it.path.is_absolute())?;
        Some((&mapping.path, ip - mapping.addresses.start + mapping.offset))
    }

    pub(crate) fn open(&self, path: &Path) -> Option<File> {
        File::open(format!("/proc/{}/root{}", self.thread, path.display())).ok()
    }

    fn rule_of(&mut self, frame: Frame) -> Option<Rule> {
        if let Some(known) = self.rules.get(&frame.instruction()) {
            return *known;
        }

        let rule = self.code_of(frame).and_then(|(path, at)| Rule::read(&self.open(path)?, at));
        self.rules.insert(frame.instruction(), rule);
        rule
    }

    fn caller(&mut self, frame: Frame) -> Option<Frame> {
        let thread = self.thread;
        let read = |address| tracee::read_u64(thread, address);
        if tracee::read(thread, frame.ip) == Some(SIGRETURN) {
            let context =
                frame.sp.wrapping_add(std::mem::offset_of!(libc::ucontext_t, uc_mcontext) as u64);
            let [ip, sp, bp] = [libc::REG_RIP, libc::REG_RSP, libc::REG_RBP]
                .map(|it| read(context.wrapping_add(8 * it as u64)));
            return Some(Frame { ip: ip?, sp: sp?, bp: bp?, is_interrupted: true });
        }
        if let Some(rule) = self.rule_of(frame) {
            return rule.caller(frame, read);
        }

        // musl and generated code have no unwind tables, and neither has the target of a wild jump.
        (1..SCANNED_WORDS).map(|it| frame.sp.wrapping_add(8 * it)).find_map(|sp| {
            let ip = read(sp.wrapping_sub(8)).filter(|it| self.mapping_of(*it).is_some())?;
            Some(Frame { ip, sp, is_interrupted: false, ..frame })
        })
    }
}

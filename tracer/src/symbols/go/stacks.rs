//! Reads the stacks of a stopped Go process through its pclntab, as `runtime/traceback.go` does.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;

use object::{Object as _, ReadCache};

use super::names::{Project, Symbol};
use super::pclntab::{self, Func, PCDATA_INL_TREE_INDEX, Table};
use crate::symbols::frames::{FRAMES_MAX, Frame};
use crate::symbols::{Call, Elf, Kind, is_go};

/// The offset of `sched` in `runtime.g`. It begins with the saved `sp` and `pc`.
const SCHED: u64 = 56;
const GOROUTINES_MAX: u64 = 100_000;
/// It loads the pointer and the length of `runtime.allgs`, which has no symbol once stripped.
const FOR_EACH_G: &str = "runtime.forEachG";
const SEMACQUIRE: &str = "runtime.semacquire1";
const SEND: &str = "runtime.chansend";
/// These functions end a stack, or switch to another.
const OUTERMOST: [&str; 5] = [
    "runtime.goexit",
    "runtime.mstart",
    "runtime.mcall",
    "runtime.systemstack",
    "runtime.morestack",
];
/// The word of `runtime.sudog` with the address of the semaphore.
const SUDOG_ELEM: u64 = 3;
/// The offsets of the semaphores in `sync.RWMutex`, which begins with a `sync.Mutex`, by the end of
/// the name of the function that waits.
const SEMAPHORES: [(&str, u64); 3] =
    [("SemacquireRWMutexR", 12), ("SemacquireRWMutex", 8), ("SemacquireMutex", 4)];
/// The words of `runtime.sudog` that include `waitlink`, in every release.
const SUDOG_LINKS: std::ops::Range<u64> = 8..10;

pub(crate) struct GoStacks {
    /// The stack of each thread that was asked for.
    pub(crate) threads: Vec<Vec<Call>>,
    /// The goroutines that wait for a semaphore, or to send on a channel.
    pub(crate) goroutines: Vec<Goroutine>,
}

pub(crate) struct Goroutine {
    pub(crate) address: u64,
    pub(crate) calls: Vec<Call>,
    pub(crate) is_sending: bool,
    pub(crate) lock: Option<u64>,
    /// Whether another goroutine has waited longer for its semaphore.
    pub(crate) is_behind: bool,
}

/// `None` unless the executable is a Go program. `entry` is its entry point in memory.
pub(crate) fn go_stacks(
    executable: &File,
    entry: u64,
    threads: &[Frame],
    read: &dyn Fn(u64) -> Option<u64>,
) -> Option<GoStacks> {
    let cache = ReadCache::new(executable);
    let elf = Elf::parse(&cache).ok().filter(is_go)?;
    let table = Table::parse(&elf, pclntab::find(&elf)?)?;
    let text = table.text_address.wrapping_add(entry.wrapping_sub(elf.entry()));
    let process = Process { table, project: super::project_of(&elf), text, read };

    Some(GoStacks {
        threads: threads.iter().map(|it| process.calls(*it)).collect(),
        goroutines: process.goroutines().unwrap_or_default(),
    })
}

struct Process<'a> {
    table: Table<'a>,
    project: Project,
    /// The address of the text in memory.
    text: u64,
    read: &'a dyn Fn(u64) -> Option<u64>,
}

impl Process<'_> {
    fn word(&self, address: u64, index: u64) -> Option<u64> {
        (self.read)(address.wrapping_add(8 * index))
    }

    fn goroutines(&self) -> Option<Vec<Goroutine>> {
        let allgs = self.allgs()?;
        let (array, length) = (self.word(allgs, 0)?, self.word(allgs, 1)?);

        let (mut all, mut sudogs) = (Vec::new(), BTreeMap::new());
        for address in (0..length.min(GOROUTINES_MAX)).map_while(|it| self.word(array, it)) {
            // The innermost frame of a waiting goroutine is `gopark`.
            let Some(frame) = self.saved_frame(address).and_then(|it| self.caller(it)) else {
                continue;
            };
            let mut near = [Some(frame), self.caller(frame)].into_iter().flatten();
            let is_sending = self.name(frame) == Some(SEND);
            let acquiring = near.find(|it| self.name(*it) == Some(SEMACQUIRE));
            if is_sending || acquiring.is_some() {
                let sudog = acquiring.and_then(|it| self.sudog(address, it));
                sudogs.extend(sudog.map(|it| (it, all.len())));
                let calls = self.calls(frame);
                all.push(Goroutine {
                    address,
                    lock: sudog.and_then(|it| self.lock(it, &calls)),
                    calls,
                    is_sending,
                    is_behind: false,
                });
            }
        }

        for (sudog, own) in &sudogs {
            let linked = SUDOG_LINKS.filter_map(|it| sudogs.get(&self.word(*sudog, it)?));
            linked.filter(|it| *it != own).for_each(|it| all[*it].is_behind = true);
        }
        Some(all)
    }

    /// The address of the mutex whose semaphore a goroutine awaits.
    fn lock(&self, sudog: u64, calls: &[Call]) -> Option<u64> {
        let is_called = |name: &str| calls.iter().any(|it| it.function.ends_with(name));
        let (_, offset) = SEMAPHORES.iter().find(|(name, _)| is_called(name))?;
        self.word(sudog, SUDOG_ELEM)?.checked_sub(*offset)
    }

    fn allgs(&self) -> Option<u64> {
        let table = &self.table;
        let func = table.funcs.iter().find(|it| table.name(it.name) == Some(FOR_EACH_G))?;
        let code = table.code(func, &table.lines(func)?)?;

        let mut loaded = BTreeSet::new();
        for instruction in &code.0 {
            // `mov` from an address relative to `rip`.
            if let &[0x48 | 0x4c, 0x8b, modrm, a, b, c, d] = instruction.bytes
                && modrm & 0xc7 == 0x05
            {
                let end = self.text.wrapping_add((func.entry + instruction.end()).into());
                loaded.insert(end.wrapping_add_signed(i32::from_le_bytes([a, b, c, d]).into()));
            }
        }
        loaded.iter().copied().find(|it| loaded.contains(&it.wrapping_add(8)))
    }

    /// The runtime clears the saved `sp` of a goroutine that runs.
    fn saved_frame(&self, goroutine: u64) -> Option<Frame> {
        let sched = goroutine.wrapping_add(SCHED);
        let sp = self.word(sched, 0).filter(|it| *it != 0)?;
        Some(Frame { ip: self.word(sched, 1)?, sp, bp: 0, is_interrupted: false })
    }

    /// The goroutine's entry in the queue of its semaphore. It is on the heap, begins with the
    /// address of the goroutine, and is a local variable of this frame.
    fn sudog(&self, goroutine: u64, frame: Frame) -> Option<u64> {
        let stack = self.word(goroutine, 0)?..self.word(goroutine, 1)?;
        let locals = (frame.sp..self.caller(frame)?.sp).step_by(8).map_while(self.read);
        locals.filter(|it| !stack.contains(it)).find(|it| self.word(*it, 0) == Some(goroutine))
    }

    /// A frame's function, and the offset of its instruction there.
    fn locate(&self, frame: Frame) -> Option<(&Func<'_>, u32)> {
        let offset = u32::try_from(frame.instruction().checked_sub(self.text)?).ok()?;
        let funcs = &self.table.funcs;
        let func = funcs[..funcs.partition_point(|it| it.entry <= offset)].last()?;
        Some((func, offset - func.entry)).filter(|(_, pc)| *pc < func.size)
    }

    fn name(&self, frame: Frame) -> Option<&str> {
        self.table.name(self.locate(frame)?.0.name)
    }

    fn caller(&self, frame: Frame) -> Option<Frame> {
        self.name(frame).filter(|it| !OUTERMOST.contains(it))?;
        let (func, pc) = self.locate(frame)?;
        let size = u64::try_from(self.table.frame_sizes(func)?.at(pc)).ok()?;

        let slot = frame.sp.checked_add(size)?;
        Some(Frame {
            ip: self.word(slot, 0)?,
            sp: slot.checked_add(8)?,
            bp: 0,
            is_interrupted: false,
        })
    }

    fn calls(&self, innermost: Frame) -> Vec<Call> {
        let frames = std::iter::successors(Some(innermost), |it| self.caller(*it));
        frames.take(FRAMES_MAX).filter_map(|it| self.calls_at(it)).flatten().collect()
    }

    /// The calls that are inlined at a frame's instruction, and then its function.
    fn calls_at(&self, frame: Frame) -> Option<Vec<Call>> {
        let (table, (func, mut pc)) = (&self.table, self.locate(frame)?);
        let (files, lines) = (table.files(func, u32::MAX)?, table.lines(func)?);
        let inlining = table.pcdata(func, PCDATA_INL_TREE_INDEX)?;

        let mut calls = Vec::new();
        while calls.len() < FRAMES_MAX {
            let index = usize::try_from(inlining.at(pc)).ok();
            let inlined = index.and_then(|it| table.inlined_call(func, it));
            let name = table.name(inlined.as_ref().map_or(func.name, |it| it.name))?;
            let symbol = Symbol::new(name, &self.project);
            let file = table.file(table.file_key(func, files.at(pc))?)?;
            calls.push(Call {
                function: symbol.function.to_string(),
                file: file.to_owned(),
                line: lines.at(pc).max(0).cast_unsigned(),
                is_own: symbol.is_own && file != super::AUTOGENERATED,
                takes_lock: symbol.operation == Some(Kind::Lock),
            });

            let Some(inlined) = inlined else { break };
            pc = inlined.parent_pc;
        }
        Some(calls)
    }
}

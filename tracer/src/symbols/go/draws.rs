//! Recognises the code with which the runtime of Go 1.22 and later draws random numbers.

use std::fs::File;
use std::rc::Rc;

use object::{Object as _, ReadCache};

use super::body::Body;
use super::names::{Project, Symbol};
use super::pclntab::{self, Func, Table};
use crate::arch::go_stubs::FUNCTION_ALIGNMENT;
use crate::random::Random;
use crate::sections::Sections;
use crate::symbols::Elf;
use crate::symbols::code::Instruction;

const RAND: &str = "runtime.rand";
const SELECT: &str = "runtime.selectgo";
/// It looks at the global run queue first if its P's count of time slices is a multiple of 61.
const FIND_RUNNABLE: &str = "runtime.findRunnable";
/// The compiler tests for such a multiple with this inverse of 61.
const INVERSE_OF_61: [u8; 4] = 0xc10c_9715_u32.to_le_bytes();
/// The functions whose inlined `cheaprand` decides what runs next, or whether the clock is read.
const CHEAP_DRAWERS: [&str; 4] =
    [SELECT, "runtime.stealWork", "runtime.newproc1", "runtime.unlock2Wake"];

pub(crate) enum Runtime {
    NotGo,
    Unrecognised,
    Go(GoDraws),
}

/// The addresses are those of the ELF file.
pub(crate) struct GoDraws {
    pub(crate) entry_point: u64,
    pub(crate) text: u64,
    /// The entry of `runtime.rand`, which seeds maps and `math/rand`.
    pub(crate) rand: u64,
    pub(crate) loads: Vec<Load>,
    /// The content of [`crate::arch::go_stubs::TAGS`].
    pub(crate) tags: Vec<u8>,
}

/// An instruction of at least five bytes, which may put any 32 bits in its register.
pub(crate) struct Load {
    pub(crate) address: u64,
    pub(crate) bytes: usize,
    pub(crate) register: u8,
}

impl Runtime {
    pub(crate) fn read(file: &File) -> Runtime {
        let cache = ReadCache::new(file);
        if !Sections::parse(&cache).is_some_and(|it| it.are_of_go()) {
            return Runtime::NotGo;
        }
        let draws = Elf::parse(&cache).ok().and_then(|elf| recognise(&elf));
        draws.map_or(Runtime::Unrecognised, Runtime::Go)
    }
}

fn recognise(elf: &Elf<'_>) -> Option<GoDraws> {
    let table = Table::parse(elf, pclntab::find(elf)?)?;
    let project = super::project_of(elf);
    let body_of = |func: &Func<'_>| {
        let describe = |name, _| Some((Rc::new(Symbol::new(table.name(name)?, &project)), false));
        Body::new(&table, func, table.code(func, &table.lines(func)?)?, describe)
    };

    let (mut rand, mut loads, mut tags, mut has_select) = (None, Vec::new(), Vec::new(), true);
    for func in &table.funcs {
        let (name, start) =
            (table.name(func.name)?, table.text_address.checked_add(func.entry.into())?);
        let end = (func.entry + func.size).div_ceil(FUNCTION_ALIGNMENT);
        tags.resize(end as usize, tag(name, &project).to_le_bytes());

        if name == RAND && is_chacha8(&body_of(func)?) {
            rand = Some(start);
        } else if name == FIND_RUNNABLE {
            let is_test = |it: &&Instruction<'_>| matches!(it.body, [0x69, 0xc0..=0xff, factor @ ..] if factor == INVERSE_OF_61);
            loads.extend(body_of(func)?.code.0.iter().filter(is_test).map(|it| load(start, it)));
        } else if CHEAP_DRAWERS.contains(&name) {
            let found = cheaprand_loads(start, &body_of(func)?);
            has_select &= name != SELECT || !found.is_empty();
            loads.extend(found);
        }
    }

    let (entry_point, text, tags) = (elf.entry(), table.text_address, tags.into_flattened());
    has_select.then_some(GoDraws { entry_point, text, rand: rand?, loads, tags })
}

/// Digits are ignored, because a new closure renumbers the later ones.
fn tag(name: &str, project: &Project) -> u16 {
    let symbol = Symbol::new(name, project);
    let letters = symbol.function.bytes().filter(|it| !it.is_ascii_digit());
    let sum = letters.fold(0_u64, |sum, it| sum.wrapping_mul(131).wrapping_add(it.into()));
    (Random::new(sum).next() as u16) << 1 | u16::from(!symbol.is_standard)
}

/// An ABI wrapper has the same name as its function.
fn is_chacha8(body: &Body<'_>) -> bool {
    body.frames.iter().any(|it| &*it.symbol.package == "internal/chacha8rand")
}

/// The loads of `m.cheaprand`, the only field that the inlined function both loads and stores.
fn cheaprand_loads(start: u64, body: &Body<'_>) -> Vec<Load> {
    const MOV_STORE: u8 = 0x89;
    const MOV_LOAD: u8 = 0x8b;
    // A 32-bit displacement from any register but rsp. r12 needs a SIB byte too.
    let field = |it: &Instruction<'_>, wanted: u8| match (it.bytes[0] & 0xf1, it.body) {
        (_, &[opcode, 0x80..0xc0, a, b, c, d])
        | (0x41, &[opcode, 0x80..0xc0, 0x24, a, b, c, d]) => {
            let is_inlined = &*body.frame_at(it.pc).symbol.function == "runtime.cheaprand";
            (opcode == wanted && is_inlined).then_some([a, b, c, d])
        }
        _ => None,
    };

    let stored = body.code.0.iter().find_map(|it| field(it, MOV_STORE));
    let loads = body.code.0.iter().filter(|it| stored.is_some() && field(it, MOV_LOAD) == stored);
    loads.map(|it| load(start, it)).collect()
}

fn load(start: u64, instruction: &Instruction<'_>) -> Load {
    let has_rex_r = instruction.bytes[0] & 0xf4 == 0x44;
    Load {
        address: start.wrapping_add(instruction.pc.into()),
        bytes: instruction.bytes.len(),
        register: u8::from(has_rex_r) << 3 | instruction.body[1] >> 3 & 7,
    }
}

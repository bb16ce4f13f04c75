//! The functions of one build, and the extents of its anonymous data.

use std::hash::BuildHasher as _;
use std::ops::Range;
use std::sync::Arc;

use object::LittleEndian as LE;
use object::elf::{PT_TLS, STT_FUNC, STT_OBJECT, STT_TLS};
use object::read::elf::{ProgramHeader as _, Sym as _};
use rustc_hash::{FxBuildHasher, FxHashSet};

use super::body::{Access, Body, Language, Reference};
use super::memory::{Memory, Pointer, Variable};
use crate::symbols::native::{Name, strings_of};
use crate::symbols::{Elf, NoSites, go, is_go};

/// In a name, a serial number follows these, as in `f.func2.1` and `f::{closure#3}`.
const SERIAL_PREFIXES: [&str; 7] = [".func", ".gowrap", ".deferwrap", "-range", ".", "#", "$_"];
/// Prefixes of data symbols that compilers generate. They are unstable, or span many objects.
const GENERATED: [&str; 5] = [".L", "anon.", "go:", "type:", "$"];

/// A function symbol. Aliases share a body.
pub(super) struct Function {
    pub(super) name: Arc<str>,
    /// Equal for functions whose symbols differ only in parts that are unstable between builds.
    pub(super) family: u64,
    pub(super) language: Language,
    pub(super) range: Range<u64>,
}

/// Only functions of the same group can be equivalent.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Group {
    family: u64,
    shape: Option<u64>,
}

#[derive(Default)]
pub(super) struct Program<'a> {
    pub(super) memory: Memory<'a>,
    /// Sorted by address, then by family.
    pub(super) functions: Vec<Function>,
    /// Sorted by address, without overlap.
    bodies: Vec<Body>,
    /// The sorted addresses that code, pointers or symbols refer to.
    boundaries: Vec<u64>,
}

fn without_serials(name: &str) -> String {
    let mut text = String::with_capacity(name.len());
    for character in name.chars() {
        if !(character.is_ascii_digit() && SERIAL_PREFIXES.iter().any(|it| text.ends_with(it))) {
            text.push(character);
        }
    }
    text
}

impl Function {
    fn go(name: Arc<str>, range: Range<u64>) -> Function {
        let family = FxBuildHasher.hash_one(without_serials(&name));
        Function { name, family, language: Language::Go, range }
    }

    fn native(symbol: &str, range: Range<u64>) -> Function {
        let Name { text: name, package, .. } = Name::new(symbol.as_bytes());
        let language = if package.is_empty() { Language::C } else { Language::Rust };

        // A mangled name tells C++ overloads apart, but lambdas are numbered in it.
        let is_stable = language == Language::C && !symbol.contains("Ul") && !symbol.contains("$_");
        let family = match is_stable {
            true => FxBuildHasher.hash_one(symbol.split('.').next()),
            false => FxBuildHasher.hash_one(without_serials(&name)),
        };
        Function { name, family, language, range }
    }
}

impl<'a> Program<'a> {
    pub(super) fn read(elf: &Elf<'a>, uses_symbols: bool) -> Result<Self, NoSites> {
        let memory = Memory::read(elf).ok_or(NoSites::Format)?;
        let mut program = Program { memory, ..Program::default() };
        if is_go(elf) {
            let layout = go::layout(elf)?;
            program.memory.go_types = layout.types;
            let functions = layout.functions.into_iter();
            program.functions.extend(functions.map(|(name, range)| Function::go(name, range)));
        }
        if uses_symbols {
            program.add_symbols(elf);
        }
        if program.functions.is_empty() {
            return Err(NoSites::Stripped);
        }

        program.functions.sort_by_key(|it| (it.range.start, it.family));
        let mut starts =
            program.functions.chunk_by(|a, b| a.range.start == b.range.start).peekable();
        while let Some([Function { range, language, .. }, ..]) = starts.next() {
            let end = starts.peek().map_or(range.end, |next| range.end.min(next[0].range.start));
            let name_at = |address| program.aliases(address).first().map(|it| &it.name);
            let body = Body::read(&program.memory, &name_at, range.start..end, *language);
            program.bodies.push(body);
        }

        program.find_boundaries();
        program.add_relative_tables();
        program.find_boundaries();
        Ok(program)
    }

    fn add_symbols(&mut self, elf: &Elf<'_>) {
        let in_pclntab: FxHashSet<u64> = self.functions.iter().map(|it| it.range.start).collect();
        let is_go = !in_pclntab.is_empty();
        let tls = elf.elf_program_headers().iter().find(|it| it.p_type(LE) == PT_TLS);
        let tls_bytes = tls.and_then(|it| it.p_memsz(LE).checked_next_multiple_of(it.p_align(LE)));

        let table = elf.elf_symbol_table();
        let name_at = strings_of(elf, table);
        for symbol in table.symbols().iter().filter(|it| !it.is_undefined(LE) && it.st_size(LE) > 0)
        {
            let name = String::from_utf8_lossy(name_at(symbol.st_name(LE)));
            let bias = tls_bytes.filter(|_| symbol.st_type() == STT_TLS).unwrap_or(0);
            let start = symbol.st_value(LE).wrapping_sub(bias);
            let range = start..start.saturating_add(symbol.st_size(LE));

            let is_generated =
                GENERATED.iter().any(|it| name.starts_with(it)) || is_go && name.contains("..");
            match symbol.st_type() {
                STT_FUNC if !in_pclntab.contains(&start) => {
                    self.functions.push(Function::native(&name, range));
                }
                STT_OBJECT | STT_TLS if !is_generated => {
                    let name = if is_go { name.into() } else { Name::new(name.as_bytes()).text };
                    let name = without_serials(&name).into();
                    self.memory.variables.insert(start, Variable { name, range });
                }
                _ => {}
            }
        }
    }

    fn find_boundaries(&mut self) {
        let from_code = self.bodies.iter().flat_map(|it| &it.references).map(|it| it.target);
        let from_data = self.memory.pointers.values().map(|it| it.target);
        let symbols = self.memory.variables.keys().copied();
        self.boundaries = from_code.chain(from_data).chain(symbols).collect();
        self.boundaries.sort_unstable();
        self.boundaries.dedup();
    }

    /// Records the entries of jump tables, and of LLVM's relative lookup tables, as pointers.
    fn add_relative_tables(&mut self) {
        for body in &self.bodies {
            for reference in &body.references {
                let entries = self.relative_table(body, reference);
                self.memory.pointers.extend(entries);
            }
        }
    }

    fn relative_table(&self, body: &Body, reference: &Reference) -> Vec<(u64, Pointer)> {
        let (memory, table) = (&self.memory, reference.target);
        let may_be_table = reference.access == Access::Address
            && table.is_multiple_of(4)
            && memory.section(table).is_some_and(|it| it.is_constant())
            && memory.variable(table).is_none()
            && memory.pointer(table).is_none();
        if !may_be_table {
            return Vec::new();
        }

        // A lookup table follows its strings. Few arrays of numbers start with such an offset.
        let is_string =
            |at: u64| at < table.saturating_sub(4) && matches!(memory.bytes(at, 1), [b' '..=b'~']);
        let is_lookup = memory.relative(table, table).is_some_and(is_string);

        let family = |body: &Body| self.aliases(body.range.start).first().map(|it| it.family);
        let entry = |slot| {
            // LLVM points unreachable cases at the end of the function.
            let target = memory.relative(table, slot).filter(|it| *it != table)?;
            let target = if target == body.range.end { body.range.start } else { target };
            let is_entry = match self.body(target) {
                Some(code) => family(code) == family(body),
                None => is_lookup && memory.section(target).is_some_and(|it| it.is_constant()),
            };
            is_entry.then_some((slot, Pointer { target, bytes: 4 }))
        };
        (table..table + self.extent(table)).step_by(4).map_while(entry).collect()
    }

    pub(super) fn group(&self, function: &Function) -> Group {
        Group { family: function.family, shape: self.body(function.range.start).map(|it| it.shape) }
    }

    /// The body that contains `address`.
    pub(super) fn body(&self, address: u64) -> Option<&Body> {
        let index = self.bodies.partition_point(|it| it.range.end <= address);
        self.bodies.get(index).filter(|it| it.range.contains(&address))
    }

    /// The functions that start at `address`, sorted by family.
    pub(super) fn aliases(&self, address: u64) -> &[Function] {
        let rest = &self.functions[self.functions.partition_point(|it| it.range.start < address)..];
        &rest[..rest.partition_point(|it| it.range.start == address)]
    }

    /// Estimates the size of the anonymous object at `address`, including padding.
    pub(super) fn extent(&self, address: u64) -> u64 {
        let end = self.memory.section(address).map_or(address, |it| it.range.end);
        let next = self.boundaries.get(self.boundaries.partition_point(|it| *it <= address));
        next.map_or(end, |it| end.min(*it)) - address
    }
}

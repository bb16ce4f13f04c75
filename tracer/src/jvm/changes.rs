//! Lists the methods that differ between two builds.
//!
//! A method is reduced to its shape: a hash of its instructions, with the values of constants in place
//! of their indexes. The compiler numbers lambdas and anonymous classes, so their numbers are ignored.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::PathBuf;

use super::bytecode::{Code, LDC, LDC_W};
use super::class_file::{
    CLASS, Class, DYNAMIC, FIELD, INVOKE_DYNAMIC, METHOD_HANDLE, Member, NAME_AND_TYPE, Reader,
    Result, STRING, UTF8, Unfit,
};
use super::class_path;
use super::origin::Selection;
use super::probes::is_own;
use crate::changes::{Changed, Changes, Incomparable};

/// Constants refer to each other, and a malformed class may do so in a cycle.
const REFERENCES_MAX: usize = 10_000;

#[derive(Default)]
struct Build {
    /// The name and shape of each method, by its name without numbers.
    methods: BTreeMap<String, Vec<(String, u64)>>,
    /// The hashes of the class files.
    classes: BTreeSet<u64>,
}

/// Compares the selected methods of two class paths.
///
/// # Errors
/// A jar or a class cannot be read.
pub fn changes(
    base: &[PathBuf],
    candidate: &[PathBuf],
    selection: &Selection,
) -> std::result::Result<Changes, Incomparable> {
    let (old, new) = (read(base, selection)?, read(candidate, selection)?);

    let mut functions = BTreeMap::new();
    for (key, methods) in &new.methods {
        let before = old.methods.get(key).map_or(&[][..], Vec::as_slice);
        for (name, _) in methods.iter().filter(|new| before.iter().all(|old| old.1 != new.1)) {
            functions.insert(name, Changed { name: name.clone(), is_new: before.is_empty() });
        }
    }

    let removed = old.methods.keys().filter(|it| !new.methods.contains_key(*it)).count();
    let has_other_data = functions.is_empty() && removed == 0 && old.classes != new.classes;
    Ok(Changes { functions: functions.into_values().collect(), removed, has_other_data })
}

fn read(class_path: &[PathBuf], selection: &Selection) -> std::result::Result<Build, Incomparable> {
    let mut build = Build::default();
    for path in class_path {
        let refuse = |why: &dyn std::fmt::Display| Incomparable::File {
            path: path.clone(),
            reason: format!("cannot be read: {why}"),
        };
        let classes = class_path::classes(path, &|it| selection.may_select(it));
        for bytes in classes.map_err(|why| refuse(&why))? {
            build.add(&bytes, selection).map_err(|why| refuse(&why))?;
        }
    }

    match class_path.first().filter(|_| build.methods.is_empty()) {
        Some(path) => Err(Incomparable::File {
            path: path.clone(),
            reason: "has no class of the server".into(),
        }),
        None => Ok(build),
    }
}

impl Build {
    fn add(&mut self, bytes: &[u8], selection: &Selection) -> Result<()> {
        let class = Class::read(bytes)?;
        let mut hasher = DefaultHasher::new();
        bytes.hash(&mut hasher);
        self.classes.insert(hasher.finish());

        let bootstraps = match class.pool.find(&class.attributes, "BootstrapMethods") {
            Some(at) => Reader(&class.attributes[at].body)
                .list(|it| Ok([vec![it.u16()?], it.list(Reader::u16)?].concat()))?,
            None => Vec::new(),
        };
        for method in &class.methods {
            let name = class.function(method)?;
            if selection.selects(&name, is_own(&class))
                && let Some(shape) = shape(&class, &bootstraps, method)?
            {
                self.methods.entry(without_numbers(&name)).or_default().push((name, shape));
            }
        }
        Ok(())
    }
}

fn without_numbers(name: &str) -> String {
    Vec::from_iter(name.split('$').map(|it| it.trim_start_matches(|it: char| it.is_ascii_digit())))
        .join("$")
}

/// `None` for a method without code.
fn shape(class: &Class<'_>, bootstraps: &[Vec<u16>], method: &Member<'_>) -> Result<Option<u64>> {
    let Some(at) = class.pool.find(&method.attributes, "Code") else { return Ok(None) };
    let code = Code::read(&method.attributes[at].body)?;
    // A larger pool turns `ldc` into the longer `ldc_w`, which moves offsets.
    let index_of = |offset: usize| code.instructions.partition_point(|it| it.bytes.start < offset);

    let mut hasher = DefaultHasher::new();
    let mut constants = vec![method.descriptor];
    method.flags.hash(&mut hasher);

    for instruction in &code.instructions {
        let mut operands = Reader(&code.bytes[instruction.bytes.start + 1..instruction.bytes.end]);
        match instruction.opcode {
            LDC => constants.push(operands.u8()?.into()),
            LDC_W | 20 | 178..=187 | 189 | 192 | 193 | 197 => constants.push(operands.u16()?),
            _ => {}
        }
        let opcode = if instruction.opcode == LDC { LDC_W } else { instruction.opcode };
        opcode.hash(&mut hasher);

        if instruction.branches.is_empty() {
            operands.0.hash(&mut hasher);
        }
        // The bounds or keys of a switch lie between its offsets.
        let mut previous = None;
        for (field, target) in &instruction.branches {
            previous.replace(field.end).map(|end| &code.bytes[end..field.start]).hash(&mut hasher);
            index_of(*target).hash(&mut hasher);
        }
    }
    for &[start, end, handler, caught] in &code.handlers {
        [start, end, handler].map(|it| index_of(it.into())).hash(&mut hasher);
        constants.push(caught);
    }

    for index in constants {
        hash_constant(class, bootstraps, index, &mut hasher)?;
    }
    Ok(Some(hasher.finish()))
}

fn hash_constant(
    class: &Class<'_>,
    bootstraps: &[Vec<u16>],
    index: u16,
    hasher: &mut DefaultHasher,
) -> Result<()> {
    let mut pending = vec![index];
    for _ in 0..REFERENCES_MAX {
        let Some(index) = pending.pop() else { return Ok(()) };
        let (tag, mut body) = class.pool.get(index)?;
        tag.hash(hasher);

        match tag {
            UTF8 => without_numbers(&class.pool.text(index)?).hash(hasher),
            STRING => class.pool.get(body.u16()?)?.1.0.hash(hasher),
            CLASS | 16 => pending.push(body.u16()?),
            FIELD..=NAME_AND_TYPE => pending.extend([body.u16()?, body.u16()?]),
            METHOD_HANDLE => {
                body.u8()?.hash(hasher);
                pending.push(body.u16()?);
            }
            DYNAMIC | INVOKE_DYNAMIC => {
                pending.extend(bootstraps.get(usize::from(body.u16()?)).ok_or(Unfit::Malformed)?);
                pending.push(body.u16()?);
            }
            _ => body.0.hash(hasher),
        }
    }
    Err(Unfit::TooLarge)
}

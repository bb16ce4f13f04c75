//! Chooses the sites of the classes of one jar or directory, and inserts a call of the helper at each.

use std::collections::BTreeSet;

use super::bytecode::{
    Around, Code, INVOKEINTERFACE, INVOKESTATIC, INVOKEVIRTUAL, Insertion, Instruction, LDC_W,
    MONITORENTER, MONITOREXIT,
};
use super::class_file::{Class, INTEGER, METHOD, Pool, Reader, Result, Unfit};
use super::helper;
use super::library::{Position, Probe};
use super::origin::{Selection, is_own_class};

const SYNCHRONIZED: u16 = 0x20;
const BRIDGE: u16 = 0x40;
const NOP: u8 = 0;
const LOCK_METHODS: [&str; 5] = ["lock", "lockInterruptibly", "tryLock", "readLock", "writeLock"];
const UNLOCK_METHODS: [&str; 3] = ["unlock", "unlockRead", "unlockWrite"];

pub(super) struct Rewriter<'a> {
    selection: &'a Selection,
    helper: &'a str,
    /// The class, name and descriptor of each synchronized method.
    synchronized: BTreeSet<[String; 3]>,
    pub(super) probes: Vec<Probe>,
    /// The classes that run unchanged, in whole or in part.
    pub(super) unfit: Vec<(String, Unfit)>,
}

/// Whether a class has sites by default.
pub(super) fn is_own(class: &Class<'_>) -> bool {
    is_own_class(&class.name) && !class.superclass.contains("protobuf/")
}

impl<'a> Rewriter<'a> {
    pub(super) fn new(selection: &'a Selection, helper: &'a str, classes: &[&Class<'_>]) -> Self {
        let mut synchronized = BTreeSet::new();
        for class in classes {
            for method in class.methods.iter().filter(|it| it.flags & SYNCHRONIZED != 0) {
                let [name, descriptor] = [method.name, method.descriptor]
                    .map(|it| class.pool.text(it).unwrap_or_default().into_owned());
                synchronized.insert([class.name.clone(), name, descriptor]);
            }
        }
        Rewriter { selection, helper, synchronized, probes: Vec::new(), unfit: Vec::new() }
    }

    /// The class with its sites; `None` if it has none.
    pub(super) fn rewrite(&mut self, mut class: Class<'_>) -> Option<Vec<u8>> {
        let (first, mut problem) = (self.probes.len(), None);

        for at in 0..class.methods.len() {
            let before = self.probes.len();
            if let Err(why) = self.rewrite_method(&mut class, at) {
                self.probes.truncate(before);
                problem = Some(why);
            }
        }

        self.unfit.extend(problem.map(|why| (class.name.clone(), why)));
        (self.probes.len() > first).then(|| class.bytes())
    }

    fn rewrite_method(&mut self, class: &mut Class<'_>, at: usize) -> Result<()> {
        let method = &class.methods[at];
        let Some(index) = class.pool.find(&method.attributes, "Code") else { return Ok(()) };
        let function = class.function(method)?;
        // A stall in a static initializer would hold every thread that uses the class.
        let is_plumbing = method.flags & BRIDGE != 0 || function.ends_with("::<clinit>");
        if is_plumbing || !self.selection.selects(&function, is_own(class)) {
            return Ok(());
        }

        let code = Code::read(&method.attributes[index].body)?;
        let (file, lines) = (class.source_file()?, code.lines(&class.pool)?);
        let probe = |position, offset: usize| {
            let earlier = &lines[..lines.partition_point(|it| usize::from(it.0) <= offset)];
            let line = earlier.last().map_or(0, |it| it.1.into());
            let bytes = if position == Position::Entry { code.bytes.len() as u32 } else { 0 };
            Probe { position, function: function.clone(), file: file.clone(), line, bytes }
        };

        let pool = &mut class.pool;
        let entry = self.call(pool, probe(Position::Entry, 0))?;
        let mut around = vec![Around::default(); code.instructions.len()];
        for (instruction, around) in code.instructions.iter().zip(&mut around) {
            let (locks, unlocks) = self.locking(&code, instruction, pool)?;
            if locks {
                around.before =
                    Some(self.call(pool, probe(Position::Lock, instruction.bytes.start))?);
            }
            if unlocks {
                around.after =
                    Some(self.call(pool, probe(Position::Unlock, instruction.bytes.start))?);
            }
        }

        let body = code.with(entry, &around, pool)?;
        class.methods[at].attributes[index].body = body.into();
        Ok(())
    }

    /// Whether an instruction acquires a lock, and whether it releases one. The entry of a
    /// synchronized method is inside its lock, so its callers get a site on each side.
    fn locking(
        &self,
        code: &Code<'_>,
        instruction: &Instruction,
        pool: &Pool<'_>,
    ) -> Result<(bool, bool)> {
        let opcode = instruction.opcode;
        if !(INVOKEVIRTUAL..=INVOKEINTERFACE).contains(&opcode) {
            return Ok((opcode == MONITORENTER, opcode == MONITOREXIT));
        }

        let callee = pool.method(Reader(&code.bytes[instruction.bytes.start + 1..]).u16()?)?;
        let [class, name, descriptor] = &callee;
        // `ReadWriteLock.readLock` only returns a lock, whereas that of `StampedLock` acquires it.
        if class.starts_with("java/util/concurrent/locks/") && !descriptor.ends_with(';') {
            return Ok((LOCK_METHODS.contains(&&**name), UNLOCK_METHODS.contains(&&**name)));
        }
        let is_synchronized = self.synchronized.contains(&callee.map(String::from));
        Ok((is_synchronized, is_synchronized))
    }

    fn call(&mut self, pool: &mut Pool<'_>, probe: Probe) -> Result<Insertion> {
        let number = pool.add(INTEGER, &(self.probes.len() as u32).to_be_bytes())?.to_be_bytes();
        let hit =
            pool.add_member(METHOD, [self.helper, helper::HIT, helper::DESCRIPTOR])?.to_be_bytes();
        self.probes.push(probe);
        Ok([LDC_W, number[0], number[1], INVOKESTATIC, hit[0], hit[1], NOP, NOP])
    }
}

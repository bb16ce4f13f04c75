//! Finds the owners of `java.util.concurrent` locks in a heap dump.
//!
//! HotSpot's deadlock detector ignores virtual threads, and no thread dump of JDK 25 names such an
//! owner. The format is HPROF, as HotSpot's `heapDumper.cpp` describes it, with identifiers of 8 bytes.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::class_file::{Reader, Result, Unfit};

const MAGIC: &[u8] = b"JAVA PROFILE 1.0.2\0\0\0\0\x08";
const ID: usize = 8;
/// It bounds the walk through a damaged dump's superclasses.
const SUPERCLASSES_MAX: usize = 64;

const UTF8: u8 = 0x01;
const HEAP_DUMP_SEGMENT: u8 = 0x1c;

const CLASS_DUMP: u8 = 0x20;
const INSTANCE_DUMP: u8 = 0x21;
const OBJ_ARRAY_DUMP: u8 = 0x22;
const PRIM_ARRAY_DUMP: u8 = 0x23;

#[derive(Default)]
struct Heap<'a> {
    names: FxHashMap<u64, &'a [u8]>,
    classes: FxHashMap<u64, Class>,
    objects: FxHashMap<u64, Object<'a>>,
}

struct Class {
    superclass: u64,
    /// The name and size of each instance field.
    fields: Vec<(u64, usize)>,
}

struct Object<'a> {
    class: u64,
    /// The fields of its class, and then those of each superclass.
    values: &'a [u8],
}

/// For each thread that is parked at an exclusively held lock: its ID, and that of the lock's owner.
pub fn lock_owners(dump: &[u8]) -> BTreeMap<u64, u64> {
    let heap = Heap::read(dump).unwrap_or_default();
    let wait = |thread| {
        let lock = heap.objects.get(&heap.field(thread, "parkBlocker")?)?;
        let owner = heap.objects.get(&heap.field(lock, "exclusiveOwnerThread")?)?;
        Some((heap.field(thread, "tid")?, heap.field(owner, "tid")?))
    };
    heap.objects.values().filter_map(wait).collect()
}

impl<'a> Heap<'a> {
    fn read(dump: &'a [u8]) -> Result<Self> {
        let mut heap = Heap::default();
        let mut reader = Reader(dump.strip_prefix(MAGIC).ok_or(Unfit::Malformed)?);
        let _time = reader.u64()?;

        while !reader.0.is_empty() {
            let (tag, _time, length) = (reader.u8()?, reader.u32()?, reader.u32()?);
            let mut body = Reader(reader.take(length as usize)?);
            if tag == UTF8 {
                heap.names.insert(body.u64()?, body.0);
            }
            while tag == HEAP_DUMP_SEGMENT && !body.0.is_empty() {
                heap.add(&mut body)?;
            }
        }
        Ok(heap)
    }

    /// Reads one sub-record of a segment.
    fn add(&mut self, reader: &mut Reader<'a>) -> Result<()> {
        let (tag, id) = (reader.u8()?, reader.u64()?);
        let unused_bytes = match tag {
            CLASS_DUMP => {
                self.classes.insert(id, Class::read(reader)?);
                0
            }
            INSTANCE_DUMP => {
                let (_trace, class, length) = (reader.u32()?, reader.u64()?, reader.u32()?);
                self.objects.insert(id, Object { class, values: reader.take(length as usize)? });
                0
            }
            OBJ_ARRAY_DUMP => {
                let (_trace, count, _class) = (reader.u32()?, reader.u32()?, reader.u64()?);
                count as usize * ID
            }
            PRIM_ARRAY_DUMP => {
                let (_trace, count) = (reader.u32()?, reader.u32()?);
                count as usize * size_of_type(reader.u8()?)?
            }
            // The kinds of GC root.
            0x05 | 0x07 | 0xff => 0,
            0x04 | 0x06 => 4,
            0x01 | 0x02 | 0x03 | 0x08 => 8,
            _ => return Err(Unfit::Malformed),
        };
        reader.take(unused_bytes).map(drop)
    }

    /// A reference or a `long`. A subclass may reuse the name, so the last such field counts.
    fn field(&self, object: &Object<'_>, wanted: &str) -> Option<u64> {
        let superclass = |it: &&Class| self.classes.get(&it.superclass);
        let classes = std::iter::successors(self.classes.get(&object.class), superclass);

        let (mut values, mut found) = (Reader(object.values), None);
        for (name, size) in classes.take(SUPERCLASSES_MAX).flat_map(|it| &it.fields) {
            let value = values.take(*size).ok()?;
            if self.names.get(name) == Some(&wanted.as_bytes()) {
                found = Reader(value).u64().ok();
            }
        }
        found
    }
}

impl Class {
    fn read(reader: &mut Reader<'_>) -> Result<Class> {
        let (_trace, superclass) = (reader.u32()?, reader.u64()?);
        // The loader, the signers, the protection domain, two reserved IDs, the size of an instance,
        // and an empty constant pool.
        reader.take(5 * ID + 4 + 2)?;

        let field = |it: &mut Reader<'_>| Ok((it.u64()?, size_of_type(it.u8()?)?));
        let _statics = reader.list(|it| field(it).and_then(|(_, size)| it.take(size)))?;
        Ok(Class { superclass, fields: reader.list(field)? })
    }
}

/// By HotSpot's `hprofTag`.
fn size_of_type(tag: u8) -> Result<usize> {
    match tag {
        4 | 8 => Ok(1),
        5 | 9 => Ok(2),
        6 | 10 => Ok(4),
        2 | 7 | 11 => Ok(8),
        _ => Err(Unfit::Malformed),
    }
}

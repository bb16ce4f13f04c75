//! Reads and writes class files (JVMS §4). Only the constants and the methods are decoded, and all
//! other bytes are kept, so a class of a newer Java needs no change here unless it has a new kind of
//! constant.

use std::borrow::Cow;
use std::collections::BTreeMap;

pub(super) const MAGIC: [u8; 4] = [0xca, 0xfe, 0xba, 0xbe];

pub(super) const UTF8: u8 = 1;
pub(super) const INTEGER: u8 = 3;
const LONG: u8 = 5;
const DOUBLE: u8 = 6;
pub(super) const CLASS: u8 = 7;
pub(super) const STRING: u8 = 8;
pub(super) const FIELD: u8 = 9;
pub(super) const METHOD: u8 = 10;
pub(super) const NAME_AND_TYPE: u8 = 12;
pub(super) const METHOD_HANDLE: u8 = 15;
pub(super) const DYNAMIC: u8 = 17;
pub(super) const INVOKE_DYNAMIC: u8 = 18;

/// Why a class or a method runs unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unfit {
    #[error("it is malformed, or has an unknown format")]
    Malformed,
    #[error("it is too large")]
    TooLarge,
}

pub(super) type Result<T> = std::result::Result<T, Unfit>;

/// Reads big-endian numbers.
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    pub(super) fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        self.0.split_off(..count).ok_or(Unfit::Malformed)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        self.take(N)?.try_into().map_err(|_| Unfit::Malformed)
    }

    pub(super) fn u8(&mut self) -> Result<u8> {
        self.array().map(u8::from_be_bytes)
    }

    pub(super) fn u16(&mut self) -> Result<u16> {
        self.array().map(u16::from_be_bytes)
    }

    pub(super) fn u32(&mut self) -> Result<u32> {
        self.array().map(u32::from_be_bytes)
    }

    pub(super) fn u64(&mut self) -> Result<u64> {
        self.array().map(u64::from_be_bytes)
    }

    /// A count, and that many items.
    pub(super) fn list<T>(
        &mut self,
        mut item: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        (0..self.u16()?).map(|_| item(self)).collect()
    }

    pub(super) fn attributes(&mut self) -> Result<Vec<Attribute<'a>>> {
        self.list(|it| {
            let (name, length) = (it.u16()?, it.u32()?);
            Ok(Attribute { name, body: it.take(length as usize)?.into() })
        })
    }

    fn members(&mut self) -> Result<Vec<Member<'a>>> {
        self.list(|it| {
            let (flags, name, descriptor) = (it.u16()?, it.u16()?, it.u16()?);
            Ok(Member { flags, name, descriptor, attributes: it.attributes()? })
        })
    }
}

pub(super) fn put(out: &mut Vec<u8>, numbers: &[u16]) {
    out.extend(numbers.iter().flat_map(|it| it.to_be_bytes()));
}

pub(super) struct Attribute<'a> {
    pub(super) name: u16,
    pub(super) body: Cow<'a, [u8]>,
}

pub(super) fn put_attributes(out: &mut Vec<u8>, attributes: &[Attribute<'_>]) {
    put(out, &[attributes.len() as u16]);
    for Attribute { name, body } in attributes {
        put(out, &[*name]);
        out.extend((body.len() as u32).to_be_bytes().iter().chain(&**body));
    }
}

/// A field or a method.
pub(super) struct Member<'a> {
    pub(super) flags: u16,
    pub(super) name: u16,
    pub(super) descriptor: u16,
    pub(super) attributes: Vec<Attribute<'a>>,
}

pub(super) fn put_members(out: &mut Vec<u8>, members: &[Member<'_>]) {
    put(out, &[members.len() as u16]);
    for member in members {
        put(out, &[member.flags, member.name, member.descriptor]);
        put_attributes(out, &member.attributes);
    }
}

/// The constant pool.
pub(super) struct Pool<'a> {
    /// The tag and body at each index. Index 0, and the one after a long or a double, have the tag 0.
    read: Vec<(u8, &'a [u8])>,
    bytes: Vec<u8>,
    /// The index of each constant that was appended, by its bytes.
    added: BTreeMap<Vec<u8>, u16>,
}

impl<'a> Pool<'a> {
    pub(super) fn empty() -> Self {
        Pool { read: vec![(0, &[])], bytes: Vec::new(), added: BTreeMap::new() }
    }

    fn read(reader: &mut Reader<'a>) -> Result<Self> {
        let (count, mut pool) = (usize::from(reader.u16()?), Pool::empty());
        let start = reader.0;

        while pool.read.len() < count {
            let tag = reader.u8()?;
            let length = match tag {
                UTF8 => reader.u16()?.into(),
                CLASS | STRING | 16 | 19 | 20 => 2,
                METHOD_HANDLE => 3,
                INTEGER | 4 | FIELD..=NAME_AND_TYPE | DYNAMIC | INVOKE_DYNAMIC => 4,
                LONG | DOUBLE => 8,
                _ => return Err(Unfit::Malformed),
            };
            pool.read.push((tag, reader.take(length)?));
            pool.read.extend(matches!(tag, LONG | DOUBLE).then_some((0, &[][..])));
        }

        pool.bytes = start[..start.len() - reader.0.len()].to_vec();
        Ok(pool)
    }

    pub(super) fn get(&self, index: u16) -> Result<(u8, Reader<'a>)> {
        let (tag, body) = self.read.get(usize::from(index)).ok_or(Unfit::Malformed)?;
        Ok((*tag, Reader(body)))
    }

    pub(super) fn text(&self, index: u16) -> Result<Cow<'a, str>> {
        match self.get(index)? {
            (UTF8, Reader(body)) => Ok(String::from_utf8_lossy(body)),
            _ => Err(Unfit::Malformed),
        }
    }

    fn class(&self, index: u16) -> Result<Cow<'a, str>> {
        self.text(self.get(index)?.1.u16()?)
    }

    /// The class, name and descriptor of a reference to a method.
    pub(super) fn method(&self, index: u16) -> Result<[Cow<'a, str>; 3]> {
        let mut reference = self.get(index)?.1;
        let class = self.class(reference.u16()?)?;
        let mut rest = self.get(reference.u16()?)?.1;
        Ok([class, self.text(rest.u16()?)?, self.text(rest.u16()?)?])
    }

    /// The position of the attribute with this name.
    pub(super) fn find(&self, attributes: &[Attribute<'_>], name: &str) -> Option<usize> {
        attributes.iter().position(|it| self.text(it.name).is_ok_and(|it| it == name))
    }

    fn count(&self) -> usize {
        self.read.len() + self.added.len()
    }

    pub(super) fn add(&mut self, tag: u8, body: &[u8]) -> Result<u16> {
        let constant = [&[tag], body].concat();
        if let Some(index) = self.added.get(&constant) {
            return Ok(*index);
        }

        let index = u16::try_from(self.count() + 1).map_err(|_| Unfit::TooLarge)? - 1;
        self.bytes.extend(&constant);
        self.added.insert(constant, index);
        Ok(index)
    }

    pub(super) fn add_text(&mut self, text: &str) -> Result<u16> {
        let length = u16::try_from(text.len()).map_err(|_| Unfit::TooLarge)?;
        self.add(UTF8, &[&length.to_be_bytes(), text.as_bytes()].concat())
    }

    /// Adds a class or a string.
    pub(super) fn add_named(&mut self, tag: u8, text: &str) -> Result<u16> {
        let text = self.add_text(text)?;
        self.add(tag, &text.to_be_bytes())
    }

    /// Adds a reference to a field or a method.
    pub(super) fn add_member(
        &mut self,
        tag: u8,
        [class, name, descriptor]: [&str; 3],
    ) -> Result<u16> {
        let pair = |numbers: [u16; 2]| numbers.map(u16::to_be_bytes).concat();
        let texts = [self.add_text(name)?, self.add_text(descriptor)?];
        let parts = [self.add_named(CLASS, class)?, self.add(NAME_AND_TYPE, &pair(texts))?];
        self.add(tag, &pair(parts))
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put(out, &[self.count() as u16]);
        out.extend(&self.bytes);
    }
}

pub(super) struct Class<'a> {
    /// With slashes.
    pub(super) name: String,
    pub(super) superclass: String,
    pub(super) pool: Pool<'a>,
    pub(super) methods: Vec<Member<'a>>,
    pub(super) attributes: Vec<Attribute<'a>>,
    version: &'a [u8],
    /// From the access flags to the last field.
    middle: &'a [u8],
}

impl<'a> Class<'a> {
    pub(super) fn read(bytes: &'a [u8]) -> Result<Self> {
        let mut reader = Reader(bytes.strip_prefix(&MAGIC).ok_or(Unfit::Malformed)?);
        let version = reader.take(4)?;
        let pool = Pool::read(&mut reader)?;

        let start = reader.0;
        let (_flags, own, parent) = (reader.u16()?, reader.u16()?, reader.u16()?);
        reader.list(Reader::u16)?;
        reader.members()?;
        let middle = &start[..start.len() - reader.0.len()];

        Ok(Class {
            name: pool.class(own)?.into_owned(),
            superclass: pool.class(parent).unwrap_or_default().into_owned(),
            methods: reader.members()?,
            attributes: reader.attributes()?,
            pool,
            version,
            middle,
        })
    }

    /// The name of a method in sites, coverage and stacks.
    pub(super) fn function(&self, method: &Member<'_>) -> Result<String> {
        Ok(format!("{}::{}", self.name, self.pool.text(method.name)?))
    }

    /// The path of its source, below the root of the packages. Empty without debug information.
    pub(super) fn source_file(&self) -> Result<String> {
        let Some(at) = self.pool.find(&self.attributes, "SourceFile") else {
            return Ok(String::new());
        };
        let file = self.pool.text(Reader(&self.attributes[at].body).u16()?)?;
        let package = &self.name[..self.name.rfind('/').map_or(0, |it| it + 1)];
        Ok(format!("{package}{file}"))
    }

    pub(super) fn bytes(&self) -> Vec<u8> {
        let mut out = [&MAGIC, self.version].concat();
        self.pool.put(&mut out);
        out.extend(self.middle);
        put_members(&mut out, &self.methods);
        put_attributes(&mut out, &self.attributes);
        out
    }
}

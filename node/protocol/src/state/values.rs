//! Reads ids and indexes as libraries have them: an id may be a number, and -1 means none.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer};

use crate::NodeId;
use crate::trace::or_null;

/// The index -1.
pub(crate) const NO_INDEX: u64 = u64::MAX;

const RECENT_MAX: usize = 16;

thread_local! {
    /// Each line repeats the same few ids, which would take most of its allocations.
    static RECENT: RefCell<Vec<NodeId>> = const { RefCell::new(Vec::new()) };
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Id(NodeId);

impl<'de> Deserialize<'de> for Id {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Id, D::Error> {
        input.deserialize_any(IdVisitor)
    }
}

struct IdVisitor;

impl Visitor<'_> for IdVisitor {
    type Value = Id;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string or an integer")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Id, E> {
        RECENT.with_borrow_mut(|recent| {
            if let Some(known) = recent.iter().find(|it| it.as_str() == text) {
                return Ok(Id(known.clone()));
            }

            if recent.len() == RECENT_MAX {
                recent.clear();
            }
            let id = NodeId::new(text);
            recent.push(id.clone());
            Ok(Id(id))
        })
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Id, E> {
        self.visit_str(&number.to_string())
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Id, E> {
        self.visit_str(&number.to_string())
    }
}

struct Index(u64);

impl<'de> Deserialize<'de> for Index {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Index, D::Error> {
        input.deserialize_u64(IndexVisitor)
    }
}

struct IndexVisitor;

impl Visitor<'_> for IndexVisitor {
    type Value = Index;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an integer from -1")
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Index, E> {
        Ok(Index(number))
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Index, E> {
        match number {
            -1.. => Ok(Index(number.cast_unsigned())),
            _ => Err(E::invalid_value(de::Unexpected::Signed(number), &self)),
        }
    }
}

pub fn id<'de, D: Deserializer<'de>>(input: D) -> Result<Option<NodeId>, D::Error> {
    Ok(Option::<Id>::deserialize(input)?.map(|it| it.0))
}

pub fn ids<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<NodeId>, D::Error> {
    Ok(or_null::<D, Vec<Id>>(input)?.into_iter().map(|it| it.0).collect())
}

pub fn name<'de, D: Deserializer<'de>>(input: D) -> Result<Option<String>, D::Error> {
    Ok(id(input)?.map(|it| it.as_str().to_owned()))
}

pub fn index<'de, D: Deserializer<'de>>(input: D) -> Result<u64, D::Error> {
    Ok(Index::deserialize(input)?.0)
}

pub(crate) fn optional_index<'de, D: Deserializer<'de>>(input: D) -> Result<Option<u64>, D::Error> {
    Ok(Option::<Index>::deserialize(input)?.map(|it| it.0))
}

pub(crate) fn index_or_zero<'de, D: Deserializer<'de>>(input: D) -> Result<u64, D::Error> {
    optional_index(input).map(Option::unwrap_or_default)
}

pub fn indexes<'de, D: Deserializer<'de>>(input: D) -> Result<BTreeMap<NodeId, u64>, D::Error> {
    let all: BTreeMap<Id, Index> = or_null(input)?;
    Ok(all.into_iter().map(|(id, index)| (id.0, index.0)).collect())
}

//! A set of an enum's values. Files have it as a list of names.

use std::fmt;
use std::marker::PhantomData;
use std::ops::{BitOr, Sub};

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::changes::stored_names;

/// An enum of at most 64 values, each with a name.
pub trait Named: Copy + 'static {
    /// All values.
    const ALL: &[Self];

    /// Its name in files and flags.
    fn name(self) -> &'static str;

    /// Its index in [`Named::ALL`].
    fn position(self) -> u32;
}

/// A set of values. The default is empty.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Set<T>(u64, PhantomData<T>);

impl<T: Named> Set<T> {
    /// The values for which the predicate holds.
    pub fn of(holds: impl Fn(T) -> bool) -> Set<T> {
        T::ALL.iter().copied().filter(|it| holds(*it)).collect()
    }

    /// Whether it contains the value.
    pub fn has(self, value: T) -> bool {
        self.0 & 1 << value.position() != 0
    }

    /// Whether it has no value.
    pub fn is_empty(&self) -> bool {
        self.0 == 0
    }

    /// All its values but one.
    #[must_use]
    pub fn without(self, value: T) -> Set<T> {
        self - Set::from_iter([value])
    }

    /// Its values, in the order of their declaration.
    pub fn iter(self) -> impl Iterator<Item = T> {
        T::ALL.iter().copied().filter(move |it| self.has(*it))
    }
}

impl<T> Default for Set<T> {
    fn default() -> Set<T> {
        Set(0, PhantomData)
    }
}

impl<T: Named> FromIterator<T> for Set<T> {
    fn from_iter<I: IntoIterator<Item = T>>(values: I) -> Set<T> {
        Set(values.into_iter().fold(0, |bits, it| bits | 1 << it.position()), PhantomData)
    }
}

impl<T> BitOr for Set<T> {
    type Output = Set<T>;

    fn bitor(self, other: Set<T>) -> Set<T> {
        Set(self.0 | other.0, PhantomData)
    }
}

impl<T> Sub for Set<T> {
    type Output = Set<T>;

    fn sub(self, other: Set<T>) -> Set<T> {
        Set(self.0 & !other.0, PhantomData)
    }
}

impl<T: Named> fmt::Debug for Set<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter().map(T::name)).finish()
    }
}

impl<T: Named> Serialize for Set<T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.iter().map(T::name))
    }
}

/// Only stored files have sets. Users write changes.
impl<'de, T: Named> Deserialize<'de> for Set<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Set<T>, D::Error> {
        let unknown = |name| D::Error::custom(format!("no heuristic called `{name}`"));
        let called = |name: &str| T::ALL.iter().copied().find(|it| it.name() == name);
        let names = stored_names(from)?.into_iter();
        names.map(|name| called(&name).ok_or_else(|| unknown(name))).collect()
    }
}

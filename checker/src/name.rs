//! Operation names that are cheap to clone.
//!
//! A history has millions of events but few names. The names of the built-in models are stored as
//! one byte, which avoids atomic reference counting; other names are shared strings.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

/// An operation's name, such as `write`. Two names are equal if their texts are.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Name(Repr);

/// Canonical: a name in [`KNOWN`] is never stored as text. Names sort by this representation, not
/// alphabetically.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum Repr {
    /// An index into [`KNOWN`].
    Known(u8),
    Text(Arc<str>),
}

/// The operations of the standard models, the most frequent first.
const KNOWN: [&str; 14] = [
    "read", "write", "cas", "get", "put", "append", "txn", "add", "remove", "contains", "enqueue",
    "dequeue", "acquire", "release",
];

impl Name {
    /// `read`.
    pub(crate) const READ: Name = Name(Repr::Known(0));
    /// `write`.
    pub(crate) const WRITE: Name = Name(Repr::Known(1));
    /// `cas`.
    pub(crate) const CAS: Name = Name(Repr::Known(2));

    /// The name's text.
    pub fn as_str(&self) -> &str {
        match &self.0 {
            Repr::Known(place) => KNOWN[usize::from(*place)],
            Repr::Text(text) => text,
        }
    }
}

impl From<&str> for Name {
    fn from(text: &str) -> Name {
        match KNOWN.iter().position(|known| *known == text) {
            Some(place) => Name(Repr::Known(place as u8)),
            None => Name(Repr::Text(text.into())),
        }
    }
}

impl Deref for Name {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::ModelKind;

    #[test]
    fn built_in_operations_are_known_names() {
        for operation in ModelKind::ALL.into_iter().flat_map(ModelKind::operations) {
            assert!(KNOWN.contains(&operation), "{operation}");
        }
    }

    #[test]
    fn names_round_trip_and_compare_by_text() {
        for text in KNOWN.iter().copied().chain(["", "frobnicate", "readx"]) {
            assert_eq!(&*Name::from(text), text);
            assert_eq!(Name::from(text), Name::from(text));
            assert_eq!(matches!(Name::from(text).0, Repr::Known(_)), KNOWN.contains(&text));
        }
        let constants = [Name::READ, Name::WRITE, Name::CAS];
        assert_eq!(constants, ["read", "write", "cas"].map(Name::from));
        assert_ne!(Name::from("read"), Name::from("r"));
        assert!(size_of::<Name>() <= 16);
    }
}

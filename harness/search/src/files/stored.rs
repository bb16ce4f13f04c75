//! Named fields for the values that stored formats hold as JSON arrays.

/// Implements `Serialize` and `Deserialize` for a struct as for the tuple of its fields. The order
/// given here is part of the stored format.
macro_rules! serde_as_array {
    ($name:ident { $($field:ident),+ }) => {
        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serde::Serialize::serialize(&($(&self.$field,)+), serializer)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let ($($field,)+) = serde::Deserialize::deserialize(deserializer)?;
                Ok($name { $($field),+ })
            }
        }
    };
}

pub(crate) use serde_as_array;

#[cfg(test)]
mod tests {
    #[derive(Debug, PartialEq)]
    struct Sample {
        runs: u32,
        text: String,
    }

    serde_as_array!(Sample { text, runs });

    #[test]
    fn a_struct_is_stored_as_an_array_in_the_given_order() {
        let (sample, stored) = (Sample { runs: 7, text: "a".into() }, r#"["a",7]"#);
        assert_eq!(serde_json::to_string(&sample).unwrap(), stored);
        assert_eq!(serde_json::from_str::<Sample>(stored).unwrap(), sample);
    }
}

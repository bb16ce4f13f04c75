//! Struct update syntax for `#[non_exhaustive]` structs.

/// Evaluates `Type { field: value, ..base }` by assigning to the fields of `base`. Rust does not
/// allow that expression outside the crate that defines a `#[non_exhaustive]` type. As in that
/// expression, the field values are evaluated before `base`.
#[macro_export]
macro_rules! update {
    ($ty:ident { $($fields:tt)* }) => { $crate::update!(@next $ty [] $($fields)*) };
    (@next $ty:ident [$($field:ident $value:ident)*] ..$base:expr) => {{
        let mut updated: $ty = $base;
        $(updated.$field = $value;)*
        updated
    }};
    (@next $ty:ident [$($done:tt)*] $field:ident: $value:expr, $($rest:tt)*) => {{
        let value = $value;
        $crate::update!(@next $ty [$($done)* $field value] $($rest)*)
    }};
    (@next $ty:ident $done:tt $field:ident, $($rest:tt)*) => {
        $crate::update!(@next $ty $done $field: $field, $($rest)*)
    };
}

//! Former names in [`crate::verify`]. These are re-exports, because a type alias would break
//! `use Opinion::*`.

#[deprecated(note = "use `Verification`")]
pub use super::Verification as Opinion;
#[deprecated(note = "use `VerifyError`")]
pub use super::VerifyError as Mistrust;

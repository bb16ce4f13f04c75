//! The former names of renamed modules and their items.

/// The former name of [`crate::entry_ops`].
#[deprecated(note = "use `entry_ops`")]
pub mod carried {
    /// The former name of [`crate::entry_ops::EntryOps`].
    #[deprecated(note = "use `entry_ops::EntryOps`")]
    pub type Carried = crate::entry_ops::EntryOps;
}

/// The former name of [`crate::coverage_events`].
#[deprecated(note = "use `coverage_events`")]
pub mod sightings {
    pub use crate::coverage_events::{read, template, write};

    /// The former name of [`crate::coverage_events::CoverageEvent`].
    #[deprecated(note = "use `coverage_events::CoverageEvent`")]
    pub type Sighting = crate::coverage_events::CoverageEvent;
}

/// The former name of [`crate::suppressed_output`].
#[deprecated(note = "use `suppressed_output`")]
pub mod excused {
    /// The field of `run.json`.
    #[deprecated(note = "use `RunManifest::suppressed_output`")]
    #[expect(deprecated, reason = "the released type")]
    pub const EXCUSED: crate::manifest::Field<Vec<Excused>> =
        crate::manifest::Field::new("excused_output");

    /// The former name of [`crate::suppressed_output::SuppressedOutput`].
    #[deprecated(note = "use `suppressed_output::SuppressedOutput`")]
    pub type Excused = crate::suppressed_output::SuppressedOutput;
}

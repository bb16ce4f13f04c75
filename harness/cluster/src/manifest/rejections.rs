//! The recorded errors that the coordinator and the judge both read as an unsupported operation.

/// The errors with which nodes reject a request that they do not implement.
pub const REJECTIONS: [&str; 2] = ["not-supported", "malformed-request"];

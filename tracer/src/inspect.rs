//! A debugger's requests: where to freeze, and which syscalls to log.

pub(crate) mod request;
pub(crate) mod stub;

pub use self::request::{Hit, Line, Request, Sink};
#[doc(hidden)]
pub use self::stub::{Origin, StubOptions, THREAD_IDS_PER_NODE};
#[cfg(target_arch = "x86_64")]
pub use crate::strace::follower::Follower;
#[cfg(target_arch = "x86_64")]
#[doc(hidden)]
pub use crate::{gdb::Stub, symbols::native::debug_file_of};

/// Syscalls cannot be followed on this architecture.
#[cfg(not(target_arch = "x86_64"))]
pub struct Follower;

#[cfg(not(target_arch = "x86_64"))]
impl Follower {
    /// # Errors
    /// Always.
    pub fn attach(_: Vec<i32>, _: Request, _: crate::time::Nanos) -> std::io::Result<Follower> {
        Err(std::io::Error::other(crate::Unsupported))
    }

    /// Does nothing.
    pub fn set_time(&self, _: crate::time::Nanos) {}

    /// Always `None`.
    pub fn hit(&self) -> Option<Hit> {
        None
    }
}

/// This architecture has no machine that could serve gdb.
#[cfg(not(target_arch = "x86_64"))]
#[doc(hidden)]
#[derive(Clone)]
pub struct Stub;

#[cfg(not(target_arch = "x86_64"))]
impl Stub {
    pub fn new(_: StubOptions) -> Stub {
        Stub
    }

    pub fn wants_replay(&self) -> bool {
        false
    }

    pub fn finish(&self, _: u8) {}
}

#[cfg(not(target_arch = "x86_64"))]
#[doc(hidden)]
pub fn debug_file_of(_: &std::path::Path) -> Option<std::path::PathBuf> {
    None
}

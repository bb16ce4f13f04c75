//! Class files, jars and thread dumps of the JVM.
//!
//! JIT-compiled code has no fixed address for a breakpoint. So a JVM reads copies of the product's
//! classes, in which each site calls a native method. That method jumps to one `ret` instruction for
//! each site, in a generated library, where the tracer plants its usual breakpoints. Java code cannot
//! tell whether one is planted, and a stalled thread is in native code, so it delays no safepoint.
//!
//! The formats are those of The Java Virtual Machine Specification (JVMS), chapters 4 and 6.

mod archive;
mod bytecode;
pub(crate) mod carrier;
mod changes;
pub(crate) mod class_archive;
mod class_file;
mod class_path;
pub(crate) mod copies;
mod heap_dump;
mod helper;
pub(crate) mod library;
mod origin;
mod probes;
mod repack;
#[cfg(test)]
mod tests;
mod thread_dump;

pub use archive::sites_of;
pub use changes::changes;
pub use class_path::{is_jar, jars_below, with_dependencies};
pub use heap_dump::lock_owners;
pub use helper::misses_helper;
pub use library::{Position, Probe};
#[cfg(target_arch = "x86_64")]
pub(crate) use origin::is_common_jni;
pub use origin::{Selection, is_of_jdk, is_own_class, site_name};
pub use thread_dump::{FileDump, blocked_threads};

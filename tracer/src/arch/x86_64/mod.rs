//! x86-64: registers, syscall numbers and injected machine code.

pub(crate) mod decode;
pub(crate) mod file_cache;
pub(crate) mod go_stubs;
pub(crate) mod rdrand;
pub(crate) mod registers;
pub(crate) mod signatures;
pub(crate) mod sites;
pub(crate) mod syscall_table;
pub(crate) mod trampoline;
pub(crate) mod vdso_stubs;

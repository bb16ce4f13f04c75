//! Redirects the random draws of Go's runtime to [`crate::arch::go_stubs`].
//!
//! The runtime shares one stream between maps and `math/rand`, and another between `select` and the
//! sampling of allocations. One more map or allocation would therefore change every later choice.

use std::fs::File;
use std::sync::Arc;

use nix::libc;
use nix::unistd::Pid;

use crate::arch::file_cache::FileCache;
use crate::arch::go_stubs::{ENTRY_BYTES, FUNCTION_ALIGNMENT, RAND, STATE, TAGS, code};
use crate::arch::trampoline::{NOP, PAGE_BYTES, jump};
use crate::error::TraceError;
use crate::patching::vdso::Injector;
use crate::symbols::{GoDraws, Runtime};
use crate::tracee;

const CALL_REL32: u8 = 0xe8;
/// The stubs lie this far below the executable, within reach of a 32-bit call.
const BELOW_IMAGE: u64 = 0x1_0000;

pub(crate) fn runtime_of(process: Pid) -> Option<Arc<Runtime>> {
    static CACHE: FileCache<Runtime> = FileCache::new();
    let file = File::open(format!("/proc/{process}/exe")).ok()?;
    CACHE.get(&file, |file| Ok(Runtime::read(file))).ok()
}

/// Where the kernel has put an executable: its `AT_PHDR` and `AT_ENTRY`.
#[derive(Clone, Copy, Default)]
pub(crate) struct Loaded {
    pub(crate) headers: u64,
    pub(crate) entry_point: u64,
}

/// Patches a process after `execve`. Returns false, with its code unchanged, if that is impossible.
pub(crate) fn install(
    process: Pid,
    draws: &GoDraws,
    loaded: Loaded,
    key: u64,
) -> Result<bool, TraceError> {
    let in_memory =
        |address: u64| address.wrapping_add(loaded.entry_point).wrapping_sub(draws.entry_point);
    let stubs = (loaded.headers / PAGE_BYTES * PAGE_BYTES).wrapping_sub(BELOW_IMAGE);
    let text_bytes = draws.tags.len() as u64 / 2 * u64::from(FUNCTION_ALIGNMENT);
    let state = [key, in_memory(draws.text), text_bytes].map(u64::to_le_bytes);
    let is_within_reach =
        in_memory(draws.text).wrapping_add(text_bytes).wrapping_sub(stubs) < 1 << 31;

    let (injector, access) = (Injector::with_stubs(process), libc::PROT_READ | libc::PROT_WRITE);
    let is_ready = is_within_reach
        && injector.map(stubs, PAGE_BYTES, access | libc::PROT_EXEC)?
        && injector.map(STATE, TAGS - STATE + draws.tags.len() as u64, access)?
        && tracee::write(process, stubs, code())
        && tracee::write(process, STATE, state.as_flattened())
        && tracee::write(process, TAGS, &draws.tags);
    if !is_ready {
        return Ok(false);
    }

    let patch = |address: u64, bytes: &[u8]| {
        (address..).zip(bytes).try_for_each(|(at, byte)| tracee::poke(process, at, *byte))
    };
    patch(in_memory(draws.rand), &jump(in_memory(draws.rand), stubs + RAND))?;
    for load in &draws.loads {
        let address = in_memory(load.address);
        let mut call = jump(address, stubs + ENTRY_BYTES * u64::from(load.register)).to_vec();
        call[0] = CALL_REL32;
        call.resize(load.bytes, NOP);
        patch(address, &call)?;
    }
    Ok(true)
}

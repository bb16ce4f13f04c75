//! File operations as sites. They exist in every program, also in one whose code has no sites.

use std::path::PathBuf;

use crate::breakpoints::table::Verdict;
use crate::kernel::state::Kernel;
use crate::scheduler::thread::Condition;
use crate::syscalls::action::Action;
use crate::syscalls::disk_faults::STALL_POLL;

/// Visits the site of a pending file operation. Returns the wait of a thread that is held there.
/// `find` yields the operation and its file, and is called only while such sites are followed.
pub(super) fn visit(
    kernel: &mut Kernel,
    at: usize,
    find: impl FnOnce(&mut Kernel) -> Option<(&'static str, PathBuf)>,
) -> Option<Action> {
    let thread = &kernel.scheduler[at];
    let (process, host, number) = (thread.process, thread.host, thread.number);
    if host >= kernel.breakpoints.hosts {
        return None;
    }
    let verdict = kernel.breakpoints.table.revisit_file(process, number).or_else(|| {
        kernel.breakpoints.table.follows_files().then_some(())?;
        let (operation, path) = find(kernel)?;
        let name = format!("{operation} {}", kernel.breakpoints.file_namer?(&path)?);
        Some(kernel.breakpoints.table.visit_file(name, process, host, number))
    });
    let wait = match verdict? {
        Verdict::Report => 0,
        Verdict::Stall => STALL_POLL,
        Verdict::Remove | Verdict::StepOver => return None,
    };
    Some(Action::Block(Some(kernel.scheduler.now() + wait), Condition::Disk))
}

//! The seccomp filter that selects the intercepted syscalls.

use nix::libc;
use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompFilter,
    SeccompRule, TargetArch,
};

use crate::arch::syscall_table::{DATA_CHANGES, FD_CHANGES, PATH_CHANGES, TRACED};
use crate::arch::trampoline;

/// Installs the filter in this process. `forgets` adds [`PATH_CHANGES`] and [`DATA_CHANGES`].
pub(crate) fn install_filter(forgets: bool) -> Result<(), String> {
    // Do not trap zero-timeout poll and epoll_wait.
    let waits = |argument| {
        let condition =
            SeccompCondition::new(argument, SeccompCmpArgLen::Dword, SeccompCmpOp::Ne, 0);
        condition.and_then(|condition| SeccompRule::new(vec![condition])).map(|rule| vec![rule])
    };
    let rule = |(_, call): &(&str, i64)| match *call {
        call @ (libc::SYS_epoll_wait | libc::SYS_epoll_pwait) => Ok((call, waits(3)?)),
        call @ libc::SYS_poll => Ok((call, waits(2)?)),
        call => Ok((call, Vec::new())),
    };
    let naming = PATH_CHANGES.iter().chain(DATA_CHANGES).filter(|_| forgets).map(|call| {
        // Trap `open` only with O_CREAT or O_TRUNC.
        let flags = match *call {
            libc::SYS_open => 1,
            libc::SYS_openat => 2,
            // Trap only shared file mappings.
            libc::SYS_mmap => {
                let kind = SeccompCmpOp::MaskedEq((libc::MAP_SHARED | libc::MAP_ANONYMOUS) as u64);
                let is_shared = SeccompCondition::new(
                    3,
                    SeccompCmpArgLen::Dword,
                    kind,
                    libc::MAP_SHARED as u64,
                )?;
                return Ok((*call, vec![SeccompRule::new(vec![is_shared])?]));
            }
            _ => return Ok((*call, Vec::new())),
        };
        let changes = [libc::O_CREAT, libc::O_TRUNC].map(|flag| {
            let flag = flag as u64;
            let has = SeccompCmpOp::MaskedEq(flag);
            let condition = SeccompCondition::new(flags, SeccompCmpArgLen::Dword, has, flag)?;
            SeccompRule::new(vec![condition])
        });
        Ok((*call, changes.into_iter().collect::<Result<_, seccompiler::BackendError>>()?))
    });
    let changing = FD_CHANGES.iter().map(|(call, argument)| {
        let Some((argument, value)) = argument else { return Ok((*call, Vec::new())) };
        let is_it =
            SeccompCondition::new(*argument, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, *value)?;
        Ok((*call, vec![SeccompRule::new(vec![is_it])?]))
    });
    let rules = TRACED.iter().map(rule).chain(naming).chain(changing);
    let rules = rules.collect::<Result<_, seccompiler::BackendError>>();
    let rules = rules.map_err(|error| format!("cannot compile the seccomp filter: {error}"))?;
    // The tracer ignores SECCOMP_RET_DATA.
    let filter = SeccompFilter::new(
        rules,
        SeccompAction::Allow,
        SeccompAction::Trace(0),
        TargetArch::x86_64,
    );
    let mut filter: BpfProgram = filter
        .and_then(BpfProgram::try_from)
        .map_err(|error| format!("cannot compile the seccomp filter: {error}"))?;
    filter.splice(..0, trampoline::seccomp_prefix());
    seccompiler::apply_filter(&filter)
        .map_err(|error| format!("cannot install the seccomp filter: {error}"))
}

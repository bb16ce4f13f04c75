//! The seccomp filter that selects the intercepted syscalls.

use std::collections::BTreeMap;

use nix::libc;
use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition,
    SeccompFilter, SeccompRule, TargetArch, sock_filter,
};

use crate::arch::syscall_table::{
    Class, Test, class_of, first_unlisted, stops_only_if, timeout_argument,
};
use crate::arch::trampoline;

/// Installs the filter in this process.
pub(crate) fn install_filter() -> Result<(), String> {
    let filter =
        compile().map_err(|error| format!("cannot compile the seccomp filter: {error}"))?;
    seccompiler::apply_filter(&filter)
        .map_err(|error| format!("cannot install the seccomp filter: {error}"))
}

fn compile() -> Result<BpfProgram, BackendError> {
    let mut rules = BTreeMap::new();
    for call in (0..first_unlisted()).filter(|call| class_of(*call) != Class::Native) {
        rules.insert(call, rules_of(call)?);
    }
    // The tracer ignores SECCOMP_RET_DATA.
    let filter = SeccompFilter::new(
        rules,
        SeccompAction::Allow,
        SeccompAction::Trace(0),
        TargetArch::x86_64,
    );
    let mut filter = BpfProgram::try_from(filter?)?;
    filter.splice(..0, trampoline::seccomp_prefix().into_iter().chain(stop_unlisted()));
    Ok(filter)
}

/// The conditions under which a syscall stops. An empty list means that it always stops.
fn rules_of(call: i64) -> Result<Vec<SeccompRule>, BackendError> {
    let condition = |argument, comparison, value: u32| {
        SeccompCondition::new(argument, SeccompCmpArgLen::Dword, comparison, value.into())
    };
    if let Some(argument) = timeout_argument(call) {
        return Ok(vec![SeccompRule::new(vec![condition(argument, SeccompCmpOp::Ne, 0)?])?]);
    }
    let test = |(argument, mask, value): Test| {
        condition(argument, SeccompCmpOp::MaskedEq(mask.into()), value)
    };
    let rule =
        |all: Vec<Test>| SeccompRule::new(all.into_iter().map(test).collect::<Result<_, _>>()?);
    stops_only_if(call).into_iter().flatten().map(rule).collect()
}

/// Stops at syscalls that are newer than the table, and at those of the x32 ABI.
fn stop_unlisted() -> [sock_filter; 3] {
    let step = |code: u32, k, jf| sock_filter { code: code as u16, jt: 0, jf, k };
    [
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        step(libc::BPF_JMP | libc::BPF_JGE | libc::BPF_K, first_unlisted() as u32, 1),
        step(libc::BPF_RET | libc::BPF_K, libc::SECCOMP_RET_TRACE, 0),
    ]
}

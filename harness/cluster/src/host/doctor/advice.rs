//! How to obtain the privileges for namespaces and ptrace.

/// Docker and Podman take one capability per flag. Their default seccomp and AppArmor profiles deny
/// some of the system calls even with the capabilities.
const CONTAINER_FLAGS: &str = "--cap-add SYS_ADMIN --cap-add NET_ADMIN --cap-add NET_RAW --cap-add SYS_PTRACE \
     --security-opt seccomp=unconfined --security-opt apparmor=unconfined";

/// Appends the remedies to a permission error.
pub(super) fn with_remedies(why: &str) -> String {
    format!(
        "{why}; run as root, or allow unprivileged user namespaces (Ubuntu 24.04: `sudo sysctl -w \
         kernel.apparmor_restrict_unprivileged_userns=0`); in a container, run as root with \
         `{CONTAINER_FLAGS}`"
    )
}

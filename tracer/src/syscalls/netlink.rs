//! Makes the replies of rtnetlink(7) independent of the kernel's version, which decides how a dump is
//! split into datagrams, and which attributes it has.

use std::os::fd::OwnedFd;

use nix::libc;
use rustix::net::{RecvFlags, recv};

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::kernel::state::Kernel;
use crate::syscalls::action::Action;
use crate::syscalls::buffers::scatter;
use crate::tracee;

const HEADER_BYTES: usize = 16;
/// Programs provide at least a page.
const DATAGRAM_BYTES: usize = 4096;

/// Emulates a receive. `None` for another kind of socket, or if nothing is queued.
pub(super) fn receive(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    (socket, inode): (&OwnedFd, u64),
    flags: i32,
) -> Option<Action> {
    let queue = kernel.view.netlink.get_mut(&inode).filter(|_| r.number() != libc::SYS_recvmmsg)?;
    let mut buffer = vec![0; 1 << 16];
    while let Ok((length @ 1.., _)) = recv(socket, &mut buffer[..], RecvFlags::DONTWAIT) {
        queue.extend(records(&buffer[..length]).map(normalized));
    }

    // Only the parts of a dump share a datagram, and `NLMSG_DONE` ends it.
    let (mut datagram, mut count) = (queue.front()?.clone(), 1);
    while half(&queue[count - 1], 6) & libc::NLM_F_MULTI as u16 != 0
        && half(&queue[count - 1], 4) != libc::NLMSG_DONE as u16
        && let Some(next) =
            queue.get(count).filter(|it| datagram.len() + it.len() <= DATAGRAM_BYTES)
    {
        datagram.extend(next);
        count += 1;
    }
    if flags & libc::MSG_PEEK == 0 {
        queue.drain(..count);
    }

    let id = kernel.scheduler[at].id;
    let copied = scatter(id, r, &datagram)?;
    let (name, length) = match r.number() {
        libc::SYS_recvfrom => (r.arg(4), r.arg(5)),
        libc::SYS_recvmsg => {
            // `msg_controllen` and `msg_flags`.
            tracee::write_pair(
                id,
                r.arg(1) + 40,
                0,
                if copied < datagram.len() { libc::MSG_TRUNC as u64 } else { 0 },
            );
            (tracee::read_u64(id, r.arg(1))?, r.arg(1) + 8)
        }
        _ => (0, 0),
    };
    if name != 0 {
        let sender = [&[libc::AF_NETLINK as u8][..], &[0; 11]].concat();
        tracee::write(
            id,
            name,
            &sender[..sender.len().min(tracee::read_u32(id, length)? as usize)],
        );
        tracee::write(id, length, &(sender.len() as u32).to_le_bytes());
    }
    Some(Action::Return(if flags & libc::MSG_TRUNC == 0 { copied } else { datagram.len() } as i64))
}

fn half(bytes: &[u8], at: usize) -> u16 {
    bytes.get(at..at + 2).map_or(0, |it| u16::from_le_bytes([it[0], it[1]]))
}

/// Splits messages or attributes, which both begin with their length and are padded to 4 bytes.
fn records(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        rest.split_off(..usize::from(half(rest, 0)).next_multiple_of(4).max(4))
    })
}

/// Keeps the attributes that describe the configuration, and that every kernel has.
fn normalized(message: &[u8]) -> Vec<u8> {
    use libc::*;
    let (fixed_bytes, kept): (usize, &[u16]) = match half(message, 4) {
        RTM_NEWLINK => (
            16,
            &[
                IFLA_ADDRESS,
                IFLA_BROADCAST,
                IFLA_IFNAME,
                IFLA_MTU,
                IFLA_TXQLEN,
                IFLA_OPERSTATE,
                IFLA_LINKINFO,
            ],
        ),
        RTM_NEWADDR => (8, &[IFA_ADDRESS, IFA_LOCAL, IFA_LABEL, IFA_BROADCAST]),
        RTM_NEWROUTE => {
            (12, &[RTA_DST, RTA_SRC, RTA_OIF, RTA_GATEWAY, RTA_PRIORITY, RTA_PREFSRC, RTA_TABLE])
        }
        _ => return message.to_vec(),
    };
    let (head, attributes) = message.split_at(message.len().min(HEADER_BYTES + fixed_bytes));
    let mut attributes =
        Vec::from_iter(records(attributes).filter(|it| kept.contains(&half(it, 2))));
    attributes.sort_by_key(|it| half(it, 2));

    let rest = [&head[4..], &attributes.concat()].concat();
    [&(rest.len() as u32 + 4).to_le_bytes(), &rest[..]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernels_with_other_attributes_give_one_message() {
        let address = |kinds: &[u8]| {
            let mut message = vec![0; HEADER_BYTES + 8];
            message.extend(kinds.iter().flat_map(|it| [7, 0, *it, 0, 1, 2, 3, 0]));
            (message[0], message[4]) = (message.len() as u8, libc::RTM_NEWADDR as u8);
            message
        };
        let dump = [address(&[1, 6, 3]), address(&[3, 11, 1, 8])].concat();
        assert_eq!(Vec::from_iter(records(&dump).map(normalized)), vec![address(&[1, 3]); 2]);
    }
}

//! Emulation of kernel AIO on files.
//!
//! The tracer transfers the data at submission, and completes the request later in virtual time.
//! Events go into the ring that `io_setup` mapped, because libaio and others read it directly.

use std::io::IoSlice;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use nix::errno::Errno;
use nix::libc;
use nix::poll::PollFlags;
use nix::sys::eventfd::{EfdFlags, EventFd};
use nix::sys::uio::pread;
use nix::unistd::Pid;
use rustix::io::{ReadWriteFlags, pwritev2};

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::error::TraceError;
use crate::fs::file::{Edit, WHOLE, link_of};
use crate::fs::in_flight::{Flush, Request};
use crate::fs::unsynced::PAGE;
use crate::fs::watch::FileOp;
use crate::kernel::state::Kernel;
use crate::process::table::ProcessIndex;
use crate::scheduler::thread::Condition;
use crate::syscalls::action::Action;
use crate::syscalls::disk_faults::{self, Outcome};
use crate::syscalls::files::{MAX_RW_COUNT, record, record_read};
use crate::syscalls::flags::READ_WRITE;
use crate::syscalls::open_file::OpenFile;
use crate::syscalls::sync;
use crate::syscalls::time::{read_duration, relative_deadline};
use crate::syscalls::watch::watched_path;
use crate::{limits, tracee};

const IOCB_CMD_PREAD: u16 = 0;
const IOCB_CMD_PWRITE: u16 = 1;
const IOCB_CMD_FSYNC: u16 = 2;
const IOCB_CMD_FDSYNC: u16 = 3;
const IOCB_CMD_PREADV: u16 = 7;
const IOCB_CMD_PWRITEV: u16 = 8;
const IOCB_FLAG_RESFD: u64 = 1;
const AIO_RING_MAGIC: u64 = 0xa10a_10a1;
/// The size of `struct io_event`, and of the ring's header.
const EVENT_BYTES: u64 = 32;

/// `struct aio_ring`. Its address is the context ID.
struct Ring {
    thread: Pid,
    address: u64,
    slots: u64,
    head: u64,
    tail: u64,
}

impl Ring {
    fn read(thread: Pid, address: u64) -> Option<Ring> {
        let header: [u8; 20] = tracee::read(thread, address)?;
        let [_, slots, head, tail, magic] =
            std::array::from_fn(|at| u64::from(u32::from_le_bytes(header.as_chunks().0[at])));
        let ring = || Ring { thread, address, slots, head: head % slots, tail: tail % slots };
        (magic == AIO_RING_MAGIC && slots > 0).then(ring)
    }

    fn ready(&self) -> u64 {
        (self.tail + self.slots - self.head) % self.slots
    }

    fn slot(&self, index: u64) -> u64 {
        self.address + EVENT_BYTES * (1 + index)
    }

    fn push(self, event: [u64; 4]) {
        tracee::write(
            self.thread,
            self.slot(self.tail),
            event.map(u64::to_le_bytes).as_flattened(),
        );
        let tail = ((self.tail + 1) % self.slots) as u32;
        tracee::write(self.thread, self.address + 12, &tail.to_le_bytes());
    }

    /// Moves the oldest event to `to`. Returns whether that succeeded.
    fn pop(&mut self, to: u64) -> bool {
        let event = tracee::read::<{ EVENT_BYTES as usize }>(self.thread, self.slot(self.head));
        self.head = (self.head + 1) % self.slots;
        event.is_some_and(|event| tracee::write(self.thread, to, &event))
            && tracee::write(self.thread, self.address + 8, &(self.head as u32).to_le_bytes())
    }
}

/// A validated `struct iocb`.
struct Iocb {
    address: u64,
    data: u64,
    opcode: u16,
    rw_flags: i32,
    file: OpenFile,
    /// Addresses and lengths.
    buffers: Vec<[u64; 2]>,
    offset: u64,
    eventfd: Option<OwnedFd>,
}

impl Iocb {
    fn read(kernel: &Kernel, at: usize, pointer: u64) -> Result<Iocb, Errno> {
        let id = kernel.scheduler[at].id;
        let address = tracee::read_u64(id, pointer).ok_or(Errno::EFAULT)?;
        let bytes: [u8; 64] = tracee::read(id, address).ok_or(Errno::EFAULT)?;
        let [data, key, command, buffer, count, offset, _, flags] =
            std::array::from_fn(|at| u64::from_le_bytes(bytes.as_chunks().0[at]));
        let (opcode, rw_flags) = (command as u16, (key >> 32) as i32);
        let open = |descriptor| kernel.process(at).dup_fd(descriptor).ok_or(Errno::EBADF);
        let file = OpenFile::of(kernel, at, command >> 32)
            .ok_or_else(|| open(command >> 32).err().unwrap_or(Errno::EINVAL))?;
        let buffers = match opcode {
            IOCB_CMD_PWRITE | IOCB_CMD_PWRITEV if !file.is_writable() => return Err(Errno::EBADF),
            IOCB_CMD_PREAD | IOCB_CMD_PWRITE => vec![[buffer, count]],
            IOCB_CMD_PREADV | IOCB_CMD_PWRITEV if count <= libc::UIO_MAXIOV as u64 => (0..count)
                .map(|part| tracee::read_pair(id, buffer.wrapping_add(16 * part)))
                .collect::<Option<_>>()
                .ok_or(Errno::EFAULT)?,
            IOCB_CMD_FSYNC | IOCB_CMD_FDSYNC => Vec::new(),
            _ => return Err(Errno::EINVAL),
        };
        let eventfd = (flags & IOCB_FLAG_RESFD != 0).then(|| open(flags >> 32)).transpose()?;
        let is_eventfd =
            |fd: &OwnedFd| link_of(fd).is_ok_and(|it| it.ends_with("anon_inode:[eventfd]"));
        let iocb = Iocb { address, data, opcode, rw_flags, file, buffers, offset, eventfd };
        let is_valid = iocb.length() <= MAX_RW_COUNT
            && WHOLE.contains(&offset)
            && iocb.eventfd.as_ref().is_none_or(is_eventfd);
        is_valid.then_some(iocb).ok_or(Errno::EINVAL)
    }

    fn length(&self) -> u64 {
        self.buffers.iter().fold(0, |sum, [_, length]| sum.saturating_add(*length))
    }

    fn is_read(&self) -> bool {
        matches!(self.opcode, IOCB_CMD_PREAD | IOCB_CMD_PREADV)
    }

    fn fault(&self, kernel: &mut Kernel, at: usize) -> Outcome {
        let operation = match self.opcode {
            IOCB_CMD_PREAD | IOCB_CMD_PREADV => return Outcome::Proceed,
            IOCB_CMD_FSYNC | IOCB_CMD_FDSYNC => disk_faults::SYNC,
            _ => disk_faults::write(&self.file, Some(self.offset), self.length(), self.rw_flags),
        };
        disk_faults::decide(kernel, at, &self.file, operation)
    }

    /// Calls `copy` with the address of each buffer and its part of `bytes`.
    fn each_buffer(
        &self,
        mut bytes: &mut [u8],
        copy: impl Fn(u64, &mut [u8]) -> bool,
    ) -> Result<(), Errno> {
        for [address, length] in &self.buffers {
            let part;
            (part, bytes) = bytes.split_at_mut(bytes.len().min(*length as usize));
            copy(*address, part).ok_or(Errno::EFAULT)?;
        }
        Ok(())
    }
}

/// Handles `io_submit`. Each write and sync is a crash point.
pub(super) fn sys_submit(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    let (process, context) = (kernel.scheduler[at].process, r.arg(0));
    let ring = Ring::read(kernel.scheduler[at].id, context);
    let (Some(ring), count @ 0..) = (ring, r.arg(1).cast_signed()) else {
        return Ok(Action::error(Errno::EINVAL));
    };

    let requests = kernel.in_flight.requests.values();
    let pending = requests.filter(|it| (it.process, it.context) == (process, context)).count();
    let free = (ring.slots - 1).saturating_sub(ring.ready() + pending as u64);
    for index in 0..r.arg(1) {
        let iocb = match index < free {
            true => Iocb::read(kernel, at, r.arg(2).wrapping_add(8 * index)),
            false => Err(Errno::EAGAIN),
        };
        let accepted = |it: Iocb| READ_WRITE.check(kernel, at, r, it.rw_flags).map(|()| it);
        let iocb = match iocb.and_then(accepted) {
            Ok(iocb) => iocb,
            Err(errno) if index == 0 => return Ok(Action::error(errno)),
            Err(_) => return Ok(Action::Return(index.cast_signed())),
        };

        // A thread that is held repeats the syscall, so only the first request is a site.
        let find = |_: &mut Kernel| Some(("write", crate::fs::file::link_of(&iocb.file.fd).ok()?));
        if index == 0
            && !iocb.is_read()
            && let Some(wait) = super::file_sites::visit(kernel, at, find)
        {
            return Ok(wait);
        }
        if !iocb.is_read() && kernel.crash_if_due(at)? {
            return Ok(Action::Exited);
        }

        let (result, flush) = perform(kernel, at, &iocb)?;
        let result = result.map_or_else(|errno| -(errno as i64), |bytes| bytes as i64);
        let latency = flush.as_ref().and_then(|_| sync::latency(kernel, at));
        // A failed request completes at once. Otherwise a later sync could report success before
        // the program has seen the error that dropped the dirty pages.
        let latency = if result < 0 { 0 } else { latency.unwrap_or(limits::AIO_NS) };
        let done = kernel.scheduler.now() + latency;
        let event = [iocb.data, iocb.address, result.cast_unsigned(), 0];
        let (eventfd, flush) = (iocb.eventfd, flush.unwrap_or_default());
        kernel.in_flight.submit(done, Request { process, context, event, eventfd, flush });
    }
    Ok(Action::Return(count))
}

/// Transfers a request's data, and begins its sync.
fn perform(
    kernel: &mut Kernel,
    at: usize,
    iocb: &Iocb,
) -> Result<(Result<usize, Errno>, Option<Flush>), TraceError> {
    let (id, fd) = (kernel.scheduler[at].id, &iocb.file.fd);
    let length = match iocb.fault(kernel, at) {
        Outcome::Fail(errno) => return Ok((Err(errno), None)),
        Outcome::Shorten(length) => length,
        // A disk stall delays the completion.
        Outcome::Proceed | Outcome::Stall => iocb.length(),
    };

    if matches!(iocb.opcode, IOCB_CMD_FSYNC | IOCB_CMD_FDSYNC) {
        let flush = sync::begin(kernel, at, fd, WHOLE, iocb.opcode == IOCB_CMD_FDSYNC)?;
        return Ok((Ok(0), Some(flush)));
    }

    // O_DIRECT needs an aligned buffer.
    let mut buffer = vec![0_u8; (iocb.length() + PAGE) as usize];
    let padding = buffer.as_ptr().align_offset(PAGE as usize);
    let bytes = &mut buffer[padding..][..length as usize];
    if iocb.is_read() {
        record_read(kernel, at, fd);
        let result = pread(fd, bytes, iocb.offset.cast_signed()).and_then(|read| {
            iocb.each_buffer(&mut bytes[..read], |to, part| tracee::write(id, to, part))?;
            Ok(read)
        });
        return Ok((result, None));
    }

    let offset = iocb.file.write_offset(Some(iocb.offset), iocb.rw_flags).unwrap_or(iocb.offset);
    record(kernel, at, fd, Edit::Write(offset..offset + length))?;
    let gathered = iocb.each_buffer(bytes, |from, part| tracee::read_into(id, from, part));
    let flags = ReadWriteFlags::from_bits_retain((iocb.rw_flags & libc::RWF_NOAPPEND) as u32);
    let result = gathered.and_then(|()| {
        pwritev2(fd, &[IoSlice::new(bytes)], offset, flags)
            .map_err(|it| Errno::from_raw(it.raw_os_error()))
    });
    let Ok(written @ 1..) = result else { return Ok((result, None)) };

    if let Some(path) = watched_path(kernel, fd) {
        kernel.report_file(at, path, FileOp::Write(offset, bytes[..written].to_vec()));
    }
    let begin = |data_only| sync::begin(kernel, at, fd, offset..offset + written as u64, data_only);
    Ok((result, iocb.file.syncs_data_only(iocb.rw_flags).map(begin).transpose()?))
}

/// Handles `io_getevents`, and `io_pgetevents` without its signal mask.
pub(super) fn sys_getevents(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    // Complete due requests here too, because a polling thread may keep the machine from idling.
    complete_due(kernel)?;
    let (id, least, most) = (kernel.scheduler[at].id, r.arg(1), r.arg(2));
    let ring = Ring::read(id, r.arg(0)).filter(|_| least <= most && most.cast_signed() >= 0);
    let Some(mut ring) = ring else { return Ok(Action::error(Errno::EINVAL)) };
    let timeout = || Some(relative_deadline(kernel, at, read_duration(id, r.arg(4), 1).ok()?));
    let deadline = kernel.scheduler[at].deadline.or_else(timeout);
    if ring.ready() < least && deadline.is_none_or(|it| it > kernel.scheduler.now()) {
        let waiter = EventFd::from_flags(EfdFlags::EFD_CLOEXEC)
            .map_err(|errno| TraceError::Own { what: "create an eventfd", errno })?;
        let waiter = Arc::new(OwnedFd::from(waiter));
        kernel.in_flight.waiters.retain(|(_, it)| it.strong_count() > 0);
        kernel.in_flight.waiters.push((kernel.scheduler[at].process, Arc::downgrade(&waiter)));
        let condition = Condition::Descriptors(vec![(waiter, PollFlags::POLLIN)]);
        return Ok(Action::Block(deadline, condition));
    }
    let count = ring.ready().min(most);
    Ok(match (0..count).all(|index| ring.pop(r.arg(3).wrapping_add(index * EVENT_BYTES))) {
        true => Action::Return(count.cast_signed()),
        false => Action::error(Errno::EFAULT),
    })
}

/// Handles `io_destroy`, which completes the context's requests.
pub(super) fn sys_destroy(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    let own = (kernel.scheduler[at].process, r.arg(0));
    let requests =
        kernel.in_flight.requests.extract_if(.., |_, it| (it.process, it.context) == own);
    for (_, request) in requests.collect::<Vec<_>>() {
        complete(kernel, request)?;
    }
    // Threads that wait for this context get EINVAL.
    notify(kernel, own.0, None);
    Ok(Action::Passthrough)
}

/// Completes the requests whose time has come.
pub(crate) fn complete_due(kernel: &mut Kernel) -> Result<(), TraceError> {
    let now = kernel.scheduler.now();
    while let Some(due) = kernel.in_flight.requests.first_entry().filter(|it| it.key().0 <= now) {
        let request = due.remove();
        if kernel.disk_faults.is_stalled(kernel.processes[request.process].host) {
            kernel.in_flight.submit(now + disk_faults::STALL_POLL, request);
            continue;
        }
        complete(kernel, request)?;
    }
    Ok(())
}

fn complete(kernel: &mut Kernel, request: Request) -> Result<(), TraceError> {
    let Request { process, context, event, eventfd, flush } = request;
    let Some(id) = kernel.scheduler.threads_of(process).next().map(|it| it.id) else {
        return Ok(());
    };
    sync::finish(kernel, process, flush)?;
    if let Some(ring) = Ring::read(id, context) {
        ring.push(event);
    }
    notify(kernel, process, eventfd);
    Ok(())
}

/// Signals `eventfd`, and makes the process's threads retry `io_getevents`.
fn notify(kernel: &mut Kernel, process: ProcessIndex, eventfd: Option<OwnedFd>) {
    let waiters = kernel.in_flight.waiters.extract_if(.., |(owner, _)| *owner == process);
    for eventfd in waiters.filter_map(|(_, it)| it.upgrade()).chain(eventfd.map(Arc::new)) {
        // The write fails only if the counter is full, in which case the eventfd is already
        // readable.
        let _ = nix::unistd::write(&eventfd, &1_u64.to_ne_bytes());
    }
}

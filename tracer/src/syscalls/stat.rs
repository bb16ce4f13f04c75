//! Syscalls that read or set inode numbers and file times.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use nix::libc;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::error::TraceError;
use crate::fs::directory::{Inode, inode_of};
use crate::fs::inodes::{Times, Timestamp};
use crate::jvm::copies::COPY_TIME;
use crate::kernel::state::Kernel;
use crate::syscalls::action::Action;
use crate::syscalls::paths::{AT_FDCWD, open_at};
use crate::tracee;

/// The offsets of the fields of `struct stat` or `struct statx`.
struct Layout {
    mode: usize,
    inode: usize,
    size: usize,
    block_size: usize,
    blocks: usize,
    /// The offsets of the access, modification, change and birth times.
    times: [usize; 4],
    bytes: usize,
}

const STAT: Layout = Layout {
    mode: 24,
    inode: 8,
    size: 48,
    block_size: 56,
    blocks: 64,
    times: [72, 88, 104, 104],
    bytes: 120,
};
const STATX: Layout = Layout {
    mode: 28,
    inode: 32,
    size: 40,
    block_size: 4,
    blocks: 48,
    times: [64, 112, 96, 80],
    bytes: 152,
};
const STATX_DEVICE: usize = 136;
const STATX_MOUNT: usize = 144;

fn word(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("it has 8 bytes"))
}

fn put(bytes: &mut [u8], at: usize, value: u64) {
    bytes[at..at + 8].copy_from_slice(&value.to_le_bytes());
}

pub(super) fn sys_stat(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    let is_statx = r.number() == libc::SYS_statx;
    let (call, path, address) = match r.number() {
        // Always request the timestamps, which show whether the file predates the run.
        libc::SYS_statx => {
            (r.with_arg(3, r.arg(3) | u64::from(libc::STATX_BASIC_STATS)), r.arg(1), r.arg(4))
        }
        libc::SYS_newfstatat => (*r, r.arg(1), r.arg(2)),
        libc::SYS_fstat => (*r, 0, r.arg(1)),
        _ => (*r, r.arg(0), r.arg(1)),
    };
    let Some(result) = kernel.execute(at, r, call)? else { return Ok(Action::Exited) };
    let (id, layout) = (kernel.scheduler[at].id, if is_statx { STATX } else { STAT });
    let mut bytes = vec![0; if result == 0 { layout.bytes } else { 0 }];
    if result == 0 && tracee::read_into(id, address, &mut bytes) {
        let inode = virtualize(kernel, at, &mut bytes, &layout, is_statx);
        tracee::write(id, address, &bytes);
        let named = || tracee::read_path(id, path).filter(|it| !it.as_os_str().is_empty());
        kernel.outside.see(kernel.actor(at), inode, named);
    }
    kernel.note_input(at, &bytes, || {
        let named = tracee::read_path(id, path).filter(|it| !it.as_os_str().is_empty());
        ("status", named.unwrap_or_else(|| tracee::path_of_fd(id, r.arg(0))))
    });
    Ok(Action::Done)
}

fn is_in_image(kernel: &Kernel, at: usize) -> bool {
    kernel.programs[kernel.process(at).program].image_mounts.is_some()
}

/// Returns the real inode.
fn virtualize(
    kernel: &mut Kernel,
    at: usize,
    bytes: &mut [u8],
    layout: &Layout,
    is_statx: bool,
) -> Inode {
    let device = match is_statx {
        true => {
            let both = word(bytes, STATX_DEVICE);
            libc::makedev(both as u32, (both >> 32) as u32)
        }
        false => word(bytes, 0),
    };
    let inode = (device, word(bytes, layout.inode));

    let [access, modify, change, birth] =
        layout.times.map(|at| (word(bytes, at).cast_signed(), word(bytes, at + 8) as u32));
    let is_stored = word(bytes, layout.mode) as u32 & libc::S_IFMT == libc::S_IFREG
        && word(bytes, layout.blocks) > 0;
    let now = kernel.file_time(at);
    // A copy of classes looks the same to the run that makes it and to those that find it.
    let is_copy = kernel.view.classes.is_some() && modify == COPY_TIME;
    let real = Times { access, modify, change, birth };
    let real = is_stored.then_some(if is_copy { Times::all(COPY_TIME) } else { real });
    let Times { access, modify, change, birth } = *kernel.inodes.times(inode, real, now);
    // These times only record when the file was installed or unpacked.
    let is_fixed = kernel.view.computer.is_some();
    let is_unpacked =
        (is_fixed || is_in_image(kernel, at)) && real.is_some_and(|it| it.change == change);
    let (change, birth) = if is_unpacked { (modify, modify) } else { (change, birth) };

    // `struct stat` has no birth time, and its layout uses the ctime offset for both. Write in
    // reverse order, so that the ctime wins.
    for (at, (seconds, nanos)) in
        layout.times.into_iter().zip([access, modify, change, birth]).rev()
    {
        put(bytes, at, seconds.cast_unsigned());
        put(bytes, at + 8, nanos.into());
    }

    // Programs size their buffers by these fields, which depend on the file system.
    if is_fixed {
        bytes[layout.block_size..][..4].copy_from_slice(&4096_u32.to_le_bytes());
        if word(bytes, layout.mode) as u32 & libc::S_IFMT == libc::S_IFDIR {
            put(bytes, layout.size, 4096);
        }
    }

    let (device, number) = kernel.inodes.identify(inode);
    put(bytes, layout.inode, number);
    if is_statx {
        put(
            bytes,
            STATX_DEVICE,
            u64::from(libc::major(device)) | u64::from(libc::minor(device)) << 32,
        );
        put(bytes, STATX_MOUNT, device);
    } else {
        put(bytes, 0, device);
    }
    inode
}

/// Handles `getdents` and `getdents64`.
pub(super) fn sys_getdents(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    loop {
        let Some(result) = kernel.execute(at, r, *r)? else { return Ok(Action::Exited) };
        let id = kernel.scheduler[at].id;
        let mut records = vec![0; result.max(0) as usize];
        if result <= 0 || !tracee::read_into(id, r.arg(1), &mut records) {
            return Ok(Action::Done);
        }
        let visible = virtualize_entries(kernel, at, r, &records);
        // Returning nothing would end the listing.
        if !visible.is_empty() {
            tracee::write(id, r.arg(1), &visible);
            return Ok(Action::Return(visible.len() as i64));
        }
        if !kernel.reenter(at, r)? {
            return Ok(Action::Done);
        }
    }
}

/// Renumbers directory entries, and drops the hidden ones.
fn virtualize_entries(kernel: &mut Kernel, at: usize, r: &Registers, mut rest: &[u8]) -> Vec<u8> {
    let path = tracee::path_of_fd(kernel.scheduler[at].id, r.arg(0));
    let dir = kernel.process(at).dup_fd(r.arg(0)).and_then(|it| inode_of(&it).ok());

    // A record has `d_ino`, `d_off` and `d_reclen`. In `getdents64`, `d_type` follows them.
    let name_at = if r.number() == libc::SYS_getdents64 { 19 } else { 18 };
    let (mut visible, mut names, mut records) = (Vec::new(), Vec::new(), Vec::new());
    while let Some(&[low, high]) = rest.get(16..18)
        && let length = usize::from(u16::from_le_bytes([low, high]))
        && length > name_at
        && let Some(record) = rest.split_off(..length)
    {
        let name = record[name_at..].split(|byte| *byte == 0).next().unwrap_or_default();
        records.push((name, record));
    }

    // Keep the `d_off` values in their original order when sorting, so that a seek to the last
    // `d_off` still continues the listing.
    let offsets = Vec::from_iter(records.iter().map(|(_, record)| &record[8..16]));
    if is_in_image(kernel, at) {
        // The order of a directory depends on the file system that holds the image.
        records.sort_unstable();
    } else if kernel.view.computer.is_some() {
        // Descending order still exposes a program that expects sorted names.
        records.sort_unstable_by_key(|(name, _)| {
            (*name != b".", *name != b"..", std::cmp::Reverse(*name))
        });
    }

    for ((name, record), offset) in records.into_iter().zip(offsets) {
        let hides =
            |(dir, prefix): &(PathBuf, String)| *dir == path && name.starts_with(prefix.as_bytes());
        if !kernel.hidden.iter().any(hides) {
            let number =
                kernel.inodes.identify_entry(dir.unwrap_or_default(), name, word(record, 0));
            visible.extend(number.to_le_bytes().iter().chain(offset).chain(&record[16..]));
            names.extend(name);
            let inode = (dir.unwrap_or_default().0, word(record, 0));
            kernel
                .outside
                .see(kernel.actor(at), inode, || Some(path.join(OsStr::from_bytes(name))));
        }
    }

    if !is_in_image(kernel, at) && path.as_os_str() == "/tmp" {
        kernel.caveat(at, "listed /tmp, which shows the files of other programs".to_owned(), true);
    }
    kernel.note_input(at, &names, || ("listing", path));
    visible
}

/// Handles `utime`, `utimes`, `futimesat` and `utimensat`.
pub(super) fn sys_utimes(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    let Some(result) = kernel.execute(at, r, *r)? else { return Ok(Action::Exited) };
    let (id, now) = (kernel.scheduler[at].id, kernel.file_time(at));
    let (dir, path, address) = match r.number() {
        libc::SYS_utime | libc::SYS_utimes => (AT_FDCWD, r.arg(0), r.arg(1)),
        _ => (r.arg(0), r.arg(1), r.arg(2)),
    };
    let is_nanos = r.number() == libc::SYS_utimensat;
    let follows = !is_nanos || r.arg(3) as i32 & libc::AT_SYMLINK_NOFOLLOW == 0;
    // An empty path succeeds only with `AT_EMPTY_PATH`.
    let is_empty = tracee::read::<1>(id, path) == Some([0]) && dir as i32 != libc::AT_FDCWD;
    let file = match path == 0 || is_empty {
        true => kernel.process(at).dup_fd(dir),
        false => open_at(kernel, at, dir, path, follows).ok(),
    };
    let file = file.filter(|_| result == 0).and_then(|it| std::fs::File::from(it).metadata().ok());
    let Some(file) = file else { return Ok(Action::Done) };
    let requested = |index: u64| -> Option<Timestamp> {
        if address == 0 {
            return Some(now);
        }
        if r.number() == libc::SYS_utime {
            return Some((tracee::read_u64(id, address + 8 * index)?.cast_signed(), 0));
        }
        match tracee::read_pair(id, address + 16 * index)?.map(u64::cast_signed) {
            [_, libc::UTIME_NOW] if is_nanos => Some(now),
            [_, libc::UTIME_OMIT] if is_nanos => None,
            [seconds, part] => Some((seconds, part as u32 * if is_nanos { 1 } else { 1_000 })),
        }
    };
    let times = kernel.inodes.times((file.dev(), file.ino()), None, now);
    times.access = requested(0).unwrap_or(times.access);
    times.modify = requested(1).unwrap_or(times.modify);
    times.change = now;
    Ok(Action::Done)
}

//! Gets the stacks of a JVM's virtual threads, which its dumps at SIGQUIT omit.
//!
//! This is a client of HotSpot's attach mechanism, as `jcmd` is. A node's image may lack `jcmd`, and
//! under the tracer the JVM runs only between the driver's steps, so no request may await its reply.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use nix::sys::socket::getsockopt;
use nix::sys::socket::sockopt::PeerCredentials;
use tracer::hang::Task;
use tracer::jvm::{FileDump, lock_owners};

use super::stacks::keep_stuck;

/// The prefixes of the platform threads that serve virtual threads. JDK 21 starts each on demand.
const SERVICE_THREADS: [&str; 2] = ["VirtualThread-", "Read-Poller"];
/// The heap of a JVM with a larger resident set is not dumped.
const RESIDENT_KIB_MAX: u64 = 1 << 20;
const CONNECT_INTERVAL: Duration = Duration::from_millis(10);

pub(super) struct VirtualThreads {
    pid: i32,
    /// The PID in the JVM's own namespace.
    inner_pid: String,
    /// The JVM's `/tmp`, which may be in another mount namespace.
    tmp: File,
    /// The real time that the JVM has for each step. It is zero under the tracer.
    timeout: Duration,
    thread_dumps: Vec<Request>,
    heap_dump: Option<Request>,
    /// The files to remove at the end.
    created: Vec<PathBuf>,
}

/// A diagnostic command that writes a file.
struct Request {
    connection: UnixStream,
    file: PathBuf,
}

impl VirtualThreads {
    /// Makes the JVM start its attach listener at the next SIGQUIT, in place of printing a dump.
    /// `None` if it has no virtual threads.
    pub(super) fn attach(pid: i32, timeout: Duration) -> Option<Self> {
        let threads = fs::read_dir(format!("/proc/{pid}/task")).ok()?.flatten();
        let mut names = threads.filter_map(|it| fs::read_to_string(it.path().join("comm")).ok());
        names.find(|name| SERVICE_THREADS.iter().any(|it| name.starts_with(it)))?;

        let mut jvm = VirtualThreads {
            pid,
            inner_pid: status_field(pid, "NSpid:")?.split_whitespace().last()?.to_owned(),
            tmp: File::open(format!("/proc/{pid}/root/tmp")).ok()?,
            timeout,
            thread_dumps: Vec::new(),
            heap_dump: None,
            created: Vec::new(),
        };
        let trigger = jvm.in_tmp(&format!(".attach_pid{}", jvm.inner_pid));
        File::create_new(&trigger).ok()?;
        jvm.created.push(trigger);
        Some(jvm)
    }

    /// Asks for a thread dump, and for a heap dump if the previous one lacked the owner of a lock.
    pub(super) fn request_dump(&mut self) {
        let previous = self.thread_dumps.last().and_then(Request::text);
        let lacks_owners = previous.is_some_and(|it| FileDump::parse(&it).lacks_owners());

        let name = format!("threads-{}", self.thread_dumps.len());
        let request = self.request("Thread.dump_to_file", &name);
        self.thread_dumps.extend(request);

        if lacks_owners && resident_kib(self.pid).is_some_and(|it| it <= RESIDENT_KIB_MAX) {
            self.heap_dump = self.request("GC.heap_dump", "heap");
        }
    }

    /// The threads that waited for a lock, or held one up, in both dumps; none unless one is virtual.
    pub(super) fn blocked(&self) -> Vec<Task> {
        let heap = self.heap_dump.as_ref().and_then(Request::output);
        let owners = heap.map_or_default(|it| lock_owners(&it));

        let texts = self.thread_dumps.iter().filter_map(Request::text);
        match &mut Vec::from_iter(texts.map(|it| FileDump::parse(&it).blocked(&owners)))[..] {
            [earlier, .., last] => {
                keep_stuck(last, earlier);
                std::mem::take(last)
            }
            _ => Vec::new(),
        }
    }

    fn request(&mut self, command: &str, name: &str) -> Option<Request> {
        let mut connection = self.connect()?;
        let name = format!(".whitewater-{}-{name}", self.inner_pid);
        let file = self.in_tmp(&name);
        // The JVM does not overwrite a file, such as one of a run that was killed.
        let _ = fs::remove_file(&file);
        self.created.push(file.clone());

        // Version 1 of the protocol has an operation and three arguments.
        connection.write_all(format!("1\0jcmd\0{command} /tmp/{name}\0\0\0").as_bytes()).ok()?;
        match self.timeout {
            Duration::ZERO => connection.set_nonblocking(true).ok()?,
            timeout => connection.set_read_timeout(Some(timeout)).ok()?,
        }
        Some(Request { connection, file })
    }

    fn connect(&mut self) -> Option<UnixStream> {
        let socket = self.in_tmp(&format!(".java_pid{}", self.inner_pid));
        let mut waited = Duration::ZERO;
        while !socket.exists() && waited < self.timeout {
            std::thread::sleep(CONNECT_INTERVAL);
            waited += CONNECT_INTERVAL;
        }

        // A JVM in another PID namespace may share the directory, and must get no command.
        let connection = UnixStream::connect(&socket).ok()?;
        getsockopt(&connection, PeerCredentials).ok().filter(|it| it.pid() == self.pid)?;
        self.created.push(socket);
        Some(connection)
    }

    fn in_tmp(&self, name: &str) -> PathBuf {
        format!("/proc/self/fd/{}/{name}", self.tmp.as_raw_fd()).into()
    }
}

impl Drop for VirtualThreads {
    fn drop(&mut self) {
        for path in &self.created {
            // The JVM removes its socket itself, unless it is killed.
            let _ = fs::remove_file(path);
        }
    }
}

impl Request {
    /// The file is complete once the JVM has closed the connection.
    fn output(&self) -> Option<Vec<u8>> {
        io::copy(&mut &self.connection, &mut io::sink()).ok()?;
        fs::read(&self.file).ok()
    }

    fn text(&self) -> Option<String> {
        self.output().map(String::from_utf8_lossy_owned)
    }
}

fn resident_kib(pid: i32) -> Option<u64> {
    status_field(pid, "VmRSS:")?.split_whitespace().next()?.parse().ok()
}

fn status_field(pid: i32, name: &str) -> Option<String> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    status.lines().find_map(|it| it.strip_prefix(name)).map(str::to_owned)
}

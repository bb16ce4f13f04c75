//! The programs that the tests trace. They are ordinary programs, unaware of the tracer.

use std::fs::{File, rename};
use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, mpsc};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::CloneFlags;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::select::{FdSet, select};
use nix::sys::socket::{MsgFlags, recv};
use nix::sys::time::{TimeVal, TimeValLike as _};
use nix::time::{ClockId, clock_gettime};

/// The first argument with which the test binary runs one of these programs.
pub const SUBCOMMAND: &str = "program";

pub fn run_if_asked() -> Option<ExitCode> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [SUBCOMMAND, name, rest @ ..] =
        &arguments.iter().map(String::as_str).collect::<Vec<_>>()[..]
    else {
        return None;
    };
    match (*name, rest) {
        ("namespaces", []) => return Some(namespaces()),
        ("clock", []) => clock(),
        ("sleep-until", []) => sleep_until(),
        ("busy-poll", []) => busy_poll(),
        ("threads", []) => threads(),
        ("proc", []) => proc(),
        ("interfaces", []) => super::isolation::interfaces(),
        ("map", [kind, path]) => super::isolation::map(kind, path),
        ("hung-up", []) => hung_up(),
        ("read-clocks", []) => read_clocks(),
        ("dsync", []) => dsync(),
        ("sync-by-aio", []) => sync_by_aio(),
        ("fail-sync", [how]) => fail_sync(how),
        ("destroy-aio", []) => destroy_aio(),
        ("sync-mapping", []) => sync_mapping(),
        ("recv-all", [port]) => recv_all(port.parse().unwrap()),
        ("send-slowly", [address]) => send_slowly(address),
        ("recv-timeout", []) => recv_timeout(),
        ("wait", [descriptors]) => wait(descriptors.parse().unwrap()),
        ("echo", [port]) => echo(port.parse().unwrap()),
        ("echo-client", [address, times]) => echo_client(address, times.parse().unwrap()),
        ("udp-server", [port, times]) => udp_server(port.parse().unwrap(), times.parse().unwrap()),
        ("udp-client", [address, times]) => udp_client(address, times.parse().unwrap()),
        ("idle", [address, option]) => idle(address, option),
        ("sink", [port]) => sink(port.parse().unwrap()),
        ("send-bulk", [address, bytes]) => send_bulk(address, bytes.parse().unwrap()),
        ("write", []) => write(),
        ("tick", []) => tick(),
        ("parent", []) => parent(),
        ("shell", []) => shell(),
        ("sh", [script]) => panic!("{}", Command::new("/bin/sh").args(["-c", script]).exec()),
        ("waitid", []) => waitid(),
        ("close", []) => close(),
        ("spin", []) => spin(std::hint::spin_loop),
        ("poll-clock", []) => spin(read_clock),
        ("lock", []) => lock_in_a_loop(),
        ("relock", []) => relock_in_a_loop(),
        ("like-go", []) => super::like_go::run(),
        ("sleep", [seconds]) => thread::sleep(Duration::from_secs(seconds.parse().unwrap())),
        ("exit", [code]) => exit(code.parse().unwrap()),
        other => panic!("no program {other:?}"),
    }
    Some(ExitCode::SUCCESS)
}

/// Succeeds if this host allows creating namespaces.
fn namespaces() -> ExitCode {
    let spaces = CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWNET;
    match whitewater_tracer::unshare_as_allowed(spaces) {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

fn clock() {
    let began = Instant::now();
    let show = || {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
        println!("{:.3} {:.3}", now.as_secs_f64(), began.elapsed().as_secs_f64());
    };
    show();
    thread::sleep(Duration::from_millis(1_500));
    show();
}

/// Sleeps until an absolute CLOCK_REALTIME deadline, 100 s from now.
fn sleep_until() {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let deadline = nix::sys::time::TimeSpec::from_duration(now + Duration::from_secs(100));
    let flags = nix::time::ClockNanosleepFlags::TIMER_ABSTIME;
    nix::time::clock_nanosleep(nix::time::ClockId::CLOCK_REALTIME, flags, &deadline).unwrap();
    println!("woken");
}

/// Busy-polls a non-blocking pipe, to which another thread writes after 20 ms.
fn busy_poll() {
    let (mut reader, mut writer) = std::io::pipe().unwrap();
    let flags = nix::fcntl::FcntlArg::F_SETFL(nix::fcntl::OFlag::O_NONBLOCK);
    nix::fcntl::fcntl(&reader, flags).unwrap();
    thread::spawn(move || {
        thread::sleep(Duration::from_millis(20));
        writer.write_all(b"x").unwrap();
    });
    while reader.read(&mut [0]).is_err() {}
    println!("got it");
}

/// Synchronises threads with a mutex, a condition variable and a channel, and prints their order.
fn threads() {
    let turns = Arc::new((Mutex::new(Vec::new()), Condvar::new()));
    let (sender, receiver) = mpsc::channel();
    let workers: Vec<_> = (0..4)
        .map(|worker| {
            let (turns, sender) = (Arc::clone(&turns), sender.clone());
            thread::spawn(move || {
                for turn in 0..5 {
                    let (list, changed) = &*turns;
                    list.lock().unwrap().push(worker);
                    changed.notify_all();
                    sender.send((worker, turn)).unwrap();
                    thread::yield_now();
                    let guard = list.lock().unwrap();
                    drop(changed.wait_timeout(guard, Duration::from_millis(3)).unwrap());
                }
            })
        })
        .collect();
    drop(sender);
    for (worker, turn) in receiver {
        println!("{worker} {turn} {:?}", Instant::now());
    }
    for worker in workers {
        worker.join().unwrap();
    }
    println!("{:?}", turns.0.lock().unwrap());
}

/// Prints files of `/proc`, read in small chunks.
fn proc() {
    for name in ["mountinfo", "stat", "status", "statm"] {
        let mut file = File::open(format!("/proc/self/{name}")).unwrap();
        let (mut text, mut piece) = (Vec::new(), [0; 100]);
        while let Ok(read @ 1..) = file.read(&mut piece) {
            text.extend(&piece[..read]);
        }
        println!("{}", String::from_utf8(text).unwrap());
    }
}

/// Calls `select` on a pipe without a writer: for exceptional conditions, then for reading.
fn hung_up() {
    let (reader, writer) = io::pipe().unwrap();
    drop(writer);
    let mut exceptional = FdSet::new();
    exceptional.insert(reader.as_fd());
    let began = Instant::now();
    let mut timeout = TimeVal::milliseconds(50);
    let found = select(None, None, None, &mut exceptional, &mut timeout);
    println!("{found:?} after {} ms, left {timeout}", began.elapsed().as_millis());
    let mut readable = FdSet::new();
    readable.insert(reader.as_fd());
    timeout = TimeVal::milliseconds(50);
    let found = select(None, &mut readable, None, None, &mut timeout);
    println!("{found:?}, left {timeout}");
}

/// Counts how often CLOCK_MONOTONIC goes backwards.
fn read_clocks() {
    let clock = || clock_gettime(ClockId::CLOCK_MONOTONIC).unwrap();
    let (mut last, mut regressions) = (clock(), 0);
    for _ in 0..2_000 {
        // Each intercepted syscall publishes the time in the shared page again.
        thread::yield_now();
        let now = clock();
        regressions += u32::from(now < last);
        // Each read advances the clock, so the last one is furthest ahead of the tracer's time.
        (0..10).for_each(|_| last = clock());
    }
    println!("{regressions} times");
}

/// Writes to a file with `O_DSYNC`.
fn dsync() {
    let mut file = File::options();
    let mut file = file.write(true).create(true).custom_flags(libc::O_DSYNC).open("a").unwrap();
    file.write_all(b"1").unwrap();
    await_power_loss();
}

fn sync_by_aio() {
    let file = File::create("a").unwrap();
    let (flags, command) = ((libc::RWF_DSYNC as u64) << 32, (file.as_raw_fd() as u64) << 32 | 1);
    let iocb = [7, flags, command, b"1".as_ptr() as u64, 1, 0, 0, 0];
    let (mut context, mut event, list) = (0_u64, [0_u64; 4], [iocb.as_ptr()]);
    // SAFETY: all buffers have the kernel's layout, and outlive the request.
    unsafe {
        assert_eq!(libc::syscall(libc::SYS_io_setup, 1_u64, &raw mut context), 0);
        assert_eq!(libc::syscall(libc::SYS_io_submit, context, 1_u64, list.as_ptr()), 1);
        libc::syscall(libc::SYS_io_getevents, context, 1_u64, 1_u64, &raw mut event, 0_u64);
    }
    assert_eq!(event, [7, list[0] as u64, 1, 0]);
    await_power_loss();
}

fn aio_context() -> u64 {
    let mut context = 0_u64;
    // SAFETY: the pointer is valid.
    assert_eq!(unsafe { libc::syscall(libc::SYS_io_setup, 2_u64, &raw mut context) }, 0);
    context
}

/// Waits for an event, and returns its result.
fn aio_result(context: u64) -> nix::Result<i64> {
    let mut event = [0_i64; 4];
    // SAFETY: the buffer holds one event.
    let count = unsafe {
        libc::syscall(libc::SYS_io_getevents, context, 1_u64, 1_u64, &raw mut event, 0_u64)
    };
    nix::errno::Errno::result(count).map(|_| event[2])
}

fn destroy_aio() {
    let context = aio_context();
    let waiter = thread::spawn(move || aio_result(context));
    thread::sleep(Duration::from_millis(100));
    // SAFETY: nothing refers to the ring.
    unsafe { libc::syscall(libc::SYS_io_destroy, context) };
    println!("{:?}", waiter.join().unwrap());
}

/// Writes a byte and syncs it twice. One of these syncs fails.
fn fail_sync(how: &str) {
    let mut file = File::create("a").unwrap();
    if matches!(how, "retry" | "reopen") {
        file.sync_all().unwrap();
    }
    file.write_all(b"1").unwrap();
    match how {
        "threads" => thread::scope(|scope| {
            let other = scope.spawn(|| file.sync_all().is_ok());
            assert_ne!(file.sync_all().is_ok(), other.join().unwrap());
        }),
        "aio" => {
            let iocb = [0, 0, (file.as_raw_fd() as u64) << 32 | 2, 0, 0, 0, 0, 0];
            let (context, list) = (aio_context(), [iocb.as_ptr(); 2]);
            // SAFETY: the buffers have the kernel's layout, and outlive the requests.
            unsafe { libc::syscall(libc::SYS_io_submit, context, 2_u64, list.as_ptr()) };
            assert_eq!(
                [aio_result(context), aio_result(context)],
                [Ok(-i64::from(libc::EIO)), Ok(0)]
            );
        }
        _ => {
            let other = (how == "reopen").then(|| File::options().write(true).open("a").unwrap());
            other.as_ref().unwrap_or(&file).sync_all().unwrap_err();
            file.sync_all().unwrap();
        }
    }
    await_power_loss();
}

fn sync_mapping() {
    let file = File::create_new("a").unwrap();
    file.set_len(1).unwrap();
    let (anywhere, fd) = (std::ptr::null_mut(), file.as_raw_fd());
    // SAFETY: the byte is within the new mapping and the file.
    unsafe {
        let byte = libc::mmap(anywhere, 1, libc::PROT_WRITE, libc::MAP_SHARED, fd, 0);
        assert_ne!(byte, libc::MAP_FAILED);
        byte.cast::<u8>().write(b'1');
        assert_eq!(libc::msync(byte, 1, libc::MS_SYNC), 0);
    }
    await_power_loss();
}

fn await_power_loss() {
    println!("synced");
    thread::sleep(Duration::from_secs(10));
}

/// Receives ten bytes with `MSG_WAITALL`.
fn recv_all(port: u16) {
    let listener = TcpListener::bind(("0.0.0.0", port)).unwrap();
    let (stream, _) = listener.accept().unwrap();
    let mut bytes = [0; 10];
    let began = Instant::now();
    let received = recv(stream.as_raw_fd(), &mut bytes, MsgFlags::MSG_WAITALL).unwrap();
    println!("{received} bytes after {} ms: {bytes:?}", millis_since(began));
}

/// Rounds, because clock readings lead virtual time by a few microseconds.
fn millis_since(began: Instant) -> u128 {
    (began.elapsed().as_micros() + 100) / 1_000
}

fn send_slowly(address: &str) {
    thread::sleep(Duration::from_millis(100));
    let mut stream = TcpStream::connect(address).unwrap();
    for byte in 0..12 {
        // The receiver exits before the last bytes.
        let _ = stream.write_all(&[byte]);
        thread::sleep(Duration::from_millis(10));
    }
}

/// Receives from an idle UDP socket until `SO_RCVTIMEO` expires.
fn recv_timeout() {
    let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
    socket.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
    let began = Instant::now();
    let received = socket.recv(&mut [0]).map_err(|error| error.kind());
    println!("{received:?} after {} ms", began.elapsed().as_millis());
}

/// Polls this many pipes, until the last one is readable.
fn wait(descriptors: usize) {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    println!("{soft} files may be open");
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).unwrap();
    let (readers, mut writers): (Vec<_>, Vec<_>) =
        (0..descriptors).map(|_| io::pipe().unwrap()).unzip();
    let writer = thread::spawn(move || {
        thread::sleep(Duration::from_millis(10));
        writers.last_mut().unwrap().write_all(b"x").unwrap();
        thread::sleep(Duration::from_millis(10));
    });
    let asked = readers.iter().map(|reader| PollFd::new(reader.as_fd(), PollFlags::POLLIN));
    assert_eq!(poll(&mut asked.collect::<Vec<_>>(), PollTimeout::NONE), Ok(1));
    println!("ready");
    writer.join().unwrap();
}

fn echo(port: u16) {
    let listener = TcpListener::bind(("0.0.0.0", port)).unwrap();
    let (mut stream, from) = listener.accept().unwrap();
    println!("from {}", from.ip());
    let mut buffer = [0; 100];
    while let Ok(read @ 1..) = stream.read(&mut buffer) {
        stream.write_all(&buffer[..read]).unwrap();
    }
}

/// Replies to each datagram with its first half.
fn udp_server(port: u16, times: u32) {
    let socket = UdpSocket::bind(("0.0.0.0", port)).unwrap();
    for _ in 0..times {
        let mut buffer = [0; 2_000];
        let (bytes, from) = socket.recv_from(&mut buffer).unwrap();
        println!("{bytes} bytes from {from}");
        socket.send_to(&buffer[..bytes / 2], from).unwrap();
    }
}

fn udp_client(address: &str, times: usize) {
    thread::sleep(Duration::from_millis(100));
    let socket = UdpSocket::bind(("0.0.0.0", 0)).unwrap();
    socket.connect(address).unwrap();
    for number in 1..=times {
        let began = Instant::now();
        socket.send(&vec![7; 500 * number]).unwrap();
        let received = socket.recv(&mut [0; 2_000]).unwrap();
        println!("{received} bytes after {} ms", millis_since(began));
    }
}

fn echo_client(address: &str, times: u32) {
    thread::sleep(Duration::from_millis(100));
    let mut stream = match TcpStream::connect(address) {
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            return println!("refused");
        }
        connected => connected.unwrap(),
    };
    println!(
        "connected to {} from {}",
        stream.peer_addr().unwrap(),
        stream.local_addr().unwrap().ip()
    );
    stream.set_nodelay(true).unwrap();
    for _ in 0..times {
        let began = Instant::now();
        let mut buffer = [0; 100];
        let answer = stream.write_all(b"hello").and_then(|()| stream.read(&mut buffer));
        match answer {
            Ok(0) => break,
            Ok(read) => println!("echo {read} bytes after {} ms", millis_since(began)),
            Err(_) => return println!("broken"),
        }
        thread::sleep(Duration::from_millis(10));
    }
    println!("end");
}

fn sink(port: u16) {
    let listener = TcpListener::bind(("0.0.0.0", port)).unwrap();
    let (mut stream, _) = listener.accept().unwrap();
    let (mut count, mut wrong) = (0_u64, 0);
    let mut buffer = vec![0; 100_000];
    while let Ok(read @ 1..) = stream.read(&mut buffer) {
        for byte in &buffer[..read] {
            wrong += u64::from(*byte != count as u8);
            count += 1;
        }
    }
    println!(
        "{count} bytes, {} wrong",
        if wrong == 0 { "none".to_owned() } else { wrong.to_string() }
    );
}

fn send_bulk(address: &str, bytes: usize) {
    thread::sleep(Duration::from_millis(100));
    let bytes: Vec<u8> = (0..bytes).map(|number| number as u8).collect();
    TcpStream::connect(address).unwrap().write_all(&bytes).unwrap();
}

fn write() {
    for number in 1..=u64::MAX {
        let mut file = File::create("a").unwrap();
        file.write_all(number.to_string().as_bytes()).unwrap();
        file.sync_all().unwrap();
        rename("a", "b").unwrap();
    }
}

fn tick() {
    loop {
        println!("tick");
        thread::sleep(Duration::from_millis(100));
    }
}

fn parent() {
    let began = Instant::now();
    let program = std::env::current_exe().unwrap();
    let status = Command::new(program).args([SUBCOMMAND, "clock"]).status().unwrap();
    println!(
        "child ended with {} after {} ms",
        status.code().unwrap(),
        began.elapsed().as_millis()
    );
}

/// Execs a shell that waits for a child. It unblocks SIGCHLD only inside `sigsuspend`.
fn shell() {
    let script = "sleep 1 & wait; echo the child has ended";
    panic!("{}", Command::new("/bin/sh").args(["-c", script]).exec());
}

/// Calls `waitid` with and without a `siginfo_t`.
fn waitid() {
    let began = Instant::now();
    let program = std::env::current_exe().unwrap();
    for wants_info in [true, false] {
        let mut child = Command::new(&program).args([SUBCOMMAND, "sleep", "1"]).spawn().unwrap();
        let mut info = [0_i32; 32];
        let infop = if wants_info { info.as_mut_ptr() } else { std::ptr::null_mut() };
        // SAFETY: the pointer is null, or its buffer has the size of a `siginfo_t`.
        let waited = unsafe {
            libc::syscall(libc::SYS_waitid, libc::P_PID, child.id(), infop, libc::WEXITED, 0)
        };
        let has_pid = info[4] == child.id().cast_signed();
        println!("{waited} after {} s, {has_pid}", began.elapsed().as_secs());
        assert!(child.wait().is_err(), "the child was reaped twice");
    }
}

/// Makes more `close` calls than a time slice has syscalls.
fn close() {
    let (began, file) = (Instant::now(), File::open("/dev/null").unwrap());
    let failed = (0..25_000).filter(|_| {
        let copy = nix::unistd::dup(&file).unwrap();
        nix::unistd::close(copy).is_err()
    });
    println!("{} failed, {} ms", failed.count(), began.elapsed().as_millis());
}

fn read_clock() {
    let _ = Instant::now();
}

/// Spins on an atomic flag that another thread sets.
fn spin(pause: fn()) {
    let is_set = Arc::new(AtomicBool::new(false));
    let other = Arc::clone(&is_set);
    let setter = thread::spawn(move || {
        thread::sleep(Duration::from_millis(5));
        other.store(true, Ordering::Release);
    });
    while !is_set.load(Ordering::Acquire) {
        pause();
    }
    setter.join().unwrap();
    println!("seen");
}

/// Polls a flag under a mutex, which the setter needs too.
fn lock_in_a_loop() {
    let is_set = Arc::new(Mutex::new(false));
    let other = Arc::clone(&is_set);
    let setter = thread::spawn(move || {
        thread::sleep(Duration::from_millis(5));
        *other.lock().unwrap() = true;
    });
    while !*is_set.lock().unwrap() {}
    setter.join().unwrap();
    println!("seen");
}

/// Polls a flag under a mutex, which it holds at the loop head at every optimisation level.
fn relock_in_a_loop() {
    static IS_SET: Mutex<bool> = Mutex::new(false);
    #[inline(never)]
    fn relock(guard: MutexGuard<'static, bool>) -> MutexGuard<'static, bool> {
        drop(guard);
        IS_SET.lock().unwrap()
    }
    let mut guard = IS_SET.lock().unwrap();
    thread::spawn(|| *IS_SET.lock().unwrap() = true);
    while !*guard {
        guard = relock(guard);
    }
    println!("seen");
}

/// Exits while one thread is blocked and another is active.
fn exit(code: i32) {
    let (_sender, receiver) = mpsc::channel::<()>();
    thread::spawn(move || receiver.recv());
    thread::spawn(tick);
    thread::sleep(Duration::from_millis(250));
    std::process::exit(code);
}

/// Connects and sets a socket option. Prints the error of a read, and the seconds until then.
fn idle(address: &str, option: &str) {
    use nix::sys::socket::{setsockopt, sockopt};
    let began = Instant::now();
    thread::sleep(Duration::from_millis(400));
    let mut stream = TcpStream::connect(address).unwrap();
    if option == "keepalive" {
        setsockopt(&stream, sockopt::KeepAlive, &true).unwrap();
        setsockopt(&stream, sockopt::TcpKeepIdle, &5).unwrap();
        setsockopt(&stream, sockopt::TcpKeepInterval, &1).unwrap();
    } else if option == "user-timeout" {
        setsockopt(&stream, sockopt::TcpUserTimeout, &3_000).unwrap();
        thread::sleep(Duration::from_secs(32));
        stream.write_all(b"x").unwrap();
    }
    let error = stream.read(&mut [0]).unwrap_err();
    println!("{:?} {}", error.kind(), began.elapsed().as_secs());
}

//! Measures the throughput of the harness's clients and recorder over TCP.
//!
//! `cargo run --release -p whitewater --example client-bench [CLIENTS]` starts an in-memory
//! register server and drives it twice: with bare connections in a closed loop, then with a
//! fault-free run that records each operation. Checking the run is not measured.
//!
//! For each it prints operations per second, and the CPU time per operation of the driver and of
//! the server, in microseconds. Only the CPU times are independent of the machine's load.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use engine::coordinator::Snapshot;
use engine::driver::Watcher;
use nix::sys::resource::{Usage, UsageWho, getrusage};
use nix::sys::time::TimeVal;
use protocol::error_code;
use protocol::launch::NodeConfig;
use protocol::message::{Body, Envelope, Reply, Request};
use results::scenario::Mode;
use results::{PartialSettings, Span};
use search::run::{Prepared, RunResult};
use serde_json::Value as Json;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;

const CLIENTS: u32 = 64;
const LONG: Duration = Duration::from_secs(5);

fn main() -> ExitCode {
    if let Some(code) = cluster::host::guardian::run_if_asked() {
        return code;
    }
    let args: Vec<String> = std::env::args().skip(1).collect();
    let clients = match &args.iter().map(String::as_str).collect::<Vec<&str>>()[..] {
        ["serve", config] => return serve(Path::new(config)),
        ["serve-at", address] => return serve_at(address.parse().expect("an address")),
        [] => CLIENTS,
        [clients] => clients.parse().expect("usage: client-bench [CLIENTS]"),
        _ => panic!("usage: client-bench [CLIENTS]"),
    };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.expect("threads can be started");
    println!("{:<12} {:>12} {:>10} {:>10}", "", "operations/s", "driver us", "server us");
    let bare = runtime.block_on(drive_barely(clients));
    bare.print("bare loop");
    match drive_by_harness(&runtime, clients) {
        Ok(harness) => {
            harness.print("harness");
            ExitCode::SUCCESS
        }
        Err(why) => {
            eprintln!("client-bench: {why}");
            ExitCode::FAILURE
        }
    }
}

/// Runs the server as a node of a run.
fn serve(config: &Path) -> ExitCode {
    let config = std::fs::read(config).expect("the harness wrote it");
    let config: NodeConfig = serde_json::from_slice(&config).expect("it is a launch");
    serve_at(config.client_addr.parse().expect("an address"))
}

/// A single-threaded, in-memory register server.
fn serve_at(address: SocketAddr) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.expect("the runtime starts").block_on(async {
        let listener = TcpListener::bind(address).await.expect("the address is free");
        println!("{}", listener.local_addr().expect("it listens"));
        let registers: Arc<Mutex<BTreeMap<String, Json>>> = Arc::default();
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve_connection(stream, Arc::clone(&registers)));
        }
    });
    ExitCode::SUCCESS
}

async fn serve_connection(mut stream: TcpStream, registers: Arc<Mutex<BTreeMap<String, Json>>>) {
    stream.set_nodelay(true).expect("it is a connection");
    let (reader, mut writer) = stream.split();
    let (mut reader, mut line) = (BufReader::new(reader), Vec::new());
    while let Ok(1..) = reader.read_until(b'\n', &mut line).await {
        let request = serde_json::from_slice::<Envelope<Body<Request>>>(&line);
        let Envelope { src, dest, body } = request.expect("only known requests are sent");
        let payload = answer(&mut registers.lock().expect("no panic"), body.payload);
        let body = Body { msg_id: None, in_reply_to: body.msg_id, payload };
        line.clear();
        serde_json::to_writer(&mut line, &Envelope { src: dest, dest: src, body }).expect("JSON");
        line.push(b'\n');
        if writer.write_all(&line).await.is_err() {
            return;
        }
        line.clear();
    }
}

fn answer(registers: &mut BTreeMap<String, Json>, request: Request) -> Reply {
    let error = |code, text: &str| Reply::Error { code, text: text.to_owned(), leader: None };
    match request {
        Request::Read { key } => match registers.get(&key.to_string()) {
            Some(value) => Reply::ReadOk { value: value.clone() },
            None => error(error_code::KEY_DOES_NOT_EXIST, "no such key"),
        },
        Request::Write { key, value } => {
            registers.insert(key.to_string(), value);
            Reply::WriteOk {}
        }
        Request::Cas { key, from, to } => match registers.get_mut(&key.to_string()) {
            None => error(error_code::KEY_DOES_NOT_EXIST, "no such key"),
            Some(value) if *value == from => {
                *value = to;
                Reply::CasOk {}
            }
            Some(_) => error(error_code::PRECONDITION_FAILED, "another value"),
        },
        _ => error(error_code::NOT_SUPPORTED, "a register"),
    }
}

/// The measurements of one driver.
struct Figures {
    operations: u64,
    took: Duration,
    driver: Duration,
    server: Duration,
}

impl Figures {
    fn print(&self, way: &str) {
        let each = |time: Duration| time.as_secs_f64() * 1e6 / self.operations as f64;
        println!(
            "{way:<12} {:>12.0} {:>10.1} {:>10.1}",
            self.operations as f64 / self.took.as_secs_f64(),
            each(self.driver),
            each(self.server)
        );
    }
}

/// The CPU time of this process, or of its reaped children.
fn cpu_time(who: UsageWho) -> Duration {
    let time = |time: TimeVal| {
        Duration::from_micros(time.tv_sec() as u64 * 1_000_000 + time.tv_usec() as u64)
    };
    let sum = |usage: Usage| time(usage.user_time()) + time(usage.system_time());
    getrusage(who).map_or(Duration::ZERO, sum)
}

async fn drive_barely(clients: u32) -> Figures {
    let program = std::env::current_exe().expect("it runs");
    let before = cpu_time(UsageWho::RUSAGE_CHILDREN);
    let mut server = Command::new(program)
        .args(["serve-at", "127.0.0.1:0"])
        .stdout(Stdio::piped())
        .spawn()
        .expect("it runs again");
    let mut said = String::new();
    let output = server.stdout.take().expect("it is piped");
    std::io::BufRead::read_line(&mut std::io::BufReader::new(output), &mut said).expect("a line");
    let address: SocketAddr = said.trim().parse().expect("it says where it listens");

    let operations = Arc::new(AtomicU64::new(0));
    let (began, own) = (Instant::now(), cpu_time(UsageWho::RUSAGE_SELF));
    let ask = |client: u32| {
        let operations = Arc::clone(&operations);
        tokio::spawn(async move {
            let mut stream = TcpStream::connect(address).await.expect("it listens");
            stream.set_nodelay(true).expect("it is a connection");
            let (reader, mut writer) = stream.split();
            let (mut reader, mut line) = (BufReader::new(reader), Vec::new());
            for number in 0.. {
                let request = format!(
                    r#"{{"src":"c{client}","dest":"n1","body":{{"type":"write","msg_id":{number},"key":"k{client}","value":{number}}}}}"#
                ) + "\n";
                writer.write_all(request.as_bytes()).await.expect("it reads");
                line.clear();
                reader.read_until(b'\n', &mut line).await.expect("it answers");
                operations.fetch_add(1, Relaxed);
                if began.elapsed() > LONG {
                    return;
                }
            }
        })
    };

    let tasks: Vec<_> = (0..clients).map(ask).collect();
    for task in tasks {
        task.await.expect("no panic");
    }
    let (took, driver) = (began.elapsed(), cpu_time(UsageWho::RUSAGE_SELF) - own);

    server.kill().expect("it runs");
    server.wait().expect("it ends");
    let server = cpu_time(UsageWho::RUSAGE_CHILDREN) - before;
    Figures { operations: operations.load(Relaxed), took, driver, server }
}

/// Completed operations, wall time and CPU time during the workload.
#[derive(Default)]
struct Counted {
    seen: Vec<(Duration, u64, Duration)>,
}

impl Watcher for Counted {
    fn show(&mut self, elapsed: Duration, snapshot: &Snapshot) {
        if snapshot.phase == "running" {
            let own = cpu_time(UsageWho::RUSAGE_SELF);
            self.seen.push((elapsed, snapshot.totals.all(), own));
        }
    }
}

fn drive_by_harness(runtime: &Runtime, clients: u32) -> Result<Figures, String> {
    let out = tempfile::tempdir().map_err(|error| error.to_string())?;
    let system = out.path().join("registers.toml");
    let program = std::env::current_exe().map_err(|error| error.to_string())?;
    let text = format!(
        "name = \"registers\"\ncommand = [{:?}, \"serve\", \"{{config}}\"]\n[model]\nfamily = \"other\"\n\
         durable = false\nretry_safe = false\npeer_delivery = \"fifo\"\n",
        program.display().to_string()
    );
    std::fs::write(&system, text).map_err(|error| error.to_string())?;

    let scenario = PartialSettings {
        system: Some(system.display().to_string()),
        mode: Some(Mode::Tcp),
        nodes: Some(1),
        clients: Some(clients),
        rate: Some(f64::INFINITY),
        faults: Some(vec![]),
        time_limit: Some(Span(LONG)),
        ..PartialSettings::default()
    };
    let scenario = scenario.resolve().map_err(|error| error.to_string())?;
    let prepared = Prepared::new(scenario).map_err(|error| error.to_string())?;

    let before = cpu_time(UsageWho::RUSAGE_CHILDREN);
    let (_interrupt, interrupts) = mpsc::channel(1);
    let mut counted = Counted::default();
    let finished = runtime.block_on(prepared.run(1, out.path(), interrupts, &mut counted));
    let server = cpu_time(UsageWho::RUSAGE_CHILDREN) - before;

    match finished.map_err(|error| error.to_string())?.result {
        RunResult::Judged(verdict) if verdict.exit_code() == 0 => {}
        RunResult::Judged(verdict) => {
            return Err(format!("the run is not valid: {:?}", verdict.checks));
        }
        RunResult::NeverServed(why) | RunResult::Unsupported(why) => return Err(why),
    }
    let [first, .., last] = &counted.seen[..] else { return Err("it was too short".to_owned()) };
    Ok(Figures {
        operations: last.1 - first.1,
        took: last.0 - first.0,
        driver: last.2 - first.2,
        server,
    })
}

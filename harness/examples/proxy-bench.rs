//! Compares the harness's proxy with toxiproxy and with a direct connection.
//!
//! `cargo run --release -p whitewater --example proxy-bench [TOXIPROXY-SERVER]` prints for each the
//! rate and p99 latency of 100-byte requests over 64 connections, and the latency and throughput of
//! one connection. Build toxiproxy with `go install
//! github.com/Shopify/toxiproxy/v2/cmd/server@v2.5.0`.
//!
//! The echo server and our proxy run in child processes, which re-execute this program.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use cluster::net::{Network, NetworkConfig, Placement, Subnet};
use protocol::NodeId;
use protocol::framing::Framing;

const CONNECTIONS: usize = 64;
const REQUEST_BYTES: usize = 100;
const LONG: Duration = Duration::from_secs(5);
const PIECE_BYTES: usize = 256 << 10;

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match &args.iter().map(String::as_str).collect::<Vec<&str>>()[..] {
        ["echo", address] => echo(address.parse().expect("an address")),
        ["proxy"] => proxy(),
        [] => compare(None),
        [toxiproxy] => compare(Some(toxiproxy)),
        _ => panic!("usage: proxy-bench [TOXIPROXY-SERVER]"),
    }
}

fn echo(address: SocketAddr) {
    let listener = TcpListener::bind(address).expect("the address is free");
    println!("{}", listener.local_addr().expect("it listens"));
    for stream in listener.incoming().map_while(Result::ok) {
        std::thread::spawn(move || {
            let (mut stream, mut buffer) = (stream, vec![0; PIECE_BYTES]);
            stream.set_nodelay(true).expect("it is a connection");
            while let Ok(read @ 1..) = stream.read(&mut buffer) {
                if stream.write_all(&buffer[..read]).is_err() {
                    return;
                }
            }
        });
    }
}

/// Runs our proxy between two nodes. Prints the listen address of the second node, and the address
/// that the first one dials.
fn proxy() {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.expect("threads can be started");
    let nodes = ["n1", "n2"].map(NodeId::new).to_vec();
    let _context = runtime.enter();
    let subnet = Subnet::claim(u64::from(std::process::id())).expect("there is a free network");
    let config = NetworkConfig {
        nodes: nodes.clone(),
        clients: Vec::new(),
        framing: Framing::Opaque,
        lossy: false,
        seed: 1,
        placement: Placement::Loopback(subnet),
    };
    let began = Instant::now();
    let network = Network::start(config, move || began.elapsed().as_nanos() as u64, None);
    let network = network.expect("the network starts");
    let addresses = network.addresses();
    let listens = addresses.node(&nodes[1]).expect("it is a node").peer;
    let dials = addresses.dial(&nodes[0], &nodes[1]).expect("they are joined");
    println!("{listens} {dials}");
    // Blocks until the parent closes stdin.
    let _ = std::io::stdin().read(&mut [0]);
}

/// A child process that is killed on drop.
struct Part {
    child: Child,
    said: String,
}

impl Drop for Part {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Re-executes this program and reads its first line of output.
fn part(args: &[&str]) -> Part {
    let program = std::env::current_exe().expect("it runs");
    let mut command = Command::new(program);
    let command = command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("it runs again");
    let mut said = String::new();
    let output = child.stdout.take().expect("it is piped");
    BufReader::new(output).read_line(&mut said).expect("it says where it listens");
    Part { child, said: said.trim().to_owned() }
}

fn compare(toxiproxy: Option<&str>) {
    println!("{:<10} {:>10} {:>10} {:>10} {:>10}", "", "requests/s", "p99 ms", "one, us", "MB/s");
    let server = part(&["echo", "127.0.0.1:0"]);
    measure("direct", server.said.parse().expect("an address"));
    let ours = part(&["proxy"]);
    let (listens, dials) = ours.said.split_once(' ').expect("two addresses");
    let behind = part(&["echo", listens]);
    measure("ours", dials.parse().expect("an address"));
    drop((behind, ours));
    let Some(toxiproxy) = toxiproxy else { return };
    let port = |number: u16| format!("127.0.0.1:{}", 18_474 + number);
    let child = Command::new(toxiproxy)
        .args(["-host", "127.0.0.1", "-port", "18474"])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    let _toxiproxy = Part { child: child.expect("toxiproxy runs"), said: String::new() };
    let settings =
        format!(r#"{{"name":"bench","listen":"{}","upstream":"{}"}}"#, port(1), server.said);
    let request =
        format!("POST /proxies HTTP/1.0\r\nContent-Length: {}\r\n\r\n{settings}", settings.len());
    let mut control = loop {
        match TcpStream::connect(port(0)) {
            Ok(control) => break control,
            Err(_) => std::thread::yield_now(),
        }
    };
    control.write_all(request.as_bytes()).expect("toxiproxy listens");
    let mut answer = String::new();
    let _ = control.read_to_string(&mut answer);
    assert!(answer.contains("201"), "{answer}");
    measure("toxiproxy", port(1).parse().expect("an address"));
}

/// Sends requests in a closed loop, and returns their latencies.
fn ask(address: SocketAddr) -> Vec<Duration> {
    let mut stream = TcpStream::connect(address).expect("something listens");
    stream.set_nodelay(true).expect("it is a connection");
    let (mut buffer, began, mut took) = ([7; REQUEST_BYTES], Instant::now(), Vec::new());
    while began.elapsed() < LONG {
        let asked = Instant::now();
        stream.write_all(&buffer).expect("it is open");
        stream.read_exact(&mut buffer).expect("it answers");
        took.push(asked.elapsed());
    }
    took
}

fn measure(name: &str, address: SocketAddr) {
    let clients: Vec<_> =
        (0..CONNECTIONS).map(|_| std::thread::spawn(move || ask(address))).collect();
    let mut all: Vec<Duration> =
        clients.into_iter().flat_map(|client| client.join().expect("it asks")).collect();
    all.sort_unstable();
    let p99 = all[all.len() * 99 / 100];
    let mut one = ask(address);
    one.sort_unstable();
    let (sent, mut got) = (stream_for(address), 0);
    let mut back = sent.try_clone().expect("it is a connection");
    let sender = std::thread::spawn(move || {
        let (mut sent, piece, began) = (sent, vec![7; PIECE_BYTES], Instant::now());
        while began.elapsed() < LONG && sent.write_all(&piece).is_ok() {}
        let _ = sent.shutdown(std::net::Shutdown::Write);
    });
    let (mut buffer, began) = (vec![0; PIECE_BYTES], Instant::now());
    while let Ok(read @ 1..) = back.read(&mut buffer) {
        got += read;
    }
    let bulk = got as f64 / began.elapsed().as_secs_f64() / 1e6;
    sender.join().expect("it sends");
    println!(
        "{name:<10} {:>10.0} {:>10.2} {:>10.0} {bulk:>10.0}",
        all.len() as f64 / LONG.as_secs_f64(),
        p99.as_secs_f64() * 1e3,
        one[one.len() / 2].as_secs_f64() * 1e6,
    );
}

fn stream_for(address: SocketAddr) -> TcpStream {
    TcpStream::connect(address).expect("something listens")
}

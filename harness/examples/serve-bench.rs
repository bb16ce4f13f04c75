//! Measures the page latency of `whitewater serve` on a directory with many runs.
//!
//! `cargo run --release -p whitewater --example serve-bench [RUNS] [FOLDER]` fills FOLDER with RUNS
//! small runs (default 100,000) unless it exists, serves it, and requests each kind of page.
//! Without FOLDER it uses a temporary directory and removes it afterwards.
//!
//! The CPU time includes both server and client, and is independent of the machine's load.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeVal;
use serde_json::{Value as Json, json};
use walkdir::WalkDir;
use whitewater::browse::serve::Server;

/// Requests for each kind of page.
const REQUESTS: usize = 40;
/// The number of distinct verdict files. Many runs share each.
const VERDICTS: usize = 400;
const SYSTEMS: [&str; 6] = ["raft", "etcd", "zookeeper", "consul", "tikv", "nats"];
/// The only run with complete records. The benchmark requests its page.
const WHOLE: &str = "whole";
const SECOND_NS: u64 = 1_000_000_000;

fn main() {
    let mut arguments = std::env::args().skip(1);
    let runs = arguments.next().map_or(100_000, |count| count.parse().expect("a number of runs"));
    let temporary = tempfile::tempdir().unwrap();
    let folder = arguments.next().map_or_else(|| temporary.path().to_owned(), PathBuf::from);
    if !folder.join(WHOLE).exists() {
        make_runs(&folder, runs);
    }
    for entry in fs::read_dir(&folder).unwrap().flatten() {
        if entry.file_type().unwrap().is_file() {
            fs::remove_file(entry.path()).expect("the index can be removed");
        }
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    for what in ["first index", "known index"] {
        let (began, used) = (Instant::now(), cpu_ms());
        let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = listener.local_addr().unwrap();
        let server = Arc::new(Server::new(&folder, address).unwrap());
        let served = runtime.spawn(server.serve(listener));
        let mut page = get(address, "/");
        let answered = began.elapsed().as_secs_f64();
        // The server shows a progress page until it has indexed all runs.
        while !page.contains("<table>") {
            page = get(address, "/");
        }
        println!(
            "{what}: {:.1} s, {:.1} s of a processor; first answer after {answered:.1} s",
            began.elapsed().as_secs_f64(),
            (cpu_ms() - used) / 1e3,
        );
        if what == "known index" {
            measure(address, runs);
        }
        served.abort();
    }
}

/// The CPU time of this process.
fn cpu_ms() -> f64 {
    let usage = getrusage(UsageWho::RUSAGE_SELF).unwrap();
    let ms = |time: TimeVal| time.tv_sec() as f64 * 1e3 + time.tv_usec() as f64 / 1e3;
    ms(usage.user_time()) + ms(usage.system_time())
}

fn measure(address: SocketAddr, runs: u64) {
    println!("{:24} {:>8} {:>8} {:>10}", "page, in ms", "median", "worst", "processor");
    let seed = |at: usize| (at as u64 * 7_919) % runs;
    let pages: [(&str, &dyn Fn(usize) -> String); 13] = [
        ("first page", &|_| "/".to_owned()),
        ("deep page", &|at| {
            format!("/?page={}", (at as u64 + 1) * runs / 100 / (REQUESTS as u64 + 1))
        }),
        ("verdict", &|at| format!("/?verdict={}", ["violation", "valid", "unknown"][at % 3])),
        ("system", &|at| format!("/?system={}", SYSTEMS[at % SYSTEMS.len()])),
        ("fault", &|at| format!("/?fault={}", ["kill", "partition"][at % 2])),
        ("check", &|at| format!("/?finding={}", ["linearizable", "liveness"][at % 2])),
        ("seed", &|at| format!("/?seed={}", seed(at))),
        ("time", &|at| format!("/?from=2026-12-{:02}T00:00&to=2026-12-31T00:00", at % 28 + 1)),
        ("text in a reason", &|at| format!("/?text=STALE+{}", at % 10)),
        ("text that is nowhere", &|at| format!("/?text=nowhere{at}")),
        ("sorted", &|at| format!("/?sort={}", ["-seed", "system", "time", "version"][at % 4])),
        ("several, sorted, deep", &|at| {
            format!("/?verdict=violation&fault=kill&text=stale&sort=-seed&page={at}")
        }),
        ("a run's page", &|_| format!("/run/{WHOLE}")),
    ];
    for (name, path) in pages {
        let used = cpu_ms();
        let mut times: Vec<f64> = (0..REQUESTS)
            .map(|at| {
                let began = Instant::now();
                let page = get(address, &path(at));
                assert!(page.starts_with("HTTP/1.1 200"), "{name}: {page}");
                began.elapsed().as_secs_f64() * 1e3
            })
            .collect();
        times.sort_by(f64::total_cmp);
        let used = (cpu_ms() - used) / REQUESTS as f64;
        println!("{name:24} {:8.1} {:8.1} {used:10.1}", times[REQUESTS / 2], times[REQUESTS - 1]);
    }
}

fn get(address: SocketAddr, path: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

/// Records one run, and clones its manifest with other seeds, systems and times.
fn make_runs(folder: &Path, runs: u64) {
    let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join("../report/tests/run");
    copy(&recorded, &folder.join(WHOLE));
    let read = |name: &str| -> Json {
        serde_json::from_slice(&fs::read(recorded.join(name)).unwrap()).unwrap()
    };
    let (mut manifest, mut verdict) = (read("run.json"), read("verdict.json"));
    let verdicts = tempfile::tempdir_in(folder).unwrap();
    let verdict_file = |at: usize| verdicts.path().join(format!("{at}.json"));
    for at in 0..VERDICTS {
        let (overall, name) = match at % 10 {
            0 => ("violation", "linearizable"),
            1 => ("unknown", "liveness"),
            _ => ("valid", "linearizable"),
        };
        let reason = format!("a stale read of key k{at} at n{}", at % 5 + 1);
        verdict["verdict"] = json!(overall);
        verdict["checks"][0] = json!({"name": name, "verdict": overall, "reason": reason});
        fs::write(verdict_file(at), verdict.to_string()).unwrap();
    }
    for run in 0..runs {
        let directory = folder.join(format!("runs/{:03}/run-{run:07}", run / 1_000));
        fs::create_dir_all(&directory).unwrap();
        manifest["seed"] = json!(run);
        // A run every 26 seconds: 100,000 take a month.
        manifest["started_at_unix_ns"] = json!(1_796_000_000 * SECOND_NS + run * 26 * SECOND_NS);
        manifest["scenario"]["system"] = json!(SYSTEMS[run as usize % SYSTEMS.len()]);
        let fault = ["kill", "partition"][run as usize % 2];
        manifest["scenario"]["faults"] = json!([fault]);
        fs::write(directory.join("run.json"), manifest.to_string()).unwrap();
        let verdict = verdict_file(run as usize % VERDICTS);
        fs::hard_link(verdict, directory.join("verdict.json")).unwrap();
    }
}

fn copy(from: &Path, to: &Path) {
    for entry in WalkDir::new(from).into_iter().map(Result::unwrap) {
        let to = to.join(entry.path().strip_prefix(from).unwrap());
        match entry.file_type().is_dir() {
            true => fs::create_dir_all(to).unwrap(),
            false => drop(fs::copy(entry.path(), to).unwrap()),
        }
    }
}

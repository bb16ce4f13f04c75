//! Measures the page latency of `whitewater serve` on a directory with many runs.
//!
//! `cargo run --release -p whitewater --example serve-bench [RUNS] [FOLDER]` fills FOLDER with a
//! soak of RUNS runs (default 100,000) and a run directory for every 50 of them, unless it exists.
//! It serves FOLDER, and requests each kind of page. Without FOLDER it uses a temporary directory.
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
use results::Overall;
use search::soak::plan::Shard;
use search::soak::store::log::{FaultTally, Line, Record, RunLog};
use search::soak::testing::{failed, plan, record};
use serde_json::{Value as Json, json};
use walkdir::WalkDir;
use whitewater::browse::serve::Server;

/// Requests for each kind of page.
const REQUESTS: usize = 12;
/// Most runs of a large folder are only lines of a soak's log.
const RUNS_PER_DIRECTORY: u64 = 50;
/// The number of distinct verdict files. Many runs share each.
const VERDICTS: usize = 400;
const SYSTEMS: [&str; 6] = ["raft", "etcd", "zookeeper", "consul", "tikv", "nats"];
/// A run of the soak has about two thirds of these faults.
const FAULTS: &str = "client-links-block client-links-delay client-links-drop client-links-replay \
    clock-drift clock-jump damage-one delay-all delay-node delay-one-way drop-all drop-half drop-node \
    duplicate-all kill-all kill-majority kill-minority kill-one membership-churn membership-remove \
    partition-bridge partition-halves partition-leader partition-one pause-one reorder-all transfer-leader";
const SOAK: &str = "soak";
/// The only run with complete records. The benchmark requests its page.
const WHOLE: &str = "whole";
const SECOND_NS: u64 = 1_000_000_000;

fn main() {
    let mut arguments = std::env::args().skip(1);
    let runs = arguments.next().map_or(100_000, |count| count.parse().expect("a number of runs"));
    let temporary = tempfile::tempdir().unwrap();
    let folder = arguments.next().map_or_else(|| temporary.path().to_owned(), PathBuf::from);
    if !folder.join(WHOLE).exists() {
        make_soak(&folder.join(SOAK), runs);
        make_runs(&folder, runs / RUNS_PER_DIRECTORY);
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
        while !page.contains("<table") {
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
    let pages: [(&str, &dyn Fn(usize) -> String); 19] = [
        ("first page", &|_| "/".to_owned()),
        ("deep page", &|at| {
            format!("/?page={}", (at as u64 + 1) * runs / 100 / (REQUESTS as u64 + 1))
        }),
        ("verdict", &|at| format!("/?verdict={}", ["violation", "valid", "unknown"][at % 3])),
        ("system", &|at| format!("/?system={}", SYSTEMS[at % SYSTEMS.len()])),
        ("fault", &|at| format!("/?fault={}", ["kill", "partition"][at % 2])),
        ("fault that is nowhere", &|_| "/?fault=disk".to_owned()),
        ("signature", &|_| "/?finding=linearizable:+stale-read".to_owned()),
        ("check", &|at| format!("/?finding={}", ["linearizable", "liveness"][at % 2])),
        ("seed", &|at| format!("/?seed={}", seed(at))),
        ("time", &|at| format!("/?from=2026-12-{:02}T00:00&to=2026-12-31T00:00", at % 28 + 1)),
        ("text in a reason", &|at| format!("/?text=STALE+{}", at % 10)),
        ("text that is nowhere", &|at| format!("/?text=nowhere{at}")),
        ("sorted", &|at| format!("/?sort={}", ["-seed", "system", "time", "version"][at % 4])),
        ("sorted, deep", &|at| {
            format!("/?sort={}&page={}", ["-seed", "system", "version"][at % 3], runs / 200)
        }),
        ("several, sorted, deep", &|at| {
            format!("/?verdict=violation&fault=kill&text=stale&sort=-seed&page={at}")
        }),
        ("a soak's page", &|_| format!("/soak/{SOAK}")),
        ("a soak's page, fault", &|_| format!("/soak/{SOAK}?fault=partition")),
        ("a run that was not kept", &|at| format!("/record/{SOAK}?run={}", seed(at))),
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

fn make_soak(soak: &Path, runs: u64) {
    let mut plan = plan(SYSTEMS.len(), Some(runs), Shard::WHOLE);
    for (cell, system) in plan.cells.iter_mut().zip(SYSTEMS) {
        system.clone_into(&mut cell.scenario.system);
    }
    fs::create_dir_all(soak).unwrap();
    plan.write(&soak.join("plan.json")).unwrap();

    let mut log = RunLog::open(&soak.join("runs.jsonl")).unwrap();
    for run in 0..runs {
        let draws = blake3::hash(&run.to_le_bytes());
        let faults = FAULTS.split(' ').zip(draws.as_bytes()).filter(|(_, draw)| **draw % 3 > 0);
        let once = FaultTally { injected: 1, effective: 1 };
        let record = match run % 10 {
            0 => Record {
                reason: format!("a stale read of key k{run}"),
                ..failed(run, &["linearizable: stale-read"])
            },
            _ => record(run, Overall::Valid, &[]),
        };
        let record = Record {
            cell: run as usize % SYSTEMS.len(),
            faults: Some(faults.map(|(name, _)| (name.to_owned(), once)).collect()),
            ended_unix_ms: time_ns(run) / 1_000_000,
            ..record
        };
        log.add(&Line::Run(record)).unwrap();
    }
}

/// A run every 26 seconds: 100,000 take a month.
fn time_ns(run: u64) -> u64 {
    (1_796_000_000 + run * 26) * SECOND_NS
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
        manifest["started_at_unix_ns"] = json!(time_ns(run * RUNS_PER_DIRECTORY));
        manifest["scenario"]["system"] = json!(SYSTEMS[run as usize % SYSTEMS.len()]);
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

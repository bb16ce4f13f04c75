//! The body of the example, which builds only on x86-64.

use std::fs::File;
use std::net::Ipv4Addr;
use std::process::ExitCode;
use std::time::Instant;

use whitewater_tracer::{Courier, Host, Machine, Nanos, Output, Program};

const LATENCY_NS: Nanos = 500_000;
const SECOND: Nanos = 1_000_000_000;

pub fn main() -> ExitCode {
    if let Some(code) = whitewater_tracer::run_if_asked() {
        return code;
    }
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [seed, seconds, programs @ ..] = &arguments[..] else {
        eprintln!("usage: cluster SEED SECONDS PROGRAM ARGUMENT… [:: PROGRAM …]");
        return ExitCode::from(2);
    };
    match run(seed, seconds, programs) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run(seed: &str, seconds: &str, programs: &[String]) -> Result<(), Box<dyn std::error::Error>> {
    let began = Instant::now();
    let programs: Vec<&[String]> = programs.split(|argument| argument == "::").collect();

    let host = |number: usize| Host {
        name: format!("n{number}"),
        address: Ipv4Addr::new(10, 77, 0, number as u8).into(),
    };
    let folder = tempfile::tempdir()?;
    let hosts = (1..=programs.len()).map(host).collect();
    let mut machine = Machine::new(seed.parse()?, hosts, folder.path())?;

    let mut started = Vec::new();
    for (number, command) in programs.into_iter().enumerate() {
        let log = File::create(format!("n{}.log", number + 1))?;
        let program = Program::builder(command)?.envs(std::env::vars());
        let program = program.stdout(log.try_clone()?).stderr(log).build();
        started.push(machine.start(number, program)?);
    }

    let mut kill = std::env::var("KILL").ok().and_then(|kill| {
        let (which, at_ms) = kill.split_once('@')?;
        Some((which.parse::<usize>().ok()?, at_ms.parse::<u64>().ok()? * 1_000_000))
    });

    let end = seconds.parse::<Nanos>()? * SECOND;
    let mut courier = Courier::new(LATENCY_NS);
    let mut running = started.len();
    while machine.now() < end && running > 0 {
        let next = kill.map_or(end, |(_, at)| at.min(end));
        for output in courier.run(&mut machine, next)? {
            if let Output::Exited(program, exit) = output {
                running -= 1;
                let seconds = machine.now() as f64 / 1e9;
                println!("program {} ended after {seconds:.3} s: {exit:?}", program + 1);
            }
        }
        if let Some((which, _)) = kill.take_if(|(_, at)| *at <= machine.now()) {
            machine.kill(started[which - 1])?;
        }
    }

    machine.caveats().iter().for_each(|caveat| println!("{caveat}"));
    println!(
        "digest {:016x}, {} calls, {} packets, {:.1} s in {:.2} s",
        machine.digest(),
        machine.calls(),
        courier.sent(),
        machine.now() as f64 / 1e9,
        began.elapsed().as_secs_f64()
    );
    Ok(())
}

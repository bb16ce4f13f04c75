//! Runs each program on its own host, and prints statistics and the run's digest.
//!
//!     cargo run --release -p whitewater-tracer --example cluster SEED SECONDS PROGRAM ARGUMENT… :: PROGRAM …
//!
//! The hosts are n1, n2, … at 10.77.0.1, 10.77.0.2, … Their output goes to n1.log, n2.log, … in the
//! current directory. `KILL=2@7000` kills the second program after 7,000 ms.

#[cfg(target_arch = "x86_64")]
mod run;

fn main() -> std::process::ExitCode {
    cfg_select! {
        target_arch = "x86_64" => run::main(),
        _ => {
            eprintln!("the tracer supports only x86-64");
            std::process::ExitCode::from(2)
        }
    }
}

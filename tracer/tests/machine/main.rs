//! Tests of `Machine`, which exists only on x86-64.

#[cfg(target_arch = "x86_64")]
mod cases;

fn main() -> std::process::ExitCode {
    cfg_select! {
        target_arch = "x86_64" => cases::main(),
        _ => {
            eprintln!("SKIPPED machine: the tracer supports only x86-64");
            std::process::ExitCode::SUCCESS
        }
    }
}

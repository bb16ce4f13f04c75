//! Runs the C cases in this directory natively and traced, and compares their output.

#[cfg(target_arch = "x86_64")]
mod compare;

fn main() -> std::process::ExitCode {
    cfg_select! {
        target_arch = "x86_64" => compare::main(),
        _ => {
            eprintln!("SKIPPED linux: the tracer supports only x86-64");
            std::process::ExitCode::SUCCESS
        }
    }
}

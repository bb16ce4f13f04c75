//! The command line of a reference Raft node.
//!
//! It is shared by `whitewater-raft` and `whitewater reference-node`, so that users of the harness
//! need only one binary.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Parser, Subcommand, ValueEnum};
use tracing::Level;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

use crate::shell::{self, NodeError, NodeLaunch};

/// Exit code for a fatal error, such as a corrupt log, a failed write or an address in use.
const EXIT_FAILED: u8 = 1;
/// Exit code for an invalid command line or node.json.
const EXIT_USAGE: u8 = 2;

/// One node of the reference Raft.
#[derive(Debug, Parser)]
#[command(version, args_conflicts_with_subcommands = true)]
struct Cli {
    /// How clients, peers and the harness reach the node.
    #[arg(long, value_enum, default_value_t = Mode::Tcp)]
    mode: Mode,
    /// The launch file, node.json. Ignored on stdio and in lockstep, where `init` carries its
    /// content.
    #[arg(long, value_name = "PATH", required_if_eq("mode", "tcp"))]
    config: Option<PathBuf>,
    /// The log directory on stdio, if `init` carries no launch (Maelstrom's does not).
    #[arg(long, value_name = "PATH")]
    data_dir: Option<PathBuf>,
    #[command(subcommand)]
    command: Option<CliCommand>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Mode {
    /// TCP connections, in real time.
    Tcp,
    /// Maelstrom-style messages on standard input and output, in real time.
    Stdio,
    /// Steps on standard input and effects on standard output, in virtual time.
    Lockstep,
}

#[derive(Debug, Subcommand)]
enum CliCommand {
    /// Print the node's capabilities as one JSON object.
    Describe,
}

/// Runs a node, or prints its capabilities. `args` begins with the program name.
pub fn main(args: impl IntoIterator<Item = OsString>) -> ExitCode {
    let cli = Cli::parse_from(args);
    if let Some(CliCommand::Describe) = cli.command {
        let json = serde_json::to_string_pretty(&shell::describe());
        println!("{}", json.expect("a description has string keys"));
        return ExitCode::SUCCESS;
    }
    init_logging();
    let result = match cli.mode {
        Mode::Tcp => {
            let path = cli.config.expect("clap demands --config for TCP");
            match NodeLaunch::read(&path) {
                Ok(launch) => in_runtime(shell::run_tcp(launch)),
                Err(error) => return fail(&format!("{}: {error}", path.display()), EXIT_USAGE),
            }
        }
        Mode::Stdio => in_runtime(shell::run_stdio(cli.data_dir.as_deref())),
        Mode::Lockstep => shell::run_lockstep(),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error @ NodeError::Launch(_)) => fail(&error.to_string(), EXIT_USAGE),
        Err(error) => fail(&error.to_string(), EXIT_FAILED),
    }
}

/// Logs to stderr. `RUST_LOG` is a comma-separated list of `LEVEL` or `TARGET=LEVEL`, and defaults
/// to `info`.
fn init_logging() {
    let filter = std::env::var("RUST_LOG").ok().and_then(|filter| filter.parse().ok());
    let filter: Targets = filter.unwrap_or_else(|| Targets::new().with_default(Level::INFO));
    let lines = tracing_subscriber::fmt::layer()
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .with_target(false);
    tracing_subscriber::registry().with(lines).with(filter).init();
}

fn in_runtime(node: impl Future<Output = Result<(), NodeError>>) -> Result<(), NodeError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let what = "start the asynchronous runtime";
    runtime.map_err(|source| NodeError::System { what, source })?.block_on(node)
}

fn fail(error: &str, code: u8) -> ExitCode {
    eprintln!("error: {error}");
    ExitCode::from(code)
}

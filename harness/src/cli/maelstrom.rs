//! `whitewater maelstrom test`: translates Maelstrom's command line into that of `run`.

use std::time::Duration;

use checker::transactions::Isolation;
use clap::{Args, FromArgMatches as _, Subcommand};
use cluster::host::machine;
use cluster::host::shell::quoted;
use cluster::system::maelstrom::{NodeCommand, words};
use results::{DEFAULT_OUT, Span};
use search::executor::frontend::usage;

use super::{help, output, run};

/// The timeouts of Maelstrom's clients: the general timeout, and the minimum for `lin-kv`.
const TIMEOUT_MS: u64 = 5_000;
const LIN_KV_TIMEOUT_MS: u64 = 1_000;
/// The length limit of our transactions, which is Maelstrom's default.
const TXN_LENGTH: u32 = 4;
/// The partitions that Maelstrom also has, and that apply to every cluster of two or more nodes.
const PARTITIONS: &str = "partition-one,partition-halves";

#[derive(Subcommand)]
pub enum Command {
    /// Run a test, and print the equivalent `run` command.
    Test(Box<Test>),
}

/// Maelstrom's flags, with its defaults.
#[derive(Args)]
#[command(after_long_help = help::maelstrom(), args_override_self = true)]
pub struct Test {
    /// The node's program.
    #[arg(long, value_name = "FILE")]
    bin: String,
    /// Arguments of the program.
    args: Vec<String>,
    /// Client workload.
    #[arg(long, short, value_name = "NAME", default_value = "lin-kv")]
    workload: String,
    /// Cluster size [default: 5].
    #[arg(long, value_name = "N")]
    node_count: Option<u32>,
    /// Node names. Only their number counts: nodes are called n0, n1 and so on.
    #[arg(long, short, alias = "node", value_name = "NAMES", value_delimiter = ',')]
    nodes: Vec<String>,
    /// Concurrent clients; `2n` means two per node.
    #[arg(long, value_name = "N", default_value = "1n")]
    concurrency: String,
    /// Total operations per second.
    #[arg(long, default_value_t = 5.0)]
    rate: f64,
    /// Duration of the workload.
    #[arg(long, value_name = "SECONDS", default_value = "60", value_parser = seconds)]
    time_limit: Duration,
    /// Mean latency between nodes.
    #[arg(long, value_name = "MILLIS", default_value_t = 0)]
    latency: u32,
    /// Distribution of the latency.
    #[arg(long, value_name = "NAME", value_parser = ["constant", "uniform", "exponential"])]
    latency_dist: Option<String>,
    /// Faults: `partition`, or any others of `list faults`.
    #[arg(long, value_name = "FAULTS", default_value = "none")]
    nemesis: String,
    /// Mean duration of faults and of the pauses between them; at most a quarter of the time limit.
    #[arg(long, value_name = "SECONDS", default_value = "10", value_parser = seconds)]
    nemesis_interval: Duration,
    /// Neighbours in the `broadcast` workload [default: grid].
    #[arg(long, value_parser = ["grid", "line", "total", "tree", "tree2", "tree3", "tree4"])]
    topology: Option<String>,
    /// Isolation levels, of which one must imply the others [default: strict-serializable].
    #[arg(long, value_name = "MODELS", value_delimiter = ',')]
    consistency_models: Vec<Isolation>,
    /// Fraction of operations that must succeed: from 0 to 1, or `total`.
    #[arg(long, value_name = "FRACTION", value_parser = fraction)]
    availability: Option<f64>,
    /// Number of active keys.
    #[arg(long, value_name = "N")]
    key_count: Option<u32>,
    /// Operations per transaction; only the default is supported.
    #[arg(long, value_name = "N", default_value_t = TXN_LENGTH)]
    max_txn_length: u32,
    /// Operations, including reads, after which a key is retired.
    #[arg(long, value_name = "N")]
    max_writes_per_key: Option<u32>,
    /// Number of runs; the first violation ends them.
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..))]
    test_count: u32,
    /// Say where the nodes' standard error is; it is always recorded.
    #[arg(long)]
    log_stderr: bool,
    /// Say where the message log is; it is always recorded.
    #[arg(long, visible_alias = "log-net-recv")]
    log_net_send: bool,
    /// Neither Maelstrom nor we use SSH.
    #[arg(long, hide = true)]
    no_ssh: bool,

    /// Real time, or deterministic in virtual time [default: stdio].
    #[arg(long, value_parser = ["stdio", "lockstep"], help_heading = "Beyond Maelstrom")]
    mode: Option<String>,
    /// Seed of the first run [default: random].
    #[arg(long, help_heading = "Beyond Maelstrom")]
    seed: Option<u64>,
    /// Parent directory for run directories [default: results/runs].
    #[arg(long, value_name = "DIR", help_heading = "Beyond Maelstrom")]
    out: Option<String>,
}

fn seconds(text: &str) -> Result<Duration, &'static str> {
    let number = text.parse().ok().filter(|it| (0.01..1e9).contains(it));
    number.map(Duration::from_secs_f64).ok_or("expected a positive number of seconds")
}

fn fraction(text: &str) -> Result<f64, &'static str> {
    let number = if text == "total" { Some(1.0) } else { text.parse().ok() };
    number.filter(|it| (0.0..=1.0).contains(it)).ok_or("expected `total`, or a number from 0 to 1")
}

/// A command line under construction.
struct Flags(Vec<String>);

impl Flags {
    fn set(&mut self, name: &str, value: impl ToString) {
        self.0.extend([format!("--{name}"), value.to_string()]);
    }

    fn set_some(&mut self, name: &str, value: Option<impl ToString>) {
        value.into_iter().for_each(|value| self.set(name, value));
    }
}

fn command_line(words: &[String]) -> String {
    Vec::from_iter(words.iter().map(|it| quoted(it))).join(" ")
}

impl Test {
    /// The equivalent flags of `run`.
    fn flags(&self) -> Result<Vec<String>, String> {
        if self.max_txn_length != TXN_LENGTH {
            return Err(format!("--max-txn-length cannot be changed from {TXN_LENGTH}"));
        }

        let named = Some(self.nodes.len() as u32).filter(|it| *it > 0);
        let nodes = self.node_count.or(named).unwrap_or(5);
        let timeout_ms = match &*self.workload {
            "lin-kv" => LIN_KV_TIMEOUT_MS.max(10 * u64::from(self.latency)),
            _ => TIMEOUT_MS,
        };

        let mut flags = Flags(Vec::new());
        flags.set("node", self.node().map_err(|why| format!("--bin: {why}"))?);
        flags.set_some("mode", self.mode.as_ref());
        flags.set("workload", &self.workload);
        flags.set("nodes", nodes);
        flags.set("clients", self.clients(nodes)?);
        flags.set("rate", self.rate);
        flags.set("time-limit", Span(self.time_limit));
        flags.set("op-timeout", Span(Duration::from_millis(timeout_ms)));
        flags.set("min-ok", 1);

        let faults = self.nemesis.split(',').map(str::trim);
        let faults = faults.map(|name| if name == "partition" { PARTITIONS } else { name });
        flags.set("faults", Vec::from_iter(faults).join(","));
        if self.nemesis != "none" {
            // The first fault comes only after a pause. Cap the interval, so that a short run still
            // has a fault.
            let interval = self.nemesis_interval.min(self.time_limit / 4);
            flags.set("fault-interval", Span(interval * 2));
            flags.set("fault-duration", Span(interval));
        }
        if self.mode.as_deref() == Some("lockstep") {
            // These heuristics would make the run deviate from --rate and --nemesis-interval.
            flags.set("heuristics", "no-lulls,no-follow-ups,no-moments");
        }

        if self.latency > 0 {
            flags.set("latency", format!("{}ms", self.latency));
            flags.set_some("latency-dist", self.latency_dist.as_ref());
        }
        flags.set_some("topology", self.topology.as_ref().filter(|_| self.workload == "broadcast"));
        flags.set_some("consistency", self.consistency()?);
        flags.set_some("min-ok-fraction", self.availability);
        flags.set_some("keys", self.key_count);
        flags.set_some("ops-per-key", self.max_writes_per_key);

        if self.test_count > 1 {
            let first = self.seed.unwrap_or_else(machine::fresh_seed);
            flags.set("seed", format!("{first}..{}", first.saturating_add(self.test_count.into())));
            flags.set("until", "violation");
        } else {
            flags.set_some("seed", self.seed);
        }
        flags.set_some("out", self.out.as_ref());
        Ok(flags.0)
    }

    fn node(&self) -> Result<String, String> {
        let words = [words(&self.bin)?, self.args.clone()].concat();
        if words.iter().any(|it| it.contains(results::is_control)) {
            return Err("the command has a control character".to_owned());
        }
        let command = command_line(&words);
        command.parse::<NodeCommand>().map(|_| command)
    }

    fn clients(&self, nodes: u32) -> Result<u32, &'static str> {
        let text = self.concurrency.as_str();
        let (count, factor) = text.strip_suffix('n').map_or((text, 1), |count| (count, nodes));
        let clients = count.parse().ok().and_then(|count| factor.checked_mul(count));
        clients.ok_or("--concurrency is a number such as `10`, or a number per node such as `2n`")
    }

    /// The requested isolation level that implies all the other requested levels.
    fn consistency(&self) -> Result<Option<Isolation>, &'static str> {
        let all = &self.consistency_models;
        match all.iter().find(|one| all.iter().all(|other| one.implies(*other))) {
            None if !all.is_empty() => Err(
                "--consistency-models: none implies all the others; test one, and check the rest \
                 with `whitewater check RUN --consistency LEVEL`",
            ),
            strongest => Ok(strongest.copied()),
        }
    }

    /// Prints a note for each flag that behaves differently than in Maelstrom.
    fn print_notes(&self) {
        let latest = format!("{}/latest", self.out.as_deref().unwrap_or(DEFAULT_OUT));
        let latest = quoted(&latest);
        if self.node_count.is_none() && !self.nodes.is_empty() {
            output::print_note("--nodes gives the cluster size; nodes are called n0, n1 and so on");
        }
        if self.log_stderr {
            output::print_note(&format!(
                "standard error is recorded: `whitewater logs {latest}` prints it"
            ));
        }
        if self.log_net_send {
            output::print_note(&format!(
                "messages are recorded, with abridged bodies, in {latest}/messages.jsonl.zst"
            ));
        }
    }
}

/// Returns the exit code of `run`.
pub fn main(Command::Test(test): &Command) -> anyhow::Result<u8> {
    let flags = test.flags().map_err(usage)?;
    let parser = run::Arguments::augment_args(clap::Command::new("run").no_binary_name(true));
    let arguments = parser
        .try_get_matches_from(&flags)
        .and_then(|matches| run::Arguments::from_arg_matches(&matches))
        .map_err(|error| usage(error.to_string().trim_start_matches("error: ")))?;
    output::print_note("the equivalent command is");
    output::print_command(&format!("whitewater run {}", command_line(&flags)));
    test.print_notes();
    run::main(&arguments)
}

/// Replaces clap's suggestion when `run` or `soak` gets a flag of Maelstrom.
pub fn hint(flag: &str) -> Option<String> {
    let ours = match flag {
        "--bin" => "--node",
        "-w" => "--workload",
        "--node-count" => "--nodes",
        "--concurrency" => "--clients",
        "--nemesis" => "--faults",
        "--consistency-models" => "--consistency",
        _ => return None,
    };
    Some(format!(
        "`{flag}` is a flag of Maelstrom: use `{ours}`, or give Maelstrom's whole command line to \
         `whitewater maelstrom test`"
    ))
}

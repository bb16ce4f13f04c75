//! `whitewater init`: writes a starter kit, which is the skeleton of a Raft node or the client
//! program for an unmodified server. With `--compose` it prints a Compose file's system file
//! instead.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use cluster::system::kit;
use results::exit_code;
use serde_json::json;

use super::verdict_text::shown;
use super::{Format, help, output, usage_error};

const NIGHTS_PER_MONTH: u64 = 30;

/// Flags of `init`.
#[derive(Args)]
#[command(after_long_help = help::init())]
pub struct Arguments {
    /// The directory to write [default: my-raft, or my-product].
    directory: Option<PathBuf>,
    /// The language of the node skeleton or client program. `c` is also for C++.
    #[arg(long, value_enum, default_value = "python")]
    lang: Language,
    /// Write a client program for an unmodified server, in Python or Go, instead of a node.
    #[arg(long)]
    product: bool,
    /// Print the system file that is equivalent to a Compose file, and write nothing.
    #[arg(long, value_name = "FILE", value_parser = super::scenario_flags::compose)]
    #[arg(conflicts_with_all = ["directory", "lang", "product", "ci", "format"])]
    compose: Option<String>,
    /// The CI for which to write a check of changes and a nightly soak.
    #[arg(long, value_enum, default_value = "github")]
    ci: Ci,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

#[derive(Clone, Copy, ValueEnum)]
enum Language {
    Rust,
    Go,
    Python,
    Java,
    #[value(aliases = ["c++", "cpp"])]
    C,
}

#[derive(Clone, Copy, ValueEnum)]
enum Ci {
    Github,
    Gitlab,
    None,
}

fn print_translation(file: &str) -> u8 {
    let system = match cluster::system::System::load(file) {
        Ok(system) => system,
        Err(error) => return usage_error(&error),
    };
    let mut page = output::results_page();
    system.compose.iter().flat_map(|it| it.text.lines()).for_each(|line| page.line(line));
    output::print(page);
    exit_code::VALID
}

/// Writes the starter kit, prints the next steps, and returns the exit code.
pub fn main(arguments: &Arguments) -> u8 {
    if let Some(file) = &arguments.compose {
        return print_translation(file);
    }
    let (files, default) = match arguments.lang {
        Language::Python if arguments.product => (kit::PRODUCT, "my-product"),
        Language::Go if arguments.product => (kit::GO_PRODUCT, "my-product"),
        Language::Rust | Language::Java | Language::C if arguments.product => {
            return usage_error(&"--product needs --lang python or --lang go");
        }
        Language::Rust => (kit::RUST, "my-raft"),
        Language::Go => (kit::GO, "my-raft"),
        Language::Python => (kit::PYTHON, "my-raft"),
        Language::Java => (kit::JAVA, "my-raft"),
        Language::C => (kit::C, "my-raft"),
    };
    let mut files = [files, &kit::SCHEMAS].concat();
    let jobs = match arguments.ci {
        Ci::Github => kit::GITHUB,
        Ci::Gitlab => kit::GITLAB,
        Ci::None => &[],
    };
    files.extend(jobs);
    let directory = arguments.directory.clone().unwrap_or_else(|| default.into());
    if let Err(why) = kit::write(&files, &directory) {
        return usage_error(&why);
    }
    let names: Vec<&str> = files.iter().map(|(name, _)| *name).collect();
    if arguments.format == Format::Json {
        output::print_json(&json!({ "directory": directory.to_string_lossy(), "files": names }));
        return exit_code::VALID;
    }
    let mut page = output::results_page();
    page.paragraph(0, &format!("Wrote {}: {}", shown(&directory), names.join(", ")));
    page.gap();
    page.line("README.md says what to change. In that directory, try:");
    page.line("  whitewater conform system.toml");
    page.line("  whitewater run --system system.toml --mode lockstep");
    if !jobs.is_empty() {
        page.gap();
        page.paragraph(
            0,
            &format!("Before you push, name whitewater's repository in {}.", kit::INSTALLER.0),
        );
    }
    if let Some(minutes) = kit::nightly_length(jobs).map(|it| it.as_secs() / 60) {
        let text = format!(
            "The nightly job takes {minutes} CI minutes, or {} minutes a month, which may exceed \
             your plan. To spend fewer, lower its --for and --min-runs.",
            minutes * NIGHTS_PER_MONTH
        );
        page.paragraph(0, &text);
    }
    output::print(page);
    exit_code::VALID
}

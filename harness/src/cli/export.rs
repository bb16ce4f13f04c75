//! `whitewater export`.

use std::io::{BufWriter, Write};
use std::path::PathBuf;

use clap::Args;
use results::{RunDir, exit_code};

use super::{output, usage_error};
use crate::browse::export::{self, Format};
use crate::host::output_file;
use crate::manifest::Manifest;

/// Flags of `export`.
#[derive(Args)]
pub struct Arguments {
    /// The run directory.
    #[arg(default_value = "results/runs/latest")]
    run: PathBuf,
    /// Export format.
    #[arg(long, value_enum)]
    format: Format,
    /// Output file [default: standard output].
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// Writes the run in the format.
pub fn main(arguments: &Arguments) -> u8 {
    match export(arguments) {
        Ok(()) => exit_code::VALID,
        Err(why) => usage_error(&why),
    }
}

fn export(arguments: &Arguments) -> Result<(), String> {
    let run = RunDir::open(&arguments.run).map_err(|error| error.to_string())?;
    let manifest = Manifest::read(&run.manifest()).map_err(|error| error.to_string())?;
    if arguments.format == Format::Lcov {
        // A run without code coverage is a usage error, not a failed write.
        export::lcov(&run)?;
    }
    let Some(path) = &arguments.out else {
        let mut out = BufWriter::new(std::io::stdout().lock());
        let written = export::write(&run, &manifest, arguments.format, &mut out);
        output::note_loss(written.and_then(|()| out.flush()));
        return Ok(());
    };
    let write = |out: &mut dyn Write| export::write(&run, &manifest, arguments.format, out);
    output_file::write(path, run.path(), "", write)
}

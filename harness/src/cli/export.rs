//! `whitewater export`: writes a run as a bug report, a Perfetto trace, a Jepsen history, an lcov
//! tracefile, or a pack: an archive with the files that it needs to replay on another machine.
//! It also writes the masked copy of whole directories.

use std::io::{BufWriter, IsTerminal as _, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::Instant;

use clap::Args;
use cluster::host::output_file;
use cluster::host::scratch::Scratch;
use cluster::manifest::{Entry, Input, Listing, Manifest};
use cluster::secrets::Secrets;
use judge::signature::Signature;
use results::scenario::Overrides;
use results::{RunDir, Settings, Span, derived, exit_code};
use search::executor;
use search::executor::frontend::Frontend as _;
use search::executor::launcher::Launcher;
use search::files::masked_copy;
use search::issue::trials::{FEW_SEEDS, Trials};
use search::issue::{FirstCause, Issue, first_cause};
use search::replay::Replay;
use search::run::page::verdict_of;
use search::shrink::explicit;

use super::terminal::{Terminal, listen};
use super::{output, runtime, usage_error};
use crate::browse::export::{self, Format};

/// Flags of `export`.
#[derive(Args)]
pub struct Arguments {
    /// The run directory. For `masked`, any directories with runs or soaks.
    #[arg(value_name = "RUN", default_value = "results/runs/latest")]
    directories: Vec<PathBuf>,
    /// Export format.
    #[arg(long, value_enum)]
    format: Format,
    /// Output file [default: standard output; for a pack on a terminal, RUN-ID.pack].
    #[arg(long, value_name = "FILE", required_if_eq("format", "masked"))]
    out: Option<PathBuf>,
    /// For `issue`: the time for running the same steps with other seeds and in real time. `0s` runs
    /// only the report's script.
    #[arg(long, default_value = "1m")]
    budget: Span,
}

/// Writes the run in the format.
pub fn main(arguments: &Arguments) -> u8 {
    match export(arguments) {
        Ok(()) => exit_code::VALID,
        Err(why) => usage_error(&why),
    }
}

fn export(arguments: &Arguments) -> Result<(), String> {
    let directory = match (&arguments.directories[..], arguments.format, &arguments.out) {
        (all, Format::Masked, Some(out)) => return write_masked(all, out),
        ([one], ..) => one,
        _ => return Err("only --format masked takes several directories".to_owned()),
    };

    let run = RunDir::open(directory).map_err(|error| error.to_string())?;
    let manifest = Manifest::read(&run.manifest()).map_err(|error| error.to_string())?;
    // These are rendered first, because a run without code coverage or without a violation is a
    // usage error, not a failed write.
    let text = match arguments.format {
        Format::Lcov => export::lcov(&run)?,
        Format::Issue => issue(&run, &manifest, arguments.budget, arguments.out.as_deref())?,
        Format::Perfetto | Format::Edn | Format::Masked => String::new(),
        Format::Pack => return write_pack(&run, &manifest, arguments.out.as_deref()),
    };
    let render = |out: &mut dyn Write| match arguments.format {
        Format::Perfetto => export::perfetto::write(&run, &manifest, out),
        Format::Edn => export::edn::write(&run, out),
        _ => out.write_all(text.as_bytes()),
    };

    // Without secrets, a large export is streamed.
    let mask = Secrets::of_run(&run).mask();
    let write = |out: &mut dyn Write| {
        if mask.is_empty() || !text.is_empty() {
            return render(out);
        }
        let mut bytes = Vec::new();
        render(&mut bytes)?;
        out.write_all(mask.text(&String::from_utf8_lossy(&bytes)).as_bytes())
    };

    let Some(path) = &arguments.out else {
        let mut out = BufWriter::new(std::io::stdout().lock());
        output::note_loss(write(&mut out).and_then(|()| out.flush()));
        return Ok(());
    };
    output_file::write(path, run.path(), "", write)
}

/// The archive gets its name only when it is complete.
fn write_masked(directories: &[PathBuf], out: &Path) -> Result<(), String> {
    let folder = std::path::absolute(out).map_err(|error| error.to_string())?.with_file_name("");
    let folder = folder.canonicalize().unwrap_or(folder);
    if directories.iter().any(|it| it.canonicalize().is_ok_and(|it| folder.starts_with(it))) {
        return Err(format!(
            "{} would contain itself: choose another directory",
            results::shown(out)
        ));
    }

    let mut omissions = Vec::new();
    output_file::write(out, &directories[0], "", |out| {
        masked_copy::write(directories, out)
            .map(|it| omissions = it)
            .map_err(|it| std::io::Error::other(format!("{it:#}")))
    })?;

    if !omissions.is_empty() {
        output::print_note(&format!(
            "the copy omits {} that may hold secrets; {} in it lists them",
            cluster::words::plural(omissions.len() as u64, "path"),
            masked_copy::OMISSIONS
        ));
    }
    Ok(())
}

/// Writes the archive, and lists its content on stderr.
fn write_pack(run: &RunDir, manifest: &Manifest, out: Option<&Path>) -> Result<(), String> {
    let default = if std::io::stdout().is_terminal() {
        derived::free_name(format!("{}.pack", run.id()).as_ref(), search::pack::has_own_content)
    } else {
        "/dev/stdout".into()
    };
    let (path, mut listing) = (out.unwrap_or(&default), Listing::default());
    output_file::write(path, run.path(), "", |out| {
        search::pack::archive(run, out)
            .map(|it| listing = it)
            .map_err(|it| std::io::Error::other(format!("{it:#}")))
    })?;

    let (mut count, mut bytes) = (0, 0);
    for (path, entry) in &listing.files {
        if let Entry::File { size, digest: Some(_), .. } = entry {
            (count, bytes) = (count + 1, bytes + size);
            anstream::eprintln!("{size:>11}  {}", path.to_string_lossy().escape_debug());
        }
    }
    for (path, why) in listing.omitted() {
        output::print_note(&format!("omitted {path:?}, which {}", why.escape_debug()));
    }
    if listing.omitted().any(|(_, why)| why == Input::SECRET) {
        output::print_note(
            "a replay elsewhere needs its own copy of each omitted file. To pack one that is no \
             secret, make it readable for all (chmod o+r) or rename it, and record the run again",
        );
    }
    if manifest.internal.host.is_none() && count > 0 {
        output::print_note(
            "the run was not under ptrace, so a replay also needs its interpreters and shared libraries",
        );
    }
    if let Some(names) = Secrets::of_run(run).names() {
        output::print_note(&format!(
            "a replay needs exact records, so the pack does not mask the values of {names}"
        ));
    }
    output::print_note(&format!(
        "packed the run and these {count} files ({} MiB) into {}; whoever gets it can read them all",
        bytes >> 20,
        results::shown(path)
    ));
    Ok(())
}

/// The bug report of the run's first cause.
fn issue(
    run: &RunDir,
    manifest: &Manifest,
    budget: Span,
    out: Option<&Path>,
) -> Result<String, String> {
    let verdict = verdict_of(run);
    let FirstCause { pattern, check } = first_cause(&verdict)
        .ok_or_else(|| format!("run {} violates nothing: there is no bug to report", run.id()))?;
    let mut issue = Issue::of(run, &verdict, &check).map_err(|error| error.to_string())?;
    let trials = (!budget.0.is_zero()).then(|| trials(run, &pattern, budget)).transpose();
    let trials = trials.inspect_err(|why| output::print_note(&format!("nothing was run: {why}")));
    let scenario = Settings { seed: Some(manifest.seed), ..manifest.scenario.clone() };
    let out = out.filter(|it| it.extension().is_some_and(|it| it == "md"));
    if out.is_some() {
        let runtime = runtime().map_err(|error| error.to_string())?;
        let stop = listen(&runtime);
        issue.script.confirm(&Terminal, &|| stop.load(Ordering::Relaxed));
    }

    let script =
        out.map_or(Ok(None), |it| issue.script.write_beside(it)).map_err(|it| it.to_string())?;
    match &script {
        Some(path) => {
            let (path, status) = (results::shown(path), issue.script.status());
            output::print_note(&format!("its script is {path}. {status}"));
        }
        None if issue.script.exists() => {
            output::print_note("--out NAME.md also writes the steps as a script")
        }
        None => {}
    }

    let page = issue.page(&trials.ok().flatten().unwrap_or_default(), &scenario, script.as_deref());

    output::print_note(
        "read the report before you publish it: a secret under an inconspicuous name is not masked",
    );
    Ok(cluster::system::originals::restore(page, &scenario, &Default::default()))
}

/// Runs the run's faults and operations as a script, so that other seeds take the same steps.
fn trials(run: &RunDir, signature: &Signature, budget: Span) -> anyhow::Result<Trials> {
    let replay = Replay::open(run.path(), None, &Overrides::default(), &Terminal)?.for_variations();
    let script = match replay.scenario.op.is_empty() {
        true => explicit::of_run(run, &replay.manifest)?,
        false => replay.scenario.clone(),
    };
    let (runtime, scratch) = (runtime()?, Scratch::new("export")?);
    let (stop, began) = (listen(&runtime), Instant::now());
    Terminal.step(&format!("trying other seeds and real time, for at most {budget}"));
    let should_stop = || stop.load(Ordering::Relaxed) || began.elapsed() >= budget.0;
    let launcher = Launcher::new(&replay.prepared, scratch.path(), runtime.handle());
    let launcher = Launcher { should_stop: &should_stop, ..launcher };
    let jobs = executor::processors();
    Ok(Trials::of(&launcher, &script, signature, FEW_SEEDS, jobs, began + budget.0))
}

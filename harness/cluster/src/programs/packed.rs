//! Lets a decoder run from a pack, which holds copies of a run's files for a replay on another
//! machine.
//!
//! A decoder derives trace events from a product's output. It does not run under ptrace, so the
//! files that it uses are not recorded with those of the nodes. They are found by starting it once
//! under ptrace with empty input, and a replay runs it in a chroot of the copies.

use std::collections::BTreeMap;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use anyhow::Context as _;
use nix::mount::{MsFlags, mount};
use nix::sched::CloneFlags;
use tracer::computer::Use;

use crate::system::Unpacked;

const SUBCOMMAND: &str = "__packed";

/// The files that a program uses until it finds its input empty: for a script, its imports.
#[cfg(target_arch = "x86_64")]
pub fn files_at_start(
    argv: &[String],
    env: &BTreeMap<String, String>,
) -> anyhow::Result<BTreeMap<PathBuf, Use>> {
    const LIMIT_NS: u64 = 5_000_000_000;

    let folder = crate::host::scratch::Scratch::new("helper")?;
    let host =
        tracer::Host { name: "helper".into(), address: std::net::Ipv4Addr::LOCALHOST.into() };
    let mut machine = tracer::Machine::new(0, vec![host], folder.path())?;
    machine.show_computer(tracer::computer::Computer::current(), None, Vec::new())?;

    let null = || std::fs::File::options().read(true).write(true).open("/dev/null");
    let program = tracer::Program::builder(argv)?.envs(env).current_dir(std::env::current_dir()?);
    machine.start(0, program.stdin(null()?).stdout(null()?).stderr(null()?).build())?;
    machine.run(LIMIT_NS)?;

    let files = machine.seen_computer().into_iter().flat_map(|it| it.1.clone());
    Ok(files.filter(|it| !it.0.starts_with(folder.path())).collect())
}

#[cfg(not(target_arch = "x86_64"))]
pub fn files_at_start(
    _: &[String],
    _: &BTreeMap<String, String>,
) -> anyhow::Result<BTreeMap<PathBuf, Use>> {
    Ok(tracer::check_architecture().map(|()| BTreeMap::new())?)
}

/// The command that runs a pack's decoder, if the pack has all its files.
pub fn decoder(pack: &Unpacked) -> Option<Vec<String>> {
    pack.listing.decoder.as_ref()?;
    Some(vec!["/proc/self/exe".into(), SUBCOMMAND.into(), pack.root.display().to_string()])
}

pub fn run_if_asked() -> Option<ExitCode> {
    std::env::args_os().nth(1).filter(|it| it == SUBCOMMAND)?;
    let Err(why) = exec(std::env::args_os().nth(2)?.as_ref());
    anstream::eprintln!("cannot run the packed decoder: {why:#}");
    Some(ExitCode::from(126))
}

fn exec(root: &Path) -> anyhow::Result<std::convert::Infallible> {
    let listing = Unpacked::at(root).context("the pack is not in the cache")?.listing;
    let (argv, env) = listing.decoder.filter(|it| !it.0.is_empty()).context("it has none")?;

    tracer::unshare_as_allowed(CloneFlags::CLONE_NEWNS).map_err(|it| it[1])?;
    tracer::mounts::make_private()?;
    for name in ["/dev", "/proc"] {
        mount(
            Some(name),
            &root.join(&name[1..]),
            None::<&str>,
            MsFlags::MS_BIND | MsFlags::MS_REC,
            None::<&str>,
        )?;
    }
    std::os::unix::fs::chroot(root)?;
    Err(Command::new(&argv[0])
        .args(&argv[1..])
        .env_clear()
        .envs(env)
        .current_dir(listing.directory)
        .exec()
        .into())
}

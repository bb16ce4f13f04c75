//! Runs one command under the tracer, with random stalls.

pub mod inputs;
mod stalls;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use tracer::inspect::Request;
use tracer::symbols::Site;
use tracer::{AccessKind, Courier, Exit, Host, Machine, Output, Program, SiteWatch, TraceError};

use self::stalls::Schedule;
use crate::driver::sim::processor::CpuPin;
use crate::driver::storage;
use crate::host::scratch::Scratch;
use crate::net::netns;
use crate::search::frontend::usage;
use crate::system::Sites;

/// The virtual time between checks for cancellation and deadlock. It is part of the schedule.
const STEP: Duration = Duration::from_millis(10);
const HOST: usize = 0;

/// Receives output; the flag is true for stderr.
pub type Sink = Arc<dyn Fn(bool, &[u8]) + Send + Sync>;

/// The settings that all seeds share.
pub struct Setup<'a> {
    pub command: &'a [String],
    pub time_limit: Duration,
    pub max_stall: Duration,
    /// CLOCK_REALTIME at the start.
    pub begins_ns: u64,
    pub keeps_journal: bool,
}

/// The point at which a run freezes: the moment given by `request`, or the first hit of `site`.
pub struct Stop {
    pub request: Request,
    pub site: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Exited(Exit),
    Deadlock,
    TimeLimit,
    Frozen,
    Cancelled,
}

pub struct Stall {
    pub at: Duration,
    pub lasts: Duration,
    pub site: Site,
}

/// A started command. Dropping it kills its processes and removes its temporary files.
pub struct Execution {
    pub machine: Machine,
    pub stalls: Vec<Stall>,
    /// The digest after each step in which a thread ran. A frozen replay yields a prefix of the
    /// original run's digests.
    pub digests: Vec<u64>,
    pub scratch: Scratch,
    roots: Scratch,
    schedule: Schedule,
    breakpoint: Option<SiteWatch>,
    time_limit: Duration,
    _cpu_pin: Option<CpuPin>,
}

impl Setup<'_> {
    pub fn start(&self, seed: u64, stop: Option<Stop>, sink: &Sink) -> anyhow::Result<Execution> {
        let (_cpu_pin, no_files) = (CpuPin::take(), "cannot create temporary files");
        let scratch = Scratch::new_unless("exec", storage::is_nearly_full).context(no_files)?;
        // Avoid /dev/shm, which containers mount noexec.
        let roots = Scratch::new_unless("roots", |_| true).context(no_files)?;
        let tmpdir = roots.path().join("tmpdir");
        std::fs::create_dir(&tmpdir).context(no_files)?;
        let host = Host { name: "n1".to_owned(), address: netns::address(1).into() };
        let mut machine = Machine::new(seed, vec![host], scratch.path()).context(no_files)?;
        machine.keep_roots_in(roots.path().to_owned());
        machine.begin_at(self.begins_ns);
        machine.limit_delays(self.max_stall.as_nanos().try_into().unwrap_or(u64::MAX));
        if self.keeps_journal {
            machine.keep_journal();
        }
        let site = stop.and_then(|Stop { request, site }| {
            machine.inspect(HOST, request);
            site
        });
        if site.is_some() || !self.max_stall.is_zero() {
            machine.find_sites(Sites::default().scope(Vec::from_iter(site.clone())), 1);
        }
        let (stdout, stderr) = (Arc::clone(sink), Arc::clone(sink));
        let program = Program::builder(self.command)
            .context("cannot use the working directory")?
            .envs(inputs::environment())
            .mount(tmpdir, inputs::TMPDIR)
            .stdin(machine.input_pipe(inputs::stdin)?)
            .stdout(machine.output_pipe(move |bytes| stdout(false, bytes))?)
            .stderr(machine.output_pipe(move |bytes| stderr(true, bytes))?);
        match machine.start(HOST, program.build()) {
            Err(error @ TraceError::Start { .. }) => return Err(usage(error).into()),
            started => started?,
        };
        Ok(Execution {
            machine,
            stalls: Vec::new(),
            digests: Vec::new(),
            scratch,
            roots,
            schedule: Schedule::new(seed, self.max_stall),
            breakpoint: site.map(|name| SiteWatch::Named(name, None)),
            time_limit: self.time_limit,
            _cpu_pin,
        })
    }
}

impl Execution {
    pub fn run(&mut self, is_cancelled: impl Fn() -> bool) -> anyhow::Result<End> {
        let Execution { machine, stalls, digests, schedule, breakpoint, time_limit, .. } = self;
        // The end time and id of each stall in progress.
        let mut held: Vec<(Duration, u32)> = Vec::new();
        let (mut courier, mut now, mut is_active) = (Courier::new(0), Duration::ZERO, true);
        while !is_cancelled() {
            let ended = held.extract_if(.., |it| it.0 <= now);
            is_active |= ended.inspect(|it| machine.end_stall(it.1)).count() > 0;
            // Update the watches only while the program is active, to avoid the cost of inserting
            // breakpoints while it is idle.
            if is_active {
                let sites = || machine.coverage().map(|it| it.1.count()).sum();
                let mut watches = schedule.advance(now, sites);
                watches.extend(breakpoint.clone());
                machine.watch_sites(&watches);
            }
            let until = held.iter().map(|it| it.0).fold(now + STEP, Duration::min);
            let outputs = courier.run(machine, until.as_nanos() as u64)?;
            now = Duration::from_nanos(machine.now());
            is_active = digests.last() != Some(&machine.digest());
            for (watch, site) in machine.take_site_hit().into_iter().flat_map(|it| it.watches) {
                let id = stalls.len() as u32;
                is_active = true;
                if breakpoint.as_ref() == Some(&watch) {
                    machine.freeze_at(&site);
                } else if let Some(lasts) = schedule.on_hit(now, &watch)
                    && machine.stall(id, HOST)
                {
                    held.push((now + lasts, id));
                    stalls.push(Stall { at: now, lasts, site });
                }
            }
            if let Some(Err(why)) = inputs::STDIN.get() {
                return Err(usage(why).into());
            }
            digests.extend((is_active && !machine.is_frozen()).then(|| machine.digest()));
            return Ok(match outputs[..] {
                // Ctrl-C may also have killed the process that writes to our stdin.
                _ if inputs::STDIN.get().is_some() && is_cancelled() => break,
                [.., Output::Exited(_, exit)] => End::Exited(exit),
                _ if machine.is_frozen() => End::Frozen,
                _ if machine.is_quiescent() && held.is_empty() => End::Deadlock,
                _ if now > *time_limit => End::TimeLimit,
                _ => continue,
            });
        }
        Ok(End::Cancelled)
    }

    /// The ways in which the run differed from a native one, or may not repeat.
    pub fn caveats(&self) -> Vec<String> {
        let traced = self.machine.caveats().iter().map(|it| {
            let effect = if it.may_diverge { ", so a seed may not repeat" } else { "" };
            format!("{} {}{effect}", it.program, it.what)
        });
        let first = |kind, what: &str| {
            let access = self.machine.outside_accesses().iter().find(|it| it.kind == kind)?;
            Some(format!("the command {what}, such as {:?}", access.path))
        };
        let files =
            first(AccessKind::ReadLeftover, "may not repeat: it changed files that it read")
                .or_else(|| first(AccessKind::Write, "wrote files that other runs can see"));
        let is_full = storage::is_nearly_full(self.roots.path());
        let disk = is_full.then(|| "the disk of the temporary files is nearly full".to_owned());
        traced.chain(files).chain(disk).collect()
    }

    /// The reason why the command has no sites; `None` if it has some.
    pub fn why_no_sites(&self) -> Option<&str> {
        let has_none = self.machine.coverage().all(|(_, mut sites)| sites.next().is_none());
        let last = self.machine.files_without_sites().last();
        has_none.then(|| last.map_or("the command has no sites", String::as_str))
    }
}

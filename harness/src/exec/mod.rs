//! Runs one command deterministically under ptrace, for `whitewater exec`.
//!
//! There is no cluster, workload or nemesis. The seed decides the thread schedule, and stalls
//! threads at random code locations (sites) to expose races, such as those of a flaky test.

pub mod inputs;
mod private_tmp;
mod stalls;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use cluster::host::scratch::Scratch;
use cluster::net::netns;
use cluster::system::Sites;
use engine::driver::sim::processor::CpuPin;
use engine::driver::storage;
use search::executor::frontend::usage;
use tracer::inspect::Request;
use tracer::symbols::Site;
use tracer::{
    AccessKind, Caveat, Courier, Exit, Host, Machine, Output, Program, SiteWatch, TraceError,
};

use self::private_tmp::PrivateTmp;
use self::stalls::Schedule;

/// The virtual time between checks for cancellation and deadlock. It is part of the schedule.
const STEP: Duration = Duration::from_millis(10);
const HOST: usize = 0;
pub const HOSTNAME: &str = "n1";

/// Receives output; the flag is true for stderr.
pub type Sink = Arc<dyn Fn(bool, &[u8]) + Send + Sync>;

/// The settings that all seeds share.
pub struct Setup<'a> {
    pub command: &'a [String],
    pub time_limit: Duration,
    pub wall_limit: Duration,
    pub max_stall: Duration,
    /// Receives a description of the first busy loop, as soon as it is found.
    pub warn: fn(&str),
    /// CLOCK_REALTIME at the start.
    pub begins_ns: u64,
    pub keeps_journal: bool,
}

/// The point at which gdb first stops: the moment given by `request`, or the first hit of `site`.
pub struct Stop {
    pub request: Request,
    pub site: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Exited(Exit),
    Deadlock,
    TimeLimit,
    WallLimit,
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
    /// The number of stalls before the output first reported a failed test.
    pub stalls_before_failure: Option<usize>,
    has_reported_failure: Arc<AtomicBool>,
    /// The digest after each step in which a thread ran. A frozen replay yields a prefix of the
    /// original run's digests.
    pub digests: Vec<u64>,
    _scratch: Scratch,
    roots: Scratch,
    schedule: Schedule,
    breakpoint: Option<SiteWatch>,
    time_limit: Duration,
    wall_limit: Duration,
    warn: Option<fn(&str)>,
    tmp: PrivateTmp,
    _cpu_pin: Option<CpuPin>,
}

/// Whether output has a line with which Go, Rust, Python, GoogleTest or TAP reports a failed test.
fn reports_failure(output: &[u8]) -> bool {
    output.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).any(|line| {
        ["--- FAIL", "[  FAILED  ]", "not ok "].iter().any(|it| line.starts_with(it.as_bytes()))
            || line.trim_suffix(b"ED").ends_with(b" ... FAIL")
            || line == b"FAILED"
    })
}

impl Setup<'_> {
    pub fn start(&self, seed: u64, stop: Option<Stop>, sink: &Sink) -> anyhow::Result<Execution> {
        let (_cpu_pin, no_files) = (CpuPin::take(), "cannot create temporary files");
        let scratch = Scratch::new_unless("exec", storage::is_nearly_full).context(no_files)?;
        // Avoid /dev/shm, which containers mount noexec.
        let roots = Scratch::new_unless("roots", |_| true).context(no_files)?;
        let tmpdir = roots.path().join("tmpdir");
        std::fs::create_dir(&tmpdir).context(no_files)?;

        let host = Host { name: HOSTNAME.to_owned(), address: netns::address(1).into() };
        let mut machine = Machine::new(seed, vec![host], scratch.path()).context(no_files)?;
        machine.keep_roots_in(roots.path().to_owned());
        machine.begin_at(self.begins_ns);
        machine.pass_descriptors();
        machine.delay_syncs();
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

        let has_reported_failure = Arc::<AtomicBool>::default();
        let pipe = |is_stderr| {
            let (sink, has_failed) = (Arc::clone(sink), Arc::clone(&has_reported_failure));
            move |bytes: &[u8]| {
                has_failed.fetch_or(reports_failure(bytes), Relaxed);
                sink(is_stderr, bytes);
            }
        };

        let program = Program::builder(self.command)
            .context("cannot use the working directory")?
            .envs(inputs::environment())
            .mount(tmpdir, inputs::TMPDIR)
            .stdin(machine.input_pipe(inputs::stdin)?)
            .stdout(machine.output_pipe(pipe(false))?)
            .stderr(machine.output_pipe(pipe(true))?);
        match machine.start(HOST, program.build()) {
            Err(error @ TraceError::Start { .. }) => return Err(usage(error).into()),
            started => started?,
        };

        Ok(Execution {
            machine,
            stalls: Vec::new(),
            stalls_before_failure: None,
            has_reported_failure,
            wall_limit: self.wall_limit,
            warn: Some(self.warn),
            tmp: PrivateTmp::at(roots.path().join(format!("{HOST}/tmp"))),
            digests: Vec::new(),
            _scratch: scratch,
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
        let began = Instant::now();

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

            if self.has_reported_failure.load(Relaxed) {
                self.stalls_before_failure.get_or_insert(stalls.len());
            }
            if let Some(found) = machine.busy_loop()
                && let Some(warn) = self.warn.take()
            {
                warn(&format!("{} {}", found.program, found.what));
            }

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
                _ if began.elapsed() > self.wall_limit => End::WallLimit,
                _ => continue,
            });
        }
        Ok(End::Cancelled)
    }

    /// The ways in which the run differed from a native one, or may not repeat.
    pub fn caveats(&self) -> Vec<String> {
        let is_unreported = |it: &&Caveat| Some(*it) != self.machine.busy_loop();
        let traced = self.machine.caveats().iter().filter(is_unreported).map(|it| {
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
        traced.chain(files).chain(self.tmp.discarded()).chain(disk).collect()
    }

    /// The reason why the command has no code locations; `None` if it has some.
    pub fn why_no_sites(&self) -> Option<&str> {
        let has_none = self.machine.coverage().all(|(_, mut sites)| sites.next().is_none());
        let last = self.machine.files_without_sites().last();
        has_none.then(|| last.map_or("the command has no code locations", String::as_str))
    }
}

#[cfg(test)]
mod tests {
    use super::reports_failure;

    #[test]
    fn only_the_reports_of_test_runners_count_as_failures() {
        for text in [
            "ok\n    --- FAIL: TestA (0.1s)\n",
            "test a ... FAILED\n",
            "not ok 3 - b",
            "a (B) ... FAIL",
        ] {
            assert!(reports_failure(text.as_bytes()), "{text}");
        }
        assert!(!reports_failure(b"FAILED to connect\nFAILOVER\n--- PASS: TestFAIL"));
    }
}

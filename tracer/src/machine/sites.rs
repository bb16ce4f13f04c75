//! The public interface of breakpoints.

use std::collections::BTreeSet;
use std::path::Path;

use super::api::Machine;
use crate::breakpoints::table::{Census, SiteHit};
use crate::kernel::state::Kernel;
use crate::site_watch::SiteWatch;
use crate::symbols::{Image, Scope, Site};

impl Machine {
    /// Begins a census of the sites in the programs of the first `hosts` hosts: it notes the first hit
    /// of each, without changing the schedule. Call this before starting those programs.
    pub fn find_sites(&mut self, scope: Scope, hosts: usize) {
        (self.kernel.breakpoints.scope, self.kernel.breakpoints.hosts) = (scope, hosts);
    }

    /// Ends the startup phase. The census counts the sites reached so far once more if a running
    /// process hits them again, but ignores them in processes that start later.
    pub fn restart_census(&mut self) {
        self.kernel.breakpoints.table.restart_census();
        self.plant(Census::All);
    }

    /// Makes the operations on a file sites, if `name` gives its path a name. See
    /// [`crate::is_file_site`].
    pub fn name_files(&mut self, name: fn(&Path) -> Option<String>) {
        self.kernel.breakpoints.file_namer = Some(name);
    }

    /// Begins to collect the sites that threads reach, whether or not they were reached before.
    pub fn begin_survey(&mut self) {
        self.kernel.breakpoints.table.begin_survey();
        self.plant(Census::All);
    }

    /// The names of the sites since [`Machine::begin_survey`] at which a thread could be stalled.
    pub fn end_survey(&mut self) -> BTreeSet<String> {
        self.kernel.breakpoints.table.survey.take().unwrap_or_default()
    }

    /// The files with sites that programs have mapped, and whether a thread has reached each site.
    pub fn coverage(&self) -> impl Iterator<Item = (&Image, impl Iterator<Item = (&Site, bool)>)> {
        let all = self.first_hits();
        all.map(|(image, sites)| (image, sites.map(|(site, time)| (site, time.is_some()))))
    }

    /// Like [`Machine::coverage`], with the virtual time at which each site was first reached.
    pub fn first_hits(
        &self,
    ) -> impl Iterator<Item = (&Image, impl Iterator<Item = (&Site, Option<crate::time::Nanos>)>)>
    {
        self.kernel.breakpoints.table.coverage()
    }

    /// A sentence for each mapped file without sites, except those of the operating system.
    pub fn files_without_sites(&self) -> &[String] {
        &self.kernel.breakpoints.unsupported
    }

    /// Replaces the watches. [`Machine::run`] returns at a hit that one of them selects, before the
    /// thread executes the instruction at the site.
    pub fn watch_sites(&mut self, watches: &[SiteWatch]) {
        if self.kernel.breakpoints.table.watch(watches) {
            self.plant(Census::None);
        }
    }

    /// The hit that ended the latest [`Machine::run`]. Take it before the next run.
    pub fn take_site_hit(&mut self) -> Option<SiteHit> {
        self.kernel.breakpoints.table.hit.take()
    }

    /// Holds the thread of the latest site hit until [`Machine::end_stall`]. Its signal handlers
    /// still run. Returns false if the thread is not on this host, or has been killed.
    pub fn stall(&mut self, id: u32, host: usize) -> bool {
        self.kernel.breakpoints.table.stall(id, host)
    }

    /// Freezes the machine at the latest site hit, before the freeze point that was requested. Does
    /// nothing unless [`Machine::inspect`] has been called.
    pub fn freeze_at(&mut self, site: &Site) {
        let Some(thread) = self.kernel.scheduler.current() else { return };
        self.kernel.gdb(|gdb, _| gdb.start_at_site(thread));
        if let Some((_, log)) = &mut self.kernel.inspected {
            log.stop(thread, self.kernel.scheduler.now(), site.name.clone());
        }
    }

    /// Lets a stalled thread continue.
    pub fn end_stall(&mut self, id: u32) {
        if let Some(thread) = self.kernel.breakpoints.table.release(id) {
            self.kernel.scheduler.end_delay_of(thread);
        }
    }

    fn plant(&mut self, census: Census) {
        let Kernel { breakpoints, processes, scheduler, programs, stub, .. } = &mut self.kernel;
        let live = (0..programs.len()).flat_map(|program| processes.live(program));
        for process in live.filter(|it| processes[*it].host < breakpoints.hosts) {
            if let Some(thread) = scheduler.threads_of(process).next() {
                stub.iter().for_each(|it| it.session().lift_breakpoints(process));
                breakpoints.plant(thread.id, census);
            }
        }
    }
}

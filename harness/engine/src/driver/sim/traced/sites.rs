//! Reports the hits of sites to the coordinator, and records code coverage.
//!
//! A *site* is a code location at which the tracer can hold a thread. The coordinator answers a hit
//! with a stall or another fault that waits for it. A *send point* is reported in the same way, but
//! stands for sending a message of some size to a peer.

use cluster::nemesis::episode;
use cluster::nemesis::schedule::moments::SiteVisit;
use results::code_coverage::{CodeCoverage, Function};
use tracer::symbols::{Kind, NoSites, Site};
use tracer::{SiteHit, SiteWatch};

use super::machine::Traced;
use crate::coordinator::event::Event;
use crate::driver::sim::event_loop::Driver as _;

impl Traced {
    /// Reports that a node has sent a peer this many bytes.
    pub(super) fn report_send_point(&mut self, host: usize, bytes: usize) {
        self.sites.sent.iter_mut().for_each(|it| _ = it.insert(episode::send_point(bytes)));
        let visit = |watch: &SiteWatch| {
            let SiteWatch::Named(site, only) = watch else { return None };
            let is_selected = episode::is_send_point(site)
                && *site == episode::send_point(bytes)
                && only.is_none_or(|it| it == host);
            is_selected.then(|| SiteVisit {
                node: self.nodes[host].id.clone(),
                site: site.clone(),
                function: String::new(),
                file: String::new(),
                line: 0,
                watch: watch.clone(),
            })
        };
        let visits = Vec::from_iter(self.sites.watches.iter().filter_map(visit));
        if !visits.is_empty() {
            self.dispatch(Event::Reached(visits));
        }
    }

    /// Reports a pending site hit. Call this after handling the other outputs of the time slice,
    /// because they happened before the hit.
    pub(super) fn report_site_hit(&mut self) {
        let Some(SiteHit { host, watches, .. }) = self.machine.take_site_hit() else { return };
        let visit = |(watch, site): (SiteWatch, Site)| SiteVisit {
            node: self.nodes[host].id.clone(),
            site: site.name,
            function: site.function.to_string(),
            file: site.file.to_string(),
            line: site.line,
            watch,
        };
        self.dispatch(Event::Reached(watches.into_iter().map(visit).collect()));
    }

    /// The reason why no node has any sites; `None` if some node has sites.
    pub(super) fn why_no_sites(&self) -> Option<String> {
        if self.machine.coverage().any(|(_, mut sites)| sites.next().is_some()) {
            return None;
        }
        let why = match self.files_without_sites().next() {
            _ if self.machine.has_jvm() && !self.sites.rewrites_classes => "`jvm_sites` is false",
            Some(first) => first,
            None if self.machine.has_jvm() => {
                "the JVM loaded no rewritten class, or may not call `System.load`"
            }
            None => "`[sites]` selects none of their code",
        };
        Some(format!("the nodes have no code locations: {why}"))
    }

    /// A JVM's own files have no sites, but that says nothing about its classes.
    fn files_without_sites(&self) -> impl Iterator<Item = &String> {
        let (has_jvm, of_jvm) = (self.machine.has_jvm(), NoSites::Interpreter.to_string());
        let all = self.machine.files_without_sites().iter();
        all.filter(move |it| !(has_jvm && it.ends_with(&of_jvm)))
    }

    /// Writes the code coverage and the episodes, and records the site requests that could not be met.
    pub(super) fn record_sites(&mut self) {
        let mut coverage = CodeCoverage::default();
        for (image, sites) in self.machine.first_hits() {
            let function = |(site, time): (&Site, Option<u64>)| {
                let [name, package, file] =
                    [&site.function, &site.package, &site.file].map(|it| it.to_string());
                let function =
                    Function::new(name, package, file, site.line, site.bytes, time.is_some());
                Function { first_ms: time.unwrap_or(0) / 1_000_000, ..function }
            };
            let functions = sites.filter(|it| it.0.kind == Kind::Entry).map(function).collect();
            let name = image.path.file_name().unwrap_or_default().to_string_lossy();
            let name = name.replace(".jar.so", ".jar");
            coverage.add_binary(&name, functions);
        }
        self.files_without_sites().for_each(|it| coverage.add_unsupported(it.clone()));
        let has_copies = self.sites.rewrites_classes && self.machine.has_jvm();
        let why = self.why_no_sites();
        let is_gone = |name: &&String| self.machine.coverage().all(|it| it.0.find(name).is_empty());
        let gone = self.sites.named.iter().filter(is_gone).map(|name| {
            let why = why.as_deref().unwrap_or("see `whitewater list sites`");
            format!("no code location `{name}` is in the nodes' binaries ({why})")
        });
        let refused = why.iter().filter(|_| self.sites.names_stalls);
        let unmet = Vec::from_iter(
            gone.chain(refused.map(|why| format!("fault stall was never injected: {why}"))),
        );
        let run = &self.sim.launcher.run_dir;
        let episodes = self.sim.coordinator.episodes().and_then(|it| serde_json::to_vec(it).ok());
        self.sim.records.write(|recorder| {
            if let Some(episodes) = episodes {
                results::write_atomically(&run.path().join(episode::FILE_NAME), &episodes)?;
            }
            // A shrunk scenario may lose its stalls, and must still run the same code.
            if has_copies {
                recorder.update(|it| it.scenario.jvm_sites = Some(true))?;
            }
            if !unmet.is_empty() {
                recorder.update(|it| _ = it.unsupported_triggers.splice(..0, unmet))?;
            }
            coverage.write(run)
        });
    }
}

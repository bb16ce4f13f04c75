//! The sites of a machine: which were reached, which are watched, and which hold a thread.

use std::collections::BTreeSet;
use std::hash::{Hash as _, Hasher as _};
use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHasher};

use crate::limits;
use crate::process::table::ProcessIndex;
use crate::random::Random;
use crate::site_watch::{SiteWatch, is_file_site};
use crate::symbols::{Image, Kind, Site};
use crate::time::Nanos;
use crate::tracee::Visit;

/// The index of an image, and of a site in it.
type SiteId = (usize, usize);

/// A hit that a watch selected.
#[derive(Clone, Debug)]
pub struct SiteHit {
    /// The host of the thread.
    pub host: usize,
    /// The site that each selecting watch matched. They differ if sites share an instruction.
    pub watches: Vec<(SiteWatch, Site)>,
}

/// A visit that has been counted.
struct Hold {
    visit: Visit,
    /// The ids of the stalls that hold the thread. If there are none, the thread steps over.
    stalls: Vec<u32>,
    /// The number of the thread that hit the breakpoint last.
    thread: u32,
    /// The number of times that a stalled goroutine has polled for a preemption request.
    polls: u64,
    /// Whether a JVM's scheduler has been told that the thread blocks.
    is_compensated: bool,
}

impl Hold {
    fn new(visit: Visit, thread: u32) -> Hold {
        Hold { visit, stalls: Vec::new(), thread, polls: 0, is_compensated: false }
    }
}

/// What a thread does at a breakpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It continues, and the breakpoint is no longer needed.
    Remove,
    /// It continues, and the breakpoint stays.
    StepOver,
    /// The hit is reported to the machine's caller, which decides whether to stall the thread.
    Report,
    Stall,
}

#[derive(Clone, Copy, Default)]
struct Marks {
    /// When a thread first reached the site in this run.
    reached_at: Option<Nanos>,
    /// The census is still waiting for the site's first hit.
    is_uncounted: bool,
    /// The site was reached during startup, before the census restarted.
    is_startup: bool,
    /// A bit mask of the hosts on which a hit of the site can still fire a [`SiteWatch::New`]. It
    /// is 0 if the census counted the site before the first such watch was set.
    new_on: u64,
}

/// The breakpoints to plant besides those of the watches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Census {
    None,
    /// The breakpoints for a new process on this host. Startup sites are omitted, because they
    /// would otherwise look like rarely executed code.
    AfterStartup(usize),
    All,
}

struct Loaded {
    image: Arc<Image>,
    /// The indices of the sites at each file offset.
    sites_at: FxHashMap<u64, Vec<usize>>,
    marks: Vec<Marks>,
}

#[derive(Default)]
pub(crate) struct Table {
    images: Vec<Loaded>,
    /// The watches and their resolved sites. The list is empty for a [`SiteWatch::New`].
    watches: Vec<(SiteWatch, Vec<SiteId>)>,
    /// Whether a [`SiteWatch::New`] has ever been set.
    has_sampled: bool,
    /// Whether a [`SiteWatch::Counted`] draws a name, which new sites do not shift, or an index.
    pub(crate) draws_by_name: bool,
    holds: Vec<Hold>,
    /// The first hits of the census, with their hosts.
    counted: Vec<(usize, SiteId)>,
    pub(crate) hit: Option<SiteHit>,
    /// The visit and the host of the most recently reported hit.
    reported: Option<(Visit, usize)>,
    /// The names of the sites that were reached during the current survey.
    pub(crate) survey: Option<BTreeSet<String>>,
}

/// A thread's visit of a file operation, which has no address.
fn file_visit(process: ProcessIndex, thread: u32) -> Visit {
    Visit { process, sp: thread.into(), image: usize::MAX, offset: 0 }
}

/// Whether a site is part of the census. Lines and foreign code are present only by request.
fn is_counted(site: &Site) -> bool {
    site.is_in_scope && site.kind != Kind::Line
}

fn bit(host: usize) -> u64 {
    1_u64.checked_shl(host as u32).unwrap_or(0)
}

/// Whether a random watch may select the site. In Go, the site must be preemptible: otherwise a
/// goroutine that is stalled there would block its whole node.
fn may_be_drawn(image: &Image, site: &Site) -> bool {
    image.go.is_none() || site.points.iter().all(|it| it.is_preemptible)
}

/// Hashes the name, so that a draw does not depend on which other sites there are.
fn draw_for(site: &Site, seed: u64) -> Random {
    let mut hasher = FxHasher::default();
    site.name.hash(&mut hasher);
    Random::new(seed ^ hasher.finish())
}

impl Table {
    /// Adds an image, and returns its index.
    pub(super) fn add(&mut self, image: Arc<Image>) -> usize {
        let index = self.images.len();
        let mut sites_at = FxHashMap::<u64, Vec<usize>>::default();
        for (at, site) in image.sites.iter().enumerate() {
            site.points.iter().for_each(|it| sites_at.entry(it.offset).or_default().push(at));
        }
        for (watch, sites) in &mut self.watches {
            if let SiteWatch::Named(name, _) = watch {
                sites.extend(image.find(name).into_iter().map(|site| (index, site)));
            }
        }
        let marks = |site| Marks { is_uncounted: is_counted(site), ..Marks::default() };
        let marks = image.sites.iter().map(marks).collect();
        self.images.push(Loaded { image, sites_at, marks });
        index
    }

    pub(crate) fn image(&self, index: usize) -> &Image {
        &self.images[index].image
    }

    /// The sites of the census by image, each with the time of its first hit.
    pub(crate) fn coverage(
        &self,
    ) -> impl Iterator<Item = (&Image, impl Iterator<Item = (&Site, Option<Nanos>)>)> {
        self.images.iter().map(|Loaded { image, marks, .. }| {
            let sites = image.sites.iter().zip(marks).filter(|(site, _)| is_counted(site));
            (&**image, sites.map(|(site, marks)| (site, marks.reached_at)))
        })
    }

    fn site(&self, (image, site): SiteId) -> &Site {
        &self.image(image).sites[site]
    }

    /// Whether a thread at this offset is at a Go safe point.
    pub(crate) fn is_preemptible(&self, image: usize, offset: u64) -> bool {
        let sites = self.images[image].sites_at.get(&offset).into_iter().flatten();
        let mut points = sites.flat_map(|site| &self.site((image, *site)).points);
        points.any(|it| it.offset == offset && it.is_preemptible)
    }

    /// Whether a host's first hit of this breakpoint may still fire a [`SiteWatch::New`].
    pub(crate) fn is_new_on(&self, Visit { image, offset, .. }: Visit, host: usize) -> bool {
        let Loaded { sites_at, marks, .. } = &self.images[image];
        sites_at[&offset].iter().any(|at| marks[*at].new_on & bit(host) != 0)
    }

    pub(super) fn has_site_at(&self, image: usize, offset: u64) -> bool {
        self.images[image].sites_at.contains_key(&offset)
    }

    /// The sorted offsets of the breakpoints that an image needs.
    pub(super) fn needed(&self, image: usize, census: Census) -> Vec<u64> {
        let is_awaited = |it: &Marks| match census {
            Census::None => false,
            Census::AfterStartup(host) => {
                !it.is_startup && (it.is_uncounted || it.new_on & bit(host) != 0)
            }
            Census::All => it.is_uncounted,
        };
        let marks = self.images[image].marks.iter().enumerate();
        let uncounted = marks.filter(|(_, it)| is_awaited(it)).map(|(site, _)| (image, site));
        let watched = self.watches.iter().flat_map(|it| &it.1).filter(|it| it.0 == image).copied();
        let points = uncounted.chain(watched).flat_map(|site| &self.site(site).points);
        let mut offsets: Vec<u64> = points.map(|it| it.offset).collect();
        offsets.sort_unstable();
        offsets
    }

    /// The sorted offsets of all sites of an image.
    pub(super) fn offsets(&self, image: usize) -> Vec<u64> {
        let mut offsets: Vec<u64> = self.images[image].sites_at.keys().copied().collect();
        offsets.sort_unstable();
        offsets
    }

    pub(crate) fn restart_census(&mut self) {
        for (_, (image, site)) in self.counted.drain(..) {
            let marks = &mut self.images[image].marks[site];
            (marks.is_uncounted, marks.is_startup) = (true, true);
        }
    }

    /// Makes the census wait for every site again, in running processes and in later ones.
    pub(crate) fn begin_survey(&mut self) {
        for Loaded { image, marks, .. } in &mut self.images {
            for (site, marks) in image.sites.iter().zip(marks) {
                (marks.is_uncounted, marks.is_startup) = (is_counted(site), false);
            }
        }
        (self.counted, self.survey) = (Vec::new(), Some(BTreeSet::new()));
    }

    /// Replaces the watches. An unchanged watch keeps its resolved sites. Returns whether a site
    /// was added.
    pub(crate) fn watch(&mut self, watches: &[SiteWatch]) -> bool {
        self.watches.retain(|(watch, _)| watches.contains(watch));
        self.has_sampled |= watches.iter().any(|it| matches!(it, SiteWatch::New { .. }));
        let kept = self.watches.len();
        for watch in watches {
            if !self.watches.iter().any(|it| it.0 == *watch) {
                self.watches.push((watch.clone(), self.resolve(watch)));
            }
        }
        self.watches[kept..].iter().any(|(_, sites)| !sites.is_empty())
    }

    fn resolve(&self, watch: &SiteWatch) -> Vec<SiteId> {
        match *watch {
            SiteWatch::Named(ref name, _) => (0..self.images.len())
                .flat_map(|at| self.image(at).find(name).into_iter().map(move |site| (at, site)))
                .collect(),
            SiteWatch::New { .. } => Vec::new(),
            SiteWatch::Counted { seed, synchronises } => {
                let mut sites: Vec<SiteId> = self.counted.iter().map(|it| it.1).collect();
                let is_entry = |site: &SiteId| self.site(*site).kind == Kind::Entry;
                if synchronises && !sites.iter().all(is_entry) {
                    sites.retain(|site| !is_entry(site));
                }
                if self.draws_by_name {
                    let rank = |site: &SiteId| draw_for(self.site(*site), seed).next();
                    return Vec::from_iter(sites.into_iter().min_by_key(rank));
                }
                let drawn = Random::new(seed).below(sites.len().max(1));
                Vec::from_iter(sites.get(drawn).copied())
            }
        }
    }

    /// Counts a hit, unless the visit has been counted before.
    pub(crate) fn visit(&mut self, visit: Visit, host: usize, thread: u32, now: Nanos) -> Verdict {
        let Visit { image, offset, .. } = visit;
        if let Some(hold) = self.holds.iter_mut().find(|it| it.visit == visit) {
            hold.thread = thread;
            return if hold.stalls.is_empty() { Verdict::StepOver } else { Verdict::Stall };
        }

        let (mut watches, mut is_needed) = (Vec::new(), false);
        let Loaded { image: file, sites_at, marks } = &mut self.images[image];
        for &at in &sites_at[&offset] {
            let (site, is_first) = (&file.sites[at], marks[at].is_uncounted);
            marks[at].reached_at.get_or_insert(now);
            marks[at].is_uncounted = false;
            let is_first = is_first && may_be_drawn(file, site);
            if is_first && self.has_sampled {
                marks[at].new_on = u64::MAX;
            }
            if let Some(survey) = self.survey.as_mut().filter(|_| is_first) {
                survey.insert(site.name.clone());
            }
            let is_new = marks[at].new_on & bit(host) != 0;
            marks[at].new_on &= !bit(host);
            self.counted.extend(is_first.then_some((host, (image, at))));

            for (watch, sites) in &self.watches {
                let is_watched = sites.contains(&(image, at));
                let selects = match *watch {
                    SiteWatch::Named(_, only) => is_watched && only.is_none_or(|it| it == host),
                    SiteWatch::New { seed, one_in } => {
                        is_new && draw_for(site, seed).below(one_in.max(1) as usize) == 0
                    }
                    SiteWatch::Counted { .. } => is_watched,
                };
                if selects && !watches.iter().any(|(other, _)| other == watch) {
                    watches.push((watch.clone(), site.clone()));
                }
                is_needed |= is_watched;
            }
        }

        is_needed |=
            self.holds.iter().any(|it| (it.visit.image, it.visit.offset) == (image, offset));
        if watches.is_empty() && !is_needed {
            return Verdict::Remove;
        }

        self.holds.push(Hold::new(visit, thread));
        if watches.is_empty() {
            return Verdict::StepOver;
        }
        (self.hit, self.reported) = (Some(SiteHit { host, watches }), Some((visit, host)));
        Verdict::Report
    }

    /// Whether a survey or a watch needs the names of file operations.
    pub(crate) fn follows_files(&self) -> bool {
        let is_of_file =
            |it: &SiteWatch| matches!(it, SiteWatch::Named(name, _) if is_file_site(name));
        self.survey.is_some() || self.watches.iter().any(|it| is_of_file(&it.0))
    }

    /// The verdict for a thread that retries a file operation at which it was held.
    pub(crate) fn revisit_file(&mut self, process: ProcessIndex, thread: u32) -> Option<Verdict> {
        let visit = file_visit(process, thread);
        if !self.holds.iter().find(|it| it.visit == visit)?.stalls.is_empty() {
            return Some(Verdict::Stall);
        }
        self.leave(visit);
        Some(Verdict::StepOver)
    }

    /// Counts a file operation that a thread is about to begin.
    pub(crate) fn visit_file(
        &mut self,
        name: String,
        process: ProcessIndex,
        host: usize,
        thread: u32,
    ) -> Verdict {
        let selects = |watch: &&SiteWatch| matches!(watch, SiteWatch::Named(it, only) if *it == name && only.is_none_or(|it| it == host));
        let watches = self.watches.iter().map(|it| &it.0).filter(selects);
        let watches =
            Vec::from_iter(watches.map(|it| (it.clone(), Site::of_file_operation(&name))));
        self.survey.iter_mut().for_each(|it| _ = it.insert(name.clone()));
        if watches.is_empty() {
            return Verdict::StepOver;
        }
        let visit = file_visit(process, thread);
        self.holds.push(Hold::new(visit, thread));
        (self.hit, self.reported) = (Some(SiteHit { host, watches }), Some((visit, host)));
        Verdict::Report
    }

    /// Notes whether a visit is [compensated](crate::jvm::carrier). Returns whether that is a change.
    pub(crate) fn set_compensated(&mut self, visit: Visit, is_compensated: bool) -> bool {
        let hold = self.holds.iter_mut().find(|it| it.visit == visit);
        hold.is_some_and(|it| {
            std::mem::replace(&mut it.is_compensated, is_compensated) != is_compensated
        })
    }

    /// Counts a poll by a stalled goroutine, and returns the time until its next poll.
    pub(crate) fn poll(&mut self, visit: Visit) -> u64 {
        self.holds.iter_mut().filter(|it| it.visit == visit).for_each(|it| it.polls += 1);
        self.poll_interval(visit.process).unwrap_or(limits::GO_STALL_POLL_NS)
    }

    /// The polling interval of a process's stalled goroutines, if it has any. The interval grows,
    /// because a long stall would otherwise cost more CPU time than the rest of the run.
    pub(crate) fn poll_interval(&self, process: ProcessIndex) -> Option<u64> {
        let is_polled =
            |it: &&Hold| it.visit.process == process && it.polls > 0 && !it.stalls.is_empty();
        let polls = self.holds.iter().filter(is_polled).map(|it| it.polls).min()?;
        Some((limits::GO_STALL_POLL_NS * (1 + polls / 8)).min(limits::GO_STALL_POLL_NS_MAX))
    }

    /// Ends a visit, after the thread has executed the instruction at the breakpoint.
    pub(crate) fn leave(&mut self, visit: Visit) {
        self.holds.retain(|it| it.visit != visit);
    }

    /// Forgets the visits of a process that has exited or called `execve`.
    pub(super) fn forget(&mut self, process: ProcessIndex) {
        self.holds.retain(|it| it.visit.process != process);
    }

    /// Holds the thread of the latest hit, if it is on this host. Returns whether it was held.
    pub(crate) fn stall(&mut self, id: u32, host: usize) -> bool {
        let hold = self.holds.iter_mut().find(|it| Some((it.visit, host)) == self.reported);
        hold.map(|it| it.stalls.push(id)).is_some()
    }

    /// Ends a stall. Returns its thread's number, unless another stall still holds the thread.
    pub(crate) fn release(&mut self, id: u32) -> Option<u32> {
        let hold = self.holds.iter_mut().find(|it| it.stalls.contains(&id))?;
        hold.stalls.retain(|it| *it != id);
        hold.stalls.is_empty().then_some(hold.thread)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::symbols::Point;

    /// Site `fN` is at offset N, and every fourth follows an unlock.
    fn table(count: u64) -> Table {
        let site = |offset: u64| Site {
            name: format!("f{offset:04}"),
            kind: if offset.is_multiple_of(4) { Kind::Unlock } else { Kind::Entry },
            function: "f".into(),
            package: "".into(),
            file: "".into(),
            line: 0,
            bytes: 0,
            is_in_scope: true,
            points: vec![Point { offset, is_preemptible: false }],
        };
        let mut table = Table::default();
        table.add(Arc::new(Image {
            path: "".into(),
            sites: (0..count).map(site).collect(),
            go: None,
            carrier_routine: None,
        }));
        table
    }

    fn at(offset: u64, sp: u64) -> Visit {
        Visit { process: 0, sp, image: 0, offset }
    }

    #[test]
    fn a_stall_holds_one_visit_and_lets_others_pass() {
        let mut table = table(2);
        assert!(table.watch(&[SiteWatch::Named("f0001".into(), Some(7))]));
        assert_eq!(table.visit(at(0, 8), 7, 0, 0), Verdict::Remove);
        assert_eq!(table.visit(at(1, 8), 6, 0, 0), Verdict::StepOver, "another host");
        table.leave(at(1, 8));
        assert_eq!(table.visit(at(1, 8), 7, 0, 0), Verdict::Report);
        assert!(table.hit.take().is_some() && !table.stall(1, 6));
        assert!(table.stall(1, 7) && table.stall(2, 7));
        table.watch(&[]);
        assert_eq!(table.visit(at(1, 16), 7, 1, 0), Verdict::StepOver, "another thread");
        table.leave(at(1, 16));
        assert_eq!(table.release(1), None);
        assert_eq!(table.visit(at(1, 8), 7, 3, 0), Verdict::Stall, "the goroutine has migrated");
        assert_eq!(table.release(2), Some(3));
        assert_eq!(table.visit(at(1, 8), 7, 3, 0), Verdict::StepOver);
        table.leave(at(1, 8));
        assert_eq!(table.visit(at(1, 8), 7, 3, 0), Verdict::Remove);
    }

    #[test]
    fn draws_are_by_site_and_not_by_hit() {
        let mut table = table(1_000);
        let reports = |table: &mut Table, offsets: std::ops::Range<u64>, host| {
            let is_reported = |offset: &u64| {
                let verdict = table.visit(at(*offset, 0), host, 0, 0);
                table.leave(at(*offset, 0));
                verdict == Verdict::Report
            };
            offsets.filter(is_reported).count()
        };
        reports(&mut table, 0..200, 0);
        table.watch(&[SiteWatch::New { seed: 1, one_in: 10 }]);
        let sampled = reports(&mut table, 0..800, 0);
        assert!((40..80).contains(&sampled), "{sampled}");
        assert_eq!(reports(&mut table, 0..800, 0), 0, "only a host's first hit counts");
        assert_eq!(reports(&mut table, 0..200, 1), 0, "these are not rare");
        assert_eq!(reports(&mut table, 200..800, 1), sampled);
        let drawn = |synchronises| {
            let draw = |seed| table.resolve(&SiteWatch::Counted { seed, synchronises })[0].1;
            std::collections::BTreeSet::from_iter((0..20_000).map(draw))
        };
        assert!(
            drawn(false).into_iter().eq(0..800) && drawn(true).into_iter().eq((0..800).step_by(4))
        );
        assert_eq!(table.needed(0, Census::All).len(), 200);
        table.restart_census();
        let needed = [Census::All, Census::AfterStartup(0), Census::None]
            .map(|it| table.needed(0, it).len());
        assert_eq!(needed, [1_000, 200, 0]);
        assert_eq!(table.coverage().flat_map(|it| it.1).filter_map(|it| it.1).count(), 800);
    }
}

//! Finds the runs, histories and logs at the paths that the user names.

mod content;
mod etcd_report;
mod folder;
mod links;
mod logs;
mod skipped;
#[cfg(test)]
mod tests;

use std::path::Path;

use results::history::{self, Content, HistorySource};
use results::{RunDir, shown};

use super::logs::Logs;
use etcd_report::is_client_file;
use folder::{Entries, Entry, Location};
use links::Links;
pub(super) use logs::until_interrupted;
use skipped::{Skipped, Why};

/// The history files of a Jepsen test, in order of preference.
const JEPSEN_HISTORIES: [&str; 3] = ["history.edn", "history.txt", "jepsen.log"];

/// Other files that identify a Jepsen test directory.
const JEPSEN_FILES: [&str; 4] = ["jepsen.log", "results.edn", "test.fressian", "test.jepsen"];

/// Jepsen's directory of per-key histories, which duplicate the main history.
const JEPSEN_KEYS: &str = "independent";

/// Jepsen's links to the last test. Some archives hold copies instead.
const JEPSEN_LINKS: [&str; 2] = ["latest", "current"];

/// The argument for standard input, and its path.
const STDIN: [&str; 2] = ["-", "/dev/stdin"];

/// A run or a history to judge.
pub enum Subject {
    Run(RunDir),
    /// A standalone history.
    History(HistorySource),
    /// Logs with state lines.
    Logs(Logs),
}

impl Subject {
    pub fn path(&self) -> &Path {
        match self {
            Subject::Run(run) => run.path(),
            Subject::History(source) => source.name(),
            Subject::Logs(logs) => logs.files[0].name(),
        }
    }

    /// Whether both subjects are histories with the same content.
    fn is_same_as(&self, other: &Subject) -> bool {
        match (self, other) {
            (Subject::History(one), Subject::History(other)) => one.is_same_as(other),
            _ => false,
        }
    }
}

/// The result of searching the paths.
#[derive(Default)]
pub struct Discovery {
    /// In the order of the paths, and sorted by name within each.
    pub subjects: Vec<Subject>,
    skipped: Vec<Skipped>,
    links: Links,
    /// Messages for the paths that could not be searched.
    pub errors: Vec<String>,
    /// A directory of histories or runs was named.
    has_directory: bool,
    /// Whether files are searched for state lines, and those that have some.
    seeks_logs: bool,
    logs: Vec<HistorySource>,
    /// The library whose standard lines are to be judged.
    pub library: Option<cluster::system::observer::Library>,
    /// Whether a library's lines make a file a log.
    seeks_library: bool,
}

impl Discovery {
    /// Searches a path, and records an error if it holds nothing to judge. Archives, and
    /// directories other than runs, are searched recursively.
    pub fn add_path(&mut self, path: &Path) {
        let path = if path == Path::new(STDIN[0]) { Path::new(STDIN[1]) } else { path };
        let before = (self.subjects.len(), self.errors.len());
        if path.is_dir() {
            self.has_directory |= !folder::is_run(path);
            self.folder(path, Location::Disk, path);
            self.follow_links(path);
        } else if let Some((archive, inner)) = in_archive(path) {
            self.has_directory |= inner.as_os_str().is_empty();
            self.archive(archive, inner, path);
        } else if let Some(problem) = etcd_report::refuse_part(path) {
            self.errors.push(problem);
        } else {
            // A file that is named explicitly is always a subject. If it is missing, opening it
            // fails later.
            self.subjects.push(Subject::History(HistorySource::path(path)));
        }
        if before == (self.subjects.len(), self.errors.len()) && !self.seeks_logs {
            self.errors.push(format!(
                "nothing to judge in {}: neither a run directory (with run.json) nor histories, \
                 nor logs with state lines",
                shown(path)
            ));
        }
        self.drop_copies(before.0, path);
    }

    /// Whether to print a table instead of a single verdict.
    pub fn has_several(&self) -> bool {
        self.subjects.len() > 1 || self.has_directory
    }

    /// A note that names the skipped entries.
    pub fn note(&self, is_verbose: bool) -> Option<String> {
        skipped::note(&self.skipped, is_verbose)
    }

    /// Searches the path `named` within an archive, or the whole archive if `named` is empty. `root`
    /// is the path that the user named.
    fn archive(&mut self, archive: &Path, named: &Path, root: &Path) {
        // A client's file in an etcd report selects the whole report.
        let inner = match named.parent().filter(|_| is_client_file(named)).and_then(Path::parent) {
            Some(report) => report,
            None => named,
        };
        let unpacked = match history::unpack(archive, &|name| name.starts_with(inner)) {
            Ok(unpacked) => unpacked,
            // A directory may hold archives of any kind.
            Err(_) if root.is_dir() => {
                return self.skip(archive, Why::Unexamined("an archive that cannot be unpacked"));
            }
            Err(error) => {
                self.errors.push(error.to_string());
                return;
            }
        };
        let (mut folder, mut path) = (&unpacked, archive.to_path_buf());
        for part in inner {
            let Some(next) = folder.folders.get(part) else { break };
            folder = next;
            path.push(part);
        }
        let skipped = self.skipped.len();
        self.folder(&path, Location::Archive(folder), if root.is_dir() { root } else { &path });
        if path != archive.join(inner) {
            // A single file was named, so its siblings are not reported as skipped.
            self.skipped.truncate(skipped);
        }
    }

    fn folder(&mut self, path: &Path, location: Location<'_>, root: &Path) {
        if location.is_run(path) {
            match location {
                Location::Disk => match RunDir::open(path) {
                    Ok(run) => self.run(run),
                    Err(error) => self.errors.push(error.to_string()),
                },
                // The archives among saved runs are copies for an upload.
                Location::Archive(_) if root.is_dir() => {
                    self.skip(path, Why::Unexamined("a run in an archive, to be unpacked first"));
                }
                Location::Archive(_) => self.errors.push(format!(
                    "{}: a run directory cannot be checked inside an archive: unpack it first",
                    shown(path)
                )),
            }
            return;
        }

        if path != root && Location::holds_programs_of_soak(path) {
            return self.skip(path, Why::OtherContent);
        }

        if location.is_run_without_manifest(path) {
            let problem = "a run without its run.json: the harness ended before it wrote one, or \
                           it was lost";
            match (path == root, location) {
                (false, _) => self.skip(path, Why::Unexamined(problem)),
                (true, Location::Archive(_)) => {
                    self.errors.push(format!("{}: {problem}; unpack it first", shown(path)));
                }
                (true, Location::Disk) => self.errors.push(format!(
                    "{}: {problem}; to check only its history: whitewater check {}",
                    shown(path),
                    shown(&path.join("history.jsonl"))
                )),
            }
            return;
        }

        let mut entries = match location.entries(path) {
            Ok(entries) => entries,
            Err(error) => {
                let problem = format!("cannot read the directory {}: {error}", shown(path));
                self.errors.push(problem);
                return;
            }
        };

        match etcd_report::take(path, &mut entries) {
            Ok(report) => self.subjects.extend(report.map(Subject::History)),
            Err(problem) => return self.errors.push(problem),
        }
        if !self.seeks_logs {
            self.jepsen_test(path, &mut entries);
        }

        for (path, entry) in entries {
            if !self.links.has_led_to(&path) {
                self.entry(&path, entry, root);
            }
        }
    }

    /// A run is one subject, so a history that its user has put into it is only named.
    fn run(&mut self, run: RunDir) {
        for path in folder::histories_added_to(&run, &until_interrupted()) {
            self.skip(&path, Why::Unexamined("in a run, to be checked by itself"));
        }
        self.subjects.push(Subject::Run(run));
    }

    fn entry(&mut self, path: &Path, entry: Entry<'_>, root: &Path) {
        match entry {
            Entry::Folder(location) => self.folder(path, location, root),
            Entry::File(Some(source)) => self.file(source, root),
            // It lies outside the part of an archive that was named.
            Entry::File(None) => {}
            Entry::Link => self.links.pending.push_back(path.to_owned()),
            Entry::Special => self.skip(path, Why::Unexamined("not a regular file")),
            Entry::Failed(error) => {
                self.errors.push(format!("cannot stat {}: {error}", shown(path)))
            }
        }
    }

    /// A Jepsen test stores its history in several formats. Selects the best, and drops the rest
    /// from `entries`.
    fn jepsen_test(&mut self, path: &Path, entries: &mut Entries<'_>) {
        let is_own = |entry: &Path| JEPSEN_FILES.contains(&uncompressed_name(entry));
        if !entries.keys().any(|it| is_own(it)) {
            return;
        }

        let mut forms: Vec<(usize, HistorySource)> = Vec::new();
        for (path, entry) in entries.iter() {
            if let (Some(rank), Entry::File(Some(source))) = (jepsen_rank(path), entry) {
                forms.push((rank, source.clone()));
            }
        }
        forms.sort_by_key(|(rank, _)| *rank);
        let log = forms.iter().find(|(rank, _)| JEPSEN_HISTORIES[*rank] == "jepsen.log");
        let log = log.map(|(_, log)| log.clone());
        let mut forms = forms.into_iter().map(|(_, source)| source);
        let is_history =
            |it: &HistorySource| it.content() == Content::History || it.is_unsupported_text();
        let Some(best) = forms.find(is_history) else { return };

        entries.retain(|name, entry| {
            let repeats = jepsen_rank(name).is_some() || *name == path.join(JEPSEN_KEYS);
            // `results.edn` may consist of the operations of a counterexample.
            let is_result = is_own(name)
                && matches!(entry, Entry::File(Some(it)) if it.content() != Content::History);
            match (repeats, is_result) {
                _ if name == best.name() => {}
                (true, _) => self.skip(name, Why::Duplicate("another form of its test's history")),
                (false, true) => self.skip(name, Why::OtherContent),
                (false, false) => return true,
            }
            false
        });
        self.subjects.push(Subject::History(best.with_jepsen_log(log)));
    }

    fn file(&mut self, source: HistorySource, root: &Path) {
        let (path, should_stop) = (&source.name().to_owned(), &until_interrupted());
        // A name alone makes no archive of a history.
        if history::is_archive(path) && !source.is_text(should_stop) {
            return match path.extension().is_some_and(|it| it == "pack") {
                true => self.skip(path, Why::Unexamined("a pack, to be checked by itself")),
                false => self.archive(path, Path::new(""), root),
            };
        }

        if !self.seeks_logs && content::is_history(&source, should_stop) {
            self.subjects.push(Subject::History(source));
        } else if self.seeks_logs && self.is_log(&source, should_stop) {
            self.logs.push(source);
        } else if source.is_packed(should_stop) {
            self.skip(path, Why::Unexamined("a binary format, to be unpacked or exported first"));
        } else {
            self.skip(path, Why::OtherContent);
        }
    }

    /// Drops duplicate histories under `latest` and `current` or in an archive beside the original,
    /// and sorts the new subjects by path.
    fn drop_copies(&mut self, from: usize, root: &Path) {
        let mut new = self.subjects.split_off(from);
        let may_be_copy = |subject: &Subject| {
            let below = subject.path().strip_prefix(root).unwrap_or(Path::new(""));
            let is_archived = root.is_dir() && !subject.path().exists();
            is_archived || below.iter().any(|part| JEPSEN_LINKS.iter().any(|link| part == *link))
        };
        new.sort_by_cached_key(|subject| (may_be_copy(subject), subject.path().to_path_buf()));
        let mut kept: Vec<Subject> = Vec::new();
        for subject in new {
            let is_copy =
                may_be_copy(&subject) && kept.iter().any(|other| subject.is_same_as(other));
            match is_copy {
                true => self.skip(subject.path(), Why::Duplicate("a copy")),
                false => kept.push(subject),
            }
        }
        kept.sort_by_key(|subject| subject.path().to_path_buf());
        self.subjects.append(&mut kept);
    }

    fn skip(&mut self, path: &Path, why: Why) {
        self.skipped.push(Skipped { path: path.to_owned(), why });
    }
}

/// Splits a path into an archive and the path within it.
fn in_archive(path: &Path) -> Option<(&Path, &Path)> {
    let archive = path.ancestors().find(|path| path.is_file())?;
    let inner = path.strip_prefix(archive).ok()?;
    history::is_archive(archive).then_some((archive, inner))
}

/// The rank of a file name in [`JEPSEN_HISTORIES`].
fn jepsen_rank(path: &Path) -> Option<usize> {
    let name = uncompressed_name(path);
    JEPSEN_HISTORIES.iter().position(|form| *form == name)
}

fn uncompressed_name(path: &Path) -> &str {
    let name = path.file_name().and_then(|it| it.to_str()).unwrap_or_default();
    name.strip_suffix(".zst").or(name.strip_suffix(".gz")).unwrap_or(name)
}

//! Finds the runs, histories and logs at the paths that the user names.

mod etcd_report;
mod folder;
mod logs;

use std::path::Path;

use results::history::{self, Content, HistorySource};
use results::{RunDir, shown};

use super::logs::Logs;
use etcd_report::is_client_file;
use folder::{Entries, Entry, Location};
pub(super) use logs::until_interrupted;

/// The suffixes of history files within a directory.
const HISTORY_SUFFIXES: [&str; 6] =
    [".jsonl", ".jsonl.zst", ".jsonl.gz", ".edn", ".edn.zst", ".edn.gz"];

/// Archives are judged only if the user names them, because a directory may hold both a test and
/// its archive.
const ARCHIVE_SUFFIXES: [&str; 5] = [".zip", ".tar", ".tar.gz", ".tgz", ".tar.zst"];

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

/// The maximum number of skipped files that a note lists.
const SKIPPED_SHOWN: usize = 5;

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
    /// Descriptions of the skipped directory entries.
    pub skipped: Vec<String>,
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
        } else if let Some((archive, inner)) = in_archive(path) {
            self.archive(archive, inner);
        } else if let Some(problem) = etcd_report::refuse_part(path) {
            self.errors.push(problem);
        } else {
            // A file that is named explicitly is always a subject. If it is missing, opening it
            // fails later.
            self.subjects.push(Subject::History(HistorySource::path(path)));
        }
        if before == (self.subjects.len(), self.errors.len()) && !self.seeks_logs {
            self.errors.push(format!(
                "nothing to judge in {}: neither a run directory (with run.json) nor histories \
                 ({}), nor logs with state lines",
                shown(path),
                HISTORY_SUFFIXES.join(", ")
            ));
        }
        self.drop_copies(before.0, path);
    }

    /// Whether to print a table instead of a single verdict.
    pub fn has_several(&self) -> bool {
        self.subjects.len() > 1 || self.has_directory
    }

    /// A note that lists the skipped entries.
    pub fn note(&self) -> Option<String> {
        let shown = self.skipped.len().min(SKIPPED_SHOWN);
        let mut names = self.skipped[..shown].join(", ");
        match self.skipped.len() - shown {
            0 => {}
            more => names.push_str(&format!(" and {more} more")),
        }
        (shown > 0).then(|| format!("skipped, not histories: {names}"))
    }

    /// Searches the path `named` within an archive, or the whole archive if `named` is empty.
    fn archive(&mut self, archive: &Path, named: &Path) {
        self.has_directory |= named.as_os_str().is_empty();
        // A client's file in an etcd report selects the whole report.
        let inner = match named.parent().filter(|_| is_client_file(named)).and_then(Path::parent) {
            Some(report) => report,
            None => named,
        };
        let is_wanted = |name: &Path| {
            name.starts_with(inner) && (self.seeks_logs || is_named_like_history(name))
        };
        let unpacked = match history::unpack(archive, &is_wanted) {
            Ok(unpacked) => unpacked,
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
        self.folder(&path, Location::Archive(folder), &path);
        if path != archive.join(inner) {
            // A single file was named, so its siblings are not reported as skipped.
            self.skipped.truncate(skipped);
        }
    }

    fn folder(&mut self, path: &Path, location: Location<'_>, root: &Path) {
        if location.is_run(path) {
            match location {
                Location::Disk => match RunDir::open(path) {
                    Ok(run) => self.subjects.push(Subject::Run(run)),
                    Err(error) => self.errors.push(error.to_string()),
                },
                Location::Archive(_) => self.errors.push(format!(
                    "{}: a run directory cannot be checked inside an archive: unpack it first",
                    shown(path)
                )),
            }
            return;
        }

        if location.is_run_without_manifest(path) {
            let problem = "a run without its run.json: the harness ended before it wrote one, or \
                           it was lost";
            match (path == root, location) {
                (false, _) => self.skip(path, problem),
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
            match entry {
                Entry::Folder(location) => self.folder(&path, location, root),
                Entry::File(source) => self.file(&path, source),
                Entry::Link => self.link(&path, root),
                Entry::Special => self.skip(&path, "not a regular file"),
                Entry::Failed(error) => {
                    self.errors.push(format!("cannot stat {}: {error}", shown(&path)));
                }
            }
        }
    }

    /// A Jepsen test stores its history in several formats. Selects the best, and drops the rest
    /// from `entries`.
    fn jepsen_test(&mut self, path: &Path, entries: &mut Entries<'_>) {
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
        let is_test = JEPSEN_FILES.iter().any(|name| entries.contains_key(&path.join(name)));
        self.subjects.push(Subject::History(best.with_jepsen_log(log)));
        entries.retain(|path, _| jepsen_rank(path).is_none());
        if is_test {
            JEPSEN_FILES.iter().for_each(|name| drop(entries.remove(&path.join(name))));
            entries.remove(&path.join(JEPSEN_KEYS));
        }
    }

    fn file(&mut self, path: &Path, source: Option<HistorySource>) {
        let may_be_log = self.seeks_logs && !is_named_like_archive(path);
        let is_log = |it: &HistorySource| {
            self.is_log(it, &logs::until_interrupted()) || it.is_unsupported_text()
        };
        if let Some(log) = source.as_ref().filter(|it| may_be_log && is_log(it)) {
            return self.logs.push(log.clone());
        }

        let source = source.filter(|_| has_history_suffix(path));
        match source.map(|source| (source.content(), source)) {
            None if is_named_like_archive(path) => {
                self.skip(path, "an archive, to be checked by itself");
            }
            None => self.skip(path, ""),
            // A malformed file is reported when it is judged.
            Some((Content::History | Content::Unclear, source)) => {
                self.subjects.push(Subject::History(source));
            }
            Some((Content::SomethingElse, _)) => self.skip(path, "its lines are not events"),
        }
    }

    /// Symbolic links are not followed, because they may form cycles. A link within `root`, such as
    /// `latest`, is skipped silently, because its target is found anyway.
    fn link(&mut self, path: &Path, root: &Path) {
        match (std::fs::canonicalize(path), std::fs::canonicalize(root)) {
            (Ok(target), Ok(root)) if target.starts_with(&root) => {}
            (Ok(_), _) => self.skip(path, "a link, which is not followed"),
            (Err(_), _) => self.skip(path, "a dangling link"),
        }
    }

    /// Drops duplicate histories under `latest` and `current`, and sorts the new subjects by path.
    fn drop_copies(&mut self, from: usize, root: &Path) {
        let mut new = self.subjects.split_off(from);
        let is_linked = |subject: &Subject| {
            let below = subject.path().strip_prefix(root).unwrap_or(Path::new(""));
            below.iter().any(|part| JEPSEN_LINKS.iter().any(|link| part == *link))
        };
        new.sort_by_key(|subject| (is_linked(subject), subject.path().to_path_buf()));
        let mut kept: Vec<Subject> = Vec::new();
        for subject in new {
            let is_copy = is_linked(&subject) && kept.iter().any(|other| subject.is_same_as(other));
            if !is_copy {
                kept.push(subject);
            }
        }
        kept.sort_by_key(|subject| subject.path().to_path_buf());
        self.subjects.append(&mut kept);
    }

    fn skip(&mut self, path: &Path, why: &str) {
        let path = shown(path);
        self.skipped.push(if why.is_empty() { path } else { format!("{path} ({why})") });
    }
}

/// Splits a path into an archive and the path within it.
fn in_archive(path: &Path) -> Option<(&Path, &Path)> {
    let archive = path.ancestors().find(|path| path.is_file())?;
    let inner = path.strip_prefix(archive).ok()?;
    history::is_archive(archive).then_some((archive, inner))
}

fn has_history_suffix(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // `._NAME` is an AppleDouble metadata file.
    !name.starts_with("._") && HISTORY_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

fn is_named_like_archive(path: &Path) -> bool {
    let name = path.to_string_lossy();
    ARCHIVE_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
}

/// Whether a file in an archive may be a history, by its name.
fn is_named_like_history(path: &Path) -> bool {
    has_history_suffix(path) || is_client_file(path) || jepsen_rank(path).is_some()
}

/// The rank of a file name in [`JEPSEN_HISTORIES`].
fn jepsen_rank(path: &Path) -> Option<usize> {
    let name = path.file_name()?.to_str()?;
    let name = name.strip_suffix(".zst").or(name.strip_suffix(".gz")).unwrap_or(name);
    JEPSEN_HISTORIES.iter().position(|form| *form == name)
}

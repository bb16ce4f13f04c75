//! The directory layout of an etcd robustness report: `client-N/operations.json`,
//! `client-N/watch.json`, and the members' data directories `server-NAME/`.

use std::path::Path;

use results::history::HistorySource;
use results::shown;

use super::folder::{Entries, Entry, Location};

const OPERATIONS: [&str; 3] = ["operations.json", "operations.json.zst", "operations.json.gz"];
const WATCHES: [&str; 3] = ["watch.json", "watch.json.zst", "watch.json.gz"];

/// Removes the parts of a report from a directory's entries, and joins them into one history.
///
/// # Errors
/// A client's directory cannot be read. Without its writes, the other clients' reads would look
/// like violations.
pub fn take(path: &Path, entries: &mut Entries<'_>) -> Result<Option<HistorySource>, String> {
    let (mut operations, mut watches, mut unread) = (Vec::new(), Vec::new(), Vec::new());
    let (mut clients, mut problem) = (Vec::new(), None);
    for (folder, entry) in entries.iter().filter(|(folder, _)| has_prefix(folder, "client-")) {
        let location = match entry {
            Entry::Folder(location) => *location,
            Entry::Link if !folder.is_file() => Location::Disk,
            _ => continue,
        };
        let files = location.entries(folder).unwrap_or_else(|error| {
            problem = Some(format!("cannot read the directory {}: {error}", shown(folder)));
            Entries::new()
        });

        let [requests, watched] = client_files(location, folder);
        if requests.is_some() || watched.is_some() {
            clients.push(folder.clone());
            let others = files.keys().filter(|file| !is_client_file(file));
            unread.extend(others.map(|file| shown(file.strip_prefix(path).unwrap_or(file))));
        }
        for empty in requests.iter().chain(&watched).filter(|file| file.is_empty()) {
            let name = empty.name().strip_prefix(path).unwrap_or(empty.name());
            unread.push(format!("{} (empty)", shown(name)));
        }

        operations.extend(requests);
        watches.extend(watched);
    }

    if clients.is_empty() {
        return Ok(None);
    }
    if let Some(problem) = problem {
        return Err(problem);
    }

    entries.retain(|path, entry| {
        let is_server =
            has_prefix(path, "server-") && matches!(entry, Entry::Folder(_) | Entry::Link);
        if is_server {
            unread.push("the WALs and databases in server-*".to_owned());
        }
        !is_server && clients.binary_search(path).is_err()
    });

    operations.append(&mut watches);
    Ok(Some(HistorySource::joined(path, operations).with_unread(unread)))
}

/// Whether a path names a client's operations or watches.
pub fn is_client_file(path: &Path) -> bool {
    OPERATIONS.iter().chain(&WATCHES).any(|name| path.ends_with(name))
        && path.parent().is_some_and(|folder| has_prefix(folder, "client-"))
}

/// The error for a file that is only a part of a report.
pub fn refuse_part(path: &Path) -> Option<String> {
    if !is_client_file(path) {
        return None;
    }
    let report = match path.parent()?.parent()? {
        here if here.as_os_str().is_empty() => Path::new("."),
        report => report,
    };
    let entries = Location::Disk.entries(report).ok()?;
    let folders = entries.keys().filter(|folder| has_prefix(folder, "client-"));
    let counts =
        folders.map(|folder| client_files(Location::Disk, folder).iter().flatten().count());
    let part = match counts.filter(|count| *count > 0).collect::<Vec<_>>().as_slice() {
        [] | [1] => return None,
        [_] => "a client's operations and watches are one history".to_owned(),
        all => format!(
            "the operations of one client out of {}, whose reads depend on the others' writes",
            all.len()
        ),
    };
    Some(format!(
        "{}: {part}; check them together: whitewater check {}",
        shown(path),
        shown(report)
    ))
}

fn client_files(location: Location<'_>, folder: &Path) -> [Option<HistorySource>; 2] {
    [OPERATIONS, WATCHES].map(|names| names.iter().find_map(|name| location.file(folder, name)))
}

fn has_prefix(path: &Path, prefix: &str) -> bool {
    path.file_name().is_some_and(|name| name.to_string_lossy().starts_with(prefix))
}

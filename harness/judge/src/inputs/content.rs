//! Tells the histories in a directory from its other files.
//!
//! The reader that judges a named file decides. A history that it cannot read must still be
//! reported, so a file also counts if it looks like a damaged one.

use std::path::Path;

use checker::value::Value;
use results::ShouldStop;
use results::history::{Content, HistoryReader, HistorySource};

/// Extensions that declare a history, even if the file is empty or damaged beyond recognition.
const EXTENSIONS: [&str; 2] = [".jsonl", ".edn"];
const COMPRESSIONS: [&str; 5] = [".gz", ".zst", ".xz", ".bz2", ".lz4"];

/// The first field of an event lies within this many bytes.
const FIRST_EVENT_BYTES: u64 = 256;

/// Whether a file is a history, however damaged, or cannot be read and so may be one.
pub fn is_history(source: &HistorySource, should_stop: &ShouldStop) -> bool {
    looks_like_history(source, should_stop)
        || match HistoryReader::open_source(source, should_stop) {
            // A server's log in JSON may have the fields `process` and `type` too. Its record is read
            // as a transaction without a value.
            Ok(mut events) => events
                .next()
                .and_then(Result::ok)
                .is_some_and(|event| &*event.f != "txn" || event.value != Value::Null),
            Err(error) => !matches!(error, results::Error::Line { .. }),
        }
}

fn looks_like_history(source: &HistorySource, should_stop: &ShouldStop) -> bool {
    // A manual or a program may quote a few operations.
    if source.is_mostly_operations(should_stop) {
        return true;
    }

    let content = source.content();
    if content == Content::SomethingElse {
        return false;
    }
    let has_process = ["\"process\":", ":process "];
    let is_cut_event = || {
        content == Content::Unclear
            && has_process.iter().any(|it| source.contains(it, FIRST_EVENT_BYTES, should_stop))
    };
    is_declared(source.name())
        || source.is_structured(should_stop)
            && (is_cut_event() || source.has_operations(should_stop))
}

fn is_declared(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let plain = COMPRESSIONS.iter().find_map(|it| name.strip_suffix(it)).unwrap_or(&name);
    // `._NAME` is an AppleDouble metadata file, and Clojure's libraries have resources in EDN.
    let is_in_jar = path.ancestors().any(|it| it.extension().is_some_and(|it| it == "jar"));
    !name.starts_with("._") && !is_in_jar && EXTENSIONS.iter().any(|it| plain.ends_with(it))
}

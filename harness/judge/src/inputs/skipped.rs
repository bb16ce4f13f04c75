//! The entries of directories that are not judged, and the note that names them.

use std::path::PathBuf;

use results::shown;

/// A Jepsen store has thousands of files that are no histories, so a brief note names this many.
const HARMLESS_SHOWN: usize = 5;

pub struct Skipped {
    pub path: PathBuf,
    pub why: Why,
}

#[derive(Clone, Copy)]
pub enum Why {
    /// It was read, and is neither a history nor a log.
    OtherContent,
    /// Its content is judged under another name.
    Duplicate(&'static str),
    /// It was not examined, and may hide a violation.
    Unexamined(&'static str),
}

/// Names every unexamined entry, and the first few others unless `is_verbose` is set.
pub fn note(skipped: &[Skipped], is_verbose: bool) -> Option<String> {
    let (mut names, mut harmless) = (Vec::new(), 0);
    for Skipped { path, why } in skipped {
        let is_harmless = !matches!(why, Why::Unexamined(_));
        harmless += usize::from(is_harmless);
        match why {
            _ if is_harmless && harmless > HARMLESS_SHOWN && !is_verbose => {}
            Why::OtherContent => names.push(shown(path)),
            Why::Duplicate(why) | Why::Unexamined(why) => {
                names.push(format!("{} ({why})", shown(path)));
            }
        }
    }

    let rest = match skipped.len() - names.len() {
        0 => String::new(),
        more => format!(" and {more} more, which --verbose names"),
    };
    (!names.is_empty()).then(|| format!("skipped, not histories: {}{rest}", names.join(", ")))
}

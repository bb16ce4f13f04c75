//! What tells two fatal errors apart that have the same message, once its numbers are gone.
//!
//! Most numbers of a message vary between runs, such as an index or an address, but an error code does
//! not. A server may also end every fatal error with the same line, after one that gives the reason.

use std::sync::LazyLock;

use cluster::host::crash_log::LAST_LINE;
use regex_lite::Regex;

use super::text;

const CODE: &str = "with code ";
const AFTER: &str = "after: ";

/// The words of a message that only says that the process ends, or how severe that is.
const EXIT_WORDS: &str = "abort aborted aborting called code crit critical die down due emerg err error exit \
    exited exiting fatal halt halting last line now panic process server shutdown shutting status stopping \
    system terminating the to unrecoverable with";

/// The detail of a crash with this message, which follows the line `previous`. `exit_code` is that of
/// a process that chose it.
pub fn of(message: &str, previous: Option<&str>, exit_code: Option<&str>) -> String {
    let is_generic = is_generic(message);
    let mut codes = codes(message);
    if codes.is_empty() {
        codes.extend(exit_code.filter(|it| is_generic || is_chosen(it)));
    }

    // Any line may happen to precede a message that speaks for itself.
    let reason =
        previous.filter(|it| is_generic && is_error(it) || is_fatal(it) && is_fatal(message));
    let error = previous.filter(|it| is_error(it) && (is_generic || is_fatal(message)));
    codes.extend(error.into_iter().flat_map(self::codes));
    codes.dedup();

    let codes = (!codes.is_empty()).then(|| format!("{CODE}{}", codes.join(", ")));
    let reason = reason.map(|it| format!("{AFTER}{}", text::of(it).replace(['[', ']'], "")));
    Vec::from_iter(codes.into_iter().chain(reason)).join("; ")
}

/// The detail of an abort without a diagnostic, whose helper may have logged a code last.
pub fn of_abort(log: &[String]) -> String {
    let last = log.last().filter(|it| is_generic(it) && !codes(it).is_empty());
    last.map_or_default(|it| of(it, None, None))
}

/// Splits the text of a cause from its detail, which is in brackets.
pub fn split(cause: &str) -> (&str, &str) {
    let parts = cause.strip_suffix(']').and_then(|it| it.rsplit_once(" ["));
    parts.filter(|(_, it)| it.starts_with(CODE) || it.starts_with(AFTER)).unwrap_or((cause, ""))
}

/// The numbers that a message calls codes. After a bare `ERROR`, a number may be a time or a process.
pub fn codes(message: &str) -> Vec<&str> {
    static CODES: LazyLock<Regex> = LazyLock::new(|| {
        let named = r#"(?i:errno|\b(?:err|error|exit|status|return)?_?code|\bstatus|\brc|os error)["']?[ :=(]{1,3}"#;
        let called = r"(?i:exit|abort|\berr|\berror|\bret)[(=]|\b(?:[Ee]rror|exit|returned) ";
        let number = r"-?(?:0x[0-9a-fA-F]{1,8}|[0-9]{1,5})";
        let inner = format!(r#"(?:{named}|{called})({number})(?:$|[ ,;)\]"]|[.:](?:$| ))"#);
        // At the end of a message, a small negative number is a return value.
        let pattern = format!(
            r"{inner}|(?:(?:: |\(|\berr )(-[0-9]{{1,3}})\)?|(?i:\berror): ([0-9]{{1,3}}))\.?$"
        );
        Regex::new(&pattern).expect("a constant pattern")
    });
    let message = message.trim_end_matches(LAST_LINE);
    let message = &message[..message.floor_char_boundary(text::INPUT_BYTES_MAX)];
    CODES
        .captures_iter(message)
        .filter_map(|it| Some(it.iter().skip(1).flatten().next()?.as_str()))
        .collect()
}

/// Whether an exit code says more than that a process has failed, panicked or died of a signal.
fn is_chosen(exit_code: &str) -> bool {
    !matches!(exit_code.parse(), Ok(0..=2 | 101 | 128..=192))
}

fn is_generic(message: &str) -> bool {
    let message = text::of(message).to_lowercase();
    let mut words = message.split(|it: char| !it.is_alphabetic()).filter(|it| it.len() > 1);
    words.all(|word| EXIT_WORDS.split(' ').any(|it| it == word))
}

fn is_fatal(line: &str) -> bool {
    has_word(line, &["fatal", "fatl", "ftl", "crit", "critical", "emerg"])
}

fn is_error(line: &str) -> bool {
    is_fatal(line) || has_word(line, &["error", "err", "erro", "severe"])
}

fn has_word(line: &str, words: &[&str]) -> bool {
    line.split(|it: char| !it.is_alphabetic())
        .any(|word| words.iter().any(|it| word.eq_ignore_ascii_case(it)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_is_kept_and_an_index_or_an_address_is_not() {
        for (message, expected) in [
            ("fatal: system_exit(-22)", &["-22"][..]),
            ("cannot write entry 71: Input/output error (os error 5)", &["5"]),
            ("OSError: [Errno 28] No space left", &["28"]),
            ("append at 9 failed with error 17.", &["17"]),
            (r#"{"msg":"sync failed","code":-3,"index":40}"#, &["-3"]),
            ("fatal: raft stopped: -22", &["-22"]),
            ("storage failed (-5) [last line]", &["-5"]),
            ("append returned 4, so fatal error: 22", &["4", "22"]),
            ("12:00:01 ERROR 4711 entry 9 at 0x7f3a00c0 is missing", &[]),
            ("error: 3 is gone; cannot decode 17 bytes", &[]),
            ("status 10.0.0.1:80, error 2023-11-14", &[]),
        ] {
            assert_eq!(codes(message), expected, "{message}");
        }
    }

    #[test]
    fn the_line_before_counts_only_if_it_gives_the_reason() {
        let detail = |previous, message| of(message, Some(previous), Some("3"));
        assert_eq!(detail("ERROR term 7 fell", "exiting"), "with code 3; after: ERROR term # fell");
        assert_eq!(
            detail("[FATAL] no log", "fatal: cannot recover"),
            "with code 3; after: FATAL no log"
        );
        assert_eq!(
            of("fatal: cannot recover", Some("ERROR append: rc=-22"), Some("1")),
            "with code -22"
        );
        assert_eq!(detail("INFO elected", "fatal: exit(1)"), "with code 1");
        assert_eq!(detail("ERROR n2 is slow", "fatal: cannot recover"), "with code 3");
    }
}

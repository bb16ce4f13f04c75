//! Decides whether the report of an uncaught error in a node's log is no finding of `log-alarms`.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::PathBuf;

use cluster::host::crash_log::{self, ErrorKind, ErrorPage, Uncaught, java};
use cluster::manifest::Manifest;
use protocol::NodeId;
use results::RunDir;
use results::fault_log::{FaultEvent, FaultOp};
use serde_json::Value as Json;

use super::Clock;
use crate::signature::Signature;

/// The time of a log line is known only roughly, and a probe that was given up before the start may
/// be accepted after it.
const SLACK_NS: u64 = 1_000_000_000;

/// The evidence about one node.
pub struct Excuses<'a> {
    manifest: &'a Manifest,
    node: NodeId,
    /// The crashes of its processes, which the rules for exits have judged.
    crashes: Vec<Signature>,
    /// When a fault, a crash or a timeout first broke connections.
    first_disconnection: Option<u64>,
    time_of: Clock<'a>,
    history: PathBuf,
    /// The error pages with which it answered our clients.
    error_pages: OnceCell<BTreeSet<ErrorPage>>,
}

impl<'a> Excuses<'a> {
    pub fn of(
        run: &RunDir,
        manifest: &'a Manifest,
        faults: &[FaultEvent],
        node: &NodeId,
        time_of: Clock<'a>,
    ) -> Excuses<'a> {
        let internal = &manifest.internal;
        let exits = manifest.exits.iter().filter(|it| it.node == *node);
        let children = internal.child_crashes.iter().filter(|it| it.crash.node == *node);
        let messages = internal.crash_messages.get(node).into_iter().flatten();

        let mut crashes = Vec::from_iter(messages.map(|it| Signature::of_message(it)));
        crashes.extend(exits.map(|it| Signature::of_exit(&it.status, &it.log_tail)));
        crashes.extend(children.map(|it| Signature::of_exit(&it.crash.signal, &it.log_tail)));

        let injections = faults.iter().filter(|it| it.op == FaultOp::Inject).map(|it| it.time);
        let peers_crashes = manifest.exits.iter().map(|it| it.time);
        let first_disconnection =
            injections.chain(peers_crashes).chain(internal.first_timeout).min();
        let (node, history, error_pages) = (node.clone(), run.history(), OnceCell::new());
        Excuses { manifest, node, crashes, first_disconnection, time_of, history, error_pages }
    }

    /// What remains of the report at this offset of the log. `message` identifies its error.
    pub fn apply(
        &self,
        kind: Uncaught,
        offset: u64,
        report: &[String],
        message: &str,
    ) -> Option<Uncaught> {
        let (Excuses { manifest, node, .. }, kind) = (self, self.by_replies(kind, report)?);
        let is_allowed = |it: &String| has_words(message, it) || has_words(&report[0], it);
        if manifest.internal.allow_uncaught.iter().any(is_allowed) {
            return None;
        }

        // A shell's words for the death of a process do not say which crash they are about.
        let is_anonymous = kind == Uncaught::Process && crash_log::identify_first(report).is_none();
        let own = Signature::of_message(message);
        if self.crashes.iter().any(|it| it.has_part(&own) || is_anonymous) {
            return None;
        }

        let error = crash_log::kind_of_error(report);
        if manifest.suppressed_output.iter().any(|it| it.covers(node, offset)) {
            // A program that wraps a memory fault in an exception of its own has handled it.
            let outermost = java::exception(&report[0]).map_or(error, ErrorKind::of);
            return Some(kind)
                .filter(|it| *it == Uncaught::Error && outermost == ErrorKind::MemoryFault);
        }

        let mut shutdowns = manifest.internal.shutdowns.get(node).into_iter().flatten();
        match error {
            _ if error.may_follow_shutdown() && shutdowns.any(|it| it.covers(offset)) => None,
            // Probes and clients close their connections in every run.
            ErrorKind::EndOfStream => None,
            ErrorKind::LostConnection if self.have_disconnected(offset) => None,
            // A client program may drop a connection without our knowledge.
            ErrorKind::LostConnection => Some(Uncaught::Hazard),
            // A stack seldom shows whether a stream belongs to a socket or to a file.
            ErrorKind::EndOfInput if mentions_socket(report) => Some(Uncaught::Hazard),
            _ => Some(kind),
        }
    }

    /// The log of Node.js does not show who caught an error, but the reply to its request may.
    fn by_replies(&self, kind: Uncaught, report: &[String]) -> Option<Uncaught> {
        let own_page = || self.error_pages().iter().find(|it| it.quotes(report));
        let may_be_of_allowed = |page: &ErrorPage| {
            page.lacks_stack() && !self.manifest.internal.allow_uncaught.is_empty()
        };

        match kind {
            Uncaught::Error | Uncaught::Process => Some(kind),
            _ if own_page().is_some_and(may_be_of_allowed) => Some(Uncaught::Hazard),
            _ if own_page().is_some() => Some(Uncaught::Error),
            Uncaught::Hazard => Some(kind),
            Uncaught::Logged => {
                self.error_pages().iter().any(ErrorPage::hides_error).then_some(Uncaught::Hazard)
            }
        }
    }

    fn error_pages(&self) -> &BTreeSet<ErrorPage> {
        self.error_pages.get_or_init(|| {
            // The checks of the history report one that cannot be read.
            let lines =
                File::open(&self.history).into_iter().flat_map(|it| BufReader::new(it).lines());
            let lines = lines.map_while(Result::ok).filter(|it| it.contains(ErrorPage::MARK));
            let events = lines.filter_map(|it| serde_json::from_str::<Json>(&it).ok());
            let own = events.filter(|it| it["node"] == self.node.as_str());
            own.filter_map(|it| ErrorPage::of(it["error"].as_str()?)).collect()
        })
    }

    /// Whether our records explain a lost connection at this offset of the log.
    fn have_disconnected(&self, offset: u64) -> bool {
        let Some(time) = (self.time_of)(&self.node, offset) else {
            return self.first_disconnection.is_some();
        };
        // The nodes do not begin to listen at the same moment.
        let is_starting = self.manifest.times.ready.is_none_or(|it| time <= it + SLACK_NS);
        is_starting || self.first_disconnection.is_some_and(|it| it <= time + SLACK_NS)
    }
}

fn mentions_socket(report: &[String]) -> bool {
    let mut stack = report[1..].iter().take_while(|it| it.starts_with([' ', '\t']));
    stack.any(|it| it.to_lowercase().contains("socket"))
}

/// Whether a text has these words, and not only their letters. A capital begins a word of a class's name.
fn has_words(text: &str, words: &str) -> bool {
    text.match_indices(words).any(|(at, _)| {
        let (before, after) = (&text[..at], &text[at + words.len()..]);
        let is_split_before =
            before.ends_with(char::is_alphabetic) && words.starts_with(char::is_lowercase);
        let is_split_after =
            after.starts_with(char::is_lowercase) && words.ends_with(char::is_alphabetic);
        !is_split_before && !is_split_after
    })
}

#[cfg(test)]
mod tests {
    use cluster::manifest::Shutdown;
    use results::CheckVerdict::{self, Unknown, Valid, Violation};
    use results::suppressed_output::SuppressedOutput;

    use super::super::tests::{check_with, check_with_history};
    use super::*;

    const PANIC: &str = "thread 'a' panicked at a.rs:1:2:\ngap after 7\n";

    fn died_of(exception: &str) -> String {
        format!("Exception in thread \"a\" {exception}\n\tat a.Log.onClosed(Log.java:3)\n")
    }

    fn verdict(log: &str, change: impl FnOnce(&mut Manifest)) -> CheckVerdict {
        check_with(Some(log), change).verdict
    }

    #[test]
    fn the_error_page_of_express_shows_that_an_assertion_has_escaped() {
        let awaited = "AssertionError: 'k' is lost\n    at put (/a.js:1:2)\n";
        let direct = &*format!("{awaited}    at run (/node_modules/router/layer.js:3:4)\n");
        let page = |text: &str| {
            "timeout: HTTP 500: <!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n\
             <title>Error</title>\n</head>\n<body>\n<pre>"
                .to_owned()
                + text
        };
        let own = page("AssertionError: &#39;k&#39; is lost<br> &nbsp; &nbsp;at put (/a");

        for (node, reply, expected) in [
            ("n1", own.clone(), [Violation, Violation]),
            ("n2", own.clone(), [Unknown, Valid]),
            ("n1", own.replace("put", "get"), [Unknown, Valid]),
            ("n1", own.replace("500", "400"), [Unknown, Valid]),
            ("n1", own.replace("<!DOCTYPE html>", ""), [Unknown, Valid]),
            ("n1", page("Internal Server Error</pre>"), [Unknown, Unknown]),
        ] {
            let history = serde_json::json!({ "node": node, "error": reply }).to_string();
            let verdict = |log| check_with_history(Some(log), &history, |_| {}).verdict;
            assert_eq!([direct, awaited].map(verdict), expected, "{reply}");
        }

        let cut = serde_json::json!({ "node": "n1", "error": page("AssertionError: &#39;k") });
        for (allowed, expected) in [(vec![], Violation), (vec!["is known".to_owned()], Unknown)] {
            let allow = |it: &mut Manifest| it.internal.allow_uncaught = allowed;
            assert_eq!(
                check_with_history(Some(awaited), &cut.to_string(), allow).verdict,
                expected
            );
        }
    }

    #[test]
    fn a_dead_thread_is_a_violation_unless_the_system_file_names_its_error() {
        let python = "Exception in thread a:\nTraceback (most recent call last):\n  File \"a.py\", line 1, in f\nlog.Gap: gap\n";
        for log in [PANIC, python, &died_of("a.Broken: gap")] {
            let allowing =
                |text: &str| verdict(log, |it| it.internal.allow_uncaught = vec![text.into()]);
            assert_eq!(
                ["gap", "ap", "AssertionError"].map(allowing),
                [Valid, Violation, Violation],
                "{log}"
            );
        }
        let chained = format!(
            "{python}\nDuring handling of the above exception, another exception occurred:\n\n{}",
            python.split_once('\n').unwrap().1.replace("log.Gap: gap", "KeyError: 7")
        );
        assert_eq!(
            verdict(&chained, |it| it.internal.allow_uncaught = vec!["gap".into()]),
            Violation
        );
        assert_eq!(verdict(python.split_once('\n').unwrap().1, |_| ()), Valid);
    }

    #[test]
    fn a_crash_accounts_only_for_its_own_report() {
        let after = |log: &str, message: &str| {
            verdict(log, |it| {
                it.internal.crash_messages = [("n1".into(), vec![message.into()])].into()
            })
        };
        assert_eq!(after(PANIC, "thread 'b' panicked at a.rs:1:2: gap after 9"), Valid);
        assert_eq!(after(PANIC, "thread 'a' panicked at a.rs:1:2: no peer"), Violation);

        let of_child = "panic: gap\n\ngoroutine 1 [running]:\nmain.f()\n";
        assert_eq!(
            ["panic: gap", "panic: no peer"].map(|it| after(of_child, it)),
            [Valid, Unknown]
        );
    }

    #[test]
    fn a_timeout_excuses_only_a_lost_connection() {
        let after = |timeout, exception: &str| {
            verdict(&died_of(exception), |it| it.internal.first_timeout = timeout)
        };
        let reset = "java.net.SocketException: Connection reset";
        assert_eq!([Some(1), None].map(|it| after(it, reset)), [Valid, Unknown]);
        for other in ["java.lang.InterruptedException", "java.lang.AssertionError: Broken pipe"] {
            assert_eq!(after(Some(1), other), Violation, "{other}");
        }
    }

    #[test]
    fn only_a_socket_may_end_in_any_run() {
        let of_file = died_of("java.io.EOFException");
        let of_socket = of_file.replace("a.Log.", "a.SocketReader.");
        let of_stream = died_of("asyncio.IncompleteReadError");
        let found = [of_stream, of_socket, of_file].map(|it| verdict(&it, |_| ()));
        assert_eq!(found, [Valid, Unknown, Violation]);
    }

    #[test]
    fn a_disk_error_excuses_no_memory_fault() {
        let after_error = |exception: &str| {
            let output = SuppressedOutput::new("n1".into(), 0, 0, [0; 2]);
            verdict(&died_of(exception), |it| it.suppressed_output = vec![output])
        };
        let errors = ["java.lang.AssertionError", "a.Gap", "java.lang.NullPointerException"];
        assert_eq!(errors.map(after_error), [Valid, Valid, Violation]);
    }

    #[test]
    fn a_shutdown_excuses_only_a_thread_that_it_interrupts() {
        let stopped_at = |from: u64, exception: &str| {
            let shutdowns = [("n1".into(), vec![Shutdown { from, ..Shutdown::default() }])];
            verdict(&died_of(exception), |it| it.internal.shutdowns = shutdowns.into())
        };
        assert_eq!(
            [0, 500].map(|from| stopped_at(from, "java.lang.InterruptedException")),
            [Valid, Violation]
        );
        for defect in [
            "a.Gap",
            "java.lang.AssertionError: Closed",
            "java.lang.NullPointerException: isClosed",
        ] {
            assert_eq!(stopped_at(0, defect), Violation, "{defect}");
        }
    }
}

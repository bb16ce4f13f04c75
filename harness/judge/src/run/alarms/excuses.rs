//! Decides whether the report of an uncaught error in a node's log is no finding of `log-alarms`.

use cluster::host::crash_log::{self, Uncaught};
use cluster::manifest::{Manifest, Shutdown};
use protocol::NodeId;

use crate::signature::Signature;

/// The evidence about one node.
pub struct Excuses {
    /// The system file's `allow_uncaught`.
    allowed: Vec<String>,
    /// The crashes of its processes, which the rules for exits have judged.
    crashes: Vec<Signature>,
    shutdowns: Vec<Shutdown>,
}

impl Excuses {
    pub fn of(manifest: &Manifest, node: &NodeId) -> Excuses {
        let internal = &manifest.internal;
        let exits = manifest.exits.iter().filter(|it| it.node == *node);
        let children = internal.child_crashes.iter().filter(|it| it.crash.node == *node);
        let messages = internal.crash_messages.get(node).into_iter().flatten();

        let mut crashes = Vec::from_iter(messages.map(|it| Signature::of_message(it)));
        crashes.extend(exits.map(|it| Signature::of_exit(&it.status, &it.log_tail)));
        crashes.extend(children.map(|it| Signature::of_exit(&it.crash.signal, &it.log_tail)));
        Excuses {
            allowed: internal.allow_uncaught.clone(),
            crashes,
            shutdowns: internal.shutdowns.get(node).cloned().unwrap_or_default(),
        }
    }

    /// Whether one applies to the report at this offset of the log. `message` identifies its error.
    pub fn cover(&self, kind: Uncaught, offset: u64, report: &[String], message: &str) -> bool {
        let is_allowed = |it: &String| has_words(message, it) || has_words(&report[0], it);
        if self.allowed.iter().any(is_allowed) || Uncaught::was_caught(report) {
            return true;
        }

        // A shell's words for the death of a process do not say which crash they are about.
        let is_anonymous = kind == Uncaught::Process && crash_log::identify_first(report).is_none();
        let own = Signature::of_message(message);
        if self.crashes.iter().any(|it| it.has_part(&own) || is_anonymous) {
            return true;
        }

        // The function at the end of the message is no part of the error.
        let error = message.rsplit_once(" in ").map_or(message, |(error, _)| error);
        self.shutdowns.iter().any(|it| it.covers(offset)) && crash_log::is_disconnection(error)
    }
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
    use results::CheckVerdict::{self, Unknown, Valid, Violation};

    use super::super::tests::check_with;
    use super::*;

    const PANIC: &str = "thread 'a' panicked at a.rs:1:2:\ngap after 7\n";

    fn died_of(exception: &str) -> String {
        format!("Exception in thread \"a\" {exception}\n\tat a.Log.onClosed(Log.java:3)\n")
    }

    fn verdict(log: &str, change: impl FnOnce(&mut Manifest)) -> CheckVerdict {
        check_with(Some(log), change).verdict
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
    fn a_shutdown_excuses_only_a_thread_that_it_interrupts() {
        let stopped_at = |from: u64, exception: &str| {
            let shutdowns = [("n1".into(), vec![Shutdown { from, to: None }])];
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

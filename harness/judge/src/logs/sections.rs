//! Follows the lines with which `go test`, libtest and pytest announce their tests.
//!
//! One file may hold the output of many tests, whose clusters reuse node ids and terms. A section
//! is the output of one execution of a test, and keeps its cluster apart from the others.

use std::collections::BTreeMap;
use std::sync::Arc;

/// The part of a file that belongs to one execution of a test.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Section {
    /// The number of the line at which it begins; 0 before the first test.
    pub begins: u64,
    pub name: Option<Arc<str>>,
}

impl Section {
    pub fn is_subtest_of(&self, parent: &Section) -> bool {
        let names = self.name.as_deref().zip(parent.name.as_deref());
        names
            .and_then(|(own, parent)| own.strip_prefix(parent))
            .is_some_and(|it| it.starts_with('/'))
    }
}

#[derive(Default)]
pub struct Sections {
    pub current: Section,
    /// The test that contains `current`, or the first of several parallel tests.
    pub outermost: Section,
    /// The tests that have resumed after `t.Parallel`, since the last serial test began.
    resumed: usize,
    /// The section before the gaps of the current test, unless they are known to hide no other test.
    pub interrupted: Option<Section>,
    by_name: BTreeMap<Arc<str>, Section>,
}

impl Sections {
    /// Whether output may come from another test than the current one.
    pub fn are_parallel(&self) -> bool {
        self.resumed > 1
    }

    pub fn read(&mut self, text: &str, number: u64) {
        let mut words = text.split_ascii_whitespace();
        let may_announce =
            |it: &str| it.starts_with(['=', '-']) || it == "test" || it.contains(".py::");
        if !words.clone().next().is_some_and(may_announce) {
            return;
        }

        match [(); 4].map(|()| words.next().unwrap_or_default()) {
            ["===", "RUN", name, ""] | ["----", name, "stdout" | "stderr", "----"] => {
                self.begin(name, number)
            }
            ["===", "NAME", name, ""] => self.switch(name, number),
            ["===", "CONT", name, ""] => {
                self.resumed += 1;
                self.switch(name, number);
                self.outermost.name = None;
            }
            // Without `-v`, Go prints a failed test's log after this line.
            ["---", "FAIL:" | "PASS:", name, _] if self.resumed == 0 => self.begin(name, number),
            // With several threads, libtest names a test only together with its result.
            ["test", name, "...", rest] if !matches!(rest, "ok" | "FAILED" | "ignored") => {
                self.begin(name, number)
            }
            [name, ..] if name.contains(".py::") && name.to_ascii_lowercase().contains("test") => {
                self.begin(name, number)
            }
            _ => {}
        }
    }

    /// Returns to a test that has begun.
    pub fn switch(&mut self, name: &str, number: u64) {
        match self.by_name.get(name) {
            Some(section) => self.current = section.clone(),
            None => self.begin(name, number),
        }
    }

    /// Begins another section, because the announcement of a test may be among lost lines.
    pub fn interrupt(&mut self, number: u64) {
        self.interrupted.get_or_insert(self.current.clone());
        self.move_to(number);
    }

    /// Whether a line ends the current test, which has no subtests.
    pub fn is_ended_by(&self, text: &str) -> bool {
        let rest = text.strip_prefix("--- PASS: ").or(text.strip_prefix("--- FAIL: "));
        rest.is_some_and(|it| it.split(' ').next() == self.current.name.as_deref())
    }

    pub fn move_to(&mut self, begins: u64) {
        self.current.begins = begins;
        self.by_name.extend(self.current.name.clone().map(|name| (name, self.current.clone())));
    }

    fn begin(&mut self, name: &str, number: u64) {
        (self.current.name, self.interrupted) = (Some(name.into()), None);
        self.move_to(number);

        let is_subtest = name.contains('/') && !name.contains(".py::");
        if !is_subtest {
            (self.outermost, self.resumed) = (self.current.clone(), 0);
        }
    }
}

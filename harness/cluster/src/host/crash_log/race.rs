//! Reads the reports of Go's race detector and of ThreadSanitizer.
//!
//! Both print a banner, and then each of the two accesses as a heading and a stack, which ends at a
//! blank line: <https://go.dev/doc/articles/race_detector#Report_Format>, and
//! <https://github.com/google/sanitizers/wiki/ThreadSanitizerReportFormat>. The stack of a
//! misused mutex follows the banner directly.

mod frame;

use crate::host::ansi::without_colours;
use crate::words::truncate;
use frame::{Frame, Origin};

/// These begin the description of a report.
pub const RACE: &str = "data race";
pub const MUTEX_MISUSE: &str = "mutex misuse";

const GO_BANNER: &str = "WARNING: DATA RACE";
const TSAN_BANNER: &str = "WARNING: ThreadSanitizer: ";
/// The types of report with two accesses, from `ReportTypeString` in LLVM's `tsan_report.cpp`. A race
/// with `free` has the first or the second type, depending on its winner.
const RACES: &[&str] = &["data race", "heap-use-after-free", "race on "];
/// The types that show an undefined operation on a mutex.
const MISUSES: &[&str] = &[
    "destroy of a locked mutex",
    "double lock of a mutex",
    "use of an invalid mutex",
    "unlock of an unlocked mutex",
    "read lock of a write locked mutex",
    "read unlock of a write locked mutex",
];
/// Both names must fit into a signature.
const NAME_CHARS: usize = 100;
/// Stands for a stack that the detector could not restore.
const UNKNOWN: &str = "an unknown function";

/// A reported data race, or the misuse of a mutex.
pub struct Race {
    /// The kind of bug, with the product's innermost function of each stack.
    pub cause: String,
    /// The report, up to the end of those stacks.
    pub stacks: Vec<String>,
}

impl Race {
    /// The offset in this line at which a report begins that proves a bug.
    pub fn start(line: &str) -> Option<usize> {
        if !line.contains("WARNING: ") {
            return None;
        }
        let Some((margin, kind)) = line.split_once(TSAN_BANNER) else {
            return line.find(GO_BANNER);
        };
        RACES.iter().chain(MISUSES).any(|it| kind.starts_with(it)).then_some(margin.len())
    }

    /// Whether the line begins a report that only suggests a bug, such as a lock-order inversion.
    pub fn is_suggested(line: &str) -> bool {
        line.contains(TSAN_BANNER) && Race::start(line).is_none()
    }

    /// Reads a report that begins in the first line.
    pub fn of(report: &[String]) -> Option<Race> {
        Race::start(report.first()?)?;
        let lines = Vec::from_iter(report.iter().map(|it| without_colours(it).into_owned()));

        // A wrapper may put a label before each line.
        let margin = Race::start(&lines[0])?;
        let is_labelled =
            lines.get(1).is_some_and(|it| !is_heading(it) && !it.starts_with("    #"));
        let margin = if is_labelled { margin } else { 0 };
        let bare = Vec::from_iter(lines.iter().map(|it| it.get(margin..).unwrap_or_default()));

        if let Some(misuse) = MISUSES.iter().find(|it| lines[0].contains(**it)) {
            let (frames, end) = stack_after(&bare, 0);
            let cause = format!("{MUTEX_MISUSE} in {} ({misuse})", name(&frames));
            return Some(Race { cause, stacks: lines[..end].to_vec() });
        }

        let (mut accesses, mut end) = ([Vec::new(), Vec::new()], 1);
        let headings = (1..bare.len()).filter(|at| is_heading(bare[*at]));
        for (heading, frames) in headings.zip(&mut accesses) {
            (*frames, end) = stack_after(&bare, heading);
        }

        (end > 1).then(|| Race {
            cause: format!("{RACE} {}", between(&accesses)),
            stacks: lines[..end].to_vec(),
        })
    }
}

/// The words that follow the banner in a finding.
impl std::fmt::Display for Race {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.cause.strip_prefix(RACE) {
            Some(functions) => f.write_str(functions.trim_start()),
            None => write!(f, "is a {}", self.cause),
        }
    }
}

/// The frames below a heading, and the index of the line after them.
fn stack_after(lines: &[&str], heading: usize) -> (Vec<Frame>, usize) {
    let start = heading + 1;
    let end = start + lines[start..].iter().take_while(|it| !it.trim().is_empty()).count();
    ((start..end).filter_map(|at| Frame::of(&lines[at..end])).collect(), end)
}

/// The names are sorted, since either access may come first.
fn between(accesses: &[Vec<Frame>; 2]) -> String {
    let mut names = accesses.each_ref().map(|it| truncate(&name(it), NAME_CHARS));
    names.sort();
    format!("between {}", names.join(" and "))
}

/// The product's innermost function. An access in a dependency may be the fault of either, so both
/// are named.
fn name(frames: &[Frame]) -> String {
    let Some(own) = frames.iter().min_by_key(|it| it.origin) else { return UNKNOWN.to_owned() };
    match frames.iter().find(|it| it.origin != Origin::Toolchain) {
        Some(inner) if inner.origin != own.origin => {
            format!("{} via {}", own.distinct_name(), inner.distinct_name())
        }
        _ => own.distinct_name(),
    }
}

/// Whether the line is like `Previous write of size 4 at 0x7b by thread T1:`.
fn is_heading(line: &str) -> bool {
    let line = line.trim().to_lowercase();
    let access = line.trim_start_matches("previous ").trim_start_matches("atomic ");
    ["read ", "write ", "read-only ", "modifying "].iter().any(|it| access.starts_with(it))
        && access.contains(" by ")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const GO: &str = "WARNING: DATA RACE
Read at 0x00c00009a060 by goroutine 8:
  runtime.mapaccess1_fast64()
      /go/src/internal/runtime/maps/runtime_fast64.go:15 +0x0
another goroutine's message
  example.org/db/v2/store.(*Tree[go.shape.struct { a/b.c }]).get()
      /db/tree.go:5 +0x49

Previous write at 0x00c00009a060 by main goroutine:
  main.put()
      /db/main.go:4 +0x49

Goroutine 8 (running) created at:
  main.main()";
    const TSAN: &str = "\x1b[31mWARNING: ThreadSanitizer: data race (pid=15)
\x1b[0m  Atomic read of size 8 at 0x55b148 by thread T2 (mutexes: write M0):
    #0 std::vector<int, std::allocator<int> >::size() const /usr/include/c++/12/v.h:9 (a+0x2156)
    #1 int db::Table<int, long>::get(char const*, int) const /db/a.cc:4 (a+0x200c) (BuildId: 1f)

  Previous write of size 8 at 0x55b148 by main thread:
    #0 memcpy <null> (a+0x5dda6)
    #1 append /db/a.c:4:7 (a+0x1f82)

  Location is global 't' of size 88";

    fn race(text: &str) -> Option<Race> {
        Race::of(&Vec::from_iter(text.lines().map(str::to_owned)))
    }

    #[test]
    fn a_race_is_named_by_the_innermost_functions_of_the_product() {
        let labelled = Vec::from_iter(GO.lines().map(|it| format!("db: {it}"))).join("\n");
        let lost = GO.replace("  main.put()", "  [failed to restore the stack]");
        let stripped = TSAN.replace("append /db/a.c:4:7", "<null> <null>");

        for (report, functions, lines) in [
            (GO, "main.put and store.(*Tree).get", 11),
            (&labelled, "main.put and store.(*Tree).get", 11),
            (&lost, "an unknown function and store.(*Tree).get", 11),
            (TSAN, "append and db::Table::get", 8),
            (&stripped, "a+hvoi and db::Table::get", 8),
        ] {
            let found = race(report).unwrap();
            assert_eq!(found.to_string(), format!("between {functions}"));
            assert_eq!(found.stacks.len(), lines);
        }
    }

    #[test]
    fn the_file_of_a_go_frame_tells_whose_it_is() {
        for (function, file, expected) in [
            ("math/rand.Intn", "/usr/lib/go-1.22/src/math/rand/rand.go", "main.put"),
            ("net/http.Header.Set", "net/http/header.go", "main.put"),
            ("time.now", "/go/pkg/mod/golang.org/toolchain@v0.0.1/src/time/time.go", "main.put"),
            ("a.org/lru.Add", "/go/pkg/mod/a.org/lru@v1.0.0/lru.go", "main.put via lru.Add"),
            ("a.org/lru.Add", "/db/vendor/a.org/lru/lru.go", "main.put via lru.Add"),
            ("db/log.Add", "/src/log/log.go", "log.Add"),
            ("container/pool.Add", "/home/a/pool/pool.go", "pool.Add"),
            ("main.serve.func2.1", "/db/main.go", "main.serve.func@2.1"),
        ] {
            let frames = format!("  {function}()\n      {file}:7 +0x1\n  main.put()");
            let found = race(&GO.replace("  main.put()", &frames)).unwrap();
            assert_eq!(found.cause, format!("data race between {expected} and store.(*Tree).get"));
        }
    }

    #[test]
    fn a_native_frame_is_told_by_its_file_and_a_lambda_by_its_number_or_line() {
        for (frame, expected) in [
            ("boost::put() /usr/include/boost/a.hpp:3 (a", "append"),
            ("adler <null> (libz.so.1", "append"),
            ("core::Log::add() /db/library/a.cc:3 (a", "core::Log::add"),
            ("operator() /db/a.cc:18 (a", "a.cc:operator@18"),
            ("a::{{closure}} /db/a.rs:9:5 (a", "a.rs:a::{{closure}}@9"),
            ("a()::$_1::operator()() const /a.cc:3 (a", "a::$_::operator@1"),
        ] {
            let found = race(&TSAN.replace("memcpy <null> (a", frame)).unwrap();
            assert_eq!(found.cause, format!("data race between {expected} and db::Table::get"));
        }
    }

    #[test]
    fn only_a_report_that_proves_a_bug_is_read() {
        let cause = |text: &str| race(text).map(|it| it.cause);
        assert_eq!(cause(&TSAN.replace("data race", "heap-use-after-free")), cause(TSAN));

        let stack = "    #0 pthread_mutex_unlock <null> (a+0x1)\n    #1 put /a.c:4 (a+0x2)\n";
        let report = |kind| format!("{TSAN_BANNER}{kind} (pid=1)\n{stack}");
        let misuse = cause(&report("unlock of an unlocked mutex (or by a wrong thread)"));
        assert_eq!(misuse.unwrap(), "mutex misuse in put (unlock of an unlocked mutex)");

        for text in ["lock-order-inversion (potential deadlock)", "thread leak"].map(report) {
            assert!(cause(&text).is_none() && Race::is_suggested(&text));
        }
    }

    proptest! {
        #[test]
        fn a_damaged_report_is_quoted_as_it_is(at in 0..400_usize, junk in "[é#<(\\] \n]{0,6}") {
            for report in [GO, &without_colours(TSAN)] {
                let at = at % report.len();
                let text = format!("{}{junk}{}", &report[..at], &report[at..]);
                prop_assert!(race(&text).is_none_or(|it| text.starts_with(&it.stacks.join("\n"))));
            }
        }
    }
}

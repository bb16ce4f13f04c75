//! Reads the reports of Go's race detector and of ThreadSanitizer.
//!
//! Both print a banner, and then each of the two accesses as a heading and a stack, which ends at a
//! blank line: <https://go.dev/doc/articles/race_detector#Report_Format>, and
//! <https://github.com/google/sanitizers/wiki/ThreadSanitizerReportFormat>.

use super::without_colour;
use crate::words::truncate;

const BANNERS: [&str; 2] = ["WARNING: DATA RACE", "WARNING: ThreadSanitizer: data race"];
/// Functions that access memory for their caller. Unrelated races pass through the same ones.
const LIBRARY_FUNCTIONS: &[&str] = &[
    "runtime.",
    "internal/",
    "sync.",
    "sync/",
    "reflect.",
    "bytes.",
    "strings.",
    "bufio.",
    "slices.",
    "maps.",
    "sort.",
    "container/",
    "encoding/",
    "fmt.",
    "std::",
    "core::",
    "alloc::",
    "hashbrown::",
    "__",
];
/// The interceptors that Clang links into the program, where no path need identify them.
const INTERCEPTORS: &[&str] = &[
    "memcpy", "memmove", "memset", "memcmp", "strlen", "strcmp", "strcpy", "malloc", "calloc",
    "realloc", "free", "new", "delete", "read", "write", "close",
];
const LIBRARY_PLACES: &[&str] = &["libtsan", "compiler-rt", "/include/c++/", "/library/"];
/// Both names must fit into a signature.
const NAME_CHARS: usize = 100;
/// Stands for a stack that the detector could not restore.
const UNKNOWN: &str = "an unknown function";

/// A reported data race.
pub struct Race {
    /// The product's innermost function of each access. They are sorted, since either may come first.
    functions: [String; 2],
    /// The report, up to the end of the second stack.
    pub stacks: Vec<String>,
}

impl Race {
    /// The offset at which a report begins in this line.
    pub fn start(line: &str) -> Option<usize> {
        BANNERS.iter().filter(|it| line.contains(**it)).find_map(|it| line.find(it))
    }

    /// Reads a report that begins in the first line.
    pub fn of(report: &[String]) -> Option<Race> {
        Race::start(report.first()?)?;
        let lines = Vec::from_iter(report.iter().map(|it| without_colour(it)));

        // A wrapper may put a label before each line.
        let margin = Race::start(&lines[0])?;
        let is_labelled = lines.get(1).is_some_and(|it| !is_heading(it));
        let margin = if is_labelled { margin } else { 0 };
        let bare = Vec::from_iter(lines.iter().map(|it| it.get(margin..).unwrap_or_default()));

        let (mut functions, mut end) = ([UNKNOWN; 2].map(str::to_owned), 1);
        let headings = (1..bare.len()).filter(|at| is_heading(bare[*at]));
        for (heading, name) in headings.zip(&mut functions) {
            let stack = bare[heading + 1..].iter().take_while(|it| !it.trim().is_empty());
            end = heading + 1 + stack.clone().count();

            let frames = stack.filter_map(|it| Frame::of(it));
            if let Some(frame) = frames.min_by_key(|it| it.is_library) {
                *name = truncate(&frame.name, NAME_CHARS);
            }
        }

        functions.sort();
        (end > 1).then(|| Race { functions, stacks: lines[..end].to_vec() })
    }
}

impl std::fmt::Display for Race {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "between {}", self.functions.join(" and "))
    }
}

/// Whether the line is like `Previous write of size 4 at 0x7b by thread T1:`.
fn is_heading(line: &str) -> bool {
    let line = line.trim().to_lowercase();
    let access = line.trim_start_matches("previous ").trim_start_matches("atomic ");
    (access.starts_with("read ") || access.starts_with("write ")) && access.contains(" by ")
}

struct Frame {
    name: String,
    is_library: bool,
}

impl Frame {
    /// Parses `path/package.function()`, or `#0 function(arguments) file:line (module+offset)`.
    fn of(line: &str) -> Option<Frame> {
        let is_library = |name: &str| LIBRARY_FUNCTIONS.iter().any(|it| name.starts_with(it));
        let Some(numbered) = line.trim().strip_prefix('#') else {
            let call = line.strip_prefix("  ")?.trim_end().strip_suffix("()")?;
            let path = without_nested(call, ['[', ']']);
            let name = path.rsplit('/').next()?.to_owned();
            return Some(Frame { name, is_library: is_library(&path) });
        };

        let (_, frame) = numbered.split(" (BuildId: ").next()?.split_once(' ')?;
        let (located, module) = frame.rsplit_once(" (")?;
        let (declaration, _) = located.rsplit_once(' ')?;
        let name = match declaration {
            "<null>" => by_offset(module),
            // The method of a Rust trait is `<Type as Trait>::method`.
            _ if declaration.starts_with('<') => declaration.to_owned(),
            _ => by_declaration(declaration),
        };

        let is_library = is_library(&name)
            || INTERCEPTORS.contains(&name.as_str())
            || LIBRARY_PLACES.iter().any(|it| frame.contains(it));
        Some(Frame { name, is_library })
    }
}

/// The name of a C++ function, without its result, template arguments and parameters.
fn by_declaration(declaration: &str) -> String {
    let plain = without_nested(&without_nested(declaration, ['(', ')']), ['<', '>']);
    plain.rsplit(' ').find(|it| *it != "const").unwrap_or(declaration).to_owned()
}

/// Names a frame without a symbol. Signatures drop numbers, so each digit becomes a letter.
fn by_offset(module: &str) -> String {
    let (module, offset) = module.trim_end_matches(')').rsplit_once("+0x").unwrap_or((module, ""));
    let letters = offset.chars().filter_map(|it| char::from_digit(it.to_digit(16)? + 16, 36));
    format!("{module}+{}", String::from_iter(letters))
}

fn without_nested(text: &str, [open, close]: [char; 2]) -> String {
    let mut depth = 0_usize;
    let is_outside = |it: &char| {
        depth += usize::from(*it == open);
        let is_outside = depth == 0;
        depth = depth.saturating_sub(usize::from(*it == close));
        is_outside
    };
    text.chars().filter(is_outside).collect()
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

    proptest! {
        #[test]
        fn a_damaged_report_is_quoted_as_it_is(at in 0..400_usize, junk in "[é#<(\\] \n]{0,6}") {
            for report in [GO, &without_colour(TSAN)] {
                let at = at % report.len();
                let text = format!("{}{junk}{}", &report[..at], &report[at..]);
                prop_assert!(race(&text).is_none_or(|it| text.starts_with(&it.stacks.join("\n"))));
            }
        }
    }
}

//! Finds sites, the points in unmodified x86-64 binaries at which a thread can be stalled.
//!
//! Go binaries are read through their pclntab, and others through ELF symbols and DWARF.
//! [`changes()`] compares the functions of two builds.
//!
//! Locks and channels are those of Go's `sync` and runtime; of Rust's `std`, `parking_lot`,
//! `crossbeam-channel` and `tokio`; and pthreads, `mtx_t`, and `std::mutex` with its guards. An
//! unlock that ends a branch may share its site with the other branch.
//!
//! A lock that is called through a function pointer or Go's `sync.Locker` has no site. Neither has
//! a library that verifies its own code.

mod changes;
mod code;
pub(crate) mod frames;
mod go;
mod jvm;
pub(crate) mod native;

use std::cmp::Reverse;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use object::elf::Rela64;
use object::read::elf::{ElfFile64, SectionHeader as _};
use object::{Architecture, LittleEndian, Object, ReadCache};

pub use self::changes::changes;
pub(crate) use self::go::draws::{GoDraws, Runtime};
pub(crate) use self::go::stacks::{GoStacks, go_stacks};
pub use crate::changes::{Changed, Changes, Incomparable};
use crate::jvm::Selection;

/// Selects the code that has sites.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    /// Prefixes of packages, functions or source paths that count besides the product's own code.
    pub include: Vec<String>,
    /// Prefixes of code to exclude, in the same form. They take precedence over `include`.
    pub exclude: Vec<String>,
    /// If there are any, these prefixes replace the product's own code.
    pub only: Vec<String>,
    /// Names of sites that are needed wherever they are, as for [`Image::find`].
    pub named: Vec<String>,
}

impl Scope {
    /// A JVM's classes are rewritten before any site is named, so `named` adds none of them.
    #[doc(hidden)]
    pub fn of_classes(&self) -> Selection {
        Selection::new(&self.only, &self.include, &self.exclude)
    }
}

/// The position of a site in its function.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The function's entry.
    Entry,
    /// The start of a source line. Only [`Scope::named`] has these.
    Line,
    /// Just before a lock is acquired.
    Lock,
    /// Just after a lock is released.
    Unlock,
    /// Just before a send, a receive or a close.
    Channel,
    /// Just before a `select`.
    Select,
    /// Just before a syscall that changes or syncs a file. No [`Image`] has these.
    FileOperation,
}

/// A point in the source, with all its copies in the machine code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site {
    /// A name that is unique in the image: `FUNCTION`, `FILE:LINE`, or a form such as
    /// `FUNCTION+unlock.2`.
    pub name: String,
    /// Its position in the function.
    pub kind: Kind,
    /// The qualified name of its function.
    pub function: Arc<str>,
    /// The Go package, the Rust crate, or the directory of the source file.
    pub package: Arc<str>,
    /// The source file; empty without debug information.
    pub file: Arc<str>,
    /// The source line; 0 without debug information.
    pub line: u32,
    /// For an entry, the size of the function's machine code.
    pub bytes: u32,
    /// False if the site is outside the scope, and is present only because it was named.
    pub is_in_scope: bool,
    pub(crate) points: Vec<Point>,
}

impl Site {
    pub(crate) fn of_file_operation(name: &str) -> Site {
        let none = Arc::<str>::from("");
        Site {
            name: name.to_owned(),
            kind: Kind::FileOperation,
            function: name.into(),
            package: none.clone(),
            file: none,
            line: 0,
            bytes: 0,
            is_in_scope: true,
            points: Vec::new(),
        }
    }
}

/// The first byte of an instruction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Point {
    /// The instruction's offset in the file.
    pub(crate) offset: u64,
    /// Go's runtime could preempt a goroutine here (an asynchronous safe point).
    pub(crate) is_preemptible: bool,
}

/// What the tracer needs to preempt a goroutine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GoRuntime {
    /// The file offset of `runtime.asyncPreempt`.
    pub(crate) async_preempt: u64,
    /// The offset of `locks` in `runtime.m`; `None` if the program cannot pin a goroutine to its P.
    pub(crate) locks: Option<u32>,
}

/// The sites of an executable or a shared library.
#[derive(Clone, Debug)]
pub struct Image {
    /// The path of the file.
    pub path: PathBuf,
    /// Sorted by name.
    pub sites: Vec<Site>,
    pub(crate) go: Option<GoRuntime>,
    /// For rewritten classes, the file offset of the routine that [compensates](crate::jvm::carrier).
    pub(crate) carrier_routine: Option<u64>,
}

/// The reason why a file has no sites. Each message continues a sentence about the file.
#[derive(Debug, thiserror::Error)]
pub enum NoSites {
    /// It cannot be read.
    #[error("cannot be read: {0}")]
    Io(#[from] std::io::Error),
    /// It is a script, damaged, or for another architecture.
    #[error("is not an x86-64 ELF file")]
    Format,
    /// It runs JIT-compiled or interpreted code.
    #[error(
        "is an interpreter or a virtual machine, and code locations in its programs are unsupported"
    )]
    Interpreter,
    /// It belongs to the operating system, such as a shell or libc.
    #[error("is not the server's own code")]
    Foreign,
    /// It has no symbols.
    #[error("is stripped")]
    Stripped,
    /// Its version of Go is unsupported, or its pclntab is obfuscated.
    #[error("is a Go program without a function table of Go 1.18 or later")]
    GoVersion,
    /// Its function table is damaged, or a newer version of Go has changed the layout.
    #[error("is a Go program whose function table has an unknown layout, perhaps of a newer Go")]
    GoLayout,
}

/// Sections are read on demand.
type Elf<'a> = ElfFile64<'a, LittleEndian, &'a ReadCache<&'a File>>;

fn is_go(elf: &Elf<'_>) -> bool {
    crate::sections::Sections::parse(elf.data()).is_some_and(|it| it.are_of_go())
}

/// The dynamic relocations.
fn relocations<'a>(elf: &Elf<'a>) -> impl Iterator<Item = &'a Rela64<LittleEndian>> {
    let sections = [".rela", ".rela.dyn", ".rela.plt"].map(|it| elf.section_by_name(it));
    let tables = sections.map(|it| it?.elf_section_header().rela(LittleEndian, elf.data()).ok()?);
    tables.into_iter().flatten().flat_map(|it| it.0)
}

/// A call in progress, which may be inlined.
#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) function: String,
    /// Empty without debug information.
    pub(crate) file: String,
    pub(crate) line: u32,
    /// Whether the function is the product's.
    pub(crate) is_own: bool,
    pub(crate) takes_lock: bool,
}

/// One copy of a site in the machine code.
struct Candidate {
    kind: Kind,
    function: Arc<str>,
    package: Arc<str>,
    file: Arc<str>,
    line: u32,
    /// For an entry, the size of this copy.
    bytes: u32,
    /// Whether this is the entry of an inlined copy.
    is_inlined: bool,
    is_in_scope: bool,
    point: Point,
}

/// Selects the functions and lines that a symbol reader analyses.
struct Filter<'a> {
    scope: &'a Scope,
    /// The functions that [`Scope::named`] may refer to.
    functions: Vec<&'a str>,
    /// The `FILE:LINE` entries of `Scope::named`. `FILE` selects paths by [`has_suffix`].
    lines: Vec<(&'a str, u32)>,
}

impl<'a> Filter<'a> {
    fn new(scope: &'a Scope) -> Self {
        let (mut functions, mut lines) = (Vec::new(), Vec::new());
        for name in scope.named.iter().map(String::as_str) {
            let line = name.rsplit_once(':').and_then(|(file, it)| Some((file, it.parse().ok()?)));
            match line {
                Some(line) => lines.push(line),
                // A `+` may also be part of the function's name.
                None => functions.extend([name, name.rsplit_once('+').map_or(name, |it| it.0)]),
            }
        }
        Filter { scope, functions, lines }
    }

    /// Applies `only`, `include` and `exclude` over the reader's default, `is_own`.
    fn is_in_scope(&self, function: &str, package: &str, file: &str, is_own: bool) -> bool {
        let matches = |it: &String| [function, package, file].iter().any(|s| s.starts_with(it));
        let Scope { only, include, exclude, .. } = self.scope;
        (is_own && only.is_empty() || only.iter().chain(include).any(matches))
            && !exclude.iter().any(matches)
    }

    /// [`Scope::named`] may select a site of this function.
    fn is_named(&self, function: &str) -> bool {
        self.functions.iter().any(|it| has_suffix(function, it))
    }
}

/// `name` is `suffix`, or ends with it after a `/` or `::`.
fn has_suffix(name: &str, suffix: &str) -> bool {
    name.strip_suffix(suffix)
        .is_some_and(|it| it.is_empty() || it.ends_with('/') || it.ends_with("::"))
}

/// Merges the copies of each site, and names the sites.
fn merge(mut candidates: Vec<Candidate>) -> Vec<Site> {
    /// The sort key. All copies of a site have the same key, and the key order is the order in
    /// which a function's sites are numbered.
    fn key(it: &Candidate) -> (Kind, &str, u32, u64) {
        match (it.kind, it.line) {
            (Kind::Entry, _) => (it.kind, &it.function, 0, 0),
            (Kind::Line, line) => (it.kind, &it.file, line, 0),
            (_, 0) => (it.kind, &it.function, 0, it.point.offset),
            (_, line) => (it.kind, &it.function, line, 0),
        }
    }

    // The largest out-of-line copy describes the site, or else the first inlined one.
    let rank =
        |it: &Candidate| (it.is_inlined, (!it.is_inlined).then_some((Reverse(it.bytes), it.point)));
    candidates.sort_by(|a, b| key(a).cmp(&key(b)).then_with(|| rank(a).cmp(&rank(b))));

    let mut sites = Vec::new();
    let (mut previous, mut number) = (None, 0);
    for copies in candidates.chunk_by(|a, b| key(a) == key(b)) {
        let Candidate { kind, function, package, file, line, bytes, .. } = &copies[0];
        let series = Some((kind, function));
        number = if std::mem::replace(&mut previous, series) == series { number + 1 } else { 1 };
        let name = match kind {
            Kind::Entry | Kind::FileOperation => function.to_string(),
            Kind::Line => format!("{file}:{line}"),
            Kind::Lock => format!("{function}+lock.{number}"),
            Kind::Unlock => format!("{function}+unlock.{number}"),
            Kind::Channel => format!("{function}+chan.{number}"),
            Kind::Select => format!("{function}+select.{number}"),
        };

        let mut points: Vec<Point> = copies.iter().map(|it| it.point).collect();
        points.sort_unstable();
        points.dedup_by_key(|it| it.offset);
        let others = copies[1..].iter().filter(|it| !it.is_inlined);
        sites.push(Site {
            name,
            kind: *kind,
            function: function.clone(),
            package: package.clone(),
            file: file.clone(),
            line: *line,
            bytes: others.fold(*bytes, |sum, it| sum.saturating_add(it.bytes)),
            is_in_scope: copies.iter().any(|it| it.is_in_scope),
            points,
        });
    }

    sites.sort_by(|a, b| a.name.cmp(&b.name));
    // An ELF symbol can have any name, even that of another site.
    sites.dedup_by(|a, b| a.name == b.name);
    sites
}

impl Image {
    /// Reads the sites of `file`, which programs know as `path`. This moves the file's offset. For a
    /// jar or a directory of classes, they are the sites of its rewritten copy.
    ///
    /// # Errors
    /// It has none.
    pub fn read(file: &File, path: &Path, scope: &Scope) -> Result<Image, NoSites> {
        if crate::jvm::is_jar(path) || file.metadata()?.is_dir() {
            let sites = merge(jvm::read_classes(path, scope)?);
            return Ok(Image { path: path.to_owned(), sites, go: None, carrier_routine: None });
        }

        // The ELF parser does not distinguish I/O errors from corruption, so try a read first.
        file.read_at(&mut [0], 0)?;
        let cache = ReadCache::new(file);
        let elf = Elf::parse(&cache).map_err(|_| NoSites::Format)?;
        if elf.architecture() != Architecture::X86_64 {
            return Err(NoSites::Format);
        }
        let filter = Filter::new(scope);
        let mut carrier_routine = None;
        // A Go binary must never reach the native reader, which would treat Go's runtime as product
        // code and goroutines as threads.
        let (candidates, go) = if is_go(&elf) {
            go::read(&elf, &filter)?
        } else if let Some(candidates) = jvm::read_library(&elf) {
            let first_site = candidates.first().map(|it| it.point.offset);
            carrier_routine = first_site.and_then(crate::jvm::library::carrier_routine);
            (candidates, None)
        } else {
            (native::read(&elf, path, &filter)?, None)
        };
        Ok(Image { path: path.to_owned(), sites: merge(candidates), go, carrier_routine })
    }

    /// The indices of the sites that `name` selects: the exact matches or, failing that, the sites
    /// whose name ends with `name` after a `/` or `::`. A method may be written as in Java's stack traces.
    pub fn find(&self, name: &str) -> Vec<usize> {
        let found = self.find_spelling(name);
        match crate::jvm::site_name(name) {
            Some(method) if found.is_empty() => self.find_spelling(&method),
            _ => found,
        }
    }

    fn find_spelling(&self, name: &str) -> Vec<usize> {
        match self.sites.binary_search_by(|it| it.name.as_str().cmp(name)) {
            Ok(index) => vec![index],
            Err(_) => {
                (0..self.sites.len()).filter(|it| has_suffix(&self.sites[*it].name, name)).collect()
            }
        }
    }
}

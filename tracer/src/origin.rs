//! Tells the product's binaries and source files from others.
//!
//! An executable is recognised by its contents, because a server may be called `node`, and an
//! interpreter anything. A shared library is also recognised by the name that programs link.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use memchr::memmem;
use object::elf::{SHT_DYNSYM, SHT_SYMTAB};
use object::read::elf::Sym as _;
use object::{LittleEndian, ReadCache};

use crate::sections::Sections;

const VIRTUAL_MACHINE_LIBRARIES: &str =
    "libjvm libjli libcoreclr libclrjit libhostfxr libhostpolicy libSystem libluajit";
const SYSTEM_LIBRARIES: &str = "ld-linux* ld-musl* libc libm libdl librt libpthread libresolv \
    libutil libnss_* libstdc++ libc++* libgcc_s libgomp libatomic libunwind libssl libcrypto libz \
    libzstd liblz4 liblzma libtinfo* libreadline libjemalloc libtcmalloc* libmimalloc libasan \
    libtsan libubsan";

/// Functions that only an interpreter's own `main` calls, and no server that embeds it.
const ENTRY_POINTS: [&str; 6] = [
    "Py_BytesMain",
    "Py_Main",
    "pypy_main_startup",
    "ruby_run_node",
    "Perl_rsignal_state",
    NODE_START,
];
/// `node::Start(int, char**)`. A server may well define a function of that name itself.
const NODE_START: &str = "_ZN4node5StartEiPPc";
/// Functions that Node.js, Deno, Bun, Erlang and PHP export to their native extensions.
const EXTENSION_APIS: [&str; 3] = ["napi_create_function", "enif_alloc", "zend_execute"];
/// The entry point of `java`, and of the JDK's tools.
const JAVA_LAUNCHER: &str = "JLI_Launch";
/// A part of a tool's main class, as in `com.sun.tools.javac.Main`.
const JAVA_TOOL: &str = "tools.";

/// Programs that export nothing distinctive, each with strings that it has all of. The first match counts.
const STRINGS: [(Runtime, &[&str]); 7] = [
    (Runtime::Utility, &["BusyBox v"]),
    (Runtime::Utility, &["GNU coreutils\0"]),
    // The variables that POSIX requires of every shell.
    (Runtime::Shell, &["OPTIND\0", "PS4", "IFS"]),
    (Runtime::Interpreter, &["hostfxr_main_startupinfo\0"]),
    (Runtime::Interpreter, &["LUA_INIT\0"]),
    (Runtime::Interpreter, &["ERL_AFLAGS\0", "ERL_ZFLAGS\0"]),
    (Runtime::Interpreter, &["erl_child_setup: "]),
];
const STRING_SECTIONS: [&str; 2] = [".rodata", ".data"];
/// Those programs are small. A larger one is more likely to embed a script with the same words.
const STRINGS_BYTES_MAX: u64 = 1 << 20;
const KNOWN_FILES_MAX: usize = 4_096;

/// What kind of program an ELF file is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Runtime {
    /// Its own machine code does its work.
    #[default]
    Native,
    /// The launcher `java`.
    Jvm,
    /// Any other interpreter or virtual machine.
    Interpreter,
    /// A POSIX shell.
    Shell,
    /// A tool such as `env` or `javac`. BusyBox is one too, because the name of its link selects what it does.
    Utility,
}

/// The device, inode, size and ctime of a file.
type FileVersion = (u64, u64, u64, i64, i64);

impl Runtime {
    /// `None` unless the path leads to a readable ELF file.
    pub fn of_file(path: &Path) -> Option<Runtime> {
        // The tracer asks at every fork and exec.
        static KNOWN: Mutex<BTreeMap<FileVersion, Option<Runtime>>> = Mutex::new(BTreeMap::new());
        let known = || KNOWN.lock().unwrap_or_else(PoisonError::into_inner);

        let about = path.metadata().ok().filter(|it| it.is_file())?;
        let version = (about.dev(), about.ino(), about.len(), about.ctime(), about.ctime_nsec());
        if let Some(runtime) = known().get(&version) {
            return *runtime;
        }

        let file = File::open(path).ok()?;
        let cache = ReadCache::new(&file);
        let runtime = Sections::parse(&cache).map(|elf| Runtime::of_elf(&elf));
        let mut known = known();
        if known.len() >= KNOWN_FILES_MAX {
            known.clear();
        }
        known.insert(version, runtime);
        runtime
    }

    pub(crate) fn of_elf(elf: &Sections<'_>) -> Runtime {
        let strings = STRING_SECTIONS.map(|name| {
            let small = elf.size(name).filter(|it| *it <= STRINGS_BYTES_MAX);
            small.and_then(|_| elf.bytes(name)).unwrap_or_default()
        });
        let has =
            |text: &&str| strings.iter().any(|it| memmem::find(it, text.as_bytes()).is_some());

        let is_entry_point = |name: &&str| match binding(elf, name) {
            Some(Binding::Defined) => *name != NODE_START,
            found => found.is_some(),
        };
        let is_defined = |name: &&str| binding(elf, name) == Some(Binding::Defined);
        if binding(elf, JAVA_LAUNCHER) == Some(Binding::Imported) {
            if has(&JAVA_TOOL) { Runtime::Utility } else { Runtime::Jvm }
        } else if ENTRY_POINTS.iter().any(is_entry_point) || EXTENSION_APIS.iter().any(is_defined) {
            Runtime::Interpreter
        } else {
            let found = STRINGS.iter().find(|(_, texts)| texts.iter().all(has));
            found.map_or(Runtime::Native, |(runtime, _)| *runtime)
        }
    }

    /// Whether it runs JIT-compiled or interpreted code, other than a shell's.
    pub fn is_interpreter(self) -> bool {
        matches!(self, Runtime::Jvm | Runtime::Interpreter)
    }
}

#[derive(PartialEq, Eq)]
enum Binding {
    Imported,
    Defined,
}

/// Looks a name up among the dynamic symbols, or among all symbols of a static executable.
fn binding(elf: &Sections<'_>, name: &str) -> Option<Binding> {
    // The first symbol of each table is null.
    let (symbols, names) = match elf.symbols(SHT_DYNSYM)? {
        dynamic if dynamic.len() > 1 => (dynamic, ".dynstr"),
        _ => (elf.symbols(SHT_SYMTAB)?, ".strtab"),
    };

    let (names, name) = (elf.bytes(names)?, format!("{name}\0"));
    let symbol = memmem::find_iter(names, &name)
        .find_map(|at| symbols.iter().find(|it| it.st_name(LittleEndian) as usize == at))?;
    Some(if symbol.is_undefined(LittleEndian) { Binding::Imported } else { Binding::Defined })
}

/// In a list, a trailing `*` matches any suffix.
pub(crate) fn is_listed(list: &str, name: &str) -> bool {
    list.split(' ').any(|it| it.strip_suffix('*').map_or(it == name, |stem| name.starts_with(stem)))
}

fn is_library_of(list: &str, file_name: &str) -> bool {
    let stem = file_name.split('.').next().unwrap_or_default();
    let unversioned = stem.trim_end_matches(|it: char| it.is_ascii_digit() || it == '-');
    file_name.contains(".so") && (is_listed(list, stem) || is_listed(list, unversioned))
}

/// Whether a file is a library of the JVM, .NET or LuaJIT.
pub(crate) fn is_virtual_machine_library(file_name: &str) -> bool {
    is_library_of(VIRTUAL_MACHINE_LIBRARIES, file_name)
}

/// Whether a file is a library of the operating system or the compiler.
pub fn is_system_library(file_name: &str) -> bool {
    is_library_of(SYSTEM_LIBRARIES, file_name)
}

/// Whether a source file is outside toolchains, system headers, Cargo's registry and bundled
/// allocators.
pub fn is_own_file(file: &str) -> bool {
    // The paths of Rust's standard library and its dependencies, as its build has remapped them.
    let rust = ["/rustc/", "/rust/deps/", "/cargo/registry/", "library/"];
    let toolchains =
        ["/registry/src/", "/rustlib/src/", "/include/c++/", "/lib/gcc/", "/usr/include/"];
    // Some builds of GCC keep the debug information of its static libraries.
    let gcc = ["/libgcc/", "/libstdc++-v3/", "/gcc/include/"];
    let allocators = ["/jemalloc/", "/mimalloc/", "/tcmalloc/", "/gperftools/"];

    !rust.iter().any(|it| file.starts_with(it))
        && !toolchains.iter().chain(&gcc).chain(&allocators).any(|it| file.contains(it))
}

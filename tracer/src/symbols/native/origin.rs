//! Distinguishes the product's own code from its runtime, its dependencies and the operating
//! system.

use std::path::Path;
use std::sync::Arc;

use rustc_hash::FxHashSet;

use super::dwarf::{Frame, Source};
use super::names::{Name, is_standard};
use super::text::Text;
use crate::origin::{
    Runtime, is_listed, is_own_file, is_system_library, is_virtual_machine_library,
};
use crate::sections::Sections;
use crate::symbols::{Elf, NoSites};

const CRATES: &str = "__rustc std_detect panic_* compiler_builtins addr2line gimli object adler* \
    miniz_oxide rustc_demangle hashbrown memchr libc tokio* mio futures* async_* serde* bytes \
    parking_lot* lock_api crossbeam* rayon* hyper* h2 http* tower* tonic prost rustls* ring \
    tracing* log rand* regex* aho_corasick clap* anyhow smallvec indexmap once_cell socket2";
/// Start-up code, the C++ library and allocators.
const C_RUNTIME: &str = "__* _start _init _fini _dl_* _GLOBAL_* _Unwind_* _obstack* frame_dummy \
    register_tm_clones deregister_tm_clones atexit std::* operator je_* _rjem_* mi_* _mi_* tc_* \
    tcmalloc::* malloc calloc realloc free abort";

/// Returns the reason to reject a file, if its contents or its path show that it is not part of the product.
pub(in crate::symbols) fn refusal(elf: &Elf<'_>, path: &Path, file_name: &str) -> Option<NoSites> {
    let runtime = Sections::parse(elf.data()).map_or_default(|it| Runtime::of_elf(&it));
    let is_library = file_name.contains(".so");
    let is_module = path.iter().any(|it| it == "lib-dynload" || it == "site-packages")
        || path.with_file_name("libjava.so").exists();
    let is_installed =
        ["/lib", "/lib64", "/usr/lib", "/usr/lib64"].iter().any(|it| path.starts_with(it));

    if runtime.is_interpreter()
        || is_virtual_machine_library(file_name)
        || (is_library && is_module)
    {
        return Some(NoSites::Interpreter);
    }
    let is_of_system = is_system_library(file_name) || (is_library && is_installed);
    (runtime != Runtime::Native || is_of_system).then_some(NoSites::Foreign)
}

/// What is known about the product in one binary.
pub(super) struct Product {
    file_name: Arc<str>,
    is_foreign: bool,
    /// The crates that define a `main`.
    crates: FxHashSet<Box<str>>,
    /// The crates of `CRATES`, and the functions of a statically linked libc.
    runtime: FxHashSet<Box<str>>,
    /// Whether `main`, or a library's own code, has line information. If so, any code without line
    /// information was either built separately, like libc, or is in a compilation unit that was
    /// skipped.
    has_sources: bool,
}

fn is_main(name: &Name) -> bool {
    name.text.strip_suffix("::main") == Some(&name.package)
}

impl Product {
    pub(super) fn new(text: &Text<'_>, file_name: Arc<str>, is_foreign: bool) -> Self {
        let names = || text.functions.iter().map(|it| &it.name);
        let crates = names().filter(|it| is_main(it)).map(|it| it.package.clone()).collect();
        let packages: FxHashSet<&str> = names().map(|it| &*it.package).collect();
        let runtime = packages.into_iter().filter(|it| is_listed(CRATES, it)).map(Box::from);
        // The linker places a static glibc after the program's objects, from this function on.
        let libc = names().skip_while(|it| !it.text.starts_with("__libc_start_"));
        let libc = libc.filter(|it| it.package.is_empty()).map(|it| Box::from(&*it.text));
        let runtime = runtime.chain(libc).collect();
        Product { file_name, is_foreign, crates, runtime, has_sources: false }
    }

    /// Whether the function is `main`, or is in a crate that defines a `main`.
    pub(super) fn defines_main(&self, name: &Name) -> bool {
        self.crates.contains(&name.package) || (self.crates.is_empty() && &*name.text == "main")
    }

    pub(super) fn note_sources(&mut self, text: &Text<'_>, source: &Source) {
        let has_main = text.functions.iter().any(|it| self.defines_main(&it.name));
        let own = text.functions.iter().filter(|it| !has_main || self.defines_main(&it.name));
        let mut frames = own.map(|it| source.declaration(it));
        self.has_sources = frames.any(|it| !it.file.is_empty() && self.is_own(&it));
    }

    pub(super) fn is_own(&self, frame: &Frame<'_>) -> bool {
        let &Frame { name, file, line } = frame;
        let is_c = name.package.is_empty();
        if self.is_foreign || is_standard(&name.package) {
            false
        } else if self.defines_main(name) {
            true
        } else if frame.is_unqualified() {
            // A row without a line keeps the file of the row before it.
            line != 0 && is_own_file(file)
        } else if !file.is_empty() {
            is_own_file(file) && !(is_c && is_c_runtime(name))
        } else if is_c {
            !self.has_sources
                && self.crates.is_empty()
                && !self.runtime.contains(&*name.text)
                && !is_c_runtime(name)
        } else {
            !self.has_sources && !self.runtime.contains(&name.package)
        }
    }

    /// The crate, else the directory of the source file, else the binary's name.
    pub(super) fn package<'a>(&'a self, frame: &Frame<'a>) -> &'a str {
        match &*frame.name.package {
            "" => frame.file.rsplit_once('/').map_or(&self.file_name, |it| it.0),
            package => package,
        }
    }
}

fn is_c_runtime(name: &Name) -> bool {
    is_listed(C_RUNTIME, name.text.split(' ').next().unwrap_or_default())
}

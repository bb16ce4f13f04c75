//! Tells the product's binaries and source files from others, by their names alone.

const INTERPRETERS: &str = "java libjvm libjli python libpython pypy libpypy* node nodejs libnode \
    deno bun beam erlexec erl_child_setup ruby libruby perl libperl php php-fpm libphp dotnet \
    libcoreclr libclrjit libhostfxr libhostpolicy libSystem lua luajit libluajit";
const SYSTEM: &str = "sh bash dash zsh ksh busybox coreutils env ld-linux* ld-musl* libc libm libdl \
    librt libpthread libresolv libutil libnss_* libstdc++ libc++* libgcc_s libgomp libatomic \
    libunwind libssl libcrypto libz libzstd liblz4 liblzma libtinfo* libreadline libjemalloc \
    libtcmalloc* libmimalloc libasan libtsan libubsan";

/// In a list, a trailing `*` matches any suffix.
pub(crate) fn is_listed(list: &str, name: &str) -> bool {
    list.split(' ').any(|it| it.strip_suffix('*').map_or(it == name, |stem| name.starts_with(stem)))
}

fn is_named(list: &str, file_name: &str) -> bool {
    let stem = file_name.split('.').next().unwrap_or_default();
    let unversioned = stem.trim_end_matches(|it: char| it.is_ascii_digit() || it == '-');
    // `node1` is more likely a product than a version of Node.js.
    is_listed(list, stem) || (unversioned != "node" && is_listed(list, unversioned))
}

/// Whether a binary belongs to an interpreter or a virtual machine.
pub fn is_interpreter(file_name: &str) -> bool {
    is_named(INTERPRETERS, file_name)
}

/// Whether a binary is a shell, or a library of the operating system or the compiler.
pub fn is_of_system(file_name: &str) -> bool {
    is_named(SYSTEM, file_name)
}

/// Whether a source file is outside toolchains, system headers, Cargo's registry and bundled
/// allocators.
pub fn is_own_file(file: &str) -> bool {
    let toolchains =
        ["/registry/src/", "/rustlib/src/", "/include/c++/", "/lib/gcc/", "/usr/include/"];
    let anywhere =
        toolchains.iter().chain(&["/jemalloc/", "/mimalloc/", "/tcmalloc/", "/gperftools/"]);
    !["/rustc/", "/rust/deps/", "library/"].iter().any(|it| file.starts_with(it))
        && !anywhere.into_iter().any(|it| file.contains(it))
}

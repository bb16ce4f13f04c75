//! Lists the sources that the program embeds, and compiles the library of the Antithesis SDKs.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// Extensions of the files that are embedded.
const SOURCES: [&str; 14] =
    ["c", "go", "h", "java", "lock", "md", "mod", "py", "rs", "sh", "sum", "toml", "txt", "xml"];
/// Directories that builds and runs leave behind.
const OUTPUTS: [&str; 4] = ["__pycache__", "build", "results", "target"];

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    // Cargo may reuse this script for a checkout in another place, so the path is not compiled in.
    let package = env::var_os("CARGO_MANIFEST_DIR").expect("cargo sets CARGO_MANIFEST_DIR");
    let node = Path::new(&package).join("../../node");
    let mut code = String::from("macro_rules! files_in {\n");
    let mut folders = vec!["bft".to_owned(), "lab".to_owned()];
    for parent in ["adapters", "kits"] {
        let children = entries(&node.join(parent))?.into_iter().filter(|it| it.1.is_dir());
        folders.extend(children.map(|(name, _)| format!("{parent}/{name}")));
    }
    for folder in folders {
        let mut files = sources(&node.join(&folder))?;
        files.retain(|(name, _)| folder.starts_with("kits/") || is_needed_to_run(name));
        let _ = writeln!(code, "    ({folder:?}) => {{ &[");
        for (name, path) in files {
            // Watch files but not directories, because builds write to the directories. A new file
            // is still picked up, because adding it also means editing a watched file that uses it.
            println!("cargo::rerun-if-changed={}", path.display());
            let _ = writeln!(code, "        ({name:?}, include_str!({path:?})),");
        }
        code += "    ] };\n";
    }
    // Adding an adapter edits `built_in.rs`, so watching that file picks up new adapters.
    println!("cargo::rerun-if-changed=src/system/built_in.rs");
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    compile_sdk_library(&out)?;
    fs::write(out.join("files_in.rs"), code + "}\n")
}

/// Ignores `CFLAGS`, because the library is loaded into other people's programs.
fn compile_sdk_library(out: &Path) -> io::Result<()> {
    const SOURCE: &str = "src/host/voidstar.c";
    println!("cargo::rerun-if-changed={SOURCE}");
    let mut compiler = std::process::Command::new(cc::Build::new().get_compiler().path());
    compiler.args([
        "-O1",
        "-shared",
        "-nostdlib",
        "-fPIC",
        "-fno-stack-protector",
        "-s",
        SOURCE,
        "-o",
    ]);
    #[expect(clippy::disallowed_methods, reason = "a build script has no traced runs")]
    let status = compiler.arg(out.join("libvoidstar.so")).status()?;
    status.success().ok_or_else(|| io::Error::other(format!("cannot compile {SOURCE}")))
}

/// A directory's entries, sorted by name.
fn entries(folder: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let named = |it: fs::DirEntry| (it.file_name().to_string_lossy().into_owned(), it.path());
    let mut all = fs::read_dir(folder)?.map(|it| it.map(named)).collect::<io::Result<Vec<_>>>()?;
    all.sort();
    Ok(all)
}

/// The source files below a directory, by relative name. Symlinks are followed.
fn sources(folder: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let mut files = Vec::new();
    for (name, path) in entries(folder)? {
        let is_visible = !name.starts_with('.');
        let is_source = path.extension().is_some_and(|it| SOURCES.iter().any(|ext| it == *ext));
        if path.is_dir() && is_visible && !OUTPUTS.contains(&name.as_str()) {
            files.extend(sources(&path)?.into_iter().map(|it| (format!("{name}/{}", it.0), it.1)));
        } else if path.is_file() && (is_source && is_visible || name == ".gitignore") {
            files.push((name, path));
        }
    }
    Ok(files)
}

/// Whether a file of a built-in system is needed to build or run it.
fn is_needed_to_run(path: &str) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path);
    let is_test = name.starts_with("test_") || name.ends_with("_test.go") || name == "tests.rs";
    let is_prose = Path::new(name).extension().is_some_and(|it| it == "md");
    !is_test && !is_prose && !["system.toml", "rustfmt.toml", ".gitignore"].contains(&name)
}

//! Tells the program its commit, and links it at a fixed address.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=build.rs");
    link_at_fixed_address();

    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    let reflog = reflog().map_or("&[]".to_owned(), |path| format!("include_bytes!({path:?})"));
    fs::write(out.join("reflog.rs"), reflog)
}

/// The reflog of the checkout's `HEAD`. Only `main.rs` includes it: if this script watched it, each
/// commit would rebuild the library.
fn reflog() -> Option<PathBuf> {
    let package = std::env::var_os("CARGO_MANIFEST_DIR")?;
    let root = Path::new(&package).parent()?;
    let dot_git = root.join(".git");
    let git_dir = match fs::read_to_string(&dot_git) {
        Ok(link) => root.join(link.strip_prefix("gitdir: ")?.trim_end()),
        Err(_) => dot_git,
    };

    // Notice the removal of the repository, by a file that commits leave alone.
    let constants = ["commondir", "description", "config"].map(|name| git_dir.join(name));
    println!("cargo::rerun-if-changed={}", constants.iter().find(|it| it.is_file())?.display());
    Some(git_dir.join("logs/HEAD")).filter(|it| it.is_file())
}

/// Links the program without PIE. Every node and guardian is a process of this program, and
/// relocating a PIE at each start took a tenth of the time of a short lockstep run.
fn link_at_fixed_address() {
    let of_target = |what: &str| env::var(format!("CARGO_CFG_TARGET_{what}")).unwrap_or_default();
    let is_static = of_target("FEATURE").split(',').any(|feature| feature == "crt-static");
    // Other targets link the C runtime's PIE startup files, so they must remain PIE.
    if of_target("OS") == "linux" && of_target("ENV") == "gnu" && !is_static {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}

//! Nodes that were written for Jepsen's Maelstrom, which exchange JSON messages over stdin and
//! stdout, and the command line with which `--node` starts one.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use results::scenario::Mode;

use super::install::requires::search_path;
use super::{System, built_in_names, is_program, split_version};
use crate::host::shell::quoted;

impl System {
    /// Whether the nodes use stdio, and need the tracer for virtual time.
    pub(super) fn has_plain_stdio(&self) -> bool {
        let offers = |mode: Mode| self.modes.contains(&mode.to_string());
        offers(Mode::Stdio) && !offers(Mode::Lockstep)
    }

    /// Whether messages are the only source of events about these Maelstrom nodes.
    pub fn is_opaque_maelstrom(&self) -> bool {
        self.maelstrom
            && !self.is_observed()
            && self.describe.is_empty()
            && !self.offers(None, "trace")
    }

    /// If `program` is a symlink, runs it without resolving the link, because the link's location
    /// selects a Python virtual environment.
    pub(super) fn through_link(mut self, program: &Path) -> System {
        if let Some(link) = std::path::absolute(program).ok().filter(|it| it.is_symlink()) {
            self.command = vec![link.display().to_string()];
        }
        self
    }

    /// Appends the scenario's `args` to the nodes' command.
    pub(super) fn append_args(&mut self, args: Option<&[String]>) -> Result<(), String> {
        if args.is_some() && !self.roles.is_empty() {
            return Err(format!("system {} has roles: give `args` in its file", self.name));
        }
        self.command.extend_from_slice(args.unwrap_or_default());
        Ok(())
    }
}

/// A node's program and its arguments.
#[derive(Clone, Debug)]
pub struct NodeCommand {
    pub program: String,
    pub args: Vec<String>,
}

impl FromStr for NodeCommand {
    type Err = String;

    fn from_str(text: &str) -> Result<NodeCommand, String> {
        let words = words(text)?;
        let (program, args) = words.split_first().ok_or("expected a program")?;
        // Make paths absolute, because each node has its own working directory.
        let anchored = |word: &String| match std::path::absolute(word) {
            Ok(path) if path.exists() && word.contains(['/', '.']) => path.display().to_string(),
            _ => word.clone(),
        };
        Ok(NodeCommand { program: locate(program)?, args: args.iter().map(anchored).collect() })
    }
}

/// The name under which [`System::load`] finds a program.
fn locate(name: &str) -> Result<String, String> {
    let (path, shown, system) = (Path::new(name), quoted(name), split_version(name).0);
    let is_built_in = built_in_names().contains(&system);
    if is_program(path) {
        return Ok(if is_built_in { format!("./{name}") } else { name.to_owned() });
    }
    // `--node` also accepts the values of `--system`.
    if system.ends_with(".toml") || System::load(name).is_ok() {
        return Ok(name.to_owned());
    }
    match (which::which(name).ok().filter(|_| !name.contains('/')), path.metadata()) {
        (Some(found), _) => Ok(found.display().to_string()),
        (_, Ok(file)) if file.is_dir() => Err(format!("{shown} is a directory")),
        (_, Ok(_)) => Err(format!(
            "{shown} is not executable: run `chmod +x {shown}`, or put its interpreter before it"
        )),
        (_, Err(error)) => Err(format!("cannot find the program {shown}: {error}")),
    }
}

/// Whether a command runs an installed program, such as `sh -c`, instead of the user's own
/// program or script. Its arguments can then do anything.
pub fn runs_installed_program(program: &str, args: &[String]) -> bool {
    let is_own = |file: &str| {
        let roots = ["/usr", "/bin", "/sbin", "/lib", "/lib64"].map(PathBuf::from);
        let mut roots = roots.into_iter().chain(search_path()).flat_map(|it| it.canonicalize());
        let file = Path::new(file).canonicalize();
        file.is_ok_and(|file| file.is_file() && !roots.any(|root| file.starts_with(root)))
    };
    let script = args.iter().find(|it| !["-jar", "-u"].contains(&it.as_str()));
    let file = program.contains('/').then_some(Path::new(program));
    match super::install::binary::is_interpreter(program, file) {
        true => !script.is_some_and(|it| is_own(it)),
        false => is_program(Path::new(program)) && !is_own(program),
    }
}

/// Splits a command as a shell does, without expansions. A text that names an existing file is not
/// split.
///
/// # Errors
/// A quote or an escape is incomplete.
pub fn words(text: &str) -> Result<Vec<String>, String> {
    if Path::new(text).exists() { Ok(vec![text.to_owned()]) } else { split(text) }
}

pub(super) fn split(text: &str) -> Result<Vec<String>, String> {
    shlex::split(text).ok_or_else(|| "a quote is not closed, or it ends with a backslash".into())
}

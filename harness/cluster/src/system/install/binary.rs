//! Applies `--binary` and `--env` to a system file.
//!
//! With `--binary`, users test their own build of a product with an existing system file. The
//! product must then be found in the nodes' command, which may start with a shell or an
//! interpreter.

use std::path::Path;

use results::manifest::file_digest;
use results::scenario::Overrides;
use tracer::origin::Runtime;

use crate::host::shell::quoted;
use crate::system::{Places, System, is_program};

/// The placeholder for the path of `--binary`. It is undefined without that flag.
const OWN_BINARY: &str = "{binary}";

/// The usual names of interpreters and launchers.
const INTERPRETERS: [&str; 7] = ["sh", "bash", "env", "python", "java", "node", "ruby"];

/// Whether a program runs whatever its arguments name. The contents of its file decide. Its name
/// counts only if they cannot: if it is not installed, is a version manager's script, or is one of
/// many utilities.
pub(crate) fn is_interpreter(program: &str, file: Option<&Path>) -> bool {
    match file.and_then(Runtime::of_file) {
        Some(Runtime::Jvm | Runtime::Interpreter | Runtime::Shell) => true,
        Some(Runtime::Native) => false,
        Some(Runtime::Utility) | None => {
            let name = program.rsplit('/').next().unwrap_or_default();
            INTERPRETERS
                .contains(&name.trim_end_matches(|it: char| it.is_ascii_digit() || it == '.'))
        }
    }
}

impl System {
    /// Applies the scenario's `env`, `args` and `binary`.
    ///
    /// # Errors
    /// An invalid variable, an unusable path, or a command in which the product cannot be found.
    pub fn apply(&mut self, overrides: &Overrides, places: &mut Places) -> Result<(), String> {
        overrides.check().map_err(|error| error.to_string())?;
        self.scenario_env.clone_from(&overrides.env);
        self.append_args(overrides.args.as_deref())?;
        let Some(path) = &overrides.binary else { return Ok(()) };
        self.use_binary(path, places).map_err(|why| format!("--binary {}: {why}", quoted(path)))
    }

    pub(crate) fn use_binary(&mut self, path: &str, places: &mut Places) -> Result<(), String> {
        if self.has_images() {
            return Err("the nodes run in images: mount your build as a volume".to_owned());
        }
        let file = std::fs::metadata(path).map_err(|error| error.to_string())?;
        self.mark_binary(places)?;
        let commands = self.node_commands();
        for part in commands.iter().flatten().filter(|part| part.contains(OWN_BINARY)) {
            if part.contains(&format!("{OWN_BINARY}/")) && !file.is_dir() {
                return Err(format!("system {} needs a directory, for `{part}`", self.name));
            }
            if part.contains(char::is_whitespace) && quoted(path) != path {
                return Err("the command has it in a script, so it must not need quoting".into());
            }
        }
        if commands.iter().any(|command| command[0] == OWN_BINARY) && !is_program(Path::new(path)) {
            return Err("it is not an executable file".to_owned());
        }
        places.set("binary", path);
        // The other programs of its installation, such as `initdb`, must be of the same release.
        let folder = Path::new(path).canonicalize().unwrap_or_default().with_file_name("");
        if self.has_installations()
            && self.requires.keys().any(|it| !it.contains('/') && is_program(&folder.join(it)))
        {
            self.path.insert(
                0,
                crate::system::paths::placeholder::literal(folder.components().as_path().display()),
            );
        }

        // If `build` runs the binary to generate other files, each binary gets its own cache
        // directory.
        let generates = !self.builds.is_empty() && self.builds != self.binary;
        if generates && mark(&mut self.build, &self.binary) {
            let digest = file_digest(Path::new(path)).map_err(|error| error.to_string())?;
            let folder = places.relocation.cache_folder(&self.name, &format!("own-{digest:.16}"));
            places.set("cache_dir", folder.display().to_string());
        } else if !(generates && self.launch_texts().iter().any(|it| it.contains(&self.builds))) {
            self.build.clear();
        }
        Ok(())
    }

    /// The part of the commands that `--binary` would replace.
    pub fn product(&self, places: &Places) -> Option<String> {
        (!self.has_images()).then(|| self.clone().mark_binary(places).ok())?
    }

    /// Replaces the product in all commands with [`OWN_BINARY`], and returns it. The product is the key
    /// `binary`, else `builds`, else the program of `command`.
    fn mark_binary(&mut self, places: &Places) -> Result<String, String> {
        let mut product = if self.binary.is_empty() { &self.builds } else { &self.binary }.clone();
        if !self.mark_product(&product) {
            product.clone_from(&self.node_commands()[0][0]);
            // The user's own script or unbuilt program is the product, whatever its name.
            let file = self.find_program(&places.fill_known(&product), places);
            let is_installed =
                !product.trim_start_matches("/usr").trim_start_matches("/bin/").contains('/');
            let name = if is_installed { product.as_str() } else { "" };
            if !self.binary.is_empty() || is_interpreter(name, file.as_deref()) {
                return Err(format!(
                    "set `binary` in the file of system {} to the part of `command` to replace",
                    self.name
                ));
            }
            let (main, others) = self.commands_mut();
            let programs = main.into_iter().chain(others).filter_map(|it| it.first_mut());
            programs.filter(|it| **it == product).for_each(|it| OWN_BINARY.clone_into(it));
            if let Some(program) = self.describe.first_mut().filter(|it| **it == product) {
                OWN_BINARY.clone_into(program);
            }
        }
        self.requires.retain(|name, _| !Path::new(name).starts_with(&product));
        Ok(product)
    }

    /// Replaces `product` in all commands. Returns whether the nodes' launch settings contained it.
    fn mark_product(&mut self, product: &str) -> bool {
        let is_path = product.contains(['/', '{']);
        let (main, others) = self.commands_mut();
        let mut is_found = false;
        for command in main {
            is_found |= mark(command, product);
        }
        for command in others {
            // Replace a bare name only in the program position. As an argument it may mean
            // something else, as in `initdb -U postgres`.
            let parts = if is_path { command.len() } else { command.len().min(1) };
            is_found |= mark(&mut command[..parts], product);
        }
        if product.contains('{') {
            let roles = self.roles.0.iter_mut();
            let of_roles = roles.flat_map(|(_, role)| role.env.values_mut().chain(&mut role.args));
            for text in self.env.values_mut().chain(of_roles).chain(&mut self.path) {
                is_found |= mark(std::slice::from_mut(text), product);
            }
        }
        if is_found {
            mark(&mut self.describe, product);
        }
        is_found
    }

    /// The main commands of nodes, and their other commands.
    fn commands_mut(&mut self) -> (Vec<&mut Vec<String>>, Vec<&mut Vec<String>>) {
        let (mut main, mut others) = (vec![&mut self.command], Vec::from_iter(&mut self.init.0));
        others.extend(self.processes.values_mut().map(|it| &mut it.command));
        for (_, role) in &mut self.roles.0 {
            main.extend(&mut role.command);
            others.extend(role.init.iter_mut().flat_map(|it| &mut it.0));
            others.extend(role.processes.values_mut().map(|it| &mut it.command));
        }
        (main, others)
    }
}

/// Replaces `product` where it is not part of a longer name; returns whether it occurred.
fn mark(command: &mut [String], product: &str) -> bool {
    let is_name = |char: char| char.is_alphanumeric() || "-_.".contains(char);
    let mut is_found = false;
    for part in command.iter_mut().filter(|_| !product.is_empty()) {
        let text = part.clone();
        for (at, _) in text.rmatch_indices(product) {
            let end = at + product.len();
            if !text[..at].ends_with(|it| is_name(it) || it == '/')
                && !text[end..].starts_with(is_name)
            {
                part.replace_range(at..end, OWN_BINARY);
                is_found = true;
            }
        }
    }
    is_found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_binary(mut system: System, path: &str) -> Result<System, String> {
        system.use_binary(path, &mut Places::default()).map(|()| system)
    }

    #[test]
    fn every_built_in_system_takes_a_binary_and_no_longer_builds() {
        for name in crate::system::built_in_names() {
            let path =
                if matches!(name, "zookeeper" | "kafka" | "ratis") { "/bin" } else { "/bin/sh" };
            let system = with_binary(System::load(name).unwrap(), path).unwrap();
            let mut texts = system.command.iter().chain(system.env.values());
            assert!(texts.any(|it| it.contains(OWN_BINARY)), "{name}");
            // The jars of Ratis are a library, whose wrapper must still be built.
            assert_eq!(system.build.is_empty(), name != "ratis", "{name}");
        }
    }

    #[test]
    fn a_binary_that_would_not_run_is_refused() {
        let load = |name| System::load(name).unwrap();
        let odd = tempfile::Builder::new().prefix("a b").tempfile().unwrap();
        for (system, path, says) in [
            (load("raft"), "/no/such/file", "No such file"),
            (load("raft"), "/bin", "not an executable"),
            (load("zookeeper"), "/bin/sh", "needs a directory"),
            (load("btcd"), odd.path().to_str().unwrap(), "quoting"),
            (System { builds: String::new(), ..load("btcd") }, "/bin/sh", "set `binary`"),
        ] {
            assert!(with_binary(system, path).unwrap_err().contains(says), "{says}");
        }
    }

    #[test]
    fn every_command_runs_the_binary_and_it_is_no_longer_required() {
        let text = "init = [[\"x\", \"format\"], [\"setup\", \"-U\", \"x\"]]\n\
                    requires = { x = \"\", setup = \"\" }\n\
                    [roles.a]\ncommand = [\"x\", \"a\"]\nprocesses.b.command = [\"x\", \"b\"]";
        for binary in ["", "binary = \"x\""] {
            let system = crate::system::tests::parse(&format!("{binary}\n{text}")).unwrap();
            let system = with_binary(system, "/bin/sh").unwrap();
            let commands = system.node_commands().into_iter().map(|it| it.join(" "));
            assert!(commands.eq(["{binary} a", "{binary} b", "{binary} format", "setup -U x"]));
            assert!(system.requires.keys().eq(["setup"]));
        }
    }

    #[test]
    fn a_build_still_runs_if_nodes_need_its_output() {
        let builds = |keys: &str| {
            let text = format!("build = [\"make\"]\nbuilds = \"{{cache_dir}}/out\"\n{keys}");
            let system = crate::system::tests::parse(&text).unwrap();
            !with_binary(system, "/bin/sh").unwrap().build.is_empty()
        };
        assert!(builds("binary = \"x\"\nenv.CERT = \"{cache_dir}/out\""));
        assert!(!builds("binary = \"x\""));
        assert!(!builds("binary = \"{cache_dir}/out/db\"\ninit = [\"{cache_dir}/out/db\"]"));
    }

    #[test]
    fn a_build_that_runs_the_binary_runs_the_users() {
        let text = "binary = \"x\"\nbuild = [\"x\", \"keygen\"]\nbuilds = \"{cache_dir}/keys\"";
        let system = with_binary(crate::system::tests::parse(text).unwrap(), "/bin/sh").unwrap();
        assert_eq!(system.build, [OWN_BINARY, "keygen"]);
    }

    #[test]
    fn an_interpreter_is_known_by_its_contents() {
        let directory = tempfile::tempdir().unwrap();
        let [server, shell] = ["node", "server"].map(|it| directory.path().join(it));
        std::os::unix::fs::symlink(std::env::current_exe().unwrap(), &server).unwrap();
        std::os::unix::fs::symlink("/bin/bash", &shell).unwrap();

        assert!(!is_interpreter("node", Some(&server)) && is_interpreter("server", Some(&shell)));
        assert!(is_interpreter("python3.12", None) && !is_interpreter("server", None));
    }

    #[test]
    fn longer_names_stay() {
        let mut command = ["dbctl init; exec db -c db.conf /var/db".to_owned()];
        assert!(mark(&mut command, "db"));
        assert_eq!(command, ["dbctl init; exec {binary} -c db.conf /var/db"]);
    }
}

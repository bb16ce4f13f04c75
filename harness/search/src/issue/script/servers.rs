//! The part of a bug report's shell script that supplies the files, and starts the servers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cluster::host::shell::quoted;
use cluster::manifest::{Manifest, Start};
use engine::driver::container::NODE_FOLDER;
use results::RunDir;

use super::variables::with_variable;
use super::{function, words};
use crate::issue::setup::{CACHED, UserFile, user_files};
use crate::issue::shell::Client;

pub struct Cluster {
    starts: Vec<Start>,
    /// By name: the programs and files that the reader supplies, and where the run had them.
    pub needed: BTreeMap<String, String>,
}

impl Cluster {
    /// `None` if the nodes have no ports, or reach each other through whitewater's proxies.
    pub fn of(run: &RunDir, manifest: &Manifest) -> Option<Cluster> {
        let starts = Start::all(run).ok()?;
        let hosts = starts.iter().filter_map(|it| it.address.rsplit_once(':')).map(|(ip, _)| ip);
        let has_hosts = BTreeSet::from_iter(hosts).len() == manifest.nodes.len();
        has_hosts.then_some(Cluster { starts, needed: BTreeMap::new() })
    }

    /// Notes a program, and returns its name.
    pub fn need<'a>(&mut self, program: &'a str) -> &'a str {
        let name = program.rsplit('/').next().unwrap_or(program);
        let is_on_host = program.starts_with('/') && !program.contains("/.cache/");
        self.needed
            .entry(name.to_owned())
            .or_insert_with(|| if is_on_host { program } else { "" }.to_owned());
        name
    }

    /// Starts an incarnation. Its command is repeated only if it has changed.
    pub fn start(&mut self, node: &str, incarnation: u32, is_wiped: bool) -> String {
        let name = format!("run_{node}");
        let before = incarnation.checked_sub(1).map(|it| self.body(node, it));
        let body = Some(self.body(node, incarnation)).filter(|it| Some(it) != before.as_ref());
        let definition = body.map_or_default(|it| function(&name, &it));
        format!("{definition}start {node} {name}{}\n", if is_wiped { " empty" } else { "" })
    }

    pub fn has_further_processes(&self) -> bool {
        self.starts.iter().any(|it| !it.processes.is_empty())
    }

    fn body(&mut self, node: &str, incarnation: u32) -> String {
        let start = self
            .starts
            .iter()
            .rfind(|it| it.node.as_str() == node && it.incarnation <= incarnation);
        let Some(start @ Start { files, env, .. }) = start else { return "false".into() };

        // A server may rewrite its own configuration.
        let first = self.starts.iter().find(|it| it.node.as_str() == node && incarnation > 0);
        let of_file = |(path, text): (&std::path::PathBuf, &String)| {
            let is_unchanged = first.is_none_or(|it| it.files.get(path) == Some(text));
            let path = quoted(&path.to_string_lossy()).into_owned();
            let guard = if is_unchanged { format!("[ -e {path} ] || ") } else { String::new() };
            guard + &write(&path, text)
        };
        let mut lines = Vec::from_iter(files.iter().map(of_file));
        lines.extend(
            env.iter()
                .filter(|(name, _)| *name != "PATH")
                .map(|(name, value)| words(["export", &format!("{name}={value}")])),
        );

        let commands = Vec::from_iter(start.commands().map(|(argv, end)| (argv.clone(), end)));
        for (at, (argv, end)) in commands.iter().enumerate() {
            let prefix = if at + 1 == commands.len() { "exec " } else { "" };
            let Some((program, args)) = argv.split_first() else { continue };
            let program =
                if program.starts_with(NODE_FOLDER) { program } else { self.need(program) };
            lines.push(
                prefix.to_owned()
                    + &words([program].into_iter().chain(args.iter().map(String::as_str)))
                    + end,
            );
        }
        lines.join("\n")
    }

    /// The system's `build`, if it only makes files for `init` to copy, such as an empty database.
    fn data_build(&mut self, client: &Client) -> Option<String> {
        const CACHE: &str = "{cache_dir}";
        let argv: Vec<String> = client.get(&["build"])?.clone().try_into().ok()?;
        let (program, args) = argv.split_first()?;
        let uses_cache =
            |key| client.get(&[key]).is_some_and(|it| format!("{it:?}").contains(CACHE));
        let is_standalone = !argv.concat().replace(CACHE, "").contains('{');
        if !is_standalone || !uses_cache("init") || uses_cache("command") || uses_cache("roles") {
            return None;
        }

        // Such a program may find its installation by its own path.
        let program = format!("\"$(realpath \"$files\"/{})\"", quoted(self.need(program)));
        let args = with_variable(&words(args.iter().map(String::as_str)), CACHE, "files");
        Some(format!(
            "(cd \"$files\" && unshare --map-user=65534 --map-group=65534 {program} {args}) >\"$work/build.log\" ||\n  finish 2 'SETUP FAILED: see build.log'"
        ))
    }

    /// Makes the paths of the steps relative to the script's directories. Returns the steps, and the
    /// commands that prepare them.
    pub fn prepare(
        &mut self,
        run: &RunDir,
        manifest: &Manifest,
        client: Option<&Client>,
        mut steps: String,
    ) -> (String, String) {
        let mut lines = Vec::new();
        for UserFile { path, original, text } in user_files(run, manifest, &steps) {
            let (name, own) =
                (path.rsplit('/').next().unwrap_or(&path), format!("\"$files\"/{}", quoted(&path)));
            let Some(text) = text else {
                self.needed.insert(path.clone(), original);
                continue;
            };
            lines.extend([write(&own, &text), format!("chmod +x {own}")]);
            self.needed.remove(&path);
            if self.needed.remove(name).is_some() {
                lines.push(format!("ln -s {own} \"$files\""));
            }
        }

        steps.insert_str(0, &client.and_then(search_path).unwrap_or_default());

        let cached = regex_lite::Regex::new(&format!(r"({CACHED})([\w.+-]+)")).expect("a constant");
        let build = client.and_then(|it| self.data_build(it));
        for found in cached.captures_iter(&steps.clone()) {
            if build.is_none() {
                self.need(&found[2]);
            }
            steps = with_variable(&steps, found[1].trim_end_matches('/'), "files");
        }

        // In real time, the nodes' directories were in the run's, which may have moved since.
        let folders = format!(r#"/[^\s'"=:,]*/{}/nodes/\w+"#, regex_lite::escape(&manifest.id));
        let folders = regex_lite::Regex::new(&folders).expect("the id is escaped");
        steps = with_variable(&folders.replace_all(&steps, NODE_FOLDER), NODE_FOLDER, "node_dir");
        for bundle in manifest
            .internal
            .inputs
            .iter()
            .flat_map(|it| &it.bundles)
            .filter(|it| Path::new(&it.root).parent().is_some())
        {
            steps = with_variable(&steps, &bundle.root, "files");
        }

        lines.extend(self.needed.iter().map(|(name, path)| {
            words(["need", name, path].into_iter().filter(|it| !it.is_empty()))
        }));
        lines.extend(build);
        for start in self.starts.iter().filter(|it| it.incarnation == 0) {
            let (ip, port) = start.address.rsplit_once(':').unwrap_or_default();
            lines.push(words([
                "add_node",
                start.node.as_str(),
                &manifest.label(&start.node),
                ip,
                port,
            ]));
        }
        (steps, lines.join("\n"))
    }
}

/// The command that writes a file, whose path is quoted.
fn write(path: &str, text: &str) -> String {
    format!(
        "write {path}{}",
        String::from_iter(text.lines().map(|it| format!(" \\\n  {}", quoted(it))))
    )
}

/// Appends the system's `path`, from which a server may start further programs.
fn search_path(client: &Client) -> Option<String> {
    let patterns: Vec<String> = client.get(&["path"])?.clone().try_into().ok()?;
    let glob = |it: &String| Vec::from_iter(it.split('*').map(quoted)).join("*");
    let absolute = patterns.iter().filter(|it| it.starts_with('/'));
    Some(absolute.map(|it| format!("PATH+=$(printf :%s {})\n", glob(it))).collect())
}

//! Finds the files that a system file, a workload file or a script refers to.
//!
//! They are copied into the run directory along with that file, for replays. The search is textual,
//! so it yields candidates, and the caller skips those that do not exist.

use std::path::{Component, Path, PathBuf};

/// Candidate paths that follow `prefix`, such as `{system_dir}/`, in the strings of a TOML value.
pub fn named(value: &toml::Value, prefix: &str) -> Vec<PathBuf> {
    match value {
        toml::Value::Array(all) => all.iter().flat_map(|it| named(it, prefix)).collect(),
        toml::Value::Table(all) => all.values().flat_map(|it| named(it, prefix)).collect(),
        toml::Value::String(text) => {
            let mut paths = Vec::new();
            for rest in text.split(prefix).skip(1) {
                // A quoted path or whole argument may contain spaces; a shell word may not.
                paths.extend(rest.split(['"', '\'']).next());
                paths.extend(rest.split(|it| " \t\n\"';:,)&|<>".contains(it)).next());
            }
            paths.into_iter().map(PathBuf::from).collect()
        }
        _ => Vec::new(),
    }
}

/// Candidate relative paths of the static imports of a Python, shell, JavaScript or Ruby script.
pub fn imported(text: &str) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for line in text.lines() {
        let line = line.split('#').next().unwrap_or_default();
        let words: Vec<&str> =
            line.split(|it| " \t,;()\"'".contains(it)).filter(|it| !it.is_empty()).collect();
        match words.as_slice() {
            ["from", package, "import", names @ ..] => {
                paths.extend(python_module(package));
                let dot = if package.ends_with('.') { "" } else { "." };
                paths.extend(
                    names.iter().flat_map(|it| python_module(&format!("{package}{dot}{it}"))),
                );
            }
            ["import", names @ ..] if !line.contains(['"', '\'']) => {
                paths.extend(names.iter().flat_map(|it| python_module(it)));
            }
            ["require_relative", name] => paths.push(Path::new(name).with_extension("rb")),
            ["." | "source", .., name] if !words.contains(&"=") => {
                paths.push(name.split_once('/').map_or(*name, |(_, rest)| rest).into());
            }
            _ => {
                for pair in words.windows(2) {
                    if ["require", "from", "import"].contains(&pair[0]) && pair[1].starts_with('.')
                    {
                        paths.extend(
                            ["", ".js", "/index.js"].map(|it| [pair[1], it].concat().into()),
                        );
                    }
                }
            }
        }
    }
    paths
}

fn python_module(name: &str) -> Vec<PathBuf> {
    let absolute = name.trim_start_matches('.');
    let mut path = PathBuf::from("../".repeat((name.len() - absolute.len()).saturating_sub(1)));
    let files = |part| {
        path.push(part);
        [path.with_extension("py"), path.join("__init__.py")]
    };
    absolute.split('.').filter(|it| !it.is_empty()).flat_map(files).collect()
}

/// Resolves `..` in an absolute path lexically.
pub fn normalized(path: &Path) -> PathBuf {
    let mut result = PathBuf::new();
    for part in path.components() {
        if part == Component::ParentDir {
            result.pop();
        } else {
            result.push(part);
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn static_imports_are_found() {
        for (line, path) in [
            ("import os, wire as w", "wire.py"),
            ("  from lib.wire import x", "lib/__init__.py"),
            ("from .. import wire", "../wire.py"),
            (". \"$(dirname \"$0\")/lib.sh\"", "lib.sh"),
            ("const a = require('./node');", "./node.js"),
            ("import { a } from './a.mjs'", "./a.mjs"),
            ("require_relative 'node'", "node.rb"),
        ] {
            assert!(imported(line).contains(&path.into()), "{line}");
        }
        assert!(imported("# import notes\nsource = 'notes.txt'").is_empty());
    }
}

//! Tests that the CLI accepts every command, flag and value that the documentation shows.

use std::path::{Path, PathBuf};

/// Shell operators that terminate a command.
const ENDS: [&str; 4] = ["|", "||", "&&", "2>&1"];

/// The pages and examples of the documentation.
fn files() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let files_in = |folder: PathBuf| {
        let entries = std::fs::read_dir(folder).unwrap();
        entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_file())
    };
    let folders = std::fs::read_dir(root.join("docs")).unwrap().map(|entry| entry.unwrap().path());
    let folders = folders.filter(|path| path.is_dir() && !path.ends_with("images"));
    let mut files: Vec<PathBuf> = folders.chain([root.join("docs")]).flat_map(files_in).collect();
    files.extend(["README.md", "node/protocol/PROTOCOL.md"].map(|name| root.join(name)));
    files
}

/// The lines of a file that may contain commands: for Markdown, only the code blocks.
fn shown(path: &Path) -> String {
    let text = std::fs::read_to_string(path).unwrap();
    let text = match path.extension().is_some_and(|ending| ending == "md") {
        true => text.split("\n```").skip(1).step_by(2).collect::<Vec<_>>().join("\n"),
        false => text,
    };
    text.replace("\\\n", " ")
}

/// The commands in a text, each with its arguments.
fn commands(text: &str) -> Vec<Vec<String>> {
    let mut commands = Vec::new();
    for line in text.lines() {
        for (at, _) in line.match_indices("whitewater ") {
            let is_word = line[..at].chars().next_back().is_none_or(|c| " (`".contains(c));
            if is_word {
                commands.push(words(&line[at..]));
            }
        }
    }
    commands
}

/// Splits a command into words, and substitutes a number for each shell variable.
fn words(command: &str) -> Vec<String> {
    let mut text = command.to_owned();
    while let Some(from) = text.find('$') {
        let rest = &text[from + 1..];
        let length = match rest.strip_prefix("((") {
            Some(sum) => sum.find("))").map_or(rest.len(), |end| end + 4),
            None => rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len()),
        };
        text.replace_range(from..=from + length, "1");
    }

    // A backtick or a semicolon terminates the command, as does the end of a subshell.
    let command = text.split(['`', ';']).next().unwrap_or_default();
    shlex::Shlex::new(command)
        .take_while(|word| !ENDS.contains(&word.as_str()) && !word.starts_with('>'))
        .map(|word| if word.contains('(') { word } else { word.trim_end_matches(')').to_owned() })
        .collect()
}

#[test]
fn every_command_in_the_documentation_is_accepted() {
    let program = super::command(80);
    let names: Vec<&str> = program.get_subcommands().map(clap::Command::get_name).collect();
    let (mut seen, mut refused) = (0, Vec::new());
    for file in files() {
        for words in commands(&shown(&file)) {
            if words.get(1).is_some_and(|name| names.contains(&name.as_str())) {
                // The parser checks that the programs given to `--node` and `--commands` exist. The
                // examples use placeholder programs, so substitute `/bin/sh`.
                let is_program =
                    |at: usize| at > 0 && ["--node", "--commands"].contains(&&*words[at - 1]);
                let local =
                    (0..words.len()).map(|at| if is_program(at) { "/bin/sh" } else { &words[at] });
                if let Err(error) = program.clone().try_get_matches_from(local) {
                    refused.push(format!("{}: {}: {error}", file.display(), words.join(" ")));
                }
                seen += 1;
            }
        }
    }
    assert!(refused.is_empty(), "{}", refused.join("\n"));
    assert!(seen > 30, "only {seen} commands were found");
}

#[test]
fn commands_are_found_in_scripts() {
    let text = "run: exec whitewater soak --shard \"$((A + 1))/$N\" >x\nwhitewater man > y # z";
    let soak = ["whitewater", "soak", "--shard", "1/1"].map(str::to_owned).to_vec();
    assert_eq!(commands(text), [soak, vec!["whitewater".to_owned(), "man".to_owned()]]);
    let text = "whitewater runs --where \"verdict = 'unknown'\"   # (with a remark)";
    let runs = ["whitewater", "runs", "--where", "verdict = 'unknown'"].map(str::to_owned).to_vec();
    assert_eq!(commands(text), [runs]);
}

//! The section "Setup" of a bug report: the product's version, and how its servers were started.

use std::fmt::Write as _;
use std::path::Path;

use cluster::host::shell::quoted;
use cluster::manifest::{Bundle, Input, Manifest, Start};
use cluster::system::without_version;
use cluster::words::markdown::{block, code, escaped};
use cluster::words::{plural, truncate};
use results::RunDir;
use results::marks::RunTimes;

use super::list;

const FILE_CHARS: usize = 4_000;
/// Where a node sees the builds and the files of a built-in system.
pub(super) const CACHED: &str = r#"[^\s'"=`]*/\.cache/(?:whitewater/)?[\w.+-]+/"#;
const BUILD: &str = "/tmp/build";

/// The product's name and version.
pub(super) fn product(run: &RunDir, manifest: &Manifest) -> String {
    let name = Path::new(without_version(&manifest.scenario.system));
    let is_generic = |it: &&std::ffi::OsStr| ["system", "compose"].iter().any(|name| it == name);
    let declared = manifest.system_name.as_ref().map(std::ffi::OsStr::new);
    let own = declared.into_iter().chain(name.file_stem()).find(|it| !is_generic(it));
    let name = own.or(name.parent().and_then(Path::file_name)).unwrap_or(name.as_os_str());
    let reported = judge::server_version(run, manifest).map(|it| format!("({it})"));
    let version = manifest
        .system_version
        .as_ref()
        .or(manifest.versions.system.as_ref())
        .or(reported.as_ref());
    format!("{} {}", name.display(), version.map_or("", String::as_str)).trim_end().to_owned()
}

/// A start as lines: its files, and shell commands with one flag on each line.
pub(super) fn lines(start: &Start) -> Vec<String> {
    let mut lines = Vec::new();
    for (path, text) in &start.files {
        lines.push(format!("cat >{} <<'END_OF_FILE'", quoted(&path.to_string_lossy())));
        lines.extend(truncate(text, FILE_CHARS).lines().map(str::to_owned));
        lines.push("END_OF_FILE".to_owned());
    }
    lines.extend(start.env.iter().map(|(name, value)| format!("export {name}={}", quoted(value))));
    for (command, end) in start.commands() {
        let Some((program, args)) = command.split_first() else { continue };
        // The directory of a build is an accident of the machine.
        let mut text = quoted(program.rsplit('/').next().unwrap_or(program)).to_string();
        for word in args {
            let _ = write!(
                text,
                " {}{}",
                if word.starts_with('-') { "\\\n  " } else { "" },
                quoted(word)
            );
        }
        lines.extend((text + end).lines().map(str::to_owned));
    }
    lines
}

/// The lines of `start` that `other` lacks.
pub(super) fn changes(start: &Start, other: &Start) -> Vec<String> {
    let bare =
        |it: &Start| lines(it).into_iter().map(|it| it.trim_end_matches('\\').trim().to_owned());
    let known = Vec::from_iter(bare(other));
    bare(start).filter(|it| !known.contains(it)).collect()
}

/// The first lines of the first node's log that have a version number.
fn logged_versions(run: &RunDir, manifest: &Manifest) -> Vec<String> {
    let (clock, ready) = (RunTimes::read(run), manifest.times.ready.unwrap_or(u64::MAX));
    let log = manifest.nodes.iter().take(1).flat_map(|it| clock.log(run, it, 0..=ready));
    let lines =
        log.take(200).map(|(_, line)| String::from_utf8_lossy(line.trim_ascii()).into_owned());
    let version =
        regex_lite::Regex::new(r"(?i)(version|starting)\D{0,40}\d+\.\d+").expect("a constant");
    lines.filter(|it| version.is_match(it)).take(3).collect()
}

/// Whether a node needs addresses, proxies and directories that exist only during a run.
pub(super) fn needs_harness(start: &Start) -> bool {
    start.command.iter().chain(start.env.values()).any(|it| it.ends_with("/node.json"))
}

pub(super) fn section(run: &RunDir, manifest: &Manifest) -> String {
    let (is_damaged, mut starts) = Start::all(run).map_or((true, Vec::new()), |it| (false, it));
    starts.retain(|it| it.incarnation == 0);
    let described = manifest.nodes.iter().map(|node| {
        let start = starts.iter().find(|it| it.node == *node && !it.address.is_empty());
        let host =
            start.and_then(|it| it.address.rsplit_once(':')).map(|(ip, _)| format!(" at {ip}"));
        manifest.label(node) + &host.unwrap_or_default()
    });

    let build = manifest.scenario.binary.as_ref().map(|it| format!(" (the build {it})"));
    let mut text = format!(
        "\n## Setup\n\n{} on Linux, with {}: {}.\n",
        escaped(&(product(run, manifest) + &build.unwrap_or_default())),
        plural(manifest.nodes.len() as u64, "server"),
        escaped(&Vec::from_iter(described).join(", "))
    );
    if manifest.system_version.is_none()
        && manifest.versions.system.is_none()
        && !manifest.internal.has_sql
    {
        list(&mut text, "Its log names the version", logged_versions(run, manifest).into_iter());
        text += "\n";
    }

    for damage in judge::damaged_side_files(run) {
        let _ = writeln!(text, "\n**This report may be incomplete:** {}.", escaped(&damage));
    }
    let client = super::shell::Client::of(run, manifest);
    let build = client.as_ref().and_then(|it| it.get(&["build"])?.clone().try_into().ok());
    list(
        &mut text,
        "This command prepares their files",
        build.into_iter().map(|it: Vec<String>| cluster::host::shell::pipeline(&it, "")),
    );

    let Some((first, others)) = starts.split_first() else {
        return text
            + if is_damaged { "" } else { "\nThis run did not record their command lines.\n" };
    };
    if needs_harness(first) {
        return text
            + "They implement whitewater's node protocol, so only whitewater can start them.\n";
    }
    let _ = write!(
        text,
        "Each has its own host and working directory, and starts with an empty data directory. {} starts so:\n\n{}",
        escaped(&manifest.label(&first.node)),
        block("sh", &lines(first))
    );

    let mut shown = first;
    for start in others {
        let [name, other] = [start, shown].map(|it| escaped(&manifest.label(&it.node)));
        // A list of new lines is enough only if each replaces an old one.
        if lines(start).len() == lines(shown).len() {
            let title = format!("{name} differs from {other} in");
            list(&mut text, &title, changes(start, shown).into_iter());
        } else {
            let _ = write!(text, "\n{name} starts so:\n\n{}", block("sh", &lines(start)));
            shown = start;
        }
    }

    let variables = client.iter().flat_map(|it| it.variables(manifest));
    let exports = Vec::from_iter(
        variables.filter_map(|(name, value)| Some(format!("export {name}={}", quoted(&value?)))),
    );
    if !exports.is_empty() {
        let _ = write!(text, "\nThe clients have these variables:\n\n{}", block("sh", &exports));
    }

    let options = manifest.internal.changed_options.iter().cloned();
    list(
        &mut text,
        "These settings of the servers or the test differ from their defaults",
        options,
    );
    text
}

/// Puts a directory of the reader's in place of the one in which the run had its build.
pub(super) fn without_cache(text: &str) -> String {
    let cached = regex_lite::Regex::new(CACHED).expect("a constant");
    let root = format!("{}/", cluster::system::cache::root().display());
    let text = text.replace(&root, "/.cache/").replace("{cache_dir}", BUILD);
    cached.replace_all(&text, format!("{BUILD}/")).into_owned()
}

/// A file that the system file refers to.
pub struct UserFile {
    /// Relative to its bundle.
    pub path: String,
    /// That of a directory ends with a slash.
    pub original: String,
    /// `None` if the run has no copy.
    pub text: Option<String>,
}

/// The files that a text names, directly or through other files.
pub fn user_files(run: &RunDir, manifest: &Manifest, text: &str) -> Vec<UserFile> {
    let mut rest = Vec::new();
    for (at, bundle) in manifest.internal.inputs.iter().flat_map(|it| it.bundles.iter().enumerate())
    {
        let copies = run.path().join(Bundle::directory(at));
        rest.extend(bundle.files.iter().skip(1).map(|it| UserFile {
            path: it.path.clone(),
            original: Path::new(&bundle.root).join(&it.path).display().to_string()
                + if it.omitted.as_deref() == Some(Input::IRREGULAR) { "/" } else { "" },
            text: std::fs::read_to_string(copies.join(&it.path)).ok(),
        }));
    }

    let names = |text: &str, file: &UserFile| {
        let name = file.path.rsplit('/').next().unwrap_or_default();
        text.match_indices(name)
            .any(|(at, _)| !text[at + name.len()..].starts_with(char::is_alphanumeric))
    };
    let (mut named, mut next) = (Vec::from_iter(rest.extract_if(.., |it| names(text, it))), 0);
    while let Some(file) = named.get(next) {
        let text = file.text.clone().unwrap_or_default();
        named.extend(rest.extract_if(.., |it| names(&text, it)));
        next += 1;
    }
    named
}

/// The user's scripts and files that a page names.
pub(super) fn attachments(run: &RunDir, manifest: &Manifest, page: &str) -> String {
    let shown = |UserFile { path, text, .. }| match text.filter(|it| it.len() <= FILE_CHARS) {
        Some(text) => format!("\n{} contains:\n\n{}", code(&path), block("text", &[text])),
        None => format!("\nThe steps need {}, which this page lacks.\n", code(&path)),
    };
    user_files(run, manifest, page).into_iter().map(shown).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_shown_by_its_changed_lines_or_whole_if_it_lacks_one() {
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create_unlinked(out.path(), 0, || 0).unwrap();
        for (node, command) in
            [("n1", "db --id 1 --boot"), ("n2", "db --id 2"), ("n3", "db --id 3")]
        {
            let command = Vec::from_iter(command.split(' '));
            let start = serde_json::json!({
                "node": node, "incarnation": 0, "address": "", "has_empty_data": true, "init": [],
                "command": command, "env": {}, "files": {},
            });
            serde_json::from_value::<Start>(start).unwrap().append_to(&run).unwrap();
        }

        let text = section(&run, &cluster::testing::manifest());
        assert!(text.contains("n2 starts so:\n\n```sh\ndb \\\n  --id 2\n```"), "{text}");
        assert!(text.contains("n3 differs from n2 in:\n\n```text\n--id 3\n```"), "{text}");
    }
}

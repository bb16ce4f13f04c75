//! The account that a container runs as.

use std::collections::BTreeMap;
use std::path::Path;

use super::Image;

/// Larger files are neither scripts nor account databases.
const TEXT_BYTES_MAX: u64 = 1 << 20;
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

impl Image {
    /// The uid, gid and home of `user[:group]`, by default the image's user. Processes can
    /// switch users only on x86-64. Without `can_switch`, if the image's user is root and its
    /// entrypoint script drops privileges, the result is the script's target user.
    ///
    /// # Errors
    /// The image does not define the user or the group.
    pub fn account(
        &self,
        user: Option<&str>,
        can_switch: bool,
    ) -> Result<(u32, u32, String), String> {
        let user = user.filter(|it| !it.is_empty());
        let account = self.look_up(user.unwrap_or(&self.user))?;
        if can_switch || user.is_some() || account.0 != 0 {
            return Ok(account);
        }
        // The script may be an argument of an init or a shell.
        let argv = if self.entrypoint.is_empty() { &self.cmd } else { &self.entrypoint };
        let scripts = argv.iter().filter_map(|it| self.script(it));
        let users = scripts.flat_map(|it| switches(&it, self.env.clone()));
        Ok(users.filter_map(|it| self.look_up(&it).ok()).find(|it| it.0 != 0).unwrap_or(account))
    }

    fn look_up(&self, spec: &str) -> Result<(u32, u32, String), String> {
        let record = |file: &str, key: &str| {
            let (text, id) = (self.text(file.as_ref()).unwrap_or_default(), key.parse().ok());
            let mut rows = text.lines().map(|it| Vec::from_iter(it.split(':').map(String::from)));
            let row = rows.find(|it| it.len() > 2 && it[if id.is_some() { 2 } else { 0 }] == key);
            let id: Option<u32> = id.or_else(|| row.as_ref()?[2].parse().ok());
            let found = id.map(|id| (id, row.unwrap_or_default()));
            found.ok_or_else(|| format!("the image's {file} has no entry {key:?}"))
        };
        let (user, group) = spec.split_once(':').unwrap_or((spec, ""));
        let (uid, row) =
            record("/etc/passwd", if matches!(user, "" | "root") { "0" } else { user })?;
        let group = if group.is_empty() { row.get(3).map_or("0", String::as_str) } else { group };
        let home = row.get(5).filter(|it| !it.is_empty()).map_or("/", String::as_str);
        Ok((uid, record("/etc/group", group)?.0, home.into()))
    }

    fn script(&self, name: &str) -> Option<String> {
        let path = self.env.get("PATH").map_or(DEFAULT_PATH, String::as_str);
        let mut folders = path.split(':').filter(|_| !name.contains('/')).chain(["."]);
        folders.find_map(|it| self.text(&Path::new(&self.workdir).join(it).join(name)))
    }

    fn text(&self, path: &Path) -> Option<String> {
        let path = self.resolve(path)?;
        path.metadata().ok().filter(|it| it.is_file() && it.len() <= TEXT_BYTES_MAX)?;
        let bytes = std::fs::read(path).ok().filter(|it| !it.contains(&0))?;
        Some(String::from_utf8_lossy(&bytes).into())
    }
}

/// Each `user[:group]` that a script may switch to. Candidates that follow an `exec` come first.
/// This is a heuristic: it ignores control flow, and a variable keeps its first value.
fn switches(script: &str, mut variables: BTreeMap<String, String>) -> Vec<String> {
    let script = script.replace("\\\n", " ").replace("$(id -u ", "").replace("$(id -g ", "");
    let mut found = Vec::new();
    for line in script.replace(['"', '\'', '(', ')'], "").lines() {
        let mut words = Vec::new();
        for word in line.split([' ', '\t', ';']).take_while(|it| !it.starts_with('#')) {
            let word = expand(word, &variables);
            if let Some((name, value)) = word.split_once('=').filter(|it| it.1.len() < 256) {
                variables.entry(name.into()).or_insert_with(|| value.into());
            }
            words.extend(word.split('=').filter(|it| !it.is_empty()).map(String::from));
        }
        let after = |key| words.iter().skip_while(|it| it.rsplit('/').next() != Some(key)).nth(1);
        if let Some(user) = ["gosu", "su-exec", "--reuid", "--userspec"].into_iter().find_map(after)
        {
            let spec = after("--regid").map_or(user.clone(), |group| format!("{user}:{group}"));
            found.push((after("exec").is_none(), spec));
        }
    }
    found.sort_by_key(|it| it.0);
    found.into_iter().map(|it| it.1).collect()
}

/// Expands `$NAME`, `${NAME}` and `${NAME:-default}`. An unknown variable becomes `?`.
fn expand(word: &str, variables: &BTreeMap<String, String>) -> String {
    let end = |it: &str| it.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(it.len());
    let mut parts = word.split('$');
    let start = parts.next().unwrap_or_default().to_owned();
    parts.fold(start, |text, part| {
        let braced = part.strip_prefix('{').and_then(|it| it.split_once('}'));
        let (inner, rest) = braced.unwrap_or(part.split_at(end(part)));
        let (name, default) = inner.split_once(":-").unwrap_or((inner, "?"));
        text + variables.get(name).map_or(default, String::as_str) + rest
    })
}

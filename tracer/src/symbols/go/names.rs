//! The names of Go functions, and the modules that form a project.

use std::sync::Arc;

use crate::symbols::Kind;

/// Code hosts on which the first path element names the owner. Any other host is taken to belong to
/// a single project.
const FORGES: [&str; 9] = [
    "bitbucket.org",
    "codeberg.org",
    "git.sr.ht",
    "gitee.com",
    "github.com",
    "gitlab.com",
    "golang.org",
    "google.golang.org",
    "gopkg.in",
];

/// The import paths below which the product's own packages lie.
pub(super) struct Project(Vec<String>);

impl Project {
    /// `build_info` has the lines that `go version -m` prints.
    pub(super) fn new(build_info: &str) -> Self {
        let mut roots = vec!["main".to_owned()];
        for line in build_info.lines() {
            // After `go build FILE.go`, the main module is listed as a dependency.
            if let ["mod", path, ..] | ["dep", path, "(devel)", ..] =
                line.split('\t').collect::<Vec<_>>()[..]
            {
                let is_forge = FORGES.contains(&path.split('/').next().unwrap_or(path));
                let end = path.match_indices('/').nth(is_forge.into());
                roots.push(end.map_or(path, |it| &path[..it.0]).to_owned());
            }
        }
        // Keep the list short, because every function name is compared with every root.
        roots.dedup();
        roots.truncate(64);
        Project(roots)
    }

    /// A cheap prefilter on a function's name. If it returns false, [`Symbol::is_own`] is false
    /// too.
    pub(super) fn may_have(&self, name: &str) -> bool {
        self.0.iter().any(|root| name.starts_with(root.as_str())) || name.contains('%')
    }

    fn has(&self, package: &str) -> bool {
        let is_below = |rest: &str| rest.is_empty() || rest.starts_with('/');
        self.0.iter().any(|root| package.strip_prefix(root).is_some_and(is_below))
    }
}

/// The facts that follow from a function's name.
#[derive(Default)]
pub(super) struct Symbol {
    /// The function's name, with `[...]` for type arguments, as in stack traces.
    pub(super) function: Arc<str>,
    pub(super) package: Arc<str>,
    pub(super) is_own: bool,
    pub(super) is_standard: bool,
    pub(super) is_init: bool,
    /// The kind of site that a call to this function creates.
    pub(super) operation: Option<Kind>,
}

impl Symbol {
    pub(super) fn new(name: &str, project: &Project) -> Self {
        // Type arguments contain import paths too.
        let bracket = name.find('[');
        let head = &name[..bracket.unwrap_or(name.len())];
        let slash = head.rfind('/').unwrap_or(0);
        let dot = head[slash..].find('.').map(|it| slash + it);
        let has_host = head.split_once('/').is_some_and(|it| it.0.contains('.'));
        let function =
            if bracket.is_some() { elide_type_arguments(name).into() } else { name.into() };
        let (package, local) = name.split_at(dot.unwrap_or(0));
        // The linker escapes dots in the last element of an import path.
        let package: Arc<str> = match package.contains('%') {
            true => package.replace("%2e", ".").into(),
            false => package.into(),
        };
        let is_own = project.has(&package);
        let init = local.strip_prefix(".init").or_else(|| local.strip_prefix(".map.init"));
        let is_number =
            |rest: &str| rest.strip_prefix('.').is_some_and(|it| it.parse::<u32>().is_ok());
        Symbol {
            function,
            package,
            is_own,
            is_standard: !is_own && !has_host,
            is_init: init.is_some_and(|it| it.is_empty() || is_number(it)),
            operation: if has_host { None } else { operation(name) },
        }
    }

    /// Whether `runtime.isAsyncSafePoint` rejects this function's code in any version of Go.
    pub(super) fn is_runtime(&self) -> bool {
        let prefixes = ["runtime.", "runtime/internal/", "internal/runtime/", "reflect."];
        prefixes.iter().any(|it| self.function.starts_with(it))
    }
}

/// Replaces each list of type arguments with `[...]`. A generic method of a generic type has two lists,
/// and the quoted tag of a struct's field may have unbalanced brackets.
fn elide_type_arguments(name: &str) -> String {
    let mut elided = String::new();
    let (mut depth, mut is_quoted) = (0_usize, false);
    let mut chars = name.chars();
    while let Some(char) = chars.next() {
        match char {
            '\\' if is_quoted => _ = chars.next(),
            '"' if depth > 0 => is_quoted = !is_quoted,
            _ if is_quoted => {}
            '[' => {
                if depth == 0 {
                    elided.push_str("[...]");
                }
                depth += 1;
            }
            ']' if depth > 0 => depth -= 1,
            _ if depth == 0 => elided.push(char),
            _ => {}
        }
    }
    elided
}

/// The kind of site that a call to this function creates.
pub(super) fn operation(name: &str) -> Option<Kind> {
    Some(match name.trim_prefix("internal/") {
        "sync.(*Mutex).Lock" | "sync.(*RWMutex).Lock" | "sync.(*RWMutex).RLock" => Kind::Lock,
        "sync.(*Mutex).Unlock" | "sync.(*RWMutex).Unlock" | "sync.(*RWMutex).RUnlock" => {
            Kind::Unlock
        }
        "runtime.chansend1" | "runtime.chanrecv1" | "runtime.chanrecv2" | "runtime.closechan" => {
            Kind::Channel
        }
        "runtime.selectgo" | "runtime.selectnbsend" | "runtime.selectnbrecv" => Kind::Select,
        _ => return None,
    })
}

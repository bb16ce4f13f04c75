//! Finds the jars and class directories of a system on the JVM, without running it.
//!
//! A run needs none of this, as the tracer sees what a JVM opens. `list sites` and the changed
//! functions of `--base` do.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use tracer::jvm::{is_jar, jars_below, with_dependencies};
use tracer::origin::Runtime;

use crate::system::{Places, System};

/// The options of java(1) that are followed by a list of paths.
const OPTIONS: [&str; 6] = ["-cp", "-classpath", "--class-path", "-p", "--module-path", "-jar"];
const ARGUMENT_FILE_BYTES_MAX: u64 = 1 << 20;

impl System {
    /// What the nodes' commands name, and the jars of their images or of the directory `binary`. Empty
    /// unless the system runs on a JVM.
    pub fn class_path(&self, places: &Places) -> Vec<PathBuf> {
        let texts = Vec::from_iter(self.launch_texts().iter().map(|it| places.fill_known(it)));
        let arguments = Vec::from_iter(texts.iter().flat_map(|it| arguments(it)));

        let mut found = BTreeSet::new();
        if arguments.iter().any(|it| self.is_jvm(it, places)) {
            let lists = arguments.windows(2).filter(|pair| OPTIONS.contains(&pair[0].as_str()));
            let of_env = self.env.get("CLASSPATH").map(|it| places.fill_known(it));
            for list in lists.map(|pair| &pair[1]).chain(&of_env) {
                found.extend(list.split(':').flat_map(|it| entries(it.as_ref())));
            }
        }

        // A script computes the class path.
        if found.is_empty() {
            let images = self.all_roles().filter_map(|it| it.container.as_ref());
            let product =
                places.fill_known(if self.binary.is_empty() { &self.builds } else { &self.binary });
            let product = Some(places.fill_known("{binary}"))
                .filter(|it| it != "{binary}")
                .unwrap_or(product);
            let roots = images.map(|it| it.image.root.clone()).chain([product.into()]);
            for root in roots.filter(|it| it.is_absolute()) {
                found.extend(if is_jar(&root) {
                    with_dependencies(&root)
                } else {
                    jars_below(&root)
                });
            }
        }
        found.into_iter().collect()
    }

    /// Only the name is known of `$JAVA_HOME/bin/java`, and of a version manager's script.
    fn is_jvm(&self, word: &str, places: &Places) -> bool {
        let runtime = self.find_program(word, places).and_then(|it| Runtime::of_file(&it));
        runtime.map_or(Path::new(word).ends_with("java"), |it| it == Runtime::Jvm)
    }
}

/// A path is one argument. Other texts, such as scripts and the content of an `@FILE`, are split.
fn arguments(text: &str) -> Vec<String> {
    let file = text.strip_prefix('@').map(Path::new).filter(|it| it.is_absolute());
    let file = file.filter(|it| {
        it.metadata().is_ok_and(|it| it.is_file() && it.len() < ARGUMENT_FILE_BYTES_MAX)
    });
    let content = file.and_then(|it| std::fs::read_to_string(it).ok());
    let text = content.as_deref().unwrap_or(text);
    if text.starts_with('/') && content.is_none() && !text.contains(" -") {
        return vec![text.to_owned()];
    }

    // Every other part is quoted.
    let parts = text.split(['"', '\'']).enumerate();
    let words = parts.flat_map(|(at, part)| match at % 2 {
        0 => Vec::from_iter(part.split_whitespace()),
        _ => vec![part],
    });
    words.map(str::to_owned).collect()
}

/// A relative entry is below a node's directory, which exists only in a run.
fn entries(entry: &Path) -> Vec<PathBuf> {
    match entry.parent().filter(|_| entry.ends_with("*")) {
        _ if entry.is_relative() => Vec::new(),
        Some(directory) => {
            let all = directory.read_dir().into_iter().flatten().flatten().map(|it| it.path());
            all.filter(|it| is_jar(it)).collect()
        }
        None if entry.is_file() => with_dependencies(entry),
        None => Vec::from_iter(entry.is_dir().then(|| entry.to_owned())),
    }
}

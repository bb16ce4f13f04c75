//! `whitewater list sites`: lists the code locations (sites) in a system's binaries and shared
//! libraries at which a scenario can stall a thread or trigger a fault.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use cluster::system::{self, Places, Sites, System};
use results::scenario::Overrides;
use serde_json::{Value as Json, json};
use tracer::jvm::is_jar;
use tracer::symbols::{Image, NoSites, Scope};

/// The sites whose name contains `pattern`. Sites outside the scope are listed only if no site
/// inside the scope matches.
pub fn rows(
    system: Option<&str>,
    binary: Option<&str>,
    pattern: &str,
) -> Result<Vec<Json>, String> {
    let (sites, programs) = match system {
        Some(name) => of_system(name, binary)?,
        None => {
            let jars = binary.into_iter().flat_map(|it| tracer::jvm::jars_below(it.as_ref()));
            (Sites::default(), binary.into_iter().map(PathBuf::from).chain(jars).collect())
        }
    };
    let scope = sites.scope(Vec::from_iter((!pattern.is_empty()).then(|| pattern.to_owned())));
    let (mut rows, mut reasons) = (Vec::new(), Vec::new());
    for program in &programs {
        match rows_of(program, &scope, pattern) {
            Ok(found) => rows.extend(found),
            Err(why) => reasons.push(format!("{} {why}{}", program.display(), advice(&why))),
        }
    }
    let libraries: BTreeSet<PathBuf> =
        programs.iter().filter(|it| !is_jar(it)).flat_map(|it| libraries_of(it)).collect();
    rows.extend(libraries.iter().flat_map(|it| rows_of(it, &scope, pattern)).flatten());
    match reasons.len() == programs.len() && rows.is_empty() {
        true => Err(format!("no code locations: {}", reasons.join("\n"))),
        false => Ok(rows),
    }
}

/// The shared libraries that ldd(1) finds. A library that is loaded later needs `--binary`.
fn libraries_of(program: &Path) -> Vec<PathBuf> {
    let mut ldd = Command::new("ldd");
    ldd.arg("--").arg(program).stdout(Stdio::piped()).stderr(Stdio::null());
    let output = tracer::spawn(&mut ldd).and_then(Child::wait_with_output);
    let text = output.map(|it| String::from_utf8_lossy_owned(it.stdout));
    let path = |line: &str| Some(line.split_once(" => ")?.1.rsplit_once(" (")?.0.into());
    text.unwrap_or_default().lines().filter_map(path).collect()
}

fn rows_of(program: &Path, scope: &Scope, pattern: &str) -> Result<Vec<Json>, NoSites> {
    let image = Image::read(&File::open(program)?, program, scope)?;
    let method = tracer::jvm::site_name(pattern);
    let spellings = [pattern, method.as_deref().unwrap_or(pattern)];
    let sites = image.sites.iter().filter(|site| spellings.iter().any(|it| site.name.contains(it)));
    let has_own = sites.clone().any(|site| site.is_in_scope);
    let sites = sites.filter(|site| site.is_in_scope || !has_own);
    let row = |site: &tracer::symbols::Site| {
        json!({
            "name": site.name,
            "file": (!site.file.is_empty()).then_some(&*site.file),
            "line": (site.line > 0).then_some(site.line),
            "binary": program.display().to_string(),
        })
    };
    Ok(sites.map(row).collect())
}

fn advice(why: &NoSites) -> &'static str {
    match why {
        NoSites::Format | NoSites::Foreign => {
            "; if it only starts the server, name the server's executable with --binary"
        }
        NoSites::Stripped => "; give --binary a build with symbols, and with -g for source lines",
        NoSites::Interpreter => "; for a JVM, name the server's jar or its directory with --binary",
        _ => "",
    }
}

/// The system's `[sites]` and the programs of its nodes, which are built if necessary.
fn of_system(name: &str, binary: Option<&str>) -> Result<(Sites, BTreeSet<PathBuf>), String> {
    let text = |error: &dyn std::fmt::Display| error.to_string();
    let mut system = System::load(name).map_err(|e| text(&e))?;
    if let Some(file) = binary.map(PathBuf::from).filter(|it| !it.is_dir()) {
        return Ok((system.sites, [file].into()));
    }
    let places = Places::of_this_binary().map_err(|e| text(&e))?;
    let mut places = places.of_system(name, &system).map_err(|e| text(&e))?;
    system.apply(&Overrides::new(binary.map(str::to_owned), BTreeMap::new()), &mut places)?;
    system.open_images(&places)?;
    system.check_requirements(&places).map_err(|e| text(&e))?;
    system::build(&system, &places, &mut |_| ()).map_err(|e| text(&e))?;
    let mut words =
        Vec::from_iter(system.node_commands().into_iter().filter_map(|it| it.into_iter().next()));
    // The entry point of an image may be a script that starts the product, so also consider the
    // first argument.
    words.extend(
        system
            .all_roles()
            .filter(|it| it.image.is_some())
            .filter_map(|it| it.args.first().cloned()),
    );
    if binary.is_none() {
        words.push(if system.binary.is_empty() { &system.builds } else { &system.binary }.clone());
    }
    let programs = words.iter().filter_map(|word| {
        let name = system::fill(word, &places).ok()?;
        match system.has_images() {
            true => system.all_roles().find_map(|it| it.container.as_ref()?.program(&name)),
            false => system.find_program(&name, &places)?.canonicalize().ok(),
        }
    });
    let mut programs: BTreeSet<PathBuf> = programs.filter(|it| it.is_file()).collect();
    programs.extend(system.class_path(&places));
    if programs.is_empty() {
        return Err(format!("cannot find the program of system {name}: name it with --binary"));
    }
    Ok((system.sites, programs))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_has_no_sites_and_the_error_says_what_to_do() {
        let directory = tempfile::tempdir().unwrap();
        let script = directory.path().join("start.sh");
        std::fs::write(&script, "#!/bin/sh\n").unwrap();
        let error = rows(None, script.to_str(), "").unwrap_err();
        assert!(error.contains("start.sh is not an x86-64 ELF file; if it only"), "{error}");
    }
}

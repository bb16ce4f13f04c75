//! A masked copy holds none of a run's secrets and no digest of one, whatever has become of their
//! sources. These tests are skipped without the tracer.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;

use cluster::secrets::Fingerprints;
use cluster::system::image::decompressed;
use regex_lite::Regex;
use results::exit_code::{USAGE, VALID, VIOLATION};
use workloads::random::Stream;

use crate::fixes::shell;
use crate::packs::{expect, project};
use crate::scene::Scene;

const SEED: u64 = 1;

/// A place for a secret: a file with `@` in place of the value, or else a variable.
struct Source {
    name: &'static str,
    text: Option<&'static str>,
}

/// A project, and the flags that test it.
struct Project {
    flags: &'static str,
    sources: &'static [Source],
}

const SYSTEM: &str = r#"
name = "shards"
command = [
  "{system_dir}/start", "{system_dir}/db.conf", "{system_dir}/api.token", "{system_dir}/.env",
  "{system_dir}/tls/server.key", "--requirepass", "{options.word}",
]
env = { ROOT_PASSWORD = "@" }
options = { word.default = "none" }
ports = { client = 7000 }
timing = { election_timeout_ms_min = 100, election_timeout_ms_max = 200 }
defaults = { mode = "lockstep", nodes = 1, time_limit = "1s", recovery_limit = "1s", faults = [], workload = "commands" }
model = { family = "none", durable = true, retry_safe = false, peer_delivery = "fifo" }
alarms = ["CORRUPT "]
commands.during = [["{system_dir}/shards", "ask"]]
"#;

/// Logs all secrets, without their names.
const START: &str = r#"#!/bin/sh
for file in "$1" "$2" "$3" "$4"; do while read -r line; do echo "read ${line##*[ =]}"; done <"$file"; done >&2
echo "CORRUPT login with $JOB_TOKEN $ROOT_PASSWORD $GIVEN_PASSWORD $6" >&2
exec "${0%/*}/shards"
"#;

const PLAIN: Project = Project {
    flags: "--system ci/system.toml --env GIVEN_PASSWORD=$GIVEN --option word=$WORD",
    sources: &[
        Source { name: "JOB_TOKEN", text: None },
        Source { name: "GIVEN", text: None },
        Source { name: "WORD", text: None },
        Source { name: "ci/system.toml", text: Some(SYSTEM) },
        Source { name: "ci/db.conf", text: Some("masterauth @\n") },
        Source { name: "ci/api.token", text: Some("@\n") },
        Source { name: "ci/.env", text: Some("LICENCE=@\n") },
        Source { name: "ci/tls/server.key", text: Some("@\n") },
    ],
};

const COMPOSE_FILE: &str = r#"
services:
  db:
    image: ./image
    command:
      - /bin/sh
      - -c
      - read a </run/secrets/db; read b </conf/db.conf; echo CORRUPT $$a $${b#* } $$A $$B $$C $$DB_PASSWORD >&2; exec /tools/shards
    environment: { A: "${SHELL_TOKEN}", B: "${LICENCE}", DB_PASSWORD: "@" }
    env_file: [service.vars]
    secrets: [db]
    volumes: ["./conf:/conf:ro"]
  tests:
    image: ./image
    command: [/bin/sh, -c, "echo '{\"antithesis_setup\":{\"status\":\"complete\"}}' >>$$ANTITHESIS_OUTPUT_DIR/sdk.jsonl"]
secrets: { db: { file: ./db.txt } }
x-whitewater:
  commands: { service: tests }
  alarms: ["CORRUPT "]
  timing: { election_timeout_ms_min: 100, election_timeout_ms_max: 200 }
"#;

const COMPOSE: Project = Project {
    flags: "--compose ci/compose.yml --mode lockstep --time-limit 1s --recovery-limit 1s --faults none",
    sources: &[
        Source { name: "SHELL_TOKEN", text: None },
        Source { name: "ci/compose.yml", text: Some(COMPOSE_FILE) },
        Source { name: "ci/.env", text: Some("LICENCE=@\n") },
        Source { name: "ci/service.vars", text: Some("C=@\n") },
        Source { name: "ci/db.txt", text: Some("@\n") },
        Source { name: "ci/conf/db.conf", text: Some("masterauth @\n") },
    ],
};

#[derive(Clone, Copy, Debug)]
enum Change {
    Rotated,
    Emptied,
    Removed,
}

impl Source {
    /// Made up. Its start has no digit, because a signature omits numbers.
    fn value(&self, generation: u64) -> String {
        let mut draw = Stream::new(SEED, self.name).at(generation);
        let letters = (0..10).map(|_| char::from(b'g' + draw.below(20) as u8));
        format!("Hush{}7", String::from_iter(letters))
    }

    /// Gives a file its value, or returns the assignment of a variable.
    fn set(&self, scene: &Scene, value: &str) -> String {
        let Some(text) = self.text else { return format!("{}={value}", self.name) };
        scene.file(self.name, text.replace('@', value));
        String::new()
    }
}

impl Project {
    /// Fills all sources, and returns the shell command that sets the variables.
    fn set(&self, scene: &Scene, generation: u64) -> String {
        let variables = self.sources.iter().map(|it| it.set(scene, &it.value(generation)));
        format!("export WHITEWATER_PASS_ENV=JOB_TOKEN {};", Vec::from_iter(variables).join(" "))
    }

    /// Like [`Project::set`] for the first values, with one source changed.
    fn change(&self, scene: &Scene, source: &Source, change: Change) -> String {
        let variables = self.set(scene, 0);
        match change {
            Change::Rotated => format!("{variables} {} ", source.set(scene, &source.value(1))),
            Change::Emptied => format!("{variables} {} ", source.set(scene, "")),
            Change::Removed if source.text.is_none() => {
                format!("{variables} unset {};", source.name)
            }
            Change::Removed => format!("{variables} mv {} moved;", source.name),
        }
    }

    /// The sources whose first value is in a text.
    fn leaks(&self, text: &str) -> Vec<&str> {
        let is_shown = |it: &&Source| text.contains(it.value(0).trim_end_matches('7'));
        self.sources.iter().filter(is_shown).map(|it| it.name).collect()
    }
}

fn scene() -> Option<Scene> {
    let scene = project()?;
    scene.file("ci/start", START);
    shell(
        &scene,
        "cc -o ci/shards shards.c -DFIXED; mkdir -p ci/image/tools; cp ci/shards ci/image/tools",
    );
    scene.file("ci/image/opt/antithesis/test/v1/main/parallel_driver_idle", "#!/bin/sh\n");
    shell(&scene, "chmod +x ci/image/opt/antithesis/test/v1/main/*");
    crate::compose::install(&scene.path("ci/image"), "/bin/sh");
    Some(scene)
}

/// The names and contents of all files in the masked copy of a directory; `None` if it is refused.
fn exported(scene: &Scene, prefix: &str, directory: &str) -> Option<BTreeMap<String, String>> {
    let export = format!("whitewater export {directory} --format masked --out copy.tar.gz");
    let line = format!(
        "export WHITEWATER_CACHE=$PWD/cache; rm -f copy.tar.gz; {prefix} {export} 2>&1 || echo exit $?"
    );
    let printed = shell(scene, &line);
    let Ok(file) = std::fs::File::open(scene.path("copy.tar.gz")) else {
        assert!(
            printed.contains("the secrets of") && printed.ends_with(&format!("exit {USAGE}\n")),
            "{printed}"
        );
        return None;
    };

    let mut archive = tar::Archive::new(decompressed(file).unwrap());
    let files = archive.entries().unwrap().map(|entry| {
        let (entry, mut bytes) = (entry.unwrap(), Vec::new());
        let name = entry.path().unwrap().display().to_string();
        decompressed(entry).unwrap().read_to_end(&mut bytes).unwrap();
        let is_program = bytes.starts_with(b"\x7fELF");
        (
            name,
            if is_program { String::new() } else { String::from_utf8_lossy(&bytes).into_owned() },
        )
    });
    Some(files.collect())
}

fn assert_masked(project: &Project, copy: &BTreeMap<String, String>, case: &str) {
    for (name, text) in copy {
        assert_eq!(project.leaks(&format!("{name} {text}")), [""; 0], "{case}: {name}");
        let is_list = name.ends_with(Fingerprints::FILE);
        assert!(!is_list || text.as_bytes() == Fingerprints::default().to_json(), "{case}: {name}");
    }
}

/// Makes each kind of record, and returns their directories. The first is a run.
fn record(scene: &Scene, project: &Project) -> [&'static str; 4] {
    let (variables, flags) = (project.set(scene, 0), project.flags);
    let soak = format!("soak {flags} --seed 1 --runs 1 --jobs 1 --shrink 0s --pack none");
    for command in [
        format!("run {flags} --seed 1 --out out"),
        format!("{soak} --out soaks"),
        "soak merge soaks --out merged".to_owned(),
    ] {
        expect(scene, &format!("{variables} whitewater {command}"), VIOLATION, "CORRUPT");
    }
    shell(scene, "cp -a soaks pruned; rm -r pruned/latest/failures");

    let log = shell(scene, "cat out/latest/nodes/*/log");
    assert_eq!(project.leaks(&log).len(), project.sources.len(), "{log}");
    ["out", "soaks", "merged", "pruned"]
}

fn no_change_reveals_a_secret(project: &Project) {
    let Some(scene) = scene() else { return };
    let directories = record(&scene, project);

    // Nothing has changed, so nothing is refused.
    for directory in directories {
        let copy = exported(&scene, &project.set(&scene, 0), directory).expect(directory);
        assert_masked(project, &copy, directory);
    }

    let mut draw = Stream::new(SEED, "cases").at(0);
    for source in project.sources {
        for change in [Change::Rotated, Change::Emptied, Change::Removed] {
            let prefix = || project.change(&scene, source, change);
            for directory in [directories[0], draw.pick(&directories[1..]).unwrap()] {
                let case = format!("{directory} with {} {change:?}", source.name);
                exported(&scene, &prefix(), directory)
                    .iter()
                    .for_each(|it| assert_masked(project, it, &case));
            }

            let commands = [
                "logs out/latest",
                "check out/latest --format json",
                "report out/latest --out /dev/stdout",
                "export out/latest --format issue --budget 0s",
                "export out/latest --format perfetto",
            ];
            for command in [commands[0], draw.pick(&commands[1..]).unwrap()] {
                let line = format!(
                    "export WHITEWATER_CACHE=$PWD/cache; {} whitewater {command} 2>&1 || true",
                    prefix()
                );
                let printed = shell(&scene, &line);
                assert!(
                    printed.contains("CORRUPT") || command.contains("perfetto"),
                    "{command}: {printed}"
                );
                assert_eq!(
                    project.leaks(&printed),
                    [""; 0],
                    "{command} with {} {change:?}",
                    source.name
                );
            }
        }
    }

    // A copy needs no source.
    exported(&scene, &project.set(&scene, 0), &directories.join(" ")).unwrap();
    shell(&scene, "rm -r ci out soaks merged pruned; tar -xzf copy.tar.gz");
    assert_masked(project, &exported(&scene, "", &directories.join(" ")).unwrap(), "a second copy");
    expect(&scene, "whitewater check out/latest", VIOLATION, "CORRUPT");
}

#[test]
#[ignore = "second tier"]
fn no_change_to_the_sources_of_a_system_file_reveals_a_secret() {
    no_change_reveals_a_secret(&PLAIN);
}

#[test]
#[ignore = "second tier"]
fn no_change_to_the_sources_of_a_compose_file_reveals_a_secret() {
    no_change_reveals_a_secret(&COMPOSE);
}

#[test]
#[ignore = "second tier"]
fn damaged_and_partial_records_reveal_no_secret() {
    let Some(scene) = scene() else { return };
    record(&scene, &PLAIN);
    let (variables, file) = (PLAIN.set(&scene, 0), Fingerprints::FILE);

    // The built-in Raft has a small pack.
    let run =
        "whitewater run --mode lockstep --nodes 1 --time-limit 200ms --faults none --out raft";
    let pack = "mkdir alone; whitewater export raft/latest --format pack --out alone/bug.pack";
    expect(&scene, &format!("{variables} {run} --env DB_PASSWORD=$GIVEN; {pack}"), VALID, "");
    let pack = decompressed(std::fs::File::open(scene.path("alone/bug.pack")).unwrap()).unwrap();
    assert!(
        tar::Archive::new(pack).entries().unwrap().all(|it| !it
            .unwrap()
            .path()
            .unwrap()
            .ends_with(file))
    );

    let rotated = PLAIN.set(&scene, 1);
    let length = Stream::new(SEED, "cut").at(0).below(200);
    for directory in ["out", "pruned"] {
        for damage in [
            format!("rm {file}"),
            format!(": >{file}"),
            format!("truncate -s {length} {file}"),
            "rm -f run.json plan.json summary.json".to_owned(),
            "rm -rf inputs".to_owned(),
        ] {
            shell(
                &scene,
                &format!("rm -rf damaged; cp -a {directory} damaged; cd damaged/latest; {damage}"),
            );
            exported(&scene, &rotated, "damaged")
                .iter()
                .for_each(|it| assert_masked(&PLAIN, it, &damage));
        }
    }

    assert_masked(&PLAIN, &exported(&scene, &rotated, "alone").unwrap(), "a pack");
    let part = "whitewater export out/latest/nodes --format masked --out part.tar.gz";
    expect(&scene, part, USAGE, "part of a run");
}

#[test]
#[ignore = "second tier"]
fn a_resumed_soak_needs_its_earlier_values_too() {
    let Some(scene) = scene() else { return };
    let variables = PLAIN.set(&scene, 0);
    let soak = format!(
        "whitewater soak {} --seed 1 --runs 2 --jobs 1 --shrink 0s --pack none --out soaks",
        PLAIN.flags
    );
    expect(&scene, &format!("{variables} {soak}"), VIOLATION, "CORRUPT");

    // As after a kill before the first run was logged.
    shell(&scene, "cd soaks/latest; rm summary.json; : >runs.jsonl");
    let [first, second] = [0, 1].map(|it| PLAIN.sources[0].value(it));
    expect(&scene, &format!("{variables} JOB_TOKEN={second} {soak}"), VIOLATION, "resuming");

    assert_eq!(exported(&scene, &variables, "soaks"), None);
    assert_eq!(exported(&scene, &format!("{variables} JOB_TOKEN={second}"), "soaks"), None);
    let both = format!("{variables} JOB_TOKEN={second} OLD_TOKEN={first}");
    let copy = exported(&scene, &both, "soaks").unwrap();
    assert!(copy.values().all(|it| !it.contains("Hush")));
}

#[test]
#[ignore = "second tier"]
fn a_run_without_fingerprints_is_copied_only_if_its_log_confirms_each_variable() {
    let Some(scene) = scene() else { return };
    let variables = PLAIN.set(&scene, 0);
    let run = format!("{variables} whitewater run {} --seed 1 --out out", PLAIN.flags);
    expect(&scene, &run, VIOLATION, "CORRUPT");

    // As an earlier version stored it.
    let path = scene.path("out/latest/run.json");
    let mut manifest = crate::scene::read_json(&path);
    manifest.as_object_mut().unwrap().remove("has_secrets");
    std::fs::write(path, manifest.to_string()).unwrap();
    shell(&scene, "rm out/latest/.whitewater-fingerprints.json");

    assert!(exported(&scene, &variables, "out").unwrap().values().all(|it| !it.contains("Hush")));
    let other = PLAIN.sources[0].value(1);
    assert_eq!(exported(&scene, &format!("{variables} JOB_TOKEN={other}"), "out"), None);

    // Its log is still shown, without the values that it names as secrets.
    let logged = PLAIN.sources[0].value(0);
    shell(&scene, &format!("echo 'connected with token={logged}' >>out/latest/nodes/n1/log"));
    let show = format!("{variables} JOB_TOKEN={other} whitewater logs out/latest >shown");
    shell(&scene, &show);
    let shown = std::fs::read_to_string(scene.path("shown")).unwrap();
    assert!(shown.contains("CORRUPT login with") && !shown.contains(&logged), "{shown}");
}

/// Two soaks differ only in their secrets, so any digest in which their copies differ depends on one.
#[test]
#[ignore = "second tier"]
fn no_digest_in_a_copy_depends_on_a_secret() {
    // A version has eight digits. A page's nonce depends on the time too, and has a test of its own.
    let pattern =
        Regex::new(r#"nonce(?:-|="|=&quot;)\w+|\b([0-9a-f]{16,})\b|\(([0-9a-f]{8})\)"#).unwrap();

    for project in [PLAIN, COMPOSE] {
        let Some(scene) = scene() else { return };
        let [first, second] = [0, 1].map(|generation| {
            let variables = project.set(&scene, generation);
            let soak = format!(
                "soak {} --seed 1 --runs 1 --jobs 1 --shrink 0s --pack none --out soaks",
                project.flags
            );
            expect(
                &scene,
                &format!("rm -rf soaks; {variables} whitewater {soak}"),
                VIOLATION,
                "CORRUPT",
            );

            let mut digests = BTreeSet::new();
            for (name, text) in exported(&scene, &variables, "soaks").unwrap() {
                let (file, text) = (name.rsplit('/').next().unwrap(), format!("{name} {text}"));
                let found = pattern.captures_iter(&text).filter_map(|it| it.get(1).or(it.get(2)));
                let found =
                    found.map(|it| it.as_str()).filter(|it| it.contains(char::is_alphabetic));
                digests.extend(found.map(|it| format!("{file}: {it}")));
            }
            digests
        });
        assert!(!first.is_empty());
        assert_eq!(&first ^ &second, BTreeSet::new());
    }
}

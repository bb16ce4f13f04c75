//! Compose files, with an image of the host's bash and a few of its tools.

use std::path::Path;
use std::process::Command;

use results::exit_code::{USAGE, VALID, VIOLATION};

use crate::own_networks::allows_with;
use crate::scene::{Outcome, Scene, check};
use crate::test_commands::script;

const COMPOSE: &str = r#"
services:
  db:
    image: ./image
    hostname: ${NAME:-primary}
    user: "70"
    command: [/scripts/db]
    volumes: ["./scripts:/scripts:ro", "./host:/host", "data:/data"]
    depends_on: { setup: { condition: service_completed_successfully } }
    healthcheck: { test: [CMD, bash, -c, "test -e /layer"] }
  setup:
    image: ./image
    command: [bash, -c, "sleep 0.5; name=done; echo $${name} >/data/setup"]
    volumes: ["data:/data"]
  tests:
    image: ./image
    volumes: ["./tests:/opt/antithesis/test/v1"]
volumes: { data: }
x-whitewater:
  timing: { election_timeout_ms_min: 100, election_timeout_ms_max: 200 }
"#;

/// A script that writes to its container's layer, a volume and a bind mount without an fsync, and
/// then serves `status`. Power loss does not affect `/whitewater-node`.
const DB: &str = r#"test "$UID $HOSTNAME $(</data/setup)" = "70 primary done"
echo began
chown 5:5 /data
if (: >/scripts/new) 2>/dev/null; then exit 9; fi
for file in /layer /data/file /host/file; do
  if [ -e /whitewater-node/started ] && ! (read -r line <$file && [ "$line" = written ]); then echo "lost $file" >/dev/stderr; exit 7; fi
  tee $file <<<written
done
: >/whitewater-node/started
cd /.whitewater/bin
for loader in ./ld-*; do :; done
exec $loader --library-path . ./whitewater reference-node --mode tcp --config /whitewater-node/node.json"#;

pub fn install(root: &Path, program: &str) {
    let listed = Command::new("ldd").arg(program).output().unwrap().stdout;
    let listed = String::from_utf8(listed).unwrap();
    for file in listed.split_whitespace().filter(|it| it.starts_with('/')).chain([program]) {
        let copy = root.join(&file[1..]);
        std::fs::create_dir_all(copy.parent().unwrap()).unwrap();
        std::fs::copy(file, copy).unwrap();
    }
}

fn project(name: &str) -> Option<Scene> {
    let scene = Scene::new(name);
    if !allows_with(&scene, "traced-programs", Some("bash")) {
        return None;
    }
    ["/bin/bash", "/bin/sleep", "/bin/chown", "/usr/bin/tee"]
        .iter()
        .for_each(|it| install(&scene.path("image"), it));
    scene.file("compose.yml", COMPOSE);
    script(&scene, "scripts/db", DB);
    script(&scene, "host/kept", "");
    let ask = crate::test_commands::ASK.replace("tcp/n1/7001", "tcp/db/7001 || exit 0");
    script(&scene, "tests/main/parallel_driver_ask", &format!("({ask}) || true"));
    Some(scene)
}

fn whitewater(scene: &Scene, args: &str) -> Outcome {
    let cache = scene.path("cache");
    scene.start_with(args, &[("WHITEWATER_CACHE", cache.to_str().unwrap())]).finish()
}

const RUN: &str = "run --compose compose.yml --seed 1 --time-limit 3s --format json";
const KILLS: &str = "--mode lockstep --faults kill --fault-interval 500ms --fault-duration 100ms";

#[test]
fn services_keep_their_files_over_kills_and_runs_do_not_depend_on_the_directory() {
    let Some((one, other)) = project("compose").zip(project("compose-elsewhere")) else { return };
    let run = |scene| whitewater(scene, &format!("{RUN} {KILLS} --out out")).expect(VALID).json();
    assert_eq!(run(&one)["stats"]["digest"], run(&other)["stats"]["digest"]);
    let faults = std::fs::read_to_string(one.only_run("out").join("faults.jsonl")).unwrap();
    assert!(faults.contains("\"n1\"") && !faults.contains("\"n2\""), "the job is spared: {faults}");
    whitewater(&one, &format!("{RUN} --faults none --out real")).expect(VALID);
    assert!(!one.path("host/file").exists() && !one.path("image/layer").exists());
    std::fs::remove_dir_all(one.path("image")).unwrap();
    whitewater(&one, "replay out/latest --out again").expect(VALID);
    whitewater(&one, &format!("{RUN} --out none")).expect(USAGE);
}

#[test]
fn power_loss_reaches_the_layer_and_the_printed_system_file_runs() {
    let Some(scene) = project("compose-power") else { return };
    scene
        .file("system.toml", whitewater(&scene, "init --compose compose.yml").expect(VALID).stdout);
    let run = RUN.replace("--compose compose.yml", "--system system.toml");
    let verdict = whitewater(&scene, &format!("{run} {KILLS} --disk forget-unsynced --out out"));
    let verdict = verdict.expect(VIOLATION).json();
    assert!(check(&verdict, "unexpected-exit")["reason"].as_str().unwrap().contains("lost /"));
    let faults = std::fs::read_to_string(scene.only_run("out").join("faults.jsonl")).unwrap();
    assert!(faults.contains("layer"), "{faults}");
    let log = std::fs::read_to_string(scene.only_run("out").join("nodes/n1/log")).unwrap();
    assert!(log.starts_with("began"), "/dev/stderr does not truncate it: {log}");
}

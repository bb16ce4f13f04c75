//! Compose files, with an image of the host's bash and a few of its tools.

use std::path::Path;
use std::process::Command;

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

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
    command: [/signal/signal]
    volumes: ["./scripts:/signal:ro", "./tests:/opt/antithesis/test/v1"]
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
exec /scripts/serve"#;

/// Serves `status` on port 7001.
const SERVE: &str = r#"cd /.whitewater/bin
for loader in ./ld-*; do :; done
exec $loader --library-path . ./whitewater reference-node --mode tcp --config /whitewater-node/node.json"#;

const SIGNAL: &str =
    r#"echo '{"antithesis_setup":{"status":"complete"}}' >>$ANTITHESIS_OUTPUT_DIR/sdk.jsonl"#;

pub fn install(root: &Path, program: &str) {
    let listed = Command::new("ldd").arg(program).output().unwrap().stdout;
    let listed = String::from_utf8(listed).unwrap();
    // The loader needs its cache to find a library outside the standard directories.
    let cache = Some("/etc/ld.so.cache").filter(|it| Path::new(it).exists());
    let libraries = listed.split_whitespace().filter(|it| it.starts_with('/'));
    for file in libraries.chain(cache).chain([program]) {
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
    ["/bin/bash", "/bin/sh", "/bin/sleep", "/bin/chown", "/usr/bin/tee"]
        .iter()
        .for_each(|it| install(&scene.path("image"), it));
    scene.file("compose.yml", COMPOSE);
    script(&scene, "scripts/db", DB);
    script(&scene, "scripts/serve", SERVE);
    script(&scene, "scripts/signal", SIGNAL);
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
#[ignore = "second tier"]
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
#[ignore = "second tier"]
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

/// Writes a Compose file whose services have the image and the scripts, and the keys that follow
/// their names.
fn compose(scene: &Scene, services: &[(&str, &str)]) {
    let line = |(name, keys): &(&str, &str)| {
        let tests = format!("./{name}:/opt/antithesis/test/v1/main");
        let tests = if scene.path(name).exists() { &*tests } else { "/unused" };
        format!(
            "  {name}: {{ image: ./image, volumes: [./scripts:/scripts, shared:/shared, {tests}], {keys} }}\n"
        )
    };
    let settings =
        "x-whitewater: { timing: { election_timeout_ms_min: 50, election_timeout_ms_max: 100 } }";
    let services = String::from_iter(services.iter().map(line));
    scene.file("compose.yml", format!("services:\n{services}volumes: {{ shared: }}\n{settings}"));
}

fn ask(host: &str) -> String {
    crate::test_commands::ASK.replace("tcp/n1/", &format!("tcp/{host}/"))
}

const SERVER: (&str, &str) = ("db", "command: [/scripts/serve], expose: [7001]");
const IDLE: &str = "command: [sleep, '999']";

fn reason(outcome: &Outcome, name: &str) -> String {
    check(&outcome.json(), name)["reason"].as_str().unwrap().to_owned()
}

#[test]
#[ignore = "second tier"]
fn tests_of_several_services_wait_for_a_helper_and_get_network_faults() {
    let Some(scene) = project("compose-services") else { return };
    for name in ["one", "two"] {
        let text =
            format!("test -e /shared/seeded; test $HOSTNAME = {name}\n({}) || true", ask("db"));
        script(&scene, &format!("{name}/parallel_driver_{name}"), &text);
    }
    let helper = "command: [bash, -c, 'sleep 2; : >/shared/seeded; /scripts/signal']";
    compose(&scene, &[SERVER, ("helper", helper), ("one", IDLE), ("two", IDLE)]);
    let faults =
        "--mode lockstep --faults partition-one --fault-interval 300ms --fault-duration 200ms";
    for flags in [&format!("{faults} --repeat 2"), "--faults none"] {
        whitewater(&scene, &format!("{RUN} --rate 20 {flags} --out out")).expect(VALID);
    }
    let ran = whitewater(&scene, &format!("{RUN} {faults} --out faults")).expect(VALID);
    assert!(["_one (", "_two ("].iter().all(|it| reason(&ran, "commands").contains(it)), "{ran}");
    let faults = std::fs::read_to_string(scene.only_run("faults").join("faults.jsonl")).unwrap();
    assert!(faults.contains("clients->n1") && faults.contains("n3->n1"), "{faults}");

    script(&scene, "two/parallel_driver_two", "exit 3");
    let failed = whitewater(&scene, &format!("{RUN} --mode lockstep --faults none --out out"));
    assert!(reason(&failed.expect(VIOLATION), "commands").contains("parallel_driver_two"));
}

#[test]
#[ignore = "second tier"]
fn commands_that_die_with_their_product_are_no_finding_and_can_stop_the_faults() {
    let Some(scene) = project("compose-inside") else { return };
    script(&scene, "db/parallel_driver_slow", &format!("({}) || exit 0\nsleep 0.3", ask("db")));
    compose(
        &scene,
        &[("db", "command: [bash, -c, '/scripts/signal; /scripts/serve'], expose: [7001]")],
    );
    let history = |out| {
        whitewater(&scene, &format!("{RUN} {KILLS} --rate 20 --out {out}")).expect(VALID);
        std::fs::read_to_string(scene.only_run(out).join("history.jsonl")).unwrap()
    };
    assert!(history("killed").contains("killed with its node"));
    let quiet = "test -e /shared/once && exit; : >/shared/once; $ANTITHESIS_STOP_FAULTS 2";
    script(&scene, "db/first_quiet", quiet);
    history("quiet");
    let faults = std::fs::read_to_string(scene.only_run("quiet").join("faults.jsonl")).unwrap();
    let first = |text| faults.find(text).unwrap_or_else(|| panic!("{text}: {faults}"));
    assert!(first("ANTITHESIS_STOP_FAULTS") < first("\"inject\""));
}

#[test]
#[ignore = "second tier"]
fn the_library_reports_for_a_process_without_an_environment_and_an_entrypoint_needs_an_oracle() {
    let Some(scene) = project("compose-library") else { return };
    let source = scene.file("always.c", r#"
        #include <dlfcn.h>
        #include <string.h>
        int main(int count, char **words) {
            void (*report)(char *, size_t) = dlsym(dlopen("/usr/lib/libvoidstar.so", RTLD_NOW), "fuzz_json_data");
            report(words[1], strlen(words[1]));
        }"#);
    let program = scene.path("scripts/always");
    assert!(
        Command::new("cc")
            .arg(source)
            .arg("-ldl")
            .arg("-o")
            .arg(&program)
            .status()
            .unwrap()
            .success()
    );
    scene.file("image/usr/lib/libvoidstar.so", "a stub");
    let always = |holds: bool| {
        let record = serde_json::json!({ "antithesis_assert": {
            "assert_type": "always", "hit": true, "must_hit": true, "condition": holds, "message": "planted",
        } });
        format!("(exec -c /scripts/always '{record}')")
    };
    let run = |in_server: &str, in_workload: &str| {
        script(&scene, "scripts/db", &format!("{in_server}\nexec /scripts/serve"));
        script(
            &scene,
            "scripts/load",
            &format!("{SIGNAL}\nwhile sleep 0.1; do ({}) || true\n{in_workload}\ndone", ask("db")),
        );
        compose(
            &scene,
            &[
                ("db", "command: [/scripts/db], expose: [7001]"),
                ("load", "command: [/scripts/load]"),
            ],
        );
        whitewater(&scene, &format!("{RUN} --mode lockstep --faults none --out out"))
    };
    run("", &always(true)).expect(VALID);
    assert!(reason(&run("", "").expect(UNKNOWN), "commands").contains("no `always` assertion"));
    assert!(reason(&run(&always(false), "").expect(VIOLATION), "assertions").contains("planted"));
    let text = whitewater(&scene, "check out/latest").words();
    assert!(text.contains("db ") && !text.contains("n1 "), "{text}");

    // On the host, the library is overlaid on /usr/lib.
    let on_host = always(false).replace("exec -c /scripts/always", &program.display().to_string());
    script(&scene, "host/parallel_driver_a", &format!("{on_host}\n{}", ask("db")));
    compose(&scene, &[SERVER]);
    for mode in ["lockstep", "tcp"] {
        let ran = whitewater(
            &scene,
            &format!("{RUN} --commands host --mode {mode} --faults none --out out"),
        );
        assert!(reason(&ran.expect(VIOLATION), "assertions").contains("planted"));
    }
}

#[test]
#[ignore = "second tier"]
fn a_container_switches_users_restarts_until_it_serves_and_runs_its_hook() {
    let Some(scene) = project("compose-life") else { return };
    if !allows_with(&scene, "traced-programs", Some("setpriv")) {
        return;
    }
    install(&scene.path("image"), "/usr/bin/setpriv");
    script(&scene, "ask", &ask("db"));
    script(
        &scene,
        "scripts/db",
        r#"test $UID = 70 || exec setpriv --reuid 70 --regid 71 --clear-groups $0
        test ${GROUPS[0]} = 71; sleep 1; test -e /hooked; test -e /shared/up
        echo through-$((0 + 1)) >/proc/1/fd/1; exec /scripts/serve"#,
    );
    let hook = "post_start: [{ command: [bash, -c, ': >/hooked'] }]";
    let late = "command: [bash, -c, 'sleep 2; : >/shared/up; exec sleep 999'], healthcheck: { test: [CMD, absent] }";
    let run = |restart: &str, flags: &str| {
        let db = format!("command: [/scripts/db], expose: [7001], restart: '{restart}', {hook}");
        compose(&scene, &[("db", &db), ("late", late)]);
        whitewater(&scene, &format!("{RUN} --commands ./ask --faults none --out out {flags}"))
    };
    for mode in ["--mode lockstep", "--mode tcp"] {
        let verdict = run("on-failure", mode).expect(VALID).json();
        assert!(
            verdict["stats"]["caveats"].to_string().contains("health check of n2"),
            "{verdict}"
        );
        assert!(whitewater(&scene, "logs out/latest --node db").words().contains("through-1"));
    }
    assert!(
        run("no", "--mode lockstep").expect(USAGE).words().contains("node db ended (exit code 1)")
    );
}

#[test]
#[ignore = "second tier"]
fn a_start_error_names_the_service_its_dependency_and_the_end_of_its_log() {
    let Some(scene) = project("compose-unready") else { return };
    script(&scene, "ask", &ask("db"));
    compose(
        &scene,
        &[
            (
                "db",
                "command: [/scripts/serve], depends_on: { store: { condition: service_healthy } }",
            ),
            ("store", "command: [sleep, '999'], healthcheck: { test: 'echo no quorum; exit 1' }"),
        ],
    );
    let error = whitewater(
        &scene,
        &format!("{RUN} --commands ./ask --mode lockstep --start-limit 5s --out out"),
    );
    let error = error.expect(USAGE).words();
    assert!(
        error.contains("db is not ready: it depends on store, whose health check fails: no quorum"),
        "{error}"
    );
}

#[test]
#[ignore = "second tier"]
fn a_service_that_opens_its_port_late_is_awaited() {
    let Some(scene) = project("compose-slow") else { return };
    scene.file("compose.yml", r#"services: { db: { image: ./image, expose: [7001], command: [/scripts/db], volumes: ["./scripts:/scripts:ro"] } }"#);
    script(&scene, "scripts/db", "sleep 30; exec /scripts/serve");
    script(&scene, "ask", crate::test_commands::ASK);
    whitewater(&scene, &format!("{RUN} --commands ./ask --mode lockstep --faults none --out out"))
        .expect(VALID);
    let ready =
        crate::scene::read_json(&scene.path("out/latest/run.json"))["times"]["ready"].as_u64();
    assert!(ready > Some(30_000_000_000), "{ready:?}");
}

#[test]
#[ignore = "second tier"]
fn a_pack_replays_without_the_image_the_project_and_the_cache() {
    let Some(scene) = project("compose-pack") else { return };
    compose(&scene, &[SERVER]);
    script(&scene, "ask", crate::test_commands::ASK);
    let run = format!("{RUN} --commands ./ask --mode lockstep --faults none --out out");
    whitewater(&scene, &run).expect(VALID);
    whitewater(&scene, "export out/latest --format pack --out bug").expect(VALID);

    crate::fixes::shell(&scene, "mkdir gone; mv image scripts cache ask compose.yml gone");
    let replayed = whitewater(&scene, "replay bug --trust-embedded --out again").expect(VALID);
    assert!(replayed.words().contains("identical"), "{replayed}");
}

#[test]
fn two_projects_with_one_image_are_not_compared() {
    let Some(scene) = project("one-image") else { return };
    scene.file("old/compose.yml", COMPOSE.replace("./", "../"));
    let done = scene.whitewater("soak --compose compose.yml --base old/compose.yml --runs 1");
    assert!(done.expect(USAGE).words().contains("give each build its own tag"));
}

#[test]
#[ignore = "second tier"]
fn a_catalogue_declares_pythons_assertions_and_the_service_that_stops_faults_is_spared() {
    let Some(scene) = project("compose-catalogue") else { return };
    script(
        &scene,
        "image/app/work.py",
        "from antithesis.assertions import unreachable\nunreachable('wrong reply')",
    );
    crate::fixes::shell(
        &scene,
        "mkdir -p image/opt/antithesis/catalog; ln -s /app image/opt/antithesis/catalog",
    );
    script(&scene, "scripts/switch", "$ANTITHESIS_STOP_FAULTS 0; sleep 999");
    let ask = "/scripts/signal; while :; do /scripts/ask; sleep 0.05; done";
    std::fs::copy(scene.path("tests/main/parallel_driver_ask"), scene.path("scripts/ask")).unwrap();
    compose(
        &scene,
        &[
            ("db", "command: [/scripts/serve], expose: [7001], mem_limit: 50m"),
            ("switch", "command: [bash, /scripts/switch]"),
            ("workload", "command: [/scripts/work], depends_on: [db]"),
        ],
    );
    let run = || whitewater(&scene, &format!("{RUN} {KILLS} --out out")).json();

    // Without a record of the SDK, a reached assertion might have gone unseen.
    script(&scene, "scripts/work", ask);
    assert_eq!(check(&run(), "commands")["verdict"], "unknown");

    let version = r#"echo '{"antithesis_sdk":{"language":{"name":"Python"}}}' >>$ANTITHESIS_OUTPUT_DIR/sdk.jsonl"#;
    script(&scene, "scripts/work", &format!("{version}; {ask}"));
    let verdict = run();
    assert_eq!(verdict["verdict"], "valid", "{verdict}");
    assert!(
        ["`mem_limit`", "which calls"].iter().all(|it| verdict.to_string().contains(it)),
        "{verdict}"
    );
    let faults = std::fs::read_to_string(scene.path("out/latest/faults.jsonl")).unwrap();
    assert!(faults.contains("\"n1\"") && !faults.contains("\"n2\""), "{faults}");

    script(&scene, "scripts/switch", "test -z \"$UNSET\" || $ANTITHESIS_STOP_FAULTS 0; sleep 999");
    assert!(!run().to_string().contains("which calls"));
}

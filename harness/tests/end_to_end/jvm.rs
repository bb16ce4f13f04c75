//! Sites, coverage, thread dumps and dying threads of a server on the JVM.

use std::path::Path;
use std::process::Command;

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

use crate::own_networks::allows_with;
use crate::scene::{Scene, read_json};

const RUN: &str = "run --system shelf.toml --seed 1 --mode lockstep";
const STALL: &str = "faults = []\n[[fault]]\nkind = 'stall'\nwhen = { site = 'shelf.Shelf.answer+lock.1' }\nfor = '300ms'";
const VIRTUAL_THREADS: [&str; 2] = ["new Thread(", "Thread.ofVirtual().unstarted("];

/// Compiles the server into the directory `name` and into `name.jar`.
fn build(scene: &Scene, name: &str, edit: [&str; 2]) {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/jvm");
    let source = std::fs::read_to_string(fixture.join("shelf/Shelf.java")).unwrap();
    scene.file("Shelf.java", source.replace(edit[0], edit[1]));
    shell(
        scene,
        &format!(
            "javac -J-XX:TieredStopAtLevel=1 -XDstringConcat=inline -g -d {name} Shelf.java {}/module-info.java && \
             jar cfe {name}.jar shelf.Shelf -C {name} .",
            fixture.display()
        ),
    );
}

fn shell(scene: &Scene, script: &str) {
    let done =
        Command::new("sh").args(["-c", script]).current_dir(scene.path("")).output().unwrap();
    assert!(done.status.success(), "{done:?}");
}

/// The JVM verifies each class that it loads, and so the rewritten bytecode.
fn system(scene: &Scene, launch: &str, more: &str) {
    let text = format!(
        "name = 'shelf'\n{more}\nports = {{ client = 8080 }}\n\
         command = ['sh', '-c', 'exec java -ea -Xmx32m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData {launch}']\n\
         timing = {{ election_timeout_ms_min = 100, election_timeout_ms_max = 100 }}\n\
         model = {{ family = 'none', durable = false, retry_safe = false, peer_delivery = 'fifo' }}\n\
         defaults = {{ nodes = 1, workload = 'read-write', clients = 2, rate = 50, time_limit = '2s', recovery_limit = '5s', min_ok = 10 }}"
    );
    scene.file("shelf.toml", text);
}

fn shelf(name: &str) -> Option<Scene> {
    let scene = Scene::new(name);
    allows_with(&scene, "traced-programs", Some("javac")).then(|| {
        build(&scene, "old", ["", ""]);
        system(&scene, "-jar {system_dir}/old.jar", "binary = '{system_dir}/old.jar'");
        scene
    })
}

#[test]
#[ignore = "second tier"]
fn methods_are_sites_however_their_classes_are_loaded() {
    let Some(scene) = shelf("jvm-sites") else { return };
    scene.file("stall.toml", STALL);
    let signer = "-keystore keys -storepass secret";
    shell(
        &scene,
        &format!(
            "keytool -genkeypair -keyalg EC -alias a -dname CN=a {signer} && jarsigner {signer} -signedjar signed.jar old.jar a"
        ),
    );
    let original = std::fs::read(scene.path("signed.jar")).unwrap();

    // The key is new, so this run makes the copy. It must see the time that later runs see, and
    // read back a jar that it stores.
    system(&scene, "-jar {system_dir}/signed.jar", "");
    scene.whitewater(&format!("{RUN} stall.toml --env BUG=upload --out first")).expect(VALID);
    assert!(scene.whitewater("logs first/latest").words().contains("modified at 1000 ms"));
    assert_eq!(read_json(&scene.path("first/latest/run.json"))["scenario"]["jvm_sites"], true);

    for launch in [
        "-jar {system_dir}/signed.jar",
        "-cp {system_dir}/old shelf.Shelf",
        "-p {system_dir}/old.jar -m shelf/shelf.Shelf",
    ] {
        system(&scene, launch, "");
        let listed = scene.whitewater("list sites answer --system shelf.toml").expect(VALID);
        assert!(listed.words().contains("shelf/Shelf::answer+lock.1"), "{launch}");
        scene.whitewater(&format!("{RUN} stall.toml --repeat 2 --out out")).expect(VALID);
    }
    assert_eq!(std::fs::read(scene.path("signed.jar")).unwrap(), original);

    scene.file("off.toml", format!("jvm_sites = false\n{STALL}"));
    let refused = scene.whitewater(&format!("{RUN} off.toml --out off")).expect(UNKNOWN);
    assert!(refused.words().contains("`jvm_sites` is false"));
    let refused = scene.whitewater("logs out/latest --print Shelf.answer").expect(USAGE);
    assert!(refused.words().contains("does not know Java's methods"));
}

#[test]
#[ignore = "second tier"]
fn a_server_starts_on_the_copies_or_the_error_names_them() {
    let Some(scene) = shelf("jvm-copies") else { return };
    scene.file("stall.toml", STALL);
    let run = |launch: &str| {
        system(&scene, launch, "");
        scene.whitewater(&format!("{RUN} stall.toml --out out"))
    };

    let class_path = "System.getProperty(\"java.class.path\")";
    build(&scene, "dated", [class_path, &format!("{class_path}, \"shelf/Shelf.class\"")]);
    shell(&scene, "touch -d @1600000000 dated/shelf/Shelf.class");
    run("-cp {system_dir}/dated shelf.Shelf").expect(VALID);
    assert!(scene.whitewater("logs out/latest").words().contains("modified at 1600000000000 ms"));

    // A class that does not exist ends the JVM, which then writes the archive.
    shell(
        &scene,
        "java -XX:+UseSerialGC -Xshare:dump -XX:SharedArchiveFile=$PWD/base.cds && \
         { java -XX:+UseSerialGC -XX:SharedArchiveFile=$PWD/base.cds -XX:ArchiveClassesAtExit=top.jsa -cp $PWD/old.jar Absent; test -f top.jsa; }",
    );
    let layers = "-XX:SharedArchiveFile={system_dir}/base.cds:{system_dir}/top.jsa";
    run(&format!("{layers} -jar {{system_dir}}/old.jar")).expect(VALID);
    let refused = run(&format!("{layers} -Xshare:on -jar {{system_dir}}/old.jar")).expect(USAGE);
    assert!(refused.words().contains("set `jvm_sites = false`"), "{refused}");
}

#[test]
#[ignore = "second tier"]
fn a_soak_covers_methods_and_names_the_changed_ones() {
    let Some(scene) = shelf("jvm-soak") else { return };
    build(&scene, "new", ["\\\"code\\\":10", "\\\"code\\\":10 "]);

    let flags =
        "--system shelf.toml --mode lockstep --seed 1 --runs 1 --jobs 1 --faults pause --out out";
    let done = scene.whitewater(&format!("soak {flags} --binary new.jar --base old.jar"));
    assert!(done.words().contains("runs reached 1 of 1 changed function"), "{}", done.words());

    let lcov = std::fs::read_to_string(scene.path("out/latest/coverage.lcov")).unwrap();
    assert!(
        lcov.contains("FNDA:1,shelf/Shelf::answer") && lcov.contains("FNDA:0,shelf/Shelf::compact")
    );
}

#[test]
#[ignore = "second tier"]
fn a_thread_dump_names_a_deadlock_in_both_modes_and_changes_no_digest() {
    let Some(scene) = shelf("jvm-hangs") else { return };
    for (bug, mode, methods) in [
        ("locks", "tcp --recovery-limit 1s", "Shelf::flush and Shelf::rotate"),
        ("monitors", "lockstep", "Shelf::compact and Shelf::rebuild"),
    ] {
        let run =
            format!("run --system shelf.toml --seed 1 --mode {mode} --faults none --env BUG={bug}");
        let done = scene.whitewater(&format!("{run} --out out")).expect(VIOLATION);
        assert!(done.words().contains(&format!("no-progress (in {methods})")), "{}", done.words());
        assert!(done.words().contains("in a deadlock"));
    }
}

#[test]
#[ignore = "second tier"]
fn virtual_threads_deadlock_under_the_same_signatures() {
    let Some(scene) = shelf("jvm-virtual-hangs") else { return };
    build(&scene, "old", VIRTUAL_THREADS);
    for (bug, mode, methods) in [
        ("locks", "tcp --recovery-limit 1s", "Shelf::flush and Shelf::rotate"),
        ("locks", "lockstep --repeat 2", "Shelf::flush and Shelf::rotate"),
        ("monitors", "lockstep", "Shelf::compact and Shelf::rebuild"),
    ] {
        let run =
            format!("run --system shelf.toml --seed 1 --mode {mode} --faults none --env BUG={bug}");
        let done = scene.whitewater(&format!("{run} --out out")).expect(VIOLATION);
        assert!(done.words().contains(&format!("no-progress (in {methods})")), "{}", done.words());
    }
}

#[test]
#[ignore = "second tier"]
fn others_serve_while_a_virtual_thread_stalls_on_the_only_carrier() {
    let Some(scene) = shelf("jvm-virtual-stall") else { return };
    build(&scene, "old", VIRTUAL_THREADS);
    scene.file("stall.toml", STALL);
    system(&scene, "-Djdk.virtualThreadScheduler.parallelism=1 -jar {system_dir}/old.jar", "");

    let done = scene.whitewater(&format!("{RUN} stall.toml --repeat 2 --out out")).expect(VALID);
    let words = done.words();
    assert!(words.contains(" under faults") && !words.contains("(0 under faults"), "{words}");
}

#[test]
#[ignore = "second tier"]
fn a_required_archive_is_replaced_by_one_with_its_settings() {
    let Some(scene) = shelf("jvm-archives") else { return };
    scene.file("stall.toml", STALL);
    let (no_coops, compact) = ("-XX:-UseCompressedOops", "-XX:+UseCompactObjectHeaders");

    for settings in [no_coops, compact, &format!("{no_coops} {compact}")] {
        let dump = "-XX:ArchiveClassesAtExit=top.jsa -cp $PWD/old.jar Absent";
        shell(&scene, &format!("rm -f top.jsa; java {settings} {dump}; test -f top.jsa"));
        let archive = "-Xshare:on -XX:SharedArchiveFile={system_dir}/top.jsa";
        system(&scene, &format!("{settings} {archive} -jar {{system_dir}}/old.jar"), "");
        scene.whitewater(&format!("{RUN} stall.toml --out out")).expect(VALID);
    }
}

#[test]
#[ignore = "second tier"]
fn a_failed_assertion_is_a_violation_unless_the_system_file_allows_it() {
    let Some(scene) = shelf("jvm-assertion") else { return };
    let run = format!("{RUN} --faults none --env BUG=assertion --out out");
    let signature = "java.lang.AssertionError: the count fell in shelf.Shelf.misbehave";
    assert!(scene.whitewater(&run).expect(VIOLATION).words().contains(signature));

    system(&scene, "-jar {system_dir}/old.jar", "allow_uncaught = ['AssertionError']");
    assert!(scene.whitewater(&run).expect(VALID).words().contains(signature));
}

//! `soak --base` fails only for what a change introduced. These tests are skipped without the tracer.

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::{Value as Json, json};

use crate::fixes::{TEST, server, shell};
use crate::own_networks::allows_with;
use crate::scene::Scene;

const SYSTEM: &str = r#"
name = "cache"
command = ["{system_dir}/old"]
ports = { client = 7000 }
timing = { election_timeout_ms_min = 100, election_timeout_ms_max = 200 }
defaults = { nodes = 1, workload = "read-write", clients = 1, min_ok = 1, faults = [] }
model = { family = "none", durable = true, retry_safe = false, peer_delivery = "fifo" }
client.command.write.run = ["{system_dir}/client", "{node}", "{key}", "{value}"]
client.command.read.run = ["{system_dir}/client", "{node}", "{key}"]
"#;

/// Both bugs cause a stale read of the same key and value.
const SCENARIO: &str = r#"
system = "system.toml"
time_limit = "300ms"
fault = [{ kind = "kill-one", at = "100ms", for = "50ms" }]
op = [
  { client = 0, at = "10ms", f = "write", key = "k0", value = 1 },
  { client = 0, at = "30ms", f = "write", key = "k0", value = 2 },
  { client = 0, at = "50ms", f = "read", key = "k0" },
]
"#;

/// A scene with the builds `old` and `new`.
fn store() -> Option<Scene> {
    let scene =
        Some(Scene::new("changes")).filter(|it| allows_with(it, "traced-programs", Some("cc")))?;
    scene.file("cache.c", include_str!("../fixtures/cache.c"));
    scene.file("system.toml", SYSTEM);
    scene.file("test.toml", SCENARIO);
    shell(&scene, "cc -o old cache.c; cp old client; cc -o new cache.c -DREGRESSION");
    Some(scene)
}

fn soak(scene: &Scene, flags: &str, code: u8) -> Json {
    let line = format!("soak --seed 1 --out pr --pack none --format json {flags}");
    scene.whitewater(&line).expect(code).json()
}

fn report(scene: &Scene, name: &str) -> String {
    std::fs::read_to_string(scene.path(&format!("pr/latest/{name}"))).unwrap()
}

#[test]
fn a_regression_is_told_from_an_open_bug_with_its_signature() {
    let Some(scene) = store() else { return };
    let same = &soak(&scene, "test.toml --runs 1 --binary client --base old", VALID)["change"];
    assert_eq!(same["failures"][0]["equal_runs"], 1);
    assert_eq!(same["functions"], json!([]));

    let change = &soak(&scene, "test.toml --runs 1 --binary new --base old", VIOLATION)["change"];
    assert_eq!(change["failures"][0]["signature"], same["failures"][0]["signature"]);
    assert_eq!(
        change["functions"],
        json!([{ "name": "never_called", "runs": 0 }, { "name": "apply", "runs": 1 }])
    );
    for text in [
        "The change introduced 1 failure",
        "the base in 0 of",
        "write k0 2",
        "read k0 -",
        "never_called",
    ] {
        for page in ["summary.md", "junit.xml"].map(|it| report(&scene, it)) {
            assert!(page.contains(text), "{text}: {page}");
        }
    }

    let scenario = change["failures"][0]["suspicions"][0]["scenario"].as_str().unwrap();
    scene.whitewater(&format!("run pr/latest/{scenario}")).expect(VIOLATION);
    scene.whitewater(&format!("run pr/latest/{scenario} --binary old")).expect(VALID);
    scene.whitewater("soak merge pr/latest --out merged").expect(VIOLATION);
}

#[test]
#[ignore = "second tier"]
fn an_open_suspicion_is_settled_by_its_command_or_by_a_resumed_soak() {
    let Some(scene) = store() else { return };
    let flags = "test.toml --runs 1 --binary new --base old";
    soak(&scene, &format!("{flags} --shrink 0s"), UNKNOWN);
    let page = report(&scene, "summary.md");
    let command = page.split('`').find(|it| it.starts_with("whitewater shrink")).unwrap();
    assert!(shell(&scene, &format!("{command} || echo exit $?")).ends_with("exit 1\n"));

    // This is what a kill during the attribution leaves.
    shell(&scene, "cd pr/latest; rm summary.json; sed -i /inquiry/d runs.jsonl");
    scene.whitewater("soak merge pr/latest --out merged").expect(UNKNOWN);
    soak(&scene, flags, VIOLATION);
    assert_eq!(shell(&scene, "ls -d pr/2*").lines().count(), 1);
}

#[test]
#[ignore = "second tier"]
fn a_base_that_shows_nothing_excuses_nothing() {
    let Some(scene) = store() else { return };
    shell(&scene, "cc -o early cache.c -DEARLY");
    for base in ["early", "/bin/false"] {
        soak(
            &scene,
            &format!(
                "test.toml --runs 1 --start-limit 3s --shrink 10s --allow-doubts --binary new --base {base}"
            ),
            UNKNOWN,
        );
        let page = report(&scene, "summary.md");
        assert!(page.contains("the base shows nothing"), "{page}");
    }

    for (flags, words) in [
        ("--base gone", "a built binary"),
        ("--base old", "the build under test"),
        ("--base old --mode tcp", "needs --mode lockstep"),
    ] {
        let done = scene.whitewater(&format!("soak test.toml --runs 1 {flags}")).expect(USAGE);
        assert!(done.words().contains(words), "{done}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_wider_bug_is_blamed_and_a_shorter_timeout_is_not() {
    let Some(scene) = store() else { return };
    let other_key = "  { client = 0, at = '40ms', f = 'write', key = 'k1', value = 3 },\n  { client = 0, at = \"50ms\"";
    scene.file(
        "test.toml",
        SCENARIO.replace("fault =", "#").replace("  { client = 0, at = \"50ms\"", other_key),
    );
    let test = |old: &str, new: &str, code| {
        shell(
            &scene,
            &format!("cc -o old cache.c '-DSTALE={old}'; cc -o new cache.c '-DSTALE={new}'"),
        );
        soak(&scene, "test.toml --runs 1 --binary new --base old", code)
    };

    // Without the write of k1, the base fails too.
    test("!strcmp(key, written)", "1", VIOLATION);
    for old in ["age_ms() > 2000", "age_ms() > 12000"] {
        let summary = test(old, "age_ms() > 800", UNKNOWN);
        assert!(summary["change"].to_string().contains("a changed timeout"), "{summary}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_rebuild_that_moves_the_schedule_is_not_blamed() {
    let Some(scene) = server() else { return };
    shell(&scene, "cc -o shards shards.c; cc -o new shards.c -DBANNER");
    let summary = soak(&scene, &format!("{TEST} --runs 8 --binary new --base shards"), VALID);
    let rates = &summary["change"]["failures"][0]["suspicions"][0]["rates"];
    assert!(rates["base"]["failed"].as_u64() > Some(0), "{summary}");

    // On another machine, a suspicion's seed may pass. Seed 1 stands for it.
    shell(&scene, "(echo seed = 1; cat pr/latest/cells/0.toml) > moved.toml");
    let done = scene.whitewater("shrink moved.toml --base /bin/false").expect(UNKNOWN);
    for words in ["its seed does not fail here", "the base shows nothing"] {
        assert!(done.words().contains(words), "{done}");
    }
}

#[test]
#[ignore = "second tier"]
fn the_base_sees_the_candidates_path_but_never_runs_its_files() {
    let Some(scene) = server() else { return };
    let wrapper = "#!/bin/sh\necho \"CORRUPT $(basename \"$(dirname \"$0\")\")\" >&2\nexec \"$(dirname \"$0\")/real\"\n";
    scene.file("wrapper", wrapper);
    shell(
        &scene,
        "mkdir old new; chmod +x wrapper; cp wrapper old/other
         for it in old new; do cp wrapper $it/shards; cp system.toml $it; done
         cc -o old/real shards.c -DFIXED; cp old/real new",
    );

    // The alarm names the directory, so equal findings show that both builds saw one path.
    let test = "--system new/system.toml --commands ./ask --runs 1 --shrink 0s --base";
    for base in ["old/shards", "old/system.toml"] {
        assert_eq!(
            soak(&scene, &format!("{test} {base}"), VALID)["change"]["failures"][0]["equal_runs"],
            1
        );
    }

    // Mounted alone, this wrapper would start the candidate's server.
    shell(&scene, "cc -o new/real shards.c -DFIXED -DTWO; sed -i /CORRUPT/d new/shards old/other");
    let summary = soak(&scene, &format!("{test} old/other"), VIOLATION);
    assert!(summary["caveats"].to_string().contains("it ran at its own"), "{summary}");
    assert!(summary["change"]["incomparable"].is_string());

    // This one does so only after a restart.
    scene.file("restart.toml", "fault = [{ kind = 'kill-one', at = '300ms', for = '100ms' }]");
    shell(
        &scene,
        "cp old/real first; sed -i \"1a mkdir ran && exec $PWD/first\" new/shards old/other",
    );
    soak(&scene, &format!("restart.toml {test} old/other"), VIOLATION);
}

#[test]
#[ignore = "second tier"]
fn neither_an_entry_nor_a_borrowed_library_nor_a_dead_base_clears_a_change() {
    let Some(scene) = server() else { return };
    scene.file(
        "known.toml",
        "[[failure]]\nsignature = 'log-alarms: *'\nreason = 'r'\nuntil = 2999-01-01",
    );
    scene.file("hook.c", "int puts(const char *), fflush(void *);\n__attribute__((constructor)) void f() { puts(TEXT); fflush(0); }");
    shell(
        &scene,
        r#"echo "env.LD_LIBRARY_PATH = '{system_dir}/lib'" >> system.toml; mkdir -p old/lib new/lib bare
        cc -shared -fPIC -o old/lib/libhook.so hook.c '-DTEXT="fine"'
        cc -shared -fPIC -o new/lib/libhook.so hook.c '-DTEXT="CORRUPT page"'
        cc -o shards shards.c -DFIXED -Wl,--no-as-needed -Lold/lib -lhook
        for it in old new bare; do cp shards system.toml $it; done"#,
    );

    let test =
        "--commands ./ask --runs 1 --shrink 0s --allow-doubts --known known.toml --start-limit 3s";
    soak(&scene, &format!("{test} --system new/system.toml --base old/shards"), VIOLATION);
    for (builds, why) in [
        ("new/system.toml --base bare/shards", "it loads the new build's"),
        ("old/system.toml --base /bin/false", "the base shows nothing"),
    ] {
        let summary = soak(&scene, &format!("{test} --system {builds}"), UNKNOWN);
        assert!(summary["undecided_reason"].to_string().contains(why), "{summary}");
    }
}

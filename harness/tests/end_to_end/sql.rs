//! The SQL client, on the installed PostgreSQL.

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

use crate::own_networks::allows_with;
use crate::scene::{Scene, report_skip};

const POSTGRES: &str = include_str!("../../../node/adapters/postgres/system.toml");
const STANDBY: &str = include_str!("../../../docs/examples/sql/standby.toml");
const RUN: &str = "run --system db.toml --mode lockstep --seed 1 --faults none --time-limit 2s --start-limit 20s --min-ok 1 --out out";

fn postgres(name: &str) -> Option<Scene> {
    if !std::path::Path::new("/usr/lib/postgresql").exists() {
        report_skip("PostgreSQL is not installed");
        return None;
    }
    Some(Scene::new(name)).filter(|it| allows_with(it, "traced-programs", Some("ip")))
}

fn with_statement(line: &str) -> String {
    format!("{POSTGRES}[client.sql.statements]\n{line}")
}

#[test]
#[ignore = "second tier"]
fn rounds_find_write_skew_and_its_script_tells_the_levels_apart() {
    let Some(scene) = postgres("sql-skew") else { return };
    scene.file("db.toml", POSTGRES);
    let flags = "--option isolation=repeatable-read --consistency serializable --heuristics only-rounds --rate 400";
    let words = scene.whitewater(&format!("{RUN} {flags}")).expect(VIOLATION).words();
    assert!(
        words.contains("not refuted: strong-snapshot-isolation")
            && words.contains("server PostgreSQL "),
        "{words}"
    );

    scene.whitewater("export out/latest --format issue --budget 0s --out bug.md").expect(VALID);
    let [page, script] =
        ["bug.md", "bug.sh"].map(|it| std::fs::read_to_string(scene.path(it)).unwrap());
    assert!(page.contains("CREATE TABLE") && page.contains("REPEATABLE READ;  -- T2"), "{page}");
    assert!(page.matches("*/ BEGIN").count() <= 6, "{page}");

    crate::scripts::expect(&scene, &script, "", 1);
    crate::scripts::expect(
        &scene,
        &script.replace("REPEATABLE READ", "SERIALIZABLE"),
        "",
        crate::scripts::pass_of(&script),
    );
}

#[test]
#[ignore = "second tier"]
fn a_connection_that_is_lost_after_its_commit_accuses_nobody() {
    let Some(scene) = postgres("sql-lost") else { return };
    let commit =
        "commit = 'COMMIT; SELECT pg_terminate_backend(pg_backend_pid()) WHERE random() < 0.1'";
    scene.file("db.toml", with_statement(commit));

    let flags = "--workload list-append,rw-register,bank,register,set,counter --clients 12 --rate 100 --format json";
    let verdict = scene.whitewater(&format!("{RUN} {flags}")).expect(VALID).json();
    assert!(verdict["stats"]["info"].as_u64() > Some(5), "{verdict}");
}

#[test]
#[ignore = "second tier"]
fn a_process_stays_at_one_node_and_reads_go_to_the_standby() {
    let Some(scene) = postgres("sql-standby") else { return };
    scene.file("db.toml", STANDBY);
    scene
        .whitewater(&format!(
            "{} --consistency strong-session-snapshot-isolation",
            RUN.replace("20s", "60s")
        ))
        .expect(VALID);

    let run = results::RunDir::open(&scene.only_run("out")).unwrap();
    let mut nodes = std::collections::BTreeMap::new();
    let served = results::ops::Op::all(&run).filter(results::ops::Op::is_ok);
    for op in served.filter(|it| !it.statements.is_empty()) {
        let node = op.node.unwrap();
        assert_eq!(node.as_str(), if op.writes { "n1" } else { "n2" });
        assert_eq!(*nodes.entry(op.process).or_insert(node.clone()), node);
    }
    assert!((7..=12).contains(&nodes.len()), "{nodes:?}");
}

#[test]
#[ignore = "second tier"]
fn a_mistake_is_an_error_with_the_message_of_the_server() {
    let Some(scene) = postgres("sql-mistakes") else { return };
    for (system, why) in [
        (
            POSTGRES.replace("all trust", "all md5") + "[client.env]\nPGPASSWORD = 'wrong'",
            "password authentication failed",
        ),
        (POSTGRES.replace("[\"psql\"", "[\"/no/psql\""), "`/no/psql` is not on"),
        (with_statement("lock = 'SELEKT {key}'"), "syntax error at or near \"SELEKT\""),
        (with_statement("rollback = 'COMMIT'"), "does not undo a write"),
    ] {
        scene.file("db.toml", system);
        let errors = scene.whitewater(RUN).expect(USAGE).errors().join(" ");
        assert!(errors.contains(why), "{errors}");
    }

    let twice = "read = \"SELECT v FROM ww, generate_series(1, 2) n WHERE k = {key} AND (n = 1 OR k = 'list1')\"";
    scene.file("db.toml", with_statement(twice));
    assert!(scene.whitewater(RUN).expect(UNKNOWN).words().contains("unexpected_rows"));
}

#[test]
#[ignore = "second tier"]
fn a_standby_that_applies_nothing_is_found_with_registers() {
    let Some(scene) = postgres("sql-frozen") else { return };
    let pause = "statements.version = 'SELECT pg_wal_replay_pause() WHERE pg_is_in_recovery()'";
    scene.file("db.toml", STANDBY.replace("reads = \"eventual\", ", "") + pause);

    let run = format!("{} --workload rw-register --recovery-limit 2s", RUN.replace("20s", "60s"));
    assert!(scene.whitewater(&run).expect(VIOLATION).words().contains("durability"));
}

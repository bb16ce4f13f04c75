//! What a newcomer sees first. `WHITEWATER_BLESS=1` rewrites the snapshots; read their diff then.

use results::exit_code::USAGE;

use crate::fixes::shell;
use crate::own_networks::allows_with;
use crate::scene::Scene;

const SYSTEM: &str = r#"
name = "db"
command = ["python3", "-m", "http.server", "--bind", "127.0.0.1", "7345"]
ports.client = 7000
client.command = { read.run = ["true", "{node}", "{key}"], write.run = ["true", "{node}", "{key}", "{value}"] }
model = { family = "none", durable = true, retry_safe = false, peer_delivery = "fifo" }
"#;

#[test]
fn the_first_screens_match_their_snapshots_at_two_widths() {
    let scene = Scene::new("screens");
    scene.file("db.toml", SYSTEM);
    scene.file("bare.toml", SYSTEM.split("model").next().unwrap());
    scene.file("late.toml", format!("{SYSTEM}[promises]\nobserver.library = 'raft-rs'"));
    scene.file("etcd.log", "2026-01-02 03:04:05 I | raft: 8e9e became leader at term 2\n");
    scene.file("stale.edn", include_str!("../../../docs/examples/stale-read.edn"));

    for columns in ["50", "100"] {
        let mut screens = String::new();
        for line in [
            "",
            "run -h",
            "soak -h",
            "rnu",
            "run --sed 1",
            "run db.toml",
            "run --system mine",
            "run --system db",
            "run --system bare.toml",
            "run --system late.toml",
            "check",
            "check etcd.log",
            "check stale.edn",
        ] {
            let done = scene.start_with(line, &[("COLUMNS", columns)]).finish();
            screens += &format!(
                "{}\n{}{}\n",
                format!("$ whitewater {line}").trim_end(),
                done.stdout,
                done.stderr
            );
        }

        let path = format!("{}/tests/fixtures/screens-{columns}.txt", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("WHITEWATER_BLESS").is_some() {
            std::fs::write(&path, &screens).unwrap();
        }
        assert!(std::fs::read_to_string(&path).unwrap() == screens, "unlike {path}:\n{screens}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_server_that_is_not_reached_is_told_where_it_listens() {
    let scene = Scene::new("listeners");
    if !allows_with(&scene, "traced-programs", Some("python3")) {
        return;
    }

    scene.file("db.toml", SYSTEM);
    for mode in ["lockstep", "tcp"] {
        let done = scene
            .whitewater(&format!("run --system db.toml --nodes 1 --start-limit 8s --mode {mode}"))
            .expect(USAGE);
        assert!(
            done.words()
                .contains("listens on 127.0.0.1:7345, and other hosts cannot reach loopback"),
            "{done}"
        );
    }
}

#[test]
#[ignore = "second tier"]
fn a_file_that_is_named_like_a_built_in_system_does_not_supply_its_scripts() {
    let scene = Scene::new("named-etcd");
    for name in ["etcd", "go", "build.sh", "build-module.sh"] {
        scene.file(name, "#!/bin/sh\n: >\"$0.ran\"; exit 1");
    }
    let ran = shell(
        &scene,
        "chmod +x *; PATH=$PWD:$PATH WHITEWATER_CACHE=$PWD/cache whitewater run --system etcd --binary ./etcd >/dev/null 2>&1 || true; ls",
    );
    assert!(!ran.contains(".sh.ran"), "{ran}");
}

#[test]
#[ignore = "second tier"]
fn a_long_usage_text_does_not_hide_the_wrong_flag() {
    let scene = Scene::new("wrong-flag");
    let model = SYSTEM.lines().last().unwrap();
    scene.file("db.toml", format!("name = 'db'\ncommand = ['sh', '-c', 'echo no flag -peers; echo Usage:; seq 300; exit 2']\n{model}"));
    let done = scene.whitewater("run --system db.toml --nodes 1").expect(USAGE);
    assert!(done.words().contains("begins with: no flag -peers"), "{done}");
}

#[test]
fn a_page_does_not_take_the_node_of_a_final_read_for_its_value() {
    let scene = Scene::new("pinned-read");
    let mut events = vec![("invoke", "write", "6"), ("ok", "write", "6")];
    events.extend([("invoke", "read", "\"n1\""), ("ok", "read", "null")].repeat(3));
    let lines = (1..).zip(events).map(|(second, (kind, f, value))| {
    format!(r#"{{"process":0,"type":"{kind}","f":"{f}","key":"w","value":{value},"time":{second}000000000}}"#) + "\n"
});
    scene.file("h.jsonl", String::from_iter(lines));
    scene.whitewater("check h.jsonl --model write-verify --report page.html").expect(1);
    let page = std::fs::read_to_string(scene.path("page.html")).unwrap();
    assert!(page.contains(">read → null<") && !page.contains("&quot;n1&quot; → null"), "{page}");
}

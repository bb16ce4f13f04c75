//! Under ptrace, a storm ends its run and names its sender, and a burst does not. These tests are
//! skipped without the tracer.

use results::exit_code::VIOLATION;
use serde_json::json;

use crate::fixes::shell;
use crate::own_networks::allows_with;
use crate::scene::{Scene, check};

const RUN: &str = "run --mode lockstep --nodes 2 --faults none --time-limit 5s --recovery-limit 1s \
                   --seed 1 --format json --out out";

fn scene() -> Option<Scene> {
    let scene =
        Some(Scene::new("storms")).filter(|it| allows_with(it, "traced-programs", Some("cc")))?;
    scene.file("storm.c", include_str!("../fixtures/storm.c"));
    scene.file("ask", "#!/bin/sh\nsleep 1\n");
    shell(&scene, "cc -g -o storm storm.c; chmod +x ask");
    Some(scene)
}

/// The flags that test the server with these arguments.
fn server(scene: &Scene, arguments: &[&str], model: &str) -> &'static str {
    let port = if arguments[0] == "udp" { "'7001/udp'" } else { "7001" };
    let command = [&["{system_dir}/storm"], arguments].concat();
    scene.file(
        "system.toml",
        format!(
            "name = 'storm'\ncommand = {command:?}\nports = {{ client = 7000, peer = {port} }}\n\
             [model]\nfamily = 'none'\ndurable = true\nretry_safe = false\npeer_delivery = 'fifo'\n{model}"
        ),
    );
    "--system system.toml --commands ./ask"
}

#[test]
#[ignore = "second tier"]
fn a_storm_names_its_link_its_messages_and_their_sender() {
    let Some(scene) = scene() else { return };
    for (transport, refinement, messages) in [
        ("udp", "in resend", "datagrams on UDP port 7001"),
        ("stdio", "retry", "`retry` messages"),
        ("tcp", "in resend", "writes on TCP port 7001"),
    ] {
        let system = match transport {
            "stdio" => {
                scene.file(
                    "node",
                    format!("#!/bin/sh\nexec {} stdio 100 echo\n", scene.path("storm").display()),
                );
                shell(&scene, "chmod +x node");
                "--node ./node --workload echo"
            }
            _ => server(&scene, &[transport, "100", "echo"], ""),
        };
        let done = scene.whitewater(&format!("{RUN} {system}")).expect(VIOLATION);
        let verdict = done.json();
        let signature = format!("liveness: message-storm ({refinement})");
        assert_eq!(verdict["stats"]["signatures"], json!([signature]), "{done}");

        let reason = check(&verdict, "liveness")["reason"].to_string();
        let sender = format!("{messages}, in resend (storm.c:");
        assert!(reason.contains("n1 sent n") && reason.contains(&sender), "{reason}");
        assert!(!done.words().contains("wall-limit"), "{done}");
    }

    let replayed = scene.whitewater("replay out/latest --out again").expect(VIOLATION);
    assert!(replayed.words().contains("identical"), "{replayed}");
}

#[test]
#[ignore = "second tier"]
fn a_burst_is_no_storm_and_a_system_file_can_allow_a_larger_one() {
    let Some(scene) = scene() else { return };
    for (burst, model) in [("150000", ""), ("250000", "work_budget = 2")] {
        let system = server(&scene, &["tcp", burst], model);
        let done = scene.whitewater(&format!("{RUN} {system}"));
        assert_eq!(check(&done.json(), "completed")["verdict"], "valid", "{done}");
    }
}

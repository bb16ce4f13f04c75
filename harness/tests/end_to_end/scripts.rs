//! The script of a bug report tells a faulty server from a fixed one, and both from a missing one.

use std::process::Command;

use results::exit_code::{VALID, VIOLATION};

use crate::hangs::{API, REGISTER, SYSTEM, run, shelf};
use crate::own_networks::allows_with;
use crate::scene::Scene;

const SECRET: &str = "tok-81c5e0a9d2";

fn has_tools(scene: &Scene) -> bool {
    ["curl", "jq", "ip", "unshare"].iter().all(|it| allows_with(scene, "traced-programs", Some(it)))
}

/// The exit code of a script that does not see its failure. A race may leave it unconfirmed.
pub fn pass_of(script: &str) -> u8 {
    if script.contains("\nis_confirmed=1\n") { 0 } else { 3 }
}

/// Records a failure, and returns its script.
fn export(scene: &Scene, flags: &str, flaw: &str) -> Option<String> {
    has_tools(scene).then_some(())?;
    run(scene, flags, flaw, VIOLATION);
    scene.whitewater("export out/latest --format issue --budget 0s --out bug.md").expect(VALID);
    std::fs::read_to_string(scene.path("bug.sh")).unwrap().into()
}

pub fn expect(scene: &Scene, script: &str, secret: &str, code: u8) {
    let mut bash = Command::new("bash");
    bash.arg(scene.file("it's.sh", script));
    let directory = scene.path("").display().to_string();
    scene
        .spawn(bash, "", &[("SECRET_API_TOKEN", secret), ("TRIES", "1"), ("TMPDIR", &directory)])
        .finish()
        .expect(code);
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_divergence_recurs_only_with_the_faulty_server_and_its_secret() {
    let Some(scene) = shelf("script-state") else { return };
    let Some(script) =
        export(&scene, &format!("{API} --clients 1 --env API_TOKEN={SECRET}"), "drops-tags")
    else {
        return;
    };
    assert!(!script.contains(SECRET) && script.contains("exited with 1 in each of 5 tries"));

    expect(&scene, &script, SECRET, 1);
    expect(&scene, &script.replace("drops-tags", "none"), SECRET, 0);
    expect(&scene, &script, "", 2);
    std::fs::remove_file(scene.path("shelf")).unwrap();
    expect(&scene, &script, SECRET, 2);

    scene.file("bug.sh", "mine");
    scene.whitewater("export out/latest --format issue --budget 0s --out bug.md").expect(VALID);
    assert_eq!(std::fs::read_to_string(scene.path("bug.sh")).unwrap(), "mine");
}

#[test]
#[ignore = "second tier"]
fn a_lost_write_recurs_even_without_an_impossible_step() {
    let Some(scene) = shelf("script-replies") else { return };
    let flags = format!("lost.toml {REGISTER} --option victim=all");
    let steps = "op = [{ client = 0, at = '0s', f = 'write', key = 'k', value = 7 }, { client = 0, at = '2s', f = 'read', key = 'k' }]
        [[fault]]\nkind = 'kill-all'\nat = '1s'\nfor = '100ms'\n";

    for more in ["", "[[fault]]\nkind = 'clock-jump'\nat = '500ms'\nfor = '100ms'"] {
        scene.file("lost.toml", format!("disk = 'real'\n{steps}{more}"));
        let Some(script) = export(&scene, &flags, "forgets") else { return };
        let page = std::fs::read_to_string(scene.path("bug.md")).unwrap();
        assert_eq!(
            [script.contains("CANNOT BE DONE"), page.contains("cannot be done")],
            [!more.is_empty(); 2]
        );

        expect(&scene, &script, "", 1);
        expect(&scene, &script.replace("forgets", "none"), "", 0);
    }
}

#[test]
#[ignore = "second tier"]
fn the_page_and_the_script_start_every_process_and_leave_no_shared_memory() {
    let Some(scene) = shelf("script-processes") else { return };
    let side = "{ command = ['sleep', '999'], env.NODE = '{id}' }";
    let system = std::fs::read_to_string(scene.path("shelf.toml")).unwrap();
    let mark = scene.mark();
    let sharing = format!("['sh', '-c', 'cd /dev; touch shm/{mark} && exec sleep 999']");
    let processes = format!("processes.side = {side}\nprocesses.sharing.command = {sharing}");
    scene.file("shelf.toml", format!("{processes}\n{system}"));
    let Some(script) = export(&scene, API, "drops-tags") else { return };

    for text in [&script, &std::fs::read_to_string(scene.path("bug.md")).unwrap()] {
        assert!(text.replace('\'', "").contains("env NODE=n1 sleep 999 &"), "{text}");
    }
    expect(&scene, &script, "", 1);
    assert!(std::fs::remove_file(format!("/dev/shm/{mark}")).is_err(), "it was left on the host");

    expect(&scene, &script.replace("touch shm/", "touch /dev/shm/"), "", 1);
    assert!(std::fs::remove_file(format!("/dev/shm/{mark}")).is_ok(), "a named path was hidden");
}

#[test]
#[ignore = "second tier"]
fn concurrent_requests_overlap_and_get_the_variables_of_the_client() {
    let Some(scene) = shelf("script-race") else { return };
    let system = std::fs::read_to_string(scene.path("shelf.toml")).unwrap();
    let client = "[client]
        env.ROUTE = 'tag'
        command.write.run = ['sh', '-c', 'curl -fsS -X PUT http://{node}:7000/$ROUTE/{key} -d {value}']
        command.read = { run = ['curl', '-sS', 'http://{node}:7000/kv/{key}'], missing = ['null'] }";
    scene.file("shelf.toml", system.split("[client.http]").next().unwrap().to_owned() + client);
    let steps = "op_timeout = '5s'
        op = [{ client = 0, at = '0s', f = 'write', key = 'k', value = 7, node = 'n1' },
        { client = 1, at = '0s', f = 'write', key = 'k', value = 8, node = 'n1' },
        { client = 0, at = '3s', f = 'read', key = 'k' }, { client = 0, at = '4s', f = 'read', key = 'k' }]";
    scene.file("race.toml", steps);

    let flags = format!("race.toml {REGISTER} --option victim=n1");
    let Some(script) = export(&scene, &flags, "wavers-after-a-race") else { return };
    assert!(std::fs::read_to_string(scene.path("bug.md")).unwrap().contains("ROUTE=tag"));
    expect(&scene, &script, "", 1);
    expect(&scene, &script.replace("wavers-after-a-race", "none"), "", pass_of(&script));
}

#[test]
#[ignore = "second tier"]
fn only_an_unchanged_run_of_this_machine_is_run_and_only_then_may_it_pass() {
    let Some(scene) = shelf("script-foreign") else { return };
    let steps = "disk = 'real'
        op = [{ client = 0, at = '0s', f = 'write', key = 'k', value = 7 }, { client = 0, at = '1s', f = 'read', key = 'k' }]
        fault = [{ kind = 'kill-all', at = '500ms', for = '100ms' }]";
    let flags = format!("{} {REGISTER} --option victim=all", scene.file("lost.toml", steps));
    let Some(script) = export(&scene, &flags, "forgets") else { return };
    assert_eq!(pass_of(&script), 0, "{script}");

    let elsewhere = tempfile::tempdir().unwrap();
    let (starts, marker) =
        (scene.only_run("out").join("starts.jsonl"), elsewhere.path().join("ran"));
    let init = format!(r#""init":[["touch","{}"]]"#, marker.display());
    let text = std::fs::read_to_string(&starts).unwrap();
    std::fs::write(starts, text.replace(r#""init":[]"#, &init)).unwrap();
    scene.whitewater("export out/latest --format issue --budget 0s --out bug.md").expect(VALID);

    let [page, script] =
        ["bug.md", "bug.sh"].map(|it| std::fs::read_to_string(scene.path(it)).unwrap());
    assert!(page.contains("It is unconfirmed") && !marker.exists(), "{page}");
    expect(&scene, &script.replace("forgets", "none"), "", 3);
    assert!(marker.exists());

    scene.whitewater("replay out/latest --out again").expect(VIOLATION);
    let again = scene.whitewater("export again/latest --format issue --budget 0s --out bug.md");
    assert!(again.expect(VALID).words().contains("It is unconfirmed"));
}

#[test]
#[ignore = "second tier"]
fn a_hang_shrinks_to_one_node_and_its_script_ends_with_a_probe() {
    let Some(scene) = shelf("script-hang") else { return };
    if !has_tools(&scene) {
        return;
    }
    run(
        &scene,
        &format!("{REGISTER} --option victim=all --recovery-limit 10s"),
        "deadlock",
        VIOLATION,
    );

    let shrunk = scene.whitewater("shrink out/latest --budget 40s --out small.toml --format json");
    assert_eq!(shrunk.expect(VALID).json()["nodes"], 1);
    let script = std::fs::read_to_string(scene.path("small.issue.sh")).unwrap();
    assert!(script.contains("send outage"), "{script}");
    expect(&scene, &script.replace("deadlock", "none"), "", 0);
}

#[test]
#[ignore = "second tier"]
fn the_setup_goes_to_the_server_in_use_and_a_header_with_two_values_is_undecided() {
    let Some(scene) = shelf("script-setup") else { return };
    let steps = "disk = 'real'
        op = [{ client = 1, at = '0s', f = 'write', key = 'k', value = 7 }, { client = 2, at = '2s', f = 'read', key = 'k' }]
        fault = [{ kind = 'kill-all', at = '1s', for = '100ms' }]";
    let flags = format!("{} {REGISTER} --option victim=all", scene.file("lost.toml", steps));
    let setup = "setup = { method = 'PUT', path = '/setup/it', refused = [409] }\n[api]";
    let system = SYSTEM.replace("[api]", setup);

    scene.file("shelf.toml", &system);
    let Some(script) = export(&scene, &flags, "forgets") else { return };
    assert!(script.contains("send until n2"), "{script}");
    expect(&scene, &script, "", 1);

    let system = system.replace("'GET',", "'GET', headers.Api-Token = 'a',");
    scene.file("shelf.toml", system.replace("'PUT',", "'PUT', headers.Api-Token = 'b',"));
    let script = export(&scene, &flags, "forgets").unwrap();
    assert!(script.contains("several values of the header api-token"), "{script}");
    expect(&scene, &script.replace("forgets", "none"), "a", 3);
}

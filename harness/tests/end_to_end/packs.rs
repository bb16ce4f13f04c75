//! A failure on its way to another machine. These tests are skipped without the tracer.

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

use crate::fixes::shell;
use crate::own_networks::allows_with;
use crate::scene::{Scene, read_json};

const SYSTEM: &str = r#"
name = "shards"
command = ["{system_dir}/start"]
ports = { client = 7000 }
timing = { election_timeout_ms_min = 100, election_timeout_ms_max = 200 }
defaults = { mode = "lockstep", nodes = 1, time_limit = "1s", recovery_limit = "1s", faults = [], workload = "commands" }
model = { family = "none", durable = true, retry_safe = false, peer_delivery = "fifo" }
alarms = ["CORRUPT "]
commands.during = [["{system_dir}/shards", "ask"]]
"#;

/// The time of each answer depends on everything that this script sees.
const START: &str = r#"#!/bin/sh
cd "${0%/*}"
seen=$(ulimit -s; ulimit -n; umask; uname -r; echo "$0 $LANG"; ls -f data; stat -c %a /whitewater-node/data; cat data/* /etc/resolv.conf)
DELAY_US=$(echo "$seen" | cksum | cut -c 1-5) exec ./shards
"#;
const RUN: &str = "run --system ci/system.toml --seed 1 --out out";

pub fn project() -> Option<Scene> {
    let scene =
        Some(Scene::new("packs")).filter(|it| allows_with(it, "traced-programs", Some("cc")))?;
    shell(&scene, "mkdir -p ci/data; echo 1 >ci/data/a:b; echo 2 >ci/data/settings");
    scene.file("shards.c", include_str!("../fixtures/shards.c"));
    scene.file("ci/system.toml", SYSTEM);
    scene.file("ci/start", START);
    shell(&scene, "cc -o ci/shards shards.c -DFIXED -DTWO; chmod +x ci/start");
    Some(scene)
}

/// Adds a decoder with an interpreter of its own, `ci/sh`, which no traced program uses.
fn add_decoder(scene: &Scene) {
    const KEY: &str = "observer.decoder = { command = ['{system_dir}/decode'], logs = 'CORRUPT' }";
    const SCRIPT: &str = r#"
        read -r init && echo '[{"type": "supplies", "events": {}}]'
        while read -r record; do echo '[{"type": "event", "node": "n1", "term": 1, "ev": "x-decoded"}]'; done
    "#;

    scene.file("ci/system.toml", [SYSTEM, KEY].concat());
    scene.file("ci/decode", format!("#!{}{SCRIPT}", scene.path("ci/sh").display()));
    shell(scene, "cp /bin/sh ci/sh; chmod +x ci/decode");
}

/// Runs a shell line with a cache of its own, and checks the last command's exit code and output.
pub fn expect(scene: &Scene, line: &str, code: u8, text: &str) -> String {
    let line =
        format!("export WHITEWATER_CACHE=$PWD/cache; set +e; {{ {line}; }} 2>&1; echo exit $?");
    let words = Vec::from_iter(shell(scene, &line).split_whitespace()).join(" ");
    assert!(words.ends_with(&format!("exit {code}")) && words.contains(text), "{line}: {words}");
    words
}

#[test]
#[ignore = "second tier"]
fn a_replay_restores_the_host_and_names_a_changed_file() {
    let Some(scene) = project() else { return };
    expect(&scene, &format!("ulimit -Ss 6000; LANG=C whitewater {RUN}"), VIOLATION, "CORRUPT");

    let replay =
        "whitewater replay out/latest --out again --system desk/system.toml --trust-embedded";
    let elsewhere = "mv ci desk; ulimit -s 4096; ulimit -n 900; umask 077; LANG=POSIX";
    expect(&scene, &format!("{elsewhere} {replay}"), VIOLATION, "identical");

    let words =
        expect(&scene, &format!("echo 3 >desk/data/settings; {replay}"), VIOLATION, "have changed");
    let order =
        ["diverged", "data/settings", "--variants", "violation"].map(|it| words.find(it).unwrap());
    assert!(order.is_sorted(), "{words}");
}

#[test]
#[ignore = "second tier"]
fn a_pack_replays_alone_and_shrinks_to_a_test_of_the_current_build() {
    let Some(scene) = project() else { return };
    scene.whitewater(RUN).expect(VIOLATION);
    expect(&scene, "whitewater export out/latest --format pack >bug", VALID, "data/settings");
    expect(
        &scene,
        "mv ci gone; whitewater export out/latest --format pack --out no",
        USAGE,
        "is missing",
    );

    expect(&scene, "whitewater replay bug", USAGE, "with your rights");
    expect(&scene, "whitewater replay bug --trust-embedded", VIOLATION, "identical");
    expect(&scene, "head -c -9 bug >cut; whitewater replay cut --trust-embedded", USAGE, "damaged");
    expect(&scene, "whitewater shrink bug --trust-embedded --out tests/a.toml", VALID, "a.toml");

    let test = "whitewater run --regressions tests";
    expect(&scene, test, VALID, "tests the recorded copy");
    shell(&scene, "sed -i s/must-fail/must-stay-fixed/ tests/a.toml");
    expect(&scene, test, USAGE, "ci/system.toml");
    expect(
        &scene,
        &format!("mv gone ci; cc -o ci/shards shards.c -DFIXED; {test}"),
        VALID,
        "did not recur",
    );
}

#[test]
#[ignore = "second tier"]
fn a_soak_packs_software_but_no_secrets_and_unpacking_is_confined() {
    let Some(scene) = project() else { return };
    shell(&scene, "echo hush >ci/data/tls.key; echo 5 >notes; ln -s ../../notes ci/data/link");
    let soak = "whitewater soak --system ci/system.toml --seed 1 --runs 1 --shrink 0s --out";
    expect(&scene, &format!("{soak} off --pack none"), VIOLATION, "CORRUPT");
    expect(&scene, &format!("{soak} full --keep 100KiB"), VIOLATION, "was not packed");
    assert!(["off", "full"].iter().all(|it| !scene.path(it).join("latest/packed").exists()));

    add_decoder(&scene);
    expect(&scene, &format!("{soak} soaks"), VIOLATION, "CORRUPT");
    let run = shell(&scene, "printf %s soaks/latest/failures/*/2*");
    let listing = read_json(&scene.path(&run).join("pack.json"));
    let entry = |name: &str| &listing["files"][scene.path(name).to_str().unwrap()];
    assert!(entry("ci/data/settings")["file"]["digest"].is_string());
    assert!(["ci/data/tls.key", "notes"].iter().all(|it| entry(it)["omitted"].is_string()));
    expect(&scene, &format!("whitewater export {run} --format pack --out bug"), 0, "chmod o+r");

    let replay = format!("whitewater replay {run} --trust-embedded");
    expect(&scene, &format!("rm ci/shards ci/decode ci/sh; {replay}"), VIOLATION, "identical");
    shell(&scene, "grep -q x-decoded results/runs/latest/nodes/n1/trace.0.jsonl");

    let digest = &entry("ci/data/settings")["file"]["digest"];
    let file = |size: u64| serde_json::json!({ "file": { "mode": 420, "size": size, "mtime": [0, 0], "digest": digest } });
    for (path, size, code, text) in [
        ("/link/escaped", 2, VIOLATION, "identical"),
        ("/../../../../escaped", 2, USAGE, "contains `..`"),
        ("/large", 1 << 40, USAGE, "exceeds the limit"),
        ("/short", 1, USAGE, "damaged"),
    ] {
        let mut edited = listing.clone();
        edited["files"]["/link"] = serde_json::json!({ "link": scene.path("") });
        edited["files"][path] = file(size);
        scene.file(&format!("{run}/pack.json"), edited.to_string());
        expect(&scene, &replay, code, text);
        assert!(!scene.path("escaped").exists());
    }
}

/// A project whose failure is in the file `bug.pack`.
fn packed() -> Option<Scene> {
    let scene = project()?;
    scene.file("ci/start", "#!/bin/sh\n: >data/.touch\nexec \"${0%/*}/shards\"");
    scene.whitewater(RUN).expect(VIOLATION);

    let words = expect(
        &scene,
        "whitewater export out/latest --format pack --out bug.pack",
        VALID,
        "packed",
    );
    assert!(!words.contains(".touch"), "{words}");
    Some(scene)
}

#[test]
#[ignore = "second tier"]
fn a_fix_is_tested_after_the_replay_of_a_pack() {
    let Some(scene) = packed() else { return };
    let replay = "whitewater replay bug.pack --trust-embedded --out replayed";
    expect(&scene, replay, VIOLATION, "running the packed programs");

    let again = "whitewater replay replayed/latest";
    let variants = format!("{again} --variants 10");
    shell(&scene, "cc -o mended shards.c -DFIXED");
    expect(&scene, &format!("{variants} --binary ./mended"), VALID, "gone");

    shell(&scene, "cp mended ci/shards");
    expect(&scene, again, VIOLATION, "ci/shards\" differs from the packed file, and is not tested");
    expect(&scene, &variants, VALID, "gone");

    shell(&scene, "find cache/packs-1 -name shards -delete -o -name '*.zst' -delete");
    expect(&scene, again, USAGE, "has lost files");
    expect(&scene, replay, VIOLATION, "identical");

    // The run itself names the original system.
    expect(&scene, &format!("rm -r cache; {again} --variants 1"), UNKNOWN, "system ci/system.toml");
}

#[test]
#[ignore = "second tier"]
fn a_pack_is_read_without_trust_and_runs_only_with_the_current_interface() {
    let Some(scene) = packed() else { return };
    expect(&scene, "rm -r ci out; whitewater check bug.pack", VIOLATION, "replay bug.pack --trust");
    expect(&scene, "whitewater replay cache/packs-1/*/root/*/2*", USAGE, "with your rights");
    expect(&scene, "whitewater logs bug.pack", VALID, "CORRUPT index");
    expect(&scene, "whitewater report bug.pack --out bug.pack", USAGE, "is a pack");
    expect(&scene, "whitewater report bug.pack && grep -c CORRUPT bug.pack.html", VALID, "");
    assert_eq!(shell(&scene, "find cache -name shards"), "");

    let with_interface = |number: u32| {
        let edit = format!(r#"s/"interface":[0-9]*/"interface":{number}/"#);
        format!(
            "sed -i '{edit}' cache/packs-1/*/root/*/*/pack.json; whitewater replay bug.pack --trust-embedded"
        )
    };
    for number in [1, 999] {
        expect(&scene, &with_interface(number), USAGE, "do not have interface");
    }

    expect(&scene, &with_interface(2), VIOLATION, "identical");
    let run =
        "whitewater run --system $(find $PWD/cache -path '*/ci/system.toml') --seed 1 --out new";
    expect(&scene, run, VIOLATION, "running the packed programs");
}

#[test]
#[ignore = "second tier"]
fn a_pack_has_the_file_of_its_built_in_system() {
    let scene = Scene::new("packed-built-in");
    shell(&scene, r#"printf '#!/bin/sh\nexec whitewater "$@"' >node; chmod +x node"#);
    let run =
        "whitewater run --binary ./node --mode lockstep --nodes 3 --faults none --time-limit 2s";
    expect(&scene, &format!("{run} && whitewater export --format pack --out a.pack"), VALID, "");

    let edit = r#"sed -i 's/name = ."raft/&-of-then/' cache/packs-1/*/root/*/*/pack.json"#;
    let replay = "whitewater replay a.pack --trust-embedded --out again";
    expect(
        &scene,
        &format!("rm node; whitewater check a.pack; {edit}; {replay}"),
        VALID,
        "identical",
    );
    assert_eq!(read_json(&scene.path("again/latest/run.json"))["system_name"], "raft-of-then");
}

#[test]
#[ignore = "second tier"]
fn nodes_see_the_hosts_name_services_except_for_hosts() {
    let Some(scene) = project().filter(|it| allows_with(it, "network-namespace", Some("unshare")))
    else {
        return;
    };
    scene.file("ci/start", "#!/bin/sh\ncat /etc/nsswitch.conf >&2\nexec \"${0%/*}/shards\"");
    scene.file("nsswitch.conf", "passwd: files own\nhosts: absent [UNAVAIL=return] files\n");
    let has_seen = |out: &str| {
        let log = shell(&scene, &format!("cat {out}/latest/nodes/n1/log*"));
        assert!(log.contains("passwd: files own\nhosts: files dns\n"), "{log}");
    };

    for mode in ["tcp", "lockstep"] {
        let line = format!(
            "mount --bind nsswitch.conf /etc/nsswitch.conf && whitewater {RUN} --mode {mode}"
        );
        expect(&scene, &format!("unshare -rm sh -c '{line}'"), VIOLATION, "CORRUPT");
        has_seen("out");
    }

    expect(&scene, "whitewater replay out/latest --out again", VIOLATION, "CORRUPT");
    has_seen("again");
}

#[test]
#[ignore = "second tier"]
fn a_fix_in_the_source_is_built_after_the_replay_of_a_pack() {
    let Some(scene) = project() else { return };
    let build = "build = ['sh', '-c', 'cd {system_dir}; cc -o shards ../shards.c -DFIXED -DTWO']";
    scene.file("ci/system.toml", [SYSTEM, build].concat());
    scene.whitewater(RUN).expect(VIOLATION);

    let replay =
        "whitewater export out/latest --format pack >bug; whitewater replay bug --trust-embedded";
    expect(&scene, replay, VIOLATION, "identical");
    let variants =
        "sed -i s/CORRUPT/sound/ shards.c; whitewater replay results/runs/latest --variants 1";
    expect(&scene, variants, UNKNOWN, "your own build, not the pack");
}

#[test]
#[ignore = "second tier"]
fn the_tool_of_a_command_client_need_not_be_installed() {
    let Some(scene) = project() else { return };
    let client = "client.command = { write.run = ['tool', '{node}', '{key}', '{value}'], read.run = ['tool', '{node}', '{key}'] }";
    let system = SYSTEM.replace(r#""commands" }"#, r#""read-write" }"#);
    scene.file("ci/system.toml", system.replace("commands.during", &format!("{client}\n#")));

    let tool = format!(
        "#!/bin/sh\n[ $1 = n1 ] && {} ask || exit 1\nif [ $# = 3 ]; then echo $3 >$2; elif [ -e $2 ]; then cat $2; fi",
        scene.path("ci/shards").display()
    );
    scene.file("ci/tool", tool);
    expect(
        &scene,
        &format!("chmod +x ci/tool; PATH=$PWD/ci:$PATH whitewater {RUN}"),
        VIOLATION,
        "CORRUPT",
    );

    let replay = "whitewater export out/latest --format pack >bug; rm -r ci; whitewater replay bug --trust-embedded";
    expect(&scene, replay, VIOLATION, "identical");
}

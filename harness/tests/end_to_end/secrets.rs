//! Plants a secret in each source, and searches every output. Skipped without the tracer.

use std::io::Read as _;

use results::exit_code::{HARNESS_FAILURE, USAGE, VALID, VIOLATION};

use crate::fixes::shell;
use crate::packs::{expect, project};

/// Part of every secret.
const MARK: &str = "hush";

const SYSTEM: &str = r#"
name = "shards"
command = [
  "{system_dir}/start", "{system_dir}/db.conf", "{system_dir}/api.token", "--password=flag_hush<1>",
  "--requirepass", "{options.word}", "--peer", "db://me:url%40hush@n1/",
]
env = { MYSQL_PWD = "it's \"hush\" & more", UNUSED_PASS = "hush" }
options = { word.default = "default-hush", admin_token.default = "none" }
files."node.ini" = "size = 7\nauth_token = template*hush"
ports = { client = 7000 }
timing = { election_timeout_ms_min = 100, election_timeout_ms_max = 200 }
defaults = { mode = "lockstep", nodes = 1, time_limit = "1s", recovery_limit = "1s", faults = [], workload = "commands" }
model = { family = "none", durable = true, retry_safe = false, peer_delivery = "fifo" }
alarms = ["CORRUPT "]
commands.during = [["{system_dir}/shards", "ask", "--token", "client-hush"]]
"#;

/// The finding itself has a secret, and the log has the others.
const START: &str = r#"#!/bin/sh
for value in "$@" "$MYSQL_PWD" url@hush job-hush $(cat node.ini "$1" "$2"); do echo "warning: $value" >&2; done
echo "CORRUPT login with $DB_PASSWORD" >&2
exec "${0%/*}/shards"
"#;

const FLAGS: &str = "--system ci/system.toml --seed 1 --env DB_PASSWORD=variable-hush-42 \
    --option word=option-hush --option admin_token=named-hush";

#[test]
#[ignore = "second tier"]
fn no_page_shows_a_secret_and_files_for_replays_say_that_they_do() {
    let Some(scene) = project() else { return };
    scene.file("ci/system.toml", SYSTEM);
    scene.file("ci/start", START);
    scene.file("ci/db.conf", "masterauth config-hush\n");
    scene.file("ci/api.token", "private-hush\n");
    shell(&scene, "cc -o ci/shards shards.c -DFIXED");
    shell(&scene, "cp -r ci base; sed -i /CORRUPT/d base/start");

    let soak = format!("soak {FLAGS} --runs 1 --shrink 0s --out soaks");
    for (command, code, text) in [
        (&*format!("run {FLAGS}"), VIOLATION, "login with OMITTED"),
        ("check results/runs/latest --report check.html --format json", VIOLATION, "OMITTED"),
        (&format!("run {FLAGS} --repeat 2 --format json"), VIOLATION, "login with OMITTED"),
        ("logs", VALID, "me:OMITTED@n1"),
        ("runs", VALID, "violation"),
        ("runs --sql 'SELECT reason FROM runs'", VALID, "login with OMITTED"),
        ("export --format issue --budget 0s", VALID, "supply your own values"),
        ("export --format perfetto", VALID, ""),
        ("export --format pack --out bug.pack", VALID, "does not mask the values of"),
        ("report bug.pack", VALID, ""),
        ("replay bug.pack --trust-embedded --out replays", VIOLATION, "identical"),
        ("shrink results/runs/latest --budget 2s --out small.toml", VALID, "holds the values of"),
        ("run small.toml --out again", VIOLATION, "OMITTED"),
        (&soak, VIOLATION, "hold them for replays"),
        ("soak merge soaks --out merged", VIOLATION, "OMITTED"),
    ] {
        let words = expect(
            &scene,
            &format!("GITHUB_ACTIONS=true JOB_TOKEN=job-hush whitewater {command}"),
            code,
            text,
        );
        assert!(!words.contains(MARK), "{command}: {words}");
    }

    // Earlier versions stored the exact signature.
    shell(
        &scene,
        "cp -rL soaks/latest old; sed -i 's/login with [^\"]*/login with option-hush/g' old/runs.jsonl",
    );
    let known = shell(
        &scene,
        "whitewater soak merge old --out renewed >/dev/null || true; cat renewed/known.toml",
    );
    assert!(known.contains("login with OMITTED") && !known.contains(MARK), "{known}");

    // A masked signature is still the change's own, and a merge needs no source of the secret.
    let compared = shell(
        &scene,
        &format!(
            "JOB_TOKEN=job-hush whitewater {soak}-of-change --base base/system.toml 2>&1 || true; rm -r ci base; whitewater soak merge soaks-of-change --out both 2>&1 || true"
        ),
    );
    assert!(
        compared.contains("CORRUPT")
            && !compared.contains("equal findings")
            && !compared.contains(MARK),
        "{compared}"
    );

    let pages = shell(
        &scene,
        r"find . -name '*.html' -o -name '*.md' -o -name '*.xml' -o -name starts.jsonl",
    );
    for kind in ["report.html", "/issue.md", "small.issue.md", "merged/summary.md", "junit.xml"] {
        assert!(pages.contains(kind), "{pages}");
    }
    for page in pages.lines() {
        let text = std::fs::read_to_string(scene.path(page)).unwrap();
        let leak = text
            .match_indices(MARK)
            .map(|(at, _)| &text[text.floor_char_boundary(at - 20)..at])
            .next();
        assert_eq!(leak, None, "{page}");
    }

    shell(&scene, "grep -q variable-hush-42 small.toml; grep -q 'size = 7' small.issue.md");
}

/// The finding, a compressed file in the data directory, and a packed file have secrets.
const CARELESS_START: &str = r#"#!/bin/sh
echo "warning: $JOB_TOKEN $(cat "$1")" >&2
echo "$DB_PASSWORD" | gzip >data/login.gz
echo "CORRUPT login with $DB_PASSWORD" >&2
exec "${0%/*}/shards"
"#;

#[test]
#[ignore = "second tier"]
fn a_masked_copy_has_no_secret_and_serves_replays_merges_and_later_nights() {
    let Some(scene) = project() else { return };
    scene.file("ci/system.toml", SYSTEM);
    scene.file("ci/start", CARELESS_START);
    scene.file("ci/db.conf", "masterauth config-hush\n");
    scene.file("ci/api.token", "private-hush\n");
    shell(&scene, "cc -o ci/shards shards.c -DFIXED");

    let job = "JOB_TOKEN=job-hush WHITEWATER_PASS_ENV=JOB_TOKEN whitewater";
    let soak = format!("{job} soak {FLAGS} --option pin_password=918273 --runs 1");
    shell(&scene, "sed -i 's/word.default/pin_password.default = 1, &/' ci/system.toml");
    expect(&scene, &format!("{soak} --shrink 3s --out soaks"), VIOLATION, "CORRUPT");

    // Neither a missing secret nor a full disk leaves a copy.
    let export = "export soaks --format masked --out soak.tar.gz";
    expect(&scene, &format!("whitewater {export}"), USAGE, "JOB_TOKEN");
    expect(
        &scene,
        &format!("(trap '' XFSZ; ulimit -f 20; {job} {export})"),
        HARNESS_FAILURE,
        "too large",
    );
    assert_eq!(shell(&scene, "ls -A | grep -e '^.tmp' -e tar.gz || true"), "");

    expect(&scene, &format!("{job} {export}"), VALID, "omitted-files.txt");
    shell(&scene, "grep -rq variable-hush-42 soaks; mv soaks local; tar -xzf soak.tar.gz");
    for path in shell(&scene, "find soaks -type f").lines() {
        let (file, mut bytes) = (std::fs::File::open(scene.path(path)).unwrap(), Vec::new());
        cluster::system::image::decompressed(file).unwrap().read_to_end(&mut bytes).unwrap();
        let text = String::from_utf8_lossy(&bytes);
        let is_program = bytes.starts_with(b"\x7fELF");
        assert!(is_program || !text.contains(MARK) && !text.contains("=918273"), "{path}");
        assert!(!path.ends_with("plan.json") || !text.contains("918273"), "{path}");
    }

    let replay = "replay soaks/latest/failures/*/2* --trust-embedded --out replays";
    let secrets = "DB_PASSWORD=variable-hush-42 SECRET_WORD=option-hush \
        SECRET_ADMIN_TOKEN=named-hush SECRET_PIN_PASSWORD=918273";
    for (command, code, text) in [
        (format!("whitewater {replay}"), USAGE, "WHITEWATER_PASS_ENV=JOB_TOKEN"),
        (format!("{job} {replay}"), USAGE, "set the variable DB_PASSWORD"),
        (format!("{secrets} {job} {replay}"), VIOLATION, "identical"),
        (format!("{job} run soaks/latest/cells/0.toml"), USAGE, "SECRET_WORD"),
        (format!("{secrets} {job} run soaks/latest/cells/0.toml"), VIOLATION, "CORRUPT"),
        ("whitewater check soaks/latest/failures/*/2*".to_owned(), VIOLATION, "CORRUPT"),
        ("whitewater soak merge soaks --out merged".to_owned(), VIOLATION, "CORRUPT"),
        (format!("{soak} --shrink 0s --out next --earlier soaks"), VIOLATION, "CORRUPT"),
        ("grep status next/latest/summary.json".to_owned(), VALID, "recurring"),
        (
            format!("rm ci/db.conf; {secrets} {job} {replay}"),
            USAGE,
            "a checkout that has the same file",
        ),
    ] {
        expect(&scene, &command, code, text);
    }
}

#[test]
fn the_ci_jobs_upload_only_masked_copies_and_allow_no_doubts() {
    use cluster::system::kit::{GITHUB, GITLAB, nightly_length};

    let other = include_str!("../../../docs/examples/github-pr.yml");
    let jobs = GITHUB.iter().chain(GITLAB).filter(|(name, _)| name.ends_with(".yml"));
    for job in jobs.map(|(_, text)| *text).chain([other]) {
        assert!(job.contains("--format masked") && !job.contains("tar -c"), "{job}");
        assert!(job.contains("--known known.toml") && !job.contains("--allow-doubts"), "{job}");
        assert!(!job.contains("cron: \"0 ") && !job.contains("&& export"), "{job}");
    }
    assert_eq!([GITHUB, GITLAB].map(|it| nightly_length(it).unwrap().as_secs() / 60), [240, 120]);
}

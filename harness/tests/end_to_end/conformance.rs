//! `conform` names the rule that each defect of `fixtures/broken.py` breaks.

use std::path::Path;

use results::exit_code::UNKNOWN;

use crate::own_networks::allows_with;
use crate::scene::{Scene, report_skip};

/// Each defect with the rule that it breaks. The default test run covers the first `QUICK` defects.
const LOCKSTEP: &str = "definite-timeout E5, local-20 E6, copies-hash T9, forgets L7, random S3, \
    logs-to-stdout M1, forged-src M2, wrong-step S1, past-wake S2, version-2 M10, no-halt S4, \
    seq-gap T3, no-validation E2, no-sessions M9, text-keys M7, \
    local-22 E6, config-exit-1 L2, strict-config L3, no-restart L6, eof-exit-1 L9, term-exit-1 L9, \
    float-id M3, text-value M5, blind-cas M6, strict-request M8, status-regresses M11, \
    ignores-unknown E1, no-error-20 E3, mismatch-20 E4, numeric-hint E7, writes-through S5, \
    no-start T1, wrong-inc T2, text-index T4, early-synced T6, beyond-log T7, salted-hash T8, \
    unchained T9, always-traces T10";
const QUICK: usize = 15;
const TCP: &str = "bypasses-proxy L4, one-line M4, buffered T5, copies-hash T9, mismatch-11 E4";
const PRODUCT: &str = "client-definite E5, client-exits P1, client-serial P2, reworded-log P4";

const FEATURES: &str = "features = ['hello', 'status', 'trace', 'halt', 'forgetful-disk']";

fn command(arguments: &str) -> String {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/broken.py");
    // A version manager's shim would take longer to start than the node.
    let python = Some("/usr/bin/python3").filter(|it| Path::new(it).exists()).unwrap_or("python3");
    format!("command = ['{python}', '-BS', {fixture:?}, {arguments}]")
}

fn system_file(mode: &str, more: &str, defect: &str, family: &str) -> String {
    format!(
        "name = 'broken'\n{}\nmodes = ['{mode}']\n\
         timing = {{ election_timeout_ms_min = 200, election_timeout_ms_max = 400 }}\n{more}\n\
         [env]\nDEFECT = '{defect}'\n\
         [model]\nfamily = '{family}'\ndurable = true\nretry_safe = true\npeer_delivery = 'fifo'\n",
        command("'{mode}', '{config}'")
    )
}

/// Returns the rules that the node fails with this defect.
fn failures(scene: &Scene, mode: &str, more: &str, defect: &str, flags: &str) -> Vec<String> {
    let system = scene.file("broken.toml", system_file(mode, more, defect, "none"));
    let outcome =
        scene.whitewater(&format!("conform {system} --format json --junit junit.xml{flags}"));
    let report = outcome.json();
    let failed = report["rows"].as_array().unwrap().iter().filter(|row| row["status"] == "fail");
    let failed: Vec<String> = failed.map(|row| row["id"].as_str().unwrap().to_owned()).collect();

    // These rows test a product's workload, and no rule of its node.
    let mut rows = report["rows"].as_array().unwrap().iter();
    let is_open = rows.any(|row| {
        ["erase", "roll-back", "stay-down"].iter().any(|it| row["id"] == *it)
            && row["status"] != "pass"
            && row["status"] != "not-offered"
    });
    outcome.expect(if !failed.is_empty() {
        1
    } else if is_open {
        UNKNOWN
    } else {
        0
    });
    let junit = std::fs::read_to_string(scene.path("junit.xml")).unwrap();
    assert_eq!(junit.matches("<failure").count(), failed.len());
    failed
}

fn assert_named<'a>(scene: &Scene, mode: &str, more: &str, defects: impl Iterator<Item = &'a str>) {
    assert_eq!(failures(scene, mode, more, "none", ""), [""; 0]);
    for (defect, rule) in defects.map(|it| it.split_once(' ').unwrap()) {
        let failed = failures(scene, mode, more, defect, &format!(" --rule {rule}"));
        assert_eq!(failed, [rule], "{defect}");
    }
}

#[test]
#[ignore = "second tier"]
fn each_defect_fails_its_rule() {
    if std::process::Command::new("python3").arg("--version").output().is_err() {
        return report_skip("there is no python3");
    }
    let scene = Scene::new("conform");
    assert_named(&scene, "lockstep", FEATURES, LOCKSTEP.split(", ").take(QUICK));

    // A node that cannot serve alone shows pipelining with its refusals.
    assert_eq!(failures(&scene, "lockstep", FEATURES, "needs-peers", " --rule M4"), [""; 0]);

    // The node traces no elections. If it claims to be a Raft, none of its runs can be decided.
    let system = scene.file("raft.toml", system_file("lockstep", FEATURES, "none", "raft"));
    let done = scene.whitewater(&format!("conform {system} --rule T7")).expect(1);
    assert!(done.words().contains("no `leader` event was traced"), "{done}");
}

#[test]
#[ignore = "second tier"]
fn each_further_defect_fails_its_rule() {
    if std::env::var_os("WHITEWATER_ALL_DEFECTS").is_none() {
        return report_skip("it takes minutes; set WHITEWATER_ALL_DEFECTS=1");
    }
    let scene = Scene::new("conform-all");
    assert_named(&scene, "lockstep", FEATURES, LOCKSTEP.split(", ").skip(QUICK));
    assert_named(&scene, "tcp", FEATURES, TCP.split(", "));
    if allows_with(&scene, "network-namespace", Some("python3")) {
        let product = format!(
            "[ports]\nclient = 7001\npeer = 7002\n[client]\n{}\nfeatures = ['status']\n\
             [[observer.log]]\nevent = 'leader'\nregex = 'leading term (?<term>\\d+)'",
            command("'client'")
        );
        assert_named(&scene, "tcp", &product, PRODUCT.split(", "));
        let decoder =
            format!("{product}\n[observer.decoder]\nports = ['peer']\n{}", command("'decoder'"));
        assert_eq!(failures(&scene, "tcp", &decoder, "none", ""), ["P5"]);
    }
}

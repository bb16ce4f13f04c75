//! One rule decides `valid` however the system and its workload are supplied.
//!
//! Each way of supplying them runs `examples/flawed-store.rs` with every flaw, and also as a correct
//! store for comparison. A new way needs a row in `ways_in!`.

use results::exit_code::{UNKNOWN, VALID, VIOLATION};

use crate::compose::install;
use crate::own_networks::allows_with;
use crate::scene::{Scene, check};
use crate::support::example;
use crate::test_commands::script;

/// Each row has a flaw, the acceptable exit codes, and the checks that must not pass.
const FLAWS: [(&str, &[u8], &[&str]); 13] = [
    ("none", &[VALID], &[]),
    ("slow-restart", &[VALID], &[]),
    ("late", &[VALID], &[]),
    ("slower-restart", &[UNKNOWN], &["liveness"]),
    ("dead", &[VIOLATION], &["liveness"]),
    // These flaws may yield `unknown`, because a user's workload or command may block or be refused
    // by design.
    ("wedged", &[VIOLATION, UNKNOWN], &["liveness"]),
    ("loses-a-key", &[VIOLATION, UNKNOWN], &["liveness"]),
    ("read-only", &[VIOLATION, UNKNOWN], &["liveness"]),
    ("refuses-writes", &[VIOLATION, UNKNOWN], &["vacuity"]),
    ("loses-writes", &[VIOLATION], &["linearizable"]),
    ("stale-reads", &[VIOLATION], &["linearizable"]),
    ("late-and-wrong", &[VIOLATION], &["linearizable"]),
    ("crashes", &[VIOLATION], &["unexpected-exit"]),
];

const SCENARIO: &str = "mode = 'lockstep'\nseed = 1\nnodes = 1\ntime_limit = '8s'\nfaults = []
recovery_limit = '5s'\nfault = [{ kind = 'kill-one', at = '4s', for = '200ms' }]";

const SYSTEM: &str = "name = 'flawed'
timing = { election_timeout_ms_min = 100, election_timeout_ms_max = 200 }
model = { family = 'none', durable = true, retry_safe = false, peer_delivery = 'fifo' }";

const SERVER: &str = "command = ['STORE', 'tcp', 'FLAW', '{data_dir}']\nports.client = 7001";
const MAELSTROM: &str =
    "command = ['STORE', 'stdio', 'FLAW', '{data_dir}']\nmodes = ['stdio']\nmaelstrom = true";
const CLIENT: &str = "client.command = ['STORE', 'client']";
const HTTP: &str =
    "client.http.read = { method = 'GET', path = '/{key}', value = '', missing = [404] }
client.http.write = { method = 'PUT', path = '/{key}/{value}', unavailable = [503] }";
const API: &str = "api.fence = { write = 'PUT /f/{value}', read = 'GET /f' }
api.send.unavailable = [503]
api.commands = ['PUT /k/<1..9>']
api.state = ['GET /k']";
/// Command templates judge no replies, wait for their last state before the recovery, and are refused
/// if no node accepts the first fence.
const NOT_FOR_API: [&str; 4] =
    ["stale-reads", "late-and-wrong", "slower-restart", "refuses-writes"];
const COMMANDS: &str = "commands.during = [['STORE', 'command', 'n1']]";
const WORKLOAD: &str = "name = 'own'\ngenerator = ['STORE', 'generator']\nmodel = 'cas-register'";

const COMPOSE: &str = "services:
  db: { image: ./image, command: [STORE, tcp, FLAW, /data], expose: [7001], volumes: ['data:/data'] }
  tests: { image: ./image, volumes: ['./tests:/opt/antithesis/test/v1'] }
volumes: { data: }
x-whitewater:
  timing: { election_timeout_ms_min: 100, election_timeout_ms_max: 200 }";

/// The flags of the built-in workloads.
const LOAD: &str = "--rate 20 --keys 5 --min-ok 10 --heuristics no-lulls";

macro_rules! ways_in {
    ($($name:ident: $keys:expr, $flags:expr;)*) => {$(
        #[test]
        #[ignore = "second tier"]
        fn $name() {
            only_the_correct_store_is_valid(stringify!($name), &$keys.join("\n"), &$flags.join(" "));
        }
    )*};
}

ways_in! {
    protocol_node: [SERVER], ["--system system.toml", LOAD];
    maelstrom_node: [MAELSTROM], ["--system system.toml --workload lin-kv", LOAD];
    client_program: [SERVER, CLIENT], ["--system system.toml", LOAD];
    http_client: [SERVER, HTTP], ["--system system.toml --workload read-write", LOAD];
    custom_workload: [SERVER], ["--system system.toml --workload own.toml", LOAD];
    test_commands: [SERVER, COMMANDS], ["--system system.toml"];
    template: [SERVER], ["--system system.toml --commands tests"];
    api: [SERVER, API], ["--system system.toml --rate 2"];
    compose: [""], ["--compose compose.yml"];
}

fn only_the_correct_store_is_valid(way: &str, keys: &str, flags: &str) {
    let scene = Scene::new(way);
    if !allows_with(&scene, "traced-programs", Some("bash")) {
        return;
    }
    let store = example("flawed-store").display().to_string();
    let is_compose = flags.contains("--compose");
    if is_compose {
        ["/bin/bash", &store].iter().for_each(|it| install(&scene.path("image"), it));
    }
    // The driver commands of a test template must tolerate errors.
    let driver = format!("{store} command {} || true", if is_compose { "db" } else { "n1" });
    script(&scene, "tests/main/parallel_driver_use", &driver);
    scene.file("scenario.toml", SCENARIO);
    let (cache, mut wrong) = (scene.path("cache"), Vec::new());
    for (flaw, codes, objectors) in FLAWS {
        let objectors = match way {
            "api" if NOT_FOR_API.contains(&flaw) => continue,
            "api" if flaw == "loses-writes" => &["replicas"],
            _ => objectors,
        };
        let system = format!("{SYSTEM}\n{keys}");
        for (name, text) in
            [("system.toml", &*system), ("own.toml", WORKLOAD), ("compose.yml", COMPOSE)]
        {
            scene.file(name, text.replace("STORE", &store).replace("FLAW", flaw));
        }
        let args = format!("run scenario.toml {flags} --out {flaw} --format json");
        let done =
            scene.start_with(&args, &[("WHITEWATER_CACHE", cache.to_str().unwrap())]).finish();
        let objects = |name: &&str| check(&done.json(), name)["verdict"] != "valid";
        let is_expected = codes.iter().any(|code| done.code == Some((*code).into()));
        if !is_expected || !objectors.iter().all(objects) {
            wrong.push(format!("{flaw}: {done}"));
        } else if ["dead", "stale-reads", "crashes"].contains(&flaw) {
            crate::damaged_runs::assert_no_damage_clears(&scene.only_run(flaw));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
#[ignore = "second tier"]
fn one_wedged_node_of_three_is_noticed() {
    let scene = Scene::new("one-of-three");
    if !allows_with(&scene, "traced-programs", Some("bash")) {
        return;
    }
    let store = example("flawed-store").display().to_string();
    let ask = format!("WHITEWATER_HISTORY=/dev/null {store} command $node || true");
    script(&scene, "ask", &format!("for node in $WHITEWATER_NODES; do {ask}; done"));
    scene.file("scenario.toml", SCENARIO);
    for (keys, flags, code) in
        [(MAELSTROM, "--workload echo --rate 20", VIOLATION), (SERVER, "--commands ask", UNKNOWN)]
    {
        for (flaw, code) in [("none", VALID), ("wedged", code)] {
            let system = format!("{SYSTEM}\n{keys}").replace("STORE", &store).replace("FLAW", flaw);
            scene.file("system.toml", system);
            let args =
                format!("run scenario.toml --system system.toml --nodes 3 {flags} --out out");
            let done = scene.whitewater(&args).expect(code);
            assert_eq!(done.words().contains("and not after it"), code != VALID, "{done}");
        }
    }
}

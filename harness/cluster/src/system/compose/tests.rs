use std::fs;

use super::*;

/// Translates the first file. `SET` is the only variable, and the image `tests` has test commands.
fn project(files: &[(&str, &str)]) -> Result<(Json, Translation)> {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("sub")).unwrap();
    for (name, text) in files {
        fs::write(dir.path().join(name), text).unwrap();
    }
    let variable = |name: &str| (name == "SET").then(|| "set".to_owned());
    let inspect = |it: &str| ImageFacts { has_tests: it == "tests", serves: false };
    let environment = Environment { variable: &variable, inspect: &inspect, needs_workload: true };
    let translation = translate(&dir.path().join(files[0].0), &environment)?;
    Ok((toml::from_str(&translation.text).unwrap(), translation))
}

fn system(text: &str) -> Result<Json> {
    Ok(project(&[("c.yml", text)])?.0)
}

fn role(keys: &str) -> Result<Json> {
    Ok(system(&format!("services:\n a:\n  image: i\n  {keys}"))?["roles"]["a"].take())
}

const CLUSTER: &str = r#"
x-base: &base {image: db, restart: always}
services:
  init: {<<: *base, volumes: ["${PWD}/d:/d"], networks: {n: {ipv4_address: 172.20.0.2}}}
  z: {<<: [*base], deploy: {replicas: 2}, volumes: [v:/v], ports: ["1-2:3-4/udp"], secrets: [s]}
  db:
    image: ./oci
    command: --join "172.20.0.2:1,172.20.0.22" ${NET:-172.20.0.0/16}
    networks: {n: {ipv4_address: 172.20.0.22, aliases: [alias]}}
    depends_on: {init: {condition: service_completed_successfully}}
    volumes: [./d/:/d:ro, ./own:/own]
    healthcheck: {test: [CMD, ok]}
  client: {image: tests, depends_on: [db], links: ["db:link"], environment: [A=1]}
  debug: {extends: z, profiles: [debug], pid: host}
networks: {n: {name: net, ipam: {config: [{subnet: 172.20.0.0/16}]}}}
volumes: {v: }
secrets: {s: {file: s.txt}}
x-whitewater: {model: {durable: false}, roles: {z: {clients: false}}}
"#;

#[test]
fn a_cluster_becomes_roles() {
    let (system, Translation { text, notes, .. }) = project(&[("c.yml", CLUSTER)]).unwrap();
    let roles = text.lines().filter(|line| line.starts_with("[roles"));
    assert!(roles.eq(["[roles.z]", "[roles.db]", "[roles.init]"]));
    let expected = r#"
        name = "compose"
        antithesis = true
        model = { family = "none", durable = false, retry_safe = false, peer_delivery = "fifo" }
        [commands]
        directory = "/opt/antithesis/test/v1"
        container = { image = "tests", hostnames = ["client"], starts_after = ["db"], env.A = "1" }
        [roles.z]
        count = 2
        clients = false
        restart = "always"
        image = "db"
        hostnames = ["z-{replica}", "z"]
        expose = ["3/udp", "4/udp"]
        volumes = [{ target = "/run/secrets/s", source = "{system_dir}/s.txt", read_only = true },
                   { target = "/v", name = "v" }]
        [roles.db]
        count = 1
        image = "{system_dir}/oci"
        args = ["--join", "10.77.0.4:1,10.77.0.3", "10.77.0.0/24"]
        hostnames = ["db", "alias", "link", "db.net", "alias.net"]
        depends_on = ["init"]
        healthcheck = ["ok"]
        volumes = [{ target = "/d", source = "{system_dir}/d", name = "_bind1", read_only = true },
                   { target = "/own", source = "{system_dir}/own" }]
        [roles.init]
        count = 1
        job = true
        restart = "always"
        image = "db"
        hostnames = ["init", "init.net"]
        volumes = [{ target = "/d", source = "{system_dir}/d", name = "_bind1" }]"#;
    assert_eq!(system, toml::from_str::<Json>(expected).unwrap());
    for subject in ["debug", "ports.published", "network isolation"] {
        assert!(notes.iter().any(|it| it.contains(subject) && text.contains(it)), "{subject}");
    }
    let windows = format!("\u{feff}{}", CLUSTER.replace('\n', "\r\n"));
    assert_eq!(project(&[("c.yml", &windows)]).unwrap().1.text, text);
}

#[test]
fn values_are_read_as_by_compose() {
    for (written, read) in [
        ("1.10", "1.1"),
        ("010", "8"),
        ("!!str 010", "010"),
        ("True", "true"),
        ("yes", "yes"),
        ("|\n    a", "a"),
        ("|\n    a\n", "a\n"),
        ("$SET$$SET $ ${NO}${NO:+x}${SET+${NO:-${SET?}}}", "set$SET $ set"),
        ("a{id} $${id} {1...4}", "a{brace}id} ${id} {1...4}"),
    ] {
        assert_eq!(role(&format!("environment:\n   A: {written}")).unwrap()["env"]["A"], read);
    }
    for (keys, key, words) in [
        (
            r#"command: a "b \"c" '\' "" $${id}"#,
            "args",
            json!(["a", "b \"c", "\\", "", "${brace}id}"]),
        ),
        (r"command: $$(a b) c\n 2>&1", "args", json!(["$(a b)", "c\n"])),
        ("entrypoint: [\n    'a'\n  ]", "command", json!(["a"])),
        ("entrypoint: ''\n  command: a", "command", json!(["a"])),
        ("healthcheck: {test: a b}", "healthcheck", json!(["/bin/sh", "-c", "a b"])),
        ("healthcheck: {disable: true}", "healthcheck", json!([])),
    ] {
        assert_eq!(role(keys).unwrap()[key], words);
    }
}

#[test]
fn other_files_are_merged() {
    let main = "name: p\nservices:\n  gone: {pid: host}\n  built: {build: .}\n  \
        t: {image: i, volumes: ['.:/opt/antithesis']}\n  \
        a: {extends: {file: sub/b.yml, service: b}, command: [new], environment: [A, SET]}";
    let side = "omit = ['gone']\nspare = ['built']\nimages.i = './i.tar'\ncommands.during = ['x']";
    let (system, translation) = project(&[
        ("c.yml", main),
        ("sub/b.yml", "services: {b: {image: i, command: [old], env_file: e, volumes: [./d:/d]}}"),
        ("sub/e", "B=\"$A\\n\" # comment\nC='$A\n'\nA=old"),
        (".env", "# comment\nSET=no\nexport A=$SET#1 # comment"),
        ("whitewater.toml", side),
    ])
    .unwrap();
    let (a, built) = (&system["roles"]["a"], &system["roles"]["built"]);
    assert_eq!(a["env"], json!({ "A": "set#1", "B": "set#1\n", "C": "$A\n", "SET": "set" }));
    assert_eq!(json!([a["args"], a["hostnames"][1]]), json!([["new"], "p-a-1"]));
    assert_eq!(a["volumes"][0]["source"], "{system_dir}/sub/d");
    assert_eq!(json!([built["image"], built["spared"]]), json!(["p-built", true]));
    assert_eq!(system["commands"]["container"]["image"], "{system_dir}/i.tar");
    assert!(system["commands"]["directory"].is_null());
    let hint = translation.build_hint.unwrap();
    assert_eq!(hint, "first run `docker compose -f 'c.yml' build` for: built");
    assert!(translation.text.contains(&hint) && !translation.notes.contains(&hint));
    assert_eq!(translation.files.len(), 4);
}

#[test]
fn mistakes_are_named() {
    let doubled = |n| format!("x-{n}: &a [*a, *a]");
    let bomb = format!(
        "x-a: &a {}\n  {}",
        "a".repeat(9999),
        Vec::from_iter((0..30).map(doubled)).join("\n  ")
    );
    for (keys, says) in [
        ("user: a: b", "c.yml:4:10: mapping values"),
        ("image: j", "c.yml:4:3: duplicate key"),
        ("ports: !reset []", "tag `!reset`"),
        ("ports: [!a, b]", "invalid YAML"),
        ("\n---\na: b", "several YAML documents"),
        (&bomb, "16 MiB"),
        (&format!("x-a: {}", "[".repeat(99)), "deeper"),
        (&"#".repeat(1 << 20), "1 MiB"),
        ("comand: a", "service `a`: unknown key `comand`: did you mean `command`?"),
        ("pid: host", "namespaces"),
        ("network_mode: host", "own address"),
        ("user: ${NO:?why}", "`NO` needs a value: why"),
        ("user: ${A/b}", "invalid variable"),
        ("command: a 'b", "unclosed quote"),
        ("extends: a", "cycle"),
        ("depends_on: [a]", "cycle"),
        ("depends_on: [b]", "`b`, which is unknown"),
        ("depends_on: [b]\n b: {image: i, profiles: [p]}", "COMPOSE_PROFILES"),
        ("volumes: [v:/v]", "top-level `volumes`"),
        ("volumes: [/dev:/dev]", "cannot be copied"),
        ("links: [a:x, b:x]", "names several services"),
        ("extra_hosts: ['x:192.0.2.1']", "no service's"),
        ("scale: 250", "1 to 249"),
        ("restart: sometimes", "unknown policy"),
        ("post_start: [{user: root}]", "needs a `command`"),
        (&format!("ports: [{}]", "1-65535,".repeat(60)), "16 MiB"),
        ("\nx-whitewater: {spare: [b]}", "no service `b`"),
    ] {
        let error = role(keys).unwrap_err();
        assert!(error.contains(says), "{says}: {error}");
    }
}

#[test]
fn static_addresses_in_mounted_files_are_rewritten_unless_they_are_computed() {
    let computed = system(&CLUSTER.replace("--join", "172.20.0.$$i")).unwrap_err();
    assert!(computed.contains("`172.20.0.` cannot be rewritten"), "{computed}");
    let mounted = |text| project(&[("c.yml", CLUSTER), ("own", text)]);
    assert_eq!(
        mounted("peer 172.20.0.2").unwrap().0["addresses"],
        json!({ "172.20.0.2": "10.77.0.4" })
    );
    assert!(mounted("peer 172.20.0.9").unwrap_err().contains("db mounts"));
}

#[test]
fn tests_are_placed_by_the_layout_of_the_project() {
    let server = "{image: i, expose: [1]}";
    for (services, on_clients_host, is_entrypoint, inside) in [
        (
            format!("db: {server}, a: {{image: tests}}, b: {{image: tests}}"),
            "a",
            false,
            json!({ "b": "service" }),
        ),
        ("db: {image: tests}".to_owned(), "", false, json!({ "db": "product" })),
        (
            "a: {image: tests}, b: {image: tests}, setup: {image: i}".to_owned(),
            "",
            false,
            json!({ "a": "product", "b": "product" }),
        ),
        (
            format!("db: {{image: tests, expose: [1]}}, s3: {server}"),
            "",
            false,
            json!({ "db": "product" }),
        ),
        (
            "db: {image: tests, expose: [1]}, a: {image: tests}".to_owned(),
            "a",
            false,
            json!({ "db": "product" }),
        ),
        (format!("db: {server}, load: {{image: i, command: [db]}}"), "load", true, json!({})),
        (
            format!("db: {server}, ui: {{image: i}}, workload: {{image: i}}"),
            "workload",
            true,
            json!({}),
        ),
        (format!("db: {server}, one: {{image: i}}, other: {{image: i}}"), "", false, json!({})),
    ] {
        let system = system(&format!("services: {{{services}}}")).unwrap();
        let commands = &system["commands"];
        assert_eq!(
            commands["container"]["hostnames"][0].as_str().unwrap_or(""),
            on_clients_host,
            "{services}"
        );
        assert_eq!(commands["entrypoint"] == true, is_entrypoint, "{services}");
        let roles = system["roles"].as_object().unwrap().iter();
        let found =
            roles.filter_map(|(name, role)| Some((name.clone(), role.get("tests")?.clone())));
        assert_eq!(Json::from_iter(found), inside, "{services}");
    }
}

#[test]
fn mutated_files_give_toml_or_an_error() {
    let mut state = 1u64;
    let mut draw = |bound: usize| {
        state = state.wrapping_mul(6364136223846793005).wrapping_add(1);
        (state >> 33) as usize % bound
    };
    let pieces = Vec::from_iter("é $ ${ } [ ' \" \\ : \n | *base = # \u{7f} - /".split(' '));
    let values = [json!(null), json!(1), json!("é\n"), json!([[]]), json!({ "a\n": 1 }), json!("")];
    let (tree, mut translated) = (yaml::parse(CLUSTER).unwrap().0, 0);
    for round in 0..200 {
        let (mut tree, mut texts) =
            (tree.clone(), [CLUSTER, "A='a'\nB=\"${A:-b}\" # c"].map(String::from));
        if let Some(text) = texts.get_mut(round % 4) {
            let at = draw(text.len() - 2);
            text.replace_range(at..at + draw(3), pieces[draw(pieces.len())]);
        } else {
            let mut node = if round % 4 == 2 { &mut tree["services"] } else { &mut tree };
            for _ in 0..=draw(4) {
                let Some(map) = node.as_object() else { break };
                let key = map.keys().nth(draw(map.len())).unwrap().clone();
                node = &mut node[key];
            }
            *node = values[draw(values.len())].clone();
            texts[0] = tree.to_string();
        }
        translated += usize::from(project(&[("c.yml", &texts[0]), (".env", &texts[1])]).is_ok());
    }
    assert!(translated > 20, "{translated}");
}

#[test]
fn the_example_of_the_guide_loads() {
    let compose = include_str!("../../../../../docs/examples/redis-sentinel/compose.yml");
    let settings = include_str!("../../../../../docs/examples/redis-sentinel/whitewater.toml");
    let (keys, translation) = project(&[("compose.yml", compose), (SIDE_FILE, settings)]).unwrap();
    assert_eq!(keys["roles"]["sentinel"]["count"], 3);
    assert_eq!(keys["promises"]["reads"], "eventual");

    let system = crate::system::System::parse(&translation.text, "the example").unwrap();
    assert!(system.command_lines().is_some());
}

#[test]
fn the_stated_keys_need_neither_the_files_nor_the_variables_of_services() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("compose.yml");
    let text = "services: {a: {image: '${ABSENT_IMAGE:?}', env_file: absent}}\nx-whitewater: {alarms: [x]}";
    std::fs::write(&path, text).unwrap();
    assert_eq!(super::stated_keys(&path).unwrap()["alarms"][0].as_str(), Some("x"));
}

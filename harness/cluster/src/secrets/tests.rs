use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::scan::Syntax;
use super::*;
use crate::words::{markdown, truncate};

fn found_in(path: &str, text: &str, syntax: Syntax) -> Secrets {
    let mut scanner = Scanner::default();
    scanner.define("options.word".into(), "Xy7-q9z".into());
    scanner.define("WORD".into(), "Xy7-q9z".into());
    scanner.file(path, text, syntax);
    Secrets(scanner.finish("ci/mariadb.toml"))
}

fn values(secrets: &Secrets) -> BTreeSet<&str> {
    secrets.0.iter().map(|it| it.value.as_str()).collect()
}

fn mask_of(name: &str, value: &str) -> Mask {
    let mut scanner = Scanner::default();
    scanner.named(name, value);
    Secrets(scanner.finish("ci/mariadb.toml")).mask()
}

#[test]
fn each_way_to_write_a_secret_is_found() {
    let settings = [
        "MYSQL_PWD=@@ mysql -e 'select 1'",
        "export DB_PASS='@@'",
        "      - REPLICATION_TOKEN=@@",
        "  POSTGRES_PASSWORD: @@ # for tests\r\n",
        "  POSTGRES_PASSWORD: ${WORD:?}",
        "  POSTGRES_PASSWORD: ${UNSET:-@@}",
        "\u{feff}requirepass @@\rport 1",
        "default_pass = @@",
        "users: [{user: a, password: @@}]",
        r#"{"apiKey": "@@", "size": 5}"#,
        "<password>@@</password>",
        "CREATE USER a WITH PASSWORD '@@';",
        "primary_conninfo = 'host=n1 password=@@'",
        "url: amqp://guest:@@@n1:5672/",
        "url: postgres://${USER:-a}:${WORD}@n1/",
        "jdbc:postgresql://n1/db?password=@@&ssl=true",
        r#"curl -H "Authorization: Bearer @@" n1"#,
        "etcdctl --user root:@@ get a",
        "command:\n  - --masterauth\n  - @@\n",
        r#"test: ["CMD-SHELL", "redis-cli -a @@ ping"]"#,
        "mysql -uroot -p@@",
        "-----BEGIN PRIVATE KEY-----\n@@\n-----END PRIVATE KEY-----\nport 1",
    ];
    let systems = [
        "command = ['db', '--password=@@']",
        "roles.a.args = ['--requirepass', '{options.word}']",
        "options.admin_token.default = '@@'",
        "files.'secrets/db' = '@@'",
        "files.'db.conf' = { text = 'password = \"@@\"' }",
    ];

    let all = [("conf", &settings[..]), ("system.toml", &systems[..])];
    for (path, text) in all.iter().flat_map(|(path, all)| all.iter().map(move |it| (path, it))) {
        let found = found_in(path, &text.replace("@@", "Xy7-q9z"), Syntax::Settings);
        assert_eq!(values(&found), ["Xy7-q9z"].into(), "{text}");
    }
}

#[test]
fn settings_about_secrets_and_keys_of_stores_are_no_secrets() {
    for text in [
        "POSTGRES_PASSWORD_FILE: db-password\nALLOW_EMPTY_PASSWORD=yes",
        "db --tls-key {system_dir}/tls/a --password-stdin --port 7000 --key {key}",
        "PWD=/Users/Me TLS_KEY=/tmp/aB3/server",
        "password_hash_iterations = 100000\nmax_bytes_per_key = 1000000",
        "key = user:1234567\nprimary_key: account_id\nsecrets: [db_password]",
        "# The password is in the vault\necho bad token: mismatch",
        "mkdir -p /var/lib/mysql && PGPASSWORD=$(cat f) psql http://n1:80/a@b",
    ] {
        assert_eq!(values(&found_in("conf", text, Syntax::Settings)), [].into(), "{text}");
    }

    let code = found_in("a.py", "token = response.token\nlogin(password='Xy7-q9z')", Syntax::Code);
    assert_eq!(values(&code), ["Xy7-q9z"].into());
}

#[test]
fn a_short_or_common_value_is_masked_only_after_its_name() {
    for value in ["abc", "postgres", "mariadb"] {
        let text = format!("/bin/{value}: DB_PASS = &quot;{value}&quot; DB\\_PASS={value}");
        let expected = format!("/bin/{value}: DB_PASS = &quot;OMITTED&quot; DB\\_PASS=OMITTED");
        assert_eq!(mask_of("DB_PASS", value).text(&text), expected);
    }
}

#[test]
fn the_words_and_numbers_of_other_texts_stay() {
    let json = r#"{"clients": 12345678, "client": "leader-completeness"}"#;
    for (name, value) in [("DB_PASS", "12345678"), ("DB_PASS", "client"), ("lock_key", "leader")] {
        let masked = mask_of(name, value).text(&format!("{name}={value} {json}"));
        assert_eq!(masked, format!("{name}=OMITTED {json}"));
    }

    let rows = String::from_iter((0..99).map(|it| format!("{{\"row_key\": \"k{it}\"}}\n")));
    assert_eq!(values(&found_in("rows", &rows, Syntax::Settings)), [].into());
}

#[test]
fn a_secret_is_found_in_the_base64_of_a_longer_text() {
    use base64::Engine as _;

    let mask = mask_of("DB_PASSWORD", "Made-Up-Pw-7Q2x");
    for user in ["app", "root", "admin"] {
        let encoded =
            base64::engine::general_purpose::STANDARD.encode(format!("{user}:Made-Up-Pw-7Q2x!"));
        let found = mask.find(format!("Authorization: Basic {encoded}").as_bytes());
        assert!(!found.is_empty(), "{user}");
    }
}

#[test]
fn a_signature_reveals_no_part_of_a_secret() {
    assert_eq!(mask_of("TOKEN", "Hush_2024!").text("with Hush_#!"), "with OMITTED");
    assert_eq!(mask_of("TOKEN", "correcthorsebattery").text("`correcthorseba`"), "`OMITTED`");
}

#[test]
fn a_compose_project_is_read_as_compose_reads_it() {
    let compose = "
secrets: {db: {file: ./db.txt}}
services:
  a: {env_file: [{path: vars.txt}], environment: [A_PASS=two words]}
  b:
    environment:
      B_PASS: &shared anchored1
      C_PASS: >-
        dollar$$sign
";
    let variables = "D_PASS=more words\nLICENCE=aB3/dE6+gH9jK==\nPROJECT=linearizable";
    let mut scanner = Scanner::default();
    for (path, text) in
        [("compose.yml", compose), ("vars.txt", variables), ("db.txt", "mounted1\n")]
    {
        scanner.file(path, text, Syntax::Settings);
    }

    let log =
        "two words, anchored1, dollar$sign, more words, aB3/dE6+gH9jK==, mounted1, linearizable";
    assert_eq!(
        Secrets(scanner.finish("")).mask().text(log),
        "OMITTED, ".repeat(6) + "linearizable"
    );
}

#[test]
fn the_sources_that_this_host_lacks_are_named() {
    let file =
        |path, omitted| serde_json::json!({"path": path, "executable": false, "omitted": omitted});
    let files = [file(".env", "may hold a secret"), file("server", "over the size limit")];
    let inputs = serde_json::json!({
        "bundles": [{"name": "compose.yml", "root": "/absent", "files": files}],
        "programs": {"variable DB_PASS": "1", "variable PORT": "3",
            "variable API_TOKEN": Inputs::variable_digest(Some(&"known".to_owned())),
            "variable LICENCE": Inputs::variable_digest(Some(&"earlier".to_owned()))},
    });

    let defined = ["API_TOKEN", "LICENCE"].map(|it| (it.to_owned(), "known".to_owned())).into();
    let missing =
        files::missing(&serde_json::from_value(inputs).unwrap(), 0, &defined, &["LICENCE"]);
    assert_eq!(missing, [r#"the file ".env""#, "the variable DB_PASS", "the variable LICENCE"]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn no_escape_or_cut_reveals_a_secret(middle in "[ -~é]{0,12}", cut in 6..12_usize) {
        let value = format!("QQQQQQ{middle}ZZ");
        let mask = mask_of("TOKEN", &value);

        let (json, shell) = (serde_json::json!(value).to_string(), crate::host::shell::quoted(&value));
        let toml = toml::Value::from(value.as_str()).to_string();
        for text in [&value, &json, &*shell, &toml, &truncate(&value, cut)] {
            for page in [markdown::escaped(text), markdown::code(text), format!("{text:?}")] {
                let masked = mask.text(&page);
                prop_assert!(!masked.contains(['Q', 'Z']), "{page} became {masked}");
            }
        }
    }

    #[test]
    fn a_fingerprint_finds_its_value_in_a_log_and_no_other(middle in "[ -~é]{0,12}", before in "[ -\\[é]{0,30}") {
        let secrets_of = |value: &str| {
            let mut scanner = Scanner::default();
            scanner.named("TOKEN", value);
            Secrets(scanner.finish(""))
        };
        let secrets = secrets_of(&format!("QQQQQQ{middle}ZZ"));
        let source = fingerprints::Source::new(&Settings::default(), None);
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create(out.path(), 0, || 0).unwrap();
        Fingerprints::new(&secrets, source).write(run.path()).unwrap();

        let mut stored = Fingerprints::read(run.path()).unwrap().unwrap();
        prop_assert!(stored.identify(&secrets_of("PPPPPP-YY")).is_empty());
        prop_assert!(stored.recover(&run).is_empty());

        let log = serde_json::json!(Vec::from_iter(values(&secrets)));
        std::fs::write(run.harness_log(), format!("{before}{log}")).unwrap();
        prop_assert_eq!(stored.recover(&run), secrets);
        prop_assert!(stored.is_empty());
    }

    #[test]
    fn any_file_is_masked_at_character_boundaries(text in r#"(pass|token|://|[ -/:-@é…\n\\{}a-c]){0,40}"#) {
        let found = found_in("conf", &text, Syntax::Private).mask().find(text.as_bytes());
        prop_assert!(found.into_iter().all(|it| text.get(it).is_some()));
    }
}

#[test]
fn a_secret_at_the_end_of_a_cut_line_is_masked_before_a_full_stop_or_an_escaped_quote() {
    let mask = mask_of("TOKEN", "QQQQQQQQ-QQQQQQQ-ZZ");
    for text in ["panic: QQQQQQQQ-QQQQQQQ.", "panic: QQQQQQQQ-QQQQQQQ&quot;,"] {
        assert!(!mask.text(text).contains('Q'), "{}", mask.text(text));
    }
}

#[test]
fn our_own_words_and_paths_are_not_masked() {
    let scenario = "client = 0 # DB_PASSWORD=client";
    assert_eq!(mask_of("DB_PASSWORD", "client").text(scenario), "client = 0 # DB_PASSWORD=OMITTED");
    let foreign = "hsifdrows".chars().rev().collect::<String>();
    assert_eq!(mask_of("DB_PASSWORD", &foreign).text(&format!("a {foreign}")), "a OMITTED");

    let json = r#"{"verdict": "inconclusive", "reason": "bad inconclusive", "seed": 123456789012}"#;
    assert_eq!(
        mask_of("PASSWORD", "inconclusive").json(json),
        json.replace("bad inconclusive", "bad OMITTED")
    );
    let nested =
        |word| format!(r#"{{"evidence": [{{"name": "{word}"}}], "verdict": "inconclusive"}}"#);
    assert_eq!(
        mask_of("PASSWORD", "inconclusive").json(&nested("inconclusive")),
        nested("OMITTED")
    );
    assert_eq!(mask_of("PASSWORD", "123456789012").json(json), json);

    let project = tempfile::Builder::new().prefix("my wordpress1-").tempdir().unwrap();
    let text = |word| format!("{}/out: login {word} at /v1/{word}", project.path().display());
    assert_eq!(mask_of("PASSWORD", "wordpress1").text(&text("wordpress1")), text("OMITTED"));
}

#[test]
fn a_compose_service_has_the_secrets_of_its_translation() {
    let project = tempfile::tempdir().unwrap();
    let file = project.path().join("compose.yml");
    std::fs::write(&file, "services: { db: { image: a, environment: { DB_PASSWORD: '${OWN_WORD:-${SHARED_WORD}}' } } }").unwrap();
    std::fs::write(file.with_file_name(".env"), r#"SHARED_WORD="plum\$tree""#).unwrap();

    let system = file.display().to_string();
    let scenario = results::scenario::Settings { system, ..Default::default() };
    assert_eq!(Secrets::of(&scenario, None, None).mask().text("login plum$tree"), "login OMITTED");
}

#[test]
fn the_names_of_a_system_its_roles_and_its_programs_are_not_masked() {
    for line in [
        "name = 'tarantool'",
        "command = ['/opt/tarantool']",
        "roles.tarantool.count = 1",
        "roles.store.command = ['tarantool']",
    ] {
        let system = format!("{line}\nenv.TT_PASSWORD = 'tarantool'");
        let mask = found_in("tt.toml", &system, Syntax::Settings).mask();
        assert_eq!(mask.text("TT_PASSWORD=tarantool tarantool"), "TT_PASSWORD=OMITTED tarantool");
    }
}

#[test]
fn the_names_of_services_and_of_files_in_this_directory_are_not_masked() {
    let compose = "services: { wordpress1: { environment: { DB_PASSWORD: wordpress1 } } }";
    let mask = found_in("compose.yml", compose, Syntax::Settings).mask();
    assert_eq!(
        mask.text("node wordpress1, DB_PASSWORD=wordpress1"),
        "node wordpress1, DB_PASSWORD=OMITTED"
    );

    assert_eq!(
        mask_of("PASSWORD", "Cargo.to").text("Cargo.to in Cargo.toml"),
        "OMITTED in Cargo.toml"
    );
}

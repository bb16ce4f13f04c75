use std::fs;
use std::path::PathBuf;

use regex_lite::Regex;
use results::{Overall, Settings};
use search::soak::plan::{Plan, Shard};
use search::soak::store::log::{FaultTally, Line, Record, RunLog};
use search::soak::testing::{failed, plan, record};
use serde_json::{Value as Json, json};

use super::*;

/// 2026-12-01 10:00:30 UTC.
const FIRST_MS: u64 = 1_796_119_230_000;
const DAY_MS: u64 = 86_400_000;

/// A served folder, within a temporary directory.
struct Served {
    temp: tempfile::TempDir,
    server: Server,
}

impl Served {
    fn new() -> Served {
        let temp = tempfile::tempdir().unwrap();
        fs::create_dir(temp.path().join("served")).unwrap();
        let server = Server::new(&temp.path().join("served"), "127.0.0.1:7117".parse().unwrap());
        Served { temp, server: server.unwrap() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.temp.path().join("served").join(name)
    }

    fn file(&self, name: &str, text: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    /// Writes a soak's plan and log. Its cells take turns.
    fn soak(&self, name: &str, cells: &[Settings], records: impl IntoIterator<Item = Record>) {
        let mut plan = Plan { began_unix_ms: FIRST_MS, ..plan(cells.len(), None, Shard::WHOLE) };
        plan.cells.iter_mut().zip(cells).for_each(|(cell, it)| cell.scenario = it.clone());
        fs::create_dir_all(self.path(name)).unwrap();
        plan.write(&self.path(name).join("plan.json")).unwrap();

        let mut log = RunLog::open(&self.path(name).join("runs.jsonl")).unwrap();
        for record in records {
            let cell = record.run as usize % cells.len();
            let ended_unix_ms = FIRST_MS + record.run * DAY_MS;
            log.add(&Line::Run(Record { cell, ended_unix_ms, ..record })).unwrap();
        }
    }

    /// Writes the summary of a soak that began on this day, with further fields.
    fn summary(&self, name: &str, day: u64, outcome: &str, fields: &Json) {
        let time = FIRST_MS + day * DAY_MS;
        let mut summary = json!({
            "state": "ended", "outcome": outcome, "began_unix_ms": time, "updated_unix_ms": time,
            "runs": 9, "violations": 2,
        });
        summary.as_object_mut().unwrap().extend(fields.as_object().cloned().unwrap_or_default());
        self.file(&format!("{name}/summary.json"), &summary.to_string());
    }

    /// Copies the files of a recorded run.
    fn run(&self, name: &str, files: &[&str]) {
        let recorded = Path::new(env!("CARGO_MANIFEST_DIR")).join("../report/tests/run");
        for file in files {
            self.file(&format!("{name}/{file}"), &fs::read_to_string(recorded.join(file)).unwrap());
        }
    }

    async fn get(&self, url: &str) -> Page {
        self.server.look(None);
        self.server.page(&url.parse().unwrap()).await.unwrap_or_else(|page| page)
    }

    async fn text(&self, url: &str) -> String {
        let page = self.get(url).await;
        assert_eq!(page.status, StatusCode::OK, "{url}: {}", page.text);
        page.text
    }
}

/// The first group of each match.
fn captured(pattern: &str, text: &str) -> Vec<String> {
    Regex::new(pattern).unwrap().captures_iter(text).map(|it| it[1].to_owned()).collect()
}

fn assert_has(text: &str, parts: &[&str]) {
    let body = text.split_once("</style>").map_or(text, |(_, body)| body);
    for part in parts {
        assert!(text.contains(part), "{part}: {body}");
    }
}

/// Four runs on successive days, whose setting is `faults = ["all"]`.
fn four_runs() -> Served {
    let cell = |system: &str, nodes| Settings {
        system: system.to_owned(),
        nodes,
        faults: vec!["all".to_owned()],
        ..Settings::default()
    };
    let with = |seed, faults: &[&str], record| {
        let once = FaultTally { injected: 1, effective: 1 };
        let faults = Some(faults.iter().map(|it| ((*it).to_owned(), once)).collect());
        Record { seed, faults, ..record }
    };
    let undecided = |reason: &str, record| Record {
        undecided: vec!["liveness".to_owned()],
        reason: reason.to_owned(),
        ..record
    };
    let signatures = ["linearizable: stale-read (after a restart)", "crash: no quorum, no leader"];

    let served = Served::new();
    let cells = [cell("<b>", 3), cell("etcd", 5), cell("raft", 3), cell("raft", 11)];
    let records = [
        with(100, &[], record(0, Overall::Valid, &[])),
        with(2, &["process-kill"], undecided("too slow", record(1, Overall::Unknown, &[]))),
        with(30, &["kill-one"], undecided("of another check", failed(2, &signatures))),
        with(u64::MAX, &["kill-all", "pause"], record(3, Overall::Valid, &[])),
    ];
    served.soak("night", &cells, records);
    served
}

#[tokio::test]
async fn every_search_finds_its_runs() {
    let served = four_runs();
    for (query, expected) in [
        ("", "3210"),
        ("verdict=valid", "30"),
        ("system=etcd", "1"),
        ("system=etc", ""),
        ("fault=kill", "32"),
        ("fault=kill-one", "2"),
        ("fault=pause", "3"),
        ("fault=all", ""),
        ("finding=liveness", "21"),
        ("finding=linearizable", "2"),
        ("finding=linearizable:+stale-read", "2"),
        ("finding=linearizable:+stale-read+(after+a+restart)", "2"),
        ("finding=linearizable:+lost-write", ""),
        ("finding=crash:+no+quorum,+no+leader", "2"),
        ("finding=crash:+no+q*", "2"),
        ("seed=30", "2"),
        ("seed=18446744073709551615", "3"),
        ("seed=x", ""),
        ("from=2026-12-03T10:00", "32"),
        ("to=2026-12-03T10:00", "210"),
        ("finding=stale-read", "2"),
        ("text=WHY+linearizable", "2"),
        ("text=another+check", ""),
        ("text=NIGHT%231", "1"),
        ("text=%27+OR+1+--%25?", ""),
        ("verdict=valid&system=raft&text=", "3"),
        ("sort=nodes", "2013"),
        ("sort=-seed", "3021"),
        ("sort=reason", "3210"),
        ("verdict=valid&sort=time", "03"),
        ("page=7", "3210"),
    ] {
        for page in ["/", "/soak/night"] {
            let text = served.text(&format!("{page}?{query}")).await;
            assert_eq!(captured(r"/record/night\?run=(\d)", &text).concat(), expected, "{query}");
        }
    }
}

#[tokio::test]
async fn filters_offer_the_values_of_their_runs_and_text_stays_text() {
    let served = four_runs();
    served.soak("other", &[Settings::default()], [failed(0, &["durability: lost"])]);
    let text = served.text("/soak/night?sort=-system&text=night").await;

    let faults = captured(r#"(?s)<select name="fault">(.*?)</select>"#, &text).concat();
    let offered = ["kill", "kill-all", "kill-one", "pause", "process", "process-kill"];
    assert_eq!(captured("<option>([^<]*)", &faults), offered);
    assert_has(&text, &["<option value=\"crash: no quorum, no leader\">", "value=\"liveness\">"]);
    assert!(!text.contains("durability") && served.text("/").await.contains("durability: lost"));
    assert!(text.contains("&lt;b&gt;") && !text.contains("<b>"), "{text}");

    // The link in the column header reverses the sort order, and the search form preserves it.
    let reversed =
        "aria-sort=\"descending\"><a href=\"/soak/night?text=night&amp;sort=system#runs\"";
    assert_has(&text, &[reversed, "name=\"sort\" value=\"-system\""]);
}

#[tokio::test]
async fn a_long_list_has_pages() {
    let served = Served::new();
    let records = (0..205).map(|run| record(run, Overall::Valid, &[]));
    served.soak("night", &[Settings::default()], records);

    let second = served.text("/?verdict=valid&page=1").await;
    let runs = captured(r"\?run=(\d+)", &second);
    assert_eq!((runs.len(), &*runs[0], &*runs[99]), (100, "104", "5"));
    assert_has(
        &second,
        &["205 runs", "/?verdict=valid&amp;page=0#", "/?verdict=valid&amp;page=2#"],
    );
    assert!(!served.text("/?page=2").await.contains("next page"));
}

#[tokio::test]
async fn soaks_are_listed_by_time_whatever_their_paths() {
    let served = Served::new();
    for day in 0..8 {
        let name = format!("{}", (day + 3) % 8);
        served.soak(&name, &[Settings::default()], []);
        served.summary(&name, day, if day == 7 { "failed" } else { "passed" }, &Json::Null);
    }
    let front = served.text("/").await;
    assert_eq!(captured(r#"href="/soak/(\d)""#, &front).concat(), "2107654");
    assert_eq!(captured(">(passed|failed)<", &front)[..2], ["failed", "passed"]);
    assert_has(&front, &["2026-12-08 10:00:30<", "href=\"/soaks\""]);
    assert_eq!(captured(r#"href="/soak/(\d)""#, &served.text("/soaks").await).concat(), "21076543");

    // A soak that could not start has no plan, and another program's summary is no soak.
    served.summary("broken", 9, "harness-failed", &json!({"problem": "no such file"}));
    served.file("theirs/summary.json", "{}");
    let front = served.text("/").await;
    assert_eq!(captured(r#"href="/soak/(\w+)""#, &front)[..2], ["broken", "2"]);
    assert_has(&served.text("/soak/broken").await, &["no such file", "<a href=\"/\">"]);
}

#[tokio::test]
async fn a_run_in_progress_is_listed_beside_soaks_and_refreshes_itself() {
    let served = four_runs();
    for name in ["runs/now", "night/running/too"] {
        served.run(name, &["run.json", "history.jsonl"]);
        let file = served.path(name).join("run.json");
        let mut manifest: Json = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
        manifest["outcome"] = json!(results::manifest::RunOutcome::Running);
        fs::write(&file, manifest.to_string()).unwrap();
        // However slow this test is, the run must not fall silent.
        let later = std::time::SystemTime::now() + Duration::from_millis(DAY_MS);
        fs::File::open(&file).unwrap().set_modified(later).unwrap();
    }

    assert_has(&served.text("/").await, &["In progress", "href=\"/run/runs/now\""]);
    assert_has(&served.text("/soak/night").await, &["href=\"/run/night/running/too\""]);
    let page = served.get("/run/runs/now").await;
    assert!(page.again_after.is_none() && page.text.contains("id=\"refresh\""), "{}", page.text);
}

#[tokio::test]
async fn a_run_that_was_not_kept_says_so_and_how_to_repeat_it() {
    let served = Served::new();
    let valid = |run| record(run, Overall::Valid, &[]);
    let kept = |run, path: &str| Record { kept: Some(path.into()), ..valid(run) };
    let records =
        [kept(0, "kept"), kept(1, "removed"), valid(2), Record { is_steered: true, ..valid(3) }];
    served.soak("a soak", &[Settings::default()], records);
    served.run("a soak/kept", &["run.json", "verdict.json"]);

    let list = served.text("/").await;
    assert_eq!(list.matches("not kept").count(), 3, "{list}");
    assert_has(&list, &["\"/run/a%20soak/kept\"", "\"/record/a%20soak?run=1\""]);

    let soak = served.path("a soak").canonicalize().unwrap();
    let command = format!("tabindex=\"0\">whitewater run '{}' --seed 102<", soak.display());
    let page = served.text("/record/a%20soak?run=2").await;
    assert_has(&page, &[" was not kept", &command, "href=\"/soak/a%20soak\""]);
    let steered = served.text("/record/a%20soak?run=3").await;
    assert!(steered.contains("cannot be repeated") && !steered.contains("--seed"), "{steered}");
    for url in ["/record/a%20soak?run=4", "/record/a%20soak", "/record/other?run=2"] {
        assert_eq!(served.get(url).await.status, StatusCode::NOT_FOUND, "{url}");
    }
}

#[tokio::test]
async fn the_failures_of_each_versions_summary_are_shown() {
    let served = Served::new();
    let cause = json!({
        "signature": "crash: <b>", "damage": "n1 exits", "count": 2, "status": "new",
        "consequences": ["liveness"],
    });
    let group =
        json!({"checks": ["durability"], "count": 1, "first": {"reason": "lost"}, "kept": "kept"});
    let compared = json!({"signature": "liveness", "attribution": "in-base", "runs": 3});
    for (fields, expected) in [
        (json!({"causes": [cause]}), &["crash: &lt;b&gt;", "n1 exits; then liveness", "2 of 9"]),
        (json!({"groups": [group]}), &["durability", ">lost<", "\"/run/old/kept\""]),
        (
            json!({"table": [], "change": {"verdict": "No change.", "failures": [compared]}}),
            &["No change.", ">in base<", "3 of 9"],
        ),
    ] {
        served.summary("old", 0, "failed", &fields);
        served.run("old/kept", &["run.json"]);
        assert_has(&served.text("/soak/old").await, expected);
    }
}

#[tokio::test]
async fn a_soak_links_its_reports_and_no_other_file_is_served() {
    let served = Served::new();
    let row = json!({"cause": "outage (known)", "recent": ["4 %, now 9 %"], "bug_report": "issue.md", "run": "kept"});
    served.soak("a soak", &[Settings::default()], []);
    served.summary(
        "a soak",
        0,
        "failed",
        &json!({"table": [row], "causes": [{"signature": "outage", "count": 1}]}),
    );
    served.run("a soak/kept", &["run.json", "verdict.json"]);
    served.file("a soak/kept/report.html", "<body>stored");
    served.file("a soak/summary.md", "[a](kept/report.html#b) [c](issue.md) [d](../../issue.md)");
    served.file("a soak/issue.md", "# Title <b>");
    served.file("../issue.md", "outside");

    let report = format!("\"/run/a%20soak/kept#{}\"", report::anchor("outage"));
    let links = [&report, "\"/issue/a%20soak/issue.md\"", "\"/soak/a%20soak?finding=outage#runs\""];
    let page = served.text("/soak/a%20soak").await;
    assert_has(&page, &links);
    assert_has(&page, &["4 %, now 9 %", "\"/issue/a%20soak/summary.md\""]);

    let summary = ["\"/run/a%20soak/kept#b\">a<", "issue.md\">c<", "d (../../issue.md)"];
    for (url, expected) in [
        ("/issue/a%20soak/summary.md", &summary[..]),
        ("/issue/a%20soak/issue.md", &["<h1>Title &lt;b&gt;</h1>"]),
        ("/run/a%20soak/kept", &["stored"]),
    ] {
        let page = served.text(url).await;
        assert_has(&page, expected);
        assert_has(&page, &["<a href=\"/\">", "<a href=\"/soak/a%20soak\">"]);
    }
    for url in ["/issue/../issue.md", "/issue/a%20soak/summary.json", "/soak/..", "/soaks/x", "//"]
    {
        assert_eq!(served.get(url).await.status, StatusCode::NOT_FOUND, "{url}");
    }
}

#[tokio::test]
async fn soaks_outside_the_folder_are_not_shown() {
    use results::code_coverage::{CodeCoverage, Function};
    let served = Served::new();
    let mut coverage = CodeCoverage::default();
    coverage.add_binary("db", vec![Function::new("recover", "", "a.c", 1, 8, false)]);
    for soak in ["a soak", "../outside"] {
        served.soak(soak, &[Settings::default()], [record(0, Overall::Valid, &[])]);
        coverage.write_in(&served.path(soak)).unwrap();
    }
    served.soak("untraced", &[Settings::default()], []);
    std::os::unix::fs::symlink("../outside", served.path("symlink")).unwrap();

    let front = served.text("/").await;
    assert!(front.contains(">1 run<") && !front.contains("symlink"), "{front}");
    assert_has(&served.text("/soak/a%20soak").await, &["\"/coverage/a%20soak\""]);
    assert!(!served.text("/soak/untraced").await.contains("/coverage/"));
    assert_has(&served.text("/coverage/a%20soak").await, &["recover", "\"/soak/a%20soak\""]);
    for url in ["/coverage/untraced", "/coverage/symlink", "/coverage/../outside", "/soak/symlink"]
    {
        assert_eq!(served.get(url).await.status, StatusCode::NOT_FOUND, "{url}");
    }
}

#[tokio::test]
async fn until_the_folder_has_been_read_a_page_says_so() {
    let served = Served::new();
    let server = &served.server;
    let page = server.catalog().await.err().expect("nothing has read the folder");
    assert!(page.text.contains("Looking for runs in "), "{}", page.text);
    assert_eq!(page.again_after, Some(AGAIN_S));

    // Unchanged runs are not read again, unless another version has rebuilt the index.
    let found = server.look(None);
    let known = server.catalog().await.unwrap();
    let found = server.look(found);
    assert!(found.is_some() && Arc::ptr_eq(&known, &server.catalog().await.unwrap()));
    let index = rusqlite::Connection::open(served.path(crate::browse::index::FILE)).unwrap();
    index.execute_batch("ALTER TABLE runs DROP repeatable; PRAGMA user_version = 2").unwrap();
    let found = server.look(found);
    assert!(server.catalog().await.unwrap().index().is_current());

    fs::remove_dir_all(served.path("")).unwrap();
    server.look(found);
    let gone = server.catalog().await.err().expect("the folder is gone");
    assert_eq!(gone.status, StatusCode::INTERNAL_SERVER_ERROR);
}

use serde_json::json;

use super::table::{COLUMNS, Table};
use super::*;

/// Four runs, newest first. The second has no run directory.
fn table() -> Table {
    let rows = [
        // verdict, time, system, nodes, seed, faults, violated, undecided, reason
        ["valid", "2026-12-04 10:00:00.000", "raft", "11", "400", "kill,pause", "", "", ""],
        [
            "violation",
            "2026-12-03 10:00:30.500",
            "raft",
            "3",
            "30",
            "kill",
            "linearizable",
            "liveness",
            "A stale READ",
        ],
        [
            "unknown",
            "2026-12-02 10:00:00.000",
            "etcd",
            "5",
            "2",
            "pause-all",
            "",
            "liveness",
            "too slow",
        ],
        ["valid", "2026-12-01 10:00:00.000", "<b>", "3", "100", "", "", "", ""],
    ];
    let names =
        ["verdict", "time", "system", "nodes", "seed", "faults", "violated", "undecided", "reason"];
    Table::of_rows(rows.iter().enumerate().map(|(at, row)| {
        let value = |column: &&str| match names.iter().position(|name| name == column) {
            Some(at) => json!(row[at]),
            None if *column == "id" => json!(format!("run-{at}")),
            None => json!(""),
        };
        let path = (at != 1).then(|| format!("run-{at}"));
        (path, COLUMNS.iter().map(value).collect())
    }))
}

/// The rows that a query lists, in order, each as its system and time.
fn listed(query: &str) -> (String, Vec<usize>) {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("run-0")).unwrap();
    let server = Server::new(folder.path(), "127.0.0.1:7117".parse().unwrap()).unwrap();
    let text = server.page("/", query, &table()).text;
    let days = text
        .match_indices("<td>2026-12-0")
        .map(|(at, day)| 4 - text[at + day.len()..][..1].parse::<usize>().unwrap());
    let days = days.collect();
    (text, days)
}

#[test]
fn every_search_finds_its_runs() {
    for (query, expected) in [
        ("", &[0, 1, 2, 3][..]),
        ("verdict=valid", &[0, 3]),
        ("system=etcd", &[2]),
        ("system=etc", &[]),
        ("fault=kill", &[0, 1]),
        ("fault=pause", &[0]),
        ("finding=liveness", &[1, 2]),
        ("seed=30", &[1]),
        ("from=2026-12-03T10:00", &[0, 1]),
        ("to=2026-12-03T10:00", &[1, 2, 3]),
        ("text=stale+read", &[1]),
        ("text=RUN-2", &[2]),
        ("verdict=valid&system=raft&text=", &[0]),
        ("sort=nodes", &[1, 3, 2, 0]),
        ("sort=-seed", &[0, 3, 1, 2]),
        ("sort=reason", &[0, 1, 2, 3]),
        ("verdict=valid&sort=time", &[3, 0]),
        ("page=7", &[0, 1, 2, 3]),
    ] {
        assert_eq!(listed(query).1, expected, "{query}");
    }
}

#[test]
fn only_runs_whose_records_are_there_have_a_link_and_text_stays_text() {
    let (text, _) = listed("sort=-system&text=run");
    assert_eq!(text.matches("href=\"/run/").count(), 1, "{text}");
    assert!(text.contains("href=\"/run/run-0\""), "{text}");
    assert!(text.contains("&lt;b&gt;") && !text.contains("<b>"), "{text}");
    // The link in the column header reverses the sort order, and the search form preserves it.
    assert!(
        text.contains("aria-sort=\"descending\"><a href=\"/?sort=system&amp;text=run\""),
        "{text}"
    );
    assert!(text.contains("name=\"sort\" value=\"-system\""), "{text}");
}

#[tokio::test]
async fn until_the_folder_has_been_read_a_page_says_so() {
    let folder = tempfile::tempdir().unwrap();
    let server = Server::new(folder.path(), "127.0.0.1:7117".parse().unwrap()).unwrap();
    let page = server.table().await.expect_err("nothing has read the folder");
    assert!(page.text.contains("Looking for runs in "), "{}", page.text);
    assert_eq!(page.again_after, Some(AGAIN_S));
    let found = server.look(None);
    assert!(server.table().await.is_ok());
    // Unchanged runs are not read again.
    let known = server.table().await.ok();
    let found = server.look(found);
    assert!(found.is_some() && Arc::ptr_eq(&known.unwrap(), &server.table().await.ok().unwrap()));
    std::fs::remove_dir_all(folder.path()).unwrap();
    server.look(found);
    let gone = server.table().await.expect_err("the folder is gone");
    assert_eq!(gone.status, StatusCode::INTERNAL_SERVER_ERROR);
}

#[test]
fn the_list_links_the_code_coverage_of_soaks_inside_the_folder() {
    use results::code_coverage::{CodeCoverage, Function};
    let temp = tempfile::tempdir().unwrap();
    let mut coverage = CodeCoverage::default();
    coverage.add_binary("db", vec![Function::new("recover", "", "a.c", 1, 8, false)]);
    for soak in ["served/a soak", "outside"].map(|name| temp.path().join(name)) {
        std::fs::create_dir_all(&soak).unwrap();
        coverage.write_in(&soak).unwrap();
        std::fs::write(soak.join("summary.json"), r#"{"causes":[{"status":"recurring"}]}"#)
            .unwrap();
    }
    let folder = temp.path().join("served");
    std::os::unix::fs::symlink("../outside", folder.join("link")).unwrap();
    let server = Server::new(&folder, "127.0.0.1:7117".parse().unwrap()).unwrap();
    let mut table = table();
    table.soaks = vec!["a soak".to_owned(), "untraced".to_owned()];
    let list = server.page("/", "", &table).text;
    assert!(list.contains("\"/coverage/a%20soak\"") && !list.contains("untraced"), "{list}");
    assert!(list.contains("<td>recurring</td>"), "{list}");
    assert!(server.page("/coverage/a%20soak", "", &table).text.contains("recover"));
    for path in ["/coverage/untraced", "/coverage/link", "/coverage/../outside"] {
        assert_eq!(server.page(path, "", &table).status, StatusCode::NOT_FOUND, "{path}");
    }
}

#[test]
fn the_table_of_a_soak_links_its_reports_and_no_other_file_is_served() {
    let temp = tempfile::tempdir().unwrap();
    let soak = temp.path().join("served/a soak");
    std::fs::create_dir_all(&soak).unwrap();
    let row = r#"{"recent":["4 %, now 9 %"],"bug_report":"issue.md","run":"kept"}"#;
    std::fs::write(soak.join("summary.json"), format!(r#"{{"outcome":"failed","table":[{row}]}}"#))
        .unwrap();
    [&soak, temp.path()]
        .into_iter()
        .for_each(|it: &Path| std::fs::write(it.join("issue.md"), "<b>").unwrap());

    let server =
        Server::new(&temp.path().join("served"), "127.0.0.1:7117".parse().unwrap()).unwrap();
    let mut table = table();
    table.soaks = vec!["a soak".to_owned()];
    let list = server.page("/", "", &table).text;
    for text in
        [">failed<", "4 %, now 9 %", "\"/issue/a%20soak/issue.md\"", "\"/run/a%20soak/kept\""]
    {
        assert!(list.contains(text), "{text}: {list}");
    }
    assert!(server.page("/issue/a%20soak/issue.md", "", &table).text.contains("&lt;b&gt;"));
    for path in ["/issue/../issue.md", "/issue/a%20soak/summary.json"] {
        assert_eq!(server.page(path, "", &table).status, StatusCode::NOT_FOUND, "{path}");
    }
}

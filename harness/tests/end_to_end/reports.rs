//! HTML reports, `serve`, and exports for other tools.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;

use nix::sys::signal::{Signal, kill};
use results::exit_code::{USAGE, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::scene::{Scene, read_json};
use crate::support::wait_until;

const FAILING: &str =
    "--mode lockstep --nodes 3 --time-limit 1s --min-ok 1 --bug ack-before-write --seed 1";

#[test]
#[ignore = "second tier"]
fn a_run_writes_a_report_but_the_valid_runs_of_a_range_do_not() {
    let scene = Scene::new("pages");
    let found = scene.whitewater(&format!("run {FAILING} --out one")).expect(VIOLATION);
    let run = scene.only_run("one");
    let page = std::fs::read_to_string(run.join("report.html")).unwrap();
    assert!(page.contains("Violation: ") && page.contains("whitewater replay one/"), "{page}");
    assert!(found.stdout.contains("report.html"), "{found}");
    // `report` regenerates the page at another path.
    scene.whitewater(&format!("report {} --out again.html", run.display())).expect(VALID);
    let again = std::fs::read_to_string(scene.path("again.html")).unwrap();
    assert!(again.contains("Violation: "), "{again}");
    scene.whitewater("report elsewhere").expect(USAGE);

    let passing = "--mode lockstep --nodes 3 --time-limit 1s --min-ok 1 --seed 1..3";
    scene.whitewater(&format!("run {passing} --out several")).expect(VALID);
    assert!(scene.runs("several").iter().all(|run| !run.join("report.html").exists()));
}

#[test]
#[ignore = "second tier"]
fn any_history_can_be_drawn() {
    let scene = Scene::new("page-of-a-history");
    let history = scene.file(
        "history.edn",
        "{:type :invoke, :f :write, :value 1, :process 0}\n{:type :ok, :f :write, :value 1, :process 0}\n\
         {:type :invoke, :f :read, :value nil, :process 1}\n{:type :ok, :f :read, :value nil, :process 1}\n",
    );
    let checked =
        scene.whitewater(&format!("check {history} --report page.html")).expect(VIOLATION);
    // The terminal shows a small version of the diagram.
    assert!(checked.stdout.contains("process 0  |write 1|"), "{checked}");
    assert!(checked.stdout.contains(">read -> null<"), "{checked}");
    let page = std::fs::read_to_string(scene.path("page.html")).unwrap();
    assert!(page.contains("write 1") && page.contains("▼ anomaly"), "{page}");
    scene.whitewater(&format!("check {history} {history} --report page.html")).expect(USAGE);
    scene.whitewater(&format!("check {history} --report no/folder/page.html")).expect(VIOLATION);
}

#[test]
#[ignore = "second tier"]
fn edn_and_perfetto_exports_are_well_formed() {
    let scene = Scene::new("exports");
    scene.whitewater(&format!("run {FAILING} --out runs")).expect(VIOLATION);
    let run = scene.only_run("runs").display().to_string();
    scene.whitewater(&format!("export {run} --format edn --out history.edn")).expect(VALID);
    // The export gets the same verdict and counts as the original.
    let judge =
        |path: &str| scene.whitewater(&format!("check {path} --model cas-register --format json"));
    let (ours, theirs) =
        (judge(&format!("{run}/history.jsonl")).json(), judge("history.edn").json());
    assert_eq!(ours["verdict"], theirs["verdict"]);
    for count in ["operations", "ok", "fail", "info", "keys"] {
        assert_eq!(ours["stats"][count], theirs["stats"][count], "{count}");
    }

    scene.whitewater(&format!("export {run} --format perfetto --out trace.json")).expect(VALID);
    let trace = read_json(&scene.path("trace.json"));
    let mut flows: BTreeMap<u64, Vec<&str>> = BTreeMap::new();
    for event in trace["traceEvents"].as_array().unwrap() {
        if let (Some(id), Some(end)) = (event["id"].as_u64(), event["ph"].as_str()) {
            flows.entry(id).or_default().push(end);
        }
    }
    assert!(flows.len() > 100 && flows.values().all(|ends| *ends == ["s", "f"]), "{flows:?}");
    let names = |name: &str| {
        trace["traceEvents"].as_array().unwrap().iter().any(|it| it["args"]["name"] == name)
    };
    assert!(names("n3") && names("clients") && names("faults"));
}

/// Sends an HTTP GET, and returns the status code and the whole response.
pub fn get(address: &str, path: &str, host: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let status = answer.split(' ').nth(1).and_then(|status| status.parse().ok());
    (status.unwrap_or_default(), answer)
}

#[test]
#[ignore = "second tier"]
fn the_server_shows_the_folder_and_nothing_else() {
    let scene = Scene::new("served");
    scene.whitewater(&format!("run {FAILING} --out results/runs")).expect(VIOLATION);
    scene.whitewater(&format!("run {FAILING} --out elsewhere")).expect(VIOLATION);
    let outside = scene.only_run("elsewhere");
    std::os::unix::fs::symlink(&outside, scene.path("results/link")).unwrap();
    let server = scene.start_with("serve --port 0", &[]);
    let mut address = String::new();
    wait_until("the server says where it listens", || {
        let text = server.printed();
        address = text.trim().trim_start_matches("http://").trim_end_matches('/').to_owned();
        text.ends_with('\n')
    });
    let page = |path: &str| get(&address, path, &address);
    let (status, list) = page("/?verdict=violation&finding=durable-before-sent");
    assert_eq!(status, 200, "{list}");
    let name = scene.only_run("results/runs").file_name().unwrap().to_str().unwrap().to_owned();
    let run = format!("/run/runs/{name}");
    assert!(list.contains(&format!("href=\"{run}#finding-")), "{list}");
    assert!(list.contains("<p class=\"hint\">1 run</p>"), "{list}");
    // The list of runs reflects a run that is moved while the server is running.
    let (here, other) = (scene.path(&format!("results/runs/{name}")), scene.path("results/other"));
    std::fs::rename(&here, &other).unwrap();
    wait_until("the list has the run's new place", || {
        let (_, list) = page("/");
        list.contains("href=\"/run/other\"") && !list.contains(&run)
    });
    std::fs::rename(&other, &here).unwrap();
    wait_until("the list has the run again", || page("/").1.contains(&format!("href=\"{run}\"")));
    let (_, none) = page("/?verdict=valid");
    assert!(!none.contains(&run), "{none}");
    let (status, report) = page(&run);
    assert!(status == 200 && report.contains("Violation: "), "{report}");
    for path in ["/run/link", "/run/..%2felsewhere", "/run/", "/run/%00", "/other", "/run/runs"] {
        assert_eq!(page(path).0, 404, "{path}");
    }
    // A foreign `Host` header, as in DNS rebinding, is refused.
    assert_eq!(get(&address, "/", "example.com").0, 403);
    kill(server.pid(), Signal::SIGTERM).unwrap();
    server.finish().expect(VALID);
    let _: Json = read_json(&outside.join("run.json"));
}

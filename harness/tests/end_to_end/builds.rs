//! An edit of any file that a build has read is tested by the next run.

use std::fs;
use std::os::unix::fs::symlink;

use results::exit_code::VALID;
use workloads::random::Stream;

use crate::scene::Scene;

/// Concatenates the sources into the output `$1`. It finds them itself, as build tools do.
const SCRIPT: &str = r#"
here=$(dirname "$0")
cat "$here"/src/*.c "$here/results/a/b/c/d/deep.h" "$here/linked/file" "$here/link" "$here/../listed" >"$1"
echo "$here/../listed" >"$WHITEWATER_DEPFILE"
"#;

/// The files that the script reads. The last one does not exist at first.
const SOURCES: [&str; 6] = [
    "project/src/main.c",
    "project/results/a/b/c/d/deep.h",
    "elsewhere/directory/file",
    "elsewhere/file",
    "listed",
    "project/src/new.c",
];

const MODEL: &str =
    "model = { family = 'none', durable = false, retry_safe = false, peer_delivery = 'fifo' }";

/// Brings the build up to date, and returns whether that has built it.
fn build(scene: &Scene) -> bool {
    let cache = scene.path("cache");
    let env = [("WHITEWATER_CACHE", cache.to_str().unwrap())];
    let listed = scene.start_with("list bugs --system project", &env).finish();
    listed.expect(VALID).stderr.contains("building")
}

fn project(keys: &str) -> Scene {
    let scene = Scene::new("builds");
    let describe = r#"['echo', '{brace}"name": "x", "version": "1", "protocol": 1, "family": "none", "modes": ["tcp"]}']"#;
    scene.file(
        "project/system.toml",
        format!("name = 'x'\ncommand = ['true']\ndescribe = {describe}\n{MODEL}\n{keys}"),
    );
    scene
}

#[test]
#[ignore = "second tier"]
fn an_edit_of_any_file_that_a_build_has_read_renews_it_and_nothing_else_does() {
    let outputs = [
        ("{cache_dir}/out", "cache/x-1/out"),
        ("{system_dir}/out", "project/out"),
        ("{system_dir}/bin/out-{version}", "project/bin/out-1"),
    ];
    for (seed, (builds, output)) in (0..).zip(outputs) {
        for inputs in ["", "build_inputs = ['{system_dir}/src/main.c']"] {
            let keys = format!(
                "version = '1'\nbuild = ['sh', '{{system_dir}}/build.sh', '{builds}']\nbuilds = '{builds}'\n{inputs}"
            );
            let scene = project(&keys);
            scene.file("project/build.sh", SCRIPT);
            SOURCES[..5].iter().for_each(|it| _ = scene.file(it, "first"));
            symlink(scene.path("elsewhere/directory"), scene.path("project/linked")).unwrap();
            symlink(scene.path("elsewhere/file"), scene.path("project/link")).unwrap();
            assert!(build(&scene));

            let mut edits = SOURCES;
            Stream::new(seed, inputs).at(0).shuffle(&mut edits);
            for source in edits {
                scene.file(source, format!("edit of {source}"));
                build(&scene);
                let built = fs::read_to_string(scene.path(output)).unwrap();
                assert!(built.contains(source), "{source} is stale with\n{keys}");
            }

            scene.file("project/notes.txt", "no input");
            assert!(!build(&scene), "{keys}");
        }
    }
}

#[test]
#[ignore = "second tier"]
fn each_checkout_gets_a_build_of_its_own_sources_above_the_system_file() {
    let scene = project(
        "version = '1'\nbuild = ['sh', '{system_dir}/build.sh']\nbuilds = '{cache_dir}/out'",
    );
    let system = fs::read(scene.path("project/system.toml")).unwrap();
    for checkout in ["one", "two"] {
        scene.file(&format!("{checkout}/.git"), "");
        scene.file(&format!("{checkout}/test/system.toml"), &system);
        scene.file(&format!("{checkout}/test/build.sh"), r#"cat "${0%/*}/../src/main.c" >out"#);
    }

    let cache = scene.path("cache");
    for (checkout, source) in [("one", "a"), ("two", "b"), ("two", "c"), ("one", "a")] {
        scene.file(&format!("{checkout}/src/main.c"), source);
        let args = format!("list bugs --system {checkout}/test");
        scene
            .start_with(&args, &[("WHITEWATER_CACHE", cache.to_str().unwrap())])
            .finish()
            .expect(VALID);
        assert_eq!(fs::read_to_string(cache.join("x-1/out")).unwrap(), source, "{checkout}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_build_is_renewed_by_a_skipped_source_a_new_directory_and_an_edit_while_it_runs() {
    let scene = project(
        "version = '1'\nbuild = ['sh', '{system_dir}/build.sh']\nbuilds = '{cache_dir}/out'",
    );
    // Only the first build reads the header, and the editor changes `main.c` during the second.
    let script = r#"cd "${0%/*}"
        test -e built || { cat header.h; echo >built; }
        cat main.c */*.c >"$OLDPWD/out" 2>/dev/null
        ! grep -q second main.c || echo third >main.c"#;
    scene.file("project/build.sh", script);
    scene.file("project/header.h", "first");
    scene.file("project/main.c", "first");
    assert_eq!([build(&scene), build(&scene)], [true, false]);

    scene.file("project/main.c", "second");
    assert_eq!([build(&scene), build(&scene), build(&scene)], [true, true, false]);
    for source in ["project/header.h", "project/new/a.c"] {
        scene.file(source, "second");
        assert_eq!([build(&scene), build(&scene)], [true, false], "{source}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_version_keeps_only_a_release_in_the_cache() {
    // Like make, this build need not read its sources.
    for (argument, builds, is_kept) in [
        ("{version}", "{cache_dir}/out", true),
        ("{version}", "{system_dir}/out", false),
        ("{system_dir}", "{cache_dir}/out", false),
    ] {
        let scene = project(&format!(
            "version = '1'\nbuild = ['sh', '-c', 'touch out', '{argument}']\nbuilds = '{builds}'"
        ));
        assert_eq!([build(&scene), build(&scene)], [true, !is_kept], "{argument} {builds}");
    }
}

#[test]
#[ignore = "second tier"]
fn an_output_in_the_project_is_renewed_if_another_build_has_replaced_it() {
    let scene = project(
        "build = ['sh', '-c', 'echo ours >out']\nbuilds = '{system_dir}/out'\nbuild_inputs = ['{system_dir}']",
    );
    assert_eq!([build(&scene), build(&scene)], [true, false]);

    fs::File::create(scene.path("project/out"))
        .unwrap()
        .set_modified(std::time::UNIX_EPOCH)
        .unwrap();
    assert!(build(&scene));
    assert_eq!(
        fs::read_dir(scene.path("project")).unwrap().count(),
        2,
        "the records are in the cache"
    );
}

#[test]
#[ignore = "second tier"]
fn a_base_is_refused_if_it_is_the_system_under_test_or_would_replace_its_binary() {
    let scene = Scene::new("builds-base");
    let keys =
        "command = ['{system_dir}/server']\nbuild = ['cp', '/bin/true', '{system_dir}/server']";
    scene.file("system.toml", format!("name = 'x'\n{keys}\n{MODEL}"));
    fs::copy("/bin/false", scene.path("server")).unwrap();
    if !crate::own_networks::allows_with(&scene, "traced-programs", None) {
        return;
    }

    let refusal = |flags: &str| {
        let done =
            scene.whitewater(&format!("soak --system system.toml --runs 1 --base . {flags}"));
        done.expect(results::exit_code::USAGE).words()
    };
    assert!(refusal("--binary ./server").contains("would replace the --binary"));
    assert_eq!(fs::read(scene.path("server")).unwrap(), fs::read("/bin/false").unwrap());
    assert!(refusal("").contains("names the build under test"));
}

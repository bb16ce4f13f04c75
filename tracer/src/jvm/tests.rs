use std::io::{Cursor, Write as _};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use zip::write::SimpleFileOptions;

use super::archive::Rewriting;
use super::copies::Copies;
use super::*;

/// The helper serves as a class with a branch, a handler and stack map frames.
fn class(name: &str) -> Vec<u8> {
    helper::class(name, "/a.so").unwrap()
}

fn jar(entries: &[(&str, &[u8])]) -> Vec<u8> {
    let mut jar = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (path, bytes) in entries {
        jar.start_file(*path, SimpleFileOptions::default()).unwrap();
        jar.write_all(bytes).unwrap();
    }
    jar.finish().unwrap().into_inner()
}

fn names(jar: &[u8]) -> Vec<String> {
    zip::ZipArchive::new(Cursor::new(jar)).unwrap().file_names().map(str::to_owned).collect()
}

#[test]
fn each_root_of_a_fat_jar_gets_a_helper_and_libraries_get_none() {
    let inner = jar(&[("b/B.class", &class("b/B")), ("io/netty/C.class", &class("io/netty/C"))]);
    let outer = jar(&[
        ("BOOT-INF/classes/a/A.class", &class("a/A")),
        ("BOOT-INF/classes/a/Torn.class", &class("a/Torn")[..40]),
        ("BOOT-INF/lib/b.jar", &inner),
        ("META-INF/A.SF", b""),
    ]);

    let selection = Selection::default();
    let mut rewriting = Rewriting::new(&selection, "7");
    let copy = rewriting.jar("fat.jar", &outer, 0).unwrap().unwrap();

    let sites =
        rewriting.libraries.iter().map(|it| (&*it.path, &*it.probes[0].function, it.probes.len()));
    assert_eq!(
        Vec::from_iter(sites),
        [("0/fat.jar.so", "a/A::hit", 1), ("1/b.jar.so", "b/B::hit", 1)]
    );
    assert_eq!(rewriting.unchanged[0].0, "a/Torn");
    assert_eq!(
        names(&copy)[2..],
        ["BOOT-INF/lib/b.jar", "BOOT-INF/classes/a/WhitewaterSites7x0.class"]
    );
    assert_eq!(Rewriting::new(&selection, "8").jar("copy.jar", &copy, 0).unwrap(), None);
}

#[test]
fn prefixes_select_packages_with_dots_and_single_methods() {
    let list = |it: &str| vec![it.to_owned()];
    let selection = Selection::new(&[], &list("io.netty.Pool::take"), &list("a.util"));
    let selects = |class: &str, method| {
        selection.may_select(class)
            && selection.selects(&format!("{class}::{method}"), is_own_class(class))
    };

    assert!(selects("a/Log", "append") && selects("io/netty/Pool", "take"));
    assert!(!selects("a/util/Text", "trim") && !selects("io/netty/Pool", "give"));
    assert!(!selects("a/thirdparty/Log", "append") && selects("javafx/Log", "append"));
}

#[test]
fn a_copy_is_made_once_and_a_cache_that_cannot_be_written_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.jar");
    std::fs::write(&path, jar(&[("a/A.class", &class("a/A")), ("a/B.class", b"torn")])).unwrap();
    let copy_in = |cache: &std::path::Path| {
        let copies = Copies { cache: cache.to_owned(), selection: Selection::default() };
        copies.of_jar("a.jar", std::fs::File::open(&path).unwrap())
    };

    let [first, second] = [(); 2].map(|()| copy_in(directory.path()).unwrap());
    assert!(first.path.is_some() && first.path == second.path);
    assert!(second.note.unwrap().starts_with("1 class of a.jar runs unchanged"));
    assert!(copy_in(&directory.path().join("absent")).is_err());
}

/// A dump of threads, each with its calls and locks from the innermost on.
fn dump(threads: &[&str], deadlocks: &str) -> Vec<(String, Option<String>)> {
    let line = |it: &str| match it.split_once(' ') {
        Some(("wants", lock)) => format!("\t- waiting to lock <0x{lock}> (a a.State)\n"),
        Some(("parks", lock)) => format!(
            "\t- parking to wait for  <0x{lock}> (a java.util.concurrent.locks.ReentrantLock$NonfairSync)\n"
        ),
        Some(("waits", lock)) => format!("\t- waiting on <0x{lock}> (a a.State)\n"),
        Some((_, lock)) => format!("\t- locked <0x{lock}> (a a.State)\n"),
        None => format!("\tat {it}(A.java:3)\n"),
    };
    let thread = |(at, it): (usize, &&str)| {
        format!("\"t{at}\" #{at} prio=5\n{}\n", String::from_iter(it.split(", ").map(line)))
    };
    let threads = String::from_iter(threads.iter().enumerate().map(thread));

    let log = format!(
        "Full thread dump OpenJDK:\n\n{threads}JNI global refs: 6\n{deadlocks}\nFull thread dump cut"
    );
    let [tasks] = &blocked_threads(&log)[..] else { panic!("one dump is whole") };
    tasks
        .iter()
        .map(|it| (it.frames[0].function.clone(), it.holder.clone().map(|it| it.function)))
        .collect()
}

fn holders(tasks: Vec<(String, Option<String>)>) -> Vec<String> {
    let mut holders = Vec::from_iter(tasks.into_iter().filter_map(|it| it.1));
    holders.sort();
    holders
}

#[test]
fn waits_are_followed_to_a_cycle_or_to_a_holder() {
    let (queued, behind) = ("a.A.read, wants 1, a.A.serve, has 9", "a.A.list, wants 9");
    let cycle =
        [behind, queued, "a.A.size, wants 2, a.A.put, has 1", "a.A.get, wants 1, a.A.trim, has 2"];
    assert_eq!(holders(dump(&cycle, "")), ["a/A::put", "a/A::trim"]);
    assert_eq!(dump(&cycle, "").len(), 4);

    let joins = [behind, queued, "java.lang.Thread.join, a.A.stop, a.A.close, has 1"];
    assert_eq!(holders(dump(&joins, "")), ["a/A::close"]);

    // `wait` releases the monitor, although the dump lists it as locked.
    assert_eq!(
        holders(dump(&[queued, "java.lang.Object.wait, waits 1, a.A.idle, has 1"], "")),
        [""; 0]
    );
}

#[test]
fn the_owner_of_an_explicit_lock_is_that_of_the_list_of_deadlocks() {
    let threads =
        ["jdk.Unsafe.park, parks 2, a.AutoLock.acquire, a.A.put, has 1", "a.A.trim, wants 1"];
    let listed = "waiting for ownable synchronizer 0x0002, (a Sync),\n  which is held by \"t1\"\n";
    assert_eq!(holders(dump(&threads, listed)), ["a/A::put", "a/A::trim"]);
    assert_eq!(holders(dump(&threads, "")), [""; 0]);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), cases: 2_000, ..ProptestConfig::default() })]

    #[test]
    fn a_damaged_class_is_refused_or_rewritten_to_a_readable_one(changes in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 0..4)) {
        let mut bytes = class("a/A");
        changes.into_iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = byte);

        let files = [("a/A.class".to_owned(), bytes)].into();
        for copy in Rewriting::new(&Selection::default(), "").classes("", &files).values() {
            prop_assert!(class_file::Class::read(copy).is_ok());
        }
    }
}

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
    zip::ZipArchive::new(Cursor::new(jar))
        .unwrap()
        .file_names()
        .map(|it| it.unwrap().into())
        .collect()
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
fn a_copy_keeps_the_names_times_and_comments_of_its_jar() {
    let time = zip::DateTime::from_date_and_time(2026, 5, 2, 3, 4, 6).unwrap();
    let options = SimpleFileOptions::default().last_modified_time(time).unix_permissions(0o751);
    let mut writer = zip::ZipWriter::new(Cursor::new(Vec::new()));
    writer.set_comment("release 7").unwrap();
    for (path, bytes, is_zip64) in
        [("a/A.class", class("a/A"), false), ("cafXX.txt", vec![7; 99], true)]
    {
        writer.start_file(path, options.large_file(is_zip64)).unwrap();
        writer.write_all(&bytes).unwrap();
    }

    // zip(1) writes UTF-8 without the flag for it, and an executable jar begins with a script.
    let mut original = [&b"#!/bin/sh\n"[..], &writer.finish().unwrap().into_inner()].concat();
    for at in Vec::from_iter(memchr::memmem::find_iter(&original, "XX.txt")) {
        original[at..at + 2].copy_from_slice("é".as_bytes());
    }
    let copy =
        Rewriting::new(&Selection::default(), "7").jar("a.jar", &original, 0).unwrap().unwrap();
    assert!(copy.starts_with(b"#!/bin/sh\n"));

    let mut copy = zip::ZipArchive::new(Cursor::new(copy)).unwrap();
    assert_eq!((copy.len(), copy.comment()), (3, &b"release 7"[..]));
    for (index, name) in ["a/A.class", "café.txt"].into_iter().enumerate() {
        let mut entry = copy.by_index(index).unwrap();
        assert_eq!((entry.name_raw(), entry.last_modified()), (name.as_bytes(), Some(time)));
        assert_eq!(entry.unix_mode(), Some(0o100_751));
        assert!(std::io::copy(&mut entry, &mut std::io::sink()).unwrap() > 0);
    }
}

#[test]
#[ignore = "second tier"]
fn a_copy_may_have_more_entries_than_a_plain_zip_file() {
    let mut writer = zip::ZipWriter::new(Cursor::new(Vec::new()));
    let stored = SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
    (0..u16::MAX).for_each(|it| writer.start_file(it.to_string(), stored).unwrap());
    let original = writer.finish().unwrap().into_inner();

    let added = [("a/B.class".to_owned(), vec![7])].into();
    let copy = repack::repack(&original, added, |_| true).unwrap();
    assert_eq!(names(&copy).len(), usize::from(u16::MAX) + 1);
}

#[test]
fn a_class_archive_is_known_by_its_contents() {
    use class_archive::{Header, Layer};
    let layer = |bytes: &[u8]| Header::read(bytes).map(|it| it.layer);
    assert_eq!(layer(&[0xa2, 0xab, 0x0b, 0xf0, 7]), Some(Layer::Base));
    assert_eq!(layer(&[0xa8, 0xab, 0x0b, 0xf0, 7]), Some(Layer::Top));
    assert_eq!(layer(b"notes.jsa"), None);
}

#[test]
fn a_class_archive_is_replaced_by_that_of_the_jdk_with_its_settings() {
    let header = |name: &str| {
        let (has_coops, has_coh) = (!name.contains("_nocoops"), name.contains("_coh"));
        let checksum = name.len() as u8;
        let bytes = [0xa2, 0xab, 0x0b, 0xf0, checksum, 1, has_coh.into(), 0, has_coops.into(), 1];
        class_archive::Header::read(&bytes[..])
    };
    let choose = |own: &str, jdk: &[&str]| {
        let read = |name: &str| header(name).filter(|_| jdk.contains(&name));
        header(&format!("own{own}")).unwrap().jdk_archive(read).map(|it| it.name)
    };

    let all = ["classes.jsa", "classes_nocoops.jsa", "classes_coh.jsa", "classes_nocoops_coh.jsa"];
    for name in all {
        assert_eq!(choose(name, &all).as_deref(), Some(name));
    }
    // JDK 17 has only the first two.
    assert_eq!(choose(all[1], &all[..2]).as_deref(), Some(all[1]));
    assert_eq!(choose(all[0], &[]), None);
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

/// The calls and locks of a thread, from the innermost on.
fn stack(thread: &str) -> String {
    let line = |it: &str| match it.split_once(' ') {
        Some(("is", state)) => format!("   java.lang.Thread.State: {state} (on object monitor)\n"),
        Some(("wants", lock)) => format!("\t- waiting to lock <0x{lock}> (a a.State)\n"),
        Some(("parks", lock)) => format!(
            "\t- parking to wait for  <0x{lock}> (a java.util.concurrent.locks.ReentrantLock$NonfairSync)\n"
        ),
        Some(("waits", "?")) => "\t- waiting on <no object reference available>\n".to_owned(),
        Some(("waits", lock)) => format!("\t- waiting on <0x{lock}> (a a.State)\n"),
        Some(("relocks", lock)) => {
            format!("\t- waiting to re-lock in wait() <0x{lock}> (a a.State)\n")
        }
        Some((_, lock)) => format!("\t- locked <0x{lock}> (a a.State)\n"),
        None => format!("\tat {it}(A.java:3)\n"),
    };
    thread.split(", ").map(line).collect()
}

/// HotSpot's report of threads of which each waits for the next.
fn deadlock(chain: &[&str]) -> String {
    let waits =
        "\"worker\":\n  waiting for a lock,\n  which is held by \"worker\"\n".repeat(chain.len());
    let stacks = String::from_iter(chain.iter().map(|it| format!("\"worker\":\n{}", stack(it))));
    format!(
        "Found one Java-level deadlock:\n{waits}\nJava stack information for the threads listed above:\n{stacks}"
    )
}

/// A dump of threads that all have the same name.
fn dump(threads: &[&str], deadlocks: &str) -> Vec<(String, Option<String>)> {
    let thread = |(at, it): (usize, &&str)| format!("\"worker\" #{at} prio=5\n{}\n", stack(it));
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
    assert_eq!(holders(dump(&threads, &deadlock(&threads))), ["a/A::put", "a/A::trim"]);
    assert_eq!(holders(dump(&threads, "")), [""; 0]);

    // HotSpot begins its list at a thread that only queues.
    let [put, trim] = threads;
    let (behind_monitor, behind_lock) = ("a.A.read, wants 1", "a.A.scan, parks 2");
    for chain in [[behind_monitor, put, trim], [behind_lock, trim, put]] {
        let all = [behind_monitor, behind_lock, put, trim];
        assert_eq!(holders(dump(&all, &deadlock(&chain))), ["a/A::put", "a/A::trim"]);
    }

    let ring = ["a.A.one, parks 1", "a.A.two, parks 2", "a.A.three, parks 3"];
    assert_eq!(holders(dump(&ring, &deadlock(&ring))), ["a/A::one", "a/A::three", "a/A::two"]);
}

#[test]
fn a_compiled_wait_has_released_one_of_its_monitors() {
    let (put, trim) = ("a.A.size, wants 2, a.A.put, has 1", "a.A.get, wants 1, a.A.trim, has 2");
    for idle in [
        "is WAITING, java.lang.Object.wait0, waits ?, a.A.idle, has 1",
        "is WAITING, java.lang.Object.wait, waits ?, a.A.idle, has 7, a.A.run, has 1",
        "is WAITING, java.lang.Object.wait, waits ?, a.A.idle, relocks 1",
    ] {
        for threads in [[idle, put, trim], [put, trim, idle]] {
            assert_eq!(holders(dump(&threads, "")), ["a/A::put", "a/A::trim"], "{idle}");
            assert_eq!(dump(&threads, "").len(), 2, "{idle}");
        }
    }

    // It keeps the other monitors, so a nested wait can hold up a thread.
    let nested = "is WAITING, java.lang.Object.wait, waits ?, a.A.take, has 2, a.A.drain, has 1";
    assert_eq!(holders(dump(&[nested, "a.A.read, wants 1"], "")), ["a/A::drain"]);
    let alone = "is WAITING, java.lang.Object.wait, waits ?, a.A.idle, has 1";
    assert_eq!(holders(dump(&[alone, "a.A.read, wants 1"], "")), [""; 0]);

    // Once it is notified, it waits for the monitor, and can close a cycle.
    let notified = nested.replace("WAITING", "BLOCKED");
    assert_eq!(holders(dump(&[&notified, trim], "")), ["a/A::drain", "a/A::trim"]);
}

/// The holders in a dump file, given the owner of the lock at which each thread is parked.
fn holders_in_file(text: &str, owners: &[(u64, u64)]) -> Vec<String> {
    let tasks = FileDump::parse(text).blocked(&owners.iter().copied().collect());
    tasks.into_iter().filter_map(|it| Some(it.holder?.function)).collect()
}

#[test]
fn virtual_threads_are_followed_through_monitors_and_explicit_locks() {
    let text = r#"
#21 "" virtual WAITING 2027-01-01T00:00:00Z
    at java.base/java.lang.VirtualThread.park(VirtualThread.java:738)
    - parking to wait for <java.util.concurrent.locks.ReentrantLock$NonfairSync@2a>
    at java.base/java.util.concurrent.locks.LockSupport.park(LockSupport.java:221)
    at app//a.A.size(A.java:3)
    at a.A.put(A.java:4)
    - locked <a.State@1f>

#22 "a "name"" virtual BLOCKED 2027-01-01T00:00:00Z
    at a.A.trim(A.java:5)
    - waiting to lock <a.State@1f>

#23 "" virtual BLOCKED 2027-01-01T00:00:00Z
    at java.base/java.lang.Object.wait0(Native Method)
    - waiting to lock <a.State@3b>
    at a.A.notified(A.java:6)
    - locked <a.State@3b>
"#;
    assert!(FileDump::parse(text).lacks_owners());
    assert_eq!(holders_in_file(text, &[(21, 22)]), ["a/A::put", "a/A::trim"]);
    assert_eq!(holders_in_file(text, &[]), [""; 0]);
    assert_eq!(holders_in_file(&text.replace(" virtual", ""), &[(21, 22)]), [""; 0]);
    assert_eq!(holders_in_file(&text.replace("WAITING", "TIMED_WAITING"), &[(21, 22)]), [""; 0]);

    // JDK 21 lists only the calls.
    let thread = |id, method| {
        format!(
            "#{id} \"\" virtual
      java.base/java.util.concurrent.locks.LockSupport.park(LockSupport.java:219)
      java.base/java.util.concurrent.locks.ReentrantLock.lock(ReentrantLock.java:322)
      a.A.{method}(A.java:3)\n"
        )
    };
    let text = thread(21, "put") + &thread(22, "trim");
    assert_eq!(holders_in_file(&text, &[(21, 22), (22, 21)]), ["a/A::put", "a/A::trim"]);
}

#[test]
fn a_heap_dump_has_the_owner_of_the_lock_at_which_a_thread_is_parked() {
    let ids = |all: &[u64]| Vec::from_iter(all.iter().flat_map(|it| it.to_be_bytes()));
    let sized = |body: &[u8]| [&(body.len() as u32).to_be_bytes(), body].concat();
    let record = |tag: u8, body: &[u8]| [vec![tag, 0, 0, 0, 0], sized(body)].concat();
    let start = |tag: u8, id, class| [vec![tag], ids(&[id]), vec![0; 4], ids(&[class])].concat();
    let object = |id, class, values: &[u64]| [start(0x21, id, class), sized(&ids(values))].concat();
    let class = |id, superclass, names: &[u64]| {
        let fields = names.iter().flat_map(|it| [ids(&[*it]), vec![2]].concat()).collect();
        [start(0x20, id, superclass), vec![0; 49], vec![names.len() as u8], fields].concat()
    };

    let mut dump = [&b"JAVA PROFILE 1.0.2\0\0\0\0\x08"[..], &[0; 8]].concat();
    for (id, name) in [(1, "tid"), (2, "parkBlocker"), (3, "exclusiveOwnerThread")] {
        dump.extend(record(1, &[ids(&[id]), name.into()].concat()));
    }
    // The waiter's class extends `Thread`, and has a `tid` of its own.
    let classes = [class(10, 0, &[1, 2]), class(11, 10, &[1]), class(12, 0, &[3])];
    let objects = [object(50, 11, &[7, 21, 52]), object(51, 10, &[22, 0]), object(52, 12, &[51])];
    dump.extend(record(0x1c, &[classes, objects].concat().concat()));

    assert_eq!(lock_owners(&dump), [(21, 22)].into());
    assert!((0..dump.len()).all(|end| lock_owners(&dump[..end]).is_empty()));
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

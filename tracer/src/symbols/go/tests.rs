use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use object::{Object, ObjectSection, ObjectSymbol, ReadCache};
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};

use super::names::{Project, Symbol};
use crate::symbols::code::Code;
use crate::symbols::{Elf, Image, Kind, NoSites, Scope, Site};

const SAMPLE: &str = include_str!("sample.go");

fn go(directory: &Path, arguments: &[&str]) -> Option<String> {
    let mut go = Command::new("go");
    go.current_dir(directory).args(arguments).stdout(Stdio::piped());
    let output = crate::spawn(&mut go).ok()?.wait_with_output().unwrap();
    assert!(output.status.success(), "go {arguments:?}");
    Some(String::from_utf8_lossy_owned(output.stdout))
}

fn build(directory: &Path, name: &str, flags: &[&str]) -> Option<PathBuf> {
    std::fs::write(directory.join("sample.go"), SAMPLE).unwrap();
    let built = go(directory, &[&["build", "-o", name], flags, &["sample.go"]].concat());
    if built.is_none() {
        crate::testing::report_skip("it needs Go");
    }
    built.map(|_| directory.join(name))
}

fn line_of(comment: &str) -> u32 {
    SAMPLE.lines().position(|it| it.ends_with(&format!("// {comment}"))).unwrap() as u32 + 1
}

fn read(path: &Path, scope: &Scope) -> Image {
    Image::read(&File::open(path).unwrap(), path, scope).unwrap()
}

fn site<'a>(image: &'a Image, name: &str) -> &'a Site {
    let [index] = image.find(name)[..] else { panic!("{name} is not one site") };
    &image.sites[index]
}

/// Checks all points against the disassembly; returns its `(position, text)` by file offset.
fn compare_with_objdump(image: &Image, only: &str) -> BTreeMap<u64, (String, String)> {
    let file = File::open(&image.path).unwrap();
    let cache = ReadCache::new(&file);
    let elf = Elf::parse(&cache).unwrap();
    let text = elf.section_by_name(".text").unwrap();
    let bias = text.address() - text.file_range().unwrap().0;
    let preempt = elf
        .symbols()
        .filter(|it| matches!(it.name(), Ok("runtime.asyncPreempt" | "runtime.asyncPreempt.abi0")));
    let preempt = preempt.max_by_key(|it| it.size()).unwrap();
    assert_eq!(image.go.unwrap().async_preempt, preempt.address() - bias);

    let arguments = ["tool", "objdump", "-s", only, image.path.to_str().unwrap()];
    let mut listing = BTreeMap::new();
    for line in go(Path::new("/"), &arguments).unwrap().lines() {
        let fields: Vec<_> = line.split('\t').map(str::trim).filter(|it| !it.is_empty()).collect();
        if let [position, address, _, text, ..] = fields[..] {
            let address = u64::from_str_radix(&address[2..], 16).unwrap();
            listing.insert(address - bias, (position.to_owned(), text.to_owned()));
        }
    }
    for site in &image.sites {
        for point in &site.points {
            let (position, text) = listing.get(&point.offset).expect(&site.name);
            let is_call = text.starts_with("CALL");
            match site.kind {
                Kind::Lock => assert!(is_call || text.starts_with("LOCK"), "{site:?}: {text}"),
                Kind::Channel | Kind::Select => assert!(text.starts_with("CALL runtime.")),
                _ => {}
            }
            if site.kind == Kind::Line || site.kind == Kind::Select {
                assert!(format!("{}:{}", site.file, site.line).ends_with(position), "{site:?}");
            }
        }
    }
    listing
}

#[test]
#[ignore = "second tier"]
fn sites_agree_with_the_source_and_the_disassembly() {
    let directory = tempfile::tempdir().unwrap();
    let update = format!("sample.go:{}", line_of("update"));
    let scope = Scope { named: vec![update.clone()], ..Scope::default() };
    let expected = [
        ("main.(*store).add", "add"),
        ("main.(*store).add+lock.1", "lock"),
        ("main.(*store).add+lock.2", "write lock"),
        ("main.(*store).add+unlock.1", "unlock"),
        ("main.(*store).add+unlock.2", "write unlock"),
        ("main.(*store).get", "get"),
        ("main.(*store).get+lock.1", "read lock"),
        ("main.(*store).get+unlock.1", "read unlock"),
        ("main.double", "double"),
        ("main.main", "main"),
        ("main.relay[...]", "relay"),
        ("main.relay[...]+chan.1", "receive"),
        ("main.relay[...]+chan.2", "close"),
        ("main.relay[...]+select.1", "select"),
    ];
    for mode in ["-buildmode=exe", "-buildmode=pie"] {
        let Some(path) = build(directory.path(), "full", &[mode]) else { return };
        let image = read(&path, &scope);
        let sites = image.sites.iter().filter(|it| it.kind != Kind::Line);
        let sites: Vec<_> = sites.map(|it| (it.name.as_str(), it.line)).collect();
        assert_eq!(sites, expected.map(|(name, comment)| (name, line_of(comment))));
        assert_eq!(&*site(&image, &update).function, "main.(*store).add");
        assert_eq!(site(&image, "main.relay[...]+select.1").points.len(), 2);
        for it in &image.sites {
            assert!(it.file.ends_with("/sample.go") && it.is_in_scope, "{it:?}");
            assert_eq!(it.bytes > 0, it.kind == Kind::Entry, "{it:?}");
            assert!(it.points.iter().all(|it| it.is_preemptible), "{it:?}");
        }

        let listing = compare_with_objdump(&image, r"^main\.|procPin");
        let before = |name| {
            let earlier = listing.range(..site(&image, name).points[0].offset).rev();
            earlier.map(|it| it.1.1.as_str()).collect::<Vec<_>>()
        };
        assert!(before("main.(*store).add")[0].starts_with("JBE"));
        assert_eq!(before("main.(*store).add+unlock.2")[0], "CALL sync.(*RWMutex).Unlock(SB)");
        let unlock = site(&image, "main.(*store).add+unlock.1").points[0].offset;
        let fast_path =
            before("main.(*store).add+unlock.1").into_iter().find(|it| it.starts_with("JE"));
        assert!(fast_path.unwrap().ends_with(&format!("{:03x}", unlock & 0xfff)));
        let increment = format!("INCL {:#x}(", image.go.unwrap().locks.unwrap());
        assert!(listing.values().any(|it| it.1.starts_with(&increment)));

        let stripped = build(directory.path(), "stripped", &[mode, "-ldflags=-s -w"]).unwrap();
        let stripped = read(&stripped, &scope);
        assert_eq!((stripped.sites, stripped.go), (image.sites, image.go));
    }
}

#[test]
#[ignore = "second tier"]
fn the_scope_selects_functions_and_the_runtime_is_not_preemptible() {
    let directory = tempfile::tempdir().unwrap();
    let Some(path) = build(directory.path(), "full", &[]) else { return };
    let scope = Scope {
        only: Vec::new(),
        include: vec!["runtime.chan".into()],
        exclude: vec!["main.(*store)".into()],
        named: vec!["main.(*store).get+unlock.1".into()],
    };
    let image = read(&path, &scope);
    assert!(image.find("main.(*store).add").is_empty() && image.find("main").is_empty());
    assert!(!site(&image, "main.(*store).get+unlock.1").is_in_scope);
    let included = site(&image, "runtime.chansend");
    assert!(included.is_in_scope && included.points.iter().all(|it| !it.is_preemptible));
}

#[test]
#[ignore = "second tier"]
fn damaged_binaries_do_not_panic() {
    let directory = tempfile::tempdir().unwrap();
    let Some(path) = build(directory.path(), "damaged", &["-ldflags=-s -w"]) else { return };
    let file = File::options().read(true).write(true).open(&path).unwrap();
    let bytes = std::fs::read(&path).unwrap();
    let cache = ReadCache::new(&file);
    let elf = Elf::parse(&cache).unwrap();
    let mut ranges = Vec::from_iter(elf.sections().filter_map(|it| it.file_range()));
    // Add the ELF header, the pclntab header, the whole pclntab, and its second half, which has the
    // functions of package main.
    let (table, size) = elf.section_by_name(".gopclntab").unwrap().file_range().unwrap();
    ranges.extend([(0, 2048), (table, 72), (table, size), (table + size / 2, size / 2)]);
    ranges.retain(|it| it.1 > 0);
    let scope = Scope {
        include: vec!["sync".into()],
        named: vec![format!("sample.go:{}", line_of("update"))],
        ..Scope::default()
    };
    let mut random = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let mut readable = 0;
    for round in 0..120 {
        let (start, size) = ranges[round % ranges.len()];
        for _ in 0..1 << (random.next_u32() % 9) {
            let at = start + random.next_u64() % size;
            file.write_all_at(&[random.next_u32() as u8], at).unwrap();
        }
        if round % 10 == 0 {
            file.set_len(random.next_u64() % bytes.len() as u64).unwrap();
        }
        if let Ok(image) = Image::read(&file, &path, &scope) {
            let mut points = image.sites.iter().flat_map(|it| &it.points);
            assert!(points.all(|it| it.offset < bytes.len() as u64));
            readable += 1;
        }
        file.write_all_at(&bytes, 0).unwrap();
    }
    assert!((20..120).contains(&readable), "{readable}");
}

#[test]
#[ignore = "second tier"]
fn an_old_version_of_go_is_not_read_as_native_code() {
    let directory = tempfile::tempdir().unwrap();
    let Some(path) = build(directory.path(), "old", &[]) else { return };
    let file = File::options().read(true).write(true).open(&path).unwrap();
    let cache = ReadCache::new(&file);
    let elf = Elf::parse(&cache).unwrap();
    let (table, _) = elf.section_by_name(".gopclntab").unwrap().file_range().unwrap();
    // The magic number of Go 1.16 and 1.17.
    file.write_all_at(&[0xfa], table).unwrap();
    std::assert_matches!(Image::read(&file, &path, &Scope::default()), Err(NoSites::GoVersion));
}

#[test]
#[ignore = "second tier"]
fn a_truncated_instruction_is_rejected() {
    let call = [0xe8, 0, 0, 0, 0];
    assert!(Code::decode(&call).is_some());
    assert!(Code::decode(&call[..3]).is_none());
}

#[test]
#[ignore = "second tier"]
fn a_project_is_an_owner_on_a_forge_or_else_a_host() {
    for (module, name, package, is_own) in [
        ("github.com/a/b/v2", "github.com/a/c%2ego.(*T).F", "github.com/a/c.go", true),
        ("github.com/a/b", "github.com/ab/c.F", "github.com/ab/c", false),
        ("go.a.io/b/server", "go.a.io/c.F[go.shape.x/y.T].func1", "go.a.io/c", true),
        ("shop", "shop/cart.F", "shop/cart", true),
        ("shop", "net/http.F", "net/http", false),
    ] {
        let symbol = Symbol::new(name, &Project::new(&format!("path\tx\nmod\t{module}\tv1\n")));
        assert_eq!((&*symbol.package, symbol.is_own), (package, is_own), "{name}");
        assert_eq!(symbol.is_standard, package == "net/http");
    }
}

#[test]
fn each_list_of_type_arguments_is_elided_on_its_own() {
    for (name, function) in [
        ("main.(*T[go.shape.[]int]).Keys", "main.(*T[...]).Keys"),
        ("main.(*T[go.shape.[]int]).Put[go.shape.[2]a/b.C]", "main.(*T[...]).Put[...]"),
        ("main.T[go.shape.int].Put[go.shape.int].func1", "main.T[...].Put[...].func1"),
        ("main.F[go.shape.int].G[go.shape.int].H[int].func2", "main.F[...].G[...].H[...].func2"),
        (r#"main.T[go.shape.struct { A int "]\"]" }].Get[int]"#, "main.T[...].Get[...]"),
        ("main.relay[...]", "main.relay[...]"),
    ] {
        assert_eq!(&*Symbol::new(name, &Project::new("")).function, function);
    }
}

use std::path::{Path, PathBuf};
use std::process::Command;

use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};
use tempfile::{TempDir, tempdir};

use super::{Changes, changes};

// In these programs, `«old¦new»` is an edit. Exactly the functions named `edit_*` change.
const C: &str = r#"#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#define F __attribute__((noipa))
__thread int local;
«¦int pad[99] = {1}; __thread long more[4];
F int added(int x) { puts("moves the rest"); return pad[x] + more[x] + rand(); }
»
int first, second, timeout = «5¦6»;
const int table[] = {1, 2, 3, «4¦5»};
const char *names[] = {"one", "«two¦too»"}, *kept[] = {"three", "four"};
F int stable(int x) {
    assert(x != 9);
    switch (x) {
        case 0: return puts("zero") + 1; case 1: return first; case 2: return local;
        case 3: return puts(kept[second]); case 4: return first * second; case 5: abort();
    }
    return 0;
}
F int edit_immediate(int x) { return x + «100¦101»; }
F int edit_callee(void) { return «getchar¦rand»(); }
F int edit_global(void) { return «first¦second»; }
F int edit_variable(void) { return timeout; }
F int edit_table(int x) { return table[x]; }
F int edit_pointers(int x) { return puts(names[x]); }
F int edit_string(void) { return puts("hello «world¦there»"); }
F double edit_float(double x) { return x * «1.5¦2.5»; }
int main(int count, char **words) { return stable(count) + edit_immediate(count); }
"#;

const RUST: &str = r#"use std::hint::black_box as hide;
«¦#[inline(never)] fn added() { hide("moves the rest"); }
»
static TABLE: [u32; 4] = [1, 2, 3, «4¦5»];
#[inline(never)] fn stable<T: Copy>(all: &[T]) -> T { all[hide(1)] }
#[inline(never)] fn edit_table(x: usize) -> u32 { TABLE[x] }
#[inline(never)] fn edit_string() { hide("hello «world¦there»"); }
#[inline(never)] #[no_mangle] pub fn edit_float(x: f64) -> f64 { x * «1.5¦2.5» }
#[inline(never)] fn edit_callee() { hide(1); «¦added();» }
fn main() {
    hide((stable(&[1_u8, 2]), stable(&["a", "b"]), edit_table(hide(1)), edit_float(hide(1.0))));
    hide((edit_string(), edit_callee()));
}
"#;

const GO: &str = r#"package main
«¦type extra struct{ a, b string }
func added() { sink = &extra{"moves", "the rest"} }
»
var sink any
var first, second int
var timeout = «5¦6»000000
var table = []int{1, 2, 3, «4¦5»}
func stable() { sink = map[string]int{"key": first}; first = second; println(first); second++ }
func edit_closures() { «¦sink = added; use(func() { println(1) });» use(func() { print("kept") }) }
func edit_global() { println(«first¦second») }
func edit_variable() { println(timeout) }
func edit_table() { println(table[first]) }
func edit_string() { println("hello «world¦there»") }
func edit_type() { sink = new(«int64¦uint64») }
//go:noinline
func use(all ...func()) { sink = all }
func main() {
    use(stable, edit_closures, edit_global, edit_variable, edit_table, edit_string, edit_type)
}
"#;

struct Builds {
    directory: TempDir,
    old: PathBuf,
    new: PathBuf,
}

/// `command` ends with the name of the source file. `None` if the compiler is not installed.
fn build(command: &str, source: &str) -> Option<Builds> {
    let directory = tempdir().unwrap();
    let words: Vec<_> = command.split(' ').collect();
    let [compiler, flags @ .., file] = &words[..] else { panic!("{command}") };

    for (output, omitted) in [("old", 2), ("new", 1)] {
        let parts = source.split(['«', '¦', '»']).enumerate();
        let text: String =
            parts.filter_map(|(index, it)| (index % 3 != omitted).then_some(it)).collect();
        std::fs::write(directory.path().join(file), text).unwrap();

        let mut command = Command::new(compiler);
        command.current_dir(&directory).args(flags).args(["-o", output, file]);
        let Ok(mut child) = crate::spawn(&mut command) else {
            crate::testing::report_skip(&format!("it needs {compiler}"));
            return None;
        };
        assert!(child.wait().unwrap().success(), "{command:?}");
    }
    Some(Builds { old: directory.path().join("old"), new: directory.path().join("new"), directory })
}

fn check(command: &str, source: &str, prefix: &str, added: &[&str]) {
    let Some(builds) = build(command, source) else { return };
    let found = changes(&builds.old, &builds.new).unwrap();
    let names = |is_new| {
        let functions = found.functions.iter().filter(|it| it.is_new == is_new);
        Vec::from_iter(functions.map(|it| it.name.strip_prefix(prefix).expect(&it.name)))
    };

    let words = source.split(|it: char| !it.is_alphabetic() && it != '_');
    let mut edited: Vec<_> = words.filter(|it| it.starts_with("edit_")).collect();
    edited.sort_unstable();
    edited.dedup();
    assert_eq!(names(false), edited, "{command}");
    assert_eq!(names(true), added, "{command}");
    assert_eq!(found.removed, 0, "{command}");
}

#[test]
fn c_and_cpp() {
    for compiler in ["gcc -O0", "gcc -O2 -fno-pie -no-pie", "gcc -O2 -shared -fPIC", "g++ -O2"] {
        check(&format!("{compiler} app.c"), C, "", &["added"]);
    }
}

#[test]
fn rust() {
    check("rustc -O -g app.rs", RUST, "app::", &["added"]);
}

#[test]
fn go() {
    for command in ["go build app.go", "go build -ldflags=-s app.go"] {
        check(command, GO, "main.", &["added", "edit_closures.func1"]);
    }
}

#[test]
fn unreferenced_data_and_removed_functions() {
    let cases = [
        ("«¦\n»", Changes::default()),
        ("int unused = «1¦2»;", Changes { has_other_data: true, ..Changes::default() }),
        ("«void gone(void) {}¦»", Changes { removed: 1, ..Changes::default() }),
    ];
    for (edit, expected) in cases {
        let Some(builds) = build("gcc -g app.c", &format!("{edit} int main() {{}}")) else {
            return;
        };
        assert_eq!(changes(&builds.old, &builds.new), Ok(expected), "{edit}");
    }
}

#[test]
fn refusals_name_their_cause() {
    let Some(builds) = build("gcc app.c", "«¦#ident \"cc 2\"»\nint main() {}") else { return };
    let refuses = |path: &Path, cause| {
        let error = changes(&builds.old, path).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    };
    refuses(&builds.new, " and cc 2");
    refuses(builds.directory.path(), "is a directory");
    refuses(&builds.directory.path().join("absent"), "cannot be read");
    refuses(&build("gcc -s app.c", "int main() {}").unwrap().new, "is stripped");

    let files = [
        ("#!/bin/sh", "is a script"),
        ("PK\x03\x04", "is a JAR"),
        ("", "is not an ELF file"),
        ("\x7fELF\x01\x01", "only x86-64"),
        ("\x7fELF\x02\x01", "is truncated"),
    ];
    for (contents, cause) in files {
        std::fs::write(&builds.new, contents).unwrap();
        refuses(&builds.new, cause);
    }
}

#[test]
fn corrupt_files_cause_no_panic() {
    let Some(builds) = build("gcc -O2 -no-pie -Wl,-z,noseparate-code app.c", C) else { return };
    let intact = std::fs::read(&builds.new).unwrap();
    let mut random = TestRng::deterministic_rng(RngAlgorithm::ChaCha);

    for _ in 0..200 {
        let mut bytes = intact.clone();
        for value in [0, u64::MAX, u64::MAX - 8, random.next_u64(), random.next_u64() >> 41] {
            let words = bytes.as_chunks_mut().0;
            words[random.next_u32() as usize % words.len()] = value.to_le_bytes();
        }
        std::fs::write(&builds.new, bytes).unwrap();

        let _ = changes(&builds.old, &builds.new);
        let _ = changes(&builds.new, &builds.new);
    }
}

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use object::{Object as _, ObjectSection as _};

use super::names::Name;
use crate::origin::Runtime;
use crate::symbols::{Image, Kind, NoSites, Scope, Site};

const C: &str = "#include <pthread.h>
pthread_mutex_t mutex; volatile int value;
static inline void bump(void) { value++; }
__attribute__((noinline)) void put(void) {
    pthread_mutex_lock(&mutex);
    bump();
    pthread_mutex_unlock(&mutex);
    value = 7;
}
void tail(void) { pthread_mutex_unlock(&mutex); }
int main(void) { put(); }
";

const CPP: &str = "#include <mutex>
namespace db { struct Store { std::mutex mutex; volatile int value; void put(int); }; }
__attribute__((noinline)) void db::Store::put(int x) {
    { std::lock_guard<std::mutex> guard(mutex); value = x; }
    { std::unique_lock<std::mutex> guard(mutex); value = x; }
    mutex.lock();
    mutex.unlock();
    value = 7;
}
int main() { db::Store store; store.put(1); }
";

const RUST: &str = "use std::{hint::black_box, sync::*};
struct Store(Mutex<u64>, RwLock<u64>);
#[inline(always)] fn bump(value: &mut u64) { *value += black_box(1); }
impl Store { #[inline(never)] fn put(&self, sender: &mpsc::Sender<u64>) {
    let mut guard = self.0.lock().unwrap();
    bump(&mut guard);
    drop(guard);
    let value = *self.1.read().unwrap();
    sender.send(value).unwrap();
} }
fn main() { black_box(Store(Mutex::new(0), RwLock::new(0))).put(&mpsc::channel().0); }
";

/// `None` if the program is not installed.
fn run(command: &mut Command) -> Option<String> {
    let Ok(child) = crate::spawn(command.stdout(Stdio::piped())) else {
        crate::testing::report_skip(&format!("it needs {}", command.get_program().display()));
        return None;
    };
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success(), "{command:?}");
    Some(String::from_utf8_lossy_owned(output.stdout))
}

fn compile(directory: &Path, command: &str) -> Option<PathBuf> {
    let mut words = command.split_whitespace();
    let compiler = words.next().unwrap();
    let (file, text) = match compiler {
        "gcc" => ("app.c", C),
        "g++" => ("app.cc", CPP),
        _ => ("app.rs", RUST),
    };
    std::fs::write(directory.join(file), text).unwrap();
    run(Command::new(compiler).current_dir(directory).args([file, "-o", "app"]).args(words))?;
    Some(directory.join("app"))
}

fn read_as(file: &Path, path: &str, named: &[&str]) -> Result<Image, NoSites> {
    let scope = Scope { named: named.iter().map(|it| (*it).into()).collect(), ..Scope::default() };
    Image::read(&File::open(file).unwrap(), Path::new(path), &scope)
}

/// Builds a program, reads its sites, and compares their points with objdump's instructions.
fn sites(command: &str, named: &[&str]) -> Option<Vec<Site>> {
    let directory = tempfile::tempdir().unwrap();
    let path = compile(directory.path(), command)?;
    let sites = read_as(&path, "/opt/app", named).unwrap().sites;
    let bytes = std::fs::read(&path).unwrap();
    let elf = object::read::elf::ElfFile64::<object::LittleEndian>::parse(&*bytes).unwrap();
    let text = elf.section_by_name(".text").unwrap();
    let shift = text.address() - text.file_range().unwrap().0;
    let listing = run(Command::new("objdump").args(["-d", "--no-show-raw-insn"]).arg(&path))?;
    let starts = listing.lines().filter_map(|it| it.split_once(":\t"));
    let starts: BTreeSet<_> =
        starts.map(|it| u64::from_str_radix(it.0.trim(), 16).unwrap()).collect();
    for site in &sites {
        assert!(site.points.iter().all(|it| starts.contains(&(it.offset + shift))), "{site:?}");
    }
    Some(sites)
}

fn lines(sites: &[Site], function: &str, kind: Kind) -> Vec<u32> {
    let selected = sites.iter().filter(|it| &*it.function == function && it.kind == kind);
    selected.map(|it| it.line).collect()
}

fn functions(sites: &[Site]) -> Vec<&str> {
    sites.iter().filter(|it| it.kind == Kind::Entry).map(|it| &*it.name).collect()
}

#[test]
fn c_programs_and_libraries() {
    let variants = ["-O0 -g", "-O2 -g", "-O0", "-O2 -no-pie", "-O2 -gdwarf-4 -gz -fno-plt"];
    let more =
        ["-O2 -g -shared -fPIC", "-O2 -shared -fPIC -s", "-O2 -g -fcf-protection -Wl,-z,ibtplt"];
    for flags in variants.into_iter().chain(more) {
        let Some(sites) = sites(&format!("gcc {flags}"), &["app.c:8"]) else { return };
        let has_lines = flags.contains("-g");
        let line = |it| [if has_lines { it } else { 0 }];
        assert_eq!(lines(&sites, "put", Kind::Entry), line(4), "{flags}");
        assert_eq!(lines(&sites, "put", Kind::Lock), line(5), "{flags}");
        assert_eq!(lines(&sites, "put", Kind::Unlock), line(7), "{flags}");
        assert_eq!(lines(&sites, "put", Kind::Line), [8][..has_lines.into()], "{flags}");
        let is_optimised = flags.contains("-O2");
        assert_eq!(lines(&sites, "tail", Kind::Unlock).is_empty(), is_optimised, "{flags}");
        let expected = &["bump", "main", "put", "tail"][(is_optimised && !has_lines).into()..];
        assert_eq!(functions(&sites), expected, "{flags}");
    }
}

#[test]
fn a_static_libc_is_not_own_code() {
    let Some(libc) = run(Command::new("gcc").arg("-print-file-name=libc.a")) else { return };
    if !libc.starts_with('/') {
        return crate::testing::report_skip("it needs libc.a");
    }
    let Some(sites) = sites("gcc -static", &[]) else { return };
    // A few of static glibc's thousand or so functions precede `__libc_start_main`.
    assert!(functions(&sites).len() < 15, "{:?}", functions(&sites));
    assert_eq!(lines(&sites, "put", Kind::Unlock), [0]);
}

#[test]
fn the_scope_selects_libraries_and_their_files() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("other.c"), "int other(void) { return 1; }").unwrap();
    let Some(file) = compile(directory.path(), "gcc -g -shared -fPIC -Dmain=start other.c") else {
        return;
    };
    let exclude =
        vec![directory.path().canonicalize().unwrap().join("app.c").display().to_string()];
    let scope = Scope {
        only: Vec::new(),
        include: vec!["/usr/lib/libapp".into()],
        exclude,
        named: Vec::new(),
    };
    let image = Image::read(&File::open(file).unwrap(), Path::new("/usr/lib/libapp.so"), &scope);
    assert_eq!(functions(&image.unwrap().sites), ["other"]);
}

#[test]
fn assembly_with_data_has_no_sites() {
    let directory = tempfile::tempdir().unwrap();
    let lock = ".byte 0xe8; .long __mtx_lock - . - 4";
    let bodies = [
        ("__mtx_lock", "ret".to_owned()),
        ("plain", "call __mtx_lock; ret".to_owned()),
        ("constants", ".long 1, 2, 3, 4".to_owned()),
        ("trailing_table", format!("ret; {lock}; .byte 6")),
        // A linear sweep takes the data for a `mov`, and then finds a call inside the `movabs`.
        (
            "inner_data",
            format!("jmp 1f; .byte 0x66, 0xb8; 1: .byte 0x48, 0xb8; {lock}; .fill 3, 1, 0x90; ret"),
        ),
    ];
    let mut assembly = String::from(".section .note.GNU-stack; .text\n");
    for (name, body) in bodies {
        assembly += &format!(".type {name}, @function; {name}: {body}; .size {name}, . - {name}\n");
    }
    std::fs::write(directory.path().join("other.s"), assembly).unwrap();
    let Some(file) = compile(directory.path(), "gcc other.s") else { return };
    let sites = read_as(&file, "/opt/app", &[]).unwrap().sites;
    assert_eq!(functions(&sites), ["bump", "main", "plain", "put", "tail"]);
    let locks = sites.iter().filter(|it| it.kind == Kind::Lock).map(|it| &*it.function);
    assert_eq!(Vec::from_iter(locks), ["plain", "put"]);
}

#[test]
fn a_call_through_a_variable_is_not_a_lock() {
    let directory = tempfile::tempdir().unwrap();
    let other = "int mtx_lock(void *); int (*hook)(void *) = mtx_lock;
        int other(void *it) { return hook(it) + 1; }";
    std::fs::write(directory.path().join("other.c"), other).unwrap();
    let Some(file) = compile(directory.path(), "gcc -O2 -fPIE -pie other.c") else { return };
    let sites = read_as(&file, "/opt/app", &[]).unwrap().sites;
    assert_eq!(lines(&sites, "other", Kind::Entry), [0]);
    assert_eq!(lines(&sites, "other", Kind::Lock), []);
}

#[test]
fn cpp_guards() {
    for flags in ["-O0 -g", "-O2 -g", "-O2"] {
        let Some(sites) = sites(&format!("g++ {flags}"), &[]) else { return };
        let expected = |it: [u32; 3]| if flags.contains("-g") { it } else { [0; 3] };
        assert_eq!(lines(&sites, "db::Store::put", Kind::Lock), expected([4, 5, 6]), "{flags}");
        assert_eq!(lines(&sites, "db::Store::put", Kind::Unlock), expected([4, 5, 7]), "{flags}");
        assert!(
            functions(&sites).iter().all(|it| *it == "main" || it.starts_with("db::")),
            "{sites:?}"
        );
    }
}

#[test]
#[ignore = "second tier"]
fn rust_locks_and_channels() {
    let v0 = "-O -Cdebuginfo=line-tables-only -Csymbol-mangling-version=v0";
    for flags in ["-g", "-g -Crelocation-model=static", "-O -g", v0, "", "-O"] {
        let Some(sites) = sites(&format!("rustc {flags}"), &[]) else { return };
        let lines = |kind| lines(&sites, "app::Store::put", kind);
        assert!(
            sites
                .iter()
                .all(|it| it.function.starts_with("app::") && !it.name.contains("black_box")),
            "{sites:?}"
        );
        if matches!(flags, "" | "-O") {
            assert_eq!(lines(Kind::Lock), [0, 0], "{flags}");
            assert!(lines(Kind::Unlock).len() >= 2 && !lines(Kind::Channel).is_empty(), "{flags}");
        } else {
            assert_eq!(lines(Kind::Lock), [5, 8], "{flags}");
            assert!([7, 8].iter().all(|it| lines(Kind::Unlock).contains(it)), "{flags}");
            assert_eq!(lines(Kind::Channel), [9], "{flags}");
            assert!(
                sites.iter().any(|it| it.name == "app::bump" && it.line == 3 && it.bytes > 0),
                "{flags}"
            );
        }
    }
}

#[test]
fn names_are_plain() {
    let legacy = |parts: &[&str]| {
        let parts: String = parts.iter().map(|it| format!("{}{it}", it.len())).collect();
        format!("_ZN{parts}17h0123456789abcdefE.llvm.12")
    };
    for (symbol, text, package) in [
        (legacy(&["_$LT$a..cold$LT$T$GT$$u20$as$u20$b..U$GT$", "f"]), "a::cold::f", "a"),
        (legacy(&["_$LT$u64$u20$as$u20$b..U$GT$", "f"]), "u64::f", "b"),
        (legacy(&["a", "_$LT$impl$u20$b..U$u20$for$u20$a..T$GT$", "f"]), "a::T::f", "a"),
        ("_ZN2db3MapIiE3getEi.isra.0".into(), "db::Map::get", ""),
        ("_ZN2db3KeyltERKS0_".into(), "db::Key::operator<", ""),
        ("_ZN12_GLOBAL__N_13runEv".into(), "run", ""),
        ("put.constprop.0".into(), "put", ""),
    ] {
        let name = Name::new(symbol.as_bytes());
        assert_eq!((&*name.text, &*name.package, name.is_piece), (text, package, false));
    }
    assert!(Name::new(b"put.part.0").is_piece && Name::new(b"_Z3putv.cold").is_piece);

    // The installed compiler shows only one of these names.
    for glue in ["drop_glue", "drop_in_place"] {
        let guard = format!("{glue}$LT$std..sync..poison..mutex..MutexGuard$LT$u64$GT$$GT$");
        assert!(Name::new(legacy(&["core", "ptr", &guard]).as_bytes()).sync.is_some(), "{glue}");
    }
}

#[test]
fn foreign_and_stripped_files_have_no_sites() {
    let directory = tempfile::tempdir().unwrap();
    let Some(file) = compile(directory.path(), "gcc -g -Wl,--build-id") else { return };
    for path in ["/usr/lib/libapp.so.1", "/opt/lib/libstdc++.so.6"] {
        std::assert_matches!(read_as(&file, path, &["absent"]), Err(NoSites::Foreign), "{path}");
        let sites = read_as(&file, path, &["put"]).unwrap().sites;
        assert!(functions(&sites) == ["put"] && !sites[0].is_in_scope);
    }
    for path in ["/opt/libjvm.so", "/opt/lib-dynload/_ssl.so"] {
        std::assert_matches!(read_as(&file, path, &[]), Err(NoSites::Interpreter), "{path}");
    }
    assert!(read_as(&file, "/usr/lib/postgresql/bin/postgres", &[]).is_ok());
    for arguments in ["--only-keep-debug app app.debug", "-S --add-gnu-debuglink=app.debug app"] {
        let mut objcopy = Command::new("objcopy");
        let Some(_) = run(objcopy.current_dir(&directory).args(arguments.split(' '))) else {
            return;
        };
    }
    std::assert_matches!(read_as(&file, "/opt/app", &[]), Err(NoSites::Stripped));
    let linked = read_as(&file, file.to_str().unwrap(), &[]).unwrap();
    assert_eq!(lines(&linked.sites, "put", Kind::Lock), [5]);
}

#[test]
fn a_runtime_is_recognised_by_its_contents_and_not_by_its_name() {
    let directory = tempfile::tempdir().unwrap();
    let Some(server) = compile(directory.path(), "gcc -g") else { return };
    for path in ["/opt/node", "/opt/java", "/bin/python3", "/bin/sh", "/opt/env", "/opt/libnode.so"]
    {
        assert!(read_as(&server, path, &[]).is_ok(), "{path}");
    }
    std::assert_matches!(read_as("/bin/sh".as_ref(), "/opt/server", &[]), Err(NoSites::Foreign));

    let runtime_of = |code: &str| {
        std::fs::write(directory.path().join("program.c"), code).unwrap();
        let flags = ["program.c", "-o", "program", "-rdynamic"];
        run(Command::new("gcc").current_dir(&directory).args(flags));
        Runtime::of_file(&directory.path().join("program")).unwrap()
    };
    let calls =
        |name| format!("int {name}() __attribute__((weak)); int main() {{ return {name}(); }}");
    let defines = |name| format!("int {name}() {{ return 0; }} int main() {{}}");
    for (code, runtime) in [
        (calls("JLI_Launch"), Runtime::Jvm),
        (calls("Py_Initialize"), Runtime::Native),
        (calls("_ZN4node5StartEiPPc"), Runtime::Interpreter),
        (defines("_ZN4node5StartEiPPc"), Runtime::Native),
        (calls("napi_create_function"), Runtime::Native),
        (defines("napi_create_function"), Runtime::Interpreter),
        (calls("Py_BytesMain"), Runtime::Interpreter),
    ] {
        assert_eq!(runtime_of(&code), runtime, "{code}");
    }
    let python = directory.path().join("program");
    std::assert_matches!(read_as(&python, "/opt/server", &[]), Err(NoSites::Interpreter));
}

#[test]
fn damaged_files_do_not_panic() {
    let directory = tempfile::tempdir().unwrap();
    let mut state = 1_u64;
    let mut below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) as usize % bound
    };
    for command in ["gcc -O2 -g -Wl,-z,noseparate-code", "gcc -O2 -g -gz", "g++ -O2 -g"] {
        let Some(file) = compile(directory.path(), command) else { return };
        let original = std::fs::read(&file).unwrap();
        let mut readable = 0;
        for round in 0..300 {
            let mut bytes = original.clone();
            for _ in 0..1 + below(30) {
                let (at, byte) = (below(bytes.len() - 8), [0, 0xff, below(256) as u8][below(3)]);
                bytes[at..at + [1, 1, 8][below(3)]].fill(byte);
            }
            bytes.truncate(if round % 10 == 0 { below(bytes.len()) } else { bytes.len() });
            std::fs::write(&file, &bytes).unwrap();
            let Ok(image) = read_as(&file, "/opt/app", &["app.c:8"]) else { continue };
            let mut points = image.sites.iter().flat_map(|it| &it.points);
            assert!(points.all(|it| it.offset < bytes.len() as u64));
            readable += 1;
        }
        assert!(readable > 100, "{command}: {readable}");
    }
}

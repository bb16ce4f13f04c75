use std::io::Write;
use std::process::Command;

use serde_json::{Value, json};
use tar::EntryType::{self, Char, Directory, Link, Regular, Symlink, XHeader};

use super::manifest::ARCHITECTURE;
use super::*;

fn header(kind: EntryType, name: &str, size: u64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
    header.set_entry_type(kind);
    header.set_mode(0o6050);
    header.set_mtime(1234);
    header.set_size(size);
    header.set_cksum();
    header
}

/// Entries are a kind, a name, and the data or the link's target.
fn layer(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for &(kind, name, data) in entries {
        match kind {
            Link | Symlink => builder.append_link(&mut header(kind, "", 0), name, data),
            _ => builder.append(&header(kind, name, data.len() as u64), data.as_bytes()),
        }
        .unwrap();
    }
    builder.into_inner().unwrap()
}

fn files(names: &[&str]) -> Vec<u8> {
    layer(&Vec::from_iter(names.iter().map(|it| (Regular, *it, *it))))
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn config(layers: &[Vec<u8>], architecture: &str, config: Value) -> String {
    let ids = Vec::from_iter(layers.iter().map(|it| format!("sha256:{}", sha256(it))));
    json!({"os": "linux", "architecture": architecture, "config": config, "rootfs": {"diff_ids": ids}})
        .to_string()
}

/// The old layout of `docker save`.
fn saved(layers: &[Vec<u8>], config: &str) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    let mut add = |name: &str, data: &[u8]| {
        builder.append(&header(Regular, name, data.len() as u64), data).unwrap();
        name.to_owned()
    };
    let layers = layers.iter().enumerate().map(|(at, it)| add(&format!("{at}/layer.tar"), it));
    let layers = Vec::from_iter(layers);
    let config = add(&format!("{}.json", sha256(config)), config.as_bytes());
    let manifest = json!([{"Config": config, "Layers": layers, "RepoTags": ["team/db:1"]}]);
    add("manifest.json", manifest.to_string().as_bytes());
    builder.into_inner().unwrap()
}

struct Fixture(tempfile::TempDir);

impl Fixture {
    fn new() -> Fixture {
        Fixture(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, data: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), data).unwrap();
    }

    fn open(&self, name: &str) -> Result<Image, String> {
        open(self.path(name).to_str().unwrap(), &self.path("cache"))
    }

    fn archive(&self, bytes: &[u8]) -> Result<Image, String> {
        self.write(&sha256(bytes), bytes);
        self.open(&sha256(bytes))
    }

    fn image(&self, layers: &[Vec<u8>], settings: Value) -> Result<Image, String> {
        self.archive(&saved(layers, &config(layers, ARCHITECTURE, settings)))
    }

    fn blob(&self, data: impl AsRef<[u8]>) -> Value {
        self.write(&format!("oci/blobs/sha256/{}", sha256(&data)), &data);
        json!({"digest": format!("sha256:{}", sha256(data))})
    }
}

fn read(image: &Image, path: &str) -> Option<String> {
    Some(fs::read_to_string(image.resolve(path.as_ref())?).unwrap())
}

#[track_caller]
fn refused(result: Result<Image, String>, cause: &str) {
    let error = result.unwrap_err();
    assert!(error.contains(cause), "{error}");
}

#[test]
fn all_forms_give_the_same_image() {
    let (it, layers) = (Fixture::new(), [files(&["a"])]);
    let config = config(&layers, ARCHITECTURE, Value::Null);
    let manifest = json!({"config": it.blob(&config), "layers": [it.blob(gzip(&layers[0]))]});
    let mut native = it.blob(manifest.to_string());
    native["platform"] = json!({"os": "linux", "architecture": ARCHITECTURE});
    let foreign = json!({"platform": {"os": "linux", "architecture": "mips"}});
    let attestation = json!({"platform": {"os": "unknown", "architecture": "unknown"}});
    let tags = [("1", json!([attestation, foreign, native])), ("2", json!([foreign, attestation]))];
    let tags = tags.map(|(tag, list)| {
        let mut index = it.blob(json!({"manifests": list}).to_string());
        index["annotations"] = json!({"org.opencontainers.image.ref.name": tag});
        index
    });
    it.write("oci/index.json", json!({"manifests": tags}).to_string());
    let mut builder = tar::Builder::new(Vec::new());
    builder.append_dir_all(".", it.path("oci")).unwrap();
    it.write("oci.zst", zstd::encode_all(&builder.into_inner().unwrap()[..], 1).unwrap());
    it.write("a:b.tgz", gzip(&saved(&layers, &config)));
    let digest = format!("sha256:{}", sha256(config));
    for form in ["oci:1", "oci.zst:1", "a:b.tgz", "a:b.tgz:1", "a:b.tgz:db:1"] {
        refused(open(&digest, &it.path("cache")), "not in");
        let image = it.open(form).unwrap();
        assert_eq!((&image.digest, read(&image, "/a")), (&digest, Some("a".into())));
        assert_eq!(open(&digest, &it.path("cache")), Ok(image));
        fs::remove_dir_all(it.path("cache")).unwrap();
    }
    refused(it.open("oci"), "several images");
    refused(it.open("oci:2"), "built for linux/mips, not");
    refused(it.open("oci:3"), r#"no tag "3" among ["1", "2"]"#);
}

#[test]
fn the_configuration_is_read() {
    let settings = json!({
        "Entrypoint": null, "Cmd": ["db"], "Env": ["A=b=c"], "Volumes": {"/data": {}},
        "ExposedPorts": {"1": {}, "2/udp": {}}, "Healthcheck": {"Test": ["CMD-SHELL", "a b"]},
    });
    let image = Fixture::new().image(&[], settings).unwrap();
    let lists = [image.entrypoint, image.cmd, image.volumes, image.ports, image.healthcheck];
    assert_eq!(lists.map(|it| it.join(",")), ["", "db", "/data", "1/tcp,2/udp", "/bin/sh,-c,a b"]);
    assert_eq!(image.env["A"], "b=c");
    refused(Fixture::new().image(&[], json!({"Cmd": 1})), "damaged configuration");
}

#[test]
fn whiteouts_hide_only_lower_layers() {
    let lower = files(&["gone/a", "d/old", "d/sub/old", "kept", "swap/a"]);
    let upper = files(&[".wh.gone", "d/sub/new", "d/.wh..wh..opq", "own", ".wh.own", "swap"]);
    let it = Fixture::new();
    let image = it.image(&[lower, upper], Value::Null).unwrap();
    for name in ["gone", ".wh.gone", "d/old", "d/sub/old", "d/.wh..wh..opq"] {
        assert_eq!(read(&image, name), None);
    }
    for name in ["kept", "d/sub/new", "own", "swap"] {
        assert_eq!(read(&image, name).unwrap(), name);
    }
}

#[test]
fn modes_are_normalised_and_links_holes_and_times_are_kept() {
    let (it, long) = (Fixture::new(), "n".repeat(200));
    let lower = layer(&[
        (Directory, "d", ""),
        (Regular, "d/a", "old"),
        (Link, &long, "d/a"),
        (Link, "b", "d/a"),
        (Char, "dev/null", ""),
        (XHeader, "pax", "21 GNU.sparse.name=s\n25 GNU.sparse.realsize=5\n"),
        (Regular, "placeholder", &format!("{:\0<512}xy", "1\n2\n2\n")),
    ]);
    let unpadded = files(&["d/a"])[..515].to_vec();
    let image = it.image(&[lower, unpadded], Value::Null).unwrap();
    let meta = ["d", "b", "dev"].map(|name| image.root.join(name).metadata().unwrap());
    assert_eq!(meta[1].nlink(), 2);
    let expected = [(0o750, 1234), (0o750, 1234), (0o755, 0)];
    assert_eq!(meta.map(|it| (it.mode() & 0o7777, it.mtime())), expected);
    assert_eq!([&long, "d/a", "s"].map(|it| read(&image, it).unwrap()), ["old", "d/a", "\0\0xy\0"]);
    assert_eq!(read(&image, "dev/null"), None);
}

#[test]
fn unpacking_stays_inside_the_root() {
    let it = Fixture::new();
    it.write("outside/file", "intact");
    let (outside, file) = (it.path("outside"), it.path("outside/file"));
    let state = || [&outside, &file].map(|it| fingerprint(it, &it.metadata().unwrap()));
    let (before, name) = (state(), file.to_str().unwrap());
    for target in [outside.to_str().unwrap(), "../../../../../outside"] {
        let links = layer(&[(Directory, "d", ""), (Symlink, "d", target), (Symlink, "f", name)]);
        let unpack = |upper| it.image(&[links.clone(), upper], Value::Null);
        let upper = files(&["d/.wh.file", "d/.wh..wh..opq", "d/file", "f"]);
        assert_eq!(read(&unpack(upper).unwrap(), "d/file").unwrap(), "d/file");
        assert_eq!(read(&unpack(files(&[name])).unwrap(), "f").unwrap(), name);
        assert_eq!(read(&unpack(layer(&[(Link, "h", "f")])).unwrap(), "h"), None);
        refused(unpack(layer(&[(Link, "h", "d/file")])), "hard link");
        refused(unpack(layer(&[(Symlink, ".", target)])), "root is not a directory");
        refused(unpack(layer(&[(Symlink, "l", "l"), (Regular, "l/a", "")])), "too many levels");
        refused(unpack(files(&["../a"])), "contains `..`");
        refused(unpack(files(&[".wh..."])), "names no file");
    }
    assert_eq!(state(), before);
}

#[test]
fn bad_images_are_refused_with_the_cause() {
    let (it, layers) = (Fixture::new(), [files(&["a"])]);
    let native = config(&layers, ARCHITECTURE, Value::Null);
    let whole = saved(&layers, &native);
    refused(it.archive(&whole[..600]), "truncated");
    refused(it.archive(&gzip(&whole)[..100]), "damaged archive");
    refused(it.archive(&layers[0]), "not an image");
    refused(it.archive(&saved(&[files(&["b"])], &native)), "layer 1 is damaged");
    refused(it.archive(&saved(&[], &native)), "0 layers, 1 diff_ids");
    refused(it.archive(&saved(&[], &config(&[], "mips", Value::Null))), "built for linux/mips");
    refused(it.image(&[header(Regular, "a", 1 << 40).as_bytes().into()], Value::Null), "16 GiB");
    refused(it.archive(&layer(&[(XHeader, "pax", &"a".repeat(5 << 20))])), "oversized header");
    assert_eq!(fs::read_dir(it.path("cache/unpacking")).unwrap().count(), 0);
    refused(open(&format!("sha256:{}", sha256(native)), &it.path("cache")), "not in");
    let mut quota = tree::Quota::default();
    assert_eq!((0..2_000_000).position(|_| quota.charge(0).is_err()), Some(1_000_000));
}

#[test]
fn a_directory_is_copied_once_and_identified_by_its_content() {
    let it = Fixture::new();
    for name in ["one/bin/a", "two/bin/a", "cache/unpacking/killed"] {
        it.write(name, "1");
    }
    let [one, two] = std::thread::scope(|scope| {
        ["one", "two"]
            .map(|name| scope.spawn(|| it.open(name).unwrap()))
            .map(|it| it.join().unwrap())
    });
    assert_eq!(one, two);
    assert!(!it.path("cache/unpacking/killed").exists());
    it.write("one/bin/a", "22");
    assert_eq!(read(&it.open("one").unwrap(), "bin/a").unwrap(), "22");
    assert_eq!(read(&one, "bin/a").unwrap(), "1");
    refused(it.open(""), "contains the cache");
}

#[test]
fn a_name_is_exported_once() {
    for (tool, pull) in [("docker", "pull no"), ("podman", "pull no"), ("skopeo", "copy docker:")] {
        let it = Fixture::new();
        it.write("saved", saved(&[], &config(&[], ARCHITECTURE, Value::Null)));
        // A second export fails, because the first moves the archive.
        let script =
            r#"case $* in *no) exit 1;; *inspect*) printf %064d 1;; *) mv "$0" image.tar;; esac"#;
        let mock = |name: &str| {
            let mut mock = Command::new(if name == tool { "sh".into() } else { it.path("absent") });
            mock.args(["-c", script]).arg(it.path("saved"));
            mock
        };
        let store = Store(it.path("cache"));
        let open = |name| export::open(&store, name, &mock).map_err(|it| it.to_string());
        assert_eq!(open("db:1").unwrap(), open("db:1").unwrap());
        refused(open("no"), &format!("`{tool} {pull}"));
        refused(open("--help"), "invalid name");
    }
}

#[test]
fn accounts_follow_the_databases_and_the_entrypoint() {
    let it = Fixture::new();
    let image = |script| {
        let files = layer(&[
            (Regular, "etc/passwd", "root:x:0:0::/root:\ndb:x:7:8::/db:\n"),
            (Regular, "etc/group", "db:x:8:\nstaff:x:50:\n"),
            (Regular, "bin/start", script),
        ]);
        it.image(&[files], json!({"Entrypoint": ["init", "--", "start"], "Env": ["U=db"]})).unwrap()
    };
    for script in [
        "gosu 3 prepare\n\texec /sbin/gosu db \"$@\"",
        "exec su-exec \"$U\" \"$0\"",
        "A=\"$(id -u db)\"\nB=\"$(id -g db)\"\nset -- su-exec ${A}:${B} \"$@\"",
        "exec setpriv \\\n --reuid=db --regid=db -- db",
        "DROP=\"/bin/setpriv --reuid db --regid db\"",
        "exec chroot --userspec=${ID:-7} / db",
    ] {
        assert_eq!(image(script).account(None, false), Ok((7, 8, "/db".into())), "{script}");
    }
    assert_eq!(image("# gosu db\ngosu $UNSET db").account(None, false), Ok((0, 0, "/root".into())));
    let image = image("exec gosu db db");
    for (user, uid, gid, home) in
        [("root", 0, 0, "/root"), ("7:staff", 7, 50, "/db"), ("9", 9, 0, "/")]
    {
        assert_eq!(image.account(Some(user), false), Ok((uid, gid, home.into())));
    }
    assert!(image.account(Some("db:no"), false).unwrap_err().contains("/etc/group"));
    assert_eq!(Image { user: "3:4".into(), ..image }.account(None, false), Ok((3, 4, "/".into())));
}

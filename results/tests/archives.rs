//! Unpacking archives, and rejecting corrupt or oversized ones.

use std::fs;
use std::io::{Cursor, Write};
use std::path::Path;
use std::sync::Arc;

use tempfile::TempDir;
use whitewater_results::history::{
    ARCHIVE_BYTES_MAX, ARCHIVE_FILES_MAX, Folder, HistoryReader, unpack,
};
use whitewater_results::{ShouldStop, shown};
use zip::write::SimpleFileOptions;

const EVENT: &str = "{\"process\":0,\"type\":\"invoke\",\"f\":\"write\",\"value\":1}\n";

/// Names and contents.
type Files<'a> = &'a [(&'a str, &'a [u8])];

fn zip(files: Files) -> Vec<u8> {
    let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in files {
        zip.start_file(*name, SimpleFileOptions::default()).unwrap();
        zip.write_all(content).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

fn header(kind: tar::EntryType, size: u64) -> tar::Header {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(0o644);
    header
}

fn tar(files: Files) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    for (name, content) in files {
        let mut header = header(tar::EntryType::Regular, content.len() as u64);
        tar.append_data(&mut header, name, *content).unwrap();
    }
    tar.into_inner().unwrap()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(bytes).unwrap();
    gzip.finish().unwrap()
}

/// Lists an archive: `path` for a skipped file, `path=events` for an unpacked one.
fn listed(folder: &Folder, path: &Path, out: &mut Vec<String>) {
    for (name, file) in &folder.files {
        let path = path.join(name);
        out.push(match file {
            None => shown(&path),
            Some(source) => {
                let never: ShouldStop = Arc::new(|| false);
                let reader = HistoryReader::open_source(source, &never).unwrap();
                let events = reader.filter(Result::is_ok).count();
                format!("{}={events}", shown(&path))
            }
        });
    }
    folder.folders.iter().for_each(|(name, folder)| listed(folder, &path.join(name), out));
}

/// Unpacks the `.jsonl` and `.gz` files. Returns the listing, or the error with the temporary
/// directory stripped.
fn unpacked(name: &str, bytes: &[u8]) -> Result<Vec<String>, String> {
    let dir = TempDir::new().unwrap();
    let path = dir.path().join(name);
    fs::write(&path, bytes).unwrap();
    let is_wanted = |name: &Path| name.extension().is_some_and(|it| it == "jsonl" || it == "gz");
    let found = unpack(&path, &is_wanted).map(|folder| {
        let mut out = Vec::new();
        listed(&folder, Path::new(""), &mut out);
        out
    });
    // No entry name may cause a file to be created.
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
    found.map_err(|error| error.to_string().replace(&format!("{}/", dir.path().display()), ""))
}

#[test]
fn every_format_gives_the_same_files() {
    let packed = gzip(EVENT.repeat(3).as_bytes());
    let files: Files = &[
        ("a/one.jsonl", EVENT.as_bytes()),
        ("a/b/three.jsonl.gz", &packed),
        ("a/picture.png", b"\x89PNG"),
        ("two.jsonl", &EVENT.repeat(2).into_bytes()),
        ("zeros.bin", &[0; 2048]),
    ];
    let tar = tar(files);
    let expected =
        ["two.jsonl=2", "zeros.bin", "a/one.jsonl=1", "a/picture.png", "a/b/three.jsonl.gz=3"];
    for (name, bytes) in [
        ("x.zip", zip(files)),
        ("x.tar.gz", gzip(&tar)),
        ("x.tar.zst", zstd::encode_all(&*tar, 1).unwrap()),
        ("x.tar", tar.clone()),
        // The format is detected from the content.
        ("x", tar),
    ] {
        assert_eq!(unpacked(name, &bytes).unwrap(), expected, "{name}");
    }
}

#[test]
fn an_archive_truncated_at_any_point_is_rejected() {
    let files: Files = &[("a.jsonl", EVENT.as_bytes()), ("b.png", &[0; 700]), ("c.jsonl", b"")];
    let complete = tar(files);
    // The second of the two final zero blocks is optional.
    let end = complete.len() - 512;
    assert!(unpacked("x.tar", &complete[..end]).is_ok());
    for length in (0..end).step_by(256) {
        let error = unpacked("x.tar", &complete[..length]).unwrap_err();
        assert!(
            error.starts_with("x.tar: cannot unpack: the archive is truncated"),
            "{length}: {error}"
        );
    }
    for (name, packed) in [("x.zip", zip(files)), ("x.tgz", gzip(&complete))] {
        assert!(unpacked(name, &packed).is_ok());
        for length in 0..packed.len() {
            let error = unpacked(name, &packed[..length]).unwrap_err();
            assert!(error.contains("truncated"), "{name} {length}: {error}");
        }
    }
}

#[test]
fn checksums_detect_corruption() {
    let text = EVENT.repeat(9);
    let stored = SimpleFileOptions::default().compression_method(zip::CompressionMethod::Stored);
    let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
    zip.start_file("a.jsonl", stored).unwrap();
    zip.write_all(text.as_bytes()).unwrap();
    let mut zip = zip.finish().unwrap().into_inner();
    zip[100] ^= 1;
    let error = unpacked("x.zip", &zip).unwrap_err();
    assert!(
        error.starts_with("x.zip/a.jsonl: cannot unpack: the archive is truncated or corrupt"),
        "{error}"
    );
    let mut packed = gzip(&tar(&[("a.jsonl", text.as_bytes())]));
    let checksum = packed.len() - 8;
    packed[checksum] ^= 1;
    let error = unpacked("x.tar.gz", &packed).unwrap_err();
    assert!(
        error.starts_with("x.tar.gz: cannot unpack: the archive is truncated or corrupt"),
        "{error}"
    );
}

#[test]
fn an_encrypted_entry_is_reported() {
    let mut zip = zip(&[("a.jsonl", EVENT.as_bytes())]);
    // Bit 0 of the flags means encrypted, in the local header and in the central directory.
    let list = zip.windows(4).position(|it| it == b"PK\x01\x02").unwrap();
    zip[6] |= 1;
    zip[list + 8] |= 1;
    let error = unpacked("x.zip", &zip).unwrap_err();
    let expected =
        "x.zip/a.jsonl: cannot unpack: it is encrypted: unpack it with its password first";
    assert_eq!(error, expected);
}

#[test]
fn names_cannot_escape_and_internal_hard_links_resolve() {
    let mut tar = tar::Builder::new(Vec::new());
    let add = |tar: &mut tar::Builder<Vec<u8>>, kind, name: &str, link: &str, content: &str| {
        let mut header = header(kind, content.len() as u64);
        header.as_gnu_mut().unwrap().name[..name.len()].copy_from_slice(name.as_bytes());
        header.as_gnu_mut().unwrap().linkname[..link.len()].copy_from_slice(link.as_bytes());
        header.set_cksum();
        tar.append(&header, content.as_bytes()).unwrap();
    };
    use tar::EntryType::{Link, Regular, Symlink};
    add(&mut tar, Regular, "../../up.jsonl", "", EVENT);
    add(&mut tar, Regular, "/root.jsonl", "", EVENT);
    add(&mut tar, Link, "hard.jsonl", "/root.jsonl", "");
    add(&mut tar, Link, "hard-to-nothing.jsonl", "/etc/passwd", "");
    add(&mut tar, Symlink, "soft.jsonl", "/etc/passwd", "");
    let found = unpacked("x.tar", &tar.into_inner().unwrap()).unwrap();
    assert_eq!(found, ["hard-to-nothing.jsonl", "hard.jsonl=1", "root.jsonl=1", "up.jsonl=1"]);
}

#[test]
#[ignore = "second tier"]
fn size_and_count_limits_are_enforced() {
    // The declared size is rejected before any data is read.
    let huge = header(tar::EntryType::Regular, ARCHIVE_BYTES_MAX + 1);
    let mut huge = huge;
    huge.set_path("a.jsonl").unwrap();
    huge.set_cksum();
    let error = unpacked("x.tar", huge.as_bytes()).unwrap_err();
    assert_eq!(error, "x.tar: cannot unpack: it holds more than 16 GiB: unpack it first");

    // An oversized GNU long name.
    let mut long = header(tar::EntryType::GNULongName, 2 << 20);
    long.set_path("././@LongLink").unwrap();
    long.set_cksum();
    let long = [long.as_bytes(), &vec![b'a'; 2 << 20][..]].concat();
    let error = unpacked("x.tar.gz", &gzip(&long)).unwrap_err();
    assert!(error.contains("a tar extended header of more than 1048576 bytes"), "{error}");

    let mut many = Vec::new();
    let mut header = header(tar::EntryType::Regular, 0);
    for number in 0..=ARCHIVE_FILES_MAX {
        header.set_path(format!("{number}")).unwrap();
        header.set_cksum();
        many.extend_from_slice(header.as_bytes());
    }
    let error = unpacked("x.tar", &many).unwrap_err();
    assert_eq!(error, "x.tar: cannot unpack: it has more than 100000 files: unpack it first");
}

#[test]
fn names_are_bounded() {
    for (name, expected) in [
        ("a/".repeat(99) + "b.jsonl", Ok(())),
        ("a/".repeat(100) + "b.jsonl", Err("nested more than 100 deep")),
        ("a".repeat(4091) + ".jsonl", Err("longer than 4096 bytes")),
        ("a".repeat(4090) + ".jsonl", Ok(())),
    ] {
        let files: Files = &[(&name, EVENT.as_bytes())];
        // An archive can hold names that a file system cannot.
        match (unpacked("x.zip", &zip(files)), expected) {
            (Ok(found), Ok(())) => assert_eq!(found, [format!("{name}=1")]),
            (Err(error), Err(expected)) => assert!(error.contains(expected), "{error}"),
            (found, expected) => panic!("{found:?}, not {expected:?}"),
        }
    }
}

#[test]
fn a_zip_needs_no_modification_times() {
    // These flags declare no modification time, so the extended timestamp field in the central
    // directory consists of the flags alone.
    for flags in [2, 4, 6] {
        let mut options = zip::write::FullFileOptions::default();
        options.add_extra_field(0xbeef, [flags], true).unwrap();
        let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
        for name in ["a.jsonl", "b.jsonl"] {
            zip.start_file(name, options.clone()).unwrap();
            zip.write_all(EVENT.as_bytes()).unwrap();
        }
        let mut bytes = zip.finish().unwrap().into_inner();
        let ids: Vec<usize> = memchr::memmem::find_iter(&bytes, b"\xef\xbe\x01\0").collect();
        assert_eq!(ids.len(), 2);
        ids.into_iter().for_each(|at| bytes[at..at + 2].copy_from_slice(b"UT"));
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), bytes).unwrap();
        let mut found = Vec::new();
        listed(&unpack(file.path(), &|_| true).unwrap(), Path::new(""), &mut found);
        assert_eq!(found, ["a.jsonl=1", "b.jsonl=1"]);
    }
}

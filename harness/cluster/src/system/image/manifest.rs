//! The JSON documents of OCI layouts and of `docker save`.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{Image, sha256};

const JSON_BYTES_MAX: u64 = 16 << 20;
const NAME_KEYS: [&str; 2] = ["org.opencontainers.image.ref.name", "io.containerd.image.name"];
pub(super) const ARCHITECTURE: &str = match std::env::consts::ARCH.as_bytes() {
    b"x86_64" => "amd64",
    b"aarch64" => "arm64",
    _ => std::env::consts::ARCH,
};

pub(super) struct Manifest {
    pub config: Vec<u8>,
    /// The layer files and their diff_ids, base layer first.
    pub layers: Vec<(PathBuf, String)>,
}

/// Finds the image for this platform in a layout or an extracted archive.
pub(super) fn select(layout: &Path, tag: Option<&str>) -> Result<Manifest> {
    let blob = |it: &Value| Ok(layout.join("blobs/sha256").join(hex_of(text(&it["digest"]))?));
    // Docker writes both files, but its index may omit untagged images.
    let (docker, oci) = (layout.join("manifest.json"), layout.join("index.json"));
    let (config, layers): (_, Vec<_>) = if docker.exists() {
        let entry = choose(&read(&docker)?.1, tag)?;
        let file = |name| layout.join(text(name));
        (file(&entry["Config"]), items(&entry["Layers"]).map(file).collect())
    } else {
        ensure!(oci.exists(), "damaged, or not an image: it has no index.json or manifest.json");
        let (mut document, mut tag) = (read(&oci)?.1, tag);
        // Blobs are verified, so indexes cannot form a cycle.
        while let Some(list) = document.get("manifests") {
            document = read(&blob(&choose(list, tag.take())?)?)?.1;
        }
        (blob(&document["config"])?, items(&document["layers"]).map(blob).collect::<Result<_>>()?)
    };
    let (config, json) = read(&config)?;
    ensure!(is_native(&json), "built for {}, not for linux/{ARCHITECTURE}", platform(&json));
    let ids = strings(&json["rootfs"]["diff_ids"])?;
    ensure!(ids.len() == layers.len(), "damaged: {} layers, {} diff_ids", layers.len(), ids.len());
    Ok(Manifest { config, layers: layers.into_iter().zip(ids).collect() })
}

/// Chooses an entry of an index or of `manifest.json`. Skips attestations, which have the OS
/// `unknown`.
fn choose(list: &Value, tag: Option<&str>) -> Result<Value> {
    let mut found = Vec::from_iter(items(list).filter(|it| it["platform"]["os"] != "unknown"));
    ensure!(!found.is_empty(), "its index lists no image");
    let tags = Vec::from_iter(found.iter().flat_map(|it| names(it)));
    if let Some(tag) = tag {
        let (exact, suffixes) = (tags.contains(&tag), [format!(":{tag}"), format!("/{tag}")]);
        let fits = |it: &str| it == tag || !exact && suffixes.iter().any(|end| it.ends_with(end));
        found.retain(|it| names(it).any(fits));
        ensure!(!found.is_empty(), "no tag {tag:?} among {tags:?}");
    }
    let built = Vec::from_iter(found.iter().map(|it| platform(&it["platform"]))).join(", ");
    found.retain(|it| it["platform"].is_null() || is_native(&it["platform"]));
    let best = found.iter().copied().min_by_key(|it| text(&it["platform"]["variant"]));
    let best = best.with_context(|| format!("built for {built}, not for linux/{ARCHITECTURE}"))?;
    let is_same = |it: &Value| it["digest"] == best["digest"] && it["Config"] == best["Config"];
    let is_variant = |it: &Value| it["platform"].is_object() && names(it).eq(names(best));
    let unique = found.iter().all(|it| is_same(it) || is_variant(it));
    ensure!(unique, "it holds several images: use PATH:TAG, with one of {tags:?}");
    Ok(best.clone())
}

fn names(entry: &Value) -> impl Iterator<Item = &str> {
    let annotations = NAME_KEYS.map(|key| &entry["annotations"][key]);
    items(&entry["RepoTags"]).chain(annotations).filter_map(Value::as_str)
}

fn platform(json: &Value) -> String {
    format!("{}/{}", text(&json["os"]), text(&json["architecture"]))
}

fn is_native(json: &Value) -> bool {
    json["os"] == "linux" && json["architecture"] == ARCHITECTURE
}

pub(super) fn hex_of(digest: &str) -> Result<&str> {
    let hex = digest.trim_prefix("sha256:");
    let valid = hex.len() == 64 && hex.bytes().all(|it| it.is_ascii_hexdigit());
    valid.then_some(hex).with_context(|| format!("{digest:?} is not a full SHA-256 digest"))
}

pub(super) fn open(path: &Path) -> Result<File> {
    ensure!(path.is_file(), "damaged: {:?} is missing", path.file_name().unwrap_or_default());
    File::open(path).with_context(|| format!("cannot read {path:?}"))
}

/// Reads a document, and verifies it if its name is a digest.
fn read(path: &Path) -> Result<(Vec<u8>, Value)> {
    let (name, mut bytes) = (path.file_name().unwrap_or_default().to_string_lossy(), Vec::new());
    let size = open(path)?.take(JSON_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64;
    ensure!(size <= JSON_BYTES_MAX, "{name} exceeds the limit of {} MiB", JSON_BYTES_MAX >> 20);
    let differs = hex_of(name.trim_end_matches(".json")).is_ok_and(|it| it != sha256(&bytes));
    ensure!(!differs, "{name} is damaged: it does not match its digest");
    let json = serde_json::from_slice(&bytes).with_context(|| format!("{name} is damaged"))?;
    Ok((bytes, json))
}

/// Interprets an image configuration. Docker writes `null` for unset fields.
pub(super) fn image(bytes: &[u8], root: PathBuf) -> Result<Image> {
    let config = &serde_json::from_slice::<Value>(bytes)?["config"];
    let keys = |name: &str| config[name].as_object().into_iter().flat_map(|it| it.keys().cloned());
    let (test, shell) = (strings(&config["Healthcheck"]["Test"])?, strings(&config["Shell"])?);
    let shell = if shell.is_empty() { vec!["/bin/sh".into(), "-c".into()] } else { shell };
    let variable = |it: &String| it.split_once('=').map(|(key, value)| (key.into(), value.into()));
    let port = |it: String| if it.contains('/') { it } else { it + "/tcp" };
    Ok(Image {
        digest: format!("sha256:{}", sha256(bytes)),
        root,
        entrypoint: strings(&config["Entrypoint"])?,
        cmd: strings(&config["Cmd"])?,
        env: strings(&config["Env"])?.iter().filter_map(variable).collect(),
        user: text(&config["User"]).into(),
        workdir: text(&config["WorkingDir"]).into(),
        volumes: keys("Volumes").collect(),
        ports: keys("ExposedPorts").map(port).collect(),
        healthcheck: match test.split_first() {
            Some((kind, argv)) if kind == "CMD" => argv.into(),
            Some((kind, script)) if kind == "CMD-SHELL" => [&shell, script].concat(),
            _ => Vec::new(),
        },
        stop_signal: config["StopSignal"].as_str().filter(|it| !it.is_empty()).map(Into::into),
    })
}

fn text(json: &Value) -> &str {
    json.as_str().unwrap_or_default()
}

fn items(json: &Value) -> impl Iterator<Item = &Value> {
    json.as_array().into_iter().flatten()
}

fn strings(json: &Value) -> Result<Vec<String>> {
    let list = serde_json::from_value::<Option<_>>(json.clone());
    Ok(list.context("damaged configuration")?.unwrap_or_default())
}

//! Exports a named image from the local storage of docker, podman or skopeo. Nothing is pulled.

use std::fs::File;
use std::io::{Error, ErrorKind::NotFound};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};

use super::{Image, Store, manifest::hex_of, sha256};

/// Uses the first tool that has the image.
pub(super) fn open(store: &Store, name: &str, command: &dyn Fn(&str) -> Command) -> Result<Image> {
    let plain = name.chars().all(|it| it.is_ascii_alphanumeric() || "._-/:@".contains(it));
    ensure!(plain && name.starts_with(char::is_alphanumeric), "invalid name (a path needs `./`)");
    let (stored, mut failures) = (format!("containers-storage:{name}"), Vec::new());
    for tool in ["docker", "podman", "skopeo"] {
        let (id, pull) = if tool == "skopeo" {
            let config = run(command(tool).args(["inspect", "--config", "--raw", &stored]));
            (config.map(sha256), format!("copy docker://{name} {stored}"))
        } else {
            let id = run(command(tool).args(["image", "inspect", "--format", "{{.Id}}", name]));
            (id.and_then(|it| Ok(hex_of(it.trim())?.into())), format!("pull {name}"))
        };
        match id {
            // The id serves only as a cache key: with Docker's containerd store, it is not the
            // digest of the configuration.
            Ok(id) => {
                return store.get_or_import(&id, |work| {
                    let export: &[&str] = match tool {
                        "skopeo" => &["copy", &stored, "docker-archive:image.tar"],
                        _ => &["save", "-o", "image.tar", &id],
                    };
                    run(command(tool).args(export).current_dir(work)).context(tool)?;
                    store.import_archive(File::open(work.join("image.tar"))?, None, work)
                });
            }
            Err(error) if error.downcast_ref().map(Error::kind) == Some(NotFound) => {}
            Err(error) => failures.push(format!("{tool}: {error} (to pull it: `{tool} {pull}`)")),
        }
    }
    ensure!(failures.is_empty(), failures.join("; "));
    bail!("a name needs docker, podman or skopeo, and none is installed (a path needs `./`)")
}

fn run(command: &mut Command) -> Result<String> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let output = tracer::spawn(command)?.wait_with_output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{} [{}]", stderr.trim(), output.status);
    Ok(String::from_utf8(output.stdout)?)
}

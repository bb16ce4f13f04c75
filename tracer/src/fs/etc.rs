//! The files of `/etc` that the tracer replaces. Runtimes read them when they start, and
//! a host's own would name resolvers that no tracee can reach.

use std::io;
use std::path::Path;

use crate::fs::lookups::Mounts;

const TEXTS: [(&str, &str); 5] = [
    ("resolv.conf", "nameserver 127.0.0.1\n"),
    ("host.conf", "multi on\n"),
    ("gai.conf", ""),
    ("timezone", "Etc/UTC\n"),
    ("machine-id", "77686974657761746572000000000001\n"),
];

/// Writes the files into `folder`, and returns their mounts.
pub(crate) fn write(folder: &Path, nsswitch: &str) -> io::Result<Mounts> {
    // RFC 8536, version 2: two blocks with one local time type and no transitions, then a TZ string.
    let block = [&b"TZif2"[..], &[0; 34], &[1, 0, 0, 0, 4], &[0; 6], b"UTC\0"].concat();
    let utc = [&block[..], &block, b"\nUTC0\n"].concat();

    // A stored run may supply any text.
    let nsswitch = crate::computer::with_constant_hosts(nsswitch);
    let others = [("localtime", &*utc), ("nsswitch.conf", nsswitch.as_bytes())];

    let files = TEXTS.map(|(name, text)| (name, text.as_bytes())).into_iter().chain(others);
    let write = |(name, bytes)| {
        std::fs::write(folder.join(name), bytes)?;
        Ok((folder.join(name), Path::new("/etc").join(name)))
    };
    files.map(write).collect()
}

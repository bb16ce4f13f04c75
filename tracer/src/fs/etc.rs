//! The files of `/etc` that are the same on every computer. Runtimes read them when they start, and
//! a host's own would name resolvers that no tracee can reach.

use std::io;
use std::path::Path;

use crate::fs::lookups::Mounts;

const TEXTS: [(&str, &str); 6] = [
    ("resolv.conf", "nameserver 127.0.0.1\n"),
    ("host.conf", "multi on\n"),
    ("gai.conf", ""),
    // A user's account may be in a directory service.
    ("nsswitch.conf", "passwd: files sss systemd\ngroup: files sss systemd\nhosts: files dns\n"),
    ("timezone", "Etc/UTC\n"),
    ("machine-id", "77686974657761746572000000000001\n"),
];

/// Writes the files into `folder`, and returns their mounts.
pub(crate) fn write(folder: &Path) -> io::Result<Mounts> {
    // RFC 8536, version 2: two blocks with one local time type and no transitions, then a TZ string.
    let block = [&b"TZif2"[..], &[0; 34], &[1, 0, 0, 0, 4], &[0; 6], b"UTC\0"].concat();
    let utc = [&block[..], &block, b"\nUTC0\n"].concat();

    let files =
        TEXTS.map(|(name, text)| (name, text.as_bytes())).into_iter().chain([("localtime", &*utc)]);
    let write = |(name, bytes)| {
        std::fs::write(folder.join(name), bytes)?;
        Ok((folder.join(name), Path::new("/etc").join(name)))
    };
    files.map(write).collect()
}

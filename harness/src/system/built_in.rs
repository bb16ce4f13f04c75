//! The systems that are embedded in the program.

/// An adapter, with the files beside its system file.
macro_rules! included {
    ($name:literal $(, $file:literal)*) => {
        (
            $name,
            include_str!(concat!("../../../node/adapters/", $name, "/system.toml")),
            &[$(($file, include_str!(concat!("../../../node/adapters/", $name, "/", $file)))),*],
        )
    };
}

/// The built-in systems: name and text of the file, and the files beside it.
pub(super) const BUILT_IN: &[(&str, &str, &[File])] = &[
    ("raft", include_str!("../../systems/raft.toml"), &[]),
    included!(
        "etcd",
        "client.py",
        "clients.py",
        "build.sh",
        "admin.py",
        "revisioned.py",
        "upgrade.py",
        "build-decoder.sh",
        "decoder/go.mod",
        "decoder/go.sum",
        "decoder/cluster.go",
        "decoder/entries.go",
        "decoder/http.go",
        "decoder/leader.go",
        "decoder/loglines.go",
        "decoder/main.go",
        "decoder/members.go",
        "decoder/messages.go",
        "decoder/node.go",
        "decoder/partial.go",
        "decoder/rafthttp.go",
        "decoder/restart.go",
        "decoder/storage.go",
        "decoder/stream.go",
        "decoder/wal.go"
    ),
    included!(
        "nats",
        "client.py",
        "clients.py",
        "build.sh",
        "build-decoder.sh",
        "decoder/go.mod",
        "decoder/go.sum",
        "decoder/disk.go",
        "decoder/formats.go",
        "decoder/group.go",
        "decoder/main.go",
        "decoder/route.go",
        "decoder/store.go",
        "decoder/stream.go",
        "decoder/wire.go"
    ),
    included!("zookeeper", "client.py", "clients.py", "fetch.sh"),
    included!("consul", "client.py", "clients.py", "build.sh"),
    included!("cometbft", "client.py", "clients.py", "build.sh"),
    included!(
        "btcd",
        "client.py",
        "clients.py",
        "build.sh",
        "blocks.toml",
        "generator.py",
        "checker.py"
    ),
    // Go libraries.

    // Python libraries.
    included!(
        "pysyncobj",
        "fetch.sh",
        "run.sh",
        "node.py",
        "network.py",
        "replica.py",
        "whitewater.py"
    ),
    // Rust libraries.
];

/// A file that belongs to a built-in system: its name and its text.
pub(super) type File = (&'static str, &'static str);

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

/// Appends the files of the Rust helper library to the arguments of a macro that embeds files.
macro_rules! with_rust_kit {
    ($embed:ident!($($argument:literal),*)) => {
        $embed!(
            $($argument,)*
            "whitewater-node/Cargo.toml",
            "whitewater-node/src/io.rs",
            "whitewater-node/src/journal.rs",
            "whitewater-node/src/launch.rs",
            "whitewater-node/src/lib.rs",
            "whitewater-node/src/message.rs",
            "whitewater-node/src/node.rs",
            "whitewater-node/src/process.rs",
            "whitewater-node/src/registers.rs",
            "whitewater-node/src/tcp.rs",
            "whitewater-node/src/trace.rs"
        )
    };
}
pub(super) use with_rust_kit;

/// Files of `node/bft`.
macro_rules! bft_files {
    ($($file:literal),*) => {
        &[$(($file, include_str!(concat!("../../../node/bft/", $file)))),*]
    };
}

/// The crate of the Byzantine reference nodes, without its tests.
const BFT: &[File] = with_rust_kit!(bft_files!(
    "Cargo.toml",
    "Cargo.lock",
    "build.sh",
    "build-crate.sh",
    "src/main.rs",
    "src/casper_ffg/bugs.rs",
    "src/casper_ffg/finality.rs",
    "src/casper_ffg/guard.rs",
    "src/casper_ffg/lies.rs",
    "src/casper_ffg/messages.rs",
    "src/casper_ffg/mod.rs",
    "src/casper_ffg/proposal.rs",
    "src/casper_ffg/sync.rs",
    "src/casper_ffg/tree.rs",
    "src/hotstuff/bugs.rs",
    "src/hotstuff/lies.rs",
    "src/hotstuff/messages.rs",
    "src/hotstuff/mod.rs",
    "src/hotstuff/pacemaker.rs",
    "src/hotstuff/tree.rs",
    "src/pbft/bugs.rs",
    "src/pbft/checkpoint.rs",
    "src/pbft/messages.rs",
    "src/pbft/mod.rs",
    "src/pbft/lies.rs",
    "src/pbft/normal_case.rs",
    "src/pbft/retransmission.rs",
    "src/pbft/view_change.rs",
    "src/shell/cluster.rs",
    "src/shell/context.rs",
    "src/shell/crypto.rs",
    "src/shell/encryption.rs",
    "src/shell/lie.rs",
    "src/shell/link.rs",
    "src/shell/mod.rs",
    "src/shell/node.rs",
    "src/shell/pool.rs",
    "src/shell/replica.rs"
));

/// The built-in systems: name and text of the file, and the files beside it.
pub(super) const BUILT_IN: &[(&str, &str, &[File])] = &[
    ("raft", include_str!("../../systems/raft.toml"), &[]),
    ("pbft", include_str!("../../../node/bft/pbft.toml"), BFT),
    ("hotstuff", include_str!("../../../node/bft/hotstuff.toml"), BFT),
    ("casper-ffg", include_str!("../../../node/bft/casper-ffg.toml"), BFT),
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
    included!(
        "zookeeper",
        "client.py",
        "clients.py",
        "maven.sh",
        "decoder.py",
        "follower.py",
        "histories.py",
        "packets.py"
    ),
    included!("consul", "client.py", "clients.py", "build.sh"),
    included!("cometbft", "client.py", "clients.py", "build.sh", "home.py", "decoder.py"),
    included!(
        "btcd",
        "client.py",
        "clients.py",
        "build.sh",
        "blocks.toml",
        "generator.py",
        "decoder.py",
        "checker.py"
    ),
    included!("rabbitmq", "client.py", "clients.py", "connections.py"),
    included!("kafka", "client.py", "clients.py", "connections.py", "fetch.sh", "maven.sh"),
    included!("mongodb", "client.py", "clients.py", "connections.py"),
    included!("dqlite", "client.py", "clients.py", "connections.py"),
    included!("postgres", "client.py", "clients.py", "connections.py"),
    // Go libraries.
    included!(
        "etcd-raft",
        "build.sh",
        "go.mod",
        "go.sum",
        "clients.go",
        "events.go",
        "main.go",
        "peers.go",
        "proto.go",
        "proto_gogo.go",
        "ready.go",
        "storage.go",
        "whitewater/journal.go",
        "whitewater/launch.go",
        "whitewater/lockstep.go",
        "whitewater/message.go",
        "whitewater/node.go",
        "whitewater/realtime.go",
        "whitewater/store.go",
        "whitewater/trace.go"
    ),
    included!(
        "hashicorp-raft",
        "build.sh",
        "go.mod",
        "go.sum",
        "clients.go",
        "events.go",
        "journal.go",
        "machine.go",
        "main.go",
        "transport.go",
        "whitewater/journal.go",
        "whitewater/launch.go",
        "whitewater/lockstep.go",
        "whitewater/message.go",
        "whitewater/node.go",
        "whitewater/realtime.go",
        "whitewater/store.go",
        "whitewater/trace.go"
    ),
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
    with_rust_kit!(included!(
        "openraft",
        "Cargo.toml",
        "Cargo.lock",
        "build.sh",
        "build-crate.sh",
        "src/append_reply.rs",
        "src/disk.rs",
        "src/main.rs",
        "src/network.rs",
        "src/store.rs",
        "src/trace.rs",
        "src/types.rs",
        "src/v0_10.rs",
        "src/v0_9.rs"
    )),
    with_rust_kit!(included!(
        "raft-rs",
        "Cargo.toml",
        "Cargo.lock",
        "build.sh",
        "build-crate.sh",
        "src/clients.rs",
        "src/events.rs",
        "src/log.rs",
        "src/main.rs",
        "src/state.rs",
        "src/wire.rs"
    )),
    with_rust_kit!(included!(
        "omnipaxos",
        "Cargo.toml",
        "Cargo.lock",
        "build.sh",
        "build-crate.sh",
        "src/bugs.rs",
        "src/disk.rs",
        "src/entry.rs",
        "src/main.rs",
        "src/session.rs",
        "src/storage.rs"
    )),
];

/// A file that belongs to a built-in system: its name and its text.
pub(super) type File = (&'static str, &'static str);

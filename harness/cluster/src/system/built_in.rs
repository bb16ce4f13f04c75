//! The systems and starter kits that are embedded in the program. `build.rs` lists their files.

// Defines `files_in!(FOLDER)`: the files of a folder of `node`, as a slice of `File`.
include!(concat!(env!("OUT_DIR"), "/files_in.rs"));

/// An embedded file's name and text.
pub(super) type File = (&'static str, &'static str);

/// Lists the reference nodes, then the adapters in the given folders.
macro_rules! systems {
    ($($name:literal in $folder:tt,)*) => {
        &[
            ("raft", include_str!("../../../systems/raft.toml"), &[]),
            ("pbft", include_str!("../../../../node/bft/pbft.toml"), BFT),
            ("hotstuff", include_str!("../../../../node/bft/hotstuff.toml"), BFT),
            ("casper-ffg", include_str!("../../../../node/bft/casper-ffg.toml"), BFT),
            $(($name, include_str!(concat!("../../../../node/", $folder, "/system.toml")), files_in!($folder)),)*
        ]
    };
}

/// The adapter for solutions of MIT's lab, and the system file that each one's is made from.
pub(super) const LAB: &[File] = files_in!("lab");
pub(super) const LAB_SYSTEM: &str = include_str!("../../../../node/lab/system.toml");

const BFT: &[File] = files_in!("bft");

/// The built-in systems: name, system file, and the files beside it.
pub(super) const BUILT_IN: &[(&str, &str, &[File])] = systems! {
    "etcd" in "adapters/etcd",
    "nats" in "adapters/nats",
    "zookeeper" in "adapters/zookeeper",
    "consul" in "adapters/consul",
    "vault" in "adapters/vault",
    "cometbft" in "adapters/cometbft",
    "btcd" in "adapters/btcd",
    "rabbitmq" in "adapters/rabbitmq",
    "kafka" in "adapters/kafka",
    "mongodb" in "adapters/mongodb",
    "dqlite" in "adapters/dqlite",
    "postgres" in "adapters/postgres",
    "etcd-raft" in "adapters/etcd-raft",
    "hashicorp-raft" in "adapters/hashicorp-raft",
    "pysyncobj" in "adapters/pysyncobj",
    "openraft" in "adapters/openraft",
    "raft-rs" in "adapters/raft-rs",
    "ratis" in "adapters/ratis",
    "omnipaxos" in "adapters/omnipaxos",
};

pub const C_KIT: &[File] = files_in!("kits/c");
pub const GO_KIT: &[File] = files_in!("kits/go");
pub const JAVA_KIT: &[File] = files_in!("kits/java");
pub const PYTHON_KIT: &[File] = files_in!("kits/python");
pub const RUST_KIT: &[File] = files_in!("kits/rust");
pub const GO_PRODUCT_KIT: &[File] = files_in!("kits/product-go");
pub const PRODUCT_KIT: &[File] = files_in!("kits/product");

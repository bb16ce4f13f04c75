//! Why a run could not begin.

/// A harness failure. Existing records are kept.
#[derive(Debug, thiserror::Error)]
pub enum DriveError {
    /// The guardian cannot be started.
    #[error(transparent)]
    Guardian(#[from] cluster::host::guardian::GuardianError),
    /// The proxies cannot be started.
    #[error(transparent)]
    Network(#[from] cluster::net::NetError),
    /// The scratch directory cannot be created.
    #[error("cannot create a temporary directory: {0}")]
    Scratch(#[source] std::io::Error),
    /// The event loop's runtime cannot be created.
    #[error("cannot start the event loop: {0}")]
    Thread(#[source] std::io::Error),
    /// A record could not be written.
    #[error("cannot record the run: {0}")]
    Record(#[from] results::Error),
    /// The nodes' network namespaces cannot be created.
    #[error(transparent)]
    Namespace(#[from] cluster::net::netns::NamespaceError),
    /// The client program cannot be started.
    #[error("cannot start the client program: {0}")]
    Client(String),
}

//! Why a run could not begin.

/// A harness failure. Existing records are kept.
#[derive(Debug, thiserror::Error)]
pub enum DriveError {
    /// No guardian.
    #[error(transparent)]
    Guardian(#[from] crate::host::guardian::GuardianError),
    /// No network.
    #[error(transparent)]
    Network(#[from] crate::net::NetError),
    /// The scratch directory cannot be created.
    #[error("cannot create a temporary directory: {0}")]
    Scratch(#[source] std::io::Error),
    /// No runtime for the loop.
    #[error("cannot start the event loop: {0}")]
    Thread(#[source] std::io::Error),
    /// A record could not be written.
    #[error("cannot record the run: {0}")]
    Record(#[from] results::Error),
    /// No networks for nodes.
    #[error(transparent)]
    Namespace(#[from] crate::net::netns::NamespaceError),
    /// The program that speaks with nodes for the clients.
    #[error("cannot start the client program: {0}")]
    Client(String),
}

//! The random stream of each client.

use crate::Settings;
use crate::random::{Draw, Stream};

/// One stream per client, indexed by the client's operation number.
pub(crate) struct ClientStreams {
    streams: Vec<Stream>,
    issued: Vec<u64>,
}

/// The inputs for generating one operation.
pub(crate) struct OpContext {
    pub client: usize,
    /// A positive value, unique across clients and operations, and independent of other clients'
    /// progress.
    pub fresh: u64,
    pub draw: Draw,
}

impl ClientStreams {
    pub fn new(settings: &Settings) -> ClientStreams {
        let mut streams = ClientStreams { streams: Vec::new(), issued: vec![0; settings.clients] };
        streams.reseed(settings.seed);
        streams
    }

    /// Switches to this seed for all further operations.
    pub fn reseed(&mut self, seed: u64) {
        let stream = |client: usize| Stream::new(seed, &format!("client-{client}"));
        self.streams = (0..self.issued.len()).map(stream).collect();
    }

    pub fn clients(&self) -> usize {
        self.streams.len()
    }

    /// The context of the client's next operation.
    pub fn take(&mut self, client: usize) -> OpContext {
        let count = self.issued[client];
        self.issued[client] += 1;
        let fresh = count * self.streams.len() as u64 + client as u64 + 1;
        OpContext { client, fresh, draw: self.streams[client].at(count) }
    }
}

//! What each client draws for its operations.

use crate::Settings;
use crate::random::{Draw, Stream};

/// One stream a client; the counter is the client's operation number.
pub(crate) struct Turns {
    streams: Vec<Stream>,
    issued: Vec<u64>,
}

/// A client's next operation, before it is chosen.
pub(crate) struct Turn {
    pub client: usize,
    /// Greater than 0, and unique over all clients and operations, whatever other clients do.
    pub fresh: u64,
    pub draw: Draw,
}

impl Turns {
    pub fn new(settings: &Settings) -> Turns {
        let mut turns = Turns { streams: Vec::new(), issued: vec![0; settings.clients] };
        turns.reseed(settings.seed);
        turns
    }

    /// Draws all further turns from this seed.
    pub fn reseed(&mut self, seed: u64) {
        let stream = |client: usize| Stream::new(seed, &format!("client-{client}"));
        self.streams = (0..self.issued.len()).map(stream).collect();
    }

    /// How many clients there are.
    pub fn clients(&self) -> usize {
        self.streams.len()
    }

    /// The client's next turn.
    pub fn take(&mut self, client: usize) -> Turn {
        let count = self.issued[client];
        self.issued[client] += 1;
        let fresh = count * self.streams.len() as u64 + client as u64 + 1;
        Turn { client, fresh, draw: self.streams[client].at(count) }
    }
}

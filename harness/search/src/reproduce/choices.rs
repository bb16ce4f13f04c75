//! Draws the details of a scenario that a history does not record.

use workloads::random::{Draw, Stream};

/// Random choices. The first scenario of a tactic takes the first option, which is the likeliest.
pub struct Choices {
    pub draw: Draw,
    is_first: bool,
}

impl Choices {
    pub fn new(seed: u64, is_first: bool) -> Choices {
        Choices { draw: Stream::new(seed, "reproduce").at(0), is_first }
    }

    pub fn of<T: Copy>(&mut self, options: &[T]) -> T {
        options[if self.is_first { 0 } else { self.draw.below(options.len() as u64) as usize }]
    }
}

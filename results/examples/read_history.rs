//! Measures the history reader alone. `read_history FILE` prints the number of events, the elapsed
//! seconds and MB/s, separated by tabs.

use std::path::Path;
use std::time::Instant;

use whitewater_results::history::HistoryReader;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let file = std::env::args().nth(1).ok_or("usage: read_history FILE")?;
    let begun = Instant::now();
    let mut reader = HistoryReader::open(Path::new(&file))?;
    let mut events = 0;
    while let Some(piece) = reader.next_piece()? {
        events += piece.len();
    }
    let seconds = begun.elapsed().as_secs_f64();
    let megabytes = std::fs::metadata(&file)?.len() as f64 / 1e6;
    println!("{events}\t{seconds:.3}\t{:.0}", megabytes / seconds);
    Ok(())
}

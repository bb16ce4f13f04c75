//! An external merge sort of records by time.
//!
//! When the buffer is full, it is sorted and spilled as a run to an anonymous temporary file.
//! Reading merges all runs with a binary heap. Sorting takes O(n log n) time, and memory for the
//! buffer plus one read buffer per run.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Cursor, Read, Write};
use std::sync::Arc;

use super::file_part::Part;
use super::limits::SORT_BUFFER_BYTES;

/// The read buffer of each run.
const READ_BYTES: usize = 32 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SortKey {
    pub time: i128,
    /// At equal times, calls sort before returns.
    pub returns: bool,
    /// The operation's ordinal in the file.
    pub operation: u64,
}

impl SortKey {
    fn write(self, out: &mut impl Write) -> io::Result<()> {
        out.write_all(&self.time.to_le_bytes())?;
        out.write_all(&[u8::from(self.returns)])?;
        out.write_all(&self.operation.to_le_bytes())
    }

    /// `None` at the end of the source.
    fn read(source: &mut impl Read) -> io::Result<Option<SortKey>> {
        let mut time = [0; 16];
        let first = loop {
            match source.read(&mut time[..1]) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read?,
            }
        };
        if first == 0 {
            return Ok(None);
        }
        source.read_exact(&mut time[1..])?;
        let (mut returns, mut operation) = ([0], [0; 8]);
        source.read_exact(&mut returns)?;
        source.read_exact(&mut operation)?;
        let (time, operation) = (i128::from_le_bytes(time), u64::from_le_bytes(operation));
        Ok(Some(SortKey { time, returns: returns[0] != 0, operation }))
    }
}

/// Accepts records in any order.
pub(super) struct Sorter {
    /// The key of each buffered record, and its range in `bytes`.
    buffered: Vec<(SortKey, u32, u32)>,
    bytes: Vec<u8>,
    /// The buffer's limit, in bytes.
    buffer_bytes_max: usize,
    disk: Option<Disk>,
}

/// The spilled runs.
struct Disk {
    file: BufWriter<File>,
    /// The end offset of each run.
    ends: Vec<u64>,
}

impl Default for Sorter {
    fn default() -> Sorter {
        Sorter::with_limit(SORT_BUFFER_BYTES)
    }
}

impl Sorter {
    fn with_limit(buffer_bytes_max: usize) -> Sorter {
        Sorter { buffered: Vec::new(), bytes: Vec::new(), buffer_bytes_max, disk: None }
    }

    /// Adds a record.
    ///
    /// # Errors
    /// Spilling to disk failed.
    pub fn add(&mut self, key: SortKey, record: &[u8]) -> io::Result<()> {
        let buffered = self.bytes.len() + size_of_val(self.buffered.as_slice());
        if buffered + record.len() > self.buffer_bytes_max && !self.buffered.is_empty() {
            self.spill().map_err(spill_error)?;
        }
        let start = index(self.bytes.len())?;
        self.bytes.extend_from_slice(record);
        self.buffered.push((key, start, index(self.bytes.len())?));
        Ok(())
    }

    fn spill(&mut self) -> io::Result<()> {
        let mut disk = match self.disk.take() {
            Some(disk) => disk,
            None => Disk { file: BufWriter::new(tempfile::tempfile()?), ends: Vec::new() },
        };
        let start = disk.ends.last().copied().unwrap_or(0);
        let length = self.write_sorted(&mut disk.file)?;
        disk.ends.push(start + length);
        self.disk = Some(disk);
        Ok(())
    }

    /// Drains the buffer in sorted order, and returns the number of bytes written.
    fn write_sorted(&mut self, out: &mut impl Write) -> io::Result<u64> {
        self.buffered.sort_unstable();
        let mut length = 0;
        for (key, start, end) in self.buffered.drain(..) {
            key.write(out)?;
            out.write_all(&(end - start).to_le_bytes())?;
            out.write_all(&self.bytes[start as usize..end as usize])?;
            length += HEAD_BYTES + u64::from(end - start);
        }
        self.bytes.clear();
        Ok(length)
    }

    /// Starts the merge.
    ///
    /// # Errors
    /// The temporary file cannot be written or read.
    pub fn sorted(mut self) -> io::Result<Sorted> {
        let mut last = Vec::new();
        self.write_sorted(&mut last)?;
        let mut runs: Vec<Run> = Vec::new();
        if let Some(Disk { file, ends }) = self.disk {
            let file =
                Arc::new(file.into_inner().map_err(|error| spill_error(error.into_error()))?);
            let mut start = 0;
            for end in ends {
                let part = Part { file: Arc::clone(&file), at: start, end };
                runs.push(Run::new(Box::new(BufReader::with_capacity(READ_BYTES, part))));
                start = end;
            }
        }
        runs.push(Run::new(Box::new(Cursor::new(last))));
        let mut sorted = Sorted { runs, next: BinaryHeap::new(), last_run: None };
        for at in 0..sorted.runs.len() {
            sorted.advance(at)?;
        }
        Ok(sorted)
    }
}

/// The size of a record's key and length.
const HEAD_BYTES: u64 = 16 + 1 + 8 + 4;

/// An offset in the buffer, which is far smaller than 4 GiB.
fn index(length: usize) -> io::Result<u32> {
    u32::try_from(length).map_err(io::Error::other)
}

fn spill_error(error: io::Error) -> io::Error {
    let folder = std::env::temp_dir();
    let problem = format!(
        "sorting the operations by their times needs a temporary file in {}: {error}",
        folder.display()
    );
    io::Error::new(error.kind(), problem)
}

/// The k-way merge of all runs.
pub(super) struct Sorted {
    runs: Vec<Run>,
    /// The head of each run.
    next: BinaryHeap<Reverse<(SortKey, usize)>>,
    /// The run whose record was returned last.
    last_run: Option<usize>,
}

struct Run {
    source: Box<dyn Read + Send>,
    record: Vec<u8>,
}

impl Run {
    fn new(source: Box<dyn Read + Send>) -> Run {
        Run { source, record: Vec::new() }
    }
}

impl Sorted {
    /// The next record; `None` at the end.
    ///
    /// # Errors
    /// The temporary file cannot be read.
    pub fn next(&mut self) -> io::Result<Option<(SortKey, &[u8])>> {
        if let Some(last_run) = self.last_run.take() {
            self.advance(last_run)?;
        }
        let Some(Reverse((key, at))) = self.next.pop() else { return Ok(None) };
        self.last_run = Some(at);
        Ok(Some((key, &self.runs[at].record)))
    }

    /// Reads the next record of a run.
    fn advance(&mut self, at: usize) -> io::Result<()> {
        let Run { source, record } = &mut self.runs[at];
        let Some(key) = SortKey::read(source)? else { return Ok(()) };
        let mut length = [0; 4];
        source.read_exact(&mut length)?;
        record.resize(u32::from_le_bytes(length) as usize, 0);
        source.read_exact(record)?;
        self.next.push(Reverse((key, at)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn records_are_sorted_at_any_buffer_size(
            times in prop::collection::vec((-5_i128..50, any::<bool>(), 0_usize..30), 0..200),
            buffer_bytes_max in 1_usize..8_000,
        ) {
            let mut sorter = Sorter::with_limit(buffer_bytes_max);
            let mut expected = Vec::new();
            for (operation, (time, returns, length)) in (0_u64..).zip(times) {
                let key = SortKey { time, returns, operation };
                let record = vec![operation as u8; length];
                sorter.add(key, &record).unwrap();
                expected.push((key, record));
            }
            expected.sort();
            let mut sorted = sorter.sorted().unwrap();
            for (key, record) in expected {
                prop_assert_eq!(sorted.next().unwrap(), Some((key, &*record)));
            }
            prop_assert_eq!(sorted.next().unwrap(), None);
        }
    }
}

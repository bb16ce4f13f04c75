//! Limits that keep any input from exhausting memory or the stack.

/// The maximum nesting depth of a value. A deeper one is an error on its line.
pub const NESTING_MAX: usize = 64;

/// The length of the prefix that is used for format detection.
pub(super) const FORMAT_BYTES: u64 = 64 << 10;

/// The unit of parallel parsing: large enough to amortise the hand-off, small enough that a chunk
/// and its events stay in a core's cache.
pub(super) const CHUNK_BYTES: usize = 256 << 10;

/// The maximum total size of queued chunks. A line that exceeds it is queued alone.
pub(super) const IN_FLIGHT_BYTES_MAX: usize = 16 << 20;

/// Queued chunks per parser thread.
pub(super) const CHUNKS_PER_THREAD: usize = 2;

/// The number of bytes of a pipe that are buffered to detect the key layout.
pub const PIPE_BYTES_HELD: usize = 64 << 20;

/// The memory that the sorter may use before it spills to disk.
pub(super) const SORT_BUFFER_BYTES: usize = 16 << 20;

/// The maximum number of interned operation names. Real histories have only a handful.
pub(super) const NAMES_MAX: usize = 64;

/// Slots in the cache of recent strings.
pub(super) const TEXT_CACHE_SLOTS: usize = 256;

/// The maximum length of an interned string.
pub(super) const SHARED_TEXT_BYTES_MAX: usize = 32;

/// The maximum number of files in an archive. Jepsen stores with node logs have a few thousand.
pub const ARCHIVE_FILES_MAX: usize = 100_000;

/// The maximum total size of the unpacked entries.
pub const ARCHIVE_BYTES_MAX: u64 = 16 << 30;

/// Linux's `PATH_MAX`.
pub(super) const ARCHIVE_NAME_BYTES_MAX: usize = 4096;

/// The maximum directory depth in an archive.
pub(super) const ARCHIVE_DEPTH_MAX: usize = 100;

/// The maximum size of a tar entry's headers, including long names and pax records.
pub(super) const TAR_HEADER_BYTES_MAX: u64 = 1 << 20;

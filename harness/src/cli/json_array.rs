//! A streamed JSON array. Each element is flushed at once, and any orderly exit closes the array.

use std::io::Write;
use std::sync::{Arc, Mutex, PoisonError, TryLockError};
use std::time::{Duration, Instant};

use serde::Serialize;

/// How long closing waits for a write in progress. That write never ends if the reader has stopped
/// reading.
const CLOSING_MAX: Duration = Duration::from_secs(1);

/// A handle to the array. All clones write to the same array.
#[derive(Clone)]
pub struct JsonArray(Arc<Mutex<State>>);

struct State {
    out: Box<dyn Write + Send>,
    elements: u64,
    is_closed: bool,
}

impl JsonArray {
    /// An empty array that writes to `out`.
    pub fn new(out: impl Write + Send + 'static) -> JsonArray {
        JsonArray(Arc::new(Mutex::new(State { out: Box::new(out), elements: 0, is_closed: false })))
    }

    /// Writes an element, unless the array is closed.
    ///
    /// # Errors
    /// The write failed.
    pub fn push(&self, element: &impl Serialize) -> std::io::Result<()> {
        let text = serde_json::to_string_pretty(element)?.replace('\n', "\n  ");
        let text = cluster::secrets::seen::mask().json(&text);

        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if state.is_closed {
            return Ok(());
        }
        let before = if state.elements == 0 { "[" } else { "," };
        state.elements += 1;
        state.out.write_all(format!("{before}\n  {text}").as_bytes())?;
        state.out.flush()
    }

    /// Closes the array. Idempotent.
    ///
    /// # Errors
    /// The write failed.
    pub fn close(&self) -> std::io::Result<()> {
        let began = Instant::now();
        let mut state = loop {
            match self.0.try_lock() {
                Ok(state) => break state,
                Err(TryLockError::Poisoned(state)) => break state.into_inner(),
                Err(TryLockError::WouldBlock) if began.elapsed() < CLOSING_MAX => {
                    std::thread::sleep(Duration::from_millis(1));
                }
                Err(TryLockError::WouldBlock) => return Ok(()),
            }
        };
        if std::mem::replace(&mut state.is_closed, true) {
            return Ok(());
        }
        let end: &[u8] = if state.elements == 0 { b"[]\n" } else { b"\n]\n" };
        state.out.write_all(end)?;
        state.out.flush()
    }
}

/// Closes an array when it is dropped, also by a panic.
pub struct ClosedAtEnd(pub JsonArray);

impl Drop for ClosedAtEnd {
    fn drop(&mut self) {
        // Ignore a write error here. Callers that need the error close the array explicitly.
        let _ = self.0.close();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    #[derive(Clone, Default)]
    struct Shared(Arc<Mutex<Vec<u8>>>);

    impl Write for Shared {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().extend(bytes);
            Ok(bytes.len())
        }
        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    fn written(to: &Shared) -> String {
        String::from_utf8(to.0.lock().unwrap().clone()).unwrap()
    }

    #[test]
    fn it_reads_like_an_array_that_was_written_at_once() {
        for count in 0..3 {
            let elements: Vec<Json> =
                (0..count).map(|at| json!({ "at": at, "text": "a\nb", "list": [1, {}] })).collect();
            let out = Shared::default();
            let array = JsonArray::new(out.clone());
            for (at, element) in elements.iter().enumerate() {
                array.push(element).unwrap();
                let so_far: Vec<Json> = serde_json::from_str(&(written(&out) + "]")).unwrap();
                assert_eq!(so_far, elements[..=at], "each is there at once");
            }
            array.close().unwrap();
            array.close().unwrap();
            array.push(&1).unwrap();
            assert_eq!(written(&out), serde_json::to_string_pretty(&elements).unwrap() + "\n");
        }
    }

    #[test]
    fn a_panic_closes_it() {
        let out = Shared::default();
        let array = JsonArray::new(out.clone());
        let closed = ClosedAtEnd(array.clone());
        let done = std::panic::catch_unwind(std::panic::AssertUnwindSafe(move || {
            closed.0.push(&1).unwrap();
            panic!("on purpose");
        }));
        assert!(done.is_err());
        assert_eq!(serde_json::from_str::<Json>(&written(&out)).unwrap(), json!([1]));
    }
}

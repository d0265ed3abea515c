//! An unbounded, file-backed pipe between two threads.
//!
//! The source disconnects a replica whose output buffer grows too large. All data is therefore read from it immediately,
//! however far the target lags.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::embedded::sys;

/// One end of a file-backed pipe. A clone serves as the other end.
#[derive(Clone)]
pub struct Spool(Arc<(Mutex<SpoolState>, Condvar)>);

struct SpoolState {
    file: File,
    read: u64,
    written: u64,
    close_reason: Option<io::Error>,
}

impl Spool {
    /// Creates the backing file and unlinks it at once, so that nothing is left behind however the process exits.
    pub fn create(path: &Path) -> io::Result<Self> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(path)?;
        fs::remove_file(path)?;
        let state = SpoolState {
            file,
            read: 0,
            written: 0,
            close_reason: None,
        };
        Ok(Self(Arc::new((Mutex::new(state), Condvar::new()))))
    }

    /// Whether the other end has been dropped.
    pub fn is_abandoned(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    pub fn write(&self, bytes: &[u8]) -> io::Result<()> {
        let (state, changed) = &*self.0;
        let mut state = state.lock();
        if state.read == state.written {
            (state.read, state.written) = (0, 0);
        }
        let written = sys::write_all_at(&state.file, bytes, state.written);
        written.map_err(|error| {
            io::Error::other(format!(
                "cannot buffer received data in the --state directory: {error}"
            ))
        })?;
        state.written += bytes.len() as u64;
        changed.notify_one();
        Ok(())
    }

    /// Closes the spool. The reader receives `error` after the last byte.
    pub fn close(&self, error: io::Error) {
        let (state, changed) = &*self.0;
        state.lock().close_reason = Some(error);
        changed.notify_one();
    }

    /// Reads up to `max_bytes`. Returns an empty buffer if no data arrives within `timeout`.
    pub fn read(&self, max_bytes: usize, timeout: Duration) -> io::Result<Vec<u8>> {
        let (state, changed) = &*self.0;
        let mut state = state.lock();
        changed.wait_while_for(
            &mut state,
            |state| state.read == state.written && state.close_reason.is_none(),
            timeout,
        );
        let len = (state.written - state.read).min(max_bytes as u64);
        if let (0, Some(error)) = (len, &state.close_reason) {
            return Err(io::Error::new(error.kind(), error.to_string()));
        }
        let bytes = sys::read_exact_at(&state.file, state.read, len as usize)?;
        state.read += len;
        Ok(bytes)
    }
}

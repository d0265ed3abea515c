//! A pipe between two threads that is never full, as it lies in a file.
//!
//! The source disconnects a replica for which it has to buffer much. So everything is taken from it at once, however
//! far behind the target is.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::sys;

/// One end of it; a clone is the other.
#[derive(Clone)]
pub struct Spool(Arc<(Mutex<Content>, Condvar)>);

struct Content {
    file: File,
    read: u64,
    written: u64,
    /// Why nothing more is written.
    end: Option<io::Error>,
}

impl Spool {
    /// Makes the file and removes its name, so that nothing is left however the process ends.
    pub fn create(path: &Path) -> io::Result<Self> {
        let file = File::options()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(path)?;
        fs::remove_file(path)?;
        let content = Content {
            file,
            read: 0,
            written: 0,
            end: None,
        };
        Ok(Self(Arc::new((Mutex::new(content), Condvar::new()))))
    }

    /// Whether the other end has been dropped.
    pub fn is_abandoned(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    pub fn write(&self, bytes: &[u8]) -> io::Result<()> {
        let (content, changed) = &*self.0;
        let mut content = content.lock();
        if content.read == content.written {
            (content.read, content.written) = (0, 0);
        }
        let written = sys::write_all_at(&content.file, bytes, content.written);
        written.map_err(|error| {
            io::Error::other(format!(
                "cannot buffer received data in the --state directory: {error}"
            ))
        })?;
        content.written += bytes.len() as u64;
        changed.notify_one();
        Ok(())
    }

    /// Has the reader get `why` behind the last byte.
    pub fn close(&self, why: io::Error) {
        let (content, changed) = &*self.0;
        content.lock().end = Some(why);
        changed.notify_one();
    }

    /// Up to `bytes_max` of the next bytes; none if there are none within `patience`.
    pub fn read(&self, bytes_max: usize, patience: Duration) -> io::Result<Vec<u8>> {
        let (content, changed) = &*self.0;
        let mut content = content.lock();
        changed.wait_while_for(
            &mut content,
            |content| content.read == content.written && content.end.is_none(),
            patience,
        );
        let len = (content.written - content.read).min(bytes_max as u64);
        if let (0, Some(why)) = (len, &content.end) {
            return Err(io::Error::new(why.kind(), why.to_string()));
        }
        let bytes = sys::read_exact_at(&content.file, content.read, len as usize)?;
        content.read += len;
        Ok(bytes)
    }
}

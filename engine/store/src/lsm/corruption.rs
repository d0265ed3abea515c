//! Records and logs corruption that any read detects in an SSTable or a values file.

use parking_lot::Mutex;

use crate::sorted::SortedMap;
use crate::{Error, ErrorKind, Object};

/// The corruption that reads have detected since the store was opened.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Corruption {
    /// Number of reads that found corrupt or missing data.
    pub reads: u64,
    /// The first error in each affected file that the store still uses.
    pub files: Vec<Error>,
}

/// The first error and the number of failed reads of each file.
#[derive(Debug, Default)]
pub(crate) struct CorruptReads(Mutex<SortedMap<u64, (Error, u64)>>);

impl CorruptReads {
    /// Records `error` from a read of `file` if it indicates corruption, and returns the error.
    #[cold]
    pub(crate) fn record(&self, file: u64, error: Error) -> Error {
        if !matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::Missing) {
            return error;
        }
        let error = error.on(Object::Table(file));
        let mut files = self.0.lock();
        let (first, earlier_reads) = files.remove(&file).unwrap_or_else(|| (error.clone(), 0));
        let reads = earlier_reads + 1;
        files.insert(file, (first, reads));
        drop(files);
        // A client may retry the read indefinitely, so log only the 1st, 10th, 100th failure and so on.
        if reads == 10_u64.pow(reads.ilog10()) {
            tracing::error!(%error, reads, "read corrupt data; check the disk and verify the store");
        }
        error
    }

    pub(crate) fn summary(&self, is_in_use: impl Fn(u64) -> bool) -> Corruption {
        let mut summary = Corruption::default();
        for (&file, (first, reads)) in self.0.lock().iter() {
            summary.reads += reads;
            summary.files.extend(is_in_use(file).then(|| first.clone()));
        }
        summary
    }
}

//! Reloads files when they change, so that credentials can be rotated while the node runs.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use crate::server::failure::Failure;

/// The minimum interval between checks of the files, so that incoming connections cannot keep the disk busy.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The path and contents of a credential file.
pub(crate) struct FileContent {
    pub(crate) path: PathBuf,
    pub(crate) bytes: Zeroizing<Vec<u8>>,
}

/// Parses the contents of credential files into a `T`.
pub(crate) trait Parser<T>:
    Fn(&[FileContent]) -> Result<T, Failure> + Send + Sync + 'static
{
}

impl<T, F: Fn(&[FileContent]) -> Result<T, Failure> + Send + Sync + 'static> Parser<T> for F {}

/// A value that is parsed from files and reloaded when they change. Invalid contents leave the previous value in place.
pub(crate) struct Reloadable<T> {
    /// The name of the credentials in log messages, such as `cluster bus`.
    label: &'static str,
    files: Vec<PathBuf>,
    parse: Box<dyn Parser<T>>,
    latest: Mutex<CachedValue<T>>,
}

struct CachedValue<T> {
    value: Arc<T>,
    /// The digest of the contents at the last check, or `None` if there were none to read.
    digest: Option<[u8; 32]>,
    checked_at: Instant,
}

impl<T> Reloadable<T> {
    /// Wraps a constant value that has no backing files.
    pub(crate) fn fixed(value: T, parse: impl Parser<T>) -> Self {
        Self::new("its", Vec::new(), parse, value, None)
    }

    pub(crate) fn read(
        label: &'static str,
        files: Vec<PathBuf>,
        parse: impl Parser<T>,
    ) -> Result<Self, Failure> {
        let contents = read(&files)?;
        let value = parse(&contents)?;
        let digest = digest(&contents);
        Ok(Self::new(label, files, parse, value, Some(digest)))
    }

    fn new(
        label: &'static str,
        files: Vec<PathBuf>,
        parse: impl Parser<T>,
        value: T,
        digest: Option<[u8; 32]>,
    ) -> Self {
        Self {
            label,
            files,
            parse: Box::new(parse),
            latest: Mutex::new(CachedValue {
                value: Arc::new(value),
                digest,
                checked_at: Instant::now(),
            }),
        }
    }

    /// Returns the current value, after reloading it if a check is due. Unreadable or invalid files count as unchanged.
    pub(crate) fn current(&self) -> Arc<T> {
        let mut latest = self.latest.lock();
        if !self.files.is_empty() && latest.checked_at.elapsed() >= CHECK_INTERVAL {
            latest.checked_at = Instant::now();
            self.reload(&mut latest);
        }
        Arc::clone(&latest.value)
    }

    fn reload(&self, latest: &mut CachedValue<T>) {
        let contents = read(&self.files);
        let digest = contents.as_deref().ok().map(digest);
        if digest == latest.digest {
            return;
        }
        // Record the digest even on failure, so that the same error is logged only once.
        latest.digest = digest;
        match contents.and_then(|contents| (self.parse)(&contents)) {
            Ok(value) => {
                latest.value = Arc::new(value);
                tracing::info!(files = ?self.files, "reloaded {} credentials", self.label);
            }
            Err(Failure { message, remedy }) => {
                tracing::warn!(
                    "cannot reload {} credentials, keeping the previous ones: {message}; {remedy}",
                    self.label
                );
            }
        }
    }
}

fn read(files: &[PathBuf]) -> Result<Vec<FileContent>, Failure> {
    files.iter().map(|file| FileContent::read(file)).collect()
}

impl FileContent {
    pub(crate) fn read(file: &Path) -> Result<Self, Failure> {
        let bytes = std::fs::read(file).map_err(|error| Failure::from_read(&error, file))?;
        Ok(Self {
            path: file.to_owned(),
            bytes: Zeroizing::new(bytes),
        })
    }
}

fn digest(contents: &[FileContent]) -> [u8; 32] {
    let mut digest = Sha256::new();
    for content in contents {
        digest.update((content.bytes.len() as u64).to_le_bytes());
        digest.update(content.bytes.as_slice());
    }
    digest.finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_number(contents: &[FileContent]) -> Result<u64, Failure> {
        let text = String::from_utf8_lossy(&contents[0].bytes);
        let invalid = |_| Failure::new("not a number", "write a number");
        text.trim().parse().map_err(invalid)
    }

    impl<T> Reloadable<T> {
        /// Expires the check interval, so that the next access checks the files.
        pub(crate) fn expire_check_interval(&self) {
            let before = Instant::now().checked_sub(CHECK_INTERVAL).unwrap();
            self.latest.lock().checked_at = before;
        }
    }

    #[test]
    fn a_changed_file_is_reloaded_only_if_valid() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("number");
        std::fs::write(&file, "1").unwrap();
        let reloadable = Reloadable::read("a test's", vec![file.clone()], parse_number).unwrap();
        for (written, expected) in [("2", 2), ("none", 2), ("none", 2), ("3", 3)] {
            std::fs::write(&file, written).unwrap();
            reloadable.expire_check_interval();
            assert_eq!(*reloadable.current(), expected);
        }
        std::fs::remove_file(&file).unwrap();
        reloadable.expire_check_interval();
        assert_eq!(*reloadable.current(), 3);
    }

    #[test]
    fn file_checks_are_rate_limited() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("number");
        std::fs::write(&file, "1").unwrap();
        let reloadable = Reloadable::read("a test's", vec![file.clone()], parse_number).unwrap();
        std::fs::write(&file, "2").unwrap();
        // No time has elapsed since an instant in the future, however slowly the test runs.
        reloadable.latest.lock().checked_at = Instant::now() + Duration::from_secs(3600);
        assert_eq!(*reloadable.current(), 1);
        reloadable.expire_check_interval();
        let start = Instant::now();
        assert_eq!(*reloadable.current(), 2);
        // The check has restarted the interval.
        assert!(reloadable.latest.lock().checked_at >= start);
    }
}

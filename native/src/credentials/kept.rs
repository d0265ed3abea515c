//! Files that are read again when they have changed, so that credentials can be replaced while the node runs.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use crate::failure::Failure;

/// How often files are looked at, at most: connections that arrive must not keep the disk busy.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// A file that was read.
pub(crate) struct Content {
    pub(crate) file: PathBuf,
    pub(crate) bytes: Zeroizing<Vec<u8>>,
}

/// Turns the contents of files into what they are for.
pub(crate) trait Make<T>:
    Fn(&[Content]) -> Result<T, Failure> + Send + Sync + 'static
{
}

impl<T, F: Fn(&[Content]) -> Result<T, Failure> + Send + Sync + 'static> Make<T> for F {}

/// What files hold, or held when they last made sense.
pub(crate) struct Kept<T> {
    /// Whose they are, as in `the bus's`.
    whose: &'static str,
    files: Vec<PathBuf>,
    make: Box<dyn Make<T>>,
    latest: Mutex<Latest<T>>,
}

struct Latest<T> {
    value: Arc<T>,
    /// Of the contents that were last looked at.
    digest: Option<[u8; 32]>,
    looked: Instant,
}

impl<T> Kept<T> {
    /// Something that is in no file, and stays as it is.
    pub(crate) fn fixed(value: T, make: impl Make<T>) -> Self {
        Self::new("its", Vec::new(), make, value, None)
    }

    /// What the files hold now.
    pub(crate) fn read(
        whose: &'static str,
        files: Vec<PathBuf>,
        make: impl Make<T>,
    ) -> Result<Self, Failure> {
        let contents = read(&files)?;
        let value = make(&contents)?;
        let digest = digest(&contents);
        Ok(Self::new(whose, files, make, value, Some(digest)))
    }

    fn new(
        whose: &'static str,
        files: Vec<PathBuf>,
        make: impl Make<T>,
        value: T,
        digest: Option<[u8; 32]>,
    ) -> Self {
        Self {
            whose,
            files,
            make: Box::new(make),
            latest: Mutex::new(Latest {
                value: Arc::new(value),
                digest,
                looked: Instant::now(),
            }),
        }
    }

    /// What the files hold, or held: one that cannot be read, or makes no sense, is as if it had not changed.
    pub(crate) fn current(&self) -> Arc<T> {
        let mut latest = self.latest.lock();
        if !self.files.is_empty() && latest.looked.elapsed() >= LOOK_EVERY {
            latest.looked = Instant::now();
            self.look(&mut latest);
        }
        Arc::clone(&latest.value)
    }

    fn look(&self, latest: &mut Latest<T>) {
        let contents = read(&self.files);
        let digest = contents.as_deref().ok().map(digest);
        if digest == latest.digest {
            return;
        }
        // What does not change is said once.
        latest.digest = digest;
        match contents.and_then(|contents| (self.make)(&contents)) {
            Ok(value) => {
                latest.value = Arc::new(value);
                tracing::info!(files = ?self.files, "reloaded {} credentials", self.whose);
            }
            Err(Failure { what, remedy }) => {
                tracing::warn!(
                    "cannot reload {} credentials, keeping the previous ones: {what}; {remedy}",
                    self.whose
                );
            }
        }
    }
}

fn read(files: &[PathBuf]) -> Result<Vec<Content>, Failure> {
    files.iter().map(|file| Content::read(file)).collect()
}

impl Content {
    /// Reads a file.
    pub(crate) fn read(file: &Path) -> Result<Self, Failure> {
        let bytes = std::fs::read(file).map_err(|error| Failure::of_read(&error, file))?;
        Ok(Self {
            file: file.to_owned(),
            bytes: Zeroizing::new(bytes),
        })
    }
}

fn digest(contents: &[Content]) -> [u8; 32] {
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

    fn number(contents: &[Content]) -> Result<u64, Failure> {
        let text = String::from_utf8_lossy(&contents[0].bytes);
        text.trim()
            .parse()
            .map_err(|_| Failure::new("It is no number.", "Write one"))
    }

    impl<T> Kept<T> {
        /// As if the files had not been looked at for a while.
        pub(crate) fn forget_look(&self) {
            let before = Instant::now().checked_sub(LOOK_EVERY).unwrap();
            self.latest.lock().looked = before;
        }
    }

    #[test]
    fn a_file_is_read_again_when_it_has_changed_and_makes_sense() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("number");
        std::fs::write(&file, "1").unwrap();
        let kept = Kept::read("a test's", vec![file.clone()], number).unwrap();
        for (written, expected) in [("2", 2), ("none", 2), ("none", 2), ("3", 3)] {
            std::fs::write(&file, written).unwrap();
            kept.forget_look();
            assert_eq!(*kept.current(), expected);
        }
        std::fs::remove_file(&file).unwrap();
        kept.forget_look();
        assert_eq!(*kept.current(), 3);
    }

    #[test]
    fn files_are_not_looked_at_all_the_time() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("number");
        std::fs::write(&file, "1").unwrap();
        let kept = Kept::read("a test's", vec![file.clone()], number).unwrap();
        std::fs::write(&file, "2").unwrap();
        let began = kept.latest.lock().looked;
        // Unless the machine has slept in between.
        if began.elapsed() < LOOK_EVERY / 2 {
            assert_eq!(*kept.current(), 1);
        }
    }
}

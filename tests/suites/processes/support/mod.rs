//! Helpers that several suites share. Unlike the harness in tests/rig, most of them panic instead of returning an error.

pub mod cli;
mod client;
mod fixtures;
mod lcg;
mod raw;

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, SystemTime};
use std::{env, fs, io};

use trilith_tests::cluster::poll_for;
use trilith_tests::namespaces::{NamespaceStatus, enter};
use trilith_tests::skip;

pub use cli::{CommandExt, output_text, tool};
pub use client::{ClientExt, all_ok, is_error, render, split_args};
pub use fixtures::{KillOnDrop, TempCluster, start_error};
pub use lcg::Lcg;
pub use raw::{RawClient, read_until_closed, scrape};

/// Assertions on output and logs, which show the whole text when they fail.
pub trait TextExt: AsRef<str> {
    #[track_caller]
    fn assert_contains(&self, parts: &[&str]) {
        let text = self.as_ref();
        for part in parts {
            assert!(text.contains(part), "{part:?} is missing:\n{text}");
        }
    }

    #[track_caller]
    fn assert_lacks(&self, parts: &[&str]) {
        let text = self.as_ref();
        for part in parts {
            assert!(!text.contains(part), "{part:?} is present:\n{text}");
        }
    }
}

impl TextExt for str {}

/// Sets the flag that stops a test's threads when dropped, including when the test panics.
pub struct StopGuard<'a>(pub &'a AtomicBool);

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

/// Polls until `condition` holds, and panics on a timeout.
#[track_caller]
pub fn wait_until(description: &str, timeout: Duration, mut condition: impl FnMut() -> bool) {
    poll_for(description, timeout, || condition().then_some(())).unwrap();
}

/// Runs a test in its own Linux namespaces, or skips it if they are unavailable.
pub fn in_namespaces(test: impl FnOnce()) {
    match enter().unwrap() {
        NamespaceStatus::Inside => test(),
        NamespaceStatus::Done => {}
        NamespaceStatus::Unavailable(reason) => skip(reason),
    }
}

/// Whether `TRILITH_LONG` selects the long variants of the tests.
pub fn is_long() -> bool {
    env::var_os("TRILITH_LONG").is_some()
}

/// Returns the Unix time in milliseconds.
pub fn now_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64
}

pub fn to_str(path: &Path) -> &str {
    path.to_str().expect("test paths are UTF-8")
}

/// Copies a directory recursively.
pub fn copy_dir(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let to = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_dir(&entry.path(), &to)?;
        } else {
            fs::copy(entry.path(), &to)?;
        }
    }
    Ok(())
}

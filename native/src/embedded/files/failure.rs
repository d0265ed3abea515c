//! Converts I/O errors into the engine's errors, with advice.

use std::io;

use trilith::{Error, ErrorKind};

use super::data_dir::DirectoryLost;
use crate::embedded::sys;

/// Error numbers for which `std` has no kind. They are the same on every Unix.
const EIO: i32 = 5;
const ENFILE: i32 = 23;

/// Converts an I/O error into the engine's error. `context` describes the operation that failed.
pub(crate) fn failure(context: &'static str, error: &io::Error) -> Error {
    let detail = match advice_for(error) {
        Some(advice) => format!("{error}; {advice}"),
        None => error.to_string(),
    };
    Error::new(kind_of(error), context, detail)
}

fn kind_of(error: &io::Error) -> ErrorKind {
    let cause = error.get_ref();
    if cause.is_some_and(|cause| cause.is::<DirectoryLost>()) {
        return ErrorKind::Lost;
    }
    if sys::is_out_of_descriptors(error) {
        return ErrorKind::OutOfDescriptors;
    }
    match error.kind() {
        // A file that has reached its size limit is treated like a full disk.
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge => {
            ErrorKind::Full
        }
        io::ErrorKind::NotFound => ErrorKind::Missing,
        io::ErrorKind::UnexpectedEof => ErrorKind::Corrupt,
        _ => ErrorKind::Failed,
    }
}

/// Returns the remedy for `error`, if its cause implies one.
fn advice_for(error: &io::Error) -> Option<&'static str> {
    let errno = error.raw_os_error().filter(|_| cfg!(unix));
    Some(match error.kind() {
        _ if errno == Some(ENFILE) => {
            "raise the system-wide limit on open files (fs.file-max on Linux)"
        }
        _ if sys::is_out_of_descriptors(error) => {
            "raise the limit on open files (ulimit -n, LimitNOFILE)"
        }
        _ if errno == Some(EIO) => "check the disk and the kernel log",
        io::ErrorKind::PermissionDenied => {
            "check the owner and permissions of the directory and its files"
        }
        io::ErrorKind::ReadOnlyFilesystem => {
            "remount the file system read-write or use another directory"
        }
        io::ErrorKind::NotADirectory => "check that the path is a directory",
        io::ErrorKind::StorageFull => "free disk space or inodes",
        io::ErrorKind::QuotaExceeded => "delete files or raise the disk quota",
        io::ErrorKind::FileTooLarge => "raise the file size limit (ulimit -f, LimitFSIZE)",
        _ => return None,
    })
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn advice_fits_the_cause() {
        for (errno, kind, advice) in [
            (Errno::MFILE, ErrorKind::OutOfDescriptors, "ulimit -n"),
            (Errno::NFILE, ErrorKind::OutOfDescriptors, "system-wide"),
            (Errno::ACCESS, ErrorKind::Failed, "permissions"),
            (Errno::ROFS, ErrorKind::Failed, "remount"),
            (Errno::NOTDIR, ErrorKind::Failed, "is a directory"),
            (Errno::IO, ErrorKind::Failed, "kernel log"),
            (Errno::NOSPC, ErrorKind::Full, "disk space"),
            (Errno::DQUOT, ErrorKind::Full, "disk quota"),
            (Errno::FBIG, ErrorKind::Full, "ulimit -f"),
        ] {
            let cause = io::Error::from_raw_os_error(errno.raw_os_error());
            let error = failure("opening the file", &cause);
            assert_eq!(error.kind(), kind, "{error}");
            let suffix = error.detail().strip_prefix(&format!("{cause}; ")).unwrap();
            assert!(suffix.contains(advice), "{error}");
            assert_eq!(suffix.contains("permissions"), errno == Errno::ACCESS);
            assert_eq!(suffix.contains("ulimit -n"), errno == Errno::MFILE);
        }
    }

    #[test]
    fn other_errors_get_no_advice() {
        let cause = io::Error::from_raw_os_error(Errno::INVAL.raw_os_error());
        assert_eq!(failure("writing", &cause).detail(), cause.to_string());
    }

    #[test]
    fn opening_a_file_as_a_store_gives_advice() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let error = crate::open(file.path()).err().unwrap();
        assert!(error.detail().ends_with("is a directory"), "{error}");
    }
}

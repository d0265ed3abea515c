//! File and process operations on Windows.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::windows::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

/// Opens a symbolic link itself rather than its target, so that it can be rejected as with `O_NOFOLLOW`.
const FILE_FLAG_OPEN_REPARSE_POINT: u32 = 0x0020_0000;

/// Opens an existing file. Rejects a symbolic link.
pub(crate) fn open(path: &Path, writable: bool) -> io::Result<File> {
    let file = OpenOptions::new()
        .read(true)
        .write(writable)
        .custom_flags(FILE_FLAG_OPEN_REPARSE_POINT)
        .open(path)?;
    if file.metadata()?.is_symlink() {
        return Err(io::Error::other("symbolic links are not allowed"));
    }
    Ok(file)
}

/// Creates or truncates a file. It inherits its access control list from its directory.
#[cfg(feature = "server")]
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    File::create(path)
}

/// Creates a directory. It inherits its access control list from its parent.
#[cfg(feature = "operate")]
pub(crate) fn create_private_dir(path: &Path) -> io::Result<()> {
    std::fs::create_dir(path)
}

pub(crate) fn write_all_at(file: &File, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        match file.seek_write(bytes, offset) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                bytes = &bytes[written..];
                offset += written as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Reads exactly `len` bytes at `offset`, or fails with `UnexpectedEof`.
pub(crate) fn read_exact_at(file: &File, offset: u64, len: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; len];
    let mut filled = 0;
    while filled < len {
        match file.seek_read(&mut bytes[filled..], offset + filled as u64) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(read) => filled += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(bytes)
}

/// No-op: a directory inherits the access control list of its parent.
#[cfg(feature = "operate")]
pub(crate) fn make_private_dir(_path: &Path) -> io::Result<()> {
    Ok(())
}

/// No-op: NTFS journals directory entries itself.
pub(crate) fn sync_dir(_path: &Path) -> io::Result<()> {
    Ok(())
}

/// Returns `u64::MAX`: a store cannot reach the limit on handles.
pub(crate) fn descriptor_limit() -> u64 {
    u64::MAX
}

/// Whether the process has too many open files.
pub(crate) fn is_out_of_descriptors(error: &io::Error) -> bool {
    const ERROR_TOO_MANY_OPEN_FILES: i32 = 4;
    error.raw_os_error() == Some(ERROR_TOO_MANY_OPEN_FILES)
}

/// Returns `None`: std cannot query free space.
#[cfg(feature = "server")]
pub(crate) fn free_bytes(_path: &Path) -> io::Result<Option<u64>> {
    Ok(None)
}

/// Whether an open failed because another process has exclusive access to the file.
pub(crate) fn is_sharing_violation(error: &io::Error) -> bool {
    const ERROR_SHARING_VIOLATION: i32 = 32;
    error.raw_os_error() == Some(ERROR_SHARING_VIOLATION)
}

/// Returns `false`: std cannot check whether a process exists.
pub(crate) fn is_running(_pid: u32) -> bool {
    false
}

/// Aborts this process.
pub(crate) fn kill_this_process() -> ! {
    std::process::abort()
}

/// No-op: the child outlives this process, so the caller must terminate it.
#[cfg(feature = "operate")]
pub(crate) fn exit_with_parent(_command: &mut std::process::Command) {}

/// Kills a child: Windows has no equivalent of SIGTERM.
#[cfg(feature = "operate")]
pub(crate) fn terminate(child: &mut std::process::Child) -> io::Result<()> {
    child.kill()
}

/// No-op: files inherit the permissions of their directory.
#[cfg(feature = "operate")]
pub(crate) fn chown_to_dir_owner(_directory: &Path, _file: &File) -> io::Result<()> {
    Ok(())
}

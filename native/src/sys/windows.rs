//! Files on Windows.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::windows::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

/// Opens the link itself where the path names one, as `O_NOFOLLOW` does by failing.
const FILE_FLAG_OPEN_REPARSE_POINT: u32 = 0x0020_0000;

/// Opens an existing file; a symbolic link is refused.
pub(crate) fn open(path: &Path, to_write: bool) -> io::Result<File> {
    let file = OpenOptions::new()
        .read(true)
        .write(to_write)
        .custom_flags(FILE_FLAG_OPEN_REPARSE_POINT)
        .open(path)?;
    if file.metadata()?.is_symlink() {
        return Err(io::Error::other("symbolic links are not allowed"));
    }
    Ok(file)
}

/// Makes a file, or empties it: its directory decides which users can read it.
#[cfg(feature = "server")]
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    File::create(path)
}

/// Makes a directory: the one that it lies in decides which users can look into it.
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

/// Exactly `len` bytes, or `UnexpectedEof`.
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

/// A directory inherits the access control list of its parent.
#[cfg(feature = "operate")]
pub(crate) fn make_private_dir(_path: &Path) -> io::Result<()> {
    Ok(())
}

/// NTFS journals its names itself; there is nothing to sync.
pub(crate) fn sync_dir(_path: &Path) -> io::Result<()> {
    Ok(())
}

/// Handles have no limit that a store could reach.
pub(crate) fn descriptor_limit() -> u64 {
    u64::MAX
}

/// Whether the process has too many open files.
pub(crate) fn is_out_of_descriptors(error: &io::Error) -> bool {
    const ERROR_TOO_MANY_OPEN_FILES: i32 = 4;
    error.raw_os_error() == Some(ERROR_TOO_MANY_OPEN_FILES)
}

/// std does not tell.
#[cfg(feature = "server")]
pub(crate) fn room(_path: &Path) -> io::Result<Option<u64>> {
    Ok(None)
}

/// Whether a file could not be opened because another process has it for itself.
pub(crate) fn is_shut_by_others(error: &io::Error) -> bool {
    const ERROR_SHARING_VIOLATION: i32 = 32;
    error.raw_os_error() == Some(ERROR_SHARING_VIOLATION)
}

/// std does not tell.
pub(crate) fn is_running(_pid: u32) -> bool {
    false
}

/// Ends this process at once.
pub(crate) fn kill_this_process() -> ! {
    std::process::abort()
}

/// A child does not end with this process: the code that starts it has to end it.
#[cfg(feature = "operate")]
pub(crate) fn tie_to_this_process(_command: &mut std::process::Command) {}

/// Ends a child: it cannot be asked to stop.
#[cfg(feature = "operate")]
pub(crate) fn terminate(child: &mut std::process::Child) -> io::Result<()> {
    child.kill()
}

/// Files have the rights of their directory.
#[cfg(feature = "operate")]
pub(crate) fn give_to_owner_of(_directory: &Path, _file: &File) -> io::Result<()> {
    Ok(())
}

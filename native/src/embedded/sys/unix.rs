//! File and process operations on Unix.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
#[cfg(feature = "server")]
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Once;

use rustix::buffer::spare_capacity;
#[cfg(feature = "server")]
use rustix::fs::OFlags;
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

/// Opens an existing file. Rejects a symbolic link.
#[cfg(feature = "server")]
pub(crate) fn open(path: &Path, writable: bool) -> io::Result<File> {
    File::options()
        .read(true)
        .write(writable)
        .custom_flags(OFlags::NOFOLLOW.bits() as i32)
        .open(path)
}

/// Creates or truncates a file. A new file is accessible only to its owner. Rejects a symbolic link.
#[cfg(feature = "server")]
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .custom_flags(OFlags::NOFOLLOW.bits() as i32)
        .open(path)
}

/// Creates a directory that only its owner can access.
#[cfg(feature = "operate")]
pub(crate) fn create_private_dir(path: &Path) -> io::Result<()> {
    use std::os::unix::fs::DirBuilderExt;
    std::fs::DirBuilder::new().mode(0o700).create(path)
}

/// Restricts an existing directory to its owner.
#[cfg(feature = "operate")]
pub(crate) fn make_private_dir(path: &Path) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt;
    let mode = path.metadata()?.permissions().mode();
    std::fs::set_permissions(path, PermissionsExt::from_mode(mode & !0o077))
}

pub(crate) fn write_all_at(file: &File, bytes: &[u8], offset: u64) -> io::Result<()> {
    file.write_all_at(bytes, offset)
}

/// Reads exactly `len` bytes at `offset`, or fails with `UnexpectedEof`.
pub(crate) fn read_exact_at(file: &File, offset: u64, len: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(len);
    while bytes.len() < len {
        let at = offset + bytes.len() as u64;
        match rustix::io::pread(file, spare_capacity(&mut bytes), at) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    bytes.truncate(len);
    Ok(bytes)
}

/// Syncs a directory, so that its entries survive a power loss.
pub(crate) fn sync_dir(path: &Path) -> io::Result<()> {
    sync_open_dir(&File::open(path)?)
}

/// Like [`sync_dir`], for an open directory. If the file system does not support it, warns once per process and succeeds.
pub(super) fn sync_open_dir(directory: &File) -> io::Result<()> {
    // The last two are the same on Linux.
    const UNSUPPORTED: [Errno; 4] = [Errno::INVAL, Errno::NOSYS, Errno::NOTSUP, Errno::OPNOTSUPP];
    static WARNING: Once = Once::new();
    directory.sync_all().or_else(|error| {
        if !Errno::from_io_error(&error).is_some_and(|errno| UNSUPPORTED.contains(&errno)) {
            return Err(error);
        }
        WARNING.call_once(|| {
            tracing::warn!(
                target: super::LOG_TARGET,
                %error,
                "the file system cannot sync directories; new and renamed files may not survive a power loss"
            );
        });
        Ok(())
    })
}

/// The soft limit on the open files of this process.
pub(crate) fn descriptor_limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Whether the process, or the system, has too many open files.
pub(crate) fn is_out_of_descriptors(error: &io::Error) -> bool {
    let errno = Errno::from_io_error(error);
    matches!(errno, Some(Errno::MFILE | Errno::NFILE))
}

/// Returns the bytes available to this process on the file system that holds `path`.
#[cfg(feature = "server")]
pub(crate) fn free_bytes(path: &Path) -> io::Result<Option<u64>> {
    let status = rustix::fs::statvfs(path)?;
    Ok(Some(status.f_bavail.saturating_mul(status.f_frsize)))
}

/// Whether an open failed because another process has exclusive access to the file. Never true on Unix.
pub(crate) fn is_sharing_violation(_error: &io::Error) -> bool {
    false
}

/// Whether a process with this PID exists.
pub(crate) fn is_running(pid: u32) -> bool {
    use rustix::process::{Pid, test_kill_process};
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    // EPERM means that the process exists, but belongs to another user.
    pid.is_some_and(|pid| matches!(test_kill_process(pid), Ok(()) | Err(Errno::PERM)))
}

/// Kills this process with SIGKILL.
pub(crate) fn kill_this_process() -> ! {
    use rustix::process::{Signal, getpid, kill_process};
    let _sent = kill_process(getpid(), Signal::KILL);
    std::process::abort()
}

/// Makes the child exit with this process, if the OS supports that. The child gets its own process group, so it does not
/// receive this process's Ctrl-C.
#[cfg(feature = "operate")]
pub(crate) fn exit_with_parent(command: &mut std::process::Command) {
    std::os::unix::process::CommandExt::process_group(command, 0);
    super::kill_on_parent_exit(command);
}

/// Sends SIGTERM to a child.
#[cfg(feature = "operate")]
pub(crate) fn terminate(child: &mut std::process::Child) -> io::Result<()> {
    use rustix::process::{Pid, Signal, kill_process};
    Ok(kill_process(Pid::from_child(child), Signal::TERM)?)
}

/// Changes a file's owner and group to those of `directory`, if they differ.
#[cfg(feature = "operate")]
pub(crate) fn chown_to_dir_owner(directory: &Path, file: &File) -> io::Result<()> {
    use std::os::unix::fs::{MetadataExt, fchown};
    let (owner, current) = (directory.metadata()?, file.metadata()?);
    if (owner.uid(), owner.gid()) == (current.uid(), current.gid()) {
        return Ok(());
    }
    fchown(file, Some(owner.uid()), Some(owner.gid()))
}

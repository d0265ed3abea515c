//! Files on Unix.

use std::fs::File;
#[cfg(feature = "server")]
use std::fs::OpenOptions;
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

/// Opens an existing file; a symbolic link is refused.
#[cfg(feature = "server")]
pub(crate) fn open(path: &Path, to_write: bool) -> io::Result<File> {
    OpenOptions::new()
        .read(true)
        .write(to_write)
        .custom_flags(OFlags::NOFOLLOW.bits() as i32)
        .open(path)
}

/// Makes a file, or empties it, that only its owner can read and write. A symbolic link is refused.
#[cfg(feature = "server")]
pub(crate) fn create_private(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .custom_flags(OFlags::NOFOLLOW.bits() as i32)
        .open(path)
}

/// Makes a directory that only its owner can look into.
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

/// Exactly `len` bytes, or `UnexpectedEof`.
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

/// Makes the names in a directory survive a power loss.
pub(crate) fn sync_dir(path: &Path) -> io::Result<()> {
    sync_open_dir(&File::open(path)?)
}

/// As [`sync_dir`]. A file system that does not implement this causes one warning per process, and no error.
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
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE)
    )
}

/// Bytes free to this process on the file system that holds `path`.
#[cfg(feature = "server")]
pub(crate) fn room(path: &Path) -> io::Result<Option<u64>> {
    let status = rustix::fs::statvfs(path)?;
    Ok(Some(status.f_bavail.saturating_mul(status.f_frsize)))
}

/// Whether a file could not be opened because another process has it for itself: there is no such thing here.
pub(crate) fn is_shut_by_others(_error: &io::Error) -> bool {
    false
}

/// Whether there is a process of this number.
pub(crate) fn is_running(pid: u32) -> bool {
    use rustix::process::{Pid, test_kill_process};
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    // Signals to the processes of another user are refused.
    pid.is_some_and(|pid| {
        matches!(
            test_kill_process(pid),
            Ok(()) | Err(rustix::io::Errno::PERM)
        )
    })
}

/// Ends this process as `kill -9` does.
pub(crate) fn kill_this_process() -> ! {
    use rustix::process::{Signal, getpid, kill_process};
    let _sent = kill_process(getpid(), Signal::KILL);
    std::process::abort()
}

/// The child ends with this process where the system can see to that. It hears no Ctrl-C that is meant for this
/// process.
#[cfg(feature = "operate")]
pub(crate) fn tie_to_this_process(command: &mut std::process::Command) {
    std::os::unix::process::CommandExt::process_group(command, 0);
    super::end_with_this_thread(command);
}

/// Asks a child to stop.
#[cfg(feature = "operate")]
pub(crate) fn terminate(child: &mut std::process::Child) -> io::Result<()> {
    use rustix::process::{Pid, Signal, kill_process};
    Ok(kill_process(Pid::from_child(child), Signal::TERM)?)
}

/// Gives a file to the owner of a directory, where that is not the user that runs this.
#[cfg(feature = "operate")]
pub(crate) fn give_to_owner_of(directory: &Path, file: &File) -> io::Result<()> {
    use std::os::unix::fs::{MetadataExt, fchown};
    let (owner, present) = (directory.metadata()?, file.metadata()?);
    if (owner.uid(), owner.gid()) == (present.uid(), present.gid()) {
        return Ok(());
    }
    fchown(file, Some(owner.uid()), Some(owner.gid()))
}

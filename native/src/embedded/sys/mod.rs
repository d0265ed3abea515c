//! Platform-specific operations that std lacks. Every platform's module has the same functions. A function that a platform
//! cannot support reports that, and its caller falls back.

#[cfg(unix)]
mod unix;
#[cfg(unix)]
mod unix_dir;
#[cfg(windows)]
mod windows;
#[cfg(windows)]
mod windows_dir;

#[cfg(unix)]
pub(crate) use {unix::*, unix_dir::*};
#[cfg(windows)]
pub(crate) use {windows::*, windows_dir::*};

#[cfg(any(target_os = "linux", target_os = "android"))]
mod linux;
#[cfg(any(target_os = "linux", target_os = "android"))]
pub(crate) use linux::*;
#[cfg(not(any(target_os = "linux", target_os = "android")))]
mod portable;
#[cfg(not(any(target_os = "linux", target_os = "android")))]
pub(crate) use portable::*;

/// The `tracing` target of warnings about the OS, which the command-line tools also print.
#[cfg(any(unix, feature = "server"))]
pub(crate) const LOG_TARGET: &str = module_path!();

/// The access mode for [`OpenDir::open_file`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenMode {
    Read,
    ReadWrite,
    /// For reading and writing; the file must not exist.
    CreateNew,
    /// For writing; an existing file is truncated.
    Create,
    /// Like `Create`, but only the owner can access a new file.
    #[cfg(feature = "server")]
    CreatePrivate,
}

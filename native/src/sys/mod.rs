//! What std does not offer, or offers differently by system. Each arm has the same functions; where a
//! system cannot do a thing, the function says so and its caller has another way.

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

/// The `tracing` target of warnings about the system, which the tools print too.
#[cfg(any(unix, feature = "server"))]
pub(crate) const LOG_TARGET: &str = module_path!();

/// How [`OpenDir::open_file`] opens a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenMode {
    Read,
    ReadWrite,
    /// For reading and writing; the file must not exist.
    CreateNew,
    /// For writing; an existing file is truncated.
    Create,
    /// As `Create`, and only the owner has access to a new file.
    #[cfg(feature = "server")]
    CreatePrivate,
}

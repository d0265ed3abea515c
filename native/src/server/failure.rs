//! The [`Failure`] for each error of the operating system or the store, with advice that fits its cause.

use std::io;
use std::net::SocketAddr;
use std::path::Path;

use trilith::ErrorKind;

use crate::embedded::sys;
pub use crate::failure::Failure;
use crate::server::permissions::advice_if_unreadable;

const RAISE_FILE_LIMIT: &str =
    "raise the limit on open files (ulimit -n, LimitNOFILE; system-wide, fs.file-max on Linux)";

/// The advice for a storage error whose cause is not known.
pub(crate) const CHECK_DISK: &str = "check the disk and the kernel log";

impl Failure {
    /// Describes a failure to listen on `address`. `port_option` and `address_option` are the flags that set it.
    pub fn from_bind(
        error: &io::Error,
        address: SocketAddr,
        port_option: &str,
        address_option: &str,
    ) -> Self {
        let (ip, port) = (address.ip(), address.port());
        let message = format!("cannot listen on {address}: {error}");
        match error.kind() {
            _ if sys::is_out_of_descriptors(error) => Self::new(message, RAISE_FILE_LIMIT),
            io::ErrorKind::AddrInUse => Self::new(
                format!("port {port} on {ip} is in use by another program"),
                format!(
                    "stop that program, or choose another port, such as {port_option} {}, or another address with \
                     {address_option}",
                    port.wrapping_add(10)
                ),
            ),
            io::ErrorKind::PermissionDenied if port < 1024 => Self::new(
                message,
                format!("ports below 1024 require privileges; choose a higher {port_option}"),
            ),
            io::ErrorKind::AddrNotAvailable => Self::new(
                format!("cannot listen on {address}: {ip} is not an address of this machine"),
                format!("use a local address, or {address_option} 0.0.0.0 for all interfaces"),
            ),
            _ => Self::new(message, format!("check {address_option} and {port_option}")),
        }
    }

    /// Describes a failure to listen on the Unix socket at `path`.
    pub fn from_socket(error: &io::Error, path: &Path) -> Self {
        let remedy = match error.kind() {
            _ if sys::is_out_of_descriptors(error) => RAISE_FILE_LIMIT,
            io::ErrorKind::AddrInUse => {
                "another process listens on it, or a file that is not a socket has that name; choose another \
                 --unixsocket"
            }
            io::ErrorKind::NotFound => "create its directory, or choose another --unixsocket",
            io::ErrorKind::PermissionDenied => {
                "give this user write permission on its directory, or choose another --unixsocket"
            }
            _ => "choose another --unixsocket",
        };
        let path = path.display();
        let message = format!("cannot listen on the Unix socket \"{path}\": {error}");
        Self::new(message, remedy)
    }

    /// Describes a failure to read `file`, by its absolute path.
    pub(crate) fn from_read(error: &io::Error, file: &Path) -> Self {
        let remedy = match sys::is_out_of_descriptors(error) {
            true => RAISE_FILE_LIMIT,
            false => "check that the file exists and is readable by this user",
        };
        let remedy = advice_if_unreadable(file).unwrap_or_else(|| remedy.to_owned());
        let file = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
        Self::new(format!("cannot read {}: {error}", file.display()), remedy)
    }

    /// Describes a failure to start the async runtime, which needs threads and a few file descriptors.
    pub(crate) fn from_runtime(error: &io::Error) -> Self {
        let remedy = match sys::is_out_of_descriptors(error) {
            true => RAISE_FILE_LIMIT,
            false => "raise this user's limit on processes (`ulimit -u`) or memory",
        };
        Self::new(format!("cannot start the server threads: {error}"), remedy)
    }

    /// Describes a failure to open the store in the directory `data_dir`.
    pub fn from_open(error: &trilith::Error, data_dir: &Path) -> Self {
        let data_dir = data_dir.display();
        let (cause, advice) = diagnose(error);
        let advice = advice.as_deref().unwrap_or(CHECK_DISK);
        let message = format!("cannot open the store in \"{data_dir}\": {cause}");
        match error.kind() {
            ErrorKind::Locked => Self::new(
                format!("the store in \"{data_dir}\" is in use by another process"),
                "stop that process, or choose another directory with --data",
            ),
            ErrorKind::Full => Self::new(message, format!("{advice}; nothing was changed")),
            ErrorKind::Corrupt | ErrorKind::Missing => Self::new(
                format!("the store in \"{data_dir}\" is corrupt: {error}"),
                "check the disk; then replace this node if other nodes have its data, or else restore from a backup",
            ),
            ErrorKind::Newer => Self::new(
                format!("the store in \"{data_dir}\" was written by a newer version of Trilith"),
                "use that version or a later one; nothing was changed",
            ),
            ErrorKind::Invalid => Self::new(message, "check --data and the other settings"),
            _ => Self::new(message, advice),
        }
    }

    /// Describes a failure to close the store.
    pub fn from_close(error: &trilith::Error) -> Self {
        if error.kind() == ErrorKind::Lost {
            return Self::new(
                format!("cannot close the store: {}", error.detail()),
                "if the directory was moved, start the node with its new path; otherwise restore a backup",
            );
        }
        let (cause, advice) = diagnose(error);
        let advice = advice.as_deref().unwrap_or(CHECK_DISK);
        Self::new(
            format!("cannot close the store cleanly: {cause}"),
            format!("{advice}; acknowledged writes are recovered from the WAL at the next start"),
        )
    }
}

/// Splits a storage error into its cause and its advice, if it has any. File storage appends advice to the operating
/// system's message, as in `Permission denied (os error 13); check ...`.
pub(crate) fn diagnose(error: &trilith::Error) -> (String, Option<String>) {
    let text = error.to_string();
    if let Some((cause, advice)) = text.rsplit_once("; ")
        && cause.contains("(os error ")
    {
        return (cause.to_owned(), Some(advice.to_owned()));
    }
    let advice = match error.kind() {
        ErrorKind::OutOfDescriptors => Some(RAISE_FILE_LIMIT.to_owned()),
        ErrorKind::Full => Some("free disk space".to_owned()),
        _ => None,
    };
    (text, advice)
}

#[cfg(test)]
mod tests {
    use super::*;
    #[cfg(unix)]
    use crate::embedded::files::failure as storage_error;

    fn bind_failure(error: &io::Error, port: u16) -> Failure {
        let address = SocketAddr::from(([127, 0, 0, 1], port));
        Failure::from_bind(error, address, "--port", "--bind")
    }

    #[test]
    fn a_port_in_use_error_suggests_another_port() {
        assert_eq!(
            bind_failure(&io::ErrorKind::AddrInUse.into(), 6379).to_string(),
            "port 6379 on 127.0.0.1 is in use by another program\n\
             stop that program, or choose another port, such as --port 6389, or another address with --bind"
        );
    }

    #[test]
    fn an_unreadable_file_is_named_by_its_absolute_path() {
        let failure = Failure::from_read(&io::ErrorKind::NotFound.into(), Path::new("secret"));
        let path = std::env::current_dir().unwrap().join("secret");
        let path = path.to_str().unwrap();
        assert!(failure.message.contains(path), "{failure}");
    }

    #[cfg(unix)]
    #[test]
    fn a_full_disk_is_described_without_the_error_chain_or_advice() {
        let cause = io::Error::from_raw_os_error(rustix::io::Errno::NOSPC.raw_os_error());
        assert_eq!(
            trilith_frontend::stats::brief_message(&storage_error("writing", &cause)),
            cause.to_string()
        );
    }

    #[test]
    fn only_errors_for_low_ports_mention_privileges() {
        let denied = io::Error::from(io::ErrorKind::PermissionDenied);
        assert!(bind_failure(&denied, 80).remedy.contains("privileges"));
        assert!(!bind_failure(&denied, 6379).remedy.contains("privileges"));
    }

    #[cfg(unix)]
    #[test]
    fn running_out_of_descriptors_advises_raising_the_limit() {
        use rustix::io::Errno;

        let path = Path::new("data");
        for (errno, advice) in [(Errno::MFILE, "ulimit -n"), (Errno::NFILE, "fs.file-max")] {
            let cause = io::Error::from_raw_os_error(errno.raw_os_error());
            let error = storage_error("opening the store", &cause);
            for failure in [
                bind_failure(&cause, 6379),
                Failure::from_socket(&cause, path),
                Failure::from_runtime(&cause),
                Failure::from_read(&cause, path),
                Failure::from_open(&error, path),
                Failure::from_close(&error),
            ] {
                assert!(failure.remedy.contains(advice), "{failure}");
                assert!(!failure.to_string().contains("permission"), "{failure}");
            }
        }
    }

    #[cfg(unix)]
    #[test]
    fn advice_on_opening_a_store_fits_the_cause_and_is_given_once() {
        use rustix::io::Errno;

        for (errno, advice) in [
            (Errno::ACCESS, "permission"),
            (Errno::ROFS, "remount"),
            (Errno::NOTDIR, "is a directory"),
            (Errno::NOSPC, "disk space"),
            (Errno::IO, "check the disk"),
        ] {
            let cause = io::Error::from_raw_os_error(errno.raw_os_error());
            let error = storage_error("opening the store", &cause);
            let failure = Failure::from_open(&error, Path::new("data"));
            assert!(failure.message.ends_with(&cause.to_string()), "{failure}");
            assert!(failure.remedy.contains(advice), "{failure}");
        }
    }
}

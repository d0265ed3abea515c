//! Divides the process's file descriptors among clients, open tables, and everything else: logs, the archive, other nodes.

use crate::embedded::files::{MAX_OPEN_TABLES, set_max_open_tables};
use crate::embedded::sys;

/// The minimum number of descriptors reserved for uses other than clients. Capped at half the limit.
const MIN_RESERVED: u64 = 1000;

/// The descriptors that an idle node needs for its listeners, event loops, WAL and archive.
const IDLE_DESCRIPTORS: u64 = 32;

/// Raises the soft limit to fit `clients` and the store, and assigns half of the non-client descriptors to open tables.
/// Returns the maximum number of clients, which is less than `clients` if the hard limit is low.
pub fn reserve_for_clients(clients: u64) -> u64 {
    // Try both sizes: some systems reject a soft limit even if it is far below the hard limit.
    for reserved in [2 * MAX_OPEN_TABLES, MIN_RESERVED] {
        raise_limit(clients.saturating_add(reserved));
    }
    let limit = sys::descriptor_limit();
    let clients = clients.min(limit - MIN_RESERVED.min(limit / 2));
    let reserved = limit - clients;
    // Under a very low limit, cached tables would otherwise leave no descriptor for any client.
    set_max_open_tables((reserved / 2).min(reserved.saturating_sub(IDLE_DESCRIPTORS)));
    clients
}

#[cfg(unix)]
fn raise_limit(wanted: u64) {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limits = getrlimit(Resource::Nofile);
    let wanted = limits.maximum.map_or(wanted, |hard| hard.min(wanted));
    if limits.current.is_some_and(|soft| soft < wanted) {
        limits.current = Some(wanted);
        if let Err(error) = setrlimit(Resource::Nofile, limits) {
            tracing::debug!(%error, wanted, "cannot raise the open file limit");
        }
    }
}

#[cfg(not(unix))]
fn raise_limit(_wanted: u64) {}

/// Whether a connection has to be closed because it took one of the last descriptors, which the store needs. The system
/// assigns the lowest free number, so the highest numbers stay available whatever has used up the others.
#[cfg(unix)]
pub fn is_reserved(socket: &impl std::os::fd::AsRawFd) -> bool {
    const MAX_KEPT_FREE: u64 = 128;
    let limit = sys::descriptor_limit();
    u64::try_from(socket.as_raw_fd())
        .is_ok_and(|number| number >= limit - MAX_KEPT_FREE.min(limit / 4))
}

/// Always false: on these platforms, sockets and files do not share a limit.
#[cfg(not(unix))]
pub fn is_reserved<T>(_socket: &T) -> bool {
    false
}

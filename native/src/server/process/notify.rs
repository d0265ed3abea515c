//! Reports the node's state to the service manager (systemd's `Type=notify`).

use std::io;

/// The environment variable that holds the address of systemd's socket.
const SOCKET_ENV_VAR: &str = "NOTIFY_SOCKET";

/// A state change to report to the service manager.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServiceState {
    /// The node accepts clients.
    Ready,
    /// The node is shutting down.
    Stopping,
}

/// Whether a service manager expects notifications.
pub fn is_supervised() -> bool {
    std::env::var_os(SOCKET_ENV_VAR).is_some()
}

/// Notifies the service manager, if there is one.
pub fn notify(state: ServiceState) {
    let result = send_state(match state {
        ServiceState::Ready => "READY=1\nSTATUS=Ready to accept connections",
        ServiceState::Stopping => "STOPPING=1\nSTATUS=Shutting down",
    });
    if let Err(error) = result {
        tracing::warn!(%error, "cannot notify the service manager");
    }
}

#[cfg(target_os = "linux")]
fn send_state(state: &str) -> io::Result<()> {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};
    let Ok(path) = std::env::var(SOCKET_ENV_VAR) else {
        return Ok(());
    };
    let address = match path.strip_prefix('@') {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(path)?,
    };
    UnixDatagram::unbound()?.send_to_addr(state.as_bytes(), &address)?;
    Ok(())
}

#[cfg(not(target_os = "linux"))]
fn send_state(_state: &str) -> io::Result<()> {
    Ok(())
}

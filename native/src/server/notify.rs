//! Tells the service manager how the node is: systemd's `Type=notify`.

use std::io;

/// The variable with the socket that systemd listens on.
const SOCKET: &str = "NOTIFY_SOCKET";

/// What there is to tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notice {
    /// Clients are served.
    Ready,
    /// The node is being stopped.
    Stopping,
}

/// Whether a service manager expects notices.
pub fn is_supervised() -> bool {
    std::env::var_os(SOCKET).is_some()
}

/// Tells the service manager, if there is one.
pub fn notify(notice: Notice) {
    let told = tell(match notice {
        Notice::Ready => "READY=1\nSTATUS=Ready to accept connections",
        Notice::Stopping => "STOPPING=1\nSTATUS=Shutting down",
    });
    if let Err(error) = told {
        tracing::warn!(%error, "cannot notify the service manager");
    }
}

#[cfg(target_os = "linux")]
fn tell(state: &str) -> io::Result<()> {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};
    let Ok(path) = std::env::var(SOCKET) else {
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
fn tell(_state: &str) -> io::Result<()> {
    Ok(())
}

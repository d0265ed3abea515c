//! Cluster bus addresses: the host of the node's client address, and its port plus 10000.

use trilith::{Error, ErrorKind, Result};

/// The offset from the client port to the cluster bus port.
pub const PORT_OFFSET: u16 = 10_000;

/// Returns the cluster bus address of the node whose client address is `address` (`HOST:PORT`).
///
/// # Errors
/// `Invalid` if `address` is not `HOST:PORT`, or if its port is too high to add [`PORT_OFFSET`].
///
/// ```
/// use trilith_server::bus::bus_address;
/// assert_eq!(bus_address("db1.example:6379")?, "db1.example:16379");
/// assert_eq!(bus_address("[::1]:7000")?, "[::1]:17000");
/// assert!(bus_address("db1.example:60000").is_err());
/// # Ok::<(), trilith::Error>(())
/// ```
pub fn bus_address(address: &str) -> Result<String> {
    const ACTION: &str = "resolving a cluster bus address";
    let invalid = |detail: String| Error::new(ErrorKind::Invalid, ACTION, detail);
    let parts = address.rsplit_once(':');
    let (host, port) = parts
        .and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)))
        .filter(|(host, port)| is_valid_host(host) && *port != 0)
        .ok_or_else(|| invalid(format!("{address:?} is not HOST:PORT")))?;
    let port = port.checked_add(PORT_OFFSET).ok_or_else(|| {
        let max_port = u16::MAX - PORT_OFFSET;
        invalid(format!(
            "the port of {address} must be at most {max_port}, because the cluster bus uses that port + {PORT_OFFSET}"
        ))
    })?;
    Ok(format!("{host}:{port}"))
}

/// Whether `address` has a specific host, and not an empty or wildcard one.
pub(crate) fn has_specific_host(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    !matches!(host, "" | "0.0.0.0" | "[::]")
}

/// Reduces a wildcard address to `:PORT`, whose host is learned from peers. Returns other addresses unchanged.
pub(crate) fn strip_wildcard_host(address: &str) -> String {
    match port_of(address) {
        Some(port) if !has_specific_host(address) => format!(":{port}"),
        _ => address.to_owned(),
    }
}

/// The port of HOST:PORT, or of `:PORT`.
pub(super) fn port_of(address: &str) -> Option<u16> {
    let (_, port) = address.rsplit_once(':')?;
    port.parse().ok()
}

/// Whether `host` is non-empty and unambiguous before `:PORT`, which requires brackets around an IPv6 address.
fn is_valid_host(host: &str) -> bool {
    match host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    {
        Some(ipv6) => !ipv6.is_empty(),
        None => !host.is_empty() && !host.contains(':'),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_addresses_are_rejected() {
        for address in [
            "",
            "host",
            "host:",
            ":6379",
            "host:x",
            "host:0",
            "host:65536",
            "::1:6379",
            "[]:1",
        ] {
            let error = bus_address(address).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::Invalid, "{address}");
        }
        assert_eq!(bus_address("host:55535").unwrap(), "host:65535");
        assert!(bus_address("host:55536").is_err());
    }
}

//! Chooses the hosts that are advertised to a client, based on the address through which it connected.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use crate::server::bus::has_specific_host;

/// Replaces node hosts that a client could not reach. Every node applies the same rules, so that CLUSTER SLOTS and any
/// node's MOVED give the same addresses.
#[derive(Clone, Debug)]
pub struct HostRewriter {
    /// The local IP address of the client's connection.
    local_ip: IpAddr,
    local_host: Arc<str>,
    /// The host to advertise for every node, from `--client-host`.
    client_host: Option<Arc<str>>,
}

impl Default for HostRewriter {
    /// Returns the rewriter for a client on this machine.
    fn default() -> Self {
        Self::new(None, None)
    }
}

impl HostRewriter {
    /// Creates the rewriter for a connection to `local_address`, which is `None` for a Unix socket.
    pub fn new(local_address: Option<SocketAddr>, client_host: Option<&str>) -> Self {
        let local_ip = local_address.map(|address| address.ip().to_canonical());
        let local_ip = local_ip.unwrap_or(Ipv4Addr::LOCALHOST.into());
        Self {
            local_ip,
            local_host: local_ip.to_string().into(),
            client_host: client_host.map(Into::into),
        }
    }

    /// Returns the host to advertise for the node at `address`, or `None` if the address needs no rewriting.
    pub fn host(&self, address: &str) -> Option<&str> {
        if let Some(client_host) = &self.client_host {
            return Some(client_host);
        }
        // An address without a host, or a loopback address for a remote client, gets the host through which the client
        // connected.
        let is_local =
            !has_specific_host(address) || (!self.local_ip.is_loopback() && is_loopback(address));
        is_local.then_some(&*self.local_host)
    }
}

fn is_loopback(address: &str) -> bool {
    if let Ok(address) = address.parse::<SocketAddr>() {
        return address.ip().to_canonical().is_loopback();
    }
    address.starts_with("localhost:")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advertised_hosts_are_reachable_by_the_client() {
        let connected_to = |address: &str| HostRewriter::new(Some(address.parse().unwrap()), None);
        let remote = connected_to("192.0.2.7:7000");
        assert_eq!(remote.host("192.0.2.8:7000"), None);
        assert_eq!(remote.host("node-2:7000"), None);
        assert_eq!(remote.host(":7000"), Some("192.0.2.7"));
        assert_eq!(remote.host("127.0.0.1:7001"), Some("192.0.2.7"));
        assert_eq!(remote.host("localhost:7001"), Some("192.0.2.7"));
        let local = connected_to("127.0.0.1:7000");
        assert_eq!(local.host("127.0.0.1:7001"), None);
        assert_eq!(local.host("192.0.2.8:7000"), None);
        assert_eq!(local.host("0.0.0.0:7000"), Some("127.0.0.1"));
        let overridden = HostRewriter::new(None, Some("db.example"));
        assert_eq!(overridden.host("node-2:7000"), Some("db.example"));
    }
}

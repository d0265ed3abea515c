//! This node's client address: either configured or, if the node listens on a wildcard address, learned from its
//! connections to authenticated peers.

use std::net::{IpAddr, SocketAddr, UdpSocket};

use parking_lot::Mutex;

use super::address::{has_specific_host, port_of, strip_wildcard_host};
use crate::server::process::unix_time_ms;

/// The address that this node advertises, and its gossip version.
pub(super) struct OwnAddress {
    /// HOST:PORT; `:PORT` if the host is to be learned, empty if there is no such address at all.
    configured: String,
    learned: Mutex<LearnedAddress>,
}

struct LearnedAddress {
    ip: Option<IpAddr>,
    /// Orders this node's announcements of its address, also across restarts.
    version: u64,
}

impl OwnAddress {
    /// `configured` is HOST:PORT. A wildcard host is treated as unknown.
    pub(super) fn new(configured: &str) -> Self {
        Self {
            configured: strip_wildcard_host(configured),
            learned: Mutex::new(LearnedAddress {
                ip: None,
                version: unix_time_ms(),
            }),
        }
    }

    pub(super) fn address(&self) -> Option<String> {
        if has_specific_host(&self.configured) {
            return Some(self.configured.clone());
        }
        let ip = self.learned.lock().ip?;
        self.with_ip(ip)
    }

    /// The address to advertise on a connection whose local end is `local`.
    pub(super) fn advertised(&self, local: Option<SocketAddr>) -> String {
        let from_socket = || self.with_ip(local?.ip().to_canonical());
        self.address().or_else(from_socket).unwrap_or_default()
    }

    fn with_ip(&self, ip: IpAddr) -> Option<String> {
        let port = port_of(&self.configured)?;
        Some(SocketAddr::new(ip, port).to_string())
    }

    /// Learns the host from the local end of a connection to a peer. Returns whether the address changed.
    pub(super) fn learn(&self, local: Option<SocketAddr>) -> bool {
        let Some(ip) = local.map(|local| local.ip().to_canonical()) else {
            return false;
        };
        if has_specific_host(&self.configured) || self.configured.is_empty() || !is_connectable(ip)
        {
            return false;
        }
        let mut learned = self.learned.lock();
        let is_better = learned.ip.is_none_or(|known| {
            known != ip
                && match (known.is_loopback(), ip.is_loopback()) {
                    (true, false) => true,
                    (false, true) => false,
                    // A multihomed machine keeps its chosen address for as long as that is assigned to it.
                    _ => !is_local(known),
                }
        });
        if is_better {
            learned.ip = Some(ip);
            learned.version = unix_time_ms().max(learned.version + 1);
        }
        is_better
    }

    /// The gossip version of the current address.
    pub(super) fn version(&self) -> u64 {
        self.learned.lock().version
    }

    /// Handles a peer's record of this node's address. If it is wrong and not outdated, raises the version above it and
    /// returns true.
    pub(super) fn refute(&self, version: u64, address: &str) -> bool {
        let mut learned = self.learned.lock();
        if version < learned.version {
            return false;
        }
        let ip = learned.ip;
        let own = match has_specific_host(&self.configured) {
            true => Some(self.configured.clone()),
            false => ip.and_then(|ip| self.with_ip(ip)),
        };
        if own.is_none_or(|own| own == address) {
            return false;
        }
        learned.version = version.saturating_add(1);
        true
    }
}

/// Whether peers could connect to `ip`.
fn is_connectable(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => !ip.is_unspecified(),
        // A link-local address is unusable without its interface.
        IpAddr::V6(ip) => !ip.is_unspecified() && !ip.is_unicast_link_local(),
    }
}

/// Whether `ip` is assigned to this machine. No packet is sent.
fn is_local(ip: IpAddr) -> bool {
    UdpSocket::bind((ip, 0)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn local(address: &str) -> Option<SocketAddr> {
        Some(address.parse().unwrap())
    }

    #[test]
    fn a_wildcard_host_is_learned_from_a_connection() {
        for configured in ["0.0.0.0:7000", ":7000", "[::]:7000"] {
            let own = OwnAddress::new(configured);
            assert_eq!(own.address(), None, "{configured}");
            assert_eq!(own.advertised(local("127.0.0.1:17000")), "127.0.0.1:7000");
            assert!(own.learn(local("127.0.0.1:17000")));
            assert!(!own.learn(local("127.0.0.1:40000")));
            // A non-loopback address is preferred, because other machines can reach it.
            assert!(own.learn(local("[::ffff:192.0.2.7]:17000")));
            assert!(!own.learn(local("127.0.0.1:17000")));
            assert_eq!(own.address().as_deref(), Some("192.0.2.7:7000"));
            // The previous address is not assigned to this machine, so it is replaced.
            assert!(own.learn(local("[2001:db8::1]:17000")));
            assert_eq!(own.advertised(None), "[2001:db8::1]:7000");
        }
    }

    #[test]
    fn a_configured_address_is_never_replaced() {
        let own = OwnAddress::new("db1.example:7000");
        assert!(!own.learn(local("192.0.2.7:17000")));
        assert_eq!(own.advertised(local("192.0.2.7:17000")), "db1.example:7000");
    }

    #[test]
    fn a_wrong_address_is_refuted_with_a_higher_version() {
        let own = OwnAddress::new("a:1");
        let version = own.version();
        assert!(!own.refute(version - 1, "b:1"));
        assert!(!own.refute(version + 5, "a:1"));
        // As if announced by an earlier process that started while the clock was ahead.
        assert!(own.refute(version + 5, "b:1"));
        assert_eq!(own.version(), version + 6);
    }
}

//! Example commands in the startup banner.

use std::net::{Ipv4Addr, SocketAddr};

use crate::server::config::Config;
use crate::server::net::tls::ClientCertificates;

/// Example commands for connecting to a node, printed at startup.
pub struct ConnectHint {
    /// A `redis-cli` command that writes a key.
    pub redis_cli: String,
    /// The `trilith cluster status` command for this node.
    pub status: String,
}

impl ConnectHint {
    /// Builds the commands for a local client of the node listening on `address`.
    pub fn new(config: &Config, address: SocketAddr) -> Self {
        let mut target = format!("-p {}", address.port());
        if address.ip() != Ipv4Addr::LOCALHOST {
            target = format!("-h {} {target}", address.ip());
        }
        let set = "set greeting hello";
        let mut status = format!("trilith cluster status --at {address}");
        if config.access.password().is_some() {
            target += " --askpass";
            status = format!("TRILITH_PASSWORD=... {status}");
        }
        if config.tls.tls_port != Some(config.port) {
            return Self {
                redis_cli: format!("redis-cli {target} {set}"),
                status,
            };
        }
        // The node has no plaintext port.
        let (cert_flags, cert_env_vars) = match config.tls.tls_auth_clients {
            ClientCertificates::Yes => (
                " --cert client.crt --key client.key",
                " TRILITH_TLS_CERT=client.crt TRILITH_TLS_KEY=client.key",
            ),
            _ => ("", ""),
        };
        Self {
            redis_cli: format!("redis-cli --tls --cacert ca.crt{cert_flags} {target} {set}"),
            status: format!("TRILITH_TLS_CA=ca.crt{cert_env_vars} {status}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::tests::config;

    fn hint(options: &[&str]) -> ConnectHint {
        let mut config = config(options);
        config.port = 6379;
        ConnectHint::new(&config, SocketAddr::from(([127, 0, 0, 1], 6379)))
    }

    #[test]
    fn a_tls_only_node_gets_tls_flags() {
        let mutual_tls = hint(&["--tls-port", "6379"]);
        let prefix = "redis-cli --tls --cacert ca.crt --cert";
        assert!(mutual_tls.redis_cli.starts_with(prefix));
        assert!(mutual_tls.status.starts_with("TRILITH_TLS_CA="));
        let no_client_cert = hint(&["--tls-port", "6379", "--tls-auth-clients", "no"]);
        assert_eq!(
            no_client_cert.redis_cli,
            "redis-cli --tls --cacert ca.crt -p 6379 set greeting hello"
        );
    }

    #[test]
    fn hint_includes_the_host_and_a_password_prompt() {
        let address = SocketAddr::from(([127, 0, 0, 2], 6379));
        let hint = ConnectHint::new(&config(&["--requirepass", "pw"]), address);
        assert_eq!(
            hint.redis_cli,
            "redis-cli -h 127.0.0.2 -p 6379 --askpass set greeting hello"
        );
        assert!(hint.status.starts_with("TRILITH_PASSWORD=... trilith"));
    }

    #[test]
    fn hint_uses_the_plaintext_port_if_there_is_one() {
        for options in [&[][..], &["--tls-port", "6390"]] {
            let hint = hint(options);
            assert_eq!(hint.redis_cli, "redis-cli -p 6379 set greeting hello");
            assert_eq!(hint.status, "trilith cluster status --at 127.0.0.1:6379");
        }
    }
}

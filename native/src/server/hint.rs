//! What a user may type to reach a node that has just started.

use std::net::{Ipv4Addr, SocketAddr};

use super::config::Config;
use super::tls::ClientCertificates;

/// Example commands for connecting to a node, printed at startup.
pub struct Hint {
    /// A `redis-cli` command that writes a key.
    pub redis_cli: String,
    /// The `trilith cluster status` command for this node.
    pub status: String,
}

impl Hint {
    /// Builds the commands for a local client of the node listening on `at`.
    pub fn new(config: &Config, at: SocketAddr) -> Self {
        let mut target = format!("-p {}", at.port());
        if at.ip() != Ipv4Addr::LOCALHOST {
            target = format!("-h {} {target}", at.ip());
        }
        let set = "set greeting hello";
        let mut status = format!("trilith cluster status --at {at}");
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
        // There is no port without TLS.
        let (shown, variables) = match config.tls.tls_auth_clients {
            ClientCertificates::Yes => (
                " --cert client.crt --key client.key",
                " TRILITH_TLS_CERT=client.crt TRILITH_TLS_KEY=client.key",
            ),
            _ => ("", ""),
        };
        Self {
            redis_cli: format!("redis-cli --tls --cacert ca.crt{shown} {target} {set}"),
            status: format!("TRILITH_TLS_CA=ca.crt{variables} {status}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::tests::config;

    fn hint(options: &[&str]) -> Hint {
        let mut config = config(options);
        config.port = 6379;
        Hint::new(&config, SocketAddr::from(([127, 0, 0, 1], 6379)))
    }

    #[test]
    fn a_node_that_takes_clients_within_tls_only_says_so() {
        let only = hint(&["--tls-port", "6379"]);
        assert!(
            only.redis_cli
                .starts_with("redis-cli --tls --cacert ca.crt --cert")
        );
        assert!(only.status.starts_with("TRILITH_TLS_CA="));
        let open = hint(&["--tls-port", "6379", "--tls-auth-clients", "no"]);
        assert_eq!(
            open.redis_cli,
            "redis-cli --tls --cacert ca.crt -p 6379 set greeting hello"
        );
    }

    #[test]
    fn the_hint_names_the_host_and_asks_for_the_password() {
        let at = SocketAddr::from(([127, 0, 0, 2], 6379));
        let hint = Hint::new(&config(&["--requirepass", "pw"]), at);
        assert_eq!(
            hint.redis_cli,
            "redis-cli -h 127.0.0.2 -p 6379 --askpass set greeting hello"
        );
        assert!(hint.status.starts_with("TRILITH_PASSWORD=... trilith"));
    }

    #[test]
    fn a_port_beside_that_for_tls_is_reached_as_ever() {
        for options in [&[][..], &["--tls-port", "6390"]] {
            let hint = hint(options);
            assert_eq!(hint.redis_cli, "redis-cli -p 6379 set greeting hello");
            assert_eq!(hint.status, "trilith cluster status --at 127.0.0.1:6379");
        }
    }
}

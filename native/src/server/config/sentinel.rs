//! The settings of the Sentinel port.

use clap::Args;
use trilith_cluster::ring::Mode;

use crate::server::failure::Failure;

/// Settings for clients that use Redis Sentinel.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Sentinel")]
pub struct SentinelSettings {
    /// Port for Redis Sentinel's protocol, usually 26379, by which clients find the leader. It has the users,
    /// passwords and TLS settings of the client port. Requires standalone mode. 0 disables it.
    #[arg(
        long,
        value_name = "PORT",
        default_value_t = 0,
        env = "TRILITH_SENTINEL_PORT"
    )]
    pub sentinel_port: u16,
    /// Master name that Sentinel clients ask for. Use the same on every node.
    #[arg(
        long,
        value_name = "NAME",
        default_value = "mymaster",
        value_parser = parse_name,
        env = "TRILITH_SENTINEL_NAME"
    )]
    pub sentinel_name: String,
}

/// Parses `--sentinel-name`. Spaces and commas are invalid: they separate the fields of Sentinel events and of INFO.
fn parse_name(text: &str) -> Result<String, String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_:".contains(&byte);
    if text.is_empty() || !text.bytes().all(is_allowed) {
        return Err("expected letters, digits and the characters . - _ :".to_owned());
    }
    Ok(text.to_owned())
}

impl SentinelSettings {
    /// The Sentinel port, or `None` if it is disabled.
    pub fn port(&self) -> Option<u16> {
        Some(self.sentinel_port).filter(|&port| port != 0)
    }

    /// Fails if Sentinel would direct TLS clients to a plaintext port.
    pub(crate) fn check_tls(&self, port: u16, tls_port: Option<u16>) -> Result<(), Failure> {
        if self.port().is_none() || tls_port.is_none_or(|tls_port| tls_port == port) {
            return Ok(());
        }
        Err(Failure::new(
            "cannot serve --sentinel-port with both a plaintext port and a TLS port: Sentinel would send all \
             clients to the plaintext port",
            "set --tls-port to the value of --port to require TLS, or remove --sentinel-port",
        ))
    }

    /// Fails if Sentinel is enabled in cluster mode, which has no single leader to report.
    pub(crate) fn check_mode(&self, mode: Mode) -> Result<(), Failure> {
        if self.port().is_none() || mode == Mode::Standalone {
            return Ok(());
        }
        Err(Failure::new(
            "cannot serve --sentinel-port in cluster mode, where every range has its own leader",
            "create the cluster with --mode standalone, or remove --sentinel-port and use a Redis Cluster client",
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_field_separators_are_rejected() {
        assert!(parse_name("jobs-eu_1.prod").is_ok());
        for name in ["", "two words", "a,b", "a\r\n"] {
            assert!(parse_name(name).is_err(), "{name:?}");
        }
    }
}

//! The `serve` options for cluster membership.

use std::path::{Path, PathBuf};

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use trilith_cluster::ring::Mode;

use super::archive::YesNo;

/// Cluster settings. Without `--join`, a new node creates a cluster that other nodes can join.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Cluster")]
pub struct MembershipSettings {
    /// Comma-separated client addresses of nodes in the cluster to join. Without this flag, a new node creates its own
    /// cluster. A node that is already a member stays in its cluster, and uses these addresses to find members that
    /// have moved.
    #[arg(long, value_name = "HOST:PORT,...", env = "TRILITH_JOIN")]
    pub join: Option<String>,
    /// Bootstrap a new cluster once every node in --join is reachable and none belongs to a cluster. If one does, join
    /// that cluster. Set this on one node only.
    #[arg(long, value_name = "YES|NO", value_enum, default_value_t = YesNo::No, env = "TRILITH_FOUNDER")]
    pub founder: YesNo,
    /// Let a new node take the place of a dead member that had its address, as after the loss of a volume. The address
    /// must be given with --announce or --bind, and no member may have reached the old node for 10 seconds.
    #[arg(long, value_name = "YES|NO", value_enum, default_value_t = YesNo::No, env = "TRILITH_REPLACE")]
    pub replace: YesNo,
    /// Mode of a new cluster; `cluster` if not set. An existing store keeps its mode, and a node that joins takes the
    /// cluster's. If this flag names the other one, the node does not start.
    #[arg(long, value_name = "MODE", value_parser = mode_parser(), env = "TRILITH_MODE")]
    pub mode: Option<Mode>,
    /// Redis's name for the mode of a new cluster: `no` selects standalone mode. Ignored if --mode is set, the store
    /// exists, or the node joins a cluster.
    #[arg(
        long,
        value_name = "YES|NO",
        value_enum,
        env = "TRILITH_CLUSTER_ENABLED"
    )]
    pub cluster_enabled: Option<YesNo>,
    /// Replication factor for a new cluster: replicas per range (1 to 9).
    #[arg(long, default_value_t = 3, env = "TRILITH_N")]
    pub n: u8,
    /// Write quorum for a new cluster: replicas that must store a write before it is acknowledged (1 to N).
    #[arg(long, default_value_t = 2, env = "TRILITH_W")]
    pub w: u8,
    /// Read quorum for a new cluster: replicas that a read consults (1 to N).
    #[arg(long, default_value_t = 2, env = "TRILITH_R")]
    pub r: u8,
    /// Failure domain of this node, such as a rack or an availability zone. The replicas of a range are spread across
    /// zones.
    #[arg(
        long,
        value_name = "NAME",
        default_value = "default",
        env = "TRILITH_ZONE"
    )]
    pub zone: String,
    /// Share of replicas placed on this node, relative to the weights of other nodes (1 to 1000).
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1000), env = "TRILITH_WEIGHT")]
    pub weight: u32,
    /// Client address to advertise to clients and other nodes, if it differs from --bind and --port. The cluster bus
    /// is advertised on this port plus 10000. Without this flag, a node bound to all interfaces learns its address
    /// from other nodes.
    #[arg(long, value_name = "HOST:PORT", env = "TRILITH_ANNOUNCE")]
    pub announce: Option<String>,
    /// Host to advertise to clients for every node, each with its own port. Use it when clients cannot reach the
    /// nodes' own addresses, as with containers that publish their ports on one machine.
    #[arg(long, value_name = "HOST", env = "TRILITH_CLIENT_HOST")]
    pub client_host: Option<String>,
    /// File with the shared secret that authenticates nodes to each other. Further lines list other secrets to accept
    /// during rotation. Without a secret or bus certificates, the cluster bus is restricted to loopback.
    #[arg(
        long,
        value_name = "FILE",
        env = "TRILITH_SECRET_FILE",
        help_heading = "Cluster security"
    )]
    pub secret_file: Option<PathBuf>,
    /// Certificate of this node (PEM). Enables mutual TLS on the cluster bus. Requires --bus-tls-key and --bus-tls-ca.
    #[arg(
        long,
        value_name = "FILE",
        requires = "bus_tls_key",
        requires = "bus_tls_ca",
        env = "TRILITH_BUS_TLS_CERT",
        help_heading = "Cluster security"
    )]
    pub bus_tls_cert: Option<PathBuf>,
    /// Private key for --bus-tls-cert (PEM, unencrypted).
    #[arg(
        long,
        value_name = "FILE",
        requires = "bus_tls_cert",
        env = "TRILITH_BUS_TLS_KEY",
        help_heading = "Cluster security"
    )]
    pub bus_tls_key: Option<PathBuf>,
    /// CA certificate for verifying other nodes (PEM). Use a CA that signs only this cluster's nodes. The file may
    /// hold several certificates during rotation.
    #[arg(
        long,
        value_name = "FILE",
        requires = "bus_tls_cert",
        env = "TRILITH_BUS_TLS_CA",
        help_heading = "Cluster security"
    )]
    pub bus_tls_ca: Option<PathBuf>,
}

/// Parses the value of `--mode`.
pub(crate) fn mode_parser() -> impl TypedValueParser<Value = Mode> {
    let values = Mode::ALL.map(|mode| PossibleValue::new(mode.name()).help(mode_help(mode)));
    PossibleValuesParser::new(values)
        .map(|name| Mode::from_name(name.as_bytes()).unwrap_or_default())
}

fn mode_help(mode: Mode) -> &'static str {
    match mode {
        Mode::Cluster => {
            "Keys are sharded over the nodes, as in Redis Cluster. With several nodes, the keys of a transaction or \
             script must share a hash slot"
        }
        Mode::Standalone => {
            "Every node holds all keys and acts as one standalone Redis server. Any command may use any keys"
        }
    }
}

impl MembershipSettings {
    /// Returns the mode of a cluster that this node bootstraps.
    pub fn bootstrap_mode(&self) -> Mode {
        self.mode.unwrap_or(match self.cluster_enabled {
            Some(YesNo::No) => Mode::Standalone,
            Some(YesNo::Yes) | None => Mode::Cluster,
        })
    }

    /// The addresses given with `--join`.
    pub fn seeds(&self) -> Vec<String> {
        let addresses = self.join.iter().flat_map(|addresses| addresses.split(','));
        let addresses = addresses.map(|address| address.trim().to_owned());
        addresses.filter(|address| !address.is_empty()).collect()
    }

    /// Whether the cluster bus has neither a secret nor a certificate.
    pub fn has_no_credentials(&self) -> bool {
        self.secret_file.is_none() && self.bus_tls_cert.is_none()
    }

    /// The certificate, key and CA files for the cluster bus, if all three are set.
    pub fn bus_tls(&self) -> Option<[&Path; 3]> {
        let [Some(certificate), Some(key), Some(ca)] = self.bus_tls_files() else {
            return None;
        };
        Some([certificate, key, ca])
    }

    pub(super) fn bus_tls_files(&self) -> [&Option<PathBuf>; 3] {
        [&self.bus_tls_cert, &self.bus_tls_key, &self.bus_tls_ca]
    }
}

//! The parts of INFO that the host supplies.

use super::Metric;

/// The fields of an INFO section, as names and values.
pub type InfoFields = Vec<(&'static str, String)>;

/// The cluster's part of INFO.
#[derive(Debug, Default)]
pub struct ClusterInfo {
    /// Fields of the Replication section.
    pub replication: InfoFields,
    /// Fields of the Cluster section.
    pub cluster: InfoFields,
    /// The metrics among those fields, for CONFIG RESETSTAT.
    pub metrics: Vec<Metric>,
}

/// The process's part of INFO. Numbers that the platform does not provide are 0.
#[derive(Debug, Default)]
pub struct Process {
    /// The operating system and the architecture.
    pub os: String,
    /// The process ID.
    pub id: u32,
    /// The port for clients.
    pub port: u16,
    /// The sockets that accept clients, each as in `name=tcp,bind=127.0.0.1,port=6379`.
    pub listeners: Vec<String>,
    /// Whether systemd expects notifications from the process.
    pub is_supervised: bool,
    /// The name of the event loop.
    pub event_loop: &'static str,
    /// Whether several threads serve clients.
    pub is_threaded: bool,
    /// The path of the program.
    pub executable: String,
    /// The path of the configuration file.
    pub config_file: String,
    /// The name of the memory allocator.
    pub allocator: &'static str,
    /// The resident set size.
    pub resident_bytes: u64,
    /// The memory of the machine.
    pub system_bytes: u64,
    /// User and system CPU time.
    pub cpu_seconds: Option<(f64, f64)>,
}

//! The default values of the settings. A test in the native server compares them with the defaults of its flags.

use trilith_cluster::ring::driver::EvictionPolicy;

use super::Setting;
use super::kind::NOTICE;

impl Setting {
    /// The value that applies unless one is configured.
    pub fn default_value(self) -> i64 {
        match self {
            Self::LatencyMonitorThreshold
            | Self::MaxData
            | Self::NotifyKeyspaceEvents
            | Self::ReplRdbVersion
            | Self::Timeout => 0,
            Self::AclLogMaxLen | Self::SlowLogEntryMaxStringLen | Self::SlowLogMaxLen => 128,
            Self::BusyReplyThreshold | Self::ScriptTimeLimit => 5_000,
            Self::LogLevel => NOTICE,
            Self::MaxClients | Self::SlowLogLogSlowerThan => 10_000,
            Self::MaxMemory | Self::ProtoMaxBulkLen => 512 << 20,
            Self::MaxMemoryClients | Self::QueryBufferLimit => 1 << 30,
            Self::MaxMemoryPolicy => EvictionPolicy::NoEviction as i64,
            Self::LatencyTracking | Self::ProtectedMode => 1,
            Self::PubSubBufferLimit => 32 << 20,
            Self::ScriptMemoryLimit => 256 << 20,
            Self::SlowLogEntryMaxArgc => 32,
            Self::TcpKeepalive => 300,
            Self::TrackingTableMaxKeys => 1_000_000,
            Self::WriteTimeout => 60,
        }
    }
}

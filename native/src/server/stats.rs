//! The statistics of a node, for INFO and the metrics.

use trilith::archive::ArchiveStats;

/// Figures of a store.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// How many keys there are.
    pub keys: u64,
    /// How many of them expire.
    pub keys_with_deadline: u64,
    /// Reads that found their key.
    pub hits: u64,
    /// Reads that found no key.
    pub misses: u64,
    /// Keys removed because their time had come.
    pub expired: u64,
    /// Memory that the store has taken from its budget.
    pub memory_bytes: u64,
    /// Bytes on disk.
    pub disk_bytes: u64,
    /// Why the store takes no writes, if it takes none.
    pub read_only: Option<String>,
    /// There is no room for writes.
    pub disk_full: bool,
    /// What an operator should see to before writes are refused.
    pub warning: Option<String>,
    /// How the archive stands.
    pub archive: ArchiveStats,
    /// Everything else that is worth watching: in INFO under `Store`, and among the metrics.
    pub more: Vec<Figure>,
}

/// One more figure of a store.
#[derive(Clone, Debug)]
pub struct Figure {
    /// Its name as a metric has it, unit last, without a prefix: `compaction_written_bytes`.
    pub name: &'static str,
    /// What it says, in a few words.
    pub help: &'static str,
    /// Whether it only ever grows.
    pub is_counter: bool,
    /// Its value.
    pub value: u64,
}

impl Figure {
    /// The metric in Prometheus's text format.
    pub(super) fn to_prometheus(&self) -> String {
        let (kind, suffix) = match self.is_counter {
            true => ("counter", "_total"),
            false => ("gauge", ""),
        };
        let (name, help, value) = (
            format!("trilith_{}{suffix}", self.name),
            self.help,
            self.value,
        );
        format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n")
    }
}

/// An array of [`Figure`]s, from rows such as `counter flushes = stats.flushes,`. The doc comment of a row is its help.
macro_rules! figures {
    ($(#[doc = $help:literal] $kind:ident $name:ident = $value:expr,)*) => {
        [$($crate::server::Figure {
            name: stringify!($name),
            help: $help.trim_ascii_start(),
            is_counter: figures!(@is_counter $kind),
            value: $value,
        }),*]
    };
    (@is_counter counter) => { true };
    (@is_counter gauge) => { false };
}
pub(super) use figures;

//! Redis's replication protocol, as a primary speaks it.

use super::cluster::Figures;
use super::shared::Shared;

/// The Replication section of INFO.
pub fn info(_shared: &Shared, cluster: &Figures) -> Vec<(&'static str, String)> {
    let mut lines = vec![
        ("role", "master".into()),
        ("connected_slaves", "0".into()),
        ("master_repl_offset", "0".into()),
    ];
    lines.extend(cluster.replication());
    lines
}

//! Chooses the mode of a node, and explains the modes to its operator.

use std::path::Path;

use trilith_cluster::ring::Mode;

use crate::server::config::MembershipSettings;
use crate::server::failure::Failure;

/// Returns a one-line description of the mode and its effect on clients.
pub(crate) fn summary(mode: Mode) -> &'static str {
    match mode {
        Mode::Cluster => {
            "cluster: with several nodes, keys used together must share a slot (see --mode standalone)"
        }
        Mode::Standalone => {
            "standalone: every node acts as the same Redis server, and commands take any keys"
        }
    }
}

/// Warns that a cluster has grown beyond one node, if its mode then restricts clients.
pub(crate) fn warn_on_join(mode: Mode) {
    if mode == Mode::Cluster {
        tracing::warn!(
            "this cluster has several nodes and is in cluster mode: transactions, scripts and multi-key commands need \
             their keys in one hash slot, and KEYS, SCAN and FLUSHDB cover one node; programs written for a \
             standalone Redis need --mode standalone"
        );
    }
}

/// Logs a warning that explains CROSSSLOT errors.
pub(crate) fn warn_on_crossslot() {
    tracing::warn!(
        "a client used keys of several hash slots together, which cluster mode rejects with CROSSSLOT (logged once); \
         give the keys a common hash tag, or use standalone mode; {}",
        migration_advice(Mode::Standalone)
    );
}

/// Returns a node's mode: that of the store in `data`, else that of the cluster it joins, else the configured one. Fails if
/// the store's mode, the cluster's mode and `--mode` disagree.
pub(crate) fn choose(
    membership: &MembershipSettings,
    data: &Path,
    store_mode: Option<Mode>,
    cluster_mode: Option<Mode>,
) -> Result<Mode, Failure> {
    let data = data.display();
    match (membership.mode, store_mode, cluster_mode) {
        (Some(requested), Some(stored), _) if requested != stored => Err(Failure::new(
            format!(
                "cannot start in {requested} mode: the store in \"{data}\" is in {stored} mode"
            ),
            format!("start it without --mode; {}", migration_advice(requested)),
        )),
        (_, Some(stored), Some(joined)) if stored != joined => Err(Failure::new(
            format!(
                "cannot join a cluster in {joined} mode: the store in \"{data}\" is in {stored} mode"
            ),
            "start the node with an empty --data directory",
        )),
        (Some(requested), _, Some(joined)) if requested != joined => Err(Failure::new(
            format!("cannot start in {requested} mode: the cluster to join is in {joined} mode"),
            format!("join it without --mode; {}", migration_advice(requested)),
        )),
        _ => Ok(store_mode
            .or(cluster_mode)
            .unwrap_or(membership.bootstrap_mode())),
    }
}

/// Returns advice on migrating a cluster's data to another mode.
fn migration_advice(to: Mode) -> String {
    format!(
        "to change modes, back the cluster up with `trilith backup`, and load the backup into a new one with \
         `trilith restore --mode {to}`"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::tests::config;
    use Mode::{Cluster, Standalone};

    fn chosen_mode(options: &[&str], stored: Option<Mode>, joined: Option<Mode>) -> Option<Mode> {
        choose(&config(options).membership, Path::new("d"), stored, joined).ok()
    }

    #[test]
    fn only_a_new_cluster_takes_its_mode_from_the_options() {
        let disabled = ["--cluster-enabled", "no"];
        assert_eq!(chosen_mode(&[], None, None), Some(Cluster));
        let standalone = ["--mode", "standalone"];
        assert_eq!(chosen_mode(&standalone, None, None), Some(Standalone));
        assert_eq!(chosen_mode(&disabled, None, None), Some(Standalone));
        assert_eq!(chosen_mode(&disabled, Some(Cluster), None), Some(Cluster));
        assert_eq!(chosen_mode(&disabled, None, Some(Cluster)), Some(Cluster));
        assert_eq!(chosen_mode(&[], Some(Standalone), None), Some(Standalone));
        assert_eq!(chosen_mode(&[], None, Some(Standalone)), Some(Standalone));
    }

    #[test]
    fn contradictions_are_rejected() {
        assert_eq!(
            chosen_mode(&["--mode", "cluster"], Some(Standalone), None),
            None
        );
        assert_eq!(
            chosen_mode(&["--mode", "standalone"], None, Some(Cluster)),
            None
        );
        assert_eq!(chosen_mode(&[], Some(Standalone), Some(Cluster)), None);
    }
}

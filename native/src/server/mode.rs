//! Chooses the mode of a node, and explains the modes to its operator.

use std::path::Path;

use trilith::ring::Mode;

use super::config::Membership;
use crate::failure::Failure;

/// The mode and its consequence, in one line.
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

/// Tells the operator that a cluster has grown beyond one node, if that restricts its clients.
pub(super) fn explain_join(mode: Mode) {
    if mode == Mode::Cluster {
        tracing::warn!(
            "this cluster has several nodes and is in cluster mode: transactions, scripts and multi-key commands need \
             their keys in one hash slot, and KEYS, SCAN and FLUSHDB cover one node; programs written for a \
             standalone Redis need --mode standalone"
        );
    }
}

/// Tells the operator why clients get CROSSSLOT.
pub(super) fn explain_crossslot() {
    tracing::warn!(
        "a client used keys of several hash slots together, which cluster mode rejects with CROSSSLOT (logged once); \
         give the keys a common hash tag, or use standalone mode; {}",
        how_to_change(Mode::Standalone)
    );
}

/// The mode of a node: that of the store in `data` or of the cluster that it joins, if there is one.
///
/// # Errors
/// These contradict `--mode`, or each other.
pub(super) fn choose(
    membership: &Membership,
    data: &Path,
    of_store: Option<Mode>,
    of_cluster: Option<Mode>,
) -> Result<Mode, Failure> {
    let data = data.display();
    match (membership.mode, of_store, of_cluster) {
        (Some(asked), Some(stored), _) if asked != stored => Err(Failure::new(
            format!("cannot start in {asked} mode: the store in \"{data}\" is in {stored} mode"),
            format!("start it without --mode; {}", how_to_change(asked)),
        )),
        (_, Some(stored), Some(joined)) if stored != joined => Err(Failure::new(
            format!(
                "cannot join a cluster in {joined} mode: the store in \"{data}\" is in {stored} mode"
            ),
            "start the node with an empty --data directory",
        )),
        (Some(asked), _, Some(joined)) if asked != joined => Err(Failure::new(
            format!("cannot start in {asked} mode: the cluster to join is in {joined} mode"),
            format!("join it without --mode; {}", how_to_change(asked)),
        )),
        _ => Ok(of_store
            .or(of_cluster)
            .unwrap_or(membership.founding_mode())),
    }
}

/// How a cluster's data gets into another mode.
fn how_to_change(to: Mode) -> String {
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

    fn chosen(options: &[&str], of_store: Option<Mode>, of_cluster: Option<Mode>) -> Option<Mode> {
        choose(
            &config(options).membership,
            Path::new("d"),
            of_store,
            of_cluster,
        )
        .ok()
    }

    #[test]
    fn only_a_new_cluster_takes_its_mode_from_the_options() {
        let disabled = ["--cluster-enabled", "no"];
        assert_eq!(chosen(&[], None, None), Some(Cluster));
        assert_eq!(
            chosen(&["--mode", "standalone"], None, None),
            Some(Standalone)
        );
        assert_eq!(chosen(&disabled, None, None), Some(Standalone));
        assert_eq!(chosen(&disabled, Some(Cluster), None), Some(Cluster));
        assert_eq!(chosen(&disabled, None, Some(Cluster)), Some(Cluster));
        assert_eq!(chosen(&[], Some(Standalone), None), Some(Standalone));
        assert_eq!(chosen(&[], None, Some(Standalone)), Some(Standalone));
    }

    #[test]
    fn contradictions_are_rejected() {
        assert_eq!(chosen(&["--mode", "cluster"], Some(Standalone), None), None);
        assert_eq!(chosen(&["--mode", "standalone"], None, Some(Cluster)), None);
        assert_eq!(chosen(&[], Some(Standalone), Some(Cluster)), None);
    }
}

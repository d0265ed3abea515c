//! Persists the *lineage* of a node's data directory (its history of starts) and its *sightings* (the start and WAL position
//! that each other member last reported). The cluster bus uses them to detect copied directories (ring rule 18).

use std::fmt;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use trilith::Durability;
use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::driver::OpenedStore;
use trilith_cluster::ring::lineage::{AdmissionVerdict, LastSeenRun, Lineage, LineageClaim};
use trilith_store::sorted::SortedMap;

use crate::embedded::files::{DataDir, failure};
use crate::embedded::single_node::Node;
use crate::server::bus::PeerVerifier;
use crate::server::data_dir::node_files;
use crate::server::failure::Failure;
use crate::{FileStorage, NativeRuntime};

const LINEAGE_FILE: &str = "lineage";
const SIGHTINGS_FILE: &str = "sightings";

/// The interval between saves of the other members' last reported positions, which change constantly. They are not synced:
/// stale positions only make the detection of rollbacks less sensitive.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

pub type Sightings = SortedMap<NodeId, LastSeenRun>;

/// A file's contents, tagged with the node that wrote it, so that a file left by another store can be ignored.
#[derive(Serialize, Deserialize)]
struct NodeTagged<T> {
    node: NodeId,
    contents: T,
}

/// The files with a running node's history of starts, and with the last reported positions of the other members.
pub struct LineageFiles {
    dir: Arc<DataDir>,
    node: NodeId,
    pub lineage: Lineage,
    /// The other members' positions as last saved. Locked while their file is written.
    saved: Mutex<Sightings>,
}

impl LineageFiles {
    /// Reads the files, and records this start durably.
    ///
    /// # Errors
    /// Fails if the start cannot be recorded. The node must not run then: the other members would remember a start that its
    /// directory lacks, and would later mistake the directory for an older copy.
    pub fn open(
        dir: Arc<DataDir>,
        store: &OpenedStore<FileStorage, NativeRuntime>,
    ) -> Result<Self, Failure> {
        let (data, node) = (dir.path(), store.id());
        let mut lineage = read(
            data,
            node,
            LINEAGE_FILE,
            "the lineage of the data directory",
        );
        let sightings = read(data, node, SIGHTINGS_FILE, "the sightings of other members");
        store.record_start(&mut lineage);
        let contents = &lineage;
        let file = NodeTagged { node, contents };
        node_files::write(&dir, LINEAGE_FILE, &file, Durability::Synced)
            .map_err(|error| Failure::from_open(&failure("recording this start", &error), data))?;
        Ok(Self {
            dir,
            node,
            lineage,
            saved: Mutex::new(sightings),
        })
    }

    pub fn sightings(&self) -> Sightings {
        self.saved.lock().clone()
    }

    /// Writes the other members' last reported positions if they have changed. May wait for the disk.
    fn save(&self, sightings: Sightings) -> std::io::Result<()> {
        let (node, mut saved) = (self.node, self.saved.lock());
        if *saved != sightings {
            let contents = &sightings;
            let file = NodeTagged { node, contents };
            node_files::write(&self.dir, SIGHTINGS_FILE, &file, Durability::Written)?;
            *saved = sightings;
        }
        Ok(())
    }

    /// Saves the positions that the other members have last reported to `driver`.
    pub async fn update(self: &Arc<Self>, driver: &Node) {
        let (this, sightings) = (Arc::clone(self), driver.last_seen_runs());
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || this.save(sightings)).await {
            // Log only at debug level, because the store already reports disk failures.
            tracing::debug!(%error, "cannot save the sightings of other members");
        }
    }

    /// Calls [`Self::update`] periodically until the node stops.
    pub async fn save_periodically(self: Arc<Self>, driver: Node) {
        while driver.is_running() {
            self.update(&driver).await;
            tokio::time::sleep(SAVE_INTERVAL).await;
        }
    }
}

/// Reads a file of `node`. A file that is missing, invalid or from another node counts as empty.
fn read<T: Default + DeserializeOwned>(data: &Path, node: NodeId, name: &str, label: &str) -> T {
    let file: Option<NodeTagged<T>> = node_files::read(data, name, label);
    let own = file.filter(|file| file.node == node);
    own.map(|file| file.contents).unwrap_or_default()
}

/// The cluster bus's handle to the driver, which starts after the bus. Decides which peers are admitted.
pub struct DriverPeerVerifier {
    pub driver: OnceLock<Node>,
    pub lineage: Lineage,
    /// Whether the store already belongs to a cluster. A new store has no record of other members, and admits any peer.
    pub is_member: bool,
}

impl PeerVerifier for DriverPeerVerifier {
    fn claim(&self) -> LineageClaim {
        let initial_claim = || LineageClaim {
            lineage: self.lineage.clone(),
            has_marked_replicas_lossy: false,
        };
        self.driver.get().map_or_else(initial_claim, Node::claim)
    }

    fn verify_peer(&self, node: NodeId, address: &str, claim: &LineageClaim) -> AdmissionVerdict {
        match self.driver.get() {
            Some(driver) => driver.verify_peer(node, address, claim),
            None if self.is_member => AdmissionVerdict::Undecided,
            None => AdmissionVerdict::Admitted,
        }
    }

    fn on_verdict(&self, witness: NodeId, verdict: AdmissionVerdict) {
        if let Some(driver) = self.driver.get() {
            driver.apply_verdict(witness, verdict);
        }
    }
}

impl fmt::Debug for DriverPeerVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Gate({:?})", self.lineage.current())
    }
}

/// Returns the error that explains why the other members expelled a node.
pub fn expulsion_error(verdict: &AdmissionVerdict, node: NodeId, dir: &DataDir) -> Failure {
    let data = dir.path().display();
    let empty_dir_advice = "start this node with an empty data directory";
    let clone_advice = "to clone a cluster, use `trilith backup` and `trilith restore`";
    let (problem, remedy) = match verdict {
        AdmissionVerdict::Duplicate(address) => (
            format!("is a copy of node {node:016x}, which is running at {address}"),
            format!("{empty_dir_advice}; {clone_advice}"),
        ),
        AdmissionVerdict::Copy(address) => (
            format!("is an older copy of node {node:016x}, whose address is {address}"),
            format!(
                "{empty_dir_advice} or, if that node's own directory is lost, with this one at {address}; {clone_advice}"
            ),
        ),
        AdmissionVerdict::RolledBack => (
            format!(
                "is an older copy of node {node:016x}, from a time when that was the only voter of a range, and would \
                 overwrite newer data"
            ),
            format!("restore the node's latest directory, or {empty_dir_advice} to replace it"),
        ),
        _ => (
            format!(
                "belongs to node {node:016x}, which was replaced while it was unreachable, and so removed from its cluster"
            ),
            format!(
                "{empty_dir_advice} to add it as a new member; this directory keeps its data until you delete it"
            ),
        ),
    };
    Failure::new(format!("the data directory \"{data}\" {problem}"), remedy)
}

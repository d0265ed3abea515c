//! Stores the lineage of a node's data directory and its sightings of other members, and lets the bus consult them (ring
//! rule 18).

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use trilith::Durability;
use trilith::ring::NodeId;
use trilith::ring::driver::OpenedStore;
use trilith::ring::lineage::{Claim, LastSeenRun, Lineage, Verdict};
use trilith::sorted::SortedMap;

use crate::alone::Node;
use crate::bus::Gatekeeper;
use crate::failure::Failure;
use crate::files::{DataDir, failure};
use crate::{FileStorage, NativeRuntime, node_files};

const LINEAGE: &str = "lineage";
const SIGHTINGS: &str = "sightings";

/// The other members' positions change all the time. They are saved this often, and not synced: an older sighting only
/// detects less.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);

pub type Sightings = SortedMap<NodeId, LastSeenRun>;

/// The contents of a file, with the node that wrote it. One that is left from another store does not count.
#[derive(Serialize, Deserialize)]
struct Owned<T> {
    node: NodeId,
    contents: T,
}

/// The two files of a running node.
pub struct LineageFiles {
    dir: Arc<DataDir>,
    node: NodeId,
    pub lineage: Lineage,
    /// The sightings that were saved last. Locked while their file is written.
    saved: Mutex<Sightings>,
}

impl LineageFiles {
    /// Reads the files, and records this start durably.
    ///
    /// # Errors
    /// If the start cannot be recorded. The node must not run then: the other members would remember a start that its
    /// directory lacks, and take that for an older copy next time.
    pub fn open(
        dir: Arc<DataDir>,
        store: &OpenedStore<FileStorage, NativeRuntime>,
    ) -> Result<Self, Failure> {
        let (data, node) = (dir.path(), store.id());
        let mut lineage = own(
            node,
            node_files::read(data, LINEAGE, "the lineage of the data directory"),
        );
        let sightings = own(
            node,
            node_files::read(data, SIGHTINGS, "the sightings of other members"),
        );
        store.record_start(&mut lineage);
        let contents = &lineage;
        node_files::write(&dir, LINEAGE, &Owned { node, contents }, Durability::Synced)
            .map_err(|error| Failure::of_open(&failure("recording this start", &error), data))?;
        Ok(Self {
            dir,
            node,
            lineage,
            saved: Mutex::new(sightings),
        })
    }

    /// The sightings that were saved last.
    pub fn sightings(&self) -> Sightings {
        self.saved.lock().clone()
    }

    /// Writes the sightings if they have changed. May wait for the disk.
    fn save(&self, sightings: Sightings) -> std::io::Result<()> {
        let (node, mut saved) = (self.node, self.saved.lock());
        if *saved != sightings {
            let contents = &sightings;
            node_files::write(
                &self.dir,
                SIGHTINGS,
                &Owned { node, contents },
                Durability::Written,
            )?;
            *saved = sightings;
        }
        Ok(())
    }

    /// Saves the node's current sightings.
    pub async fn update(self: &Arc<Self>, driver: &Node) {
        let (this, sightings) = (Arc::clone(self), driver.sightings());
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || this.save(sightings)).await {
            // The store reports the state of the disk.
            tracing::debug!(%error, "cannot save the sightings of other members");
        }
    }

    /// Keeps the sightings up to date until the node stops.
    pub async fn follow(self: Arc<Self>, driver: Node) {
        while driver.is_running() {
            self.update(&driver).await;
            tokio::time::sleep(SAVE_INTERVAL).await;
        }
    }
}

fn own<T: Default>(node: NodeId, file: Option<Owned<T>>) -> T {
    let own = file.filter(|file| file.node == node);
    own.map(|file| file.contents).unwrap_or_default()
}

/// The bus's way to the driver, which is started after it.
pub struct Gate {
    pub driver: OnceLock<Node>,
    pub lineage: Lineage,
    /// Whether the store belongs to a cluster already. A new one has seen no process, and admits any.
    pub is_member: bool,
}

impl Gatekeeper for Gate {
    fn claim(&self) -> Claim {
        let unflagged = || Claim {
            lineage: self.lineage.clone(),
            is_flagged: false,
        };
        self.driver.get().map_or_else(unflagged, Node::claim)
    }

    fn judge(&self, node: NodeId, address: &str, claim: &Claim) -> Verdict {
        match self.driver.get() {
            Some(driver) => driver.verify_peer(node, address, claim),
            None if self.is_member => Verdict::Undecided,
            None => Verdict::Admitted,
        }
    }

    fn obey(&self, witness: NodeId, verdict: Verdict) {
        if let Some(driver) = self.driver.get() {
            driver.apply_verdict(witness, verdict);
        }
    }
}

impl fmt::Debug for Gate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Gate({:?})", self.lineage.current())
    }
}

/// Explains the verdict that has stopped a node.
pub fn expulsion(verdict: &Verdict, node: NodeId, dir: &DataDir) -> Failure {
    let (data, empty) = (
        dir.path().display(),
        "start this node with an empty data directory",
    );
    let clone = "to clone a cluster, use `trilith backup` and `trilith restore`";
    let (what, remedy) = match verdict {
        Verdict::Duplicate(home) => (
            format!("is a copy of node {node:016x}, which is running at {home}"),
            format!("{empty}; {clone}"),
        ),
        Verdict::Copy(home) => (
            format!("is an older copy of node {node:016x}, whose address is {home}"),
            format!(
                "{empty} or, if that node's own directory is lost, with this one at {home}; {clone}"
            ),
        ),
        Verdict::RolledBack => (
            format!(
                "is an older copy of node {node:016x}, from a time when that was the only voter of a range, and would \
                 overwrite newer data"
            ),
            format!("restore the node's latest directory, or {empty} to replace it"),
        ),
        _ => (
            format!(
                "belongs to node {node:016x}, which was replaced while it was unreachable, and so removed from its cluster"
            ),
            format!(
                "{empty} to add it as a new member; this directory keeps its data until you delete it"
            ),
        ),
    };
    Failure::new(format!("the data directory \"{data}\" {what}"), remedy)
}

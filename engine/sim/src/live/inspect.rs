//! Views of a node's current internal state: its replicas, WAL, hash table, memtables and SSTables.

use serde::Serialize;

use super::action::NodeNumber;
use super::options::invalid;
use super::ring::Ring;
use crate::output::Node;
use trilith_cluster::ring::driver::RangeStatus;
use trilith_cluster::ring::{NodeId, RangeId};
use trilith_store::db::{MemtableInfo, TableInfo};
use trilith_store::sorted::SortedMap;
use trilith_store::{FaultyStorage, Object, Result};

/// The state of a machine and its node, as returned by [`Ring::inspect`].
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeView {
    /// The number of the machine.
    pub number: NodeNumber,
    /// The node id, which changes when the disk is replaced. `None` until the store has been opened.
    pub id: Option<String>,
    /// `running`, `paused`, `starting`, `draining`, `dead` or `gone`.
    pub state: &'static str,
    /// The offset of the wall clock.
    pub skew_ms: i64,
    /// The name and size of each object on the disk, such as `segment 3` or `table 7`.
    pub objects: Vec<(String, u64)>,
    /// The state of the node, if its process is running.
    pub running: Option<RunningView>,
}

/// The state of a running node.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RunningView {
    /// The version of the node's cluster map.
    pub map_version: u64,
    /// The machine numbers of the members from which the node has received nothing recently.
    pub silent: Vec<NodeNumber>,
    /// The node's replicas.
    pub ranges: Vec<ReplicaView>,
    /// The number of keys in all of the node's replicas.
    pub keys: u64,
    /// The write-ahead log.
    pub log: LogView,
    /// The hash table in memory.
    pub hash_table: HashTableView,
    /// The active memtable.
    pub memtable: MemtableInfo,
    /// The immutable memtables that await a flush, newest first.
    pub frozen: Vec<MemtableInfo>,
    /// The SSTables, by level.
    pub levels: Vec<Vec<TableView>>,
    /// Bytes in the block cache.
    pub cache_bytes: u64,
    /// Block lookups served from the block cache.
    pub cache_hits: u64,
    /// Block lookups that missed the block cache.
    pub cache_misses: u64,
    /// Bytes written to SSTables per byte written by clients.
    pub write_amplification: f64,
    /// Memtable flushes since the node started.
    pub flushes: u64,
    /// Compactions that merged SSTables.
    pub compactions: u64,
    /// Compactions that only moved an SSTable.
    pub moves: u64,
    /// Write backpressure, from 0 (none) to 1 (writes stall).
    pub pressure: f64,
    /// The reason why the node temporarily rejects writes, if it does.
    #[serde(rename = "trouble")]
    pub write_error: Option<String>,
    /// The archive, if enabled.
    pub archive: Option<ArchiveView>,
}

/// A replica of a range.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplicaView {
    /// The range id; 4294967295 is the meta range.
    pub range: RangeId,
    /// `master` (the leader), `voter`, `learner`, `candidate` or `void` (its state has diverged from the leader's log).
    pub role: String,
    /// The machine number of the leader known to this replica; 0 for none.
    #[serde(rename = "master")]
    pub leader: NodeNumber,
    /// The replica's current term.
    pub term: u64,
    /// The index of the last log entry.
    pub last: u64,
    /// The commit index.
    pub commit: u64,
    /// The index of the last applied entry.
    pub applied: u64,
    /// The voters' machine numbers, with the preferred leader first; 0 for a node that no longer exists.
    pub voters: Vec<NodeNumber>,
    /// The learners' machine numbers.
    pub learners: Vec<NodeNumber>,
    /// The range's current N, W and R.
    pub quorum: [u8; 3],
    /// Writes to the range that this node has accepted since it started.
    pub writes: u64,
    /// Reads of the range that this node has accepted since it started.
    pub reads: u64,
}

/// A node's write-ahead log.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LogView {
    /// The number and size of each segment, oldest first.
    pub segments: Vec<(u64, u64)>,
    /// Bytes appended since the node started.
    pub appended_bytes: u64,
    /// The number of appends.
    pub appends: u64,
}

/// A hash table and its arena.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct HashTableView {
    /// The total number of slots.
    pub slots: usize,
    /// Slots that point at a record.
    pub used: usize,
    /// Slots that point at a record of a memtable.
    pub dirty: usize,
    /// The size of the arena.
    pub arena_bytes: usize,
    /// The total size of the arena's free chunks.
    pub free_bytes: usize,
    /// Records evicted to free memory.
    pub evicted: u64,
    /// Reads that could not be served from memory.
    pub cold_reads: u64,
}

/// An SSTable.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TableView {
    /// The file number.
    pub id: u64,
    /// The file size.
    pub bytes: u64,
    /// The number of key versions.
    pub entries: u64,
    /// The number of entries that are tombstones.
    pub deletes: u64,
    /// The range and name of the first key.
    pub smallest: (u16, String),
    /// The range and name of the last key.
    pub largest: (u16, String),
    /// The size of the filter.
    pub filter_bytes: u64,
    /// The size of the index.
    pub index_bytes: u64,
    /// The number of data blocks.
    pub data_blocks: u64,
    /// The operation that created the SSTable.
    pub creator: String,
}

/// The state of a node's AOF and RDB snapshots.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ArchiveView {
    /// Bytes of the append-only files in use.
    pub aof_bytes: u64,
    /// Buffered bytes that have not been written yet.
    pub waiting_bytes: u64,
    /// Changes since the last snapshot.
    pub changes: u64,
    /// The time of the last snapshot, in seconds on the node's wall clock; 0 if there is none.
    pub saved_s: u64,
    /// The last lines of the newest append-only file.
    pub tail: String,
}

/// A ring's current settings, which the demo's controls display.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct RingSettings {
    /// The most recently set N, W and R.
    pub quorum: [u8; 3],
    /// The load: requests per second, keys, pattern, percentage of reads, and value size.
    pub load: (u32, u32, &'static str, u8, u32),
    /// The groups of the network partition; empty without a partition.
    pub partition: Vec<Vec<NodeNumber>>,
    /// The packet delay in milliseconds, by node. Node 0 stands for all nodes.
    pub delays: Vec<(NodeNumber, u32)>,
    /// The packet loss in thousandths, by node. Node 0 stands for all nodes.
    pub drops: Vec<(NodeNumber, u32)>,
    /// The number of pending changes to the cluster map.
    #[serde(rename = "wishes")]
    pub pending_changes: usize,
    /// The result of [`Ring::is_healthy`].
    #[serde(rename = "isWhole")]
    pub is_healthy: bool,
}

/// The number of bytes shown from the end of the AOF.
const TAIL_BYTES: usize = 2_048;

impl Ring {
    /// Returns the internal state of a node.
    ///
    /// # Errors
    /// `Invalid` if there is no such node.
    pub fn inspect(&self, number: NodeNumber) -> Result<NodeView> {
        let Some(machine) = self.cluster.machines.get((number as usize).wrapping_sub(1)) else {
            let detail = format!("node {number} does not exist");
            return Err(invalid("inspecting a node", detail));
        };
        let objects = machine.disk.objects();
        let view = |node| self.running_view(node, &objects, &machine.disk);
        Ok(NodeView {
            number,
            id: machine.id.map(|id| id.to_string()),
            state: machine.state().name(),
            skew_ms: machine.skew_ms,
            running: machine.node.as_ref().map(view),
            objects: (objects.into_iter())
                .map(|(object, bytes)| (object.to_string(), bytes))
                .collect(),
        })
    }

    /// Returns the ring's current settings.
    pub fn settings(&self) -> RingSettings {
        let load = self.clients.load;
        let (faults, quorum) = (&self.network_faults, self.quorum);
        let pairs = |by_node: &SortedMap<NodeNumber, u32>| by_node.clone().into_iter().collect();
        RingSettings {
            quorum: [
                quorum.replica_count(),
                quorum.write_quorum(),
                quorum.read_quorum(),
            ],
            load: (
                load.per_s,
                load.keys,
                load.pattern.name(),
                load.reads_percent,
                load.value_bytes,
            ),
            partition: faults.groups.clone(),
            delays: pairs(&faults.delays_ms),
            drops: pairs(&faults.losses_permille),
            pending_changes: self.cluster.proposals.len(),
            is_healthy: self.is_healthy(),
        }
    }

    fn running_view(
        &self,
        node: &Node,
        objects: &[(Object, u64)],
        disk: &FaultyStorage,
    ) -> RunningView {
        let (view, stats, db) = (node.view(), node.stats(), node.store().db());
        let layout = db.layout();
        let size_of = |segment: u64| {
            let is_segment = |(object, _): &&(Object, u64)| *object == Object::Segment(segment);
            let found = objects.iter().find(is_segment);
            found.map_or(0, |&(_, bytes)| bytes)
        };
        let store = &stats.store.db;
        let memory = &store.memory;
        let number_of = |&node| self.cluster.number_of(node);
        let replica_view = |status: &RangeStatus| self.replica_view(status);
        RunningView {
            map_version: view.map.as_ref().map_or(0, |map| map.version),
            silent: view.unreachable.iter().map(number_of).collect(),
            ranges: node.ranges().iter().map(replica_view).collect(),
            keys: node.store().dbsize(),
            log: LogView {
                segments: (layout.segments.iter())
                    .map(|&segment| (segment, size_of(segment)))
                    .collect(),
                appended_bytes: store.log_bytes,
                appends: stats.appends,
            },
            hash_table: HashTableView {
                slots: memory.slots,
                used: memory.slots_used,
                dirty: memory.dirty_slots,
                arena_bytes: memory.chunks * memory.chunk_bytes,
                free_bytes: memory.free_chunks * memory.chunk_bytes,
                evicted: memory.evicted,
                cold_reads: store.cold_reads,
            },
            memtable: layout.active,
            frozen: layout.frozen,
            levels: (layout.levels.into_iter())
                .map(|tables| tables.into_iter().map(table_view).collect())
                .collect(),
            cache_bytes: store.cache.bytes,
            cache_hits: store.cache.hits,
            cache_misses: store.cache.misses,
            write_amplification: store.write_amplification(),
            flushes: store.flushes,
            compactions: store.compactions,
            moves: store.moves,
            pressure: store.pressure,
            write_error: node.transient_error().map(|error| error.to_string()),
            archive: self.options.archive.then(|| {
                let archive = node.store().archiver().stats();
                ArchiveView {
                    aof_bytes: archive.aof.bytes,
                    waiting_bytes: archive.aof.waiting_bytes,
                    changes: archive.rdb.changes,
                    saved_s: archive.rdb.last_s,
                    tail: aof_tail(objects, disk),
                }
            }),
        }
    }

    fn replica_view(&self, status: &RangeStatus) -> ReplicaView {
        let number_of = |node| self.cluster.number_of(node);
        let numbers = |nodes: &[NodeId]| nodes.iter().copied().map(number_of).collect();
        ReplicaView {
            range: status.range,
            role: status.role.clone(),
            leader: status.leader.map_or(0, number_of),
            term: status.term,
            last: status.last,
            commit: status.commit,
            applied: status.applied,
            voters: numbers(&status.voters),
            learners: numbers(&status.learners),
            quorum: [status.n, status.w, status.r],
            writes: status.writes,
            reads: status.reads,
        }
    }
}

/// Returns the end of the newest append-only file.
fn aof_tail(objects: &[(Object, u64)], disk: &FaultyStorage) -> String {
    let files = objects.iter().filter_map(|(object, _)| match object {
        Object::Archive(name) if name.ends_with(".aof") && name.contains(".incr.") => Some(object),
        _ => None,
    });
    let newest = files.max_by_key(|object| object.to_string());
    let bytes = newest.and_then(|object| disk.bytes_of(object));
    let bytes = bytes.unwrap_or_default();
    let tail = &bytes[bytes.len().saturating_sub(TAIL_BYTES)..];
    String::from_utf8_lossy(tail).into_owned()
}

fn table_view(table: TableInfo) -> TableView {
    // An internal key is the range, a byte for the kind of record, and the key.
    let key = |internal: &[u8]| match internal {
        [high, low, _, key @ ..] => (
            u16::from_be_bytes([*high, *low]),
            String::from_utf8_lossy(key).into_owned(),
        ),
        _ => (0, String::new()),
    };
    TableView {
        id: table.id,
        bytes: table.bytes,
        entries: table.entries,
        deletes: table.deletes,
        smallest: key(&table.smallest),
        largest: key(table.largest.as_deref().unwrap_or_default()),
        filter_bytes: table.filter_bytes,
        index_bytes: table.index_bytes,
        data_blocks: table.data_blocks,
        creator: table.creator.into(),
    }
}

//! A client's connection to a node, and the task that serves its request on that node.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use crate::dispatch::execute_for_client;
use crate::output::Node;
use crate::workload::{PlannedRequest, RequestBody};
use trilith_cluster::ring::RangeId;
use trilith_cluster::ring::driver::Client;
use trilith_redis::archive::rdb;
use trilith_redis::command::{Command, Reply};
use trilith_store::storage::{MemoryStorage, Writer};
use trilith_store::{Durability, Object, Result, Storage};

/// The connection state that the client and the serving task share.
#[derive(Default)]
pub(super) struct Connection {
    has_hung_up: AtomicBool,
}

impl Connection {
    pub(super) fn hang_up(&self) {
        self.has_hung_up.store(true, Relaxed);
    }
}

impl Client for Connection {
    fn has_hung_up(&self) -> bool {
        self.has_hung_up.load(Relaxed)
    }
}

/// Returns the task that serves a request. `request_id` determines whether the connection is already established, and
/// whether a read is pipelined behind a no-op write.
pub(super) fn serve(
    node: Node,
    connection: Arc<Connection>,
    planned: PlannedRequest,
    request_id: u64,
) -> impl Future<Output = Reply> {
    // A new connection creates its batch inside the task, because a suspended process accepts it only on resuming.
    let established = request_id.is_multiple_of(2).then(|| node.new_batch());
    let is_piggybacked = !planned.is_write && request_id.is_multiple_of(4);
    async move {
        let RequestBody::Command(command) = planned.body else {
            let reply = scan(&node, planned.range).await;
            return reply.unwrap_or(NO_CURRENT_REPLICA);
        };
        let noop_write = is_piggybacked.then(|| noop_write_for(&command)).flatten();
        let pipeline = noop_write.into_iter().chain([command]).collect();
        let batch = established.unwrap_or_else(|| node.new_batch());
        let client: (&dyn Client, _) = (&*connection, batch);
        let replies = execute_for_client(client, &node, pipeline, planned.consistency, |_| ());
        replies.await.pop().unwrap_or(Reply::Null)
    }
}

const NO_CURRENT_REPLICA: Reply = Reply::error("TRYAGAIN this node has no up-to-date replica");

/// Returns a no-op write in the same slot as `read`. A read pipelined behind it runs when that write is applied.
fn noop_write_for(read: &Command) -> Option<Command> {
    let absent = [&read.keys().next()?[..], b":absent"].concat();
    Some(Command::Del(vec![absent.into()]))
}

/// Returns all string keys of a range and their values at one point in time, by taking a backup and reading it back.
async fn scan(node: &Node, range: RangeId) -> Result<Reply> {
    let file = back_up(node, range, 1 << 10).await?;
    let (storage, object) = (MemoryStorage::new(), Object::Archive("range.rdb".into()));
    let mut writer = storage.create(object.clone()).await?;
    let len = writer.append(&file)?;
    writer.settle(len, Durability::Written).await?;
    let mut reader = rdb::Reader::open(storage.open(object.clone()).await?, object).await?;
    let mut pairs = Vec::new();
    while let Some(item) = reader.next().await? {
        if let rdb::Item::Entry { key, value, .. } = item {
            pairs.extend([key, value].map(|bytes| Reply::Bulk(bytes.to_vec().into())));
        }
    }
    Ok(Reply::Array(pairs))
}

/// Encodes a backup of a range as an RDB file, reading it in parts of `part_bytes`.
pub(crate) async fn back_up(node: &Node, range: RangeId, part_bytes: usize) -> Result<Vec<u8>> {
    let mut pinned = node.backup(range).await?;
    let mut encoder = rdb::Encoder::new(rdb::EncodeOptions::default())?;
    let mut file = Vec::new();
    encoder.header(&mut file, &[], rdb::KeyCounts::default());
    loop {
        let part = pinned.next_rdb(part_bytes).await?;
        if part.bytes.is_empty() {
            encoder.end(&mut file);
            return Ok(file);
        }
        encoder.items(&mut file, &part.bytes);
    }
}

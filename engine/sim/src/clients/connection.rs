//! The connection of a client to a node, and how the node serves the request on it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use crate::dispatch;
use crate::wire::Node;
use crate::workload::{Ask, Intent};
use trilith_cluster::ring::RangeId;
use trilith_cluster::ring::driver::Client;
use trilith_redis::archive::rdb;
use trilith_redis::command::{Command, Reply};
use trilith_store::storage::{MemoryStorage, Writer};
use trilith_store::{Durability, Object, Result, Storage};

/// Shared by the client and the task that serves it.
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

/// The task that serves a request. Its number selects among the ways in which it can arrive.
pub(super) fn serve(
    node: Node,
    connection: Arc<Connection>,
    intent: Intent,
    number: u64,
) -> impl Future<Output = Reply> {
    // A suspended process accepts a new connection only when it resumes.
    let established = number.is_multiple_of(2).then(|| node.new_batch());
    let rides = !intent.is_write && number.is_multiple_of(4);
    async move {
        let Ask::Command(command) = intent.ask else {
            return scan(&node, intent.range).await.unwrap_or(NOT_HERE);
        };
        let carrier = rides.then(|| carrier_of(&command)).flatten();
        let pipeline = carrier.into_iter().chain([command]).collect();
        let batch = established.unwrap_or_else(|| node.new_batch());
        let replies =
            dispatch::execute_for((&*connection, batch), &node, pipeline, intent.how, |_| ());
        replies.await.pop().unwrap_or(Reply::Null)
    }
}

const NOT_HERE: Reply = Reply::error("TRYAGAIN this node has no up-to-date replica");

/// A write without an effect in the slot of a read. Sent before the read, it makes that a rider.
fn carrier_of(read: &Command) -> Option<Command> {
    let absent = [&read.keys().next()?[..], b":absent"].concat();
    Some(Command::Del(vec![absent.into()]))
}

/// Every string of a range with its key, all at one moment: a backup, read back.
async fn scan(node: &Node, range: RangeId) -> Result<Reply> {
    let file = back_up(node, range).await?;
    let (storage, object) = (MemoryStorage::new(), Object::Archive("range.rdb".into()));
    let mut writer = storage.create(object.clone()).await?;
    let len = writer.append(&file)?;
    writer.settle(len, Durability::Written).await?;
    let mut reader = rdb::Reader::open(storage.open(object.clone()).await?, object).await?;
    let mut words = Vec::new();
    while let Some(item) = reader.next().await? {
        if let rdb::Item::Entry { key, value, .. } = item {
            words.extend([key, value].map(|word| Reply::Bulk(word.to_vec().into())));
        }
    }
    Ok(Reply::Array(words))
}

/// A range as an RDB file.
async fn back_up(node: &Node, range: RangeId) -> Result<Vec<u8>> {
    let mut pinned = node.backup(range).await?;
    let mut encoder = rdb::Encoder::new(rdb::EncodeOptions::default())?;
    let mut file = Vec::new();
    encoder.header(&mut file, &[], rdb::KeyCounts::default());
    loop {
        let part = pinned.next_rdb(1 << 10).await?;
        if part.bytes.is_empty() {
            encoder.end(&mut file);
            return Ok(file);
        }
        encoder.items(&mut file, &part.bytes);
    }
}

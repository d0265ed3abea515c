//! A consumer of a node's replication feed, which PSYNC sends: a snapshot, and then a stream of commands.
//!
//! A later write or a full synchronization would hide a wrong command. The consumer therefore compares its data with a
//! new snapshot whenever it has caught up. Like a Redis replica, it expires nothing by its own clock.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

use super::contents::Contents;
use super::findings::SharedFindings;
use super::restores::load_rdb;
use crate::TestRuntime;
use crate::output::Node;
use trilith_cluster::restore::Sink;
use trilith_redis::archive::rdb::{EncodeOptions, stream::rewrite_logged};
use trilith_redis::archiver::ReplicaSnapshot;
use trilith_redis::command::table::parse_without_key_limit;
use trilith_redis::command::{Command, MemoryKeyspace, Parsed, Reply, parse_integer};
use trilith_redis::resp::read_reply;
use trilith_store::{ErrorKind, FaultyStorage, Result, Runtime};

/// A time before every deadline, so that nothing expires.
const NEVER_EXPIRES_MS: u64 = 1;
const MAX_BACKLOG_BYTES: usize = 64 << 20;
const PART_BYTES: usize = 2048;
pub(super) const INTERVAL_MS: u64 = 400;

/// The data of a consumer.
#[derive(Default)]
struct Replica(MemoryKeyspace);

impl Sink for Replica {
    async fn run(&mut self, batch: Vec<Command>) -> Result<Vec<Reply>> {
        let run = |command| self.0.run(command, NEVER_EXPIRES_MS);
        Ok(batch.iter().map(run).collect())
    }
}

impl Replica {
    async fn load(snapshot: ReplicaSnapshot<FaultyStorage, TestRuntime>) -> Result<Self> {
        let mut reader = snapshot.reader(EncodeOptions::default().version, true, true)?;
        let (mut file, mut replica) = (Vec::new(), Self::default());
        while reader.read(&mut file, PART_BYTES).await? {}
        let loaded = load_rdb(&file, &mut replica, NEVER_EXPIRES_MS).await;
        loaded.expect("a complete snapshot loads");
        Ok(replica)
    }

    /// Applies a part of the replication stream. The part must consist of whole transactions, and starts in database 0.
    fn apply(&mut self, mut stream: &[u8]) -> Result<(), String> {
        let mut database = 0;
        while !stream.is_empty() {
            let mut args = take_command(&mut stream).ok_or("malformed command")?;
            rewrite_logged(&mut args);
            let reply = match &args[0][..] {
                b"MULTI" | b"EXEC" | b"FUNCTION" => continue,
                b"SELECT" => {
                    database = parse_integer(&args[1]).unwrap() as u8;
                    continue;
                }
                _ => match parse_without_key_limit(&mut args.clone()) {
                    Ok(Parsed::Store(command)) => {
                        self.0.run(&command.in_database(database), NEVER_EXPIRES_MS)
                    }
                    _ => Reply::SYNTAX,
                },
            };
            if let Reply::Error(reason) = reply {
                return Err(format!("{:.200} failed: {reason}", format!("{args:?}")));
            }
        }
        Ok(())
    }

    fn contents(&mut self) -> Contents {
        Contents::of_model(&mut self.0, NEVER_EXPIRES_MS)
    }
}

fn take_command(stream: &mut &[u8]) -> Option<Vec<Bytes>> {
    let (Reply::Array(args), len) = read_reply(stream).ok()?? else {
        return None;
    };
    *stream = &stream[len..];
    let bulk = |arg| match arg {
        Reply::Bulk(bytes) => Some(bytes),
        _ => None,
    };
    args.into_iter().map(bulk).collect()
}

pub(super) struct Consumer {
    pub(super) node: Node,
    pub(super) process: TestRuntime,
    pub(super) findings: SharedFindings,
    /// The consumer's data as of the last time it caught up.
    pub(super) data: Arc<Mutex<MemoryKeyspace>>,
}

impl Consumer {
    /// Runs until its process ends.
    pub(super) async fn run(self) {
        loop {
            if let Err(error) = self.follow().await
                && error.kind() == ErrorKind::Corrupt
            {
                let corruption = format!("feed: {error}");
                self.findings.lock().corruptions.push(corruption);
            }
            self.process.sleep(Duration::from_millis(50)).await;
        }
    }

    /// Synchronizes, and follows the stream until it has a gap.
    async fn follow(&self) -> Result<()> {
        let archiver = self.node.store().archiver();
        let gaps = archiver.stream_gap_count();
        let (snapshot, mut subscription) = archiver.subscribe(MAX_BACKLOG_BYTES).await?;
        let mut offset = subscription.start().await?.offset;
        let (mut replica, mut stream) = (Replica::load(snapshot).await?, Vec::new());
        loop {
            self.process.sleep(Duration::from_millis(INTERVAL_MS)).await;
            let (snapshot, mut probe) = archiver.subscribe(MAX_BACKLOG_BYTES).await?;
            let len = (probe.start().await?.offset - offset) as usize;
            subscription.read(&mut stream, len).await?;
            let mut expected = Replica::load(snapshot).await?;
            if archiver.stream_gap_count() != gaps {
                return Ok(());
            }
            let applied = replica.apply(stream.drain(..len).as_slice());
            let result = applied.and_then(|()| expected.contents().compare(&replica.contents()));
            let now = self.process.monotonic();
            let subject = format!("feed of {} at {now:?}", self.node.id());
            self.findings.lock().check(&subject, result);
            self.findings.lock().count("streamed byte", len as u64);
            self.data.lock().clone_from(&replica.0);
            offset += len as u64;
        }
    }
}

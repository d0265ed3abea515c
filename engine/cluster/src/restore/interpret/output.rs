//! Sends commands to the sink in batches. Commands are never retried: the load stops at the first failure or unknown
//! outcome.

use bytes::Bytes;

use super::{Interpreter, Sink};
use trilith_redis::archive::rdb::stream::restored_ids;
use trilith_redis::command::{Command, Reply};
use trilith_store::{ErrorKind, Result};

pub(super) const MAX_BATCH_COMMANDS: usize = 1024;
const MAX_BATCH_BYTES: usize = 1 << 20;

/// Prefixes of the errors that can result from skipping an earlier command.
const CASCADING_ERROR_PREFIXES: [&str; 2] = ["WRONGTYPE", "ERR no such key"];

/// Commands buffered for the sink.
#[derive(Default)]
pub(super) struct SinkBatch {
    commands: Vec<Command>,
    /// The file offset of each command.
    offsets: Vec<u64>,
    bytes: usize,
}

impl SinkBatch {
    pub(super) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }
}

impl<K: Sink> Interpreter<'_, K> {
    /// Adds a command to the batch. `database` must be within Trilith's limit.
    pub(super) async fn send(&mut self, database: u64, command: Command) -> Result<()> {
        let batch = &mut self.batch;
        batch.bytes += command_bytes(&command);
        batch.commands.push(command.in_database(database as u8));
        batch.offsets.push(self.offset);
        if batch.commands.len() >= MAX_BATCH_COMMANDS || batch.bytes >= MAX_BATCH_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    pub(in crate::restore) async fn flush(&mut self) -> Result<()> {
        let SinkBatch {
            commands, offsets, ..
        } = std::mem::take(&mut self.batch);
        if commands.is_empty() {
            return Ok(());
        }
        let claimed = Vec::from_iter(commands.iter().map(xclaim_id_count));
        let replies = self.sink.run(commands).await?.into_iter();
        for ((reply, offset), claimed) in replies.zip(offsets).zip(claimed) {
            if let Reply::Array(ids) = &reply {
                // XCLAIM returns the entries that it made pending. Any other claimed entry was deleted, and counts as lost.
                for _ in ids.len()..claimed {
                    self.lost_count += 1;
                    self.count_skipped("pending entry of a deleted message");
                }
            }
            let Reply::Error(reason) = reply else {
                continue;
            };
            let is_follow_on = CASCADING_ERROR_PREFIXES
                .iter()
                .any(|text| reason.starts_with(text));
            if !self.skip_unsupported || !is_follow_on {
                self.offset = offset;
                return Err(self.error(ErrorKind::Failed, reason));
            }
            self.count_skipped("command that did not find its key as it was");
        }
        Ok(())
    }

    /// Flushes the batch, then runs a read and returns its reply.
    pub(super) async fn query(&mut self, database: u64, read: Command) -> Result<Reply> {
        let reads = vec![read.in_database(database as u8)];
        let reply = self.query_all(reads).await?.pop();
        reply.ok_or_else(|| self.error(ErrorKind::Failed, "no reply to the command"))
    }

    /// Flushes the batch, then runs `reads` and returns their replies.
    pub(super) async fn query_all(&mut self, reads: Vec<Command>) -> Result<Vec<Reply>> {
        self.flush().await?;
        let replies = self.sink.run(reads).await?.into_iter();
        let checked = replies.map(|reply| match reply {
            Reply::Error(reason) => Err(self.error(ErrorKind::Failed, reason)),
            reply => Ok(reply),
        });
        checked.collect()
    }
}

/// The number of IDs in an XCLAIM of the form that Trilith writes to restore pending entries; 0 for other commands.
fn xclaim_id_count(command: &Command) -> usize {
    match command.split_database().1 {
        Command::Call(call) if call.name() == "xclaim" => restored_ids(call.arguments()).len(),
        _ => 0,
    }
}

fn command_bytes(command: &Command) -> usize {
    match command {
        Command::Set(set) => set.key.len() + set.value.len(),
        Command::Call(call) => call.arguments().iter().map(Bytes::len).sum(),
        Command::MSet(args) | Command::Del(args) => args.iter().map(Bytes::len).sum(),
        _ => 0,
    }
}

//! Sends commands to the sink in batches. None is ever sent again: a load ends at the first that fails, or whose
//! outcome is not known.

use bytes::Bytes;

use super::{Interpreter, Sink};
use trilith_redis::archive::rdb::stream::restored_ids;
use trilith_redis::command::{Command, Reply};
use trilith_store::{ErrorKind, Result};

/// The most commands in a batch, and the most bytes.
pub(super) const BATCH_COMMANDS: usize = 1024;
const BATCH_BYTES: usize = 1 << 20;

/// The beginnings of errors that a command can get because an earlier one was skipped.
const CONSEQUENCES: [&str; 2] = ["WRONGTYPE", "ERR no such key"];

/// Commands that are yet to be sent.
#[derive(Default)]
pub(super) struct Batch {
    commands: Vec<Command>,
    /// Where in the file each comes from.
    offsets: Vec<u64>,
    bytes: usize,
}

impl Batch {
    pub(super) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }
}

impl<K: Sink> Interpreter<'_, K> {
    /// Adds a command to the batch. Its database is one that Trilith has.
    pub(super) async fn send(&mut self, database: u64, command: Command) -> Result<()> {
        let batch = &mut self.batch;
        batch.bytes += size_of(&command);
        batch.commands.push(command.in_database(database as u8));
        batch.offsets.push(self.offset);
        if batch.commands.len() >= BATCH_COMMANDS || batch.bytes >= BATCH_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    /// Sends the batch to the sink.
    pub(in crate::restore) async fn flush(&mut self) -> Result<()> {
        let Batch {
            commands, offsets, ..
        } = std::mem::take(&mut self.batch);
        if commands.is_empty() {
            return Ok(());
        }
        let claimed = Vec::from_iter(commands.iter().map(restored_pending_len));
        let replies = self.sink.run(commands).await?.into_iter();
        for ((reply, offset), claimed) in replies.zip(offsets).zip(claimed) {
            if let Reply::Array(ids) = &reply {
                // Redis replies with the entries that it has made pending.
                for _ in ids.len()..claimed {
                    self.lost += 1;
                    self.pass_over("pending entry of a deleted message");
                }
            }
            let Reply::Error(why) = reply else { continue };
            if !self.skip_unsupported || !CONSEQUENCES.iter().any(|text| why.starts_with(text)) {
                self.offset = offset;
                return Err(self.error(ErrorKind::Failed, why));
            }
            self.pass_over("command that did not find its key as it was");
        }
        Ok(())
    }

    /// The reply to a read, after all commands so far.
    pub(super) async fn ask(&mut self, database: u64, read: Command) -> Result<Reply> {
        let mut replies = self.ask_all(vec![read.in_database(database as u8)]).await?;
        replies
            .pop()
            .ok_or_else(|| self.error(ErrorKind::Failed, "no reply to the command"))
    }

    /// The replies to reads, after all commands so far.
    pub(super) async fn ask_all(&mut self, reads: Vec<Command>) -> Result<Vec<Reply>> {
        self.flush().await?;
        let replies = self.sink.run(reads).await?.into_iter();
        let checked = replies.map(|reply| match reply {
            Reply::Error(why) => Err(self.error(ErrorKind::Failed, why)),
            reply => Ok(reply),
        });
        checked.collect()
    }
}

/// The number of IDs in an XCLAIM of the form that Trilith writes to restore pending entries; 0 for other commands.
fn restored_pending_len(command: &Command) -> usize {
    match command.split_database().1 {
        Command::Call(call) if call.name() == "xclaim" => restored_ids(call.arguments()).len(),
        _ => 0,
    }
}

fn size_of(command: &Command) -> usize {
    match command {
        Command::Set(set) => set.key.len() + set.value.len(),
        Command::Call(call) => call.arguments().iter().map(Bytes::len).sum(),
        Command::MSet(words) | Command::Del(words) => words.iter().map(Bytes::len).sum(),
        _ => 0,
    }
}

//! The lost-writes file, which lists writes that may have been acknowledged but were dropped from the log (rule 10).
//!
//! The file is append-only, with one human-readable line per entry: range, index, term, time and the command's arguments.

use std::fmt::Write as _;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::RangeStore;
use crate::ring::entry::{Content, Entry, EntryExt as _};
use crate::ring::ids::{LogId, META, RangeId};
use trilith_redis::command::command_in;
use trilith_store::archive::temp_file_for;
use trilith_store::db::Context;
use trilith_store::fifo_lock::FifoLock;
use trilith_store::storage::{Durability, Reader, Writer};
use trilith_store::task::{Task, stall_timer, with_timeout};
use trilith_store::{ErrorKind, Object, Result, Runtime, Storage, Work};

/// The file's name in the archive.
pub const LOST_WRITES_FILE: &str = "lost-writes.txt";

fn lost_writes_object() -> Object {
    Object::Archive(LOST_WRITES_FILE.into())
}

/// The memory limit for lines queued behind a stalled disk. Further lines are only counted.
const MAX_BACKLOG_BYTES: usize = 8 << 20;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

type AppendFuture = Pin<Box<dyn Task<Result<()>>>>;

/// State shared by the writers of the lost-writes file.
#[derive(Default)]
pub(super) struct LostWrites {
    /// Held while a caller waits for the file.
    lock: FifoLock,
    /// The queued lines. `Some` from the start of a stall until the background task has written all lines.
    backlog: Mutex<Option<Backlog>>,
}

/// Lines queued behind a stalled write.
#[derive(Default)]
struct Backlog {
    lines: String,
    omitted: usize,
}

impl Backlog {
    fn add(&mut self, lines: &str) {
        for line in lines.split_inclusive('\n') {
            match self.lines.len() < MAX_BACKLOG_BYTES {
                true => self.lines.push_str(line),
                false => self.omitted += 1,
            }
        }
    }
}

impl LostWrites {
    /// Completes the stalled write of `lines`, then writes the backlog.
    async fn write_backlog<S: Storage, R: Runtime>(
        &self,
        context: &Context<S, R>,
        mut lines: String,
        mut appending: AppendFuture,
    ) {
        loop {
            if appending.await.is_err() {
                context.sleep(RETRY_INTERVAL).await;
                if context.is_stopping() {
                    return;
                }
            } else if let Some(next) = self.take_backlog() {
                lines = next;
            } else {
                return tracing::info!("archive/{LOST_WRITES_FILE} is up to date again");
            }
            appending = start_append(context.storage(), lines.clone());
        }
    }

    /// Takes the queued lines, or ends the backlog if there are none.
    fn take_backlog(&self) -> Option<String> {
        let mut backlog = self.backlog.lock();
        let Backlog { mut lines, omitted } =
            backlog.take().filter(|backlog| !backlog.lines.is_empty())?;
        *backlog = Some(Backlog::default());
        if omitted > 0 {
            // Writing to a string does not fail.
            let _ = writeln!(
                lines,
                "{omitted} entries omitted while the disk was stalled"
            );
        }
        Some(lines)
    }
}

impl<S: Storage, R: Runtime> RangeStore<S, R> {
    /// Writes entries to the lost-writes file, and syncs it. `last_common` is the last entry that is not lost. If the stall
    /// timeout expires first, the call returns and the entries are written in the background.
    ///
    /// # Errors
    /// Storage errors, after which the caller must not discard the entries.
    pub async fn save_lost_writes(
        &self,
        range: RangeId,
        entries: &[Arc<Entry>],
        last_common: LogId,
    ) -> Result<()> {
        let mut lines = String::new();
        for entry in entries {
            write_line(&mut lines, range, entry, last_common);
        }
        self.retry_when_full(|| self.try_save_lost_writes(&lines))
            .await
    }

    async fn try_save_lost_writes(&self, lines: &str) -> Result<()> {
        let LostWrites { lock, backlog } = &*self.inner.lost;
        let _guard = lock.acquire().await;
        if let Some(backlog) = &mut *backlog.lock() {
            backlog.add(lines);
            return Ok(());
        }
        let context = self.ranges().context();
        let mut appending = start_append(&self.inner.storage, lines.to_owned());
        let timeout = context.options().archive.stall_timeout;
        let timer = pin!(stall_timer(context.runtime().clone(), timeout));
        if let Some(result) = with_timeout(appending.as_mut(), timer).await {
            return result;
        }
        tracing::warn!("archive/{LOST_WRITES_FILE} is stalled; keeping its new lines in memory");
        *backlog.lock() = Some(Backlog::default());
        let (lost, context) = (Arc::clone(&self.inner.lost), Arc::clone(context));
        let lines = lines.to_owned();
        // Spawned on the runtime, because closing the store waits for the context's tasks.
        context.runtime().clone().spawn(Work::Archive, async move {
            lost.write_backlog(&context, lines, appending).await;
        });
        Ok(())
    }

    /// Reads the lines of the lost-writes file.
    ///
    /// # Errors
    /// Storage errors.
    pub async fn lost_writes(&self) -> Result<Vec<String>> {
        let Some(reader) = open(&self.inner.storage).await? else {
            return Ok(Vec::new());
        };
        let bytes = read_all(&reader).await?;
        let text = String::from_utf8_lossy(&bytes);
        Ok(text.lines().map(str::to_owned).collect())
    }
}

fn start_append(storage: &impl Storage, lines: String) -> AppendFuture {
    let storage = storage.clone();
    Box::pin(async move { append(&storage, lines).await })
}

async fn append(storage: &impl Storage, mut lines: String) -> Result<()> {
    let Some(reader) = open(storage).await? else {
        return create(storage, lines.as_bytes()).await;
    };
    if !reader.is_empty() && *reader.read_at(reader.len() - 1, 1).await? != *b"\n" {
        // A crash has torn the last line.
        lines.insert(0, '\n');
    }
    let writer = storage.resume(lost_writes_object(), reader.len()).await?;
    match append_and_sync(writer, lines.as_bytes()).await {
        // After a failed fsync, appends to the same file can never be made durable.
        Err(error) if error.kind() == ErrorKind::Failed => {
            let mut bytes = read_all(&reader).await?;
            bytes.extend_from_slice(lines.as_bytes());
            create(storage, &bytes).await
        }
        result => result,
    }
}

/// Writes a new file and, once the new file is durable, renames it over the old one.
async fn create(storage: &impl Storage, bytes: &[u8]) -> Result<()> {
    let draft = temp_file_for(LOST_WRITES_FILE);
    append_and_sync(storage.create(draft.clone()).await?, bytes).await?;
    storage.replace(draft, lost_writes_object()).await
}

async fn open<S: Storage>(storage: &S) -> Result<Option<S::Reader>> {
    match storage.open(lost_writes_object()).await {
        Ok(reader) => Ok(Some(reader)),
        Err(error) if error.kind() == ErrorKind::Missing => Ok(None),
        Err(error) => Err(error),
    }
}

async fn append_and_sync(mut writer: impl Writer, bytes: &[u8]) -> Result<()> {
    let upto = writer.append(bytes)?;
    writer.settle(upto, Durability::Synced).await
}

async fn read_all(reader: &impl Reader) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while (bytes.len() as u64) < reader.len() {
        let len = (reader.len() - bytes.len() as u64).min(1 << 20);
        bytes.extend_from_slice(&reader.read_at(bytes.len() as u64, len as u32).await?);
    }
    Ok(bytes)
}

fn write_line(text: &mut String, range: RangeId, entry: &Entry, last_common: LogId) {
    let (index, term, time_ms) = (entry.index, entry.term, entry.time_ms);
    // Writing to a string does not fail.
    let _ = write!(
        text,
        "range {range} index {index} term {term} time {time_ms} behind {last_common}: "
    );
    match &entry.content {
        Content::NoOp => text.push_str("(nothing)"),
        Content::Configuration(_) => {
            let members = entry.configuration().map(|next| next.members());
            let _ = write!(text, "(members) {:?}", members.unwrap_or_default());
        }
        Content::Command(payload) if range != META => match command_in(payload) {
            Some(command) => {
                let _ = write!(text, "{command:?}");
            }
            _ => {
                let _ = write!(text, "{:?}", payload.escape_ascii().to_string());
            }
        },
        Content::Command(payload) => {
            let _ = write!(text, "\"{}\"", payload.escape_ascii());
        }
    }
    text.push('\n');
}

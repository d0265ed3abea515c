//! One replica's subscription to the replication stream. The command bytes are shared among replicas.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::deferred::{DeferredCommands, Generator};
use super::stream::{LazyPosition, StreamPosition};
use crate::archiver::Archiver;
use trilith_store::signal::Signal;
use trilith_store::{Result, Runtime, Storage};

/// The memory overhead of an item, besides its commands.
const ITEM_OVERHEAD_BYTES: usize = 96;
/// The memory charged for deferred commands: their description and their pin.
const DEFERRED_BYTES: usize = 1024;

#[derive(Clone)]
pub(super) enum Item<S: Storage, R: Runtime> {
    Commands(Bytes),
    Deferred(Arc<DeferredCommands<S, R>>),
}

impl<S: Storage, R: Runtime> Item<S, R> {
    fn memory_bytes(&self) -> usize {
        match self {
            Self::Commands(bytes) => ITEM_OVERHEAD_BYTES + bytes.len(),
            Self::Deferred(_) => DEFERRED_BYTES,
        }
    }
}

/// The reason why a subscription ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndReason {
    /// The backlog exceeded its limit.
    Overflow,
    /// A whole range was replaced or removed, which commands cannot express.
    Gap,
    /// The subscription was dropped.
    Closed,
}

/// The commands that a subscription has yet to read.
pub struct Backlog<S: Storage, R: Runtime> {
    queue: Mutex<Queue<S, R>>,
    not_empty: Signal,
    closed: Signal,
}

struct Queue<S: Storage, R: Runtime> {
    items: VecDeque<Item<S, R>>,
    bytes: usize,
    max_bytes: usize,
    end_reason: Option<EndReason>,
}

impl<S: Storage, R: Runtime> Backlog<S, R> {
    /// The memory used by the queued items.
    pub fn bytes(&self) -> usize {
        self.queue.lock().bytes
    }

    /// Changes the size limit, which takes effect at the next write.
    pub fn set_max_bytes(&self, max_bytes: usize) {
        self.queue.lock().max_bytes = max_bytes;
    }

    /// Waits until the subscription has ended.
    pub async fn await_end(&self) -> EndReason {
        self.closed.wait(|| self.queue.lock().end_reason).await
    }

    /// Waits until the backlog is not empty.
    pub async fn await_data(&self) {
        self.not_empty
            .wait(|| (self.bytes() > 0).then_some(()))
            .await;
    }

    pub(super) fn has_ended(&self) -> bool {
        self.queue.lock().end_reason.is_some()
    }

    /// Ends the subscription. The items stay until it is dropped, so that the apply task does not have to free them.
    pub(super) fn end(&self, reason: EndReason) {
        self.queue.lock().end_reason.get_or_insert(reason);
        self.closed.notify();
    }

    pub(super) fn push(&self, items: &[Item<S, R>]) {
        let mut queue = self.queue.lock();
        let bytes = queue.bytes + items.iter().map(Item::memory_bytes).sum::<usize>();
        if bytes > queue.max_bytes {
            drop(queue);
            return self.end(EndReason::Overflow);
        }
        queue.bytes = bytes;
        queue.items.extend(items.iter().cloned());
        drop(queue);
        self.not_empty.notify();
    }

    /// Removes the first item, or only the first `max_bytes` of its commands.
    fn pop(&self, max_bytes: usize) -> Option<Item<S, R>> {
        let queue = &mut *self.queue.lock();
        if queue.end_reason.is_some() {
            return None;
        }
        if let Item::Commands(bytes) = queue.items.front_mut()?
            && bytes.len() > max_bytes
        {
            queue.bytes -= max_bytes;
            return Some(Item::Commands(bytes.split_to(max_bytes)));
        }
        let item = queue.items.pop_front()?;
        queue.bytes -= item.memory_bytes();
        Some(item)
    }
}

/// Reads the replication stream, starting at a snapshot.
pub struct Subscription<S: Storage, R: Runtime> {
    archiver: Arc<Archiver<S, R>>,
    backlog: Arc<Backlog<S, R>>,
    start: LazyPosition<S, R>,
    active_generator: Option<ActiveGenerator<S, R>>,
}

struct ActiveGenerator<S: Storage, R: Runtime> {
    deferred: Arc<DeferredCommands<S, R>>,
    generator: Generator<S, R>,
    bytes: u64,
}

impl<S: Storage, R: Runtime> Subscription<S, R> {
    /// Subscribes at the current end of the stream. The caller must hold the apply lock.
    pub(super) fn new(archiver: Arc<Archiver<S, R>>, max_bytes: usize) -> Self {
        let queue = Queue {
            items: VecDeque::new(),
            bytes: 0,
            max_bytes,
            end_reason: None,
        };
        let backlog = Arc::new(Backlog {
            queue: Mutex::new(queue),
            not_empty: Signal::default(),
            closed: Signal::default(),
        });
        let start = archiver.stream.attach(Arc::clone(&backlog));
        Self {
            archiver,
            backlog,
            start,
            active_generator: None,
        }
    }

    /// The queue of unread commands.
    pub fn backlog(&self) -> Arc<Backlog<S, R>> {
        Arc::clone(&self.backlog)
    }

    /// Returns the stream position of the subscription's first byte.
    pub async fn start(&mut self) -> Result<StreamPosition> {
        self.start.resolve(&self.archiver.db.upgrade()?).await
    }

    /// Fills `out` with available commands, up to about `bytes`. Drop the subscription after an error or a cancellation.
    pub async fn read(&mut self, out: &mut Vec<u8>, bytes: usize) -> Result<()> {
        while out.len() < bytes {
            if let Some(generating) = &mut self.active_generator {
                let (db, before) = (self.archiver.db.upgrade()?, out.len());
                if generating.generator.put_next(&db, out).await? {
                    generating.bytes += (out.len() - before) as u64;
                    continue;
                }
                generating.deferred.bytes.get_or_init(|| generating.bytes);
                self.active_generator = None;
                self.archiver.stream.prune();
            }
            match self.backlog.pop(bytes) {
                None => break,
                Some(Item::Commands(commands)) => out.extend_from_slice(&commands),
                Some(Item::Deferred(deferred)) => {
                    self.active_generator = Some(ActiveGenerator {
                        generator: deferred.generator()?,
                        deferred,
                        bytes: 0,
                    });
                }
            }
        }
        Ok(())
    }
}

impl<S: Storage, R: Runtime> Drop for Subscription<S, R> {
    fn drop(&mut self) {
        self.backlog.end(EndReason::Closed);
        self.archiver.stream.prune();
    }
}

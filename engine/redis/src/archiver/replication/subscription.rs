//! One replica's share of the replication stream. The bytes are shared among replicas.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::deferred::{Deferred, Generator};
use super::stream::{Mark, StreamPosition};
use crate::archiver::Archiver;
use trilith_store::signal::Signal;
use trilith_store::{Result, Runtime, Storage};

/// The memory that an item takes besides its commands.
const ITEM_BYTES: usize = 96;
/// What deferred commands count for: their description and their pin.
const DEFERRED_BYTES: usize = 1024;

/// A part of the stream.
#[derive(Clone)]
pub(super) enum Item<S: Storage, R: Runtime> {
    Commands(Bytes),
    Deferred(Arc<Deferred<S, R>>),
}

impl<S: Storage, R: Runtime> Item<S, R> {
    fn memory_bytes(&self) -> usize {
        match self {
            Self::Commands(bytes) => ITEM_BYTES + bytes.len(),
            Self::Deferred(_) => DEFERRED_BYTES,
        }
    }
}

/// Why a subscription gets no more commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    /// Its backlog has exceeded the limit.
    Overflow,
    /// A range was replaced or removed as a whole, which commands do not describe.
    Gap,
    /// It was dropped.
    Closed,
}

/// The commands that a subscription has yet to read.
pub struct Backlog<S: Storage, R: Runtime> {
    queue: Mutex<Queue<S, R>>,
    filled: Signal,
    closed: Signal,
}

struct Queue<S: Storage, R: Runtime> {
    items: VecDeque<Item<S, R>>,
    bytes: usize,
    max_bytes: usize,
    ended: Option<Ended>,
}

impl<S: Storage, R: Runtime> Backlog<S, R> {
    /// The memory that it takes.
    pub fn bytes(&self) -> usize {
        self.queue.lock().bytes
    }

    /// Changes the limit, from the next write on.
    pub fn set_max_bytes(&self, max_bytes: usize) {
        self.queue.lock().max_bytes = max_bytes;
    }

    /// Waits until the subscription has ended.
    pub async fn ended(&self) -> Ended {
        self.closed.wait(|| self.queue.lock().ended).await
    }

    /// Waits until it is not empty.
    pub async fn filled(&self) {
        self.filled.wait(|| (self.bytes() > 0).then_some(())).await;
    }

    pub(super) fn has_ended(&self) -> bool {
        self.queue.lock().ended.is_some()
    }

    /// The items stay until the subscription is dropped, so that the task that applies does not have to free them.
    pub(super) fn end(&self, why: Ended) {
        self.queue.lock().ended.get_or_insert(why);
        self.closed.notify();
    }

    pub(super) fn push(&self, items: &[Item<S, R>]) {
        let mut queue = self.queue.lock();
        let bytes = queue.bytes + items.iter().map(Item::memory_bytes).sum::<usize>();
        if bytes > queue.max_bytes {
            drop(queue);
            return self.end(Ended::Overflow);
        }
        queue.bytes = bytes;
        queue.items.extend(items.iter().cloned());
        drop(queue);
        self.filled.notify();
    }

    /// Takes the first item, or the first `max_bytes` of its commands.
    fn pop(&self, max_bytes: usize) -> Option<Item<S, R>> {
        let queue = &mut *self.queue.lock();
        if queue.ended.is_some() {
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

/// Reads the replication stream from the moment of a snapshot on.
pub struct Subscription<S: Storage, R: Runtime> {
    archiver: Arc<Archiver<S, R>>,
    backlog: Arc<Backlog<S, R>>,
    start: Mark<S, R>,
    generating: Option<Generating<S, R>>,
}

struct Generating<S: Storage, R: Runtime> {
    deferred: Arc<Deferred<S, R>>,
    generator: Generator<S, R>,
    bytes: u64,
}

impl<S: Storage, R: Runtime> Subscription<S, R> {
    /// The caller holds the right to apply.
    pub(super) fn new(archiver: Arc<Archiver<S, R>>, max_bytes: usize) -> Self {
        let queue = Queue {
            items: VecDeque::new(),
            bytes: 0,
            max_bytes,
            ended: None,
        };
        let backlog = Arc::new(Backlog {
            queue: Mutex::new(queue),
            filled: Signal::default(),
            closed: Signal::default(),
        });
        let start = archiver.stream.attach(Arc::clone(&backlog));
        Self {
            archiver,
            backlog,
            start,
            generating: None,
        }
    }

    /// What it has yet to read.
    pub fn backlog(&self) -> Arc<Backlog<S, R>> {
        Arc::clone(&self.backlog)
    }

    /// The position of its first byte.
    pub async fn start(&mut self) -> Result<StreamPosition> {
        self.start.resolve(&self.archiver.db.upgrade()?).await
    }

    /// Fills `out` up to about `bytes` with what is available. After an error or a cancellation, drop the subscription.
    pub async fn read(&mut self, out: &mut Vec<u8>, bytes: usize) -> Result<()> {
        while out.len() < bytes {
            if let Some(generating) = &mut self.generating {
                let (db, before) = (self.archiver.db.upgrade()?, out.len());
                if generating.generator.put_next(&db, out).await? {
                    generating.bytes += (out.len() - before) as u64;
                    continue;
                }
                generating.deferred.bytes.get_or_init(|| generating.bytes);
                self.generating = None;
                self.archiver.stream.prune();
            }
            match self.backlog.pop(bytes) {
                None => break,
                Some(Item::Commands(commands)) => out.extend_from_slice(&commands),
                Some(Item::Deferred(deferred)) => {
                    let generator = deferred.generator()?;
                    self.generating = Some(Generating {
                        deferred,
                        generator,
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
        self.backlog.end(Ended::Closed);
        self.archiver.stream.prune();
    }
}

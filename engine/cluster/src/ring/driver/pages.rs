//! Long replies that pass through another node. The client's node fetches them page by page, as its client reads.
//!
//! The node that ran the command keeps the pinned state under a lease. If it fails, the reply cannot be completed, and the
//! client's connection is closed.

use std::pin::Pin;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use trilith_redis::command::{Long, Pages, Reply, Shape, Task};
use trilith_store::sorted::SortedMap;
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage};

use super::inner::Inner;
use super::requests::Round;
use crate::ring::effect::Outcome;
use crate::ring::ids::{LogId, NodeId};
use crate::ring::node::{PageRequest, Said};

/// A lease is renewed every five seconds.
const LEASE_MS: u64 = 30_000;

/// Pages are joined up to this size, which saves round trips.
const PAGE_BYTES: u64 = 512 << 10;

/// How long a node that shuts down continues to serve pages.
const DRAIN_MS: u64 = 10_000;

const TIMEOUT_MS: u64 = 1_500;
const MAX_TRIES: usize = 6;

/// The long replies that this node exchanges with others, by their ids.
#[derive(Default)]
pub(super) struct RemoteReplies {
    exported: SortedMap<u64, Exported>,
    /// Each with the node that has it.
    imported: SortedMap<u64, NodeId>,
}

struct Exported {
    long: Long,
    lease_ms: u64,
    /// The number of pages that were asked for.
    asked: u64,
    /// The last of them once it has been read, in case the answer is lost.
    last: Option<Reply>,
}

struct Imported<S: Storage, R: Runtime> {
    driver: Weak<Inner<S, R>>,
    node: NodeId,
    id: u64,
    fetched: AtomicU64,
}

impl<S: Storage, R: Runtime> Pages for Imported<S, R> {
    fn next(&self) -> Pin<Box<dyn Task<Result<Vec<Reply>>> + '_>> {
        Box::pin(async {
            let (id, number) = (self.id, self.fetched.fetch_add(1, Relaxed));
            for _ in 0..MAX_TRIES {
                let Some(driver) = self
                    .driver
                    .upgrade()
                    .filter(|driver| driver.stop_reason().is_none())
                else {
                    break;
                };
                let round = Round::new(1);
                let request = driver.await_remote(&round, 0, TIMEOUT_MS);
                driver.tell(
                    self.node,
                    Said::Pages(PageRequest::Fetch {
                        request,
                        id,
                        number,
                    }),
                );
                match round.all().await.pop() {
                    Some(Outcome::Done {
                        reply: Reply::Array(page),
                        ..
                    }) => return Ok(page),
                    Some(Outcome::Done { .. }) => break,
                    _ => {}
                }
            }
            let detail = format!("node {} is unreachable, or cannot read it", self.node);
            Err(Error::new(
                ErrorKind::Failed,
                "fetching the rest of a reply",
                detail,
            ))
        })
    }
}

impl<S: Storage, R: Runtime> Drop for Imported<S, R> {
    fn drop(&mut self) {
        if let Some(driver) = self.driver.upgrade() {
            driver.remote_replies.lock().imported.remove(&self.id);
            driver.tell(self.node, Said::Pages(PageRequest::Close(self.id)));
        }
    }
}

async fn next_pages(long: &Long) -> Result<Vec<Reply>> {
    let (mut all, mut bytes) = (Vec::new(), 0);
    while bytes < PAGE_BYTES
        && let Some(page) = long.next().await?
    {
        bytes += page.iter().map(Reply::logical_bytes).sum::<u64>();
        // Those of deferred reads, and the empty ones of DIGEST, take more memory or time than their replies show.
        let is_costly = long.shape == Shape::Deferred
            || long.shape == Shape::Bulk && page == [Reply::fixed("")];
        all.extend(page);
        if is_costly {
            break;
        }
    }
    Ok(all)
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Keeps the long parts of a reply for another node, and replaces them by their ids.
    pub(super) fn export_pages(&self, reply: &mut Reply) {
        let mut deferred = None;
        reply.for_each_part(&mut |part| {
            if let Reply::Long(long) = part {
                let id = match long.shape {
                    Shape::Deferred => *deferred.get_or_insert_with(|| self.export(long)),
                    _ => self.export(long),
                };
                *part = Reply::Paged((long.shape, long.len as u64, id));
            }
        });
    }

    fn export(&self, long: &Long) -> u64 {
        let exported = Exported {
            long: long.clone(),
            lease_ms: self.now_ms() + LEASE_MS,
            asked: 0,
            last: None,
        };
        let id = self.runtime.seed();
        self.remote_replies.lock().exported.insert(id, exported);
        id
    }

    /// Makes the parts of a reply that `node` has kept readable here.
    pub(super) fn import_pages(self: &Arc<Self>, node: NodeId, reply: &mut Reply) {
        reply.attach_pages(&mut |id| {
            self.remote_replies.lock().imported.insert(id, node);
            Arc::new(Imported {
                driver: Arc::downgrade(self),
                node,
                id,
                fetched: AtomicU64::new(0),
            })
        });
    }

    /// Renews this node's leases, and ends those of others that have lapsed.
    pub(super) fn renew_pages(&self) {
        let (now_ms, mut replies) = (self.now_ms(), self.remote_replies.lock());
        replies
            .exported
            .retain(|_, exported| exported.lease_ms > now_ms);
        let imported = replies.imported.clone();
        drop(replies);
        for (id, node) in imported {
            self.tell(node, Said::Pages(PageRequest::Renew(id)));
        }
    }

    /// Lets other nodes finish their replies, which may hold the only copy of what a write has removed.
    pub(super) async fn drain_pages(&self) {
        let deadline_ms = self.now_ms() + DRAIN_MS;
        while !self.remote_replies.lock().exported.is_empty()
            && self.now_ms() < deadline_ms
            && self.stop_reason().is_none()
        {
            self.sleep_ms(20).await;
        }
    }

    pub(super) fn serve_pages(self: &Arc<Self>, from: NodeId, asked: PageRequest) {
        match asked {
            PageRequest::Close(id) => drop(self.remote_replies.lock().exported.remove(&id)),
            PageRequest::Renew(id) => {
                if let Some(exported) = self.remote_replies.lock().exported.get_mut(&id) {
                    exported.lease_ms = self.now_ms() + LEASE_MS;
                }
            }
            PageRequest::Fetch {
                request,
                id,
                number,
            } => {
                let this = Arc::clone(self);
                self.run(async move {
                    if let Some(reply) = this.exported_page(id, number).await {
                        let outcome = Outcome::Done {
                            reply,
                            at: LogId::default(),
                        };
                        this.tell(from, Said::AnsweredRead { request, outcome });
                    }
                });
            }
        }
    }

    /// A page, or another reply if it cannot be read. `None` while it is being read for an earlier request.
    async fn exported_page(&self, id: u64, number: u64) -> Option<Reply> {
        let long = match self.remote_replies.lock().exported.get_mut(&id) {
            Some(exported) if number == exported.asked => {
                (exported.asked, exported.last) = (number + 1, None);
                exported.long.clone()
            }
            Some(exported) if exported.asked.checked_sub(1) == Some(number) => {
                return exported.last.clone();
            }
            _ => return Some(Reply::Null),
        };
        let mut page = next_pages(&long)
            .await
            .map_or_else(Reply::from, Reply::Array);
        // A deferred read may have a long reply itself.
        self.export_pages(&mut page);
        self.remote_replies.lock().exported.get_mut(&id)?.last = Some(page.clone());
        Some(page)
    }
}

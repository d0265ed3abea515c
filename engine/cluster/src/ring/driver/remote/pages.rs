//! Long replies that pass through another node. The client's node fetches them page by page, as its client reads.
//!
//! The node that ran the command keeps the pinned state under a lease. If it fails, the reply cannot be completed, and the
//! client's connection is closed.

use std::pin::Pin;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use trilith_redis::command::{LongReply, Pages, Reply, Shape, Task};
use trilith_store::sorted::SortedMap;
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage};

use crate::ring::driver::cluster::messages::REQUEST_TIMEOUT_MS;
use crate::ring::driver::{Cluster, Env, Handles};
use crate::ring::effect::Outcome;
use crate::ring::ids::NodeId;
use crate::ring::node::{PageRequest, Said};

/// A lease is renewed every five seconds.
const LEASE_MS: u64 = 30_000;

/// Pages are joined up to this size, which saves round trips.
const PAGE_BYTES: u64 = 512 << 10;

/// How long a node that shuts down continues to serve pages.
const DRAIN_MS: u64 = 10_000;

const MAX_TRIES: usize = 6;

/// Long replies by their ids.
#[derive(Default)]
struct Replies {
    exported: SortedMap<u64, Exported>,
    /// Each with the node that has it.
    imported: SortedMap<u64, NodeId>,
}

struct Exported {
    long: LongReply,
    lease_ms: u64,
    /// The number of pages that were asked for.
    asked: u64,
    /// The last of them once it has been read, in case the answer is lost.
    last: Option<Reply>,
}

struct Imported<S: Storage, R: Runtime> {
    pages: Weak<RemotePages<S, R>>,
    node: NodeId,
    id: u64,
    fetched: AtomicU64,
}

impl<S: Storage, R: Runtime> Pages for Imported<S, R> {
    fn next(&self) -> Pin<Box<dyn Task<Result<Vec<Reply>>> + '_>> {
        Box::pin(async {
            let (id, number) = (self.id, self.fetched.fetch_add(1, Relaxed));
            for _ in 0..MAX_TRIES {
                let pages = self.pages.upgrade();
                let Some(pages) = pages.filter(|it| it.env.stop_reason().is_none()) else {
                    break;
                };
                let fetch = |request| {
                    Said::Pages(PageRequest::Fetch {
                        request,
                        id,
                        number,
                    })
                };
                match (pages.cluster.request(self.node, REQUEST_TIMEOUT_MS, fetch)).await {
                    Outcome::Done {
                        reply: Reply::Array(page),
                        ..
                    } => return Ok(page),
                    Outcome::Done { .. } => break,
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
        if let Some(pages) = self.pages.upgrade() {
            pages.replies.lock().imported.remove(&self.id);
            (pages.cluster).notify(self.node, Said::Pages(PageRequest::Close(self.id)));
        }
    }
}

async fn next_pages(long: &LongReply) -> Result<Vec<Reply>> {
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

/// The long replies that this node exchanges with others.
pub struct RemotePages<S: Storage, R: Runtime> {
    env: Arc<Env<S, R>>,
    cluster: Arc<Cluster<S, R>>,
    replies: Mutex<Replies>,
}

impl<S: Storage, R: Runtime> RemotePages<S, R> {
    pub fn new(handles: &Handles<S, R>) -> Self {
        Self {
            env: Arc::clone(&handles.env),
            cluster: Arc::clone(&handles.cluster),
            replies: Mutex::default(),
        }
    }

    /// Keeps the long parts of a reply for another node, and replaces them by their ids.
    pub fn export(&self, reply: &mut Reply) {
        let mut deferred = None;
        reply.for_each_part(&mut |part| {
            if let Reply::Long(long) = part {
                let id = match long.shape {
                    Shape::Deferred => *deferred.get_or_insert_with(|| self.keep(long)),
                    _ => self.keep(long),
                };
                *part = Reply::Paged((long.shape, long.len as u64, id));
            }
        });
    }

    fn keep(&self, long: &LongReply) -> u64 {
        let exported = Exported {
            long: long.clone(),
            lease_ms: self.env.now_ms() + LEASE_MS,
            asked: 0,
            last: None,
        };
        let id = self.env.runtime.seed();
        self.replies.lock().exported.insert(id, exported);
        id
    }

    /// Makes the parts of a reply that `node` has kept readable here.
    pub fn import(self: &Arc<Self>, node: NodeId, reply: &mut Reply) {
        reply.attach_pages(&mut |id| {
            self.replies.lock().imported.insert(id, node);
            Arc::new(Imported {
                pages: Arc::downgrade(self),
                node,
                id,
                fetched: AtomicU64::new(0),
            })
        });
    }

    /// Renews this node's leases, and ends those of others that have lapsed.
    pub fn renew(&self) {
        let (now_ms, mut replies) = (self.env.now_ms(), self.replies.lock());
        replies
            .exported
            .retain(|_, exported| exported.lease_ms > now_ms);
        let imported = replies.imported.clone();
        drop(replies);
        for (id, node) in imported {
            self.cluster
                .notify(node, Said::Pages(PageRequest::Renew(id)));
        }
    }

    /// Lets other nodes finish their replies, which may hold the only copy of what a write has removed.
    pub async fn drain(&self) {
        let deadline_ms = self.env.now_ms() + DRAIN_MS;
        let is_serving = || !self.replies.lock().exported.is_empty();
        self.env.wait_while(deadline_ms, is_serving).await;
    }

    pub fn serve(self: &Arc<Self>, from: NodeId, asked: PageRequest) {
        match asked {
            PageRequest::Close(id) => drop(self.replies.lock().exported.remove(&id)),
            PageRequest::Renew(id) => {
                if let Some(exported) = self.replies.lock().exported.get_mut(&id) {
                    exported.lease_ms = self.env.now_ms() + LEASE_MS;
                }
            }
            PageRequest::Fetch {
                request,
                id,
                number,
            } => {
                let this = Arc::clone(self);
                self.env.spawn(async move {
                    if let Some(reply) = this.exported_page(id, number).await {
                        this.cluster.respond(from, request, reply);
                    }
                });
            }
        }
    }

    /// A page, or another reply if it cannot be read. `None` while it is being read for an earlier request.
    async fn exported_page(&self, id: u64, number: u64) -> Option<Reply> {
        let long = match self.replies.lock().exported.get_mut(&id) {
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
        self.export(&mut page);
        self.replies.lock().exported.get_mut(&id)?.last = Some(page.clone());
        Some(page)
    }
}

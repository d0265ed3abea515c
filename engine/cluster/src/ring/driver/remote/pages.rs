//! Large replies that are relayed through another node. The client's node fetches them page by page, as its client reads.
//!
//! The node that ran the command keeps the reply's snapshot pinned under a lease. If that node fails, the reply cannot be
//! completed, and the client's connection is closed.

use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use trilith_redis::command::{LongReply, Pages, Reply, Shape, Task};
use trilith_store::sorted::SortedMap;
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage};

use crate::ring::driver::cluster::messages::REQUEST_TIMEOUT_MS;
use crate::ring::driver::{Cluster, Env, Handles};
use crate::ring::effect::Outcome;
use crate::ring::ids::NodeId;
use crate::ring::mux::{PageRequest, PeerMessage};

/// The lifetime of the lease on an exported reply. The client's node renews it every five seconds.
const LEASE_MS: u64 = 30_000;

/// Pages are coalesced up to this size, which saves round trips.
const TARGET_PAGE_BYTES: u64 = 512 << 10;

/// How long a node continues to serve pages during shutdown.
const DRAIN_TIMEOUT_MS: u64 = 10_000;

const MAX_FETCH_ATTEMPTS: usize = 6;

/// Paged replies by ID: those that this node serves (exported), and those that it fetches (imported).
#[derive(Default)]
struct Replies {
    exported: SortedMap<u64, ExportedReply>,
    /// The node that serves each imported reply.
    imported: SortedMap<u64, NodeId>,
}

struct ExportedReply {
    long: LongReply,
    lease_deadline_ms: u64,
    /// The number of pages requested so far.
    pages_requested: u64,
    /// The last requested page, once it has been read. Kept in case the response is lost.
    last_page: Option<Reply>,
}

struct ImportedReply<S: Storage, R: Runtime> {
    pages: Weak<RemotePages<S, R>>,
    node: NodeId,
    id: u64,
    pages_fetched: AtomicU64,
}

impl<S: Storage, R: Runtime> Pages for ImportedReply<S, R> {
    fn next(&self) -> Pin<Box<dyn Task<Result<Vec<Reply>>> + '_>> {
        Box::pin(async {
            let (id, number) = (self.id, self.pages_fetched.fetch_add(1, Relaxed));
            for _ in 0..MAX_FETCH_ATTEMPTS {
                let pages = self.pages.upgrade();
                let Some(pages) = pages.filter(|remote| remote.env.stop_reason().is_none()) else {
                    break;
                };
                let fetch = |request| {
                    PeerMessage::Pages(PageRequest::Fetch {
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
            let action = "fetching the rest of a reply";
            Err(Error::new(ErrorKind::Failed, action, detail))
        })
    }
}

impl<S: Storage, R: Runtime> Drop for ImportedReply<S, R> {
    fn drop(&mut self) {
        if let Some(pages) = self.pages.upgrade() {
            pages.replies.lock().imported.remove(&self.id);
            (pages.cluster).notify(self.node, PeerMessage::Pages(PageRequest::Close(self.id)));
        }
    }
}

async fn next_pages(long: &LongReply) -> Result<Vec<Reply>> {
    let (mut replies, mut bytes) = (Vec::new(), 0);
    while bytes < TARGET_PAGE_BYTES
        && let Some(page) = long.next().await?
    {
        bytes += page.iter().map(Reply::logical_bytes).sum::<u64>();
        // Pages of a transaction's deferred reads, and the empty pages of DIGEST, cost more memory or time than their size
        // suggests.
        let is_costly = long.shape == Shape::Deferred
            || long.shape == Shape::Bulk && page == [Reply::fixed("")];
        replies.extend(page);
        if is_costly {
            break;
        }
    }
    Ok(replies)
}

/// The paged replies that this node serves to other nodes (exports) or fetches from them (imports).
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

    /// Registers the paged parts of a reply for another node to fetch, and replaces them with their IDs.
    pub fn export(&self, reply: &mut Reply) {
        let mut deferred = None;
        reply.for_each_part(&mut |part| {
            if let Reply::Long(long) = part {
                let id = match long.shape {
                    Shape::Deferred => *deferred.get_or_insert_with(|| self.register(long)),
                    _ => self.register(long),
                };
                *part = Reply::Paged((long.shape, long.len as u64, id));
            }
        });
    }

    fn register(&self, long: &LongReply) -> u64 {
        let exported = ExportedReply {
            long: long.clone(),
            lease_deadline_ms: self.env.now_ms() + LEASE_MS,
            pages_requested: 0,
            last_page: None,
        };
        let id = self.env.runtime.seed();
        self.replies.lock().exported.insert(id, exported);
        id
    }

    /// Attaches a reader to each paged part of a reply. The readers fetch their pages from `node`.
    pub fn import(self: &Arc<Self>, node: NodeId, reply: &mut Reply) {
        reply.attach_pages(&mut |id| {
            self.replies.lock().imported.insert(id, node);
            Arc::new(ImportedReply {
                pages: Arc::downgrade(self),
                node,
                id,
                pages_fetched: AtomicU64::new(0),
            })
        });
    }

    /// Renews the leases on imported replies, and drops exported replies whose leases have expired.
    pub fn renew(&self) {
        let (now_ms, mut replies) = (self.env.now_ms(), self.replies.lock());
        (replies.exported).retain(|_, exported| exported.lease_deadline_ms > now_ms);
        let imported = replies.imported.clone();
        drop(replies);
        for (id, node) in imported {
            self.cluster
                .notify(node, PeerMessage::Pages(PageRequest::Renew(id)));
        }
    }

    /// Waits for other nodes to finish fetching their replies, which may hold the only copy of data that a write has
    /// removed.
    pub async fn drain(&self) {
        let deadline_ms = self.env.now_ms() + DRAIN_TIMEOUT_MS;
        let is_serving = || !self.replies.lock().exported.is_empty();
        self.env.wait_while(deadline_ms, is_serving).await;
    }

    pub fn serve(self: &Arc<Self>, from: NodeId, request: PageRequest) {
        match request {
            PageRequest::Close(id) => drop(self.replies.lock().exported.remove(&id)),
            PageRequest::Renew(id) => {
                if let Some(exported) = self.replies.lock().exported.get_mut(&id) {
                    exported.lease_deadline_ms = self.env.now_ms() + LEASE_MS;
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

    /// Returns a page as an array, or a non-array reply on failure. Returns `None` while the page is being read for an
    /// earlier request.
    async fn exported_page(&self, id: u64, number: u64) -> Option<Reply> {
        let long = match self.replies.lock().exported.get_mut(&id) {
            Some(exported) if number == exported.pages_requested => {
                (exported.pages_requested, exported.last_page) = (number + 1, None);
                exported.long.clone()
            }
            Some(exported) if exported.pages_requested.checked_sub(1) == Some(number) => {
                return exported.last_page.clone();
            }
            _ => return Some(Reply::Null),
        };
        let replies = next_pages(&long).await;
        let mut page = replies.map_or_else(Reply::from, Reply::Array);
        // A page may contain the reply to a transaction's deferred read, which may itself be paged.
        self.export(&mut page);
        self.replies.lock().exported.get_mut(&id)?.last_page = Some(page.clone());
        Some(page)
    }
}

//! Builds the driver's components from the bottom up, and dispatches the shards' upcalls to them.

use std::sync::{Arc, Weak};

use super::executor::job::Deadline;
use super::remote::calls::CallPayload;
use super::remote::reads::RemoteReads;
use super::shards::{Upcall, UpcallHandler};
use super::{
    Admin, Blocking, Cluster, Dispatcher, Env, Eviction, Executor, Expiry, Handles, Health,
    Keyspace, Logs, Proposer, RemotePages, Shard, Shards, Watches,
};
use crate::ring::HAS_PEERS;
use crate::ring::effect::{Outcome, Rejection};
use crate::ring::mux::{Call, MuxInput};
use crate::ring::replica::Mutation;
use trilith_store::{Runtime, Storage};

/// All components of a driver. Each uses only components that are built before it.
pub struct Components<S: Storage, R: Runtime> {
    pub env: Arc<Env<S, R>>,
    pub cluster: Arc<Cluster<S, R>>,
    pub shards: Arc<Shards<S, R>>,
    pub logs: Arc<Logs<S, R>>,
    pub admin: Arc<Admin<S, R>>,
    pub health: Health<S, R>,
    pub expiry: Arc<Expiry<S, R>>,
    pub eviction: Arc<Eviction<S, R>>,
    pub proposer: Arc<Proposer<S, R>>,
    pub pages: Arc<RemotePages<S, R>>,
    pub reads: Arc<RemoteReads<S, R>>,
    pub watches: Arc<Watches<S, R>>,
    pub executor: Arc<Executor<S, R>>,
    pub dispatcher: Arc<Dispatcher<S, R>>,
    pub blocking: Blocking<S, R>,
}

impl<S: Storage, R: Runtime> Components<S, R> {
    pub fn new(env: Arc<Env<S, R>>, shards: Vec<Shard<S, R>>, this: Weak<Self>) -> Self {
        let cluster = Arc::new(Cluster::new(&env));
        let shards = Arc::new(Shards::new(&env, &cluster, shards, this));
        let logs = Arc::new(Logs::new(&env, &cluster, &shards));
        let handles = Handles {
            env,
            cluster,
            shards,
            logs,
        };
        let expiry = Arc::new(Expiry::new(&handles));
        let eviction = Arc::new(Eviction::new(&handles));
        let proposer = Arc::new(Proposer::new(&handles, &expiry));
        let keyspace = Arc::new(Keyspace::new(&handles, &proposer));
        let pages = Arc::new(RemotePages::new(&handles));
        let watches = Arc::new(Watches::new(&handles, &proposer));
        let executor = Executor::new(&handles, &proposer, &keyspace, &watches, &pages).into();
        let dispatcher =
            Dispatcher::new(&handles, &proposer, &keyspace, &executor, &eviction).into();
        let blocking = Blocking::new(&handles, &dispatcher);
        if !handles.env.has_mutation(Mutation::SkipWakeUp) {
            let commands = handles.env.store.commands();
            commands.add_listener(blocking.listener());
            commands.add_listener(watches.listener());
        }
        let admin = Arc::new(Admin::new(&handles));
        Self {
            health: Health::new(&handles, &admin),
            admin,
            reads: Arc::new(RemoteReads::new(&handles, &proposer, &keyspace, &pages)),
            env: handles.env,
            cluster: handles.cluster,
            shards: handles.shards,
            logs: handles.logs,
            expiry,
            eviction,
            proposer,
            pages,
            watches,
            executor,
            dispatcher,
            blocking,
        }
    }

    fn serve_call(&self, mut call: Call) {
        let (executor, watches) = (Arc::clone(&self.executor), Arc::clone(&self.watches));
        let (shards, request, range) = (Arc::clone(&self.shards), call.request, call.range);
        let procedure = postcard::from_bytes(&std::mem::take(&mut call.payload));
        self.env.spawn(async move {
            let deadline = Deadline::Forwarded(request);
            let result = match procedure {
                Ok(CallPayload::Run(job)) => {
                    executor.serve_job(range, job, call.origin, deadline).await
                }
                Ok(CallPayload::Watch(watch)) => watches.serve(range, watch).await,
                // A call that cannot be decoded may come from a node that runs a newer version.
                Err(_) => Err(Outcome::Rejected(Rejection::Busy)),
            };
            let outcome = result.map_or_else(|outcome| outcome, Outcome::CallResult);
            shards.step_buffered(shards.shard_of(range), |shard, now| {
                shard.step(now, MuxInput::CallFinished { request, outcome });
            });
            shards.execute_buffered().await;
        });
    }
}

impl<S: Storage, R: Runtime> UpcallHandler for Components<S, R> {
    fn handle(&self, upcall: Upcall) {
        match upcall {
            Upcall::Reclaim(range) => self.logs.solo.release(range),
            Upcall::Call(_) if !HAS_PEERS => {}
            Upcall::Call(call) => self.serve_call(call),
            Upcall::Map(map) => self.admin.adopt_map(&map),
            Upcall::Failed => self.blocking.wake_all(),
        }
    }
}

/// Expires all requests and key locks. Ticks stop when the driver is dropped, so background tasks that wait for a request
/// or lock would otherwise keep the store open forever.
impl<S: Storage, R: Runtime> Drop for Components<S, R> {
    fn drop(&mut self) {
        self.env.set_closed();
        self.shards.expire_requests(u64::MAX);
        self.env.store.key_locks().expire(u64::MAX);
    }
}

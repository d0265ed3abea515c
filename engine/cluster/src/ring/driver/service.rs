//! What a node's host does for the hosts of other nodes.

use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;

use super::inner::Inner;
use super::requests::Round;
use crate::ring::effect::{Outcome, Refusal};
use crate::ring::ids::{LogId, NodeId, RequestId};
use crate::ring::node::Said;
use trilith_redis::command::{Reply, Script, Task};
use trilith_store::{MaybeSend, MaybeSync, Runtime, Storage};

/// How long the other hosts have to answer.
const TIMEOUT_MS: u64 = 1_500;

/// The result of [`Service::import_script`].
pub enum Imported {
    /// The script, ready to run.
    Script(Arc<dyn Script>),
    /// Its code was left out, and is not known here.
    NeedsCode,
    /// It cannot run. This is the reply, also of a transaction around it.
    Rejected(Reply),
}

/// Serves other nodes. It must not keep the driver alive.
pub trait Service: MaybeSend + MaybeSync + 'static {
    /// Rebuilds a script that another node has [exported](Script::export).
    fn import_script(&self, exported: Bytes) -> Pin<Box<dyn Task<Imported>>>;

    /// Answers a request from [`Driver::ask_hosts`](super::Driver::ask_hosts).
    fn answer(&self, _request: Bytes) -> Pin<Box<dyn Task<Reply>>> {
        Box::pin(async { Reply::Null })
    }

    /// Runs a long task that clients wait for on a thread of normal priority. A host without such threads returns it.
    fn spawn(&self, task: Pin<Box<dyn Task>>) -> Option<Pin<Box<dyn Task>>> {
        Some(task)
    }
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    pub(super) async fn ask_hosts(&self, payload: Bytes) -> Vec<Reply> {
        let view = self.view.load_full();
        let members = view.map.iter().flat_map(|map| map.members.keys().copied());
        let is_asked = |node: &NodeId| *node != self.id && !view.silent.contains(node);
        let others: Vec<NodeId> = members.filter(is_asked).collect();
        if !self.is_upgraded() || self.stop_reason().is_some() {
            return Vec::new();
        }
        let round = Round::new(others.len());
        for (place, to) in others.into_iter().enumerate() {
            let request = self.await_remote(&round, place, TIMEOUT_MS);
            let payload = payload.clone();
            self.tell(to, Said::AskedHost { request, payload });
        }
        let reply = |outcome| match outcome {
            Outcome::Done { reply, .. } => Some(reply),
            _ => None,
        };
        round.all().await.into_iter().filter_map(reply).collect()
    }

    pub(super) fn serve_host(self: &Arc<Self>, to: NodeId, request: RequestId, payload: Bytes) {
        let answer = self.service.get().map(|service| service.answer(payload));
        let this = Arc::clone(self);
        self.run(async move {
            let outcome = match answer {
                Some(answer) => Outcome::Done {
                    reply: answer.await,
                    at: LogId::default(),
                },
                None => Outcome::Refused(Refusal::Busy),
            };
            this.tell(to, Said::AnsweredRead { request, outcome });
        });
    }
}

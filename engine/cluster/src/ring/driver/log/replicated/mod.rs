//! The log of ranges whose replicas order and replicate the entries. A write is forwarded to its range's leader, and a
//! read to another node if the replica here cannot serve it.

pub mod fence;
mod riders;
mod submit;

use std::sync::Arc;

use bytes::Bytes;

use super::clocks::Clocks;
use crate::ring::driver::{Cluster, Consistency, Env, RequestGroup, Shards};
use crate::ring::effect::Outcome;
use crate::ring::ids::RangeId;
use crate::ring::node::{Forwarded, NodeInput};
use trilith_store::{Runtime, Storage};

/// See [`RangeLog::Replicated`](super::RangeLog::Replicated).
pub struct Replicated<S: Storage, R: Runtime> {
    pub(super) env: Arc<Env<S, R>>,
    pub(super) cluster: Arc<Cluster<S, R>>,
    pub(super) shards: Arc<Shards<S, R>>,
    pub(super) clocks: Arc<Clocks<S, R>>,
}

impl<S: Storage, R: Runtime> Replicated<S, R> {
    /// Whether reads of a range can ride with the writes before them.
    pub fn takes_riders(&self, range: RangeId, how: Consistency) -> bool {
        riders::are_possible(&self.shards.lock(range), range, how)
    }

    /// Makes one attempt to have the driver of a range's leader, which is another node, serve a call.
    pub async fn call(
        &self,
        range: RangeId,
        payload: Bytes,
        at_least: u8,
        deadline_ms: u64,
    ) -> Outcome {
        let _large = self.cluster.announce_write(payload.len()).await;
        let call = |request| {
            let asked = Forwarded {
                request,
                range,
                payload,
                at_least,
            };
            NodeInput::Call(asked, deadline_ms)
        };
        // The node times it out, unless the leader reports that it is in progress.
        let (group, timeout) = (RequestGroup::default(), (u64::MAX, Outcome::Unknown));
        self.shards.add_request(&group, range, timeout, call);
        group.only().await
    }
}

//! The log of replicated ranges. A write is forwarded to its range's leader, and a read is forwarded to another node if the
//! local replica cannot serve it.

mod piggyback;
mod read_index;
mod submit;
pub mod write_pause;

use std::sync::Arc;

use bytes::Bytes;

use super::clocks::Clocks;
use crate::ring::driver::{Cluster, Consistency, Env, RequestGroup, Shards};
use crate::ring::effect::Outcome;
use crate::ring::ids::RangeId;
use crate::ring::mux::{CallOptions, MuxInput};
use trilith_store::{Runtime, Storage};

/// The log that submits operations to the ranges' replicas, whose leaders replicate each entry to a quorum.
pub struct ReplicatedLog<S: Storage, R: Runtime> {
    pub(super) env: Arc<Env<S, R>>,
    pub(super) cluster: Arc<Cluster<S, R>>,
    pub(super) shards: Arc<Shards<S, R>>,
    pub(super) clocks: Arc<Clocks<S, R>>,
}

impl<S: Storage, R: Runtime> ReplicatedLog<S, R> {
    /// Whether reads of a range can run when the preceding writes are applied, without a read index.
    pub fn can_piggyback(&self, range: RangeId, consistency: Consistency) -> bool {
        piggyback::can_piggyback(&self.shards.lock(range), range, consistency)
    }

    /// Makes one attempt to send a request, such as a script or WATCH, to the driver of a range's remote leader, and
    /// returns the outcome.
    pub async fn call(&self, range: RangeId, payload: Bytes, options: CallOptions) -> Outcome {
        let _announcement = self.cluster.announce_write(payload.len()).await;
        let call = |request| MuxInput::Call {
            request,
            range,
            payload,
            options,
        };
        // No timeout here: the replica multiplexer times the request out, unless the leader reports that the request is
        // in progress.
        let (group, timeout) = (RequestGroup::default(), (u64::MAX, Outcome::Unknown));
        self.shards.add_request(&group, range, timeout, call);
        group.wait_one().await
    }
}

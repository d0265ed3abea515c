//! Calls: requests that the driver of a range's leader runs for other nodes. They are forwarded like writes.

use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::inner::Inner;
use super::scripts::ExportedJob;
use super::watches::WatchCall;
use crate::ring::effect::{Outcome, Refusal};
use crate::ring::ids::RangeId;
use crate::ring::node::{Call, Forwarded, NodeInput};
use trilith_store::{Runtime, Storage};

/// The payload of a call.
#[derive(Serialize, Deserialize)]
pub(super) enum Procedure {
    Run(ExportedJob),
    Watch(WatchCall),
}

/// Encodes a procedure or its result. An empty result stands for one that cannot be encoded.
pub(super) fn encode(value: &impl Serialize) -> Bytes {
    postcard::to_allocvec(value).unwrap_or_default().into()
}

impl<S: Storage, R: Runtime> Inner<S, R> {
    /// Whether every member knows semantics 4, which introduced calls, memory quotas and eviction.
    pub(super) fn is_upgraded(&self) -> bool {
        self.semantics() >= 4
    }

    /// Makes one attempt to have the leader of a range, which is another node, run a procedure.
    pub(super) async fn call<T: DeserializeOwned>(
        self: &Arc<Self>,
        range: RangeId,
        procedure: Procedure,
        at_least: u8,
    ) -> Result<T, Outcome> {
        let payload = encode(&procedure);
        drop(procedure);
        let _large = self.announce_write(payload.len()).await;
        let call = |request| {
            NodeInput::Call(Forwarded {
                request,
                range,
                payload,
                at_least,
            })
        };
        // The node times it out, unless the leader reports that it is in progress.
        match self
            .ask_within(range, u64::MAX, Outcome::Unknown, call)
            .await
        {
            Outcome::Returned(result) => postcard::from_bytes(&result).or(Err(Outcome::Unknown)),
            outcome => Err(outcome),
        }
    }

    pub(super) fn serve_call(self: &Arc<Self>, call: Call) {
        let this = Arc::clone(self);
        self.run(async move {
            let Call {
                request,
                range,
                payload,
                origin,
            } = call;
            let procedure = postcard::from_bytes(&payload);
            drop(payload);
            let result = match procedure {
                Ok(Procedure::Run(job)) => this.serve_job(range, job, origin).await,
                Ok(Procedure::Watch(watch)) => this.serve_watch(range, watch).await,
                // It may be of a later version.
                Err(_) => Err(Outcome::Refused(Refusal::Busy)),
            };
            let outcome = result.map_or_else(|outcome| outcome, Outcome::Returned);
            this.gather(this.shard_of(range), |shard, now| {
                shard.step(now, NodeInput::Answer { request, outcome });
            });
            this.carry_out_gathered().await;
        });
    }
}

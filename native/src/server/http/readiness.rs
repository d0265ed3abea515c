//! `/readyz`: whether clients should be sent to this node, and whether a rolling update may stop the next one.
//!
//! Nothing here waits for members that have yet to join, or for ranges to move: a new cluster forms behind this probe.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use hyper::StatusCode;
use trilith::ring::driver::View;

use crate::server::backend::Backend;
use crate::server::cluster::Cluster;
use crate::server::shared::Shared;
use crate::server::standing;

/// The pause before leaders are asked again.
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// See the module.
#[derive(Debug)]
pub struct Readiness {
    /// Never cleared: a follower under load is always slightly behind, and that must not make the probe flap.
    has_caught_up: AtomicBool,
}

impl Readiness {
    /// For a node that has just started. One that is the whole cluster has applied its log by now.
    pub fn new<B: Backend>(backend: &B) -> Self {
        let is_alone = |cluster: &B::Cluster| {
            (cluster.view().map.as_ref()).is_some_and(|map| map.members.len() == 1)
                && cluster.leads(trilith::ring::META)
        };
        Self {
            has_caught_up: backend.cluster().is_none_or(is_alone).into(),
        }
    }

    /// Ready once the node knows the current map, and the replicas that it started with have caught up.
    pub async fn catch_up(&self, cluster: &impl Cluster) {
        if self.has_caught_up.load(SeqCst) {
            return;
        }
        let mut ranges = cluster.ranges().iter().map(|status| status.range).collect();
        while !cluster.confirm_map().await {
            tokio::time::sleep(RETRY_AFTER).await;
        }
        loop {
            ranges = cluster.lagging(ranges).await;
            if ranges.is_empty() {
                return self.has_caught_up.store(true, SeqCst);
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    /// The status and the body of the response.
    pub async fn answer<B: Backend>(&self, backend: &B, shared: &Shared) -> (StatusCode, String) {
        match self.obstacle(backend, shared).await {
            Some(why) => (StatusCode::SERVICE_UNAVAILABLE, why + "\n"),
            None => (StatusCode::OK, "ready\n".to_owned()),
        }
    }

    async fn obstacle<B: Backend>(&self, backend: &B, shared: &Shared) -> Option<String> {
        if shared.is_leaving() {
            return Some("stopping".to_owned());
        }
        let why = standing::unfit(backend, &backend.stats().await)
            .or_else(|| without_majority(&backend.cluster()?.view()));
        if why.is_some() {
            return why;
        }
        if !shared.hub.access.are_known() {
            return Some("starting: it is not known yet who the cluster's users are".to_owned());
        }
        let why =
            "catching up: leaders have not confirmed yet that this node's replicas are current";
        (!self.has_caught_up.load(SeqCst)).then(|| why.to_owned())
    }
}

/// Why this node is not part of a majority of the members, if it is not.
fn without_majority(view: &View) -> Option<String> {
    let members = &view.map.as_ref()?.members;
    if !members.contains_key(&view.me) {
        return Some("joining".to_owned());
    }
    let reachable = members.keys().filter(|node| !view.silent.contains(node));
    let (reachable, all) = (reachable.count(), members.len());
    (reachable <= all / 2)
        .then(|| format!("no majority: {reachable} of {all} members are reachable"))
}

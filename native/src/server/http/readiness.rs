//! `/readyz`: whether clients should be sent to this node, and whether a rolling update may stop the next one.
//!
//! Nothing here waits for members that have yet to join, or for ranges to move: a new cluster forms behind this probe.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use hyper::StatusCode;
use trilith::ring::Mode;
use trilith::ring::driver::{RangeStatus, View};

use crate::server::Member;
use crate::server::shared::Shared;
use crate::server::{Stats, standing};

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
    pub fn new(member: &Member) -> Self {
        let is_alone = (member.view().map.as_ref()).is_some_and(|map| map.members.len() == 1);
        Self {
            has_caught_up: (is_alone && member.leads(trilith::ring::META)).into(),
        }
    }

    /// Ready once the node knows the current map, and the replicas that it started with have caught up.
    pub async fn catch_up(&self, member: &Member) {
        if self.has_caught_up.load(SeqCst) {
            return;
        }
        let mut ranges = member.ranges().iter().map(|status| status.range).collect();
        while !trilith_frontend::access::confirm_map(member).await {
            tokio::time::sleep(RETRY_AFTER).await;
        }
        loop {
            ranges = member.lagging(ranges).await;
            if ranges.is_empty() {
                return self.has_caught_up.store(true, SeqCst);
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    /// The status and the body of the response.
    pub async fn answer(&self, member: &Member, shared: &Shared) -> (StatusCode, String) {
        let stats = member.stats().await;
        match self.obstacle(&member.view(), &member.ranges(), &stats, shared) {
            Some(why) => (StatusCode::SERVICE_UNAVAILABLE, why + "\n"),
            None => (StatusCode::OK, "ready\n".to_owned()),
        }
    }

    fn obstacle(
        &self,
        view: &View,
        replicas: &[RangeStatus],
        stats: &Stats,
        shared: &Shared,
    ) -> Option<String> {
        if shared.is_leaving() {
            return Some("stopping".to_owned());
        }
        let why = standing::unfit(view, stats).or_else(|| without_majority(view, replicas));
        if why.is_some() {
            return why;
        }
        if !shared.hub.access.are_known() {
            return Some("starting: the ACL users are not loaded yet".to_owned());
        }
        let why = "catching up: waiting for the leaders to confirm that this node's replicas are up to date";
        (!self.has_caught_up.load(SeqCst)).then(|| why.to_owned())
    }
}

/// Why this node does not reach a majority, if it does not. The learners of a standalone cluster do not count: they
/// neither make up for a voter that is down, nor are they needed.
fn without_majority(view: &View, replicas: &[RangeStatus]) -> Option<String> {
    let map = view.map.as_ref()?;
    if !map.members.contains_key(&view.me) {
        return Some("joining".to_owned());
    }
    let knows_voters = |replica: &&RangeStatus| replica.range == 0 && !replica.voters.is_empty();
    let (nodes, kind) = match (map.mode, replicas.iter().find(knows_voters)) {
        (Mode::Standalone, Some(replica)) => (replica.voters.clone(), "voters"),
        _ => (map.members.keys().copied().collect(), "members"),
    };
    // A removed node stays a voter until it is replaced, and is not listed as silent.
    let reachable = nodes
        .iter()
        .filter(|node| map.members.contains_key(*node) && !view.silent.contains(node));
    let (reachable, all) = (reachable.count(), nodes.len());
    (reachable <= all / 2)
        .then(|| format!("no majority: {reachable} of {all} {kind} are reachable"))
}

#[cfg(test)]
mod tests {
    use trilith::{Error, ErrorKind};
    use trilith_session::access::UsersStatus;

    use super::*;
    use crate::server::cluster::testing::interleaved;
    use crate::server::tests::config;

    fn obstacle(view: &View, stats: &Stats, knows_users: bool, has_caught_up: bool) -> String {
        let shared = crate::server::shared::new_shared(config(&[]), 0);
        if knows_users {
            (shared.hub).set_users(UsersStatus::Remembered, 0, Default::default());
        }
        let has_caught_up = has_caught_up.into();
        let why = Readiness { has_caught_up }.obstacle(view, &[], stats, &shared);
        why.unwrap_or_default()
    }

    #[test]
    fn a_node_is_ready_once_it_has_joined_knows_the_users_and_has_caught_up() {
        let (view, stats) = (interleaved(), Stats::default());
        let without_map = View {
            map: None,
            ..interleaved()
        };
        assert_eq!(obstacle(&without_map, &stats, false, false), "joining");
        assert!(obstacle(&view, &stats, false, false).contains("users"));
        assert!(obstacle(&view, &stats, true, false).starts_with("catching up"));
        assert_eq!(obstacle(&view, &stats, true, true), "");
    }

    #[test]
    fn a_node_that_was_removed_is_not_ready() {
        let mut view = interleaved();
        let map = view.map.as_mut().unwrap();
        map.members.remove(&view.me);
        map.removed.insert(view.me);
        let why = obstacle(&view, &Stats::default(), true, true);
        assert!(why.starts_with("removed from its cluster"), "{why}");
    }

    #[test]
    fn a_full_disk_is_reported_before_writes_are_rejected() {
        let mut stats = Stats::default();
        stats.archive.aof.trouble = Some(Error::new(ErrorKind::Full, "appending", "no space"));
        stats.warning = crate::server::room::of_archive(&stats.archive);
        let why = obstacle(&interleaved(), &stats, true, true);
        assert!(why.starts_with("disk full: "), "{why}");
        assert!(why.contains("no space"), "{why}");
    }
}

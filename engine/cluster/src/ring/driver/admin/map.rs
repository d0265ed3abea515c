//! Cluster map changes. A node persists a map before it uses or propagates it.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use super::Admin;
use crate::ring::driver::RequestGroup;
use crate::ring::driver::env::poll_once;
use crate::ring::driver::shards::SHARD_TIMEOUT_MS;
use crate::ring::effect::Outcome;
use crate::ring::ids::{META, NodeId};
use crate::ring::meta::{ClusterMap, MemberInfo, OLDEST_SEMANTICS, Proposal, encode_proposal};
use crate::ring::mux::MuxInput;
use crate::ring::placement::State;
use trilith_redis::command::{Reply, SEMANTICS, SEMANTICS_0_3};
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage, Work};

/// How long to wait for a new cluster map to reach this node and the others.
const PROPAGATION_TIMEOUT_MS: u64 = 2_000;

/// How long a proposal waits for the meta range to have a leader.
const LEADER_TIMEOUT_MS: u64 = SHARD_TIMEOUT_MS / 2;

fn map_error(kind: ErrorKind, detail: impl Into<String>) -> Error {
    Error::new(kind, "updating the cluster map", detail)
}

fn no_leader() -> Error {
    // `trilith cluster` of every version matches "the meta range had no master".
    let detail = "the meta range had no master to accept the change";
    map_error(ErrorKind::Failed, detail)
}

impl<S: Storage, R: Runtime> Admin<S, R> {
    /// Adopts a cluster map if it is newer than the current one.
    pub fn adopt_map(&self, map: &ClusterMap) {
        if self
            .cluster
            .adopt(map, || self.logs.clocks.data_range_time())
        {
            (self.shards.lock_each()).for_each(|mut shard| shard.mux.update_map(map.clone()));
            self.shards.refresh_view();
        }
    }

    /// Persists a cluster map from another node, through the transport. Returns true if the write is still in progress;
    /// the map is then adopted when the write completes.
    pub fn defer_until_persisted(self: &Arc<Self>, map: &ClusterMap) -> bool {
        if map.version <= self.cluster.map_version() {
            return false;
        }
        // Skip duplicates, which would pile up on a stalled disk.
        if self.persisting_version.fetch_max(map.version, SeqCst) >= map.version {
            return true;
        }
        let (transport, map) = (self.env.transport.clone(), map.clone());
        let mut persist = Box::pin(async move {
            transport.persist_map(&map).await;
            map
        });
        if poll_once(&mut persist).is_some() {
            return false;
        }
        let this = Arc::clone(self);
        self.env.runtime.spawn(Work::Ring, async move {
            let map = persist.await;
            this.adopt_map(&map);
        });
        true
    }

    /// Confirms with the meta range's leader that this node has the newest cluster map.
    pub async fn confirm_map(&self) -> bool {
        // An empty proposal changes nothing, and its reply is the current version.
        let no_op = Proposal::Users(Vec::new());
        self.propose_and_wait(&no_op).await.unwrap_or(false)
    }

    pub async fn propose(&self, proposal: &Proposal) -> Result<()> {
        self.propose_and_wait(proposal).await.map(drop)
    }

    /// Proposes a cluster map change to the meta range's leader. Returns whether the new map reached this node in time.
    async fn propose_and_wait(&self, proposal: &Proposal) -> Result<bool> {
        let semantics = self.cluster.semantics();
        if semantics == OLDEST_SEMANTICS && matches!(proposal, Proposal::Libraries(_)) {
            let detail = "functions are unavailable until every member is upgraded";
            return Err(map_error(ErrorKind::Failed, detail));
        }
        if semantics < SEMANTICS_0_3 && matches!(proposal, Proposal::ReplaceAfter(_)) {
            let detail =
                "dead members cannot be replaced automatically until every member is upgraded";
            return Err(map_error(ErrorKind::Invalid, detail));
        }
        if semantics < SEMANTICS_0_3 && matches!(proposal, Proposal::Reads(_)) {
            let detail = "leases are unavailable until every member is upgraded";
            return Err(map_error(ErrorKind::Invalid, detail));
        }
        self.check_space_for(proposal)?;
        let start_ms = self.env.now_ms();
        let reply = loop {
            if let Some(error) = self.env.stop_reason() {
                return Err(error);
            }
            // The client may have timed out while this process was suspended, and its change must then not take
            // effect (rule 17).
            let is_from_client = matches!(proposal, Proposal::Users(_) | Proposal::Libraries(_));
            if is_from_client && self.env.now_ms() > start_ms + LEADER_TIMEOUT_MS {
                return Err(no_leader());
            }
            let payloads = vec![encode_proposal(proposal)];
            let write = |request| MuxInput::Write {
                request,
                range: META,
                payloads,
                min_replicas: 0,
                has_piggybacked_reads: false,
                deadline_ms: u64::MAX,
            };
            let group = RequestGroup::default();
            let timeout = (SHARD_TIMEOUT_MS, Outcome::Unknown);
            self.shards.add_request(&group, META, timeout, write);
            match group.wait_one().await {
                Outcome::Done { reply, .. } => break reply,
                Outcome::Unknown => {
                    let detail = "the change may or may not have been committed";
                    return Err(map_error(ErrorKind::Unknown, detail));
                }
                _ if self.env.deadline_clock_ms() >= start_ms + LEADER_TIMEOUT_MS => {
                    return Err(no_leader());
                }
                _ => self.env.sleep_ms(50).await,
            }
        };
        match reply {
            Reply::Error(text) => {
                let detail = text.strip_prefix("ERR ").unwrap_or(&text);
                Err(map_error(ErrorKind::Invalid, detail))
            }
            Reply::Int(version) => Ok(self.await_map(proposal, version.unsigned_abs()).await),
            _ => Ok(self.cluster.map().is_some()),
        }
    }

    /// Rejects new users and libraries while the storage is full. Once appended, their entries could not be discarded, and
    /// would block the log.
    fn check_space_for(&self, proposal: &Proposal) -> Result<()> {
        let adds_data = match proposal {
            Proposal::Users(changes) => changes.iter().any(|change| change.after.is_some()),
            Proposal::Libraries(changes) => changes.iter().any(|change| change.after.is_some()),
            _ => false,
        };
        if adds_data && self.env.is_delete_only() {
            let detail = "the storage is full; delete keys first";
            return Err(Error::new(ErrorKind::Full, "storing the change", detail));
        }
        Ok(())
    }

    /// Waits briefly for the cluster map that resulted from a proposal, so that the caller sees the change on this
    /// node. A change of users or libraries also waits for every reachable node, so that no node serves the old users
    /// or libraries afterwards. Returns whether this node has the map.
    async fn await_map(&self, proposal: &Proposal, version: u64) -> bool {
        let deadline_ms = self.env.now_ms() + PROPAGATION_TIMEOUT_MS;
        let is_known = || {
            let view = self.cluster.view();
            view.map.as_ref().is_some_and(|map| map.version >= version)
        };
        let needs_all_nodes = matches!(proposal, Proposal::Users(changes) if !changes.is_empty())
            || matches!(proposal, Proposal::Libraries(_));
        let is_pending = || !is_known() || needs_all_nodes && !self.cluster.has_propagated(version);
        self.env.wait_while(deadline_ms, is_pending).await;
        is_known()
    }

    /// Proposes any pending cluster map update: this node's missing or outdated entry, the completion of an upgrade, or the
    /// removal of a dead member.
    pub fn update_map(self: &Arc<Self>) {
        let Some(map) = self.cluster.map() else {
            return;
        };
        let join = (self.updated_member_info(&map)).and_then(|info| self.join_proposal(&map, info));
        let Some(proposal) = join
            .or_else(|| self.upgrade_proposal())
            .or_else(|| self.removal_proposal(&map))
        else {
            return;
        };
        if self.is_updating_map.swap(true, SeqCst) {
            return;
        }
        let this = Arc::clone(self);
        self.env.spawn(async move {
            match (this.propose(&proposal).await, proposal) {
                (Ok(()), Proposal::Join { .. }) => {}
                (Err(error), Proposal::Join { .. } | Proposal::Replace { .. }) => {
                    tracing::warn!(%error, "cannot join the cluster yet")
                }
                (Ok(()), Proposal::Replace { dead, .. }) => tracing::warn!(
                    member = %format_args!("{dead:016x}"),
                    "replaced the unreachable member that had this node's address; its replicas are being rebuilt here"
                ),
                (Ok(()), Proposal::Retire(dead)) => tracing::warn!(
                    member = %format_args!("{dead:016x}"),
                    "removed a member that was unreachable for longer than replace-after; its replicas are being rebuilt \
                     on the other members"
                ),
                (Err(error), Proposal::Retire(_)) => {
                    tracing::warn!(%error, "cannot remove an unreachable member yet")
                }
                (Ok(()), _) => {
                    tracing::info!("all members are upgraded; older versions can no longer connect")
                }
                (Err(error), _) => {
                    tracing::warn!(%error, "cannot finalize the cluster upgrade yet")
                }
            }
            this.is_updating_map.store(false, SeqCst);
        });
    }

    /// Returns the proposal that completes an upgrade, if this node leads the meta range and every member supports the new
    /// semantics version.
    pub(super) fn upgrade_proposal(&self) -> Option<Proposal> {
        if self.cluster.semantics() >= SEMANTICS || !self.shards.leads(META) {
            return None;
        }
        let supported_by: Vec<NodeId> = self.cluster.map()?.members.keys().copied().collect();
        let supports_latest = |&node: &NodeId| {
            node == self.env.id || self.env.transport.semantics_of(node) >= SEMANTICS
        };
        let is_due = supported_by.iter().all(supports_latest);
        is_due.then_some(Proposal::Semantics {
            semantics: SEMANTICS,
            supported_by,
        })
    }

    /// Returns this node's entry for the cluster map, if the stored one is missing or outdated.
    fn updated_member_info(&self, map: &ClusterMap) -> Option<MemberInfo> {
        if map.removed.contains(&self.env.id) {
            return None;
        }
        let current = map.members.get(&self.env.id);
        let info = MemberInfo {
            address: self.address(current),
            zone: self.env.options.zone.clone(),
            weight: self.env.options.weight,
            state: current.map_or(State::Active, |member| member.state),
        };
        (current != Some(&info)).then_some(info)
    }

    /// Returns this node's address. Until the node's host name is discovered, the host name in the cluster map is kept.
    pub(super) fn address(&self, current: Option<&MemberInfo>) -> String {
        let configured = &self.env.options.address;
        if !configured.starts_with(':') {
            return configured.clone();
        }
        let learned = self.env.transport.own_address();
        learned.unwrap_or_else(|| {
            let known = current.and_then(|member| member.address.rsplit_once(':'));
            let host = known.map_or("", |(host, _)| host);
            // Version 0.1.0 stored the listen address, which may be a wildcard.
            let is_wildcard = matches!(host, "0.0.0.0" | "[::]");
            format!("{}{configured}", if is_wildcard { "" } else { host })
        })
    }
}

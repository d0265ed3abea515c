//! Changes of the cluster map. A node stores a map durably before it uses it and passes it on.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use super::Admin;
use crate::ring::driver::RequestGroup;
use crate::ring::driver::env::poll_once;
use crate::ring::driver::shards::SHARD_TIMEOUT_MS;
use crate::ring::effect::Outcome;
use crate::ring::ids::{META, NodeId};
use crate::ring::meta::{Map, MemberInfo, OLDEST_SEMANTICS, Proposal, encode_proposal};
use crate::ring::node::NodeInput;
use crate::ring::placement::State;
use trilith_redis::command::{Reply, SEMANTICS, SEMANTICS_0_3};
use trilith_store::{Error, ErrorKind, Result, Runtime, Storage, Work};

/// How long a new map may take to reach this node and the others.
const NEWS_MS: u64 = 2_000;

/// How long a proposal waits for the meta range to have a leader.
const LEADER_TIMEOUT_MS: u64 = SHARD_TIMEOUT_MS / 2;

fn failed(kind: ErrorKind, detail: impl Into<String>) -> Error {
    Error::new(kind, "updating the cluster map", detail)
}

fn no_leader() -> Error {
    // `trilith cluster` of every version matches "the meta range had no master".
    let detail = "the meta range had no master to accept the change";
    failed(ErrorKind::Failed, detail)
}

impl<S: Storage, R: Runtime> Admin<S, R> {
    /// Adopts a map, if it is newer than the one known.
    pub fn learn_map(&self, map: &Map) {
        if self.cluster.adopt(map, || self.logs.clocks.time_of_keys()) {
            (self.shards.each()).for_each(|mut shard| shard.node.learn(map.clone()));
            self.shards.refresh_view();
        }
    }

    /// Has the host keep a map that another node has sent. True if that has to be waited for: the map is learned
    /// afterwards.
    pub fn must_keep(self: &Arc<Self>, map: &Map) -> bool {
        if map.version <= self.cluster.map_version() {
            return false;
        }
        // On a stalled disk, repetitions would pile up.
        if self.keeping.fetch_max(map.version, SeqCst) >= map.version {
            return true;
        }
        let (transport, map) = (self.env.transport.clone(), map.clone());
        let mut keeping = Box::pin(async move {
            transport.keep(&map).await;
            map
        });
        if poll_once(&mut keeping).is_some() {
            return false;
        }
        let this = Arc::clone(self);
        self.env.runtime.spawn(Work::Ring, async move {
            let map = keeping.await;
            this.learn_map(&map);
        });
        true
    }

    /// Whether this node knows the newest map, which the meta range's leader confirms.
    pub async fn confirm_map(&self) -> bool {
        // An empty proposal changes nothing, and is answered with the version.
        let nothing = Proposal::Users(Vec::new());
        self.propose_and_hear(&nothing).await.unwrap_or(false)
    }

    pub async fn propose(&self, proposal: &Proposal) -> Result<()> {
        self.propose_and_hear(proposal).await.map(drop)
    }

    /// Has the meta range's leader change the map. Returns whether this node has heard of the new map in time.
    async fn propose_and_hear(&self, proposal: &Proposal) -> Result<bool> {
        let is_oldest = self.cluster.semantics() == OLDEST_SEMANTICS;
        if is_oldest && matches!(proposal, Proposal::Libraries(_)) {
            let detail = "functions are unavailable until every member is upgraded";
            return Err(failed(ErrorKind::Failed, detail));
        }
        if self.cluster.semantics() < SEMANTICS_0_3 && matches!(proposal, Proposal::ReplaceAfter(_))
        {
            let detail =
                "dead members cannot be replaced automatically until every member is upgraded";
            return Err(failed(ErrorKind::Invalid, detail));
        }
        self.check_space_for(proposal)?;
        let began_ms = self.env.now_ms();
        let reply = loop {
            if let Some(error) = self.env.stop_reason() {
                return Err(error);
            }
            // Its client may have given up while this process was suspended (rule 17).
            let is_from_client = matches!(proposal, Proposal::Users(_) | Proposal::Libraries(_));
            if is_from_client && self.env.now_ms() > began_ms + LEADER_TIMEOUT_MS {
                return Err(no_leader());
            }
            let payloads = vec![encode_proposal(proposal)];
            let write = |request| NodeInput::Write {
                request,
                range: META,
                payloads,
                at_least: 0,
                has_riders: false,
                deadline_ms: u64::MAX,
            };
            let group = RequestGroup::default();
            let timeout = (SHARD_TIMEOUT_MS, Outcome::Unknown);
            self.shards.add_request(&group, META, timeout, write);
            match group.only().await {
                Outcome::Done { reply, .. } => break reply,
                Outcome::Unknown => {
                    let detail = "the change may or may not have been committed";
                    return Err(failed(ErrorKind::Unknown, detail));
                }
                _ if self.env.due_ms() >= began_ms + LEADER_TIMEOUT_MS => return Err(no_leader()),
                _ => self.env.sleep_ms(50).await,
            }
        };
        match reply {
            Reply::Error(text) => {
                let detail = text.strip_prefix("ERR ").unwrap_or(&text);
                Err(failed(ErrorKind::Invalid, detail))
            }
            Reply::Int(version) => Ok(self.await_news(proposal, version.unsigned_abs()).await),
            _ => Ok(self.cluster.map().is_some()),
        }
    }

    /// Rejects new users and libraries while the storage is full. Their entries cannot be voided, and would block the log.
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

    /// Waits briefly for the map that a proposal has led to, so that the caller sees the result on this node. A change
    /// of users or libraries also waits for every reachable node, so that none goes back to the old ones afterwards.
    /// Returns whether this node has the map.
    async fn await_news(&self, proposal: &Proposal, version: u64) -> bool {
        let until_ms = self.env.now_ms() + NEWS_MS;
        let is_known = || {
            let view = self.cluster.view();
            view.map.as_ref().is_some_and(|map| map.version >= version)
        };
        let is_for_all = matches!(proposal, Proposal::Users(changes) if !changes.is_empty())
            || matches!(proposal, Proposal::Libraries(_));
        let is_pending = || !is_known() || is_for_all && !self.cluster.is_known_to_all(version);
        self.env.wait_while(until_ms, is_pending).await;
        is_known()
    }

    /// Proposes what the map lacks: this node's entry, if it is missing or out of date, the end of an upgrade, or the
    /// removal of a dead member.
    pub fn update_map(self: &Arc<Self>) {
        let Some(map) = self.cluster.map() else {
            return;
        };
        let join = (self.wants_to_be(&map)).and_then(|info| self.admission(&map, info));
        let Some(proposal) = join
            .or_else(|| self.upgrade())
            .or_else(|| self.retirement(&map))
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

    /// The proposal that completes an upgrade, if this node leads the meta range and every member knows its semantics.
    pub(super) fn upgrade(&self) -> Option<Proposal> {
        if self.cluster.semantics() >= SEMANTICS || !self.shards.leads(META) {
            return None;
        }
        let known_by: Vec<NodeId> = self.cluster.map()?.members.keys().copied().collect();
        let knows = |&node: &NodeId| {
            node == self.env.id || self.env.transport.semantics_of(node) >= SEMANTICS
        };
        known_by.iter().all(knows).then_some(Proposal::Semantics {
            semantics: SEMANTICS,
            known_by,
        })
    }

    /// This node's entry for the map, if it is missing there or out of date.
    fn wants_to_be(&self, map: &Map) -> Option<MemberInfo> {
        if map.removed.contains(&self.env.id) {
            return None;
        }
        let present = map.members.get(&self.env.id);
        let info = MemberInfo {
            address: self.address(present),
            zone: self.env.options.zone.clone(),
            weight: self.env.options.weight,
            state: present.map_or(State::Active, |member| member.state),
        };
        (present != Some(&info)).then_some(info)
    }

    /// The address of this node. As long as its host is not known, the one in the map is kept.
    pub(super) fn address(&self, present: Option<&MemberInfo>) -> String {
        let given = &self.env.options.address;
        if !given.starts_with(':') {
            return given.clone();
        }
        let learned = self.env.transport.own_address();
        learned.unwrap_or_else(|| {
            let known = present.and_then(|member| member.address.rsplit_once(':'));
            let host = known.map_or("", |(host, _)| host);
            // Nodes of version 0.1.0 have stored the address that they listen on.
            let is_any = matches!(host, "0.0.0.0" | "[::]");
            format!("{}{given}", if is_any { "" } else { host })
        })
    }
}

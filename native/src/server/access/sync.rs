//! Keeps a node's ACL users in sync with the cluster map.
//!
//! No client is admitted until the users are loaded. The node first queries the other nodes, because the users may have
//! changed while it was down. If none responds in time, it uses the newest cluster map that it has saved.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use trilith_cluster::ring::META;
use trilith_cluster::ring::meta::{Proposal, UserChange};
use trilith_frontend::access::{adopt_users, confirm_map, find_unsupported_rule};
use trilith_session::access::UsersStatus;

use super::reset;
use super::startup::StartupUsers;
use crate::server::Member;
use crate::server::shared::Shared;

/// How long to wait for other nodes to confirm the users before falling back to the saved cluster map.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);

/// How often the cluster map is checked for changes.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

const CONFIRM_RETRY_INTERVAL: Duration = Duration::from_millis(100);

const PROPOSE_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Waits until the users are loaded, or until a timeout. Clients that connect after the timeout get a reply that asks them
/// to wait.
pub async fn await_users(shared: &Shared) {
    let _ignored = tokio::time::timeout(CONFIRM_TIMEOUT * 2, shared.hub.access.wait_loaded()).await;
}

/// Proposes the startup users, and applies every change to the users in the cluster map. Never returns.
pub async fn sync_users(member: Member, shared: Arc<Shared>, startup: StartupUsers) {
    let member = &member;
    // A pending password reset takes precedence over the users from `--aclfile` and `--requirepass`.
    let is_reset = reset::is_requested(&shared.extension.config.data);
    let confirm_task = async {
        while !confirm_map(member).await {
            tokio::time::sleep(CONFIRM_RETRY_INTERVAL).await;
        }
        let mut proposal = pin!(async {
            if !is_reset {
                propose_startup_users(member, &startup).await;
            }
            shared.hub.access.set_initial_users(None);
        });
        // Propose first, so that no client authenticates with a password that the startup settings replace.
        let result = tokio::time::timeout(CONFIRM_TIMEOUT, &mut proposal).await;
        adopt_users(member, &shared, UsersStatus::Current);
        if result.is_err() {
            proposal.await;
            adopt_users(member, &shared, UsersStatus::Current);
        }
    };
    let poll_task = async {
        await_users_or_saved_map(member, &shared).await;
        let mut version = None;
        loop {
            let newest = member.view().map.as_ref().map(|map| map.version);
            if newest != version {
                adopt_users(member, &shared, UsersStatus::Cached);
                version = newest;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::join!(confirm_task, poll_task, reset::poll(member, &shared));
}

/// Waits until the users are known, falling back to the saved cluster map if no other node responds in time.
async fn await_users_or_saved_map(member: &Member, shared: &Shared) {
    let confirmed = tokio::time::timeout(CONFIRM_TIMEOUT, shared.hub.access.wait_loaded()).await;
    if confirmed.is_ok() {
        return;
    }
    if !member.has_latest_map() {
        tracing::warn!(
            "not serving clients yet: cannot load ACL users because cluster.json is missing or corrupt and no other \
             node has replied; start the other nodes or, if they are lost, see trilith cluster password --help"
        );
        return shared.hub.access.wait_loaded().await;
    }
    while member.view().map.is_none() && !shared.hub.access.is_loaded() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    tracing::info!("using locally stored ACL users until other nodes reply");
}

/// Proposes the applicable startup users, and returns once the local cluster map contains them.
async fn propose_startup_users(member: &Member, startup: &StartupUsers) {
    loop {
        if let Some(map) = &member.view().map {
            let is_single_node = map.members.len() == 1 && member.leads(META);
            let stored = map.users.clone().into_iter().collect();
            let change = |(name, after): (String, String)| UserChange {
                before: map.users.get(&name).cloned(),
                after: Some(after),
                name,
            };
            let changes = startup.changes(&stored, is_single_node);
            let changes: Vec<_> = changes.into_iter().map(change).collect();
            if changes.is_empty() {
                return startup.warn_if_overridden(&stored);
            }
            if find_unsupported_rule(&changes, map).is_none() {
                match member.propose(Proposal::Users(changes)).await {
                    Ok(()) => continue,
                    Err(error) => {
                        tracing::debug!(%error, "cannot store the initial ACL users in the cluster, retrying")
                    }
                }
            }
        }
        tokio::time::sleep(PROPOSE_RETRY_INTERVAL).await;
    }
}

//! Follows what the cluster's map says of users, from the start of the node on.
//!
//! No client is let in before the users are known. The other nodes are asked first, as this one may have been away
//! while they changed; if none answers in time, the newest map counts that this node has ever heard of.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use trilith::ring::META;
use trilith::ring::meta::{Proposal, UserChange};
use trilith_frontend::access::{adopt_users, confirm_map, find_unsupported_rule};
use trilith_session::access::UsersStatus;

use super::reset;
use super::startup::StartupUsers;
use crate::server::Member;
use crate::server::shared::Shared;

/// How long other nodes are given to say which users there are, before what this one remembers counts.
const HEAR_WITHIN: Duration = Duration::from_secs(3);

/// How often the map is looked at for what other nodes have changed.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How long to wait before the others are asked for the users again.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// How long to wait before users are proposed again that could not be.
const OFFER_EVERY: Duration = Duration::from_secs(1);

/// Ready once the users are known, or if that takes long: clients that come then are told to wait.
pub async fn await_users(shared: &Shared) {
    let _in_time = tokio::time::timeout(HEAR_WITHIN * 2, shared.hub.access.wait_loaded()).await;
}

/// See the module. For ever; also proposes the users that the node was started with.
pub async fn follow(member: Member, shared: Arc<Shared>, startup: StartupUsers) {
    let member = &member;
    // Which goes before what the node is started with.
    let is_reset = reset::is_asked(&shared.extension.config.data);
    let asking = async {
        while !confirm_map(member).await {
            tokio::time::sleep(ASK_EVERY).await;
        }
        let mut offering = pin!(async {
            if !is_reset {
                offer(member, &startup).await;
            }
            shared.hub.access.set_initial_users(None);
        });
        // Before any client is let in by a password that the node's own replaces.
        let offered = tokio::time::timeout(HEAR_WITHIN, &mut offering).await;
        adopt_users(member, &shared, UsersStatus::Current);
        if offered.is_err() {
            offering.await;
            adopt_users(member, &shared, UsersStatus::Current);
        }
    };
    let following = async {
        remember(member, &shared).await;
        let mut version = None;
        loop {
            let newest = member.view().map.as_ref().map(|map| map.version);
            if newest != version {
                adopt_users(member, &shared, UsersStatus::Cached);
                version = newest;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    tokio::join!(asking, following, reset::follow(member, &shared));
}

/// Ready once the users are known: by what this node remembers, if no other node tells in time.
async fn remember(member: &Member, shared: &Shared) {
    let heard = tokio::time::timeout(HEAR_WITHIN, shared.hub.access.wait_loaded()).await;
    if heard.is_ok() {
        return;
    }
    if !member.remembers_map() {
        tracing::warn!(
            "not serving clients yet: cannot load ACL users because cluster.json is missing or corrupt and no other \
             node has replied; start the other nodes or, if they are lost, see trilith cluster password --help"
        );
        return shared.hub.access.wait_loaded().await;
    }
    while member.view().map.is_none() && !shared.hub.access.is_loaded() {
        tokio::time::sleep(LOOK_EVERY).await;
    }
    tracing::info!("using locally stored ACL users until other nodes reply");
}

/// Ready once the map known here has the users that the node was started with, as far as they apply.
async fn offer(member: &Member, startup: &StartupUsers) {
    loop {
        if let Some(map) = &member.view().map {
            let is_alone = map.members.len() == 1 && member.leads(META);
            let stored = map.users.clone().into_iter().collect();
            let change = |(name, after): (String, String)| UserChange {
                before: map.users.get(&name).cloned(),
                after: Some(after),
                name,
            };
            let changes = startup.changes(&stored, is_alone);
            let changes: Vec<_> = changes.into_iter().map(change).collect();
            if changes.is_empty() {
                return startup.warn(&stored);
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
        tokio::time::sleep(OFFER_EVERY).await;
    }
}

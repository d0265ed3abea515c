//! Persists changes to ACL users, in the cluster map and in the ACL file.

mod upgrade;

use std::time::Duration;

use trilith_cluster::ring::META;
use trilith_cluster::ring::meta::{ClusterMap, Proposal, UserChange};
use trilith_redis::command::{Reply, STORAGE_FULL};
use trilith_session::access::{Identity, UserEdit, UsersStatus};
use trilith_store::ErrorKind;
use trilith_store::sorted::SortedMap;

pub use crate::protection::{DENIED, STARTING};
pub use upgrade::find_unsupported_rule;

use crate::wait::{RetryWindow, sleep};
use crate::{Host, Shared, error_reply};

/// The attempt limit for a change that conflicts with concurrent changes.
const MAX_ATTEMPTS: u32 = 20;
const RETRY_DELAY: Duration = Duration::from_millis(20);

const NO_ACL_FILE: Reply = Reply::error(
    "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store users in the Redis configuration.",
);

/// Reads the ACL file, for ACL LOAD.
pub fn load<H: Host>(shared: &Shared<H>) -> Result<UserEdit, Reply> {
    let users = H::read_acl_file(shared).ok_or(NO_ACL_FILE)?.map_err(|error| {
        error_reply(format!(
            "{error}. WARNING: ACL errors detected, no change to the previously active ACL rules was performed"
        ))
    })?;
    Ok(UserEdit::Replace(users))
}

/// Writes the ACL file, for ACL SAVE.
pub fn save<H: Host>(shared: &Shared<H>) -> Result<Reply, Reply> {
    let written = H::write_acl_file(shared, &shared.hub.access.rules()).ok_or(NO_ACL_FILE)?;
    written.map_err(|_| {
        error_reply("There was an error trying to save the ACLs. Please check the server logs for more information")
    })?;
    Ok(Reply::OK)
}

/// Changes the users on all nodes. `edit` is applied to the current rules, and reapplied if another client changes the same
/// users concurrently, or if a node failure leaves the outcome unknown. `identity` belongs to the requesting connection,
/// which stays authenticated even if the edit changes its own password.
pub async fn change<H: Host>(
    identity: &mut Identity,
    shared: &Shared<H>,
    host: &H,
    edit: &UserEdit,
) -> Result<Reply, Reply> {
    let reply = apply_edit(shared, host, edit).await?;
    identity.keep_authenticated();
    Ok(reply)
}

/// Like [`change`], without a connection.
pub async fn apply_edit<H: Host>(
    shared: &Shared<H>,
    host: &H,
    edit: &UserEdit,
) -> Result<Reply, Reply> {
    // The reply to send if a proposal with an unknown outcome turns out to have been applied.
    let mut in_doubt = None;
    let mut is_confirmed = false;
    let window = RetryWindow::open(host);
    for _ in 0..MAX_ATTEMPTS {
        refresh_users(host, shared);
        let before = shared.hub.access.rules();
        let mut after = before.clone();
        let reply = edit.apply(&mut after)?;
        let view = host.view();
        let map = view.map.as_ref();
        let changes = diff_users(map.map(|map| &map.users), &before, &after);
        if changes.is_empty() && (is_confirmed || in_doubt.is_some()) {
            return Ok(in_doubt.unwrap_or(reply));
        }
        if changes.is_empty() {
            // The edit may only appear to be a no-op, because this node's cluster map is stale.
            is_confirmed = confirm_map(host).await;
            if is_confirmed {
                continue;
            }
            return Err(error_reply(
                "users were not changed: cannot reach a majority of nodes; check RING STATUS and retry",
            ));
        }
        if let Some(rule) = map.and_then(|map| find_unsupported_rule(&changes, map)) {
            return Err(error_reply(format!(
                "ACL rule '{rule}' is not supported by older nodes in the cluster; upgrade all nodes first"
            )));
        }
        if window.is_expired(host) {
            if in_doubt.is_some() {
                break;
            }
            return Err(error_reply("users were not changed: timed out; retry"));
        }
        let result = host.propose(Proposal::Users(changes)).await;
        adopt_users(host, shared, UsersStatus::Cached);
        match result {
            Ok(()) => return Ok(reply),
            Err(error) if error.kind() == ErrorKind::Invalid => sleep(host, RETRY_DELAY).await,
            Err(error) if error.kind() == ErrorKind::Unknown => {
                // The proposal includes the rules that it replaces, so a retry cannot apply it twice.
                in_doubt = Some(reply);
                sleep(host, RETRY_DELAY).await;
            }
            Err(_) if in_doubt.is_some() => break,
            Err(error) if error.kind() == ErrorKind::Full => return Err(STORAGE_FULL),
            Err(error) => {
                return Err(error_reply(format!(
                    "users were not changed: {error}; check RING STATUS for unreachable nodes and retry"
                )));
            }
        }
    }
    Err(match in_doubt {
        Some(_) => Reply::error(
            "UNKNOWN the ACL change may or may not have been applied; check with ACL LIST",
        ),
        None => error_reply(
            "users were not changed: too many concurrent changes to the same users; retry",
        ),
    })
}

/// Returns the changes from `before` to `after`, by user name. The default user may be active without being in the cluster
/// map.
fn diff_users(
    map_users: Option<&SortedMap<String, String>>,
    before: &SortedMap<String, String>,
    after: &SortedMap<String, String>,
) -> Vec<UserChange> {
    let added = after.keys().filter(|name| !before.contains_key(*name));
    let names = before.keys().chain(added);
    names
        .filter(|name| before.get(*name) != after.get(*name))
        .map(|name| UserChange {
            name: name.clone(),
            before: map_users
                .is_none_or(|users| users.contains_key(name))
                .then(|| before.get(name).cloned())
                .flatten(),
            after: after.get(name).cloned(),
        })
        .collect()
}

/// Queries the other nodes for the latest cluster map. Returns `false` if this node's map is not confirmed to be current.
pub async fn confirm_map<H: Host>(host: &H) -> bool {
    let view = host.view();
    let is_single_node = view.map.as_ref().is_some_and(|map| map.members.len() == 1);
    // A single node has no peers to query.
    (is_single_node && host.leads(META)) || host.confirm_map().await
}

/// Adopts the users of this node's newest cluster map. That map is durable, so a killed node never restarts with users
/// older than those it has acknowledged.
pub fn adopt_users<H: Host>(host: &H, shared: &Shared<H>, status: UsersStatus) {
    if let Some(map) = &host.view().map {
        let users = map.users.clone();
        shared.hub.set_users(status, map.version, users);
    }
}

/// Adopts a newer map's users now, instead of at the next poll.
pub fn refresh_users<H: Host>(host: &H, shared: &Shared<H>) {
    let is_newer = |map: &ClusterMap| map.version > shared.hub.access.version();
    if host.view().map.as_ref().is_some_and(is_newer) {
        adopt_users(host, shared, UsersStatus::Cached);
    }
}

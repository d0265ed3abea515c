//! Stores changes to users: in the cluster's map, and in the ACL file.

mod upgrade;

use std::time::Duration;

use trilith_cluster::ring::META;
use trilith_cluster::ring::meta::{ClusterMap, Proposal, UserChange};
use trilith_redis::command::{Reply, STORAGE_FULL};
use trilith_session::access::{Identity, UserEdit, UsersStatus};
use trilith_store::ErrorKind;
use trilith_store::sorted::SortedMap;

pub use crate::protection::{DENIED, STARTING};
pub use upgrade::too_new;

use crate::Host;
use crate::shared::Shared;
use crate::wait::{RetryWindow, sleep};

/// How often a change is tried that others' changes get in the way of, and the pause between.
const ATTEMPTS: u32 = 20;
const PAUSE: Duration = Duration::from_millis(20);

const NO_FILE: Reply = Reply::error(
    "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store users in the Redis configuration.",
);

fn failed(text: impl std::fmt::Display) -> Reply {
    Reply::Error(format!("ERR {text}").into())
}

/// Reads the ACL file, for ACL LOAD.
pub fn load<H: Host>(shared: &Shared<H>) -> Result<UserEdit, Reply> {
    let read = H::read_acl_file(shared).ok_or(NO_FILE)?.map_err(|what| {
        failed(format!(
            "{what}. WARNING: ACL errors detected, no change to the previously active ACL rules was performed"
        ))
    })?;
    Ok(UserEdit::Replace(read))
}

/// Answers ACL SAVE.
pub fn save<H: Host>(shared: &Shared<H>) -> Result<Reply, Reply> {
    let written = H::write_acl_file(shared, &shared.hub.access.rules()).ok_or(NO_FILE)?;
    written.map_err(|_| {
        failed("There was an error trying to save the ACLs. Please check the server logs for more information")
    })?;
    Ok(Reply::OK)
}

/// Changes the users on all nodes. `edit` is applied to the current rules, and again if another client changes
/// the same users meanwhile, or if a node that was lost leaves open what came of the change. `identity` is of the
/// connection that asks, which may stay whatever it has changed.
pub async fn change<H: Host>(
    identity: &mut Identity,
    shared: &Shared<H>,
    host: &H,
    edit: &UserEdit,
) -> Result<Reply, Reply> {
    let reply = change_all(shared, host, edit).await?;
    identity.keep_authenticated();
    Ok(reply)
}

/// Like [`change`], without a connection.
pub async fn change_all<H: Host>(
    shared: &Shared<H>,
    host: &H,
    edit: &UserEdit,
) -> Result<Reply, Reply> {
    // What is said if a change that no node answered for turns out to have been made.
    let mut unsure = None;
    let mut is_confirmed = false;
    let window = RetryWindow::open(host);
    for _ in 0..ATTEMPTS {
        refresh_users(host, shared);
        let before = shared.hub.access.rules();
        let mut after = before.clone();
        let reply = edit.apply(&mut after)?;
        let view = host.view();
        let in_map = view.map.as_ref().map(|map| &map.users);
        let changes = changes(in_map, &before, &after);
        if changes.is_empty() && (is_confirmed || unsure.is_some()) {
            return Ok(unsure.unwrap_or(reply));
        }
        if changes.is_empty() {
            // It may only seem to change nothing, because this node has not heard of the last change.
            is_confirmed = confirm_map(host).await;
            if is_confirmed {
                continue;
            }
            return Err(failed(
                "users were not changed: cannot reach a majority of nodes; check RING STATUS and retry",
            ));
        }
        if let Some(rule) = (view.map.as_ref()).and_then(|map| upgrade::too_new(&changes, map)) {
            return Err(failed(format!(
                "ACL rule '{rule}' is not supported by older nodes in the cluster; upgrade all nodes first"
            )));
        }
        if window.is_over(host) {
            if unsure.is_some() {
                break;
            }
            return Err(failed("users were not changed: timed out; retry"));
        }
        let proposed = host.propose(Proposal::Users(changes)).await;
        take_users(host, shared, UsersStatus::Cached);
        match proposed {
            Ok(()) => return Ok(reply),
            Err(error) if error.kind() == ErrorKind::Invalid => sleep(host, PAUSE).await,
            Err(error) if error.kind() == ErrorKind::Unknown => {
                // It says what it replaces, so that it cannot be made twice.
                unsure = Some(reply);
                sleep(host, PAUSE).await;
            }
            Err(_) if unsure.is_some() => break,
            Err(error) if error.kind() == ErrorKind::Full => return Err(STORAGE_FULL),
            Err(error) => {
                return Err(failed(format!(
                    "users were not changed: {error}; check RING STATUS for unreachable nodes and retry"
                )));
            }
        }
    }
    Err(match unsure {
        Some(_) => Reply::error(
            "UNKNOWN the ACL change may or may not have been applied; check with ACL LIST",
        ),
        None => {
            failed("users were not changed: too many concurrent changes to the same users; retry")
        }
    })
}

/// What differs, by name. The default user may be in force without being in the map.
fn changes(
    in_map: Option<&SortedMap<String, String>>,
    before: &SortedMap<String, String>,
    after: &SortedMap<String, String>,
) -> Vec<UserChange> {
    let names = before
        .keys()
        .chain(after.keys().filter(|name| !before.contains_key(*name)));
    names
        .filter(|name| before.get(*name) != after.get(*name))
        .map(|name| UserChange {
            name: name.clone(),
            before: in_map
                .is_none_or(|users| users.contains_key(name))
                .then(|| before.get(name).cloned())
                .flatten(),
            after: after.get(name).cloned(),
        })
        .collect()
}

/// Asks the other nodes for the latest cluster map. Returns `false` if this node is not yet known to have it.
pub async fn confirm_map<H: Host>(host: &H) -> bool {
    let view = host.view();
    let is_alone = view.map.as_ref().is_some_and(|map| map.members.len() == 1);
    // There is no other node to ask.
    (is_alone && host.leads(META)) || host.confirm_map().await
}

/// Takes the users of the newest map that is known here. It is durable: a node that is killed never comes back with
/// users that are older than those that it has answered for.
pub fn take_users<H: Host>(host: &H, shared: &Shared<H>, status: UsersStatus) {
    if let Some(map) = &host.view().map {
        let users = map.users.clone();
        shared.hub.set_users(status, map.version, users);
    }
}

/// Adopts a newer map's users now, instead of at the next poll.
pub fn refresh_users<H: Host>(host: &H, shared: &Shared<H>) {
    let is_newer = |map: &ClusterMap| map.version > shared.hub.access.version();
    if host.view().map.as_ref().is_some_and(is_newer) {
        take_users(host, shared, UsersStatus::Cached);
    }
}

//! Follows what the cluster's map says of users, from the start of the node on.
//!
//! No client is let in before the users are known. The other nodes are asked first, as this one may have been away
//! while they changed; if none answers in time, the newest map counts that this node has ever heard of.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use trilith::ring::META;
use trilith::ring::meta::{Map, Proposal, UserChange};

use super::settings::AccessSettings;
use super::users::{HEAR_WITHIN, Standing};
use super::{DEFAULT, file, reset};
use crate::server::backend::Backend;
use crate::server::cluster::Cluster;
use crate::server::shared::Shared;

/// How often the map is looked at for what other nodes have changed.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// How long to wait before the others are asked for the users again.
const ASK_EVERY: Duration = Duration::from_millis(100);

/// How long to wait before users are proposed again that could not be.
const OFFER_EVERY: Duration = Duration::from_secs(1);

/// Takes the users of the newest map that is known here. It is durable: a node that is killed never comes back with
/// users that are older than those that it has answered for.
pub fn take_users(cluster: &impl Cluster, shared: &Shared, standing: Standing) {
    if let Some(map) = &cluster.view().map {
        let users = map.users.clone().into_iter().collect();
        shared.know_users(standing, map.version, users);
    }
}

/// See the module. For ever; also tells the cluster of the users that the node was started with, if it has none.
pub async fn follow<B: Backend>(backend: B, shared: Arc<Shared>) {
    let Some(cluster) = backend.cluster() else {
        return;
    };
    // Which goes before what the node is started with.
    let is_reset = reset::is_asked(&shared.config.data);
    let asking = async {
        while !cluster.confirm_map().await {
            tokio::time::sleep(ASK_EVERY).await;
        }
        let mut offering = pin!(async {
            if !is_reset {
                offer(cluster, &shared).await;
            }
        });
        // Before any client is let in by a password that the node's own replaces.
        let offered = tokio::time::timeout(HEAR_WITHIN, &mut offering).await;
        take_users(cluster, &shared, Standing::Current);
        if offered.is_err() {
            offering.await;
        }
    };
    let following = async {
        remember(cluster, &shared).await;
        let mut version = None;
        loop {
            let newest = cluster.view().map.as_ref().map(|map| map.version);
            if newest != version {
                take_users(cluster, &shared, Standing::Remembered);
                version = newest;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    tokio::join!(asking, following, reset::follow(cluster, &shared));
}

/// Ready once the users are known: by what this node remembers, if no other node tells in time.
async fn remember(cluster: &impl Cluster, shared: &Shared) {
    let heard = tokio::time::timeout(HEAR_WITHIN, shared.access.known()).await;
    if heard.is_ok() {
        return;
    }
    if !cluster.remembers_map() {
        tracing::warn!(
            "no client is served yet: cluster.json, which tells who the users are, is missing or damaged, and no other \
             node has told. Start the other nodes; if they are gone for good, see trilith cluster password --help"
        );
        return shared.access.known().await;
    }
    while cluster.view().map.is_none() && !shared.access.are_known() {
        tokio::time::sleep(LOOK_EVERY).await;
    }
    tracing::info!("the users are those that this node remembers: no other node has told yet");
}

async fn offer(cluster: &impl Cluster, shared: &Shared) {
    loop {
        if let Some(map) = &cluster.view().map {
            let is_alone = map.members.len() == 1 && cluster.leads(META);
            let changes = offered(map, is_alone, &shared.config.access);
            if changes.is_empty() {
                return;
            }
            match cluster.propose(Proposal::Users(changes)).await {
                Ok(()) => return,
                Err(error) => tracing::debug!(%error, "the cluster was not told of users yet"),
            }
        }
        tokio::time::sleep(OFFER_EVERY).await;
    }
}

/// What the cluster is to learn of the users that a node was started with.
fn offered(map: &Map, is_alone: bool, settings: &AccessSettings) -> Vec<UserChange> {
    let mut rules = BTreeMap::new();
    if map.users.is_empty()
        && let Some(path) = settings.aclfile.as_deref().filter(|path| path.exists())
    {
        match file::read(path) {
            Ok(users) => rules = users,
            Err(error) => tracing::error!("the file of users is not used: {error}"),
        }
    }
    if settings.requirepass.is_some() {
        let own = settings.of_default();
        match map.users.get(DEFAULT) {
            None => {
                rules.insert(DEFAULT.to_owned(), own);
            }
            Some(there) if *there != own && is_alone => {
                rules.insert(DEFAULT.to_owned(), own);
            }
            Some(there) if *there != own => tracing::warn!(
                "the cluster's user default has another password than --requirepass, and keeps it: CONFIG SET \
                 requirepass changes it on all nodes"
            ),
            Some(_) => {}
        }
    }
    let change = |(name, after): (String, String)| UserChange {
        before: map.users.get(&name).cloned(),
        after: Some(after),
        name,
    };
    rules.into_iter().map(change).collect()
}

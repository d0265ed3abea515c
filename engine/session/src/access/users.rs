//! The active users.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed, Ordering::SeqCst};

use event_listener::Event;
use parking_lot::{Mutex, RwLock};
use trilith_store::sorted::SortedMap;

use super::denials::{Denial, DenialLog};
use super::identity::{Credential, Identity};
use super::password::Digest;
use super::user::User;
use super::{DEFAULT_USER, Users};
use crate::clients::ClientEntry;
use crate::{Hub, Precheck};

/// Users from the host's configuration, which apply before they are stored.
pub trait InitialUsers: Send + Sync {
    /// The users to add to `stored`, or to replace in it.
    fn overrides(&self, stored: &Users) -> Users;
}

trilith_store::opaque_debug!(InitialUsers);

/// The freshness of a node's user table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UsersStatus {
    /// No users have been loaded, so all clients are rejected.
    Unknown,
    /// The users are from this node's latest cluster map, which may be stale.
    Cached,
    /// The cluster has confirmed the users since the node started.
    Current,
}

/// A node's access control state: the active users and the ACL log.
#[derive(Debug)]
pub struct AccessControl {
    /// The default user's rules if the cluster map has none.
    default_rules: String,
    table: RwLock<UserTable>,
    status: Mutex<UsersStatus>,
    /// Notified when the status improves.
    status_changed: Event,
    /// Incremented whenever the users change.
    generation: AtomicU64,
    pub(super) denials: Mutex<DenialLog>,
}

#[derive(Debug)]
struct UserTable {
    /// The version of the cluster map that the users are from.
    version: u64,
    rules: Users,
    users: SortedMap<String, Arc<User>>,
    /// Overrides the default user's rules from the cluster map during a password reset.
    default_override: Option<String>,
    /// Applied on top of the cluster map until the cluster has stored them, which requires a majority and disk space.
    initial_users: Option<Box<dyn InitialUsers>>,
}

impl AccessControl {
    /// Starts without loaded users, so all clients are rejected.
    pub(crate) fn new(default_rules: String) -> Self {
        let disabled_user = Arc::new(User::new(DEFAULT_USER));
        Self {
            default_rules,
            table: RwLock::new(UserTable {
                version: 0,
                rules: SortedMap::new(),
                users: SortedMap::from([(DEFAULT_USER.to_owned(), disabled_user)]),
                default_override: None,
                initial_users: None,
            }),
            status: Mutex::new(UsersStatus::Unknown),
            status_changed: Event::new(),
            generation: AtomicU64::new(0),
            denials: Mutex::default(),
        }
    }

    /// Replaces all users, unless `version` is older than that of the active users. Calls `set_restricted` with whether
    /// commands need access checks. Returns whether anything changed.
    fn replace_users(
        &self,
        status: UsersStatus,
        version: u64,
        mut rules: Users,
        set_restricted: impl FnOnce(bool),
    ) -> bool {
        let mut table = self.table.write();
        if version < table.version {
            return false;
        }
        table.version = version;
        if let Some(initial_users) = &table.initial_users {
            rules.extend(initial_users.overrides(&rules));
        }
        rules
            .entry(DEFAULT_USER.to_owned())
            .or_insert_with(|| self.default_rules.clone());
        if let Some(default_override) = &table.default_override {
            rules.insert(DEFAULT_USER.to_owned(), default_override.clone());
        }
        let is_fresher = status > self.status();
        if table.rules == rules && !is_fresher {
            return false;
        }
        let users = rules.iter().map(|(name, rules)| {
            let user = User::parse(name, rules).unwrap_or_else(|error| {
                tracing::error!(user = name, error = %error, "user disabled: invalid ACL rules");
                User::new(name)
            });
            (name.clone(), Arc::new(user))
        });
        table.users = users.collect();
        table.rules = rules;
        self.generation.fetch_add(1, SeqCst);
        let default = &table.users[DEFAULT_USER];
        set_restricted(
            table.users.len() > 1 || !default.allows_anonymous() || !default.is_unrestricted(),
        );
        if is_fresher {
            *self.status.lock() = status;
            self.status_changed.notify(usize::MAX);
        }
        true
    }

    /// Overrides the default user's rules from the cluster map; `None` removes the override. Takes effect at the next
    /// [`Hub::set_users`].
    pub fn set_default_override(&self, rules: Option<String>) {
        self.table.write().default_override = rules;
    }

    /// Sets the users that the node was started with; `None` once they are stored. Takes effect at the next
    /// [`Hub::set_users`].
    pub fn set_initial_users(&self, initial_users: Option<Box<dyn InitialUsers>>) {
        self.table.write().initial_users = initial_users;
    }

    /// The version of the cluster map that the users are from.
    pub fn version(&self) -> u64 {
        self.table.read().version
    }

    fn status(&self) -> UsersStatus {
        *self.status.lock()
    }

    /// Whether the users have been loaded, even if they may be stale.
    pub fn is_loaded(&self) -> bool {
        self.status() > UsersStatus::Unknown
    }

    /// Waits until the users have been loaded.
    pub async fn wait_loaded(&self) {
        let status_changed = self.status_changed.listen();
        if !self.is_loaded() {
            status_changed.await;
        }
    }

    /// All users' rules by name.
    pub fn rules(&self) -> Users {
        self.table.read().rules.clone()
    }

    /// Looks up a user by name.
    pub fn user(&self, name: &str) -> Option<Arc<User>> {
        self.table.read().users.get(name).cloned()
    }

    /// The identity of a connection that has not authenticated yet.
    pub(crate) fn anonymous_identity(&self) -> Identity {
        let table = self.table.read();
        let user = Arc::clone(&table.users[DEFAULT_USER]);
        Identity {
            credential: Credential::None,
            user,
            generation: self.generation.load(SeqCst),
        }
    }

    /// The identity of a client that another node has authenticated.
    pub fn delegated_identity(&self, name: &str) -> Option<Identity> {
        Some(Identity {
            user: self.user(name).filter(|_| self.is_loaded())?,
            credential: Credential::Password,
            generation: self.generation.load(SeqCst),
        })
    }

    /// Whether clients can run commands without a password.
    pub fn allows_anonymous(&self) -> bool {
        self.anonymous_identity().is_authenticated()
    }

    /// Authenticates a connection as the user `name`. On failure, returns false and leaves `identity` unchanged.
    pub(crate) fn authenticate(
        &self,
        identity: &mut Identity,
        name: &[u8],
        password: &[u8],
    ) -> bool {
        let table = self.table.read();
        let name = str::from_utf8(name).ok();
        let user = name.and_then(|name| table.users.get(name));
        // Hash even if the user does not exist, so that timing does not reveal usernames.
        let digest = Digest::of(password);
        let Some(user) = user.filter(|user| user.accepts_login(&digest)) else {
            return false;
        };
        *identity = Identity {
            user: Arc::clone(user),
            credential: match self.status() {
                // A `nopass` user accepts any password, so this one does not count as a credential.
                _ if !digest.is_among(&user.passwords) => Credential::None,
                UsersStatus::Current => Credential::Password,
                _ => Credential::UnconfirmedPassword(digest),
            },
            generation: self.generation.load(SeqCst),
        };
        true
    }

    /// Looks the user up again if the users have changed. Returns false if the user was deleted.
    pub(crate) fn refresh(&self, identity: &mut Identity) -> bool {
        if identity.generation == self.generation.load(Relaxed) {
            return true;
        }
        let table = self.table.read();
        let Some(user) = table.users.get(identity.name()) else {
            return false;
        };
        if let Credential::UnconfirmedPassword(digest) = identity.credential {
            identity.credential = match self.status() {
                _ if !digest.is_among(&user.passwords) => Credential::None,
                UsersStatus::Current => Credential::Password,
                _ => identity.credential,
            };
        }
        identity.user = Arc::clone(user);
        identity.generation = self.generation.load(SeqCst);
        true
    }
}

impl Hub {
    /// Adds an entry to ACL LOG. `context` is `toplevel`, `multi` or `lua`; `reason` and `object` are as in
    /// [`Rejection::Denied`](super::Rejection::Denied).
    pub fn log_denial(
        &self,
        context: &'static str,
        reason: &'static str,
        object: String,
        user: &str,
        client: &ClientEntry,
        command: &str,
    ) {
        let denial = Denial {
            context,
            reason,
            object,
            user: user.to_owned(),
            client_info: client.describe_running(command, self.clients.now_s()),
            unix_time: self.host.unix_time(),
            monotonic_time: self.host.monotonic(),
        };
        let max_len = self.max_acl_log_len.load(Relaxed);
        self.access.denials.lock().record(denial, max_len);
    }

    /// The number of denials with an ACL LOG reason since startup.
    pub fn denial_count(&self, reason: &str) -> u64 {
        self.access.denials.lock().total(reason)
    }

    /// Replaces all users with those of cluster map `version` (0 without a cluster). Closes the connections of deleted
    /// users, and wakes the others to recheck their authentication.
    pub fn set_users(&self, status: UsersStatus, version: u64, rules: Users) {
        let set_restricted = |is_restricted| self.prechecks.set(Precheck::Access, is_restricted);
        let access = &self.access;
        if !access.replace_users(status, version, rules, set_restricted) {
            return;
        }
        for entry in self.clients.all() {
            if access.user(&entry.attributes().user).is_none() {
                entry.outbox.close();
            }
        }
        for channels in [&self.channels, &self.sentinel_channels] {
            channels.disconnect_revoked(|user, name, is_pattern| {
                let user = access.user(user);
                user.is_some_and(|user| !user.may_subscribe(name, is_pattern))
            });
        }
        self.clients.wake_all();
    }
}

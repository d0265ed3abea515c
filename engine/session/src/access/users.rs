//! The users in force.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed, Ordering::SeqCst};

use event_listener::Event;
use parking_lot::{Mutex, RwLock};
use trilith_store::sorted::SortedMap;

use super::denials::{Denial, Denials};
use super::identity::{Identity, Proof};
use super::password::Digest;
use super::user::User;
use super::{DEFAULT, Users};
use crate::clients::Entry;
use crate::{Cause, Hub};

/// Users from the host's configuration, which apply before they are stored.
pub trait InitialUsers: fmt::Debug + Send + Sync {
    /// The users to add to `stored`, or to replace in it.
    fn overrides(&self, stored: &Users) -> Users;
}

/// How certain it is that these are the users.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UsersStatus {
    /// Nothing is known: no client is let in.
    Unknown,
    /// They are those of the newest map that this node has heard of. There may be a newer one.
    Remembered,
    /// The cluster has confirmed them since the node was started.
    Current,
}

/// The users in force.
#[derive(Debug)]
pub struct Access {
    /// The rules of the default user where the map has none.
    of_default: String,
    known: RwLock<Known>,
    status: Mutex<UsersStatus>,
    /// Notified when the status improves.
    learned: Event,
    /// Counts changes of the users.
    generation: AtomicU64,
    pub(super) denials: Mutex<Denials>,
}

#[derive(Debug)]
struct Known {
    /// Of the map that they are from.
    version: u64,
    rules: Users,
    users: SortedMap<String, Arc<User>>,
    /// The rules of the default user while its password is being replaced, whatever the map says.
    reset: Option<String>,
    /// Applied on top of the map until the cluster has stored them, which takes a majority and disk space.
    startup: Option<Box<dyn InitialUsers>>,
}

impl Access {
    /// No user is known yet, so no client is let in.
    pub(crate) fn new(of_default: String) -> Self {
        let nobody = Arc::new(User::new(DEFAULT));
        Self {
            of_default,
            known: RwLock::new(Known {
                version: 0,
                rules: SortedMap::new(),
                users: SortedMap::from([(DEFAULT.to_owned(), nobody)]),
                reset: None,
                startup: None,
            }),
            status: Mutex::new(UsersStatus::Unknown),
            learned: Event::new(),
            generation: AtomicU64::new(0),
            denials: Mutex::default(),
        }
    }

    /// Takes these rules for those of all users, unless they are of an older map than those in force. `heed` is told
    /// whether any of them restricts a user. Returns whether anything has changed.
    fn adopt(
        &self,
        status: UsersStatus,
        version: u64,
        mut rules: Users,
        heed: impl FnOnce(bool),
    ) -> bool {
        let mut known = self.known.write();
        if version < known.version {
            return false;
        }
        known.version = version;
        if let Some(startup) = &known.startup {
            rules.extend(startup.overrides(&rules));
        }
        rules
            .entry(DEFAULT.to_owned())
            .or_insert_with(|| self.of_default.clone());
        if let Some(reset) = &known.reset {
            rules.insert(DEFAULT.to_owned(), reset.clone());
        }
        let is_surer = status > self.status();
        if known.rules == rules && !is_surer {
            return false;
        }
        let users = rules.iter().map(|(name, rules)| {
            let user = User::read(name, rules).unwrap_or_else(|mistake| {
                tracing::error!(user = name, error = %mistake, "user disabled: invalid ACL rules");
                User::new(name)
            });
            (name.clone(), Arc::new(user))
        });
        known.users = users.collect();
        known.rules = rules;
        self.generation.fetch_add(1, SeqCst);
        let default = &known.users[DEFAULT];
        heed(known.users.len() > 1 || !default.is_open() || !default.may_do_everything());
        if is_surer {
            *self.status.lock() = status;
            self.learned.notify(usize::MAX);
        }
        true
    }

    /// Puts these rules for the default user in force, whatever the map says of it; `None` for the map's again. Counts
    /// from when users are adopted next.
    pub fn set_reset(&self, rules: Option<String>) {
        self.known.write().reset = rules;
    }

    /// Sets the users that the node was started with; `None` once they are stored. Takes effect when users are adopted
    /// next.
    pub fn set_startup(&self, startup: Option<Box<dyn InitialUsers>>) {
        self.known.write().startup = startup;
    }

    /// The version of the map that the users are from.
    pub fn version(&self) -> u64 {
        self.known.read().version
    }

    /// How certain it is that these are the users.
    fn status(&self) -> UsersStatus {
        *self.status.lock()
    }

    /// Whether the users are known.
    pub fn are_known(&self) -> bool {
        self.status() > UsersStatus::Unknown
    }

    /// Ready once the users are known.
    pub async fn known(&self) {
        let learned = self.learned.listen();
        if !self.are_known() {
            learned.await;
        }
    }

    /// All users' rules by name.
    pub fn rules(&self) -> Users {
        self.known.read().rules.clone()
    }

    /// The user of a name.
    pub fn user(&self, name: &str) -> Option<Arc<User>> {
        self.known.read().users.get(name).cloned()
    }

    /// The user of a connection that has not authenticated yet.
    pub(crate) fn anonymous(&self) -> Identity {
        let known = self.known.read();
        let user = Arc::clone(&known.users[DEFAULT]);
        Identity {
            proof: Proof::Nothing,
            user,
            generation: self.generation.load(SeqCst),
        }
    }

    /// The user of a client that another node has authenticated.
    pub fn delegated(&self, name: &str) -> Option<Identity> {
        Some(Identity {
            user: self.user(name).filter(|_| self.are_known())?,
            proof: Proof::Password,
            generation: self.generation.load(SeqCst),
        })
    }

    /// Whether clients are let in without any password.
    pub fn is_open(&self) -> bool {
        self.anonymous().is_authenticated()
    }

    /// Authenticates a connection as a user by its password. False, and nothing changed, if that is wrong.
    pub(crate) fn authenticate(
        &self,
        identity: &mut Identity,
        name: &[u8],
        password: &[u8],
    ) -> bool {
        let known = self.known.read();
        let user = std::str::from_utf8(name)
            .ok()
            .and_then(|name| known.users.get(name));
        // Also without such a user: the time that this takes must not tell which users there are.
        let digest = Digest::of(password);
        let Some(user) = user.filter(|user| user.is_shown_by(&digest)) else {
            return false;
        };
        *identity = Identity {
            user: Arc::clone(user),
            proof: match self.status() {
                // Any password would have done: it shows nothing.
                _ if !digest.is_among(&user.passwords) => Proof::Nothing,
                UsersStatus::Current => Proof::Password,
                _ => Proof::OldPassword(digest),
            },
            generation: self.generation.load(SeqCst),
        };
        true
    }

    /// Looks the user up again if users have changed. False if it is no more.
    pub(crate) fn renew(&self, identity: &mut Identity) -> bool {
        if identity.generation == self.generation.load(Relaxed) {
            return true;
        }
        let known = self.known.read();
        let Some(user) = known.users.get(identity.name()) else {
            return false;
        };
        if let Proof::OldPassword(digest) = identity.proof {
            identity.proof = match self.status() {
                _ if !digest.is_among(&user.passwords) => Proof::Nothing,
                UsersStatus::Current => Proof::Password,
                _ => identity.proof,
            };
        }
        identity.user = Arc::clone(user);
        identity.generation = self.generation.load(SeqCst);
        true
    }
}

impl Hub {
    /// Adds an entry to ACL LOG. `context` is `toplevel`, `multi` or `lua`; `reason` and `object` are those of
    /// [`Refusal::Denied`](super::Refusal::Denied).
    pub fn log_denial(
        &self,
        context: &'static str,
        reason: &'static str,
        object: String,
        user: &str,
        client: &Entry,
        command: &str,
    ) {
        let denial = Denial {
            context,
            reason,
            object,
            user: user.to_owned(),
            client: client.describe_running(command, self.clients.now_s()),
            time: self.host.unix_time(),
            at: self.host.monotonic(),
        };
        let max_len = self.max_acl_log_len.load(Relaxed);
        self.access.denials.lock().note(denial, max_len);
    }

    /// The number of denials for a reason of ACL LOG, since the start.
    pub fn denials(&self, reason: &str) -> u64 {
        self.access.denials.lock().total(reason)
    }

    /// Takes these rules for those of all users, of this version of the map; 0 for a server without a cluster. Ends the
    /// connections of users that are no more, and has all others look whether they may stay.
    pub fn set_users(&self, status: UsersStatus, version: u64, rules: Users) {
        let heed = |restricts| self.attention.set(Cause::Access, restricts);
        if !self.access.adopt(status, version, rules, heed) {
            return;
        }
        for entry in self.clients.all() {
            if self.access.user(&entry.attributes().user).is_none() {
                entry.outbox.cut();
            }
        }
        for channels in [&self.channels, &self.sentinel_channels] {
            channels.end_where(|user, name, is_pattern| {
                let user = self.access.user(user);
                user.is_some_and(|user| !user.may_hear(name, is_pattern))
            });
        }
        self.clients.wake_all();
    }
}

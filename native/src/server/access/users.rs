//! The users that there are, as the cluster's map has them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed, Ordering::SeqCst};
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use super::DEFAULT;
use super::denials::{Denial, Denials};
use super::pass::{Pass, Shown, text};
use super::password::Digest;
use super::settings::AccessSettings;
use super::startup::StartupUsers;
use super::user::User;
use crate::server::attention::Cause;
use crate::server::live::Setting;
use crate::server::shared::Shared;

/// How long other nodes are given to say which users there are, before what this one remembers counts.
pub const HEAR_WITHIN: Duration = Duration::from_secs(3);

/// How certain it is that these are the users.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standing {
    /// Nothing is known: no client is let in.
    Unknown,
    /// They are those of the newest map that this node has heard of. There may be a newer one.
    Remembered,
    /// The cluster has confirmed them since the node was started.
    Current,
}

/// See the module.
#[derive(Debug)]
pub struct Access {
    /// The rules of the default user where the map has none.
    of_default: String,
    known: RwLock<Known>,
    standing: watch::Sender<Standing>,
    /// Counts changes of the users.
    generation: AtomicU64,
    denials: Mutex<Denials>,
}

#[derive(Debug)]
struct Known {
    /// Of the map that they are from.
    version: u64,
    rules: BTreeMap<String, String>,
    users: BTreeMap<String, Arc<User>>,
    /// The rules of the default user while its password is being replaced, whatever the map says.
    reset: Option<String>,
    /// Applied on top of the map until the cluster has stored them, which takes a majority and disk space.
    startup: Option<StartupUsers>,
}

impl Access {
    /// No user is known yet, so no client is let in.
    pub fn new(settings: &AccessSettings) -> Self {
        let nobody = Arc::new(User::new(DEFAULT));
        Self {
            of_default: settings.of_default(),
            known: RwLock::new(Known {
                version: 0,
                rules: BTreeMap::new(),
                users: BTreeMap::from([(DEFAULT.to_owned(), nobody)]),
                reset: None,
                startup: None,
            }),
            standing: watch::Sender::new(Standing::Unknown),
            generation: AtomicU64::new(0),
            denials: Mutex::default(),
        }
    }

    /// Takes these rules for those of all users, unless they are of an older map than those in force. `heed` is told
    /// whether any of them restricts a user. Returns whether anything has changed.
    fn adopt(
        &self,
        standing: Standing,
        version: u64,
        mut rules: BTreeMap<String, String>,
        heed: impl FnOnce(bool),
    ) -> bool {
        let mut known = self.known.write();
        if version < known.version {
            return false;
        }
        known.version = version;
        if let Some(startup) = &known.startup {
            rules.extend(startup.changes(&rules, false));
        }
        rules
            .entry(DEFAULT.to_owned())
            .or_insert_with(|| self.of_default.clone());
        if let Some(reset) = &known.reset {
            rules.insert(DEFAULT.to_owned(), reset.clone());
        }
        let is_surer = standing > *self.standing.borrow();
        if known.rules == rules && !is_surer {
            return false;
        }
        let users = rules.iter().map(|(name, rules)| {
            let user = User::read(name, rules).unwrap_or_else(|mistake| {
                tracing::error!(user = name, "nobody can be this user: {mistake}");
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
            self.standing.send_replace(standing);
        }
        true
    }

    /// Puts these rules for the default user in force, whatever the map says of it; `None` for the map's again. Counts
    /// from when users are adopted next.
    pub(super) fn set_reset(&self, rules: Option<String>) {
        self.known.write().reset = rules;
    }

    /// Sets the users that the node was started with; `None` once they are stored. Takes effect when users are adopted
    /// next.
    pub fn set_startup(&self, startup: Option<StartupUsers>) {
        self.known.write().startup = startup;
    }

    /// The version of the map that the users are from.
    pub(super) fn version(&self) -> u64 {
        self.known.read().version
    }

    /// How certain it is that these are the users.
    pub(super) fn standing(&self) -> Standing {
        *self.standing.borrow()
    }

    /// Whether the users are known.
    pub fn are_known(&self) -> bool {
        self.standing() > Standing::Unknown
    }

    /// Ready once the users are known, or if that takes long: clients that come then are told to wait.
    pub async fn await_users(&self) {
        let _in_time = tokio::time::timeout(HEAR_WITHIN * 2, self.known()).await;
    }

    /// Ready once the users are known.
    pub(super) async fn known(&self) {
        let mut standing = self.standing.subscribe();
        // It fails only when the sender is gone, and that is here.
        let _known = standing
            .wait_for(|standing| *standing > Standing::Unknown)
            .await;
    }

    /// All users' rules by name.
    pub fn rules(&self) -> BTreeMap<String, String> {
        self.known.read().rules.clone()
    }

    /// The user of a name.
    pub fn user(&self, name: &str) -> Option<Arc<User>> {
        self.known.read().users.get(name).cloned()
    }

    /// The user of a connection that has not authenticated yet.
    pub fn stranger(&self) -> Pass {
        let known = self.known.read();
        let user = Arc::clone(&known.users[DEFAULT]);
        Pass {
            shown: Shown::Nothing,
            user,
            generation: self.generation.load(SeqCst),
        }
    }

    /// Whether clients are let in without any password.
    pub fn is_open(&self) -> bool {
        self.stranger().is_let_in()
    }

    /// Authenticates a connection as a user by its password. False, and nothing changed, if that is wrong.
    pub fn show(&self, pass: &mut Pass, name: &[u8], password: &[u8]) -> bool {
        let known = self.known.read();
        let user = std::str::from_utf8(name)
            .ok()
            .and_then(|name| known.users.get(name));
        // Also without such a user: the time that this takes must not tell which users there are.
        let digest = Digest::of(password);
        let Some(user) = user.filter(|user| user.is_shown_by(&digest)) else {
            return false;
        };
        *pass = Pass {
            user: Arc::clone(user),
            shown: match self.standing() {
                // Any password would have done: it shows nothing.
                _ if !digest.is_among(&user.passwords) => Shown::Nothing,
                Standing::Current => Shown::Password,
                _ => Shown::OldPassword(digest),
            },
            generation: self.generation.load(SeqCst),
        };
        true
    }

    /// Looks the user up again if users have changed. False if it is no more.
    pub fn renew(&self, pass: &mut Pass) -> bool {
        if pass.generation == self.generation.load(Relaxed) {
            return true;
        }
        let known = self.known.read();
        let Some(user) = known.users.get(pass.name()) else {
            return false;
        };
        if let Shown::OldPassword(digest) = pass.shown {
            pass.shown = match self.standing() {
                _ if !digest.is_among(&user.passwords) => Shown::Nothing,
                Standing::Current => Shown::Password,
                _ => pass.shown,
            };
        }
        pass.user = Arc::clone(user);
        pass.generation = self.generation.load(SeqCst);
        true
    }

    pub(super) fn denials(&self) -> &Mutex<Denials> {
        &self.denials
    }
}

impl Shared {
    /// Records a refusal, for ACL LOG; `client` is what is known of the connection.
    pub fn note_refusal(
        &self,
        context: &'static str,
        reason: &'static str,
        object: String,
        user: &str,
        client: String,
    ) {
        let denial = Denial::new(context, reason, object, user.to_owned(), client);
        let most = self.live.size(Setting::AclLogMaxLen);
        self.access.denials().lock().note(denial, most);
    }

    /// Records a wrong password, or a name that no client can log in with.
    pub fn note_wrong_password(&self, name: &[u8], client: String) {
        self.note_refusal("toplevel", "auth", "AUTH".to_owned(), &text(name), client);
    }

    /// Takes these rules for those of all users, of this version of the map; 0 for a server without a cluster. Ends the
    /// connections of users that are no more, and has all others look whether they may stay.
    pub fn know_users(&self, standing: Standing, version: u64, rules: BTreeMap<String, String>) {
        let heed = |restricts| self.attention.set(Cause::Access, restricts);
        if !self.access.adopt(standing, version, rules, heed) {
            return;
        }
        for entry in self.clients.all() {
            if self.access.user(&entry.facts().user).is_none() {
                entry.outbox.cut();
            }
        }
        self.channels.end_where(|user, name, is_pattern| {
            let user = self.access.user(user);
            user.is_some_and(|user| !user.may_hear(name, is_pattern))
        });
        self.clients.wake_all();
    }
}

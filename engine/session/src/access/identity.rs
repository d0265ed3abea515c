//! The user of a connection, as far as it is authenticated.

use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::command::table::find;
use trilith_redis::command::{Reply, Spec};

use super::check::Denied;
use super::password::Digest;
use super::user::User;
use super::users::Access;
use crate::command_id::subcommand_error;

/// The name or the password is wrong, and the reply does not say which.
pub const WRONG_PASSWORD: Reply =
    Reply::error("WRONGPASS invalid username-password pair or user is disabled.");

const NOT_SHOWN: Reply = Reply::error("NOAUTH Authentication required.");

/// As Redis tells clients that they are to try again soon.
const NOT_KNOWN: Reply = Reply::error(
    "LOADING Trilith is starting and has not yet received the cluster's ACL users; retry shortly",
);

/// Commands by which a connection authenticates, or ends.
const BEFORE_ALL: [&str; 4] = ["auth", "hello", "quit", "reset"];

/// The user of a connection, and how it has authenticated.
#[derive(Clone, Debug)]
pub struct Identity {
    pub(super) user: Arc<User>,
    /// How the connection has authenticated as that user.
    pub(super) proof: Proof,
    /// Of the users, when this one was looked up.
    pub(super) generation: u64,
}

/// How a connection has authenticated as its user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Proof {
    /// Nothing: it may stay for as long as its user needs no password.
    Nothing,
    /// A password of which only this node says that it is the user's: it has to be one by what the cluster says, too.
    OldPassword(Digest),
    /// A password. It may stay, whatever becomes of that.
    Password,
}

/// Why a command is not run.
#[derive(Debug)]
pub enum Refusal {
    /// The client is not authenticated.
    Unauthenticated(Reply),
    /// The subcommand is unknown or incomplete, which is no denial.
    Invalid(Reply),
    /// Its user may not do that.
    Denied {
        /// What it is told.
        reply: Reply,
        /// `command`, `key` or `channel`.
        reason: &'static str,
        /// Which one.
        object: String,
    },
    /// The user is no more, and so is the connection.
    Gone,
}

impl Identity {
    /// The user's name.
    pub fn name(&self) -> &str {
        &self.user.name
    }

    /// Another one once users have changed, and this one was looked up again.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Whether the connection may ask for anything: it is authenticated, or need not be.
    pub fn is_authenticated(&self) -> bool {
        self.proof != Proof::Nothing || self.user.is_open()
    }

    /// The connection has changed the users itself. It was let in, and stays so.
    pub fn has_changed_users(&mut self) {
        self.proof = Proof::Password;
    }
}

impl Access {
    /// Why a command may not be run, if it may not.
    pub fn refuse(&self, identity: &mut Identity, words: &[Bytes]) -> Option<Refusal> {
        if !self.renew(identity) {
            return Some(Refusal::Gone);
        }
        // What is no command, or has a wrong number of words, is refused later, where the request is read.
        let spec = find(words.first()?).filter(|spec| spec.accepts(words.len()))?;
        let is_before_all = BEFORE_ALL.contains(&spec.name);
        if (is_before_all || !identity.is_authenticated()) && !self.are_known() {
            return Some(Refusal::Unauthenticated(NOT_KNOWN));
        }
        if is_before_all {
            return None;
        }
        let refusal = match identity.is_authenticated() {
            true => self.deny(identity, spec, words)?,
            false => Refusal::Unauthenticated(NOT_SHOWN),
        };
        // Rejected here and not by the command itself, so that nothing runs without a permission.
        Some(subcommand_error(spec, words).map_or(refusal, Refusal::Invalid))
    }

    /// Why the user may not run a command; `words` may be those of another command that does the same.
    pub fn deny(
        &self,
        identity: &Identity,
        spec: &'static Spec,
        words: &[Bytes],
    ) -> Option<Refusal> {
        if identity.user.may_do_everything() {
            return None;
        }
        let denied = identity.user.check(spec, words).err()?;
        let (reason, object) = match denied {
            Denied::Command => ("command", full_name(spec, words)),
            Denied::Key(at) => ("key", text(&words[at])),
            Denied::Pattern(_) => ("key", "*".to_owned()),
            Denied::Channel(at) => ("channel", text(&words[at])),
        };
        Some(Refusal::Denied {
            reply: told(denied, spec, words),
            reason,
            object,
        })
    }
}

fn told(denied: Denied, spec: &'static Spec, words: &[Bytes]) -> Reply {
    match denied {
        Denied::Command => Reply::Error(
            format!(
                "NOPERM this user has no permissions to run the '{}' command",
                full_name(spec, words)
            )
            .into(),
        ),
        Denied::Key(_) => Reply::error(
            "NOPERM this user has no permissions to access one of the keys used as arguments",
        ),
        Denied::Pattern(option) => Reply::Error(
            format!("ERR {option} option of SORT denied due to insufficient ACL permissions.")
                .into(),
        ),
        Denied::Channel(_) => Reply::error(
            "NOPERM this user has no permissions to access one of the channels used as arguments",
        ),
    }
}

/// The command's name, with its subcommand's.
pub(super) fn full_name(spec: &'static Spec, words: &[Bytes]) -> String {
    let named = words.get(1).and_then(|word| {
        let mut rows = spec.subcommands();
        rows.find(|row| word.eq_ignore_ascii_case(row.name.as_bytes()))
    });
    named.map_or_else(|| spec.name.to_owned(), |row| row.full_name())
}

/// The beginning of a word, as text.
pub(crate) fn text(word: &[u8]) -> String {
    const SHOWN: usize = 128;
    String::from_utf8_lossy(&word[..word.len().min(SHOWN)]).into_owned()
}

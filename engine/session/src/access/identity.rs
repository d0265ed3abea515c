//! A connection's user and authentication state.

use std::sync::Arc;

use bytes::Bytes;
use trilith_redis::command::table::find;
use trilith_redis::command::{Reply, Spec};

use super::check::DenialReason;
use super::password::Digest;
use super::user::User;
use super::users::AccessControl;
use crate::command_id::subcommand_error;

/// The reply to a failed authentication. It does not reveal whether the name or the password was wrong.
pub const WRONG_PASSWORD: Reply =
    Reply::error("WRONGPASS invalid username-password pair or user is disabled.");

const NO_AUTH: Reply = Reply::error("NOAUTH Authentication required.");

/// LOADING is Redis's error code for "retry soon".
const USERS_NOT_LOADED: Reply = Reply::error(
    "LOADING Trilith is starting and has not yet received the cluster's ACL users; retry shortly",
);

/// Commands that are allowed before authentication.
const PRE_AUTH_COMMANDS: [&str; 4] = ["auth", "hello", "quit", "reset"];

/// A connection's user and authentication state.
#[derive(Clone, Debug)]
pub struct Identity {
    pub(super) user: Arc<User>,
    pub(super) credential: Credential,
    /// The generation of the user table when `user` was looked up.
    pub(super) generation: u64,
}

/// The credential with which a connection authenticated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Credential {
    /// No password. The connection is authenticated only while its user requires none.
    None,
    /// A password that matched possibly stale users. It is checked again until the cluster has confirmed the users.
    UnconfirmedPassword(Digest),
    /// A confirmed password. The connection stays authenticated even if the password changes.
    Password,
}

/// The reason why access control rejects a command.
#[derive(Debug)]
pub enum Rejection {
    /// The client is not authenticated.
    Unauthenticated(Reply),
    /// The subcommand is unknown or has the wrong arity. This is not logged as a denial.
    Invalid(Reply),
    /// The user lacks a permission.
    Denied {
        /// The error reply for the client.
        reply: Reply,
        /// `command`, `key` or `channel`.
        reason: &'static str,
        /// The denied command, key or channel.
        object: String,
    },
    /// The user was deleted; close the connection.
    UserDeleted,
}

impl Identity {
    /// The user's name.
    pub fn name(&self) -> &str {
        &self.user.name
    }

    /// The generation of the user table when this user was last looked up.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    /// Whether the connection has authenticated, or its user requires no password.
    pub fn is_authenticated(&self) -> bool {
        self.credential != Credential::None || self.user.allows_anonymous()
    }

    /// Marks the connection as authenticated, so that its own change to the users does not lock it out.
    pub fn keep_authenticated(&mut self) {
        self.credential = Credential::Password;
    }
}

impl AccessControl {
    /// Checks authentication and permissions, and returns the rejection if the command may not run.
    pub fn check_request(&self, identity: &mut Identity, args: &[Bytes]) -> Option<Rejection> {
        if !self.refresh(identity) {
            return Some(Rejection::UserDeleted);
        }
        // Unknown commands and wrong arities are rejected later, when the request is parsed.
        let spec = find(args.first()?).filter(|spec| spec.accepts(args.len()))?;
        let is_pre_auth = PRE_AUTH_COMMANDS.contains(&spec.name);
        if (is_pre_auth || !identity.is_authenticated()) && !self.is_loaded() {
            return Some(Rejection::Unauthenticated(USERS_NOT_LOADED));
        }
        if is_pre_auth {
            return None;
        }
        let rejection = match identity.is_authenticated() {
            true => self.check_permissions(identity, spec, args)?,
            false => Rejection::Unauthenticated(NO_AUTH),
        };
        // An invalid subcommand's error takes precedence. Return it here, so that the command never runs unauthorized.
        Some(subcommand_error(spec, args).map_or(rejection, Rejection::Invalid))
    }

    /// Checks the user's permissions for the command `spec` and for the keys and channels in `args`. Returns the denial, if
    /// any. `args[0]` need not name `spec`: EXEC rebuilds `args` from a parsed command, which may yield an equivalent one.
    pub fn check_permissions(
        &self,
        identity: &Identity,
        spec: &'static Spec,
        args: &[Bytes],
    ) -> Option<Rejection> {
        if identity.user.is_unrestricted() {
            return None;
        }
        let denial = identity.user.check(spec, args).err()?;
        let (reason, object) = match denial {
            DenialReason::Command => ("command", full_name(spec, args)),
            DenialReason::Key(at) => ("key", truncated_text(&args[at])),
            DenialReason::Pattern(_) => ("key", "*".to_owned()),
            DenialReason::Channel(at) => ("channel", truncated_text(&args[at])),
        };
        Some(Rejection::Denied {
            reply: denial_reply(denial, spec, args),
            reason,
            object,
        })
    }
}

fn denial_reply(denial: DenialReason, spec: &'static Spec, args: &[Bytes]) -> Reply {
    match denial {
        DenialReason::Command => {
            let name = full_name(spec, args);
            let text = format!("NOPERM this user has no permissions to run the '{name}' command");
            Reply::Error(text.into())
        }
        DenialReason::Key(_) => Reply::error(
            "NOPERM this user has no permissions to access one of the keys used as arguments",
        ),
        DenialReason::Pattern(option) => Reply::Error(
            format!("ERR {option} option of SORT denied due to insufficient ACL permissions.")
                .into(),
        ),
        DenialReason::Channel(_) => Reply::error(
            "NOPERM this user has no permissions to access one of the channels used as arguments",
        ),
    }
}

/// The command's name, including any subcommand, as in `config|get`.
pub(super) fn full_name(spec: &'static Spec, args: &[Bytes]) -> String {
    let matched = args.get(1).and_then(|arg| spec.subcommand(arg));
    matched.map_or_else(|| spec.name.to_owned(), |row| row.full_name())
}

/// Converts an argument to text for messages, truncating it.
pub(crate) fn truncated_text(arg: &[u8]) -> String {
    const MAX_BYTES: usize = 128;
    String::from_utf8_lossy(&arg[..arg.len().min(MAX_BYTES)]).into_owned()
}

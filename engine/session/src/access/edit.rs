//! User edits. The host applies them to the stored rules, and retries after a conflicting change.

use bytes::Bytes;
use trilith_redis::command::Reply;

use super::acl::error_reply;
use super::{DEFAULT_USER, MAX_RULES_BYTES, User, Users, rules, rules_bytes};

/// A change to the users. It can contain passwords, and so has no `Debug`.
pub enum UserEdit {
    /// ACL SETUSER: a name and the rules to apply.
    Set(String, Vec<String>),
    /// ACL DELUSER.
    Delete(Vec<Bytes>),
    /// ACL LOAD: replaces all users. The default user is kept unless the new users include it.
    Replace(Users),
    /// `requirepass`: sets the default user's only password, or `nopass` if it is empty.
    DefaultPassword(Bytes),
}

impl UserEdit {
    pub(super) fn set(args: &[Bytes]) -> Result<Self, Reply> {
        let text = |arg: &Bytes| {
            let text = String::from_utf8(arg.to_vec());
            text.map_err(|_| error_reply("usernames and ACL rules must be valid UTF-8"))
        };
        let name = text(&args[0])?;
        if name.is_empty() || name.contains([' ', '\t']) || name.contains(is_invisible) {
            return Err(error_reply(
                "Usernames can't contain spaces or null characters",
            ));
        }
        let args = args[1..].iter().map(text).collect::<Result<Vec<_>, _>>()?;
        let rules = rules::join_selectors(&args).map_err(error_reply)?;
        Ok(Self::Set(name, rules))
    }

    pub(super) fn delete(names: &[Bytes]) -> Result<Self, Reply> {
        if names.iter().any(|name| *name == DEFAULT_USER.as_bytes()) {
            return Err(error_reply("The 'default' user cannot be removed"));
        }
        Ok(Self::Delete(names.to_vec()))
    }

    /// Applies the change, and returns the reply to send once `users` are stored.
    ///
    /// # Errors
    /// The change is invalid; `users` must be discarded.
    pub fn apply(&self, users: &mut Users) -> Result<Reply, Reply> {
        let mut reply = Reply::OK;
        match self {
            Self::Set(name, rules) => {
                let mut user = match users.get(name) {
                    Some(rules) => User::parse(name, rules).map_err(error_reply)?,
                    None => User::new(name),
                };
                for rule in rules {
                    rules::apply(&mut user, rule).map_err(error_reply)?;
                }
                // Users are stored as rule text, so that text must parse back to the same user.
                let rules = user.describe();
                if !User::parse(name, &rules).is_ok_and(|reparsed| reparsed.describe() == rules) {
                    return Err(error_reply(
                        "a pattern in a selector must not end with ')'; write '[)]' instead",
                    ));
                }
                users.insert(name.clone(), rules);
            }
            Self::Delete(names) => {
                let remove =
                    |name: &&Bytes| users.remove(&*String::from_utf8_lossy(name)).is_some();
                let removed = names.iter().filter(remove).count();
                reply = Reply::Int(i64::try_from(removed).unwrap_or(i64::MAX));
            }
            Self::Replace(loaded) => {
                // A file that does not mention the default user must not remove its password.
                users.retain(|name, _| name == DEFAULT_USER);
                users.extend(loaded.clone());
            }
            Self::DefaultPassword(password) => {
                let rules = users.entry(DEFAULT_USER.to_owned()).or_default();
                let mut user = User::parse(DEFAULT_USER, rules).map_err(error_reply)?;
                user.set_password(password);
                *rules = user.describe();
            }
        }
        if rules_bytes(users) > MAX_RULES_BYTES {
            return Err(error_reply(
                "ACL users and rules exceed the total size limit of 1 MiB",
            ));
        }
        Ok(reply)
    }
}

/// Whether a character is invisible or resembles a space. The separators, space and tab, are excluded.
pub fn is_invisible(character: char) -> bool {
    match character {
        ' ' | '\t' => false,
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' => true,
        '\u{2060}'..='\u{2069}' | '\u{feff}' => true,
        _ => character.is_whitespace() || character.is_control(),
    }
}

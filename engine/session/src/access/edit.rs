//! Changes to users. The host applies them to the stored rules, and again after a conflict with another change.

use bytes::Bytes;
use trilith_redis::command::Reply;

use super::acl::failed;
use super::{DEFAULT, RULES_BYTES_MAX, User, Users, rules, rules_bytes};

/// A change to the users. It can contain passwords, and so has no `Debug`.
pub enum UserEdit {
    /// ACL SETUSER: a name and the rules to apply.
    Set(String, Vec<String>),
    /// ACL DELUSER.
    Delete(Vec<Bytes>),
    /// ACL LOAD: replaces all users. The default user stays unless it is among them.
    Replace(Users),
    /// `requirepass`: the default user's only password; none if it is empty.
    DefaultPassword(Bytes),
}

impl UserEdit {
    pub(super) fn set(words: &[Bytes]) -> Result<Self, Reply> {
        let text = |word: &Bytes| {
            let text = String::from_utf8(word.to_vec());
            text.map_err(|_| failed("usernames and ACL rules must be valid UTF-8"))
        };
        let name = text(&words[0])?;
        if name.is_empty()
            || name.contains(|character| {
                character == ' ' || character == '\t' || is_invisible(character)
            })
        {
            return Err(failed("Usernames can't contain spaces or null characters"));
        }
        let words = words[1..].iter().map(text).collect::<Result<Vec<_>, _>>()?;
        let rules = rules::join_selectors(&words).map_err(failed)?;
        Ok(Self::Set(name, rules))
    }

    pub(super) fn delete(names: &[Bytes]) -> Result<Self, Reply> {
        if names.iter().any(|name| *name == DEFAULT.as_bytes()) {
            return Err(failed("The 'default' user cannot be removed"));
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
                    Some(rules) => User::read(name, rules).map_err(failed)?,
                    None => User::new(name),
                };
                for rule in rules {
                    rules::apply(&mut user, rule).map_err(failed)?;
                }
                // Users are stored as their rules.
                let rules = user.describe();
                if !User::read(name, &rules).is_ok_and(|again| again.describe() == rules) {
                    return Err(failed(
                        "a pattern in a selector must not end with ')'; write '[)]' instead",
                    ));
                }
                users.insert(name.clone(), rules);
            }
            Self::Delete(names) => {
                let is_there =
                    |name: &&Bytes| users.remove(&*String::from_utf8_lossy(name)).is_some();
                let removed = names.iter().filter(is_there).count();
                reply = Reply::Int(i64::try_from(removed).unwrap_or(i64::MAX));
            }
            Self::Replace(loaded) => {
                // A file that does not mention the default user must not remove its password.
                users.retain(|name, _| name == DEFAULT);
                users.extend(loaded.clone());
            }
            Self::DefaultPassword(password) => {
                let rules = users.entry(DEFAULT.to_owned()).or_default();
                let mut user = User::read(DEFAULT, rules).map_err(failed)?;
                user.set_password(password);
                *rules = user.describe();
            }
        }
        if rules_bytes(users) > RULES_BYTES_MAX {
            return Err(failed(
                "ACL users and rules exceed the total size limit of 1 MiB",
            ));
        }
        Ok(reply)
    }
}

/// Whether a character looks like a space, or like nothing, and does not separate words.
pub fn is_invisible(character: char) -> bool {
    match character {
        ' ' | '\t' => false,
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' => true,
        '\u{2060}'..='\u{2069}' | '\u{feff}' => true,
        _ => character.is_whitespace() || character.is_control(),
    }
}

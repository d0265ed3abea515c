//! A user.

use trilith_redis::command::Reply;

use super::password::Digest;
use super::rules::{self, Mistake};
use super::selector::Selector;

/// A user: its passwords and permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The name.
    pub name: String,
    /// Whether a client may be this user.
    pub is_on: bool,
    /// Any password will do, and none.
    pub needs_no_password: bool,
    /// Of its passwords.
    pub passwords: Vec<Digest>,
    /// What it may do: the first has no parentheses around its rules.
    pub selectors: Vec<Selector>,
}

impl User {
    /// A user that may do nothing, and that no client can authenticate as.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            is_on: false,
            needs_no_password: false,
            passwords: Vec::new(),
            selectors: vec![Selector::none()],
        }
    }

    /// Reads what [`describe`](Self::describe) has written.
    ///
    /// # Errors
    /// The rule that cannot be understood.
    pub fn read(name: &str, text: &str) -> Result<Self, Mistake> {
        let words: Vec<String> = text.split_ascii_whitespace().map(Into::into).collect();
        let mut user = Self::new(name);
        for rule in rules::join_selectors(&words)? {
            rules::apply(&mut user, &rule)?;
        }
        Ok(user)
    }

    /// Its rules, as ACL LIST shows them behind its name.
    pub fn describe(&self) -> String {
        let mut words = vec![if self.is_on { "on" } else { "off" }.to_owned()];
        if self.needs_no_password {
            words.push("nopass".to_owned());
        }
        words.extend(self.passwords.iter().map(|digest| format!("#{digest}")));
        let mut selectors = self.selectors.iter().map(Selector::describe);
        words.extend(selectors.next());
        words.extend(selectors.map(|rules| format!("({rules})")));
        words.join(" ")
    }

    /// Whether there is nothing that it may not do.
    pub fn may_do_everything(&self) -> bool {
        self.selectors.iter().any(Selector::allows_everything)
    }

    /// Whether a client can be this user without a password.
    pub fn is_open(&self) -> bool {
        self.is_on && self.needs_no_password
    }

    /// Whether a client that shows the password of this digest is let in as this user.
    pub fn is_shown_by(&self, digest: &Digest) -> bool {
        self.is_on && self.has_password(digest)
    }

    /// Whether the password of this digest is valid, if the user is enabled.
    pub fn has_password(&self, digest: &Digest) -> bool {
        let is_right = digest.is_among(&self.passwords);
        is_right || self.needs_no_password
    }

    /// Gives it this password and no other; none at all if it is empty.
    pub fn set_password(&mut self, password: &[u8]) {
        self.needs_no_password = password.is_empty();
        self.passwords = match password {
            b"" => Vec::new(),
            password => vec![Digest::of(password)],
        };
    }

    /// The reply to ACL GETUSER.
    pub fn reply(&self) -> Reply {
        let mut flags = vec![Reply::fixed(if self.is_on { "on" } else { "off" })];
        if self.needs_no_password {
            flags.push(Reply::fixed("nopass"));
        }
        let passwords = self
            .passwords
            .iter()
            .map(|digest| Reply::text(digest.to_string()));
        let mut pairs = vec![
            (Reply::fixed("flags"), Reply::Set(flags)),
            (Reply::fixed("passwords"), Reply::Array(passwords.collect())),
        ];
        let mut selectors = self.selectors.iter().map(permissions);
        pairs.extend(selectors.next().into_iter().flatten());
        let others = selectors.map(|pairs| Reply::Map(pairs.into()));
        pairs.push((Reply::fixed("selectors"), Reply::Array(others.collect())));
        Reply::Map(pairs)
    }
}

fn permissions(selector: &Selector) -> [(Reply, Reply); 3] {
    [
        ("commands", selector.commands.describe()),
        ("keys", selector.describe_keys()),
        ("channels", selector.describe_channels()),
    ]
    .map(|(name, rules)| (Reply::fixed(name), Reply::text(rules)))
}

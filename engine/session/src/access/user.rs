//! ACL users.

use trilith_redis::command::Reply;

use super::password::Digest;
use super::rules::{self, RuleError};
use super::selector::Selector;

/// A user: its passwords and permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// The username.
    pub name: String,
    /// Whether clients can authenticate as this user.
    pub is_enabled: bool,
    /// `nopass`: the user accepts any password, or none.
    pub needs_no_password: bool,
    /// The digests of the valid passwords.
    pub passwords: Vec<Digest>,
    /// The permission sets. The first is the root selector, whose rules are not parenthesised.
    pub selectors: Vec<Selector>,
}

impl User {
    /// Creates a disabled user without permissions.
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            is_enabled: false,
            needs_no_password: false,
            passwords: Vec::new(),
            selectors: vec![Selector::none()],
        }
    }

    /// Parses the output of [`describe`](Self::describe).
    ///
    /// # Errors
    /// A rule is invalid.
    pub fn parse(name: &str, text: &str) -> Result<Self, RuleError> {
        let tokens: Vec<String> = text.split_ascii_whitespace().map(Into::into).collect();
        let mut user = Self::new(name);
        for rule in rules::join_selectors(&tokens)? {
            rules::apply(&mut user, &rule)?;
        }
        Ok(user)
    }

    /// Formats the user's rules as ACL LIST prints them after the name.
    pub fn describe(&self) -> String {
        let mut tokens = vec![if self.is_enabled { "on" } else { "off" }.to_owned()];
        if self.needs_no_password {
            tokens.push("nopass".to_owned());
        }
        tokens.extend(self.passwords.iter().map(|digest| format!("#{digest}")));
        let mut selectors = self.selectors.iter().map(Selector::describe);
        tokens.extend(selectors.next());
        tokens.extend(selectors.map(|rules| format!("({rules})")));
        tokens.join(" ")
    }

    /// Whether a selector allows all commands, keys and channels.
    pub fn is_unrestricted(&self) -> bool {
        self.selectors.iter().any(Selector::allows_everything)
    }

    /// Whether the user is enabled and requires no password.
    pub fn allows_anonymous(&self) -> bool {
        self.is_enabled && self.needs_no_password
    }

    /// Whether the user is enabled and accepts the password with this digest.
    pub fn accepts_login(&self, digest: &Digest) -> bool {
        self.is_enabled && self.has_password(digest)
    }

    /// Whether the password with this digest is valid, even if the user is disabled.
    pub fn has_password(&self, digest: &Digest) -> bool {
        let is_match = digest.is_among(&self.passwords);
        is_match || self.needs_no_password
    }

    /// Replaces all passwords with `password`, or sets `nopass` if it is empty.
    pub fn set_password(&mut self, password: &[u8]) {
        self.needs_no_password = password.is_empty();
        self.passwords = match password {
            b"" => Vec::new(),
            password => vec![Digest::of(password)],
        };
    }

    /// The reply to ACL GETUSER.
    pub fn reply(&self) -> Reply {
        let mut flags = vec![Reply::fixed(if self.is_enabled { "on" } else { "off" })];
        if self.needs_no_password {
            flags.push(Reply::fixed("nopass"));
        }
        let passwords = self.passwords.iter().map(Digest::to_string);
        let passwords = Reply::Array(passwords.map(Reply::text).collect());
        let mut pairs = vec![
            (Reply::fixed("flags"), Reply::Set(flags)),
            (Reply::fixed("passwords"), passwords),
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

//! The users that a node is started with, by `--aclfile` and `--requirepass`, and how they combine with stored users.
//!
//! Stored users take precedence, because they may have been changed through any node. But a node that is configured to
//! require a password never serves without one: its settings apply locally at once, and are proposed to the cluster.

use std::io::ErrorKind;
use std::path::Path;

use trilith_session::access::{
    DEFAULT_USER, InitialUsers, MAX_RULES_BYTES, User, Users, rules_bytes,
};

use super::file;
use crate::server::config::AccessSettings;
use crate::server::failure::Failure;
use crate::server::permissions::advice_if_unreadable;

/// The users that `--aclfile` and `--requirepass` define.
#[derive(Clone, Debug)]
pub struct StartupUsers {
    settings: AccessSettings,
    /// The users in the ACL file; `None` if no file is configured or it does not exist.
    file: Option<Users>,
}

impl StartupUsers {
    /// Reads the ACL file. Fails if it exists, but is unreadable or invalid.
    pub fn read(settings: &AccessSettings) -> Result<Self, Failure> {
        let exists = |path: &&Path| {
            !(path.metadata()).is_err_and(|error| error.kind() == ErrorKind::NotFound)
        };
        let path = settings.aclfile.as_deref().filter(exists);
        Ok(Self {
            settings: settings.clone(),
            file: path.map(read_file).transpose()?,
        })
    }

    /// Fails if the ACL file is missing, and neither a password nor stored users protect the node.
    pub fn check_missing_file(&self, has_stored_users: bool) -> Result<(), Failure> {
        let (Some(path), None) = (&self.settings.aclfile, &self.file) else {
            return Ok(());
        };
        if has_stored_users || self.settings.password().is_some() {
            return Ok(());
        }
        let path = path.display();
        Err(Failure::new(
            format!(
                "ACL file {path} does not exist, and this node has no stored users or password"
            ),
            "check --aclfile; to start without users and run ACL SAVE later, create an empty file",
        ))
    }

    /// Returns the users to add to `stored`, or to replace in it.
    pub(super) fn changes(&self, stored: &Users, is_single_node: bool) -> Users {
        let mut changes = Users::new();
        let is_open = is_passwordless(stored);
        if let Some(file) = &self.file
            && (stored.is_empty() || (is_open && !self::is_passwordless(file)))
        {
            changes = file.clone();
            changes.retain(|name, _| name == DEFAULT_USER || !stored.contains_key(name));
        }
        if let Some(password) = self.settings.password()
            && (is_open || is_single_node)
        {
            // Change only the password, so that the user's permissions stay restricted.
            let rules = match default_user(&changes).or_else(|| default_user(stored)) {
                Some(mut user) => {
                    user.set_password(password);
                    user.describe()
                }
                None => self.settings.default_user_rules(),
            };
            changes.insert(DEFAULT_USER.to_owned(), rules);
        }
        changes.retain(|name, rules| stored.get(name) != Some(rules));
        changes
    }

    /// Warns about startup settings that the effective `users` override.
    pub(super) fn warn_if_overridden(&self, users: &Users) {
        if self.changes(users, true).contains_key(DEFAULT_USER) {
            tracing::warn!(
                "ignoring --requirepass: the cluster already has a different password; use CONFIG SET requirepass \
                 to change it on all nodes"
            );
        }
        let Some(path) = self.settings.aclfile.as_deref().map(Path::display) else {
            return;
        };
        let differs = |(name, rules): (&String, &String)| {
            let is_overridden = name == DEFAULT_USER && self.settings.password().is_some();
            !is_overridden && users.get(name) != Some(rules)
        };
        let lacks_a_user = |file: &Users| {
            let mut names = users.keys();
            names.any(|name| name != DEFAULT_USER && !file.contains_key(name))
        };
        match &self.file {
            None => tracing::warn!(%path, "ACL file does not exist; run ACL SAVE to create it"),
            Some(file) if file.iter().any(differs) || lacks_a_user(file) => tracing::warn!(
                %path,
                "ACL file differs from the stored users, which remain in effect; run ACL LOAD to apply it"
            ),
            Some(_) => {}
        }
        if is_passwordless(users) {
            tracing::warn!(%path, "the default user has no password; set one in the ACL file or disable the user");
        }
    }
}

impl InitialUsers for StartupUsers {
    fn overrides(&self, stored: &Users) -> Users {
        self.changes(stored, false)
    }
}

fn read_file(path: &Path) -> Result<Users, Failure> {
    let remedy = "correct the file, or check --aclfile";
    let users = file::read(path).map_err(|message| {
        let advice = advice_if_unreadable(path);
        Failure::new(message, advice.as_deref().unwrap_or(remedy))
    })?;
    if rules_bytes(&users) > MAX_RULES_BYTES {
        let path = path.display();
        let message = format!("{path}: ACL rules exceed the limit of {MAX_RULES_BYTES} bytes");
        return Err(Failure::new(message, remedy));
    }
    Ok(users)
}

/// Returns the default user, if it is defined. Invalid rules yield a disabled user.
fn default_user(users: &Users) -> Option<User> {
    let user = User::parse(DEFAULT_USER, users.get(DEFAULT_USER)?);
    Some(user.unwrap_or_else(|_| User::new(DEFAULT_USER)))
}

/// Whether `users` admit clients without a password.
fn is_passwordless(users: &Users) -> bool {
    default_user(users).is_none_or(|user| user.allows_anonymous())
}

#[cfg(test)]
mod tests {
    use trilith_session::access::UsersStatus;

    use super::*;
    use crate::server::tests::config;

    const PASSWORDLESS: &str = "default on nopass ~* &* +@all";
    const PROTECTED: &str = "default on >old ~* &* +@all";

    fn users(lines: &[&str]) -> Users {
        let user = |line: &&str| {
            let (name, rules) = line.split_once(' ').unwrap();
            let user = User::parse(name, rules).unwrap();
            (name.to_owned(), user.describe())
        };
        lines.iter().map(user).collect()
    }

    fn startup(options: &[&str], file: &[&str]) -> StartupUsers {
        StartupUsers {
            settings: config(options).access,
            file: Some(users(file)),
        }
    }

    #[test]
    fn the_file_applies_if_no_users_or_no_password_are_stored() {
        let file = startup(&[], &[PROTECTED, "app on >new"]);
        for (stored, changes) in [
            (&[][..], &[PROTECTED, "app on >new"][..]),
            (&[PASSWORDLESS], &[PROTECTED, "app on >new"]),
            (&["app on >stored"], &[PROTECTED]),
            (&["default on >stored"], &[]),
        ] {
            let found = file.changes(&users(stored), true);
            assert_eq!(found, users(changes), "{stored:?}");
        }
        let open_file = startup(&[], &[PASSWORDLESS]);
        assert_eq!(open_file.changes(&users(&[PROTECTED]), true), users(&[]));
    }

    #[test]
    fn requirepass_sets_a_password_and_grants_nothing() {
        let (restricted, expected) = ("default on >old ~a +get", "default on >new ~a +get");
        let options = ["--requirepass", "new"];
        let changes = startup(&options, &[restricted]).changes(&users(&[]), false);
        assert_eq!(changes, users(&[expected]));
        let changes = |stored, is_single_node| {
            startup(&options, &[]).changes(&users(&[stored]), is_single_node)
        };
        assert_eq!(changes(restricted, true), users(&[expected]));
        assert_eq!(changes(restricted, false), users(&[]));
        let open = "default on nopass ~a +get";
        assert_eq!(changes(open, false), users(&[expected]));
    }

    #[test]
    fn an_empty_requirepass_removes_no_password() {
        let options = ["--requirepass", ""];
        let changes = startup(&options, &[]).changes(&users(&[PROTECTED]), true);
        assert_eq!(changes, users(&[]));
        let changes = startup(&options, &[PROTECTED]).changes(&users(&[]), true);
        assert_eq!(changes, users(&[PROTECTED]));
    }

    #[test]
    fn the_file_is_enforced_before_the_cluster_has_stored_it() {
        let shared = crate::server::shared::new_shared(config(&[]), 0);
        let initial = Box::new(startup(&[], &[PROTECTED]));
        shared.hub.access.set_initial_users(Some(initial));
        shared.hub.set_users(UsersStatus::Cached, 1, Users::new());
        assert!(!shared.hub.access.allows_anonymous());
    }
}

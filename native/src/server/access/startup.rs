//! The users that a node is started with, by `--aclfile` and `--requirepass`, and how they combine with stored users.
//!
//! Stored users take precedence, as they may have been changed through any node. But a node that is told to require a
//! password never serves without one: its settings apply here at once, and are proposed to the cluster.

use std::io::ErrorKind;
use std::path::Path;

use trilith_session::access::{
    DEFAULT_USER, InitialUsers, MAX_RULES_BYTES, User, Users, rules_bytes,
};

use super::file;
use crate::failure::Failure;
use crate::permissions::advice_if_unreadable;
use crate::server::config::AccessSettings;

/// See the module.
#[derive(Clone, Debug)]
pub struct StartupUsers {
    settings: AccessSettings,
    /// The contents of the ACL file; `None` if none is named or it does not exist.
    file: Option<Users>,
}

impl StartupUsers {
    /// Reads the ACL file.
    ///
    /// # Errors
    /// It exists, and is unreadable or invalid.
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

    /// Checks that something else protects the node if the ACL file is missing.
    ///
    /// # Errors
    /// The file is missing, and there is neither a password nor a stored user.
    pub fn check_missing_file(&self, has_stored_users: bool) -> Result<(), Failure> {
        let (Some(path), None) = (&self.settings.aclfile, &self.file) else {
            return Ok(());
        };
        if has_stored_users || self.settings.password().is_some() {
            return Ok(());
        }
        Err(Failure::new(
            format!(
                "ACL file {} does not exist, and this node has no stored users or password",
                path.display()
            ),
            "check --aclfile; to start without users and run ACL SAVE later, create an empty file",
        ))
    }

    /// The users that have to be added to `stored`, or replaced. `is_alone` if this node is the whole cluster.
    pub(super) fn changes(&self, stored: &Users, is_alone: bool) -> Users {
        let mut changes = Users::new();
        let is_open = is_open(stored);
        if let Some(file) = &self.file
            && (stored.is_empty() || (is_open && !self::is_open(file)))
        {
            changes = file.clone();
            changes.retain(|name, _| name == DEFAULT_USER || !stored.contains_key(name));
        }
        if let Some(password) = self.settings.password().filter(|_| is_open || is_alone) {
            // Only the password: what the user may do stays restricted.
            let rules = match default_user(&changes).or_else(|| default_user(stored)) {
                Some(mut user) => {
                    user.set_password(password);
                    user.describe()
                }
                None => self.settings.of_default(),
            };
            changes.insert(DEFAULT_USER.to_owned(), rules);
        }
        changes.retain(|name, rules| stored.get(name) != Some(rules));
        changes
    }

    /// Logs which settings are not in effect, given the users that are.
    pub(super) fn warn(&self, users: &Users) {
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
        let lacks_one = |file: &Users| {
            users
                .keys()
                .any(|name| name != DEFAULT_USER && !file.contains_key(name))
        };
        match &self.file {
            None => tracing::warn!(%path, "ACL file does not exist; run ACL SAVE to create it"),
            Some(file) if file.iter().any(differs) || lacks_one(file) => tracing::warn!(
                %path,
                "ACL file differs from the stored users, which remain in effect; run ACL LOAD to apply it"
            ),
            Some(_) => {}
        }
        if is_open(users) {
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
    let users = file::read(path).map_err(|what| {
        Failure::new(
            what,
            advice_if_unreadable(path).unwrap_or_else(|| remedy.to_owned()),
        )
    })?;
    if rules_bytes(&users) > MAX_RULES_BYTES {
        let path = path.display();
        let what = format!("{path}: ACL rules exceed the limit of {MAX_RULES_BYTES} bytes");
        return Err(Failure::new(what, remedy));
    }
    Ok(users)
}

/// Rules that cannot be read disable the user.
fn default_user(users: &Users) -> Option<User> {
    let user = User::parse(DEFAULT_USER, users.get(DEFAULT_USER)?);
    Some(user.unwrap_or_else(|_| User::new(DEFAULT_USER)))
}

/// Whether these users admit clients that have no password.
fn is_open(users: &Users) -> bool {
    default_user(users).is_none_or(|user| user.is_open())
}

#[cfg(test)]
mod tests {
    use trilith_session::access::UsersStatus;

    use super::*;
    use crate::server::tests::config;

    const OPEN: &str = "default on nopass ~* &* +@all";
    const CLOSED: &str = "default on >old ~* &* +@all";

    fn users(lines: &[&str]) -> Users {
        let user = |line: &&str| {
            let (name, rules) = line.split_once(' ').unwrap();
            (
                name.to_owned(),
                User::parse(name, rules).unwrap().describe(),
            )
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
    fn the_file_applies_where_nothing_is_stored_or_no_password_is_required() {
        let file = startup(&[], &[CLOSED, "app on >new"]);
        for (stored, changes) in [
            (&[][..], &[CLOSED, "app on >new"][..]),
            (&[OPEN], &[CLOSED, "app on >new"]),
            (&["app on >stored"], &[CLOSED]),
            (&["default on >stored"], &[]),
        ] {
            let found = file.changes(&users(stored), true);
            assert_eq!(found, users(changes), "{stored:?}");
        }
        let open_file = startup(&[], &[OPEN]);
        assert_eq!(open_file.changes(&users(&[CLOSED]), true), users(&[]));
    }

    #[test]
    fn requirepass_sets_a_password_and_grants_nothing() {
        let (restricted, wanted) = ("default on >old ~a +get", "default on >new ~a +get");
        let options = ["--requirepass", "new"];
        let changes = startup(&options, &[restricted]).changes(&users(&[]), false);
        assert_eq!(changes, users(&[wanted]));
        let changes =
            |stored, is_alone| startup(&options, &[]).changes(&users(&[stored]), is_alone);
        assert_eq!(changes(restricted, true), users(&[wanted]));
        assert_eq!(changes(restricted, false), users(&[]));
        assert_eq!(
            changes("default on nopass ~a +get", false),
            users(&[wanted])
        );
    }

    #[test]
    fn an_empty_requirepass_removes_no_password() {
        let options = ["--requirepass", ""];
        let changes = startup(&options, &[]).changes(&users(&[CLOSED]), true);
        assert_eq!(changes, users(&[]));
        let changes = startup(&options, &[CLOSED]).changes(&users(&[]), true);
        assert_eq!(changes, users(&[CLOSED]));
    }

    #[test]
    fn the_file_is_enforced_before_the_cluster_has_stored_it() {
        let shared = crate::server::shared::new_shared(config(&[]), 0);
        shared
            .hub
            .access
            .set_initial_users(Some(Box::new(startup(&[], &[CLOSED]))));
        shared.hub.set_users(UsersStatus::Cached, 1, Users::new());
        assert!(!shared.hub.access.is_open());
    }
}

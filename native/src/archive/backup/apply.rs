//! A backup's users and settings, on their way into a cluster.
//!
//! By themselves they go into a new cluster only, and what is set there otherwise than by default stays. Wherever they
//! go, the user that imports is not locked out by them: the user `default` gets a password only if it was shown. And
//! where a password is needed, it stays needed.

use trilith::command::Reply;
use trilith::ring::Quorum;
use trilith::ring::meta::{self, Proposal, UserChange};
use trilith::sorted::SortedMap;

use super::manifest::Manifest;
use super::settings::without_passwords;
use crate::archive::args::{CarriedArgs, Take};
use crate::archive::node::Node;
use crate::operate::{
    Client, Cluster, Moving, Patience, Problem, Triple, in_words, password, speed, user,
};
use crate::server::{PasswordDigest, User, defaults};

const DEFAULT: &str = "default";

/// How a new cluster is founded.
const FOUNDED: Triple = Triple { n: 3, w: 2, r: 2 };

/// What a backup has besides keys.
pub struct Carried {
    pub(super) manifest: Manifest,
    pub(super) users: SortedMap<String, String>,
}

/// What is done about a user.
#[derive(Debug, PartialEq, Eq)]
enum Fate {
    /// It gets the rules that the backup has.
    Taken,
    /// It stays as it is, or is left out, for this reason.
    Left(String),
}

impl Carried {
    fn quorum(&self) -> Triple {
        let Manifest { n, w, r, .. } = self.manifest;
        Triple { n, w, r }
    }

    /// Sets users and settings on a directory's node, which is new. Returns what was done, in words.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn apply_to_node(
        &self,
        node: &Node,
        args: CarriedArgs,
    ) -> trilith::Result<Vec<String>> {
        let mut said = Vec::new();
        if args.settings != Take::No {
            let quorum = self.quorum();
            // Backups that were broken by hand may say anything.
            if let Ok(known) = Quorum::new(quorum.n, quorum.w, quorum.r) {
                node.propose(Proposal::Quorum(known)).await?;
                said.push(format!("Applied: {quorum}."));
            }
            if let Some(moving) = self.manifest.moving {
                let rate = meta::MoveSettings {
                    paused: false,
                    bytes_per_second: moving.bytes_per_second,
                    at_once: moving.at_once,
                };
                node.propose(Proposal::MoveSettings(rate)).await?;
            }
            if !self.manifest.config.is_empty() {
                let options = self.manifest.config.iter();
                let options = options.map(|(name, value)| format!("--{name} {value:?}"));
                said.push(format!(
                    "Pass these settings to trilith serve, or apply them with CONFIG SET: {}.",
                    options.collect::<Vec<_>>().join(" ")
                ));
            }
        }
        if args.users != Take::No && !self.users.is_empty() {
            let changes = self.users.iter().map(|(name, rules)| UserChange {
                name: name.clone(),
                before: None,
                after: Some(rules.clone()),
            });
            node.propose(Proposal::Users(changes.collect())).await?;
            said.push(format!(
                "Restored users and their passwords: {}.",
                names(self.users.keys())
            ));
        }
        Ok(said)
    }

    /// Sets users and settings in a cluster that runs. `is_new` if it had no keys. Returns what was done, in words.
    pub fn apply_to_cluster(&self, address: &str, is_new: bool, args: CarriedArgs) -> Vec<String> {
        let mut said = Vec::new();
        let takes = |take: Take| take == Take::Yes || (take == Take::Auto && is_new);
        if takes(args.settings) {
            self.set(address, args.settings == Take::Yes, &mut said);
        }
        if takes(args.users) && !self.users.is_empty() {
            self.add_users(address, args.users == Take::Yes, &mut said);
        } else if args.users == Take::Auto && !self.users.is_empty() {
            said.push(
                "Skipped the backup's users because the cluster was not empty; use --users yes to restore them."
                    .to_owned(),
            );
        }
        said
    }

    fn set(&self, address: &str, all: bool, said: &mut Vec<String>) {
        let at = crate::operate::At {
            at: address.to_owned(),
            json: false,
        };
        let Ok(status) = Cluster::at(&at).status() else {
            said.push(
                "Skipped the backup's settings: cannot read the cluster status from the server."
                    .to_owned(),
            );
            return;
        };
        let mut order = |nodes: &[String], words: &[&str], what: String| {
            let refused = nodes.iter().find_map(|node| refusal(node, words));
            said.push(match refused {
                None => format!("Applied: {what}."),
                Some(why) => format!("NOT applied: {what} ({why})."),
            });
        };
        let here = [address.to_owned()];
        let quorum = self.quorum();
        if quorum != status.quorum && (all || status.quorum == FOUNDED) && quorum.n > 0 {
            let [n, w, r] = [quorum.n, quorum.w, quorum.r].map(|number| number.to_string());
            order(&here, &["RING", "QUORUM", &n, &w, &r], quorum.to_string());
        }
        let founded = meta::MoveSettings::default();
        let is_founded = status.moving.bytes_per_second == founded.bytes_per_second
            && status.moving.at_once == founded.at_once;
        if let Some(moving) = self.manifest.moving
            && (all || is_founded)
            && (moving.bytes_per_second, moving.at_once)
                != (status.moving.bytes_per_second, status.moving.at_once)
        {
            let bytes = moving.bytes_per_second.to_string();
            let at_once = moving.at_once.to_string();
            let what = format!(
                "rebalancing rate {}",
                speed(&Moving {
                    paused: false,
                    ..moving
                })
            );
            order(&here, &["RING", "MOVING", "RATE", &bytes, &at_once], what);
        }
        let nodes: Vec<String> = here.into_iter().chain(status.others()).collect();
        let defaults = defaults();
        for (name, value) in &self.manifest.config {
            let is_default = |node: &String| match answer(node, &["CONFIG", "GET", name]) {
                Ok(Reply::Array(pair)) => {
                    let there = pair.get(1).map(|value| match value {
                        Reply::Bulk(text) => String::from_utf8_lossy(text).into_owned(),
                        _ => String::new(),
                    });
                    there.as_ref() == defaults.get(name.as_str())
                }
                _ => true,
            };
            if all || nodes.iter().all(is_default) {
                order(
                    &nodes,
                    &["CONFIG", "SET", name, value],
                    format!("{name} {value:?}"),
                );
            }
        }
    }

    fn add_users(&self, address: &str, all: bool, said: &mut Vec<String>) {
        let there = match super::settings::users(address) {
            Ok(there) => there,
            Err(why) => {
                said.push(format!("Skipped the backup's users: {why}."));
                return;
            }
        };
        let importer = Importer::known();
        let mut taken = Vec::new();
        // The import may run as the user whose rules change: that one comes last.
        let others = self.users.iter().filter(|(name, _)| *name != DEFAULT);
        for (name, rules) in others.chain(self.users.get_key_value(DEFAULT)) {
            if there.get(name) == Some(rules) {
                continue;
            }
            if let Fate::Left(why) = fate(name, rules, &there, &importer, all) {
                said.push(why);
                continue;
            }
            let words = ["ACL", "SETUSER", name, "reset"].into_iter();
            let words: Vec<&str> = words.chain(rules.split_ascii_whitespace()).collect();
            match refusal(address, &words) {
                None => taken.push(name),
                Some(why) => said.push(format!("Skipped user {name}: {why}.")),
            }
        }
        if !taken.is_empty() {
            said.push(format!(
                "Restored users and their passwords: {}.",
                names(taken.into_iter())
            ));
        }
    }
}

/// The user that imports, as the environment names it.
struct Importer {
    user: String,
    password: Option<String>,
}

impl Importer {
    fn known() -> Self {
        Self {
            user: user().unwrap_or_else(|| DEFAULT.to_owned()),
            password: password(),
        }
    }

    /// Whether the import could do everything as this user, too.
    fn goes_on_as(&self, user: &User) -> bool {
        let shown = self.password.as_deref();
        let is_shown =
            shown.is_some_and(|shown| user.accepts_login(&PasswordDigest::of(shown.as_bytes())));
        user.is_enabled && user.is_unrestricted() && (user.needs_no_password || is_shown)
    }
}

/// What is done about a user of a backup in a cluster that has the users `there`. Those that are there stay, unless it
/// `replaces` them.
fn fate(
    name: &str,
    rules: &str,
    there: &SortedMap<String, String>,
    importer: &Importer,
    replaces: bool,
) -> Fate {
    let Ok(user) = User::parse(name, rules) else {
        return Fate::Left(format!("Skipped user {name}: its ACL rules are invalid."));
    };
    let default = there
        .get(DEFAULT)
        .and_then(|rules| User::parse(DEFAULT, rules).ok());
    let is_open = default.is_none_or(|user| user.is_enabled && user.needs_no_password);
    let is_founded = name == DEFAULT && is_open;
    if there.contains_key(name) && !replaces && !is_founded {
        return Fate::Left(format!(
            "Skipped user {name}: it already exists; use --users yes to replace it."
        ));
    }
    if user.is_enabled && user.needs_no_password && !is_open {
        return Fate::Left(format!(
            "Skipped user {name}: it has no password, but this cluster requires one. Its rules in the backup: {}",
            without_passwords(rules)
        ));
    }
    match importer.goes_on_as(&user) {
        false if is_founded => Fate::Left(
            "User default has NO PASSWORD in this cluster. Its rules in the backup were skipped because they \
             could lock you out. Set a password with CONFIG SET requirepass, or import again with the backup's \
             password in TRILITH_PASSWORD."
                .to_owned(),
        ),
        false if name == importer.user => Fate::Left(format!(
            "Skipped user {name}: you are connected as this user, and its rules in the backup would lock you out."
        )),
        _ => Fate::Taken,
    }
}

fn names<'a>(names: impl Iterator<Item = &'a String>) -> String {
    names.map(String::as_str).collect::<Vec<_>>().join(", ")
}

fn answer(address: &str, words: &[&str]) -> Result<Reply, String> {
    let told = |error| format!("{address}: {}", in_words(&error));
    let mut client = Client::connect(address, Patience::default()).map_err(told)?;
    client.ask(words).map_err(told)
}

/// Why a node does not do something; `None` if it does.
fn refusal(address: &str, words: &[&str]) -> Option<String> {
    match answer(address, words) {
        Ok(Reply::Error(why)) => Some(format!("{address} replied: {why}")),
        Ok(_) => None,
        Err(why) => Some(why),
    }
}

/// What a backup has besides keys; nothing if it was made before there was anything.
///
/// # Errors
/// Its users cannot be read.
pub fn carried(folder: &std::path::Path, args: CarriedArgs) -> Result<Carried, Problem> {
    let mut manifest = Manifest::read(folder)?;
    if args.users == Take::No {
        manifest.users = None;
    }
    let users = super::settings::read(folder, &manifest).map_err(|why| {
        Problem::failed(
            format!(
                "cannot read the users in backup {}: {why}; nothing was loaded",
                folder.display()
            ),
            "restore the users file from another copy of the backup, or skip the users with --users no",
        )
    })?;
    Ok(Carried {
        users: users.unwrap_or_default(),
        manifest,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPEN: &str = "on nopass ~* &* +@all";
    /// Of the password `pw`.
    const CLOSED: &str =
        "on #30c952fab122c3f9759f02a6d95c3758b246b4fee239957b2d4fee46e26170c4 ~* &* +@all";

    fn is_taken(
        [name, rules]: [&str; 2],
        there: &[[&str; 2]],
        shown: Option<&str>,
        replaces: bool,
    ) -> bool {
        let there = there.iter().map(|pair| pair.map(ToOwned::to_owned).into());
        let importer = Importer {
            user: DEFAULT.to_owned(),
            password: shown.map(ToOwned::to_owned),
        };
        fate(name, rules, &there.collect(), &importer, replaces) == Fate::Taken
    }

    #[test]
    fn nobody_is_locked_out_by_a_password_that_was_not_shown() {
        for replaces in [false, true] {
            let taken =
                |rules, shown| is_taken([DEFAULT, rules], &[[DEFAULT, OPEN]], shown, replaces);
            assert!(!taken(CLOSED, None));
            assert!(!taken(CLOSED, Some("other")));
            assert!(taken(CLOSED, Some("pw")));
            assert!(!taken("off", Some("pw")));
            assert!(!taken("on nopass ~a +get", None));
        }
        let there = [[DEFAULT, CLOSED]];
        assert!(!is_taken([DEFAULT, "off"], &there, Some("pw"), true));
    }

    #[test]
    fn nobody_is_let_into_a_cluster_that_asks_for_passwords() {
        let guest = ["guest", "on nopass ~* +get"];
        for replaces in [false, true] {
            let taken = |user, there| is_taken(user, &[[DEFAULT, there]], Some("pw"), replaces);
            assert!(!taken([DEFAULT, OPEN], CLOSED));
            assert!(!taken(guest, CLOSED));
            assert!(taken(guest, OPEN));
            assert!(taken(["app", CLOSED], CLOSED));
        }
    }

    #[test]
    fn users_that_are_there_change_only_on_request() {
        let there = [[DEFAULT, CLOSED], ["app", "off"]];
        assert!(!is_taken(["app", CLOSED], &there, Some("pw"), false));
        assert!(is_taken(["app", CLOSED], &there, Some("pw"), true));
    }
}

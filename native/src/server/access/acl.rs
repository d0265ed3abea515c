//! The command ACL.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use trilith::ErrorKind;
use trilith::command::table::{TABLE, find};
use trilith::command::{CATEGORIES, Reply, SUBCOMMANDS, parse_integer, subcommand};
use trilith::ring::meta::{Proposal, UserChange};
use trilith::sorted::SortedMap;

use super::check::Denied;
use super::follow::{refresh_users, take_users};
use super::pass::{Pass, full_name, text};
use super::user::User;
use super::users::Standing;
use super::{DEFAULT, RULES_BYTES_MAX, file, password, rules, rules_bytes, unimplemented};
use crate::server::backend::Backend;
use crate::server::cluster::Cluster;
use crate::server::shared::Shared;

/// How often a change is tried that others' changes get in the way of, and the pause between.
const ATTEMPTS: u32 = 20;
const PAUSE: Duration = Duration::from_millis(20);

const NO_FILE: Reply = Reply::error(
    "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store users in the Redis configuration.",
);

/// Answers ACL; `words` are all of it, and `pass` is of the connection that asks.
pub async fn answer<B: Backend>(
    words: &[Bytes],
    pass: &mut Pass,
    shared: &Shared,
    backend: &B,
) -> Reply {
    let row = match subcommand(words) {
        Ok(row) => row,
        Err(reply) => return reply,
    };
    let access = &shared.access;
    let rest = &words[2..];
    let named = |word: &Bytes| access.user(&String::from_utf8_lossy(word));
    let answered = match row.name {
        "cat" => categories(rest),
        "deluser" => delete(rest, pass, shared, backend).await,
        "dryrun" => Ok(dry_run(named(&rest[0]), rest)),
        "genpass" => generate(rest),
        "getuser" => Ok(named(&rest[0]).map_or(Reply::Null, |user| user.reply())),
        "list" => {
            let users = access.rules().into_iter();
            let lines = users.map(|(name, rules)| Reply::text(format!("user {name} {rules}")));
            Ok(Reply::Array(lines.collect()))
        }
        "load" => load(pass, shared, backend).await,
        "log" => log(rest, shared),
        "save" => save(shared),
        "setuser" => set(rest, pass, shared, backend).await,
        "users" => {
            let names = access.rules().into_keys().map(Reply::text);
            Ok(Reply::Array(names.collect()))
        }
        "whoami" => Ok(Reply::text(pass.name())),
        _ => Ok(row.help()),
    };
    answered.unwrap_or_else(|refusal| refusal)
}

fn failed(text: impl std::fmt::Display) -> Reply {
    Reply::Error(format!("ERR {text}").into())
}

fn categories(words: &[Bytes]) -> Result<Reply, Reply> {
    let names: Vec<String> = match words {
        [] => CATEGORIES.map(Into::into).into(),
        [category] => {
            let named = text(category);
            let category = named.to_ascii_lowercase();
            if !CATEGORIES.contains(&category.as_str()) {
                return Err(failed(format!("Unknown category '{named}'")));
            }
            let commands = TABLE.iter().filter(|spec| spec.is_in(&category));
            let subcommands = SUBCOMMANDS.iter().filter(|row| {
                find(row.of.as_bytes()).is_some_and(|spec| row.is_in(spec, &category))
            });
            let commands = commands
                .filter(|spec| spec.subcommands().next().is_none())
                .map(|spec| spec.name.to_owned());
            commands
                .chain(subcommands.map(|row| row.full_name()))
                .collect()
        }
        _ => {
            return Err(failed(
                "unknown subcommand or wrong number of arguments for 'CAT'. Try ACL HELP.",
            ));
        }
    };
    Ok(Reply::Array(names.into_iter().map(Reply::text).collect()))
}

fn dry_run(user: Option<std::sync::Arc<User>>, words: &[Bytes]) -> Reply {
    let Some(user) = user else {
        return failed(format!("User '{}' not found", text(&words[0])));
    };
    let command = &words[1..];
    let Some(spec) = find(&command[0]) else {
        return failed(format!("Command '{}' not found", text(&command[0])));
    };
    if !spec.accepts(command.len()) {
        return Reply::wrong_arity(spec.name);
    }
    let denied = match user.check(spec, command) {
        Ok(()) => return Reply::OK,
        Err(denied) => denied,
    };
    let what = match denied {
        Denied::Command => format!("run the '{}' command", full_name(spec, command)),
        Denied::Key(at) => format!("access the '{}' key", text(&command[at])),
        Denied::Pattern(option) => format!("use the {option} option of SORT"),
        Denied::Channel(at) => format!("access the '{}' channel", text(&command[at])),
    };
    Reply::text(format!("This user has no permissions to {what}"))
}

fn generate(words: &[Bytes]) -> Result<Reply, Reply> {
    let bits = match words {
        [] => 256,
        [bits] => {
            let bits = parse_integer(bits).ok_or(Reply::NOT_AN_INTEGER)?;
            let bits = usize::try_from(bits).ok();
            bits.filter(|bits| (1..=4096).contains(bits)).ok_or_else(|| {
                failed(
                    "ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096",
                )
            })?
        }
        _ => return Err(Reply::SYNTAX),
    };
    let password = password::random(bits);
    let password = password.ok_or_else(|| failed("the system gives no randomness"))?;
    Ok(Reply::text(password))
}

fn log(words: &[Bytes], shared: &Shared) -> Result<Reply, Reply> {
    let mut denials = shared.access.denials().lock();
    match words {
        [] => Ok(denials.reply(10)),
        [word] if word.eq_ignore_ascii_case(b"reset") => {
            denials.clear();
            Ok(Reply::OK)
        }
        [count] => {
            let count = parse_integer(count).ok_or(Reply::NOT_AN_INTEGER)?;
            Ok(denials.reply(usize::try_from(count).unwrap_or(0)))
        }
        _ => Err(Reply::SYNTAX),
    }
}

async fn set<B: Backend>(
    words: &[Bytes],
    pass: &mut Pass,
    shared: &Shared,
    backend: &B,
) -> Result<Reply, Reply> {
    let text = |word: &Bytes| {
        let text = String::from_utf8(word.to_vec());
        text.map_err(|_| failed("names and rules of users are text in UTF-8"))
    };
    let name = text(&words[0])?;
    if name.is_empty()
        || name.contains(|character| {
            character == ' ' || character == '\t' || file::is_invisible(character)
        })
    {
        return Err(failed("Usernames can't contain spaces or null characters"));
    }
    let words = words[1..].iter().map(text).collect::<Result<Vec<_>, _>>()?;
    let rules = rules::join_selectors(&words).map_err(failed)?;
    change(pass, shared, backend, |users| {
        let mut user = match users.get(&name) {
            Some(rules) => User::read(&name, rules).map_err(failed)?,
            None => User::new(&name),
        };
        for rule in &rules {
            rules::apply(&mut user, rule).map_err(failed)?;
        }
        // Users are stored as their rules.
        let rules = user.describe();
        if !User::read(&name, &rules).is_ok_and(|again| again.describe() == rules) {
            return Err(failed(
                "a pattern in a selector must not end with ')': write '[)]' instead",
            ));
        }
        users.insert(name.clone(), rules);
        Ok(Reply::OK)
    })
    .await
}

async fn delete<B: Backend>(
    words: &[Bytes],
    pass: &mut Pass,
    shared: &Shared,
    backend: &B,
) -> Result<Reply, Reply> {
    if words.iter().any(|name| *name == DEFAULT.as_bytes()) {
        return Err(failed("The 'default' user cannot be removed"));
    }
    change(pass, shared, backend, |users| {
        let is_there = |name: &&Bytes| users.remove(&*String::from_utf8_lossy(name)).is_some();
        let removed = words.iter().filter(is_there).count();
        Ok(Reply::Int(i64::try_from(removed).unwrap_or(i64::MAX)))
    })
    .await
}

async fn load<B: Backend>(pass: &mut Pass, shared: &Shared, backend: &B) -> Result<Reply, Reply> {
    let path = shared.config.access.aclfile.as_deref().ok_or(NO_FILE)?;
    let read = file::read(path).map_err(|what| {
        failed(format!(
            "{what}. WARNING: ACL errors detected, no change to the previously active ACL rules was performed"
        ))
    })?;
    change(pass, shared, backend, |users| {
        // A file that does not mention the default user must not remove its password.
        users.retain(|name, _| name == DEFAULT);
        users.extend(read.clone());
        Ok(Reply::OK)
    })
    .await
}

fn save(shared: &Shared) -> Result<Reply, Reply> {
    let path = shared.config.access.aclfile.as_deref().ok_or(NO_FILE)?;
    file::write(path, &shared.access.rules()).map_err(|error| {
        tracing::warn!(path = %path.display(), %error, "the file of users cannot be written");
        failed("There was an error trying to save the ACLs. Please check the server logs for more information")
    })?;
    Ok(Reply::OK)
}

/// Gives the default user this password and no other; none if it is empty.
///
/// # Errors
/// As [`change`].
pub async fn set_password<B: Backend>(
    password: &[u8],
    pass: &mut Pass,
    shared: &Shared,
    backend: &B,
) -> Result<(), Reply> {
    let changed = change(pass, shared, backend, |users| {
        let rules = users.entry(DEFAULT.to_owned()).or_default();
        let mut user = User::read(DEFAULT, rules).map_err(failed)?;
        user.set_password(password);
        *rules = user.describe();
        Ok(Reply::OK)
    });
    changed.await.map(drop)
}

/// Changes the users on all nodes. `edit` is given all rules as they are, and called again if another client changes
/// the same users meanwhile, or if a node that was lost leaves open what came of the change. `pass` is of the
/// connection that asks, which may stay whatever it has changed.
async fn change<B: Backend>(
    pass: &mut Pass,
    shared: &Shared,
    backend: &B,
    edit: impl Fn(&mut BTreeMap<String, String>) -> Result<Reply, Reply>,
) -> Result<Reply, Reply> {
    let reply = change_all(shared, backend, edit).await?;
    pass.has_changed_users();
    Ok(reply)
}

async fn change_all<B: Backend>(
    shared: &Shared,
    backend: &B,
    edit: impl Fn(&mut BTreeMap<String, String>) -> Result<Reply, Reply>,
) -> Result<Reply, Reply> {
    // What is said if a change that no node answered for turns out to have been made.
    let mut unsure = None;
    let mut is_confirmed = false;
    for _ in 0..ATTEMPTS {
        if let Some(cluster) = backend.cluster() {
            refresh_users(cluster, shared);
        }
        let before = shared.access.rules();
        let mut after = before.clone();
        let reply = edit(&mut after)?;
        if rules_bytes(&after) > RULES_BYTES_MAX {
            return Err(failed("there is no room for so many users and rules"));
        }
        let Some(cluster) = backend.cluster() else {
            shared.know_users(Standing::Current, 0, after);
            return Ok(reply);
        };
        let view = cluster.view();
        let in_map = view.map.as_ref().map(|map| &map.users);
        let changes = changes(in_map, &before, &after);
        if changes.is_empty() && (is_confirmed || unsure.is_some()) {
            return Ok(unsure.unwrap_or(reply));
        }
        if changes.is_empty() {
            // It may only seem to change nothing, because this node has not heard of the last change.
            is_confirmed = cluster.confirm_map().await;
            if is_confirmed {
                continue;
            }
            return Err(failed(
                "the users were not changed, as no majority confirms them: see with RING STATUS which nodes are silent, and try again",
            ));
        }
        if let Some(rule) =
            (view.map.as_ref()).and_then(|map| unimplemented::too_new(&changes, map))
        {
            return Err(failed(format!(
                "the rule '{rule}' is unknown to older members of the cluster: upgrade all nodes first"
            )));
        }
        let proposed = cluster.propose(Proposal::Users(changes)).await;
        take_users(cluster, shared, Standing::Remembered);
        match proposed {
            Ok(()) => return Ok(reply),
            Err(error) if error.kind() == ErrorKind::Invalid => tokio::time::sleep(PAUSE).await,
            Err(error) if error.kind() == ErrorKind::Unknown => {
                // It says what it replaces, so that it cannot be made twice.
                unsure = Some(reply);
                tokio::time::sleep(PAUSE).await;
            }
            Err(_) if unsure.is_some() => break,
            Err(error) => {
                return Err(failed(format!(
                    "the users were not changed: see with RING STATUS which nodes are silent, and try again ({error})"
                )));
            }
        }
    }
    Err(match unsure {
        Some(_) => {
            Reply::error("UNKNOWN whether the users were changed is not known: look with ACL LIST")
        }
        None => failed("others keep changing the same users: try again"),
    })
}

/// What differs, by name. The default user may be in force without being in the map.
fn changes(
    in_map: Option<&SortedMap<String, String>>,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Vec<UserChange> {
    let names = before
        .keys()
        .chain(after.keys().filter(|name| !before.contains_key(*name)));
    names
        .filter(|name| before.get(*name) != after.get(*name))
        .map(|name| UserChange {
            name: name.clone(),
            before: in_map
                .is_none_or(|users| users.contains_key(name))
                .then(|| before.get(name).cloned())
                .flatten(),
            after: after.get(name).cloned(),
        })
        .collect()
}

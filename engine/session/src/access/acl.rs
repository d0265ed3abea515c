//! The command ACL.

use bytes::Bytes;
use trilith_redis::command::table::{TABLE, find};
use trilith_redis::command::{CATEGORIES, Reply, SUBCOMMANDS, parse_integer, subcommand};

use super::check::Denied;
use super::identity::{Identity, full_name, text};
use super::{User, UserEdit, password};
use crate::{Answer, Hub};

/// Answers ACL for the client that has `identity`.
pub fn answer(words: &[Bytes], identity: &Identity, hub: &Hub) -> Result<Answer, Reply> {
    let row = subcommand(words)?;
    let access = &hub.access;
    let rest = &words[2..];
    let named = |word: &Bytes| access.user(&String::from_utf8_lossy(word));
    Ok(Answer::Reply(match row.name {
        "deluser" => return UserEdit::delete(rest).map(Answer::EditUsers),
        "setuser" => return UserEdit::set(rest).map(Answer::EditUsers),
        "load" => return Ok(Answer::LoadUsers),
        "save" => return Ok(Answer::SaveUsers),
        "cat" => categories(rest)?,
        "dryrun" => dry_run(named(&rest[0]), rest),
        "genpass" => generate(rest, hub)?,
        "getuser" => named(&rest[0]).map_or(Reply::Null, |user| user.reply()),
        "list" => {
            let users = access.rules().into_iter();
            let lines = users.map(|(name, rules)| Reply::text(format!("user {name} {rules}")));
            Reply::Array(lines.collect())
        }
        "log" => log(rest, hub)?,
        "users" => Reply::Array(access.rules().into_keys().map(Reply::text).collect()),
        "whoami" => Reply::text(identity.name()),
        _ => row.help(),
    }))
}

pub(super) fn failed(text: impl std::fmt::Display) -> Reply {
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
                find(row.parent.as_bytes()).is_some_and(|spec| row.is_in(spec, &category))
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

fn generate(words: &[Bytes], hub: &Hub) -> Result<Reply, Reply> {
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
    let password = password::random(&*hub.host, bits);
    let password = password.ok_or_else(|| {
        failed("cannot generate a password: the system random number generator is unavailable")
    })?;
    Ok(Reply::text(password))
}

fn log(words: &[Bytes], hub: &Hub) -> Result<Reply, Reply> {
    let mut denials = hub.access.denials.lock();
    let now = hub.host.monotonic();
    match words {
        [] => Ok(denials.reply(10, now)),
        [word] if word.eq_ignore_ascii_case(b"reset") => {
            denials.clear();
            Ok(Reply::OK)
        }
        [count] => {
            let count = parse_integer(count).ok_or(Reply::NOT_AN_INTEGER)?;
            Ok(denials.reply(usize::try_from(count).unwrap_or(0), now))
        }
        _ => Err(Reply::SYNTAX),
    }
}

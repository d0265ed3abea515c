//! The ACL command.

use bytes::Bytes;
use trilith_redis::command::table::{TABLE, find};
use trilith_redis::command::{CATEGORIES, Reply, SUBCOMMANDS, parse_integer, subcommand};

use super::check::DenialReason;
use super::identity::{Identity, full_name, truncated_text};
use super::{User, UserEdit, password};
use crate::{HostAction, Hub};

/// Handles an ACL command from the client with `identity`.
pub fn handle(args: &[Bytes], identity: &Identity, hub: &Hub) -> Result<HostAction, Reply> {
    let row = subcommand(args)?;
    let access = &hub.access;
    let rest = &args[2..];
    let find_user = |arg: &Bytes| access.user(&String::from_utf8_lossy(arg));
    Ok(HostAction::Reply(match row.name {
        "deluser" => return UserEdit::delete(rest).map(HostAction::EditUsers),
        "setuser" => return UserEdit::set(rest).map(HostAction::EditUsers),
        "load" => return Ok(HostAction::LoadUsers),
        "save" => return Ok(HostAction::SaveUsers),
        "cat" => categories(rest)?,
        "dryrun" => dry_run(find_user(&rest[0]), rest),
        "genpass" => generate_password(rest, hub)?,
        "getuser" => find_user(&rest[0]).map_or(Reply::Null, |user| user.reply()),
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

pub(super) fn error_reply(text: impl std::fmt::Display) -> Reply {
    Reply::Error(format!("ERR {text}").into())
}

fn categories(args: &[Bytes]) -> Result<Reply, Reply> {
    let names: Vec<String> = match args {
        [] => CATEGORIES.map(Into::into).into(),
        [category] => {
            let name = truncated_text(category);
            let category = name.to_ascii_lowercase();
            if !CATEGORIES.contains(&category.as_str()) {
                return Err(error_reply(format!("Unknown category '{name}'")));
            }
            let commands = TABLE.iter().filter(|spec| spec.is_in(&category));
            let subcommands = SUBCOMMANDS.iter().filter(|row| {
                find(row.parent.as_bytes()).is_some_and(|spec| row.is_in(spec, &category))
            });
            let commands = commands.filter(|spec| spec.subcommands().next().is_none());
            let names = commands.map(|spec| spec.name.to_owned());
            names
                .chain(subcommands.map(|row| row.full_name()))
                .collect()
        }
        _ => {
            return Err(error_reply(
                "unknown subcommand or wrong number of arguments for 'CAT'. Try ACL HELP.",
            ));
        }
    };
    Ok(Reply::Array(names.into_iter().map(Reply::text).collect()))
}

fn dry_run(user: Option<std::sync::Arc<User>>, args: &[Bytes]) -> Reply {
    let Some(user) = user else {
        return error_reply(format!("User '{}' not found", truncated_text(&args[0])));
    };
    let command = &args[1..];
    let text = |at: usize| truncated_text(&command[at]);
    let Some(spec) = find(&command[0]) else {
        return error_reply(format!("Command '{}' not found", text(0)));
    };
    if !spec.accepts(command.len()) {
        return Reply::wrong_arity(spec.name);
    }
    let Err(reason) = user.check(spec, command) else {
        return Reply::OK;
    };
    let action = match reason {
        DenialReason::Command => format!("run the '{}' command", full_name(spec, command)),
        DenialReason::Key(at) => format!("access the '{}' key", text(at)),
        DenialReason::Pattern(option) => format!("use the {option} option of SORT"),
        DenialReason::Channel(at) => format!("access the '{}' channel", text(at)),
    };
    Reply::text(format!("This user has no permissions to {action}"))
}

fn generate_password(args: &[Bytes], hub: &Hub) -> Result<Reply, Reply> {
    let bits = match args {
        [] => 256,
        [bits] => {
            let bits = parse_integer(bits).ok_or(Reply::NOT_AN_INTEGER)?;
            let bits = usize::try_from(bits).ok();
            bits.filter(|bits| (1..=4096).contains(bits)).ok_or_else(|| {
                error_reply(
                    "ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096",
                )
            })?
        }
        _ => return Err(Reply::SYNTAX),
    };
    let password = password::random(&*hub.host, bits);
    let password = password.ok_or_else(|| {
        error_reply("cannot generate a password: the system random number generator is unavailable")
    })?;
    Ok(Reply::text(password))
}

fn log(args: &[Bytes], hub: &Hub) -> Result<Reply, Reply> {
    let mut denials = hub.access.denials.lock();
    let now = hub.host.monotonic();
    match args {
        [] => Ok(denials.reply(10, now)),
        [arg] if arg.eq_ignore_ascii_case(b"reset") => {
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

//! The CLIENT command.

use std::time::Duration;

use bytes::Bytes;
use trilith_redis::command::{Reply, parse_integer, subcommand};

use super::{Clients, kill, list};
use crate::{Client, HostAction, Hub, ReplyMode, tracking};

/// The reply to an invalid client name.
pub const BAD_NAME: Reply =
    Reply::error("ERR Client names cannot contain spaces, newlines or special characters.");

/// Whether `name` is valid as a client name, library name or library version.
pub fn is_valid_name(name: &[u8]) -> bool {
    name.iter().all(u8::is_ascii_graphic)
}

fn is_keyword(arg: &[u8], name: &str) -> bool {
    arg.eq_ignore_ascii_case(name.as_bytes())
}

/// Handles CLIENT; `args` includes the command name.
pub fn handle(args: &[Bytes], client: &mut Client) -> HostAction {
    let hub = &*client.hub;
    let row = match subcommand(args) {
        Ok(row) => row,
        Err(reply) => return HostAction::Reply(reply),
    };
    let now_s = hub.clients.now_s();
    HostAction::Reply(match (row.name, &args[2..]) {
        ("help", _) => row.help(),
        ("id", _) => client.id(),
        ("getname", _) => match client.entry.attributes().name {
            name if name.is_empty() => Reply::Null,
            name => Reply::Bulk(name),
        },
        ("setname", [name]) if !is_valid_name(name) => BAD_NAME,
        ("setname", [name]) => {
            let name = Bytes::copy_from_slice(name);
            client.entry.update(|attributes| attributes.name = name);
            Reply::OK
        }
        ("setinfo", [attribute, value]) => set_info(attribute, value, client),
        ("info", _) => Reply::Verbatim(client.entry.describe(now_s) + "\n"),
        ("list", rest) => list(rest, &hub.clients).unwrap_or_else(|error| error),
        ("kill", rest) => {
            let user_exists = |name: &str| hub.access.user(name).is_some();
            match kill(rest, client.entry.id, &hub.clients, user_exists) {
                Ok((reply, true)) => return HostAction::ReplyAndClose(reply),
                Ok((reply, false)) | Err(reply) => reply,
            }
        }
        ("reply", [arg]) if is_keyword(arg, "on") => {
            client.reply_mode = ReplyMode::On;
            Reply::OK
        }
        ("reply", [arg]) if is_keyword(arg, "off") => {
            client.reply_mode = ReplyMode::Off;
            return HostAction::NoReply;
        }
        ("reply", [arg]) if is_keyword(arg, "skip") => {
            if client.reply_mode != ReplyMode::Off {
                client.reply_mode = ReplyMode::SkipNext;
            }
            return HostAction::NoReply;
        }
        ("pause", rest) => pause(rest, hub).unwrap_or_else(|error| error),
        ("unpause", _) => {
            hub.unpause();
            Reply::OK
        }
        ("no-evict" | "no-touch", [arg]) if is_keyword(arg, "on") || is_keyword(arg, "off") => {
            client.entry.update(|attributes| match row.name {
                "no-evict" => attributes.no_evict = is_keyword(arg, "on"),
                _ => attributes.no_touch = is_keyword(arg, "on"),
            });
            Reply::OK
        }
        ("tracking", [switch, options @ ..]) => {
            tracking::configure(switch, options, client).unwrap_or_else(|error| error)
        }
        ("trackinginfo", _) => tracking::info(client.tracking.as_ref()),
        ("getredir", _) => tracking::redirect(client.tracking.as_ref()),
        ("unblock", [id, options @ ..]) => unblock(id, options, &hub.clients),
        ("caching", [switch]) => tracking::caching(switch, client.tracking.as_mut()),
        _ => Reply::SYNTAX,
    })
}

fn set_info(attribute: &Bytes, value: &Bytes, client: &Client) -> Reply {
    let is_version = is_keyword(attribute, "lib-ver");
    let name = String::from_utf8_lossy(attribute);
    if !is_version && !is_keyword(attribute, "lib-name") {
        return Reply::Error(format!("ERR Unrecognized option '{name}'").into());
    }
    if !is_valid_name(value) {
        let text = format!("ERR {name} cannot contain spaces, newlines or special characters.");
        return Reply::Error(text.into());
    }
    let value = Bytes::copy_from_slice(value);
    client.entry.update(|attributes| match is_version {
        true => attributes.library_version = value,
        false => attributes.library = value,
    });
    Reply::OK
}

fn unblock(id: &Bytes, options: &[Bytes], clients: &Clients) -> Reply {
    const UNBLOCKED: Reply = Reply::error("UNBLOCKED client unblocked via CLIENT UNBLOCK");
    let reply = match options {
        [] => Reply::NullArray,
        [reason] if is_keyword(reason, "timeout") => Reply::NullArray,
        [reason] if is_keyword(reason, "error") => UNBLOCKED,
        [_] => return Reply::error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"),
        _ => return Reply::SYNTAX,
    };
    let Some(id) = parse_integer(id) else {
        return Reply::NOT_AN_INTEGER;
    };
    let entry = u64::try_from(id).ok().and_then(|id| clients.get(id));
    let sender = entry.and_then(|entry| entry.unblock(clients.now_s()));
    let is_unblocked = sender.is_some_and(|sender| sender.send(reply).is_ok());
    Reply::Int(is_unblocked.into())
}

fn pause(args: &[Bytes], hub: &Hub) -> Result<Reply, Reply> {
    let writes_only = match args {
        [_] => false,
        [_, mode] if is_keyword(mode, "all") => false,
        [_, mode] if is_keyword(mode, "write") => true,
        _ => return Err(Reply::error("ERR CLIENT PAUSE mode must be WRITE or ALL")),
    };
    let invalid = Reply::error("ERR timeout is not an integer or out of range");
    let ms = parse_integer(&args[0]).ok_or(invalid)?;
    let ms = u64::try_from(ms).map_err(|_| Reply::error("ERR timeout is negative"))?;
    // Cap the pause at one year.
    let duration = Duration::from_millis(ms).min(Duration::from_secs(365 * 24 * 3600));
    hub.pause(duration, writes_only);
    Ok(Reply::OK)
}

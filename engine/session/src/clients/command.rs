//! The command CLIENT.

use std::time::Duration;

use bytes::Bytes;
use trilith_redis::command::{Reply, parse_integer, subcommand};

use super::{Clients, kill, list};
use crate::{Answer, Client, Hub, Replies, tracking};

/// The reply to a name that cannot be one.
pub const BAD_NAME: Reply =
    Reply::error("ERR Client names cannot contain spaces, newlines or special characters.");

/// Whether a client, or its library, may be called so.
pub fn is_name(name: &[u8]) -> bool {
    name.iter().all(u8::is_ascii_graphic)
}

/// Answers CLIENT; `words` are all of it.
pub fn answer(words: &[Bytes], client: &mut Client) -> Answer {
    let hub = &*client.hub;
    let row = match subcommand(words) {
        Ok(row) => row,
        Err(reply) => return Answer::Reply(reply),
    };
    let now_s = hub.clients.now_s();
    let is = |word: &Bytes, name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    Answer::Reply(match (row.name, &words[2..]) {
        ("help", _) => row.help(),
        ("id", _) => client.id(),
        ("getname", _) => match client.entry.attributes().name {
            name if name.is_empty() => Reply::Null,
            name => Reply::Bulk(name),
        },
        ("setname", [name]) if !is_name(name) => BAD_NAME,
        ("setname", [name]) => {
            let name = Bytes::copy_from_slice(name);
            client.entry.change(|attributes| attributes.name = name);
            Reply::OK
        }
        ("setinfo", [attribute, value]) => set_info(attribute, value, client),
        ("info", _) => Reply::Verbatim(client.entry.describe(now_s) + "\n"),
        ("list", rest) => list(rest, &hub.clients).unwrap_or_else(|refusal| refusal),
        ("kill", rest) => {
            let is_user = |name: &str| hub.access.user(name).is_some();
            match kill(rest, client.entry.id, &hub.clients, is_user) {
                Ok((reply, true)) => return Answer::Last(reply),
                Ok((reply, false)) | Err(reply) => reply,
            }
        }
        ("reply", [word]) if is(word, "on") => {
            client.replies = Replies::On;
            Reply::OK
        }
        ("reply", [word]) if is(word, "off") => {
            client.replies = Replies::Off;
            return Answer::Nothing;
        }
        ("reply", [word]) if is(word, "skip") => {
            if client.replies != Replies::Off {
                client.replies = Replies::SkipNext;
            }
            return Answer::Nothing;
        }
        ("pause", rest) => pause(rest, hub).unwrap_or_else(|refusal| refusal),
        ("unpause", _) => {
            hub.unpause();
            Reply::OK
        }
        ("no-evict" | "no-touch", [switch]) if is(switch, "on") || is(switch, "off") => {
            client.entry.change(|attributes| match row.name {
                "no-evict" => attributes.no_evict = is(switch, "on"),
                _ => attributes.no_touch = is(switch, "on"),
            });
            Reply::OK
        }
        ("tracking", [switch, options @ ..]) => {
            tracking::switch(switch, options, client).unwrap_or_else(|refusal| refusal)
        }
        ("trackinginfo", _) => tracking::info(client.tracking.as_ref()),
        ("getredir", _) => tracking::redirect(client.tracking.as_ref()),
        ("unblock", [id, how @ ..]) => unblock(id, how, &hub.clients),
        ("caching", [switch]) => tracking::caching(switch, client.tracking.as_mut()),
        _ => Reply::SYNTAX,
    })
}

fn set_info(attribute: &Bytes, value: &Bytes, client: &Client) -> Reply {
    let is_version = attribute.eq_ignore_ascii_case(b"lib-ver");
    if !is_version && !attribute.eq_ignore_ascii_case(b"lib-name") {
        let attribute = String::from_utf8_lossy(attribute);
        return Reply::Error(format!("ERR Unrecognized option '{attribute}'").into());
    }
    if !is_name(value) {
        let attribute = String::from_utf8_lossy(attribute);
        let text =
            format!("ERR {attribute} cannot contain spaces, newlines or special characters.");
        return Reply::Error(text.into());
    }
    let value = Bytes::copy_from_slice(value);
    client.entry.change(|attributes| match is_version {
        true => attributes.library_version = value,
        false => attributes.library = value,
    });
    Reply::OK
}

fn unblock(id: &Bytes, how: &[Bytes], clients: &Clients) -> Reply {
    let is = |word: &Bytes, name: &str| word.eq_ignore_ascii_case(name.as_bytes());
    let reply = match how {
        [] => Reply::NullArray,
        [how] if is(how, "timeout") => Reply::NullArray,
        [how] if is(how, "error") => Reply::error("UNBLOCKED client unblocked via CLIENT UNBLOCK"),
        [_] => return Reply::error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"),
        _ => return Reply::SYNTAX,
    };
    let Some(id) = parse_integer(id) else {
        return Reply::NOT_AN_INTEGER;
    };
    let entry = u64::try_from(id).ok().and_then(|id| clients.get(id));
    let waiting = entry.and_then(|entry| entry.unblock(clients.now_s()));
    Reply::Int(
        waiting
            .is_some_and(|waiting| waiting.send(reply).is_ok())
            .into(),
    )
}

fn pause(words: &[Bytes], hub: &Hub) -> Result<Reply, Reply> {
    let writes_only = match words {
        [_] => false,
        [_, mode] if mode.eq_ignore_ascii_case(b"all") => false,
        [_, mode] if mode.eq_ignore_ascii_case(b"write") => true,
        _ => {
            return Err(Reply::error("ERR CLIENT PAUSE mode must be WRITE or ALL"));
        }
    };
    let time_ms = parse_integer(&words[0]).ok_or(Reply::error(
        "ERR timeout is not an integer or out of range",
    ))?;
    let time_ms = u64::try_from(time_ms).map_err(|_| Reply::error("ERR timeout is negative"))?;
    // No pause is for ever, whatever the number.
    let time = Duration::from_millis(time_ms).min(Duration::from_secs(365 * 24 * 3600));
    hub.pause(time, writes_only);
    Ok(Reply::OK)
}

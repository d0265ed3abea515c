//! The Pub/Sub commands that manage and inspect subscriptions.

use bytes::Bytes;
use trilith_redis::command::{Encoder, Reply, SessionCommand, pattern, subcommand};

use super::SubscriptionKind::{self, Channel, Pattern, ShardChannel};
use super::{Channels, Subscriptions};

/// The commands that change subscriptions, each with its name, its subscription kind, and whether it subscribes.
const COMMANDS: [(SessionCommand, &str, SubscriptionKind, bool); 6] = [
    (SessionCommand::Subscribe, "subscribe", Channel, true),
    (SessionCommand::Unsubscribe, "unsubscribe", Channel, false),
    (SessionCommand::PSubscribe, "psubscribe", Pattern, true),
    (SessionCommand::PUnsubscribe, "punsubscribe", Pattern, false),
    (SessionCommand::SSubscribe, "ssubscribe", ShardChannel, true),
    (
        SessionCommand::SUnsubscribe,
        "sunsubscribe",
        ShardChannel,
        false,
    ),
];

/// Whether a subscribed RESP2 client may send this command. Replies to other commands would be indistinguishable from
/// messages.
pub fn is_allowed_while_subscribed(session: SessionCommand) -> bool {
    matches!(
        session,
        SessionCommand::Ping | SessionCommand::Quit | SessionCommand::Reset
    ) || COMMANDS.iter().any(|(command, ..)| *command == session)
}

/// Whether a command adds subscriptions.
pub fn subscribes(session: SessionCommand) -> bool {
    COMMANDS
        .iter()
        .any(|&(command, .., adds)| adds && command == session)
}

/// Whether a command is confirmed by push messages, which are sent even if CLIENT REPLY has disabled replies.
pub fn is_confirmed_by_push(args: &[Bytes]) -> bool {
    let mut names = COMMANDS.iter().map(|(_, name, ..)| name.as_bytes());
    (args.first()).is_some_and(|arg| names.any(|name| arg.eq_ignore_ascii_case(name)))
}

/// Handles a command that changes subscriptions, with one confirmation per name. `args` includes the command name.
///
/// `flush` writes the pending messages. They must precede the confirmation of a removal, after which a RESP2 client would
/// mistake them for replies.
pub fn change_subscriptions(
    session: SessionCommand,
    args: &[Bytes],
    subscriptions: &mut Subscriptions,
    out: &mut Encoder<'_>,
    flush: impl Fn(&mut Encoder<'_>),
) {
    let Some(&(_, command, kind, adds)) = COMMANDS.iter().find(|row| row.0 == session) else {
        return;
    };
    let names = match &args[1..] {
        [] => subscriptions.names(kind),
        names => names.to_vec(),
    };
    let confirmation = |name, count| [Reply::fixed(command), name, int_reply(count)];
    if names.is_empty() {
        let count = subscriptions.confirmation_count(kind);
        out.push(&confirmation(Reply::Null, count));
    }
    for name in names {
        if adds {
            subscriptions.add(Bytes::copy_from_slice(&name), kind);
        } else {
            subscriptions.remove(&name, kind);
            flush(out);
        }
        let count = subscriptions.confirmation_count(kind);
        out.push(&confirmation(Reply::Bulk(name), count));
    }
}

fn int_reply(count: usize) -> Reply {
    Reply::Int(i64::try_from(count).unwrap_or(i64::MAX))
}

/// Handles PUBSUB.
pub fn introspect(args: &[Bytes], channels: &Channels) -> Reply {
    let row = match subcommand(args) {
        Ok(row) => row,
        Err(reply) => return reply,
    };
    let (query, kind) = match row.name.strip_prefix("shard") {
        Some(query) => (query, ShardChannel),
        None => (row.name, Channel),
    };
    match (query, &args[2..]) {
        ("channels", []) => {
            Reply::Array(channels.names(kind).into_iter().map(Reply::Bulk).collect())
        }
        ("channels", [glob]) => {
            let names = channels.names(kind).into_iter();
            let matching = names.filter(|name| pattern::matches(glob, name));
            Reply::Array(matching.map(Reply::Bulk).collect())
        }
        ("numsub", names) => {
            let counts = names.iter().flat_map(|name| {
                let count = channels.subscribers(name, kind);
                [Reply::Bulk(name.clone()), int_reply(count)]
            });
            Reply::Array(counts.collect())
        }
        ("numpat", _) => int_reply(channels.count_everywhere(Pattern)),
        ("help", _) => row.help(),
        _ => Reply::SYNTAX,
    }
}

//! The Pub/Sub commands that manage and inspect subscriptions.

use bytes::Bytes;
use trilith_redis::command::{Encoder, Reply, Session, pattern, subcommand};

use super::{Channels, SubscriptionKind, Subscriptions};

/// The commands that change subscriptions, each with its name, its subscription kind, and whether it subscribes.
const SUBSCRIPTION_COMMANDS: [(Session, &str, SubscriptionKind, bool); 6] = [
    (
        Session::Subscribe,
        "subscribe",
        SubscriptionKind::Channel,
        true,
    ),
    (
        Session::Unsubscribe,
        "unsubscribe",
        SubscriptionKind::Channel,
        false,
    ),
    (
        Session::PSubscribe,
        "psubscribe",
        SubscriptionKind::Pattern,
        true,
    ),
    (
        Session::PUnsubscribe,
        "punsubscribe",
        SubscriptionKind::Pattern,
        false,
    ),
    (
        Session::SSubscribe,
        "ssubscribe",
        SubscriptionKind::ShardChannel,
        true,
    ),
    (
        Session::SUnsubscribe,
        "sunsubscribe",
        SubscriptionKind::ShardChannel,
        false,
    ),
];

/// Whether a subscribed RESP2 client may send this command. Replies to other commands would be indistinguishable from
/// messages.
pub fn is_allowed_while_subscribed(session: Session) -> bool {
    matches!(session, Session::Ping | Session::Quit | Session::Reset)
        || SUBSCRIPTION_COMMANDS
            .iter()
            .any(|(command, ..)| *command == session)
}

/// Whether a command adds subscriptions.
pub fn subscribes(session: Session) -> bool {
    SUBSCRIPTION_COMMANDS
        .iter()
        .any(|&(command, .., adds)| adds && command == session)
}

/// Whether a command is confirmed by push messages, which are sent even if CLIENT REPLY has disabled replies.
pub fn is_confirmed_by_push(args: &[Bytes]) -> bool {
    let is =
        |name: &str| (args.first()).is_some_and(|arg| arg.eq_ignore_ascii_case(name.as_bytes()));
    SUBSCRIPTION_COMMANDS.iter().any(|(_, name, ..)| is(name))
}

/// Handles a command that changes subscriptions, with one confirmation per name. `args` includes the command name.
///
/// `flush` writes the pending messages. They must precede the confirmation of a removal, after which a RESP2 client would
/// mistake them for replies.
pub fn change_subscriptions(
    session: Session,
    args: &[Bytes],
    subscriptions: &mut Subscriptions,
    out: &mut Encoder<'_>,
    flush: impl Fn(&mut Encoder<'_>),
) {
    let Some(&(_, command_name, kind, adds)) = SUBSCRIPTION_COMMANDS
        .iter()
        .find(|(command, ..)| *command == session)
    else {
        return;
    };
    let names = match &args[1..] {
        [] => subscriptions.names(kind),
        names => names.to_vec(),
    };
    let confirmation = |name, count| [Reply::fixed(command_name), name, number(count)];
    if names.is_empty() {
        out.push(&confirmation(
            Reply::Null,
            subscriptions.confirmation_count(kind),
        ));
    }
    for name in names {
        if adds {
            subscriptions.add(Bytes::copy_from_slice(&name), kind);
        } else {
            subscriptions.remove(&name, kind);
            flush(out);
        }
        out.push(&confirmation(
            Reply::Bulk(name),
            subscriptions.confirmation_count(kind),
        ));
    }
}

fn number(count: usize) -> Reply {
    Reply::Int(i64::try_from(count).unwrap_or(i64::MAX))
}

/// Handles PUBSUB.
pub fn introspect(args: &[Bytes], channels: &Channels) -> Reply {
    let row = match subcommand(args) {
        Ok(row) => row,
        Err(reply) => return reply,
    };
    let (query, kind) = match row.name.strip_prefix("shard") {
        Some(query) => (query, SubscriptionKind::ShardChannel),
        None => (row.name, SubscriptionKind::Channel),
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
                [
                    Reply::Bulk(name.clone()),
                    number(channels.subscribers(name, kind)),
                ]
            });
            Reply::Array(counts.collect())
        }
        ("numpat", _) => number(channels.count_everywhere(SubscriptionKind::Pattern)),
        ("help", _) => row.help(),
        _ => Reply::SYNTAX,
    }
}

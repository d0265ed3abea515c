//! SUBSCRIBE, PUBLISH and their relatives.

use bytes::Bytes;
use trilith_redis::command::{Encoder, Reply, Session, pattern, subcommand};

use super::{Channels, Subscriptions, Topic};

/// The commands that change subscriptions: the name, what they are about, and whether they add one.
const CHANGES: [(Session, &str, Topic, bool); 6] = [
    (Session::Subscribe, "subscribe", Topic::Channel, true),
    (Session::Unsubscribe, "unsubscribe", Topic::Channel, false),
    (Session::PSubscribe, "psubscribe", Topic::Pattern, true),
    (Session::PUnsubscribe, "punsubscribe", Topic::Pattern, false),
    (Session::SSubscribe, "ssubscribe", Topic::ShardChannel, true),
    (
        Session::SUnsubscribe,
        "sunsubscribe",
        Topic::ShardChannel,
        false,
    ),
];

/// Whether a client of the old protocol may send a command while it is subscribed to anything: its replies could not be
/// told from messages.
pub fn is_allowed_while_subscribed(session: Session) -> bool {
    matches!(session, Session::Ping | Session::Quit | Session::Reset)
        || CHANGES.iter().any(|(known, ..)| *known == session)
}

/// Whether a command adds subscriptions.
pub fn subscribes(session: Session) -> bool {
    CHANGES
        .iter()
        .any(|&(known, .., adds)| adds && known == session)
}

/// Whether a command is confirmed by messages, which a client is sent that wants no replies, too.
pub fn confirms(words: &[Bytes]) -> bool {
    let is =
        |name: &str| (words.first()).is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()));
    CHANGES.iter().any(|(_, name, ..)| is(name))
}

/// Answers a command that changes subscriptions, with one confirmation for each; `words` are all of it.
///
/// `flush` writes the pending messages. They must precede the confirmation of a removal, after which a RESP2 client
/// would take them for replies.
pub fn change_subscriptions(
    session: Session,
    words: &[Bytes],
    subscriptions: &mut Subscriptions,
    out: &mut Encoder<'_>,
    flush: impl Fn(&mut Encoder<'_>),
) {
    let Some(&(_, what, topic, adds)) = CHANGES.iter().find(|(known, ..)| *known == session) else {
        return;
    };
    let names = match &words[1..] {
        [] => subscriptions.all(topic),
        names => names.to_vec(),
    };
    let confirmation = |name, count| [Reply::fixed(what), name, number(count)];
    if names.is_empty() {
        out.push(&confirmation(Reply::Null, subscriptions.count_with(topic)));
    }
    for name in names {
        if adds {
            subscriptions.add(Bytes::copy_from_slice(&name), topic);
        } else {
            subscriptions.remove(&name, topic);
            flush(out);
        }
        out.push(&confirmation(
            Reply::Bulk(name),
            subscriptions.count_with(topic),
        ));
    }
}

fn number(count: usize) -> Reply {
    Reply::Int(i64::try_from(count).unwrap_or(i64::MAX))
}

/// Answers PUBSUB.
pub fn introspect(words: &[Bytes], channels: &Channels) -> Reply {
    let row = match subcommand(words) {
        Ok(row) => row,
        Err(reply) => return reply,
    };
    let (asked, topic) = match row.name.strip_prefix("shard") {
        Some(asked) => (asked, Topic::ShardChannel),
        None => (row.name, Topic::Channel),
    };
    match (asked, &words[2..]) {
        ("channels", []) => {
            Reply::Array(channels.names(topic).into_iter().map(Reply::Bulk).collect())
        }
        ("channels", [glob]) => {
            let names = channels.names(topic).into_iter();
            let matching = names.filter(|name| pattern::matches(glob, name));
            Reply::Array(matching.map(Reply::Bulk).collect())
        }
        ("numsub", names) => {
            let counts = names.iter().flat_map(|name| {
                [
                    Reply::Bulk(name.clone()),
                    number(channels.subscribers(name, topic)),
                ]
            });
            Reply::Array(counts.collect())
        }
        ("numpat", _) => number(channels.count_everywhere(Topic::Pattern)),
        ("help", _) => row.help(),
        _ => Reply::SYNTAX,
    }
}

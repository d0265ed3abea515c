//! SUBSCRIBE, PUBLISH and their relatives.

use bytes::Bytes;
use trilith::command::{Encoder, Reply, Session, pattern, subcommand};

use super::{Channels, Subscriptions, Topic};
use crate::bus::Published;
use crate::server::backend::Backend;
use crate::server::cluster::Cluster;
use crate::server::live::Setting;
use crate::server::shared::Shared;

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

/// Whether a command is confirmed by messages, which a client is sent that wants no replies, too.
pub fn confirms(words: &[Bytes]) -> bool {
    let is =
        |name: &str| (words.first()).is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()));
    CHANGES.iter().any(|(_, name, ..)| is(name))
}

/// Answers a command about messages; `words` are all of it. Subscriptions are answered one by one.
pub fn answer<B: Backend>(
    session: Session,
    words: &[Bytes],
    subscriptions: &mut Subscriptions,
    shared: &Shared,
    backend: &B,
    out: &mut Encoder<'_>,
) {
    let Some(&(_, what, topic, adds)) = CHANGES.iter().find(|(known, ..)| *known == session) else {
        if let Some(reply) = told(session, words, shared, backend) {
            out.reply(&reply);
        }
        return;
    };
    let names = match &words[1..] {
        [] => subscriptions.all(topic),
        names => names.to_vec(),
    };
    let mut confirm = |name, count| out.push(&[Reply::fixed(what), name, number(count)]);
    if names.is_empty() {
        confirm(Reply::Null, subscriptions.count_with(topic));
    }
    for name in names {
        match adds {
            true => subscriptions.add(Bytes::copy_from_slice(&name), topic),
            false => subscriptions.remove(&name, topic),
        }
        confirm(Reply::Bulk(name), subscriptions.count_with(topic));
    }
}

/// The reply to a command about messages that has one: any but those about subscriptions.
pub fn told<B: Backend>(
    session: Session,
    words: &[Bytes],
    shared: &Shared,
    backend: &B,
) -> Option<Reply> {
    match session {
        Session::Publish | Session::SPublish => {
            Some(publish(&published(session, words), shared, backend))
        }
        Session::PubSub => Some(tell(words, &shared.channels)),
        _ => None,
    }
}

fn number(count: usize) -> Reply {
    Reply::Int(i64::try_from(count).unwrap_or(i64::MAX))
}

/// The message in the words of PUBLISH or SPUBLISH.
pub fn published(session: Session, words: &[Bytes]) -> Published {
    // What waits for slow clients must not hold on to the whole of what this one has sent.
    Published {
        channel: Bytes::copy_from_slice(&words[1]),
        message: Bytes::copy_from_slice(&words[2]),
        is_shard: session == Session::SPublish,
    }
}

/// Sends a message to the subscribers on all nodes, and answers how many there are on this one.
pub fn publish<B: Backend>(published: &Published, shared: &Shared, backend: &B) -> Reply {
    if let Some(cluster) = backend.cluster()
        && !cluster.publish(published)
    {
        return Reply::error("ERR the message is too long for other nodes: 16 MB are the most");
    }
    let most = shared.live.size(Setting::PubSubBufferLimit);
    number(shared.channels.deliver(published, most))
}

/// Answers PUBSUB.
pub fn tell(words: &[Bytes], channels: &Channels) -> Reply {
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
        ("numpat", _) => number(channels.count(Topic::Pattern)),
        ("help", _) => row.help(),
        _ => Reply::SYNTAX,
    }
}

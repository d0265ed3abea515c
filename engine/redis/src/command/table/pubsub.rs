//! The commands on messages.

use super::prelude::*;

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "psubscribe", arity: -2, group: Group::PubSub, flags: &[Messages, NoScript, Loading, Stale], keys: NO_KEY, since: "2.0.0", complexity: "O(N), N the number of patterns", handler: ForSession(Session::PSubscribe),
        arguments: "pattern [pattern ...]", summary: "Sends the messages of all channels whose names match.", ..ROW },
    Spec { name: "publish", arity: 3, group: Group::PubSub, flags: &[Messages, Loading, Stale, Fast], keys: NO_KEY, since: "2.0.0", complexity: "O(N), N the number of subscribers and patterns", handler: ForSession(Session::Publish),
        arguments: "channel message", summary: "Sends a message to the subscribers of a channel, on all nodes. Answers how many there are on this node.", ..ROW },
    Spec { name: "pubsub", arity: -2, group: Group::PubSub, flags: &[], keys: NO_KEY, since: "2.8.0", complexity: "O(N), N the number of channels", handler: ForSession(Session::PubSub),
        arguments: "subcommand [argument ...]", summary: "Lists the subscriptions on this node.", ..ROW },
    Spec { name: "punsubscribe", arity: -1, group: Group::PubSub, flags: &[Messages, NoScript, Loading, Stale], keys: NO_KEY, since: "2.0.0", complexity: "O(N), N the number of patterns", handler: ForSession(Session::PUnsubscribe),
        arguments: "[pattern ...]", summary: "Takes PSUBSCRIBE back, for all patterns if none is named.", ..ROW },
    Spec { name: "spublish", arity: 3, group: Group::PubSub, flags: &[Messages, Loading, Stale, Fast], keys: ONE_KEY, since: "7.0.0", uses: &[SHARD_CHANNEL], semantics: 3, complexity: "O(N), N the number of subscribers", handler: ForSession(Session::SPublish),
        arguments: "shardchannel message", summary: "Sends a message to the subscribers of a shard channel. Answers how many there are on this node.", ..ROW },
    Spec { name: "ssubscribe", arity: -2, group: Group::PubSub, flags: &[Messages, NoScript, Loading, Stale], keys: ALL_KEYS, since: "7.0.0", uses: &[SHARD_CHANNEL], semantics: 3, complexity: "O(N), N the number of channels", handler: ForSession(Session::SSubscribe),
        arguments: "shardchannel [shardchannel ...]", summary: "Subscribes to shard channels, which belong to slots as keys do.", ..ROW },
    Spec { name: "sunsubscribe", arity: -1, group: Group::PubSub, flags: &[Messages, NoScript, Loading, Stale], keys: ALL_KEYS, since: "7.0.0", uses: &[SHARD_CHANNEL], semantics: 3, complexity: "O(N), N the number of channels", handler: ForSession(Session::SUnsubscribe),
        arguments: "[shardchannel ...]", summary: "Unsubscribes from shard channels, from all if none is named.", ..ROW },
    Spec { name: "subscribe", arity: -2, group: Group::PubSub, flags: &[Messages, NoScript, Loading, Stale], keys: NO_KEY, since: "2.0.0", complexity: "O(N), N the number of channels", handler: ForSession(Session::Subscribe),
        arguments: "channel [channel ...]", summary: "Sends the messages of channels.", ..ROW },
    Spec { name: "unsubscribe", arity: -1, group: Group::PubSub, flags: &[Messages, NoScript, Loading, Stale], keys: NO_KEY, since: "2.0.0", complexity: "O(N), N the number of channels", handler: ForSession(Session::Unsubscribe),
        arguments: "[channel ...]", summary: "Takes SUBSCRIBE back, for all channels if none is named.", ..ROW },
];

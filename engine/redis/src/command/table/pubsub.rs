//! Pub/Sub commands.

use super::prelude::*;

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "psubscribe", arity: -2, group: Group::PubSub, flags: &[DenyOom, PubSub, NoScript, Loading, Stale], keys: NO_KEY, since: "2.0.0", complexity: "O(N) for N patterns", handler: ForSession(SessionCommand::PSubscribe),
        arguments: "pattern [pattern ...]", summary: "Subscribe to all channels whose names match the given glob patterns.", ..ROW },
    Spec { name: "publish", arity: 3, group: Group::PubSub, flags: &[PubSub, Loading, Stale, Fast], keys: NO_KEY, since: "2.0.0", complexity: "O(N) for N subscribers and patterns", handler: ForSession(SessionCommand::Publish),
        arguments: "channel message", summary: "Send a message to a channel's subscribers on all nodes. Returns their number; in cluster mode, that on this node.", ..ROW },
    Spec { name: "pubsub", arity: -2, group: Group::PubSub, flags: &[], keys: NO_KEY, since: "2.8.0", complexity: "O(N) for N channels", handler: ForSession(SessionCommand::PubSub),
        arguments: "subcommand [argument ...]", summary: "Inspect the subscriptions; in cluster mode, those on this node.", ..ROW },
    Spec { name: "punsubscribe", arity: -1, group: Group::PubSub, flags: &[PubSub, NoScript, Loading, Stale], keys: NO_KEY, since: "2.0.0", complexity: "O(N) for N patterns", handler: ForSession(SessionCommand::PUnsubscribe),
        arguments: "[pattern ...]", summary: "Unsubscribe from the given patterns, or from all patterns if none is given.", ..ROW },
    Spec { name: "spublish", arity: 3, group: Group::PubSub, flags: &[PubSub, Loading, Stale, Fast], keys: ONE_KEY, since: "7.0.0", access: &[SHARD_CHANNEL], semantics: 3, complexity: "O(N) for N subscribers", handler: ForSession(SessionCommand::SPublish),
        arguments: "shardchannel message", summary: "Send a message to a shard channel's subscribers. Returns their number; in cluster mode, that on this node.", ..ROW },
    Spec { name: "ssubscribe", arity: -2, group: Group::PubSub, flags: &[DenyOom, PubSub, NoScript, Loading, Stale], keys: ALL_KEYS, since: "7.0.0", access: &[SHARD_CHANNEL], semantics: 3, complexity: "O(N) for N channels", handler: ForSession(SessionCommand::SSubscribe),
        arguments: "shardchannel [shardchannel ...]", summary: "Subscribe to shard channels, which are assigned to slots in the same way as keys.", ..ROW },
    Spec { name: "sunsubscribe", arity: -1, group: Group::PubSub, flags: &[PubSub, NoScript, Loading, Stale], keys: ALL_KEYS, since: "7.0.0", access: &[SHARD_CHANNEL], semantics: 3, complexity: "O(N) for N channels", handler: ForSession(SessionCommand::SUnsubscribe),
        arguments: "[shardchannel ...]", summary: "Unsubscribe from the given shard channels, or from all shard channels if none is given.", ..ROW },
    Spec { name: "subscribe", arity: -2, group: Group::PubSub, flags: &[DenyOom, PubSub, NoScript, Loading, Stale], keys: NO_KEY, since: "2.0.0", complexity: "O(N) for N channels", handler: ForSession(SessionCommand::Subscribe),
        arguments: "channel [channel ...]", summary: "Subscribe to the given channels.", ..ROW },
    Spec { name: "unsubscribe", arity: -1, group: Group::PubSub, flags: &[PubSub, NoScript, Loading, Stale], keys: NO_KEY, since: "2.0.0", complexity: "O(N) for N channels", handler: ForSession(SessionCommand::Unsubscribe),
        arguments: "[channel ...]", summary: "Unsubscribe from the given channels, or from all channels if none is given.", ..ROW },
];

//! Cluster commands.

use super::prelude::*;

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "asking", arity: 1, group: Group::Cluster, flags: &[Fast, InConnection], keys: NO_KEY, since: "3.0.0", complexity: "O(1)", handler: ForSession(SessionCommand::Asking),
        arguments: "", summary: "Not supported: always returns an error. Slots move atomically, so Trilith never sends an ASK redirect.", ..ROW },
    Spec { name: "cluster", arity: -2, group: Group::Cluster, flags: &[], keys: NO_KEY, since: "3.0.0", complexity: "Varies by subcommand", handler: ForSession(SessionCommand::Cluster),
        arguments: "subcommand [argument ...]", summary: "Report the slot layout to Redis Cluster clients. After a connection calls SLOTS, SHARDS or NODES, it receives MOVED for slots that other nodes lead; on other connections, the node forwards such commands. Subcommands that change the cluster are rejected: use RING instead.", ..ROW },
    Spec { name: "consistency", arity: -1, group: Group::Cluster, flags: &[NoScript, Loading, Stale, Fast], keys: NO_KEY, since: "0.1.0", complexity: "O(1)", handler: ForSession(SessionCommand::Consistency),
        arguments: "[DEFAULT | [W replicas] [R replicas | WEAK]]", summary: "Set the write quorum (W) and read quorum (R) for this connection, from the cluster's setting up to the replication factor. WEAK serves reads immediately, without a quorum, so they may be stale. Omitted options revert to the cluster's settings. With no arguments, returns the current values.", ..ROW },
    Spec { name: "readonly", arity: 1, group: Group::Cluster, flags: &[Loading, Stale, Fast, InConnection], keys: NO_KEY, since: "3.0.0", complexity: "O(1)", handler: ForSession(SessionCommand::ReadOnly),
        arguments: "", summary: "Allow this connection to read from follower replicas on this node instead of being redirected to the leader. Read consistency is unchanged.", ..ROW },
    Spec { name: "readwrite", arity: 1, group: Group::Cluster, flags: &[Loading, Stale, Fast, InConnection], keys: NO_KEY, since: "3.0.0", complexity: "O(1)", handler: ForSession(SessionCommand::ReadWrite),
        arguments: "", summary: "Cancel READONLY for this connection.", ..ROW },
    Spec { name: "ring", arity: -2, group: Group::Cluster, flags: &[], keys: NO_KEY, since: "0.1.0", complexity: "O(N) for N nodes or ranges", handler: ForSession(SessionCommand::Ring),
        arguments: "subcommand [argument ...]", summary: "Administer the cluster: membership, rebalancing, the replication factor and quorums.", ..ROW },
    Spec { name: "sentinel", arity: -2, group: Group::Cluster, flags: &[], keys: NO_KEY, since: "2.8.4", complexity: "O(N) for N nodes", handler: ForSession(SessionCommand::Sentinel),
        arguments: "subcommand [argument ...]", summary: "Find or change the leader of a standalone cluster, as with Redis Sentinel. Available only on --sentinel-port.", ..ROW },
];

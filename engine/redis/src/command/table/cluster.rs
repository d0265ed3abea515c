//! The commands about the cluster.

use super::prelude::*;

#[rustfmt::skip]
pub(super) const ROWS: &[Spec] = &[
    Spec { name: "asking", arity: 1, group: Group::Cluster, flags: &[Fast, InConnection], keys: NO_KEY, since: "3.0.0", complexity: "O(1)", handler: ForSession(Session::Asking),
        arguments: "", summary: "Refused: slots move whole, so that nobody is ever redirected by ASK.", ..ROW },
    Spec { name: "cluster", arity: -2, group: Group::Cluster, flags: &[], keys: NO_KEY, since: "3.0.0", complexity: "O(N), N the number of nodes", handler: ForSession(Session::Cluster),
        arguments: "subcommand [argument ...]", summary: "Tells Redis Cluster's clients which node leads which slots. A connection that has asked for SLOTS, SHARDS or NODES is answered MOVED for the slots of other nodes; for all others the node forwards. Subcommands that would change the cluster are refused: RING does that.", ..ROW },
    Spec { name: "consistency", arity: -1, group: Group::Cluster, flags: &[NoScript, Loading, Stale, Fast], keys: NO_KEY, since: "0.1.0", complexity: "O(1)", handler: ForSession(Session::Consistency),
        arguments: "[DEFAULT | [W copies] [R copies | WEAK]]", summary: "Says by how many copies this connection's writes are stored and its reads confirmed, where that is more than the cluster's W and R; WEAK reads are answered at once, however old. What is not named is as the cluster is set. Without words: answers what holds.", ..ROW },
    Spec { name: "readonly", arity: 1, group: Group::Cluster, flags: &[Loading, Stale, Fast, InConnection], keys: NO_KEY, since: "3.0.0", complexity: "O(1)", handler: ForSession(Session::ReadOnly),
        arguments: "", summary: "Lets this connection read from the copies on this node that it does not lead, instead of being redirected. The reads are as strong as ever.", ..ROW },
    Spec { name: "readwrite", arity: 1, group: Group::Cluster, flags: &[Loading, Stale, Fast, InConnection], keys: NO_KEY, since: "3.0.0", complexity: "O(1)", handler: ForSession(Session::ReadWrite),
        arguments: "", summary: "Takes READONLY back.", ..ROW },
    Spec { name: "ring", arity: -2, group: Group::Cluster, flags: &[], keys: NO_KEY, since: "0.1.0", complexity: "O(N), N the number of nodes or ranges", handler: ForSession(Session::Ring),
        arguments: "subcommand [argument ...]", summary: "Operates the cluster: its members, how copies move, N, W and R.", ..ROW },
];

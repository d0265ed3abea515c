//! The SENTINEL command, and a Sentinel's replies to ROLE and INFO.

use std::time::Duration;

use bytes::Bytes;
use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::driver::View;
use trilith_cluster::ring::health::Condition;
use trilith_frontend::info;
use trilith_frontend::leaderless::leader;
use trilith_redis::command::{Reply, SessionCommand, subcommand};

use super::failover;
use crate::server::Member;
use crate::server::cluster::{Endpoint, HostRewriter, Topology, long_id};
use crate::server::sentinel_state::Leadership;
use crate::server::shared::Shared;

/// How long after the loss of a leader requests wait for a new one. An election takes less, and clients report an error if
/// there is no leader. Later requests get an immediate reply, so that clients try another Sentinel.
const ELECTION_WAIT: Duration = Duration::from_secs(2);

const NO_SUCH_MASTER: Reply = Reply::error("ERR No such master with that name");

/// Builds the Sentinel replies for one client from one view of the cluster.
struct ReplyBuilder<'a> {
    shared: &'a Shared,
    member: &'a Member,
    view: &'a View,
    topology: Topology<'a>,
    name: &'a str,
}

/// Executes SENTINEL, ROLE or INFO for a client of the Sentinel port.
pub async fn execute(
    session: SessionCommand,
    args: &[Bytes],
    rewriter: &HostRewriter,
    shared: &Shared,
    member: &Member,
) -> Reply {
    let name = &*shared.extension.config.sentinel.sentinel_name;
    let action = match session {
        SessionCommand::Role => {
            let names = Reply::Array(vec![Reply::text(name.to_owned())]);
            return Reply::Array(vec![Reply::fixed("sentinel"), names]);
        }
        SessionCommand::Info => "info",
        _ => match subcommand(args) {
            Ok(row) if row.name == "help" => return row.help(),
            Ok(row) if args.get(2).is_none_or(|requested| requested == name) => row.name,
            Ok(row) if row.name == "get-master-addr-by-name" => return Reply::NullArray,
            Ok(_) => return NO_SUCH_MASTER,
            Err(reply) => return reply,
        },
    };
    if let "failover" | "get-master-addr-by-name" | "master" | "masters" = action {
        await_election(shared, member).await;
    }
    let view = &*member.view();
    let builder = ReplyBuilder {
        shared,
        member,
        view,
        topology: Topology::new(view, member.address(), rewriter),
        name,
    };
    match action {
        "ckquorum" => builder.check_quorum(),
        "failover" => failover::run(member).await,
        "get-master-addr-by-name" => builder.address(),
        "info" => {
            let port = shared.extension.config.sentinel.sentinel_port;
            let text = info::render_sentinel(&args[1..], shared, port, builder.info());
            Reply::Verbatim(text)
        }
        "master" => builder.master(),
        "masters" => Reply::Array(vec![builder.master()]),
        "myid" => Reply::text(long_id(view.me)),
        "replicas" | "slaves" => Reply::Array(Vec::new()),
        "sentinels" => builder.sentinels(),
        _ => Reply::SYNTAX,
    }
}

/// Waits for a new leader, until `ELECTION_WAIT` after the last one was lost.
async fn await_election(shared: &Shared, member: &Member) {
    let mut changes = shared.extension.sentinel.leadership.subscribe();
    while leader(&member.view()).is_none() {
        let Leadership { lost_at, .. } = *changes.borrow_and_update();
        let waited = lost_at.map_or(Duration::ZERO, |at| at.elapsed());
        let changed = tokio::time::timeout(ELECTION_WAIT.saturating_sub(waited), changes.changed());
        if changed.await.is_err() {
            return;
        }
    }
}

impl ReplyBuilder<'_> {
    /// Returns the leader's address. Without a leader Redis returns the failed master; this returns null, so that clients
    /// query the next Sentinel.
    fn address(&self) -> Reply {
        let Some(leader) = leader(self.view) else {
            return Reply::NullArray;
        };
        let Endpoint { host, port } = self.topology.endpoint(leader);
        Reply::Array([host.to_owned(), port.to_string()].map(Reply::text).into())
    }

    /// Returns the node to report as the master (the current or last leader, else this node), and whether it is down.
    fn reported_master(&self) -> (NodeId, bool) {
        let last = self.shared.extension.sentinel.leadership.borrow().last;
        let leader = leader(self.view);
        (leader.or(last).unwrap_or(self.view.me), leader.is_none())
    }

    fn master(&self) -> Reply {
        let (node, is_down) = self.reported_master();
        let Endpoint { host, port } = self.topology.endpoint(node);
        let flags = match is_down {
            true => "s_down,master,disconnected",
            false => "master",
        };
        let term = self.member.inspect(0, |replica| replica.term());
        let others = self.other_sentinel_count();
        let quorum = majority(&failover::voters(self.member));
        let timeout_ms = failover::TIMEOUT.as_millis();
        fields([
            ("name", self.name.to_owned()),
            ("ip", host.to_owned()),
            ("port", port.to_string()),
            ("runid", long_id(node)),
            ("flags", flags.to_owned()),
            ("role-reported", "master".to_owned()),
            ("config-epoch", term.unwrap_or(0).to_string()),
            ("num-slaves", "0".to_owned()),
            ("num-other-sentinels", others.to_string()),
            ("quorum", quorum.to_string()),
            ("failover-timeout", timeout_ms.to_string()),
        ])
    }

    fn other_sentinel_count(&self) -> usize {
        self.shared.extension.sentinel.ports.borrow().len()
    }

    fn sentinels(&self) -> Reply {
        let describe = |(&node, port): (&NodeId, &u16)| {
            let host = self.topology.endpoint(node).host;
            let is_ready = (self.view.conditions.get(&node))
                .is_none_or(|condition| *condition == Condition::Ready);
            let flags = match (self.topology.is_unreachable(node), is_ready) {
                (true, _) => "s_down,sentinel,disconnected",
                (false, false) => "s_down,sentinel",
                (false, true) => "sentinel",
            };
            fields([
                // Older versions of go-redis connect to the name.
                ("name", format!("{host}:{port}")),
                ("ip", host.to_owned()),
                ("port", port.to_string()),
                ("runid", long_id(node)),
                ("flags", flags.to_owned()),
            ])
        };
        let ports = self.shared.extension.sentinel.ports.borrow();
        Reply::Array(ports.iter().map(describe).collect())
    }

    /// Replies to CKQUORUM. Counts all voters, with or without a Sentinel port, because they elect the leader. Unlike a
    /// Redis master, the leader is itself a voter, so its failure costs a vote.
    fn check_quorum(&self) -> Reply {
        let configuration = self
            .member
            .inspect(0, |replica| replica.configuration().voters.clone());
        let (voters, needed) = configuration.map_or((Vec::new(), 1), |voters| {
            let nodes = Vec::from_iter(voters.members.iter().map(|voter| voter.node));
            (nodes, usize::from(voters.quorum.election_quorum()))
        });
        let usable = Vec::from_iter(voters.iter().copied().filter(|&node| self.can_vote(node)));
        let (count, total) = (usable.len(), voters.len());
        let leader = leader(self.view);
        let spare = usable.iter().filter(|&&node| Some(node) != leader).count();
        if count < needed {
            let quorum = match needed == majority(&voters) {
                true => "A majority".to_owned(),
                false => needed.to_string(),
            };
            let text = format!(
                "NOQUORUM {count} usable Sentinels. {quorum} of the {total} voters must be reachable to elect a leader"
            );
            return Reply::Error(text.into());
        }
        let outlook = match spare >= needed {
            true => "Quorum and failover authorization can be reached",
            false => {
                "Quorum can be reached, but no other voter could be elected if the leader failed"
            }
        };
        Reply::Simple(format!("OK {count} usable Sentinels. {outlook}").into())
    }

    /// Whether a node is a reachable member that can store a vote.
    fn can_vote(&self, node: NodeId) -> bool {
        let is_member = (self.view.map.iter()).any(|map| map.members.contains_key(&node));
        let can_store_vote = |condition: &Condition| {
            condition.is_leader_eligible() || *condition == Condition::ClockSkewed
        };
        is_member
            && !self.topology.is_unreachable(node)
            && self.view.conditions.get(&node).is_none_or(can_store_vote)
    }

    fn info(&self) -> Vec<(&'static str, String)> {
        let (node, is_down) = self.reported_master();
        let master = format!(
            "name={},status={},address={},slaves=0,sentinels={}",
            self.name,
            if is_down { "sdown" } else { "ok" },
            self.topology.endpoint(node),
            self.other_sentinel_count() + 1
        );
        vec![
            ("sentinel_masters", "1".to_owned()),
            ("sentinel_tilt", "0".to_owned()),
            ("master0", master),
        ]
    }
}

fn majority(voters: &[NodeId]) -> usize {
    voters.len() / 2 + 1
}

fn fields<const N: usize>(fields: [(&'static str, String); N]) -> Reply {
    let pair = |(name, value)| (Reply::fixed(name), Reply::text(value));
    Reply::Map(fields.map(pair).into())
}

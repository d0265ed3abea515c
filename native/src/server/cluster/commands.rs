//! Handles CLUSTER, ASKING, READONLY and READWRITE, and dispatches RING.

use std::fmt::Write;

use bytes::Bytes;
use trilith_cluster::ring::NodeId;
use trilith_cluster::ring::driver::Consistency;
use trilith_redis::command::{Command, Reply, ScanArgs, SessionCommand, parse_integer, subcommand};
use trilith_redis::slot::{SLOTS, slot_of};

use super::topology::SlotRun;
use super::{ClusterSession, Topology, long_id, parse_id, ring_command};
use crate::server::Member;
use crate::server::bus::{Link, LinkState, PORT_OFFSET};
use crate::server::process::unix_time_ms;

/// The COUNT of each SCAN that searches for the keys of a slot.
const SCAN_COUNT: u64 = 1000;

/// Handles a cluster command. `args` includes the command name, and its arity has been checked.
pub async fn handle(
    session: SessionCommand,
    args: &[Bytes],
    state: &mut ClusterSession,
    member: &Member,
) -> Reply {
    let view = member.view();
    match session {
        SessionCommand::Ring => ring_command::handle(args, state, member).await,
        SessionCommand::Asking => Reply::error(
            "ERR ASKING is not supported: Trilith never sends ASK redirections, so send the command without \
             ASKING",
        ),
        SessionCommand::ReadOnly | SessionCommand::ReadWrite => {
            state.is_readonly = session == SessionCommand::ReadOnly;
            Reply::OK
        }
        _ => {
            let rewriter = state.rewriter.clone();
            let topology = Topology::new(&view, member.address(), &rewriter);
            let result = handle_cluster(args, state, &topology, member).await;
            result.unwrap_or_else(|error| error)
        }
    }
}

async fn handle_cluster(
    args: &[Bytes],
    state: &mut ClusterSession,
    topology: &Topology<'_>,
    member: &Member,
) -> Result<Reply, Reply> {
    if let Some(rejection) = reject_unsupported(&args[1]) {
        return Err(rejection);
    }
    let spec = subcommand(args)?;
    state.is_cluster_aware |= matches!(spec.name, "slots" | "shards" | "nodes");
    Ok(match (spec.name, &args[2..]) {
        ("countkeysinslot", [slot]) => {
            let slot = parse_slot(slot).ok_or(Reply::error("ERR Invalid slot"))?;
            let keys = keys_in_slot(slot, usize::MAX, topology, member).await?;
            Reply::Int(keys.len().try_into().unwrap_or(i64::MAX))
        }
        ("getkeysinslot", [slot, limit]) => {
            let limit = parse_integer(limit).and_then(|limit| usize::try_from(limit).ok());
            let (slot, limit) = (parse_slot(slot).zip(limit))
                .ok_or(Reply::error("ERR Invalid slot or number of keys"))?;
            let keys = keys_in_slot(slot, limit, topology, member).await?;
            Reply::Array(keys.into_iter().map(Reply::Bulk).collect())
        }
        ("links", _) => links(&member.bus.links()),
        (name, args) => topology_reply(name, args, topology).unwrap_or_else(|| spec.help()),
    })
}

/// Handles the CLUSTER subcommands that need only the topology.
pub(super) fn topology_reply(name: &str, args: &[Bytes], topology: &Topology<'_>) -> Option<Reply> {
    Some(match (name, args) {
        ("slots", _) => slots(topology),
        ("shards", _) => shards(topology),
        ("nodes", _) => Reply::Verbatim(nodes(topology)),
        ("info", _) => Reply::Verbatim(info(topology)),
        ("myid" | "myshardid", _) => Reply::text(long_id(topology.me())),
        ("keyslot", [key]) => Reply::Int(slot_of(key).into()),
        ("replicas" | "slaves", [id]) => match parse_id(id) {
            Some(node) if topology.nodes().contains(&node) => Reply::Array(Vec::new()),
            _ => Reply::Error(format!("ERR Unknown node {}", id.escape_ascii()).into()),
        },
        _ => return None,
    })
}

/// Returns the error for an unsupported administrative subcommand of Redis Cluster, which names the alternative.
fn reject_unsupported(subcommand: &[u8]) -> Option<Reply> {
    let message = match subcommand.to_ascii_lowercase().as_slice() {
        b"meet" => {
            "ERR CLUSTER MEET is not supported: start the new node with `trilith serve --join HOST:PORT` and \
                 the address of any member"
        }
        b"forget" | b"reset" => {
            "ERR this subcommand is not supported: to remove a node, use RING DRAIN and then RING REMOVE"
        }
        b"addslots" | b"addslotsrange" | b"delslots" | b"delslotsrange" | b"flushslots"
        | b"setslot" => {
            "ERR slots are assigned automatically: use RING DRAIN to empty a node, or RING TRANSFER to \
                 change the leader of a range"
        }
        b"failover" => {
            "ERR failover is automatic: use RING TRANSFER to change the leader of a range"
        }
        b"replicate" => {
            "ERR replicas are placed automatically: use RING QUORUM to set the replication factor"
        }
        b"saveconfig" | b"bumpepoch" | b"set-config-epoch" => {
            "ERR this subcommand is not needed: the cluster map is saved and versioned automatically"
        }
        _ => return None,
    };
    Some(Reply::error(message))
}

fn parse_slot(arg: &[u8]) -> Option<u16> {
    let slot = u16::try_from(parse_integer(arg)?).ok()?;
    (slot < SLOTS).then_some(slot)
}

fn slots(topology: &Topology<'_>) -> Reply {
    let runs = topology.runs().into_iter();
    let rows = runs.map(|run| {
        let endpoint = topology.endpoint(run.node);
        let node = vec![
            Reply::text(endpoint.host),
            Reply::Int(endpoint.port.into()),
            Reply::text(long_id(run.node)),
            Reply::Array(Vec::new()),
        ];
        Reply::Array(vec![
            Reply::Int(run.first.into()),
            Reply::Int(run.last.into()),
            Reply::Array(node),
        ])
    });
    Reply::Array(rows.collect())
}

fn runs_of(runs: &[SlotRun], node: NodeId) -> impl Iterator<Item = &SlotRun> {
    runs.iter().filter(move |run| run.node == node)
}

fn map_reply<const N: usize>(pairs: [(&'static str, Reply); N]) -> Reply {
    let pairs = pairs.map(|(name, value)| (Reply::fixed(name), value));
    Reply::Map(pairs.into())
}

fn shards(topology: &Topology<'_>) -> Reply {
    let runs = topology.runs();
    let shards = topology.nodes().into_iter().map(|node| {
        let slots = runs_of(&runs, node)
            .flat_map(|run| [Reply::Int(run.first.into()), Reply::Int(run.last.into())]);
        let endpoint = topology.endpoint(node);
        let is_down = topology.is_unreachable(node);
        let health = if is_down { "fail" } else { "online" };
        let node_info = map_reply([
            ("id", Reply::text(long_id(node))),
            ("port", Reply::Int(endpoint.port.into())),
            ("ip", Reply::text(endpoint.host)),
            ("endpoint", Reply::text(endpoint.host)),
            ("role", Reply::fixed("master")),
            ("replication-offset", Reply::Int(0)),
            ("health", Reply::fixed(health)),
        ]);
        map_reply([
            ("slots", Reply::Array(slots.collect())),
            ("nodes", Reply::Array(vec![node_info])),
        ])
    });
    Reply::Array(shards.collect())
}

/// Formats the reply to CLUSTER NODES, with one line per node.
fn nodes(topology: &Topology<'_>) -> String {
    let (runs, epoch) = (topology.runs(), topology.version());
    let mut text = String::new();
    for node in topology.nodes() {
        let endpoint = topology.endpoint(node);
        let bus_port = u32::from(endpoint.port) + u32::from(PORT_OFFSET);
        let myself = if node == topology.me() { "myself," } else { "" };
        let (suspected, link) = match topology.is_unreachable(node) {
            true => (",fail?", "disconnected"),
            false => ("", "connected"),
        };
        text += &format!(
            "{} {endpoint}@{bus_port} {myself}master{suspected} - 0 0 {epoch} {link}",
            long_id(node)
        );
        for run in runs_of(&runs, node) {
            // Writing to a String cannot fail.
            let _ = write!(text, " {}-{}", run.first, run.last);
        }
        text.push('\n');
    }
    text
}

fn info(topology: &Topology<'_>) -> String {
    let (runs, nodes) = (topology.runs(), topology.nodes());
    let is_leader = |&&node: &&NodeId| runs_of(&runs, node).next().is_some();
    let leaders = nodes.iter().filter(is_leader);
    let suspected: u16 = runs
        .iter()
        .filter(|run| topology.is_unreachable(run.node))
        .map(|run| run.last - run.first + 1)
        .sum();
    let lines = [
        ("cluster_enabled", 1),
        ("cluster_slots_assigned", SLOTS.into()),
        ("cluster_slots_ok", (SLOTS - suspected).into()),
        ("cluster_slots_pfail", suspected.into()),
        ("cluster_slots_fail", 0),
        ("cluster_known_nodes", nodes.len() as u64),
        ("cluster_size", leaders.count() as u64),
        ("cluster_current_epoch", topology.version()),
        ("cluster_my_epoch", topology.version()),
    ];
    // Always report `ok`: clients refuse to connect to a cluster in any other state, and would miss its recovery.
    let mut text = "cluster_state:ok\r\n".to_owned();
    for (name, value) in lines {
        text += &format!("{name}:{value}\r\n");
    }
    text
}

/// Builds the reply to CLUSTER LINKS from the established outbound connections, one per peer.
pub(super) fn links(links: &[Link]) -> Reply {
    let number = |number: u64| Reply::Int(i64::try_from(number).unwrap_or(i64::MAX));
    let now_ms = unix_time_ms();
    let is_connected = |link: &&Link| link.state == LinkState::Connected;
    let links = links.iter().filter(is_connected).map(|link| {
        let created_ms = now_ms.saturating_sub(link.connected_for_ms);
        map_reply([
            ("direction", Reply::fixed("to")),
            ("node", Reply::text(long_id(link.node))),
            ("create-time", number(created_ms)),
            ("events", Reply::fixed("rw")),
            ("send-buffer-allocated", number(link.queued_bytes)),
            ("send-buffer-used", number(link.queued_bytes)),
        ])
    });
    Reply::Array(links.collect())
}

/// Returns up to `limit` keys of a slot, by scanning all local keys. Returns none unless this node leads the slot.
async fn keys_in_slot(
    slot: u16,
    limit: usize,
    topology: &Topology<'_>,
    member: &Member,
) -> Result<Vec<Bytes>, Reply> {
    let mut found = Vec::new();
    if topology.leader(slot) != topology.me() {
        return Ok(found);
    }
    let mut cursor = 0;
    while found.len() < limit {
        let scan = Command::Scan(ScanArgs {
            cursor,
            pattern: None,
            count: SCAN_COUNT,
            type_name: None,
        });
        let replies = member.execute(vec![scan], Consistency::default()).await;
        let (next, keys) = parse_scan_reply(replies)?;
        found.extend(keys.into_iter().filter(|key| slot_of(key) == slot));
        match next {
            0 => break,
            next => cursor = next,
        }
    }
    found.truncate(limit);
    Ok(found)
}

/// Extracts the cursor and the keys from the reply to SCAN.
fn parse_scan_reply(replies: Vec<Reply>) -> Result<(u64, Vec<Bytes>), Reply> {
    const UNEXPECTED_REPLY: Reply = Reply::error("ERR cannot list the keys of the slot; try again");
    let Ok([reply]) = <[Reply; 1]>::try_from(replies) else {
        return Err(UNEXPECTED_REPLY);
    };
    let parts = match reply {
        Reply::Array(parts) => parts,
        error @ Reply::Error(_) => return Err(error),
        _ => return Err(UNEXPECTED_REPLY),
    };
    let Ok([Reply::Bulk(cursor), Reply::Array(keys)]) = <[Reply; 2]>::try_from(parts) else {
        return Err(UNEXPECTED_REPLY);
    };
    let cursor = str::from_utf8(&cursor).map_err(|_| UNEXPECTED_REPLY)?;
    let cursor = cursor.parse().map_err(|_| UNEXPECTED_REPLY)?;
    let keys = keys.into_iter().filter_map(|key| match key {
        Reply::Bulk(key) => Some(key),
        _ => None,
    });
    Ok((cursor, keys.collect()))
}

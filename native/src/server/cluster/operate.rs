//! RING: which nodes are members, how replicas move, and N, W and R. Every refusal says what to do
//! instead.

use bytes::Bytes;
use trilith::command::{Reply, parse_integer, subcommand};
use trilith::ring::driver::{RangeStatus, View};
use trilith::ring::meta::{ClusterMap, MoveSettings, Proposal};
use trilith::ring::placement::State;
use trilith::ring::{META, NodeId, Quorum, RangeId};
use trilith::slot::RANGE_COUNT;
use trilith::{Error, ErrorKind};

use super::status::Findings;
use super::{ClusterSession, Topology, backup, parse_id, short_id, status};
use crate::server::Member;

/// A change that an operator has asked for, and that has passed the checks.
#[derive(Debug, PartialEq)]
pub(super) enum Operation {
    Propose(Proposal),
    /// Hands leadership over to this node, or to the fittest.
    Transfer(RangeId, Option<NodeId>),
    /// Lets the replica here lead a range whose other replicas are lost.
    Recover(RangeId),
    /// Creates a range without keys, of which no node has a replica any more.
    Recreate(RangeId),
}

/// Answers RING; `words` are all of it.
pub async fn answer(
    words: &[Bytes],
    cluster_session: &mut ClusterSession,
    member: &Member,
) -> Reply {
    let row = match subcommand(words) {
        Ok(row) => row,
        Err(reply) => return reply,
    };
    let (view, words) = (member.view(), &words[2..]);
    let reached = cluster_session.reached.clone();
    let topology = Topology::new(&view, member.address(), &reached);
    match row.name {
        "help" => row.help(),
        "status" => Reply::text(status::status(&view, &topology, Findings::of(member))),
        "ranges" => Reply::text(status::ranges(&member.ranges())),
        "backup" => backup::answer(words, cluster_session, member).await,
        name => match operation(name, words, &view, &topology, &member.ranges()) {
            Ok(operation) => run(operation, member).await,
            Err(reply) => reply,
        },
    }
}

/// Checks a subcommand against the map and the replicas of this node.
pub(super) fn operation(
    name: &str,
    words: &[Bytes],
    view: &View,
    topology: &Topology<'_>,
    replicas: &[RangeStatus],
) -> Result<Operation, Reply> {
    match name {
        "transfer" => transfer(words, view, topology, replicas),
        "recover" => recover(words, replicas),
        _ => proposal(name, words, view).map(Operation::Propose),
    }
}

async fn run(operation: Operation, member: &Member) -> Reply {
    let done = match operation {
        Operation::Propose(proposal) => member.propose(proposal).await,
        Operation::Transfer(range, to) => {
            member.hand_over(range, to);
            Ok(())
        }
        Operation::Recover(range) => member.recover(range).await,
        Operation::Recreate(range) => member.recreate_range(range).await,
    };
    done.map_or_else(|error| failed(&error), |()| Reply::OK)
}

pub(super) fn refused(why: impl Into<String>) -> Reply {
    Reply::Error(format!("ERR {}", why.into()).into())
}

/// What an operator is told of a change that was not made, or not for certain.
pub(super) fn failed(error: &Error) -> Reply {
    let text = match error.kind() {
        ErrorKind::Unknown => format!(
            "UNKNOWN the outcome is unknown: check RING STATUS, and retry if the change was not applied ({error})"
        ),
        ErrorKind::Invalid => format!("ERR {error}"),
        _ => format!(
            "ERR nothing was changed: check RING STATUS for unreachable nodes, then try again ({error})"
        ),
    };
    Reply::Error(text.into())
}

/// The change of the map that is asked for.
fn proposal(name: &str, words: &[Bytes], view: &View) -> Result<Proposal, Reply> {
    let Some(map) = &view.map else {
        return Err(refused(
            "this node has no cluster map yet: wait until it has joined, or send the command to a member",
        ));
    };
    match (name, words) {
        ("drain", [node]) => {
            let node = find_member(node, map)?;
            check_another_holds(node, map)?;
            Ok(Proposal::Drain(node))
        }
        ("remove", [node]) => {
            let node = find_member(node, map)?;
            check_another_holds(node, map)?;
            if map.members[&node].state == State::Active && !view.unreachable.contains(&node) {
                return Err(refused(format!(
                    "node {} is running and active: RING DRAIN it first, or stop it to remove it without draining",
                    short_id(node)
                )));
            }
            Ok(Proposal::Remove(node))
        }
        ("quorum", [n, w, r]) => Ok(Proposal::Quorum(
            Quorum::new(number(n)?, number(w)?, number(r)?).map_err(|error| Reply::from(&error))?,
        )),
        ("replace-after", [seconds]) => Ok(Proposal::ReplaceAfter(
            1000 * u64::from(number::<u32>(seconds)?),
        )),
        ("moving", words) => moving(words, map.moving).map(Proposal::MoveSettings),
        _ => Err(Reply::SYNTAX),
    }
}

fn number<T: TryFrom<i64>>(word: &[u8]) -> Result<T, Reply> {
    let number = parse_integer(word).ok_or(Reply::NOT_AN_INTEGER)?;
    T::try_from(number).map_err(|_| Reply::NOT_AN_INTEGER)
}

fn moving(words: &[Bytes], now: MoveSettings) -> Result<MoveSettings, Reply> {
    match words {
        [word] if word.eq_ignore_ascii_case(b"pause") => Ok(MoveSettings {
            paused: true,
            ..now
        }),
        [word] if word.eq_ignore_ascii_case(b"resume") => Ok(MoveSettings {
            paused: false,
            ..now
        }),
        [word, bytes, at_once] if word.eq_ignore_ascii_case(b"rate") => {
            let (bytes_per_second, at_once) = (number(bytes)?, number(at_once)?);
            if bytes_per_second == 0 || at_once == 0 {
                return Err(refused(
                    "both limits must be greater than 0: use RING MOVING PAUSE to stop rebalancing",
                ));
            }
            Ok(MoveSettings {
                paused: now.paused,
                bytes_per_second,
                at_once,
            })
        }
        _ => Err(Reply::SYNTAX),
    }
}

/// A member by its id, in either form, or by its address.
fn find_member(word: &[u8], map: &ClusterMap) -> Result<NodeId, Reply> {
    let by_address = |&node: &NodeId| map.members[&node].address.as_bytes() == word;
    let named = parse_id(word).filter(|node| map.members.contains_key(node));
    let node = named.or_else(|| map.members.keys().copied().find(by_address));
    node.ok_or_else(|| {
        refused(format!(
            "no member has the ID or address '{}': RING STATUS lists the members",
            word[..word.len().min(64)].escape_ascii()
        ))
    })
}

fn check_another_holds(node: NodeId, map: &ClusterMap) -> Result<(), Reply> {
    let mut others = map.members.iter().filter(|(id, _)| **id != node);
    if others.any(|(_, member)| member.state == State::Active) {
        return Ok(());
    }
    Err(refused(format!(
        "node {} is the last active member: add another first, with `trilith serve --join HOST:PORT`",
        short_id(node)
    )))
}

/// A range by its number; the meta range also by its name.
pub(super) fn range(word: &[u8]) -> Result<RangeId, Reply> {
    if word.eq_ignore_ascii_case(b"meta") {
        return Ok(META);
    }
    let range = parse_integer(word).and_then(|range| RangeId::try_from(range).ok());
    let range = range.filter(|&range| range < RANGE_COUNT.into() || range == META);
    range.ok_or_else(|| {
        refused(format!(
            "invalid range: expected a number from 0 to {}, or meta",
            RANGE_COUNT - 1
        ))
    })
}

fn transfer(
    words: &[Bytes],
    view: &View,
    topology: &Topology<'_>,
    replicas: &[RangeStatus],
) -> Result<Operation, Reply> {
    let (range, to) = match words {
        [word] => (range(word)?, None),
        [word, node] => (range(word)?, Some(node)),
        _ => return Err(Reply::SYNTAX),
    };
    let known = replicas.iter().find(|row| row.range == range);
    let Some(copy) = known.filter(|copy| copy.role == "master") else {
        let asked = u16::try_from(range)
            .ok()
            .filter(|number| *number < RANGE_COUNT);
        let leader = asked
            .map(|number| topology.leader_of_range(number))
            .filter(|&node| node != view.me);
        let hint = leader.map_or_else(
            || "run RING RANGES on the other nodes to find it".to_owned(),
            |node| {
                format!(
                    "send the command to node {} at {}",
                    short_id(node),
                    topology.endpoint(node)
                )
            },
        );
        return Err(refused(format!(
            "this node is not the leader of the range: {hint}"
        )));
    };
    let to = match (to, &view.map) {
        (None, _) => None,
        (Some(word), Some(map)) => Some(find_member(word, map)?),
        (Some(_), None) => {
            return Err(refused(
                "this node has no cluster map yet: omit the node argument",
            ));
        }
    };
    if let Some(node) = to.filter(|node| !copy.voters.contains(node)) {
        let voters: Vec<_> = copy.voters.iter().copied().map(short_id).collect();
        return Err(refused(format!(
            "node {} is not a voter of the range: choose one of {}",
            short_id(node),
            voters.join(", ")
        )));
    }
    Ok(Operation::Transfer(range, to))
}

fn recover(words: &[Bytes], replicas: &[RangeStatus]) -> Result<Operation, Reply> {
    match words {
        [word, anew] if anew.eq_ignore_ascii_case(b"anew") => range(word).map(Operation::Recreate),
        [word] => match range(word)? {
            range if replicas.iter().any(|replica| replica.range == range) => {
                Ok(Operation::Recover(range))
            }
            _ => Err(refused(
                "this node has no replica of the range: send the command to a node that has one (see RING \
                 RANGES) or, if none has, add ANEW to recreate the range empty",
            )),
        },
        _ => Err(Reply::SYNTAX),
    }
}

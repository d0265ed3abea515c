//! CONSISTENCY and WAIT: the quorums that a connection requests, and the number of replicas that have its writes.

mod fsync;

use std::time::Duration;

use bytes::Bytes;
use trilith_cluster::ring::Quorum;
use trilith_cluster::ring::driver::{Consistency, RangeStatus, View};
use trilith_redis::command::{Reply, SessionCommand, parse_integer};

use crate::Host;
use crate::wait::timeout;

pub(crate) use fsync::fsync_local;

/// The quorums that a connection has requested, and the smallest write quorum that it has used.
#[derive(Debug, Default)]
pub struct Quorums {
    /// The consistency options for the connection's commands.
    pub consistency: Consistency,
    /// The smallest W of any write on the connection; 0 stands for the cluster's default.
    min_w: Option<u8>,
}

impl Quorums {
    /// Records the W of a write that is about to run.
    pub fn record_write(&mut self) {
        let w = self.consistency.w;
        self.min_w = Some(self.min_w.map_or(w, |min| min.min(w)));
    }
}

/// Executes CONSISTENCY and WAITAOF.
pub(crate) async fn execute<H: Host>(
    session: SessionCommand,
    args: &[Bytes],
    quorums: &mut Quorums,
    host: &H,
) -> Reply {
    match session {
        SessionCommand::Consistency => consistency(args, quorums, &host.view()),
        _ => fsync::wait_aof(args, quorums, host)
            .await
            .unwrap_or_else(|error| error),
    }
}

/// Executes CONSISTENCY. A connection may raise W and R above the cluster's settings, but never lower them.
pub fn consistency(mut args: &[Bytes], quorums: &mut Quorums, view: &View) -> Reply {
    let quorum = view.map.as_ref().map_or(Quorum::SINGLE, |map| map.quorum);
    if args.is_empty() {
        return consistency_reply(quorums.consistency, quorum);
    }
    let mut requested = Consistency::default();
    if let [arg] = args
        && arg.eq_ignore_ascii_case(b"default")
    {
        quorums.consistency = requested;
        return Reply::OK;
    }
    let parse = |name, count, min| parse_quorum(name, count, min, quorum.replica_count());
    loop {
        args = match args {
            [] => break,
            [name, count, rest @ ..] if name.eq_ignore_ascii_case(b"w") => {
                match parse("W", count, quorum.write_quorum()) {
                    Ok(w) => requested.w = w,
                    Err(reply) => return reply,
                }
                rest
            }
            [name, count, rest @ ..] if name.eq_ignore_ascii_case(b"r") => {
                match parse("R", count, quorum.read_quorum()) {
                    Ok(r) => requested.r = r,
                    Err(reply) => return reply,
                }
                rest
            }
            [name, rest @ ..] if name.eq_ignore_ascii_case(b"weak") => {
                requested.weak = true;
                rest
            }
            _ => return Reply::SYNTAX,
        };
    }
    if requested.weak && requested.r != 0 {
        return Reply::error(
            "ERR WEAK and R cannot be combined: a weak read contacts no other replica",
        );
    }
    quorums.consistency = requested;
    Reply::OK
}

fn parse_quorum(name: &str, arg: &[u8], min: u8, max: u8) -> Result<u8, Reply> {
    let count = parse_integer(arg).ok_or(Reply::NOT_AN_INTEGER)?;
    match u8::try_from(count) {
        Ok(count) if (min..=max).contains(&count) => Ok(count),
        _ => Err(Reply::Error(
            format!(
                "ERR {name} must be between {min} (the cluster's setting) and {max} (the replication factor)"
            )
            .into(),
        )),
    }
}

fn consistency_reply(consistency: Consistency, quorum: Quorum) -> Reply {
    let field = |name, value: u8| (Reply::fixed(name), Reply::Int(value.into()));
    Reply::Map(vec![
        field("w", consistency.w.max(quorum.write_quorum())),
        field("r", consistency.r.max(quorum.read_quorum())),
        field("weak", consistency.weak.into()),
    ])
}

/// The arguments of WAIT.
#[derive(Clone, Copy, Debug)]
pub struct WaitRequest {
    /// The number of replicas to wait for.
    pub replicas: usize,
    /// `None` to wait indefinitely.
    pub timeout: Option<Duration>,
}

impl WaitRequest {
    /// Parses the two arguments.
    pub fn parse(args: &[Bytes]) -> Result<Self, Reply> {
        let replicas = parse_integer(&args[0]).ok_or(Reply::NOT_AN_INTEGER)?;
        let timeout_ms = parse_timeout_ms(&args[1])?;
        Ok(Self {
            replicas: replicas.max(0).try_into().unwrap_or(usize::MAX),
            timeout: (timeout_ms > 0).then(|| Duration::from_millis(timeout_ms)),
        })
    }
}

/// Returns the number of followers that are guaranteed to have this connection's acknowledged writes.
pub fn follower_count(quorums: &Quorums, view: &View, ranges: &[RangeStatus]) -> usize {
    usize::from(effective_w(quorums, view, ranges)) - 1
}

pub(super) fn parse_timeout_ms(arg: &[u8]) -> Result<u64, Reply> {
    const INVALID: Reply = Reply::error("ERR timeout is not an integer or out of range");
    let timeout = parse_integer(arg).ok_or(INVALID)?;
    u64::try_from(timeout).map_err(|_| Reply::error("ERR timeout is negative"))
}

/// Returns the number of replicas that have a connection's acknowledged writes: the smallest W that can have applied to
/// them. A range that does not have all of its replicas yet has a lower W.
pub(super) fn effective_w(quorums: &Quorums, view: &View, ranges: &[RangeStatus]) -> u8 {
    let configured = match &view.map {
        // In a cluster with fewer than N members, a range may have only one voter, so W counts as 1.
        Some(map) if map.members.len() >= usize::from(map.quorum.replica_count()) => {
            map.quorum.write_quorum()
        }
        _ => 1,
    };
    let cluster_w = ranges.iter().map(|range| range.w).min();
    let cluster_w = cluster_w.map_or(configured, |min| min.min(configured));
    let requested = quorums.min_w.unwrap_or(quorums.consistency.w);
    cluster_w.max(requested).max(1)
}

/// The longest that a request waits for the local replica to catch up before it proceeds anyway.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// In standalone mode, waits up to `CATCH_UP_TIMEOUT` until the local replica has applied all acknowledged writes.
pub async fn catch_up_briefly<H: Host>(host: &H) {
    if host.has_replica(0) {
        let _current = timeout(host, CATCH_UP_TIMEOUT, host.await_applied(0)).await;
    }
}

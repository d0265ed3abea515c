//! CONSISTENCY and WAIT: by how many replicas a connection wants to be served, and was.

mod fsync;

use std::time::Duration;

use bytes::Bytes;
use trilith_cluster::ring::Quorum;
use trilith_cluster::ring::driver::{Consistency, RangeStatus, View};
use trilith_redis::command::{Reply, Session, parse_integer};

use crate::Host;
use crate::wait::timeout;

pub(crate) use fsync::fsync_here;

/// The quorums that a connection asks for, and has used.
#[derive(Debug, Default)]
pub struct Quorums {
    /// How its commands are to be run.
    pub consistency: Consistency,
    /// The smallest W that a write of its was run with; 0 is the cluster's.
    stored_by: Option<u8>,
}

impl Quorums {
    /// Records a write that is run.
    pub fn writes(&mut self) {
        let w = self.consistency.w;
        self.stored_by = Some(self.stored_by.map_or(w, |least| least.min(w)));
    }
}

/// Answers CONSISTENCY and WAITAOF.
pub(crate) async fn answer<H: Host>(
    session: Session,
    arguments: &[Bytes],
    quorums: &mut Quorums,
    host: &H,
) -> Reply {
    match session {
        Session::Consistency => consistency(arguments, quorums, &host.view()),
        _ => fsync::wait_aof(arguments, quorums, host)
            .await
            .unwrap_or_else(|error| error),
    }
}

/// CONSISTENCY. A request may ask for more than the cluster's W and R, never for less.
pub fn consistency(mut words: &[Bytes], quorums: &mut Quorums, view: &View) -> Reply {
    let quorum = view.map.as_ref().map_or(Quorum::SINGLE, |map| map.quorum);
    if words.is_empty() {
        return tell(quorums.consistency, quorum);
    }
    let mut wanted = Consistency::default();
    if let [word] = words
        && word.eq_ignore_ascii_case(b"default")
    {
        quorums.consistency = wanted;
        return Reply::OK;
    }
    loop {
        words = match words {
            [] => break,
            [name, copies, rest @ ..] if name.eq_ignore_ascii_case(b"w") => {
                wanted.w = match copies_of("W", copies, quorum.acknowledge(), quorum.replicas()) {
                    Ok(w) => w,
                    Err(reply) => return reply,
                };
                rest
            }
            [name, copies, rest @ ..] if name.eq_ignore_ascii_case(b"r") => {
                wanted.r = match copies_of("R", copies, quorum.read(), quorum.replicas()) {
                    Ok(r) => r,
                    Err(reply) => return reply,
                };
                rest
            }
            [name, rest @ ..] if name.eq_ignore_ascii_case(b"weak") => {
                wanted.weak = true;
                rest
            }
            _ => return Reply::SYNTAX,
        };
    }
    if wanted.weak && wanted.r != 0 {
        return Reply::error(
            "ERR WEAK and R cannot be combined: a weak read contacts no other replica",
        );
    }
    quorums.consistency = wanted;
    Reply::OK
}

fn copies_of(name: &str, word: &[u8], least: u8, most: u8) -> Result<u8, Reply> {
    let copies = parse_integer(word).ok_or(Reply::NOT_AN_INTEGER)?;
    match u8::try_from(copies) {
        Ok(copies) if (least..=most).contains(&copies) => Ok(copies),
        _ => Err(Reply::Error(
            format!(
                "ERR {name} must be between {least} (the cluster's setting) and {most} (the replication factor)"
            )
            .into(),
        )),
    }
}

fn tell(consistency: Consistency, quorum: Quorum) -> Reply {
    let number = |number: u8| Reply::Int(number.into());
    Reply::Map(vec![
        (
            Reply::fixed("w"),
            number(consistency.w.max(quorum.acknowledge())),
        ),
        (Reply::fixed("r"), number(consistency.r.max(quorum.read()))),
        (Reply::fixed("weak"), number(consistency.weak.into())),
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
    pub fn parse(words: &[Bytes]) -> Result<Self, Reply> {
        let replicas = parse_integer(&words[0]).ok_or(Reply::NOT_AN_INTEGER)?;
        let timeout_ms = parse_timeout_ms(&words[1])?;
        Ok(Self {
            replicas: replicas.max(0).try_into().unwrap_or(usize::MAX),
            timeout: (timeout_ms > 0).then(|| Duration::from_millis(timeout_ms)),
        })
    }
}

/// The number of followers that are sure to have this connection's acknowledged writes.
pub fn followers(quorums: &Quorums, view: &View, ranges: &[RangeStatus]) -> usize {
    usize::from(stored_by(quorums, view, ranges)) - 1
}

pub(super) fn parse_timeout_ms(word: &[u8]) -> Result<u64, Reply> {
    let timeout = parse_integer(word).ok_or(Reply::error(
        "ERR timeout is not an integer or out of range",
    ))?;
    u64::try_from(timeout).map_err(|_| Reply::error("ERR timeout is negative"))
}

/// How many replicas have a connection's acknowledged writes. That is the smallest W that can have been in force: a range
/// that has fewer replicas as yet acknowledges by fewer.
pub(super) fn stored_by(quorums: &Quorums, view: &View, ranges: &[RangeStatus]) -> u8 {
    let configured = match &view.map {
        // Fewer than three nodes hold one replica that counts, whatever N is.
        Some(map) if map.members.len() >= usize::from(map.quorum.replicas()) => {
            map.quorum.acknowledge()
        }
        _ => 1,
    };
    let everywhere = ranges.iter().map(|range| range.w).min();
    let everywhere = everywhere.map_or(configured, |least| least.min(configured));
    let asked = quorums.stored_by.unwrap_or(quorums.consistency.w);
    everywhere.max(asked).max(1)
}

/// How long a request that can do without waits for the replica on this node to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// In standalone mode, waits until the replica here has applied all acknowledged writes, unless that takes long.
pub async fn catch_up_briefly<H: Host>(host: &H) {
    if host.has_replica(0) {
        let _current = timeout(host, CATCH_UP_TIMEOUT, host.await_applied(0)).await;
    }
}

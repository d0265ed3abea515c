//! The client side of a request, for every kind of simulated client: sending it, tracking it until its reply arrives or its
//! connection breaks, and translating the reply for the checkers.
//!
//! This module never retries. Retries and the choice of a node are left to the caller.

use bytes::Bytes;

use super::checkers::{Key, Op, Outcome, Reply as OpReply, Ttl, Value};
use super::cluster::{Cluster, Controller};
use super::output::{Node, Output};
use trilith_cluster::ring::RangeId;
use trilith_redis::Mode;
use trilith_redis::command::{Command, Reply};
use trilith_store::MaybeSend;
use trilith_store::sorted::SortedMap;

/// The length of one list element. Lists are strings that grow by APPEND.
pub(super) const ELEMENT_BYTES: usize = 8;

/// A request to the machine with the given index. `context` belongs to the caller.
pub(super) struct Request<T> {
    pub(super) id: u64,
    pub(super) machine: usize,
    pub(super) context: T,
}

pub(super) struct Requests<T> {
    pub(super) in_flight: SortedMap<u64, Request<T>>,
    last_id: u64,
}

impl<T> Requests<T> {
    pub(super) fn new() -> Self {
        let in_flight = SortedMap::new();
        Self {
            in_flight,
            last_id: 0,
        }
    }

    /// Creates a request with a new id, without sending it.
    pub(super) fn create(&mut self, machine: usize, context: T) -> Request<T> {
        self.last_id += 1;
        let id = self.last_id;
        Request {
            id,
            machine,
            context,
        }
    }

    /// Executes a request on its node, which must be running. The reply is reported as [`Output::Replied`].
    pub(super) fn send<F>(
        &mut self,
        cluster: &Cluster<impl Controller>,
        request: Request<T>,
        execute: impl FnOnce(Node) -> F,
    ) where
        F: Future<Output = Reply> + MaybeSend + 'static,
    {
        let id = request.id;
        cluster.call(request.machine, |node| {
            let reply = execute(node);
            async move { Output::Replied(id, reply.await) }
        });
        self.in_flight.insert(id, request);
    }

    /// Removes and returns the open requests to a machine whose connections break.
    pub(super) fn disconnect(
        &mut self,
        machine: usize,
    ) -> impl Iterator<Item = Request<T>> + use<T> {
        let broken = self.in_flight.extract_if(|_, open| open.machine == machine);
        broken.into_iter().map(|(_, request)| request)
    }
}

/// Returns the range of a command's first key.
pub(super) fn range_of(command: &Command, mode: Mode) -> Option<RangeId> {
    Some(mode.range_of(command.keys().next()?))
}

/// Returns the reply if the request succeeded, and otherwise its outcome: `Failed` or `Unknown`. `reply` is `None` if the
/// request was sent but got no reply.
pub(super) fn classify(is_write: bool, reply: Option<&Reply>) -> Result<&Reply, Outcome> {
    match reply {
        Some(reply) if !reply.is_error() => Ok(reply),
        _ if is_write && reply.is_none_or(is_unknown) => Err(Outcome::Unknown),
        _ => Err(Outcome::Failed),
    }
}

/// Whether a reply reports that the outcome of a write is unknown.
pub(super) fn is_unknown(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(text) if text.starts_with("UNKNOWN"))
}

/// Translates replies into the checkers' types. Each method returns `None` for an unexpected reply.
pub(super) trait Decoder {
    /// Decodes the stored value of a key.
    fn decode_value(&mut self, key: Key, bytes: &Bytes) -> Option<Value>;

    /// Decodes the reply to a GET. The inner option is `None` if the key does not exist.
    fn decode_get(&mut self, key: Key, reply: &Reply) -> Option<Option<Value>> {
        match reply {
            Reply::Null => Some(None),
            Reply::Bulk(bytes) => self.decode_value(key, bytes).map(Some),
            _ => None,
        }
    }

    /// Decodes the reply to an operation on a single key.
    fn decode(&mut self, op: &Op, reply: &Reply) -> Option<OpReply> {
        Some(match (op, reply) {
            (Op::Set(..) | Op::SetWithTtl { .. }, Reply::Simple(_)) => OpReply::Done,
            (Op::Get(key), reply) => OpReply::Value(self.decode_get(*key, reply)?),
            (Op::Incr(_), Reply::Int(count)) => OpReply::Count(*count),
            (Op::Append(..), Reply::Int(len)) => {
                OpReply::Length(u64::try_from(*len).ok()? / ELEMENT_BYTES as u64)
            }
            (Op::Cas { .. }, Reply::Int(swapped)) => OpReply::Swapped(*swapped == 1),
            (Op::Delete(_), Reply::Int(removed)) => OpReply::Existed(*removed == 1),
            (Op::Ttl(_), Reply::Int(-2)) => OpReply::Ttl(Ttl::Missing),
            (Op::Ttl(_), Reply::Int(-1)) => OpReply::Ttl(Ttl::NoExpiry),
            (Op::Ttl(_), Reply::Int(left)) => {
                OpReply::Ttl(Ttl::RemainingMs(u64::try_from(*left).ok()?))
            }
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_write_can_have_an_unknown_outcome() {
        let (unknown, rejected) = (Reply::error("UNKNOWN outcome"), Reply::error("TRYAGAIN"));
        for reply in [None, Some(&unknown)] {
            assert_eq!(classify(true, reply), Err(Outcome::Unknown));
            assert_eq!(classify(false, reply), Err(Outcome::Failed));
        }
        assert_eq!(classify(true, Some(&rejected)), Err(Outcome::Failed));
        assert_eq!(classify(true, Some(&Reply::OK)), Ok(&Reply::OK));
    }
}

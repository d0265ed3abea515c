//! The meta range's state machine, whose state is the cluster map.

use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::map::ClusterMap;
use super::proposal::Proposal;
use crate::ring::entry::{Content, Entry};
use trilith_redis::command::Reply;
use trilith_store::{Error, Result};

/// Encodes a proposal as an entry's payload.
pub fn encode_proposal(proposal: &Proposal) -> Bytes {
    let encoded = postcard::to_allocvec(proposal);
    Bytes::from(encoded.expect("a proposal is always serializable"))
}

/// Encodes a cluster map as the meta range's state.
pub fn encode_map(map: &ClusterMap) -> Bytes {
    let encoded = postcard::to_allocvec(map);
    Bytes::from(encoded.expect("a cluster map is always serializable"))
}

/// Decodes the cluster map from the meta range's state; `None` before bootstrap.
///
/// # Errors
///
/// `Corrupt` if the state cannot be decoded.
pub fn decode_map(state: &[u8]) -> Result<Option<ClusterMap>> {
    if state.is_empty() {
        return Ok(None);
    }
    decode(state).map(Some).map_err(|error| {
        let detail = format!("cannot decode it: {error}");
        Error::corrupt("reading the cluster map", detail)
    })
}

/// Decodes a cluster map, or a value that ends in one. Maps written before users were introduced lack the trailing user
/// count, which is taken as 0.
fn decode<T: DeserializeOwned>(bytes: &[u8]) -> postcard::Result<T> {
    postcard::from_bytes(bytes)
        .or_else(|error| postcard::from_bytes(&[bytes, &[0]].concat()).map_err(|_| error))
}

/// Applies an entry, and returns the new state and the reply: the map's version, or the reason for a rejection.
///
/// # Errors
///
/// `Corrupt` if the state cannot be decoded.
pub fn apply_entry(state: Option<Bytes>, entry: &Entry) -> Result<(Bytes, Reply)> {
    let before = decode_map(state.as_deref().unwrap_or_default())?;
    let proposal = match &entry.content {
        Content::Command(payload) => decode(payload).ok(),
        Content::NoOp | Content::Configuration(_) => None,
    };
    let (map, reply) = match (before, proposal) {
        (None, Some(Proposal::Bootstrap(map))) => (*map, Reply::OK),
        // Nothing here may fail: an entry must have the same effect on every replica.
        (None, _) => {
            let reply = Reply::error("ERR the cluster map does not exist yet");
            return Ok((Bytes::new(), reply));
        }
        (Some(map), None) => (map, Reply::error("ERR malformed change to the cluster map")),
        (Some(mut map), Some(proposal)) => {
            let reply = match map.apply(&proposal) {
                Ok(()) => Reply::Int(i64::try_from(map.version).unwrap_or(i64::MAX)),
                Err(error) => Reply::Error(format!("ERR {error}").into()),
            };
            (map, reply)
        }
    };
    Ok((encode_map(&map), reply))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::meta::OLDEST_SEMANTICS;
    use crate::ring::{NodeId, Quorum};

    fn entry(proposal: &Proposal) -> Entry {
        Entry {
            term: 1,
            index: 1,
            time_ms: 0,
            seed: 0,
            content: Content::Command(encode_proposal(proposal)),
        }
    }

    #[test]
    fn bootstrap_is_idempotent_and_every_proposal_gets_a_reply() {
        let map = ClusterMap::single_node(NodeId(1), "1:6379".into(), "a".into(), Quorum::SINGLE);
        let bootstrap = entry(&Proposal::Bootstrap(Box::new(map.clone())));
        let (state, reply) = apply_entry(None, &bootstrap).unwrap();
        assert_eq!((decode_map(&state).unwrap(), reply), (Some(map), Reply::OK));
        let join = Proposal::join(NodeId(2), "2:6379".into(), "a".into());
        let (state, reply) = apply_entry(Some(state), &entry(&join)).unwrap();
        assert_eq!(reply, Reply::Int(2));
        let (again, _) = apply_entry(Some(state.clone()), &bootstrap).unwrap();
        assert_eq!(again, state);
        let (after, reply) =
            apply_entry(Some(state.clone()), &entry(&Proposal::Remove(NodeId(9)))).unwrap();
        assert!(after == state && matches!(reply, Reply::Error(_)));
    }

    #[test]
    fn legacy_map_without_users_is_decoded() {
        let mut map =
            ClusterMap::single_node(NodeId(1), "1:6379".into(), "a".into(), Quorum::SINGLE);
        // At this semantics version, the encoded map ends with the user count.
        map.semantics = OLDEST_SEMANTICS;
        let state = postcard::to_allocvec(&map).unwrap();
        let (count, older) = state.split_last().unwrap();
        assert_eq!((*count, decode_map(older).unwrap()), (0, Some(map.clone())));
        let bootstrap = Proposal::Bootstrap(Box::new(map));
        let encoded = encode_proposal(&bootstrap);
        assert_eq!(decode(&encoded[..encoded.len() - 1]), Ok(bootstrap));
        assert!(decode_map(&older[..older.len() - 1]).is_err());
    }

    #[test]
    fn proposal_before_bootstrap_is_rejected() {
        let join = Proposal::join(NodeId(2), "2:6379".into(), "a".into());
        let (state, reply) = apply_entry(None, &entry(&join)).unwrap();
        assert_eq!(decode_map(&state).unwrap(), None);
        assert!(matches!(reply, Reply::Error(_)));
    }
}

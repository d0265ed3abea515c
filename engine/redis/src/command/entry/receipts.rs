//! Receipts identify the forwarded requests that a log entry executes. They have no effect on the state. A node that gets
//! no response from the leader finds the outcome of its request in its own replica's log.
//!
//! ```text
//! payload   12 · receipts bytes · payload
//! receipt   origin u64 · request u64 · result bytes
//! ```

use bytes::Bytes;

use trilith_store::codec::{Decoder, put_bytes};

const RECEIPTS: u8 = 12;

/// Identifies one forwarded request in an entry, with its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt<'a> {
    /// The node that forwarded the request.
    pub origin: u64,
    /// The request's ID on that node.
    pub request: u64,
    /// The request's result, such as the replies of scripts. Empty if the result is the reply to the entry's command.
    pub result: &'a [u8],
}

impl Receipt<'_> {
    /// Appends this receipt to the encoded receipts of an entry.
    pub fn encode(&self, receipts: &mut Vec<u8>) {
        receipts.extend_from_slice(&self.origin.to_le_bytes());
        receipts.extend_from_slice(&self.request.to_le_bytes());
        put_bytes(receipts, self.result);
    }
}

/// Prefixes a payload with [encoded](Receipt::encode) receipts. Requires semantics 4.
pub fn with_receipts(receipts: &[u8], payload: &[u8]) -> Bytes {
    let mut out = Vec::with_capacity(receipts.len() + payload.len() + 6);
    out.push(RECEIPTS);
    put_bytes(&mut out, receipts);
    out.extend_from_slice(payload);
    out.into()
}

/// The receipts of a payload, if it has any.
pub fn receipts_in(payload: &[u8]) -> impl Iterator<Item = Receipt<'_>> {
    let mut decoder = Decoder::new(split(payload).0);
    std::iter::from_fn(move || {
        Some(Receipt {
            origin: decoder.u64()?,
            request: decoder.u64()?,
            result: decoder.bytes()?,
        })
    })
}

/// Splits a payload into its receipts and the rest. The rest is empty if the payload is malformed.
#[inline]
pub(crate) fn split(payload: &[u8]) -> (&[u8], &[u8]) {
    let [RECEIPTS, rest @ ..] = payload else {
        return (&[], payload);
    };
    let mut decoder = Decoder::new(rest);
    match decoder.bytes() {
        Some(receipts) => (receipts, decoder.rest()),
        None => (&[], &[]),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::testing::parse;
    use crate::command::{command_in, command_payload};

    #[test]
    fn receipts_round_trip_and_leave_the_command_as_it_is() {
        let command = parse("RPUSH k a").unwrap();
        let plain = command_payload(&command);
        let receipts = [&b""[..], b"replies"].map(|result| Receipt {
            origin: u64::MAX,
            request: 7,
            result,
        });
        let mut encoded = Vec::new();
        for receipt in &receipts {
            receipt.encode(&mut encoded);
        }
        let payload = with_receipts(&encoded, &plain);
        assert_eq!(receipts_in(&payload).collect::<Vec<_>>(), receipts);
        assert_eq!(command_in(&payload), Some(command));
        assert_eq!(receipts_in(&plain).count(), 0);
        for len in 0..payload.len() {
            assert_eq!(command_in(&payload.slice(..len)), None, "cut at {len}");
        }
    }
}

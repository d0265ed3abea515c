//! The author of a write, so that a client with `CLIENT TRACKING ... NOLOOP` is not notified of its own changes.
//!
//! The client's node detects changes by applying the log, so the author must be in the entry. It has no effect on the
//! state. An entry of effects can have several authors, which are recorded among its
//! [events](crate::command::keyspace::events).
//!
//! ```text
//! payload   20 · author u64 · payload      within the receipts, if there are any
//! ```

use std::num::NonZeroU64;

use bytes::Bytes;

use super::receipts;

const AUTHOR_TAG: u8 = 20;

/// A random number that identifies a connection across nodes and restarts. Allowed in log entries from semantics 4 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Author(NonZeroU64);

impl Author {
    /// Creates an author from its number, or returns `None` for 0.
    pub fn new(number: u64) -> Option<Self> {
        NonZeroU64::new(number).map(Self)
    }

    /// The inverse of [`new`](Self::new).
    pub fn number(author: Option<Self>) -> u64 {
        author.map_or(0, |author| author.0.get())
    }

    /// Prefixes a command's payload with the author, if there is one.
    #[inline]
    pub fn attach(author: Option<Self>, payload: Bytes) -> Bytes {
        match author {
            None => payload,
            Some(Self(number)) => [&[AUTHOR_TAG][..], &number.get().to_le_bytes(), &payload]
                .concat()
                .into(),
        }
    }
}

/// Splits a payload into its author and the rest, without the receipts.
#[inline]
pub(crate) fn split(payload: &[u8]) -> (Option<Author>, &[u8]) {
    let payload = receipts::split(payload).1;
    if let [AUTHOR_TAG, rest @ ..] = payload
        && let Some((number, rest)) = rest.split_first_chunk()
    {
        return (Author::new(u64::from_le_bytes(*number)), rest);
    }
    (None, payload)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::testing::parse;
    use crate::command::{command_in, command_payload, with_receipts};

    #[test]
    fn author_and_command_round_trip_and_truncated_payloads_are_rejected() {
        let (author, command) = (Author::new(7), parse("SET k v").unwrap());
        let plain = Author::attach(author, command_payload(&command));
        for payload in [with_receipts(&[], &plain), plain] {
            assert_eq!(split(&payload).0, author);
            assert_eq!(command_in(&payload).as_ref(), Some(&command));
            for len in 0..payload.len() {
                assert_eq!(command_in(&payload.slice(..len)), None);
            }
        }
    }
}

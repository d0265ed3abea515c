//! The author of a write, so that a client with `CLIENT TRACKING ... NOLOOP` is not notified of its own changes.
//!
//! The client's node learns of changes by applying the log, so the author has to be in the entry. It has no effect on
//! the state. Entries of effects can have several authors, which are marked among their [events](super::events).
//!
//! ```text
//! payload   20 · author u64 · payload      within the receipts, if there are any
//! ```

use std::num::NonZeroU64;

use bytes::Bytes;

use super::receipts;

const AUTHORED: u8 = 20;

/// A random number that identifies a connection across nodes and restarts. Entries may have one from semantics 4 on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Author(NonZeroU64);

impl Author {
    /// The author with this number; 0 stands for none.
    pub fn new(number: u64) -> Option<Self> {
        NonZeroU64::new(number).map(Self)
    }

    /// The inverse of [`new`](Self::new).
    pub fn number(author: Option<Self>) -> u64 {
        author.map_or(0, |author| author.0.get())
    }

    /// Adds the author, if there is one, to the payload of a command.
    #[inline]
    pub fn attach(author: Option<Self>, payload: Bytes) -> Bytes {
        match author {
            None => payload,
            Some(Self(number)) => [&[AUTHORED][..], &number.get().to_le_bytes(), &payload]
                .concat()
                .into(),
        }
    }
}

/// Splits a payload into its author and the rest, without the receipts.
#[inline]
pub(super) fn split(payload: &[u8]) -> (Option<Author>, &[u8]) {
    let payload = receipts::split(payload).1;
    if let [AUTHORED, rest @ ..] = payload
        && let Some((number, rest)) = rest.split_first_chunk()
    {
        return (Author::new(u64::from_le_bytes(*number)), rest);
    }
    (None, payload)
}

#[cfg(test)]
mod tests {
    use super::super::testing::parse;
    use super::super::{command_in, command_payload, with_receipts};
    use super::*;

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

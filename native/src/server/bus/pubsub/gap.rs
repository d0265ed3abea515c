//! Gaps of dropped Pub/Sub messages, and the frame that reports them to the receiver.
//!
//! ```text
//! resume    stream u64 | number of the next message u64 | age of the newest dropped message in ms u64 |
//!           flags u8: 1, any channel may have lost messages | channels that have
//! channel   encoded as a message without a body
//! ```

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes};

use super::{put_channel, take_channel};

/// The limit on the encoded channel names of a gap. A larger gap covers all channels.
const MAX_NAMES_BYTES: usize = 64 << 10;

const ANY_CHANNEL: u8 = 1;

/// The Pub/Sub channels on which messages were dropped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Gap {
    channels: BTreeSet<(Bytes, bool)>,
    /// The encoded size of `channels`.
    bytes: usize,
    covers_all: bool,
}

impl Gap {
    /// Each affected channel's name and whether it is a shard channel, or `None` if there were too many to list.
    pub fn channels(&self) -> Option<&BTreeSet<(Bytes, bool)>> {
        (!self.covers_all).then_some(&self.channels)
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.covers_all && self.channels.is_empty()
    }

    pub(super) fn add(&mut self, channel: &[u8], is_shard: bool) {
        // Copy the name, so that the message's buffer can be freed.
        if !self.covers_all
            && self
                .channels
                .insert((Bytes::copy_from_slice(channel), is_shard))
        {
            self.bytes += size_of::<u32>() + channel.len();
        }
        if self.bytes > MAX_NAMES_BYTES {
            self.channels.clear();
            self.covers_all = true;
        }
    }
}

/// The frame that announces the next message's number: at the start of a connection, and after messages were dropped.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Resume {
    /// Distinguishes this sequence of numbers from that of an earlier process.
    pub(super) stream: u64,
    pub(super) next: u64,
    /// How long ago the newest message of the gap was published.
    pub(super) age: Duration,
    /// Covers every dropped message that the receiver has not acknowledged.
    pub(super) gap: Gap,
}

impl Resume {
    pub(super) fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        out.put_u64_le(self.stream);
        out.put_u64_le(self.next);
        out.put_u64_le(self.age.as_millis() as u64);
        out.put_u8(if self.gap.covers_all { ANY_CHANNEL } else { 0 });
        for (channel, is_shard) in &self.gap.channels {
            put_channel(&mut out, channel, *is_shard);
        }
        out.into()
    }

    pub(super) fn decode(mut payload: Bytes) -> Option<Self> {
        let mut resume = Self {
            stream: payload.try_get_u64_le().ok()?,
            next: payload.try_get_u64_le().ok()?,
            age: Duration::from_millis(payload.try_get_u64_le().ok()?),
            gap: Gap {
                covers_all: payload.try_get_u8().ok()? & ANY_CHANNEL != 0,
                ..Gap::default()
            },
        };
        while !payload.is_empty() {
            let (channel, is_shard) = take_channel(&mut payload)?;
            resume.gap.add(&channel, is_shard);
        }
        Some(resume)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_round_trips_and_covers_all_channels_once_it_is_large() {
        let mut resume = Resume {
            stream: 7,
            next: 9,
            age: Duration::from_millis(11),
            gap: Gap::default(),
        };
        for (channel, listed) in [
            (&b"news"[..], Some(1)),
            (b"news", Some(1)),
            (b"", Some(2)),
            (&[0; MAX_NAMES_BYTES], None),
            (b"more", None),
        ] {
            resume.gap.add(channel, true);
            let decoded = Resume::decode(resume.encode()).unwrap();
            assert_eq!(decoded.gap.channels().map(BTreeSet::len), listed);
            assert_eq!(decoded.encode(), resume.encode());
            assert_eq!(Resume::decode(resume.encode().slice(..24)), None);
        }
    }
}

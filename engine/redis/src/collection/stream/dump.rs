//! Serialises a stream as an RDB value of type 19, a bounded part at a time.

use super::super::{Chunks, Collection, Corrupt, page_len};
use super::{Consumer, Group, Stream};
use crate::archive::rdb::put_length;
use crate::archive::rdb::stream::{BackLength, MAX_BLOCK_BYTES, MAX_BLOCK_ENTRIES, encode};
use trilith_store::abort::Abort;

/// The maximum number of pending entries to write in one call.
const MAX_PENDING_PER_PART: u64 = 1000;

/// The next part to write. A variant's number is the starting rank.
#[derive(Clone, Copy, Default)]
enum NextPart {
    #[default]
    Start,
    Entries(u64),
    Group,
    Pending(u64),
    Consumer,
    Owned(u64),
}

/// The progress of serialising a stream, which must not change meanwhile.
#[derive(Default)]
pub struct Dump {
    /// The listpack back-length encoding that the server loading the dump requires.
    pub back_length: BackLength,
    next: NextPart,
    group: Group,
    /// The rank of the group after `group`.
    next_group: u64,
    consumer: Consumer,
    /// The rank of the consumer after `consumer`.
    next_consumer: u64,
}

impl Dump {
    /// Appends the next part, and returns whether more may follow. An aborted call can be retried.
    pub fn next(
        &mut self,
        stream: &Stream,
        chunks: &dyn Chunks,
        out: &mut Vec<u8>,
    ) -> Result<bool, Abort> {
        self.next = match self.next {
            NextPart::Start => {
                put_length(out, stream.len().div_ceil(listpack_len(stream)));
                NextPart::Entries(0)
            }
            NextPart::Entries(rank) => put_entries(stream, chunks, rank, self.back_length, out)?,
            NextPart::Group if self.next_group == stream.groups_len() => return Ok(false),
            NextPart::Group => self.begin_group(stream, chunks, out)?,
            NextPart::Pending(rank) if rank < self.group.pending_len() => {
                let ranks = rank..rank + MAX_PENDING_PER_PART;
                for pending in stream.pending_range(chunks, &self.group, None, ranks)? {
                    encode::delivery(out, pending.delivery);
                }
                NextPart::Pending(rank + MAX_PENDING_PER_PART)
            }
            NextPart::Pending(_) => {
                put_length(out, self.group.consumers_len());
                NextPart::Consumer
            }
            NextPart::Consumer if self.next_consumer == self.group.consumers_len() => {
                NextPart::Group
            }
            NextPart::Consumer => self.begin_consumer(stream, chunks, out)?,
            NextPart::Owned(rank) if rank < self.consumer.pending_len() => {
                let ranks = rank..rank + MAX_PENDING_PER_PART;
                for id in stream.owned_ids(chunks, &self.consumer, ranks)? {
                    out.extend_from_slice(&id.to_bytes());
                }
                NextPart::Owned(rank + MAX_PENDING_PER_PART)
            }
            NextPart::Owned(_) => NextPart::Consumer,
        };
        Ok(true)
    }

    fn begin_group(
        &mut self,
        stream: &Stream,
        chunks: &dyn Chunks,
        out: &mut Vec<u8>,
    ) -> Result<NextPart, Abort> {
        let rank = self.next_group;
        let mut found = stream.groups(chunks, rank..rank + 1)?;
        self.group = found.pop().ok_or(Corrupt)?;
        self.next_group += 1;
        self.next_consumer = 0;
        encode::group(out, &self.group.name, self.group.position);
        put_length(out, self.group.pending_len());
        Ok(NextPart::Pending(0))
    }

    fn begin_consumer(
        &mut self,
        stream: &Stream,
        chunks: &dyn Chunks,
        out: &mut Vec<u8>,
    ) -> Result<NextPart, Abort> {
        let rank = self.next_consumer;
        let mut found = stream.consumers(chunks, &self.group, rank..rank + 1)?;
        self.consumer = found.pop().ok_or(Corrupt)?;
        self.next_consumer += 1;
        encode::consumer(out, &self.consumer.name, self.consumer.activity.seen_ms);
        put_length(out, self.consumer.pending_len());
        Ok(NextPart::Owned(0))
    }
}

/// Appends a page of listpacks, followed by the counters after the last page.
fn put_entries(
    stream: &Stream,
    chunks: &dyn Chunks,
    rank: u64,
    back_length: BackLength,
    out: &mut Vec<u8>,
) -> Result<NextPart, Abort> {
    let len = listpack_len(stream);
    let end = rank + page_len(stream.bytes(), stream.len()).next_multiple_of(len);
    for entries in stream.range(chunks, rank..end)?.chunks(len as usize) {
        encode::listpack(out, entries, back_length);
    }
    if end < stream.len() {
        return Ok(NextPart::Entries(end));
    }
    encode::counters(out, stream.counters, stream.first_id, stream.len());
    put_length(out, stream.groups_len());
    Ok(NextPart::Group)
}

/// The number of entries per listpack. It is derived from the mean entry size, because the listpack count is written first.
fn listpack_len(stream: &Stream) -> u64 {
    let entries_per_block = stream.len().saturating_mul(MAX_BLOCK_BYTES) / stream.bytes().max(1);
    entries_per_block.clamp(1, MAX_BLOCK_ENTRIES)
}

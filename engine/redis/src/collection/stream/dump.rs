//! Writes a stream as an RDB value of type 19, a bounded part at a time.

use super::super::{Collection, Damaged, Nodes, page_len};
use super::{Consumer, Group, Stream};
use crate::archive::rdb::put_length;
use crate::archive::rdb::stream::{BackLength, MAX_BLOCK_BYTES, MAX_BLOCK_ENTRIES, encode};
use trilith_store::abort::Abort;

/// The most pending entries in a part.
const PART_PENDING: u64 = 1000;

/// The part that comes next. A number is the rank at which it begins.
#[derive(Clone, Copy, Default)]
enum Next {
    #[default]
    Start,
    Entries(u64),
    Group,
    Pending(u64),
    Consumer,
    Owned(u64),
}

/// The position of a dump in a stream that does not change.
#[derive(Default)]
pub struct Dump {
    /// The form that the server which loads the dump requires.
    pub back_length: BackLength,
    next: Next,
    group: Group,
    groups_begun: u64,
    consumer: Consumer,
    consumers_begun: u64,
}

impl Dump {
    /// Appends the next part, and returns whether more may follow. After a halt the call can be repeated.
    pub fn next(
        &mut self,
        stream: &Stream,
        nodes: &dyn Nodes,
        out: &mut Vec<u8>,
    ) -> Result<bool, Abort> {
        self.next = match self.next {
            Next::Start => {
                put_length(out, stream.len().div_ceil(listpack_len(stream)));
                Next::Entries(0)
            }
            Next::Entries(rank) => entries(stream, nodes, rank, self.back_length, out)?,
            Next::Group if self.groups_begun == stream.groups_len() => return Ok(false),
            Next::Group => self.begin_group(stream, nodes, out)?,
            Next::Pending(rank) if rank < self.group.pending_len() => {
                for pending in
                    stream.pending_range(nodes, &self.group, None, rank..rank + PART_PENDING)?
                {
                    encode::delivery(out, pending.delivery);
                }
                Next::Pending(rank + PART_PENDING)
            }
            Next::Pending(_) => {
                put_length(out, self.group.consumers_len());
                Next::Consumer
            }
            Next::Consumer if self.consumers_begun == self.group.consumers_len() => Next::Group,
            Next::Consumer => self.begin_consumer(stream, nodes, out)?,
            Next::Owned(rank) if rank < self.consumer.pending_len() => {
                for id in stream.owned(nodes, &self.consumer, rank..rank + PART_PENDING)? {
                    out.extend_from_slice(&id.to_bytes());
                }
                Next::Owned(rank + PART_PENDING)
            }
            Next::Owned(_) => Next::Consumer,
        };
        Ok(true)
    }

    fn begin_group(
        &mut self,
        stream: &Stream,
        nodes: &dyn Nodes,
        out: &mut Vec<u8>,
    ) -> Result<Next, Abort> {
        let rank = self.groups_begun;
        self.group = stream.groups(nodes, rank..rank + 1)?.pop().ok_or(Damaged)?;
        self.groups_begun += 1;
        self.consumers_begun = 0;
        encode::group(out, &self.group.name, self.group.position);
        put_length(out, self.group.pending_len());
        Ok(Next::Pending(0))
    }

    fn begin_consumer(
        &mut self,
        stream: &Stream,
        nodes: &dyn Nodes,
        out: &mut Vec<u8>,
    ) -> Result<Next, Abort> {
        let rank = self.consumers_begun;
        let mut found = stream.consumers(nodes, &self.group, rank..rank + 1)?;
        self.consumer = found.pop().ok_or(Damaged)?;
        self.consumers_begun += 1;
        encode::consumer(out, &self.consumer.name, self.consumer.activity.seen_ms);
        put_length(out, self.consumer.pending_len());
        Ok(Next::Owned(0))
    }
}

/// Appends some listpacks, and after the last of them the counters.
fn entries(
    stream: &Stream,
    nodes: &dyn Nodes,
    rank: u64,
    form: BackLength,
    out: &mut Vec<u8>,
) -> Result<Next, Abort> {
    let len = listpack_len(stream);
    let end = rank + page_len(stream.bytes(), stream.len()).next_multiple_of(len);
    for entries in stream.range(nodes, rank..end)?.chunks(len as usize) {
        encode::listpack(out, entries, form);
    }
    if end < stream.len() {
        return Ok(Next::Entries(end));
    }
    encode::counters(out, stream.counters, stream.first_id, stream.len());
    put_length(out, stream.groups_len());
    Ok(Next::Group)
}

/// The number of entries in a listpack. It follows from their mean size, as the number of listpacks is written first.
fn listpack_len(stream: &Stream) -> u64 {
    let fitting = stream.len().saturating_mul(MAX_BLOCK_BYTES) / stream.bytes().max(1);
    fitting.clamp(1, MAX_BLOCK_ENTRIES)
}

//! Encodes a reply with [long](super::long) parts, a page at a time.

use trilith_store::{Error, ErrorKind, Result};

use crate::command::{Encoder, LongReply, Reply, Shape};

/// A reply that is being encoded.
pub struct ReplyStream {
    /// The parts that remain to be encoded, last part first.
    remaining: Vec<Part>,
    /// The rest of the current page of deferred reads.
    deferred: std::vec::IntoIter<Reply>,
    /// The memory used by `remaining` and `deferred`.
    buffered_bytes: usize,
}

enum Part {
    Reply(Reply),
    Key(Reply),
    /// A long reply whose header has been written.
    Pages(LongReply),
}

impl ReplyStream {
    pub fn new(reply: Reply) -> Self {
        Self {
            buffered_bytes: reply.memory_bytes(),
            remaining: vec![Part::Reply(reply)],
            deferred: Vec::new().into_iter(),
        }
    }

    pub fn is_done(&self) -> bool {
        self.remaining.is_empty()
    }

    /// The memory used by parts that have been read but not yet encoded.
    pub fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }

    /// Encodes the next parts, reading at most one page.
    ///
    /// # Errors
    /// If a page cannot be read. Its header has already been written, so the caller must close the connection.
    pub async fn write_some(&mut self, out: &mut Encoder<'_>) -> Result<()> {
        while let Some(part) = self.remaining.pop() {
            match part {
                Part::Reply(Reply::Long(long)) if long.shape == Shape::Deferred => {
                    match self.deferred.next() {
                        Some(reply) => self.begin(reply, out),
                        None => return self.read_deferred(long).await,
                    }
                }
                Part::Reply(reply) => self.begin(reply, out),
                Part::Key(key) => {
                    self.buffered_bytes -= key.memory_bytes();
                    out.key(&key);
                }
                Part::Pages(long) => return self.write_page(long, out).await,
            }
        }
        Ok(())
    }

    /// Writes a reply, or only its header if some elements are read in pages.
    fn begin(&mut self, reply: Reply, out: &mut Encoder<'_>) {
        match reply {
            Reply::Array(items) if reply.has_long() => {
                out.array_header(items.len());
                self.remaining
                    .extend(items.into_iter().rev().map(Part::Reply));
            }
            Reply::Keyed(pairs) => {
                out.keyed_header(pairs.len());
                for (key, value) in pairs.into_iter().rev() {
                    self.remaining.extend([Part::Reply(value), Part::Key(key)]);
                }
            }
            Reply::Long(long) => {
                // Its first page is encoded next.
                self.buffered_bytes -= long.pages.first_page_bytes() as usize;
                out.begin(long.shape, long.len);
                self.remaining.push(Part::Pages(long));
            }
            reply => {
                self.buffered_bytes -= reply.memory_bytes();
                out.reply(&reply);
            }
        }
    }

    async fn read_deferred(&mut self, long: LongReply) -> Result<()> {
        const CONTEXT: &str = "reading the replies of a transaction";
        let missing = || Error::new(ErrorKind::Failed, CONTEXT, "some are missing");
        let page = long.next().await?.ok_or_else(missing)?;
        self.buffered_bytes += page.iter().map(Reply::memory_bytes).sum::<usize>();
        self.deferred = page.into_iter();
        self.remaining.push(Part::Reply(Reply::Long(long)));
        Ok(())
    }

    async fn write_page(&mut self, long: LongReply, out: &mut Encoder<'_>) -> Result<()> {
        let Some(page) = long.next().await? else {
            if long.shape == Shape::Bulk {
                out.raw(b"\r\n");
            }
            return Ok(());
        };
        match long.shape {
            Shape::Pairs => page
                .chunks_exact(2)
                .for_each(|pair| out.pair(&pair[0], &pair[1])),
            Shape::Bulk => {
                for part in &page {
                    if let Reply::Bulk(bytes) = part {
                        out.raw(bytes);
                    }
                }
            }
            _ => page.iter().for_each(|item| out.reply(item)),
        }
        self.remaining.push(Part::Pages(long));
        Ok(())
    }
}

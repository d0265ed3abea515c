//! Encodes a reply with [long](super::long) parts, a page at a time.

use trilith_store::{Error, ErrorKind, Result};

use super::{Encoder, Long, Reply, Shape};

/// A reply that is being encoded.
pub struct ReplyStream {
    /// What is left of it, last part first.
    left: Vec<Part>,
    /// The rest of the current page of deferred reads.
    deferred: std::vec::IntoIter<Reply>,
    /// The memory of both.
    held_bytes: usize,
}

enum Part {
    Reply(Reply),
    Key(Reply),
    /// A long reply whose header has been written.
    Pages(Long),
}

impl ReplyStream {
    pub fn new(reply: Reply) -> Self {
        Self {
            held_bytes: reply.held_bytes(),
            left: vec![Part::Reply(reply)],
            deferred: Vec::new().into_iter(),
        }
    }

    pub fn is_done(&self) -> bool {
        self.left.is_empty()
    }

    /// The memory of the parts that have been read and are yet to be encoded.
    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// Encodes the next parts, and reads at most one page for that.
    ///
    /// # Errors
    /// A page cannot be read. A header has promised it, so the caller has to close the connection.
    pub async fn write_some(&mut self, out: &mut Encoder<'_>) -> Result<()> {
        while let Some(part) = self.left.pop() {
            match part {
                Part::Reply(Reply::Long(long)) if long.shape == Shape::Deferred => {
                    match self.deferred.next() {
                        Some(reply) => self.begin(reply, out),
                        None => return self.read_deferred(long).await,
                    }
                }
                Part::Reply(reply) => self.begin(reply, out),
                Part::Key(key) => {
                    self.held_bytes -= key.held_bytes();
                    out.key(&key);
                }
                Part::Pages(long) => return self.write_page(long, out).await,
            }
        }
        Ok(())
    }

    /// Writes a reply, or only its header if it has long parts.
    fn begin(&mut self, reply: Reply, out: &mut Encoder<'_>) {
        match reply {
            Reply::Array(items) if reply.has_long() => {
                out.array_header(items.len());
                self.left.extend(items.into_iter().rev().map(Part::Reply));
            }
            Reply::Keyed(pairs) => {
                out.keyed_header(pairs.len());
                for (key, value) in pairs.into_iter().rev() {
                    self.left.extend([Part::Reply(value), Part::Key(key)]);
                }
            }
            Reply::Long(long) => {
                // Its first page is encoded next.
                self.held_bytes -= long.pages.first_page_bytes() as usize;
                out.begin(long.shape, long.len);
                self.left.push(Part::Pages(long));
            }
            reply => {
                self.held_bytes -= reply.held_bytes();
                out.reply(&reply);
            }
        }
    }

    async fn read_deferred(&mut self, long: Long) -> Result<()> {
        let missing = || {
            Error::new(
                ErrorKind::Failed,
                "reading the replies of a transaction",
                "some are missing",
            )
        };
        let page = long.next().await?.ok_or_else(missing)?;
        self.held_bytes += page.iter().map(Reply::held_bytes).sum::<usize>();
        self.deferred = page.into_iter();
        self.left.push(Part::Reply(Reply::Long(long)));
        Ok(())
    }

    async fn write_page(&mut self, long: Long, out: &mut Encoder<'_>) -> Result<()> {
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
        self.left.push(Part::Pages(long));
        Ok(())
    }
}

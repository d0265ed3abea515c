//! Generates the commands that create the value of a [`Placeholder`], a page at a time.

use bytes::Bytes;
use trilith_store::abort::Abort;
use trilith_store::db::Pin;
use trilith_store::ranges::RangeDb;
use trilith_store::{Result, Runtime, Storage};

use crate::archive::StringCommands;
use crate::archive::aof::encode;
use crate::archive::rdb::Piece;
use crate::archive::rdb::stream::{DummyEntries, Id};
use crate::collection::{Chunks, Collection, Context, Page, ReadPages, Stream, Type, pages};
use crate::command::{CommandMachine, Placeholder};

type ReadIds = Box<dyn FnMut(&dyn Chunks) -> Result<Option<Vec<Id>>, Abort> + Send + Sync>;

/// A cursor that generates the commands for a pinned value.
pub(super) struct ValueCommands<S: Storage, R: Runtime> {
    key: Bytes,
    pin: Pin<S, R>,
    /// The pass that finds a stream's deleted pending entries, and the IDs found so far. It runs before the first page.
    deleted_pending: Option<(ReadIds, Vec<Id>)>,
    dummies: DummyEntries,
    /// `None` after the last page.
    next_page: Option<Box<dyn ReadPages>>,
    string: StringCommands,
}

impl<S: Storage, R: Runtime> ValueCommands<S, R> {
    pub fn new(placeholder: &Placeholder, pin: Pin<S, R>) -> Result<Self> {
        let (kind, record) = (placeholder.kind, &placeholder.record);
        let context = Context::in_namespace(placeholder.namespace);
        let mut deleted_pending = None;
        if kind == Type::Stream {
            let stream =
                Stream::open(context.clone(), record.clone()).map_err(Abort::into_error)?;
            deleted_pending = Some((Box::new(stream.deleted_pending()) as ReadIds, Vec::new()));
        }
        Ok(Self {
            key: placeholder.key.clone(),
            pin,
            deleted_pending,
            dummies: DummyEntries::default(),
            next_page: Some(pages(kind, context, record.clone()).map_err(Abort::into_error)?),
            string: StringCommands::default(),
        })
    }

    /// Does a bounded amount of work, and appends the resulting commands, if any. Returns false once the value is complete.
    pub async fn put_next(
        &mut self,
        db: &RangeDb<S, R, CommandMachine>,
        out: &mut Vec<u8>,
    ) -> Result<bool> {
        let mut chunks = db.reader(self.pin.seq());
        if let Some((read, ids)) = &mut self.deleted_pending {
            if let Some(more) = chunks.run(|chunks| read(chunks)).await? {
                ids.extend(more);
                db.context().runtime().let_others_go().await;
                return Ok(true);
            }
            self.dummies = DummyEntries::new(std::mem::take(ids));
            self.deleted_pending = None;
        }
        let commands = match (self.dummies.pop(), &mut self.next_page) {
            (Some(piece), _) => piece.commands(&self.key),
            (None, Some(read)) => {
                let page = chunks.run(|chunks| read(chunks)).await?;
                self.commands_of(page)
            }
            (None, None) => return Ok(false),
        };
        for args in commands {
            encode::command(out, &args);
        }
        Ok(true)
    }

    fn commands_of(&mut self, page: Option<Page>) -> Vec<Vec<Bytes>> {
        match page {
            Some(Page::Bytes(part)) => self.string.commands(&self.key, Some(&part)),
            Some(Page::Elements(Piece::Stream(piece))) => {
                self.dummies.push(piece);
                Vec::new()
            }
            Some(Page::Elements(piece)) => piece.commands(&self.key),
            None => {
                self.next_page = None;
                self.dummies.finish();
                self.string.commands(&self.key, None)
            }
        }
    }
}

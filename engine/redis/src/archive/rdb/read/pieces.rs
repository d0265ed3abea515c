//! Reads the elements of a collection in a file. A program that never asks for them has none of the decoders.

use super::super::decode::Decoder;
use super::super::{ElementDeadline, Piece, PieceSize, skip, stream};
use super::Reader;
use trilith_store::{Result, storage};

/// The pieces of one collection. The file can be read on once all of them have been.
pub struct Pieces<'a, R> {
    file: &'a mut Reader<R>,
    decoder: Option<Decoder>,
}

impl<R: storage::Reader> Reader<R> {
    /// The pieces of the collection that [`next`](Self::next) has just returned; none after any other item.
    pub fn pieces(&mut self) -> Pieces<'_, R> {
        let kind = self.collection.take();
        let decoder = kind
            .and_then(|kind| Some(Decoder::new(kind, self.pending.take()?, PieceSize::Bounded)));
        self.is_within_value |= decoder.is_some();
        Pieces {
            file: self,
            decoder,
        }
    }
}

impl<R: storage::Reader> Pieces<'_, R> {
    /// Adds [stand-ins](stream::StandIns) to the pieces of a stream. Call it before the first piece. It reads ahead, so
    /// the file has to allow reads at any offset.
    ///
    /// # Errors
    /// As [`Reader::next`].
    pub async fn add_stand_ins(&mut self) -> Result<()> {
        let Some(Decoder::Stream(decoder)) = &mut self.decoder else {
            return Ok(());
        };
        let (mut window, mut ahead) = (self.file.window.fork(), decoder.restarted());
        let mut ids = Vec::new();
        while !ahead.is_done() {
            let piece = skip::taken(&mut window, |scan| ahead.step(scan)).await?;
            ids.extend(piece.iter().flat_map(stream::Piece::pending_ids));
        }
        decoder.add_stand_ins(ids);
        Ok(())
    }

    /// The next piece; `None` after the last.
    ///
    /// # Errors
    /// As [`Reader::next`].
    pub async fn next(&mut self) -> Result<Option<Piece>> {
        let Some(decoder) = &mut self.decoder else {
            return Ok(None);
        };
        let Reader {
            window,
            templates,
            failed,
            ..
        } = &mut *self.file;
        while !decoder.is_done() {
            let step = skip::taken(window, |scan| decoder.step(scan, templates)).await;
            if let Some(piece) = step.inspect_err(|error| *failed = Some(error.clone()))? {
                return Ok(Some(piece));
            }
        }
        self.file.is_within_value = false;
        Ok(None)
    }

    /// The members of the last piece that have deadlines of their own.
    pub fn deadlines(&self) -> &[ElementDeadline] {
        self.decoder.as_ref().map_or(&[], Decoder::deadlines)
    }

    /// Whether a set's member so far had a deadline of its own. Pieces lack these.
    pub fn has_deadlines(&self) -> bool {
        self.decoder.as_ref().is_some_and(Decoder::has_deadlines)
    }
}

//! Reads the elements of a collection from a file. A program that never requests them does not link the decoders.

use super::super::decode::Decoder;
use super::super::scan::Scanner;
use super::super::{ElementDeadline, Piece, PieceSize, skip, stream};
use super::Reader;
use trilith_store::{Result, storage};

/// Reads one collection in pieces. All pieces must be read before the reader can advance.
pub struct Pieces<'a, R> {
    file: &'a mut Reader<R>,
    decoder: Option<Decoder>,
}

impl<R: storage::Reader> Reader<R> {
    /// Returns the pieces of the collection that [`next`](Self::next) has just returned. Empty after any other item.
    pub fn pieces(&mut self) -> Pieces<'_, R> {
        let kind = self.collection.take();
        let decoder = kind.and_then(|kind| {
            let layout = self.unread_value.take()?;
            Some(Decoder::new(kind, layout, PieceSize::Bounded))
        });
        self.is_within_value |= decoder.is_some();
        Pieces {
            file: self,
            decoder,
        }
    }
}

impl<R: storage::Reader> Pieces<'_, R> {
    /// Adds [dummy entries](stream::DummyEntries) for a stream's deleted but pending messages. Call before reading the
    /// first piece. This reads ahead, so the file must support random access.
    ///
    /// # Errors
    /// The same as [`Reader::next`].
    pub async fn add_dummy_entries(&mut self) -> Result<()> {
        let Some(Decoder::Stream(decoder)) = &mut self.decoder else {
            return Ok(());
        };
        let (mut window, mut lookahead) = (self.file.window.fork(), decoder.for_new_pass());
        let mut ids = Vec::new();
        while !lookahead.is_done() {
            let piece = skip::parse_with_refill(&mut window, |scan| lookahead.step(scan)).await?;
            ids.extend(piece.iter().flat_map(stream::Piece::pending_ids));
        }
        decoder.add_dummy_entries(ids);
        Ok(())
    }

    /// Returns the next piece, or `None` after the last.
    ///
    /// # Errors
    /// The same as [`Reader::next`].
    pub async fn next(&mut self) -> Result<Option<Piece>> {
        let Some(decoder) = &mut self.decoder else {
            return Ok(None);
        };
        let file = &mut *self.file;
        while !decoder.is_done() {
            let step = |scan: &mut Scanner<'_>| decoder.step(scan, &file.templates);
            let piece = skip::parse_with_refill(&mut file.window, step).await;
            let piece = piece.inspect_err(|error| file.first_error = Some(error.clone()))?;
            if piece.is_some() {
                return Ok(piece);
            }
        }
        file.is_within_value = false;
        Ok(None)
    }

    /// The TTLs of the set members in the last piece.
    pub fn deadlines(&self) -> &[ElementDeadline] {
        self.decoder.as_ref().map_or(&[], Decoder::deadlines)
    }

    /// Whether any set member read so far has a TTL. Pieces do not carry member TTLs.
    pub fn has_deadlines(&self) -> bool {
        self.decoder.as_ref().is_some_and(Decoder::has_deadlines)
    }
}

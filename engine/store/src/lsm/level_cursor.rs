//! A cursor that concatenates the non-overlapping tables of one level.

use std::sync::Arc;

use super::cursor::{Cursor, Direction, Position};
use super::levels::SortedRun;
use super::open_tables::OpenTables;
use super::sstable::{CursorOptions, TableCursor};
use crate::record::Record;
use crate::{Reader, Result};

/// Iterates over a sorted run. Table cursors are created lazily, so the cost of a short scan is independent of the level's
/// size.
pub(crate) struct LevelCursor<R: Reader> {
    tables: SortedRun,
    open_tables: Arc<OpenTables<R>>,
    direction: Direction,
    options: CursorOptions,
    current: Option<TableCursor<R>>,
    index: usize,
}

impl<R: Reader> LevelCursor<R> {
    pub(crate) fn new(
        tables: SortedRun,
        open_tables: &Arc<OpenTables<R>>,
        direction: Direction,
        options: CursorOptions,
    ) -> Self {
        Self {
            tables,
            open_tables: Arc::clone(open_tables),
            direction,
            options,
            current: None,
            index: 0,
        }
    }

    /// Creates a cursor for the table at `index` and seeks to `key`. Returns `Position::End` past the last table.
    fn seek_in_table(&mut self, index: usize, key: Option<&[u8]>) -> Result<Position> {
        self.index = index;
        self.current = None;
        let Some(meta) = self.tables.get(index) else {
            return Ok(Position::End);
        };
        let table = self.open_tables.get(meta.id)?;
        let cursor = table.cursor(self.direction, self.options);
        self.current.insert(cursor).seek(key)
    }

    /// Advances to the next table for as long as the current one is exhausted.
    fn skip_exhausted(&mut self, mut position: Position) -> Result<Position> {
        while position == Position::End && self.current.is_some() {
            let next = match self.direction {
                Direction::Forward => self.index + 1,
                Direction::Backward => self.index.wrapping_sub(1),
            };
            position = self.seek_in_table(next, None)?;
        }
        Ok(position)
    }
}

impl<R: Reader> Cursor for LevelCursor<R> {
    fn seek(&mut self, key: Option<&[u8]>) -> Result<Position> {
        let tables = &self.tables;
        let index = match (key, self.direction) {
            (None, Direction::Forward) => 0,
            (None, Direction::Backward) => tables.len().wrapping_sub(1),
            // The last table that starts at or before the key. If all its keys are smaller, `skip_exhausted` moves on.
            (Some(key), Direction::Forward) => tables
                .partition_point(|meta| &*meta.smallest <= key)
                .saturating_sub(1),
            (Some(key), Direction::Backward) => tables
                .partition_point(|meta| &*meta.smallest < key)
                .wrapping_sub(1),
        };
        let position = self.seek_in_table(index, key)?;
        self.skip_exhausted(position)
    }

    fn step(&mut self) -> Result<Position> {
        let position = match &mut self.current {
            Some(cursor) => cursor.step()?,
            None => Position::End,
        };
        self.skip_exhausted(position)
    }

    async fn refill(&mut self) -> Result<Position> {
        loop {
            let position = match &mut self.current {
                Some(cursor) => cursor.refill().await?,
                None => Position::End,
            };
            match self.skip_exhausted(position)? {
                Position::Refill => continue,
                position => return Ok(position),
            }
        }
    }

    fn record(&self) -> Record<'_> {
        let cursor = self.current.as_ref();
        cursor.expect("a cursor on a record has a table").record()
    }
}

//! Scans an AOF without executing its commands, to find its command count, time span and valid length.

use super::annotation::AnnotationKind;
use super::missing::parse_gap_ranges;
use super::positions::Positions;
use super::reader::{Command, ERROR_CONTEXT, Item, Reader, TornTailKind};
use super::{checksum, encode};
use trilith_store::sorted::SortedSet;
use trilith_store::{Error, Result, storage};

/// Bytes scanned between two progress reports.
const PROGRESS_BYTES: u64 = 1 << 20;

/// A `#GAP:` annotation, after which the file is incomplete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The offset of the annotation.
    pub offset: u64,
    /// Unix second of the missing change.
    pub seconds: u64,
    /// The affected ranges, or `None` if any range may be affected.
    pub ranges: Option<SortedSet<u32>>,
}

/// The summary of a scanned AOF file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanSummary {
    /// Length of the prefix that contains only complete commands, transactions and annotations.
    pub valid_len: u64,
    /// The kind of torn tail, if bytes follow the valid prefix.
    pub torn_tail: Option<TornTailKind>,
    /// The number of commands, including `MULTI` and `EXEC`.
    pub command_count: u64,
    /// The earliest and latest timestamps in the file, in Unix seconds.
    pub time_span: Option<(u64, u64)>,
    /// The file's gap annotations, in order.
    pub gaps: Vec<Gap>,
    /// The log positions at the end of the file.
    pub positions: Positions,
    /// The offset at which to stop reading for the requested time, or `None` if the file has no later timestamp.
    pub cutoff: Option<u64>,
    /// The log positions at `cutoff`, or at the end of the file if there is no cutoff.
    pub cutoff_positions: Positions,
    /// The end offset of the last `FLUSHALL` before the cutoff, which makes all earlier commands irrelevant.
    pub flushall_end: Option<u64>,
    /// The offset and the two databases of each `SWAPDB`.
    pub swaps: Vec<(u64, [u64; 2])>,
}

impl ScanSummary {
    /// Returns the offset at which loading stops: the cutoff or the valid length, whichever is less.
    pub fn end(&self) -> u64 {
        self.cutoff.unwrap_or(u64::MAX).min(self.valid_len)
    }
}

/// Verifies an AOF file's checksums and builds its [`ScanSummary`].
#[derive(Debug)]
pub struct Scanner<R> {
    reader: Reader<R>,
    /// The last Unix second to include, if a cutoff was requested.
    until: Option<u64>,
    /// The start offset of the bytes that the next checksum covers.
    checksum_start: u64,
    /// The start offset of the first write whose checksum did not match.
    mismatch_offset: Option<u64>,
    /// The offset of a `#BEGIN` that no annotation has followed yet, and the value of [`ScanSummary::flushall_end`] at that point.
    open_block: Option<(u64, Option<u64>)>,
    scan: ScanSummary,
}

impl<R: storage::Reader> Scanner<R> {
    /// Creates a scanner that starts at the current offset of `reader`.
    pub fn new(reader: Reader<R>) -> Self {
        Self {
            checksum_start: reader.offset(),
            mismatch_offset: None,
            open_block: None,
            reader,
            until: None,
            scan: ScanSummary::default(),
        }
    }

    /// Also finds the cutoff that excludes everything after the given second. As in redis-check-aof, the cutoff precedes
    /// the first annotation with a later time, or the transaction that contains that annotation.
    #[must_use]
    pub fn until(mut self, seconds: Option<u64>) -> Self {
        self.until = seconds;
        self
    }

    /// Reads one item. Returns `Some(Some(_))` for a command, `Some(None)` for an annotation, and `None` at the end.
    ///
    /// # Errors
    /// As [`Reader::next`], and `Corrupt` if a valid checksum follows a mismatch. A mismatch that no valid checksum follows
    /// is a torn tail, which a power loss can cause.
    pub async fn step(&mut self) -> Result<Option<Option<Command>>> {
        let valid_len = self.reader.end_state().valid_len;
        Ok(match self.reader.next().await? {
            None => None,
            Some(Item::Command(command)) => {
                self.scan.command_count += 1;
                if self.scan.cutoff.is_none() && command.is("flushall") {
                    self.scan.flushall_end = Some(self.reader.offset());
                }
                if let Some(databases) = command.numeric_args("swapdb") {
                    self.scan.swaps.push((command.offset, databases));
                }
                Some(Some(command))
            }
            Some(Item::Annotation { offset, text, kind }) => {
                self.open_block =
                    (text == encode::BEGIN).then_some((offset, self.scan.flushall_end));
                match kind {
                    AnnotationKind::Timestamp(seconds) => self.on_timestamp(seconds, valid_len),
                    AnnotationKind::Gap(seconds) => {
                        self.scan.gaps.push(Gap {
                            offset,
                            seconds,
                            ranges: None,
                        });
                        self.set_cutoff_if_later(seconds, valid_len);
                    }
                    AnnotationKind::Positions => {
                        self.scan.positions.apply_annotation(&text);
                        if self.scan.cutoff.is_none() {
                            self.scan.cutoff_positions.apply_annotation(&text);
                        }
                    }
                    AnnotationKind::Other => {
                        match (parse_gap_ranges(&text), self.scan.gaps.last_mut()) {
                            (Some(ranges), Some(gap)) => gap.ranges = Some(ranges),
                            _ => self.verify_checksum(&text, offset).await?,
                        }
                    }
                    AnnotationKind::Corrupt => {}
                }
                Some(None)
            }
        })
    }

    /// Verifies the annotation `text` if it is a checksum.
    async fn verify_checksum(&mut self, text: &[u8], offset: u64) -> Result<()> {
        let Some(expected) = checksum::parse(text) else {
            return Ok(());
        };
        let is_valid = expected == self.reader.checksum(self.checksum_start, offset).await?;
        match (is_valid, self.mismatch_offset) {
            (true, Some(mismatch_offset)) => {
                let error = Error::corrupt(ERROR_CONTEXT, "checksum mismatch");
                return Err(error.on(self.reader.object().clone()).at(mismatch_offset));
            }
            (false, None) => self.mismatch_offset = Some(self.checksum_start),
            _ => {}
        }
        self.checksum_start = self.reader.offset();
        Ok(())
    }

    fn on_timestamp(&mut self, seconds: u64, valid_len: u64) {
        let (first, last) = self.scan.time_span.unwrap_or((seconds, seconds));
        self.scan.time_span = Some((first.min(seconds), last.max(seconds)));
        self.set_cutoff_if_later(seconds, valid_len);
    }

    fn set_cutoff_if_later(&mut self, seconds: u64, valid_len: u64) {
        if self.until.is_some_and(|until| seconds > until) {
            self.scan.cutoff.get_or_insert(valid_len);
        }
    }

    /// The file offset of the next item.
    pub fn offset(&self) -> u64 {
        self.reader.offset()
    }

    /// Finishes the scan and returns its summary.
    pub fn finish(mut self) -> ScanSummary {
        let end = self.reader.end_state();
        self.scan.valid_len = end.valid_len;
        self.scan.torn_tail = end.torn_tail;
        if let Some((offset, flushall_end)) = self.open_block {
            // A `#BEGIN` block that no annotation closes may end in the middle of a transaction.
            self.scan.valid_len = end.valid_len.min(offset);
            self.scan.torn_tail = end.torn_tail.or(Some(TornTailKind::Checksum));
            self.scan.flushall_end = flushall_end;
        }
        if let Some(mismatch_offset) = self.mismatch_offset {
            self.scan.valid_len = mismatch_offset;
            self.scan.torn_tail = Some(TornTailKind::Checksum);
        }
        self.scan
    }

    /// Scans to the end, periodically calling `progress` with the current offset.
    ///
    /// # Errors
    /// As [`Reader::next`].
    pub async fn run(mut self, mut progress: impl FnMut(u64)) -> Result<ScanSummary> {
        let mut reported = 0;
        while self.step().await?.is_some() {
            if self.offset() - reported >= PROGRESS_BYTES {
                reported = self.offset();
                progress(reported);
            }
        }
        Ok(self.finish())
    }
}
